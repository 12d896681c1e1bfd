//! The text in the footer of a history file. It lists the nodes that recorded the samples, the
//! periods that the samples cover, and the rows of each tag. The format is stable, because later
//! versions and people read it.
//!
//! ```text
//!   data   48213  2774893201                        number of bytes before the footer, and their CRC-32
//!   sums   46263  1950                              offset and length of the embedded file of rollups
//!   origins  45120  1143                            offset and length of the embedded file of row origins
//!   table  lab-a  the owner's session ran out       the recording node, and why it became the owner
//!   chunk  0  7  1200  1800  1797763977000  …       table, epoch, first record, record after the last, from, to;
//!                                                   in resolved rollups also the checksum of their inputs
//!   loss   1797763980000  …                         a loss in that chunk: from, to, reason, samples, and its tag if it has one
//!   instants  adc/a  1797763980000,…                a tag in that chunk, and the times of its imported samples in the losses
//!   removal  1797763980000  …                       what that chunk takes back of earlier imports: from, to, tag
//!   ends   adc/a,adc/b  1201:1797763977950,…        tags with blocks in that chunk; each record with the time of their last sample
//!   tag    600  0  f32  chiller-1/outlet  degC  60000     rows, tables, type, name, unit, maximum sample interval in ms;
//!                                                         tag lines are in row order
//! ```
//!
//! Fields are separated by tabs. A later version may add lines with a new keyword, or append fields
//! to a line.

use crate::gap::GapReason;
use crate::record::{Loss, RemovedPeriod};
use crate::span::ChunkSpan;
use std::borrow::Cow;
use std::fmt::Write as _;
use std::ops::Range;

/// The metadata of a history file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileFooter {
    /// The number of bytes before the footer, and their CRC-32.
    pub data: Option<(u64, u32)>,
    /// Offset and length of the embedded file of rollups.
    pub rollups: Option<(u64, u64)>,
    /// Offset and length of the embedded file of row [origins](crate::origins).
    pub origins: Option<(u64, u64)>,
    /// The recording nodes. Chunks and tags refer to them by index.
    pub tables: Vec<FooterTable>,
    /// The chunks in the file, each with its table index.
    pub chunks: Vec<(usize, ChunkSpan)>,
    /// The tag lines, unparsed. With 10,000 tags, parsing all of them takes longer than finding
    /// one.
    tags: String,
}

/// A `table` line: the node that recorded a group of chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FooterTable {
    /// Name of the node.
    pub node: String,
    /// Human-readable reason why the node became the owner of the segment.
    pub cause: String,
}

/// A `tag` line: the rows of a tag that have the same unit and type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagRows<'b> {
    /// "device/tag".
    pub tag: &'b str,
    pub unit: Cow<'b, str>,
    /// The tag's value type, such as "f32".
    pub kind: &'b str,
    /// Maximum interval between samples outside gaps, in milliseconds. 0 means unspecified.
    pub every_ms: u32,
    /// The range of rows in the file.
    pub rows: Range<usize>,
    tables: &'b str,
}

impl TagRows<'_> {
    /// Returns whether the tag was recorded in the chunks of `table`.
    pub fn is_in(&self, table: usize) -> bool {
        self.tables().any(|other| other == table)
    }

    /// Returns the indices of the tables under which the tag was recorded.
    pub fn tables(&self) -> impl Iterator<Item = usize> {
        self.tables
            .split(',')
            .filter_map(|number| number.parse().ok())
    }
}

impl FileFooter {
    /// Creates a footer without tags.
    pub fn new(tables: Vec<FooterTable>, chunks: Vec<(usize, ChunkSpan)>) -> Self {
        Self {
            tables,
            chunks,
            ..Self::default()
        }
    }

    /// Returns a footer without tags for a file that is derived from this one, such as its rollups.
    pub fn derived(&self) -> Self {
        Self::new(
            self.tables.clone(),
            self.chunks
                .iter()
                .map(|(table, span)| (*table, span.without_block_ends()))
                .collect(),
        )
    }

