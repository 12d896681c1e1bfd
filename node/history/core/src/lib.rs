//! The history core: decides which readings are recorded, defines the record format and builds
//! query results. It does no I/O; the caller passes in time and bytes.
//!
//! ```text
//!   reading ─► filter ─► record, in a stream ─► bytes: journal, other nodes
//!                             │
//!                             ├─► head, by tag ─► query result: sample runs and gaps ─► trend: aggregated points
//!                             └─► chunks ─► Parquet files, kept for years ──┘
//! ```
//!
//! A *stream* is the sequence of records that the owner of a segment writes under one epoch. Every
//! grant of a segment takes the next epoch, so a stream only ever has one writer. Its records are
//! numbered, and every node has the same bytes under the same number. To merge the copies of
//! several nodes, it is therefore enough to take the longest.
//!
//! A stream is divided into *chunks* of several minutes. Each chunk can be read without the earlier
//! ones, and is evicted as a whole when space runs out.

pub mod block_ends;
pub mod clock;
pub mod csv;
mod edges;
pub mod exchange;
pub mod expected;
pub mod files;
pub mod filter;
pub mod footer;
pub mod gap;
mod gap_set;
pub mod head;
mod held_hours;
pub mod holes;
pub mod hourly;
pub mod import;
pub mod import_conflicts;
pub mod import_overlap;
pub mod import_periods;
mod imported_time;
pub mod inventory;
pub mod lag;
pub mod origins;
mod outdated_hours;
mod overlay;
mod packed_rows;
pub mod placement;
pub mod query;
pub mod readings;
pub mod record;
pub mod removal;
mod renamed;
pub mod restore;
mod rollup_overlay;
pub mod rows;
pub mod runs;
pub mod series;
pub mod setpoints;
pub mod silence;
pub mod sources;
pub mod spacing;
pub mod span;
pub mod statistics;
pub mod steps;
pub mod stored_value;
mod summary;
pub mod trend;
pub mod wide;
pub mod wire;

use labkeeper_model::Epoch;

/// Identifies the records that one owner wrote for one segment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    pub segment: String,
    /// The ownership epoch under which the stream was recorded.
    pub epoch: Epoch,
}
