//! The timers of an alarm. Each deadline is derived from the alarm's stored fields.

use super::{Step, automatic};
use crate::{Ack, Alarm, Attribution, Condition, Quality, Rules, Transition};
use labkeeper_model::{Timestamp, msg};

/// The kinds of timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    Takeover,
    OnDelay,
    OffDelay,
    ShelfEnds,
    ReAlarm,
    ChatterRow,
    ChatterEnds,
}

impl Alarm {
    /// Returns the running timers with their deadlines.
    pub(crate) fn timers(&self, rules: &Rules) -> impl Iterator<Item = (Timestamp, Timer)> {
        let has_good_quality = self.quality == Quality::Good;
        let shown_active =
            matches!(self.condition, Condition::Active { .. }) && !self.overrides.any();

        let delay = match self.condition {
            Condition::OnDelay { since, .. }
                if has_good_quality && self.overrides.takeover_until.is_none() =>
            {
                Some((since.saturating_add(rules.on_delay), Timer::OnDelay))
            }
            Condition::OffDelay { since, .. } if has_good_quality => {
                Some((since.saturating_add(rules.off_delay), Timer::OffDelay))
            }
            _ => None,
        };

        let re_alarm = match (&self.ack, rules.re_alarm) {
            (Ack::Acked { at, by }, Some(after)) if shown_active && !by.is_empty() => {
                Some((at.saturating_add(after), Timer::ReAlarm))
            }
            _ => None,
        };

        let episode = self.chatter.episode;
        [
            self.overrides
                .takeover_until
                .map(|until| (until, Timer::Takeover)),
            delay,
            self.overrides
                .shelf
                .as_ref()
                .map(|shelf| (shelf.until, Timer::ShelfEnds)),
            re_alarm,
            episode
                .and_then(|episode| episode.row_due())
                .map(|at| (at, Timer::ChatterRow)),
            episode.map(|episode| (episode.ends_at(), Timer::ChatterEnds)),
        ]
        .into_iter()
        .flatten()
    }
}

impl Step<'_> {
    /// Fires the timers that are due by `time`, earliest first. Each kind normally fires at most
    /// once, because its next deadline is in the future. With delays of zero a timer may fire a
    /// second time immediately, so twice the number of kinds is a safe upper bound.
    pub(super) fn fire_due_timers(&mut self, time: Timestamp) {
        for _ in 0..14 {
            let due = self
                .alarm
                .timers(self.rules)
                .filter(|(at, _)| *at <= time)
                .min();
            match due {
                Some((_, timer)) => self.fire(timer),
                None => return,
            }
        }
    }

    /// Ends the running delay, which began at the owner before its report was committed.
    pub(super) fn complete_delay(&mut self) {
        let delay = self
            .alarm
            .timers(self.rules)
            .find(|(_, timer)| matches!(timer, Timer::OnDelay | Timer::OffDelay));

        if let Some((_, timer)) = delay {
            self.fire(timer);
        }
    }

    /// Moves the start of a running on-delay back to when it began at the owner.
    pub(super) fn backdate_on_delay(&mut self, elapsed_ms: u64) {
        let elapsed_ns = elapsed_ms.saturating_mul(1_000_000);
        let began = Timestamp(self.now.0.saturating_sub_unsigned(elapsed_ns));

        if let Condition::OnDelay { since, .. } = &mut self.alarm.condition {
            *since = began.min(*since);
        }
    }

    fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::Takeover => self.end_takeover(),
            Timer::OnDelay => {
                if let Condition::OnDelay { severity, .. } = self.alarm.condition {
                    self.raise(severity);
                }
            }
            Timer::OffDelay => self.clear(),
            Timer::ShelfEnds => self.unshelve_automatically(),
            Timer::ReAlarm => {
                self.alarm.ack = Ack::Unacked;
                self.announce(Transition::ReAlarm, Attribution::default());
            }
            Timer::ChatterRow => self.write_chatter_row(),
            Timer::ChatterEnds => self.end_chatter_episode(),
        }
    }

    pub(super) fn write_chatter_row(&mut self) {
        let Some(episode) = self.alarm.chatter.episode.as_mut() else {
            return;
        };

        let cycles = std::mem::take(&mut episode.cycles);
        episode.rows = episode.rows.saturating_add(1);
        self.write(Transition::Chattering, automatic(msg!(chattered, cycles)));
    }

    /// Ends the episode, and sets the condition to the state that the owner last reported.
    pub(super) fn end_chatter_episode(&mut self) {
        let Some(episode) = self.alarm.chatter.episode.take() else {
            return;
        };

        if episode.cycles > 0 {
            self.write(
                Transition::Chattering,
                automatic(msg!(chattered_then_stable, episode.cycles)),
            );
        }

        if !episode.active {
            self.return_to_normal();
        } else if !self.merges_all_cycles() {
            self.alarm.condition = Condition::Active {
                since: self.alarm.raised,
                severity: episode.severity,
            };
        }
    }
}
