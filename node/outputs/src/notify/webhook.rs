//! Sends the requests to webhooks and to the outside watchdog. A notification is one POST, with its
//! key as the `Idempotency-Key` header.
//!
//! Only a timely 2xx response whose body reports no error is a success. Redirects are failures,
//! because the user configured that exact URL. Status 429 and `Retry-After` (RFC 9110, 10.2.3)
//! pause all messages to the URL, because chat services extend the rate limit for clients that
//! ignore it.

use super::quote::Confidential;
use super::response;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use labkeeper_api::http_client::{HttpClient, split_login};
use labkeeper_host::clock;
use labkeeper_model::site::Webhook;
use labkeeper_raft::Cluster;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The size at which reading a response stops. Some chat services return the whole message, which
/// has a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// The cap on `Retry-After`. It equals the longest retry interval, so that a message is tried
/// several times regardless of the header's value.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
/// The pause after a status 429 without `Retry-After`. It ends before the first retry, 5 s later.
const RATE_LIMIT_PAUSE: Duration = Duration::from_secs(4);

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PostError {
    pub(super) reason: String,
    /// Whether a user must correct the route or the server.
    pub(super) is_permanent: bool,
    /// Whether the server has asked for a pause, which other nodes must not evade.
    pub(super) is_rate_limited: bool,
    /// The rest of the pause, if the server has given its length.
    pub(super) retry_after: Option<Duration>,
}

impl From<String> for PostError {
    fn from(reason: String) -> Self {
        Self {
            reason,
            is_permanent: false,
            is_rate_limited: false,
            retry_after: None,
        }
    }
}

/// Returns the URL of a webhook, which may be stored as a secret.
pub(super) fn decrypt_url(cluster: &Cluster, webhook: &Webhook) -> Result<String, String> {
    match webhook {
        Webhook::Url(url) => Ok(url.clone()),
        Webhook::Secret(name) => crate::secret::decrypt(cluster, name),
    }
}

/// A route's webhook, with its secrets decrypted.
#[derive(Default)]
pub(super) struct Endpoint {
    pub(super) url: String,
    /// The names and values of the configured headers.
    pub(super) headers: Vec<(String, String)>,
    /// The route's `success`.
    pub(super) success: Option<String>,
    /// The route's `template`, which may contain a key.
    pub(super) template: Option<String>,
    /// Whether the body is a form, and not JSON.
    pub(super) is_form: bool,
}

impl Endpoint {
    /// Returns the headers of a request. A configured header replaces a default one.
    fn request_headers(&self, key: &str) -> Result<HeaderMap, String> {
        let content_type = if self.is_form {
            "application/x-www-form-urlencoded"
        } else {
            "application/json"
        };
        let mut headers = common_headers();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));

        let configured = self
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        for (name, value) in configured.chain([("idempotency-key", key)]) {
            let (Ok(header), Ok(value)) = (
                HeaderName::from_bytes(name.as_bytes()),
                HeaderValue::from_str(value),
            ) else {
                return Err(format!(
                    "the header {name} has a control character; correct its secret"
                ));
            };
            headers.insert(header, value);
        }

        Ok(headers)
    }

    /// Returns the start of a response's body, without the credentials that the server may have
    /// repeated.
    fn quote(&self, body: &str) -> String {
        let mut confidential = Confidential::default();
        confidential.add_url(&self.url);
        for (_, value) in &self.headers {
            confidential.add_header(value);
        }
        if let Some(template) = &self.template {
            confidential.add_template(template);
        }
        if let Some((_, Some(login))) = split_login(&self.url) {
            confidential.add_keys(login.to_str().unwrap_or_default());
        }

        confidential.quote(body)
    }
}

fn common_headers() -> HeaderMap {
    let agent = HeaderValue::from_static(concat!("labkeeper/", env!("CARGO_PKG_VERSION")));
    HeaderMap::from_iter([(USER_AGENT, agent)])
}

/// A client for any number of webhooks.
pub(super) struct Webhooks {
    client: HttpClient,
    /// For each URL that has asked for a pause: the end of the pause, and the error. There is at
    /// most one entry per route. The next request removes expired entries.
    paused: Mutex<BTreeMap<String, (Instant, PostError)>>,
}

impl Webhooks {
    /// Creates a client that uses the proxies in the node's environment.
    pub(super) fn new() -> Self {
        Self {
            client: HttpClient::new(RESPONSE_BYTES_MAX),
            paused: Mutex::default(),
        }
    }

    /// Posts a message with `key` as its idempotency key. Returns the start of the response's body.
    ///
    /// # Errors
    /// Fails unless the server reports a success in time. The error message omits the URL, which
    /// may contain a secret.
    pub(super) async fn post(
        &self,
        endpoint: &Endpoint,
        key: &str,
        body: Vec<u8>,
    ) -> Result<String, PostError> {
        let headers = endpoint.request_headers(key)?;
        self.request(Method::POST, endpoint, headers, body).await
    }

