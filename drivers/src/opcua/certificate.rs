//! The client's certificate, and the fingerprint by which a server's certificate is trusted.

use crate::driver::DriverError;
use opcua::crypto::{PrivateKey, X509, X509Data};
use pem::Pem;
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use tempfile::TempDir;
use x509_parser::extensions::GeneralName;

/// Every security policy from Basic256Sha256 on accepts this size, and small PLCs need seconds for
/// a larger one.
const KEY_BITS: u32 = 2_048;
/// Twenty years, which is the life of a PLC. An expired certificate would stop control without a
/// warning.
const VALID_DAYS: u32 = 7_305;
/// The application URI of a client without a certificate.
const ANONYMOUS_URI: &str = "urn:labkeeper:client";

/// Returns `sha256:` and the digest of a certificate. A server may send its whole chain, of which
/// its own certificate is the first.
pub(super) fn fingerprint(chain: &[u8]) -> String {
    let own = x509_parser::parse_x509_certificate(chain)
        .map_or(chain, |(rest, _)| &chain[..chain.len() - rest.len()]);
    let digest = ring::digest::digest(&ring::digest::SHA256, own);
    format!("sha256:{}", hex::encode(digest))
}

/// Generates a self-signed client certificate. Returns it with its key in PEM, and alone in DER. It
/// takes up to a few seconds.
pub(crate) fn generate() -> Result<(String, Vec<u8>), DriverError> {
    let uri = format!("{ANONYMOUS_URI}:{:08x}", rand::random::<u32>());
    let data = X509Data {
        key_size: KEY_BITS,
        common_name: "Labkeeper".into(),
        organization: "Labkeeper".into(),
        organizational_unit: String::new(),
        country: String::new(),
        state: String::new(),
        alt_host_names: X509Data::alt_host_names(
            &uri,
            Some(vec!["labkeeper".into()]),
            false,
            false,
            false,
        ),
        certificate_duration_days: VALID_DAYS,
    };

    let failed =
        |reason: String| DriverError::permanent(format!("cannot generate a certificate: {reason}"));
    let (certificate, key) = X509::cert_and_pkey(&data).map_err(failed)?;
    let der = certificate
        .to_der()
        .map_err(|error| failed(error.to_string()))?;
    let key = key.to_der().map_err(|error| failed(error.to_string()))?;

    Ok((
        pem::encode_many(&[
            Pem::new("CERTIFICATE", der.clone()),
            Pem::new("PRIVATE KEY", key.as_bytes()),
        ]),
        der,
    ))
}

/// The files from which the library reads its identity while it connects. The key is in a file that
/// exists only in memory.
pub(super) struct IdentityFiles {
    /// Holds the client's certificate, and receives the library's copy of the server's.
    pub directory: TempDir,
    key: File,
    /// The URI in the certificate, which a server compares with the one that the client states.
    pub application_uri: String,
}

impl IdentityFiles {
    /// The name of the client's certificate in `directory`.
    pub(super) const CERTIFICATE: &str = "client.der";

    /// `bundle` is a certificate and its RSA key in PEM. Without it, only an unencrypted session is
    /// possible.
    pub(super) fn create(bundle: Option<&str>) -> Result<Self, DriverError> {
        let failed = |error: std::io::Error| {
            DriverError::permanent(format!(
                "cannot create a temporary file: {error}; check /dev/shm"
            ))
        };

        let directory = tempfile::tempdir_in("/dev/shm")
            .or_else(|_| tempfile::tempdir())
            .map_err(failed)?;
        let key = rustix::fs::memfd_create("opcua-key", rustix::fs::MemfdFlags::CLOEXEC)
            .map_err(|error| failed(error.into()))?;
        let mut files = Self {
            directory,
            key: key.into(),
            application_uri: ANONYMOUS_URI.to_owned(),
        };

        if let Some(bundle) = bundle {
            let remedy = "create one with `labkeeper device certificate`";
            let unusable = || {
                DriverError::permanent(format!(
                    "the client certificate must be PEM, with a URI and an unencrypted RSA key; {remedy}"
                ))
            };

            let (certificate, key, uri) = parse_bundle(bundle).ok_or_else(unusable)?;
            std::fs::write(files.directory.path().join(Self::CERTIFICATE), certificate)
                .map_err(failed)?;
            files.key.write_all(key.as_bytes()).map_err(failed)?;
            files.application_uri = uri;
        }

        Ok(files)
    }

    pub(super) fn key_path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.key.as_raw_fd()).into()
    }
}

/// Returns the first certificate in DER, the key in PEM, and the certificate's URI.
fn parse_bundle(bundle: &str) -> Option<(Vec<u8>, String, String)> {
    let blocks = pem::parse_many(bundle).ok()?;
    let certificate = blocks
        .iter()
        .find(|block| block.tag() == "CERTIFICATE")?
        .contents();
    let key = blocks
        .iter()
        .map(pem::encode)
        .find(|block| PrivateKey::from_pem(block.as_bytes()).is_ok())?;

    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let names = &parsed.subject_alternative_name().ok()??.value.general_names;
    let uri = names.iter().find_map(|name| {
        if let GeneralName::URI(uri) = name {
            Some((*uri).to_owned())
        } else {
            None
        }
    })?;

    Some((certificate.to_vec(), key, uri))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_bundle_is_usable_and_its_key_never_reaches_a_directory() {
        let (bundle, der) = generate().unwrap();
        let files = IdentityFiles::create(Some(&bundle)).unwrap();
        assert!(files.application_uri.starts_with("urn:labkeeper:client:"));
        assert!(PrivateKey::read_pem_file(&files.key_path()).is_ok());
        let stored: Vec<_> = std::fs::read_dir(&files.directory)
            .unwrap()
            .map(|entry| std::fs::read(entry.unwrap().path()).unwrap())
            .collect();
        assert_eq!(fingerprint(&[&der[..], &der].concat()), fingerprint(&der));
        assert_eq!(stored, [der]);
        assert!(IdentityFiles::create(bundle.split("-----BEGIN PRIVATE").next()).is_err());
    }
}
