//! Notes where each record of a chunk ends for the tags that receive blocks. Does no I/O.
//!
//! A block can be older than the previous record, and a file does not show which record a row came
//! from. The time of a consumer's position therefore does not tell which of these rows it has.

use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The number of a record, and the time of a tag's last sample in it.
type End = (u64, i64);

/// The ends of each tag, oldest first. A key names one "device/tag", or several with equal ends,
/// separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockEnds(BTreeMap<String, Vec<End>>);

impl BlockEnds {
    /// Notes the time of a tag's last sample after a record, unless it is unchanged.
    pub(crate) fn add(&mut self, tag: &str, record: u64, last_ms: i64) {
        let ends = self.0.entry(tag.to_owned()).or_default();
        if ends.last().is_none_or(|(_, known_ms)| *known_ms != last_ms) {
            ends.push((record, last_ms));
        }
    }

    /// Returns the time of a tag's last sample before record `next`, which is `i64::MIN` if all its
    /// samples are later. Returns `None` for a tag without blocks.
    pub fn last_before(&self, tag: &str, next: u64) -> Option<i64> {
        let (_, ends) = self
            .0
            .iter()
            .find(|(tags, _)| tags.split(',').any(|other| other == tag))?;
        Some(
            ends.iter()
                .rfind(|(record, _)| *record < next)
                .map_or(i64::MIN, |(_, last_ms)| *last_ms),
        )
    }

    /// Appends the `ends` lines of a footer. The tags of one block usually share a line.
    pub(crate) fn write_lines(&self, text: &mut String) {
        let mut groups: BTreeMap<&[End], Vec<&str>> = BTreeMap::new();
        for (tags, ends) in &self.0 {
            groups.entry(ends.as_slice()).or_default().push(tags);
        }

        for (ends, tags) in groups {
            let ends: Vec<String> = ends
                .iter()
                .map(|(record, last_ms)| format!("{record}:{last_ms}"))
                .collect();
            // Writing into a String cannot fail.
            let _ = writeln!(text, "ends\t{}\t{}", tags.join(","), ends.join(","));
        }
    }

    /// Adds the fields of an `ends` line. Returns `None` if they are malformed.
    pub(crate) fn read_line(&mut self, tags: &str, ends: &str) -> Option<()> {
        let parse = |end: &str| -> Option<End> {
            let (record, last_ms) = end.split_once(':')?;
            Some((record.parse().ok()?, last_ms.parse().ok()?))
        };
        self.0.insert(
            tags.to_owned(),
            ends.split(',').map(parse).collect::<Option<_>>()?,
        );
        Some(())
    }
}
