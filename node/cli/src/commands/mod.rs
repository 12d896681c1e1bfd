//! The subcommands, grouped by their subject.

pub(crate) mod cluster;
pub(crate) mod documents;
pub(crate) mod host;
pub(crate) mod presets;
pub(crate) mod site;
pub(crate) mod tags;
