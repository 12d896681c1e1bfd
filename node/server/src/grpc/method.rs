//! Serves one gRPC method: decodes its request, calls its handler and encodes the responses.

use crate::handler::Handler;
use axum::http;
use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, TryFutureExt as _, TryStreamExt as _};
use labkeeper_api::services::Services;
use labkeeper_proto::codec::SmallBufferCodec;
use prost::Message;
use std::convert::Infallible;
use std::sync::Arc;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tower::service_fn;

/// Decodes the requests `M` and encodes the responses `T` of one call.
pub(super) type Coder<M, T> = Grpc<SmallBufferCodec<T, M>>;
type ResponseFuture = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;
/// Its arguments are the services, the maximum size of a request message, and the request.
type Serve = dyn Fn(Arc<Services>, usize, http::Request<Body>) -> ResponseFuture + Send + Sync;

pub(crate) struct Method {
    pub(super) serve: Box<Serve>,
    /// See [`crate::Description::signature`].
    pub(crate) signature: (&'static str, &'static str, bool),
}

/// The request that a handler takes: the message `M` alone, or with its headers and its connection.
pub(crate) trait FromGrpc<M>: 'static {
    fn from_grpc(request: Request<M>) -> Self;
}

impl<M: Message + 'static> FromGrpc<M> for M {
    fn from_grpc(request: Request<M>) -> Self {
        request.into_inner()
    }
}

impl<M: Message + 'static> FromGrpc<M> for Request<M> {
    fn from_grpc(request: Self) -> Self {
        request
    }
}

impl Method {
    pub(super) fn new<M, T, F, Fut>(is_streaming: bool, serve: F) -> Self
    where
        M: Message + Default + 'static,
        T: Message + 'static,
        F: Fn(Coder<M, T>, Arc<Services>, http::Request<Body>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = http::Response<Body>> + Send + 'static,
    {
        let serve = move |services, bytes_max, request| {
            // Every method accepts gzip, because a client may enable it for its whole channel. It
            // shrinks a site configuration to a tenth. The size limit also applies to the
            // decompressed message.
            let coder = Grpc::new(SmallBufferCodec::default())
                .accept_compressed(Gzip)
                .max_decoding_message_size(bytes_max);
            serve(coder, services, request)
                .map(Ok::<_, Infallible>)
                .boxed()
        };
        Self {
            serve: Box::new(serve),
            signature: (
                std::any::type_name::<M>(),
                std::any::type_name::<T>(),
                is_streaming,
            ),
        }
    }

    pub(crate) fn unary<H, R, Types, M>(handler: H) -> Self
    where
        H: Handler<R, Types, Response: Message>,
        R: FromGrpc<M>,
        Types: 'static,
        M: Message + Default + 'static,
    {
        Self::new(
            false,
            move |mut coder: Coder<M, H::Response>, services, request| async move {
                let respond = move |request: Request<M>| {
                    handler
                        .handle(services.clone(), R::from_grpc(request))
                        .map_ok(Response::new)
                        .err_into::<Status>()
                };
                coder.unary(service_fn(respond), request).await
            },
        )
    }

    pub(crate) fn stream<H, R, Types, M, T, E>(handler: H) -> Self
    where
        H: Handler<R, Types, Response: Stream<Item = Result<T, E>>>,
        R: FromGrpc<M>,
        Types: 'static,
        M: Message + Default + 'static,
        T: Message + 'static,
        E: Into<Status> + 'static,
    {
        Self::new(
            true,
            move |mut coder: Coder<M, T>, services, request| async move {
                let respond = move |request: Request<M>| {
                    let started = handler.handle(services.clone(), R::from_grpc(request));
                    started
                        .map_ok(|responses: H::Response| {
                            Response::new(responses.err_into::<Status>())
                        })
                        .err_into::<Status>()
                };
                coder.server_streaming(service_fn(respond), request).await
            },
        )
    }
}
