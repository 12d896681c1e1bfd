//! Joins the history of a renamed tag. The history under the former name precedes the history under
//! the current name.

use crate::gap::{Gap, normalize_gaps};
use crate::query::{QueryResult, SampleRun};
use crate::rollup_overlay::{Extent, RollupsByHour, hours_outside_gaps, overlay_rows};

impl QueryResult {
    /// Returns the timestamp of the first sample, or `None` if there are no samples.
    pub fn first_sample_ms(&self) -> Option<i64> {
        self.runs
            .iter()
            .filter_map(|run| run.rows.time_ms.first().copied())
            .min()
    }

    /// Returns whether the rows of two results are interleaved.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.runs.iter().any(|run| {
            other
                .runs
                .iter()
                .any(|other| run.rows.overlaps(&other.rows))
        })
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

        let first_ms = self
            .first_sample_ms()
            .unwrap_or(at_ms)
            .max(from_ms)
            .min(at_ms);
        let gaps_of_both = self.gaps.iter().chain(&former.gaps);
        let gaps_of_both = gaps_of_both.map(|gap| gap.from_ms..gap.to_ms);
        let ends_ms = self.runs.iter().map(|run| run.rows.time_range().end);
        let end_ms = ends_ms.max().unwrap_or(first_ms);
        let until_ms = end_ms.clamp(first_ms, at_ms);
        let overlapping_hours = hours_outside_gaps(first_ms..until_ms, gaps_of_both);
        let extent = Extent {
            from_ms: first_ms,
            to_ms: end_ms,
            gaps: self.gaps.clone(),
            overlapping_hours: overlapping_hours.into_iter().collect(),
        };

        let mut runs = former.runs;
        for run in self.runs {
            match runs
                .last_mut()
                .filter(|last| last.unit == run.unit && last.kind == run.kind)
            {
                Some(last) if first_ms < at_ms && last.rows.overlaps(&run.rows) => {
                    let mut rollups = RollupsByHour::default();
                    let all_rows = 0..run.rows.len();
                    overlay_rows(&mut last.rows, &mut rollups, &run.rows, all_rows, &extent);
                }
                Some(last) => last.rows.extend(&run.rows, 0..run.rows.len()),
                None => runs.push(run),
            }
        }

        if first_ms < at_ms {
            runs.iter_mut().for_each(|run| sort_from(run, from_ms));
            runs.sort_by_key(|run| run.rows.time_ms.first().copied());
        }

        let mut gaps = normalize_gaps(former.gaps.clone(), from_ms, first_ms);
        for Gap { from_ms, to_ms, .. } in normalize_gaps(self.gaps.clone(), first_ms, at_ms) {
            gaps.extend(normalize_gaps(former.gaps.clone(), from_ms, to_ms));
        }
        gaps.extend(normalize_gaps(self.gaps, at_ms, to_ms));

        Self { runs, gaps }
    }
}

/// Sorts the rows, and keeps only the last of those before `from_ms`.
fn sort_from(run: &mut SampleRun, from_ms: i64) {
    run.rows.sort_and_dedup();
    run.rows.keep_from(from_ms);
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
