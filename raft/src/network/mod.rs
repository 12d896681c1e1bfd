//! The Raft transport over gRPC.
//!
//! ```text
//!   openraft core --Dialer--> Link --+-- append lane ------ one long stream, pipelined --------+--> RaftRpc --> core
//!                                    +-- heartbeat lane --- votes, heartbeats, transfers ------+
//!                                    +-- snapshot lane ---- header, parts ---------------------+
//! ```
//!
//! Each lane is a separate connection, so that no heartbeat waits behind a snapshot or a megabyte
//! of entries. Large messages are paced to the capacity of the link, so that heartbeats do not
//! queue in the network either. Every call names its site and its target node, so a different node
//! that has taken over an address rejects the call.

pub(crate) mod append;
pub(crate) mod client;
pub(crate) mod errors;
pub(crate) mod flow_control;
pub(crate) mod parts;
pub(crate) mod pool;
pub(crate) mod rpc_metadata;
pub mod server;
pub(crate) mod snapshot;
pub(crate) mod window;

/// Maximum size of a gRPC message. It is about twice the size of an entry with the largest command
/// (`propose::COMMAND_BYTES_MAX`, 32 MiB).
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum size of a snapshot chunk for a node of version 0.1. Sending one takes 100 ms on a 100
/// Mbit/s network.
pub const CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// Maximum size of an incoming snapshot. The largest site (100,000 tags) with 100,000 recorded
/// commands takes about 100 MB.
pub const SNAPSHOT_BYTES_MAX: u64 = 512 * 1024 * 1024;
