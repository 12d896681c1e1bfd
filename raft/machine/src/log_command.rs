//! The commands of the Raft log. They are the only input that changes the replicated state of a
//! running site.

use crate::access::AccessCommand;
use crate::alarms::AlarmCommand;
use crate::cluster::feature_level::FeatureLevel;
use crate::commands::operate::OperateCommand;
use crate::interlocks::InterlockCommand;
use crate::notifications::NotificationCommand;
use crate::request::ClientRequest;
use crate::state::ReconcileOutcome;
use labkeeper_model::message::Wording;
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, LeaseTerms, LogIndex, Message, Name, NodeId,
    Revision, SessionId, TagPath, Timestamp, Value,
};

/// The log position, time and term of a committed entry. The time comes from the leader that
/// proposed the entry. The state machine uses the later of this time and its own, so a stamp never
/// moves the site time back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryStamp {
    /// Position in the log. Grows by at least one from entry to entry. The commands of a batch
    /// share it.
    pub index: LogIndex,
    /// The leader's clock.
    pub time: Timestamp,
    /// The leader's Raft term.
    pub term: u64,
}

/// The information that a node publishes about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    /// Unique in the site.
    pub name: Name,
    /// A random id that the node's data directory got at its creation. It distinguishes a retry
    /// from another node with the same name.
    pub instance: [u8; 16],
    /// gRPC address, `host:port`.
    pub grpc: String,
    /// URL of the node's web UI.
    pub http: String,
    /// The segments whose network the node can reach; `*` for all.
    pub reach: Vec<String>,
    /// Digests of the Python drivers that are installed on the node.
    pub driver_digests: std::collections::BTreeSet<String>,
}

/// A client's request to change a setpoint.
#[derive(Clone, Debug, PartialEq)]
pub struct SetpointRequest {
    /// The command id, which makes a retry idempotent.
    pub id: CommandId,
    /// Checked against the site configuration when the request is applied.
    pub tag: TagPath,
    /// The desired value, as the client sent it.
    pub value: Value,
    /// Reject the request unless the tag's setpoint has this revision. 0 means that the tag has no
    /// setpoint.
    pub expected_revision: Option<Revision>,
    /// The owner never starts the command after this time.
    pub deadline: Timestamp,
    /// Maximum ramp rate, in units per second.
    pub ramp_per_s: Option<f64>,
}

/// An owner's report on the progress of a tag command.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandReport {
    pub id: CommandId,
    /// The epoch under which the owner acted.
    pub epoch: Epoch,
    /// The state that was reached: dispatched, written, verified, expired, failed, `verify_failed`
    /// or unknown.
    pub state: CommandState,
    /// When the state was reached, by the owner's clock.
    pub time: Timestamp,
    /// The cause, if the command did not succeed.
    pub error: Option<(ErrorCode, Message)>,
    /// For an action in `dispatched`: the value of the device's own counter before the action is
    /// sent.
    pub probe_before: Option<Value>,
    /// For a `written` action: its result as JSON. For a `dispatched` action: its progress.
    /// Otherwise empty.
    pub output: String,
    /// For a `written` action of an actor: the state that it has assigned.
    pub assignments: Vec<crate::Assignment>,
}

impl CommandReport {
    /// Replaces the error's id with its sentence if the site's feature level has no ids in reports.
    pub fn adapt_to(&mut self, level: FeatureLevel) {
        if level < FeatureLevel::Five
            && let Some((_, message)) = &mut self.error
        {
            *message = message.worded(Wording::Level3).into();
        }
    }
}

