//! The export format of an audit entry: one JSON object per line, or one CSV line. Each entry
//! includes the hash of the previous one, so any contiguous part of an export can be verified on
//! its own.

use crate::error::CliError;
use crate::output::ids::shorten_ids;
use crate::output::row;
use crate::output::terminal;
use crate::output::value;
use hex::FromHex as _;
use labkeeper_machine::AuditEntry;
use labkeeper_machine::chain::{GENESIS, Hash, hash_of};
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_model::{CommandId, ErrorCode, Timestamp};
use labkeeper_proto::v1;
use serde::{Deserialize, Serialize};
use std::io::BufRead;

/// An exported audit entry. Its keys and their order are stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AuditRow {
    pub(super) number: u64,
    log_index: u64,
    time: String,
    by: String,
    action: String,
    target: String,
    detail: String,
    before: String,
    after: String,
    reason: String,
    command_id: Option<String>,
    refused: Option<String>,
    /// In hexadecimal, like [`AuditRow::hash`].
    hash_before: String,
    pub(super) hash: Option<String>,
    /// Omitted, like [`AuditRow::from`], if the user was not authenticated. Version 0.1 can
    /// therefore verify the exports of a site without authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    proof: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from: Option<String>,
    /// The node's current wording of `detail`, if it differs. Only the table shows it, because the
    /// hash does not cover it.
    #[serde(skip)]
    reworded_detail: Option<String>,
}

impl AuditRow {
    /// Builds a row from a node's entry and the hash of the previous entry. That hash is empty if
    /// it comes from a version without hashes.
    pub(super) fn new(hash_before: &[u8], wire: v1::AuditEntry) -> Self {
        let non_empty = |text: String| (!text.is_empty()).then_some(text);
        let hash_before = if hash_before.is_empty() {
            &GENESIS
        } else {
            hash_before
        };

        Self {
            number: wire.number,
            log_index: wire.log_index,
            time: value::time(Timestamp(wire.time_unix_ns)),
            by: wire.actor,
            action: wire.action,
            target: wire.target,
            detail: wire.detail,
            before: wire.before,
            after: wire.after,
            reason: wire.reason,
            command_id: non_empty(wire.command_id),
            refused: non_empty(wire.refused),
            hash_before: hex::encode(hash_before),
            hash: non_empty(hex::encode(&wire.hash)),
            proof: non_empty(wire.proof),
            from: non_empty(wire.from),
            reworded_detail: non_empty(wire.reworded_detail),
        }
    }

    /// Prepares the row for a terminal. Its hash cannot be verified afterwards.
    pub(super) fn with_short_ids(mut self) -> Self {
        self.reworded_detail = self.reworded_detail.as_deref().map(shorten_ids);
        self.map_texts(shorten_ids)
    }

    fn has_auth_details(&self) -> bool {
        self.proof.is_some() || self.from.is_some()
    }

    /// Returns a copy in which both optional columns are present.
    fn with_all_columns(&self) -> Self {
        Self {
            proof: Some(self.proof.clone().unwrap_or_default()),
            from: Some(self.from.clone().unwrap_or_default()),
            ..self.clone()
        }
    }

    /// Applies a function to every field that can hold a user's text.
    fn map_texts(mut self, change: impl Fn(&str) -> String) -> Self {
        let texts = [
            &mut self.by,
            &mut self.target,
            &mut self.detail,
            &mut self.before,
            &mut self.after,
            &mut self.reason,
        ];
        for text in texts
            .into_iter()
            .chain(&mut self.proof)
            .chain(&mut self.from)
        {
            *text = change(text);
        }
        self
    }

    /// Reverses [`escape`]. Exports before version 0.3 were not escaped, so a row whose hash
    /// already matches is returned unchanged.
    fn unescaped(self) -> Self {
        let is_intact = self
            .previous_hash()
            .ok()
            .zip(self.entry().ok())
            .is_some_and(|(before, entry)| entry.hash == Some(hash_of(&before, &entry)));
        if is_intact {
            self
        } else {
            self.map_texts(|text| text.strip_prefix('\'').unwrap_or(text).to_owned())
        }
    }

    /// Returns the hash of the previous entry.
    pub(super) fn previous_hash(&self) -> Result<Hash, String> {
        Hash::from_hex(&self.hash_before)
            .map_err(|_| format!("entry {}: hash_before is not a valid hash", self.number))
    }

    /// Converts the row back to an audit entry, so that its hash can be computed.
    pub(super) fn entry(&self) -> Result<AuditEntry, String> {
        let invalid =
            |key: &str, text: &str| format!("entry {}: invalid {key} {text:?}", self.number);
        let time: jiff::Timestamp = self.time.parse().map_err(|_| invalid("time", &self.time))?;
        let code = |text: &String| {
            text.strip_prefix("LAB")?
                .parse()
                .ok()
                .and_then(ErrorCode::from_number)
        };

        Ok(AuditEntry {
            number: self.number,
            log_index: self.log_index,
            time: Timestamp(
                i64::try_from(time.as_nanosecond()).map_err(|_| invalid("time", &self.time))?,
            ),
            actor: self.by.clone(),
            action: self.action.clone(),
            target: self.target.clone(),
            detail: self.detail.as_str().into(),
            reason: self.reason.clone(),
            before: self.before.clone(),
            after: self.after.clone(),
            auth_method: self.proof.clone().unwrap_or_default(),
            from: self.from.clone().unwrap_or_default(),
            command_id: self
                .command_id
                .as_ref()
                .map(|id| CommandId::parse(id).ok_or_else(|| invalid("command_id", id)))
                .transpose()?,
            refused: self
                .refused
                .as_ref()
                .map(|text| code(text).ok_or_else(|| invalid("refused", text)))
                .transpose()?,
            hash: self
                .hash
                .as_ref()
                .map(|hash| Hash::from_hex(hash).map_err(|_| invalid("hash", hash)))
                .transpose()?,
        })
    }
}

