//! The detector of one tag alarm. Combines its evaluator, the freshness of its input, and its
//! report queue.

use crate::AlarmReport;
use crate::condition::{ConditionLevel, RecordedCondition};
use crate::delays::Delays;
use crate::evaluator::{AlarmEvaluator, Finding};
use crate::freshness::{Freshness, FreshnessTracker, stale_timeout};
use crate::inputs::{Inputs, Now};
use crate::replay::ReplayedInputs;
use crate::report_queue::ReportQueue;
use crate::suppression::Suppression;
use labkeeper_expression::{Expression, Scope};
use labkeeper_model::site::{AlarmKind, AlarmSpec, DeviceSpec, RangeSide};
use labkeeper_model::{Moment, Name, Quality, Sample, TagPath, Timestamp, UncertainReason, Value};
use std::collections::VecDeque;
use std::time::Duration;

/// The part of an alarm's window that lies before the start of its detector.
#[derive(Clone, Debug, PartialEq)]
pub enum PastWindow {
    /// The readings of a `rate` alarm, newest first.
    Readings(Vec<(Moment, f64)>),
    /// For how long the tag of a `stale` alarm has had no good reading.
    Silence(Duration),
}

/// The detector of one alarm.
pub struct Detector {
    tag: TagPath,
    /// The tag whose readings are evaluated. For a discrepancy alarm, this is the readback tag.
    source: TagPath,
    /// Whether that tag is read only on request. A pause between its readings is then not a fault.
    is_on_request: bool,
    evaluator: AlarmEvaluator,
    freshness: FreshnessTracker,
    suppression: Suppression,
    reports: ReportQueue,
}

impl Detector {
    /// Creates the detector for the alarm `spec` of a device's tag. It continues from the recorded
    /// condition.
    pub fn new(
        (device_name, device): (&Name, &DeviceSpec),
        tag: &Name,
        spec: &AlarmSpec,
        scope: &dyn Scope,
        recorded: RecordedCondition,
        now: Now,
    ) -> Self {
        // Validation of the site configuration has already rejected expressions that do not parse.
        let parse = |text: &str| Expression::condition(text, scope).ok();
        let condition = match &spec.kind {
            AlarmKind::Expression { source } => parse(source),
            _ => None,
        };

        let verify = device.tags.get(tag).and_then(|tag| tag.verify.as_ref());
        let readback = verify
            .filter(|_| matches!(spec.kind, AlarmKind::Discrepancy { .. }))
            .map(|verify| &verify.readback);
        let path = |tag: &Name| TagPath::new(&device.segment, device_name, tag);
        let poll = device
            .tags
            .get(readback.unwrap_or(tag))
            .map_or(device.poll, |source| device.poll_interval(source));

        Self {
            tag: path(tag),
            source: path(readback.unwrap_or(tag)),
            is_on_request: device
                .tags
                .get(readback.unwrap_or(tag))
                .is_some_and(|source| source.on_request),
            evaluator: AlarmEvaluator::new(spec, recorded.level, condition),
            freshness: FreshnessTracker::new(stale_timeout(poll), now.moment),
            suppression: Suppression::new(
                spec.suppress_when.as_deref().and_then(parse),
                stale_timeout(device.poll),
                now.moment,
            ),
            reports: ReportQueue::with_delays(recorded, Delays::new(spec.on_delay, spec.off_delay)),
        }
    }

    /// Returns the tags whose readings the detector needs: the evaluated tag, and the tags in its
    /// expression.
    pub fn sources(&self) -> Vec<TagPath> {
        let mut sources = vec![self.source.clone()];
        if let AlarmEvaluator::Expression(Some(condition)) = &self.evaluator {
            sources.extend(condition.tags());
        }
        sources.sort();
        sources.dedup();
        sources
    }

    /// Returns the alarm's own tag, if the alarm compares it with another one.
    pub(crate) const fn compared_tag(&self) -> Option<&TagPath> {
        if matches!(
            self.evaluator,
            AlarmEvaluator::Deviation { from: Some(_), .. }
        ) {
            Some(&self.source)
        } else {
            None
        }
    }

    /// Returns whether the condition combines several tags. It is then evaluated by
    /// [`Detector::handle_replayed`] alone.
    pub(crate) const fn is_combined(&self) -> bool {
        self.evaluator.is_expression() || self.compared_tag().is_some()
    }

    /// Evaluates everything that depends on other tags or on the time.
    pub(crate) fn handle_replayed(&mut self, now: Now, inputs: &ReplayedInputs<'_>) {
        if let Some((sample, at)) = self.compared_tag().and_then(|tag| inputs.replay.last(tag))
            && now.moment.saturating_since(*at) <= self.freshness.timeout()
        {
            self.handle_sample(
                &Sample {
                    time: now.time,
                    ..sample.clone()
                },
                now,
                inputs,
            );
        }

        self.handle_time(now, inputs);
    }

    /// Returns why the alarm cannot be evaluated, if it cannot.
    pub(crate) fn unevaluated_cause(&self) -> Option<&str> {
        self.reports.unevaluated_cause()
    }

