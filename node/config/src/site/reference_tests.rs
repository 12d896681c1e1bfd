//! Generates the key tables of the `site.toml` reference from the declared keys. `UPDATE=1`
//! rewrites them.
//!
//! A table follows a line such as `<!-- keys: DEVICE.max_age MQTT_DEVICE -->`. `BLOCK.key` stands
//! for one key of a `keys!` block, and `BLOCK` for all its keys that no such line names. A new key
//! therefore appears without an edit to the pages.

use super::write::{duration, table::value};
use labkeeper_model::site::DriverKind;
use labkeeper_model::site::keys::{Case, FILE, Format, Key, Keys, Setting};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const MARKER: &str = "<!-- keys: ";

fn pages() -> Vec<PathBuf> {
    let index = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/site-toml.md");
    let folder = std::fs::read_dir(index.with_extension("")).expect("the folder of the reference");
    folder
        .map(|entry| entry.expect("an entry").path())
        .chain([index])
        .collect()
}

/// Collects a block and all blocks within it, each with its documented keys.
fn collect_blocks(keys: &'static Keys, blocks: &mut BTreeMap<&'static str, Vec<&'static Key>>) {
    blocks.insert(
        keys.name,
        keys.list
            .iter()
            .filter(|key| !key.is_refused && !matches!(key.format, Format::Group(_)))
            .collect(),
    );
    keys.list
        .iter()
        .filter_map(|key| key.format.keys())
        .for_each(|inner| collect_blocks(inner, blocks));
}

fn type_name(format: &Format) -> String {
    let keywords = |keywords: &[&str]| {
        keywords
            .iter()
            .map(|keyword| format!("`{keyword}`"))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let name = match format {
        Format::Keyword(known) => return keywords(known),
        Format::Driver => return keywords(&DriverKind::ALL.map(DriverKind::as_str)),
        Format::Integer(range) if *range.end() < i64::from(u32::MAX) => {
            return format!("integer, {} to {}", range.start(), range.end());
        }
        Format::List(item) if matches!(**item, Format::Keyword(_)) => {
            return format!("list of {}", type_name(item));
        }
        Format::List(item) if matches!(**item, Format::FormerName(_)) => {
            "list of tag paths or tables"
        }
        Format::List(item) if matches!(**item, Format::Ipv4Address) => "list of IPv4 addresses",
        Format::List(item) => return format!("list of {}s", type_name(item)),
        Format::Or(first, second) => {
            return format!("{} or {}", type_name(first), type_name(second));
        }
        Format::Flag => "boolean",
        Format::Integer(_) => "integer",
        Format::Number => "number",
        Format::Name => "name",
        Format::TagPath => "tag path",
        Format::Duration => "duration",
        Format::Secret => "secret",
        Format::Value => "value",
        Format::Address => "address",
        Format::Table(_) | Format::Labels | Format::BoolLabels | Format::PythonSettings => "table",
        Format::Named(_) => "table of tables",
        Format::Disabled(_) => "`false`",
        Format::Failback => "`\"off\"` or duration",
        Format::Texts => "table of strings",
        Format::Headers => "table of strings or secrets",
        Format::NoValueCodes => "boolean, or list of numbers and strings",
        Format::Poll => "`false` or duration",
        Format::Quirks => "string or list of strings",
        Format::SafeRamp => "`\"immediate\"` or number",
        Format::Select => "boolean or duration",
        Format::Values => "value or list of values",
        Format::Writes => "boolean or secret",
        _ => "string",
    };
    name.to_owned()
}

fn row(key: &Key) -> String {
    let limits = key.limits.as_ref().map_or_else(String::new, |limits| {
        format!(
            ", {} to {}",
            duration(*limits.start()),
            duration(*limits.end())
        )
    });
    let default = match (key.default_text, &key.default) {
        (Some(text), _) => text.to_owned(),
        _ if key.example.is_some() => "required".to_owned(),
        (_, Setting::Table(_) | Setting::Map(_)) => "none".to_owned(),
        (_, Setting::Text(text)) if text.is_empty() => "empty".to_owned(),
        (_, Setting::List(_)) => "`[]`".to_owned(),
        (_, other) => value(key, other, &Case::default())
            .map_or_else(|| "none".to_owned(), |default| format!("`{default}`")),
    };
    format!(
        "| `{}` | {}{limits} | {default} | {} |\n",
        key.name,
        type_name(&key.format),
        key.description.trim_end_matches('.')
    )
}

#[test]
fn key_tables_match_the_declarations() {
    let mut blocks = BTreeMap::new();
    collect_blocks(&FILE.keys, &mut blocks);
    let pages: Vec<(PathBuf, String)> = pages()
        .into_iter()
        .map(|path| (path.clone(), std::fs::read_to_string(path).expect("a page")))
        .collect();
    let items = |line: &str| -> Vec<String> {
        let items = line
            .strip_prefix(MARKER)
            .unwrap_or_default()
            .trim_end_matches("-->");
        items.split_whitespace().map(str::to_owned).collect()
    };
    let named: BTreeSet<String> = pages
        .iter()
        .flat_map(|(_, text)| text.lines().flat_map(items))
        .collect();
    let has_own_place = |block: &str, key: &Key| named.contains(&format!("{block}.{}", key.name));
    for (block, keys) in &blocks {
        for key in keys {
            assert!(
                !key.description.is_empty(),
                "{block}.{} needs a description",
                key.name
            );
            assert!(
                named.contains(*block) || has_own_place(block, key),
                "no page shows {block}.{}: add `{MARKER}{block} -->`",
                key.name
            );
        }
    }
    for (path, current) in &pages {
        let mut expected = String::new();
        let mut lines = current.lines().peekable();
        while let Some(line) = lines.next() {
            expected += &format!("{line}\n");
            if !line.starts_with(MARKER) {
                continue;
            }
            expected += "\n| Key | Type | Default | Meaning |\n|---|---|---|---|\n";
            for item in items(line) {
                let (block, name) = item
                    .split_once('.')
                    .map_or((item.as_str(), None), |(block, name)| (block, Some(name)));
                let keys = blocks.get(block).into_iter().flatten();
                let rows: String = keys
                    .filter(|key| name.map_or(!has_own_place(block, key), |name| key.name == name))
                    .map(|key| row(key))
                    .collect();
                assert!(
                    !rows.is_empty(),
                    "{}: {item} stands for no key",
                    path.display()
                );
                // Links are declared relative to the folder.
                let is_index = path.ends_with("reference/site-toml.md");
                expected += &if is_index {
                    rows.replace("](", "](site-toml/")
                } else {
                    rows
                };
            }
            let had_blank_line = lines.next_if_eq(&"").is_some();
            let old_rows =
                std::iter::from_fn(|| lines.next_if(|line| line.starts_with('|'))).count();
            if had_blank_line && old_rows == 0 {
                expected.push('\n');
            }
        }
        if *current != expected {
            assert!(
                std::env::var_os("UPDATE").is_some(),
                "{} is outdated: run `make fix`",
                path.display()
            );
            std::fs::write(path, expected).expect("a writable page");
        }
    }
}
