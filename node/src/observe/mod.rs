//! A node's self-monitoring: alarms about its clock and disk, its reading rate, and the systemd
//! watchdog.

mod alarm_changes;
mod clock_jump;
mod disk_usage;
mod host_services;
pub mod node_alarms;
pub(crate) mod open_files;
pub mod rate;
pub mod watchdog;
