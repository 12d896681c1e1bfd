//! The offsets of the site's time zone, which routes with local hours need. From feature level 6
//! on.
//!
//! The nodes' time zone databases can differ, so `apply` must not read them. The leader looks the
//! zone up and proposes its offsets, and every node uses that table.

use crate::Machine;
use labkeeper_model::site::{RouteSpec, ZoneOffset, ZoneOffsets};

impl Machine {
    /// Returns the site's time zone, if a route has hours in it.
    pub fn zone_of_local_hours(&self) -> Option<&str> {
        let is_needed = self.site.routes.values().any(RouteSpec::has_local_hours);
        is_needed.then_some(self.site.timezone.as_str())
    }

    /// Returns the recorded offsets of the site's time zone; empty if there are none.
    pub fn zone_offsets(&self) -> &[ZoneOffset] {
        match &self.notifications.zone_offsets {
            Some(table) if table.zone == self.site.timezone => &table.offsets,
            _ => &[],
        }
    }

    /// Stores a table, unless the site's zone has changed since it was looked up.
    pub(super) fn record_zone_offsets(&mut self, table: ZoneOffsets) {
        let is_valid = table.offsets.len() <= ZoneOffsets::LEN_MAX
            && table.offsets.is_sorted_by_key(|offset| offset.from);
        if !is_valid || self.zone_of_local_hours() != Some(table.zone.as_str()) {
            return;
        }

        self.notifications.zone_offsets = Some(table);
        self.reconfigure_repeats();
    }
}
