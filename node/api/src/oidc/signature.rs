//! Lets `jsonwebtoken` verify signatures with ring. Its own providers would add a second
//! cryptography library.
//!
//! Only the algorithms with public keys in [`Verifier::verify`] can succeed. A token that is
//! unsigned, or signed with a shared secret, fails.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::signature::{Error, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind};
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: |algorithm, key| {
        Ok(Box::new(RingVerifier {
            algorithm: *algorithm,
            key: key.clone(),
        }))
    },
    // They only serve to create keys and thumbprints.
    key_utils: KeyUtils::new_unimplemented(),
};

/// Must be called before a token is decoded. Further calls do nothing.
pub(super) fn install() {
    let _ = RING.install_default();
}

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), Error> {
        let rsa = |parameters: &RsaParameters| match self.key.kind() {
            // ring refuses leading zeros, which some providers write.
            DecodingKeyKind::RsaModulusExponent { n, e } => RsaPublicKeyComponents {
                n: n.strip_prefix(&[0]).unwrap_or(n),
                e: e.as_slice(),
            }
            .verify(parameters, message, signed)
            .is_ok(),
            DecodingKeyKind::SecretOrDer(_) => false,
        };

        let curve = |algorithm: &'static dyn VerificationAlgorithm| {
            self.key.try_get_as_bytes().is_ok_and(|key| {
                UnparsedPublicKey::new(algorithm, key)
                    .verify(message, signed)
                    .is_ok()
            })
        };

        let is_valid = match self.algorithm {
            _ if self.key.family() != self.algorithm.family() => false,
            Algorithm::RS256 => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            Algorithm::RS384 => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::RS512 => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            Algorithm::PS256 => rsa(&signature::RSA_PSS_2048_8192_SHA256),
            Algorithm::PS384 => rsa(&signature::RSA_PSS_2048_8192_SHA384),
            Algorithm::PS512 => rsa(&signature::RSA_PSS_2048_8192_SHA512),
            Algorithm::ES256 => curve(&signature::ECDSA_P256_SHA256_FIXED),
            Algorithm::ES384 => curve(&signature::ECDSA_P384_SHA384_FIXED),
            _ => false,
        };

        if is_valid { Ok(()) } else { Err(Error::new()) }
    }
}
