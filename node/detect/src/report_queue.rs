//! Queues the reports about one alarm. The reports describe how the detected condition differs from
//! the replicated state, and they are rate-limited.
//!
//! ```text
//!   level --> delays --+-- a delay is running --> a crossing, which starts the replicated timer
//!                      +-- it has passed -------> a change, or a count in a chatter episode
//!
//!   normal ---- a rise that the budget does not allow ----> chattering: summaries
//!          <--- CALM_AFTER without a change, an acknowledgement, or the end of a suppression
//! ```
//!
//! The limits merge repeats. They never postpone the first occurrence, a higher severity, good
//! quality or the end of a suppression. Those reports are still bounded, because each needs a
//! limited report or an operator's action before it.
//!
//! Reports stay in the queue until they are committed. So a condition that came and went while
//! there was no leader is still reported. A report whose commit is in doubt is sent again with the
//! same timestamp, and the state machine applies it only once.
//!
//! This module does not depend on readings or limits.

use crate::AlarmReport;
use crate::Now;
use crate::budget::Budget;
use crate::condition::{ConditionLevel, RecordedCondition};
use crate::delays::Delays;
use crate::episode::ChatterEpisode;
use labkeeper_model::{Moment, Timestamp, Value};
use std::collections::VecDeque;
use std::time::Duration;

/// How long a condition must be stable before it stops counting as chattering. It equals the window
/// of one minute in which chattering is counted.
pub const CALM_AFTER: Duration = Duration::from_secs(60);
/// The number of pending reports at which an alarm's limited reports stop. It covers ten minutes
/// without a leader, which allow a burst of 7 reports and 9 more at one every 68 s. After that,
/// edges are counted but not reported individually.
const QUEUE_MAX: usize = 16;
/// The number of pending reports at which crossings stop, so that noise leaves room for changes.
const CROSSINGS_QUEUED_MAX: usize = QUEUE_MAX / 4;
/// How long a crossing must last to be reported without a budget. Noise then causes at most one
/// crossing a second, which adds no journal row. The replicated timer starts this much later,
/// which is half of the two seconds by which an alarm may follow its delay.
const CROSSING_REPORTED_AFTER: Duration = Duration::from_secs(1);
/// The age from which a crossing is reported with its age, as after chatter or bad quality. The
/// replicated timer would otherwise miss those two seconds.
const CROSSING_LATE_FROM: Duration = Duration::from_millis(1_500);

/// Each kind of report has its own budget, so that no kind can postpone another.
#[derive(Clone, Copy, Debug, Default)]
struct Budgets {
    changes: Budget,
    crossings: Budget,
    quality: Budget,
    suppression: Budget,
}

/// The detected condition of one alarm, and its pending reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportQueue {
    /// The detected level; `None` until the first evaluation.
    level: Option<ConditionLevel>,
    value: Option<Value>,
    /// Whether the condition can be evaluated, and the reason if it cannot.
    quality: Option<Result<(), String>>,
    quality_since: Moment,
    is_suppressed: Option<bool>,
    /// The state that the state machine will have once it has applied the queue. Its timestamp is
    /// that of the newest report.
    reported: RecordedCondition,
    episode: Option<ChatterEpisode>,
    delays: Delays,
    budgets: Budgets,
    queue: VecDeque<(Timestamp, AlarmReport)>,
}

impl ReportQueue {
    /// Creates the queue for an alarm with this recorded condition, and without delays.
    pub(crate) fn new(recorded: RecordedCondition) -> Self {
        Self::with_delays(recorded, Delays::default())
    }

    pub(crate) fn with_delays(recorded: RecordedCondition, mut delays: Delays) -> Self {
        delays.follow(recorded);

        Self {
            reported: recorded,
            delays,
            ..Self::default()
        }
    }

    /// Records the result of an evaluation.
    pub(crate) fn set_level(&mut self, level: ConditionLevel, value: Option<&Value>, now: Now) {
        if self.level == Some(level) {
            return;
        }

        // The previous level has held until now, which may complete its delay.
        if let Some(previous) = self.delays.input()
            && self.delays.elapsed(now.moment).is_some()
        {
            self.apply_delays(previous, now);
        }

        self.level = Some(level);
        self.value = value.cloned();
    }

    /// Records a momentary condition, which became active and cleared at the same instant.
    pub(crate) fn record_pulse(&mut self, value: &Value, now: Now) {
        self.set_level(
            ConditionLevel::Active(crate::SEVERITY_INNER),
            Some(value),
            now,
        );
        self.queue_changes(now);

        self.set_level(ConditionLevel::Clear, Some(value), now);
    }

    /// Records whether the condition can be evaluated.
    pub(crate) fn set_quality(&mut self, quality: Result<(), &str>, now: Now) {
        if self
            .quality
            .as_ref()
            .is_some_and(|known| known.is_ok() == quality.is_ok())
        {
            return;
        }

        self.quality = Some(quality.map_err(str::to_owned));
        self.quality_since = now.moment;
        if let Some(episode) = &mut self.episode {
            episode.edge_at = now.moment;
        }
    }

