//! Operators' actions on interlocks: resetting a latch, defeating an interlock for a limited time,
//! and ending a defeat.

use super::report::latch;
use super::{DEFEAT_MAX, Defeat, InterlockState, InterlockStatus, Interlocks, Verdict};
use crate::Machine;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{self, ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, Timestamp, msg};

impl Interlocks {
    /// Releases a latch, and returns its cause. Returns `None` if the interlock is not latched.
    fn release_latch(&mut self, interlock: &Name) -> Option<String> {
        let state = self
            .states
            .get_mut(interlock)
            .filter(|state| state.latched)?;

        state.latched = false;
        Some(std::mem::take(&mut state.latch_cause))
    }

    /// Starts or renews a defeat. Returns whether that is a change.
    fn set_defeat(
        &mut self,
        interlock: &Name,
        now: Timestamp,
        until: Timestamp,
        (actor, reason): (&str, &str),
    ) -> bool {
        let state = self.states.entry(interlock.clone()).or_default();
        let existing = state.defeat.as_ref();
        let defeat = Defeat {
            since: existing.map_or(now, |existing| existing.since),
            until,
            by: actor.to_owned(),
            reason: reason.to_owned(),
        };
        if existing == Some(&defeat) {
            return false;
        }

        state.defeat = Some(defeat);
        true
    }

    /// Ends an interlock's defeat, and latches it if it is a `protect` interlock that is tripped.
    /// Returns whether it was defeated. The caller must then start the forcing.
    fn clear_defeat(&mut self, site: &SiteSpec, interlock: &Name) -> bool {
        let stage = site
            .interlocks
            .get(interlock)
            .map_or_else(Default::default, |spec| spec.stage);
        let Some(state) = self.states.get_mut(interlock) else {
            return false;
        };
        if state.defeat.take().is_none() {
            return false;
        }

        if let Some(Verdict::Tripped { reason }) = state.verdict.clone() {
            latch(state, stage, &reason);
        }
        true
    }

    /// Returns the interlocks whose defeats have expired.
    fn expired_defeats(&self, now: Timestamp) -> Vec<Name> {
        let has_expired = |state: &InterlockState| {
            state
                .defeat
                .as_ref()
                .is_some_and(|defeat| defeat.until <= now)
        };

        self.states
            .iter()
            .filter(|(_, state)| has_expired(state))
            .map(|(interlock, _)| interlock.clone())
            .collect()
    }
}

impl Machine {
    pub(super) fn reset_interlock(
        &mut self,
        interlock: &Name,
        actor: &str,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_interlock_op(&self.site, interlock, actor, reason)?;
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
        let Some(cause) = self.interlocks.release_latch(interlock) else {
            return Ok(Reply::Done);
        };

        let detail = msg!(interlock_reset, cause);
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
        check_interlock_op(&self.site, interlock, actor, reason)?;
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

        let has_changed = self
            .interlocks
            .set_defeat(interlock, self.time, until, (actor, reason));
        if !has_changed {
            return Ok(Reply::Done);
        }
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
        check_interlock_op(&self.site, interlock, actor, reason)?;

        if self.interlocks.clear_defeat(&self.site, interlock) {
            self.start_forcing(interlock);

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
        for interlock in self.interlocks.expired_defeats(self.time) {
            if self.interlocks.clear_defeat(&self.site, &interlock) {
                self.start_forcing(&interlock);
            }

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
}

fn check_interlock_op(
    site: &SiteSpec,
    interlock: &Name,
    actor: &str,
    reason: &str,
) -> Result<(), Rejection> {
    check_len("the actor", actor, ACTOR_LEN_MAX)?;
    check_len("the reason", reason, REASON_LEN_MAX)?;
    if site.interlocks.contains_key(interlock) {
        return Ok(());
    }
    Err(Rejection::new(
        ErrorCode::UnknownInterlock,
        msg!(unknown_interlock, interlock),
    ))
}
