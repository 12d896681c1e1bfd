//! Builds a Parquet export from query results.

use crate::invalid_data;
use crate::write::{FileWriter, Layout};
use labkeeper_history::footer::{FileFooter, FooterTable};
use labkeeper_history::gap::{Gap, GapReason};
use labkeeper_history::query::QueryResult;
use labkeeper_history::record::Loss;
use labkeeper_history::series::split_setpoint_suffix;
use labkeeper_history::span::ChunkSpan;
use std::collections::BTreeMap;
use std::io;

/// An export under construction. Tags must be added in name order.
pub struct ExportWriter {
    writer: FileWriter,
    rows: usize,
    span: ChunkSpan,
    /// The gaps of each tag in the file, sorted by time.
    gaps: Vec<(String, Vec<Gap>)>,
}

impl ExportWriter {
    /// Starts an empty export of one segment and time range.
    pub fn new(segment: &str, from_ms: i64, to_ms: i64) -> io::Result<Self> {
        let writer = FileWriter::new(segment, Layout::Export).map_err(invalid_data)?;
        Ok(Self {
            writer,
            rows: 0,
            span: ChunkSpan {
                from_ms,
                to_ms,
                ..ChunkSpan::default()
            },
            gaps: vec![],
        })
    }

    /// Adds the history of "device/tag", without the rows before `since_ms`.
    pub fn add(&mut self, tag: &str, result: QueryResult, since_ms: i64) -> io::Result<()> {
        if result.runs.is_empty() {
            return Ok(());
        }
        self.gaps.push((tag.to_owned(), result.gaps));

        for mut run in result.runs {
            run.rows
                .remove_ranges(&[(i64::MIN, since_ms.saturating_sub(1))]);
            self.rows += run.rows.len();
            self.writer
                .add(tag, (&run.unit, &run.kind, 0), &[0], run.rows)
                .map_err(invalid_data)?;
        }

        Ok(())
    }

    /// Returns the number of rows added so far.
    pub const fn rows(&self) -> usize {
        self.rows
    }

    /// Returns the encoded file.
    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        self.span.losses = losses(&self.gaps);
        self.writer
            .finish(FileFooter::new(
                vec![FooterTable::default()],
                vec![(0, self.span)],
            ))
            .map_err(invalid_data)
    }
}

/// Converts the gaps of all tags into losses. A loss without a tag applies to the whole segment, so
/// a gap names its tag unless all tags have it. An import may have filled it for some of them.
fn losses(gaps_by_tag: &[(String, Vec<Gap>)]) -> Vec<Loss> {
    let mut losses = vec![];
    let mut is_shared_by_gap = BTreeMap::new();

    for (tag, gaps) in gaps_by_tag {
        for gap in gaps {
            if gap.reason == GapReason::NotRecorded {
                continue;
            }
            let loss = |tag| Loss {
                from_ms: gap.from_ms,
                to_ms: gap.to_ms,
                reason: gap.reason,
                samples: 0,
                tag,
            };

            if gap.is_loss_of_one_tag() {
                losses.push(loss(Some(tag.clone())));
                continue;
            }

            let key = (gap.from_ms, gap.to_ms, gap.reason.as_str());
            let is_first = !is_shared_by_gap.contains_key(&key);
            let is_shared = *is_shared_by_gap.entry(key).or_insert_with(|| {
                gaps_by_tag
                    .iter()
                    .all(|(tag, gaps)| has_gap(tag, gaps, gap))
            });
            if !is_shared {
                losses.push(loss(Some(tag.clone())));
            } else if is_first {
                losses.push(loss(None));
            }
        }
    }

    losses
}

/// Returns whether a tag loses nothing if the whole segment gets this gap.
fn has_gap(tag: &str, own_gaps: &[Gap], gap: &Gap) -> bool {
    // An import ignores these gaps for a setpoint, because it stays in effect without an owner.
    let is_setpoint = split_setpoint_suffix(tag).1;
    if is_setpoint && gap.reason == GapReason::NoOwner {
        return true;
    }

    let earlier = &own_gaps[..own_gaps.partition_point(|own| own.from_ms <= gap.from_ms)];
    earlier.last().is_some_and(|own| own.to_ms >= gap.to_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::HistoryFile;
    use labkeeper_history::gap::GapDetail;
    use labkeeper_history::query::SampleRun;
    use parquet::file::reader::{FileReader as _, SerializedFileReader};
    use parquet::record::Row;

    /// Returns a history with one sample and these gaps.
    fn history(gaps: &[(i64, i64)]) -> QueryResult {
        let mut run = SampleRun::default();
        run.rows.extend_numbers(&[50], &[4.2], &[1]);
        let gap = |(from_ms, to_ms): &(i64, i64)| Gap {
            from_ms: *from_ms,
            to_ms: *to_ms,
            reason: GapReason::Expired,
            detail: GapDetail::None,
        };

        QueryResult {
            runs: vec![run],
            gaps: gaps.iter().map(gap).collect(),
        }
    }

    #[test]
    fn each_row_has_its_unit() {
        let run = |unit: &str, time_ms: &[i64]| {
            let mut run = SampleRun {
                unit: unit.to_owned(),
                ..SampleRun::default()
            };
            run.rows.extend_numbers(time_ms, &[4.2; 2], &[1; 2]);
            run
        };
        let result = QueryResult {
            runs: vec![
                run("K", &[10, 20]),
                run("", &[30, 40]),
                run("mK", &[50, 60]),
            ],
            gaps: vec![],
        };

        let mut export = ExportWriter::new("cryo", 0, 100).expect("a writer");
        export.add("bank/a", result, 0).expect("sorted");
        let bytes = bytes::Bytes::from(export.finish().expect("a file"));

        let reader = SerializedFileReader::new(bytes).expect("a Parquet file");
        let unit_of = |row: parquet::errors::Result<Row>| {
            let (name, unit) = row.expect("a row").into_columns().pop().expect("a column");
            format!("{name}={unit}")
        };
        let units: Vec<String> = reader
            .get_row_iter(None)
            .expect("rows")
            .map(unit_of)
            .collect();
        let expected = ["K", "K", "", "", "mK", "mK"].map(|unit| format!("unit={unit:?}"));
        assert_eq!(units, expected);
    }

    #[test]
    fn each_tag_keeps_its_own_gaps() {
        let gaps = [vec![(80, 90)], vec![(0, 40), (80, 90)]];
        let mut export = ExportWriter::new("cryo", 0, 100).expect("a writer");
        export.add("bank/a", history(&gaps[0]), 0).expect("sorted");
        export.add("bank/b", history(&gaps[1]), 0).expect("sorted");

        let bytes = export.finish().expect("a file");
        let file = HistoryFile::from_bytes(bytes.into()).expect("readable");
        let contents = file.contents(&[true], &[]).expect("readable");
        assert_eq!(contents.tags.len(), 2);
        for ((_, result), expected) in contents.tags.iter().zip(gaps) {
            let periods = result.gaps.iter().map(|gap| (gap.from_ms, gap.to_ms));
            assert_eq!(periods.collect::<Vec<_>>(), expected);
        }

        // The gap that both tags share is stored once.
        assert_eq!(file.footer().chunks[0].1.losses.len(), 2);
    }
}
