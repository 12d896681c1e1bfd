//! The state of the cluster itself: its nodes, keys, feature level and time, and its recovery from
//! a backup.

pub mod allowed_voters;
pub(crate) mod feature_level;
pub mod keys;
pub(crate) mod nodes;
pub(crate) mod recovery;
pub(crate) mod time_correction;
