//! Starts TLS with a broker, and verifies its certificate's issuer, validity period and name.

use crate::driver::DriverError;
use labkeeper_host::task::spawn_blocking;
use labkeeper_host::tls::{Verification, Verifier};
use labkeeper_host::trust::host_certificates;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{CertificateError, Error};

/// Starts TLS on a connection to the broker at `host:port`. Trusts the certificates in `ca_file`,
/// or else those of the host.
pub(super) async fn connect(
    broker: &str,
    stream: TcpStream,
    ca_file: Option<PathBuf>,
) -> Result<TlsStream<TcpStream>, DriverError> {
    let tls_error = |cause: &dyn std::fmt::Display| {
        DriverError::unreachable(format!(
            "TLS with the broker {broker} failed: {cause}; check the port, and that its certificate is for this name and signed by a CA \
             of this host or of node.mqtt_ca_file"
        ))
    };

    let host = broker
        .rsplit_once(':')
        .map_or(broker, |(host, _)| host)
        .trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(|cause| tls_error(&cause))?;
    let verifier = spawn_blocking(|| load_verifier(ca_file))
        .await
        .map_err(|cause| tls_error(&cause))?
        .map_err(|cause| tls_error(&cause))?;

    TlsConnector::from(Arc::new(verifier.into_config())).connect(name, stream).await.map_err(|cause| {
        if !needs_new_certificate(&cause) {
            return tls_error(&cause);
        }
        DriverError::unreachable(format!(
            "the broker {broker} needs a TLS certificate with a subjectAltName for {host}, and without the CA flag unless it is in \
             node.mqtt_ca_file; see the MQTT guide for the commands ({cause})"
        ))
    })
}

/// Returns whether the handshake failed because of the certificate's form or names. rustls reports
/// a version 1 certificate and the CA flag as `Other`.
fn needs_new_certificate(error: &io::Error) -> bool {
    let Some(Error::InvalidCertificate(cause)) = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Error>())
    else {
        return false;
    };
    matches!(
        cause,
        CertificateError::Other(_)
            | CertificateError::NotValidForName
            | CertificateError::NotValidForNameContext { .. }
    )
}

fn load_verifier(file: Option<PathBuf>) -> Result<Verifier, String> {
    let loaded = match file {
        Some(file) => rustls_native_certs::load_certs_from_paths(Some(&file), None),
        None => host_certificates(),
    };
    let verifier = Verifier::new(Verification::IssuerAndHost, loaded.certs, is_tolerated);

    if !verifier.has_roots() {
        return Err(loaded.errors.first().map_or_else(
            || "no trusted certificate was found".to_owned(),
            ToString::to_string,
        ));
    }
    Ok(verifier)
}

/// A certificate that is itself trusted may have the CA flag or an unknown issuer.
fn is_tolerated(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::Other(_) | CertificateError::UnknownIssuer)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
    use tokio_rustls::rustls::client::danger::ServerCertVerifier as _;
    use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

    /// Creates a self-signed certificate with the CA flag.
    fn self_signed(name: &str, last_year: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(last_year, 1, 1);
        params
            .self_signed(&KeyPair::generate().unwrap())
            .unwrap()
            .der()
            .clone()
    }

    #[test]
    fn self_signed_certificate_is_accepted_only_if_it_is_trusted_current_and_for_this_name() {
        let [good, expired, misnamed, untrusted] = [
            ("broker", 4000),
            ("broker", 2001),
            ("other", 4000),
            ("broker", 4000),
        ]
        .map(|(name, year)| self_signed(name, year));
        let verifier = Verifier::new(
            Verification::IssuerAndHost,
            vec![good.clone(), expired.clone(), misnamed.clone()],
            is_tolerated,
        );
        let name = ServerName::try_from("broker").unwrap();
        // `Err(true)` means that the error message asks for a new certificate.
        let verdicts = [good, expired, misnamed, untrusted].map(|certificate| {
            let verdict =
                verifier.verify_server_cert(&certificate, &[], &name, &[], UnixTime::now());
            verdict.map(drop).map_err(|error| {
                needs_new_certificate(&io::Error::new(io::ErrorKind::InvalidData, error))
            })
        });
        assert_eq!(verdicts, [Ok(()), Err(false), Err(true), Err(true)]);
    }
}
