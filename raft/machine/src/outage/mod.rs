//! Decides whether ramps, preset restores, programs and the timers of actors continue after an
//! outage (ADR 0062). All of this applies from feature level 4 on.
//!
//! ```text
//!             takeover, or           in time, and its setpoints hold
//!   running ─ device fault ─► checking ────────────────────────────► continued
//!                                │ too late, or a setpoint differs       │ a correction of the time shows that it was too late
//!                                ▼                                       │
//!                              paused, with an alarm ◄───────────────────┘
//!                                └─► a user resumes or ends it
//! ```
//!
//! Work that is being checked or is paused is *suspended*: none of its commands is written. Other
//! commands and safe values are not affected. The state machine has no readings, so the leader
//! reads the devices and reports the result.

mod actor;
mod alarm;
mod fault;
mod reassert;
mod resolve;
mod setter;
mod work;

pub use work::{ProgramCommands, Work};

use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::reply::{Effect, Reply};
use crate::runs::{Runs, running_tag};
use crate::text::{MESSAGE_LEN_MAX, duration};
use crate::{CommandKind, FeatureLevel, Machine, RampState, TagCommand};
use labkeeper_alarm::Ack;
use labkeeper_model::{
    AlarmId, CommandState, LogIndex, Message, Name, SystemAlarm, TagPath, Timestamp, msg,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a correction of the time can still pause an actor after a restart. It is four times as
/// long as a node distrusts its clock. Other work needs no such limit, because it ends.
const ACTOR_CORRECTED_WITHIN: Duration = Duration::from_secs(3_600);

/// The outage part of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outages {
    /// At most one record for each ramp, restore and run in progress, and for each actor.
    pub work: BTreeMap<Work, Outage>,
    /// The commands of each running program, by the name of its device.
    pub programs: BTreeMap<Name, ProgramCommands>,
}

/// The latest outage of one ramp, restore or run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The id of the ramp's command, the restore or the run. Later work of the same name does not
    /// inherit the record.
    pub id: String,
    /// When control was lost.
    pub since: Timestamp,
    /// If a program is paused, its waits do not count from this time on. It moves with their
    /// deadlines when the time is corrected.
    pub waits_stopped: Timestamp,
    /// The log entry that requested the check.
    pub index: LogIndex,
    /// Whether an owner was started during an outage of this work. Its clock may not have counted
    /// the time without power.
    pub follows_restart: bool,
    /// Whether a run is paused only because of a forced output. Its cleanup then does not wait.
    pub admits_cleanup: bool,
    /// How long control was lost, if the work is paused because of that length. Otherwise, and below
    /// feature level 5, it is zero.
    pub lasted: Duration,
    pub state: OutageState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutageState {
    Checking,
    /// The work waits for a user, for this reason.
    Paused(Message),
    /// The work has continued after an outage that seemed to have this length.
    Continued(Duration),
}

/// The leader's comparison of suspended work with the devices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutageCheck {
    pub work: Work,
    /// The [`Outage::index`] before the devices were read.
    pub index: LogIndex,
    /// Why the work must pause; empty if its setpoints hold.
    pub problem: String,
}

impl OutageCheck {
    /// The `index` with which an owner asks for a check, because a device has restarted. With a
    /// `problem`, the work is paused at once. No outage has this index.
    pub const REQUEST: LogIndex = 0;
}

impl Outages {
    /// Returns the work that is being checked or is paused.
    pub(crate) fn suspended_work(&self) -> impl Iterator<Item = (&Work, &Outage)> {
        self.work
            .iter()
            .filter(|(_, outage)| !matches!(outage.state, OutageState::Continued(_)))
    }

    /// Returns the outage for which work is suspended.
    pub(crate) fn suspension(&self, work: &Work) -> Option<&Outage> {
        self.work
            .get(work)
            .filter(|outage| !matches!(outage.state, OutageState::Continued(_)))
    }

