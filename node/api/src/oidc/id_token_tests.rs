use super::*;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use labkeeper_host::clock;
use labkeeper_proto::v1;
use proptest::prelude::*;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use serde_json::json;

struct Key(EcdsaKeyPair);

impl Key {
    fn new() -> Self {
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).expect("a key");
        Self(EcdsaKeyPair::from_pkcs8(&ES256, pkcs8.as_ref(), &SystemRandom::new()).expect("a key"))
    }

    fn jwk(&self) -> Jwk {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        serde_json::from_value(
            json!({ "kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y) }),
        )
        .expect("a JWK")
    }

    /// Signs valid claims, after `changes` has replaced some of them. A null removes a claim.
    fn sign(&self, algorithm: &str, changes: &Value) -> String {
        let valid = json!({ "iss": "https://id.test", "aud": "lab", "sub": "7", "nonce": "n", "exp": now_s() + 600, "iat": now_s(), "auth_time": now_s() });
        let mut claims = valid.as_object().expect("an object").clone();
        claims.extend(changes.as_object().expect("an object").clone());
        claims.retain(|_, value| !value.is_null());
        let message = [json!({ "alg": algorithm }), claims.into()]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        format!(
            "{message}.{}",
            BASE64.encode(
                self.0
                    .sign(&SystemRandom::new(), message.as_bytes())
                    .expect("a signature")
            )
        )
    }
}

fn now_s() -> i64 {
    clock::now().as_millis() / 1_000
}

fn provider() -> OidcProvider {
    crate::oidc::provider_from_wire(v1::OidcProvider {
        issuer: "https://id.test".into(),
        client_id: "lab".into(),
        ..Default::default()
    })
}

/// Returns why a token is refused in a login that began a minute ago, or an empty text.
fn refusal(token: &str, keys: &[Jwk]) -> String {
    let login = ExpectedLogin {
        nonce: "n".into(),
        started_s: Some(now_s() - 60),
    };

    validate(token, keys, &provider(), &login, clock::now())
        .err()
        .map(|error| error.message)
        .unwrap_or_default()
}

#[test]
fn each_wrong_or_missing_claim_is_refused() {
    let key = Key::new();
    assert_eq!(
        refusal(
            &key.sign(
                "ES256",
                &json!({ "aud": ["other", "lab"], "azp": "lab", "auth_time": null })
            ),
            &[key.jwk()]
        ),
        ""
    );
    assert_eq!(
        refusal(&key.sign("ES256", &json!({ "auth_time": 0 })), &[key.jwk()]),
        ""
    );
    for (changes, expected) in [
        (json!({ "iss": "https://id.test/" }), "another issuer"),
        (json!({ "iss": null }), "claim: iss"),
        (json!({ "aud": "other" }), "another audience"),
        (json!({ "aud": null }), "claim: aud"),
        (
            json!({ "aud": ["other", "lab"], "azp": "other" }),
            "another client",
        ),
        (json!({ "aud": ["other", "lab"] }), "second audience"),
        (json!({ "iat": null }), "no claim iat"),
        (json!({ "auth_time": now_s() - 240 }), "before this login"),
        (
            json!({ "iat": now_s() - 360, "auth_time": now_s() - 360 }),
            "check the clocks",
        ),
        (json!({ "sub": null }), "claim: sub"),
        (json!({ "nonce": "m" }), "wrong nonce"),
        (json!({ "nonce": null }), "wrong nonce"),
        (json!({ "exp": now_s() - 120 }), "has expired"),
        (json!({ "exp": "never" }), "claim: exp"),
        (json!({ "nbf": now_s() + 3_600 }), "not valid yet"),
        (
            json!({ "auth_time": now_s() - 3_600 }),
            "more than 300 s ago",
        ),
    ] {
        let message = refusal(&key.sign("ES256", &changes), &[key.jwk()]);
        assert!(message.contains(expected), "{changes}: {message}");
    }
}

#[test]
fn harmless_variations_are_accepted() {
    let key = Key::new();

    for changes in [
        json!({ "aud": ["lab"] }),
        json!({ "iss": "id.test" }),
        json!({ "auth_time": now_s() - 40 }),
        json!({ "iat": now_s() - 200, "auth_time": now_s() - 200 }),
    ] {
        let token = key.sign("ES256", &changes);
        assert_eq!(refusal(&token, &[key.jwk()]), "", "{changes}");
    }
}

#[test]
fn signed_userinfo_needs_the_key_and_the_audience_but_no_expiry() {
    let key = Key::new();
    let reply = key.sign("ES256", &json!({ "exp": null }));
    assert!(validate_userinfo(&reply, &[key.jwk()], &provider()).is_ok());
    assert!(validate_userinfo(&reply, &[Key::new().jwk()], &provider()).is_err());

    let for_other = key.sign("ES256", &json!({ "aud": "other" }));
    assert!(validate_userinfo(&for_other, &[key.jwk()], &provider()).is_err());
}

#[test]
fn token_needs_the_signature_of_a_published_key() {
    let key = Key::new();
    let other = Key::new();
    assert_eq!(
        refusal(&key.sign("ES256", &json!({})), &[other.jwk(), key.jwk()]),
        ""
    );
    assert!(refusal(&key.sign("ES256", &json!({})), &[other.jwk()]).contains("not signed by any"));
    for (algorithm, expected) in [
        ("none", "unsigned"),
        ("HS256", "accepts only"),
        ("RS256", "not signed by any"),
    ] {
        let message = refusal(&key.sign(algorithm, &json!({})), &[key.jwk()]);
        assert!(message.contains(expected), "{algorithm}: {message}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn changed_token_is_refused(at in any::<prop::sample::Index>(), inserted in ".{1,3}") {
        let key = Key::new();
        let mut token = key.sign("ES256", &json!({}));
        token.insert_str(at.index(token.len()), &inserted);
        prop_assert_ne!(refusal(&token, &[key.jwk()]), "");
    }
}
