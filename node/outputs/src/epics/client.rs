//! The node as one EPICS client sees it: the names that its address admits it to, and the identity
//! under which it writes.

use super::hub::Hub;
use super::publications::{Protocol, Publications};
use super::puts::{Completions, QueuedPut};
use super::view::{describe, obstacle};
use crate::secret;
use labkeeper_api::auth::DelegatedCaller;
use labkeeper_api::error::ApiError;
use labkeeper_epics::ca::driver_host_name;
use labkeeper_epics::name::{PvName, Role};
use labkeeper_epics::{Backend, Put, Pv, Rights};
use labkeeper_model::access::AccessTarget;
use labkeeper_model::site::EpicsWrites;
use labkeeper_model::{ErrorCode, Name, Scope};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The characters of a claimed user name that enter the audit log. Unix allows 32.
const CLAIM_CHARS_MAX: usize = 64;

pub(super) struct Client {
    hub: Arc<Hub>,
    protocol: Protocol,
    address: Ipv4Addr,
    publications: Arc<Publications>,
    /// Whether the last review has met a new site configuration, so that even the right to read
    /// must be checked.
    has_new_site: bool,
    /// The identity for the rule that was last used. It is kept for one review, which asks for the
    /// rights on many PVs.
    identity: Option<(EpicsWrites, Result<DelegatedCaller, ApiError>)>,
    claimed_user: String,
    /// `None` for a client that only searches.
    completions: Option<Completions>,
}

impl Client {
    /// Returns `None` if the site does not admit the address.
    pub(super) fn admit(
        hub: &Arc<Hub>,
        protocol: Protocol,
        address: Ipv4Addr,
        completions: Option<Completions>,
    ) -> Option<Self> {
        let publications = Some(hub.publications())
            .filter(|publications| publications.admits(protocol, address))?;
        let hub = Arc::clone(hub);
        Some(Self {
            hub,
            protocol,
            address,
            publications,
            has_new_site: false,
            identity: None,
            claimed_user: String::new(),
            completions,
        })
    }

    /// Prepares a review of the client's rights. Returns whether the site still admits the client.
    pub(super) fn begin_review(&mut self) -> bool {
        let publications = self.hub.publications();
        self.has_new_site = !Arc::ptr_eq(&publications, &self.publications);
        self.publications = publications;
        self.identity = None;
        self.publications.admits(self.protocol, self.address)
    }

    fn resolve(&self, name: &str) -> Option<(PvName, &EpicsWrites)> {
        self.publications.resolve(self.protocol, self.address, name)
    }

    fn is_array(&self, name: &PvName) -> bool {
        self.publications
            .site
            .tag(&name.tag)
            .is_some_and(|(_, tag)| tag.array.is_some())
    }

    /// The name under which a client without a token acts. The claimed user name is not part of it,
    /// because control locks go by this name.
    fn anonymous_name(&self) -> String {
        format!("epics:{}", self.address)
    }

    fn authenticate(&self, writes: &EpicsWrites) -> Result<DelegatedCaller, ApiError> {
        let cluster = &self.hub.services.cluster;
        let token = match writes {
            EpicsWrites::Never => {
                return Err(ApiError::new(
                    ErrorCode::Forbidden,
                    format!(
                        "{} may only read; add writes to its rule in clients",
                        self.address
                    ),
                ));
            }
            EpicsWrites::Anonymous => None,
            EpicsWrites::Token(name) => Some(
                secret::decrypt(cluster, name)
                    .map_err(|reason| ApiError::new(ErrorCode::UnknownSecret, reason))?,
            ),
        };

        cluster
            .auth()
            .delegate(token.as_deref().map(str::trim), self.address.into())
    }

