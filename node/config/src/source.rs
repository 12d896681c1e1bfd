//! Reads a TOML file key by key, and collects all errors with their line numbers.
//!
//! serde would stop at the first error, but a user who edits a site with a thousand devices wants
//! to see all errors at once. So each parser requests the keys that it knows and gets the valid
//! values. Unknown keys, missing keys and invalid values are collected in one list.
//!
//! ```text
//! text -> TomlSource::parse -> Table::get/require/table/tables ... -> Table::finish -> TomlSource::into_findings
//! ```
//!
//! This module does not interpret keys. [`super::values`] converts single values to our types.

use super::finding::Finding;
use super::lookalike::{describe_lookalike, find_lookalike};
use super::values::InvalidValue;
use labkeeper_model::Name;
use labkeeper_model::site::Severity;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use toml::de::{DeTable, DeValue};

/// The minimum Jaro-Winkler similarity (0 to 1) for a "did you mean" suggestion. It is high enough
/// that `poll` is not suggested for `port`, and low enough that `adress` finds `address`.
const SIMILARITY_MIN: f64 = 0.85;

/// A parsed TOML file and the findings recorded for it so far.
pub(super) struct TomlSource<'t> {
    file: String,
    /// The byte offset of each line break, in ascending order.
    line_breaks: Vec<usize>,
    root: DeTable<'t>,
    readable: bool,
    findings: RefCell<Vec<Finding>>,
    /// Errors that are reported only if there is no other error, each with its byte offset and key.
    fallback_errors: RefCell<Vec<(usize, String, InvalidValue)>>,
}

impl<'t> TomlSource<'t> {
    /// Parses the text, and records syntax errors as findings. [`TomlSource::is_readable`] reports
    /// whether the result is usable.
    pub(super) fn parse(file: &str, text: &'t str) -> Self {
        let (root, errors) = DeTable::parse_recoverable(text);
        let source = Self {
            file: file.to_owned(),
            line_breaks: text.match_indices('\n').map(|(offset, _)| offset).collect(),
            root: root.into_inner(),
            // After a duplicate key, the tree is complete and the first value wins. After any other
            // error, the tree is unreliable.
            readable: errors.iter().all(|e| e.message() == "duplicate key"),
            findings: RefCell::default(),
            fallback_errors: RefCell::default(),
        };

        let mut lookalikes = BTreeMap::new();
        for error in errors {
            let span = error.span().unwrap_or(0..0);

            // One such character causes several errors, and none of them names it.
            let line = source.line(span.start);
            let is_first = !lookalikes.contains_key(&line);
            let lookalike = *lookalikes
                .entry(line)
                .or_insert_with(|| find_lookalike(source.line_text(text, line)));
            if let Some(character) = lookalike {
                if is_first {
                    source.error(span.start, "", describe_lookalike(character));
                }
                continue;
            }

            let (key, invalid) = match error.message() {
                "duplicate key" => (
                    text.get(span.clone()).unwrap_or(""),
                    InvalidValue::new("appears twice", "keep one of them"),
                ),
                message => (
                    "",
                    InvalidValue::new(format!("not TOML: {message}"), "correct the line"),
                ),
            };
            source.error(span.start, key, invalid);
        }

        source
    }

    /// Returns whether the parsed tree is usable. If it is not, the findings contain the syntax
    /// errors.
    pub(super) const fn is_readable(&self) -> bool {
        self.readable
    }

