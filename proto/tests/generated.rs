//! Checks that `src/generated` is what prost generates from the `.proto` files. The code is checked in so that
//! a student's build needs no protobuf compiler.
//!
//! `UPDATE_GOLDEN=1 cargo test -p tinykv-proto` writes it again.

use std::error::Error;
use std::fs;
use std::path::Path;

const FILES: [&str; 10] = [
    "eraftpb",
    "metapb",
    "errorpb",
    "kvrpcpb",
    "raft_cmdpb",
    "raft_serverpb",
    "disk_usage",
    "pdpb",
    "tikvpb",
    "recoverypb",
];

fn generate(out: &Path) -> Result<(), Box<dyn Error>> {
    let descriptors = protox::compile(FILES.map(|name| format!("proto/{name}.proto")), ["proto"])?;
    let mut config = prost_build::Config::new();
    config.bytes(["."]);
    // Box the command to bound memory: a message can hold any number of empty requests, and each would
    // otherwise take the size of the largest variant.
    config.boxed(".tikvpb.BatchCommandsRequest.Request.cmd");
    // Box the error for the same reason: an empty pair takes only two bytes on the wire.
    config.boxed(".kvrpcpb.KvPair.error");
    // prost does not derive these for messages with repeated message fields, but the exhaustive search hashes
    // whole Raft messages.
    config.type_attribute("eraftpb.Message", "#[derive(Eq, Hash)]");
    // `src/debug.rs` implements `Debug` for the messages that can hold megabytes of data.
    config.skip_debug([
        ".eraftpb.Entry",
        ".raft_cmdpb.PutRequest",
        ".kvrpcpb.RawPutRequest",
        ".kvrpcpb.RawGetResponse",
        ".kvrpcpb.KvPair",
    ]);
    Ok(config.out_dir(out).compile_fds(descriptors)?)
}

#[test]
fn the_generated_code_is_current() -> Result<(), Box<dyn Error>> {
    let (fresh, stored) = (tempfile::tempdir()?, Path::new("src/generated"));
    generate(if std::env::var_os("UPDATE_GOLDEN").is_some() { stored } else { fresh.path() })?;
    for entry in fs::read_dir(fresh.path())? {
        let (entry, remedy) = (entry?, "run `UPDATE_GOLDEN=1 cargo test -p tinykv-proto`");
        let file = stored.join(entry.file_name());
        assert!(
            fs::read(&file).ok() == Some(fs::read(entry.path())?),
            "{} is out of date: {remedy}",
            file.display()
        );
    }
    Ok(())
}
