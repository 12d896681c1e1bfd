//! Redacts messages for read-only viewers. Removes user names, reasons, addresses, and the free
//! texts that may contain them. The kept fields are an allowlist, so a new field is hidden by
//! default.

use labkeeper_model::SystemAlarm;
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;

/// Copies the listed fields of a message, and leaves the others at their defaults.
macro_rules! only {
    ($full:ident as $kind:ident: $($field:ident),+) => {
        v1::$kind { $($field: $full.$field,)+ ..Default::default() }
    };
}

pub(super) fn message(message: Kind) -> Kind {
    match message {
        Kind::Snapshot(snapshot) => Kind::Snapshot(v1::LiveSnapshot {
            tags: readings(snapshot.tags),
            ..snapshot
        }),
        Kind::Changes(changes) => Kind::Changes(v1::LiveChanges {
            tags: readings(changes.tags),
            ..changes
        }),
        Kind::Alarms(mut update) => {
            update.removed.retain(|alarm| is_visible(alarm));
            Kind::Alarms(v1::WatchAlarmsResponse {
                alarms: alarms(update.alarms),
                ..update
            })
        }
        other => other,
    }
}

pub(super) fn readings(readings: Vec<v1::TagReading>) -> Vec<v1::TagReading> {
    let redact = |full: v1::TagReading| {
        v1::TagReading {
        setpoint: full.setpoint.map(|setpoint| only!(setpoint as Setpoint: value, revision, state, set_unix_ms, lost)),
        ramp: full.ramp.map(|ramp| only!(ramp as Ramp: state, target, rate_per_s, start, at, time_to_target_s, since_unix_ms)),
        ..only!(full as TagReading: tag, unit, sample, owner, access, limits, description, r#type, poll_ms, drift, hold, labels, on_request,
            display)
    }
    };
    readings.into_iter().map(redact).collect()
}

/// Checks whether viewers may see an alarm. Alarms that reveal disabled authentication or the
/// site's tokens are hidden.
fn is_visible(alarm: &str) -> bool {
    SystemAlarm::parse(alarm).is_none_or(|(kind, _)| !kind.declaration().options.is_confidential)
}

pub(super) fn alarms(alarms: Vec<v1::AlarmStatus>) -> Vec<v1::AlarmStatus> {
    let redact = |full: v1::AlarmStatus| v1::AlarmStatus {
        bad_quality: if full.bad_quality.is_empty() {
            String::new()
        } else {
            "no good reading".to_owned()
        },
        shelf: full
            .shelf
            .map(|shelf| only!(shelf as AlarmShelf: until_unix_ns, one_shot)),
        out_of_service: full
            .out_of_service
            .map(|out| only!(out as AlarmOutOfService: since_unix_ns)),
        ..only!(full as AlarmStatus: alarm, state, letter, priority, occurrence, active, acknowledged, acknowledged_unix_ns, latched, severity,
            raised_unix_ns, since_unix_ns, value, label, unit, suppressed, chattering, segments, devices, tags)
    };

    alarms
        .into_iter()
        .filter(|status| is_visible(&status.alarm))
        .map(redact)
        .collect()
}

pub(super) fn cluster(full: v1::GetClusterStatusResponse) -> v1::GetClusterStatusResponse {
    let node = |node: v1::NodeStatus| only!(node as NodeStatus: name, id, role, session, draining, samples_per_s, uptime_ms);
    let segment = |segment: v1::SegmentStatus| only!(segment as SegmentStatus: name, owner, epoch, lease_remaining_ms, home, devices, devices_online, successor, since_unix_ms, cause);
    v1::GetClusterStatusResponse {
        nodes: full.nodes.into_iter().map(node).collect(),
        segments: full.segments.into_iter().map(segment).collect(),
        ..only!(full as GetClusterStatusResponse: leader, term, answered_by, site_name, site_version, initialised, takeovers, voters, may_lose,
            timezone)
    }
}
