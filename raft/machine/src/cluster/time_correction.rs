//! Corrects the site time. This is the only way in which the site time can go back.
//!
//! | stored time | set forward | set back |
//! |---|---|---|
//! | a deadline, or the start of a timer | moves by the size of the correction | moves by the size of the correction |
//! | the date of an event | is unchanged | is not later than the new time |
//! | a token made before the new time | is unchanged | is unchanged, so it is valid again if only the wrong time had expired it |
//! | a token or login made after the new time | | moves by the size of the correction |
//! | the audit, the alarm journal, the list of takeovers | are unchanged | are unchanged |
//!
//! Below feature level 4, a forward correction moves no timer, and a backward one treats the start
//! of a timer as a date.
//!
//! When the time goes back, every owned segment gets a new epoch with the same owner. Its readings,
//! alarm reports and history stream then start at the new time, because each of these requires
//! increasing times within an epoch.

use crate::alarms::Alarms;
use crate::audit::AuditEvent;
use crate::commands::lifecycle::command_phase;
use crate::commands::{CommandPhase, CommandTable};
use crate::ownership::OwnerExit;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{
    CommandKind, FeatureLevel, Machine, RequestOrigin, TagCommand, TakeoverCause, TakeoverRecord,
};
use labkeeper_alarm::{Ack, Alarm, Condition, Quality};
use labkeeper_model::{CommandState, Epoch, ErrorCode, TagPath, Timestamp, msg};
use std::sync::Arc;

/// A correction of the site time from `from` to `to`.
#[derive(Clone, Copy)]
pub(crate) struct TimeStep {
    pub(crate) from: Timestamp,
    pub(crate) to: Timestamp,
    level: FeatureLevel,
}

impl TimeStep {
    /// Moves a time by the size of the step.
    pub(crate) fn shift(self, time: &mut Timestamp) {
        time.0 = time.0.saturating_sub(self.from.0.saturating_sub(self.to.0));
    }

    /// Adjusts a deadline or the start of a timer, so that the same time is left.
    pub(crate) fn adjust_timer(self, time: &mut Timestamp) {
        if self.level >= FeatureLevel::Four {
            self.shift(time);
        } else {
            self.adjust_date(time);
        }
    }

    /// Keeps a past date in the past, and a future date at its distance. The order of two dates is
    /// preserved.
    pub(crate) fn adjust_date(self, time: &mut Timestamp) {
        if *time > self.from {
            self.shift(time);
        } else {
            *time = self.to.min(*time);
        }
    }

    pub(crate) fn adjust_timers<'a>(self, times: impl IntoIterator<Item = &'a mut Timestamp>) {
        for time in times {
            self.adjust_timer(time);
        }
    }

    pub(crate) fn adjust_dates<'a>(self, times: impl IntoIterator<Item = &'a mut Timestamp>) {
        for time in times {
            self.adjust_date(time);
        }
    }

    fn adjust_alarm(self, alarm: &mut Alarm, has_re_alarm: bool) {
        self.adjust_dates([&mut alarm.raised, &mut alarm.since]);
        // The next owner's reports must be accepted, even if the previous owner's clock was far
        // ahead.
        alarm.last_report_at = alarm.last_report_at.min(self.to);

        match &mut alarm.condition {
            Condition::OnDelay { since, .. } | Condition::OffDelay { since, .. } => {
                self.adjust_timer(since)
            }
            Condition::Active { since, .. } => self.adjust_date(since),
            Condition::Normal => {}
        }
        match &mut alarm.ack {
            Ack::Acked { at, .. } if has_re_alarm => self.adjust_timer(at),
            Ack::Acked { at, .. } => self.adjust_date(at),
            Ack::Unacked => {}
        }
        if let Quality::Bad { since, .. } = &mut alarm.quality {
            self.adjust_date(since);
        }

        let overrides = &mut alarm.overrides;
        self.adjust_timers(
            overrides
                .takeover_until
                .iter_mut()
                .chain(overrides.shelf.iter_mut().map(|shelf| &mut shelf.until)),
        );
        self.adjust_dates(
            overrides
                .out_of_service
                .iter_mut()
                .map(|record| &mut record.since),
        );
        self.adjust_timers(
            overrides
                .out_of_service_request
                .iter_mut()
                .map(|record| &mut record.since),
        );

        self.adjust_timers(&mut alarm.chatter.recent);
        self.adjust_timers(alarm.causes.ended.values_mut());
        self.adjust_timers(
            alarm
                .chatter
                .episode
                .iter_mut()
                .flat_map(|episode| [&mut episode.began, &mut episode.last]),
        );
    }
}

