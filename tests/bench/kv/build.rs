//! Generates the benchmark's own gRPC client for etcd. Unlike the one in `tinykv-rpc`, it has `Bytes` fields,
//! so that it avoids copying values just as TinyKV's client does.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../../../proto/proto/etcd.proto");
    let descriptors = protox::compile(["etcd.proto"], ["../../../proto/proto"])?;
    tonic_prost_build::configure()
        .build_server(false)
        .bytes(".")
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)?;
    Ok(())
}
