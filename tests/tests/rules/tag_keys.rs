//! Generates the keywords of Python drivers and the rules of the web UI's form from the declared keys
//! of a tag. `UPDATE=1` rewrites both files.

use crate::reference::{check_page, read};
use anyhow::Context as _;
use labkeeper_model::site::DriverKind;
use labkeeper_model::site::keys::{Case, FormRules, Format, Key, Keys, TAG};
use std::collections::BTreeMap;

const PYTHON_FILE: &str = "python/src/labkeeper/driver/_declarations/_keys.py";
const PYTHON_MARKER: &str =
    "    # `make fix` generates the following keywords from the keys in proto/model/src/site.\n";
/// Some keys exist only for an array, and others only for a switch.
const TYPE_NAMES: [&str; 3] = ["f64", "bool", "array"];

/// Lists the keys of a driver's tags with their dotted names, including those of inner tables.
fn keys_of(driver: DriverKind) -> Vec<(String, &'static Key)> {
    let cases = TYPE_NAMES.map(|type_name| Case {
        driver: Some(driver),
        type_name: type_name.to_owned(),
        ..Case::default()
    });

    let mut found = vec![];
    collect("", &TAG.keys, &cases, &mut found);
    found
}

fn collect(
    prefix: &str,
    keys: &'static Keys,
    cases: &[Case],
    found: &mut Vec<(String, &'static Key)>,
) {
    for key in &keys.list {
        if !cases.iter().any(|case| key.is_known(case)) {
            continue;
        }
        if let Format::Group(inner) = key.format {
            collect(prefix, inner, cases, found);
            continue;
        }

        let name = format!("{prefix}{}", key.name);
        found.push((name.clone(), key));
        if let Some(inner) = key.format.keys() {
            collect(&format!("{name}."), inner, cases, found);
        }
    }
}

#[test]
fn python_keywords_match_the_declared_keys() -> anyhow::Result<()> {
    let keywords: String = keys_of(DriverKind::Python)
        .into_iter()
        .filter_map(|(name, key)| Some(format!("    {name}: {}\n", key.python_type?)))
        .collect();

    let current = read(PYTHON_FILE)?;
    let (head, rest) = current
        .split_once(PYTHON_MARKER)
        .with_context(|| format!("{PYTHON_FILE} lacks the line {PYTHON_MARKER:?}"))?;
    let (_, tail) = rest.split_once("\n\n").context("the end of the class")?;

    check_page(
        PYTHON_FILE,
        &format!("{head}{PYTHON_MARKER}{keywords}\n{tail}"),
    )
}

#[test]
fn rules_of_the_form_match_the_declared_keys() -> anyhow::Result<()> {
    // Two drivers can have a key of the same name with different rules, such as `require`.
    let mut rows: BTreeMap<(String, String), Vec<&str>> = BTreeMap::new();
    for driver in DriverKind::ALL {
        for (name, key) in keys_of(driver) {
            if key.form != FormRules::default() {
                let drivers = rows.entry((name, json_fields(key.form))).or_default();
                drivers.push(driver.as_str());
                drivers.dedup();
            }
        }
    }

    let row = |((name, fields), drivers): ((String, String), Vec<&str>)| {
        if drivers.len() == DriverKind::ALL.len() {
            return format!(r#"  {{ "key": "{name}", {fields} }}"#);
        }
        format!(r#"  {{ "key": "{name}", {fields}, "drivers": {drivers:?} }}"#)
    };
    let rows: Vec<String> = rows.into_iter().map(row).collect();

    check_page(
        "ui/src/view/configure/tag-key-rules.json",
        &format!("[\n{}\n]\n", rows.join(",\n")),
    )
}

fn json_fields(rules: FormRules) -> String {
    let mut fields = vec![];
    if rules.is_for_writing {
        fields.push(r#""isForWriting": true"#.to_owned());
    }
    if !rules.suits.is_empty() {
        let kinds: Vec<String> = rules.suits.iter().map(|kind| format!("{kind:?}")).collect();
        fields.push(format!(r#""suits": {kinds:?}"#));
    }
    if let Some(unit) = rules.unit {
        fields.push(format!(r#""unit": "{unit:?}""#));
    }
    fields.join(", ")
}
