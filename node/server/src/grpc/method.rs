//! Serves one gRPC method: decodes its request, calls its handler and encodes the responses.

use crate::handler::BoxedHandler;
use axum::http;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, Stream, StreamExt as _, TryFutureExt as _};
use labkeeper_api::services::Services;
use labkeeper_proto::codec::SmallBufferCodec;
use labkeeper_proto::erased::{AnyMessage, ErasedCodec};
use prost::Message;
use std::any::type_name;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tower::{Service, service_fn};

/// Decodes the requests `M` and encodes the responses `T` of one call.
pub(super) type Coder<M, T> = Grpc<SmallBufferCodec<T, M>>;
type ResponseFuture = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;
/// Its arguments are the services, the maximum size of a request message, and the request.
type Serve = dyn Fn(Arc<Services>, usize, http::Request<Body>) -> ResponseFuture + Send + Sync;

/// One gRPC method, with the types of its messages erased so that all methods fit in one table.
pub(crate) struct Method {
    pub(super) serve: Box<Serve>,
    /// See [`crate::Description::signature`].
    pub(crate) signature: (&'static str, &'static str, bool),
}

/// The request that a handler takes: the message `M` alone, or with its headers and its connection.
pub(crate) trait FromGrpc<M>: Send + Sync + 'static {
    /// Converts a request that contains an `M` into a `Self`.
    fn from_grpc(request: Request<AnyMessage>) -> AnyMessage;
}

impl<M: Message + 'static> FromGrpc<M> for M {
    fn from_grpc(request: Request<AnyMessage>) -> AnyMessage {
        request.into_inner()
    }
}

impl<M: Message + 'static> FromGrpc<M> for Request<M> {
    fn from_grpc(request: Request<AnyMessage>) -> AnyMessage {
        AnyMessage::new(request.map(AnyMessage::into_typed::<M>))
    }
}

/// The parts of a method that depend on the types of its messages.
#[derive(Clone, Copy)]
pub(crate) struct MessageTypes {
    codec: ErasedCodec,
    from_grpc: fn(Request<AnyMessage>) -> AnyMessage,
    request_name: &'static str,
    response_name: &'static str,
}

impl MessageTypes {
    /// Describes a method that receives `M`, passes it to its handler as `R`, and sends `T`.
    pub(crate) fn of<M, R, T>() -> Self
    where
        M: Message + Default + 'static,
        R: FromGrpc<M>,
        T: Message + 'static,
    {
        Self {
            codec: ErasedCodec::new::<T, M>(),
            from_grpc: R::from_grpc,
            request_name: type_name::<M>(),
            response_name: type_name::<T>(),
        }
    }
}

impl Method {
    /// Returns a method that is written by hand. Each one compiles its own copy of tonic's server.
    pub(super) fn new<M, T, F, Fut>(is_streaming: bool, serve: F) -> Self
    where
        M: Message + Default + 'static,
        T: Message + 'static,
        F: Fn(Coder<M, T>, Arc<Services>, http::Request<Body>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = http::Response<Body>> + Send + 'static,
    {
        let serve = move |services, bytes_max, request| {
            let coder = coder(SmallBufferCodec::default(), bytes_max);
            serve(coder, services, request)
                .map(Ok::<_, Infallible>)
                .boxed()
        };

        Self {
            serve: Box::new(serve),
            signature: (type_name::<M>(), type_name::<T>(), is_streaming),
        }
    }

    pub(crate) fn unary(types: MessageTypes, handler: BoxedHandler<AnyMessage>) -> Self {
        let serve = move |services, bytes_max, request: http::Request<Body>| -> ResponseFuture {
            let mut coder = coder(types.codec, bytes_max);
            let service = handler_service(types, handler.clone(), services);
            Box::pin(async move { Ok(coder.unary(service, request).await) })
        };

        Self {
            serve: Box::new(serve),
            signature: (types.request_name, types.response_name, false),
        }
    }

    pub(crate) fn stream(types: MessageTypes, handler: BoxedHandler<ResponseStream>) -> Self {
        let serve = move |services, bytes_max, request: http::Request<Body>| -> ResponseFuture {
            let mut coder = coder(types.codec, bytes_max);
            let service = handler_service(types, handler.clone(), services);
            Box::pin(async move { Ok(coder.server_streaming(service, request).await) })
        };

        Self {
            serve: Box::new(serve),
            signature: (types.request_name, types.response_name, true),
        }
    }
}

fn coder<C: Codec>(codec: C, bytes_max: usize) -> Grpc<C> {
    // Every method accepts gzip, because a client may enable it for its whole channel. It shrinks a
    // site configuration to a tenth. The size limit also applies to the decompressed message.
    Grpc::new(codec)
        .accept_compressed(Gzip)
        .max_decoding_message_size(bytes_max)
}

/// Wraps a handler in the service that tonic calls with a decoded request.
fn handler_service<Output: 'static>(
    types: MessageTypes,
    handler: BoxedHandler<Output>,
    services: Arc<Services>,
) -> impl Service<Request<AnyMessage>, Response = Response<Output>, Error = Status, Future: Send> {
    service_fn(move |request: Request<AnyMessage>| {
        let request = (types.from_grpc)(request);
        handler(services.clone(), request)
            .map_ok(Response::new)
            .err_into::<Status>()
    })
}

/// A stream of responses without its types.
pub(crate) struct ResponseStream(BoxStream<'static, Result<AnyMessage, Status>>);

impl ResponseStream {
    pub(crate) fn new<S, T, E>(responses: S) -> Self
    where
        S: Stream<Item = Result<T, E>> + Send + 'static,
        T: Message + 'static,
        E: Into<Status> + 'static,
    {
        let erase = |response: Result<T, E>| response.map(AnyMessage::new).map_err(E::into);
        Self(responses.map(erase).boxed())
    }
}

impl Stream for ResponseStream {
    type Item = Result<AnyMessage, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}
