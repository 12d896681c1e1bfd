//! Corrects the site time. This is the only way in which the site time can go back.
//!
//! Setting the time back changes the times in the state as follows:
//!
//! | stored time | after the correction |
//! |---|---|
//! | a deadline that has not passed | has the same time left |
//! | an event or a passed deadline after the new time | is at the new time |
//! | a token made before the new time | is unchanged, so it is valid again if only the wrong time had expired it |
//! | a token or login made after the new time | moves back by the size of the correction |
//! | the audit, the alarm journal, the list of takeovers | are unchanged: they are records |
//!
//! Every owned segment gets a new epoch with the same owner. Its readings, alarm reports and history stream then start at the new time,
//! because each of these requires increasing times within an epoch.

use crate::alarms::Alarms;
use crate::audit::AuditEvent;
use crate::commands::CommandTable;
use crate::ownership::OwnerExit;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine, RequestOrigin, TakeoverCause};
use labkeeper_alarm::{Ack, Alarm, Condition, Quality};
use labkeeper_model::{ErrorCode, Timestamp};
use std::sync::Arc;

/// A correction that sets the site time back from `from` to `to`.
#[derive(Clone, Copy)]
pub(crate) struct StepBack {
    from: Timestamp,
    to: Timestamp,
}

impl StepBack {
    /// Moves a time back by the size of the step.
    fn shift(self, time: &mut Timestamp) {
        time.0 = time.0.saturating_sub(self.from.0.saturating_sub(self.to.0));
    }

    /// Keeps the time that is left until a future time, and keeps a past time in the past. The order of two times is preserved.
    pub(crate) fn adjust(self, time: &mut Timestamp) {
        if *time > self.from {
            self.shift(time);
        } else {
            *time = self.to.min(*time);
        }
    }

    fn adjust_all<'a>(self, times: impl IntoIterator<Item = &'a mut Timestamp>) {
        times.into_iter().for_each(|time| self.adjust(time));
    }

    fn adjust_alarm(self, alarm: &mut Alarm) {
        self.adjust_all([&mut alarm.raised, &mut alarm.since]);
        // The next owner's reports must be accepted, even if the previous owner's clock was far ahead.
        alarm.last_report_at = alarm.last_report_at.min(self.to);
        if let Condition::OnDelay { since, .. } | Condition::Active { since, .. } | Condition::OffDelay { since, .. } = &mut alarm.condition
        {
            self.adjust(since);
        }
        if let Ack::Acked { at, .. } = &mut alarm.ack {
            self.adjust(at);
        }
        if let Quality::Bad { since, .. } = &mut alarm.quality {
            self.adjust(since);
        }
        let overrides = &mut alarm.overrides;
        self.adjust_all(overrides.takeover_until.iter_mut().chain(overrides.shelf.iter_mut().map(|shelf| &mut shelf.until)));
        self.adjust_all(overrides.out_of_service.iter_mut().chain(&mut overrides.out_of_service_request).map(|record| &mut record.since));
        self.adjust_all(&mut alarm.chatter.recent);
        self.adjust_all(alarm.chatter.episode.iter_mut().flat_map(|episode| [&mut episode.began, &mut episode.last]));
    }
}

impl Machine {
    /// Returns how often the site time has been corrected. A timestamp that a leader took before the latest correction is ignored.
    #[must_use]
    pub const fn time_corrections(&self) -> u64 {
        self.time_corrections
    }

