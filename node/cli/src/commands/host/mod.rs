//! Subcommands that run on a host, or manage the node that is installed there.

pub(crate) mod about;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod gate;
pub(crate) mod node;
pub(crate) mod rejoin;
pub(crate) mod restart;
pub(crate) mod setup;
pub(crate) mod support;
