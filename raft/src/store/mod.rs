//! The node's durable storage: the data directory, the Raft log and snapshots.
//!
//! ```text
//!   data_dir/
//!     lock            held while a process has the directory open
//!     identity        format, instance id, node name, site id, node id                              (data_dir.rs)
//!     log/            sled: the vote, other marks, the snapshot's name; in format 1, the entries    (sled.rs, layout.rs)
//!     entries/        from format 2 on: the entries, in append-only files                           (journal/)
//!     log-end         the last known end of the log, to detect truncation                           (end_mark.rs)
//!     closed          present while the site requires authentication; never moved aside             (data_dir.rs)
//!     snapshot/       one file per snapshot; only the one that the log names is current             (snapshots.rs)
//!     spare/          empty files that hold disk space for the entries                              (reserve.rs)
//!     damaged-<s>/    corrupt data that was moved aside for inspection
//!
//!   append, save_vote, truncate, purge                                (log.rs)
//!        |  Submission: operations and a completion callback
//!        v
//!   single writer: commits all queued submissions as one durable      (writer.rs)
//!        |         round, then runs their callbacks
//!        v
//!   Disk: entries, and marks (small named values)                     (disk.rs)
//! ```
//!
//! The single writer puts votes and entries into one total order. A vote is durable before it is
//! granted, and an entry before it is acknowledged. A failed write is never retried, because data
//! that a failed `fsync` dropped is lost without a trace. The process exits instead, and the next
//! process reads the data that actually reached the disk.

pub mod data_dir;
pub mod disk;
pub(crate) mod end_mark;
mod entry_cache;
pub mod journal;
pub mod layout;
pub mod log;
#[cfg(test)]
mod memory_disk;
mod recover;
pub mod reserve;
pub mod sled;
pub mod snapshots;
pub mod writer;
