//! Static validation of a site configuration. It needs no device, file or network.
//!
//! Each problem names its configuration key, so that a caller that read the configuration from a
//! file can point to the line.

pub(super) mod alarm;
mod array;
mod attachment;
mod codes;
mod computed;
mod display;
pub(super) mod driver;
mod epics;
mod fencing;
mod findings;
pub(super) mod line;
mod liveness;
pub(super) mod modbus;
mod motion;
mod mqtt;
mod notify;
mod operates;
mod placeholders;
mod position;
mod python;
mod ramp;
mod range_bound;
mod requirement;
pub(super) mod safeguards;
mod sink;
pub(super) mod tag;
mod template;
mod variable;
mod words;

pub use fencing::ELECTION_DEFAULT;
use findings::Findings;

use super::{DeviceSpec, DevicesByAddress, SiteSpec, reused_addresses};
use crate::message::Argument;
use crate::{Message, Name, joined, msg};
use std::fmt;
use std::time::Duration;

/// The severity of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The configuration is rejected.
    Error,
    /// The configuration is accepted but should be reviewed.
    Warning,
}

/// An error or a warning about a site configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub severity: Severity,
    /// The full path of the key: `["devices", "chiller-1", "address"]`.
    pub path: Vec<String>,
    pub message: Message,
    pub remedy: Message,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_message().as_str())
    }
}

impl Argument for Problem {
    fn to_message(&self) -> Message {
        joined!(self.path.join("."), ": ", self.message, "; ", self.remedy)
    }
}

/// Minimum poll interval: the fastest rate that the scheduler and a local device can sustain.
pub(crate) const POLL_MIN: Duration = Duration::from_millis(10);
/// Maximum poll interval and timeout. A value older than an hour is not live, and a longer wait is
/// a mistake.
pub(crate) const INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// Minimum failback delay. If it were shorter than two lease renewals, a flapping node would
/// interrupt control of its devices each time it came back.
pub(crate) const FAILBACK_MIN: Duration = Duration::from_secs(1);
/// Maximum number of devices in a site. It is ten times the design target and catches a runaway
/// configuration generator.
const DEVICES_MAX: usize = 10_000;
/// Maximum number of tags in a site. It is ten times the design target. A snapshot with that many
/// tags stays under 50 MB.
pub const TAGS_MAX: usize = 100_000;

/// Whether several devices may have the same address and unit id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitSharing {
    /// Devices may not share an address and unit id. This is the rule at feature level 1, where all
    /// nodes must apply it in the same way.
    Exclusive,
    /// Devices may share an address and unit id if they are in the same segment and no register bit
    /// has two writers.
    Shared,
    /// Like [`Self::Shared`]. Also, a local or private address may mean another instrument in
    /// another segment. This is the rule from feature level 6 on.
    SharedOrReused,
}

/// Whether a tag's `limits` apply to its safe value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SafeLimits {
    /// The safe value must be within the limits. This is the rule below feature level 5.
    Enforced,
    /// The safe value may be outside the limits, such as 0 for a supply that works from 10 A.
    #[default]
    Exempt,
}

/// Returns all errors and warnings of a configuration, in key order.
pub fn check(site: &SiteSpec) -> Vec<Problem> {
    check_with(site, UnitSharing::SharedOrReused, true, SafeLimits::Exempt)
}

