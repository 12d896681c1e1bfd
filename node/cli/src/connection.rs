//! One connection to one node, on the terms that [`crate::trust`] sets; every call over it carries the token.

use crate::failure::{Failure, Kind};
use crate::trust::Trust;
use labkeeper_keys::{Ca, Route, Tls, first_contact};
use labkeeper_model::ErrorCode;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

/// How long each of the two connections may take to open, the one for a look at the certificate and the one for calls: a lab's network
/// needs milliseconds, and one lost packet a second.
const CONNECT_MAX: Duration = Duration::from_millis(1_500);

/// What gRPC's clients are made of.
pub(super) type Channel = InterceptedService<tonic::transport::Channel, Bearer>;

/// Adds `authorization` to a call, if there is a token.
#[derive(Clone, Debug)]
pub(super) struct Bearer(Option<AsciiMetadataValue>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(mut value) = self.0.clone() {
            value.set_sensitive(true);
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

/// Whether an endpoint is the path of a node's `admin.sock`.
pub(super) fn is_socket(endpoint: &str) -> bool {
    endpoint.ends_with(".sock") && !endpoint.contains("://")
}

/// Opens a connection within `time`.
///
/// # Errors
/// Nobody is there, or nobody who is trusted.
pub(super) async fn open(endpoint: &str, time: Duration, trust: &Trust) -> Result<Channel, Failure> {
    in_time(endpoint, time, async {
        if is_socket(endpoint) {
            let channel = dial(endpoint, "localhost", Route::Socket(endpoint.into())).await.map_err(not_at_the_node)?;
            return Ok(Channel::new(channel, Bearer(None)));
        }
        let shown = if trust.is_blank() { None } else { authority(endpoint).await? };
        let terms = trust.terms(endpoint, shown.as_ref())?;
        let route = shown.filter(|_| terms.tls).map_or(Route::Clear, |ca| Route::Tls(Tls::trusting(&ca)));
        let bearer = terms.token.map(|token| format!("Bearer {token}").parse()).transpose();
        let bearer = bearer.map_err(|_| Failure::new(Kind::Final, ErrorCode::BadToken, "the token in credentials.toml is damaged"))?;
        Ok(Channel::new(dial(endpoint, endpoint, route).await?, Bearer(bearer)))
    })
    .await
}

/// The authority that has signed a node's certificate; `None` if it speaks no TLS. Nothing is sent to it but the handshake.
///
/// # Errors
/// Nobody is there.
pub(super) async fn authority(endpoint: &str) -> Result<Option<Ca>, Failure> {
    in_time(endpoint, CONNECT_MAX, async {
        first_contact(endpoint).await.map(Some).or_else(|error| match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Ok(None),
            _ => Err(Failure::unreached(endpoint, &innermost(&error))),
        })
    })
    .await
}

async fn dial(endpoint: &str, host: &str, route: Route) -> Result<tonic::transport::Channel, Failure> {
    let unreached = |error: &dyn std::error::Error| Failure::unreached(endpoint, &innermost(error));
    let target = Endpoint::from_shared(format!("http://{host}"))
        .and_then(|target| target.tcp_nodelay(true).user_agent(concat!("labkeeper/", env!("CARGO_PKG_VERSION"))))
        .map_err(|error| unreached(&error))?;
    in_time(endpoint, CONNECT_MAX, async { route.connect(target).await.map_err(|error| unreached(&error)) }).await
}

async fn in_time<T>(endpoint: &str, time: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout(time, Box::pin(work)).await.unwrap_or_else(|_| Err(Failure::unreached(endpoint, "no connection in time")))
}

pub(super) fn not_at_the_node(mut failure: Failure) -> Failure {
    failure.error.message.push_str(" (admin.sock is in the data directory of a node that runs, and opens to its user and root)");
    failure
}

/// The cause at the bottom: "Connection refused" says more than "transport error".
pub(super) fn innermost(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
