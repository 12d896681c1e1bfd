//! Defines the columns of each kind of CSV file: their headers, which include the unit, and the
//! corresponding keys of the site file.
//!
//! `in_unit` refers to the tag's engineering unit, which is in the column `unit`. Headers are a
//! stable interface, because users keep exported files and import them later.

use super::CsvKind;
use super::cell::CellType::{
    self, Action, Flag, Identifier, Number, Rate, Seconds, Text, Toml, Value,
};

/// The row's tag, as `segment/device/tag`.
pub(super) const TAG: &str = "tag";
/// The name of the row's alarm.
pub(super) const ALARM: &str = "alarm";
/// The column that marks the alarm for removal.
pub(super) const REMOVE: &str = "remove";
/// The tag's unit. In the alarms file, it is read-only.
pub(super) const UNIT: &str = "unit";

/// A column that corresponds to a key of the site file.
#[derive(Clone, Copy)]
pub(super) struct Column {
    /// The column's name in the header row.
    pub(super) header: &'static str,
    /// The key's path, relative to the table of the tag or alarm.
    pub(super) path: &'static [&'static str],
    pub(super) kind: CellType,
    /// Whether the key is part of the alarm's condition. These keys are written together, because
    /// each alarm type has its own set.
    pub(super) is_condition_key: bool,
}

const fn key(header: &'static str, path: &'static [&'static str], kind: CellType) -> Column {
    Column {
        header,
        path,
        kind,
        is_condition_key: false,
    }
}

const fn condition_key(
    header: &'static str,
    path: &'static [&'static str],
    kind: CellType,
) -> Column {
    Column {
        header,
        path,
        kind,
        is_condition_key: true,
    }
}

const ALARMS: &[Column] = &[
    key("priority", &["priority"], Identifier),
    condition_key("type", &["type"], Identifier),
    condition_key("limit_in_unit", &["limit"], Number),
    condition_key("lolo_in_unit", &["lolo"], Number),
    condition_key("lo_in_unit", &["lo"], Number),
    condition_key("hi_in_unit", &["hi"], Number),
    condition_key("hihi_in_unit", &["hihi"], Number),
    condition_key("from", &["from"], Identifier),
    condition_key("rate_in_unit_per_s", &["per_s"], Number),
    condition_key("over_s", &["over"], Seconds),
    condition_key("value_in_unit", &["value"], Value),
    condition_key("tolerance_in_unit", &["tolerance"], Number),
    condition_key("settle_s", &["settle"], Seconds),
    condition_key("after_s", &["after"], Seconds),
    condition_key("expr", &["expr"], Text),
    key("deadband_in_unit", &["deadband"], Number),
    key("on_delay_s", &["on_delay"], Seconds),
    key("off_delay_s", &["off_delay"], Seconds),
    key("class", &["class"], Identifier),
    key("suppress_when", &["suppress_when"], Text),
    key("re_alarm_s", &["re_alarm"], Seconds),
    key("guidance", &["guidance"], Text),
    key("consequence", &["consequence"], Text),
    key("response_time_s", &["response_time"], Seconds),
    key("link", &["link"], Text),
];

