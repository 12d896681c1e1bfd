//! Finds the total from which an integral continues: the last value of its tag, from the history or
//! from the previous owner's relay.

use super::REFILL_ROWS_MAX;
use super::integral::{PreviousTotal, Total};
use crate::peers::Peers;
use crate::telemetry::history_sync::positions_from_wire;
use crate::telemetry::latest::LatestSamples;
use labkeeper_expression::Unit;
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::series::Series;
use labkeeper_history::steps::Step;
use labkeeper_host::clock;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::{NodeId, Quality, TagPath, Timestamp, UncertainReason};
use labkeeper_raft::Cluster;
use labkeeper_recorder::{QueryOptions, Recorder};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;

/// How often a search checks whether the history has arrived. A new owner's first poll waits for
/// four such intervals.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// A relayed value of at most this age is the previous owner's last one, because a takeover ends
/// within it (A21).
const RELAYED_AGE_MAX: Duration = Duration::from_secs(10);
/// The first query spans two default recording intervals, which is enough after a takeover.
const FIRST_SPAN_MS: i64 = 120_000;
/// The search also covers a day after now, because the clock of the previous owner may have been
/// ahead.
const FUTURE_MS: i64 = 86_400_000;
/// One search runs at a time, so that a takeover leaves the other cores to control.
static SEARCH_THREAD: Semaphore = Semaphore::const_new(1);

/// A recorded value, with its unit.
type Recorded = (PreviousTotal, Unit);

/// The sources of previous totals on one node.
#[derive(Clone)]
pub(super) struct PreviousTotals {
    pub(super) me: NodeId,
    pub(super) cluster: Cluster,
    pub(super) recorder: Arc<Recorder>,
    pub(super) latest: Arc<LatestSamples>,
    pub(super) peers: Arc<Peers>,
}

