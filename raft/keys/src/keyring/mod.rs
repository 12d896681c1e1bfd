//! The keys of one node: its private key, which never leaves it, and the site's keys, which every
//! node has.
//!
//! A change is on disk before any connection sees it. The TLS policy for outgoing and incoming
//! calls is stored with the keys. So it is in effect from the start of the process, before any log
//! entry is applied. Every method that changes the keys blocks on the disk write.

mod handshake;
mod setup;

pub(crate) use handshake::Purpose;
pub use setup::SETUP_CODE;

use crate::certificate::{self, Claims, Subject};
use crate::{Ca, ExternalCertificate, Fingerprint, KeyError, authority, encryption, store};
use handshake::LoadedKeys;
use labkeeper_model::{ErrorCode, NodeId, Timestamp};
use labkeeper_proto::v1::{AuthorityKeys, KeyringRecord, SiteKeys};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// A site's requirements for the connections between its nodes, at one step of its key management.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Increases with each change.
    pub step: u64,
    /// The trusted CAs; the first one signs. If this is empty, the node keeps its current CAs for
    /// clients and secrets.
    pub authorities: Vec<Fingerprint>,
    /// Whether calls to other nodes use TLS.
    pub speaks_tls: bool,
    /// Whether the inter-node services accept only members.
    pub members_only: bool,
}

/// A node's keys. Cheap to clone.
#[derive(Clone)]
pub struct Keyring(Arc<Inner>);

struct Inner {
    data_dir: PathBuf,
    names: Vec<String>,
    loaded: RwLock<Arc<LoadedKeys>>,
    /// Serializes changes. Handshakes do not take this lock.
    changing: Mutex<()>,
    setup: RwLock<Option<setup::Setup>>,
    external_certificate: OnceLock<ExternalCertificate>,
    members: Mutex<BTreeMap<NodeId, IpAddr>>,
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring({})", self.0.data_dir.display())
    }
}

impl Keyring {
    /// Reads the keys in a data directory, if it has any. Writes nothing. `names` are the host
    /// names and addresses at which users reach the node.
    pub fn open(data_dir: &Path, names: Vec<String>) -> Result<Self, KeyError> {
        let record = match store::read(data_dir)? {
            Some(record) => record,
            None => KeyringRecord {
                key: crate::authority::generate_key()?.serialize_der(),
                ..Default::default()
            },
        };

        Ok(Self(Arc::new(Inner {
            data_dir: data_dir.to_owned(),
            names,
            loaded: RwLock::new(Arc::new(LoadedKeys::of(record)?)),
            changing: Mutex::default(),
            setup: RwLock::default(),
            external_certificate: OnceLock::new(),
            members: Mutex::default(),
        })))
    }

    /// Returns the signing CA, or `None` if the node has no site keys.
    pub fn ca(&self) -> Option<Ca> {
        self.loaded().trusted.first().map(|(_, ca)| ca.clone())
    }

    /// Returns whether the node trusts certificates from this CA.
    pub fn trusts(&self, authority: Fingerprint) -> bool {
        self.loaded()
            .trusted
            .iter()
            .any(|(trusted, _)| *trusted == authority)
    }

    /// Returns whether the node has this CA's private key, regardless of whether the CA is trusted.
    pub fn has_ca_key(&self, authority: Fingerprint) -> bool {
        find_ca(&self.loaded().record, authority).is_some()
    }

    /// Returns the step number of the last [`Policy`] that was applied.
    pub fn step(&self) -> u64 {
        self.loaded()
            .record
            .site
            .as_ref()
            .map_or(0, |site| site.step)
    }

    /// Returns whether the inter-node services accept only members.
    pub fn is_members_only(&self) -> bool {
        self.loaded()
            .record
            .site
            .as_ref()
            .is_some_and(|site| site.members_only)
    }

    /// Returns the fingerprint of the node's own key.
    pub fn key(&self) -> Fingerprint {
        self.loaded().key
    }

