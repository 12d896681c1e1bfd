//! The services of the client API. `labkeeper-server` offers them over gRPC and HTTP, and the EPICS
//! servers call them directly. This crate must not depend on those transports.
//!
//! Any node serves any request. The Raft layer forwards leader-only work to the leader, in at most
//! one hop.
//!
//! Where requests are checked:
//! - Authentication and authorization: `auth`. `node/server/src/table.rs` lists the permission that
//!   each call requires.
//! - Rate limits: `auth` limits unauthenticated connections per address, concurrent calls per token
//!   and password guesses. `commit` limits pending proposals.
//! - Deduplication: `commit` attaches the request id that makes an operation idempotent. The state
//!   machine detects the duplicates.

pub mod access;
pub mod alarms;
mod arguments;
pub mod arrays;
pub mod audit;
pub mod auth;
pub mod cluster;
mod command_span;
pub mod commands;
pub mod commit;
mod computed;
pub mod control;
pub mod device;
pub mod documents;
pub mod drain;
pub mod driver_hosts;
pub mod error;
pub mod explore;
pub mod failures;
mod formula_preview;
pub mod history;
pub mod http_client;
pub mod interlocks;
mod interruptions;
pub mod keys;
pub mod logbook;
pub mod measure;
mod measure_access;
mod message_fields;
pub mod metrics;
pub mod notifications;
pub mod oidc;
pub mod operate;
pub mod outage;
mod pagination;
pub mod presets;
pub mod ramp;
mod ramp_writes;
pub mod recovery;
mod remedy;
mod removal;
mod replace;
pub mod request;
pub mod run_data;
mod run_interruptions;
pub mod run_records;
pub mod runs;
pub mod services;
pub mod set_and_measure;
mod setpoint_origin;
pub mod site;
pub mod site_edit;
pub mod site_request;
mod site_review;
mod site_runs;
pub mod site_text;
pub mod site_time;
pub mod status;
pub mod stillness;
pub mod stop;
pub mod tags;
mod timeouts;
mod tree;
pub mod tree_routing;
mod trip_warnings;
mod unrecorded_trips;
pub mod voters;
pub mod watch;
pub mod wire;
