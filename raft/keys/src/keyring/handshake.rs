//! The keyring's part in TLS handshakes: selects the certificate to present, and identifies clients
//! by their certificates.

use super::Keyring;
use crate::certificate::{self, Claims, NODE_NAME};
use crate::tls::{self, SETUP_NAME, Tls};
use crate::{Ca, ConnectionInfo, ExternalCertificate, Fingerprint, JoinCode, KeyError, Transport};
use labkeeper_model::NodeId;
use labkeeper_proto::v1::KeyringRecord;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The protocol that a port serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Grpc,
    Http,
}

/// The stored keyring record, and the TLS configurations that are derived from it.
pub(super) struct LoadedKeys {
    pub(super) record: KeyringRecord,
    pub(super) key: Fingerprint,
    /// The trusted CAs; the first one signs.
    pub(super) trusted: Vec<(Fingerprint, Ca)>,
    identity: Arc<CertifiedKey>,
    client_tls: Tls,
    for_nodes: Arc<ServerConfig>,
    for_programs: Arc<ServerConfig>,
    for_browsers: Arc<ServerConfig>,
}

impl LoadedKeys {
    pub(super) fn of(record: KeyringRecord) -> Result<Self, KeyError> {
        let trusted: Vec<_> = record
            .site
            .iter()
            .flat_map(|site| &site.authorities)
            .map(Ca::of)
            .map(|ca| (ca.fingerprint(), ca))
            .collect();

        let chain = match trusted.first() {
            // A client knows only the CA's fingerprint, so the chain must include the CA's
            // certificate.
            Some((_, ca)) => vec![record.certificate.clone(), ca.0.to_vec()],
            None => vec![certificate::self_signed(&record.key)?],
        };

        let key = Claims::of(&chain[0])
            .ok_or_else(|| KeyError::unusable("the node's certificate cannot be read"))?
            .key;
        let identity = tls::certified(chain, &record.key)?;

        Ok(Self {
            client_tls: Tls::new(
                trusted
                    .iter()
                    .map(|(trusted, _)| trusted.0.to_vec())
                    .collect(),
                Some(identity.clone()),
            ),
            for_nodes: tls::for_nodes(identity.clone()),
            for_programs: tls::for_clients(identity.clone(), tls::HTTP2),
            for_browsers: tls::for_clients(identity.clone(), tls::HTTP1),
            record,
            key,
            trusted,
            identity,
        })
    }
}

impl Keyring {
    /// Returns a client configuration that trusts the nodes of this CA, and presents this node's
    /// certificate.
    pub fn client_tls_for_ca(&self, authority: Fingerprint) -> Tls {
        Tls::new(
            vec![authority.0.to_vec()],
            Some(self.loaded().identity.clone()),
        )
    }

    /// Like [`Self::client_tls_for_ca`], for the site that issued a join code.
    pub fn client_tls_for_join(&self, code: &JoinCode) -> Tls {
        Tls::new(
            vec![code.pin.to_vec()],
            Some(self.loaded().identity.clone()),
        )
    }

    /// Returns the client configuration for calls to other nodes, or `None` if they do not use TLS.
    pub fn peer_tls(&self) -> Option<Tls> {
        let loaded = self.loaded();

        loaded
            .record
            .site
            .as_ref()
            .is_some_and(|site| site.speaks_tls)
            .then(|| loaded.client_tls.clone())
    }

    /// Sets the external certificate, which is presented to browsers that request one of its names.
    /// Only the first call has an effect.
    pub fn set_external_certificate(&self, certificate: ExternalCertificate) {
        let _ = self.0.external_certificate.set(certificate);
    }

    /// Returns the certificate from [`Self::set_external_certificate`].
    pub fn external_certificate(&self) -> Option<&ExternalCertificate> {
        self.0.external_certificate.get()
    }

    /// Sets the cluster members and their addresses, where known. Handshakes from these addresses
    /// do not queue behind those of other clients. Once a member has connected, its source address
    /// is used instead.
    pub fn set_members(&self, members: &BTreeMap<NodeId, Option<IpAddr>>) {
        let mut addresses = self.0.members.lock();
        *addresses = members
            .iter()
            .filter_map(|(id, address)| Some((*id, addresses.get(id).copied().or(*address)?)))
            .collect();
    }

    pub(crate) fn has_member_at(&self, address: IpAddr) -> bool {
        self.0
            .members
            .lock()
            .values()
            .any(|member_address| *member_address == address)
    }

    pub(crate) fn accepts_tls(&self, purpose: Purpose) -> bool {
        !self.loaded().trusted.is_empty()
            || match purpose {
                Purpose::Grpc => self.0.setup.read().is_some(),
                Purpose::Http => self.external_certificate().is_some(),
            }
    }

    /// Returns the server configuration for a client that requests the server name `name`. If it
    /// requests none, `local_ip` is used as the name.
    pub(crate) fn server_config(
        &self,
        purpose: Purpose,
        name: Option<&str>,
        local_ip: IpAddr,
    ) -> Option<Arc<ServerConfig>> {
        let loaded = Some(self.loaded()).filter(|loaded| !loaded.trusted.is_empty());
        match (purpose, name) {
            (Purpose::Grpc, Some(SETUP_NAME)) => self
                .0
                .setup
                .read()
                .as_ref()
                .map(|setup| setup.server_config.clone()),
            (Purpose::Grpc, Some(NODE_NAME)) => Some(loaded?.for_nodes.clone()),
            (Purpose::Grpc, _) => Some(loaded?.for_programs.clone()),
            (Purpose::Http, _) => {
                let requested = name
                    .and_then(|name| ServerName::try_from(name).ok())
                    .unwrap_or_else(|| local_ip.into());

                // Without site keys, the external certificate is the only one, whatever name is
                // requested.
                match self
                    .external_certificate()
                    .filter(|external| loaded.is_none() || external.is_valid_for(&requested))
                {
                    Some(external) => Some(external.config()),
                    None => Some(loaded?.for_browsers.clone()),
                }
            }
        }
    }

    /// Records the identity in a client's certificate. The client has already proven that it holds
    /// the certificate's key.
    pub(crate) fn identify_client(
        &self,
        certificate: &CertificateDer<'_>,
        info: &mut ConnectionInfo,
    ) {
        let Some(claims) = Claims::of(certificate) else {
            return;
        };
        info.key = Some(claims.key);

        let loaded = self.loaded();
        let signer = loaded
            .trusted
            .iter()
            .find(|(_, ca)| tls::has_signed(&ca.0, certificate));
        if let Some((node, (authority, _))) = claims.node.zip(signer) {
            info.transport = Transport::Member(node);
            info.authority = Some(*authority);
            self.0
                .members
                .lock()
                .extend(info.address.map(|address| (node, address.ip())));
        }
    }
}
