//! Sends one HTTP/1.1 request, directly or through a proxy. Each request uses a new connection,
//! because requests are rare and a pooled connection may be dead.

use crate::error::describe_error;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, HOST, PROXY_AUTHORIZATION};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Response, Uri};
use hyper_util::client::legacy::Error as PoolError;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use labkeeper_host::trust::host_config;
use percent_encoding::percent_decode_str;
use reqwest::{Client, Proxy, Url, redirect, retry};
use rustls::{ClientConfig, RootCertStore};
use std::error::Error as _;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The connect timeout. It allows for two lost SYN packets, which are retransmitted after 1 s and
/// 2 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The timeout for connecting and for the response's headers. It is enough for a busy service, and
/// a retry follows within seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the body after the headers. It allows for a retransmission.
const BODY_TIMEOUT: Duration = Duration::from_secs(2);

/// A client for servers outside the site.
pub struct HttpClient {
    proxies: Matcher,
    /// The size at which reading a response's body stops.
    body_bytes_max: usize,
    body_timeout: Duration,
    /// Created on first use, because a host may have no CA certificates and need none.
    tls: OnceLock<Result<ClientConfig, String>>,
}

impl HttpClient {
    /// Creates a client that uses the proxies of the environment, and stops reading a response's
    /// body at `body_bytes_max`.
    pub fn new(body_bytes_max: usize) -> Self {
        Self {
            proxies: Matcher::from_env(),
            body_bytes_max,
            body_timeout: BODY_TIMEOUT,
            tls: OnceLock::new(),
        }
    }

    /// Sets how long to wait for a body, for a caller that needs all of it.
    #[must_use]
    pub fn with_body_timeout(self, body_timeout: Duration) -> Self {
        Self {
            body_timeout,
            ..self
        }
    }

    /// Sends a request. A login in the URL is sent by Basic authentication, unless `headers` has an
    /// `Authorization`. The response has as much of its body as arrived in time.
    ///
    /// # Errors
    /// Fails unless the server responds in time. The error message omits the URL, which may contain
    /// a secret.
    pub async fn send(
        &self,
        method: Method,
        url: &str,
        mut headers: HeaderMap,
        body: Vec<u8>,
    ) -> Result<Response<Vec<u8>>, String> {
        let invalid_url = || "the URL is invalid".to_owned();
        let (uri, login) = split_login(url).ok_or_else(invalid_url)?;
        let target = Url::parse(&uri.to_string()).map_err(|_| invalid_url())?;
        let host = uri
            .authority()
            .and_then(|host| HeaderValue::from_str(host.as_str()).ok())
            .ok_or_else(invalid_url)?;

        headers.insert(HOST, host);
        if let Some(login) = login {
            headers.entry(AUTHORIZATION).or_insert(login);
        }

        let proxy = if is_loopback(&uri) {
            None
        } else {
            self.proxies.intercept(&uri)
        };
        // The proxy's own login replaces a configured header. With TLS, the header is not for the
        // proxy, which only provides a tunnel.
        if !is_https(&uri) && proxy.as_ref().and_then(Intercept::basic_auth).is_some() {
            headers.remove(PROXY_AUTHORIZATION);
        }
        let prefix = if proxy.is_some() {
            "through the proxy: "
        } else {
            ""
        };

        let client = self
            .client_for(&uri, proxy.as_ref())
            .map_err(|reason| format!("{prefix}{reason}"))?;
        let request = client.request(method, target).headers(headers).body(body);
        let response = match timeout(REQUEST_TIMEOUT, request.send()).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) if error.is_connect() => {
                return Err(format!("{prefix}{}", describe_cause(error)));
            }
            Ok(Err(error)) => return Err(describe_cause(error)),
            Err(_) => {
                let seconds = REQUEST_TIMEOUT.as_secs();
                return Err(format!("{prefix}no answer within {seconds} s"));
            }
        };

        Ok(self.read_response(response).await)
    }

    /// Builds the client for one request.
    fn client_for(&self, uri: &Uri, proxy: Option<&Intercept>) -> Result<Client, String> {
        let mut builder = Client::builder()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .pool_max_idle_per_host(0)
            // Linux applies this to the TCP handshake too. `connect_timeout` would include the name
            // lookup, which takes 5 s if the first name server is down.
            .tcp_user_timeout(CONNECT_TIMEOUT);
        if let Some(proxy) = proxy {
            builder = builder.proxy(to_proxy(proxy)?);
        }

        let tls = if is_https(uri) {
            self.tls.get_or_init(host_config).clone()?
        } else {
            config_without_certificates()
        };

        builder
            .tls_backend_preconfigured(tls)
            .build()
            .map_err(describe_cause)
    }

    /// Reads the body until it ends, fails, reaches the size limit or times out.
    async fn read_response(&self, mut incoming: reqwest::Response) -> Response<Vec<u8>> {
        let deadline = Instant::now() + self.body_timeout;
        let mut body = Vec::new();
        while body.len() < self.body_bytes_max {
            let Ok(Ok(Some(chunk))) = timeout_at(deadline, incoming.chunk()).await else {
                break;
            };
            body.extend_from_slice(&chunk);
        }

        Response::<reqwest::Body>::from(incoming).map(|_| body)
    }
}

