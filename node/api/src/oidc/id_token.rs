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
pub(super) const AUTHENTICATION_AGE_S_MAX: i64 = 300;
/// The algorithms that `signature` verifies.
const ALGORITHMS: [Algorithm; 5] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::ES256,
];
/// Maximum number of keys that are tried for one token. A provider has two or three during a
/// rotation.
const KEYS_MAX: usize = 8;

/// Returns the claims of a valid token.
pub(super) fn validate(
    token: &str,
    keys: &[Jwk],
    provider: &OidcProvider,
    nonce: &str,
    now: Timestamp,
) -> Result<Claims, ApiError> {
    let check = || {
        let claims = decode(token, keys, provider)?;
        if claims.get("nonce").and_then(Value::as_str) != Some(nonce) {
            return Err("has the wrong nonce, so it belongs to another login".to_owned());
        }
        if claims
            .get("azp")
            .is_some_and(|party| *party != provider.client_id)
        {
            return Err("was issued to another client".to_owned());
        }
        let oldest_s = now.as_millis() / 1_000 - AUTHENTICATION_AGE_S_MAX;
        // Glewlwyd sends 0 instead of omitting the claim.
        if claims
            .get("auth_time")
            .and_then(Value::as_f64)
            .is_some_and(|time_s| time_s as i64 != 0 && (time_s as i64) < oldest_s)
        {
            return Err(format!(
                "is from an authentication more than {AUTHENTICATION_AGE_S_MAX} s ago"
            ));
        }
        Ok(claims)
    };
    check().map_err(|reason| refused(format!("the provider's ID token {reason}")))
}

/// Runs the library's checks. An error continues the sentence "the ID token ...".
fn decode(token: &str, keys: &[Jwk], provider: &OidcProvider) -> Result<Claims, String> {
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
    validation.set_issuer(&[&provider.issuer]);
    validation.set_audience(&[&provider.client_id]);
    validation.set_required_spec_claims(&["iss", "aud", "exp", "sub"]);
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
