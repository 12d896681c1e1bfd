//! Validates a device's fencing, and its behaviour while it has no owner.
//!
//! The watchdog is checked against the default node timing, because validation runs without a node
//! and each node may have its own timing.

use super::{Findings, INTERVAL_MAX, is_host_port, modbus};
use crate::site::{
    DeviceSpec, DevicesByAddress, DriverKind, Fencing, FencingLevel, OnLeaseLoss, Register,
    SiteSpec, Table, TakeoverTime,
};
use crate::{LeaseTerms, Name, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest election with the default node timing, measured until the new leader has committed
/// an entry. The timing is part of each node's configuration, and a test of that configuration
/// checks that its defaults match this constant.
pub const ELECTION_DEFAULT: Duration = Duration::from_millis(860);

/// The number of registers in a fence, which holds a 32-bit epoch.
const FENCE_REGISTERS: u16 = 2;

/// Validates the fencing, watchdog and lease-loss settings of one device.
pub(super) fn check(findings: &mut Findings, device: &DeviceSpec) {
    match &device.fencing {
        Fencing::LeaseOnly | Fencing::SingleConnection => {}
        Fencing::DeviceLock => check_lock(findings, device),
        Fencing::DeviceToken { register } => check_register(findings, device, *register),
        Fencing::Gate { address } => check_gate(findings, device, address),
    }

    check_watchdog(findings, device);
    check_dangerous_tags(findings, device);
    if device.on_lease_loss == OnLeaseLoss::Safe
        && device.tags.values().all(|tag| {
            tag.safe.is_none() && tag.stop.is_none() && tag.safe_action_value().is_none()
        })
    {
        findings.error(
            &["on_lease_loss"],
            msg!(device_has_no_safe_value),
            msg!(add_safe_or_choose_hold),
        );
    }

    if device.on_lease_loss == OnLeaseLoss::StopPolling && device.watchdog.is_none() {
        let message = msg!(device_has_no_watchdog);
        findings.warning(
            &["on_lease_loss"],
            message,
            msg!(declare_watchdog_or_choose_hold),
        );
    }
}

fn check_lock(findings: &mut Findings, device: &DeviceSpec) {
    if !device.driver.is_line() {
        let remedy = msg!(use_another_fence);
        findings.error(
            &["fence"],
            msg!(driver_has_no_locks, device.driver.as_str()),
            remedy,
        );
    } else if device.line.lock.is_none() {
        let remedy = msg!(example_line_lock);
        findings.error(&["fence"], msg!(lock_command_missing), remedy);
    }
}

fn check_register(findings: &mut Findings, device: &DeviceSpec, register: Register) {
    if !device.driver.is_modbus() {
        return findings.error(
            &["fence", "register"],
            msg!(driver_has_no_registers, device.driver.as_str()),
            msg!(add_gate),
        );
    }

    if register.table != Table::Holding {
        let message = msg!(fence_not_writable, register);
        findings.error(
            &["fence", "register"],
            message,
            msg!(example_fence_register),
        );
        return;
    }

    let from = u32::from(register.address);
    let to = from + u32::from(FENCE_REGISTERS);
    if to > u32::from(u16::MAX) + 1 {
        findings.error(
            &["fence", "register"],
            msg!(registers_end_too_late, register, FENCE_REGISTERS),
            msg!(correct_address),
        );
    }

    for (name, tag, source) in
        modbus::registers(device).filter(|(_, _, source)| source.first.table == Table::Holding)
    {
        let (first, end) = modbus::span(tag, source);
        if first < to && from < end {
            let message = msg!(
                fence_overlaps_tag,
                register,
                from,
                to - 1,
                name,
                first,
                end - 1
            );
            findings.error(
                &["fence", "register"],
                message,
                msg!(give_fence_two_registers_of_its_own),
            );
        }
    }
}

/// Validates a gate's address. It may equal the device's address if the device is on a serial port,
/// because such a device may have no address of its own.
fn check_gate(findings: &mut Findings, device: &DeviceSpec, address: &str) {
    if !is_host_port(address) {
        findings.error(
            &["fence", "gate"],
            msg!(invalid_host_port, format!("{address:?}")),
            msg!(example_gate_address),
        );
    } else if *address == device.address
        && (device.driver == DriverKind::ModbusTcp || device.driver.serves_many_segments())
    {
        let message = msg!(gate_is_device, address);
        findings.error(&["fence", "gate"], message, msg!(name_gate_address));
    }
}

fn check_watchdog(findings: &mut Findings, device: &DeviceSpec) {
    let Some(watchdog) = device.watchdog else {
        return;
    };

    if watchdog.is_zero() || watchdog > INTERVAL_MAX {
        let message = msg!(not_between_1ms_and, watchdog, INTERVAL_MAX);
        findings.error(&["watchdog"], message, msg!(choose_time_in_range_or_omit));
        return;
    }

    let takeover = TakeoverTime::for_device(device, &LeaseTerms::default(), ELECTION_DEFAULT);
    if watchdog < takeover.total() {
        let message = msg!(watchdog_too_short, watchdog, takeover);
        findings.warning(&["watchdog"], message, msg!(lengthen_watchdog));
    }
}

fn check_dangerous_tags(findings: &mut Findings, device: &DeviceSpec) {
    let dangerous: Vec<&str> = device
        .tags
        .iter()
        .filter(|(_, tag)| tag.dangerous)
        .map(|(name, _)| name.as_str())
        .collect();
    if dangerous.is_empty() {
        return;
    }

    let names = dangerous.join(", ");
    if device.fencing.level() == FencingLevel::F1 {
        let message = msg!(dangerous_without_fence, names);
        findings.warning(&["fence"], message, msg!(add_fence_or_confirm));
    }
    if device.watchdog.is_none() {
        let message = msg!(dangerous_without_watchdog, names);
        findings.warning(&["watchdog"], message, msg!(enable_watchdog));
    }
}

/// Checks that devices with the same address have the same connection-level fencing, because they
/// share one connection.
pub(super) fn check_shared(
    findings: &mut Findings,
    site: &SiteSpec,
    reused: &DevicesByAddress<'_>,
) {
    let mut connections = BTreeMap::new();
    let mut gates: BTreeMap<&str, (&Name, &DeviceSpec)> = BTreeMap::new();
    for (name, device) in &site.devices {
        let has_own_connection =
            device.driver.serves_many_segments() || reused.contains_key(device.address.as_str());
        let segment = has_own_connection.then_some(&device.segment);
        let (other, first) = *connections
            .entry((&device.address, segment))
            .or_insert((name, device));

        if connection_fencing(&first.fencing) != connection_fencing(&device.fencing) {
            let message = msg!(
                connection_fencing_differs,
                other,
                first.fencing,
                device.fencing
            );
            findings.error(
                &["devices", name.as_str(), "fence"],
                message,
                msg!(declare_same_for_connection),
            );
        }

        if let Fencing::Gate { address } = &device.fencing {
            let (other, first) = *gates.entry(address).or_insert((name, device));
            if first.address != device.address {
                let message = msg!(gate_has_other_address, address, other, first.address);
                findings.error(
                    &["devices", name.as_str(), "fence", "gate"],
                    message,
                    msg!(gate_serves_one_address),
                );
            } else if segment.is_some_and(|segment| *segment != first.segment) {
                let message = msg!(gate_has_other_segment, address, other, first.segment);
                findings.error(
                    &["devices", name.as_str(), "fence", "gate"],
                    message,
                    msg!(gate_serves_one_segment),
                );
            }
        }
    }
}

/// Returns the fencing if it applies to the whole connection and not only to one unit.
fn connection_fencing(fencing: &Fencing) -> Option<&Fencing> {
    matches!(
        fencing,
        Fencing::SingleConnection | Fencing::DeviceLock | Fencing::Gate { .. }
    )
    .then_some(fencing)
}

#[cfg(test)]
#[path = "fencing_tests.rs"]
mod tests;
