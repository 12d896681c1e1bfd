//! Erlang/OTP-style supervision trees on tokio. A failed task is restarted at the lowest level of
//! the tree that fixes the fault.
//!
//! ```text
//!   system.rs  inspects and changes the whole tree            children.rs  a handle to one supervisor
//!        │                                                        │
//!        ▼                                                        ▼
//!   cell.rs    one status per child ◄─updates─ tree.rs  the shell: one task per supervisor ◄── command.rs
//!                                                │ queries                 │ spawns
//!                                                ▼                         ▼
//!   group/     which children run, and their     decide.rs intensity.rs    incarnation.rs  one task per child
//!              start and stop order              backoff.rs check.rs       context.rs      the child's context
//! ```
//!
//! `group`, `decide`, `intensity`, `backoff` and `check` do no I/O, and take the time and random
//! numbers as arguments. The other modules wait and spawn tasks.
//!
//! The guarantees follow OTP. An *incarnation* is one run of a child, from its start to its exit.
//!
//! - Children start in order. Each child starts when the earlier ones are ready.
//! - Children stop in reverse order. A child that misses its shutdown deadline is aborted.
//! - A failed child is restarted together with its dependents, up to a restart limit. Beyond the
//!   limit, the failure escalates to the parent supervisor, or the child is quarantined.
//! - A child never has two incarnations at once. The next one starts only after the previous one
//!   has been fully dropped, even after an abort.
//! - When a supervisor exits for any reason, its whole subtree is stopped.
//!
//! ```
//! use labkeeper_supervision::{ChildSpec, State, Strategy, SupervisorSpec, System};
//! use std::time::Duration;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let bus = ChildSpec::worker("bus", |context| async move {
//!     context.ready();
//!     context.cancelled().await;
//!     Ok(())
//! });
//! let spec = SupervisorSpec { strategy: Strategy::OneForOne, intensity: 5, period: Duration::from_secs(10), children: vec![bus] };
//! let (system, root) = System::new("node", spec)?;
//! let stop = tokio_util::sync::CancellationToken::new();
//! let running = tokio::spawn(root.run(stop.clone()));
//!
//! let mut changes = system.changes();
//! changes.wait_for(|_| system.find("node/bus").is_some_and(|bus| bus.state == State::Running)).await?;
//! stop.cancel();
//! running.await??;
//! # Ok(())
//! # }
//! ```
//!
//! The crate does not depend on devices, nodes or leases. Its only state outside a [`System`] is
//! the process's panic hook. It cannot stop a child that blocks its thread. Such a child is shown
//! as stopping and busy, and is not replaced.

// This crate is a public interface.
#![warn(missing_docs)]

mod backoff;
mod cell;
mod check;
mod children;
mod command;
mod context;
mod decide;
mod exit;
mod group;
mod incarnation;
mod intensity;
mod member;
mod panic;
mod spec;
mod status;
mod system;
mod tree;

pub use backoff::Backoff;
pub use check::{SpecError, SpecFault};
pub use children::Children;
pub use command::CommandError;
pub use context::Context;
pub use decide::{Scope, Verdict, decide};
pub use exit::{Exit, GaveUp, Panic, Reason};
pub use intensity::RestartWindow;
pub use panic::set_capture_backtraces;
pub use spec::{
    ChildError, ChildFuture, ChildSpec, OnGiveUp, Restart, Role, Start, Strategy, SupervisorSpec,
};
pub use status::{ChildStatus, Kind, MailboxStats, Past, State};
pub use system::{Root, System};

/// Reads tokio's monotonic clock, which tests can pause.
fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}
