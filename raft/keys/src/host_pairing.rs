//! The keys with which a site and one driver host authenticate each other (ADR 0087).
//!
//! Both certificates are self-signed. Neither comes from the site's CA, so no node accepts them,
//! and a rotation of the CA keeps them valid.

use crate::KeyError;
use crate::authority::generate_key;
use rcgen::{CertificateParams, DnType};

/// A new pairing, as PEM. It does not implement `Debug`, which would print the keys.
pub struct HostPairing {
    /// For the host: its certificate and its key.
    pub host: String,
    /// For the host: the certificate that it accepts.
    pub site_certificate: String,
    /// For the nodes: the host's certificate, the site's certificate, and the key of the latter.
    pub site: String,
}

impl HostPairing {
    /// Generates both keys. Python's standard library cannot generate the host's key.
    pub fn generate() -> Result<Self, KeyError> {
        let (host_certificate, host_key) = self_signed("Labkeeper driver host")?;
        let (site_certificate, site_key) = self_signed("Labkeeper site of a driver host")?;

        let site = format!("{host_certificate}{site_certificate}{site_key}");
        Ok(Self {
            host: format!("{host_certificate}{host_key}"),
            site_certificate,
            site,
        })
    }
}

/// Returns a certificate and its key. It is valid from 1975 to 4096, so a wrong clock cannot
/// disconnect a host.
fn self_signed(name: &str) -> Result<(String, String), KeyError> {
    let key = generate_key()?;
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);

    Ok((
        params.self_signed(&key).map_err(KeyError::unusable)?.pem(),
        key.serialize_pem(),
    ))
}
