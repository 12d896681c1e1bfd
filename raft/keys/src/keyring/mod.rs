//! The keys of one node: its own, which never leaves it, and the site's, which every node has.
//!
//! A change is on the disk before any connection sees it. How the node calls and whom it takes is kept with the keys, so it holds from the
//! first moment of a start, before any entry of the log is applied. Whatever changes something waits for the disk.

mod handshake;
mod setup;

pub(crate) use handshake::Purpose;
pub use setup::SETUP_CODE;

use crate::certificate::{self, Claims, Subject};
use crate::{Ca, Fingerprint, InstituteCertificate, KeyError, authority, seal, store};
use handshake::Ready;
use labkeeper_model::{ErrorCode, NodeId, Timestamp};
use labkeeper_proto::v1::{AuthorityKeys, KeyringRecord, SiteKeys};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// What a site asks of the connections between its nodes, at one step of its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Grows with each change.
    pub step: u64,
    /// The authorities that are trusted; the first signs. None: the node keeps those that it has, for clients and secrets.
    pub authorities: Vec<Fingerprint>,
    /// Whether other nodes are called by TLS.
    pub speaks_tls: bool,
    /// Whether only members are answered.
    pub members_only: bool,
}

/// A node's keys. Cheap to clone.
#[derive(Clone)]
pub struct Keyring(Arc<Inner>);

struct Inner {
    data_dir: PathBuf,
    names: Vec<String>,
    ready: RwLock<Arc<Ready>>,
    /// One change at a time. Handshakes do not wait for it.
    changing: Mutex<()>,
    setup: RwLock<Option<setup::Setup>>,
    institute: OnceLock<InstituteCertificate>,
    members: Mutex<BTreeMap<NodeId, IpAddr>>,
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring({})", self.0.data_dir.display())
    }
}

impl Keyring {
    /// Reads the keys in a data directory, if it has any; writes nothing. `names` are what people call the node.
    ///
    /// # Errors
    /// They cannot be read, or are damaged.
    pub fn open(data_dir: &Path, names: Vec<String>) -> Result<Self, KeyError> {
        let record = match store::read(data_dir)? {
            Some(record) => record,
            None => KeyringRecord { key: rcgen::KeyPair::generate().map_err(KeyError::unusable)?.serialize_der(), ..Default::default() },
        };
        Ok(Self(Arc::new(Inner {
            data_dir: data_dir.to_owned(),
            names,
            ready: RwLock::new(Arc::new(Ready::of(record)?)),
            changing: Mutex::default(),
            setup: RwLock::default(),
            institute: OnceLock::new(),
            members: Mutex::default(),
        })))
    }

    /// The authority that signs; `None` while the node has no keys of a site.
    #[must_use]
    pub fn ca(&self) -> Option<Ca> {
        self.ready().trusted.first().map(|(_, ca)| ca.clone())
    }

    /// Whether certificates of an authority count.
    #[must_use]
    pub fn trusts(&self, authority: Fingerprint) -> bool {
        self.ready().trusted.iter().any(|(trusted, _)| *trusted == authority)
    }

    /// Whether the node has an authority's key, trusted or not.
    #[must_use]
    pub fn holds(&self, authority: Fingerprint) -> bool {
        held(&self.ready().record, authority).is_some()
    }

    /// The step of the last [`Policy`] that it has followed.
    #[must_use]
    pub fn step(&self) -> u64 {
        self.ready().record.site.as_ref().map_or(0, |site| site.step)
    }

    /// Whether the nodes' own services answer members only.
    #[must_use]
    pub fn is_members_only(&self) -> bool {
        self.ready().record.site.as_ref().is_some_and(|site| site.members_only)
    }

    /// The fingerprint of the node's own key.
    #[must_use]
    pub fn key(&self) -> Fingerprint {
        self.ready().key
    }

