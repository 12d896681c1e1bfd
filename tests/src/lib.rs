//! The harness for system tests. Tests see only what a user sees: the `labkeeper` binary, its gRPC
//! and HTTP APIs, and the simulated devices' own log of writes. Nothing here accesses a node's
//! internals.
//!
//! ```text
//! Cluster ---- starts ---->  Plant       labkeeper sim: every device, and a log of every write
//!    |                       Node x n    labkeeper node: can be killed, paused and restarted
//!    |                         +-- Client   gRPC and HTTP client of one node
//!    +---- reads a ------->  Lab         the site configuration
//! cli                        runs the same binary as a command-line client
//! Oracle                     checks that acknowledged commands are never lost or changed
//! ```
//!
//! [`repo`] is separate: it reads the repository's own files, for the tests that enforce the
//! repository's rules.

pub mod chaos;
pub mod distribution;
pub mod doc_section;
pub mod effort;
pub mod harness;
pub mod repo;
pub mod services;
pub mod skip;
pub mod timing;

pub use chaos::evidence::Evidence;
pub use chaos::nemesis::{Nemesis, Step, Victim};
pub use chaos::oracle::Oracle;
pub use harness::client::Client;
pub use harness::cluster::Cluster;
pub use harness::lab::Lab;
pub use harness::node::Node;
pub use harness::plant::Plant;
pub use harness::setup::Setup;
pub use services::mock_receivers::MockReceivers;
