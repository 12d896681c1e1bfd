//! Defines this crate's Raft types, and aliases for the openraft types that are instantiated with
//! them. They are generic over the async runtime, so that the log store and the state machine run
//! unchanged in the simulation.
//!
//! Disk and wire encodings are in `codec`.

use bytes::Bytes;
use labkeeper_machine::{Rejection, Reply};
use labkeeper_model::{LogIndex, NodeId};
use openraft::impls::leader_id_adv;
use openraft::{RaftTypeConfig, alias};
use openraft_rt::{AsyncRuntime, Instant as _};
use openraft_rt_tokio::TokioRuntime;
use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// The openraft type configuration for the runtime `Rt`.
pub struct Types<Rt>(PhantomData<fn() -> Rt>);

impl<Rt: AsyncRuntime> RaftTypeConfig for Types<Rt> {
    type D = EncodedBatch;
    type R = Replies;
    type NodeId = NodeId;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Member>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = Rt;
    type Responder<T>
        = openraft::impls::OneshotResponder<Self, T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Identifies a leader by term and node. Two nodes may lead in the same term, one after the other,
/// so neither part alone identifies the author of an entry.
pub type LeaderId = leader_id_adv::LeaderId<u64, NodeId>;
/// A vote that was granted or requested.
pub type Vote = openraft::Vote<LeaderId>;
/// Identifies a log entry.
pub type LogId = openraft::LogId<LeaderId>;
/// The contents of a log entry.
pub type Payload = openraft::EntryPayload<EncodedBatch, Membership>;
pub type Entry = openraft::Entry<LeaderId, Payload>;
/// The voters and learners.
pub type Membership = openraft::Membership<NodeId, Member>;
/// The voters and learners with the entry that set them.
pub type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
/// A snapshot's last log id and membership.
pub type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
/// A snapshot's metadata and bytes.
pub type Snapshot = openraft::Snapshot<LeaderId, Membership, Bytes>;
/// openraft's metrics.
pub type Metrics<Rt> = openraft::RaftMetrics<Types<Rt>>;
/// openraft's metrics about role, leader and membership.
pub type ServerMetrics<Rt> = openraft::metrics::RaftServerMetrics<Types<Rt>>;
/// The result of a write.
pub type WriteResult<Rt> = openraft::raft::ClientWriteResult<Types<Rt>>;
/// A handle to the Raft core.
pub type RaftOf<Rt> = openraft::Raft<Types<Rt>, crate::replica::StateMachine<Rt>>;
/// The handle to the Raft core on tokio.
pub(crate) type Raft = RaftOf<TokioRuntime>;
/// The type configuration on tokio.
pub(crate) type TypeConfig = Types<TokioRuntime>;
/// A request to append entries.
pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
/// An error of an RPC to another node.
pub(crate) type RpcError = openraft::errors::RPCError<TypeConfig>;
/// The receiving half of a oneshot channel.
pub(crate) type Receiver<Rt, T> = alias::OneshotReceiverOf<Types<Rt>, T>;

/// The commands that the leader put into one entry, encoded as a `v1::Batch`. Each command is
/// encoded only once, by the node that proposed it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EncodedBatch(pub Bytes);

impl fmt::Display for EncodedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes", self.0.len())
    }
}

impl fmt::Debug for EncodedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The state machine's reply to each command of an entry, in order. Empty for entries without
/// commands.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replies(pub Vec<Result<Reply, Rejection>>);

/// A member's address in the Raft membership. If the state machine has a record of the node, the
/// address there is newer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// gRPC address, `host:port`. It is shared, because a follower's Raft core clones the leader's
    /// address for each message.
    pub grpc: Arc<str>,
}

/// The outcome of a committed command.
#[derive(Clone, Debug, PartialEq)]
pub struct ProposalOutcome {
    /// The state machine's reply.
    pub reply: Result<Reply, Rejection>,
    /// The index of the entry that carried the command. A node that has applied this entry sees the
    /// outcome.
    pub log_index: LogIndex,
}

/// Returns the time since a quorum last acknowledged the leader.
pub(crate) fn time_since_quorum_ack<Rt: AsyncRuntime>(metrics: &Metrics<Rt>) -> Option<Duration> {
    metrics
        .last_quorum_acked
        .map(|at| Rt::Instant::now().saturating_duration_since(at.into_inner()))
}

// These are written by hand, because `derive` would require the runtime type to implement the
// traits too.
impl<Rt> Clone for Types<Rt> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<Rt> Copy for Types<Rt> {}
impl<Rt> Default for Types<Rt> {
    fn default() -> Self {
        Self(PhantomData)
    }
}
impl<Rt> fmt::Debug for Types<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Types")
    }
}
impl<Rt> PartialEq for Types<Rt> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<Rt> Eq for Types<Rt> {}
impl<Rt> PartialOrd for Types<Rt> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<Rt> Ord for Types<Rt> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}