    /// Sets the time. A request that has not seen the latest correction is a retry or a duplicate, and changes nothing.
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
            return Err(Rejection::new(ErrorCode::LevelNeeded, "correcting the site's time needs feature level 3"));
        }
        if corrections != self.time_corrections {
            return Ok(Reply::Done);
        }
        self.time_corrections = corrections.saturating_add(1);
        let from = std::mem::replace(&mut self.time, to);
        let detail = if to < from {
            format!("set back by {} s", from.saturating_since(to).as_secs())
        } else {
            format!("set forward by {} s", to.saturating_since(from).as_secs())
        };
        self.write_audit(AuditEvent { actor, action: "time", target: "site", detail, reason });
        if to < from {
            self.step_back(StepBack { from, to }, actor, effects);
        } else {
            // Mark the sessions as renewed, so that the skipped time does not look like a loss of quorum.
            self.sessions.values_mut().filter(|session| session.alive).for_each(|session| session.renewed = to);
        }
        Ok(Reply::Done)
    }

    fn step_back(&mut self, step: StepBack, actor: &str, effects: &mut Vec<Effect>) {
        self.adjust_ownership(step);
        self.adjust_operations(step);
        self.adjust_alarms(step, effects);
        self.restores.iter_mut().for_each(|restore| Arc::make_mut(restore).step_back(step));
        self.notifications.step_back(step);
        self.runs.values_mut().for_each(|run| run.step_back(step));
        self.adjust_access(step, actor, effects);
        for segment in self.site.segments.keys().cloned().collect::<Vec<_>>() {
            if let Some(owner) = self.stored_ownership(segment.as_str()).owner {
                self.grant(
                    segment.as_str(),
                    Some(owner),
                    Some(OwnerExit { cause: TakeoverCause::Released, last_renewal: step.to }),
                    effects,
                );
            }
        }
        self.review_placement(effects);
    }

    fn adjust_ownership(&mut self, step: StepBack) {
        for session in self.sessions.values_mut() {
            step.adjust_all([&mut session.opened, &mut session.renewed].into_iter().chain(&mut session.ended));
        }
        for ownership in self.ownerships.values_mut() {
            step.adjust(&mut ownership.since);
            step.adjust_all(ownership.vacancy.iter_mut().flat_map(|vacancy| [&mut vacancy.last_renewal, &mut vacancy.since]));
        }
        step.adjust_all(
            self.reach_reports.values_mut().flat_map(|reports| reports.values_mut()).flat_map(|report| [&mut report.at, &mut report.since]),
        );
        step.adjust_all(self.cooldowns.values_mut().map(|cooldown| &mut cooldown.moved));
        step.adjust_all(self.holds.values_mut().map(|hold| &mut hold.since));
        step.adjust_all(self.drifts.values_mut().map(|drift| &mut drift.since));
        step.adjust_all(self.quarantined.values_mut().map(|quarantine| &mut quarantine.since));
    }

    fn adjust_operations(&mut self, step: StepBack) {
        let mut records: Vec<_> = self.commands.iter().cloned().collect();
        for record in &mut records {
            if record.deadline > step.to || record.steps.iter().any(|(_, time)| *time > step.to) {
                let record = Arc::make_mut(record);
                step.adjust(&mut record.deadline);
                record.steps.iter_mut().for_each(|(_, time)| *time = step.to.min(*time));
            }
        }
        self.commands = CommandTable::from_records(records, |record| self.command_phase(record));
        for lock in self.control_locks.held.values_mut() {
            step.adjust_all(
                [&mut lock.since, &mut lock.until].into_iter().chain(lock.handover_request.iter_mut().map(|request| &mut request.at)),
            );
        }
        step.adjust_all(self.control_locks.lost.values_mut().map(|loss| &mut loss.at));
        for state in self.interlocks.states.values_mut() {
            step.adjust(&mut state.since);
            step.adjust_all(state.defeat.iter_mut().flat_map(|defeat| [&mut defeat.since, &mut defeat.until]));
        }
        for ramp in self.operate.ramps.values_mut() {
            step.adjust_all(ramp.start.iter_mut().map(|(_, time)| time).chain([&mut ramp.since]));
        }
        step.adjust_all(self.operate.selections.values_mut().map(|selection| &mut selection.until));
    }

    fn adjust_alarms(&mut self, step: StepBack, effects: &mut Vec<Effect>) {
        let mut records = self.alarms.records().clone();
        for (id, alarm) in &mut records {
            let alarm = Arc::make_mut(alarm);
            step.adjust_alarm(alarm);
            if let Some(rules) = self.alarm_rules(id) {
                alarm.apply_rules(&rules);
            }
            effects.push(Effect::AlarmChanged { alarm: id.clone() });
        }
        let mut floods = self.alarms.floods().clone();
        for area in floods.areas.values_mut() {
            step.adjust_all(area.recent.iter_mut().map(|(time, _)| time).chain(area.flood.iter_mut().map(|flood| &mut flood.began)));
        }
        self.alarms = Alarms::restore(records, self.alarms.journal().cloned().collect(), self.alarms.journal_next(), floods);
    }

    fn adjust_access(&mut self, step: StepBack, actor: &str, effects: &mut Vec<Effect>) {
        step.adjust_all(self.keys.invites.iter_mut().map(|invite| &mut invite.expires));
        step.adjust_all([&mut self.access.unauthenticated_refusals.since, &mut self.access.authenticated_refusals.since]);
        let mut valid_again = Vec::new();
        for credential in self.access.credentials.values_mut().map(Arc::make_mut) {
            let had_expired = !credential.is_valid(step.from);
            // Disabling or removing a user at an earlier feature level did not revoke the tokens that had expired.
            let user = credential.user.as_ref().map(|name| self.access.users.get(name));
            let has_user = user.is_none_or(|user| user.is_some_and(|user| !user.disabled && user.created <= credential.created));
            if credential.created > step.to {
                step.shift(&mut credential.created);
                step.shift(&mut credential.expires);
            }
            step.adjust_all(credential.revoked.iter_mut().chain([&mut credential.last_used]));
            if had_expired && (credential.is_session() || !has_user) {
                credential.expires = credential.expires.min(step.to);
            } else if had_expired && credential.is_valid(step.to) {
                valid_again.push(credential.id());
            }
        }
        for user in self.access.users.values_mut().filter(|user| user.created > step.to) {
            step.shift(&mut Arc::make_mut(user).created);
        }
        for id in valid_again {
            let detail = "valid again after the correction of the site's time".to_owned();
            self.write_audit(AuditEvent { actor, action: "token", target: &id.to_string(), detail, reason: "" });
        }
        self.update_token_alarms(effects);
        effects.push(Effect::AccessChanged);
    }
}
