//! Joins the history of a renamed tag. The history under the former name precedes the history under
//! the current name.

use crate::gap::{Gap, GapDetail, GapReason, normalize_gaps};
use crate::overlay;
use crate::query::{ChunkInfo, QueryResult, SampleRun, TagPart, TagPiece, trim_runs};
use crate::record::Loss;
use crate::span::ChunkSpan;
use std::borrow::Cow;
use std::ops::Range;

impl QueryResult {
    /// Returns the timestamp of the first sample, or `None` if there are no samples.
    pub fn first_sample_ms(&self) -> Option<i64> {
        self.runs
            .iter()
            .filter_map(|run| run.rows.time_ms.first().copied())
            .min()
    }

    /// Returns the time of the first row from `from_ms` on.
    pub fn first_row_from(&self, from_ms: i64) -> Option<i64> {
        let first_of = |SampleRun { rows, .. }: &SampleRun| {
            rows.time_ms.get(rows.first_row_from(from_ms)).copied()
        };
        self.runs.iter().filter_map(first_of).min()
    }

    /// Returns the first time from `from_ms` on that has a row or lies in no gap.
    pub fn first_covered_ms(&self, mut from_ms: i64) -> i64 {
        for gap in &self.gaps {
            if gap.from_ms <= from_ms {
                from_ms = from_ms.max(gap.to_ms);
            }
        }
        from_ms.min(self.first_sample_ms().unwrap_or(i64::MAX))
    }

    /// Prepends the result for a former name, which covers `from <= time < at`. With a `factor`,
    /// its values are converted to the current unit and type. Without one, a different unit or type
    /// starts a separate run. Imported samples of the current name can precede `at`, and are
    /// overlaid.
    pub fn prepend_former(
        self,
        mut former: Self,
        factor: Option<f64>,
        [from_ms, at_ms, to_ms]: [i64; 3],
        unit: &str,
        kind: &str,
    ) -> Self {
        if let Some(factor) = factor {
            former
                .runs
                .iter_mut()
                .for_each(|run| convert(run, factor, unit, kind));
        }

        former.overlay(&self.part(&(from_ms..at_ms)), from_ms..at_ms);
        former.continue_with(self, [from_ms, at_ms, to_ms]);
        former
    }

    /// Appends the rows and gaps that `later` has from `at_ms` on.
    pub fn continue_with(&mut self, later: Self, [from_ms, at_ms, to_ms]: [i64; 3]) {
        for run in later.runs {
            self.append_rows(run, at_ms..i64::MAX);
        }

        self.gaps = normalize_gaps(std::mem::take(&mut self.gaps), from_ms, at_ms);
        self.gaps.extend(normalize_gaps(later.gaps, at_ms, to_ms));
    }

    /// Removes the bad readings of a period that the imports under two names replace together.
    /// The former name comes first.
    pub fn drop_bad_readings(&mut self, imports: [&Self; 2], period: Range<i64>) {
        // An import also covers the time before its first row if its earlier samples have expired.
        let spans = imports.map(|imported| ChunkSpan {
            from_ms: imported.first_covered_ms(period.start).min(period.end),
            ..imported.span_until(period.end)
        });
        let former = imports[0].without_continued_values();
        let parts = [former.as_import(&spans[0]), imports[1].as_import(&spans[1])];
        overlay::drop_bad_readings(&parts, &[], &mut self.runs);
    }

    /// Removes the rows that continue a value from a rollup. A result of imports alone does not know
    /// whether a reading has ended that value.
    fn without_continued_values(&self) -> Self {
        let mut samples = self.clone();
        for SampleRun { rows, .. } in &mut samples.runs {
            let continued = rows.rollups.keys().filter_map(|&row| {
                let next_ms = *rows.time_ms.get(row + 1)?;
                let is_sample = !rows.rollups.contains_key(&(row + 1));
                (is_sample && next_ms <= rows.end(row)).then_some((next_ms - 1, next_ms))
            });
            rows.remove_ranges(&continued.collect::<Vec<_>>());
        }
        samples
    }

    /// Describes the time that this result covers, as an imported chunk does.
    fn span_until(&self, to_ms: i64) -> ChunkSpan {
        let pause = |gap: &Gap| Loss {
            from_ms: gap.from_ms,
            to_ms: gap.to_ms,
            reason: GapReason::Expired,
            samples: 0,
            tag: None,
        };

        ChunkSpan {
            from_ms: self.first_sample_ms().unwrap_or(to_ms).min(to_ms),
            to_ms,
            losses: self.gaps.iter().map(pause).collect(),
            ..ChunkSpan::default()
        }
    }

