//! A site's keys and certificates, and the connections that use them.
//!
//! ```text
//!   DATA/keys/ring ──► Keyring ──┬─► Port: plaintext or TLS by the first byte, admin.sock ──► Connection and its ConnectionInfo
//!                                ├─► Route: how to connect to another node
//!                                └─► encrypted secrets
//! ```
//!
//! Every node has the key of the site's certificate authority (CA), and signs its own certificate.
//! The validity dates in certificates are for browsers: this crate never checks a peer's dates
//! against the clock.
//!
//! This crate knows nothing of consensus, users or permissions. It reports how a connection was
//! authenticated, and other crates authorize it.

mod admin_socket;
mod authority;
mod certificate;
mod connection;
mod connection_info;
mod encryption;
mod external_certificate;
mod fingerprint;
mod host_pairing;
mod join_code;
mod keyring;
mod limit;
pub mod passphrase;
mod port;
mod route;
mod store;
mod tls;

pub use admin_socket::{ADMIN_SOCKET, AdminSocket};
pub use authority::Ca;
pub use certificate::NODE_NAME;
pub use connection::Connection;
pub use connection_info::{ConnectionInfo, Transport};
pub use external_certificate::ExternalCertificate;
pub use fingerprint::Fingerprint;
pub use host_pairing::HostPairing;
pub use join_code::JoinCode;
pub use keyring::{Keyring, Policy, SETUP_CODE};
pub use limit::{ActiveRequest, ConnectionLimit};
pub use port::Port;
pub use route::{Route, fetch_unverified_ca};
pub use store::FOLDER;
pub use tls::{PROVIDER, Tls, is_untrusted};

use labkeeper_model::ErrorCode;
use std::fmt::Display;
use std::path::Path;

/// An error about a key, a certificate or a join code. Never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct KeyError {
    /// The error code, which also determines the remedy.
    pub code: ErrorCode,
    /// What failed, and where.
    pub message: String,
}

impl KeyError {
    fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    fn unusable(cause: impl Display) -> Self {
        Self::new(ErrorCode::KeysUnusable, cause.to_string())
    }

    fn at(path: &Path, cause: impl Display) -> Self {
        Self::unusable(format_args!("{}: {cause}", path.display()))
    }

    fn no_site_keys() -> Self {
        Self::new(ErrorCode::NotSecured, "this node has no site keys")
    }
}

/// Returns cryptographically secure random bytes.
fn random<const N: usize>() -> Result<[u8; N], KeyError> {
    let mut bytes = [0; N];
    let filled = ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut bytes);
    filled
        .map(|()| bytes)
        .map_err(|_| KeyError::unusable("the operating system's random number generator failed"))
}
