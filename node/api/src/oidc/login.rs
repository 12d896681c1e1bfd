//! The login in a browser: the authorization code flow with PKCE.
//!
//! ```text
//!   start ──► the browser keeps a secret ──► the provider's login page ──► /oidc?code&state in the web UI ──► finish, at any node
//! ```
//!
//! The state, the nonce and the PKCE verifier all derive from the secret. A code is therefore
//! useless without it, and a link with another person's code logs no user in. The node itself never
//! redirects a browser.

use super::claims::Claims;
use super::id_token::ExpectedLogin;
use super::membership::{self, Membership, Userinfo};
use super::provider::with_query;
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
use jsonwebtoken::jwk::Jwk;
use labkeeper_host::clock;
use labkeeper_machine::access::{
    AccessCommand, GroupSource, OidcAccount, OidcLogin, OidcProvider, digest,
};
use labkeeper_machine::{FeatureLevel, LogCommand, Machine};
use labkeeper_model::{ErrorCode, Name};
use labkeeper_proto::v1;

/// A login with a valid ID token.
struct VerifiedLogin {
    /// The claims of the ID token alone.
    claims: Claims,
    userinfo_url: Option<String>,
    access_token: String,
    keys: Vec<Jwk>,
}

/// The user who stands for an account since an earlier login.
struct KnownUser {
    name: Name,
    group_source: Option<GroupSource>,
}

pub async fn start(
    services: &Services,
    request: v1::StartOidcLoginRequest,
) -> RpcResult<v1::StartOidcLoginResponse> {
    let v1::StartOidcLoginRequest { redirect_uri } = require_encryption(request)?;
    let provider = current_provider(services).await?;
    check_redirect_uri(services, &redirect_uri)?;
    let client = &services.cluster.auth().oidc;
    let endpoints = client.discover(&provider.issuer).await?;

    // The nonce derives from the whole secret, so the start time cannot be changed afterwards.
    let started_s = clock::now().as_millis() / 1_000;
    let secret = format!("{}.{started_s}", new_secret());

    let url = with_query(
        &endpoints.authorization_endpoint,
        &[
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
            // for the two-person rule. Some providers honour only one of these two parameters.
            ("prompt", "login"),
            ("max_age", "0"),
        ],
    );

    Ok(v1::StartOidcLoginResponse {
        url,
        logout_url: endpoints
            .logout_url(&provider.client_id)
            .unwrap_or_default(),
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
    let verified = verify(services, provider, request).await?;
    let subject = claims::subject(&verified.claims);
    let known = services
        .cluster
        .read(|machine| known_user(machine, provider, subject));
    let (mut account, claims) = read_account(services, provider, &verified, known.as_ref()).await?;

    services.cluster.read(|machine| {
        let granted = &machine.access().oidc_groups;
        account.groups.retain(|group| granted.contains_key(group));
        if machine.feature_level() < FeatureLevel::Five {
            account.group_source = None;
        }
    });

    let token = secret::session();
    let digest = digest(&token);
    // The login of a known user is committed even without groups, so that the user's tokens lose
    // their permissions.
    if known.is_some() || !account.groups.is_empty() {
        let name = match known {
            Some(user) => user.name,
            None => claims::user_name(&claims, &provider.name_claim)?,
        };
        let login = OidcLogin {
            issuer: provider.issuer.clone(),
            account,
            name,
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
        let reason = "none of the account's groups has a grant";
        return Err(no_granted_group(reason, &claims, provider));
    }

    Ok(token)
}

fn known_user(machine: &Machine, provider: &OidcProvider, subject: &str) -> Option<KnownUser> {
    let name = machine.oidc_user(&provider.issuer, subject)?;
    let account = machine.access().users.get(name)?.oidc.as_ref()?;

    Some(KnownUser {
        name: name.clone(),
        group_source: account.group_source,
    })
}

/// Returns the account with all its groups, and its claims. Asks the userinfo endpoint if the ID
/// token lacks the groups, or the name of a new user. Fails if the groups stay unknown.
async fn read_account(
    services: &Services,
    provider: &OidcProvider,
    verified: &VerifiedLogin,
    known: Option<&KnownUser>,
) -> Result<(OidcAccount, Claims), ApiError> {
    let token = &verified.claims;
    let last_source = known.and_then(|user| user.group_source);
    let has_name = known.is_some() || claims::find(token, &provider.name_claim).is_some();
    let is_complete =
        has_name && membership::is_in_token(token, &provider.groups_claim, last_source);

    let mut claims = token.clone();
    let mut userinfo = Userinfo::NotAsked;
    let mut userinfo_error = None;
    if let Some(url) = verified.userinfo_url.as_ref().filter(|_| !is_complete) {
        let client = &services.cluster.auth().oidc;
        let reply = client
            .userinfo(url, &verified.access_token, &verified.keys, provider)
            .await;
        match reply {
            Ok(received) => {
                claims::merge(&mut claims, received.clone())?;
                userinfo = Userinfo::Received(received);
            }
            Err(error) if !has_name => return Err(error),
            Err(error) => {
                userinfo = Userinfo::Failed;
                userinfo_error = Some(error);
            }
        }
    }

    let mut account = OidcAccount {
        subject: claims::subject(token).to_owned(),
        groups: Vec::new(),
        group_source: last_source,
    };
    match membership::decide(token, &userinfo, &provider.groups_claim, last_source) {
        Membership::Listed(source, groups) => {
            account.groups = groups;
            account.group_source = Some(source);
        }
        Membership::Empty => {}
        Membership::Unknown => {
            // If the token explains the missing groups, that helps more than a network error.
            let is_explained = claims::is_withheld(token, &provider.groups_claim);
            if let Some(error) = userinfo_error.filter(|_| !is_explained) {
                return Err(error);
            }

            let reason =
                "the list of the account's groups is incomplete, so its grants stay as they are";
            return Err(no_granted_group(reason, &claims, provider));
        }
    }

    Ok((account, claims))
}

/// Logs a refusal that an admin must resolve, and returns its error.
fn no_granted_group(reason: &str, claims: &Claims, provider: &OidcProvider) -> ApiError {
    let arrived = claims::describe(claims, &provider.groups_claim);
    let message = format!("{reason}; {arrived}");
    tracing::warn!(
        subject = claims::subject(claims),
        "a login was refused: {message}"
    );

    ApiError::new(ErrorCode::NoGrantedGroup, message)
}

/// Exchanges the code, and validates the ID token.
async fn verify(
    services: &Services,
    provider: &OidcProvider,
    request: &v1::FinishOidcLoginRequest,
) -> Result<VerifiedLogin, ApiError> {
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

    let keys = client
        .keys(&endpoints, &provider.client_id, &tokens.id_token)
        .await?;
    let expected = ExpectedLogin {
        nonce: parameter(secret, "nonce"),
        started_s: secret
            .split_once('.')
            .and_then(|(_, time)| time.parse().ok()),
    };
    let claims = id_token::validate(&tokens.id_token, &keys, provider, &expected, clock::now())?;

    Ok(VerifiedLogin {
        claims,
        userinfo_url: endpoints.userinfo_endpoint,
        access_token: tokens.access_token,
        keys,
    })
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
