//! Builds the status of takeovers, with each step in milliseconds since the outage began.

use crate::wire;
use labkeeper_machine::Machine;
use labkeeper_machine::state::TakeoverRecord;
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;

/// Maximum number of takeovers in a status response. A failing node causes about ten, so this
/// covers the last two node failures.
const TAKEOVERS_SHOWN: usize = 20;

/// Returns the latest takeovers, newest first.
pub(super) fn latest(machine: &Machine) -> Vec<v1::TakeoverStatus> {
    machine
        .takeovers()
        .rev()
        .take(TAKEOVERS_SHOWN)
        .map(|record| status(machine, record))
        .collect()
}

/// Converts one takeover.
pub fn status(machine: &Machine, record: &TakeoverRecord) -> v1::TakeoverStatus {
    let began = record.began();
    let elapsed_ms = |time: Timestamp| {
        u64::try_from(time.saturating_since(began).as_millis()).unwrap_or(u64::MAX)
    };
    let report = record.report;

    v1::TakeoverStatus {
        segment: record.segment.clone(),
        from: record
            .from
            .map(|id| machine.node_name(id))
            .unwrap_or_default(),
        to: machine.node_name(record.to),
        epoch: record.epoch.0,
        cause: wire::cause(record.cause).into(),
        log_index: record.log_index,
        began_unix_ms: began.as_millis(),
        ended_ms: record.ended.map(elapsed_ms),
        assigned_ms: elapsed_ms(record.assigned),
        connected_ms: report.map(|report| elapsed_ms(report.connected)),
        read_ms: report.map(|report| elapsed_ms(report.read)),
        enabled_ms: report.map(|report| elapsed_ms(report.enabled)),
        devices_reached: report.map_or(0, |report| report.devices_reached),
        devices: report.map_or(0, |report| report.devices),
    }
}
