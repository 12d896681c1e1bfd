//! Parses and validates the TOML of a screen. `screen_writer` is its inverse.
//!
//! A screen from the web UI is also written as TOML and parsed again, so these are the only rules
//! for a valid screen.

pub use super::screen_writer::to_toml;

use super::{CheckedDocument, image};
use crate::finding::ConfigError;
use crate::source::{Table, TomlSource, closest_match};
use crate::values::{self, InvalidValue};
use labkeeper_model::{ErrorCode, Selector, TagPath};
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use toml::de::DeValue;

pub(super) const CARD_TYPES: &[&str] = &[
    "value", "table", "setpoint", "trend", "alarms", "drawing", "preset", "notes", "text",
    "heading",
];
pub(super) const SYMBOLS: &[&str] = &[
    "value", "valve", "pump", "heater", "lamp", "level", "vessel", "pipe", "text", "link",
];
pub(super) const SYMBOLS_WITH_STATE: &[&str] = &["valve", "pump", "heater", "lamp", "pipe"];
pub(super) const WINDOW_DEFAULT_S: u32 = 600;

const STATES: &[&str] = &["open", "closed", "on", "off", "moving", "fault"];
const COLUMNS: u32 = 4;
/// Maximum length of a title or label. It fills a line of a wide card.
const TITLE_BYTES_MAX: usize = 200;
/// Maximum number of lanes in a trend. More would be too low to read.
const LANES_MAX: u32 = 16;
/// Maximum number of traces in a trend. One history query takes at most 64 selectors.
const TRACES_MAX: usize = 64;
/// Maximum number of different globs in a screen. Clients and `site plan` compare each one with
/// every tag.
const GLOBS_MAX: usize = 100;
/// The longest window of a trend: ten years.
const WINDOW_MAX_S: u32 = 3_650 * 86_400;
const TAG_EXAMPLE: &str = "\"cryo/chiller-1/flow\"";

pub(super) fn default_width(card_type: &str) -> u32 {
    if card_type == "heading" { COLUMNS } else { 1 }
}

/// Parses a screen, and fills in the default widths and windows. `file` is the name used in
/// messages.
///
/// # Errors
/// Returns all errors of the text, with their lines.
pub fn parse(file: &str, text: &str) -> Result<v1::Screen, ConfigError> {
    let source = TomlSource::parse(file, text);
    let screen = if source.is_readable() {
        read_screen(source.root())
    } else {
        v1::Screen::default()
    };

    if source.has_errors() {
        Err(ConfigError {
            code: ErrorCode::DocumentInvalid,
            findings: source.into_findings(),
        })
    } else {
        Ok(screen)
    }
}

/// Parses only the title and the start flag of a canonical text, which is much faster than parsing
/// its cards.
pub fn parse_head(canonical: &str) -> v1::Screen {
    let head = if canonical.starts_with('[') {
        ""
    } else {
        canonical.split("\n[").next().unwrap_or_default()
    };
    parse("", head).unwrap_or_default()
}

