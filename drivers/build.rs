//! Compiles the protobuf messages that are exchanged with Python drivers. They are compiled here,
//! so that this crate depends on no other part of the protocol.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "../proto/labkeeper/v1/port.proto",
        "../proto/labkeeper/v1/value.proto",
    ];
    for file in files {
        println!("cargo::rerun-if-changed={file}");
    }
    Ok(tonic_prost_build::configure()
        .btree_map(".")
        .compile_fds(protox::compile(files, ["../proto"])?)?)
}
