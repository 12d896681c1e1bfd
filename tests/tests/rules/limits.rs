//! Generates `docs/reference/limits.md` from the constants. `UPDATE=1` rewrites the page.
//!
//! `limits.txt` is the page with `{FILE NAME}` in place of each number. Most of these constants are
//! private, so their values are read from the source text. A name with `BYTES` is a size.

use crate::reference::{check_page, read};
use anyhow::{Context as _, bail};

const TEMPLATE: &str = include_str!("limits.txt");
/// The units of a size and of a duration, with the largest first.
const BYTE_UNITS: &[(u64, &str)] = &[(1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")];
const TIME_UNITS: &[(u64, &str)] = &[(3_600, " h"), (60, " min"), (1, " s")];
const COUNT_UNITS: &[(u64, &str)] = &[(1_000_000, " million"), (1, "")];

#[test]
fn limits_page_matches_the_constants() -> anyhow::Result<()> {
    let mut parts = TEMPLATE.split('{');
    let mut page = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        let (reference, text) = part.split_once('}').context("an unclosed brace")?;
        let (file, name) = reference.split_once(' ').context("a file and a name")?;

        page += &shown_value(&read(file)?, name).with_context(|| reference.to_owned())?;
        page += text;
    }
    check_page("docs/reference/limits.md", &page)
}

fn shown_value(source: &str, name: &str) -> anyhow::Result<String> {
    let definition = definition_of(source, name)?;

    let (number, units) = match definition.strip_prefix("Duration::from_secs(") {
        Some(seconds) => (evaluate(source, seconds.trim_end_matches(')'))?, TIME_UNITS),
        None if name.contains("BYTES") => (evaluate(source, definition)?, BYTE_UNITS),
        None => (evaluate(source, definition)?, COUNT_UNITS),
    };

    let (size, unit) = units
        .iter()
        .find(|(size, _)| number.is_multiple_of(*size))
        .context("a unit")?;
    Ok(format!("{}{unit}", with_commas(number / size)))
}

/// Returns the text after the equals sign of a Rust or Python constant.
fn definition_of<'s>(source: &'s str, name: &str) -> anyhow::Result<&'s str> {
    for line in source.lines() {
        let is_rust = line.contains(&format!("const {name}:"));
        let is_python = line.starts_with(&format!("{name} "));
        if let Some((_, value)) = line.split_once(" = ").filter(|_| is_rust || is_python) {
            return Ok(value.trim_end_matches(';'));
        }
    }
    bail!("the file defines no constant {name}")
}

/// Evaluates products and shifts of integers and of other constants of the file.
fn evaluate(source: &str, expression: &str) -> anyhow::Result<u64> {
    if let Some((left, right)) = expression.split_once(" << ") {
        return Ok(evaluate(source, left)? << evaluate(source, right)?);
    }
    if let Some((left, right)) = expression.split_once(" * ") {
        return Ok(evaluate(source, left)? * evaluate(source, right)?);
    }

    match expression.replace('_', "").parse() {
        Ok(number) => Ok(number),
        Err(_) => evaluate(source, definition_of(source, expression)?),
    }
}

fn with_commas(number: u64) -> String {
    if number < 1_000 {
        return number.to_string();
    }
    format!("{},{:03}", with_commas(number / 1_000), number % 1_000)
}

#[test]
fn values_are_shown_in_their_largest_whole_unit() -> anyhow::Result<()> {
    let source = "const RUN_BYTES: usize = 24 << 20;
pub const ALL_BYTES: usize = 4 * RUN_BYTES;
const TEXT_BYTES: usize = 1_000;
const WINDOW: Duration = Duration::from_secs(24 * 3_600);
TAGS = 100_050";

    assert_eq!(shown_value(source, "ALL_BYTES")?, "96 MiB");
    assert_eq!(shown_value(source, "TEXT_BYTES")?, "1,000 bytes");
    assert_eq!(shown_value(source, "WINDOW")?, "24 h");
    assert_eq!(shown_value(source, "TAGS")?, "100,050");
    assert!(shown_value(source, "BYTES").is_err());
    Ok(())
}
