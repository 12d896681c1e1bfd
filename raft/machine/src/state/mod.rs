//! The records of the state, as plain data. Setpoints, tag commands and audit entries are here.
//! Sessions and ownership are in `ownership`, and the owners' reports about devices and tags are in
//! `field`.

mod field;
mod ownership;

pub use field::{Drift, Hold, HoldReason, Quarantine, ReachReport, ReconcileOutcome};
pub use ownership::{
    Cooldown, Ownership, Session, TakeoverCause, TakeoverRecord, TakeoverReport, Vacancy,
};

use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, LogIndex, Message, NodeId, Revision, TagPath,
    Timestamp, Value,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The setpoints by tag.
pub(crate) type Setpoints = BTreeMap<TagPath, Arc<Setpoint>>;

/// A tag's setpoint: the desired value. Its state is that of the command that set it.
#[derive(Clone, Debug, PartialEq)]
pub struct Setpoint {
    /// The desired value.
    pub value: Value,
    /// Grows by one at each change.
    pub revision: Revision,
    /// The command that set it.
    pub command_id: CommandId,
    /// The actor who set it.
    pub actor: String,
    pub reason: String,
    /// The state of the command that set it. It is kept after that command is evicted.
    pub state: CommandState,
    /// When it was set. `None` if that was below feature level 3.
    pub time: Option<Timestamp>,
}

/// The kind of a tag command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommandKind {
    /// A desired value. It is absolute, so a newer one supersedes an older one, and writing it
    /// again is harmless.
    #[default]
    Setpoint,
    /// A write that must not be repeated. It is executed at most once, in log order, and never
    /// merged with another.
    Action,
}

impl CommandKind {
    /// Returns the stable name that the audit log and clients use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Setpoint => "setpoint",
            Self::Action => "action",
        }
    }
}

/// A setpoint or action command with its outcome. This record makes a retry with the same id
/// idempotent.
#[derive(Clone, Debug, PartialEq)]
pub struct TagCommand {
    pub id: CommandId,
    pub tag: TagPath,
    /// The value as the client sent it. A retry must send the same value.
    pub requested: Value,
    /// The value converted to the tag's type; `None` if the command was rejected.
    pub accepted: Option<Value>,
    /// The setpoint revision that the command made; 0 if it was rejected or is an action.
    pub revision: Revision,
    /// The setpoint revision that the client expected.
    pub expected_revision: Option<Revision>,
    /// The owner never starts the command after this time.
    pub deadline: Timestamp,
    pub actor: String,
    pub reason: String,
    /// The log entry that committed or rejected the command.
    pub log_index: LogIndex,
    /// The states that the command reached, in order, each with its time. Never empty. There are at
    /// most seven, because states only go forward.
    pub steps: Vec<(CommandState, Timestamp)>,
    /// The cause, if the command did not succeed.
    pub error: Option<(ErrorCode, Message)>,
    /// The node that executed the command.
    pub owner: Option<NodeId>,
    pub kind: CommandKind,
    /// The requested maximum ramp rate, in units per second.
    pub ramp_per_s: Option<f64>,
    /// For an action: the value of the device's own counter before the action was sent. For a
    /// setpoint of a kept tag that has not been sent: the tag's previous value.
    pub probe_before: Option<Value>,
    /// The epoch under which an owner reported `dispatched`.
    pub dispatched_epoch: Option<Epoch>,
    /// For an action of a Python driver: its arguments, progress and result.
    pub call: ActionCall,
}

/// The data that a command exchanges with the method of a Python driver. It is empty below feature
/// level 3. The state machine treats the JSON as opaque text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActionCall {
    /// The named arguments as a JSON object; empty for none.
    pub arguments: String,
    /// The returned value as JSON; empty for none.
    pub result: String,
    /// The latest progress report.
    pub progress: String,
    /// The user who asked the running action to stop.
    pub stop_requested_by: Option<String>,
    pub sender: crate::ActionSender,
}

impl ActionCall {
    /// Returns the size of the arguments, the result and the progress report together.
    pub(crate) fn bytes(&self) -> usize {
        self.arguments.len() + self.result.len() + self.progress.len()
    }
}

impl TagCommand {
    /// Returns the command's current state.
    pub fn state(&self) -> CommandState {
        self.steps
            .last()
            .map_or(CommandState::Unknown, |step| step.0)
    }
}

/// One entry of the audit log.
#[derive(Clone, Debug, PartialEq)]
pub struct AuditEntry {
    /// Starts at 1, and has no gaps.
    pub number: u64,
    pub log_index: LogIndex,
    /// The site time.
    pub time: Timestamp,
    pub actor: String,
    /// The kind of event: `setpoint`, `site`, `node`, `session`, `ownership`, `drain`, `takeover`,
    /// `reconcile`, `hold`, `quarantine`, `level`, `control`, `interlock`, `alarm`, `action`,
    /// `ramp`, `select`, `access`, `person`, `token`, `secret`, `login`, `permit`, `refusal`,
    /// `command`, `outcome`, `keys`, `notify`, `note`, `time`, `outage`, `run`, `restore`,
    /// `recover`, `limit` or `parameter`.
    pub action: String,
    /// The object that the action applied to.
    pub target: String,
    /// Describes the change.
    pub detail: Message,
    /// The reason that the actor gave.
    pub reason: String,
    /// The command id, if the entry is about a tag command.
    pub command_id: Option<CommandId>,
    /// The error code if the request was refused; `None` if it was accepted.
    pub refused: Option<ErrorCode>,
    /// The value before the change, if there is one; empty otherwise.
    pub before: String,
    /// The value after the change.
    pub after: String,
    /// How the actor authenticated: `password`, `token ID` or `local`. Empty if the name was only
    /// claimed.
    pub auth_method: String,
    /// The client's address; empty if it is unknown.
    pub from: String,
    /// The hash over this entry and all earlier ones; see [`crate::chain`]. `None` for an entry
    /// from a version without hashes.
    pub hash: Option<crate::chain::Hash>,
}
