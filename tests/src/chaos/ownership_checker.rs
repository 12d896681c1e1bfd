//! Checks that no device was controlled by two nodes at once. The inputs are the devices' own log
//! of accesses and the segment grants.
//!
//! ```text
//! epoch 4, lab-a:  claim  write  write |
//! epoch 5, lab-b:                      | claim  write                  valid
//! epoch 4, lab-a:                      |               claim           harmless: the fence rejects it
//! epoch 4, lab-a:                      |                      write    violation: epoch 4 after epoch 5
//! ```
//! A device with a fence register logs the epoch of each write, so its log alone shows a violation.
//! A stale write is a violation even if the fence rejected it, because other devices have no fence.
//! A device without a fence logs only the sender. Its senders must then appear in the order of the
//! grants.
//!
//! A connection to a single-connection device counts as a claim without an epoch, so a former owner
//! that keeps polling such a device is out of order. This module does no I/O.

use std::collections::BTreeMap;

/// How much later than its reported time a grant may have happened. That time is the sum of two
/// numbers, each truncated to whole milliseconds. In a planned handover, the owner releases the
/// segment and is replaced within one millisecond.
const GRANT_ROUNDING_NS: i64 = 2_000_000;

/// A write, fence claim or connection that reached a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceAccess {
    /// The time in nanoseconds, by a clock that all devices share.
    pub at_ns: i64,
    pub device: String,
    /// The device's segment.
    pub segment: String,
    /// The node that accessed the device.
    pub node: String,
    /// The epoch that was claimed on the same connection. For a claim, the epoch that it claims.
    pub epoch: Option<u64>,
    /// Whether the access only claims the device's fence. A late claim is not a violation, but a
    /// stale write after a newer claim is.
    pub claim: bool,
    /// A description for error messages.
    pub description: String,
}

/// The assignment of a segment to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentGrant {
    pub segment: String,
    /// The segment's new epoch.
    pub epoch: u64,
    /// The new owner.
    pub owner: String,
    /// The time in nanoseconds, by the same clock as the accesses. `None` if the nodes' clocks
    /// cannot be trusted.
    pub at_ns: Option<i64>,
}

/// Returns every violation. `accesses` must be in order of arrival, and `grants` must be complete.
pub fn find_violations(accesses: &[DeviceAccess], grants: &[SegmentGrant]) -> Vec<String> {
    let mut devices: BTreeMap<&str, Vec<&DeviceAccess>> = BTreeMap::new();
    for access in accesses {
        devices.entry(&access.device).or_default().push(access);
    }
    let mut violations = Vec::new();
    for accesses in devices.values() {
        let segment = accesses
            .first()
            .map_or("", |access| access.segment.as_str());
        let mut grants: Vec<&SegmentGrant> = grants
            .iter()
            .filter(|grant| grant.segment == segment)
            .collect();
        grants.sort_by_key(|grant| grant.epoch);
        violations.extend(stale_writes(accesses));
        violations.extend(shared_epochs(accesses));
        violations.extend(
            accesses
                .iter()
                .filter_map(|access| ungranted_epoch(access, &grants)),
        );
        violations.extend(out_of_order_senders(accesses, &grants));
        violations.extend(
            accesses
                .iter()
                .filter_map(|access| write_after_next_grant(access, &grants)),
        );
    }
    violations
}

fn describe(access: &DeviceAccess) -> String {
    let epoch = access
        .epoch
        .map_or_else(|| "no epoch".to_owned(), |epoch| format!("epoch {epoch}"));
    format!(
        "{}: {} by {} under {epoch} at {} ms",
        access.device,
        access.description,
        access.node,
        access.at_ns / 1_000_000
    )
}

/// Checks that no write follows an access with a newer epoch.
fn stale_writes(accesses: &[&DeviceAccess]) -> Vec<String> {
    let mut newest: Option<&DeviceAccess> = None;
    let mut violations = Vec::new();
    for access in accesses.iter().filter(|access| access.epoch.is_some()) {
        match newest {
            Some(newest) if access.epoch < newest.epoch => {
                violations.extend((!access.claim).then(|| {
                    format!(
                        "{}; it was preceded by {}",
                        describe(access),
                        describe(newest)
                    )
                }));
            }
            _ => newest = Some(access),
        }
    }
    violations
}

/// Checks that each epoch is used by only one node.
fn shared_epochs(accesses: &[&DeviceAccess]) -> Vec<String> {
    let mut holders: BTreeMap<u64, &DeviceAccess> = BTreeMap::new();
    let mut violations = Vec::new();
    for access in accesses {
        let Some(epoch) = access.epoch else { continue };
        let first = holders.entry(epoch).or_insert(access);
        if first.node != access.node {
            violations.push(format!(
                "{}; the same epoch was used in {}",
                describe(access),
                describe(first)
            ));
        }
    }
    violations
}

/// Checks that an epoch is used by the node that it was granted to.
fn ungranted_epoch(access: &DeviceAccess, grants: &[&SegmentGrant]) -> Option<String> {
    let epoch = access.epoch?;
    let grant = grants.iter().find(|grant| grant.epoch == epoch);
    match grant {
        Some(grant) if grant.owner == access.node => None,
        Some(grant) => Some(format!(
            "{}; the epoch was granted to {}",
            describe(access),
            grant.owner
        )),
        None => Some(format!(
            "{}; that epoch was never granted",
            describe(access)
        )),
    }
}

/// Checks that accesses without an epoch follow the order of the grants. Each access is attributed
/// to the earliest possible grant, which is the most lenient choice for the accesses that follow.
fn out_of_order_senders(accesses: &[&DeviceAccess], grants: &[&SegmentGrant]) -> Vec<String> {
    let mut remaining = grants.iter().copied().peekable();
    let mut violations = Vec::new();
    for access in accesses.iter().filter(|access| access.epoch.is_none()) {
        let before = remaining.clone();
        while remaining
            .peek()
            .is_some_and(|grant| grant.owner != access.node)
        {
            remaining.next();
        }
        if remaining.peek().is_none() {
            let candidates: Vec<&str> = before.clone().map(|grant| grant.owner.as_str()).collect();
            violations.push(format!(
                "{}; at this point only {candidates:?} could own the segment",
                describe(access)
            ));
            remaining = before;
        }
    }
    violations
}

/// Checks that a write comes from the owner under the latest grant at that time.
fn write_after_next_grant(access: &DeviceAccess, grants: &[&SegmentGrant]) -> Option<String> {
    if access.claim {
        return None;
    }
    let grants_before = |time_ns: i64| {
        grants
            .iter()
            .filter(move |grant| grant.at_ns.is_some_and(|at_ns| at_ns < time_ns))
    };
    let latest = grants_before(access.at_ns - GRANT_ROUNDING_NS).max_by_key(|grant| grant.epoch)?;
    let may_own = || {
        grants_before(access.at_ns)
            .any(|grant| grant.epoch >= latest.epoch && grant.owner == access.node)
    };
    let is_owner = access
        .epoch
        .map_or_else(may_own, |epoch| epoch >= latest.epoch);
    let late_ms = (access.at_ns - latest.at_ns?) / 1_000_000;
    (!is_owner).then(|| {
        format!(
            "{}; epoch {} had been granted to {} {late_ms} ms before",
            describe(access),
            latest.epoch,
            latest.owner
        )
    })
}

#[cfg(test)]
#[path = "ownership_checker_tests.rs"]
mod tests;