/// Like [`check`], with the rules that depend on the feature level. With `has_stops`, a stop action
/// can replace a safe value, an OPC UA method can have a timeout, and Python drivers can share a
/// link. All of these came with level 4.
pub fn check_with(
    site: &SiteSpec,
    sharing: UnitSharing,
    has_stops: bool,
    safe_limits: SafeLimits,
) -> Vec<Problem> {
    let mut findings = Findings::default();
    findings.allows_method_timeouts = has_stops;
    findings.allows_shared_links = has_stops;
    findings.safe_limits = safe_limits;
    // Both rules came with level 5.
    findings.allows_long_moves = safe_limits == SafeLimits::Exempt;
    findings.check_text_len("site", "name", &site.name);
    display::check_timezone(&mut findings, &site.timezone);
    if let Some(failback) = site
        .failback
        .filter(|f| *f < FAILBACK_MIN || *f > INTERVAL_MAX)
    {
        let message = msg!(not_between, failback, FAILBACK_MIN, INTERVAL_MAX);
        findings.error(
            &["site", "failback"],
            message,
            msg!(choose_time_in_range_or_off),
        );
    }
    if site.devices.len() > DEVICES_MAX {
        findings.error(
            &["devices"],
            msg!(too_many_devices, site.devices.len(), DEVICES_MAX),
            msg!(split_site),
        );
    }
    let tags: usize = site.devices.values().map(|d| d.tags.len()).sum();
    if tags > TAGS_MAX {
        findings.error(
            &["devices"],
            msg!(too_many_tags, tags, TAGS_MAX),
            msg!(split_site),
        );
    }
    for (name, segment) in &site.segments {
        findings.within(&["segments", name.as_str()], |f| {
            f.check_text_len("description", "", &segment.description);
            if safeguards::RESERVED.contains(&name.as_str()) {
                f.error(
                    &[],
                    msg!(name_is_reserved_for_system_alarms),
                    msg!(choose_another_name),
                );
            }
        });
    }
    for (name, device) in &site.devices {
        findings.within(&["devices", name.as_str()], |f| {
            check_device(f, site, name, device)
        });
    }
    let reused = if sharing == UnitSharing::SharedOrReused {
        reused_addresses(&site.devices)
    } else {
        DevicesByAddress::new()
    };
    driver::check_endpoints(&mut findings, site, sharing, &reused);
    attachment::check(&mut findings, site, &reused);
    operates::check_programs(&mut findings, site);
    mqtt::check_site(&mut findings, site);
    variable::check_site(&mut findings, site);
    epics::check(&mut findings, site);
    safeguards::check(&mut findings, site, has_stops);
    notify::check(&mut findings, site);
    sink::check(&mut findings, site);
    for (name, class) in &site.classes {
        findings.within(&["classes", name.as_str()], |f| {
            alarm::check_class(f, class)
        });
    }
    fencing::check_shared(&mut findings, site, &reused);
    findings.into_problems()
}

fn check_device(findings: &mut Findings, site: &SiteSpec, name: &Name, device: &DeviceSpec) {
    if !site.segments.contains_key(&device.segment) {
        findings.error(
            &["segment"],
            msg!(unknown_segment, format!("{:?}", device.segment.as_str())),
            msg!(declare_segment),
        );
    }
    findings.check_text_len("description", "", &device.description);
    let has_address = !device.is_computed()
        && device
            .python
            .as_ref()
            .is_none_or(|python| python.link.has_address());
    if has_address && !is_host_port(&device.address) {
        findings.error(
            &["address"],
            msg!(invalid_host_port, format!("{:?}", device.address)),
            msg!(example_device_address),
        );
    }
    if device.poll < POLL_MIN || device.poll > INTERVAL_MAX {
        findings.error(
            &["poll"],
            msg!(not_between, device.poll, POLL_MIN, INTERVAL_MAX),
            msg!(choose_interval_in_that_range),
        );
    }
    if device.timeout.is_zero() || device.timeout > INTERVAL_MAX {
        findings.error(
            &["timeout"],
            msg!(not_between_1ms_and, device.timeout, INTERVAL_MAX),
            msg!(choose_timeout_in_that_range),
        );
    }
    for (name, tag) in &device.tags {
        findings.within(&["tags", name.as_str()], |f| {
            tag::check(f, site, device, name, tag)
        });
    }
    driver::check_device(findings, site, name, device);
    fencing::check(findings, device);
}

fn is_host_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty()
            && !host.contains(char::is_whitespace)
            && port.bytes().all(|b| b.is_ascii_digit())
            && port.parse::<u16>().is_ok_and(|p| p > 0)
    })
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
