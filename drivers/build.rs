//! Compiles the messages of the port to drivers in Python. They are compiled here, so that drivers know no other part of the protocol.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = ["../proto/labkeeper/v1/port.proto", "../proto/labkeeper/v1/value.proto"];
    for file in files {
        println!("cargo::rerun-if-changed={file}");
    }
    Ok(tonic_prost_build::configure().btree_map(".").compile_fds(protox::compile(files, ["../proto"])?)?)
}
