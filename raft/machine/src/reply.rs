//! The results of applying a command: replies, rejections, and effects that hint at what changed.

use crate::state::TagCommand;
use labkeeper_model::site::Problem;
use labkeeper_model::{
    AlarmId, CommandId, ErrorCode, Message, Name, NodeId, Scope, SessionId, TagPath,
};
use std::fmt;
use std::sync::Arc;

/// The result of applying one command.
#[derive(Clone, Debug, PartialEq)]
pub struct ApplyResult {
    /// The response for the proposer.
    pub reply: Result<Reply, Rejection>,
    /// Hints only. An effect may be lost or repeated at a failover, so correctness must depend on
    /// the state alone.
    pub effects: Vec<Effect>,
}

/// The response to a command that was not rejected.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Success, with nothing to return.
    Done,
    /// A node's id.
    Node(NodeId),
    /// The version of the applied site configuration.
    SiteVersion(u64),
    /// The stored tag command, also if its state is `rejected`. The `Arc` is shared with the state.
    Command(Arc<TagCommand>),
    /// The result of a batch of reports from an owner.
    Reported {
        /// The number of reports that were stale, for another segment, or for a command that has
        /// ended.
        refused: u32,
    },
    /// The session that was opened.
    Session(SessionId),
    /// The result of an attempt to expire a session.
    Expired {
        /// Whether this command ended the session. If not, the session had been renewed or had
        /// already ended.
        ended: bool,
    },
}

/// The error for a rejected command. The command changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub code: ErrorCode,
    /// Describes the failure and its location.
    pub message: Message,
    /// The problems that were found in a site configuration.
    pub problems: Vec<Problem>,
}

impl Rejection {
    /// Creates a rejection without configuration problems.
    pub fn new(code: ErrorCode, message: impl Into<Message>) -> Self {
        Self {
            code,
            message: message.into(),
            problems: vec![],
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message.as_str())
    }
}

impl std::error::Error for Rejection {}

/// A hint to the rest of the node that a part of the state has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A new site configuration was applied, or pending device moves have ended.
    SiteChanged,
    /// A node was admitted, changed or removed, its drain started or ended, or the feature level
    /// was raised.
    NodesChanged,
    /// A session was opened or ended.
    SessionChanged { node: NodeId },
    /// A session was renewed.
    SessionRenewed { node: NodeId },
    /// A segment has a new owner, epoch or successor.
    OwnershipChanged { segment: String },
    /// A node reported how many of a segment's devices it can reach. Other nodes may now have to
    /// probe the devices.
    ReachChanged { segment: String },
    /// An owner has completed the takeover of a segment.
    TakenOver { segment: String },
    /// A tag's hold, drift, selection or ramp changed.
    TagChanged { tag: TagPath },
    /// A device's quarantine started, changed or ended.
    DeviceChanged { device: Name },
    /// A control lock was taken, renewed, requested or ended.
    ControlChanged { scope: Scope },
    /// An alarm changed, through its condition or through an operator.
    AlarmChanged { alarm: AlarmId },
    /// An interlock tripped, became healthy, latched or was reset, or its defeat started or ended.
    InterlockChanged { interlock: Name },
    /// Users, credentials, permissions or secrets changed, or authentication was turned on or off.
    AccessChanged,
    /// A tag command reached a new state.
    CommandChanged { id: CommandId },
}
