//! Wire and disk formats: the types generated from `proto/labkeeper/v1`, and their conversions to
//! and from the model's types.
//!
//! Internal refactoring must not change the formats, so this crate does not depend on the state
//! machine, the drivers or the node.

// This crate is a public interface.
#![warn(missing_docs)]

mod call;
// For the node's own servers. It is not part of the public interface.
#[doc(hidden)]
pub mod codec;
pub mod convert;
// Like `codec`, it is not part of the public interface.
#[doc(hidden)]
pub mod erased;

pub use call::Call;

/// The generated messages, clients and servers of package `labkeeper.v1`.
pub mod v1 {
    #![allow(
        clippy::all,
        clippy::pedantic,
        clippy::unwrap_used,
        missing_docs,
        unreachable_pub,
        reason = "generated code"
    )]
    tonic::include_proto!("labkeeper.v1");
    include!(concat!(env!("OUT_DIR"), "/labkeeper.v1.serde.rs"));
}

/// The descriptors of all .proto files, for gRPC server reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
