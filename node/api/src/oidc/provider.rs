//! The requests to the provider. Each has a limit of time and size. Only the request for the keys
//! follows a redirect.
//!
//! No reply is cached. Logins are rare, and a key that the provider has added or withdrawn takes
//! effect at once.

use super::claims::Claims;
use super::{id_token, quoted};
use crate::auth::host_names::is_loopback;
use crate::auth::throttle::source_prefix;
use crate::auth::{ConcurrencyLimiter, caller};
use crate::error::ApiError;
use crate::http_client::HttpClient;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Response, Uri};
use jsonwebtoken::jwk::Jwk;
use labkeeper_machine::access::OidcProvider;
use labkeeper_model::ErrorCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout of each request. It allows for two lost SYN packets. The four usual requests of a
/// login end before the web UI gives up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The size limit of a reply. It fits an ID token with 7,000 groups of 100 characters.
const REPLY_BYTES_MAX: usize = 1 << 20;
/// Maximum redirects of the request for the keys: one to another host, and one to another path.
const REDIRECTS_MAX: usize = 2;
/// Maximum concurrent requests. Any client can cause one, and together their replies take 32 MiB at
/// most.
const REQUESTS_MAX: usize = 32;
/// Maximum concurrent requests for one client address, so that one client leaves room for the
/// others.
const REQUESTS_PER_ADDRESS_MAX: usize = 8;
/// All characters but those that RFC 3986 calls unreserved.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

type Reply = Response<Vec<u8>>;

/// The part of a discovery document that a login needs.
#[derive(Debug, Deserialize)]
pub(super) struct Endpoints {
    issuer: String,
    pub(super) authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    pub(super) userinfo_endpoint: Option<String>,
    end_session_endpoint: Option<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct Tokens {
    pub(super) id_token: String,
    pub(super) access_token: String,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Value>,
}

/// Sends a node's requests to the provider.
pub(crate) struct ProviderClient {
    http: HttpClient,
    requests: ConcurrencyLimiter<()>,
    requests_per_address: ConcurrencyLimiter<Option<IpAddr>>,
    /// Whether to try Basic authentication first, at a provider that also takes the secret in the
    /// form. Discovery does not say for which of them a client is registered.
    prefers_basic: AtomicBool,
}

impl Default for ProviderClient {
    fn default() -> Self {
        let (requests, requests_per_address) = Default::default();
        Self {
            http: HttpClient::new(REPLY_BYTES_MAX).with_body_timeout(REQUEST_TIMEOUT),
            requests,
            requests_per_address,
            prefers_basic: AtomicBool::new(false),
        }
    }
}

impl ProviderClient {
    /// Reads and checks the provider's discovery document.
    pub(super) async fn discover(&self, issuer: &str) -> Result<Endpoints, ApiError> {
        self.discover_with_query(issuer, "").await
    }

    async fn discover_with_query(&self, issuer: &str, query: &str) -> Result<Endpoints, ApiError> {
        if !is_secure_url(issuer) || issuer.contains('?') {
            let message = format!(
                "issuer: expected an https:// URL without a query or a login, but got {}",
                quoted(issuer)
            );
            return Err(ApiError::new(ErrorCode::BadRequest, message));
        }

        let url = format!(
            "{}/.well-known/openid-configuration{query}",
            issuer.trim_end_matches('/')
        );
        let reply = self.request(&url, None, None).await?;
        let endpoints: Endpoints = parse(&url, &reply)?;
        endpoints
            .check(issuer)
            .map_err(|reason| failed(&url, &reason))?;

        Ok(endpoints)
    }

    /// Exchanges an authorization code for tokens. An empty `secret` stands for a public client.
    pub(super) async fn exchange(
        &self,
        endpoints: &Endpoints,
        id: &str,
        secret: &str,
        grant: &[(&str, &str)],
    ) -> Result<Tokens, ApiError> {
        let url = &endpoints.token_endpoint;
        let methods = &endpoints.token_endpoint_auth_methods_supported;
        let offers = |name: &str| methods.iter().any(|method| method == name);
        let can_use_basic =
            !secret.is_empty() && (methods.is_empty() || offers("client_secret_basic"));

        let mut uses_basic = can_use_basic;
        if can_use_basic && offers("client_secret_post") {
            uses_basic = self.prefers_basic.load(Ordering::Relaxed);
        }

        let first = self
            .request_tokens(url, id, secret, grant, uses_basic)
            .await?;
        // Providers use many error codes for a client that authenticates in the wrong way.
        if !can_use_basic || !first.status().is_client_error() {
            return parse(url, &first);
        }

        let second = self
            .request_tokens(url, id, secret, grant, !uses_basic)
            .await?;
        let is_code_used_up = is_code_refused(&second) && !is_code_refused(&first);
        if second.status().is_success() || is_code_used_up {
            // If the first attempt has used up the code, the next login succeeds.
            self.prefers_basic.store(!uses_basic, Ordering::Relaxed);
        }

        if second.status().is_success() {
            parse(url, &second)
        } else {
            parse(url, &first)
        }
    }

