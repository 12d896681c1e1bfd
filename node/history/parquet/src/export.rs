//! Builds a Parquet export from query results.

use crate::invalid_data;
use crate::write::FileWriter;
use labkeeper_history::footer::{FileFooter, FooterTable};
use labkeeper_history::gap::GapReason;
use labkeeper_history::query::QueryResult;
use labkeeper_history::record::Loss;
use labkeeper_history::span::ChunkSpan;
use std::io;

/// An export under construction. Tags must be added in name order.
pub struct ExportWriter {
    writer: FileWriter,
    rows: usize,
    span: ChunkSpan,
}

impl ExportWriter {
    /// Starts an empty export of one segment and time range.
    pub fn new(segment: &str, from_ms: i64, to_ms: i64) -> io::Result<Self> {
        let writer = FileWriter::new(segment, true).map_err(invalid_data)?;
        Ok(Self {
            writer,
            rows: 0,
            span: ChunkSpan {
                from_ms,
                to_ms,
                ..ChunkSpan::default()
            },
        })
    }

    /// Adds the history of "device/tag", without the rows before `since_ms`.
    pub fn add(&mut self, tag: &str, result: QueryResult, since_ms: i64) -> io::Result<()> {
        // A loss without a tag applies to all tags of the segment, which `NotRecorded` does not.
        for gap in result
            .gaps
            .iter()
            .filter(|gap| gap.reason != GapReason::NotRecorded)
        {
            let tag = gap.is_loss_of_one_tag().then(|| tag.to_owned());
            let loss = Loss {
                from_ms: gap.from_ms,
                to_ms: gap.to_ms,
                reason: gap.reason,
                samples: 0,
                tag,
            };
            if loss.tag.is_some() || !self.span.losses.contains(&loss) {
                self.span.losses.push(loss);
            }
        }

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
    pub fn finish(self) -> io::Result<Vec<u8>> {
        self.writer
            .finish(FileFooter::new(
                vec![FooterTable::default()],
                vec![(0, self.span)],
            ))
            .map_err(invalid_data)
    }
}
