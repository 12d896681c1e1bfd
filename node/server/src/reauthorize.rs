//! A streaming response body that ends as soon as its reader loses authorization.

use axum::body::Bytes;
use futures::future::BoxFuture;
use http_body::{Body, Frame};
use labkeeper_api::auth::AuthorizedCall;
use labkeeper_api::error::ApiError;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Produces the transport's final frame or error for an aborted response.
type AbortFn<E> = fn(ApiError) -> Result<Frame<Bytes>, E>;

pub(crate) struct ReauthorizingBody<B: Body> {
    /// `None` once the body was aborted.
    open: Option<(B, BoxFuture<'static, ApiError>)>,
    abort: AbortFn<B::Error>,
}

impl<B: Body> ReauthorizingBody<B> {
    pub(crate) fn new(body: B, authorized: AuthorizedCall, abort: AbortFn<B::Error>) -> Self {
        Self {
            open: Some((
                body,
                Box::pin(async move { authorized.wait_until_denied().await }),
            )),
            abort,
        }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for ReauthorizingBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let Some((body, denied)) = &mut self.open else {
            return Poll::Ready(None);
        };

        // The denial is polled first, so that no frame follows it.
        let Poll::Ready(error) = denied.as_mut().poll(cx) else {
            return Pin::new(body).poll_frame(cx);
        };

        self.open = None;
        Poll::Ready(Some((self.abort)(error)))
    }

    fn is_end_stream(&self) -> bool {
        self.open
            .as_ref()
            .is_none_or(|(body, _)| body.is_end_stream())
    }
}
