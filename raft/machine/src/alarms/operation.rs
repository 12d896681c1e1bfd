//! Operators' actions on alarms. Each gets its response at once, and each that changes the alarm is
//! audited.

use super::Alarms;
use crate::audit::AuditEvent;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{Machine, RequestOrigin};
use labkeeper_alarm::{Attribution, Event, Refusal};
use labkeeper_model::{AlarmId, ErrorCode, Message, Timestamp, joined, msg};

/// An operator's action on an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmOp {
    /// Acknowledges an occurrence.
    Acknowledge { occurrence: u64 },
    /// Shelves the alarm for a limited time.
    Shelve {
        /// When the shelving ends. `None` means that it ends when the condition ends.
        until: Option<Timestamp>,
    },
    /// Ends the shelving.
    Unshelve,
    /// Takes the alarm out of service.
    OutOfService,
    /// Returns the alarm to service.
    ReturnToService,
    /// Resets the alarm's latch.
    Reset,
    /// Adds a comment.
    Comment,
}

impl Alarms {
    fn state_name(&self, alarm: &AlarmId) -> String {
        self.get(alarm)
            .map_or_else(|| "normal".to_owned(), |alarm| alarm.state().to_string())
    }
}

impl Machine {
    pub(crate) fn alarm_op(
        &mut self,
        alarm: &AlarmId,
        op: AlarmOp,
        origin: RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let by = Attribution {
            actor: origin.actor,
            text: origin.reason.into(),
        };
        let (event, description) = to_event(op, by.clone());

        check_len("the actor", &by.actor, ACTOR_LEN_MAX)?;
        check_len("the reason", by.text.as_stored(), REASON_LEN_MAX)?;
        if self.alarm_rules(alarm).is_none() {
            return Err(Rejection::new(
                ErrorCode::UnknownAlarm,
                msg!(unknown_alarm, alarm),
            ));
        }

        let before = self.alarms.state_name(alarm);
        let changed = self
            .apply_alarm_event(alarm, event, effects)
            .map_err(|refusal| to_rejection(alarm, &refusal))?;
        if changed {
            let after = self.alarms.state_name(alarm);
            let detail = joined!(description, ": ", before, " -> ", after);
            let audit_event = AuditEvent {
                actor: &by.actor,
                action: "alarm",
                target: alarm.as_str(),
                detail,
                reason: by.text.as_stored(),
            };
            self.audit
                .write_change(&self.context(), audit_event, &before, &after);
        }

        Ok(Reply::Done)
    }
}

/// Converts an operator's action to an event, and returns it with its description for the audit
/// log.
fn to_event(op: AlarmOp, by: Attribution) -> (Event, Message) {
    match op {
        AlarmOp::Acknowledge { occurrence } => (
            Event::Acknowledge { occurrence, by },
            msg!(alarm_acknowledged, occurrence),
        ),
        AlarmOp::Shelve { until: None } => {
            (Event::Shelve { until: None, by }, msg!(alarm_shelved_once))
        }
        AlarmOp::Shelve { until } => (Event::Shelve { until, by }, msg!(alarm_shelved)),
        AlarmOp::Unshelve => (Event::Unshelve { by }, msg!(alarm_unshelved)),
        AlarmOp::OutOfService => (Event::OutOfService { by }, msg!(alarm_out_of_service)),
        AlarmOp::ReturnToService => (
            Event::ReturnToService { by },
            msg!(alarm_returned_to_service),
        ),
        AlarmOp::Reset => (Event::Reset { by }, msg!(alarm_reset)),
        AlarmOp::Comment => (Event::Comment { by }, msg!(alarm_commented)),
    }
}

fn to_rejection(alarm: &AlarmId, refusal: &Refusal) -> Rejection {
    let code = match refusal {
        Refusal::StaleOccurrence { .. } => ErrorCode::StaleOccurrence,
        Refusal::CommentNeeded | Refusal::ReasonNeeded => ErrorCode::ReasonNeeded,
        Refusal::NotShelvable => ErrorCode::NotShelvable,
        Refusal::ShelfTooLong { .. } => ErrorCode::ShelfTooLong,
        Refusal::Overridden { .. } => ErrorCode::AlarmOverridden,
        Refusal::ResetWhileActive => ErrorCode::ResetWhileActive,
        Refusal::ResetUnacknowledged => ErrorCode::ResetUnacknowledged,
        Refusal::SecondPersonNeeded => ErrorCode::SecondPersonNeeded,
    };
    Rejection::new(code, joined!(alarm, ": ", refusal))
}
