//! Verifies the certificate of a server outside the site, such as a broker or a database.
//!
//! The certificate must be signed by a trusted CA, or be one of the trusted certificates itself.
//! The second case covers a self-signed certificate from `openssl req -x509`. That has the CA flag,
//! which rustls rejects in a server's certificate.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// Returns the cryptography for all TLS connections.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the other libraries here use it too"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// The checks of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Any certificate is accepted.
    Off,
    /// A trusted CA must have issued the certificate.
    Issuer,
    /// The certificate must also name the host.
    IssuerAndHost,
}

/// Checks a server's certificate against a list of trusted certificates.
#[derive(Debug)]
pub struct Verifier {
    verification: Verification,
    trusted: Vec<CertificateDer<'static>>,
    is_tolerated: fn(&Error) -> bool,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// `is_tolerated` selects the errors to ignore in a certificate that is itself trusted. rustls
    /// checks the validity period before the CA flag and the issuer, so their errors do not hide an
    /// expiry.
    pub fn new(
        verification: Verification,
        trusted: Vec<CertificateDer<'static>>,
        is_tolerated: fn(&Error) -> bool,
    ) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self {
            verification,
            trusted,
            is_tolerated,
            roots,
            algorithms: provider().signature_verification_algorithms,
        }
    }

    /// Returns whether any of the trusted certificates could be parsed.
    pub fn has_roots(&self) -> bool {
        !self.roots.is_empty()
    }

    /// Returns the configuration of a client that uses this verifier, and has no certificate of its
    /// own.
    pub fn into_config(self) -> ClientConfig {
        let builder = ClientConfig::builder_with_provider(provider());
        let builder = builder
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions");
        builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
            .with_no_client_auth()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verification == Verification::Off {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        if let Err(error) = verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        ) {
            let is_trusted = self
                .trusted
                .iter()
                .any(|trusted| trusted[..] == certificate[..]);
            if !is_trusted || !(self.is_tolerated)(&error) {
                return Err(error);
            }
        }
        if self.verification == Verification::IssuerAndHost {
            verify_server_name(&parsed, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
