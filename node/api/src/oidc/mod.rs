//! `OidcService`: logins through an OpenID Connect provider (ADR 0088). This file has the calls
//! that read and change the settings.
//!
//! ```text
//!   login: the browser's flow ──► provider: HTTP requests ──► id_token: validation ──► claims, membership: name and groups ──► log ──► session
//!   program: the CLI and Python get a session from a user who approves their code in the web UI
//! ```
//!
//! Only a login talks to the provider. Sessions, tokens and local users never depend on it.

mod claims;
mod id_token;
mod issuer_change;
pub mod login;
mod membership;
pub mod program;
mod provider;
mod signature;

pub(crate) use provider::ProviderClient;

use crate::access::wire::grant_strings;
use crate::access::{AccessOpResult, RpcResult, bad_request, parse_grants, require_encryption};
use crate::auth::host_names::{host_of, is_loopback, to_https};
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_host::clock;
use labkeeper_machine::access::{AccessOp, OidcProvider, digest};
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::{ErrorCode, loss};
use labkeeper_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// The name under which the client secret is encrypted. It is not a valid `Name`, so no site
/// configuration can refer to it.
const SECRET_NAME: &str = "oidc/client-secret";
/// The page of the web UI to which the provider sends the browser.
const REDIRECT_PAGE: &str = "/oidc";
/// The default limit on the lifetime of a user's tokens. It is more than twice the two weeks for
/// which an alarm warns of their expiry.
const TOKEN_LIFETIME_DEFAULT_MAX: Duration = Duration::from_secs(30 * 86_400);

pub async fn get(services: &Services, _: v1::GetOidcRequest) -> RpcResult<v1::GetOidcResponse> {
    Ok(services.cluster.read(|machine| {
        let provider = machine.access().oidc_provider.as_deref();
        let groups = machine.access().oidc_groups.iter();
        v1::GetOidcResponse {
            provider: provider.map(provider_to_wire),
            has_client_secret: provider
                .is_some_and(|provider| !provider.encrypted_secret.is_empty()),
            groups: groups
                .map(|(name, grants)| v1::OidcGroup {
                    name: name.clone(),
                    grants: grant_strings(grants),
                })
                .collect(),
            redirect_uris: machine
                .nodes()
                .values()
                .map(|node| web_ui_url(&node.http) + REDIRECT_PAGE)
                .collect(),
            can_move_users: machine.feature_level() >= FeatureLevel::Five,
        }
    }))
}

pub async fn set_provider(
    services: &Services,
    request: v1::SetOidcProviderRequest,
) -> AccessOpResult {
    let v1::SetOidcProviderRequest {
        provider,
        client_secret: given_secret,
        reason,
        id,
        moved_from,
        accept_loss,
    } = require_encryption(request)?;
    services.require_keys()?;
    require_level(services).await?;

    let mut provider = provider.map(provider_from_wire);
    if let Some(provider) = &mut provider {
        if !provider.scopes.split(' ').any(|scope| scope == "openid") {
            return Err(bad_request("scopes: must include openid").into());
        }

        provider.encrypted_secret = encrypted_secret(services, provider, given_secret)?;
        // A mistyped issuer would end the sessions and tokens of all users of the right one.
        services
            .cluster
            .auth()
            .oidc
            .discover(&provider.issuer)
            .await?;

        provider.moved_from = moved_from;
    }

    let now = clock::now();
    let losses = services.cluster.read(|machine| match &provider {
        Some(new) => issuer_change::losses_of_change(machine.access(), new),
        None => issuer_change::losses_of_removal(machine.access(), now),
    });
    loss::check(&losses, accept_loss).map_err(ApiError::from)?;

    let op = AccessOp::SetOidcProvider {
        provider: provider.map(Arc::new),
    };
    services.commit_access_op(op, &reason, &id).await
}

pub async fn set_group(services: &Services, request: v1::SetOidcGroupRequest) -> AccessOpResult {
    let v1::SetOidcGroupRequest {
        group,
        grants,
        reason,
        id,
    } = request;

    require_level(services).await?;
    services
        .commit_access_op(
            AccessOp::SetOidcGroup {
                group,
                grants: parse_grants(&grants)?,
            },
            &reason,
            &id,
        )
        .await
}

async fn require_level(services: &Services) -> Result<(), ApiError> {
    services.cluster.auth().catch_up().await?;
    if services.cluster.read(Machine::feature_level) < FeatureLevel::Four {
        return Err(ApiError::new(
            ErrorCode::LevelNeeded,
            "OpenID Connect needs feature level 4",
        ));
    }
    Ok(())
}