    /// Appends a tag line. Its rows follow those of the previous tag.
    pub fn add_tag(
        &mut self,
        tag: &str,
        (unit, kind, every_ms): (&str, &str, u32),
        rows: usize,
        tables: impl IntoIterator<Item = usize>,
    ) {
        let tables: Vec<String> = tables.into_iter().map(|table| table.to_string()).collect();
        let every = if every_ms > 0 {
            format!("\t{every_ms}")
        } else {
            String::new()
        };

        // Writing into a String cannot fail.
        let _ = writeln!(
            self.tags,
            "tag\t{rows}\t{}\t{kind}\t{tag}\t{}{every}",
            tables.join(","),
            escape(unit)
        );
    }

    /// Returns the tag lines of `self` combined with all other fields of `other`.
    #[must_use]
    pub fn with_metadata_of(self, other: Self) -> Self {
        Self {
            tags: self.tags,
            ..other
        }
    }

    /// Returns the tag lines in row order.
    pub fn tags(&self) -> impl Iterator<Item = TagRows<'_>> {
        let mut from = 0;
        self.tags.lines().filter_map(move |line| {
            let mut fields = line.strip_prefix("tag\t")?.split('\t');
            let count: usize = fields.next()?.parse().ok()?;
            let rows = from..from + count;
            from = rows.end;

            let tables = fields.next()?;
            let kind = fields.next()?;
            let tag = fields.next()?;
            let unit = fields.next()?;
            let every_ms = fields
                .next()
                .and_then(|every| every.parse().ok())
                .unwrap_or(0);

            Some(TagRows {
                tag,
                unit: unescape(unit),
                kind,
                every_ms,
                rows,
                tables,
            })
        })
    }

    pub fn to_text(&self) -> String {
        let mut text = self.data.map_or_else(String::new, |(bytes, crc32)| {
            format!("data\t{bytes}\t{crc32}\n")
        });
        if let Some((from, bytes)) = self.rollups {
            let _ = writeln!(text, "sums\t{from}\t{bytes}");
        }
        if let Some((from, bytes)) = self.origins {
            let _ = writeln!(text, "origins\t{from}\t{bytes}");
        }

        for FooterTable { node, cause } in &self.tables {
            let _ = writeln!(text, "table\t{}\t{}", escape(node), escape(cause));
        }

        for (
            table,
            ChunkSpan {
                epoch,
                first,
                next,
                from_ms,
                to_ms,
                losses,
                instants_ms,
                block_ends,
                removals,
                inputs,
            },
        ) in &self.chunks
        {
            let inputs = inputs.map_or_else(String::new, |crc32| format!("\t{crc32}"));
            let _ = writeln!(
                text,
                "chunk\t{table}\t{epoch}\t{first}\t{next}\t{from_ms}\t{to_ms}{inputs}"
            );

            for Loss {
                from_ms,
                to_ms,
                reason,
                samples,
                tag,
            } in losses
            {
                let tag = tag
                    .as_ref()
                    .map_or_else(String::new, |tag| format!("\t{tag}"));
                let _ = writeln!(
                    text,
                    "loss\t{from_ms}\t{to_ms}\t{}\t{samples}{tag}",
                    reason.as_str()
                );
            }
            for (tag, times_ms) in instants_ms {
                let times_ms: Vec<String> = times_ms.iter().map(i64::to_string).collect();
                let _ = writeln!(text, "instants\t{tag}\t{}", times_ms.join(","));
            }
            for RemovedPeriod {
                tag,
                from_ms,
                to_ms,
            } in removals
            {
                let _ = writeln!(text, "removal\t{from_ms}\t{to_ms}\t{tag}");
            }
            block_ends.write_lines(&mut text);
        }

        text + &self.tags
    }

    /// Parses a footer. Returns `None` if the text is not a valid Labkeeper footer.
    pub fn from_text(text: &str) -> Option<Self> {
        let mut footer = Self::default();
        let tags = text.find("\ntag\t").map_or(text.len(), |end| end + 1);

        for line in text[..tags].lines() {
            let fields: Vec<&str> = line.split('\t').collect();
            match fields[..] {
                ["data", bytes, crc32, ..] => {
                    footer.data = Some((bytes.parse().ok()?, crc32.parse().ok()?))
                }
                ["sums", from, bytes, ..] => {
                    footer.rollups = Some((from.parse().ok()?, bytes.parse().ok()?))
                }
                ["origins", from, bytes, ..] => {
                    footer.origins = Some((from.parse().ok()?, bytes.parse().ok()?))
                }
                ["table", node, cause, ..] => {
                    footer.tables.push(FooterTable {
                        node: unescape(node).into_owned(),
                        cause: unescape(cause).into_owned(),
                    });
                }
                ["chunk", table, epoch, first, next, from_ms, to_ms, ..] => {
                    let span = ChunkSpan {
                        epoch: epoch.parse().ok()?,
                        first: first.parse().ok()?,
                        next: next.parse().ok()?,
                        from_ms: from_ms.parse().ok()?,
                        to_ms: to_ms.parse().ok()?,
                        inputs: fields.get(7).and_then(|crc32| crc32.parse().ok()),
                        ..ChunkSpan::default()
                    };
                    footer.chunks.push((table.parse().ok()?, span));
                }
                ["loss", from_ms, to_ms, reason, samples, ..] => {
                    let reason = GapReason::from_keyword(reason);
                    let tag = fields.get(5).map(|tag| (*tag).to_owned());
                    let loss = Loss {
                        from_ms: from_ms.parse().ok()?,
                        to_ms: to_ms.parse().ok()?,
                        reason,
                        samples: samples.parse().ok()?,
                        tag,
                    };
                    footer.chunks.last_mut()?.1.losses.push(loss);
                }
                ["instants", tag, times_ms, ..] => {
                    let times_ms = times_ms.split(',').map(|time_ms| time_ms.parse().ok());
                    let times_ms = times_ms.collect::<Option<Vec<i64>>>()?;
                    let (_, span) = footer.chunks.last_mut()?;
                    span.instants_ms.insert(tag.to_owned(), times_ms);
                }
                ["removal", from_ms, to_ms, tag, ..] => {
                    footer.chunks.last_mut()?.1.removals.push(RemovedPeriod {
                        tag: tag.to_owned(),
                        from_ms: from_ms.parse().ok()?,
                        to_ms: to_ms.parse().ok()?,
                    });
                }
                ["ends", tags, ends, ..] => footer
                    .chunks
                    .last_mut()?
                    .1
                    .block_ends
                    .read_line(tags, ends)?,
                _ => {}
            }
        }

        text[tags..].clone_into(&mut footer.tags);
        let is_valid = !footer.chunks.is_empty()
            && footer
                .chunks
                .iter()
                .all(|(table, _)| *table < footer.tables.len());
        is_valid.then_some(footer)
    }
}

