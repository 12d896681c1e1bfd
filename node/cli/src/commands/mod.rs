//! The subcommands, grouped by their subject.

pub(crate) mod alarms;
pub(crate) mod cluster;
pub(crate) mod documents;
pub(crate) mod history;
pub(crate) mod host;
pub(crate) mod logbook;
pub(crate) mod presets;
pub(crate) mod runs;
pub(crate) mod site;
pub(crate) mod stop;
pub(crate) mod tags;
