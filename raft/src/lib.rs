//! Raft consensus on top of openraft: carries a command from any node to the state machine of every
//! node.
//!
//! ```text
//!   any node                         the leader                                        every node
//!   --------                         ----------                                        ----------
//!   Cluster::propose --(encoded)--> Proposer: many commands, one entry, one timestamp
//!                                       |
//!                                    openraft --- append ---> followers (network/) --+
//!                                       |                                            |
//!                                    LogStore (store/) <-----------------------------+  durable before it is acknowledged
//!                                       |
//!                                    committed by a majority
//!                                       |
//!                                    StateMachine (replica.rs) --> Machine::apply --> state, effects
//!   outcome <------(reply)----------    |
//! ```
//!
//! Guarantees:
//! * An acknowledged command is on the disks of a majority. It survives a simultaneous power loss
//!   on all nodes.
//! * A command is sent to one leader, once. If its outcome cannot be known, it is reported as in
//!   doubt.
//! * A vote is durable before it is granted. A node that has lost its disk rejoins under a new node
//!   id.
//! * A read after [`Cluster::read_barrier`] includes everything that was committed before that
//!   call.
//!
//! Methods that many callers await return a boxed future. The body of an `async fn` would be
//! compiled again in each crate that awaits it, with the parts of openraft and tonic that it uses.
//!
//! Only this crate depends on openraft, and only `types.rs` spells out openraft's type parameters.
//! The crate does not depend on devices, clients or the meaning of commands.

mod audit_transfer;
pub mod backup;
mod cluster;
pub mod codec;
mod command_log;
mod command_signals;
mod compare;
pub mod error;
mod fault;
mod feature_level;
mod forward;
mod health;
mod keys;
pub mod leader_monitor;
mod lone_voter;
mod majority_time;
mod membership;
mod metrics;
pub mod network;
pub mod options;
mod propose;
pub mod recovery;
pub mod replica;
mod retry;
pub mod rollback_check;
mod run_blocking;
mod shared_state;
mod site_clock;
mod snapshot_repair;
mod start;
mod state_hash;
mod state_watch;
mod status;
pub mod store;
pub mod types;

pub use cluster::Cluster;
pub use compare::StateAgreement;
pub use error::{ClusterError, OpenError, ProposeError};
pub use fault::Fault;
pub use health::{HealthFindings, LeaderSight};
pub use membership::{JoinStage, readiness, voters};
pub use metrics::ConsensusMetrics;
pub use options::{Options, Timing};
pub use propose::COMMAND_BYTES_MAX;
pub use run_blocking::run_blocking;
pub use site_clock::{ClockJump, SiteClock};
pub use state_watch::StateWatch;
pub use status::{RaftStatus, Role};
pub use store::data_dir::Identity;
pub use types::ProposalOutcome;