    /// Returns the root table.
    pub(super) fn root(&self) -> Table<'_> {
        Table {
            source: self,
            entries: &self.root,
            path: String::new(),
            offset: 0,
            known_keys: RefCell::default(),
        }
    }

    /// Returns the root table's entries, so that they can be modified before they are read.
    pub(super) const fn entries_mut(&mut self) -> &mut DeTable<'t> {
        &mut self.root
    }

    /// Returns whether any error has been recorded.
    pub(super) fn has_errors(&self) -> bool {
        self.findings.borrow().iter().any(Finding::is_error)
    }

    /// Returns the keys of all errors recorded so far.
    pub(super) fn error_keys(&self) -> BTreeSet<String> {
        self.findings
            .borrow()
            .iter()
            .filter(|finding| finding.is_error())
            .map(|finding| finding.key.clone())
            .collect()
    }

    /// Returns all findings, in line order.
    pub(super) fn into_findings(self) -> Vec<Finding> {
        if !self.has_errors() {
            self.fallback_errors
                .take()
                .into_iter()
                .for_each(|(offset, key, invalid)| self.error(offset, &key, invalid));
        }

        let mut findings = self.findings.into_inner();
        findings.sort_by_key(|finding| finding.line);
        findings
    }

    /// Records an error at a byte offset in the text.
    fn error(&self, offset: usize, key: &str, invalid: InvalidValue) {
        self.add(Severity::Error, Some(self.line(offset)), key, invalid);
    }

    /// Records a finding at the line of a key, or at the line of the nearest enclosing table if the
    /// key is missing.
    pub(super) fn add_at_path(&self, severity: Severity, path: &[String], invalid: InvalidValue) {
        self.add(
            severity,
            Some(self.line(self.locate(path))),
            &path.join("."),
            invalid,
        );
    }

    fn add(&self, severity: Severity, line: Option<usize>, key: &str, invalid: InvalidValue) {
        let InvalidValue { message, remedy } = invalid;
        self.findings.borrow_mut().push(Finding {
            severity,
            file: self.file.clone(),
            line,
            key: key.to_owned(),
            message,
            remedy,
        });
    }

    /// Returns the line with this number, counted from 1.
    fn line_text<'l>(&self, text: &'l str, line: usize) -> &'l str {
        let previous_break = line
            .checked_sub(2)
            .and_then(|index| self.line_breaks.get(index));
        let start = previous_break.map_or(0, |offset| offset + 1);

        text[start..].lines().next().unwrap_or("")
    }

    fn line(&self, offset: usize) -> usize {
        self.line_breaks
            .partition_point(|line_break| *line_break < offset)
            + 1
    }

    /// Returns the byte offset of the longest prefix of `path` that exists in the file.
    fn locate(&self, path: &[String]) -> usize {
        let mut offset = 0;
        let mut current: Option<&DeValue<'_>> = None;

        for key in path {
            let next = match current {
                None => entry(&self.root, key),
                Some(DeValue::Table(table)) => entry(table, key),
                Some(DeValue::Array(array)) => key
                    .parse()
                    .ok()
                    .and_then(|i: usize| array.get(i))
                    .map(|v| (v.span().start, v.get_ref())),
                Some(_) => None,
            };
            let Some((start, value)) = next else { break };
            offset = start;
            current = Some(value);
        }

        offset
    }
}

/// Returns the byte offset of a key, and its value.
fn entry<'a>(table: &'a DeTable<'a>, key: &str) -> Option<(usize, &'a DeValue<'a>)> {
    table
        .get_key_value(key)
        .map(|(k, v)| (k.span().start, v.get_ref()))
}

/// One table of the file. It tracks which keys have been requested, in order to detect unknown
/// keys.
pub(super) struct Table<'s> {
    source: &'s TomlSource<'s>,
    entries: &'s DeTable<'s>,
    /// The table's full key. Empty for the root.
    path: String,
    /// The table's byte offset in the text.
    offset: usize,
    known_keys: RefCell<Vec<&'static str>>,
}