    fn as_import<'r>(&'r self, span: &'r ChunkSpan) -> TagPart<'r> {
        let chunk = ChunkInfo {
            span,
            from_ms: span.from_ms,
            to_ms: span.to_ms,
            node: "",
            cause: "",
            is_recorded: true,
            tag: "",
        };
        let pieces = self.runs.iter().map(|run| TagPiece {
            unit: Cow::Borrowed(&run.unit),
            kind: Cow::Borrowed(&run.kind),
            rows: Cow::Borrowed(&run.rows),
        });

        TagPart {
            chunks: vec![chunk],
            pieces: pieces.collect(),
            ..TagPart::default()
        }
    }

    /// Overlays the imports under a later name. They count like one import under this name.
    fn overlay(&mut self, imported: &Self, period: Range<i64>) {
        if imported.runs.is_empty() {
            return;
        }

        // A gap at the start of the period was cut there, and follows no reading.
        if let Some(gap) = self.gaps.first_mut()
            && gap.from_ms <= period.start
        {
            gap.from_ms = i64::MIN;
        }

        // This name has nothing after the period that the import could overlap.
        self.gaps.push(Gap {
            from_ms: period.end,
            to_ms: i64::MAX,
            reason: GapReason::NotRecorded,
            detail: GapDetail::None,
        });
        let time = (period.start, period.end);
        let span = imported.span_until(period.end);
        let parts = [imported.as_import(&span)];
        overlay::apply(&[], &parts, time, &mut self.runs, &mut self.gaps);
        overlay::drop_bad_readings(&parts, &[], &mut self.runs);

        trim_runs(&mut self.runs, period.start, &self.gaps);
    }
}

fn convert(run: &mut SampleRun, factor: f64, unit: &str, kind: &str) {
    run.rows.value.iter_mut().for_each(|value| *value *= factor);
    for rollup in run.rows.rollups.values_mut() {
        let ends = [rollup.min * factor, rollup.max * factor];
        rollup.min = ends[0].min(ends[1]);
        rollup.max = ends[0].max(ends[1]);
    }

    run.unit = unit.to_owned();
    run.kind = kind.to_owned();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{GapDetail, GapReason};
    use crate::rows::Rows;
    use crate::stored_value::StoredValue;
    use labkeeper_model::{Quality, Value};

    fn result_with(unit: &str, rows: &[(i64, f64)], gap: (i64, i64, GapReason)) -> QueryResult {
        let mut samples = Rows::default();
        rows.iter().for_each(|(time, value)| {
            samples.push(
                *time,
                StoredValue::new(Some(&Value::F64(*value)), Quality::Good),
            )
        });
        let gaps = vec![Gap {
            from_ms: gap.0,
            to_ms: gap.1,
            reason: gap.2,
            detail: GapDetail::None,
        }];
        QueryResult {
            runs: vec![SampleRun {
                unit: unit.into(),
                kind: "f32".into(),
                rows: samples,
            }],
            gaps,
        }
    }

    #[test]
    fn import_under_the_current_name_is_overlaid_on_the_former_name() {
        let current = result_with(
            "bar",
            &[(5, 7.0), (10, 8.0), (50, 5.0)],
            (11, 50, GapReason::NotRecorded),
        );
        let former = result_with("bar", &[(10, 1.0), (20, 2.0)], (30, 40, GapReason::NoOwner));
        let joined = current.prepend_former(former, None, [0, 50, 100], "bar", "f32");
        assert_eq!(joined.runs[0].rows.value, [7.0, 8.0, 2.0, 5.0]);
        assert_eq!(
            joined
                .gaps
                .iter()
                .map(|gap| (gap.from_ms, gap.to_ms))
                .collect::<Vec<_>>(),
            [(30, 40)]
        );
    }

    #[test]
    fn history_of_a_former_name_is_converted_and_prepended() {
        let current = || {
            result_with(
                "bar",
                &[(50, 5.0), (60, 6.0)],
                (0, 50, GapReason::NotRecorded),
            )
        };
        let former = || {
            result_with(
                "mbar",
                &[(10, 1_000.0), (20, 2_000.0)],
                (30, 90, GapReason::NotRecorded),
            )
        };
        assert_eq!(current().first_sample_ms(), Some(50));
        let joined = current().prepend_former(former(), Some(0.001), [0, 50, 100], "bar", "f32");
        assert_eq!(joined.runs.len(), 1);
        assert_eq!(
            (
                &joined.runs[0].rows.time_ms[..],
                &joined.runs[0].rows.value[..]
            ),
            (&[10, 20, 50, 60][..], &[1.0, 2.0, 5.0, 6.0][..])
        );
        assert_eq!(
            joined
                .gaps
                .iter()
                .map(|gap| (gap.from_ms, gap.to_ms))
                .collect::<Vec<_>>(),
            [(30, 50)]
        );
        let apart = current().prepend_former(former(), None, [0, 50, 100], "bar", "f32");
        assert_eq!(
            apart
                .runs
                .iter()
                .map(|run| run.unit.as_str())
                .collect::<Vec<_>>(),
            ["mbar", "bar"]
        );
    }
}
