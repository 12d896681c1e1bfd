//! Opens a connection to one node, with the TLS and token settings that [`crate::client::trust`]
//! chooses. Every call on it carries the token.

use crate::client::failure::{Failure, FailureKind};
use crate::client::trust::Trust;
use labkeeper_keys::{Ca, Route, Tls, fetch_unverified_ca};
use labkeeper_model::ErrorCode;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

/// The timeout for each of the two connections: the one that fetches the certificate and the one
/// that carries the calls. A lab network needs milliseconds, and a lost packet adds one second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The channel type of all gRPC clients.
pub(crate) type Channel = InterceptedService<tonic::transport::Channel, Bearer>;

/// Adds the `authorization` header to each call, if there is a token.
#[derive(Clone, Debug)]
pub(crate) struct Bearer(Option<AsciiMetadataValue>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(mut value) = self.0.clone() {
            value.set_sensitive(true);
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

/// Checks whether an endpoint is the path of a node's `admin.sock`.
pub(crate) fn is_socket(endpoint: &str) -> bool {
    endpoint.ends_with(".sock") && !endpoint.contains("://")
}

/// Opens a connection, waiting at most `limit`.
///
/// # Errors
/// Fails if the node is unreachable or untrusted.
pub(crate) async fn open(
    endpoint: &str,
    limit: Duration,
    trust: &Trust,
) -> Result<Channel, Failure> {
    with_timeout(endpoint, limit, async {
        if is_socket(endpoint) {
            let channel = dial(endpoint, "localhost", Route::Socket(endpoint.into()))
                .await
                .map_err(with_socket_hint)?;
            return Ok(Channel::new(channel, Bearer(None)));
        }

        let presented = if trust.is_empty() {
            None
        } else {
            fetch_ca(endpoint).await?
        };
        let security = trust.security_for(endpoint, presented.as_ref())?;
        let route = presented
            .filter(|_| security.tls)
            .map_or(Route::Plaintext, |ca| Route::Tls(Tls::trusting(&ca)));

        let bearer = security
            .token
            .map(|token| format!("Bearer {token}").parse())
            .transpose();
        let bearer = bearer.map_err(|_| {
            Failure::new(
                FailureKind::Final,
                ErrorCode::BadToken,
                "the token in credentials.toml is malformed",
            )
        })?;

        Ok(Channel::new(
            dial(endpoint, endpoint, route).await?,
            Bearer(bearer),
        ))
    })
    .await
}

/// Returns the certificate authority that signed a node's certificate, or `None` if the node does
/// not support TLS. Sends only the handshake.
pub(crate) async fn fetch_ca(endpoint: &str) -> Result<Option<Ca>, Failure> {
    with_timeout(endpoint, CONNECT_TIMEOUT, async {
        fetch_unverified_ca(endpoint)
            .await
            .map(Some)
            .or_else(|error| match error.kind() {
                ErrorKind::InvalidData
                | ErrorKind::UnexpectedEof
                | ErrorKind::ConnectionReset
                | ErrorKind::BrokenPipe => Ok(None),
                _ => Err(Failure::unreachable(endpoint, &root_cause(&error))),
            })
    })
    .await
}

async fn dial(
    endpoint: &str,
    host: &str,
    route: Route,
) -> Result<tonic::transport::Channel, Failure> {
    let connect_error =
        |error: &dyn std::error::Error| Failure::unreachable(endpoint, &root_cause(error));
    let target = Endpoint::from_shared(format!("http://{host}"))
        .and_then(|target| {
            target
                .tcp_nodelay(true)
                .user_agent(concat!("labkeeper/", env!("CARGO_PKG_VERSION")))
        })
        .map_err(|error| connect_error(&error))?;

    with_timeout(endpoint, CONNECT_TIMEOUT, async {
        route
            .connect(target)
            .await
            .map_err(|error| connect_error(&error))
    })
    .await
}

async fn with_timeout<T>(
    endpoint: &str,
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    timeout(limit, Box::pin(work))
        .await
        .unwrap_or_else(|_| Err(Failure::unreachable(endpoint, "connection timed out")))
}

pub(crate) fn with_socket_hint(mut failure: Failure) -> Failure {
    failure.error.message.push_str(" (admin.sock is in the data directory of a running node; only the node's user and root can open it)");
    failure
}

/// Returns the message of the root cause, because "Connection refused" is more useful than
/// "transport error".
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
