//! One row of the table of calls, and the functions that build it.

use crate::grpc::method::{FromGrpc, MessageTypes, Method, ResponseStream};
use crate::handler::{self, BoxedHandler, Handler, HandlerError};
use crate::http::HttpState;
use crate::http::route::Route;
use crate::http::route_handler::RouteHandler;
use axum::extract::FromRequest;
use axum::handler::Handler as HttpHandler;
use futures::Stream;
use labkeeper_api::auth::{AccessRequirement, CallPolicy};
use labkeeper_api::error::ApiError;
use labkeeper_api::services::Services;
use labkeeper_proto::Call;
use labkeeper_proto::erased::AnyMessage;
use prost::Message;
use serde::Serialize;
use std::marker::PhantomData;
use std::sync::LazyLock;
use tonic::Status;

/// The rows, in the order of `Call`.
static ROWS: LazyLock<Vec<Rpc>> = LazyLock::new(|| {
    Call::ALL
        .iter()
        .map(|call| crate::table::row(*call))
        .collect()
});

/// Who may make a call.
pub(crate) struct Needs {
    pub(crate) requirement: AccessRequirement,
    /// Whether the requirement also applies on a site without authentication.
    pub(crate) is_always_enforced: bool,
}

/// The permission, the gRPC method and the HTTP routes of one call.
pub(crate) struct Rpc {
    needs: Needs,
    /// See [`Self::large`].
    is_large: bool,
    /// `None` for a call between nodes, which has a generated server.
    pub(crate) method: Option<Method>,
    pub(crate) routes: Vec<Route>,
}

/// Returns the access rules of a call.
pub(crate) fn policy(call: Call) -> CallPolicy {
    let Rpc {
        needs, is_large, ..
    } = Rpc::of(call);
    CallPolicy {
        name: call.name(),
        requirement: needs.requirement.clone(),
        is_always_enforced: needs.is_always_enforced,
        is_activity: call != Call::WhoAmI,
        is_large: *is_large,
    }
}

/// What the table says about a call. Tests compare it with the `.proto` files, and write
/// `proto/rights.json` from it.
#[derive(Debug)]
pub struct Description {
    pub requirement: AccessRequirement,
    /// The types of the request and the response, and whether the responses are a stream. `None`
    /// for a call between nodes.
    pub signature: Option<(&'static str, &'static str, bool)>,
    /// The HTTP routes, such as `GET /api/v1/tags`.
    pub routes: Vec<String>,
}

/// Returns the row of a call without its handlers.
pub fn describe(call: Call) -> Description {
    let Rpc {
        needs,
        method,
        routes,
        ..
    } = Rpc::of(call);
    Description {
        requirement: needs.requirement.clone(),
        signature: method.as_ref().map(|method| method.signature),
        routes: routes
            .iter()
            .map(|route| format!("{} {}", route.method, route.path))
            .collect(),
    }
}

/// Starts the row of a call with one response.
///
/// The handler `H` takes one `Part` of the services and the request `R`, which is made from the
/// gRPC message `M`. It returns the response `T` or the error `E`.
pub(crate) fn unary<H, Part, M, R, T, E>(needs: Needs, handler: H) -> Unary<R, T>
where
    H: for<'a> Handler<&'a Part, R, Result<T, E>, Future: Send>,
    Services: AsRef<Part>,
    Part: Sync + 'static,
    M: Message + Default + 'static,
    R: FromGrpc<M>,
    T: Message + 'static,
    E: Into<HandlerError> + 'static,
{
    let handler = handler::boxed::<H, Part, R, T, E, _>(handler, AnyMessage::new);
    let method = Method::unary(MessageTypes::of::<M, R, T>(), handler.clone());

    Unary {
        rpc: Rpc::new(needs, method),
        handler,
        types: PhantomData,
    }
}

