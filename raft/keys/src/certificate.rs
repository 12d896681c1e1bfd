//! Issues and parses a node's certificate: its identity, its host names, and when it needs renewal.
//! The caller supplies the time.

use crate::authority;
use crate::fingerprint::Fingerprint;
use crate::{KeyError, random};
use labkeeper_model::{NodeId, Timestamp};
use labkeeper_proto::v1::AuthorityKeys;
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, SanType,
    date_time_ymd,
};
use rustls::pki_types::ServerName;
use std::time::Duration;
use x509_parser::extensions::GeneralName;

/// The DNS name in every node's certificate. Nodes call each other by this name, because addresses
/// can change.
pub const NODE_NAME: &str = "node.labkeeper.internal";

const DAY_S: u64 = 86_400;
/// The lifetime of a certificate. Apple's systems accept at most 825 days.
const VALID_S: u64 = 365 * DAY_S;
/// A certificate is renewed when a third of its lifetime is left. So a node can be switched off for
/// a summer and still have a valid certificate when it starts.
const RENEW_LEFT_S: u64 = 120 * DAY_S;
/// Backdating lets a browser whose clock is in the wrong time zone accept a certificate that was
/// just issued.
const BACKDATED_S: u64 = DAY_S;

/// The subject of a certificate.
pub(crate) struct Subject<'a> {
    pub(crate) site: &'a [u8],
    pub(crate) node: NodeId,
    /// The IP addresses and host names that users type. Entries that are neither are skipped.
    pub(crate) names: &'a [String],
    /// The private key, in PKCS#8 format.
    pub(crate) key: &'a [u8],
}

/// Issues a node certificate that is signed by the CA `ca`.
pub(crate) fn issue(
    ca: &AuthorityKeys,
    subject: &Subject<'_>,
    now: Timestamp,
) -> Result<Vec<u8>, KeyError> {
    let names = [NODE_NAME, "localhost", "127.0.0.1", "::1"]
        .into_iter()
        .chain(subject.names.iter().map(String::as_str));
    let mut names: Vec<String> = names
        .filter(|name| ServerName::try_from(*name).is_ok())
        .map(str::to_ascii_lowercase)
        .collect();
    names.sort();
    names.dedup();

    let mut params = CertificateParams::new(names).map_err(KeyError::unusable)?;
    let uri = format!(
        "labkeeper://{}/node/{}",
        hex::encode(subject.site),
        subject.node
    );
    params
        .subject_alt_names
        .push(SanType::URI(uri.try_into().map_err(KeyError::unusable)?));
    params.distinguished_name.push(
        DnType::CommonName,
        format!("Labkeeper node {}", subject.node),
    );

    params.not_before =
        date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds(now).saturating_sub(BACKDATED_S));
    params.not_after = params.not_before + Duration::from_secs(VALID_S);

    // By default the serial number is derived from the key, which never changes. Firefox refuses a
    // second certificate with the same serial number.
    params.serial_number = Some(random::<16>()?.to_vec().into());

    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // A node presents the same certificate when it calls another node.
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.use_authority_key_identifier_extension = true;

    let key = KeyPair::try_from(subject.key).map_err(KeyError::unusable)?;
    Ok(params
        .signed_by(&key, &authority::issuer(ca)?)
        .map_err(KeyError::unusable)?
        .der()
        .to_vec())
}

/// Returns a self-signed certificate, which only proves possession of the key. A node presents it
/// until a site has given it keys.
pub(crate) fn self_signed(key: &[u8]) -> Result<Vec<u8>, KeyError> {
    let key = KeyPair::try_from(key).map_err(KeyError::unusable)?;
    Ok(CertificateParams::default()
        .self_signed(&key)
        .map_err(KeyError::unusable)?
        .der()
        .to_vec())
}

/// The fields of a certificate. Its signature has not been verified.
pub(crate) struct Claims {
    pub(crate) node: Option<NodeId>,
    pub(crate) key: Fingerprint,
    /// The start of the validity period, in seconds since 1970.
    pub(crate) from_s: u64,
    until_s: u64,
}

impl Claims {
    pub(crate) fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = certificate.subject_alternative_name().ok()?;
        let node = names
            .iter()
            .flat_map(|names| &names.value.general_names)
            .find_map(|name| match name {
                GeneralName::URI(uri) => uri
                    .strip_prefix("labkeeper://")?
                    .split_once("/node/")?
                    .1
                    .parse()
                    .ok(),
                _ => None,
            });

        let validity = certificate.validity();
        let [from_s, until_s] = [validity.not_before, validity.not_after]
            .map(|time| u64::try_from(time.timestamp()).unwrap_or(0));

        Some(Self {
            node,
            key: Fingerprint::of(certificate.public_key().raw),
            from_s,
            until_s,
        })
    }

    /// Returns whether the certificate expires soon, or is not valid yet because it was issued by a
    /// clock that was ahead.
    pub(crate) fn needs_renewal(&self, now: Timestamp) -> bool {
        seconds(now) < self.from_s || seconds(now) + RENEW_LEFT_S >= self.until_s
    }
}

fn seconds(time: Timestamp) -> u64 {
    u64::try_from(time.0 / 1_000_000_000).unwrap_or(0)
}
