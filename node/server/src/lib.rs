//! The transports of the client API: gRPC for programs, and HTTP and a WebSocket (the live socket) for browsers. Both are thin layers over
//! the services in `labkeeper-api`, and return the same errors. Neither uses the other.

pub mod grpc;
pub mod http;
#[cfg(test)]
mod reference_tests;

use labkeeper_api::services::Services;

/// Implements the generated service traits.
struct Handlers(Services);

impl std::ops::Deref for Handlers {
    type Target = Services;
    fn deref(&self) -> &Services {
        &self.0
    }
}