/// A command in the Raft log: one change of the replicated state.
#[derive(Clone, Debug, PartialEq)]
pub enum LogCommand {
    /// A request from a user or a program. All other variants come from the nodes themselves.
    Request(Box<ClientRequest>),
    /// Initializes the site. The node gets id 1. This is the first command of every log.
    InitializeSite {
        /// The random id of the site.
        site_id: [u8; 16],
        /// The first node.
        node: NodeInfo,
        /// The initial feature level.
        level: FeatureLevel,
    },
    /// Admits a node. Its id is the index of this entry. A retry from the same instance gets the
    /// same id.
    AdmitNode {
        node: NodeInfo,
        /// The newest feature level that the node's version supports.
        level: FeatureLevel,
    },
    /// Updates a node's addresses and other information. A node sends this each time it starts.
    UpdateNode { id: NodeId, node: NodeInfo },
    /// Reports the progress of tag commands. Each report is validated separately.
    ReportCommands {
        /// The reporting node.
        node: NodeId,
        /// In the order in which the events occurred.
        reports: Vec<CommandReport>,
    },
    /// Ends the commands whose deadline passed before an owner started them.
    ExpireCommands,
    /// Opens a session. The node thereby confirms that it controls no device under an earlier
    /// session. Ends the node's earlier session if it is still alive, and grants the node the
    /// segments that it should own. The lease terms apply from this entry on.
    OpenSession {
        node: NodeId,
        /// The newest session of this node that the sender knew (0: none). The command is rejected
        /// with `Fenced` if a newer one exists. An attempt whose response was lost may be committed
        /// much later, and would otherwise end the session that is in use by then.
        after: SessionId,
        /// The terms from which the node computes its lease.
        terms: LeaseTerms,
    },
    /// Renews a node's session.
    RenewSession {
        node: NodeId,
        session: SessionId,
        /// Grows with each renewal.
        seq: u64,
    },
    /// The leader reports that a session has expired. Does nothing if the log has an earlier entry
    /// with a renewal that the leader had not seen.
    ExpireSession {
        node: NodeId,
        session: SessionId,
        /// The newest renewal that the leader had seen.
        seq: u64,
    },
    /// Ends the session of a node that shuts down as planned, after it has closed all connections
    /// to devices.
    EndSession { node: NodeId, session: SessionId },
    /// An owner has released a segment and closed its connections to the devices.
    ReleaseSegment {
        /// The owner.
        node: NodeId,
        session: SessionId,
        segment: String,
        /// The epoch under which the node owned the segment.
        epoch: Epoch,
    },
    /// Evaluates the placement of all segments again, because time has passed.
    PlaceSegments,
    /// A node reports how many devices of a segment it reaches.
    ReportReach {
        node: NodeId,
        session: SessionId,
        segment: String,
        /// The epoch under which the node owns the segment; `None` if it has only checked its path.
        epoch: Option<Epoch>,
        /// The number of devices that responded.
        reached: u32,
        /// The total number of devices.
        total: u32,
    },
    /// A node reports the devices of a segment to which it has no path.
    ReportPaths(crate::PathUpdate),
    /// An owner reports the timing and the result of a takeover.
    ReportTakeover {
        /// The owner.
        node: NodeId,
        segment: String,
        /// The epoch of the grant.
        epoch: Epoch,
        /// When the first device was connected, by the owner's clock.
        connected: Timestamp,
        /// When all responding devices had been read, by the owner's clock.
        read: Timestamp,
        /// When control was enabled, by the owner's clock.
        enabled: Timestamp,
        /// The number of devices that responded.
        devices_reached: u32,
        /// The total number of devices.
        devices: u32,
    },
    /// An owner reports how it reconciled the setpoints of a segment with the devices after a
    /// takeover.
    ReportReconciled {
        /// The owner.
        node: NodeId,
        segment: String,
        /// The epoch of the grant.
        epoch: Epoch,
        /// One outcome for each tag.
        outcomes: Vec<(TagPath, ReconcileOutcome)>,
    },
    /// An owner starts or ends the quarantine of a device.
    SetQuarantine {
        /// The owner.
        node: NodeId,
        device: Name,
        /// The epoch under which the node owns the device's segment.
        epoch: Epoch,
        /// The cause of the quarantine; `None` ends it.
        reason: Option<String>,
    },
    /// Reports of alarm conditions.
    Alarm(AlarmCommand),
    /// Reports of interlock verdicts.
    Interlock(InterlockCommand),
    /// Reports of ramp progress.
    Operate(OperateCommand),
    /// Delivery results of notifications.
    Notification(NotificationCommand),
    /// Changes to the site's keys and join codes.
    Keys(crate::cluster::keys::KeyCommand),
    /// Logins and other access events.
    Access(AccessCommand),
    /// A part of a command that is too large for one log entry.
    Part(crate::uploads::CommandPart),
    /// The leader reports whether the setpoints of suspended work still hold.
    ReportOutageCheck(crate::outage::OutageCheck),
    /// Fires all timers that are due.
    FireTimers,
    /// An owner confirms that it runs this version of the site configuration or a later one, and
    /// has released the devices that left its segments.
    ConfirmSite {
        /// The owner.
        node: NodeId,
        /// The session under which the node controls its segments.
        session: SessionId,
        /// The version of the site configuration.
        version: u64,
    },
}