    /// Checks that the client may write a PV at all. The state machine checks each command again.
    fn authorize(&mut self, pv: &Pv) -> Result<(PvName, DelegatedCaller), ApiError> {
        let read_only = |reason: &str| {
            ApiError::new(
                ErrorCode::ReadOnlyTag,
                format!("{} is read-only{reason}", pv.name),
            )
        };

        let resolved = self
            .resolve(&pv.name)
            .filter(|_| pv.accepts_puts)
            .map(|(name, writes)| (name, writes.clone()));
        let (name, writes) = resolved
            .ok_or_else(|| read_only("; only names that end in :SP or :STOP can be written"))?;

        let needs_session = self
            .publications
            .site
            .tag(&name.tag)
            .is_some_and(|(device, tag)| device.exclusive || tag.select.is_some());
        if needs_session && name.role == Role::Setpoint {
            return Err(read_only(
                " over EPICS, because its tag has select or its device is exclusive",
            ));
        }

        let cached = self
            .identity
            .take()
            .filter(|(rule, _)| *rule == writes)
            .map(|(_, identity)| identity);
        let identity = cached.unwrap_or_else(|| self.authenticate(&writes));
        let caller = self.identity.insert((writes, identity)).1.clone()?;

        let device = Name::new(name.tag.device())
            .ok()
            .filter(|_| name.role == Role::Setpoint);
        caller.require_operate(&device.map_or(AccessTarget::Anywhere, |device| {
            AccessTarget::Scope(Scope::Device(device))
        }))?;

        Ok((name, caller))
    }
}

impl Backend for Client {
    fn answers(&mut self, name: &str) -> bool {
        self.resolve(name)
            .is_some_and(|(name, _)| self.hub.answers(&name, self.is_array(&name)))
    }

    fn open(&mut self, full_name: &str) -> Option<Arc<Pv>> {
        let (name, _) = self.resolve(full_name)?;
        let is_array = self.is_array(&name);
        self.hub.open(name, full_name, is_array)
    }

    /// Write access is withdrawn while no value at all would be accepted. It is the only refusal
    /// that most clients report.
    fn rights(&mut self, pv: &Pv) -> Rights {
        if self.has_new_site && self.resolve(&pv.name).is_none() {
            return Rights::None;
        }
        let Some((name, caller)) = pv.accepts_puts.then(|| self.authorize(pv).ok()).flatten()
        else {
            return Rights::Read;
        };

        let actor = caller.name(&self.anonymous_name());
        let is_blocked = name.role == Role::Setpoint
            && self
                .hub
                .services
                .cluster
                .read(|machine| obstacle(machine, &name.tag, &actor, |_| true))
                .is_some();
        if is_blocked {
            Rights::Read
        } else {
            Rights::Write
        }
    }

    fn refresh(&mut self, pv: &Pv) {
        if let Some((name, _)) = self.resolve(&pv.name) {
            self.hub.change_tag(&name.tag, |_| {});
        }
    }

    fn put(&mut self, put: Put) {
        let Some(completions) = self.completions.clone() else {
            return;
        };

        // A put must not rely on the configuration or the token of the last review.
        let reviewed = std::mem::replace(&mut self.publications, self.hub.publications());
        self.identity = None;
        let authorized = self.authorize(&put.pv);
        self.publications = reviewed;

        let outcome = authorized
            .as_ref()
            .map(|(_, caller)| caller)
            .map_err(|error| error.code);
        self.hub
            .services
            .cluster
            .auth()
            .record_delegated(outcome, self.address.into());

        match authorized {
            Err(error) => drop(completions.send((
                put.ticket,
                Err(describe("refused", error.code, &error.message)),
            ))),
            Ok((name, caller)) => {
                let reason = format!(
                    "{} put from {} by {:?} (claimed)",
                    self.protocol.as_str(),
                    self.address,
                    self.claimed_user
                );
                let actor = self.anonymous_name();
                let stalls = self.hub.stalls.count();
                self.hub.lanes.submit(
                    &self.hub,
                    QueuedPut {
                        put,
                        name,
                        caller,
                        actor,
                        reason,
                        stalls,
                        completions,
                        press_window: None,
                    },
                );
            }
        }
    }

    fn claim_user(&mut self, user: &str) {
        self.claimed_user = user
            .chars()
            .filter(|character| !character.is_control())
            .take(CLAIM_CHARS_MAX)
            .collect();
    }

    fn is_own_driver(&self, host: &str) -> bool {
        self.hub
            .services
            .cluster
            .identity()
            .is_some_and(|identity| {
                let [.., a, b, c, d] = identity.site_id;
                host == driver_host_name(u32::from_be_bytes([a, b, c, d]))
            })
    }
}
