//! Finds the fixture files that earlier releases wrote, and reads the status pages of servers.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use crate::site::Site;

/// The commit hash of the first release, which had no transactions, no splits and no grader.
pub const FIRST: &str = "03cb27d";

/// Returns the commit hashes of all releases, oldest first.
pub fn releases() -> impl Iterator<Item = &'static str> {
    include_str!("../../releases.txt").lines().filter(|line| !line.starts_with('#'))
}

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

/// Returns the path of the fixture `name` that `release` wrote. An empty name gives the folder of that
/// release's fixtures.
pub fn fixture(release: &str, name: &str) -> PathBuf {
    root().join("tests/formats/fixtures").join(release).join(name)
}

/// Returns the text of a file.
pub fn read(file: &Path) -> String {
    std::fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {}: {error}", file.display()))
}

/// Returns the path of the binary `name` as built from the current source tree. `cargo test --workspace`
/// builds all binaries.
pub fn program(name: &str) -> PathBuf {
    // A test is in PROFILE/build/PACKAGE/HASH/out.
    let program = std::env::current_exe().unwrap().ancestors().nth(5).unwrap().join(name);
    assert!(program.exists(), "{name} is not built: run `cargo build --workspace --bins`");
    program
}

/// Returns a test environment whose folder `data` holds the data directories that `release` wrote.
pub fn site_of(release: &str) -> Site {
    let site = Site::new();
    site.run(&format!("tar -xzf '{}'", fixture(release, "data.tar.gz").display())).unwrap();
    site
}

/// Returns the hash of each file below `folder`.
pub fn hashes(folder: &Path) -> BTreeMap<PathBuf, String> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let hash = |path: &Path| blake3::hash(&std::fs::read(path).unwrap()).to_string();
    paths
        .flat_map(|path| if path.is_dir() { hashes(&path) } else { [(path.clone(), hash(&path))].into() })
        .collect()
}

/// Fetches the HTTP page `path` from `address`. Returns its body, or an error message.
pub fn http(address: &str, path: &str) -> Result<String, String> {
    let get = || {
        let (mut socket, mut response) = (TcpStream::connect(address)?, String::new());
        write!(socket, "GET {path} HTTP/1.0\r\nhost: {address}\r\n\r\n")?;
        socket.read_to_string(&mut response).map(|_| response)
    };
    let response = get().map_err(|error: std::io::Error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(response),
    }
}
