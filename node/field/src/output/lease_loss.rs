//! Sends the stops and safe values of devices with `on_lease_loss = "safe"` shortly before the
//! lease ends, and reports that afterwards.
//!
//! The report needs a leader, which the node may reach only long after the segment was stopped. Its
//! task is therefore not part of the segment's subtree.

use super::{Link, Source, drive, output_spec};
use crate::segment::Segment;
use futures::future::join_all;
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::{AlarmCommand, FeatureLevel, LogCommand, Machine, ReconcileOutcome};
use labkeeper_model::site::OnLeaseLoss;
use labkeeper_model::{Name, Revision, TagPath, Value};
use labkeeper_ownership::output::{Cause, Demand, Facts, Forcing, Operation, Report};
use std::sync::Arc;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::Instrument as _;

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

/// The demand on one output.
struct LeaseLoss {
    link: Link,
    outcome: SafeWrite,
}

/// Starts the writes. Call it while the lease still allows them.
pub(crate) fn write_safe_values(segment: &Arc<Segment>) {
    let mut outputs: Vec<_> = segment
        .site
        .tags_of(&segment.name)
        .filter(|(_, device, _)| device.on_lease_loss == OnLeaseLoss::Safe)
        .filter_map(|(tag, ..)| LeaseLoss::new(segment, tag))
        .collect();

    // A slow stop must not use up the time for the other outputs.
    outputs.sort_by_key(|output| output.link.spec.has_stop);
    if !outputs.is_empty() {
        spawn(write_and_report(Arc::clone(segment), outputs).in_current_span());
    }
}

async fn write_and_report(segment: Arc<Segment>, outputs: Vec<LeaseLoss>) {
    let cluster = segment.context.cluster.clone();
    let node = segment.context.me;
    let at = clock::now();
    let lease_end = Instant::now() + segment.context.lease_handle.remaining_of(segment.session);

    let devices: Vec<Name> = outputs
        .iter()
        .map(|output| output.link.device.clone())
        .collect();
    let writes = join_all(outputs.into_iter().map(LeaseLoss::run));
    // The writes must start within one write timeout. A running request gets a third of it, and so
    // does the cleanup of an action.
    let interruptions = async {
        for _ in 0..2 {
            sleep(segment.context.write_timeout / 3).await;
            for device in &devices {
                if let Some(bus) = segment.bus_of(device) {
                    bus.interrupt(device);
                }
            }
        }
    };
    let (writes, ()) = tokio::join!(writes, interruptions);

    // Only the end of the lease shows whether a late renewal has kept the segment on this node.
    sleep_until(lease_end).await;
    let remaining = segment.context.lease_handle.remaining_of(segment.session);
    let was_renewed = !remaining.is_zero();
    tracing::debug!(
        was_renewed,
        outputs = writes.len(),
        "checked whether a late renewal has followed the safe values"
    );
    if was_renewed {
        report_drift(&segment, &writes);
    }
    // The report can wait for a leader for a long time, and must not keep the segment in memory.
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

impl LeaseLoss {
    /// Adds the demand. Returns `None` if the tag has neither a safe value nor a stop.
    fn new(segment: &Arc<Segment>, tag: TagPath) -> Option<Self> {
        let spec = output_spec(segment, &tag)?;
        let safe = spec.safe_value();
        let (applied, replaced) = segment.context.cluster.read(|machine| {
            let replaced = safe
                .as_ref()
                .and_then(|safe| other_setpoint(machine, &tag, safe));
            (machine.applied(), replaced)
        });

        let now = clock::boot();
        let remaining = segment.context.lease_handle.remaining_of(segment.session);
        let measure = match safe {
            Some(_) => "set to its safe value",
            None => "stopped",
        };
        let forcing = Forcing {
            cause: Cause::LeaseLoss,
            applied,
            reason: format!(
                "the tag was {measure}, because its owner could not renew its lease in time"
            ),
            blocks_until: now.saturating_add(remaining),
            was_set: true,
        };

        let demand = Demand::forcing(spec.clone(), forcing, now)?;
        Some(Self {
            link: Link::open(segment, spec, demand)?,
            outcome: SafeWrite {
                tag,
                safe,
                replaced,
                is_written: false,
            },
        })
    }

    async fn run(mut self) -> SafeWrite {
        tracing::warn!(tag = %self.outcome.tag, "the lease is about to expire: making the tag safe");
        drive(&mut self).await;
        self.outcome
    }
}

impl Source for LeaseLoss {
    fn link(&self) -> &Link {
        &self.link
    }

    fn facts(&mut self) -> Facts {
        self.link.facts()
    }

    async fn report(&mut self, reports: Vec<Report>, _: &Operation) -> bool {
        for report in reports {
            self.outcome.is_written = report == Report::Forced;
            if let Report::NotForced(error) = report {
                tracing::warn!(tag = %self.outcome.tag, %error, "failed to make the tag safe");
            }
        }
        true
    }
}

/// Records that the tags have lost their setpoints. The lease was renewed after all, so no takeover
/// will find that.
fn report_drift(segment: &Segment, writes: &[SafeWrite]) {
    let mut outcomes = vec![];
    segment.context.cluster.read(|machine| {
        for write in writes {
            if !write.is_written || write.replaced.is_none() {
                continue;
            }
            let Some(safe) = &write.safe else {
                continue;
            };

            // A setpoint that was committed after the safe value must not be marked as lost.
            let is_same_setpoint = other_setpoint(machine, &write.tag, safe) == write.replaced;
            if is_same_setpoint {
                let actual = safe.clone();
                outcomes.push((write.tag.clone(), ReconcileOutcome::DrivenSafe { actual }));
            }
        }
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

/// Returns the revision of the tag's setpoint, unless that setpoint is the safe value.
fn other_setpoint(machine: &Machine, tag: &TagPath, safe: &Value) -> Option<Revision> {
    machine
        .setpoint(tag)
        .filter(|setpoint| !setpoint.value.within(safe, 0.0))
        .map(|setpoint| setpoint.revision)
}