fn to_proxy(intercept: &Intercept) -> Result<Proxy, String> {
    if intercept.uri().scheme_str() != Some("http") {
        return Err(
            "only a proxy with an http:// address is supported; correct the node's environment"
                .to_owned(),
        );
    }

    let mut proxy = Proxy::all(intercept.uri().to_string()).map_err(describe_cause)?;
    if let Some(login) = intercept.basic_auth() {
        proxy = proxy.custom_http_auth(login.clone());
    }
    Ok(proxy)
}

/// Returns a TLS configuration that trusts no server. reqwest needs one even for plain HTTP.
fn config_without_certificates() -> ClientConfig {
    ClientConfig::builder_with_provider(labkeeper_host::tls::provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth()
}

/// Describes an error without its outer layers, which add only the URL and a general phrase.
fn describe_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut source = error.source();
    while let Some(cause) = source {
        if !cause.is::<reqwest::Error>() && !cause.is::<PoolError>() {
            return describe_error(cause);
        }
        source = cause.source();
    }
    describe_error(error)
}

/// Returns the URL without its `user:password@`, and the `Authorization` header for that login.
/// Returns `None` if the URL is invalid.
pub fn split_login(url: &str) -> Option<(Uri, Option<HeaderValue>)> {
    let uri: Uri = url.parse().ok()?;
    let scheme = uri
        .scheme_str()
        .filter(|scheme| ["http", "https"].contains(scheme))?;
    let Some((login, host)) = uri.authority()?.as_str().rsplit_once('@') else {
        return Some((uri.clone(), None));
    };
    let mut credentials: Vec<u8> = percent_decode_str(login).collect();
    if !login.contains(':') {
        credentials.push(b':');
    }
    let header =
        HeaderValue::from_str(&format!("Basic {}", BASE64_STANDARD.encode(credentials))).ok()?;
    let rest = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    Some((
        format!("{scheme}://{host}{rest}").parse().ok()?,
        Some(header),
    ))
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Checks whether the URL names this machine, which a proxy cannot reach under that name.
fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    /// Starts a server for one request without a body. Returns its address, and a task that yields
    /// the request.
    async fn server(response: &'static str) -> (String, JoinHandle<String>) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let task = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.expect("a client");
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                request.push(socket.read_u8().await.expect("a request").into());
            }
            socket
                .write_all(response.as_bytes())
                .await
                .expect("an open connection");
            request
        });
        (address, task)
    }

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

    #[tokio::test]
    async fn login_in_the_url_is_sent_by_basic_authentication() {
        let (address, request) = server(OK).await;
        // The server is also configured as the proxy. A request through the proxy would name the
        // whole URL.
        let client = HttpClient {
            proxies: Matcher::builder()
                .all(format!("http://{address}"))
                .build_strict()
                .expect("a proxy"),
            ..HttpClient::new(100)
        };
        let response = client
            .send(
                Method::POST,
                &format!("http://lab:word@{address}/alarms?a=1"),
                HeaderMap::new(),
                vec![],
            )
            .await
            .expect("a response");
        assert_eq!(response.into_body(), b"ok");
        let request = request.await.expect("a request");
        assert!(
            request.starts_with("POST /alarms?a=1 HTTP/1.1\r\n"),
            "{request}"
        );
        assert!(
            request.contains("\r\nauthorization: Basic bGFiOndvcmQ=\r\n"),
            "{request}"
        );
        assert!(
            request.contains(&format!("\r\nhost: {address}\r\n")),
            "{request}"
        );
    }

    #[tokio::test]
    async fn body_may_take_as_long_as_the_caller_allows() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let server = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            socket.read_u8().await.expect("a request");
            socket
                .write_all(OK.trim_end_matches('k').as_bytes())
                .await
                .expect("an open connection");
            tokio::time::sleep(BODY_TIMEOUT + Duration::from_millis(200)).await;
            socket.write_all(b"k").await.expect("an open connection");
            socket
        };

        let client = HttpClient::new(100).with_body_timeout(Duration::from_secs(60));
        let (response, _socket) = tokio::join!(
            client.send(Method::GET, &url, HeaderMap::new(), vec![]),
            server
        );
        assert_eq!(response.expect("a response").into_body(), b"ok");
    }

    #[tokio::test]
    async fn proxy_receives_the_whole_url_and_its_own_login() {
        let (address, request) = server(OK).await;
        let client = HttpClient {
            proxies: Matcher::builder()
                .http(format!("http://lab:word@{address}"))
                .build_strict()
                .expect("a proxy"),
            ..HttpClient::new(100)
        };
        client
            .send(
                Method::POST,
                "http://pager.invalid/alarms",
                HeaderMap::new(),
                vec![],
            )
            .await
            .expect("a response");
        let request = request.await.expect("a request");
        assert!(
            request.starts_with("POST http://pager.invalid/alarms HTTP/1.1\r\n"),
            "{request}"
        );
        assert!(
            request.contains("\r\nproxy-authorization: Basic bGFiOndvcmQ=\r\n"),
            "{request}"
        );
    }

    #[tokio::test]
    async fn proxy_sees_only_the_host_of_an_https_url() {
        let (address, request) = server("HTTP/1.1 403 Forbidden\r\n\r\n").await;
        let proxies = Matcher::builder()
            .https(format!("http://{address}"))
            .build_strict()
            .expect("a proxy");
        let client = HttpClient {
            proxies,
            body_bytes_max: 100,
            body_timeout: BODY_TIMEOUT,
            tls: OnceLock::from(Ok(config_without_certificates())),
        };
        let reason = client
            .send(
                Method::POST,
                "https://ann:k3y@pager.invalid/k3y",
                HeaderMap::new(),
                vec![],
            )
            .await
            .expect_err("the proxy refuses");
        assert!(reason.starts_with("through the proxy: "), "{reason}");
        assert_eq!(
            request.await.expect("a request"),
            "CONNECT pager.invalid:443 HTTP/1.1\r\nHost: pager.invalid:443\r\n\r\n"
        );
    }

    #[tokio::test]
    async fn plain_http_needs_no_certificates_and_follows_no_redirect() {
        let (address, _request) =
            server("HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n").await;
        let client = HttpClient {
            tls: OnceLock::from(Err("no certificates".to_owned())),
            ..HttpClient::new(100)
        };

        let url = format!("http://{address}/");
        let response = client
            .send(Method::GET, &url, HeaderMap::new(), vec![])
            .await
            .expect("a response");
        assert_eq!(response.status().as_u16(), 302);
    }

    #[tokio::test]
    async fn error_names_the_cause_and_omits_the_url() {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let url = format!("http://{}/k3y", socket.local_addr().expect("an address"));

        let reason = HttpClient::new(100)
            .send(Method::GET, &url, HeaderMap::new(), vec![])
            .await
            .expect_err("nothing listens");
        assert_eq!(
            reason,
            "tcp connect error: Connection refused (os error 111)"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_encoded_login_is_recovered(user in "[^:]{1,12}", password in ".{0,12}") {
            let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
            let url = format!("https://{}:{}@pager:8443/a@b?c", encode(&user), encode(&password));
            let (uri, header) = split_login(&url).expect("a valid URL");
            prop_assert_eq!(uri.to_string(), "https://pager:8443/a@b?c");
            let expected = format!("Basic {}", BASE64_STANDARD.encode([user, password].join(":")));
            prop_assert_eq!(header, Some(HeaderValue::from_str(&expected).expect("a header")));
        }
    }
}
