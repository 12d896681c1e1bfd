//! What a keyring gives to handshakes: which certificate is shown to whom, and what a caller's is worth.

use super::Keyring;
use crate::certificate::{self, Claims, NODE_NAME};
use crate::tls::{self, SETUP_NAME, Tls};
use crate::{Arrival, Ca, Fingerprint, InstituteCertificate, JoinCode, KeyError, Way};
use labkeeper_model::NodeId;
use labkeeper_proto::v1::KeyringRecord;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// What a port is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Grpc,
    Http,
}

/// What is on the disk, and what follows from it.
pub(super) struct Ready {
    pub(super) record: KeyringRecord,
    pub(super) key: Fingerprint,
    /// The first signs.
    pub(super) trusted: Vec<(Fingerprint, Ca)>,
    shown: Arc<CertifiedKey>,
    calling: Tls,
    for_nodes: Arc<ServerConfig>,
    for_programs: Arc<ServerConfig>,
    for_browsers: Arc<ServerConfig>,
}

impl Ready {
    pub(super) fn of(record: KeyringRecord) -> Result<Self, KeyError> {
        let trusted: Vec<_> = record.site.iter().flat_map(|site| &site.authorities).map(Ca::of).map(|ca| (ca.fingerprint(), ca)).collect();
        let chain = match trusted.first() {
            Some((_, ca)) => vec![record.certificate.clone(), ca.0.to_vec()],
            None => vec![certificate::self_signed(&record.key)?],
        };
        let key = Claims::of(&chain[0]).ok_or_else(|| KeyError::unusable("the node's certificate cannot be read"))?.key;
        let shown = tls::certified(chain, &record.key)?;
        Ok(Self {
            calling: Tls::new(trusted.iter().map(|(trusted, _)| trusted.0.to_vec()).collect(), Some(shown.clone())),
            for_nodes: tls::for_nodes(shown.clone()),
            for_programs: tls::for_clients(shown.clone(), tls::HTTP2),
            for_browsers: tls::for_clients(shown.clone(), tls::HTTP1),
            record,
            key,
            trusted,
            shown,
        })
    }
}

impl Keyring {
    /// For a node of this authority, to which this one proves its own key.
    #[must_use]
    pub fn calling(&self, authority: Fingerprint) -> Tls {
        Tls::new(vec![authority.0.to_vec()], Some(self.ready().shown.clone()))
    }

    /// The same for the site that a code is of.
    #[must_use]
    pub fn joining(&self, code: &JoinCode) -> Tls {
        Tls::new(vec![code.pin.to_vec()], Some(self.ready().shown.clone()))
    }

    /// How other nodes are called; `None` for in clear.
    #[must_use]
    pub fn spoken(&self) -> Option<Tls> {
        let ready = self.ready();
        ready.record.site.as_ref().is_some_and(|site| site.speaks_tls).then(|| ready.calling.clone())
    }

    /// Shows the institute's certificate to browsers that ask for one of its names. Once.
    pub fn show(&self, certificate: InstituteCertificate) {
        let _ = self.0.institute.set(certificate);
    }

    /// What [`Self::show`] was given.
    #[must_use]
    pub fn institute(&self) -> Option<&InstituteCertificate> {
        self.0.institute.get()
    }

    /// Says who the members are, and their addresses where those are known: their handshakes wait for no stranger's. Once one has called, the
    /// address that it came from counts instead.
    pub fn expect_members(&self, members: &BTreeMap<NodeId, Option<IpAddr>>) {
        let mut known = self.0.members.lock();
        *known = members.iter().filter_map(|(id, address)| Some((*id, known.get(id).copied().or(*address)?))).collect();
    }

    pub(crate) fn has_member_at(&self, address: IpAddr) -> bool {
        self.0.members.lock().values().any(|known| *known == address)
    }

    pub(crate) fn takes_tls(&self, purpose: Purpose) -> bool {
        !self.ready().trusted.is_empty()
            || match purpose {
                Purpose::Grpc => self.0.setup.read().is_some(),
                Purpose::Http => self.institute().is_some(),
            }
    }

    /// What is shown to a caller who asks for a name, or for none at the address `at`.
    pub(crate) fn served(&self, purpose: Purpose, name: Option<&str>, at: IpAddr) -> Option<Arc<ServerConfig>> {
        let ready = Some(self.ready()).filter(|ready| !ready.trusted.is_empty());
        match (purpose, name) {
            (Purpose::Grpc, Some(SETUP_NAME)) => self.0.setup.read().as_ref().map(|setup| setup.served.clone()),
            (Purpose::Grpc, Some(NODE_NAME)) => Some(ready?.for_nodes.clone()),
            (Purpose::Grpc, _) => Some(ready?.for_programs.clone()),
            (Purpose::Http, _) => {
                let asked = name.and_then(|name| ServerName::try_from(name).ok()).unwrap_or_else(|| at.into());
                match self.institute().filter(|institute| ready.is_none() || institute.names(&asked)) {
                    Some(institute) => Some(institute.config()),
                    None => Some(ready?.for_browsers.clone()),
                }
            }
        }
    }

    /// Notes what a certificate says of a caller who has proven to hold its key.
    pub(crate) fn recognise(&self, certificate: &CertificateDer<'_>, arrival: &mut Arrival) {
        let Some(claims) = Claims::of(certificate) else { return };
        arrival.key = Some(claims.key);
        let ready = self.ready();
        let signer = ready.trusted.iter().find(|(_, ca)| tls::has_signed(&ca.0, certificate));
        if let Some((node, (authority, _))) = claims.node.zip(signer) {
            (arrival.way, arrival.authority) = (Way::Member(node), Some(*authority));
            self.0.members.lock().extend(arrival.address.map(|address| (node, address.ip())));
        }
    }
}
