//! Tracks devices that have left a segment until their previous owner has released them.
//!
//! ```text
//!                 a new configuration moves or removes a device        its owner confirms that it runs that configuration
//!   (controlled) -----------------------------------------------> pending ----------------------------------------------> (free)
//!                                                                      or the owner's session ends
//! ```
//!
//! A configuration takes effect when it is committed, but an owner runs the configuration that its
//! replica has applied. If the replica lags, the owner keeps controlling a device that now belongs
//! to another node's segment. The owner's lease does not prevent this, because the lease covers the
//! node and not the device. So no other node writes to the device's address until the previous
//! owner has confirmed the release or has lost its session. The two events are equivalent, because
//! a session ends only after the node's last connection is closed or cannot be written to.
//!
//! No clock is involved. The owner repeats its confirmation for as long as the state shows a
//! pending move, so a lost confirmation is sent again.

use crate::context::Context;
use crate::ownership::table::Ownerships;
use crate::reply::{Effect, Rejection, Reply};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{NodeId, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// For each device address: the sessions that may still control it, each with the first
/// configuration version in which the device left that session's segment.
pub type DeviceMoves = BTreeMap<String, BTreeMap<SessionId, u64>>;

/// The moved devices that their previous owners have not released yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingMoves {
    by_address: DeviceMoves,
}

impl PendingMoves {
    pub(crate) fn restore(by_address: DeviceMoves) -> Self {
        Self { by_address }
    }

    pub(crate) fn by_address(&self) -> &DeviceMoves {
        &self.by_address
    }

    /// Records the devices that leave an owned segment when the configuration `next` is applied as
    /// `version`.
    pub(crate) fn record(
        &mut self,
        context: &Context,
        ownerships: &Ownerships,
        next: &SiteSpec,
        version: u64,
    ) {
        let unmoved: BTreeSet<(&str, &str)> = next
            .devices
            .values()
            .map(|device| (device.segment.as_str(), device.address.as_str()))
            .collect();
        let leaving = context.site.devices.values().filter(|device| {
            !unmoved.contains(&(device.segment.as_str(), device.address.as_str()))
        });

        // A writable device can also leave a gateway or broker at which its segment keeps other
        // devices.
        let moving = context.site.devices.iter().filter(|(name, device)| {
            let changes_segment = next
                .devices
                .get(*name)
                .is_some_and(|next| next.segment != device.segment);
            context.feature_level >= FeatureLevel::Four
                && changes_segment
                && device.tags.values().any(|tag| tag.access.is_writable())
        });

        let controlled: Vec<(String, SessionId)> = leaving
            .chain(moving.map(|(_, device)| device))
            .map(|device| {
                let ownership = ownerships.stored(device.segment.as_str());
                (device.address.clone(), ownership.session)
            })
            // A segment without a session has no owner that could confirm the release.
            .filter(|(_, session)| *session != SessionId(0))
            .collect();

        for (address, session) in controlled {
            self.by_address
                .entry(address)
                .or_default()
                .insert(session, version);
        }
    }

    /// Ends a session's pending moves up to this configuration version. When the session has ended,
    /// the caller passes the maximum version.
    pub(super) fn end(&mut self, session: SessionId, version: u64, effects: &mut Vec<Effect>) {
        let before = self.by_address.len();
        self.by_address.retain(|_, sessions| {
            sessions.retain(|previous, left_in| *previous != session || *left_in > version);
            !sessions.is_empty()
        });

        if self.by_address.len() != before {
            effects.push(Effect::SiteChanged);
        }
    }
}

impl Machine {
    /// Returns whether a session other than `session` may still control the device at this address.
    pub fn is_move_pending(&self, address: &str, session: SessionId) -> bool {
        self.pending_moves
            .by_address()
            .get(address)
            .is_some_and(|sessions| sessions.keys().any(|other| *other != session))
    }

    /// Returns the configuration version that a session's node must confirm to free its moved
    /// devices; `None` if it has no pending moves.
    pub fn site_version_to_confirm(&self, session: SessionId) -> Option<u64> {
        self.pending_moves
            .by_address()
            .values()
            .filter_map(|sessions| sessions.get(&session))
            .copied()
            .max()
    }

    /// Handles an owner's confirmation that it runs this configuration version or a later one. The
    /// devices that left its segments up to that version become free.
    pub(crate) fn confirm_site(
        &mut self,
        node: NodeId,
        session: SessionId,
        version: u64,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.sessions.require_live(node, session)?;
        self.pending_moves.end(session, version, effects);
        Ok(Reply::Done)
    }
}