    /// Returns whether work waits for a user.
    pub(crate) fn is_paused(&self, work: &Work) -> bool {
        self.work
            .get(work)
            .is_some_and(|outage| matches!(outage.state, OutageState::Paused(_)))
    }

    /// Starts the check of work that has this id and start time, as requested by the log entry
    /// `index`. Returns when its outage began.
    fn begin_check(
        &mut self,
        work: &Work,
        (id, started): (String, Timestamp),
        since: Timestamp,
        follows_restart: bool,
        index: LogIndex,
    ) -> Timestamp {
        // An outage lasts until a check has passed, however often the owner changes.
        let since = self
            .suspension(work)
            .map_or(since, |earlier| earlier.since.min(since))
            .max(started);
        let follows_restart = follows_restart
            || self
                .work
                .get(work)
                .is_some_and(|earlier| earlier.follows_restart);
        let waits_stopped = self
            .suspension(work)
            .map_or(since, |earlier| earlier.waits_stopped);

        self.work.insert(
            work.clone(),
            Outage {
                id,
                since,
                waits_stopped,
                index,
                follows_restart,
                admits_cleanup: false,
                lasted: Duration::ZERO,
                state: OutageState::Checking,
            },
        );
        since
    }

    /// Ends the check that the log entry `index` has requested, and returns the length of the
    /// outage. Returns `None` if a newer outage or a user has made the check obsolete.
    fn end_check(&mut self, work: &Work, index: LogIndex, now: Timestamp) -> Option<Duration> {
        let outage = self
            .work
            .get_mut(work)
            .filter(|outage| outage.index == index && outage.state == OutageState::Checking)?;

        let length = now.saturating_since(outage.since);
        outage.state = OutageState::Continued(length);
        Some(length)
    }

    /// Lets work continue because of a user's decision.
    fn release(&mut self, work: &Work) {
        if let Some(outage) = self.work.get_mut(work) {
            // The user has seen the lab, so a later correction of the time changes nothing.
            outage.state = OutageState::Continued(Duration::ZERO);
            outage.follows_restart = false;
        }
    }

    /// Follows a correction of the site time. Returns the work whose outage has turned out to be
    /// longer, with the new length.
    fn correct_times(&mut self, from: Timestamp, to: Timestamp) -> Vec<(Work, Duration)> {
        let mut lengths = Vec::new();
        let shift_ns = to.0.saturating_sub(from.0);
        for (work, outage) in &mut self.work {
            outage.waits_stopped.0 = outage.waits_stopped.0.saturating_add(shift_ns);

            if to < from || !outage.follows_restart {
                // The start moves with the time, so the outage keeps its length.
                outage.since.0 = outage.since.0.saturating_add(shift_ns);
            } else if let OutageState::Continued(length) = &mut outage.state {
                outage.waits_stopped = to;
                *length = length.saturating_add(to.saturating_since(from));
                lengths.push((work.clone(), *length));
            } else if !outage.lasted.is_zero() {
                outage.lasted = outage.lasted.saturating_add(to.saturating_since(from));
            } else {
                lengths.push((work.clone(), to.saturating_since(outage.since)));
            }
        }

        lengths
    }

    /// Forgets the commands of the runs that have ended.
    fn drop_ended_runs(&mut self, runs: &Runs) {
        self.programs.retain(|device, sent| {
            runs.get(device)
                .is_some_and(|run| run.id == sent.run && run.end.is_none())
        });
    }
}

impl Machine {
    /// Returns the work that is being checked or is paused.
    pub fn suspended_work(&self) -> impl Iterator<Item = (&Work, &Outage)> {
        self.outages.suspended_work()
    }

    /// Returns the outage for which work is suspended.
    pub fn suspension(&self, work: &Work) -> Option<&Outage> {
        self.outages.suspension(work)
    }

    /// Returns whether work waits for a user.
    pub fn is_paused_by_outage(&self, work: &Work) -> bool {
        self.outages.is_paused(work)
    }

