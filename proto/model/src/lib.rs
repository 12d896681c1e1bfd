//! The domain model: names, values, qualities, times and the site configuration.
//!
//! Every other crate uses these types, so this crate depends only on `ipnet`, and on no
//! serialization library. That keeps the model independent of transports. Wire and disk formats are
//! in `labkeeper-proto`, and file formats are in `node/config`.
//!
//! It does not depend on clocks, networks, consensus or drivers.

pub mod access;
mod alarm_id;
mod alarm_report;
mod alarm_title;
pub mod backoff;
pub mod code;
pub mod command;
pub mod csv_escape;
pub mod foreign_name;
mod id;
pub mod lease;
pub mod legacy_text;
pub mod loss;
pub mod message;
mod moment;
pub mod name;
mod progress;
mod scope;
pub mod selector;
pub mod site;
pub mod system_alarm;
pub mod time;
pub mod value;

pub use alarm_id::AlarmId;
pub use alarm_report::AlarmReport;
pub use alarm_title::alarm_title;
pub use code::ErrorCode;
pub use command::{CommandId, CommandState, WaitLevel};
pub use id::{Epoch, NodeId, Revision, SessionId};
pub use lease::LeaseTerms;
pub use message::Message;
pub use moment::Moment;
pub use name::{NAME_LEN_MAX, Name, NameError, TagPath};
pub use progress::Progress;
pub use scope::Scope;
pub use selector::{Selector, SelectorError};
pub use system_alarm::SystemAlarm;
pub use time::Timestamp;
pub use value::{BadReason, Quality, Sample, UncertainReason, Value};

/// The index of an entry in the replicated log.
pub type LogIndex = u64;
