//! Encodes and decodes the reports that segment owners make about tags and devices: reconciliation
//! outcomes, write holds, drifts and quarantines.

use super::command::value_required;
use labkeeper_machine::{Drift, Hold, HoldReason, Quarantine, ReconcileOutcome};
use labkeeper_model::{Epoch, Name, NodeId, TagPath, Timestamp};
use labkeeper_proto::convert::{ConvertError, name, required, tag_path, value_opt};
use labkeeper_proto::v1;
use labkeeper_proto::v1::reconciled_record::Kind;

pub(super) fn outcome_to_wire(outcome: &ReconcileOutcome) -> v1::ReconciledRecord {
    let kind = match outcome {
        ReconcileOutcome::Matches => Kind::Matches(v1::Blank {}),
        ReconcileOutcome::Adopted { actual } => Kind::Adopted(actual.into()),
        ReconcileOutcome::Reasserted { actual } => Kind::Reasserted(actual.into()),
        ReconcileOutcome::DrivenSafe { actual } => Kind::DrivenSafe(actual.into()),
        ReconcileOutcome::Held { actual } => Kind::Held(actual.into()),
        ReconcileOutcome::Unreadable => Kind::Unreadable(v1::Blank {}),
    };
    v1::ReconciledRecord { kind: Some(kind) }
}

pub(super) fn outcome_from_wire(
    record: Option<v1::ReconciledRecord>,
) -> Result<ReconcileOutcome, ConvertError> {
    let actual = |value| value_required("outcome.actual", Some(value));
    Ok(
        match required("outcome.kind", required("outcome", record)?.kind)? {
            Kind::Matches(_) => ReconcileOutcome::Matches,
            Kind::Adopted(value) => ReconcileOutcome::Adopted {
                actual: actual(value)?,
            },
            Kind::Reasserted(value) => ReconcileOutcome::Reasserted {
                actual: actual(value)?,
            },
            Kind::DrivenSafe(value) => ReconcileOutcome::DrivenSafe {
                actual: actual(value)?,
            },
            Kind::Held(value) => ReconcileOutcome::Held {
                actual: actual(value)?,
            },
            Kind::Unreadable(_) => ReconcileOutcome::Unreadable,
        },
    )
}

pub(super) fn tag_outcome_to_wire((tag, outcome): &(TagPath, ReconcileOutcome)) -> v1::TagOutcome {
    v1::TagOutcome {
        tag: tag.to_string(),
        outcome: Some(outcome_to_wire(outcome)),
    }
}

pub(super) fn tag_outcome_from_wire(
    record: v1::TagOutcome,
) -> Result<(TagPath, ReconcileOutcome), ConvertError> {
    Ok((
        tag_path("outcomes.tag", &record.tag)?,
        outcome_from_wire(record.outcome).map_err(|e| e.within("outcomes"))?,
    ))
}

pub(super) fn hold_to_wire(tag: &TagPath, hold: &Hold) -> v1::HoldRecord {
    v1::HoldRecord {
        tag: tag.to_string(),
        dangerous: hold.reason == HoldReason::Dangerous,
        restored: hold.reason == HoldReason::Restored,
        outage: hold.reason == HoldReason::Outage,
        epoch: hold.epoch.0,
        since_unix_ns: hold.since.0,
        actual: hold.actual.as_ref().map(Into::into),
    }
}

pub(super) fn hold_from_wire(record: v1::HoldRecord) -> Result<(TagPath, Hold), ConvertError> {
    let reason = match (record.restored, record.dangerous) {
        (true, _) => HoldReason::Restored,
        (false, true) => HoldReason::Dangerous,
        (false, false) if record.outage => HoldReason::Outage,
        (false, false) => HoldReason::Policy,
    };
    let hold = Hold {
        reason,
        epoch: Epoch(record.epoch),
        since: Timestamp(record.since_unix_ns),
        actual: value_opt(record.actual)?,
    };
    Ok((tag_path("holds.tag", &record.tag)?, hold))
}

pub(super) fn drift_to_wire(tag: &TagPath, drift: &Drift) -> v1::DriftRecord {
    let outcome = Some(outcome_to_wire(&drift.outcome));
    v1::DriftRecord {
        tag: tag.to_string(),
        outcome,
        epoch: drift.epoch.0,
        since_unix_ns: drift.since.0,
    }
}

pub(super) fn drift_from_wire(record: v1::DriftRecord) -> Result<(TagPath, Drift), ConvertError> {
    let outcome = outcome_from_wire(record.outcome).map_err(|e| e.within("drifts"))?;
    let drift = Drift {
        outcome,
        epoch: Epoch(record.epoch),
        since: Timestamp(record.since_unix_ns),
    };
    Ok((tag_path("drifts.tag", &record.tag)?, drift))
}

pub(super) fn quarantine_to_wire(device: &Name, quarantine: &Quarantine) -> v1::QuarantineRecord {
    v1::QuarantineRecord {
        device: device.to_string(),
        segment: quarantine.segment.to_string(),
        node_id: quarantine.node.0,
        epoch: quarantine.epoch.0,
        since_unix_ns: quarantine.since.0,
        reason: quarantine.reason.clone(),
    }
}

pub(super) fn quarantine_from_wire(
    record: v1::QuarantineRecord,
) -> Result<(Name, Quarantine), ConvertError> {
    let quarantine = Quarantine {
        node: NodeId(record.node_id),
        epoch: Epoch(record.epoch),
        since: Timestamp(record.since_unix_ns),
        reason: record.reason,
        segment: name("quarantines.segment", &record.segment)?,
    };
    Ok((name("quarantines.device", &record.device)?, quarantine))
}
