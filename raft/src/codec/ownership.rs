//! Encodes and decodes sessions, segment ownerships and takeovers.

use labkeeper_machine::{
    Cooldown, Ownership, ReachReport, Session, TakeoverCause, TakeoverRecord, TakeoverReport,
    Vacancy,
};
use labkeeper_model::{Epoch, LeaseTerms, NodeId, SessionId, Timestamp};
use labkeeper_proto::convert::{ConvertError, required};
use labkeeper_proto::{map_enum, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

map_enum! {
    fn cause_to_record;
    fn cause_from_record;
    TakeoverCause => v1::GrantCauseRecord {
        FirstOwner => First,
        SessionExpired => SessionExpired,
        SessionEnded => SessionEnded,
        Restarted => Restarted,
        Drained => Drained,
        HomeReturn => HomeReturn,
        PoorReach => Reach,
        SiteChanged => SiteChanged,
        NodeRemoved => NodeRemoved,
        Released => Released,
        Stalled => Stalled,
    }
    Unspecified => None
}

/// Encodes lease terms. The nanosecond values cannot overflow, because each accepted duration is at
/// most a minute.
pub(super) fn terms_to_wire(terms: &LeaseTerms) -> v1::LeaseTerms {
    let [renew_ns, lease_ns, guard_ns] = [terms.renew, terms.lease, terms.guard].map(nanos);
    v1::LeaseTerms {
        renew_ns,
        lease_ns,
        guard_ns,
        drift_ppm: terms.drift_ppm,
    }
}

pub(super) fn terms_from_wire(terms: v1::LeaseTerms) -> LeaseTerms {
    let v1::LeaseTerms {
        renew_ns,
        lease_ns,
        guard_ns,
        drift_ppm,
    } = terms;
    let [renew, lease, guard] = [renew_ns, lease_ns, guard_ns].map(Duration::from_nanos);
    LeaseTerms {
        renew,
        lease,
        guard,
        drift_ppm,
    }
}

/// Encodes sessions in order of node id.
pub(super) fn sessions_to_wire(sessions: &BTreeMap<NodeId, Session>) -> Vec<v1::SessionRecord> {
    let record = |(node, session): (&NodeId, &Session)| v1::SessionRecord {
        node_id: node.0,
        id: session.id.0,
        seq: session.seq,
        opened_unix_ns: session.opened.0,
        renewed_unix_ns: session.renewed.0,
        lapse_ns: nanos(session.lapse),
        ended_unix_ns: session.ended.map(|ended| ended.0),
        terms: Some(terms_to_wire(&session.terms)),
    };
    sessions.iter().map(record).collect()
}

pub(super) fn session_from_wire(
    record: v1::SessionRecord,
) -> Result<(NodeId, Session), ConvertError> {
    let session = Session {
        id: SessionId(record.id),
        seq: record.seq,
        alive: record.ended_unix_ns.is_none(),
        opened: Timestamp(record.opened_unix_ns),
        renewed: Timestamp(record.renewed_unix_ns),
        lapse: Duration::from_nanos(record.lapse_ns),
        ended: record.ended_unix_ns.map(Timestamp),
        terms: terms_from_wire(required("sessions.terms", record.terms)?),
    };
    Ok((NodeId(record.node_id), session))
}

pub(super) fn ownership_to_wire(segment: &str, ownership: Ownership) -> v1::OwnershipRecord {
    let vacancy = ownership.vacancy.map(|vacancy| v1::VacancyRecord {
        from_id: vacancy.from.0,
        cause: cause_to_wire(vacancy.cause),
        last_renewal_unix_ns: vacancy.last_renewal.0,
        since_unix_ns: vacancy.since.0,
    });
    v1::OwnershipRecord {
        segment: segment.to_owned(),
        node_id: ownership.owner.unwrap_or(NodeId(0)).0,
        epoch: ownership.epoch.0,
        session_id: ownership.session.0,
        since_unix_ns: ownership.since.0,
        successor_id: ownership.successor.unwrap_or(NodeId(0)).0,
        vacancy,
    }
}

/// Decodes an ownership. In snapshot format 1, an ownership has no session.
pub(super) fn ownership_from_wire(
    record: v1::OwnershipRecord,
) -> Result<(String, Ownership), ConvertError> {
    let vacancy = |record: v1::VacancyRecord| {
        Ok::<_, ConvertError>(Vacancy {
            from: NodeId(record.from_id),
            cause: cause_from_wire("ownerships.vacancy.cause", record.cause)?,
            last_renewal: Timestamp(record.last_renewal_unix_ns),
            since: Timestamp(record.since_unix_ns),
        })
    };
    let ownership = Ownership {
        owner: node(record.node_id),
        session: SessionId(record.session_id),
        epoch: Epoch(record.epoch),
        since: Timestamp(record.since_unix_ns),
        successor: node(record.successor_id),
        vacancy: record.vacancy.map(vacancy).transpose()?,
    };
    Ok((record.segment, ownership))
}

pub(super) fn report_to_wire(report: &TakeoverReport) -> v1::TakeoverReport {
    v1::TakeoverReport {
        connected_unix_ns: report.connected.0,
        read_unix_ns: report.read.0,
        enabled_unix_ns: report.enabled.0,
        devices_reached: report.devices_reached,
        devices: report.devices,
    }
}

pub(super) fn report_from_wire(report: v1::TakeoverReport) -> TakeoverReport {
    TakeoverReport {
        connected: Timestamp(report.connected_unix_ns),
        read: Timestamp(report.read_unix_ns),
        enabled: Timestamp(report.enabled_unix_ns),
        devices_reached: report.devices_reached,
        devices: report.devices,
    }
}

pub(super) fn takeover_to_wire(record: &TakeoverRecord) -> v1::TakeoverRecord {
    v1::TakeoverRecord {
        segment: record.segment.clone(),
        from_id: record.from.unwrap_or(NodeId(0)).0,
        to_id: record.to.0,
        epoch: record.epoch.0,
        cause: cause_to_wire(record.cause),
        last_renewal_unix_ns: record.last_renewal.map(|time| time.0),
        ended_unix_ns: record.ended.map(|time| time.0),
        assigned_unix_ns: record.assigned.0,
        log_index: record.log_index,
        report: record.report.as_ref().map(report_to_wire),
        gained_control: record.gained_control,
    }
}

pub(super) fn takeover_from_wire(
    record: v1::TakeoverRecord,
) -> Result<Arc<TakeoverRecord>, ConvertError> {
    Ok(Arc::new(TakeoverRecord {
        segment: record.segment,
        from: node(record.from_id),
        to: NodeId(record.to_id),
        epoch: Epoch(record.epoch),
        cause: cause_from_wire("takeovers.cause", record.cause)?,
        last_renewal: record.last_renewal_unix_ns.map(Timestamp),
        ended: record.ended_unix_ns.map(Timestamp),
        assigned: Timestamp(record.assigned_unix_ns),
        log_index: record.log_index,
        report: record.report.map(report_from_wire),
        gained_control: record.gained_control,
    }))
}

/// Encodes the nodes' reachability reports, ordered by segment and node.
pub(super) fn reach_reports_to_wire(
    reports: &BTreeMap<String, BTreeMap<NodeId, ReachReport>>,
) -> Vec<v1::ReachRecord> {
    let flattened = reports.iter().flat_map(|(segment, reports)| {
        reports
            .iter()
            .map(move |(node, report)| (segment, node, report))
    });
    let record = |(segment, node, report): (&String, &NodeId, &ReachReport)| v1::ReachRecord {
        segment: segment.clone(),
        node_id: node.0,
        reached: report.reached,
        of: report.total,
        at_unix_ns: report.at.0,
        since_unix_ns: report.since.0,
    };
    flattened.map(record).collect()
}

pub(super) fn reach_reports_from_wire(
    records: Vec<v1::ReachRecord>,
) -> BTreeMap<String, BTreeMap<NodeId, ReachReport>> {
    let mut reports: BTreeMap<String, BTreeMap<NodeId, ReachReport>> = BTreeMap::new();
    for v1::ReachRecord {
        segment,
        node_id,
        reached,
        of,
        at_unix_ns,
        since_unix_ns,
    } in records
    {
        let report = ReachReport {
            reached,
            total: of,
            at: Timestamp(at_unix_ns),
            since: Timestamp(since_unix_ns),
        };
        reports
            .entry(segment)
            .or_default()
            .insert(NodeId(node_id), report);
    }
    reports
}

pub(super) fn cooldown_to_wire(segment: &str, cooldown: &Cooldown) -> v1::CooldownRecord {
    v1::CooldownRecord {
        segment: segment.to_owned(),
        moved_unix_ns: cooldown.moved.0,
        rest_ns: nanos(cooldown.duration),
    }
}

pub(super) fn cooldown_from_wire(record: v1::CooldownRecord) -> (String, Cooldown) {
    (
        record.segment,
        Cooldown {
            moved: Timestamp(record.moved_unix_ns),
            duration: Duration::from_nanos(record.rest_ns),
        },
    )
}

fn cause_to_wire(cause: TakeoverCause) -> i32 {
    cause_to_record(cause).into()
}

fn cause_from_wire(field: &str, number: i32) -> Result<TakeoverCause, ConvertError> {
    let decoded = v1::GrantCauseRecord::try_from(number)
        .ok()
        .and_then(cause_from_record);
    decoded.ok_or_else(|| {
        ConvertError::new(
            field,
            format!("{number} is not a cause that this version knows"),
        )
    })
}

fn node(number: u64) -> Option<NodeId> {
    (number != 0).then_some(NodeId(number))
}

/// Converts to nanoseconds, saturating at 584 years.
fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

pub(super) fn confirmation_to_wire(
    node: NodeId,
    session: SessionId,
    version: u64,
) -> v1::ConfirmSite {
    v1::ConfirmSite {
        node_id: node.0,
        session_id: session.0,
        version,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_round_trips_and_unknown_numbers_are_rejected() {
        for cause in TakeoverCause::ALL {
            assert_eq!(cause_from_wire("cause", cause_to_wire(cause)), Ok(cause));
        }
        assert!(cause_from_wire("cause", 0).is_err());
        assert!(cause_from_wire("cause", 12).is_err());
    }

    #[test]
    fn session_with_a_lapse_matches_golden_bytes() {
        use prost::Message as _;
        let golden: &[u8] = &[0x3a, 0, 0xd0, 0x0a, 5];
        let (node, session) =
            session_from_wire(v1::SessionRecord::decode(golden).expect("a record"))
                .expect("a session");
        assert_eq!(session.lapse, Duration::from_nanos(5));
        assert_eq!(
            sessions_to_wire(&BTreeMap::from([(node, session)]))[0].encode_to_vec(),
            golden
        );
    }
}
