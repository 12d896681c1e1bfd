//! What people do about alarms: each deed is answered at once, and one that did something is in the audit.

use crate::audit::Note;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{Machine, Origin};
use labkeeper_alarm::{By, Event, Refusal};
use labkeeper_model::{AlarmId, ErrorCode, Timestamp};

/// What a person does about an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmDeed {
    /// Has seen an occurrence.
    Acknowledge {
        /// Which of its occurrences.
        occurrence: u64,
    },
    /// Puts it aside for a time.
    Shelve {
        /// Until when; `None`: until its condition ends.
        until: Option<Timestamp>,
    },
    /// Takes it from the shelf.
    Unshelve,
    /// Takes it out of service.
    OutOfService,
    /// Returns it to service.
    ReturnToService,
    /// Resets its latch.
    Reset,
    /// Remarks something about it.
    Comment,
}

impl Machine {
    pub(crate) fn alarm_deed(
        &mut self,
        alarm: &AlarmId,
        deed: AlarmDeed,
        origin: Origin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let by = By { actor: origin.actor, text: origin.reason };
        let (event, what) = as_event(deed, by.clone());
        check_len("the actor", &by.actor, ACTOR_LEN_MAX)?;
        check_len("the reason", &by.text, REASON_LEN_MAX)?;
        if self.alarm_rules(alarm).is_none() {
            return Err(Rejection::new(ErrorCode::UnknownAlarm, format!("the site has no alarm {alarm}")));
        }
        let before = self.alarm_state_in_words(alarm);
        let changed = self.tell(alarm, event, effects).map_err(|refusal| refused(alarm, &refusal))?;
        if changed {
            let after = self.alarm_state_in_words(alarm);
            let detail = format!("{what}: {before} -> {after}");
            let note = Note { actor: &by.actor, action: "alarm", target: alarm.as_str(), detail, reason: &by.text };
            self.note_change(note, &before, &after);
        }
        Ok(Reply::Done)
    }

    fn alarm_state_in_words(&self, alarm: &AlarmId) -> String {
        self.alarms.get(alarm).map_or_else(|| "normal".to_owned(), |alarm| alarm.state().to_string())
    }
}

/// A person's deed as an event, and in words.
fn as_event(deed: AlarmDeed, by: By) -> (Event, String) {
    let (event, what) = match deed {
        AlarmDeed::Acknowledge { occurrence } => {
            return (Event::Acknowledge { occurrence, by }, format!("acknowledged occurrence {occurrence}"));
        }
        AlarmDeed::Shelve { until: None } => (Event::Shelve { until: None, by }, "shelved for one occurrence"),
        AlarmDeed::Shelve { until } => (Event::Shelve { until, by }, "shelved for a time"),
        AlarmDeed::Unshelve => (Event::Unshelve { by }, "taken from the shelf"),
        AlarmDeed::OutOfService => (Event::OutOfService { by }, "taken out of service"),
        AlarmDeed::ReturnToService => (Event::ReturnToService { by }, "returned to service"),
        AlarmDeed::Reset => (Event::Reset { by }, "reset"),
        AlarmDeed::Comment => (Event::Comment { by }, "commented on"),
    };
    (event, what.to_owned())
}

fn refused(alarm: &AlarmId, refusal: &Refusal) -> Rejection {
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
    Rejection::new(code, format!("{alarm}: {refusal}"))
}
