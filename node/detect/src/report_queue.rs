//! Queues the reports about one alarm. The reports describe how the detected condition differs from
//! the replicated state, and they are rate-limited.
//!
//! ```text
//!              an edge that the budget allows
//!               +------+
//!               v      |     an edge that it does not
//!   normal -----+------+------------------------------> chattering -+ one summary as often as the budget allows
//!      ^                                                  |   ^     |
//!      +------ CALM_AFTER without an edge ----------------+   +-----+
//! ```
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
use labkeeper_model::{Moment, Timestamp, Value};
use std::collections::VecDeque;
use std::time::Duration;

/// How long a condition must be stable before it stops counting as chattering. It equals the window
/// of one minute in which chattering is counted.
pub const CALM_AFTER: Duration = Duration::from_secs(60);
/// The maximum number of pending reports per alarm. It covers ten minutes without a leader, which
/// allow a burst of 7 reports and 9 more at one every 68 s. After that, edges are counted but not
/// reported individually.
const QUEUE_MAX: usize = 16;

/// A period in which a condition changes too often to report each change.
#[derive(Clone, Debug)]
struct ChatterEpisode {
    /// How often the condition has become active since the last report.
    cycles: u32,
    /// The highest level since the last report.
    peak: ConditionLevel,
    /// The time of the last change.
    edge_at: Moment,
}

/// The detected condition of one alarm, and its pending reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportQueue {
    /// The detected level; `None` until the first evaluation.
    level: Option<ConditionLevel>,
    value: Option<Value>,
    /// Whether the condition can be evaluated, and the reason if it cannot.
    quality: Option<Result<(), String>>,
    is_suppressed: Option<bool>,
    /// The state that the state machine will have once it has applied the queue. Its timestamp is
    /// that of the newest report.
    reported: RecordedCondition,
    episode: Option<ChatterEpisode>,
    budget: Budget,
    queue: VecDeque<(Timestamp, AlarmReport)>,
}

impl ReportQueue {
    /// Creates the queue for an alarm with this recorded condition.
    pub(crate) fn new(recorded: RecordedCondition) -> Self {
        Self {
            reported: recorded,
            ..Self::default()
        }
    }

    /// Records the result of an evaluation.
    pub(crate) fn set_level(&mut self, level: ConditionLevel, value: Option<&Value>, now: Now) {
        let before = self.level.replace(level);
        if before == Some(level) {
            return;
        }
        self.value = value.cloned();
        if let Some(episode) = &mut self.episode {
            let became_active = level.is_active() && !before.is_some_and(ConditionLevel::is_active);
            episode.count(became_active, level, now.moment);
        }
    }

    /// Records a momentary condition, which became active and cleared at the same instant.
    pub(crate) fn record_pulse(&mut self, value: &Value, now: Now) {
        (self.level, self.value) = (Some(ConditionLevel::Clear), Some(value.clone()));
        let peak = ConditionLevel::Active(crate::SEVERITY_INNER);
        if let Some(episode) = &mut self.episode {
            return episode.count(true, peak, now.moment);
        }
        if self.can_queue(2, 1, now.moment) {
            self.push(
                AlarmReport::Active {
                    severity: peak.severity(),
                    value: self.value.clone(),
                },
                now,
            );
            self.push(
                AlarmReport::Clear {
                    value: self.value.clone(),
                },
                now,
            );
            self.reported.level = ConditionLevel::Clear;
        } else {
            self.episode = Some(ChatterEpisode {
                cycles: 1,
                peak,
                edge_at: now.moment,
            });
        }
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
        if let Some(episode) = &mut self.episode {
            episode.edge_at = now.moment;
        }
    }

    /// Returns why the condition cannot be evaluated. Until the first result, the recorded state
    /// applies.
    pub(crate) fn unevaluated_cause(&self) -> Option<&str> {
        match &self.quality {
            Some(quality) => quality.as_ref().err().map(String::as_str),
            None => self.reported.is_bad.then_some("it has no usable input yet"),
        }
    }

    /// Records whether the alarm is suppressed by design.
    pub(crate) const fn set_suppressed(&mut self, is_suppressed: bool) {
        self.is_suppressed = Some(is_suppressed);
    }