/// Returns the canonical text of a valid screen, and the images and tags that it names.
pub fn describe(screen: &v1::Screen) -> CheckedDocument {
    let setpoints = screen.cards.iter().filter(|card| card.r#type == "setpoint");
    let operated = screen
        .cards
        .iter()
        .flat_map(|card| &card.items)
        .map(|item| item.operate.clone())
        .filter(|name| !name.is_empty());

    CheckedDocument {
        text: to_toml(screen),
        images: screen
            .cards
            .iter()
            .map(|card| card.image.clone())
            .filter(|file| !file.is_empty())
            .collect(),
        tags: screen.cards.iter().flat_map(named_tags).cloned().collect(),
        written_tags: setpoints
            .map(|card| card.tag.clone())
            .chain(operated)
            .collect(),
    }
}

/// Checks whether a text has keys that nodes before version 0.4 cannot parse.
pub fn needs_level_four(text: &str) -> bool {
    let has_new_key = |item: &v1::DrawingItem| {
        !item.operate.is_empty() || !item.states.is_empty() || item.on_above.is_some()
    };
    parse("", text).is_ok_and(|screen| {
        screen
            .cards
            .iter()
            .flat_map(|card| &card.items)
            .any(has_new_key)
    })
}

fn named_tags(card: &v1::Card) -> impl Iterator<Item = &String> {
    let nested = card.traces.iter().map(|trace| &trace.tag).chain(
        card.items
            .iter()
            .flat_map(|item| [&item.tag, &item.operate]),
    );
    [&card.tag, &card.readback]
        .into_iter()
        .chain(&card.tags)
        .chain(nested)
        .filter(|name| !name.is_empty())
}

fn read_screen(table: Table<'_>) -> v1::Screen {
    let screen = v1::Screen {
        title: table.get("title", title).unwrap_or_default(),
        start: table.get("start", values::flag).unwrap_or_default(),
        cards: table
            .list_of_tables("cards")
            .into_iter()
            .filter_map(read_card)
            .collect(),
    };

    let selectors: std::collections::BTreeSet<&String> =
        screen.cards.iter().flat_map(|card| &card.tags).collect();
    let globs = selectors
        .into_iter()
        .filter(|text| TagPath::parse(text).is_err())
        .count();
    if globs > GLOBS_MAX {
        table.error(
            "cards",
            InvalidValue::new(
                format!("have {globs} globs, and the limit is {GLOBS_MAX}"),
                "split the screen",
            ),
        );
    }

    table.finish();
    screen
}

fn read_card(table: Table<'_>) -> Option<v1::Card> {
    let card_type = table.require("type", "\"value\"", one_of(CARD_TYPES))?;
    let mut card = v1::Card {
        r#type: card_type.to_owned(),
        title: table.get("title", title).unwrap_or_default(),
        width: table
            .get("width", values::small_integer_in(1..=COLUMNS))
            .unwrap_or_else(|| default_width(card_type)),
        ..v1::Card::default()
    };

    match card_type {
        "value" => card.tag = table.require("tag", TAG_EXAMPLE, tag).unwrap_or_default(),
        "setpoint" => {
            card.tag = table.require("tag", TAG_EXAMPLE, tag).unwrap_or_default();
            card.readback = table.get("readback", tag).unwrap_or_default();
        }
        "table" => {
            let tags = table.require("tags", "[\"cryo/*/flow\"]", values::list(selector));
            if tags.as_ref().is_some_and(Vec::is_empty) {
                table.error("tags", InvalidValue::new("is empty", "add a tag or a glob"));
            }
            card.tags = tags.unwrap_or_default();
        }
        "alarms" | "notes" => {
            card.tags = table
                .get("tags", values::list(selector))
                .unwrap_or_default()
        }
        "trend" => {
            card.window_s = table.get("window", window).unwrap_or(WINDOW_DEFAULT_S);
            card.traces = table
                .list_of_tables("traces")
                .into_iter()
                .map(read_trace)
                .collect();
            if !(1..=TRACES_MAX).contains(&card.traces.len()) {
                let message = format!(
                    "has {} traces, and a trend needs 1 to {TRACES_MAX}",
                    card.traces.len()
                );
                table.error(
                    "traces",
                    InvalidValue::new(
                        message,
                        format!("write it like traces = [{{ tag = {TAG_EXAMPLE} }}]"),
                    ),
                );
            }
        }
        "drawing" => {
            card.image = table.get("image", image_file).unwrap_or_default();
            card.height = table
                .get("height", percent_in(10.0, 400.0))
                .unwrap_or_default();
            card.items = table
                .list_of_tables("items")
                .into_iter()
                .filter_map(read_item)
                .collect();
        }
        "preset" => {
            card.preset = table
                .require("preset", "\"night\"", document_name)
                .unwrap_or_default()
        }
        _ => card.text = table.get("text", values::text).unwrap_or_default(),
    }

    table.finish();
    Some(card)
}

fn read_trace(table: Table<'_>) -> v1::Trace {
    let (min, max) = read_range(&table);
    let trace = v1::Trace {
        tag: table.require("tag", TAG_EXAMPLE, tag).unwrap_or_default(),
        lane: table
            .get("lane", values::small_integer_in(1..=LANES_MAX))
            .unwrap_or_default(),
        right: table.get("right", values::flag).unwrap_or_default(),
        log: table.get("log", values::flag).unwrap_or_default(),
        min,
        max,
    };

    for (key, end) in [("min", min), ("max", max)] {
        if trace.log && end.is_some_and(|end| end <= 0.0) {
            table.error(
                key,
                InvalidValue::new(
                    "must be above 0 on a logarithmic axis",
                    "use a positive number, or a linear axis",
                ),
            );
        }
    }

    table.finish();
    trace
}

fn read_item(table: Table<'_>) -> Option<v1::DrawingItem> {
    let symbol = table.require("symbol", "\"valve\"", one_of(SYMBOLS))?;
    let mut item = v1::DrawingItem {
        symbol: symbol.to_owned(),
        ..v1::DrawingItem::default()
    };
    item.label = table.get("label", title).unwrap_or_default();

    match symbol {
        "text" => {}
        "link" => {
            item.screen = table
                .require("screen", "\"pumpdown\"", document_name)
                .unwrap_or_default()
        }
        "value" => item.tag = table.require("tag", TAG_EXAMPLE, tag).unwrap_or_default(),
        _ => item.tag = table.get("tag", tag).unwrap_or_default(),
    }

    if !matches!(symbol, "text" | "link") {
        item.operate = table.get("operate", tag).unwrap_or_default();
    }
    if SYMBOLS_WITH_STATE.contains(&symbol) {
        item.states = table.get("states", states).unwrap_or_default();
        item.on_above = table.get("on_above", finite);
        if item.on_above.is_some() && !item.states.is_empty() {
            table.error(
                "on_above",
                InvalidValue::new("cannot be combined with states", "remove one of them"),
            );
        }
    }

    if symbol == "pipe" {
        let points = table.require("points", "[[10, 55], [40, 55]]", values::list(pair));
        if points.as_ref().is_some_and(|points| points.len() < 2) {
            table.error(
                "points",
                InvalidValue::new("has fewer than two points", "add the other end of the pipe"),
            );
        }
        item.points = points
            .unwrap_or_default()
            .into_iter()
            .map(|(x, y)| v1::DrawingPoint { x, y })
            .collect();
    } else {
        (item.x, item.y) = table.require("at", "[50, 50]", pair).unwrap_or_default();
        item.rotation = table
            .get("rotation", values::small_integer_in(0..=359_u32))
            .unwrap_or_default();
    }

    (item.width, item.height) = table.get("size", size).unwrap_or_default();
    if matches!(symbol, "level" | "vessel") {
        (item.min, item.max) = read_range(&table);
    }

    table.finish();
    Some(item)
}

fn read_range(table: &Table<'_>) -> (Option<f64>, Option<f64>) {
    let min = table.get("min", finite);
    let max = table.get("max", finite);
    if min.zip(max).is_some_and(|(min, max)| min >= max) {
        table.error(
            "max",
            InvalidValue::new("is not above min", "swap or correct the two numbers"),
        );
    }
    (min, max)
}

/// Parses the state of a symbol for each value. Values are compared without case, and a bool equals
/// 0 or 1.
fn states(value: &DeValue<'_>) -> Result<BTreeMap<String, String>, InvalidValue> {
    let table = value.as_table().ok_or_else(|| {
        InvalidValue::new(
            "is not a table",
            "write it like { 1 = \"closed\", 2 = \"open\" }",
        )
    })?;

    let mut by_value = BTreeMap::new();
    for (key, state) in table {
        by_value.insert(
            key.get_ref().trim().to_lowercase(),
            one_of(STATES)(state.get_ref())?.to_owned(),
        );
    }

    let has_both =
        |flag: &str, code: &str| by_value.contains_key(flag) && by_value.contains_key(code);
    if by_value.len() < table.len() || has_both("false", "0") || has_both("true", "1") {
        return Err(InvalidValue::new(
            "has two entries for one value",
            "keep one of them",
        ));
    }

    Ok(by_value)
}

fn one_of(
    known: &'static [&'static str],
) -> impl Fn(&DeValue<'_>) -> Result<&'static str, InvalidValue> {
    move |value| {
        let text = values::text(value)?;
        known
            .iter()
            .copied()
            .find(|word| *word == text)
            .ok_or_else(|| {
                let all = || format!("choose one of {}", known.join(", "));
                let remedy = closest_match(&text, known)
                    .map_or_else(all, |closest| format!("did you mean {closest:?}?"));
                InvalidValue::new(format!("unknown value {text:?}"), remedy)
            })
    }
}

fn title(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    if text.len() > TITLE_BYTES_MAX {
        return Err(InvalidValue::new(
            format!(
                "has {} bytes, and the limit is {TITLE_BYTES_MAX}",
                text.len()
            ),
            "shorten it",
        ));
    }
    Ok(text)
}

fn tag(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    match TagPath::parse(&text) {
        Ok(_) => Ok(text),
        Err(_) => Err(InvalidValue::new(
            format!("{text:?} is not a tag"),
            format!("choose a tag, like {TAG_EXAMPLE}"),
        )),
    }
}

fn selector(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    match Selector::parse(&text) {
        Ok(_) => Ok(text),
        Err(reason) => Err(InvalidValue::new(
            format!("{text:?}: {reason}"),
            "write a tag, or a glob like \"cryo/*/flow\"",
        )),
    }
}

fn document_name(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    values::name(value).map(|name| name.to_string())
}

fn image_file(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    if image::is_file_name(&text) {
        return Ok(text);
    }

    let remedy = "name an .svg, .png or .jpg file beside this one, with at most 64 letters, digits, '.', '-' and '_'";
    Err(InvalidValue::new(
        format!("{text:?} is not the name of an image file"),
        remedy,
    ))
}

fn window(value: &DeValue<'_>) -> Result<u32, InvalidValue> {
    let invalid = || {
        InvalidValue::new(
            "is not a whole number of seconds between 1 s and 3650 days",
            "write it like \"30m\" or \"7d\"",
        )
    };

    let duration = values::duration(value)
        .ok()
        .filter(|duration| duration.subsec_nanos() == 0)
        .ok_or_else(invalid)?;
    u32::try_from(duration.as_secs())
        .ok()
        .filter(|seconds| (1..=WINDOW_MAX_S).contains(seconds))
        .ok_or_else(invalid)
}

fn finite(value: &DeValue<'_>) -> Result<f64, InvalidValue> {
    let number = values::number(value)?;
    if number.is_finite() {
        Ok(number)
    } else {
        Err(InvalidValue::new(
            "is not a finite number",
            "write a number, or remove the key",
        ))
    }
}

/// Returns a parser for a percentage. It rounds to two decimals, so that dragging an item leaves no
/// long fractions in the file.
fn percent_in(from: f64, to: f64) -> impl Fn(&DeValue<'_>) -> Result<f64, InvalidValue> {
    move |value| {
        let percent = (values::number(value)? * 100.0).round() / 100.0;
        if (from..=to).contains(&percent) {
            return Ok(percent);
        }
        Err(InvalidValue::new(
            format!("{percent} is not between {from} and {to}"),
            "give it in percent of the drawing",
        ))
    }
}

fn pair(value: &DeValue<'_>) -> Result<(f64, f64), InvalidValue> {
    let numbers = values::list(percent_in(0.0, 100.0))(value)?;
    match *numbers.as_slice() {
        [x, y] => Ok((x, y)),
        _ => Err(InvalidValue::new(
            "needs two numbers",
            "write it like [40, 55]",
        )),
    }
}

/// Parses a width and a height, or only a width.
fn size(value: &DeValue<'_>) -> Result<(f64, f64), InvalidValue> {
    if value.as_array().is_some() {
        pair(value)
    } else {
        percent_in(0.0, 100.0)(value).map(|width| (width, 0.0))
    }
}
