//! Validates `attached_to`, and the addresses that several areas use for instruments of their own.
//! The rules that depend on the nodes' `reach` are in the state machine.

use super::Findings;
use crate::site::{DeviceSpec, DevicesByAddress, PythonLink, SiteSpec};
use crate::{Name, msg};
use std::collections::BTreeMap;

/// More names than a site can have nodes are a mistake.
const HOSTS_MAX: usize = 64;

pub(super) fn check(findings: &mut Findings, site: &SiteSpec, reused: &DevicesByAddress<'_>) {
    let mut connections = BTreeMap::new();
    for (name, device) in &site.devices {
        let connection = connections.entry((&device.address, &device.segment));
        let first = *connection.or_insert((name, device));

        findings.within(&["devices", name.as_str(), "attached_to"], |findings| {
            check_hosts(findings, device, first);
        });
    }

    for users in reused.values() {
        check_reuse(findings, site, users);
    }
}

fn check_hosts(findings: &mut Findings, device: &DeviceSpec, first: (&Name, &DeviceSpec)) {
    let (first_name, first) = first;
    let hosts = &device.attached_to;
    let link = device.python.as_ref().map(|python| python.link);
    let has_instrument = !device.is_computed() && link != Some(PythonLink::None);

    if !hosts.is_empty() && !has_instrument {
        findings.error(&[], msg!(device_has_no_instrument), msg!(remove_it));
    } else if hosts.len() > HOSTS_MAX {
        findings.error(&[], msg!(too_many_hosts, HOSTS_MAX), msg!(name_wired_nodes));
    } else if !has_same_hosts(hosts, &first.attached_to) {
        let message = msg!(differs_at_same_address, first_name);
        findings.error(&[], message, msg!(declare_same_for_connection));
    }
}

fn has_same_hosts(one: &[Name], other: &[Name]) -> bool {
    one.iter().all(|host| other.contains(host)) && other.iter().all(|host| one.contains(host))
}

/// Checks the devices at an address that means another instrument in each of their segments.
fn check_reuse(findings: &mut Findings, site: &SiteSpec, users: &[(&Name, &DeviceSpec)]) {
    let Some((first_name, first)) = users.first() else {
        return;
    };
    let mut user_at_host: BTreeMap<&Name, (&Name, &DeviceSpec)> = BTreeMap::new();

    for (name, device) in users {
        let key = if device.python.is_some() {
            "link"
        } else {
            "address"
        };
        let path = ["devices", name.as_str(), key];

        let mut rival = None;
        for host in named_hosts(site, device) {
            let (other_name, other) = *user_at_host.entry(host).or_insert((name, device));
            if other.segment != device.segment {
                rival = Some((host, other_name));
            }
        }

        let is_declared = has_declared_hosts(site, device) && has_declared_hosts(site, first);
        if let Some((host, other)) = rival {
            let message = msg!(address_opened_twice, host, device.address, other);
            findings.error(&path, message, msg!(separate_areas));
        } else if device.segment != first.segment && !is_declared {
            let message = msg!(address_is_reused, first_name, first.segment);
            findings.warning(&path, message, msg!(confirm_reuse));
        }
    }
}

/// Returns nodes that are certain to open the device's address.
fn named_hosts<'a>(site: &'a SiteSpec, device: &'a DeviceSpec) -> &'a [Name] {
    match site.segments.get(&device.segment) {
        Some(segment) if device.attached_to.is_empty() => segment.home.as_slice(),
        _ => &device.attached_to,
    }
}

/// Returns whether the configuration names all nodes that open the device's address.
fn has_declared_hosts(site: &SiteSpec, device: &DeviceSpec) -> bool {
    device.is_attached() && !named_hosts(site, device).is_empty()
}