    /// Queues the reports that are due, as far as the budget allows.
    pub(crate) fn queue_changes(&mut self, now: Now) {
        if self.episode.is_none() {
            let changes = self.changes();
            if changes.is_empty() {
                return;
            }
            if self.can_queue(changes.len(), 1, now.moment) {
                return self.push_all(changes, now);
            }
            let became_active = changes
                .iter()
                .any(|report| matches!(report, AlarmReport::Active { .. }));
            self.episode = Some(ChatterEpisode {
                cycles: u32::from(became_active),
                peak: self.level.unwrap_or_default(),
                edge_at: now.moment,
            });
        }
        self.summarise(now);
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
        (self.reported.is_bad, self.reported.is_suppressed) =
            (recorded.is_bad, recorded.is_suppressed);
        // During chattering, the report that ends the episode corrects the level.
        if self.episode.is_none() {
            self.reported.level = recorded.level;
        }
    }

    /// Returns the reports that bring the reported state in line with the detected state.
    fn changes(&self) -> Vec<AlarmReport> {
        let mut changes = Vec::new();
        if let Some(is_suppressed) = self
            .is_suppressed
            .filter(|detected| *detected != self.reported.is_suppressed)
        {
            changes.push(AlarmReport::Suppressed(is_suppressed));
        }
        if self.reported.is_bad && self.quality == Some(Ok(())) {
            changes.push(AlarmReport::Good);
        }
        if let Some(level) = self
            .level
            .filter(|detected| *detected != self.reported.level)
        {
            changes.push(self.level_report(level));
        }
        if let Some(Err(cause)) = self.quality.as_ref().filter(|_| !self.reported.is_bad) {
            changes.push(AlarmReport::Bad {
                cause: cause.as_str().into(),
            });
        }
        changes
    }

    fn level_report(&self, level: ConditionLevel) -> AlarmReport {
        let value = self.value.clone();
        match level {
            ConditionLevel::Active(severity) => AlarmReport::Active { severity, value },
            ConditionLevel::Clear => AlarmReport::Clear { value },
        }
    }

    /// Ends the episode if the condition has become stable. Otherwise queues a summary of the
    /// changes since the last report.
    fn summarise(&mut self, now: Now) {
        let level = self.level.unwrap_or(self.reported.level);
        let Some(episode) = self.episode.clone() else {
            return;
        };
        if now.moment.saturating_since(episode.edge_at) >= CALM_AFTER {
            let mut changes = self.changes();
            // Report the level even if it is unchanged. This report signals to the state machine
            // that the chattering has ended.
            if level == self.reported.level {
                changes.push(self.level_report(level));
            }
            if self.can_queue(changes.len(), 1, now.moment) {
                self.episode = None;
                return self.push_all(changes, now);
            }
        }
        // A cleared condition is reported only when it has become stable.
        let has_changes = episode.cycles > 0 || episode.peak > self.reported.level;
        if has_changes && self.can_queue(1, 0, now.moment) {
            let (active, severity) = (episode.peak.is_active(), episode.peak.severity());
            self.push(
                AlarmReport::Chattering {
                    cycles: episode.cycles,
                    active,
                    severity,
                    value: self.value.clone(),
                },
                now,
            );
            self.reported.level = episode.peak;
            self.episode = Some(ChatterEpisode {
                cycles: 0,
                peak: level,
                edge_at: episode.edge_at,
            });
        }
    }

    fn can_queue(&self, reports: usize, reserve: u32, now: Moment) -> bool {
        let count = u32::try_from(reports).unwrap_or(u32::MAX);
        self.queue.len() + reports <= QUEUE_MAX && self.budget.allows(count, reserve, now)
    }

    fn push_all(&mut self, reports: Vec<AlarmReport>, now: Now) {
        for report in reports {
            match &report {
                AlarmReport::Active { severity, .. } => {
                    self.reported.level = ConditionLevel::Active(*severity)
                }
                AlarmReport::Clear { .. } => self.reported.level = ConditionLevel::Clear,
                AlarmReport::Bad { .. } => self.reported.is_bad = true,
                AlarmReport::Good => self.reported.is_bad = false,
                AlarmReport::Suppressed(is_suppressed) => {
                    self.reported.is_suppressed = *is_suppressed
                }
                AlarmReport::Chattering { .. } => {}
            }
            self.push(report, now);
        }
    }

    /// Queues a report with a timestamp that is later than those of all earlier reports.
    fn push(&mut self, report: AlarmReport, now: Now) {
        self.budget.spend(now.moment);
        self.reported.reported_at = now
            .time
            .max(Timestamp(self.reported.reported_at.0.saturating_add(1)));
        self.queue.push_back((self.reported.reported_at, report));
    }
}

impl ChatterEpisode {
    fn count(&mut self, became_active: bool, level: ConditionLevel, now: Moment) {
        self.cycles = self.cycles.saturating_add(u32::from(became_active));
        self.peak = self.peak.max(level);
        self.edge_at = now;
    }
}

#[cfg(test)]
#[path = "report_queue_tests.rs"]
mod tests;