impl<'s> Table<'s> {
    /// Parses an optional key. Returns `None` if it is missing or invalid, and records an error if
    /// it is invalid.
    pub(super) fn get<T>(
        &self,
        key: &'static str,
        parser: impl Fn(&DeValue<'_>) -> Result<T, InvalidValue>,
    ) -> Option<T> {
        self.known_keys.borrow_mut().push(key);
        let value = self.entries.get(key)?;
        match parser(value.get_ref()) {
            Ok(parsed) => Some(parsed),
            Err(invalid) => {
                self.source
                    .error(value.span().start, &self.key(key), invalid);
                None
            }
        }
    }

    /// Parses a required key. If it is missing, the remedy suggests `example` as its value.
    pub(super) fn require<T>(
        &self,
        key: &'static str,
        example: &str,
        parser: impl Fn(&DeValue<'_>) -> Result<T, InvalidValue>,
    ) -> Option<T> {
        let found = self.get(key, parser);
        if found.is_none() && !self.has(key) {
            self.source.error(
                self.offset,
                &self.key(key),
                InvalidValue::new("is missing", format!("add {key} = {example}")),
            );
        }
        found
    }

    /// Returns the table under a key, if there is one.
    pub(super) fn table(&self, key: &'static str) -> Option<Table<'s>> {
        if !self.known_keys.borrow().contains(&key) {
            self.mark_known(&[key]);
        }
        let (offset, value) = entry(self.entries, key)?;
        self.child(offset, self.key(key), value)
    }

    /// Parses the table under a key with `read`, if there is one. Reports the keys that `read` does
    /// not request as unknown.
    pub(super) fn read_table<T>(
        &self,
        key: &'static str,
        read: impl FnOnce(&Table<'s>) -> Option<T>,
    ) -> Option<T> {
        let table = self.table(key)?;
        let read = read(&table);
        table.finish();
        read
    }

    /// Returns the table under a key. A value of another type is not reported here, but by the
    /// parser that reads the key.
    pub(super) fn peek(&self, key: &str) -> Option<Table<'s>> {
        let (name, value) = self
            .entries
            .get_key_value(key)
            .filter(|(_, value)| value.get_ref().is_table())?;
        self.child(name.span().start, self.key(key), value.get_ref())
    }

    /// Returns all child tables, like [`Table::peek`].
    pub(super) fn peek_all(&self) -> Vec<(&'s str, Table<'s>)> {
        self.entries
            .keys()
            .filter_map(|key| Some((key.get_ref().as_ref(), self.peek(key.get_ref())?)))
            .collect()
    }

    /// Returns the number of keys in the table.
    pub(super) fn key_count(&self) -> usize {
        self.entries.len()
    }

    /// Marks keys as known, so that keys parsed elsewhere are not reported as unknown.
    pub(super) fn mark_known(&self, keys: &[&'static str]) {
        self.known_keys.borrow_mut().extend(keys);
    }

    /// Returns the tables under a key, each with its user-defined name.
    pub(super) fn tables(&self, key: &'static str) -> Vec<(Name, Table<'s>)> {
        let Some(parent) = self.table(key) else {
            return vec![];
        };

        let mut found = vec![];
        for (name, value) in parent.entries {
            let path = parent.key(name.get_ref());
            match Name::new(name.get_ref()) {
                Ok(valid_name) => found.extend(
                    parent
                        .child(name.span().start, path, value.get_ref())
                        .map(|table| (valid_name, table)),
                ),
                Err(reason) => self.source.error(
                    name.span().start,
                    &path,
                    InvalidValue::new(reason.to_string(), "rename it"),
                ),
            }
        }

        found
    }

    /// Returns the tables in the list under a key.
    pub(super) fn list_of_tables(&self, key: &'static str) -> Vec<Table<'s>> {
        self.known_keys.borrow_mut().push(key);
        match entry(self.entries, key) {
            None => vec![],
            Some((_, DeValue::Array(list))) => {
                let item = |(i, v): (usize, &'s toml::Spanned<DeValue<'s>>)| {
                    self.child(
                        v.span().start,
                        format!("{}.{i}", self.key(key)),
                        v.get_ref(),
                    )
                };
                list.iter().enumerate().filter_map(item).collect()
            }
            Some((offset, other)) => {
                self.source.error(
                    offset,
                    &self.key(key),
                    InvalidValue::wrong_type("a list of tables", other),
                );
                vec![]
            }
        }
    }

    /// Returns whether the key's value is a table.
    pub(super) fn has_table(&self, key: &str) -> bool {
        entry(self.entries, key).is_some_and(|(_, value)| matches!(value, DeValue::Table(_)))
    }

    /// Returns whether the key is present, even if its value is invalid.
    pub(super) fn has(&self, key: &str) -> bool {
        entry(self.entries, key).is_some()
    }

    /// Records an error for one of this table's keys.
    pub(super) fn error(&self, key: &str, invalid: InvalidValue) {
        let offset = entry(self.entries, key).map_or(self.offset, |(offset, _)| offset);
        self.source.error(offset, &self.key(key), invalid);
    }

    /// Like [`Table::error`], but the error is reported only if the file has no other error.
    pub(super) fn fallback_error(&self, key: &str, invalid: InvalidValue) {
        let offset = entry(self.entries, key).map_or(self.offset, |(offset, _)| offset);
        self.source
            .fallback_errors
            .borrow_mut()
            .push((offset, self.key(key), invalid));
    }

    /// Reports each key that was never requested as unknown.
    pub(super) fn finish(self) {
        let known = self.known_keys.borrow();
        for (key, _) in self.entries {
            if !known.contains(&key.get_ref().as_ref()) {
                self.source.error(
                    key.span().start,
                    &self.key(key.get_ref()),
                    InvalidValue::new("unknown key", unknown_key_remedy(key.get_ref(), &known)),
                );
            }
        }
    }

    fn child(&self, offset: usize, path: String, value: &'s DeValue<'s>) -> Option<Table<'s>> {
        match value {
            DeValue::Table(entries) => Some(Table {
                source: self.source,
                entries,
                path,
                offset,
                known_keys: RefCell::default(),
            }),
            other => {
                self.source
                    .error(offset, &path, InvalidValue::wrong_type("a table", other));
                None
            }
        }
    }

    fn key(&self, key: &str) -> String {
        if self.path.is_empty() {
            key.to_owned()
        } else {
            format!("{}.{key}", self.path)
        }
    }
}

/// Returns the remedy for an unknown key.
pub(super) fn unknown_key_remedy(unknown: &str, known: &[&'static str]) -> String {
    match closest_match(unknown, known) {
        Some(closest) => format!("did you mean {closest:?}?"),
        None => format!("remove it; valid keys: {}", known.join(", ")),
    }
}

/// Returns the known name that is most similar to `unknown`, if it is similar enough to suggest.
pub(super) fn closest_match(unknown: &str, known: &[&'static str]) -> Option<&'static str> {
    let similarity = |key: &str| strsim::jaro_winkler(unknown, key);
    known
        .iter()
        .copied()
        .max_by(|a, b| similarity(a).total_cmp(&similarity(b)))
        .filter(|closest| similarity(closest) >= SIMILARITY_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values;

    fn lines(source: TomlSource<'_>) -> Vec<String> {
        source
            .into_findings()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn pasted_character_is_named_once() {
        for (line, expected) in [
            ("name\u{a0}= \"x\"", "a no-break space (U+00A0)"),
            ("name =\u{a0}5", "a no-break space (U+00A0)"),
            ("\u{200b}name = 5", "an invisible character (U+200B)"),
            (
                "name = \u{201c}Lab 1\u{201d}",
                "a typographic quote (U+201C)",
            ),
            ("min = \u{2212}5", "a dash (U+2212)"),
        ] {
            let text = format!("a = 1\n{line}\nb = 2\n");
            let found = lines(TomlSource::parse("f.toml", &text));
            assert!(
                found.len() == 1
                    && found[0].starts_with("f.toml:2: ")
                    && found[0].contains(expected),
                "{found:?}"
            );
        }

        let in_text = lines(TomlSource::parse("f.toml", "a = \"x\u{a0}y\" 5 # \u{a0}\n"));
        assert!(
            !in_text.is_empty() && !in_text.concat().contains("U+00A0"),
            "{in_text:?}"
        );
    }

    #[test]
    fn all_errors_are_collected_in_line_order() {
        let source = TomlSource::parse("f.toml", "b = 1\n[t]\nadress = 1\nname = 5\n");
        let root = source.root();
        let table = root.table("t").expect("a table");
        assert_eq!(table.get("name", values::text), None);
        assert_eq!(table.require("address", "\"x\"", values::text), None);
        table.finish();
        root.finish();
        let expected = [
            "f.toml:1: b: unknown key; remove it; valid keys: t",
            "f.toml:2: t.address: is missing; add address = \"x\"",
            "f.toml:3: t.adress: unknown key; did you mean \"address\"?",
            "f.toml:4: t.name: takes a string, not an integer; put it in quotes",
        ];
        assert_eq!(lines(source), expected);
    }

    #[test]
    fn duplicate_key_is_recoverable_but_syntax_error_is_not() {
        let twice = TomlSource::parse("f.toml", "a = 1\na = 2\n");
        assert!(twice.is_readable());
        assert_eq!(
            lines(twice),
            ["f.toml:2: a: appears twice; keep one of them"]
        );
        assert!(!TomlSource::parse("f.toml", "a = \n").is_readable());
    }

    #[test]
    fn locate_finds_the_longest_existing_prefix_of_a_path() {
        let source = TomlSource::parse(
            "f.toml",
            "[d.x]\nalarms = [\n  { limit = 1 },\n  { limit = 2 },\n]\n",
        );
        let path = |text: &str| -> Vec<String> { text.split('.').map(str::to_owned).collect() };
        assert_eq!(source.line(source.locate(&path("d.x.alarms.1.limit"))), 4);
        assert_eq!(source.line(source.locate(&path("d.x.alarms.7.limit"))), 2);
        assert_eq!(source.line(source.locate(&path("d.y"))), 1);
    }
}
