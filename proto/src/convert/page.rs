//! Helpers for merging and ordering paginated responses.

use crate::v1;
use labkeeper_model::site::Priority;
use std::cmp::Reverse;

/// Merges the next page of a site configuration into the previous ones. A device's tags may
/// continue on the next page.
pub fn add_site_page(site: &mut v1::Site, page: v1::Site) {
    if site.devices.is_empty() {
        *site = page;
        return;
    }

    for (name, mut device) in page.devices {
        let tags = std::mem::take(&mut device.tags);
        site.devices.entry(name).or_insert(device).tags.extend(tags);
    }
}

/// Returns the sort key for a list of alarms. Overridden (shelved, suppressed or out-of-service)
/// alarms come last. Each of the two groups is sorted by these criteria in order: unacknowledged
/// first, higher priority first, active first, oldest first.
pub fn urgency(status: &v1::AlarmStatus) -> (bool, bool, usize, Reverse<bool>, i64, String) {
    let overridden = matches!(status.letter.as_str(), "E" | "F" | "G");
    let priority = Priority::ALL
        .iter()
        .position(|row| row.1 == status.priority)
        .unwrap_or(usize::MAX);
    let raised = status.raised_unix_ns.unwrap_or(i64::MAX);

    (
        overridden,
        status.acknowledged,
        priority,
        Reverse(status.active),
        raised,
        status.alarm.clone(),
    )
}