    async fn request_tokens(
        &self,
        url: &str,
        id: &str,
        secret: &str,
        grant: &[(&str, &str)],
        uses_basic: bool,
    ) -> Result<Reply, ApiError> {
        let mut fields = grant.to_vec();
        let mut authorization = None;
        if uses_basic {
            let login = format!("{}:{}", escape(id), escape(secret));
            authorization = Some(format!("Basic {}", BASE64_STANDARD.encode(login)));
        } else if secret.is_empty() {
            fields.push(("client_id", id));
        } else {
            fields.extend([("client_id", id), ("client_secret", secret)]);
        }

        self.request(url, authorization, Some(form(&fields))).await
    }

    /// Returns the keys with which to verify `token`.
    pub(super) async fn keys(
        &self,
        endpoints: &Endpoints,
        client_id: &str,
        token: &str,
    ) -> Result<Vec<Jwk>, ApiError> {
        let keys = self.key_set(endpoints).await?;
        if !id_token::names_unknown_key(token, &keys) {
            return Ok(keys);
        }

        // Entra ID lists an application's own key only on request. Others may refuse the query.
        let query = format!("?appid={}", escape(client_id));
        match self.discover_with_query(&endpoints.issuer, &query).await {
            Ok(of_application) => self.key_set(&of_application).await,
            Err(_) => Ok(keys),
        }
    }

    /// Skips the keys that the library cannot read, because another key may have signed the token.
    async fn key_set(&self, endpoints: &Endpoints) -> Result<Vec<Jwk>, ApiError> {
        let mut url = endpoints.jwks_uri.clone();
        let mut reply = self.request(&url, None, None).await?;

        for _ in 0..REDIRECTS_MAX {
            let Some(target) = redirect_target(&url, &reply) else {
                break;
            };
            if !endpoints.allows(&target) {
                let reason = format!(
                    "it redirects to {}, which is not an https:// URL of the provider",
                    quoted(&target)
                );
                return Err(failed(&url, &reason));
            }

            url = target;
            reply = self.request(&url, None, None).await?;
        }

        let set: KeySet = parse(&url, &reply)?;
        Ok(set
            .keys
            .into_iter()
            .filter_map(|key| serde_json::from_value(key).ok())
            .collect())
    }

    /// Returns the claims of the userinfo endpoint, which may be signed with one of `keys`.
    pub(super) async fn userinfo(
        &self,
        url: &str,
        access_token: &str,
        keys: &[Jwk],
        provider: &OidcProvider,
    ) -> Result<Claims, ApiError> {
        let authorization = format!("Bearer {access_token}");
        let reply = self.request(url, Some(authorization), None).await?;

        let content_type = reply.headers().get(CONTENT_TYPE);
        let is_signed =
            content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/jwt"));
        if is_signed && reply.status().is_success() {
            let token = String::from_utf8_lossy(reply.body());
            return id_token::validate_userinfo(token.trim(), keys, provider);
        }

        parse(url, &reply)
    }

