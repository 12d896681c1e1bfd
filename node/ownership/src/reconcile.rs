//! Applies the takeover policy: compares each earlier setpoint with the new owner's first reading,
//! and chooses an action. The module does no I/O.
//!
//! The device's value stands unless a policy or a user decides otherwise. Without a reading only a
//! safe value is written. With a reading, the tag's policy decides.
//!
//! | policy | the device has the setpoint | it has another value | it cannot be read |
//! |---|---|---|---|
//! | adopt | matches | adopted: the device keeps it | unreadable |
//! | reassert | matches | reasserted: the setpoint is written | unreadable |
//! | safe | set to the safe value, unless that is the setpoint | the same | unreadable, and set to the safe value |
//! | hold | held until an operator confirms | the same | unreadable |
//!
//! A tag that an interlock has forced to its safe value, or may have forced, stays there regardless
//! of the policy. Neither the end of the trip nor a change of owner restores the previous setpoint.
//! A user must set it again.
//!
//! A tag that has a write hold for another reason (a dangerous tag whose owner was lost) is treated
//! as if its policy were `hold`. An outstanding setpoint is not reconciled here: it is a command in
//! progress, and its job reads the device first. A setpoint that never reached its device (because
//! it expired, was refused or was cancelled) says nothing about the value that the device should
//! have.
//!
//! The policy `safe` has none of these three exceptions. Only the hold after a restore stops it.

use crate::job::current_value;
use labkeeper_machine::interlocks::{InterlockView, Verdict};
use labkeeper_machine::{Machine, ReconcileOutcome, Setpoint};
use labkeeper_model::site::{TagSpec, Takeover};
use labkeeper_model::{CommandState, Name, Quality, Sample, TagPath, UncertainReason, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The decision for one setpoint.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The outcome to report. If there is a value to write, it is reported after the write.
    pub outcome: ReconcileOutcome,
    /// The value to write to the tag, if any.
    pub write: Option<Value>,
}

/// A condition that overrides a tag's takeover policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyOverride {
    /// The policy applies.
    Free,
    /// The tag has a write hold: an operator must confirm first.
    Held,
    /// An interlock has forced the tag to its safe value, or may have. The previous owner may have
    /// been lost between the write and its report.
    Forced,
}

/// Decides about every setpoint of a device that has just been read completely. `readings` has a
/// sample for each readable tag.
pub fn reconcile_device(
    machine: &Machine,
    device: &Name,
    readings: &BTreeMap<Name, Sample>,
) -> Vec<(TagPath, Decision)> {
    let Some(spec) = machine.site().devices.get(device) else {
        return vec![];
    };

    let reconcile_tag = |(name, tag): (&Name, &TagSpec)| {
        let path = TagPath::new(&spec.segment, device, name);
        let setpoint = machine.setpoint(&path)?;
        let decision = reconcile(
            name,
            tag,
            setpoint,
            override_of(machine, &path, tag),
            readings,
        )?;
        Some((path, decision))
    };
    spec.tags.iter().filter_map(reconcile_tag).collect()
}

/// Returns the outputs of a segment that a takeover would change or interrupt, given the latest
/// samples. It is empty at the home node, because only the return there waits for them.
pub fn differing_outputs(
    machine: &Machine,
    segment: &str,
    latest: impl Fn(&TagPath) -> Option<Sample>,
) -> BTreeSet<TagPath> {
    let site = machine.site();
    let mut outputs = BTreeSet::new();

    let home = site
        .segments
        .get(segment)
        .and_then(|spec| spec.home.as_ref());
    let home = home.and_then(|name| machine.node_by_name(name.as_str()));
    let is_at_home = home.is_none_or(|(node, _)| machine.ownership(segment).owner == Some(node));
    if is_at_home && machine.unopened_by_owner(segment).is_empty() {
        return outputs;
    }

    for (path, device, spec) in site.tags_of(segment) {
        if is_on_its_way_back(machine, &path, spec, &latest) {
            outputs.insert(path);
            continue;
        }
        if !matches!(spec.takeover, Takeover::Safe | Takeover::Reassert) {
            continue;
        }
        let Some(setpoint) = machine.setpoint(&path) else {
            continue;
        };
        let (Ok(device_name), Ok(name)) = (Name::new(path.device()), Name::new(path.tag())) else {
            continue;
        };
        let Some(verify) = spec.verification(&name, &setpoint.value) else {
            continue;
        };

        let mut readings = BTreeMap::new();
        for tag in [&name, &verify.readback] {
            let sample = latest(&TagPath::new(&device.segment, &device_name, tag));
            readings.extend(sample.map(|sample| (tag.clone(), sample)));
        }

        let policy_override = override_of(machine, &path, spec);
        let decision = reconcile(&name, spec, setpoint, policy_override, &readings);
        let Some(written) = decision.and_then(|decision| decision.write) else {
            continue;
        };

        // The policy also writes the safe value to an output that has it already.
        let tolerance = spec
            .verification(&name, &written)
            .unwrap_or(verify)
            .tolerance;
        let mut values = readings.values().filter_map(current_value);
        if values.any(|value| !value.within(&written, tolerance)) {
            outputs.insert(path);
        }
    }
    outputs
}

/// Returns whether an interlock forces an output that does not read its safe value. After a reset of
/// the device, only the owner knows that it is ramping that output back.
fn is_on_its_way_back(
    machine: &Machine,
    path: &TagPath,
    spec: &TagSpec,
    latest: impl Fn(&TagPath) -> Option<Sample>,
) -> bool {
    let Some(safe) = spec
        .safe_value()
        .filter(|_| machine.forcing_interlock(path).is_some())
    else {
        return false;
    };
    let Some(verify) = Name::new(path.tag())
        .ok()
        .and_then(|name| spec.verification(&name, &safe))
    else {
        return false;
    };

    let sample = latest(path);
    let value = sample.as_ref().and_then(current_value);
    value.is_some_and(|value| !value.within(&safe, verify.tolerance))
}

