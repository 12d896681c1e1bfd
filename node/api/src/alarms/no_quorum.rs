//! The "no quorum" alarm, which cannot be committed while its condition holds. While nothing is
//! committed, each node raises it locally. The replicated state records the outage afterwards
//! (`labkeeper_machine`'s `alarms/no_quorum.rs`).

use super::wire;
use labkeeper_machine::Machine;
use labkeeper_model::{SystemAlarm, Timestamp};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;

/// Returns the alarm if this node has applied no new entries for too long.
pub(super) fn status(
    cluster: &Cluster,
    machine: &Machine,
    now: Timestamp,
) -> Option<v1::AlarmStatus> {
    // The quorum can be lost, or become too slow, while a segment is already uncontrolled. The
    // alarm for that segment then cannot be committed.
    let unreported = || {
        Some(Timestamp::from_millis(
            now.as_millis() - i64::try_from(cluster.unreported_outage()?.as_millis()).ok()?,
        ))
    };
    let since = machine.no_quorum_since(now).or_else(unreported)?;

    let id = SystemAlarm::NoQuorum.site_id();
    let replicated = wire::status(machine, &id)?;

    Some(v1::AlarmStatus {
        state: "unacknowledged".into(),
        letter: "B".into(),
        active: true,
        acknowledged: false,
        acknowledged_unix_ns: None,
        acknowledged_by: String::new(),
        severity: 1,
        occurrence: replicated.occurrence.saturating_add(1),
        raised_unix_ns: Some(since.0),
        since_unix_ns: since.0,
        text: text(cluster, machine),
        ..replicated
    })
}

/// Builds the alarm text. It names the cause if the fault is this node's own, and the segments that
/// may be uncontrolled.
fn text(cluster: &Cluster, machine: &Machine) -> String {
    let cause = cluster
        .blocked()
        .unwrap_or_else(|| "has lost contact with the quorum".to_owned());
    let mut text =
        format!("this node {cause}; its state is out of date, and it cannot carry out commands");

    let segments: Vec<&str> = machine
        .site()
        .segments
        .keys()
        .map(labkeeper_model::Name::as_str)
        .collect();
    if !segments.is_empty() {
        text += &format!(
            ". Unless the other nodes have a quorum, these segments are not controlled: {}",
            segments.join(", ")
        );
    }

    text
}

/// Adds the local alarm, if there is one, to a list. It replaces the replicated alarm with the same
/// id.
pub(super) fn add_to(alarms: &mut Vec<v1::AlarmStatus>, no_quorum: Option<v1::AlarmStatus>) {
    if let Some(no_quorum) = no_quorum {
        alarms.retain(|alarm| alarm.alarm != no_quorum.alarm);
        alarms.push(no_quorum);
    }
}