const TAGS: &[Column] = &[
    key("description", &["description"], Text),
    key("register", &["register"], Identifier),
    key("type", &["type"], Identifier),
    key("word_order", &["word_order"], Identifier),
    key("access", &["access"], Identifier),
    key("unit", &["unit"], Text),
    key("scale_in_unit_per_count", &["scale"], Number),
    key("offset_in_unit", &["offset"], Number),
    key("deadband_in_unit", &["deadband"], Number),
    key("min_in_unit", &["limits", "min"], Number),
    key("max_in_unit", &["limits", "max"], Number),
    key("readback", &["verify", "readback"], Identifier),
    key("tolerance_in_unit", &["verify", "tolerance"], Number),
    key("timeout_s", &["verify", "timeout"], Seconds),
    key("takeover", &["takeover"], Identifier),
    key("safe_in_unit", &["safe"], Value),
    key("dangerous", &["dangerous"], Flag),
    key("action", &["action"], Action),
    key("select_s", &["select"], Seconds),
    key("ramp_in_unit_per_s", &["ramp"], Number),
    key("poll_s", &["poll"], Seconds),
    key("code_labels", &["labels"], Toml),
    key("valid_min_in_unit", &["valid", "min"], Number),
    key("valid_max_in_unit", &["valid", "max"], Number),
    key("invalid_counts", &["invalid"], Toml),
    key("byte_order", &["byte_order"], Identifier),
    key("bits_of", &["of"], Identifier),
    key("read_modify_write", &["read_modify_write"], Flag),
    key("line_ask", &["ask"], Text),
    key("line_write", &["write"], Text),
    key("line_field", &["field"], Toml),
    key("line_parse", &["parse"], Text),
    key("line_example", &["example"], Text),
    key("mqtt_topic", &["topic"], Text),
    key("mqtt_json", &["json"], Text),
    key("mqtt_time", &["time"], Text),
    key("mqtt_publish", &["publish"], Text),
    key("mqtt_payload", &["payload"], Text),
    key("write_reply", &["reply"], Toml),
    key("two_person", &["two_person"], Flag),
    key("line_status", &["status"], Toml),
    key("text_trim", &["trim"], Flag),
    key("text_encoding", &["encoding"], Identifier),
    key("title", &["title"], Text),
    key("digits", &["digits"], Toml),
    key("decimals", &["decimals"], Toml),
    key("display_min_in_unit", &["display", "min"], Number),
    key("display_max_in_unit", &["display", "max"], Number),
    key("display_log", &["display", "log"], Flag),
    key("relative_tolerance", &["verify", "relative"], Number),
    key("stop_action", &["stop"], Identifier),
    key("done_tag", &["done"], Identifier),
    key("position_tag", &["position"], Identifier),
    key("safe_ramp_in_unit_per_s", &["safe_ramp"], Rate),
    key("ramp_interval_s", &["ramp_interval"], Seconds),
    key("over_range_counts", &["over_range", "codes"], Toml),
    key("over_range_status", &["over_range", "status"], Text),
    key("over_range_value_in_unit", &["over_range", "value"], Number),
    key("under_range_counts", &["under_range", "codes"], Toml),
    key("under_range_status", &["under_range", "status"], Text),
    key(
        "under_range_value_in_unit",
        &["under_range", "value"],
        Number,
    ),
    key("over_range_words", &["over_range", "words"], Toml),
    key("under_range_words", &["under_range", "words"], Toml),
    key("line_separator", &["separator"], Toml),
    key("line_hex", &["hex"], Toml),
    key("line_response_decimals", &["response_decimals"], Toml),
    key("line_states", &["states"], Toml),
    key("line_byte", &["byte"], Toml),
    key("line_matches", &["matches"], Text),
    key("line_instead", &["instead"], Toml),
    key("line_then", &["then"], Text),
    key("require", &["require"], Toml),
];

impl CsvKind {
    /// Returns the columns that correspond to keys.
    pub(super) const fn columns(self) -> &'static [Column] {
        match self {
            Self::Alarms => ALARMS,
            Self::Tags => TAGS,
        }
    }

    /// Returns the columns that precede the key columns and identify a row.
    pub(super) const fn leading(self) -> &'static [&'static str] {
        match self {
            Self::Alarms => &[TAG, ALARM, REMOVE, UNIT],
            Self::Tags => &[TAG],
        }
    }

    /// Returns the columns that a file must have.
    pub(super) const fn required(self) -> &'static [&'static str] {
        match self {
            Self::Alarms => &[TAG, ALARM],
            Self::Tags => &[TAG],
        }
    }

    /// Returns all headers, in export order.
    pub(super) fn headers(self) -> Vec<&'static str> {
        self.leading()
            .iter()
            .copied()
            .chain(self.columns().iter().map(|column| column.header))
            .collect()
    }
}