/// Returns the row of a call with a stream of responses.
///
/// The handler returns the stream `S`, whose responses are `T`. The other type parameters are
/// those of [`unary`].
pub(crate) fn stream<H, Part, M, R, S, E, T, ItemError>(needs: Needs, handler: H) -> Rpc
where
    H: for<'a> Handler<&'a Part, R, Result<S, E>, Future: Send>,
    Services: AsRef<Part>,
    Part: Sync + 'static,
    M: Message + Default + 'static,
    R: FromGrpc<M>,
    S: Stream<Item = Result<T, ItemError>> + Send + 'static,
    E: Into<HandlerError> + 'static,
    T: Message + 'static,
    ItemError: Into<Status> + 'static,
{
    let handler = handler::boxed::<H, Part, R, S, E, _>(handler, ResponseStream::new);
    let method = Method::stream(MessageTypes::of::<M, R, T>(), handler);

    Rpc::new(needs, method)
}

/// Returns the row of a call that only nodes may make. They are authenticated by their
/// certificates.
pub(crate) fn between_nodes() -> Rpc {
    Rpc {
        needs: Needs {
            requirement: AccessRequirement::Node,
            is_always_enforced: true,
        },
        is_large: false,
        method: None,
        routes: vec![],
    }
}

impl Rpc {
    pub(crate) fn of(call: Call) -> &'static Self {
        &ROWS[call as usize]
    }

    /// Returns the row of a call whose gRPC method is written by hand.
    pub(crate) fn new(needs: Needs, method: Method) -> Self {
        Self {
            needs,
            is_large: false,
            method: Some(method),
            routes: vec![],
        }
    }

    /// Exempts the call from the usual limit on the size of an authenticated request. Its service
    /// must have a limit of its own.
    pub(crate) fn large(self) -> Self {
        Self {
            is_large: true,
            ..self
        }
    }

    /// Adds a `GET` route that has an axum handler of its own.
    pub(crate) fn custom_get<T: 'static>(
        self,
        path: &'static str,
        handler: impl HttpHandler<T, HttpState>,
    ) -> Self {
        self.with(Route::get(path, RouteHandler::custom(handler)))
    }

    /// Adds a `POST` route that has an axum handler of its own.
    pub(crate) fn custom_post<T: 'static>(
        self,
        path: &'static str,
        handler: impl HttpHandler<T, HttpState>,
    ) -> Self {
        self.with(Route::post(path, RouteHandler::custom(handler)))
    }

    /// Adds a WebSocket route. The socket must authorize itself, because its token arrives in its
    /// first message.
    pub(crate) fn socket<T: 'static>(
        self,
        path: &'static str,
        handler: impl HttpHandler<T, HttpState>,
    ) -> Self {
        self.with(Route::socket(path, RouteHandler::custom(handler)))
    }

    fn with(mut self, route: Route) -> Self {
        self.routes.push(route);
        self
    }
}

/// A row that still lacks its HTTP route. Its handler takes `R` and returns `Response`.
pub(crate) struct Unary<R, Response> {
    rpc: Rpc,
    handler: BoxedHandler<AnyMessage>,
    types: PhantomData<(R, Response)>,
}

impl<R: Send + Sync + 'static, Response: Serialize + 'static> Unary<R, Response> {
    /// Adds a `GET` route to the handler. `read` builds the request message from an axum extractor.
    pub(crate) fn get<X, Via>(self, path: &'static str, read: fn(X) -> Result<R, ApiError>) -> Rpc
    where
        X: FromRequest<HttpState, Via> + Send + 'static,
        Via: 'static,
    {
        let handler = RouteHandler::json::<X, Via, R, Response>(self.handler, read);
        self.rpc.with(Route::get(path, handler))
    }

    /// Like [`Self::get`], for `POST`.
    pub(crate) fn post<X, Via>(self, path: &'static str, read: fn(X) -> Result<R, ApiError>) -> Rpc
    where
        X: FromRequest<HttpState, Via> + Send + 'static,
        Via: 'static,
    {
        let handler = RouteHandler::json::<X, Via, R, Response>(self.handler, read);
        self.rpc.with(Route::post(path, handler))
    }

    /// See [`Rpc::custom_get`].
    pub(crate) fn custom_get<T: 'static>(
        self,
        path: &'static str,
        handler: impl HttpHandler<T, HttpState>,
    ) -> Rpc {
        self.rpc.custom_get(path, handler)
    }

    pub(crate) fn grpc_only(self) -> Rpc {
        self.rpc
    }
}
