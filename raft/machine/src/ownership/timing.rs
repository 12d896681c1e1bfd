//! Finds devices whose `effect` is too long for a node's lease. `site check` knows no nodes, and
//! checks only the default timing.

use crate::Machine;
use crate::ownership::reaches;
use crate::text::duration;
use labkeeper_model::site::{DeviceSpec, Fencing, OnLeaseLoss, Problem, Severity, SiteSpec};
use labkeeper_model::{LeaseTerms, Name};
use std::time::Duration;

/// Returns why a node with these terms cannot write to the device, or `None` if it can.
pub fn write_timing_problem(device: &DeviceSpec, node: &Name, terms: LeaseTerms) -> Option<String> {
    let limit = remaining_after(terms, 2);
    let effect = ungated_effect(device)?;
    if effect <= limit {
        return None;
    }

    let effect = duration(effect);
    let limit = duration(limit);
    Some(format!(
        "`effect` is {effect}, but the lease of {node} allows {limit}: writes to this address are refused, including safe values"
    ))
}

/// Returns why one slow renewal would write safe values, or `None` if it would not.
fn early_safe_value_problem(
    site: &SiteSpec,
    device: &DeviceSpec,
    node: &Name,
    terms: LeaseTerms,
) -> Option<String> {
    // The node's write timeout is not replicated. It is at most its guard.
    let limit =
        remaining_after(terms, 3).saturating_sub(terms.guard.min(LeaseTerms::WRITE_TIMEOUT));
    if ungated_effect(device)? <= limit {
        return None;
    }

    let writes_safe_values = site
        .devices
        .values()
        .any(|other| other.address == device.address && other.on_lease_loss == OnLeaseLoss::Safe);
    if !writes_safe_values {
        return None;
    }

    Some(format!(
        "with an `effect` above {}, one slow renewal of the lease of {node} would write safe values",
        duration(limit)
    ))
}

const fn remaining_after(terms: LeaseTerms, renewals: u32) -> Duration {
    terms
        .lease
        .saturating_sub(terms.renew.saturating_mul(renewals))
}

fn ungated_effect(device: &DeviceSpec) -> Option<Duration> {
    match device.fencing {
        Fencing::Gate { .. } => None,
        _ => device.effect,
    }
}

impl Machine {
    /// Returns a warning for each device of `site` whose `effect` is too long for a node that could
    /// own it.
    pub fn timing_warnings(&self, site: &SiteSpec) -> Vec<Problem> {
        let warning = |(name, device): (&Name, &DeviceSpec)| {
            let message = self
                .nodes
                .iter()
                .filter(|(_, node)| reaches(node, &device.segment))
                .find_map(|(id, node)| {
                    // With the default timing, the same problems are errors of the configuration.
                    let terms = self.session(*id)?.terms;
                    if terms == LeaseTerms::default() {
                        return None;
                    }

                    write_timing_problem(device, &node.name, terms)
                        .or_else(|| early_safe_value_problem(site, device, &node.name, terms))
                })?;

            let path = vec!["devices".to_owned(), name.to_string(), "effect".to_owned()];
            let remedy =
                "put a gate in front of the device, or set a longer `lease` in node.toml".into();
            Some(Problem {
                severity: Severity::Warning,
                path,
                message: message.into(),
                remedy,
            })
        };

        site.devices.iter().filter_map(warning).collect()
    }
}
