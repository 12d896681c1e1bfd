//! Checks the backward compatibility of public interfaces. An interface is listed as reviewable
//! lines of text: one for each method, field, route, flag, key, error code and metric. Each release
//! stores its lists in `tests/released/VERSION/promises`, and every later build must still produce
//! all of those lines.
//!
//! `LABKEEPER_PIN=DIR` writes the current lists to DIR instead, for the next release.

use crate::repo::root;
use anyhow::{Context as _, ensure};
use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

/// A sorted set of lines that describes an interface.
pub type InterfaceLines = BTreeSet<String>;

/// Checks that `current` contains every line of each release's list `name`.
pub fn check_against_releases(name: &str, current: &InterfaceLines) -> anyhow::Result<()> {
    if let Some(dir) = std::env::var_os("LABKEEPER_PIN") {
        std::fs::create_dir_all(&dir)?;
        let text: String = current.iter().map(|line| format!("{line}\n")).collect();
        return Ok(std::fs::write(Path::new(&dir).join(name), text)?);
    }
    let mut releases_checked = 0;
    for release in std::fs::read_dir(root().join("tests/released"))? {
        let path = release?.path().join("promises").join(name);
        if path.exists() {
            let text =
                std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
            let missing: Vec<&str> = text
                .lines()
                .filter(|line| !current.contains(*line))
                .collect();
            let remedy = "clients depend on these: restore them, and add new items alongside";
            ensure!(
                missing.is_empty(),
                "removed or changed since {}: {remedy}\n  {}",
                path.display(),
                missing.join("\n  ")
            );
            releases_checked += 1;
        }
    }
    ensure!(releases_checked > 0, "no release has a list named {name}");
    Ok(())
}

/// Adds the path of every key in a JSON document to `lines`, including keys in nested arrays and
/// objects. Does not descend into the keys in `opaque`, whose values are user-defined.
pub fn json_keys(value: &Value, prefix: &str, opaque: &[&str], lines: &mut InterfaceLines) {
    match value {
        Value::Array(items) => items
            .iter()
            .for_each(|item| json_keys(item, prefix, opaque, lines)),
        Value::Object(map) => {
            for (key, value) in map {
                let prefix = if prefix.ends_with(' ') {
                    format!("{prefix}{key}")
                } else {
                    format!("{prefix}.{key}")
                };
                if !opaque.contains(&key.as_str()) {
                    json_keys(value, &prefix, opaque, lines);
                }
                lines.insert(prefix);
            }
        }
        _ => {}
    }
}

/// Lists every method, field and enum value in an encoded protobuf descriptor set.
pub fn protobuf_lines(set: &[u8]) -> anyhow::Result<InterfaceLines> {
    let mut lines = InterfaceLines::new();
    for file in FileDescriptorSet::decode(set)?.file {
        let package = file.package().to_owned();
        for service in &file.service {
            for method in &service.method {
                let stream = |is_stream: bool| if is_stream { "stream " } else { "" };
                lines.insert(format!(
                    "{package}.{}/{}({}{}) returns {}{}",
                    service.name(),
                    method.name(),
                    stream(method.client_streaming()),
                    short_name(method.input_type()),
                    stream(method.server_streaming()),
                    short_name(method.output_type())
                ));
            }
        }
        file.message_type
            .iter()
            .for_each(|message| add_message_lines(message, "", &mut lines));
        file.enum_type
            .iter()
            .for_each(|enumeration| add_enum_lines(enumeration, "", &mut lines));
    }
    Ok(lines)
}

fn add_message_lines(message: &DescriptorProto, prefix: &str, lines: &mut InterfaceLines) {
    let name = format!("{prefix}{}", message.name());
    for field in &message.field {
        let label = if field.label() == Label::Repeated {
            "repeated "
        } else {
            ""
        };
        let kind = match field.r#type() {
            Type::Message | Type::Enum => short_name(field.type_name()).to_owned(),
            scalar => scalar
                .as_str_name()
                .trim_start_matches("TYPE_")
                .to_lowercase(),
        };
        lines.insert(format!(
            "{name} {} = {}: {label}{kind}",
            field.number(),
            field.name()
        ));
    }
    let name = format!("{name}.");
    message
        .nested_type
        .iter()
        .for_each(|message| add_message_lines(message, &name, lines));
    message
        .enum_type
        .iter()
        .for_each(|enumeration| add_enum_lines(enumeration, &name, lines));
}

fn add_enum_lines(enumeration: &EnumDescriptorProto, prefix: &str, lines: &mut InterfaceLines) {
    for value in &enumeration.value {
        lines.insert(format!(
            "{prefix}{} {} = {}",
            enumeration.name(),
            value.number(),
            value.name()
        ));
    }
}

/// Returns a type name without Labkeeper's own package prefix.
fn short_name(name: &str) -> &str {
    name.trim_start_matches(".labkeeper.v1.")
        .trim_start_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_keys_descend_into_arrays_but_not_into_opaque_values() {
        let mut lines = InterfaceLines::new();
        let document = json!([{ "a": [{ "b": null }], "c": { "d": 1 }, "site": { "mine": 2 } }]);
        json_keys(&document, "get ", &["site"], &mut lines);
        assert_eq!(
            lines.into_iter().collect::<Vec<_>>(),
            ["get a", "get a.b", "get c", "get c.d", "get site"]
        );
    }
}