    /// Returns whether a command must not be written now. A stop, an action that has started, and a
    /// ramp that a user has paused or stopped follow their own rules. A safe value without a ramp
    /// never waits. From feature level 5 on, neither does its ramp or a safe action.
    pub fn is_suspended(&self, record: &TagCommand) -> bool {
        if self.is_safe_move(record) {
            return false;
        }
        if self.is_suspended_message(record) {
            return true;
        }

        let is_ramp_suspended = !self.outages.work.is_empty()
            && self.suspension(&Work::Ramp(record.tag.clone())).is_some();
        let must_wait = is_ramp_suspended || self.is_sender_waiting(record);
        if !must_wait || self.is_delayed_cleanup(record) {
            return false;
        }

        if record.kind == CommandKind::Action {
            return record.state() == CommandState::Committed && !self.is_stop(record);
        }

        let is_safe = self.site.tag(&record.tag).is_some_and(|(_, spec)| {
            record.accepted.as_ref().is_some_and(|value| {
                spec.is_safe(value) && spec.ramp_rate(value, record.ramp_per_s).is_none()
            })
        });
        !is_safe
            && self
                .ramp_of(record)
                .is_none_or(|ramp| ramp.state == RampState::Ramping)
    }

    /// Returns whether a command's work must wait. The owner also checks this when it retries an
    /// action that it has not sent yet.
    pub fn is_sender_waiting(&self, record: &TagCommand) -> bool {
        let must_wait = self
            .outages
            .suspended_sender(&self.restores, record)
            .is_some()
            || self.awaits_end_of_fault(record);

        must_wait
            && !self.is_delayed_cleanup(record)
            && !self.is_admitted_cleanup(record)
            && !self.is_safe_move(record)
    }

    /// Suspends the work that uses the segment of the newest takeover.
    pub(crate) fn suspend_for_takeover(&mut self, effects: &mut Vec<Effect>) {
        let Some(takeover) = self
            .takeovers
            .newest()
            .filter(|takeover| takeover.from.is_some())
            .cloned()
        else {
            return;
        };

        let since = takeover.last_controlled();
        let follows_restart = self
            .sessions
            .get(takeover.to)
            .is_some_and(|session| session.opened >= takeover.began());

        for work in self.work_using(|tag| tag.segment() == takeover.segment) {
            self.suspend(work, since, follows_restart, effects);
        }
    }

    /// Suspends a new run if its start was accepted before the latest takeover. The run then counts
    /// from that request.
    pub(crate) fn suspend_late_start(&mut self, device: &Name, effects: &mut Vec<Effect>) {
        let Some(tag) = running_tag(&self.site, device) else {
            return;
        };
        let Some(requested) = self.setpoints.get(&tag).and_then(|setpoint| setpoint.time) else {
            return;
        };
        let Some(takeover) = self
            .takeovers
            .of_segment(tag.segment())
            .next()
            .filter(|takeover| takeover.assigned >= requested)
        else {
            return;
        };

        let follows_restart = self
            .sessions
            .get(takeover.to)
            .is_some_and(|session| session.opened >= requested);

        let work = Work::Program(device.clone());
        if self.work_using(|used| *used == tag).contains(&work)
            && let Some(run) = self.runs.get_mut(device)
        {
            run.started = requested;
            self.suspend(work, requested, follows_restart, effects);
        }
    }

    /// Handles the start or the end of a device's communication fault. Ramps and restores are
    /// suspended at both. A program is suspended only at the end, so that it can still clean up.
    /// Until then, `fault` decides which of its commands wait.
    pub(crate) fn suspend_for_fault(
        &mut self,
        alarm: &AlarmId,
        is_active: bool,
        since: Timestamp,
        effects: &mut Vec<Effect>,
    ) {
        let Some((segment, device)) = alarm
            .as_str()
            .strip_suffix("/comm-fault")
            .and_then(|path| path.split_once('/'))
        else {
            return;
        };

        for work in self.work_using(|tag| tag.segment() == segment && tag.device() == device) {
            let is_affected = match work {
                Work::Ramp(_) => true,
                Work::Program(_) => !is_active,
                Work::Actor(_) => false,
                // An earlier row may have switched on the device of a later one.
                Work::Restore(_) => self
                    .tags_to_check(&work)
                    .iter()
                    .any(|tag| tag.device() == device),
            };
            if is_affected {
                self.suspend(work, since, false, effects);
            }
        }
    }

