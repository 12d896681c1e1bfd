//! The events of the simulation, and the messages that they carry.

use crate::clock::SimTime;
use crate::fault::FaultEvent;
use labkeeper_machine::{LogCommand, Rejection, Reply};
use labkeeper_model::{
    CommandId, Epoch, LogIndex, Name, Sample, SessionId, TagPath, Timestamp, Value,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A scheduled event.
#[derive(Clone, Debug)]
pub enum Event {
    /// An event for a node's process. It is queued while the process is frozen, and dropped if the
    /// process has exited.
    Node(usize, Incarnation, NodeEvent),
    /// A node sends a proposal to the node that it believes is the leader.
    Propose(Proposal),
    /// A proposal arrives at the node that it was sent to.
    ProposalArrives(usize, Proposal),
    /// The first pending entry of the leader's log can be committed, if the given term is still
    /// current.
    Commit(u64),
    /// A request arrives at a device.
    RequestArrives(Box<DeviceRequest>),
    /// The periodic tick of the consensus model: elections, leader announcements and catch-up of
    /// lagging replicas.
    Tick,
    /// A node runs its health checks.
    Health(usize),
    /// A fault begins or ends.
    Fault(FaultEvent),
    /// A client sends a request, receives a response or times out.
    Client(usize, ClientEvent),
    /// The operator runs one round.
    Operator,
}

/// Numbers the processes of a node, starting at 1. Each restart increments it.
pub type Incarnation = u32;

/// An event for a node's process.
#[derive(Clone, Debug)]
pub enum NodeEvent {
    /// A timer of the ownership logic is due.
    Wake,
    /// Committed entries have arrived.
    Apply,
    /// The given node is the leader of the given term.
    Leader(usize, u64),
    /// The response to a proposal.
    ProposalResponse(u64, ProposalOutcome),
    /// A proposal got no response in time.
    ProposalTimeout(u64),
    /// A write that passed the lease check, and then stalled, is sent.
    Send(Box<DeviceRequest>),
    /// The result of a device request.
    DeviceResponse(Box<DeviceRequest>, DeviceResponse),
    /// A device operation is due.
    RunDeviceOp(DeviceOp),
    /// A client submits a command through this node. The numbers identify the client and the
    /// attempt.
    Submit(usize, u64, Arc<LogCommand>),
}

/// The outcome of a proposal.
#[derive(Clone, Debug)]
pub enum ProposalOutcome {
    /// It was committed, at this index.
    Applied(LogIndex, Result<Reply, Rejection>),
    /// The receiving node is not the leader, so the command was not appended.
    NotLeader,
}

/// A command that a node sends to the leader.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// The proposing node.
    pub from: usize,
    /// The incarnation of the proposing node.
    pub incarnation: Incarnation,
    pub proposal_id: u64,
    /// When it was first proposed.
    pub sent: SimTime,
    /// The command is shared, because it is sent, logged and applied by every node.
    pub command: Arc<LogCommand>,
}

/// An operation to perform on a device, on behalf of a segment that is owned under an epoch.
#[derive(Clone, Debug)]
pub struct DeviceOp {
    pub segment: usize,
    pub epoch: Epoch,
    /// Identifies the `OwnedSegment` that issued the operation. A segment that is taken over again
    /// gets a new instance.
    pub instance: u64,
    pub device: usize,
    pub purpose: Purpose,
}

/// The purpose of a device request.
#[derive(Clone, Debug, PartialEq)]
pub enum Purpose {
    /// Connect to the device.
    Connect,
    /// Claim the device's fence.
    Claim,
    /// Read all tags for the first time under this ownership.
    FirstReading,
    /// Check whether the device responds.
    Poll,
    /// Check the path to a device, without opening a connection.
    Probe,
    /// Poll a device read-only, without controlling it.
    ReadOnlyPoll,
    /// A job reads a tag back.
    JobReading(CommandId, Name),
    /// A job writes.
    JobWrite(CommandId),
    /// A takeover policy writes.
    Policy(TagPath, Value),
    /// Write a safe value, because the lease is about to expire.
    GoSafe,
    /// Feed the device's watchdog.
    Heartbeat,
}

/// A request to a device. Events hold it in a box, because they are moved often and it is by far
/// their largest payload.
#[derive(Clone, Debug)]
pub struct DeviceRequest {
    /// The sending node.
    pub node: usize,
    pub incarnation: Incarnation,
    pub session: SessionId,
    pub op: DeviceOp,
    /// The tag and value to write. `None` for heartbeats and for requests that do not write.
    pub write: Option<(TagPath, Value)>,
    /// The true time of the lease check.
    pub checked: SimTime,
    /// The time of the lease check on the node's wall clock.
    pub wall: Timestamp,
    /// When it was sent.
    pub sent: SimTime,
}

/// The result of a device request.
#[derive(Clone, Debug)]
pub enum DeviceResponse {
    /// The request succeeded.
    Done,
    /// The readings of all tags.
    Readings(BTreeMap<Name, Sample>),
    /// The device's fence refused the request, because it has seen a newer epoch.
    Refused,
    /// Nothing was sent.
    NotSent,
    /// No response arrived in time.
    Timeout,
}

/// An event for a client.
#[derive(Clone, Debug)]
pub enum ClientEvent {
    /// The client starts its next request.
    NextRequest,
    /// The response to the given attempt.
    Response(u64, Result<Reply, Rejection>),
    /// The given attempt timed out.
    Timeout(u64),
}
