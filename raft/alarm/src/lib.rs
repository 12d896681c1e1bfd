//! The life cycle of one alarm according to ISA-18.2: how an owner's report, an operator's action
//! or the passing of time changes it.
//!
//! ```text
//!   Alarm (facts) + Rules (configured) + now + Event --> step --> the updated alarm, and rows for the journal
//!
//!   condition   Normal --> OnDelay --> Active --> OffDelay --> Normal        the state of the process
//!   ack         Acked <--> Unacked                                           whether an operator has acknowledged this occurrence
//!   latched     stays when the condition ends, until an operator resets it
//!   overrides   shelved, suppressed by design, out of service                why the alarm is not announced
//! ```
//!
//! **Facts are stored, and the state is derived.** An alarm can be active, acknowledged and shelved
//! at the same time. A single flat state would lose the acknowledgement when the shelving ends.
//! [`Alarm::state`] derives the one state that is shown, with its letter from A to G. The three
//! overrides are separate facts for the same reason: when one ends, the others still apply.
//!
//! **An occurrence is a numbered event.** It begins when the condition has lasted for its on-delay,
//! and its number is the same on every node. A report of the known state changes nothing, so a
//! takeover raises no alarm twice.
//!
//! **Timers are deadlines.** [`Alarm::due`] is the time at which the caller must apply
//! [`Event::Due`]. Whether that event is applied early, late or twice, it fires exactly the timers
//! that are due by then.
//!
//! This crate does not deal with readings, limits, nodes, notifications or storage. The caller
//! passes in the time.

mod alarm;
mod causes;
mod chatter;
mod event;
mod overrides;
mod rules;
mod state;
mod step;

pub use alarm::{Ack, Alarm, COMMENTS_MAX, Comment, Condition, Quality, ReportedState};
pub use causes::{CAUSES_MAX, Causes};
pub use chatter::{CHATTER_CYCLES, CHATTER_PERIOD, CHATTER_QUIET_TIME, Chatter, Episode};
pub use event::{Attribution, Event, JournalRow, Refusal, StepOutcome, Transition};
pub use labkeeper_model::AlarmReport;
pub use overrides::{OutOfService, Overrides, SECOND_PERSON_WITHIN, Shelf};
pub use rules::{Merging, Rules};
pub use state::State;