impl PreviousTotals {
    /// Resumes a total once the history is available. Ends early if the total is dropped.
    pub(super) async fn resume(self, tag: TagPath, total: Weak<Mutex<Total>>) {
        let relayed = self
            .latest
            .last_good(&tag)
            .and_then(|sample| Some((sample.time, sample.value?.as_f64()?)));
        let is_recent =
            relayed.is_some_and(|(date, _)| clock::now().saturating_since(date) <= RELAYED_AGE_MAX);

        while total.strong_count() > 0 {
            let thread = SEARCH_THREAD.acquire().await;
            let sources = self.clone();
            let tag = tag.clone();
            let search = move || {
                (is_recent || sources.has_caught_up(tag.segment()))
                    .then(|| sources.find(&tag, relayed))
            };
            let searched = spawn_blocking(search).await;
            if let Ok(Some(previous)) = searched
                && let Some(total) = total.upgrade()
            {
                total.lock().resume(previous);
                return;
            }

            drop(thread);
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns whether the history is open, and no reachable node has more records of the segment's
    /// earlier owners.
    fn has_caught_up(&self, segment: &str) -> bool {
        let (epoch, nodes) = self.cluster.read(|machine| {
            (
                machine.ownership(segment).epoch,
                machine.nodes().keys().copied().collect::<Vec<_>>(),
            )
        });

        let local = self.recorder.positions();
        let has_no_more = |node: NodeId| {
            let Some(state) = self.peers.state(node) else {
                return self.peers.is_unreached(node);
            };
            let mut earlier = positions_from_wire(&state.history)
                .into_iter()
                .filter(|(stream, _)| stream.segment == segment && stream.epoch < epoch);
            earlier.all(|(stream, next)| local.get(&stream).is_some_and(|local| *local >= next))
        };

        self.recorder.is_readable()
            && nodes
                .into_iter()
                .filter(|node| *node != self.me)
                .all(has_no_more)
    }

    fn find(&self, tag: &TagPath, relayed: Option<(Timestamp, f64)>) -> Option<PreviousTotal> {
        let spec = self
            .cluster
            .read(|machine| machine.site().tag(tag).map(|(_, spec)| spec.clone()))?;
        let unit = Unit::new(&spec.unit);

        let under_former_name = || {
            let found = spec.was.iter().filter_map(|former| {
                let (total, former_unit) = self.last_recorded(&former.tag)?;
                let Some(factor) = former.factor else {
                    return Some((total, former_unit));
                };

                let converted = PreviousTotal {
                    value: total.value * factor,
                    ..total
                };
                Some((converted, unit.clone()))
            });
            found.max_by_key(|(total, _)| total.date.0)
        };

        newest(
            self.last_recorded(tag).or_else(under_former_name),
            relayed,
            &unit,
        )
    }

    /// Searches the history backwards, in growing steps.
    fn last_recorded(&self, tag: &TagPath) -> Option<Recorded> {
        let now_ms = clock::now().as_millis();
        let context = QueryContext {
            now_ms: now_ms + FUTURE_MS,
            ..QueryContext::default()
        };
        let options = QueryOptions {
            rows_max: REFILL_ROWS_MAX,
            interval_ms: 0,
        };

        let series = Series::readings(tag.clone());
        let mut from_ms = now_ms - FIRST_SPAN_MS;
        let mut to_ms = context.now_ms;

        while self.recorder.is_readable() && to_ms > 0 && from_ms < to_ms {
            let history = self
                .recorder
                .query(&series, from_ms, to_ms, &context, options);
            match history.map(|history| last_value(&history, to_ms)) {
                Ok(Some(found)) => return Some(found),
                // The next period ends where this one begins, and reaches about twice as far back.
                Ok(None) => {
                    to_ms = from_ms;
                    from_ms = (from_ms - (now_ms - from_ms).abs() - FIRST_SPAN_MS).max(0);
                }
                // The period has too many rows, so only its newer half is searched next.
                Err(_) => from_ms += (to_ms - from_ms + 1) / 2,
            }
        }
        None
    }
}

/// Returns the last total of a history that ends at `to_ms`.
fn last_value(history: &QueryResult, to_ms: i64) -> Option<Recorded> {
    let steps = history.steps(i64::MIN..to_ms);
    let (total, unit) = steps
        .filter_map(|step| Some((total_after(&step)?, step.unit)))
        .last()?;
    Some((total, Unit::new(unit)))
}

/// Returns the total at the end of a step, unless it is bad or stale.
fn total_after(step: &Step<'_>) -> Option<PreviousTotal> {
    let last = step.last_value();
    let last = last.and_then(|last| Some((last.as_number()?, last.quality_byte.quality())));

    let (value, is_uncertain) = match last {
        Some((value, Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange))) => {
            (value, false)
        }
        Some((value, Quality::Uncertain(UncertainReason::Source))) => (value, true),
        _ if step.is_sample() => return None,
        // Only the mean of the total's last hour remains.
        _ => (step.value, true),
    };

    value.is_finite().then(|| PreviousTotal {
        date: Timestamp::from_millis(step.from_ms),
        value,
        held_until: Timestamp::from_millis(step.to_ms),
        is_uncertain,
    })
}

/// Returns the newer of two totals in `unit`. A relayed value has no unit, so it counts only if the
/// unit has not changed.
fn newest(
    recorded: Option<Recorded>,
    relayed: Option<(Timestamp, f64)>,
    unit: &Unit,
) -> Option<PreviousTotal> {
    let relayed = relayed.map(|(date, value)| PreviousTotal::good(date, value));
    let Some((total, recorded_unit)) = recorded else {
        return relayed;
    };

    if let Some(relayed) = relayed
        && relayed.date.as_millis() > total.date.as_millis()
        && recorded_unit == *unit
    {
        return Some(PreviousTotal {
            held_until: relayed.date.max(total.held_until),
            ..relayed
        });
    }

    Some(PreviousTotal {
        value: recorded_unit.convert_amount(total.value, unit)?,
        ..total
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_history::query::SampleRun;
    use labkeeper_history::stored_value::StoredValue;
    use labkeeper_history::trend::HOUR_MS;
    use labkeeper_model::Value;

    #[test]
    fn total_does_not_continue_from_the_mean_of_an_expired_hour() {
        let mut run = SampleRun::default();
        for (time_ms, value) in [(0, 10.0), (HOUR_MS / 2, 30.0)] {
            let value = StoredValue::new(Some(&Value::F64(value)), Quality::Good);
            run.rows.push(time_ms, value);
        }
        let samples = QueryResult {
            runs: vec![run],
            gaps: vec![],
        };
        let total = |history: &QueryResult| {
            let (total, _) = last_value(history, HOUR_MS).expect("a total");
            (total.value.round(), total.is_uncertain)
        };

        let mut expired = samples.rolled_up(0..HOUR_MS, HOUR_MS);
        assert_eq!(total(&expired), (30.0, false));

        // The rollups of version 0.5 lack their last value.
        for rollup in expired.runs[0].rows.rollups.values_mut() {
            rollup.last = None;
        }
        assert_eq!(total(&expired), (20.0, true));
    }

    #[test]
    fn total_continues_from_the_newest_value_in_the_current_unit() {
        let total = |relayed_at, unit: &str| {
            let recorded = (
                PreviousTotal::good(Timestamp::from_millis(5), 2.0),
                Unit::new("kWh"),
            );
            newest(
                Some(recorded),
                Some((Timestamp::from_millis(relayed_at), 3.0)),
                &Unit::new(unit),
            )
            .map(|total| total.value)
        };
        assert_eq!(
            [
                total(4, "kWh"),
                total(6, "kWh"),
                total(6, "Wh"),
                total(6, "l")
            ],
            [Some(2.0), Some(3.0), Some(2_000.0), None]
        );
    }
}
