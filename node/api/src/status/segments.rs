//! Builds the status of each segment: its owner and remaining lease, the fencing of its devices,
//! and anything that needs an operator's attention.

use super::StatusSource;
use super::disturbances::describe_all;
use crate::wire;
use labkeeper_host::clock;
use labkeeper_machine::state::{Ownership, TakeoverCause};
use labkeeper_machine::{Candidate, Machine, PlacementReason};
use labkeeper_model::site::DeviceSpec;
use labkeeper_model::{NodeId, Timestamp};
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the status of every segment, sorted by name. With `why`, also explains why each node can
/// or cannot own it.
pub(super) fn statuses(
    source: &StatusSource,
    machine: &Machine,
    states: &BTreeMap<NodeId, v1::GetNodeStateResponse>,
    why: bool,
) -> Vec<v1::SegmentStatus> {
    let me = source.cluster.identity().map(|identity| identity.node_id);
    let now = clock::now();
    let mut without_failover = machine.segments_without_failover(machine.site());
    without_failover.extend(machine.segments_without_standby_path());

    let status = |(name, ownership): (&str, Ownership)| {
        let online = ownership
            .owner
            .and_then(|id| states.get(&id)?.devices_online.get(name).copied());
        let own_lease = ownership
            .owner
            .filter(|owner| Some(*owner) == me)
            .and_then(|_| source.lease_handle.remaining());

        v1::SegmentStatus {
            devices_online: online.unwrap_or(0),
            lease_remaining_ms: own_lease
                .or_else(|| lease_remaining(machine, ownership, now))
                .map(millis),
            placement: why.then(|| placement(machine, name, now)).flatten(),
            return_waits_for: describe_all(&machine.return_waits_for(name)),
            handover_interrupts: if why {
                describe_all(&machine.disturbances(name))
            } else {
                Vec::new()
            },
            standbys: machine
                .site()
                .segments
                .get_key_value(name)
                .and_then(|(segment, _)| wire::standbys(machine, machine.site(), segment)),
            no_failover: without_failover
                .get(name)
                .map(|found| format!("{}; {}", found.cause, found.remedy))
                .unwrap_or_default(),
            ..segment(machine, name, ownership)
        }
    };

    machine.ownerships().map(status).collect()
}

/// Returns the part of a segment's status that comes from the replicated state.
fn segment(machine: &Machine, name: &str, ownership: Ownership) -> v1::SegmentStatus {
    let site = machine.site();
    let devices = || {
        site.devices
            .iter()
            .filter(|(_, device)| device.segment.as_str() == name)
    };
    let home = site
        .segments
        .get(name)
        .and_then(|segment| segment.home.clone());
    let held = machine.held_tags().filter(|(tag, _)| tag.segment() == name);
    let drifting = machine.drifts().filter(|(tag, _)| tag.segment() == name);
    let quarantined = machine
        .quarantined()
        .filter(|(_, quarantine)| quarantine.segment.as_str() == name);

    v1::SegmentStatus {
        name: name.to_owned(),
        owner: ownership
            .owner
            .map(|id| machine.node_name(id))
            .unwrap_or_default(),
        epoch: ownership.epoch.0,
        takeover_epoch: machine.takeover_epoch(name).map_or(0, |epoch| epoch.0),
        home: home.map(|home| home.to_string()).unwrap_or_default(),
        devices: u32::try_from(devices().count()).unwrap_or(u32::MAX),
        successor: ownership
            .successor
            .map(|id| machine.node_name(id))
            .unwrap_or_default(),
        since_unix_ms: ownership.since.as_millis(),
        cause: cause(machine, name, ownership)
            .map_or(v1::GrantCause::Unspecified, wire::cause)
            .into(),
        rungs: count_fencing_levels(
            devices()
                .map(|(_, device)| device)
                .filter(|device| labkeeper_field::capabilities(device).is_controlled),
        ),
        held: held
            .map(|(tag, hold)| v1::HeldTag {
                tag: tag.to_string(),
                hold: Some(wire::hold(hold)),
            })
            .collect(),
        drifting: drifting
            .map(|(tag, drift)| v1::DriftingTag {
                tag: tag.to_string(),
                desired: machine
                    .setpoint(tag)
                    .map(|setpoint| (&setpoint.value).into()),
                drift: Some(wire::drift(drift)),
            })
            .collect(),
        quarantined: quarantined
            .map(|(device, quarantine)| v1::QuarantinedDevice {
                device: device.to_string(),
                reason: quarantine.reason.clone(),
                since_unix_ms: quarantine.since.as_millis(),
            })
            .collect(),
        ..v1::SegmentStatus::default()
    }
}

