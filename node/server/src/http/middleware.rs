//! The first middleware of every HTTP request. It extracts the credentials, rejects tokens in URLs
//! and unknown `Host` headers, and redirects pages to HTTPS on a site with authentication.

use super::error::HttpError;
use super::listener::HttpConnection;
use super::{HttpPortKind, assets};
use axum::body::{Body, HttpBody as _};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use base64::Engine as _;
use http_body_util::BodyExt as _;
use labkeeper_api::auth::host_names;
use labkeeper_api::auth::{
    AccessRequirement, Authenticator, AuthorizedCall, CallPolicy, Caller, RequestCredentials,
    find_token,
};
use labkeeper_api::error::ApiError;
use labkeeper_keys::{ActiveRequest, Transport};
use labkeeper_machine::access::digest;
use labkeeper_model::ErrorCode;
use labkeeper_proto::Call;
use std::sync::Arc;

/// Paths that are served under any host name and without TLS. Load balancers need them, and so does
/// a browser that does not trust the site's CA yet.
const PUBLIC_PATHS: [&str; 3] = ["/healthz", "/readyz", "/ca.crt"];

/// The authentication context of an HTTP request, before its call is authorized.
#[derive(Clone)]
pub(crate) struct HttpAuthContext {
    auth: Arc<Authenticator>,
    port_kind: HttpPortKind,
    pub(super) credentials: RequestCredentials,
    /// Keeps the connection from being closed as idle. A live socket holds it for as long as it is
    /// open.
    active: Arc<ActiveRequest>,
}

impl HttpAuthContext {
    /// Authorizes a call under the rules of this port.
    pub(super) async fn authorize_call(
        &self,
        call: Call,
        is_activity: bool,
    ) -> Result<AuthorizedCall, ApiError> {
        let policy = CallPolicy {
            is_activity,
            ..crate::rpc::policy(call)
        };
        let policy = match self.port_kind {
            HttpPortKind::Full => policy,
            HttpPortKind::ReadOnly {
                allow_anonymous: false,
            } => CallPolicy {
                is_always_enforced: true,
                ..policy
            },
            HttpPortKind::ReadOnly {
                allow_anonymous: true,
            }
            | HttpPortKind::Metrics => CallPolicy {
                requirement: AccessRequirement::Public,
                ..policy
            },
        };

        self.auth
            .authorize_call(self.credentials.clone(), policy)
            .await
    }

    /// Checks whether this port requires a token.
    pub(super) fn requires_token(&self) -> bool {
        match self.port_kind {
            HttpPortKind::Full => self.auth.requires_auth(),
            HttpPortKind::ReadOnly { allow_anonymous } => !allow_anonymous,
            HttpPortKind::Metrics => false,
        }
    }

    /// Returns the URLs at which a web UI that was loaded over this connection can reach the nodes.
    pub(super) fn node_urls(&self) -> Vec<String> {
        if self.port_kind != HttpPortKind::Full {
            return vec![];
        }

        let is_tls = self.credentials.connection.arrival.transport != Transport::Plaintext;
        let requires_auth = self.auth.requires_auth();
        let client_url = |url: &String| {
            if is_tls || (requires_auth && !host_names::is_loopback(url)) {
                host_names::to_https(url)
            } else {
                url.clone()
            }
        };

        self.auth.cluster().read(|machine| {
            machine
                .nodes()
                .values()
                .map(|node| client_url(&node.http))
                .collect()
        })
    }

