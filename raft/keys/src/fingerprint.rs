//! SHA-256 fingerprints. They identify a certificate, a key or a secret without containing it.

use ring::digest::{SHA256, digest};
use std::fmt;

/// A SHA-256 hash. It is displayed in the format of `openssl x509 -fingerprint -sha256` and of
/// browsers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    pub fn of(bytes: &[u8]) -> Self {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
        Self(hash)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02X}")).join(":"))
    }
}