/// Counts the devices at each fencing level.
fn count_fencing_levels<'a>(
    devices: impl Iterator<Item = &'a DeviceSpec>,
) -> BTreeMap<String, u32> {
    let mut counts = BTreeMap::new();
    for device in devices {
        *counts
            .entry(device.fencing.level().to_string())
            .or_default() += 1;
    }
    counts
}

/// Returns why the current owner got the segment, or why the last owner lost it.
fn cause(machine: &Machine, name: &str, ownership: Ownership) -> Option<TakeoverCause> {
    let granted = || {
        machine
            .takeovers()
            .rev()
            .find(|record| record.segment == name && record.epoch == ownership.epoch)
    };
    ownership.vacancy.map(|vacancy| vacancy.cause).or_else(|| {
        ownership
            .owner
            .and_then(|_| granted())
            .map(|record| record.cause)
    })
}

/// Estimates the owner's remaining lease from the last renewal that this node has applied. It is
/// accurate as far as this node's clock agrees with the leader's.
fn lease_remaining(machine: &Machine, ownership: Ownership, now: Timestamp) -> Option<Duration> {
    let session = machine
        .session(ownership.owner?)
        .filter(|session| session.alive && session.id == ownership.session)?;
    Some(
        session
            .renewed
            .saturating_add(session.terms.lease)
            .saturating_since(now)
            .min(session.terms.lease),
    )
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn placement(machine: &Machine, name: &str, now: Timestamp) -> Option<v1::PlacementStatus> {
    let placement = machine.placement(name)?;

    let candidate = |candidate: &Candidate| v1::CandidateStatus {
        node: machine.node_name(candidate.node),
        eligible: candidate.eligible,
        why: match machine
            .missing_driver(candidate.node, name)
            .filter(|_| candidate.reason == PlacementReason::LacksDriver)
        {
            Some(python) => format!(
                "lacks {} ({}): run `labkeeper driver deploy`, or `driver install` there",
                python.code, python.digest
            ),
            None => describe_candidate(candidate.reason, now),
        },
    };

    Some(v1::PlacementStatus {
        choice: placement
            .choice
            .map(|id| machine.node_name(id))
            .unwrap_or_default(),
        candidates: placement.candidates.iter().map(candidate).collect(),
        in_words: placement.summary,
    })
}

/// Describes why a candidate is or is not chosen. Waiting times are given relative to now instead
/// of as dates.
fn describe_candidate(reason: PlacementReason, now: Timestamp) -> String {
    let in_seconds =
        |until: Timestamp| format!("{:.0} s", until.saturating_since(now).as_secs_f64().ceil());
    match reason {
        PlacementReason::FailbackPending { until } => {
            format!("is its home node; failback in {}", in_seconds(until))
        }
        PlacementReason::ReachesMore { from, .. } if from > now => {
            format!("{reason}, and gets it in {}", in_seconds(from))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_times_are_counted_from_now() {
        let now = Timestamp::from_millis(100_000);
        let later = Timestamp::from_millis(111_001);
        assert_eq!(
            describe_candidate(PlacementReason::FailbackPending { until: later }, now),
            "is its home node; failback in 12 s"
        );
        let more = describe_candidate(
            PlacementReason::ReachesMore {
                reached: 3,
                total: 4,
                from: later,
            },
            now,
        );
        assert_eq!(
            more,
            "reaches 3 of 4 devices, clearly more than the owner, and gets it in 12 s"
        );
        assert_eq!(describe_candidate(PlacementReason::Owner, now), "owns it");
    }
}
