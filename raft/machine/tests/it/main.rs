//! Tests the state machine through its public interface.

mod access;
mod actors;
mod alarms;
mod bounds;
mod delivery;
mod documents;
mod failover;
mod feature_levels;
mod generate;
mod keys;
mod late_renewals;
mod logbook;
mod messages;
mod oidc;
mod operate;
mod outage;
mod owner_alarms;
mod path_failover;
mod properties;
mod restores;
mod run_records;
mod runs;
mod script;
mod scripts;
mod steps;
mod time_correction;
