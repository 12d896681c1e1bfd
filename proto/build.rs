//! Compiles the .proto files without `protoc`. protox (pure Rust) parses them, and tonic and pbjson
//! generate code from its descriptors.

use prost::Message as _;
use std::path::{Path, PathBuf};

const FILES: &[&str] = &[
    "value",
    "access",
    "alarm",
    "error",
    "driver",
    "site",
    "site_edit",
    "tag",
    "array",
    "command",
    "cluster",
    "control",
    "interlock",
    "keys",
    "live",
    "logbook",
    "tree",
    "device",
    "history",
    "history_record",
    "host",
    "audit",
    "document",
    "screen",
    "notice",
    "oidc",
    "outage",
    "preset",
    "recovery",
    "run",
    "run_record",
    "run_data",
    "record",
    "record_access",
    "record_alarm",
    "record_audit",
    "record_authority",
    "record_document",
    "record_interlock",
    "record_keys",
    "record_logbook",
    "record_notice",
    "record_operate",
    "record_outage",
    "record_reply",
    "record_restore",
    "record_run",
    "snapshot",
];
const PEER: &str = "peer";
/// Prefixes of the files whose messages are never encoded as JSON.
const BINARY_ONLY_PREFIXES: &[&str] = &[PEER, "history_record", "record", "snapshot"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files: Vec<PathBuf> = FILES
        .iter()
        .chain([&PEER])
        .map(|name| root.join(format!("labkeeper/v1/{name}.proto")))
        .collect();
    for file in &files {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    let descriptors = protox::compile(&files, [root])?;
    let encoded = descriptors.encode_to_vec();
    std::fs::write(
        Path::new(&std::env::var("OUT_DIR")?).join("descriptors.bin"),
        &encoded,
    )?;
    let services = descriptors.file.iter().flat_map(|file| &file.service);
    let methods = services.flat_map(|service| {
        service
            .method
            .iter()
            .map(move |method| (service.name(), method))
    });
    let calls: Vec<String> = methods
        .map(|(service, method)| {
            format!("{service} {} {}", method.name(), method.server_streaming())
        })
        .collect();
    std::fs::write(
        Path::new(&std::env::var("OUT_DIR")?).join("calls.rs"),
        format!("calls!({});", calls.join(",\n")),
    )?;

    // Only messages that cross HTTP need canonical JSON. Leaving it out for peer and storage
    // messages saves two fifths of the generated code.
    let is_binary = |file: &str| {
        BINARY_ONLY_PREFIXES
            .iter()
            .any(|prefix| file.starts_with(&format!("labkeeper/v1/{prefix}")))
    };
    let binary = descriptors
        .file
        .iter()
        .filter(|file| is_binary(file.name()));
    let types = binary.flat_map(|file| {
        file.message_type
            .iter()
            .map(|t| t.name())
            .chain(file.enum_type.iter().map(|t| t.name()))
    });
    let binary: Vec<String> = types.map(|name| format!(".labkeeper.v1.{name}")).collect();

    tonic_prost_build::configure()
        .bytes(".labkeeper.v1.LogEntry.batch")
        .bytes(".labkeeper.v1.Batch.commands")
        .bytes(".labkeeper.v1.Part.data")
        .bytes(".labkeeper.v1.SnapshotChunk.data")
        .bytes(".labkeeper.v1.WatchOwnedResponse.encoded")
        .bytes(".labkeeper.v1.PullHistoryResponse.records")
        // prost does not derive these traits for a message with a list of messages, but the
        // released types implement them.
        .message_attribute(".labkeeper.v1.ProposeRequest", "#[derive(Eq, Hash)]")
        .message_attribute(".labkeeper.v1.ProposeResponse", "#[derive(Eq, Hash)]")
        .message_attribute(".labkeeper.v1.Question", "#[derive(Eq, Hash)]")
        .message_attribute(".labkeeper.v1.LineAlternative", "#[derive(Eq, Hash)]")
        .codec_path("crate::codec::SmallBufferCodec")
        .btree_map(".")
        .compile_fds(descriptors)?;
    erase_unary_calls()?;

    pbjson_build::Builder::new()
        .register_descriptors(&encoded)?
        .btree_map(["."])
        .exclude(binary)
        .build(&[".labkeeper.v1"])?;
    Ok(())
}

/// Makes the generated clients share one copy of tonic's code for unary calls (`src/erased.rs`).
/// Their signatures stay the same. tonic's generator has no option for this.
fn erase_unary_calls() -> Result<(), Box<dyn std::error::Error>> {
    const TYPED_CALL: &str = "self.inner.unary(";
    const ERASED_CALL: &str = "crate::erased::unary(&mut self.inner, ";

    let path = Path::new(&std::env::var("OUT_DIR")?).join("labkeeper.v1.rs");
    let code = std::fs::read_to_string(&path)?;
    if !code.contains(TYPED_CALL) {
        return Err(format!("tonic did not generate `{TYPED_CALL}`; adapt proto/build.rs").into());
    }

    std::fs::write(path, code.replace(TYPED_CALL, ERASED_CALL))?;
    Ok(())
}
