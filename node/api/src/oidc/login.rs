//! The login in a browser: the authorization code flow with PKCE.
//!
//! ```text
//!   start ──► the browser keeps a secret ──► the provider's login page ──► /oidc?code&state in the web UI ──► finish, at any node
//! ```
//!
//! The state, the nonce and the PKCE verifier all derive from the secret. A code is therefore
//! useless without it, and a link with another person's code logs no user in. The node itself never
//! redirects a browser.

use super::provider::form;
use super::{
    REDIRECT_PAGE, claims, client_secret, current_provider, derive, id_token, new_secret, refused,
};
use crate::access::{RpcResult, require_encryption};
use crate::auth::host_names::{host_of, is_loopback};
use crate::auth::{caller, secret};
use crate::commit::commit_and_wait;
use crate::error::ApiError;
use crate::services::Services;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::Uri;
use labkeeper_host::clock;
use labkeeper_machine::LogCommand;
use labkeeper_machine::access::{AccessCommand, OidcAccount, OidcLogin, OidcProvider, digest};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;

pub async fn start(
    services: &Services,
    request: v1::StartOidcLoginRequest,
) -> RpcResult<v1::StartOidcLoginResponse> {
    let v1::StartOidcLoginRequest { redirect_uri } = require_encryption(request)?;
    let provider = current_provider(services).await?;
    check_redirect_uri(services, &redirect_uri)?;
    let endpoint = services
        .cluster
        .auth()
        .oidc
        .discover(&provider.issuer)
        .await?
        .authorization_endpoint;
    let secret = new_secret();
    let query = form(&[
        ("response_type", "code"),
        ("client_id", &provider.client_id),
        ("redirect_uri", &redirect_uri),
        ("scope", &provider.scopes),
        ("state", &parameter(&secret, "state")),
        ("nonce", &parameter(&secret, "nonce")),
        (
            "code_challenge",
            &BASE64_URL_SAFE_NO_PAD.encode(digest(&parameter(&secret, "verifier"))),
        ),
        ("code_challenge_method", "S256"),
        // Labs share their computers. A session at the provider must not undo a logout, or count
        // for the two-person rule.
        ("prompt", "login"),
        ("max_age", &id_token::AUTHENTICATION_AGE_S_MAX.to_string()),
    ]);
    let separator = if endpoint.contains('?') { '&' } else { '?' };
    Ok(v1::StartOidcLoginResponse {
        url: format!("{endpoint}{separator}{query}"),
        secret,
    })
}

pub async fn finish(
    services: &Services,
    request: v1::FinishOidcLoginRequest,
) -> RpcResult<v1::LoginResponse> {
    let request = require_encryption(request)?;
    let provider = current_provider(services).await?;
    let token = log_in(services, &provider, &request)
        .await
        .inspect_err(|error| {
            services
                .cluster
                .auth()
                .record_denial(caller().denial("FinishOidcLogin", error.code));
        })?;
    Ok(services.login_response(token)?)
}

/// Verifies the login with the provider, and returns the token of a new session.
async fn log_in(
    services: &Services,
    provider: &OidcProvider,
    request: &v1::FinishOidcLoginRequest,
) -> Result<String, ApiError> {
    let claims = verified_claims(services, provider, request).await?;
    let subject = claims::subject(&claims).to_owned();
    let mut groups = claims::groups(&claims, &provider.groups_claim);
    let is_known = services.cluster.read(|machine| {
        groups.retain(|group| machine.access().oidc_groups.contains_key(group));
        machine.oidc_user(&provider.issuer, &subject).is_some()
    });
    let token = secret::session();
    let digest = digest(&token);
    // The login of a known user is committed even without groups, so that the user's tokens lose
    // their permissions.
    if is_known || !groups.is_empty() {
        let login = OidcLogin {
            issuer: provider.issuer.clone(),
            account: OidcAccount { subject, groups },
            name: claims::user_name(&claims, &provider.name_claim)?,
            digest,
            from: caller().audit_address(),
        };
        commit_and_wait(
            &services.cluster,
            LogCommand::Access(AccessCommand::OidcLogin(Box::new(login))),
        )
        .await?;
        services.cluster.auth().catch_up().await?;
    }
    if !services
        .cluster
        .read(|machine| machine.has_credential(&digest))
    {
        let message = format!(
            "none of the account's groups has a grant; {}",
            claims::describe(&claims, &provider.groups_claim)
        );
        tracing::warn!(
            subject = claims::subject(&claims),
            "a login was refused: {message}"
        );
        return Err(ApiError::new(ErrorCode::NoGrantedGroup, message));
    }
    Ok(token)
}

/// Exchanges the code, and returns the claims of the ID token. The userinfo endpoint adds the name
/// or the groups if the token lacks them.
async fn verified_claims(
    services: &Services,
    provider: &OidcProvider,
    request: &v1::FinishOidcLoginRequest,
) -> Result<claims::Claims, ApiError> {
    let v1::FinishOidcLoginRequest {
        redirect_uri,
        secret,
        code,
        state,
    } = request;
    if *state != parameter(secret, "state") {
        return Err(refused("this browser tab has not started the login"));
    }
    check_redirect_uri(services, redirect_uri)?;
    let client = &services.cluster.auth().oidc;
    let endpoints = client.discover(&provider.issuer).await?;
    let verifier = parameter(secret, "verifier");
    let grant = [
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", redirect_uri),
        ("code_verifier", &verifier),
    ];
    let tokens = client
        .exchange(
            &endpoints,
            &provider.client_id,
            &client_secret(services, provider)?,
            &grant,
        )
        .await?;
    let keys = client.keys(&endpoints).await?;
    let mut claims = id_token::validate(
        &tokens.id_token,
        &keys,
        provider,
        &parameter(secret, "nonce"),
        clock::now(),
    )?;
    let is_complete = [&provider.groups_claim, &provider.name_claim]
        .iter()
        .all(|name| claims::find(&claims, name).is_some());
    if let Some(url) = endpoints
        .userinfo_endpoint
        .as_ref()
        .filter(|_| !is_complete)
    {
        claims::merge(
            &mut claims,
            client.userinfo(url, &tokens.access_token).await?,
        )?;
    }
    Ok(claims)
}

/// Checks that the provider would send the browser to this site. The provider checks that too, but
/// its list may contain wildcards.
fn check_redirect_uri(services: &Services, redirect_uri: &str) -> Result<(), ApiError> {
    let is_known = |host: &str| {
        let is_host = |name: &str| name.eq_ignore_ascii_case(host);
        services
            .cluster
            .auth()
            .host_names()
            .iter()
            .any(|name| is_host(name))
            || services.cluster.read(|machine| {
                machine
                    .nodes()
                    .values()
                    .any(|node| is_host(host_of(&node.http)))
            })
    };
    let has_page = redirect_uri
        .parse()
        .is_ok_and(|uri: Uri| uri.path().ends_with(REDIRECT_PAGE) && uri.query().is_none());
    if has_page
        && super::provider::is_secure_url(redirect_uri)
        && (is_loopback(redirect_uri) || is_known(host_of(redirect_uri)))
    {
        return Ok(());
    }
    let own_url = super::web_ui_url(&services.status.me.http);
    Err(refused(format!(
        "{} is not an address of this site; open the web UI at {own_url}",
        super::quoted(redirect_uri)
    )))
}

fn parameter(secret: &str, name: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(derive(secret, name))
}