    /// Calls a URL by GET. Its results are those of [`Self::post`].
    pub(super) async fn get(&self, endpoint: &Endpoint) -> Result<String, PostError> {
        self.request(Method::GET, endpoint, common_headers(), vec![])
            .await
    }

    async fn request(
        &self,
        method: Method,
        endpoint: &Endpoint,
        headers: HeaderMap,
        body: Vec<u8>,
    ) -> Result<String, PostError> {
        if let Some(error) = self.running_pause(&endpoint.url) {
            return Err(error);
        }

        let response = self
            .client
            .send(method, &endpoint.url, headers, body)
            .await?;
        let status = response.status();
        let body = String::from_utf8_lossy(response.body());
        let quote = endpoint.quote(&body);

        let mut reason = format!("the server answered {}", status.as_u16());
        if status.is_success() {
            if response::is_success(&body, endpoint.success.as_deref()) {
                return Ok(quote);
            }
            let quote = if quote.is_empty() { "(empty)" } else { &quote };
            return Err(format!("{reason}, but its response is not a success: {quote}").into());
        }

        let now = Timestamp::from_nanosecond(clock::now().0.into()).unwrap_or_default();
        let retry_after = retry_after(response.headers(), now);
        if let Some(pause) = retry_after {
            reason = format!("{reason} and asked to retry after {} s", pause.as_secs());
        }
        if !quote.is_empty() {
            reason = format!("{reason}: {quote}");
        }

        let is_too_many = status == StatusCode::TOO_MANY_REQUESTS;
        let pause = retry_after.or(is_too_many.then_some(RATE_LIMIT_PAUSE));
        let error = PostError {
            reason,
            is_permanent: pause.is_none() && is_permanent(status),
            is_rate_limited: pause.is_some(),
            retry_after,
        };
        if let Some(pause) = pause {
            self.paused
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(
                    endpoint.url.clone(),
                    (Instant::now() + pause, error.clone()),
                );
        }
        Err(error)
    }

    /// Returns the server's last error if its pause is still running.
    fn running_pause(&self, url: &str) -> Option<PostError> {
        let now = Instant::now();
        let mut paused = self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        paused.retain(|_, (until, _)| *until > now);

        let (until, error) = paused.get(url)?;
        Some(PostError {
            retry_after: error.retry_after.map(|_| *until - now),
            ..error.clone()
        })
    }
}

/// Returns whether a retry would get the same status. A timeout, a conflict, an early request and a
/// rate limit end by themselves.
fn is_permanent(status: StatusCode) -> bool {
    status.is_redirection()
        || (status.is_client_error() && !matches!(status.as_u16(), 408 | 409 | 425 | 429))
}

