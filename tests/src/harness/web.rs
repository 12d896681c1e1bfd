//! An HTTP client that connects to a node as a browser does: without TLS, or with TLS and
//! validation of names and dates. It does not follow redirects.

use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, HeaderName, Request};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::{WebSocketStream, client_async};
use tokio_util::either::Either;

/// How long the pool keeps an idle connection. A node closes an unauthenticated connection after
/// 10 s without a request. The pool must drop it earlier, or a request could be sent just as the
/// node closes the connection.
const IDLE_MAX: Duration = Duration::from_secs(3);

/// A WebSocket, with or without TLS.
pub type Socket = WebSocketStream<Either<TcpStream, TlsStream<TcpStream>>>;

/// Returns a builder of a reqwest client for plain HTTP. reqwest's own constructors panic without a
/// default cryptography provider, and load the host's CA certificates.
pub fn plain_client_builder() -> reqwest::ClientBuilder {
    let tls = ClientConfig::builder_with_provider(labkeeper_keys::PROVIDER.clone())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    reqwest::Client::builder().tls_backend_preconfigured(tls)
}

/// Returns a reqwest client for plain HTTP.
pub fn plain_client() -> reqwest::Client {
    plain_client_builder()
        .build()
        .expect("the settings are valid")
}

/// A node's HTTP response.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    /// The HTTP status code.
    pub status: u16,
    pub headers: HeaderMap,
    /// The body, decoded as UTF-8.
    pub body: String,
}

impl HttpResponse {
    /// Returns a header's value, or an empty string if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    }
}

/// An HTTP client for one port.
#[derive(Clone, Debug)]
pub(crate) struct HttpClient {
    pub(crate) address: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
    pool: Client<HttpsConnector<HttpConnector>, Body>,
}

impl HttpClient {
    /// Creates a client. It uses TLS if `ca`, a PEM certificate, is given.
    pub(crate) fn new(address: SocketAddr, ca: Option<&str>) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(ca.unwrap_or_default().as_bytes()) {
            roots.add(certificate?)?;
        }
        let config = ClientConfig::builder_with_provider(labkeeper_keys::PROVIDER.clone())
            .with_safe_default_protocol_versions()?;
        let config = config.with_root_certificates(roots).with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(config.clone())
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        let pool = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(IDLE_MAX)
            .build(connector);
        Ok(Self {
            address,
            tls: ca.map(|_| Arc::new(config)),
            pool,
        })
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!(
            "{}://{}{path}",
            if self.tls.is_some() { "https" } else { "http" },
            self.address
        )
    }

    pub(crate) async fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> anyhow::Result<HttpResponse> {
        let url = reqwest::Url::parse(&self.url(path))?;
        let mut request = Request::builder()
            .method(method)
            .uri(url.as_str())
            .header("accept", "*/*")
            .body(Body::from(body))?;
        set_headers(request.headers_mut(), headers)?;
        let (head, body) = self.pool.request(request).await?.into_parts();
        let body =
            String::from_utf8_lossy(&to_bytes(Body::new(body), usize::MAX).await?).into_owned();
        Ok(HttpResponse {
            status: head.status.as_u16(),
            headers: head.headers,
            body,
        })
    }

    pub(crate) async fn socket(
        &self,
        path: &str,
        headers: &[(&str, &str)],
    ) -> anyhow::Result<Socket> {
        let mut request = self
            .url(path)
            .replacen("http", "ws", 1)
            .into_client_request()?;
        set_headers(request.headers_mut(), headers)?;
        let tcp = TcpStream::connect(self.address).await?;
        let stream = match self.tls.clone() {
            None => Either::Left(tcp),
            Some(config) => Either::Right(
                TlsConnector::from(config)
                    .connect(self.address.ip().into(), tcp)
                    .await?,
            ),
        };
        Ok(client_async(request, stream).await?.0)
    }
}

/// Sets headers. If two have the same name, the later one wins.
fn set_headers(map: &mut HeaderMap, headers: &[(&str, &str)]) -> anyhow::Result<()> {
    for (name, value) in headers {
        map.insert(name.parse::<HeaderName>()?, value.parse()?);
    }
    Ok(())
}