/// Encrypts a new client secret. Without one, returns the stored secret, but never for another
/// provider or client.
fn encrypted_secret(
    services: &Services,
    provider: &OidcProvider,
    given_secret: Option<String>,
) -> Result<Vec<u8>, ApiError> {
    let Some(secret) = given_secret else {
        let stored = services
            .cluster
            .read(|machine| machine.access().oidc_provider.clone());
        let stored = stored.filter(|stored| {
            stored.issuer == provider.issuer && stored.client_id == provider.client_id
        });
        let stored = stored
            .ok_or_else(|| bad_request("client_secret: needed for a new issuer or client id"))?;

        // A restore without the keys leaves such a secret.
        client_secret(services, &stored).map_err(|_| {
            bad_request("client_secret: needed, because this node cannot decrypt the stored one")
        })?;
        return Ok(stored.encrypted_secret.clone());
    };
    if secret.is_empty() {
        return Ok(Vec::new());
    }

    services
        .cluster
        .keyring()
        .encrypt_secret(SECRET_NAME, secret.as_bytes())
        .map_err(|error| ApiError::new(error.code, error.message))
}

/// Decrypts the client secret. It is empty for a public client.
fn client_secret(services: &Services, provider: &OidcProvider) -> Result<String, ApiError> {
    if provider.encrypted_secret.is_empty() {
        return Ok(String::new());
    }
    let bytes = services
        .cluster
        .keyring()
        .decrypt_secret(SECRET_NAME, &provider.encrypted_secret);
    let message = "this node cannot decrypt the client secret; an admin must set it again with `labkeeper oidc set`";
    Ok(String::from_utf8_lossy(
        &bytes.map_err(|_| ApiError::new(ErrorCode::OidcProviderFailed, message))?,
    )
    .into_owned())
}

/// Converts the settings, and fills in the defaults.
fn provider_from_wire(provider: v1::OidcProvider) -> OidcProvider {
    let v1::OidcProvider {
        issuer,
        client_id,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_ms_max,
    } = provider;
    let or = |text: String, default: &str| {
        if text.is_empty() {
            default.to_owned()
        } else {
            text
        }
    };
    OidcProvider {
        label: or(label, host_of(&issuer)),
        issuer,
        client_id,
        encrypted_secret: Vec::new(),
        moved_from: None,
        scopes: or(scopes, "openid profile"),
        name_claim: or(name_claim, "preferred_username"),
        groups_claim: or(groups_claim, "groups"),
        token_lifetime_max: if token_lifetime_ms_max == 0 {
            TOKEN_LIFETIME_DEFAULT_MAX
        } else {
            Duration::from_millis(token_lifetime_ms_max)
        },
    }
}

fn provider_to_wire(provider: &OidcProvider) -> v1::OidcProvider {
    let OidcProvider {
        issuer,
        client_id,
        encrypted_secret: _,
        moved_from: _,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_max,
    } = provider.clone();
    let token_lifetime_ms_max = u64::try_from(token_lifetime_max.as_millis()).unwrap_or(u64::MAX);
    v1::OidcProvider {
        issuer,
        client_id,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_ms_max,
    }
}

/// Returns the site's provider, as of the leader's state.
async fn current_provider(services: &Services) -> Result<Arc<OidcProvider>, ApiError> {
    services.cluster.auth().catch_up().await?;
    let provider = services
        .cluster
        .read(|machine| machine.access().oidc_provider.clone());
    provider.ok_or_else(|| {
        ApiError::new(
            ErrorCode::NoOidcProvider,
            "the site has no OpenID Connect provider",
        )
    })
}

/// Returns the address at which a user can log in to a node's web UI, without a trailing slash.
fn web_ui_url(advertised: &str) -> String {
    let url = advertised.trim_end_matches('/');
    if is_loopback(url) {
        url.to_owned()
    } else {
        to_https(url)
            .replacen(":443/", "/", 1)
            .trim_end_matches(":443")
            .to_owned()
    }
}

/// Returns the secret of a new login. The client keeps it, so that the nodes need to keep nothing.
fn new_secret() -> String {
    hex::encode(crate::auth::secret::random())
}

/// Derives a value from the secret of a login. It reveals neither the secret nor the value for
/// another purpose.
fn derive(secret: &str, purpose: &str) -> [u8; 32] {
    digest(&format!("{purpose}:{secret}"))
}

/// Quotes a text of the provider for an error message. The limit fits an issuer or an error
/// description.
fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(300).collect::<String>())
}

fn refused(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::OidcLoginRefused, message)
}
