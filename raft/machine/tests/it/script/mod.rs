//! The script interpreter: parses commands and site configurations, applies them to a state
//! machine, and prints the replies.

mod access;
pub(crate) mod alarms;
pub(crate) mod arguments;
pub(crate) mod control;
pub(crate) mod interpreter;
pub(crate) mod notifications;
pub(crate) mod operate;
pub(crate) mod ownership;
pub(crate) mod print;
pub(crate) mod show;
pub(crate) mod site_config;
