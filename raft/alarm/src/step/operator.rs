//! Applies operators' actions to an alarm. If the alarm is already in the requested state, the
//! action succeeds and writes no row to the alarm journal.

use super::Step;
use crate::overrides::SECOND_PERSON_WITHIN;
use crate::{
    Ack, Attribution, COMMENTS_MAX, Comment, Condition, OutOfService, Refusal, Shelf, Transition,
};
use labkeeper_model::Timestamp;

impl Step<'_> {
    pub(super) fn acknowledge(&mut self, occurrence: u64, by: Attribution) -> Result<(), Refusal> {
        if occurrence != self.alarm.occurrence || occurrence == 0 {
            return Err(Refusal::StaleOccurrence {
                current: self.alarm.occurrence,
            });
        }
        if self.alarm.ack != Ack::Unacked {
            return Ok(());
        }
        if self.rules.needs_comment && by.text.as_str().trim().is_empty() {
            return Err(Refusal::CommentNeeded);
        }

        self.alarm.ack = self.acked(by.actor.clone());
        self.store_comment(&by);
        self.write(Transition::Ack, by);

        if self.rules.clears_on_ack && self.alarm.condition.is_active() {
            self.alarm.chatter.episode = None;
            self.return_to_normal();
        }

        Ok(())
    }

    pub(super) fn shelve(
        &mut self,
        until: Option<Timestamp>,
        by: Attribution,
    ) -> Result<(), Refusal> {
        let latest = self.now.saturating_add(self.rules.max_shelve);
        let shelf = Shelf {
            until: until.unwrap_or(latest),
            one_shot: until.is_none(),
            by: by.actor.clone(),
            reason: by.text.as_str().to_owned(),
        };

        if !self.rules.shelvable {
            return Err(Refusal::NotShelvable);
        }
        if self.alarm.overrides.out_of_service.is_some() || self.alarm.overrides.is_suppressed() {
            return Err(Refusal::Overridden {
                state: self.alarm.state(),
            });
        }
        require_reason(&by)?;
        if shelf.until <= self.now || shelf.until > latest {
            return Err(Refusal::ShelfTooLong {
                max: self.rules.max_shelve,
            });
        }

        if self.alarm.overrides.shelf.as_ref() != Some(&shelf) {
            self.alarm.overrides.shelf = Some(shelf);
            self.write(Transition::Shelved, by);
        }

        Ok(())
    }

    /// Ends a shelving. This also acknowledges the alarm, because the operator who unshelves it has
    /// seen it. An alarm that was raised or escalated while shelved is announced instead.
    pub(super) fn unshelve(&mut self, by: Attribution) {
        if self.alarm.overrides.shelf.take().is_none() {
            return;
        }

        self.end_merging_after_override();
        let is_unannounced = self.alarm.withheld && self.alarm.ack == Ack::Unacked;
        if let Condition::Active { severity, .. } = self.alarm.condition
            && is_unannounced
            && self.alarm.is_shown()
        {
            self.write(Transition::Unshelved, by);
            self.raise(severity);
            return;
        }

        // An unacknowledged latch is the exception: it needs an explicit acknowledgement.
        let still_latched = self.alarm.latched && !self.alarm.condition.is_active();
        if self.alarm.ack == Ack::Unacked && !still_latched {
            self.alarm.ack = self.acked(by.actor.clone());
        }
        self.write(Transition::Unshelved, by);
    }

    pub(super) fn take_out_of_service(&mut self, by: Attribution) -> Result<(), Refusal> {
        require_reason(&by)?;
        if self.alarm.overrides.out_of_service.is_some() {
            return Ok(());
        }

        let request = OutOfService {
            since: self.now,
            by: by.actor.clone(),
            reason: by.text.as_str().to_owned(),
        };

        let is_pending = |earlier: &OutOfService| {
            self.now.saturating_since(earlier.since) < SECOND_PERSON_WITHIN
        };
        let earlier = self
            .alarm
            .overrides
            .out_of_service_request
            .clone()
            .filter(is_pending);

        match earlier {
            Some(earlier) if self.rules.two_person && earlier.by == request.by => {
                return Err(Refusal::SecondPersonNeeded);
            }
            None if self.rules.two_person => {
                self.alarm.overrides.out_of_service_request = Some(request);
                self.write(Transition::OutOfServiceRequested, by);
            }
            _ => {
                self.alarm.overrides.out_of_service_request = None;
                self.alarm.overrides.out_of_service = Some(request);
                self.write(Transition::OutOfService, by);
            }
        }

        Ok(())
    }

    pub(super) fn return_to_service(&mut self, by: Attribution) {
        self.alarm.overrides.out_of_service_request = None;
        if self.alarm.overrides.out_of_service.take().is_some() {
            self.write(Transition::ReturnedToService, by);
            self.restart_after_override();
        }
    }

    pub(super) fn reset(&mut self, by: Attribution) -> Result<(), Refusal> {
        if self.alarm.condition != Condition::Normal {
            return Err(Refusal::ResetWhileActive);
        }
        if !self.alarm.latched {
            return Ok(());
        }
        if self.alarm.ack == Ack::Unacked {
            return Err(Refusal::ResetUnacknowledged);
        }

        self.alarm.latched = false;
        self.write(Transition::Reset, by);
        Ok(())
    }

    pub(super) fn comment(&mut self, by: Attribution) -> Result<(), Refusal> {
        if by.text.as_str().trim().is_empty() {
            return Err(Refusal::ReasonNeeded);
        }

        // A client that does not know whether its comment was applied sends it again.
        let last = self.alarm.comments.last();
        let is_retry = last.is_some_and(|last| {
            last.by == by.actor && by.text == last.text && last.occurrence == self.alarm.occurrence
        });
        if !is_retry {
            self.store_comment(&by);
            self.write(Transition::Comment, by);
        }

        Ok(())
    }

    fn store_comment(&mut self, by: &Attribution) {
        if by.text.as_str().is_empty() {
            return;
        }

        let comment = Comment {
            time: self.now,
            occurrence: self.alarm.occurrence,
            by: by.actor.clone(),
            text: by.text.as_str().to_owned(),
        };
        self.alarm.comments.push(comment);

        let excess = self.alarm.comments.len().saturating_sub(COMMENTS_MAX);
        self.alarm.comments.drain(..excess);
    }
}

fn require_reason(by: &Attribution) -> Result<(), Refusal> {
    if by.text.as_str().trim().is_empty() {
        Err(Refusal::ReasonNeeded)
    } else {
        Ok(())
    }
}
