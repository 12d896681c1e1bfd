//! TLS configurations for both sides of a handshake: the certificates that are presented, and those
//! that are accepted.
//!
//! A certificate is verified as of the first second of its own validity, so a wrong clock cannot
//! partition a site. A client may present any certificate whose key it has, or none. The result is
//! recorded in its [`crate::ConnectionInfo`] and authorized later, so that a refusal is an error
//! message instead of a TLS alert.

use crate::certificate::{Claims, NODE_NAME};
use crate::{Ca, Fingerprint, JoinCode, KeyError};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, PeerIncompatible, RootCertStore,
    ServerConfig, SignatureScheme,
};
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The server name under which a node without a site presents the certificate for its setup code.
pub(crate) const SETUP_NAME: &str = "setup.labkeeper.internal";
/// The ALPN protocols for browsers. A WebSocket needs HTTP/1.1, and the web UI makes few other
/// requests.
pub(crate) const HTTP1: &[&str] = &["http/1.1"];
/// The ALPN protocols for API clients. gRPC needs HTTP/2, and gRPC-Web may use either.
pub(crate) const HTTP2: &[&str] = &["h2", "http/1.1"];

const HAS_VERSIONS: &str = "ring has cipher suites for every version of TLS";

/// The cryptography for all TLS connections.
pub static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(labkeeper_host::tls::provider);

/// The client-side TLS configuration for calling a node. Requires TLS 1.3 and a certificate from a
/// known CA.
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<ClientConfig>,
    name: &'static str,
}

impl Tls {
    /// Trusts every node of this CA's site, at any address.
    pub fn trusting(ca: &Ca) -> Self {
        Self::new(vec![ca.fingerprint().0.to_vec()], None)
    }

    /// Trusts the node without a site that generated this setup code.
    pub fn for_setup(code: &JoinCode) -> Self {
        Self {
            name: SETUP_NAME,
            ..Self::new(vec![code.pin.to_vec()], None)
        }
    }

    /// Trusts every CA whose fingerprint starts with one of `pins`. Presents `identity` as the
    /// client certificate, if it is given.
    pub(crate) fn new(pins: Vec<Vec<u8>>, identity: Option<Arc<CertifiedKey>>) -> Self {
        let builder = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_protocol_versions(&[&TLS13])
            .expect(HAS_VERSIONS);
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(PinnedCaVerifier(pins)));

        let mut config = match identity {
            Some(identity) => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
            None => builder.with_no_client_auth(),
        };

        config.alpn_protocols = protocols(HTTP2);
        config.resumption = Resumption::disabled();

        Self {
            config: Arc::new(config),
            name: NODE_NAME,
        }
    }

    /// Performs the TLS handshake on a TCP connection.
    ///
    /// # Errors
    /// Fails if the server does not support TLS, or if its certificate is from another CA
    /// ([`is_untrusted`]).
    pub async fn handshake(&self, tcp: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        TlsConnector::from(self.config.clone())
            .connect(
                ServerName::try_from(self.name).map_err(io::Error::other)?,
                tcp,
            )
            .await
    }
}

/// Returns whether a connection failed because the server's certificate is not from the expected
/// CA.
pub fn is_untrusted(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.any(|cause| {
        let inner = cause
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        matches!(
            inner.and_then(|inner| inner.downcast_ref()),
            Some(Error::InvalidCertificate(_))
        )
    })
}

/// Combines a certificate chain, leaf first, with the leaf's key in PKCS#8 format.
pub(crate) fn certified(chain: Vec<Vec<u8>>, key: &[u8]) -> Result<Arc<CertifiedKey>, KeyError> {
    let chain = chain.into_iter().map(CertificateDer::from).collect();
    let key = PrivatePkcs8KeyDer::from(key.to_vec());
    CertifiedKey::from_der(chain, key.into(), &PROVIDER)
        .map(Arc::new)
        .map_err(KeyError::unusable)
}

/// Returns the server configuration for clients that request [`NODE_NAME`]. It requires TLS 1.3 and
/// asks for a client certificate. Browsers get another configuration, because that request would
/// make a browser prompt its user.
pub(crate) fn for_nodes(identity: Arc<CertifiedKey>) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(PROVIDER.clone())
        .with_protocol_versions(&[&TLS13])
        .expect(HAS_VERSIONS);
    let mut config = builder
        .with_client_cert_verifier(Arc::new(AnyKeyVerifier))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));

    config.alpn_protocols = protocols(HTTP2);
    // Disable session resumption, so that every connection proves possession of its key.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;

    Arc::new(config)
}

/// Returns the server configuration for all other clients.
pub(crate) fn for_clients(identity: Arc<CertifiedKey>, alpn: &[&str]) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(PROVIDER.clone())
        .with_safe_default_protocol_versions()
        .expect(HAS_VERSIONS);
    let mut config = builder
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));

    config.alpn_protocols = protocols(alpn);
    Arc::new(config)
}

fn protocols(names: &[&str]) -> Vec<Vec<u8>> {
    names.iter().map(|name| name.as_bytes().to_vec()).collect()
}

/// Returns whether a CA has signed a certificate. Ignores the current time.
pub(crate) fn has_signed(ca: &CertificateDer<'_>, certificate: &CertificateDer<'_>) -> bool {
    let mut roots = RootCertStore::empty();
    let (Ok(()), Ok(parsed), Some(claims)) = (
        roots.add(ca.clone()),
        ParsedCertificate::try_from(certificate),
        Claims::of(certificate),
    ) else {
        return false;
    };

    let valid_from = UnixTime::since_unix_epoch(Duration::from_secs(claims.from_s));
    verify_server_cert_signed_by_trust_anchor(
        &parsed,
        &roots,
        &[],
        valid_from,
        PROVIDER.signature_verification_algorithms.all,
    )
    .is_ok()
}

/// The methods that both rustls verifiers share. They check that the peer holds the key of the
/// certificate that it presents.
macro_rules! signature_verification_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> SignatureResult {
            Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> SignatureResult {
            verify_tls13_signature(
                message,
                certificate,
                signature,
                &PROVIDER.signature_verification_algorithms,
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ECDSA_NISTP256_SHA256]
        }
    };
}

type SignatureResult = Result<HandshakeSignatureValid, Error>;

/// Verifies a server by a prefix of its CA's fingerprint. A client needs nothing more, because a
/// node presents the CA certificate after its own.
#[derive(Debug)]
struct PinnedCaVerifier(Vec<Vec<u8>>);

impl ServerCertVerifier for PinnedCaVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match chain {
            [ca] if self
                .0
                .iter()
                .any(|pin| Fingerprint::of(ca).0.starts_with(pin))
                && has_signed(ca, certificate) =>
            {
                Ok(ServerCertVerified::assertion())
            }
            _ => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    signature_verification_methods!();
}

#[derive(Debug)]
struct AnyKeyVerifier;

impl ClientCertVerifier for AnyKeyVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[rustls::DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    signature_verification_methods!();
}
