//! The client API of a node: gRPC for programs, and HTTP and a WebSocket (the live socket) for browsers. Both transports are thin layers
//! over the same services and return the same errors.
//!
//! Dependencies point one way: from the transports (`grpc`, `http`) to the service modules, and from both to `auth`.
//!
//! Any node serves any request. The Raft layer forwards leader-only work to the leader, in at most one hop.
//!
//! Where requests are checked:
//! - Authentication and authorization: `auth`. Its `permissions` module lists the permission that each call requires.
//! - Rate limits: `auth` limits unauthenticated connections per address, concurrent calls per token and password guesses.
//!   `commit` limits pending proposals.
//! - Deduplication: `commit` attaches the request id that makes an operation idempotent. The state machine detects the duplicates.

mod access;
pub mod alarms;
mod arguments;
pub mod arrays;
mod audit;
pub mod auth;
pub mod cluster;
pub mod commands;
pub mod commit;
mod computed;
pub mod control;
mod documents;
pub mod drain;
pub mod error;
mod formula_preview;
pub mod grpc;
pub mod history;
pub mod http;
pub mod interlocks;
mod interruptions;
mod keys;
mod logbook;
mod measure;
mod measure_access;
pub mod metrics;
pub mod notifications;
pub mod operate;
pub mod outage;
mod pagination;
mod presets;
pub mod ramp;
mod replace;
pub mod request;
mod runs;
pub mod services;
mod set_and_measure;
mod setpoint_origin;
pub mod site;
mod site_time;
pub mod status;
pub mod stillness;
pub mod stop;
pub mod tags;
mod timeouts;
pub mod tree;
mod trip_warnings;
mod voters;
pub mod watch;
pub mod wire;
