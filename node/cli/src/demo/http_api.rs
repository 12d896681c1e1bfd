//! The demo's HTTP API, which the web UI of its nodes calls. It listens on loopback only.
//!
//! | request | response |
//! |---|---|
//! | `POST /kill-leader` | the outage, once commands work again. The node restarts by itself |
//! | `POST /nodes/NAME/power-off` | the same, but the node stays off |
//! | `POST /nodes/NAME/power-on` | `null` |
//!
//! A refusal has the status 409 and the reason.
//!
//! Any web page can make the browser send a request to loopback, so only the origins of the demo's
//! own nodes are accepted. A request without an `Origin` comes from a program and is accepted too.

use super::outage::Outage;
use crate::error::CliError;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use labkeeper_model::ErrorCode;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

/// The length of the request queue. It is short, because further kills are refused while a node is
/// down.
const QUEUE_MAX: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    KillLeader,
    PowerOff(String),
    PowerOn(String),
}

/// Receives the outage that an operation has caused, or the reason for a refusal.
pub(super) type Reply = oneshot::Sender<Result<Option<Outage>, String>>;
type Request = (Operation, Reply);

#[derive(Clone)]
struct ApiState {
    requests: mpsc::Sender<Request>,
    /// The origins of the nodes' web UI.
    origins: Arc<[String]>,
}

/// Serves the API until the program exits. Returns the receiver of the requests.
pub(super) async fn listen(
    address: &str,
    origins: Vec<String>,
) -> Result<mpsc::Receiver<Request>, CliError> {
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|error| {
        CliError::failed(ErrorCode::PortUnavailable, format!("{address}: {error}"))
    })?;

    let (requests, received) = mpsc::channel(QUEUE_MAX);
    // The task ends with the program. axum retries a failed accept.
    tokio::spawn(async move { axum::serve(listener, router(requests, origins)).await });
    Ok(received)
}

fn router(requests: mpsc::Sender<Request>, origins: Vec<String>) -> Router {
    let kill_leader = async |state, headers| handle(state, headers, Operation::KillLeader).await;
    let power_off =
        async |state, Path(node), headers| handle(state, headers, Operation::PowerOff(node)).await;
    let power_on =
        async |state, Path(node), headers| handle(state, headers, Operation::PowerOn(node)).await;

    Router::new()
        .route("/kill-leader", post(kill_leader))
        .route("/nodes/{node}/power-off", post(power_off))
        .route("/nodes/{node}/power-on", post(power_on))
        .with_state(ApiState {
            requests,
            origins: origins.into(),
        })
}

async fn handle(
    State(state): State<ApiState>,
    headers: HeaderMap,
    operation: Operation,
) -> Response {
    let origin = headers.get(header::ORIGIN);
    if origin.is_some_and(|origin| {
        state
            .origins
            .iter()
            .all(|allowed| origin != allowed.as_str())
    }) {
        return (
            StatusCode::FORBIDDEN,
            "only the web UI of the demo's own nodes may do this\n",
        )
            .into_response();
    }

    let mut response = submit(&state.requests, operation).await;
    if let Some(origin) = origin {
        response
            .headers_mut()
            .insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
    }
    response
}

async fn submit(requests: &mpsc::Sender<Request>, operation: Operation) -> Response {
    let (reply, outcome) = oneshot::channel();
    // The send and the receive fail only while the demo is shutting down.
    let _ = requests.send((operation, reply)).await;
    match outcome.await {
        Ok(Ok(outage)) => Json(outage).into_response(),
        Ok(Err(reason)) => (StatusCode::CONFLICT, reason).into_response(),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "the demo is shutting down").into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::{Body, to_bytes};
    use tower::ServiceExt as _;

    const ORIGIN: &str = "http://127.0.0.1:7680";

    /// Sends a request from `origin` to a demo that returns `outcome`. Returns the status, the
    /// allowed origin, the body, and the number of requests that reached the demo.
    async fn post_kill_leader(
        origin: Option<&str>,
        outcome: Result<Outage, String>,
    ) -> (u16, Option<String>, String, usize) {
        let (sender, mut requests) = mpsc::channel::<Request>(QUEUE_MAX);
        let demo = tokio::spawn(async move {
            let mut count = 0;
            while let Some((operation, reply)) = requests.recv().await {
                assert_eq!(operation, Operation::KillLeader);
                count += 1;
                reply
                    .send(outcome.clone().map(Some))
                    .expect("the handler is waiting");
            }
            count
        });
        let mut request = axum::http::Request::post("/kill-leader");
        if let Some(origin) = origin {
            request = request.header(header::ORIGIN, origin);
        }
        let request = request.body(Body::empty()).expect("a request");
        let response = router(sender, vec![ORIGIN.to_owned()])
            .oneshot(request)
            .await
            .expect("a response");
        let allowed = response
            .headers()
            .get(header::ACCESS_CONTROL_ALLOW_ORIGIN)
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned);
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 10)
            .await
            .expect("a body");
        (
            status,
            allowed,
            String::from_utf8_lossy(&body).into_owned(),
            demo.await.expect("a count"),
        )
    }

    #[tokio::test]
    async fn accepts_only_demo_origins_and_requests_without_origin() {
        let outage = Outage {
            node: "lab-b".into(),
            tag: "a/b/c".into(),
            committed_ms: 812,
            written_ms: 2_400,
            summary: "Done.".into(),
        };
        let text = r#"{"node":"lab-b","tag":"a/b/c","committedMs":812,"writtenMs":2400,"summary":"Done."}"#;
        assert_eq!(
            post_kill_leader(Some(ORIGIN), Ok(outage.clone())).await,
            (200, Some(ORIGIN.into()), text.into(), 1)
        );
        assert_eq!(post_kill_leader(None, Ok(outage.clone())).await.0, 200);
        for foreign in ["http://example.org", "null", "http://127.0.0.1:76801"] {
            let (status, allowed, _, count) =
                post_kill_leader(Some(foreign), Ok(outage.clone())).await;
            assert_eq!((status, allowed, count), (403, None, 0), "{foreign}");
        }
        assert_eq!(
            post_kill_leader(Some(ORIGIN), Err("lab-a is away".into())).await,
            (409, Some(ORIGIN.into()), "lab-a is away".into(), 1)
        );
    }
}