fn override_of(machine: &Machine, path: &TagPath, spec: &TagSpec) -> PolicyOverride {
    let was_forced = || {
        machine
            .drift(path)
            .is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }))
    };
    let may_force = |status: InterlockView<'_>| {
        let has_tripped =
            status.state.latched || matches!(status.state.verdict, Some(Verdict::Tripped { .. }));
        status.spec.stage.forces_safe() && status.defeat().is_none() && has_tripped
    };
    let is_forced = || {
        was_forced()
            || machine.is_forcing_unfinished(path)
            || machine
                .interlocks_of(path)
                .any(|(_, interlock)| may_force(interlock))
    };

    if machine.has_restore_hold(path) {
        PolicyOverride::Held
    } else if spec.takeover == Takeover::Safe {
        PolicyOverride::Free
    } else if is_forced() {
        PolicyOverride::Forced
    } else if machine.hold(path).is_some() || machine.has_fault_outdated_reassert(path) {
        PolicyOverride::Held
    } else {
        PolicyOverride::Free
    }
}

/// Decides about one setpoint. Returns `None` if there is nothing to decide.
pub fn reconcile(
    name: &Name,
    spec: &TagSpec,
    setpoint: &Setpoint,
    policy_override: PolicyOverride,
    readings: &BTreeMap<Name, Sample>,
) -> Option<Decision> {
    use CommandState::{Unknown, Verified, VerifyFailed, Written};
    // A stop leaves the device anywhere on its way, and a failed setpoint leaves it at the earlier
    // value. The grant has ended the earlier commands, so one that has not started is a new one.
    let may_be_unsafe =
        setpoint.state != CommandState::Committed && spec.takeover == Takeover::Safe;
    if !may_be_unsafe && !matches!(setpoint.state, Written | Verified | VerifyFailed | Unknown) {
        return None;
    }

    let verification = spec.verification(name, &setpoint.value);
    // The command still awaits its verification, and its own job reads the device.
    if !may_be_unsafe && verification.is_some() && setpoint.state == Written {
        return None;
    }

    let tolerance = verification.as_ref().map_or(0.0, |verify| verify.tolerance);
    let reading = verification.and_then(|verify| readings.get(&verify.readback));
    // A stopped PLC applies its outputs when it runs again, so they must still be made safe or
    // held.
    let is_protected_while_stopped = matches!(spec.takeover, Takeover::Safe | Takeover::Hold)
        && reading
            .is_some_and(|sample| sample.quality == Quality::Uncertain(UncertainReason::Source));
    let actual = reading
        .filter(|sample| sample.quality == Quality::Good || is_protected_while_stopped)
        .and_then(|sample| sample.value.clone());
    let Some(actual) = actual else {
        return reconcile_unreadable(spec, policy_override);
    };

    let matches = |wanted: &Value| !is_protected_while_stopped && actual.within(wanted, tolerance);
    let report_only = |outcome| {
        Some(Decision {
            outcome,
            write: None,
        })
    };

    match (spec.takeover, &spec.safe) {
        _ if policy_override == PolicyOverride::Forced => {
            report_only(ReconcileOutcome::DrivenSafe { actual })
        }
        (Takeover::Hold, _) => report_only(ReconcileOutcome::Held { actual }),
        _ if policy_override == PolicyOverride::Held => {
            report_only(ReconcileOutcome::Held { actual })
        }
        (Takeover::Safe, Some(safe)) => {
            // A readback can be safe for a while after the output was set to another value.
            let own = readings.get(name).and_then(|sample| sample.value.as_ref());
            let is_set_safe = setpoint.state == Verified
                && spec.is_safe(&setpoint.value)
                && own.is_none_or(|own| own.within(safe, tolerance));
            if is_set_safe && matches(safe) {
                return report_only(ReconcileOutcome::Matches);
            }

            // The outcome shows whether the policy switches something off. A slow readback, such as
            // a temperature, does not say that.
            let is_slow = spec.measured_position(name.as_str()).is_none();
            let actual = match own {
                Some(own) if is_slow || actual.within(safe, tolerance) => own.clone(),
                _ => actual,
            };
            Some(Decision {
                outcome: ReconcileOutcome::DrivenSafe { actual },
                write: Some(safe.clone()),
            })
        }
        _ if matches(&setpoint.value) => report_only(ReconcileOutcome::Matches),
        // Reassert only successful writes. If a write was reported as failed or unknown, its client
        // does not expect it to take effect later.
        (Takeover::Reassert, _) if matches!(setpoint.state, Written | Verified) => Some(Decision {
            outcome: ReconcileOutcome::Reasserted { actual },
            write: Some(setpoint.value.clone()),
        }),
        _ => report_only(ReconcileOutcome::Adopted { actual }),
    }
}

/// Decides about a setpoint without a usable reading.
fn reconcile_unreadable(spec: &TagSpec, policy_override: PolicyOverride) -> Option<Decision> {
    let write = match policy_override {
        // Report nothing for a forced tag, so that the replicated state keeps its record of the
        // forcing.
        PolicyOverride::Forced => return None,
        PolicyOverride::Free if spec.takeover == Takeover::Safe => spec.safe.clone(),
        PolicyOverride::Free | PolicyOverride::Held => None,
    };

    Some(Decision {
        outcome: ReconcileOutcome::Unreadable,
        write,
    })
}

#[cfg(test)]
#[path = "reconcile_tests.rs"]
mod tests;
