//! Writes the safe values of devices with `on_lease_loss = "safe"` shortly before the lease ends, and reports that afterwards.
//!
//! The report needs a leader, which the node may reach only long after the segment was stopped. Its task is therefore not part of the
//! segment's subtree.

use super::Segment;
use super::overrides::Override;
use futures::future::join_all;
use labkeeper_host::clock;
use labkeeper_machine::{AlarmCommand, FeatureLevel, LogCommand, Machine, ReconcileOutcome};
use labkeeper_model::{ErrorCode, Name, Revision, TagPath, Value};
use std::sync::Arc;
use tokio::time::{Instant, sleep_until};

/// The outcome for one tag.
struct SafeWrite {
    tag: TagPath,
    safe: Value,
    /// The revision of the setpoint that the write replaced. `None` if the tag was not set to another value.
    replaced: Option<Revision>,
    is_written: bool,
}

/// Starts the writes. Call it while the lease still allows them.
pub(super) fn write_safe_values(segment: &Arc<Segment>) {
    let safe_values = segment.safe_values();
    if !safe_values.is_empty() {
        tokio::spawn(write_and_report(Arc::clone(segment), safe_values));
    }
}

async fn write_and_report(segment: Arc<Segment>, safe_values: Vec<(Name, TagPath, Value)>) {
    let (cluster, node, at) = (segment.context.cluster.clone(), segment.context.me, clock::now());
    let lease_end = Instant::now() + segment.context.lease_handle.remaining_of(segment.session);
    let writes = join_all(safe_values.into_iter().map(|(device, tag, safe)| write(&segment, device, tag, safe))).await;
    sleep_until(lease_end).await;
    if !segment.context.lease_handle.remaining_of(segment.session).is_zero() {
        report_drift(&segment, &writes);
    }
    drop(segment);
    if cluster.read(Machine::feature_level) >= FeatureLevel::Four {
        let tags = |is_written| writes.iter().filter(|write| write.is_written == is_written).map(|write| write.tag.clone()).collect();
        let report = AlarmCommand::ReportLeaseLoss { node, at, written: tags(true), unconfirmed: tags(false) };
        if let Err(error) = cluster.propose_with_retry(LogCommand::Alarm(report), None, |_| true).await {
            tracing::warn!(%error, "the safe values after a late lease renewal could not be reported");
        }
    }
}

async fn write(segment: &Arc<Segment>, device: Name, tag: TagPath, safe: Value) -> SafeWrite {
    tracing::warn!(%tag, value = %safe, "the lease is about to expire: writing the safe value");
    let (applied, replaced) = segment.context.cluster.read(|machine| (machine.applied(), other_setpoint(machine, &tag, &safe)));
    let blocks_until = clock::boot().saturating_add(segment.context.lease_handle.remaining_of(segment.session));
    let reason = "the tag was set to its safe value, because its owner could not renew its lease in time".to_owned();
    segment.overrides.insert(tag.clone(), Override { safe: safe.clone(), applied, blocks_until, code: ErrorCode::WriteFailed, reason });
    let mut is_written = false;
    if let (Some(handle), Ok(name)) = (segment.bus_of(&device), Name::new(tag.tag())) {
        let result = handle.write_priority(&device, &name, safe.clone(), None, || Ok(())).await;
        is_written = result.inspect_err(|error| tracing::warn!(%tag, %error, "failed to write the safe value")).is_ok();
    }
    SafeWrite { tag, safe, replaced, is_written }
}

/// Records that the tags no longer have their setpoints. The lease was renewed after all, so no takeover will find that.
fn report_drift(segment: &Segment, writes: &[SafeWrite]) {
    let outcomes: Vec<_> = segment.context.cluster.read(|machine| {
        let replacing = writes.iter().filter(|write| write.is_written && write.replaced.is_some());
        let current = replacing.filter(|write| other_setpoint(machine, &write.tag, &write.safe) == write.replaced);
        current.map(|write| (write.tag.clone(), ReconcileOutcome::DrivenSafe { actual: write.safe.clone() })).collect()
    });
    if !outcomes.is_empty() {
        segment.report(LogCommand::ReportReconciled {
            node: segment.context.me,
            segment: segment.name.clone(),
            epoch: segment.epoch,
            outcomes,
        });
    }
}

fn other_setpoint(machine: &Machine, tag: &TagPath, safe: &Value) -> Option<Revision> {
    machine.setpoint(tag).filter(|setpoint| !setpoint.value.within(safe, 0.0)).map(|setpoint| setpoint.revision)
}
