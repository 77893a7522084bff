//! Compiles `proto/*.proto` with protox, so that no system `protoc` is needed.

use std::error::Error;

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
    // One message may name any number of requests without content, and a request takes the room of the largest.
    config.boxed(".tikvpb.BatchCommandsRequest.Request.cmd");
    // The same of pairs: two bytes of a request are an empty one.
    config.boxed(".kvrpcpb.KvPair.error");
    // Repeated messages keep prost from deriving these, and the model checker hashes whole Raft messages.
    config.type_attribute("eraftpb.Message", "#[derive(Eq, Hash)]");
    config.compile_fds(descriptors)?;
    Ok(())
}