/// Keeps a spreadsheet from evaluating a text as a formula. A negative number stays a number.
fn escape(text: &str) -> String {
    let is_number = text.strip_prefix('-').is_some_and(|digits| {
        !digits.is_empty() && digits.chars().all(|c| c.is_ascii_digit() || c == '.')
    });
    if is_number {
        text.to_owned()
    } else {
        escape_cell(text)
    }
}

/// Returns the entries as table rows, starting with the header.
pub(super) fn table(rows: &[AuditRow]) -> Vec<Vec<String>> {
    let header = row([
        "NUMBER", "TIME", "BY", "ACTION", "TARGET", "DETAIL", "REASON", "REFUSED",
    ]);
    let cells = |entry: &AuditRow| {
        let refused = entry.refused.as_deref().unwrap_or("");
        row([
            &entry.number.to_string(),
            &terminal::time(&entry.time),
            &entry.by,
            &entry.action,
            &entry.target,
            entry.reworded_detail.as_ref().unwrap_or(&entry.detail),
            &entry.reason,
            refused,
        ])
    };
    let mut table: Vec<_> = std::iter::once(header)
        .chain(rows.iter().map(cells))
        .collect();

    if rows.iter().any(AuditRow::has_auth_details) {
        let auth_cells = rows.iter().map(|entry| {
            row([&entry.proof, &entry.from].map(|cell| cell.as_deref().unwrap_or("")))
        });
        for (line, auth_cells) in table
            .iter_mut()
            .zip(std::iter::once(row(["CREDENTIAL", "FROM"])).chain(auth_cells))
        {
            // Insert the columns after `BY`.
            line.splice(3..3, auth_cells);
        }
    }

    table
}

/// Formats the rows as JSON lines.
pub(super) fn to_jsonl(rows: &[AuditRow]) -> Result<String, CliError> {
    let line = |row| serde_json::to_string(row).map(|line| line + "\n");
    rows.iter()
        .map(line)
        .collect::<Result<_, _>>()
        .map_err(|error| CliError::internal(format!("writing JSON: {error}")))
}

/// Formats the rows as CSV with a header line.
pub(super) fn to_csv(rows: &[AuditRow]) -> Result<String, CliError> {
    write_csv(rows, true, rows.iter().any(AuditRow::has_auth_details))
}

/// Formats one batch of a CSV export.
pub(super) fn write_csv(
    rows: &[AuditRow],
    has_header: bool,
    needs_all_columns: bool,
) -> Result<String, CliError> {
    let csv_error =
        |error: &dyn std::fmt::Display| CliError::internal(format!("writing CSV: {error}"));
    let mut writer = csv::WriterBuilder::new()
        .has_headers(has_header)
        .from_writer(vec![]);

    rows.iter()
        .map(|row| {
            if needs_all_columns {
                row.with_all_columns()
            } else {
                row.clone()
            }
        })
        .try_for_each(|row| writer.serialize(row.map_texts(escape)))
        .map_err(|error| csv_error(&error))?;

    let bytes = writer.into_inner().map_err(|error| csv_error(&error))?;
    String::from_utf8(bytes).map_err(|error| csv_error(&error))
}

/// Parses an export in either format, row by row. An error names its position.
pub(super) fn read<'a>(
    mut input: impl BufRead + 'a,
) -> Box<dyn Iterator<Item = Result<AuditRow, String>> + 'a> {
    let start = match input.fill_buf() {
        Ok(start) => start,
        Err(error) => return Box::new(std::iter::once(Err(error.to_string()))),
    };

    if start.is_empty() || start.starts_with(b"{") {
        return Box::new(input.lines().enumerate().map(|(i, line)| {
            let line = line.map_err(|error| format!("line {}: {error}", i + 1))?;
            serde_json::from_str::<AuditRow>(&line)
                .map_err(|error| format!("line {}: {error}", i + 1))
        }));
    }

    // A disk image that is given by mistake would otherwise be read into memory as one line.
    if !start.contains(&b'\n') {
        return Box::new(std::iter::once(Err(
            "line 1: it is neither a JSON object nor a CSV header".to_owned(),
        )));
    }

    let rows = csv::Reader::from_reader(input).into_deserialize::<AuditRow>();
    Box::new(rows.map(|row| {
        row.map(AuditRow::unescaped)
            .map_err(|error| error.to_string())
    }))
}

#[cfg(test)]
pub(super) fn parse(text: &str) -> Result<Vec<AuditRow>, String> {
    read(text.as_bytes()).collect()
}