    /// Records that the previous owner has reported the device as unresponsive.
    pub const fn skip_takeover_grace(&mut self) {
        self.freshness.skip_takeover_grace();
    }

    /// Sets the tag's last known value from before this detector started, so that a change since
    /// then is detected.
    pub fn handle_last_known(&mut self, value: Value) {
        self.evaluator.set_last_value(value);
    }

    /// Continues the window of an earlier owner.
    pub(crate) fn handle_past(&mut self, past: &PastWindow) {
        match past {
            PastWindow::Silence(age) => self.freshness.inherit_age(*age),
            PastWindow::Readings(readings) => {
                if let AlarmEvaluator::Rate(rate) = &mut self.evaluator {
                    rate.prepend(readings);
                }
            }
        }
    }

    /// Handles a reading of one of [`Detector::sources`].
    pub fn handle_sample(&mut self, sample: &Sample, now: Now, inputs: &dyn Inputs) {
        let at = Now {
            time: sample.time,
            ..now
        };
        if self.evaluator.is_expression() {
            return self.handle_time(at, inputs);
        }

        if matches!(self.freshness.state(now.moment), Freshness::Bad(_)) {
            self.evaluator.reset_after_gap();
        }

        if let Some(side) = RangeSide::of_quality(sample.quality)
            && let AlarmEvaluator::Levels(levels) = &mut self.evaluator
            && let Some(level) = levels.feed_bound(side)
        {
            // The sample still has the last value within the range, which would look harmless.
            let shown = Value::Text(side.to_string());
            self.apply_finding(Finding::Level(level), Some(&shown), at);
            return self.queue_reports(at);
        }

        let is_live = !matches!(
            sample.quality,
            Quality::Uncertain(UncertainReason::Stale | UncertainReason::Source)
        );
        let finding = match (&sample.quality, &sample.value) {
            (Quality::Bad(_), _) => Finding::Unusable(sample.quality.to_string()),
            (_, Some(value)) => self
                .evaluator
                .evaluate(&self.tag, value, now.moment, inputs),
            (_, None) => Finding::Unusable("it has no value".into()),
        };

        // A value that is not live can raise the alarm, but it cannot show that the condition is
        // absent.
        let is_usable = is_live
            || matches!(
                finding,
                Finding::Level(ConditionLevel::Active(_)) | Finding::Changed
            );
        self.apply_finding(
            if is_usable {
                finding
            } else {
                Finding::Unusable(sample.quality.to_string())
            },
            sample.value.as_ref(),
            at,
        );
        self.queue_reports(at);
    }

    /// Updates the time-based conditions, the suppression and the freshness. Call it periodically.
    pub fn handle_time(&mut self, now: Now, inputs: &dyn Inputs) {
        if let Some(finding) = self
            .evaluator
            .evaluate_without_reading(self.freshness.total_age(now.moment), inputs)
        {
            // A stale alarm is raised by elapsed time and not by a reading, so this finding must
            // not count as a fresh input.
            match finding {
                Finding::Level(level) if self.evaluator.is_stale_alarm() => {
                    self.reports.set_level(level, None, now)
                }
                other => self.apply_finding(other, None, now),
            }
        }

        if let Some(is_suppressed) = self.suppression.is_suppressed(now.moment, inputs) {
            self.reports.set_suppressed(is_suppressed);
        }
        self.queue_reports(now);
    }

    /// Returns the pending reports, oldest first.
    pub const fn pending(&self) -> &VecDeque<(Timestamp, AlarmReport)> {
        self.reports.pending()
    }

    /// Removes the reports up to the time `up_to`, because they have been committed.
    pub fn mark_delivered(&mut self, up_to: Timestamp) {
        self.reports.mark_delivered(up_to);
    }

    /// Reconciles with the replicated state, which must be at least as new as the last delivered
    /// report.
    pub fn reconcile(&mut self, recorded: RecordedCondition) {
        self.reports.reconcile(recorded);
    }

    fn apply_finding(&mut self, finding: Finding, value: Option<&Value>, now: Now) {
        match finding {
            Finding::Unusable(cause) => return self.freshness.record_unusable(&cause),
            Finding::Level(level) => self.reports.set_level(level, value, now),
            Finding::Changed => value
                .into_iter()
                .for_each(|value| self.reports.record_pulse(value, now)),
            Finding::Inconclusive => {}
        }
        self.freshness.record_usable(now.moment);
    }

    fn queue_reports(&mut self, now: Now) {
        // These need no reading, so they must not inherit the bad quality of a time without an
        // owner.
        let awaits_request = self.is_on_request && !self.freshness.is_last_input_unusable();
        if awaits_request || self.evaluator.is_stale_alarm() {
            self.reports.set_quality(Ok(()), now);
        } else {
            match self.freshness.state(now.moment) {
                Freshness::Starting => {}
                Freshness::Fresh => self.reports.set_quality(Ok(()), now),
                Freshness::Bad(cause) => self.reports.set_quality(Err(cause), now),
            }
        }

        self.reports.queue_changes(now);
    }
}

#[cfg(test)]
#[path = "detector_tests.rs"]
mod tests;
