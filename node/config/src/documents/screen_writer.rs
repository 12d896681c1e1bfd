//! Writes the canonical TOML of a screen.
//!
//! Keys have a fixed order, and defaults are omitted. Each tag, trace and drawing item has its own
//! line with a trailing comma, so a change to one of them changes one line of the file. The layout
//! is written here and not by a library, so that no upgrade can change it.

use super::screen::{SYMBOLS_WITH_STATE, WINDOW_DEFAULT_S, default_width};
use labkeeper_proto::v1;

/// The keys and values of one table, in order.
#[derive(Default)]
struct Keys(Vec<String>);

impl Keys {
    fn add(&mut self, key: &str, value: &str) {
        self.0.push(format!("{key} = {value}"));
    }

    fn add_if(&mut self, is_set: bool, key: &str, value: &str) {
        if is_set {
            self.add(key, value);
        }
    }

    fn text(&mut self, key: &str, text: &str) {
        self.add_if(!text.is_empty(), key, &quoted(text));
    }

    fn range(&mut self, min: Option<f64>, max: Option<f64>) {
        for (key, end) in [("min", min), ("max", max)] {
            self.add_if(end.is_some(), key, &number(end.unwrap_or_default()));
        }
    }

    fn list(&mut self, key: &str, elements: impl Iterator<Item = String>) {
        let lines: Vec<String> = elements.collect();
        self.add_if(
            !lines.is_empty(),
            key,
            &format!("[\n  {},\n]", lines.join(",\n  ")),
        );
    }

    fn inline(&self) -> String {
        format!("{{ {} }}", self.0.join(", "))
    }
}

/// Writes a screen as TOML, without the fields that its cards and symbols do not use. The screen
/// need not be valid.
pub fn to_toml(screen: &v1::Screen) -> String {
    let mut head = Keys::default();
    head.text("title", &screen.title);
    head.add_if(screen.start, "start", "true");
    let head = (!head.0.is_empty()).then(|| format!("{}\n", head.0.join("\n")));

    let cards = screen
        .cards
        .iter()
        .map(|card| format!("[[cards]]\n{}\n", card_keys(card).0.join("\n")));
    head.into_iter().chain(cards).collect::<Vec<_>>().join("\n")
}

fn card_keys(card: &v1::Card) -> Keys {
    let mut keys = Keys::default();
    keys.text("type", &card.r#type);
    keys.text("title", &card.title);
    keys.add_if(
        card.width != 0 && card.width != default_width(&card.r#type),
        "width",
        &card.width.to_string(),
    );

    match card.r#type.as_str() {
        "value" => keys.text("tag", &card.tag),
        "setpoint" => {
            keys.text("tag", &card.tag);
            keys.text("readback", &card.readback);
        }
        "table" | "alarms" | "notes" => keys.list("tags", card.tags.iter().map(|tag| quoted(tag))),
        "trend" => {
            keys.add_if(
                card.window_s != 0 && card.window_s != WINDOW_DEFAULT_S,
                "window",
                &window(card.window_s),
            );
            keys.list("traces", card.traces.iter().map(trace_table));
        }
        "drawing" => {
            keys.text("image", &card.image);
            keys.add_if(card.height != 0.0, "height", &number(card.height));
            keys.list("items", card.items.iter().map(item_table));
        }
        "preset" => keys.text("preset", &card.preset),
        _ if card.text.contains('\n') => {
            let lines: Vec<String> = card.text.split('\n').map(escaped).collect();
            keys.add("text", &format!("\"\"\"\n{}\"\"\"", lines.join("\n")));
        }
        _ => keys.text("text", &card.text),
    }

    keys
}

fn trace_table(trace: &v1::Trace) -> String {
    let mut keys = Keys::default();
    keys.text("tag", &trace.tag);
    keys.add_if(trace.lane != 0, "lane", &trace.lane.to_string());
    keys.add_if(trace.right, "right", "true");
    keys.add_if(trace.log, "log", "true");
    keys.range(trace.min, trace.max);
    keys.inline()
}

fn item_table(item: &v1::DrawingItem) -> String {
    let mut keys = Keys::default();
    keys.text("symbol", &item.symbol);
    match item.symbol.as_str() {
        "text" => {}
        "link" => keys.text("screen", &item.screen),
        _ => {
            keys.text("tag", &item.tag);
            keys.text("operate", &item.operate);
        }
    }

    if SYMBOLS_WITH_STATE.contains(&item.symbol.as_str()) {
        keys.add_if(!item.states.is_empty(), "states", &states_table(item));
        keys.add_if(
            item.on_above.is_some(),
            "on_above",
            &number(item.on_above.unwrap_or_default()),
        );
    }

    keys.text("label", &item.label);
    if item.symbol == "pipe" {
        let points: Vec<String> = item
            .points
            .iter()
            .map(|point| pair(point.x, point.y))
            .collect();
        keys.add("points", &format!("[{}]", points.join(", ")));
    } else {
        keys.add("at", &pair(item.x, item.y));
        keys.add_if(item.rotation != 0, "rotation", &item.rotation.to_string());
    }

    if item.height == 0.0 {
        keys.add_if(item.width != 0.0, "size", &number(item.width));
    } else {
        keys.add("size", &pair(item.width, item.height));
    }
    if matches!(item.symbol.as_str(), "level" | "vessel") {
        keys.range(item.min, item.max);
    }

    keys.inline()
}

fn states_table(item: &v1::DrawingItem) -> String {
    let mut keys = Keys::default();
    for (value, state) in &item.states {
        let is_bare = !value.is_empty()
            && value
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        let key = if is_bare {
            value.clone()
        } else {
            quoted(value)
        };
        keys.add(&key, &quoted(state));
    }

    keys.inline()
}

fn pair(x: f64, y: f64) -> String {
    format!("[{}, {}]", number(x), number(y))
}

/// Writes the shortest text that is parsed as the same number.
fn number(value: f64) -> String {
    if value == 0.0 {
        "0".to_owned()
    } else if (1e-3..1e9).contains(&value.abs()) {
        value.to_string()
    } else {
        format!("{value:e}").to_ascii_lowercase()
    }
}

/// Writes a duration in the largest unit that divides it.
fn window(seconds: u32) -> String {
    let units = [(86_400_u32, "d"), (3_600, "h"), (60, "m")];
    let (length, unit) = units
        .into_iter()
        .find(|(length, _)| seconds.is_multiple_of(*length))
        .unwrap_or((1, "s"));
    format!("\"{}{unit}\"", seconds / length)
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", escaped(text))
}

/// Escapes a text for a TOML basic string. Control characters are escaped too, so the file is safe
/// to print on a terminal.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            c if c.is_control() => out.extend(format!("\\u{:04X}", u32::from(c)).chars()),
            c => out.push(c),
        }
    }
    out
}
