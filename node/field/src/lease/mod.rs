//! The node's lease: opens and renews its session, publishes it to the write path, and expires
//! other nodes' sessions on the leader.
//!
//! # Write fencing
//!
//! The node writes to a device only if its lease outlasts the write, and the replicated state names
//! it as the segment's owner under the granted epoch (A12). The bus runs two checks immediately
//! before it sends a write:
//!
//! 1. The write rules (`segment/write_rules.rs`) check the session, the epoch, the holds and the
//!    interlocks. A command adds its deadline and its state. Handshakes and claims write no tag,
//!    and have only the lease check.
//! 2. The lease check, built in [`crate::segment::Segment::open`], calls
//!    [`handle::LeaseHandle::check_write_fence`]. It also blocks a moved device until its previous
//!    owner has released it (A15). It reads the clock last, because every other check can wait for
//!    a lock.
//!
//! These checks cannot stop a process that freezes between the check and the send. Only fencing at
//! the device or its gate stops that write. For this, the bus presents the epoch as a fencing
//! token.

pub mod handle;
pub mod leader;
pub mod session;
