//! The tower layer that authenticates, authorizes and limits every gRPC call.

use super::offload::offload;
use crate::reauthorize::ReauthorizingBody;
use crate::rpc;
use axum::http::header::DATE;
use axum::http::{HeaderMap, HeaderValue, Request, Response};
use futures::future::BoxFuture;
use http_body::Frame;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use labkeeper_api::auth::{AccessRequirement, Authenticator, CallPolicy, ConnectionState};
use labkeeper_api::error::ApiError;
use labkeeper_keys::{ActiveRequest, Transport};
use labkeeper_model::ErrorCode;
use labkeeper_proto::Call;
use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::runtime::Handle;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

type ResponseFuture<E> = BoxFuture<'static, Result<Response<Body>, E>>;

#[derive(Clone)]
pub(super) struct AuthService<S> {
    pub(super) auth: Arc<Authenticator>,
    /// The runtime for clients' calls.
    pub(super) clients: Handle,
    pub(super) services: S,
}

impl<S> Service<Request<Body>> for AuthService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error: Send + 'static, Future: Send>
        + Clone
        + Send
        + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = ResponseFuture<S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.services.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let refuse =
            |status: Status| -> Self::Future { Box::pin(async { Ok(status.into_http()) }) };

        let Some(connection) = request.extensions_mut().remove::<ConnectionState>() else {
            return refuse(Status::internal(
                "the request has no connection information",
            ));
        };
        request.extensions_mut().insert(connection.arrival.clone());

        let path = request.uri().path();
        let call = Call::at(path);
        let mut policy = policy_of(call, path);

        let is_peer_call = policy.requirement == AccessRequirement::Node;
        if is_peer_call {
            if let Err(status) = self
                .auth
                .cluster()
                .authorize_peer_call(&connection.arrival, path)
            {
                return refuse(status);
            }

            if skips_authenticator(call, &connection) {
                connection.disable_idle_timeout();
                connection.arrival.exempt_from_limit();
                return self.serve_peer(call, request);
            }

            policy = CallPolicy {
                requirement: AccessRequirement::Public,
                is_always_enforced: false,
                ..policy
            };
        }

        let is_streaming = call.is_none_or(Call::streams);
        if policy.requirement == AccessRequirement::Public
            && (is_streaming || call == Some(Call::InitClosed))
        {
            connection.disable_idle_timeout();
        }

        let active = if is_peer_call {
            None
        } else {
            match connection.begin_request() {
                Ok(active) => Some(active),
                Err(error) => return refuse(error.into()),
            }
        };

        // Move the service that `poll_ready` reported as ready into the call, and keep the clone.
        let clone = self.clone();
        let ready = std::mem::replace(self, clone);
        let respond = ready.authorize_and_serve(request, connection, policy, is_streaming);

        match active {
            Some(active) => Box::pin(offload(self.clients.clone(), active, is_streaming, respond)),
            // Nodes without certificates use these calls to check each other's state. The calls are
            // small, and must not wait behind client calls.
            None => Box::pin(respond),
        }
    }
}

impl<S> AuthService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error: Send + 'static, Future: Send>
        + Clone
        + Send
        + 'static,
{
    /// Serves another node's call without a further check.
    fn serve_peer(
        &mut self,
        call: Option<Call>,
        request: Request<Body>,
    ) -> ResponseFuture<S::Error> {
        let response: ResponseFuture<S::Error> = Box::pin(self.services.call(request));
        if call != Some(Call::ReadOwned) {
            return response;
        }

        // A client chooses the size of this call, so it runs on the clients' threads.
        let clients = self.clients.clone();
        Box::pin(offload(clients, ActiveRequest::default(), false, response))
    }

    /// Serves a call in the name of its caller. A stream is authorized again while it runs.
    async fn authorize_and_serve(
        mut self,
        mut request: Request<Body>,
        connection: ConnectionState,
        policy: CallPolicy,
        is_streaming: bool,
    ) -> Result<Response<Body>, S::Error> {
        let credentials = self.auth.read_credentials(connection, request.headers());
        let authorized = match self.auth.authorize_call(credentials, policy).await {
            Ok(authorized) => authorized,
            Err(error) => return Ok(Status::from(error).into_http()),
        };

        if let Some(bytes_max) = authorized.request_bytes_max() {
            request = request.map(|body| limit_body(body, bytes_max));
        }
        let mut response = authorized.caller.scope(self.services.call(request)).await?;

        // The Python client computes deadlines from this header, which would otherwise show
        // this host's clock.
        if let Some(date) = site_date() {
            response.headers_mut().append(DATE, date);
        }

        Ok(if is_streaming {
            response.map(|body| Body::new(ReauthorizingBody::new(body, authorized, error_trailers)))
        } else {
            response
        })
    }
}

/// Returns the access rules of a request. The paths outside the table of calls belong to the health
/// and reflection services.
fn policy_of(call: Option<Call>, path: &str) -> CallPolicy {
    match call {
        Some(call) => rpc::policy(call),
        None if path.starts_with("/grpc.health.v1.Health/") => CallPolicy::HEALTH,
        None => CallPolicy::REFLECTION,
    }
}

/// Node-to-node calls skip the authenticator, so that heartbeats never wait for the state lock.
/// Calls that unauthenticated clients may also make get the usual limits.
fn skips_authenticator(call: Option<Call>, connection: &ConnectionState) -> bool {
    let is_from_member = matches!(connection.arrival.transport, Transport::Member(_));
    let is_open_to_clients = matches!(
        call,
        Some(Call::Admit | Call::FetchKeys | Call::GetNodeState | Call::CompareSites)
    );
    is_from_member || !is_open_to_clients
}

/// Returns the site's time as an HTTP date. Each thread formats it once a second.
fn site_date() -> Option<HeaderValue> {
    thread_local! {
        static LATEST: RefCell<Option<(i64, HeaderValue)>> = const { RefCell::new(None) };
    }
    let second = labkeeper_host::clock::now().as_millis().div_euclid(1_000);

    LATEST.with_borrow_mut(|latest| {
        if latest
            .as_ref()
            .is_none_or(|(formatted, _)| *formatted != second)
        {
            let now = jiff::Timestamp::from_second(second).ok()?;
            let text = now.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
            *latest = Some((second, text.parse().ok()?));
        }
        latest.as_ref().map(|(_, date)| date.clone())
    })
}

fn limit_body(body: Body, bytes_max: usize) -> Body {
    Body::new(Limited::new(body, bytes_max).map_err(move |error| {
        if error.is::<LengthLimitError>() {
            return ApiError::new(
                ErrorCode::TooLarge,
                format!("the request has more than {bytes_max} bytes"),
            )
            .into();
        }
        Status::from_error(error)
    }))
}

fn error_trailers<T>(error: ApiError) -> Result<Frame<T>, Status> {
    let mut trailers = HeaderMap::new();
    Status::from(error).add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}