    /// Returns why the condition cannot be evaluated. Until the first result, the recorded state
    /// applies.
    pub(crate) fn unevaluated_cause(&self) -> Option<&str> {
        // The report of a suppression can wait for its budget.
        if self.is_suppressed == Some(true) {
            return None;
        }

        match &self.quality {
            Some(quality) => quality.as_ref().err().map(String::as_str),
            None => self.reported.is_bad.then_some("it has no usable input yet"),
        }
    }

    /// Records whether the alarm is suppressed by design.
    pub(crate) const fn set_suppressed(&mut self, is_suppressed: bool) {
        self.is_suppressed = Some(is_suppressed);
    }

    /// Queues the reports that are due.
    pub(crate) fn queue_changes(&mut self, now: Now) {
        if self.episode.as_ref().is_some_and(|episode| episode.is_over) {
            self.report_missed_rise(now);
            self.end_episode(now);
        }

        self.report_suppression(now);

        if self.reported.is_bad && self.quality == Some(Ok(())) {
            self.budgets.quality.spend(now.moment);
            self.reported.is_bad = false;
            self.push(AlarmReport::Good, now);
        }

        self.report_level(now);

        if let Some(Err(cause)) = &self.quality
            && !self.reported.is_bad
            && self.has_room(self.budgets.quality, now.moment)
        {
            let cause = cause.as_str().into();
            self.budgets.quality.spend(now.moment);
            self.reported.is_bad = true;
            self.push(AlarmReport::Bad { cause }, now);
        }
    }

    /// Returns the pending reports, oldest first.
    pub(crate) const fn pending(&self) -> &VecDeque<(Timestamp, AlarmReport)> {
        &self.queue
    }

    /// Removes the reports up to the time `up_to`, because they have been committed.
    pub(crate) fn mark_delivered(&mut self, up_to: Timestamp) {
        while self.queue.front().is_some_and(|(at, _)| *at <= up_to) {
            self.queue.pop_front();
        }
    }

    /// Reconciles with the replicated state, which must be at least as new as the last delivered
    /// report.
    pub(crate) fn reconcile(&mut self, recorded: RecordedCondition) {
        self.mark_delivered(recorded.reported_at);
        self.reported.reported_at = self.reported.reported_at.max(recorded.reported_at);
        if !self.queue.is_empty() {
            return;
        }

        self.reported = RecordedCondition {
            reported_at: self.reported.reported_at,
            ..recorded
        };
        match &mut self.episode {
            Some(episode) => episode.reconcile(recorded.merges_up_to),
            None => self.delays.follow(recorded),
        }
    }

    fn report_suppression(&mut self, now: Now) {
        let Some(is_suppressed) = self.is_suppressed else {
            return;
        };
        if is_suppressed == self.reported.is_suppressed {
            return;
        }

        if !is_suppressed {
            self.prepare_end_of_suppression(now);
        } else if !self.has_room(self.budgets.suppression, now.moment) {
            return;
        }

        self.budgets.suppression.spend(now.moment);
        self.reported.is_suppressed = is_suppressed;
        self.push(AlarmReport::Suppressed(is_suppressed), now);
    }

    /// After a suppression, the state machine raises the reported level again, with its on-delay.
    /// That level must therefore not be higher than the true one.
    fn prepare_end_of_suppression(&mut self, now: Now) {
        self.end_episode(now);

        if let Some(level) = self.level
            && level < self.reported.level
        {
            self.push_level(level, now);
        }

        self.delays.follow(RecordedCondition {
            before_delay: Some(ConditionLevel::Clear),
            ..self.reported
        });
        self.delays.restart_from(self.delays.output());
    }

    fn report_level(&mut self, now: Now) {
        let Some(mut level) = self.level else {
            return;
        };

        // The state machine would announce a rise under a suppression that it does not know.
        if self.is_suppressed == Some(true) && !self.reported.is_suppressed {
            level = level.min(self.delays.output());
        }
        self.apply_delays(level, now);

        if self.episode.is_some() {
            self.continue_episode(now);
        } else {
            self.report_crossing(level, now);
        }
    }

    /// Passes a level through the delays, and reports or counts the change that results.
    fn apply_delays(&mut self, input: ConditionLevel, now: Now) {
        let from = self.delays.output();
        if self.is_bad() {
            self.delays.skip_gap(self.quality_since, now.moment);
        }
        self.delays.update(input, now.moment);

        let to = self.delays.output();
        if to == from {
            return;
        }

        let is_limited = to > from && !self.has_room(self.budgets.changes, now.moment);
        if self.episode.is_none() && !is_limited {
            return self.push_change(from, to, now);
        }

        let episode = self.episode.get_or_insert(ChatterEpisode::new(now.moment));
        episode.count(from, to, self.value.as_ref(), now.moment);
        if episode.is_over || !episode.has_worsened() {
            return;
        }

        if self.delays.between(from, to).is_zero() {
            self.push_summary(now);
        } else {
            // The state machine does not raise an alarm with an on-delay from a summary.
            episode.mark_reported(to);
            self.push_change(from, to, now);
        }
    }

