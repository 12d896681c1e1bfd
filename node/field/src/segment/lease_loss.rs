//! Sends the stops and safe values of devices with `on_lease_loss = "safe"` shortly before the
//! lease ends, and reports that afterwards.
//!
//! The report needs a leader, which the node may reach only long after the segment was stopped. Its
//! task is therefore not part of the segment's subtree.

use super::Segment;
use super::forced_stops::{has_stop, write_stop};
use super::overrides::Override;
use futures::future::join_all;
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::{AlarmCommand, FeatureLevel, LogCommand, Machine, ReconcileOutcome};
use labkeeper_model::site::OnLeaseLoss;
use labkeeper_model::{ErrorCode, Name, Revision, TagPath, Value};
use std::sync::Arc;
use tokio::time::{Instant, sleep, sleep_until};

/// The outcome for one tag.
struct SafeWrite {
    tag: TagPath,
    /// `None` if the tag is only stopped.
    safe: Option<Value>,
    /// The revision of the setpoint that the write replaced. `None` if the tag was not set to
    /// another value.
    replaced: Option<Revision>,
    is_written: bool,
}

/// Starts the writes. Call it while the lease still allows them.
pub(super) fn write_safe_values(segment: &Arc<Segment>) {
    let devices = segment.site.devices.iter().filter(|(_, device)| {
        device.segment.as_str() == segment.name && device.on_lease_loss == OnLeaseLoss::Safe
    });
    let tags = devices.flat_map(|(name, device)| {
        device.tags.iter().map(move |(tag, spec)| {
            (
                name.clone(),
                TagPath::new(&device.segment, name, tag),
                spec.safe.clone(),
            )
        })
    });
    let mut safe_values: Vec<_> = tags
        .filter(|(_, tag, safe)| safe.is_some() || has_stop(segment, tag))
        .collect();
    // A slow stop must not use up the time for the other outputs.
    safe_values.sort_by_cached_key(|(_, tag, _)| has_stop(segment, tag));
    if !safe_values.is_empty() {
        spawn(write_and_report(Arc::clone(segment), safe_values));
    }
}

async fn write_and_report(segment: Arc<Segment>, safe_values: Vec<(Name, TagPath, Option<Value>)>) {
    let (cluster, node, at) = (
        segment.context.cluster.clone(),
        segment.context.me,
        clock::now(),
    );
    let lease_end = Instant::now() + segment.context.lease_handle.remaining_of(segment.session);
    let writes = join_all(
        safe_values
            .iter()
            .cloned()
            .map(|(device, tag, safe)| write(&segment, device, tag, safe)),
    );
    // The writes must start within one write timeout. A running request gets a third of it, and so
    // does the cleanup of an action.
    let interruptions = async {
        for _ in 0..2 {
            sleep(segment.context.write_timeout / 3).await;
            for (device, ..) in &safe_values {
                segment.bus_of(device).inspect(|bus| bus.interrupt(device));
            }
        }
    };
    let (writes, ()) = tokio::join!(writes, interruptions);
    sleep_until(lease_end).await;
    if !segment
        .context
        .lease_handle
        .remaining_of(segment.session)
        .is_zero()
    {
        report_drift(&segment, &writes);
    }
    drop(segment);
    if cluster.read(Machine::feature_level) >= FeatureLevel::Four {
        let tags = |is_written| {
            writes
                .iter()
                .filter(|write| write.is_written == is_written)
                .map(|write| write.tag.clone())
                .collect()
        };
        let report = AlarmCommand::ReportLeaseLoss {
            node,
            at,
            written: tags(true),
            unconfirmed: tags(false),
        };
        if let Err(error) = cluster
            .propose_with_retry(LogCommand::Alarm(report), None, |_| true)
            .await
        {
            tracing::warn!(%error, "the safe values after a late lease renewal could not be reported");
        }
    }
}

async fn write(
    segment: &Arc<Segment>,
    device: Name,
    tag: TagPath,
    safe: Option<Value>,
) -> SafeWrite {
    let (applied, replaced) = segment.context.cluster.read(|machine| {
        (
            machine.applied(),
            safe.as_ref()
                .and_then(|safe| other_setpoint(machine, &tag, safe)),
        )
    });
    let blocks_until =
        clock::boot().saturating_add(segment.context.lease_handle.remaining_of(segment.session));
    let measure = if safe.is_some() {
        "set to its safe value"
    } else {
        "stopped"
    };
    let reason =
        format!("the tag was {measure}, because its owner could not renew its lease in time");
    // No value equals NaN, so a stopped tag accepts none.
    let exempt = safe.clone().unwrap_or(Value::F64(f64::NAN));
    segment.overrides.insert(
        tag.clone(),
        Override {
            safe: exempt,
            applied,
            blocks_until,
            code: ErrorCode::WriteFailed,
            reason,
        },
    );
    let mut is_written = false;
    if has_stop(segment, &tag) {
        tracing::warn!(%tag, "the lease is about to expire: stopping the tag");
        is_written = write_stop(segment, &tag)
            .await
            .inspect_err(|error| tracing::warn!(%tag, %error, "failed to stop the tag"))
            .is_ok();
    }
    if let (Some(safe), Some(handle), Ok(name)) =
        (&safe, segment.bus_of(&device), Name::new(tag.tag()))
    {
        tracing::warn!(%tag, value = %safe, "the lease is about to expire: writing the safe value");
        let result = handle
            .write_priority(&device, &name, safe.clone(), None, || Ok(()))
            .await;
        is_written = result
            .inspect_err(|error| tracing::warn!(%tag, %error, "failed to write the safe value"))
            .is_ok();
    }
    SafeWrite {
        tag,
        safe,
        replaced,
        is_written,
    }
}

/// Records that the tags have lost their setpoints. The lease was renewed after all, so no takeover
/// will find that.
fn report_drift(segment: &Segment, writes: &[SafeWrite]) {
    let outcomes: Vec<_> = segment.context.cluster.read(|machine| {
        let replacing = writes
            .iter()
            .filter(|write| write.is_written && write.replaced.is_some());
        let replacing = replacing.filter_map(|write| Some((write, write.safe.clone()?)));
        let current = replacing
            .filter(|(write, safe)| other_setpoint(machine, &write.tag, safe) == write.replaced);
        current
            .map(|(write, actual)| (write.tag.clone(), ReconcileOutcome::DrivenSafe { actual }))
            .collect()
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
    machine
        .setpoint(tag)
        .filter(|setpoint| !setpoint.value.within(safe, 0.0))
        .map(|setpoint| setpoint.revision)
}
