//! The axum handler of every route in the table of calls. axum compiles its routing and its
//! services again for each type of handler, so all routes share one type.

use super::HttpState;
use super::error::HttpError;
use crate::handler::BoxedHandler;
use axum::Json;
use axum::extract::{FromRequest, Request};
use axum::handler::Handler;
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use labkeeper_api::error::ApiError;
use labkeeper_proto::erased::AnyMessage;
use serde::Serialize;
use std::sync::Arc;

type ResponseFuture = BoxFuture<'static, Response>;
/// Builds a handler's request from the axum extractor `X`.
type ReadRequest<X> = Arc<dyn Fn(X) -> Result<AnyMessage, ApiError> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct RouteHandler(Arc<dyn Fn(Request, HttpState) -> ResponseFuture + Send + Sync>);

impl RouteHandler {
    /// Erases the type of an axum handler.
    pub(crate) fn custom<T: 'static>(handler: impl Handler<T, HttpState>) -> Self {
        Self(Arc::new(move |request, state| {
            Box::pin(handler.clone().call(request, state))
        }))
    }

    /// Builds the request `R` with `read`, passes it to `handler`, and sends its response `T` as
    /// JSON.
    pub(crate) fn json<X, Via, R, T>(
        handler: BoxedHandler<AnyMessage>,
        read: fn(X) -> Result<R, ApiError>,
    ) -> Self
    where
        X: FromRequest<HttpState, Via> + Send + 'static,
        Via: 'static,
        R: Send + Sync + 'static,
        T: Serialize + 'static,
    {
        let read = move |extracted: X| read(extracted).map(AnyMessage::new);
        let write = |response: AnyMessage| Json(response.into_typed::<T>()).into_response();
        Self::with_extractor::<X, Via>(Arc::new(read), handler, write)
    }

    /// The part of [`Self::json`] that is shared by all routes with the same extractor.
    fn with_extractor<X, Via>(
        read: ReadRequest<X>,
        handler: BoxedHandler<AnyMessage>,
        write: fn(AnyMessage) -> Response,
    ) -> Self
    where
        X: FromRequest<HttpState, Via> + Send + 'static,
        Via: 'static,
    {
        Self(Arc::new(move |request: Request, state: HttpState| {
            let read = read.clone();
            let handler = handler.clone();

            Box::pin(async move {
                let extracted = match X::from_request(request, &state).await {
                    Ok(extracted) => extracted,
                    Err(rejection) => return rejection.into_response(),
                };
                let message = match read(extracted) {
                    Ok(message) => message,
                    Err(error) => return HttpError(error).into_response(),
                };

                match handler(state.services, message).await {
                    Ok(response) => write(response),
                    Err(error) => HttpError::from(error).into_response(),
                }
            })
        }))
    }
}

impl Handler<(), HttpState> for RouteHandler {
    type Future = ResponseFuture;

    fn call(self, request: Request, state: HttpState) -> ResponseFuture {
        (self.0)(request, state)
    }
}