    /// Starts or stops the state machine's timer, which completes a delay if this owner fails.
    fn report_crossing(&mut self, level: ConditionLevel, now: Now) {
        if self.is_bad() {
            // A report of the bad quality stops that timer, if the budget allows one.
            if !self.reported.is_bad && !self.has_room(self.budgets.quality, now.moment) {
                self.push_level(self.delays.output(), now);
            }
            return;
        }
        if level == self.reported.level {
            return;
        }
        let Some(elapsed) = self.delays.elapsed(now.moment) else {
            return self.push_level(level, now);
        };

        let is_timer_running = level.is_active() == self.reported.level.is_active();
        let is_due = if is_timer_running {
            // The timer keeps the highest severity, so noise at an outer limit costs one report.
            level > self.reported.level
        } else {
            elapsed >= CROSSING_REPORTED_AFTER || self.has_room(self.budgets.crossings, now.moment)
        };
        if !is_due || self.queue.len() >= CROSSINGS_QUEUED_MAX {
            return;
        }

        self.budgets.crossings.spend(now.moment);
        self.push_level(level, now);

        if level.is_active() && !is_timer_running && elapsed >= CROSSING_LATE_FROM {
            let ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
            self.push(AlarmReport::DelayElapsed { ms }, now);
        }
    }

    /// Ends the episode if the condition has become stable. Otherwise queues a summary of the
    /// changes since the last report.
    fn continue_episode(&mut self, now: Now) {
        let Some(episode) = &self.episode else {
            return;
        };

        let is_calm = now.moment.saturating_since(episode.edge_at) >= CALM_AFTER;
        if is_calm && self.has_room(self.budgets.changes, now.moment) {
            return self.end_episode(now);
        }

        // A cleared condition is reported only when it has become stable.
        let has_changes = episode.cycles > 0 || episode.peak > self.reported.level;
        if has_changes
            && self.queue.len() < QUEUE_MAX
            && self.budgets.changes.allows(1, 0, now.moment)
        {
            self.push_summary(now);
        }
    }

    /// Reports a rise that was merged although it may have followed an acknowledgement.
    fn report_missed_rise(&mut self, now: Now) {
        let Some(rise) = self
            .episode
            .as_mut()
            .and_then(|episode| episode.rise.take())
        else {
            return;
        };

        let latest_value = self.value.take();
        self.push_change(self.reported.level, rise.from, now);

        self.value = rise.value;
        self.push_change(rise.from, rise.to, now);
        self.value = latest_value;
    }

    fn end_episode(&mut self, now: Now) {
        if self.episode.take().is_some() {
            self.push_change(self.reported.level, self.delays.output(), now);
        }
    }

    const fn is_bad(&self) -> bool {
        matches!(self.quality, Some(Err(_)))
    }

    /// Returns whether a report may be queued, with a reserve for the one that follows it.
    fn has_room(&self, budget: Budget, now: Moment) -> bool {
        self.queue.len() < QUEUE_MAX && budget.allows(1, 1, now)
    }

    fn push_summary(&mut self, now: Now) {
        let Some(episode) = &mut self.episode else {
            return;
        };
        let summary = AlarmReport::Chattering {
            cycles: episode.cycles,
            active: episode.peak.is_active(),
            severity: episode.peak.severity(),
            value: self.value.clone(),
        };

        self.reported.level = episode.peak;
        episode.mark_reported(self.delays.output());

        self.budgets.changes.spend(now.moment);
        self.push(summary, now);
    }

    /// Queues a change that has lasted for its delay.
    fn push_change(&mut self, from: ConditionLevel, to: ConditionLevel, now: Now) {
        if from == to {
            return;
        }

        self.budgets.changes.spend(now.moment);
        self.push_level(to, now);
        if !self.delays.between(from, to).is_zero() {
            self.push(AlarmReport::DelayPassed, now);
        }
    }

    /// Queues a level, unless it is the reported one.
    fn push_level(&mut self, level: ConditionLevel, now: Now) {
        if level == self.reported.level {
            return;
        }

        let value = self.value.clone();
        let report = match level {
            ConditionLevel::Active(severity) => AlarmReport::Active { severity, value },
            ConditionLevel::Clear => AlarmReport::Clear { value },
        };
        self.reported.level = level;
        self.push(report, now);
    }

    /// Queues a report with a timestamp that is later than those of all earlier reports.
    fn push(&mut self, report: AlarmReport, now: Now) {
        self.reported.reported_at = now
            .time
            .max(Timestamp(self.reported.reported_at.0.saturating_add(1)));
        self.queue.push_back((self.reported.reported_at, report));
    }
}

#[cfg(test)]
#[path = "report_queue_tests.rs"]
mod tests;