    /// Like [`Self::key`], but first makes sure that the key is on disk. Use this before sending
    /// the fingerprint to a site.
    pub fn persist_key(&self) -> Result<Fingerprint, KeyError> {
        if store::read(&self.0.data_dir)?.is_none() {
            // Even an empty change writes the record.
            self.change(|_| Ok(()))?;
        }

        Ok(self.key())
    }

    /// Generates and stores a CA, to be proposed to the site. It is not trusted until a [`Policy`]
    /// lists it.
    pub fn generate_ca(&self) -> Result<Fingerprint, KeyError> {
        let generated = authority::generate()?;
        let fingerprint = Fingerprint::of(&generated.certificate);

        self.import_site_keys(SiteKeys {
            authorities: vec![generated],
            ..Default::default()
        })?;
        Ok(fingerprint)
    }

    /// Returns the site's keys. Send them only to a node that is authorized to have them.
    ///
    /// # Errors
    /// Fails if the node has no site keys.
    pub fn export_site_keys(&self) -> Result<SiteKeys, KeyError> {
        self.loaded()
            .record
            .site
            .clone()
            .ok_or_else(KeyError::no_site_keys)
    }

    /// Stores keys from another node. Their CAs are not trusted until a [`Policy`] lists them.
    pub fn import_site_keys(&self, shared: SiteKeys) -> Result<(), KeyError> {
        // A CA that cannot sign is refused now, before a policy can depend on it.
        shared
            .authorities
            .iter()
            .try_for_each(|shared| authority::issuer(shared).map(drop))?;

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

    /// Joins a site. Adopts the keys and the [`Policy`] step number of the node that admitted this
    /// one, and issues this node's certificate.
    pub fn adopt(
        &self,
        shared: SiteKeys,
        site_id: [u8; 16],
        node: NodeId,
        now: Timestamp,
    ) -> Result<(), KeyError> {
        self.change(|record| {
            record.site = Some(shared);
            record.site_id = site_id.to_vec();
            record.node_id = node.0;
            record.entering = true;
            self.sign(record, now)
        })
    }

    /// Applies the site's policy. When a CA is dropped, only its encryption key is kept, to decrypt
    /// existing secrets.
    ///
    /// # Errors
    /// Fails if the node lacks one of the CAs, or cannot write the keys.
    pub fn apply_policy(
        &self,
        policy: &Policy,
        site_id: [u8; 16],
        node: NodeId,
        now: Timestamp,
    ) -> Result<(), KeyError> {
        self.change(|record| {
            let wanted: Option<Vec<_>> = policy
                .authorities
                .iter()
                .map(|wanted| find_ca(record, *wanted).cloned())
                .collect();
            let wanted = wanted.ok_or_else(|| {
                KeyError::new(
                    ErrorCode::KeysChanging,
                    "this node has not received the site's keys yet",
                )
            })?;

            let site = record.site.get_or_insert_default();
            site.step = policy.step;
            site.speaks_tls = policy.speaks_tls;
            site.members_only = policy.members_only;

            if wanted.is_empty() {
                return Ok(());
            }

            let previous_cas = std::mem::replace(&mut site.authorities, wanted);
            let is_certificate_current = previous_cas.first() == site.authorities.first()
                && record.node_id == node.0
                && record.site_id == site_id;

            // A dropped CA is removed here too, so that its private key is not kept.
            record
                .spare
                .retain(|spare| !site.authorities.contains(spare) && !previous_cas.contains(spare));
            for dropped in previous_cas
                .into_iter()
                .filter(|ca| !site.authorities.contains(ca))
            {
                add_once(&mut site.retired_seals, dropped.seal);
            }

            record.site_id = site_id.to_vec();
            record.node_id = node.0;
            if is_certificate_current {
                Ok(())
            } else {
                self.sign(record, now)
            }
        })
    }

    /// Deletes the keys of a site that the node failed to join. Keeps the node's own key.
    pub fn forget_site(&self) -> Result<(), KeyError> {
        if self.loaded().record.site.is_none() && !self.is_entering() {
            return Ok(());
        }

        self.change(|record| {
            *record = KeyringRecord {
                key: std::mem::take(&mut record.key),
                ..Default::default()
            };
            Ok(())
        })
    }

    /// Returns whether the node's certificate expires soon, is not valid yet, or has outdated
    /// names.
    pub fn needs_renewal(&self, now: Timestamp) -> bool {
        let loaded = self.loaded();
        Claims::of(&loaded.record.certificate)
            .is_some_and(|claims| claims.needs_renewal(now) || loaded.record.names != self.0.names)
    }

    /// Issues a new certificate. Open connections are not affected.
    ///
    /// # Errors
    /// Fails if the node has no site keys, or if the certificate cannot be written.
    pub fn renew(&self, now: Timestamp) -> Result<(), KeyError> {
        self.change(|record| self.sign(record, now))
    }

    /// Encrypts a secret for the Raft log, and binds it to its name.
    ///
    /// # Errors
    /// Fails if the node has no site keys.
    pub fn encrypt_secret(&self, name: &str, secret: &[u8]) -> Result<Vec<u8>, KeyError> {
        encryption::encrypt(&signer(&self.loaded().record)?.seal, name, secret)
    }

    /// Decrypts a secret that a node of the site has encrypted under this name.
    ///
    /// # Errors
    /// Fails if none of this node's keys decrypts it.
    pub fn decrypt_secret(&self, name: &str, encrypted: &[u8]) -> Result<Vec<u8>, KeyError> {
        let loaded = self.loaded();
        let site = loaded
            .record
            .site
            .as_ref()
            .ok_or_else(KeyError::no_site_keys)?;

        // A secret in the log may be older than the last rotation, so retired keys are tried too.
        let mut keys = site
            .authorities
            .iter()
            .map(|authority| &authority.seal)
            .chain(&site.retired_seals);
        let decrypted = keys.find_map(|key| encryption::decrypt(key, name, encrypted));

        decrypted.ok_or_else(|| {
            KeyError::new(
                ErrorCode::SealedByOther,
                format!("none of this node's keys decrypts the secret {name:?}"),
            )
        })
    }

    fn loaded(&self) -> Arc<LoadedKeys> {
        self.0.loaded.read().clone()
    }

    fn change(
        &self,
        change: impl FnOnce(&mut KeyringRecord) -> Result<(), KeyError>,
    ) -> Result<(), KeyError> {
        let _one_at_a_time = self.0.changing.lock();

        // The change works on a copy, so that a failure leaves the keys in use as they are.
        let mut record = self.loaded().record.clone();
        change(&mut record)?;
        let loaded = LoadedKeys::of(record)?;

        store::write(
            &self.0.data_dir,
            &loaded.record,
            loaded.trusted.first().map(|(_, ca)| ca),
        )?;

        *self.0.loaded.write() = Arc::new(loaded);
        Ok(())
    }

    fn sign(&self, record: &mut KeyringRecord, now: Timestamp) -> Result<(), KeyError> {
        let subject = Subject {
            site: &record.site_id,
            node: NodeId(record.node_id),
            names: &self.0.names,
            key: &record.key,
        };

        record.certificate = certificate::issue(signer(record)?, &subject, now)?;
        record.names.clone_from(&self.0.names);
        Ok(())
    }
}

fn signer(record: &KeyringRecord) -> Result<&AuthorityKeys, KeyError> {
    record
        .site
        .as_ref()
        .and_then(|site| site.authorities.first())
        .ok_or_else(KeyError::no_site_keys)
}

fn find_ca(record: &KeyringRecord, wanted: Fingerprint) -> Option<&AuthorityKeys> {
    record
        .site
        .iter()
        .flat_map(|site| &site.authorities)
        .chain(&record.spare)
        .find(|ca| Fingerprint::of(&ca.certificate) == wanted)
}

fn add_once<T: PartialEq>(items: &mut Vec<T>, item: T) {
    if !items.contains(&item) {
        items.push(item);
    }
}
