//! The transports of the client API: gRPC for programs, and HTTP and a WebSocket (the live socket)
//! for browsers. Both are thin layers over the services in `labkeeper-api`, and return the same
//! errors. Neither uses the other.
//!
//! Start at `table.rs`, which lists every call with its permission, its handler and its route.

pub mod grpc;
mod handler;
pub mod http;
mod reauthorize;
mod rpc;
mod table;

pub use rpc::{Description, describe};
