//! Evaluates a computed tag for each change of its inputs between two polls.
//!
//! That applies only to the tags on which an interlock or an alarm depends. For all others, `poll`
//! limits the number of samples.

use super::evaluator::{Evaluator, Outcome, Round, Sources};
use crate::segment::reconfigure::keeps_reading;
use crate::telemetry::inputs::TagInputs;
use crate::telemetry::monitor::Monitor;
use crate::telemetry::raw_readings::TagReadings;
use labkeeper_expression::Input;
use labkeeper_host::clock;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{BadReason, Moment, Quality, TagPath, Timestamp};
use std::sync::Arc;

/// Follows the inputs of one computed tag.
pub(super) struct InputChanges {
    /// The sorted inputs, each with whether it is a tag of this segment.
    tags: Vec<(TagPath, bool)>,
    monitor: Arc<Monitor>,
}

impl InputChanges {
    /// Starts to follow `tags`. If they are unchanged since the `old` configuration, `previous`
    /// continues with its waiting changes.
    pub(super) fn follow(
        mut tags: Vec<TagPath>,
        inputs: &TagInputs,
        site: &SiteSpec,
        previous: Option<Self>,
        old: &SiteSpec,
    ) -> Self {
        tags.retain(|tag| site.tag(tag).is_some());
        let placed: Vec<_> = tags
            .iter()
            .map(|tag| (tag.clone(), inputs.is_local(tag)))
            .collect();

        let kept = previous.filter(|previous| {
            previous.tags == placed && tags.iter().all(|tag| keeps_reading(old, site, tag))
        });
        kept.unwrap_or_else(|| {
            let monitor = Monitor::keeping_states(tags, site);
            inputs.connect(&monitor);
            Self {
                tags: placed,
                monitor,
            }
        })
    }

    /// Returns the results for the changes since the last call, and whether some were dropped.
    /// Missing inputs are left to the next poll.
    pub(super) fn evaluate(
        &self,
        evaluator: &Evaluator,
        index: usize,
        current: &TagInputs,
        now: Moment,
    ) -> (Vec<(Moment, Outcome)>, bool) {
        let (states, has_dropped) = self.monitor.take_states(now);
        let outcomes = states.iter().map(|state| {
            let sources = EarlierInputs {
                tags: &self.tags,
                readings: &state.readings,
                current,
            };
            (
                state.changed_at,
                evaluator.evaluate(index, &mut Round::between_polls(&sources, clock::now())),
            )
        });

        let is_missing = |outcome: &Outcome| {
            outcome.keeps_last_good
                || outcome.evaluation.quality == Quality::Bad(BadReason::NotYetRead)
        };
        (
            outcomes
                .filter(|(_, outcome)| !is_missing(outcome))
                .collect(),
            has_dropped,
        )
    }
}

/// The current inputs, with earlier readings in place of newer ones.
struct EarlierInputs<'a> {
    tags: &'a [(TagPath, bool)],
    readings: &'a [TagReadings],
    current: &'a TagInputs,
}

impl EarlierInputs<'_> {
    fn of(&self, tag: &TagPath) -> Option<&TagReadings> {
        self.readings.get(
            self.tags
                .binary_search_by(|(other, _)| other.cmp(tag))
                .ok()?,
        )
    }
}

impl Sources for EarlierInputs<'_> {
    fn reading(&self, tag: &TagPath) -> Option<(Input, Timestamp)> {
        let (current, time) = self.current.timed_input(tag)?;
        Some(match self.of(tag)?.last.as_ref().map(|last| &last.sample) {
            // The latest reading has its current quality, which shows a silent device or an
            // unreachable owner.
            Some(sample) if sample.time == time || current.value.is_none() => (current, time),
            Some(sample) => (
                Input {
                    value: sample.value.clone(),
                    quality: sample.quality,
                    ..current
                },
                sample.time,
            ),
            None => (
                Input {
                    value: None,
                    quality: Quality::Bad(BadReason::NotYetRead),
                    ..current
                },
                time,
            ),
        })
    }

    fn has_last_good(&self, tag: &TagPath) -> bool {
        self.of(tag)
            .is_some_and(|readings| readings.last_good().is_some())
    }
}
