//! The requests to the provider. Each has a limit of time and size, and follows no redirect.
//!
//! Nothing is cached. Logins are rare, and a key that the provider has added or withdrawn takes
//! effect at once.

use super::claims::Claims;
use super::quoted;
use crate::auth::host_names::is_loopback;
use crate::auth::throttle::source_prefix;
use crate::auth::{ConcurrencyLimiter, caller};
use crate::error::ApiError;
use crate::http_client::HttpClient;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Uri};
use jsonwebtoken::jwk::Jwk;
use labkeeper_model::ErrorCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout of each request. It allows for two lost SYN packets. The four requests of a login
/// end before the web UI gives up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The size limit of a reply. It fits an account with 3,000 groups.
const REPLY_BYTES_MAX: usize = 256 << 10;
/// Maximum concurrent requests. Any client can cause one, and together their replies take 8 MiB at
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

/// The part of a discovery document that a login needs.
#[derive(Debug, Deserialize)]
pub(super) struct Endpoints {
    issuer: String,
    pub(super) authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    pub(super) userinfo_endpoint: Option<String>,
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
}

impl Default for ProviderClient {
    fn default() -> Self {
        let (requests, requests_per_address) = Default::default();
        Self {
            http: HttpClient::new(REPLY_BYTES_MAX),
            requests,
            requests_per_address,
        }
    }
}

impl ProviderClient {
    /// Reads and checks the provider's discovery document.
    pub(super) async fn discover(&self, issuer: &str) -> Result<Endpoints, ApiError> {
        if !is_secure_url(issuer) || issuer.contains('?') {
            let message = format!(
                "issuer: expected an https:// URL without a query or a login, but got {}",
                quoted(issuer)
            );
            return Err(ApiError::new(ErrorCode::BadRequest, message));
        }
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let endpoints: Endpoints = self.request(&url, None, None).await?;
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
        let methods = &endpoints.token_endpoint_auth_methods_supported;
        let accepts_basic =
            methods.is_empty() || methods.iter().any(|method| method == "client_secret_basic");
        let mut fields = grant.to_vec();
        let mut authorization = None;
        if secret.is_empty() {
            fields.push(("client_id", id));
        } else if accepts_basic {
            authorization = Some(format!(
                "Basic {}",
                BASE64_STANDARD.encode(format!("{}:{}", escape(id), escape(secret)))
            ));
        } else {
            fields.extend([("client_id", id), ("client_secret", secret)]);
        }
        self.request(
            &endpoints.token_endpoint,
            authorization,
            Some(form(&fields)),
        )
        .await
    }

    /// Returns the provider's keys. Skips those that the library cannot read, because another key
    /// may have signed the token.
    pub(super) async fn keys(&self, endpoints: &Endpoints) -> Result<Vec<Jwk>, ApiError> {
        let set: KeySet = self.request(&endpoints.jwks_uri, None, None).await?;
        Ok(set
            .keys
            .into_iter()
            .filter_map(|key| serde_json::from_value(key).ok())
            .collect())
    }

    pub(super) async fn userinfo(&self, url: &str, access_token: &str) -> Result<Claims, ApiError> {
        self.request(url, Some(format!("Bearer {access_token}")), None)
            .await
    }

    async fn request<T: DeserializeOwned>(
        &self,
        url: &str,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<T, ApiError> {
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
        let body = self
            .send(url, authorization, form)
            .await
            .map_err(|reason| failed(url, &reason))?;
        // The message of a data error may quote the reply, which may contain a token.
        serde_json::from_slice(&body).map_err(|error| {
            let text = error.to_string();
            failed(
                url,
                if text.starts_with("missing field") {
                    &text
                } else {
                    "the reply is incomplete, or is not the expected JSON"
                },
            )
        })
    }

    /// Sends a GET request, or a POST request if there is a form. Returns the body of a successful
    /// reply.
    async fn send(
        &self,
        url: &str,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<Vec<u8>, String> {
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
        if !reply.status().is_success() {
            let error: Value = serde_json::from_slice(reply.body()).unwrap_or_default();
            let details = ["error", "error_description"]
                .into_iter()
                .filter_map(|field| error[field].as_str())
                .map(quoted);
            return Err([format!("status {}", reply.status())]
                .into_iter()
                .chain(details)
                .collect::<Vec<_>>()
                .join(", "));
        }
        Ok(reply.into_body())
    }
}

impl Endpoints {
    fn check(&self, issuer: &str) -> Result<(), String> {
        if self.issuer != issuer {
            return Err(format!(
                "it names the issuer {}, but the site has {}",
                quoted(&self.issuer),
                quoted(issuer)
            ));
        }
        // A provider on another host must not direct requests to the services of this one.
        let is_allowed =
            |url: &str| is_secure_url(url) && (is_loopback(issuer) || !is_loopback(url));
        let mut urls = [
            &self.authorization_endpoint,
            &self.token_endpoint,
            &self.jwks_uri,
        ]
        .into_iter()
        .chain(&self.userinfo_endpoint);
        urls.find(|url| !is_allowed(url)).map_or(Ok(()), |url| {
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

/// Encodes a query or a form.
pub(super) fn form(fields: &[(&str, &str)]) -> String {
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
