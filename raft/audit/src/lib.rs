//! The archive of the audit log. The replicated state holds the newest entries, and each node keeps
//! all entries in immutable files.
//!
//! ```text
//!   applied entries ──► Archive: a queue of blocks ──► Store: files ◄── other nodes, backups, the site before a restore
//!          └──────────────────────┴───────────────────────┴──► View, for queries
//! ```
//!
//! This crate does not depend on consensus, sockets or clocks.

mod archive;
mod block;
pub mod copies;
pub mod file;
mod index;
pub mod record;
mod store;
#[cfg(test)]
mod tests;
mod view;

pub use archive::Archive;
pub use block::{BLOCK_ENTRIES, Block};
pub use index::{Index, Numbers};
pub use store::Store;
pub use view::{Part, View};
