//! Subcommands for operators: tags, actions, alarms, interlocks and history.

pub(crate) mod alarms;
pub(crate) mod cancel;
pub(crate) mod control;
pub(crate) mod countersign;
pub(crate) mod drift_and_hold;
pub(crate) mod get;
pub(crate) mod history;
pub(crate) mod interlocks;
pub(crate) mod list_commands;
pub(crate) mod logbook;
pub(crate) mod outage;
pub(crate) mod outcome;
pub(crate) mod ramp;
pub(crate) mod run;
pub(crate) mod runs;
pub(crate) mod select;
pub(crate) mod set;
pub(crate) mod stop;
pub(crate) mod suggest;
mod typed_value;
pub(crate) mod watch;
pub(crate) mod why;
