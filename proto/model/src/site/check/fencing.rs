//! Validates a device's fencing, and its behaviour while it has no owner.
//!
//! The watchdog is checked against the default node timing, because validation runs without a node and each node may have its own timing.

use super::{Findings, INTERVAL_MAX, is_host_port, modbus};
use crate::site::{DeviceSpec, DriverKind, Fencing, FencingLevel, OnLeaseLoss, Register, SiteSpec, Table, TakeoverTime};
use crate::{LeaseTerms, Name};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest election with the default node timing, measured until the new leader has committed an entry. The timing is part of each
/// node's configuration, and a test of that configuration checks that its defaults match this constant.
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
    if device.on_lease_loss == OnLeaseLoss::Safe && device.tags.values().all(|tag| tag.safe.is_none() && tag.stop.is_none()) {
        findings.error(
            &["on_lease_loss"],
            "no tag of the device has a safe value".into(),
            "add safe = ... to its tags, or choose \"hold\"",
        );
    }
    if device.on_lease_loss == OnLeaseLoss::StopPolling && device.watchdog.is_none() {
        let message = "the device has no watchdog that would notice".into();
        findings.warning(&["on_lease_loss"], message, "declare its watchdog, or choose \"hold\" or \"safe\"");
    }
}

fn check_lock(findings: &mut Findings, device: &DeviceSpec) {
    if !device.driver.is_line() {
        let remedy = "use a fence register, a gate, \"single_connection\" or \"lease_only\"";
        findings.error(&["fence"], format!("{} has no locks", device.driver.as_str()), remedy);
    } else if device.line.lock.is_none() {
        let remedy = "add line.lock = { take = \"SYST:LOCK:REQ?\", won = \"^1\" }";
        findings.error(&["fence"], "nothing says how the lock is taken".into(), remedy);
    }
}

fn check_register(findings: &mut Findings, device: &DeviceSpec, register: Register) {
    if !device.driver.is_modbus() {
        return findings.error(&["fence", "register"], format!("{} has no registers", device.driver.as_str()), "put a gate before it");
    }
    if register.table != Table::Holding {
        let message = format!("{register} cannot be written as two registers");
        findings.error(&["fence", "register"], message, "use two holding registers, like \"holding:100\"");
        return;
    }
    let (from, to) = (u32::from(register.address), u32::from(register.address) + u32::from(FENCE_REGISTERS));
    if to > u32::from(u16::MAX) + 1 {
        findings.error(
            &["fence", "register"],
            format!("{register} with {FENCE_REGISTERS} registers ends beyond 65535"),
            "correct the address",
        );
    }
    for (name, tag, source) in modbus::registers(device).filter(|(_, _, source)| source.first.table == Table::Holding) {
        let (first, end) = modbus::span(tag, source);
        if first < to && from < end {
            let message = format!("{register} takes {from} to {}, and {name} takes {first} to {}", to - 1, end - 1);
            findings.error(&["fence", "register"], message, "give the fence two registers of its own");
        }
    }
}

/// Validates a gate's address. It may equal the device's address if the device is on a serial port, because such a device may have no
/// address of its own.
fn check_gate(findings: &mut Findings, device: &DeviceSpec, address: &str) {
    if !is_host_port(address) {
        findings.error(&["fence", "gate"], format!("{address:?} is not host:port"), "write it like \"10.1.0.9:7502\"");
    } else if *address == device.address && (device.driver == DriverKind::ModbusTcp || device.driver.serves_many_segments()) {
        let message = format!("{address} is the device itself");
        findings.error(&["fence", "gate"], message, "name the gate's own address; address stays the device's");
    }
}

fn check_watchdog(findings: &mut Findings, device: &DeviceSpec) {
    let Some(watchdog) = device.watchdog else { return };
    if watchdog.is_zero() || watchdog > INTERVAL_MAX {
        let message = format!("{watchdog:?} is not between 1ms and {INTERVAL_MAX:?}");
        findings.error(&["watchdog"], message, "choose a time in that range, or leave it out if the device has none");
        return;
    }
    let takeover = TakeoverTime::for_device(device, &LeaseTerms::default(), ELECTION_DEFAULT);
    if watchdog < takeover.total() {
        let message =
            format!("{watchdog:?} is shorter than a takeover with default timing may take, so losing one node would trip it: {takeover}");
        findings.warning(&["watchdog"], message, "give the device a longer one, or shorten poll and timeout");
    }
}

fn check_dangerous_tags(findings: &mut Findings, device: &DeviceSpec) {
    let dangerous: Vec<&str> = device.tags.iter().filter(|(_, tag)| tag.dangerous).map(|(name, _)| name.as_str()).collect();
    if dangerous.is_empty() {
        return;
    }
    let names = dangerous.join(", ");
    if device.fencing.level() == FencingLevel::F1 {
        let message =
            format!("{names}: dangerous, and protected by the lease alone; held after an unplanned takeover until an operator confirms");
        findings.warning(&["fence"], message, "give the device a fence register or a gate, or be ready to say `labkeeper cluster confirm`");
    }
    if device.watchdog.is_none() {
        let message = format!("{names}: dangerous, and the device stays as it is if the whole cluster is lost");
        findings.warning(&["watchdog"], message, "switch the device's watchdog on and declare it");
    }
}

/// Checks that devices with the same address have the same connection-level fencing, because they share one connection.
pub(super) fn check_shared(findings: &mut Findings, site: &SiteSpec) {
    let mut connections = BTreeMap::new();
    let mut gates: BTreeMap<&str, (&Name, &DeviceSpec)> = BTreeMap::new();
    for (name, device) in &site.devices {
        let segment = device.driver.serves_many_segments().then_some(&device.segment);
        let (other, first) = *connections.entry((&device.address, segment)).or_insert((name, device));
        if connection_fencing(&first.fencing) != connection_fencing(&device.fencing) {
            let message = format!("{} at the same address is declared as {}, and this as {}", other, first.fencing, device.fencing);
            findings.error(&["devices", name.as_str(), "fence"], message, "they share one connection: declare the same for both");
        }
        if let Fencing::Gate { address } = &device.fencing {
            let (other, first) = *gates.entry(address).or_insert((name, device));
            if first.address != device.address {
                let message = format!("{address} is the gate of {other} at {}", first.address);
                findings.error(&["devices", name.as_str(), "fence", "gate"], message, "a gate serves one address: run another one");
            } else if segment.is_some_and(|segment| *segment != first.segment) {
                let message = format!("{address} is the gate of {other} in {}", first.segment);
                findings.error(&["devices", name.as_str(), "fence", "gate"], message, "a gate serves one segment: run another one");
            }
        }
    }
}

/// Returns the fencing if it applies to the whole connection and not only to one unit.
fn connection_fencing(fencing: &Fencing) -> Option<&Fencing> {
    matches!(fencing, Fencing::SingleConnection | Fencing::DeviceLock | Fencing::Gate { .. }).then_some(fencing)
}

#[cfg(test)]
#[path = "fencing_tests.rs"]
mod tests;
