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
//!
//! [`boxed`] erases a handler's types, so that the code for gRPC and HTTP is compiled only once.

use futures::future::BoxFuture;
use labkeeper_api::error::ApiError;
use labkeeper_api::services::Services;
use labkeeper_proto::erased::AnyMessage;
use std::sync::Arc;
use tonic::Status;

/// An `async fn` with two arguments. Unlike the standard `AsyncFn`, it names its future, so that a
/// function can require `Future: Send`.
///
/// That bound must stay out of this trait and its implementation. The compiler would prove it again
/// for each use of the trait, and each proof visits everything that the handler awaits.
pub(crate) trait Handler<Part, R, Output>: Copy + Send + Sync + 'static {
    type Future: Future<Output = Output>;

    fn start(self, part: Part, request: R) -> Self::Future;
}

impl<F, Part, R, Fut, Output> Handler<Part, R, Output> for F
where
    F: FnOnce(Part, R) -> Fut + Copy + Send + Sync + 'static,
    Fut: Future<Output = Output>,
{
    type Future = Fut;

    fn start(self, part: Part, request: R) -> Fut {
        self(part, request)
    }
}

/// A handler without its types. `Output` is a message or a stream of messages.
pub(crate) type BoxedHandler<Output> =
    Arc<dyn Fn(Arc<Services>, AnyMessage) -> HandlerFuture<Output> + Send + Sync>;

type HandlerFuture<Output> = BoxFuture<'static, Result<Output, HandlerError>>;

/// Erases the types of a handler. The result must be called with an `R`.
pub(crate) fn boxed<H, Part, R, T, E, Output>(
    handler: H,
    erase_response: fn(T) -> Output,
) -> BoxedHandler<Output>
where
    H: for<'a> Handler<&'a Part, R, Result<T, E>, Future: Send>,
    Services: AsRef<Part>,
    Part: Sync + 'static,
    R: Send + 'static,
    T: 'static,
    E: Into<HandlerError> + 'static,
    Output: 'static,
{
    Arc::new(move |services: Arc<Services>, request: AnyMessage| {
        Box::pin(async move {
            let part = AsRef::<Part>::as_ref(&*services);
            match handler.start(part, request.into_typed::<R>()).await {
                Ok(response) => Ok(erase_response(response)),
                Err(error) => Err(error.into()),
            }
        })
    })
}

/// The error of a handler. It keeps its form until the transport is known, because a conversion can
/// lose details.
pub(crate) enum HandlerError {
    Api(ApiError),
    Grpc(Status),
}

impl From<ApiError> for HandlerError {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

impl From<Status> for HandlerError {
    fn from(status: Status) -> Self {
        Self::Grpc(status)
    }
}

impl From<HandlerError> for ApiError {
    fn from(error: HandlerError) -> Self {
        match error {
            HandlerError::Api(error) => error,
            HandlerError::Grpc(status) => status.into(),
        }
    }
}

impl From<HandlerError> for Status {
    fn from(error: HandlerError) -> Self {
        match error {
            HandlerError::Api(error) => error.into(),
            HandlerError::Grpc(status) => status,
        }
    }
}
