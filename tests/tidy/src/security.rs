//! Checks that no connection bypasses TLS, and that students' builds do not compile the network and TLS
//! crates.

use std::process::Command;

use crate::tree::{Tree, assert_no_problems};

/// The packages that `make project1` to `make project5` build.
const STUDENT_BUILDS: [&str; 4] = ["labs", "raft-tests", "cluster-tests", "client-tests"];
/// The crates at the base of the network stack, which take long to compile.
const NETWORK_CRATES: [&str; 5] = ["tokio", "tonic", "rustls", "ring", "rcgen"];
/// The source folders of the programs that connect to a cluster or are part of one.
const PROGRAMS: [&str; 4] = ["kv/client/src", "kv/server/src", "kv/tools/src", "scheduler/server/src"];
/// Calls that open or accept a gRPC connection in plain text.
const PLAINTEXT_CALLS: [&str; 6] = [
    "Endpoint::",
    "Channel::from_",
    ".connect()",
    ".connect_lazy()",
    "Client::connect(format!",
    "connections::incoming(",
];

#[test]
fn students_compile_no_network_stack() {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(Tree::read().root).args(["tree", "--locked", "--edges=normal,build", "--prefix=none"]);
    let listed =
        cargo.args(STUDENT_BUILDS.map(|name| format!("--package={name}"))).output().expect("cargo starts");
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let listed = String::from_utf8_lossy(&listed.stdout);
    let names = listed.lines().filter_map(|line| line.split(' ').next());
    assert_no_problems(names.filter(|name| NETWORK_CRATES.contains(name)).map(|name| {
        format!("a student's build needs {name}: find the dependency with `cargo tree --invert {name}`")
    }));
}

#[test]
fn every_grpc_connection_uses_the_tls_settings() {
    let tree = Tree::read();
    let files = tree.rust().filter(|file| PROGRAMS.iter().any(|folder| file.path.starts_with(folder)));
    assert_no_problems(files.flat_map(|file| {
        let code = file.text.split("#[cfg(test)]").next().unwrap_or_default();
        let calls = PLAINTEXT_CALLS.into_iter().filter(|call| code.contains(call));
        calls.map(|call| format!("{}: `{call}` ignores TLS: use runtime::tls::Security", file.path))
    }));
}
