//! Formats logbook entries as text, JSON and CSV.

use crate::output::terminal;
use crate::output::{printable, printable_lines, value};
use labkeeper_model::Timestamp;
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_proto::v1;
use serde::Serialize;

/// The columns of a CSV export, which has one row for each version.
pub(super) const CSV_HEADER: [&str; 12] = [
    "time",
    "end",
    "kind",
    "number",
    "revision",
    "written_by",
    "written",
    "about",
    "pinned",
    "text",
    "detail",
    "trend",
];

/// One version as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct VersionJson {
    time: String,
    end: Option<String>,
    text: String,
    about: Vec<String>,
    trend: String,
    written_by: String,
    written: String,
}

impl VersionJson {
    fn new(content: Option<v1::NoteContent>, written_by: String, written_ms: i64) -> Self {
        let v1::NoteContent {
            text,
            at_unix_ms,
            end_unix_ms,
            about,
            trend,
        } = content.unwrap_or_default();
        let time = |unix_ms: i64| value::time(Timestamp::from_millis(unix_ms));
        Self {
            time: time(at_unix_ms.unwrap_or(written_ms)),
            end: end_unix_ms.map(time),
            text,
            about,
            trend,
            written_by,
            written: time(written_ms),
        }
    }

    /// Returns the time or the span, to the second.
    fn span(&self) -> String {
        let times: Vec<String> = [&self.time]
            .into_iter()
            .chain(&self.end)
            .map(|time| terminal::time(&to_seconds(time)))
            .collect();
        times.join(" to ")
    }

    /// Returns the text, indented.
    fn body(&self) -> String {
        self.text
            .lines()
            .map(|line| format!("    {}", printable_lines(line)))
            .collect::<Vec<_>>()
            .join("\n")
    }
}

/// An entry as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
pub(super) struct EntryJson {
    kind: String,
    pub(super) number: u64,
    revision: usize,
    author: String,
    pinned: bool,
    detail: String,
    #[serde(flatten)]
    current: VersionJson,
    earlier: Vec<VersionJson>,
}

impl From<v1::LogbookEntry> for EntryJson {
    fn from(entry: v1::LogbookEntry) -> Self {
        let version = |version: v1::NoteVersion| {
            VersionJson::new(version.content, version.author, version.written_unix_ms)
        };
        Self {
            kind: entry.kind,
            number: entry.number,
            revision: entry.earlier.len() + 1,
            author: entry.author,
            pinned: entry.pinned,
            detail: entry.detail,
            current: VersionJson::new(entry.content, entry.written_by, entry.written_unix_ms),
            earlier: entry.earlier.into_iter().map(version).collect(),
        }
    }
}

impl EntryJson {
    /// Returns a heading line, followed by the indented text.
    pub(super) fn describe(&self) -> String {
        let parts = [
            self.current.span(),
            if self.kind == "note" {
                format!("note {}", self.number)
            } else {
                self.kind.clone()
            },
            self.author.clone(),
            self.current.about.join(", "),
            self.detail.clone(),
            if self.pinned {
                "PINNED".to_owned()
            } else {
                String::new()
            },
            if self.earlier.is_empty() {
                String::new()
            } else {
                format!("edited by {}", self.current.written_by)
            },
        ];
        let heading = parts
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join("  ");

        // A change is listed even without a reason.
        if self.current.text.is_empty() {
            return printable(&heading).into_owned();
        }
        format!("{}\n{}", printable(&heading), self.current.body())
    }

    /// Like [`EntryJson::describe`], followed by the trend and the earlier versions, newest first.
    pub(super) fn describe_with_versions(&self) -> String {
        let mut lines = vec![self.describe()];
        if !self.current.trend.is_empty() {
            lines.push(format!("trend: {}", printable(&self.current.trend)));
        }

        for (index, version) in self.earlier.iter().enumerate().rev() {
            let heading = format!(
                "revision {}, written by {} at {}",
                index + 1,
                version.written_by,
                to_seconds(&version.written)
            );
            lines.extend([printable(&heading).into_owned(), version.body()]);
        }
        lines.join("\n")
    }

    /// Returns one row for each version, oldest first. No cell is a formula in a spreadsheet, and
    /// all times have the same precision.
    pub(super) fn csv_rows(&self) -> Vec<[String; 12]> {
        let row = |(index, version): (usize, &VersionJson)| {
            [
                value::to_milliseconds(&version.time),
                version
                    .end
                    .as_deref()
                    .map(value::to_milliseconds)
                    .unwrap_or_default(),
                self.kind.clone(),
                self.number.to_string(),
                (index + 1).to_string(),
                escape_cell(&version.written_by),
                value::to_milliseconds(&version.written),
                escape_cell(&version.about.join(" ")),
                self.pinned.to_string(),
                escape_cell(&version.text),
                escape_cell(&self.detail),
                escape_cell(&version.trend),
            ]
        };

        self.earlier
            .iter()
            .chain([&self.current])
            .enumerate()
            .map(row)
            .collect()
    }
}

/// Removes the fraction of a second from a time in UTC.
fn to_seconds(time: &str) -> String {
    time.split_once('.')
        .map_or_else(|| time.to_owned(), |(seconds, _)| format!("{seconds}Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> EntryJson {
        let content = |text: &str| {
            let about = vec!["cryo/chiller-1".to_owned()];
            Some(v1::NoteContent {
                text: text.to_owned(),
                at_unix_ms: Some(1_500),
                about,
                ..Default::default()
            })
        };
        EntryJson::from(v1::LogbookEntry {
            kind: "note".into(),
            number: 7,
            author: "ann".into(),
            content: content("leak test\n\u{1b}[2J"),
            pinned: true,
            detail: String::new(),
            written_by: "bob".into(),
            written_unix_ms: 3_000,
            earlier: vec![v1::NoteVersion {
                content: content("=1+1"),
                author: "ann".into(),
                written_unix_ms: 2_000,
            }],
            ..Default::default()
        })
    }

    #[test]
    fn text_has_no_terminal_commands() {
        assert_eq!(
            entry().describe(),
            "1970-01-01T00:00:01Z  note 7  ann  cryo/chiller-1  PINNED  edited by bob\n    leak test\n    \\u{1b}[2J"
        );
    }

    #[test]
    fn csv_has_every_version_and_no_formula() {
        let rows = entry().csv_rows();
        assert_eq!(
            rows.iter()
                .map(|row| (row[4].as_str(), row[5].as_str()))
                .collect::<Vec<_>>(),
            [("1", "ann"), ("2", "bob")]
        );
        assert_eq!(rows[0][9], "'=1+1");
    }

    #[test]
    fn json_keys_are_stable() {
        let json = serde_json::to_value(entry()).expect("JSON");
        let mut keys: Vec<&str> = json
            .as_object()
            .expect("an object")
            .keys()
            .map(String::as_str)
            .collect();
        keys.sort_unstable();
        assert_eq!(
            keys.join(" "),
            "about author detail earlier end kind number pinned revision text time trend written written_by"
        );
    }
}