/// Parses `Retry-After`, which is a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until = |date: &str| {
        DateTimeParser::new()
            .parse_timestamp(date)
            .ok()
            .map(|date| date.duration_since(now))
    };

    let pause = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => Duration::try_from(until(text)?).ok()?,
    };
    (!pause.is_zero()).then_some(pause.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::response::IntoResponse as _;
    use axum::routing::post;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::net::TcpListener;

    fn endpoint(url: &str) -> Endpoint {
        Endpoint {
            url: url.to_owned(),
            ..Endpoint::default()
        }
    }

    #[tokio::test]
    async fn configured_header_is_sent_and_an_error_in_a_200_response_is_a_failure() {
        let chat = |headers: HeaderMap| async move {
            let is_known = headers
                .get("x-api-key")
                .is_some_and(|key| key.as_bytes() == b"k3y");
            if is_known {
                r#"{"code":0}"#
            } else {
                r#"{"code":19021}"#
            }
        };
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let url = format!("http://{}/lab", listener.local_addr().expect("an address"));
        let server = tokio::spawn(async move {
            axum::serve(listener, Router::new().route("/lab", post(chat))).await
        });
        let webhooks = Webhooks::new();
        let mut endpoint = endpoint(&url);
        assert_eq!(
            webhooks.post(&endpoint, "key", vec![]).await,
            Ok(r#"{"code":19021}"#.to_owned())
        );
        endpoint.success = Some(r#"{"code": 0}"#.to_owned());
        let refusal =
            r#"the server answered 200, but its response is not a success: {"code":19021}"#;
        assert_eq!(
            webhooks.post(&endpoint, "key", vec![]).await,
            Err(PostError::from(refusal.to_owned()))
        );
        endpoint.headers = vec![("X-Api-Key".to_owned(), "k3y".to_owned())];
        assert_eq!(
            webhooks.post(&endpoint, "key", vec![]).await,
            Ok(r#"{"code":0}"#.to_owned())
        );
        server.abort();
    }

    #[tokio::test]
    async fn refusal_has_its_reason_and_a_rate_limit_without_a_header_pauses() {
        let requests = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&requests);
        let refuse = move || async move {
            match count.fetch_add(1, Ordering::SeqCst) {
                0 => (StatusCode::BAD_REQUEST, "no such\nchat at /k3y"),
                _ => (StatusCode::TOO_MANY_REQUESTS, "slow down"),
            }
        };
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let url = format!("http://{}/k3y", listener.local_addr().expect("an address"));
        let server = tokio::spawn(async {
            axum::serve(listener, Router::new().route("/k3y", post(refuse))).await
        });

        let webhooks = Webhooks::new();
        for (reason, is_rate_limited) in [
            ("the server answered 400: no such chat at …", false),
            ("the server answered 429: slow down", true),
            ("the server answered 429: slow down", true),
        ] {
            let result = webhooks.post(&endpoint(&url), "key", vec![]).await;
            let error = result.expect_err("a refusal");
            assert_eq!(
                (error.reason.as_str(), error.is_rate_limited),
                (reason, is_rate_limited)
            );
        }
        assert_eq!(requests.load(Ordering::SeqCst), 2);
        server.abort();
    }

    #[test]
    fn only_a_status_that_a_user_must_correct_is_permanent() {
        let permanent = |status: u16| is_permanent(StatusCode::from_u16(status).expect("a status"));
        assert_eq!([301, 400, 401, 403, 404].map(permanent), [true; 5]);
        assert_eq!([408, 429, 500, 503].map(permanent), [false; 4]);
    }

    #[test]
    fn quoted_response_omits_the_login_and_the_key_in_a_template() {
        let template = Some(r#"{"token": "0123456789abcdef", "text": "{text}"}"#.to_owned());
        let endpoint = Endpoint {
            template,
            ..endpoint("https://lab:word@pager.invalid/")
        };
        assert_eq!(
            endpoint.quote("got Basic bGFiOndvcmQ= and 0123456789abcdef"),
            "got Basic …= and …"
        );
    }

    #[tokio::test]
    async fn error_omits_the_url_for_http_and_https() {
        // The socket is bound but does not listen, so connections are refused.
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let address = socket.local_addr().expect("an address");
        let webhooks = Webhooks::new();
        for scheme in ["http", "https"] {
            let reason = webhooks
                .post(
                    &endpoint(&format!("{scheme}://{address}/secret")),
                    "key",
                    vec![],
                )
                .await
                .expect_err("the port is closed")
                .reason;
            assert!(!reason.contains("secret"), "{reason}");
            assert!(
                reason.contains("refused") || reason.contains("certificates"),
                "{reason}"
            );
        }
        assert!(
            webhooks
                .post(&endpoint("http://"), "key", vec![])
                .await
                .is_err()
        );
    }

    #[test]
    fn retry_after_is_parsed_as_seconds_or_a_date() {
        let now: Timestamp = "2026-03-01T12:00:00Z".parse().expect("a time");
        let pause = |text: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().expect("a header"))]);
            retry_after(&headers, now).map(|pause| pause.as_secs())
        };
        assert_eq!(
            [pause("7"), pause(" 120 "), pause("86400")],
            [Some(7), Some(120), Some(600)]
        );
        assert_eq!(pause("Sun, 01 Mar 2026 12:00:30 GMT"), Some(30));
        for ignored in [
            "0",
            "-1",
            "soon",
            "Sun, 01 Mar 2026 11:59:00 GMT",
            "99999999999999999999",
        ] {
            assert_eq!(pause(ignored), None, "{ignored}");
        }
        assert_eq!(retry_after(&HeaderMap::new(), now), None);
    }

    #[tokio::test]
    async fn no_request_is_sent_during_a_retry_after_pause() {
        let requests = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&requests);
        let busy_once = move || async move {
            let is_first = count.fetch_add(1, Ordering::SeqCst) == 0;
            if is_first {
                (StatusCode::TOO_MANY_REQUESTS, [(RETRY_AFTER, "1")]).into_response()
            } else {
                StatusCode::OK.into_response()
            }
        };
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let url = format!("http://{}/lab", listener.local_addr().expect("an address"));
        let server = tokio::spawn(async {
            axum::serve(listener, Router::new().route("/lab", post(busy_once))).await
        });
        let webhooks = Webhooks::new();
        let started = Instant::now();
        for _ in 0..3 {
            let result = webhooks.post(&endpoint(&url), "key", vec![]).await;
            let error = result.expect_err("a pause");
            assert_eq!(
                error.reason,
                "the server answered 429 and asked to retry after 1 s"
            );
            assert!(error.is_rate_limited && !error.is_permanent && error.retry_after.is_some());
        }
        assert_eq!(requests.load(Ordering::SeqCst), 1);
        tokio::time::sleep_until(started + Duration::from_millis(1_500)).await;
        assert_eq!(
            webhooks.post(&endpoint(&url), "key", vec![]).await,
            Ok(String::new())
        );
        server.abort();
    }
}
