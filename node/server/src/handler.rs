//! The functions that can serve a call. A handler has this form:
//!
//! ```text
//! async fn name(services: &Services, request: v1::NameRequest) -> Result<v1::NameResponse, ApiError>
//! ```
//!
//! - In place of `Services`, it may take only the part that it needs: `Proposals`, `Cluster` or
//!   `Tags`.
//! - It may take a `tonic::Request` with the message, if it needs the headers or the connection.
//! - Its error may be a `tonic::Status`, for example to pass on another node's error.
//! - For a streaming call, it returns a stream of results.

use labkeeper_api::error::ApiError;
use labkeeper_api::services::Services;
use std::sync::Arc;
use tonic::Status;

/// A handler of the request `R`. `Types` has the other types of its signature, which the compiler
/// infers.
pub(crate) trait Handler<R, Types>: Copy + Send + Sync + 'static {
    type Response: Send + 'static;
    type Error: Into<Status> + Into<ApiError> + 'static;

    fn handle(
        self,
        services: Arc<Services>,
        request: R,
    ) -> impl Future<Output = Result<Self::Response, Self::Error>> + Send + 'static;
}

impl<F, Part, R, T, E> Handler<R, (Part, T, E)> for F
where
    F: for<'a> SendAsyncFn<&'a Part, R, Result<T, E>> + Copy + Send + Sync + 'static,
    Services: AsRef<Part>,
    Part: 'static,
    R: Send + 'static,
    T: Send + 'static,
    E: Into<Status> + Into<ApiError> + 'static,
{
    type Response = T;
    type Error = E;

    async fn handle(self, services: Arc<Services>, request: R) -> Result<T, E> {
        self.start(AsRef::<Part>::as_ref(&*services), request).await
    }
}

/// An `async fn` with two arguments whose future is `Send`. The standard `AsyncFn` cannot state
/// that bound.
pub(crate) trait SendAsyncFn<A, B, Output> {
    type Future: Future<Output = Output> + Send;

    fn start(self, first: A, second: B) -> Self::Future;
}

impl<F: FnOnce(A, B) -> Fut, A, B, Fut: Future<Output = Output> + Send, Output>
    SendAsyncFn<A, B, Output> for F
{
    type Future = Fut;

    fn start(self, first: A, second: B) -> Fut {
        self(first, second)
    }
}