fn keeps_owner(takeover: &TakeoverRecord) -> bool {
    takeover.cause == TakeoverCause::Released
        && takeover.from == Some(takeover.to)
        && takeover.ended == Some(takeover.assigned)
}

impl CommandTable {
    /// Moves the steps of a command with its deadline, because its settling time and its retention
    /// count from them. A command that ended before `started` keeps its dates.
    fn correct_times(
        &mut self,
        step: TimeStep,
        started: Timestamp,
        phase_of: impl Fn(&TagCommand) -> CommandPhase,
    ) {
        let mut records: Vec<_> = self.stored().cloned().collect();
        for stored in &mut records {
            let Some(mut record) = stored.load() else {
                continue;
            };

            let is_current = phase_of(&record) != CommandPhase::Ended
                || record.steps.iter().any(|(_, time)| *time >= started);
            if is_current && step.level >= FeatureLevel::Four {
                let record = Arc::make_mut(&mut record);
                step.adjust_timers(
                    record
                        .steps
                        .iter_mut()
                        .map(|(_, time)| time)
                        .chain([&mut record.deadline]),
                );
            } else if record.deadline > step.to
                || record.steps.iter().any(|(_, time)| *time > step.to)
            {
                let record = Arc::make_mut(&mut record);
                step.adjust_date(&mut record.deadline);
                for (_, time) in record.steps.iter_mut() {
                    *time = step.to.min(*time);
                }
            } else {
                continue;
            }
            // Later entries pack it again. Doing that here would delay lease renewals.
            *stored = record.into();
        }

        *self = Self::from_records(records, phase_of);
    }
}

impl Machine {
    /// Returns how often the site time has been corrected. A timestamp that a leader took before
    /// the latest correction is ignored.
    pub const fn time_corrections(&self) -> u64 {
        self.time_corrections
    }

    /// Returns whether a segment's owner got its epoch directly from itself, as it does when the
    /// time is set back.
    pub fn has_kept_owner(&self, segment: &str) -> bool {
        self.takeovers
            .of_segment(segment)
            .next()
            .is_some_and(keeps_owner)
    }

    /// Returns the epoch of a segment's last recorded takeover. An epoch that the owner got
    /// directly from itself does not count.
    pub fn takeover_epoch(&self, segment: &str) -> Option<Epoch> {
        self.takeovers
            .of_segment(segment)
            .find(|takeover| !keeps_owner(takeover))
            .map(|takeover| takeover.epoch)
    }

    /// Returns a running action that setting the time to `to` would interrupt with a new epoch.
    /// Such a correction must wait.
    pub fn action_delaying_correction(&self, to: Timestamp) -> Option<&TagPath> {
        if to >= self.time || self.feature_level < FeatureLevel::Four {
            return None;
        }

        let running = self.commands.all_outstanding().find(|record| {
            let ownership = self.ownerships.stored(record.tag.segment());
            let is_owned =
                ownership.owner.is_some() && record.dispatched_epoch == Some(ownership.epoch);
            record.kind == CommandKind::Action
                && record.state() == CommandState::Dispatched
                && is_owned
        });

        running.map(|record| &record.tag)
    }

