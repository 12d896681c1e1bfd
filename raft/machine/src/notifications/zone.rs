//! The offsets of the site's time zone, which routes with local hours need. From feature level 6
//! on.
//!
//! The nodes' time zone databases can differ, so `apply` must not read them. The leader looks the
//! zone up and proposes its offsets, and every node uses that table.

use super::Outbox;
use crate::Machine;
use crate::alarms::Alarms;
use crate::context::Context;
use labkeeper_model::site::{RouteSpec, SiteSpec, ZoneOffset, ZoneOffsets};

impl Outbox {
    /// See [`Machine::zone_offsets`].
    pub(super) fn offsets(&self, site: &SiteSpec) -> &[ZoneOffset] {
        match &self.zone_offsets {
            Some(table) if table.zone == site.timezone => &table.offsets,
            _ => &[],
        }
    }

    /// Stores a table, unless the site's zone has changed since it was looked up.
    pub(super) fn record_zone_offsets(
        &mut self,
        context: &Context,
        alarms: &Alarms,
        table: ZoneOffsets,
    ) {
        let is_valid = table.offsets.len() <= ZoneOffsets::LEN_MAX
            && table.offsets.is_sorted_by_key(|offset| offset.from);
        if !is_valid || zone_of_local_hours(&context.site) != Some(table.zone.as_str()) {
            return;
        }

        self.zone_offsets = Some(table);
        self.reconfigure_repeats(context, alarms);
    }
}

impl Machine {
    /// Returns the site's time zone, if a route has hours in it.
    pub fn zone_of_local_hours(&self) -> Option<&str> {
        zone_of_local_hours(&self.site)
    }

    /// Returns the recorded offsets of the site's time zone; empty if there are none.
    pub fn zone_offsets(&self) -> &[ZoneOffset] {
        self.notifications.offsets(&self.site)
    }
}

/// See [`Machine::zone_of_local_hours`].
fn zone_of_local_hours(site: &SiteSpec) -> Option<&str> {
    let is_needed = site.routes.values().any(RouteSpec::has_local_hours);
    is_needed.then_some(site.timezone.as_str())
}
