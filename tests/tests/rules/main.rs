//! The repository's rules. Each failure message explains its rule.

mod architecture;
mod compilation;
mod driver_boundary;
mod limits;
mod messages;
mod reference;
mod system_alarms;
mod tag_keys;
mod tidy;