    async fn request(
        &self,
        url: &str,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<Reply, ApiError> {
        let address_slot = self.requests_per_address.try_acquire(
            caller().address.map(source_prefix),
            REQUESTS_PER_ADDRESS_MAX,
        );
        let busy = || {
            ApiError::new(
                ErrorCode::Overloaded,
                "too many logins are waiting for the provider; try again in 5 s",
            )
        };
        let _slots = address_slot
            .zip(self.requests.try_acquire((), REQUESTS_MAX))
            .ok_or_else(busy)?;

        self.send(url, authorization, form)
            .await
            .map_err(|reason| failed(url, &reason))
    }

    /// Sends a GET request, or a POST request if there is a form.
    async fn send(
        &self,
        url: &str,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<Reply, String> {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        headers.insert(USER_AGENT, HeaderValue::from_static("labkeeper"));
        if let Some(authorization) = authorization {
            headers.insert(
                AUTHORIZATION,
                authorization
                    .parse()
                    .map_err(|_| "the access token contains a control character")?,
            );
        }

        if form.is_some() {
            headers.insert(
                CONTENT_TYPE,
                HeaderValue::from_static("application/x-www-form-urlencoded"),
            );
        }

        let method = if form.is_some() {
            Method::POST
        } else {
            Method::GET
        };
        let sending = self
            .http
            .send(method, url, headers, form.unwrap_or_default().into_bytes());
        let reply = timeout(REQUEST_TIMEOUT, sending)
            .await
            .map_err(|_| format!("no reply within {} s", REQUEST_TIMEOUT.as_secs()))??;

        if reply.body().len() >= REPLY_BYTES_MAX {
            return Err(format!(
                "the reply is larger than {} KiB",
                REPLY_BYTES_MAX >> 10
            ));
        }

        Ok(reply)
    }
}

/// Reads the JSON of a successful reply, or describes the provider's error.
fn parse<T: DeserializeOwned>(url: &str, reply: &Reply) -> Result<T, ApiError> {
    if !reply.status().is_success() {
        return Err(failed(url, &describe_refusal(reply)));
    }

    // The message of a data error may quote the reply, which may contain a token.
    serde_json::from_slice(reply.body()).map_err(|error| {
        let text = error.to_string();
        if text.starts_with("missing field") {
            failed(url, &text)
        } else {
            failed(url, "the reply is incomplete, or is not the expected JSON")
        }
    })
}

fn describe_refusal(reply: &Reply) -> String {
    let error: Value = serde_json::from_slice(reply.body()).unwrap_or_default();
    let mut parts = vec![format!("status {}", reply.status())];
    for field in ["error", "error_description"] {
        parts.extend(error[field].as_str().map(quoted));
    }

    parts.join(", ")
}

fn is_code_refused(reply: &Reply) -> bool {
    let error: Value = serde_json::from_slice(reply.body()).unwrap_or_default();
    error["error"].as_str() == Some("invalid_grant")
}

fn redirect_target(url: &str, reply: &Reply) -> Option<String> {
    if !reply.status().is_redirection() {
        return None;
    }

    let location = reply.headers().get(LOCATION)?.to_str().ok()?;
    if !location.starts_with('/') {
        return Some(location.to_owned());
    }

    let base: Uri = url.parse().ok()?;
    Some(format!(
        "{}://{}{location}",
        base.scheme_str()?,
        base.authority()?
    ))
}

impl Endpoints {
    /// Returns the page that ends a browser's session at the provider. A login does not need it, so
    /// an unusable address is ignored.
    pub(super) fn logout_url(&self, client_id: &str) -> Option<String> {
        let endpoint = self.end_session_endpoint.as_ref()?;
        if !self.allows(endpoint) {
            return None;
        }

        Some(with_query(endpoint, &[("client_id", client_id)]))
    }

    /// A provider on another host must not direct requests to the services of this one.
    fn allows(&self, url: &str) -> bool {
        is_secure_url(url) && (is_loopback(&self.issuer) || !is_loopback(url))
    }

    fn check(&self, issuer: &str) -> Result<(), String> {
        if self.issuer != issuer {
            return Err(format!(
                "it names the issuer {}, but the site has {}",
                quoted(&self.issuer),
                quoted(issuer)
            ));
        }

        let mut urls = [
            &self.authorization_endpoint,
            &self.token_endpoint,
            &self.jwks_uri,
        ]
        .into_iter()
        .chain(&self.userinfo_endpoint);
        urls.find(|url| !self.allows(url)).map_or(Ok(()), |url| {
            Err(format!(
                "its endpoint {} is not an https:// URL of the provider",
                quoted(url)
            ))
        })
    }
}

/// Checks that a URL uses TLS or stays on this host, and has neither a login nor a fragment.
pub(super) fn is_secure_url(url: &str) -> bool {
    let has_plain_host = url.parse().is_ok_and(|uri: Uri| {
        uri.authority()
            .is_some_and(|authority| !authority.as_str().contains('@'))
    });
    has_plain_host
        && !url.contains('#')
        && (url.starts_with("https://") || (url.starts_with("http://") && is_loopback(url)))
}

/// Adds fields to the query of a URL.
pub(super) fn with_query(url: &str, fields: &[(&str, &str)]) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}{}", form(fields))
}

/// Encodes a query or a form.
fn form(fields: &[(&str, &str)]) -> String {
    fields
        .iter()
        .map(|(name, value)| format!("{name}={}", escape(value)))
        .collect::<Vec<_>>()
        .join("&")
}

fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn failed(url: &str, reason: &str) -> ApiError {
    ApiError::new(
        ErrorCode::OidcProviderFailed,
        format!("the request to {} failed: {reason}", quoted(url)),
    )
}

#[cfg(test)]
#[path = "provider_tests.rs"]
mod tests;
