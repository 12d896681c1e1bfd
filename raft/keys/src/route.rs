//! Opens gRPC connections to a node: over plaintext TCP, over TLS, or through its `admin.sock`.

use crate::connection::ByteStream;
use crate::{Ca, Keyring, Tls, admin_socket};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use labkeeper_host::resolver;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsStream;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::util::ServiceFn;

/// The connect timeout if the endpoint sets none: twice the time that a node allows for a
/// handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

type Connecting = BoxFuture<'static, io::Result<TokioIo<Box<dyn ByteStream>>>>;

/// How to connect to a node. The address comes from the endpoint, which is written as
/// `http://host:port` for every route.
#[derive(Clone, Debug)]
pub enum Route {
    /// TCP without TLS.
    Plaintext,
    /// TLS over TCP.
    Tls(Tls),
    /// The `admin.sock` at this path. The endpoint's address is ignored.
    Socket(PathBuf),
    /// The transport that this keyring's node uses to call other nodes. It is chosen again at each
    /// connect and reconnect.
    Node(Keyring),
}

impl Route {
    /// Connects to the endpoint.
    ///
    /// # Errors
    /// Fails if the connection is not established in time, or if the node's certificate is not
    /// trusted ([`crate::is_untrusted`]).
    pub fn connect(&self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        let (endpoint, connector) = self.connector(endpoint);
        Box::pin(async move { endpoint.connect_with_connector(connector).await })
    }

    /// Returns a channel that connects when it is first used.
    pub fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        let (endpoint, connector) = self.connector(endpoint);
        endpoint.connect_with_connector_lazy(connector)
    }

    /// The connector enforces the timeout itself, and tonic's timeout is set to expire later. Only
    /// an error from the connector proves that nothing was sent.
    fn connector(
        &self,
        endpoint: Endpoint,
    ) -> (Endpoint, ServiceFn<impl FnMut(Uri) -> Connecting + use<>>) {
        let route = self.clone();
        let connect_timeout = endpoint.get_connect_timeout().unwrap_or(CONNECT_TIMEOUT);

        let connector = tower::service_fn(move |uri: Uri| -> Connecting {
            let route = route.clone();
            Box::pin(async move {
                timeout(connect_timeout, route.open(&uri, connect_timeout))
                    .await?
                    .map(TokioIo::new)
            })
        });

        (
            endpoint.connect_timeout(connect_timeout.saturating_mul(2)),
            connector,
        )
    }

    async fn open(self, uri: &Uri, connect_timeout: Duration) -> io::Result<Box<dyn ByteStream>> {
        let tls = match self {
            Self::Socket(path) => return Ok(Box::new(admin_socket::connect(&path).await?)),
            Self::Plaintext => None,
            Self::Tls(tls) => Some(tls),
            Self::Node(keyring) => keyring.peer_tls(),
        };

        let tcp = dial(
            uri.authority().map_or("", |address| address.as_str()),
            connect_timeout,
        )
        .await?;

        Ok(match tls {
            Some(tls) => Box::new(TlsStream::from(tls.handshake(tcp).await?)),
            None => Box::new(tcp),
        })
    }
}

/// Tries each address of a host name with an equal share of the timeout, so that an address that
/// drops packets does not prevent trying the next.
async fn dial(address: &str, connect_timeout: Duration) -> io::Result<TcpStream> {
    let addresses = resolver::resolve(address, connect_timeout).await?;
    let timeout_per_address =
        connect_timeout / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);

    let mut failure = io::ErrorKind::AddrNotAvailable.into();
    for address in addresses {
        match timeout(timeout_per_address, TcpStream::connect(address))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
        {
            Ok(tcp) => return tcp.set_nodelay(true).map(|()| tcp),
            Err(error) => failure = error,
        }
    }

    Err(failure)
}

/// Returns the CA certificate that the node at `host:port` presents. Sends no request, and does not
/// authenticate the CA: a user must compare its fingerprint.
///
/// # Errors
/// Fails if the node is unreachable or has no site keys.
pub async fn fetch_unverified_ca(address: &str) -> io::Result<Ca> {
    // The empty prefix matches every fingerprint.
    let trust_any = Tls::new(vec![vec![]], None);
    let stream = timeout(CONNECT_TIMEOUT, async {
        trust_any
            .handshake(dial(address, CONNECT_TIMEOUT).await?)
            .await
    })
    .await??;

    let ca = stream.get_ref().1.peer_certificates().and_then(<[_]>::last);
    ca.cloned()
        .map(Ca)
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}