/// Escapes backslashes, tabs and line breaks.
fn escape(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('\t', "\\t")
        .replace('\n', "\\n")
        .replace('\r', "\\r")
}

fn unescape(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return text.into();
    }

    let mut result = String::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        let escaped_char = if c == '\\' { rest.next() } else { None };
        result.push(match escaped_char {
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some(other) => other,
            None => c,
        });
    }

    result.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Epoch;
    use proptest::prelude::*;

    #[test]
    fn footer_text_format_is_stable() {
        let losses = vec![Loss {
            from_ms: 5,
            to_ms: 6,
            reason: GapReason::Disk,
            samples: 9,
            tag: None,
        }];
        let table = FooterTable {
            node: "lab-a".into(),
            cause: "the owner's session ran out".into(),
        };
        let mut footer = FileFooter::new(
            vec![table],
            vec![(
                0,
                ChunkSpan {
                    epoch: Epoch(7),
                    first: 12,
                    next: 18,
                    from_ms: 1,
                    to_ms: 9,
                    losses,
                    ..ChunkSpan::default()
                },
            )],
        );
        footer.add_tag("chiller-1/outlet", ("°C", "f32", 0), 600, [0]);
        footer.data = Some((48_213, 2_774_893_201));
        footer.rollups = Some((46_263, 1_950));
        let text = "data\t48213\t2774893201\nsums\t46263\t1950\ntable\tlab-a\tthe owner's session ran out\nchunk\t0\t7\t12\t18\t1\t9\nloss\t5\t6\tdisk\t9\n\
                    tag\t600\t0\tf32\tchiller-1/outlet\t°C\n";
        assert_eq!(footer.to_text(), text);
        assert_eq!(FileFooter::from_text(text).as_ref(), Some(&footer));
        let later = text
            .replace("\t9\nloss", "\tmore\nloss")
            .replace("table", "sort\tby time\ntable");
        assert_eq!(
            FileFooter::from_text(&later).map(|footer| footer.chunks.len()),
            None,
            "a timestamp that is not a number is rejected"
        );
        let later = text
            .replace("\t9\nloss", "\t9\tmore\nloss")
            .replace("table", "sort\tby time\ntable");
        assert_eq!(
            FileFooter::from_text(&later),
            Some(footer),
            "additions of a later version are ignored"
        );
        assert_eq!(FileFooter::from_text("made by somebody else"), None);
        let mut footer = FileFooter::from_text(text).expect("a valid footer");
        footer.add_tag("chiller-1/inlet", ("K", "f32", 60_000), 5, [0]);
        assert_eq!(
            footer.to_text(),
            format!("{text}tag\t5\t0\tf32\tchiller-1/inlet\tK\t60000\n")
        );
        assert_eq!(
            footer.tags().map(|tag| tag.every_ms).collect::<Vec<_>>(),
            [0, 60_000],
            "earlier versions wrote no sample interval"
        );
        let of_one_tag = text.replace("disk\t9", "overload\t9\tchiller-1/outlet");
        assert_eq!(
            FileFooter::from_text(&of_one_tag)
                .expect("a valid footer")
                .to_text(),
            of_one_tag
        );
        let with_blocks = text.replace("\ntag", "\nends\tadc/a,adc/b\t13:2,15:8\ntag");
        let footer = FileFooter::from_text(&with_blocks).expect("a valid footer");
        assert_eq!(
            (
                footer.chunks[0].1.block_ends.last_before("adc/b", 15),
                footer.to_text()
            ),
            (Some(2), with_blocks)
        );
        let with_instants = text.replace("\ntag", "\ninstants\tadc/a\t5,6\ntag");
        let footer = FileFooter::from_text(&with_instants).expect("a valid footer");
        assert_eq!(footer.chunks[0].1.instants_ms["adc/a"], [5, 6]);
        assert_eq!(footer.to_text(), with_instants);
        let merged = text.replace("table", "origins\t45120\t1143\ntable");
        let footer = FileFooter::from_text(&merged).expect("a valid footer");
        assert_eq!(
            (footer.origins, footer.to_text()),
            (Some((45_120, 1_143)), merged)
        );
    }

    proptest! {
        #[test]
        fn arbitrary_text_round_trips(cause in any::<String>(), units in prop::collection::vec(any::<String>(), 1..5)) {
            let mut footer = FileFooter::new(vec![FooterTable { node: "a".into(), cause }], vec![(0, ChunkSpan::default())]);
            units.iter().for_each(|unit| footer.add_tag("a/b", (unit, "f64", 7), 2, [0, 3]));
            let parsed = FileFooter::from_text(&footer.to_text()).expect("a valid footer");
            prop_assert_eq!(&parsed, &footer);
            let actual: Vec<_> = parsed.tags().map(|tag| (tag.unit.clone().into_owned(), tag.rows.clone(), tag.is_in(3))).collect();
            let expected: Vec<_> = units.into_iter().enumerate().map(|(at, unit)| (unit, 2 * at..2 * at + 2, true)).collect();
            prop_assert_eq!(actual, expected);
        }
    }
}
