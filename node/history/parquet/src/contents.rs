//! Reads all rows and gaps of a file, for an import. Exports and a node's own files are read in the
//! same way.

use crate::read::HistoryFile;
use labkeeper_history::query::{
    QueryContext, QueryResult, SampleRun, TagPart, TagPiece, build_result,
};
use labkeeper_history::removal::Removals;
use labkeeper_history::restore::FileContents;
use labkeeper_history::span::ChunkSpan;
use labkeeper_model::Epoch;
use std::borrow::Cow;
use std::io;

impl HistoryFile {
    /// Returns the contents of the chunks that are marked in `selected`, without what the chunks
    /// `removals` take back.
    pub fn contents(&self, selected: &[bool], removals: &[ChunkSpan]) -> io::Result<FileContents> {
        let spans = || {
            self.footer()
                .chunks
                .iter()
                .zip(selected)
                .filter(|(_, is_selected)| **is_selected)
                .map(|((_, span), _)| span)
        };
        let from_ms = spans().map(|span| span.from_ms).min();
        let to_ms = spans().map(|span| span.to_ms).max();
        let (Some(segment), Some(from_ms), Some(to_ms)) = (self.segment(), from_ms, to_ms) else {
            return Ok(FileContents::default());
        };

        // The file is queried as of its own end, so that the time after it is not a gap.
        let epoch = spans().map(|span| span.epoch).max().unwrap_or(Epoch(0));
        let context = QueryContext {
            now_ms: to_ms,
            epoch,
            owner: "the last owner".to_owned(),
            ..QueryContext::default()
        };

        let mut names: Vec<&str> = self.footer().tags().map(|tag| tag.tag).collect();
        names.dedup();
        let mut scanner = self.scanner(selected, false);
        let mut contents = FileContents {
            period: from_ms..to_ms,
            tags: vec![],
        };

        for name in names {
            let mut part = scanner.read_tag(name, i64::MIN, i64::MAX)?;
            Removals::of_tag(removals, name).apply(&mut part, &self.footer().chunks);
            if self.has_imported_hours() {
                part.pieces = overlaid_pieces(part.clone());
            }

            let TagPart { chunks, pieces, .. } = part;
            let gaps = build_result(
                vec![TagPart {
                    chunks,
                    ..TagPart::default()
                }],
                from_ms,
                to_ms,
                &context,
            )
            .gaps;

            let mut runs = vec![];
            for piece in pieces {
                let mut rows = piece.rows.into_owned();
                rows.sort_and_dedup();
                // An export starts with the value in effect at its beginning, whose timestamp is
                // older.
                if let (Some(first), Some(last)) = (rows.time_ms.first(), rows.time_ms.last()) {
                    contents.period = contents.period.start.min(*first)
                        ..contents.period.end.max(last.saturating_add(1));
                }
                runs.push(SampleRun {
                    unit: piece.unit.into_owned(),
                    kind: piece.kind.into_owned(),
                    rows,
                });
            }

            contents
                .tags
                .push((format!("{segment}/{name}"), QueryResult { runs, gaps }));
        }

        Ok(contents)
    }
}

/// Combines the rollups of imports that share an hour, as a query does.
fn overlaid_pieces(part: TagPart<'_>) -> Vec<TagPiece<'static>> {
    let context = QueryContext {
        now_ms: i64::MAX,
        ..QueryContext::default()
    };
    let result = build_result(vec![part], i64::MIN, i64::MAX, &context);

    let to_piece = |run: SampleRun| TagPiece {
        unit: Cow::Owned(run.unit),
        kind: Cow::Owned(run.kind),
        rows: Cow::Owned(run.rows),
    };
    result.runs.into_iter().map(to_piece).collect()
}
