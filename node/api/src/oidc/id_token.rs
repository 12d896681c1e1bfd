//! Validates an ID token. `jsonwebtoken` checks the signature, the issuer, the audience and the
//! validity period. This module adds the checks that only OpenID Connect has: the nonce, the
//! authorized party and the time of the authentication.

use super::claims::Claims;
use super::{quoted, refused, signature};
use crate::error::ApiError;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use labkeeper_machine::access::OidcProvider;
use labkeeper_model::Timestamp;
use serde_json::Value;

/// How long ago the provider may have authenticated the user, in seconds. It allows for a consent
/// page and for clocks that differ.
const AUTHENTICATION_AGE_S_MAX: i64 = 300;
/// How long an authentication may seem to precede its login, in seconds. It covers rounding and the
/// clocks of two nodes, and is too short for a change of users at a computer.
const START_TOLERANCE_S: i64 = 10;
/// The algorithms that `signature` verifies.
const ALGORITHMS: [Algorithm; 8] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
];
/// Maximum number of keys that are tried for one token. A provider has two or three during a
/// rotation.
const KEYS_MAX: usize = 8;

/// The login to which an ID token must belong.
pub(super) struct ExpectedLogin {
    pub(super) nonce: String,
    /// Its start in Unix seconds. Unknown if a node of version 0.4 has started it.
    pub(super) started_s: Option<i64>,
}

/// Returns the claims of a valid token.
pub(super) fn validate(
    token: &str,
    keys: &[Jwk],
    provider: &OidcProvider,
    login: &ExpectedLogin,
    now: Timestamp,
) -> Result<Claims, ApiError> {
    let check = || {
        let claims = decode(token, keys, provider, &["iss", "aud", "exp", "sub"])?;
        if claims.get("nonce").and_then(Value::as_str) != Some(login.nonce.as_str()) {
            return Err("has the wrong nonce, so it belongs to another login".to_owned());
        }

        check_party(&claims, &provider.client_id)?;
        check_authentication_time(&claims, login, now)?;
        Ok(claims)
    };
    check().map_err(|reason| refused(format!("the provider's ID token {reason}")))
}

/// Returns the claims of a signed reply of the userinfo endpoint, which needs no expiry.
pub(super) fn validate_userinfo(
    token: &str,
    keys: &[Jwk],
    provider: &OidcProvider,
) -> Result<Claims, ApiError> {
    decode(token, keys, provider, &["sub"])
        .map_err(|reason| refused(format!("the provider's userinfo reply {reason}")))
}

/// Checks whether a token names a key that is not among `keys`.
pub(super) fn names_unknown_key(token: &str, keys: &[Jwk]) -> bool {
    let Ok(header) = jsonwebtoken::decode_header(token) else {
        return false;
    };

    header.kid.is_some() && keys.iter().all(|key| key.common.key_id != header.kid)
}

/// A token for several audiences must say that it was issued to this client.
fn check_party(claims: &Claims, client_id: &str) -> Result<(), String> {
    let is_other = |party: &Value| party.as_str() != Some(client_id);
    let audiences = claims.get("aud").and_then(Value::as_array);
    let has_other_audience = audiences.is_some_and(|audiences| audiences.iter().any(is_other));

    match claims.get("azp") {
        Some(party) if is_other(party) => Err("was issued to another client".to_owned()),
        None if has_other_audience => Err("has a second audience, but no claim azp".to_owned()),
        _ => Ok(()),
    }
}

/// Checks that the provider has asked for the password during this login.
fn check_authentication_time(
    claims: &Claims,
    login: &ExpectedLogin,
    now: Timestamp,
) -> Result<(), String> {
    let seconds = |name: &str| {
        claims
            .get(name)
            .and_then(Value::as_f64)
            .map(|time| time as i64)
    };
    let Some(issued_s) = seconds("iat") else {
        return Err("has no claim iat".to_owned());
    };

    // Glewlwyd sends 0 instead of omitting the claim.
    let Some(authenticated_s) = seconds("auth_time").filter(|time_s| *time_s != 0) else {
        return Ok(());
    };

    let now_s = now.as_millis() / 1_000;
    if authenticated_s < now_s - AUTHENTICATION_AGE_S_MAX {
        return Err(format!(
            "is from an authentication more than {AUTHENTICATION_AGE_S_MAX} s ago; if you have just typed \
             the password, check the clocks of the node and the provider"
        ));
    }

    let Some(started_s) = login.started_s else {
        return Ok(());
    };

    // Two durations are compared, so an offset of the provider's clock has no effect.
    let login_age_s = now_s.saturating_sub(started_s).max(0);
    let authentication_age_s = issued_s.saturating_sub(authenticated_s);
    if authentication_age_s > login_age_s.saturating_add(START_TOLERANCE_S) {
        return Err(
            "is from an authentication before this login began; log out of the provider first"
                .to_owned(),
        );
    }

    Ok(())
}

/// Runs the library's checks. An error continues the sentence "the ID token ...".
fn decode(
    token: &str,
    keys: &[Jwk],
    provider: &OidcProvider,
    required_claims: &[&str],
) -> Result<Claims, String> {
    signature::install();
    let header =
        jsonwebtoken::decode_header(token).map_err(|_| "is malformed, encrypted or unsigned")?;
    if !ALGORITHMS.contains(&header.alg) {
        return Err(format!(
            "is signed with {:?}, but the site accepts only {ALGORITHMS:?}",
            header.alg
        ));
    }

    let mut validation = Validation::new(header.alg);
    // Google may omit the scheme. The keys still come from the issuer's own address.
    let issuer = provider.issuer.as_str();
    validation.set_issuer(&[issuer, issuer.trim_start_matches("https://")]);
    validation.set_audience(&[&provider.client_id]);
    validation.set_required_spec_claims(required_claims);
    validation.validate_nbf = true;

    let may_have_signed = |key: &&Jwk| {
        (header.kid.is_none() || key.common.key_id == header.kid)
            && key.common.public_key_use != Some(PublicKeyUse::Encryption)
    };
    for key in keys
        .iter()
        .filter(may_have_signed)
        .filter_map(|key| DecodingKey::from_jwk(key).ok())
        .take(KEYS_MAX)
    {
        match jsonwebtoken::decode(token, &key, &validation) {
            Ok(decoded) => return Ok(decoded.claims),
            Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
            Err(error) => return Err(describe_error(&error, provider)),
        }
    }

    Err("is not signed by any of the provider's current keys".to_owned())
}

fn describe_error(error: &jsonwebtoken::errors::Error, provider: &OidcProvider) -> String {
    match error.kind() {
        ErrorKind::InvalidIssuer => format!("has another issuer than {}", quoted(&provider.issuer)),
        ErrorKind::InvalidAudience => {
            format!("has another audience than {}", quoted(&provider.client_id))
        }
        ErrorKind::ExpiredSignature => {
            "has expired; check the clocks of the node and the provider".to_owned()
        }
        ErrorKind::ImmatureSignature => {
            "is not valid yet; check the clocks of the node and the provider".to_owned()
        }
        _ => format!("is invalid: {}", quoted(&error.to_string())),
    }
}

#[cfg(test)]
#[path = "id_token_tests.rs"]
mod tests;
