//! The site's certificate authority (CA). It uses ECDSA P-256, and is valid from 2020 to 2099
//! regardless of the clock at its creation.

use crate::fingerprint::Fingerprint;
use crate::{KeyError, random};
use labkeeper_proto::v1::AuthorityKeys;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData as _, date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

/// The certificate of a CA, which a client needs to verify a site's nodes. It is not secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ca(pub(crate) CertificateDer<'static>);

impl Ca {
    /// Parses the first certificate in a PEM text.
    pub fn from_pem(text: &str) -> Result<Self, KeyError> {
        let der = CertificateDer::from_pem_slice(text.as_bytes())
            .ok()
            .filter(|der| x509_parser::parse_x509_certificate(der).is_ok());
        der.map(Self)
            .ok_or_else(|| KeyError::unusable("not a certificate in PEM form"))
    }

    /// Returns the certificate in PEM format, as in `ca.crt`.
    pub fn pem(&self) -> String {
        let lines = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        pem::encode_config(&pem::Pem::new("CERTIFICATE", self.0.to_vec()), lines)
    }

    /// Returns the SHA-256 of the certificate.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.0)
    }

    pub(crate) fn of(authority: &AuthorityKeys) -> Self {
        Self(authority.certificate.clone().into())
    }
}

/// Generates a key of the only type that nodes of all versions accept. rcgen's default is another.
pub(crate) fn generate_key() -> Result<KeyPair, KeyError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(KeyError::unusable)
}

/// Generates a CA, together with a key for encrypting secrets. The two are always rotated together.
pub(crate) fn generate() -> Result<AuthorityKeys, KeyError> {
    let key = generate_key()?;
    let certificate = params(&key).self_signed(&key).map_err(KeyError::unusable)?;

    Ok(AuthorityKeys {
        certificate: certificate.der().to_vec(),
        key: key.serialize_der(),
        seal: random::<32>()?.to_vec(),
    })
}

/// Loads a CA for signing certificates.
pub(crate) fn issuer(authority: &AuthorityKeys) -> Result<Issuer<'static, KeyPair>, KeyError> {
    let key = KeyPair::try_from(authority.key.as_slice()).map_err(KeyError::unusable)?;
    let certified = x509_parser::parse_x509_certificate(&authority.certificate)
        .map_err(KeyError::unusable)?
        .1;

    if certified.public_key().raw != key.subject_public_key_info() {
        return Err(KeyError::unusable(
            "the CA's private key does not match its certificate",
        ));
    }

    Ok(Issuer::new(params(&key), key))
}

/// Returns the parameters of a CA certificate. The name is derived from the key, so a browser that
/// trusts two sites can distinguish them. The name is a stored format: certificates that are signed
/// years later must use it as their issuer name.
fn params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(
        DnType::CommonName,
        format!(
            "Labkeeper site {}",
            hex::encode(&Fingerprint::of(key.der_bytes()).0[..8])
        ),
    );

    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(2099, 12, 31);

    // This CA signs only the certificates of nodes, and never another CA.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}