    fn check_url_and_host(&self, request: &Request) -> Result<(), ApiError> {
        let uri = request.uri();
        if let Some(token) = uri
            .path_and_query()
            .and_then(|url| find_token(url.as_str()))
        {
            self.auth
                .record_exposed_token(&digest(token), &self.credentials);
            return Err(ApiError::new(
                ErrorCode::TokenInUrl,
                "the URL contains a token, but proxies and browsers store URLs",
            ));
        }

        // Without authentication, scripts may use any host name. The web UI learns of a wrong name
        // from its first request.
        let is_from_browser =
            request.headers().contains_key(header::ORIGIN) || uri.path() == "/api/v1/access/me";
        let must_check_host = !PUBLIC_PATHS.contains(&uri.path())
            && (is_from_browser
                || self.port_kind != HttpPortKind::Full
                || self.auth.requires_auth());
        match host_names::request_authority(request).map(host_names::host_of) {
            Some(host) if must_check_host && !host_names::is_allowed_host(&self.auth, host) => {
                let remedy =
                    format!("to allow it, add names = [{host:?}] under [listen] in its node.toml");
                Err(ApiError::new(
                    ErrorCode::UnknownHost,
                    format!("this node does not accept the host name {host:?}; {remedy}"),
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns the redirect to HTTPS for a page that was requested without TLS. Programs are not
    /// redirected; they get an error that explains the problem.
    fn https_redirect(&self, request: &Request) -> Option<Redirect> {
        let path = request.uri().path();
        let is_page = !PUBLIC_PATHS.contains(&path)
            && !path.starts_with("/api/")
            && !path.starts_with("/metrics");

        // If only the hop from the proxy lacks TLS, a redirect would loop.
        let has_https = request
            .headers()
            .get("x-forwarded-proto")
            .is_some_and(|scheme| scheme == "https");
        let needs_https = is_page
            && !self.credentials.is_private
            && !has_https
            && self.credentials.token.is_none()
            && self.requires_token();
        let is_possible = || {
            matches!(*request.method(), Method::GET | Method::HEAD)
                && self.auth.cluster().keyring().ca().is_some()
        };

        let host = host_names::request_authority(request)?;
        let path_and_query = request.uri().path_and_query()?;
        // The redirect is temporary, because authentication may be turned off again.
        (needs_https && is_possible())
            .then(|| Redirect::temporary(&format!("https://{host}{path_and_query}")))
    }
}

pub(super) async fn check_request(
    State((auth, port_kind)): State<(Arc<Authenticator>, HttpPortKind)>,
    ConnectInfo(HttpConnection(connection)): ConnectInfo<HttpConnection>,
    mut request: Request,
    next: Next,
) -> Response {
    // Health checks are served even if the port is at its connection limit.
    let active = if PUBLIC_PATHS.contains(&request.uri().path()) {
        Ok(ActiveRequest::default())
    } else {
        connection.begin_request()
    };
    let active = match active {
        Ok(active) => Arc::new(active),
        Err(error) => return HttpError(error).into_response(),
    };

    let mut context = HttpAuthContext {
        credentials: auth.read_credentials(connection, request.headers()),
        auth,
        port_kind,
        active,
    };
    let is_lite = request.uri().path() == "/lite";
    if is_lite && let Some(token) = basic_auth_token(&request) {
        context.credentials.token = Some(digest(&token));
    }

    if let Err(error) = context.check_url_and_host(&request) {
        context.auth.record_denial(
            Caller::unauthenticated(&context.credentials).denial("HTTP", error.code),
        );
        return HttpError(error).into_response();
    }
    if let Some(redirect) = context.https_redirect(&request) {
        return redirect.into_response();
    }

    request.extensions_mut().insert(context.clone());
    let mut response = next.run(request).await;
    if response.status() == StatusCode::UNAUTHORIZED {
        let challenge = if is_lite {
            "Basic realm=\"any name, and a token as the password\""
        } else {
            "Bearer realm=\"labkeeper\""
        };
        response.headers_mut().insert(
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static(challenge),
        );
    }

    if let Some(policy) = response
        .headers_mut()
        .get_mut(header::CONTENT_SECURITY_POLICY)
        && (port_kind != HttpPortKind::Full || context.requires_token())
    {
        *policy = assets::content_security_policy(
            &context
                .node_urls()
                .iter()
                .map(|url| host_names::csp_sources(url))
                .collect::<String>(),
        );
    }

    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let active = context.active;
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let _owned_by_the_body = &active;
            frame
        }))
    })
}

/// Returns a token that was entered as the password of HTTP Basic authentication, which is the only
/// method for a page without JavaScript. Browsers resend it automatically, so it is accepted only
/// for the read-only `/lite` page.
fn basic_auth_token(request: &Request) -> Option<String> {
    let encoded = request
        .headers()
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .strip_prefix("Basic ")?;
    let user_and_password = String::from_utf8(
        base64::engine::general_purpose::STANDARD
            .decode(encoded)
            .ok()?,
    )
    .ok()?;
    find_token(&user_and_password).map(str::to_owned)
}
