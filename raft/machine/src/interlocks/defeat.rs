//! Operators' actions on interlocks: resetting a latch, defeating an interlock for a limited time,
//! and ending a defeat.

use super::report::latch;
use super::{DEFEAT_MAX, Defeat, InterlockState, InterlockStatus, Verdict};
use crate::Machine;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{self, ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use labkeeper_model::{ErrorCode, Name, Timestamp, msg};

impl Machine {
    pub(super) fn reset_interlock(
        &mut self,
        interlock: &Name,
        actor: &str,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.check_interlock_op(interlock, actor, reason)?;
        if let Some(view) = self.interlock(interlock.as_str())
            && matches!(
                view.status(),
                InterlockStatus::Pending | InterlockStatus::Tripped | InterlockStatus::Unknown
            )
        {
            let message = msg!(reset_while_tripped, interlock, view.describe_requirement());
            return Err(Rejection::new(ErrorCode::ResetWhileTripped, message));
        }

        // Resetting an interlock that is not latched succeeds, so that a retry is harmless.
        let Some(state) = self
            .interlocks
            .states
            .get_mut(interlock)
            .filter(|state| state.latched)
        else {
            return Ok(Reply::Done);
        };

        state.latched = false;
        let detail = msg!(interlock_reset, std::mem::take(&mut state.latch_cause));
        self.write_audit(AuditEvent {
            actor,
            action: "interlock",
            target: interlock.as_str(),
            detail,
            reason,
        });

        self.interlock_changed(interlock, effects);
        Ok(Reply::Done)
    }

    pub(super) fn defeat_interlock(
        &mut self,
        interlock: &Name,
        until: Timestamp,
        actor: &str,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.check_interlock_op(interlock, actor, reason)?;
        if actor.is_empty() || reason.is_empty() {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(defeat_needs_reason),
            ));
        }
        if until <= self.time || until > self.time.saturating_add(DEFEAT_MAX) {
            let hours = DEFEAT_MAX.as_secs() / 3_600;
            let message = msg!(invalid_defeat_time, interlock, hours);
            return Err(Rejection::new(ErrorCode::BadDefeatTime, message));
        }

        let existing = self
            .interlocks
            .states
            .get(interlock)
            .and_then(|state| state.defeat.as_ref());
        let since = existing.map_or(self.time, |existing| existing.since);
        let defeat = Defeat {
            since,
            until,
            by: actor.to_owned(),
            reason: reason.to_owned(),
        };
        if existing == Some(&defeat) {
            return Ok(Reply::Done);
        }

        self.interlocks
            .states
            .entry(interlock.clone())
            .or_default()
            .defeat = Some(defeat);
        self.drop_removed_forcings(effects);

        let detail = msg!(interlock_defeated, text::time_of_day(until));
        self.write_audit(AuditEvent {
            actor,
            action: "interlock",
            target: interlock.as_str(),
            detail,
            reason,
        });

        self.interlock_changed(interlock, effects);
        Ok(Reply::Done)
    }

    pub(super) fn end_defeat(
        &mut self,
        interlock: &Name,
        actor: &str,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.check_interlock_op(interlock, actor, reason)?;

        if self.clear_defeat(interlock) {
            let detail = msg!(defeat_ended);
            self.write_audit(AuditEvent {
                actor,
                action: "interlock",
                target: interlock.as_str(),
                detail,
                reason,
            });
            self.interlock_changed(interlock, effects);
        }

        Ok(Reply::Done)
    }

    /// Ends the defeats that have expired.
    pub(crate) fn fire_interlocks_timers(&mut self, effects: &mut Vec<Effect>) {
        let has_expired = |state: &InterlockState| {
            state
                .defeat
                .as_ref()
                .is_some_and(|defeat| defeat.until <= self.time)
        };
        let expired: Vec<Name> = self
            .interlocks
            .states
            .iter()
            .filter(|(_, state)| has_expired(state))
            .map(|(interlock, _)| interlock.clone())
            .collect();

        for interlock in expired {
            self.clear_defeat(&interlock);
            let detail = msg!(defeat_expired);
            self.write_audit(AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "interlock",
                target: interlock.as_str(),
                detail,
                reason: "",
            });
            self.interlock_changed(&interlock, effects);
        }
    }

    /// Ends an interlock's defeat, and latches it if it is a `protect` interlock that is tripped.
    /// Returns whether it was defeated.
    fn clear_defeat(&mut self, interlock: &Name) -> bool {
        let stage = self
            .site
            .interlocks
            .get(interlock)
            .map_or_else(Default::default, |spec| spec.stage);
        let Some(state) = self.interlocks.states.get_mut(interlock) else {
            return false;
        };
        if state.defeat.take().is_none() {
            return false;
        }

        if let Some(Verdict::Tripped { reason }) = state.verdict.clone() {
            latch(state, stage, &reason);
        }
        self.start_forcing(interlock);
        true
    }

    fn check_interlock_op(
        &self,
        interlock: &Name,
        actor: &str,
        reason: &str,
    ) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        if self.site.interlocks.contains_key(interlock) {
            return Ok(());
        }
        Err(Rejection::new(
            ErrorCode::UnknownInterlock,
            msg!(unknown_interlock, interlock),
        ))
    }
}
