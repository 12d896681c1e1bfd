//! The observations that the invariants check. They record the actual events of a run, which no
//! simulated node can see.

use crate::clock::SimTime;
use crate::event::Incarnation;
use crate::half_alive::HalfAlive;
use labkeeper_model::{CommandId, Epoch, LogIndex, SessionId, Timestamp, Value};
use std::time::Duration;

/// An event that the invariants check.
#[derive(Clone, Debug)]
pub enum Observation {
    /// The newest log entry was committed and applied to the reference state machine.
    Committed,
    /// A node's replica returned a different result for an entry than the reference state machine.
    Diverged { node: usize, index: LogIndex },
    /// A node started to believe that it may control a segment.
    TookControl { node: usize, segment: usize },
    /// A node checked its lease and found that it may write.
    LeaseChecked {
        node: usize,
        segment: usize,
        session: SessionId,
    },
    /// A node read all tags of a device for the first time under an epoch.
    FirstReading {
        device: usize,
        node: usize,
        incarnation: Incarnation,
        epoch: Epoch,
    },
    /// A device's fence accepted an epoch.
    FenceClaimed { device: usize, epoch: Epoch },
    /// A node connected to a device that it does not control.
    NonOwnerConnected { device: usize, node: usize },
    /// A write took effect.
    Wrote(WriteRecord),
    /// A frozen process resumed.
    Unfrozen {
        node: usize,
        /// How long it was frozen.
        frozen: Duration,
    },
    /// The lasting fault has begun. No other fault is injected until it ends.
    LastingFault(HalfAlive),
    /// The lasting fault is about to end.
    LastingFaultOver,
    /// A node was killed or frozen for good. No other fault occurs in this run.
    NodeDied { node: usize },
    /// The devices of a segment or their paths have failed. No other fault occurs in this run.
    FieldOutage { until: SimTime },
    /// All faults have ended.
    FaultsEnded,
    /// A client received the acknowledgement that its setpoint is committed.
    Acknowledged { id: CommandId },
    /// The run ends.
    End,
}

/// A write as the device received it.
#[derive(Clone, Debug)]
pub struct WriteRecord {
    pub device: usize,
    /// The node that sent the write.
    pub node: usize,
    pub incarnation: Incarnation,
    pub session: SessionId,
    pub epoch: Epoch,
    /// The true time of the lease check.
    pub checked: SimTime,
    /// The time of the lease check on the node's wall clock.
    pub wall: Timestamp,
    /// When it was sent.
    pub sent: SimTime,
    /// When it took effect.
    pub effective: SimTime,
    /// The command that this write executes, if any.
    pub command: Option<CommandId>,
    /// The written value. `None` for a heartbeat.
    pub value: Option<Value>,
}