    /// The same, to be told to a site: the key is on the disk from here on.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn own_key(&self) -> Result<Fingerprint, KeyError> {
        if store::read(&self.0.data_dir)?.is_none() {
            self.change(|_| Ok(()))?;
        }
        Ok(self.key())
    }

    /// Makes an authority, to be proposed to the site. It is not trusted before a [`Policy`] says so.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn make_authority(&self) -> Result<Fingerprint, KeyError> {
        let made = authority::generate()?;
        let fingerprint = Fingerprint::of(&made.certificate);
        self.take(SiteKeys { authorities: vec![made], ..Default::default() })?;
        Ok(fingerprint)
    }

    /// The site's keys, for a node that has proven its right to them.
    ///
    /// # Errors
    /// There are none.
    pub fn share(&self) -> Result<SiteKeys, KeyError> {
        self.ready().record.site.clone().ok_or_else(KeyError::none)
    }

    /// Keeps what another node has shared, until a [`Policy`] says what of it counts.
    ///
    /// # Errors
    /// They are no keys, or cannot be written.
    pub fn take(&self, shared: SiteKeys) -> Result<(), KeyError> {
        shared.authorities.iter().try_for_each(|shared| authority::issuer(shared).map(drop))?;
        self.change(|record| {
            for authority in shared.authorities {
                add_once(&mut record.spare, authority);
            }
            for seal in shared.retired_seals {
                add_once(&mut record.site.get_or_insert_default().retired_seals, seal);
            }
            Ok(())
        })
    }

    /// Becomes a node of a site with the keys, and at the step, of the node that has admitted it.
    ///
    /// # Errors
    /// They are no keys, or cannot be written.
    pub fn adopt(&self, shared: SiteKeys, site_id: [u8; 16], node: NodeId, now: Timestamp) -> Result<(), KeyError> {
        self.change(|record| {
            (record.site, record.site_id, record.node_id) = (Some(shared), site_id.to_vec(), node);
            record.entering = true;
            self.sign(record, now)
        })
    }

    /// Does as the site says. An authority that is dropped leaves only its key for secrets, to open what it has sealed.
    ///
    /// # Errors
    /// The node lacks one of the authorities, or cannot write.
    pub fn follow(&self, policy: &Policy, site_id: [u8; 16], node: NodeId, now: Timestamp) -> Result<(), KeyError> {
        self.change(|record| {
            let wanted: Option<Vec<_>> = policy.authorities.iter().map(|wanted| held(record, *wanted).cloned()).collect();
            let wanted = wanted.ok_or_else(|| KeyError::new(ErrorCode::KeysChanging, "no node has given this one the site's keys yet"))?;
            let site = record.site.get_or_insert_default();
            (site.step, site.speaks_tls, site.members_only) = (policy.step, policy.speaks_tls, policy.members_only);
            if wanted.is_empty() {
                return Ok(());
            }
            let before = std::mem::replace(&mut site.authorities, wanted);
            let is_signed = before.first() == site.authorities.first() && record.node_id == node && record.site_id == site_id;
            record.spare.retain(|spare| !site.authorities.contains(spare) && !before.contains(spare));
            for dropped in before.into_iter().filter(|before| !site.authorities.contains(before)) {
                add_once(&mut site.retired_seals, dropped.seal);
            }
            (record.site_id, record.node_id) = (site_id.to_vec(), node);
            if is_signed { Ok(()) } else { self.sign(record, now) }
        })
    }

    /// Forgets the keys of a site that the node did not get into after all.
    ///
    /// # Errors
    /// That cannot be written.
    pub fn forget_site(&self) -> Result<(), KeyError> {
        if self.ready().record.site.is_none() && !self.is_entering() {
            return Ok(());
        }
        self.change(|record| {
            *record = KeyringRecord { key: std::mem::take(&mut record.key), ..Default::default() };
            Ok(())
        })
    }

    /// Whether the node's certificate ends soon, is not valid yet, or has other names than the node.
    #[must_use]
    pub fn is_due(&self, now: Timestamp) -> bool {
        let ready = self.ready();
        Claims::of(&ready.record.certificate).is_some_and(|claims| claims.is_due(now) || ready.record.names != self.0.names)
    }

    /// Signs a new certificate. Connections that are open go on.
    ///
    /// # Errors
    /// There are no keys, or it cannot be written.
    pub fn renew(&self, now: Timestamp) -> Result<(), KeyError> {
        self.change(|record| self.sign(record, now))
    }

    /// Seals a secret under its name, for the log.
    ///
    /// # Errors
    /// The node has no keys of a site.
    pub fn seal(&self, name: &str, secret: &[u8]) -> Result<Vec<u8>, KeyError> {
        seal::seal(&signer(&self.ready().record)?.seal, name, secret)
    }

    /// Opens what a node of the site has sealed under this name.
    ///
    /// # Errors
    /// No key of this node opens it.
    pub fn unseal(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let ready = self.ready();
        let site = ready.record.site.as_ref().ok_or_else(KeyError::none)?;
        let mut keys = site.authorities.iter().map(|authority| &authority.seal).chain(&site.retired_seals);
        let opened = keys.find_map(|key| seal::open(key, name, sealed));
        opened.ok_or_else(|| KeyError::new(ErrorCode::SealedByOther, format!("no key of this node opens the secret {name:?}")))
    }

    fn ready(&self) -> Arc<Ready> {
        self.0.ready.read().clone()
    }

    fn change(&self, change: impl FnOnce(&mut KeyringRecord) -> Result<(), KeyError>) -> Result<(), KeyError> {
        let _one_at_a_time = self.0.changing.lock();
        let mut record = self.ready().record.clone();
        change(&mut record)?;
        let ready = Ready::of(record)?;
        store::write(&self.0.data_dir, &ready.record, ready.trusted.first().map(|(_, ca)| ca))?;
        *self.0.ready.write() = Arc::new(ready);
        Ok(())
    }

    fn sign(&self, record: &mut KeyringRecord, now: Timestamp) -> Result<(), KeyError> {
        let subject = Subject { site: &record.site_id, node: record.node_id, names: &self.0.names, key: &record.key };
        record.certificate = certificate::issue(signer(record)?, &subject, now)?;
        record.names.clone_from(&self.0.names);
        Ok(())
    }
}

fn signer(record: &KeyringRecord) -> Result<&AuthorityKeys, KeyError> {
    record.site.as_ref().and_then(|site| site.authorities.first()).ok_or_else(KeyError::none)
}

fn held(record: &KeyringRecord, wanted: Fingerprint) -> Option<&AuthorityKeys> {
    record.site.iter().flat_map(|site| &site.authorities).chain(&record.spare).find(|held| Fingerprint::of(&held.certificate) == wanted)
}

fn add_once<T: PartialEq>(all: &mut Vec<T>, one: T) {
    if !all.contains(&one) {
        all.push(one);
    }
}
