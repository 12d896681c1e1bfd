//! An externally issued certificate for the web UI, which browsers already trust:
//! `listen.http_cert` and `listen.http_key`.

use crate::KeyError;
use crate::tls::{self, PROVIDER};
use labkeeper_model::{ErrorCode, Timestamp};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How long before its expiry a certificate is reported, as for tokens. ACME clients renew about 30
/// days before the expiry.
const EXPIRY_WARNING_S: i64 = 14 * 86_400;

/// The paths of the certificate and key files, and the last matching pair that was read from them.
pub struct ExternalCertificate {
    certificate: PathBuf,
    key: PathBuf,
    served: Mutex<(Arc<CertifiedKey>, Arc<ServerConfig>)>,
}

impl ExternalCertificate {
    /// Reads a certificate with its chain, and its key. Both may be in one file.
    ///
    /// # Errors
    /// Fails if either file cannot be read, or if the key does not match the certificate. The error
    /// names the file.
    pub fn open(certificate: &Path, key: &Path) -> Result<Self, KeyError> {
        let pair = read(certificate, key)?;
        let served = Mutex::new((pair.clone(), tls::for_clients(pair, tls::HTTP1)));
        Ok(Self {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            served,
        })
    }

    /// Reloads the files. New connections use the new certificate.
    ///
    /// # Errors
    /// Fails as [`Self::open`] does. The previous certificate then stays in use.
    pub fn reload(&self) -> Result<(), KeyError> {
        // The files are read before the lock is taken, because handshakes need that lock.
        let pair = read(&self.certificate, &self.key)?;

        let mut served = self.served.lock();
        if served.0.cert != pair.cert {
            tracing::info!(file = %self.certificate.display(), "loaded a new certificate for the web UI");
            *served = (pair.clone(), tls::for_clients(pair, tls::HTTP1));
        }

        Ok(())
    }

    /// Returns a warning if the served certificate has expired, or expires within 14 days.
    pub fn expiry_warning(&self, now: Timestamp) -> Option<String> {
        let until = self.valid_until()?;
        (until.timestamp() - now.as_millis() / 1_000 < EXPIRY_WARNING_S).then(|| {
            format!(
                "the certificate in {} (listen.http_cert) is valid only until {until}: renew it",
                self.certificate.display()
            )
        })
    }

    /// Returns whether browsers already refuse the certificate.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.valid_until()
            .is_some_and(|until| until.timestamp() < now.as_millis() / 1_000)
    }

    fn valid_until(&self) -> Option<x509_parser::time::ASN1Time> {
        let pair = self.served.lock().0.clone();
        let der = pair.cert.first()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        Some(certificate.validity().not_after)
    }

    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        self.served.lock().1.clone()
    }

    /// Returns whether the certificate is valid for a host name or an IP address.
    pub(crate) fn is_valid_for(&self, name: &ServerName<'_>) -> bool {
        let pair = self.served.lock().0.clone();
        pair.end_entity_cert()
            .and_then(ParsedCertificate::try_from)
            .and_then(|parsed| rustls::client::verify_server_name(&parsed, name))
            .is_ok()
    }
}

fn read(certificate: &Path, key: &Path) -> Result<Arc<CertifiedKey>, KeyError> {
    let unusable = |name: &str, path: &Path, cause: &dyn Display| {
        KeyError::new(
            ErrorCode::HttpCertificateUnusable,
            format!("listen.{name} = {}: {cause}", path.display()),
        )
    };

    let chain =
        CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let chain = chain.map_err(|error| unusable("http_cert", certificate, &error))?;
    if chain.is_empty() {
        return Err(unusable(
            "http_cert",
            certificate,
            &"the file contains no certificate in PEM form",
        ));
    }

    let text = std::fs::read(key).map_err(|error| unusable("http_key", key, &error))?;
    let private_key = PrivateKeyDer::from_pem_slice(&text).map_err(|_| {
        unusable(
            "http_key",
            key,
            &"the file contains no PEM key without a passphrase",
        )
    })?;

    let pair = CertifiedKey::from_der(chain, private_key, &PROVIDER);
    pair.map(Arc::new).map_err(|error| {
        unusable(
            "http_key",
            key,
            &format_args!("the key does not match {} ({error})", certificate.display()),
        )
    })
}
