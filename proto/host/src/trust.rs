//! Loads the CA certificates for connections that leave the site and have no CA file of their own.
//!
//! As in OpenSSL, `SSL_CERT_FILE` adds to the host's directory of certificates, and `SSL_CERT_DIR`
//! replaces that directory. rustls alone would trust only the file, so the private CA of one server
//! would cut the node off from all others. Peers and paired hosts must not use this module.

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use rustls_native_certs::{CertificateResult, load_certs_from_paths, load_native_certs};
use std::env;
use std::path::Path;

/// The directories of the host's CAs, in the Debian and the Red Hat layout.
const HOST_DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// Returns the usable certificates, and the errors of the files that could not be read. It blocks
/// on the disk.
pub fn host_certificates() -> CertificateResult {
    let mut loaded = load_native_certs();

    let has_file = env::var_os("SSL_CERT_FILE").is_some();
    let has_directory = env::var_os("SSL_CERT_DIR").is_some();
    if has_file && !has_directory {
        // The host's CAs would hide a mistyped path.
        for error in &loaded.errors {
            tracing::warn!(%error, "cannot read the certificates in SSL_CERT_FILE");
        }

        // A file in the binary DER format gives neither a certificate nor an error.
        if loaded.certs.is_empty() && loaded.errors.is_empty() {
            tracing::warn!("SSL_CERT_FILE has no certificate in the PEM format");
        }

        for directory in HOST_DIRECTORIES {
            let found = load_certs_from_paths(None, Some(Path::new(directory)));
            loaded.certs.extend(found.certs);
        }
    }

    loaded.certs.retain(is_usable);
    loaded
}

/// Returns the configuration of a client that trusts [`host_certificates`]. It blocks on the disk.
pub fn host_config() -> Result<ClientConfig, String> {
    let loaded = host_certificates();
    if loaded.certs.is_empty() {
        let mut message = "this node has no CA certificates".to_owned();
        if let Some(error) = loaded.errors.first() {
            message = format!("{message}: {error}");
        }
        return Err(message);
    }

    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(loaded.certs);

    let builder = ClientConfig::builder_with_provider(crate::tls::provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions");
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

/// One malformed certificate on the host would make the mail library refuse all connections.
fn is_usable(certificate: &CertificateDer<'static>) -> bool {
    RootCertStore::empty().add(certificate.clone()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    const EXPECTS_HOST: &str = "TEST_EXPECTS_HOST_CERTIFICATES";

    /// A process cannot safely change its environment, so the test starts itself for each case.
    #[test]
    fn file_keeps_the_certificates_of_the_host_and_directory_replaces_them() {
        if let Ok(expects_host) = env::var(EXPECTS_HOST) {
            let trusted = host_certificates().certs;
            let of_host = load_certs_from_paths(None, Some(Path::new(HOST_DIRECTORIES[0]))).certs;
            for certificate in of_host.into_iter().filter(is_usable) {
                assert_eq!(trusted.contains(&certificate), expects_host == "yes");
            }
            return;
        }

        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("institute.pem");
        std::fs::write(&file, "").expect("a file");

        let mut test = Command::new(env::current_exe().expect("the test program"));
        test.arg("trust::tests::");
        test.env("SSL_CERT_FILE", &file);
        test.env_remove("SSL_CERT_DIR");
        let output = test.env(EXPECTS_HOST, "yes").output().expect("a process");
        assert!(output.status.success(), "{output:?}");

        test.env("SSL_CERT_DIR", folder.path());
        let output = test.env(EXPECTS_HOST, "no").output().expect("a process");
        assert!(output.status.success(), "{output:?}");
    }
}
