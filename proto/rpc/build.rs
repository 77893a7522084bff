//! Generates the gRPC clients and servers for the services in the `.proto` files of `tinykv-proto`. That
//! crate already generates the message types, so the code generated here refers to them instead of defining
//! them again.

use std::error::Error;
use std::path::Path;

use tonic_prost_build::Builder;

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
    let include = [std::env::var("DEP_TINYKV_PROTO_INCLUDE")?];
    let files = ["tikvpb.proto", "pdpb.proto", "controlpb.proto", "recoverypb.proto", "etcd.proto"];
    builder().compile_fds(protox::compile(files, &include)?)?;

    compile_store_service(&include)
}

/// Generates the store's service again in the folder `served`, with the requests of clients wrapped in `Decoded`,
/// and with the full response to a prewrite.
fn compile_store_service(include: &[String]) -> Result<(), Box<dyn Error>> {
    let descriptors = protox::compile(["tikvpb.proto"], include)?;
    let services = descriptors.file.iter().flat_map(|file| &file.service);
    let inputs = services.flat_map(|service| &service.method).map(|method| method.input_type());
    let out_dir = Path::new(&std::env::var("OUT_DIR")?).join("served");
    std::fs::create_dir_all(&out_dir)?;
    let mut server = builder().build_client(false).codec_path("crate::codec::ExactCodec").out_dir(out_dir);
    for input in inputs.filter(|input| input.ends_with("Request")) {
        let path = input.replace('.', "::").replace("CAS", "Cas");
        server = server.extern_path(input, format!("crate::fields::Decoded<::proto{path}>"));
    }
    server = server.extern_path(".kvrpcpb.PrewriteResponse", "::proto::kvrpcpb::FullPrewriteResponse");
    Ok(server.compile_fds(descriptors)?)
}

fn builder() -> Builder {
    let builder = tonic_prost_build::configure().emit_rerun_if_changed(false);
    PACKAGES.iter().fold(builder, |builder, package| {
        builder.extern_path(format!(".{package}"), format!("::proto::{package}"))
    })
}
