//! Subcommands that read tags and send commands to them.

mod action_argument;
pub(crate) mod call;
pub(crate) mod cancel;
pub(crate) mod control;
pub(crate) mod countersign;
pub(crate) mod drift_and_hold;
pub(crate) mod formats;
pub(crate) mod get;
pub(crate) mod interlocks;
pub(crate) mod list;
pub(crate) mod list_commands;
pub(crate) mod outage;
pub(crate) mod outcome;
pub(crate) mod program_tags;
pub(crate) mod ramp;
mod rate;
pub(crate) mod select;
pub(crate) mod set;
mod slow_setpoint;
pub(crate) mod suggest;
pub(crate) mod typed_value;
pub(crate) mod watch;
pub(crate) mod why;
