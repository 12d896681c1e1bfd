//! Subcommands that read tags and send commands to them.

pub(crate) mod call;
pub(crate) mod cancel;
pub(crate) mod control;
pub(crate) mod countersign;
pub(crate) mod drift_and_hold;
pub(crate) mod get;
pub(crate) mod interlocks;
pub(crate) mod list_commands;
pub(crate) mod outage;
pub(crate) mod outcome;
pub(crate) mod ramp;
pub(crate) mod select;
pub(crate) mod set;
pub(crate) mod stop;
pub(crate) mod suggest;
pub(crate) mod typed_value;
pub(crate) mod watch;
pub(crate) mod why;
