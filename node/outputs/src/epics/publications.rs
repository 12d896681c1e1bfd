//! Resolves a PV name for one client, from the `[publish]` tables of one site configuration. Does
//! no I/O.

use labkeeper_epics::name::{self, PvName, Role};
use labkeeper_model::site::{Access, EpicsPublish, EpicsWrites, SiteSpec};
use labkeeper_model::{Selector, TagPath};
use std::net::Ipv4Addr;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Ca,
    Pva,
}

impl Protocol {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Ca => "Channel Access",
            Self::Pva => "PVAccess",
        }
    }

    const fn is_in(self, epics: &EpicsPublish) -> bool {
        match self {
            Self::Ca => epics.ca,
            Self::Pva => epics.pva,
        }
    }

    /// Returns the protocols over which a site publishes any tags.
    pub(super) fn published_by(site: &SiteSpec) -> Vec<Self> {
        let is_published = |protocol: &Self| {
            site.publish
                .values()
                .flat_map(|publish| &publish.epics)
                .any(|epics| protocol.is_in(epics))
        };
        [Self::Ca, Self::Pva]
            .into_iter()
            .filter(is_published)
            .collect()
    }
}

/// One `[publish]` table.
struct Publication {
    prefix: String,
    globs: Vec<Selector>,
    epics: EpicsPublish,
}

pub(super) struct Publications {
    pub site: Arc<SiteSpec>,
    tables: Vec<Publication>,
}

impl Publications {
    pub(super) fn of(site: Arc<SiteSpec>) -> Self {
        let tables = site.publish.values().filter_map(|publish| {
            let globs = publish
                .tags
                .iter()
                .filter_map(|glob| Selector::parse(glob).ok());
            let globs = if publish.tags.is_empty() {
                vec![Selector::all()]
            } else {
                globs.collect()
            };
            Some(Publication {
                prefix: publish.prefix.clone(),
                globs,
                epics: publish.epics.clone()?,
            })
        });

        Self {
            tables: tables.collect(),
            site,
        }
    }

    fn tables(&self, protocol: Protocol) -> impl Iterator<Item = &Publication> {
        self.tables
            .iter()
            .filter(move |table| protocol.is_in(&table.epics))
    }

    /// Returns whether a client is answered at all.
    pub(super) fn admits(&self, protocol: Protocol, address: Ipv4Addr) -> bool {
        self.tables(protocol)
            .any(|table| table.epics.client(address).is_some())
    }

    /// Returns the addresses that get beacons. `broadcast` is the default.
    pub(super) fn beacon_addresses(
        &self,
        protocol: Protocol,
        broadcast: Option<Ipv4Addr>,
    ) -> Vec<Ipv4Addr> {
        let of_table = |table: &Publication| {
            if table.epics.beacons.is_empty() {
                broadcast.into_iter().collect()
            } else {
                table.epics.beacons.clone()
            }
        };

        let mut addresses: Vec<_> = self.tables(protocol).flat_map(of_table).collect();
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    /// Returns the meaning of a name, and how the client's puts are handled. Returns `None` if the
    /// client may not see the name.
    pub(super) fn resolve(
        &self,
        protocol: Protocol,
        address: Ipv4Addr,
        name: &str,
    ) -> Option<(PvName, &EpicsWrites)> {
        self.tables(protocol).find_map(|table| {
            let exists = |tag: &TagPath, role| {
                let has_role = |access: Access| {
                    if role == Role::Reading {
                        access.is_readable()
                    } else {
                        access.is_writable()
                    }
                };
                self.site
                    .tag(tag)
                    .is_some_and(|(_, spec)| has_role(spec.access))
                    && table.globs.iter().any(|glob| glob.matches(tag))
            };

            Some((
                name::parse(name.strip_prefix(&table.prefix)?, exists)?,
                &table.epics.client(address)?.writes,
            ))
        })
    }
}