    /// Returns the work that an outage of these tags would suspend.
    pub fn work_using(&self, is_affected: impl Fn(&TagPath) -> bool) -> Vec<Work> {
        if self.feature_level < FeatureLevel::Four || self.site.resume_unattended {
            return Vec::new();
        }

        self.work_in_progress()
            .into_iter()
            .filter(|work| self.tags_used_by(work).iter().any(&is_affected))
            .collect()
    }

    pub(crate) fn suspend(
        &mut self,
        work: Work,
        since: Timestamp,
        follows_restart: bool,
        effects: &mut Vec<Effect>,
    ) {
        let Some(identity) = self.identify_work(&work) else {
            return;
        };
        if self.is_paused_by_outage(&work) {
            return;
        }

        let since = self
            .outages
            .begin_check(&work, identity, since, follows_restart, self.applied);
        self.pause_if_too_long(&work, self.time.saturating_since(since), effects);
    }

    /// Returns the work that an owner pauses when a reading contradicts a command's ramp; `None` if
    /// the ramp cannot be paused.
    pub fn work_to_pause(&self, record: &TagCommand) -> Option<Work> {
        let ramp = Work::Ramp(record.tag.clone());
        let is_current = self.outstanding_setpoint_command(&record.tag) == Some(record.id);
        if !is_current || !self.may_owner_pause(&ramp) {
            return None;
        }

        Some(self.dependent_sender(record).unwrap_or(ramp))
    }

    /// From feature level 5 on, a contradicted ramp pauses even with `resume_unattended`.
    fn may_owner_pause(&self, work: &Work) -> bool {
        if self.feature_level >= FeatureLevel::Five {
            return self.identify_work(work).is_some();
        }
        self.work_using(|_| true).contains(work)
    }

    /// Applies the result of a check, unless a newer outage or a user has made it obsolete.
    pub(crate) fn report_outage_check(
        &mut self,
        check: OutageCheck,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let OutageCheck {
            work,
            index,
            problem,
        } = check;
        if index == OutageCheck::REQUEST {
            let is_accepted = if problem.is_empty() {
                self.work_using(|_| true).contains(&work)
            } else {
                self.may_owner_pause(&work)
            };
            if is_accepted {
                self.suspend(work.clone(), self.time, false, effects);
                if !problem.is_empty() {
                    self.pause_work(&work, problem.into(), effects);
                }
            }
            return Reply::Done;
        }

        let Some(length) = self.outages.end_check(&work, index, self.time) else {
            return Reply::Done;
        };

        if problem.is_empty() {
            self.pause_if_too_long(&work, length, effects);
        } else {
            self.pause_work(&work, problem.into(), effects);
        }

        self.advance_restores(effects);
        Reply::Done
    }

    /// Handles a correction of the site time. After a restart, the time that a forward correction
    /// skips was spent without power.
    pub(crate) fn correct_outages(
        &mut self,
        from: Timestamp,
        to: Timestamp,
        effects: &mut Vec<Effect>,
    ) {
        if to > from {
            // The correction moves the last renewals, which would hide the skipped time from a
            // takeover that is still to come.
            for work in self.work_using(|tag| !self.has_lease_at(tag.segment(), from)) {
                self.suspend(work, from, true, effects);
            }
        }

        for (work, length) in self.outages.correct_times(from, to) {
            self.pause_if_too_long(&work, length, effects);
        }
    }

    fn has_lease_at(&self, segment: &str, time: Timestamp) -> bool {
        let session = self
            .ownerships
            .stored(segment)
            .owner
            .and_then(|owner| self.sessions.get(owner));
        session.is_some_and(|session| time <= session.renewed.saturating_add(session.terms.lease))
    }

