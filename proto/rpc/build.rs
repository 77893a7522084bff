//! Compiles the services in the `.proto` files of `tinykv-proto`. The messages of that package are reused.

use std::error::Error;

/// The protobuf packages whose message types `tinykv-proto` already generates.
const PACKAGES: [&str; 9] = [
    "eraftpb",
    "metapb",
    "errorpb",
    "kvrpcpb",
    "raft_cmdpb",
    "raft_serverpb",
    "pdpb",
    "tikvpb",
    "recoverypb",
];

fn main() -> Result<(), Box<dyn Error>> {
    // Cargo also reruns this script after that of `tinykv-proto`, which watches the `.proto` files.
    println!("cargo:rerun-if-changed=build.rs");
    let descriptors = protox::compile(
        ["tikvpb.proto", "pdpb.proto", "controlpb.proto", "recoverypb.proto", "etcd.proto"],
        [std::env::var("DEP_TINYKV_PROTO_INCLUDE")?],
    )?;
    let config = tonic_prost_build::configure().emit_rerun_if_changed(false);
    let config = PACKAGES.iter().fold(config, |config, package| {
        config.extern_path(format!(".{package}"), format!("::proto::{package}"))
    });
    config.compile_fds(descriptors)?;
    Ok(())
}
