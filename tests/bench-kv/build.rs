//! Compiles etcd's protocol with `Bytes` fields, unlike `tinykv-rpc`, so that neither client copies values.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../../proto/proto/etcd.proto");
    let descriptors = protox::compile(["etcd.proto"], ["../../proto/proto"])?;
    tonic_prost_build::configure()
        .build_server(false)
        .bytes(".")
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)?;
    Ok(())
}