    fn pause_if_too_long(&mut self, work: &Work, length: Duration, effects: &mut Vec<Effect>) {
        if length <= self.site.resume_within || self.site.resume_unattended {
            return;
        }

        if self.feature_level >= FeatureLevel::Five
            && !self.is_paused_by_outage(work)
            && let Some(outage) = self.outages.work.get_mut(work)
        {
            outage.lasted = length;
        }

        let cause = msg!(outage_too_long, duration(self.site.resume_within));
        self.pause_work(work, cause, effects);
    }

    /// Pauses work. Its ramps get their own records, so that they stay paused if the restore fails
    /// or the run ends.
    pub(crate) fn pause_work(&mut self, work: &Work, cause: Message, effects: &mut Vec<Effect>) {
        let cause = self.stored(cause, MESSAGE_LEN_MAX);
        let Some(outage) = self.outages.work.get(work) else {
            return;
        };
        if self.is_paused_by_outage(work) {
            return;
        }

        let paused = Outage {
            state: OutageState::Paused(cause.clone()),
            ..outage.clone()
        };

        for record in self.unwritten_commands_of(work) {
            let ramp = Work::Ramp(record.tag.clone());
            if let Some((id, _)) = self.identify_work(&ramp)
                && !self.is_admitted_cleanup(&record)
            {
                self.outages.work.insert(
                    ramp,
                    Outage {
                        id,
                        ..paused.clone()
                    },
                );
                effects.push(Effect::TagChanged {
                    tag: record.tag.clone(),
                });
            }
        }

        self.outages.work.insert(work.clone(), paused);
        let detail = msg!(paused_because, cause);
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "outage",
            target: &work.audit_target(),
            detail,
            reason: "",
        });

        // An earlier acknowledgement does not cover this work. Below feature level 5, an alarm has
        // no causes, so it is cleared here and raised again at the end of the entry.
        let id = SystemAlarm::Outage.site_id();
        let alarm = self.alarms.records().get(&id);
        let is_acknowledged = alarm.is_some_and(|alarm| matches!(alarm.ack, Ack::Acked { .. }));
        if is_acknowledged && self.feature_level < FeatureLevel::Five {
            self.set_internal_alarm(&id, false, SystemAlarm::Outage.priority(), "", effects);
        }
    }

    /// Drops the records of work that has ended, and updates the alarm. It runs after every
    /// command.
    pub(crate) fn update_outages(&mut self, effects: &mut Vec<Effect>) {
        self.update_outage_hold_alarm(effects);

        self.outages.drop_ended_runs(&self.runs);

        if self.outages.work.is_empty() {
            return;
        }

        let obsolete: Vec<Work> = self
            .outages
            .work
            .iter()
            .filter(|(work, outage)| self.is_obsolete(work, outage))
            .map(|(work, _)| work.clone())
            .collect();
        for work in obsolete {
            if self.suspension(&work).is_some() && matches!(work, Work::Program(_)) {
                self.cancel_single_writes(&work, SYSTEM_ACTOR, effects);
            }
            self.outages.work.remove(&work);
        }

        self.update_paused_work_alarm(effects);
    }

    fn is_obsolete(&self, work: &Work, outage: &Outage) -> bool {
        let is_settled = match outage.state {
            OutageState::Continued(length) if outage.follows_restart => {
                let continued_at = outage.since.saturating_add(length);
                let running_for = self.time.saturating_since(continued_at);
                matches!(work, Work::Actor(_)) && running_for > ACTOR_CORRECTED_WITHIN
            }
            OutageState::Continued(_) => true,
            OutageState::Checking | OutageState::Paused(_) => false,
        };

        is_settled
            || self
                .identify_work(work)
                .is_none_or(|(id, _)| id != outage.id)
            || self.has_received_stop(work, outage.index)
    }
}
