//! Compiles the protos without `protoc`: protox (pure Rust) reads them, tonic and pbjson generate from its descriptors.

use prost::Message as _;
use std::path::{Path, PathBuf};

const FILES: &[&str] = &[
    "value",
    "alarm",
    "error",
    "driver",
    "site",
    "tag",
    "command",
    "cluster",
    "control",
    "interlock",
    "live",
    "tree",
    "device",
    "history",
    "history_record",
    "audit",
    "notice",
    "recovery",
    "record",
    "record_alarm",
    "record_authority",
    "record_interlock",
    "record_notice",
    "record_operate",
    "record_reply",
    "snapshot",
];
const PEER: &str = "peer";
/// How the names of files begin whose messages are never JSON.
const BINARY: &[&str] = &[PEER, "history_record", "record", "snapshot"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files: Vec<PathBuf> = FILES.iter().chain([&PEER]).map(|name| root.join(format!("labkeeper/v1/{name}.proto"))).collect();
    for file in &files {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    let descriptors = protox::compile(&files, [root])?;
    let encoded = descriptors.encode_to_vec();
    std::fs::write(Path::new(&std::env::var("OUT_DIR")?).join("descriptors.bin"), &encoded)?;

    // Canonical JSON is for what crosses HTTP: what nodes tell each other and what they store has none, which is two fifths of the code.
    let is_binary = |file: &str| BINARY.iter().any(|start| file.starts_with(&format!("labkeeper/v1/{start}")));
    let binary = descriptors.file.iter().filter(|file| is_binary(file.name()));
    let types = binary.flat_map(|file| file.message_type.iter().map(|t| t.name()).chain(file.enum_type.iter().map(|t| t.name())));
    let binary: Vec<String> = types.map(|name| format!(".labkeeper.v1.{name}")).collect();

    tonic_prost_build::configure()
        .bytes(".labkeeper.v1.LogEntry.batch")
        .bytes(".labkeeper.v1.Batch.commands")
        .bytes(".labkeeper.v1.Part.data")
        .bytes(".labkeeper.v1.SnapshotChunk.data")
        .bytes(".labkeeper.v1.PullHistoryResponse.records")
        .btree_map(".")
        .compile_fds(descriptors)?;
    pbjson_build::Builder::new().register_descriptors(&encoded)?.btree_map(["."]).exclude(binary).build(&[".labkeeper.v1"])?;
    Ok(())
}
