//! Configures TLS for a database, so that the server's certificate is verified as the URL's
//! `sslmode` requires.

use super::sslmode::TlsOptions;
use labkeeper_api::error::describe_error;
use labkeeper_host::task::spawn_blocking;
use labkeeper_host::tls::{Verification, Verifier};
use labkeeper_host::trust::host_certificates;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};
use std::error::Error as _;
use std::io;
use std::path::Path;
use tokio_postgres_rustls::MakeRustlsConnect;

const HANDSHAKE_REMEDY: &str = "check sslmode and sslrootcert, and that the server's certificate is of X.509 version 3 and has the host in its subjectAltName";

/// Loads the trusted certificates, if the options need any.
///
/// # Errors
/// Returns a message with the remedy if there are none.
pub(super) async fn connector(options: &TlsOptions) -> Result<MakeRustlsConnect, String> {
    let trusted = if options.verification == Verification::Off {
        vec![]
    } else {
        let file = options.root_file.clone();
        spawn_blocking(move || load_certificates(file.as_deref()))
            .await
            .map_err(describe_error)??
    };

    let mut config = Verifier::new(options.verification, trusted, is_tolerated).into_config();
    // The server requires this protocol name with `sslnegotiation=direct`.
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(MakeRustlsConnect::new(config))
}

/// Describes a failed connection attempt, with a remedy if the TLS handshake failed.
pub(super) fn describe_connect_error(error: &tokio_postgres::Error) -> String {
    // The error shows its kind only in its text. If the server offers no TLS at all, the cause is
    // not an I/O error.
    let is_handshake = error.to_string().contains("TLS handshake")
        && error.source().is_some_and(|cause| cause.is::<io::Error>());
    let reason = describe_error(error);
    if is_handshake {
        format!("{reason}; {HANDSHAKE_REMEDY}")
    } else {
        reason
    }
}

fn load_certificates(file: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = match file {
        // Opening a pipe would block until it has a writer.
        Some(file) if !file.is_file() => vec![],
        Some(file) => rustls_native_certs::load_certs_from_paths(Some(file), None).certs,
        None => host_certificates().certs,
    };

    match file {
        _ if !found.is_empty() => Ok(found),
        Some(file) => Err(format!("sslrootcert: {} is not a readable PEM file of certificates; put it on every node", file.display())),
        None => Err("this host has no CA certificates; install them, or add sslrootcert=FILE to the sink's URL".to_owned()),
    }
}

/// Like libpq, accepts a certificate that is itself trusted, during its validity period.
fn is_tolerated(error: &Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    !matches!(
        error,
        Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
        )
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::pki_types::{ServerName, UnixTime};
    use std::time::Duration;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// Seconds since 1970 of a day in 2026 and of a day in 2033.
    const VALID_S: u64 = 1_780_000_000;
    const EXPIRED_S: u64 = 2_000_000_000;

    /// Returns a certificate for the host "db" that expires in 2030.
    fn self_signed(is_ca: IsCa) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec!["db".to_owned()]).expect("a name");
        params.is_ca = is_ca;
        params.not_after = rcgen::date_time_ymd(2030, 1, 1);
        params
            .self_signed(&KeyPair::generate().expect("a key"))
            .expect("a certificate")
            .der()
            .clone()
    }

    #[test]
    fn certificate_is_verified_as_far_as_the_mode_requires() {
        for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
            let trusted = self_signed(is_ca);
            let untrusted = self_signed(is_ca);
            let accepted_by = |presented: &CertificateDer<'_>, host: &'static str, now_s: u64| {
                let host = ServerName::try_from(host).expect("a host");
                let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s));
                [
                    Verification::Off,
                    Verification::Issuer,
                    Verification::IssuerAndHost,
                ]
                .map(|verification| {
                    Verifier::new(verification, vec![trusted.clone()], is_tolerated)
                        .verify_server_cert(presented, &[], &host, &[], now)
                        .is_ok()
                })
            };
            assert_eq!(accepted_by(&trusted, "db", VALID_S), [true, true, true]);
            assert_eq!(accepted_by(&trusted, "other", VALID_S), [true, true, false]);
            assert_eq!(accepted_by(&trusted, "db", EXPIRED_S), [true, false, false]);
            assert_eq!(accepted_by(&untrusted, "db", VALID_S), [true, false, false]);
        }
    }

    #[tokio::test]
    async fn only_a_failed_handshake_gets_the_remedy_for_certificates() {
        let options = TlsOptions {
            attempts: vec![],
            verification: Verification::Off,
            root_file: None,
        };
        // The first byte says whether the server offers TLS.
        for (response, has_remedy) in [("Sthis is not TLS", true), ("N", false), ("", false)] {
            let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
            let url = format!(
                "postgresql://lab@{}/history?sslmode=require",
                listener.local_addr().expect("an address")
            );
            let server = async {
                let (mut socket, _) = listener.accept().await.expect("a client");
                socket.read_u64().await.expect("a request for TLS");
                socket
                    .write_all(response.as_bytes())
                    .await
                    .expect("an open connection");
            };
            let (result, ()) = tokio::join!(
                tokio_postgres::connect(&url, connector(&options).await.expect("a connector")),
                server
            );
            let reason =
                describe_connect_error(&result.map(drop).expect_err("the server is no database"));
            assert_eq!(reason.ends_with(HANDSHAKE_REMEDY), has_remedy, "{reason}");
        }
    }

    #[test]
    fn missing_root_file_is_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let reason =
            load_certificates(Some(&dir.path().join("ca.pem"))).expect_err("there is no file");
        assert!(
            reason.contains("ca.pem is not a readable PEM file"),
            "{reason}"
        );
    }
}
