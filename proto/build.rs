//! Compiles `proto/*.proto` with protox, so that no system `protoc` is needed.

use std::error::Error;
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

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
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
    config.compile_fds(descriptors)?;
    export_sources()
}

/// Copies the `.proto` files to `OUT_DIR`, and passes that location to the build scripts of dependent
/// packages as `DEP_TINYKV_PROTO_INCLUDE`. A path into the source tree would go stale, because cargo reuses
/// this script's output after the tree has moved.
fn export_sources() -> Result<(), Box<dyn Error>> {
    let include = Path::new(&std::env::var("OUT_DIR")?).join("include");
    std::fs::create_dir_all(&include)?;
    for entry in std::fs::read_dir("proto")? {
        let path = entry?.path();
        if let Some(name) = path.file_name().filter(|_| path.extension() == Some("proto".as_ref())) {
            std::fs::write(include.join(name), std::fs::read(&path)?)?;
        }
    }
    println!("cargo:include={}", include.display());
    Ok(())
}