    /// Sets the time. A request that has not seen the latest correction is a retry or a duplicate,
    /// and changes nothing.
    pub(crate) fn correct_time(
        &mut self,
        to: Timestamp,
        corrections: u64,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let RequestOrigin { actor, reason, .. } = origin;
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        if self.feature_level < FeatureLevel::Three {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(time_correction_needs_level_3),
            ));
        }
        if corrections != self.time_corrections {
            return Ok(Reply::Done);
        }
        if let Some(tag) = self.action_delaying_correction(to) {
            let message = msg!(action_delays_correction, tag);
            return Err(Rejection::new(ErrorCode::BadRequest, message));
        }

        self.time_corrections = corrections.saturating_add(1);
        let from = std::mem::replace(&mut self.time, to);
        let detail = if to < from {
            msg!(time_set_back, from.saturating_since(to).as_secs())
        } else {
            msg!(time_set_forward, to.saturating_since(from).as_secs())
        };
        self.write_audit(AuditEvent {
            actor,
            action: "time",
            target: "site",
            detail,
            reason,
        });

        self.correct_outages(from, to, effects);
        let step = TimeStep {
            from,
            to,
            level: self.feature_level,
        };
        if to < from {
            self.adjust_times(step, effects);
            self.access
                .set_time_back(&self.context(), step, actor, &mut self.audit);
            self.update_token_alarms(effects);
            effects.push(Effect::AccessChanged);
            self.restart_epochs(step, effects);
        } else if self.feature_level >= FeatureLevel::Four {
            self.adjust_times(step, effects);
        } else {
            // Mark the sessions as renewed, so that the skipped time does not look like a loss of
            // quorum.
            self.sessions.mark_renewed(to);
        }

        Ok(Reply::Done)
    }

    fn adjust_times(&mut self, step: TimeStep, effects: &mut Vec<Effect>) {
        // The commands come first, because their times are compared with those of the sessions.
        self.adjust_commands(step);
        self.adjust_ownership(step);
        self.control_locks.correct_times(step);
        self.interlocks.correct_times(step);
        self.operate.correct_times(step);
        self.adjust_alarms(step, effects);

        for restore in self.restores.iter_mut() {
            Arc::make_mut(restore).correct_times(step);
        }
        self.notifications.correct_times(step);
        for run in self.runs.values_mut() {
            run.correct_times(step);
        }
        self.run_records.correct_times(step);

        if step.level >= FeatureLevel::Four {
            // An outage counts only from the start of a run, and a reading only from the date of a
            // setpoint.
            step.adjust_dates(self.runs.values_mut().map(|run| &mut run.started));
            let later = self
                .setpoints
                .values_mut()
                .filter(|setpoint| setpoint.time > Some(step.to));
            step.adjust_dates(later.filter_map(|setpoint| Arc::make_mut(setpoint).time.as_mut()));
            self.adjust_actor_timers(step, effects);
        }

        step.adjust_timers(
            self.keys
                .invites
                .iter_mut()
                .map(|invite| &mut invite.expires),
        );
        step.adjust_timers(self.uploads.values_mut().map(|upload| &mut upload.updated));
        step.adjust_dates([
            &mut self.access.unauthenticated_refusals.since,
            &mut self.access.authenticated_refusals.since,
        ]);
    }

    fn restart_epochs(&mut self, step: TimeStep, effects: &mut Vec<Effect>) {
        for segment in self.site.segments.keys().cloned().collect::<Vec<_>>() {
            if let Some(owner) = self.ownerships.stored(segment.as_str()).owner {
                self.grant(
                    segment.as_str(),
                    Some(owner),
                    Some(OwnerExit {
                        cause: TakeoverCause::Released,
                        last_renewal: step.to,
                    }),
                    effects,
                );
            }
        }

        self.review_placement(effects);
    }

    fn adjust_ownership(&mut self, step: TimeStep) {
        self.sessions.correct_times(step);
        self.ownerships.correct_times(step);
        self.reach.correct_times(step);
        self.holds.correct_times(step);
        self.drifts.correct_times(step);
        self.quarantines.correct_times(step);
    }

    /// A command that ended before the running nodes started keeps its dates.
    fn adjust_commands(&mut self, step: TimeStep) {
        let started = self
            .sessions
            .alive()
            .map(|(_, session)| session.opened)
            .min()
            .unwrap_or(step.from);

        self.commands.correct_times(step, started, |record| {
            command_phase(&self.site, &self.setpoints, record)
        });
    }

    fn adjust_alarms(&mut self, step: TimeStep, effects: &mut Vec<Effect>) {
        let mut records = self.alarms.records().clone();
        for (id, alarm) in &mut records {
            let alarm = Arc::make_mut(alarm);
            let rules = self.alarm_rules(id);
            step.adjust_alarm(
                alarm,
                rules.as_ref().is_some_and(|rules| rules.re_alarm.is_some()),
            );
            if let Some(rules) = rules {
                alarm.apply_rules(&rules);
            }
            effects.push(Effect::AlarmChanged { alarm: id.clone() });
        }

        let mut floods = self.alarms.floods().clone();
        for area in floods.areas.values_mut() {
            step.adjust_timers(area.recent.iter_mut().map(|(time, _)| time));
            step.adjust_dates(area.flood.iter_mut().map(|flood| &mut flood.began));
        }

        self.alarms = Alarms::restore(
            records,
            self.alarms.journal().cloned().collect(),
            self.alarms.journal_next(),
            floods,
        );
    }
}
