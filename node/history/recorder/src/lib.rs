//! Stores the history: in a journal, in memory for recent data, and in Parquet files for the long
//! term.
//!
//! ```text
//!   buses ─► input ─► filter ─► buffer ─┐  once a second: one write, one sync
//!                                       ├────────► writer ─► journal ─► head ─────► queries
//!   other nodes' records ─► arrivals ───┘                      │          │            ▲
//!                                          other nodes ◄───────┘          └─ compactor ─► file store
//! ```
//!
//! A bus never waits for the recorder. No record is visible before it is on disk, so a record
//! number never reappears with different content after a power cut.
//!
//! This crate knows nothing about consensus, clients or the transport of records.

mod backup;
mod check;
mod compactor;
mod exchange;
#[cfg(test)]
mod expired_import_tests;
mod export;
mod file_store;
mod files_failure;
mod first_copy;
#[cfg(test)]
mod fixture;
pub mod folder;
mod follow;
mod former_names;
#[cfg(test)]
mod held_values_tests;
mod import;
mod import_overlap;
pub mod input;
mod journal;
mod missing;
mod mount;
mod names;
#[cfg(test)]
mod oracle;
mod overload;
mod placement;
mod pull_window;
mod query;
mod recorder;
mod removal;
#[cfg(test)]
mod removal_tests;
mod retention;
mod rollups;
mod run;
mod runs;
mod segment_query;
#[cfg(test)]
mod segment_query_tests;
mod setpoints;
#[cfg(test)]
mod simulation;
mod sources;
mod stall;
mod writer;

pub use check::StorageUsage;
pub use compactor::Retention;
pub use export::ExportedDays;
pub use follow::{FollowBatch, SeriesInfo, TimedValue};
pub use former_names::{PreviousName, QueriedTag};
pub use import_overlap::{CompareError, ImportComparison, Keep, Overlap};
pub use input::{Recording, TagInput};
pub use labkeeper_parquet::{RunReader, RunWriter};
pub use overload::LatestLosses;
pub use pull_window::PullWindow;
pub use query::{QueryOptions, TooManyRows};
pub use recorder::Recorder;
pub use removal::{RemovalError, RemovalPlan};
pub use run::{RecorderConfig, run};
pub use runs::RunStore;
pub use setpoints::{CommittedSetpoint, SetpointCursor};
