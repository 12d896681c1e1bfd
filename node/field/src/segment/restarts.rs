//! Finds work whose device has restarted too quickly for a communication fault (ADR 0062). The
//! evidence is a value that is lost just after an interruption: a new connection, or a request
//! without a response. A loss alone is not enough, because an action or a user at the device can
//! change a value on purpose.
//!
//! The alarm task evaluates the polls. Work that is about to write does not wait for a poll, and
//! reads the interrupted devices itself.

use crate::segment::Segment;
use crate::telemetry::readings::Readings;
use crate::telemetry::setpoint_loss::VerifiedSetpoint;
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::outage::{OutageCheck, Work};
use labkeeper_machine::restores::RestoreRow;
use labkeeper_machine::{LogCommand, Machine};
use labkeeper_model::{Moment, Name, TagPath, Value};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// An interrupted device has been read after this time and two polls. It covers the start of a
/// Python driver.
const READ_WITHIN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Restarts {
    evidence: Mutex<Evidence>,
    /// The number of interruptions of each device when the values of all work were last read from
    /// it.
    read_after: Mutex<BTreeMap<Name, u64>>,
    /// The number of requests for a check that this node has not applied yet.
    pending: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Evidence {
    /// The number of interruptions of each device that has had any, and when it last changed.
    interruptions: BTreeMap<Name, (u64, Moment)>,
    /// Each loss counts once, so that a user can resume work in spite of it.
    lost: BTreeSet<TagPath>,
}

impl Restarts {
    /// Requests the check of the work that has just lost a value in a restart.
    pub(super) fn update(&self, segment: &Segment) {
        let mut evidence = self.evidence.lock();
        let now = clock::boot();
        let lost = segment
            .context
            .cluster
            .read(|machine| lost_tags(segment, machine));

        // This comes second, so that it includes the connection over which the loss was read.
        let previous = std::mem::take(&mut evidence.interruptions);
        for (device, count) in interruptions(segment) {
            let unchanged = previous
                .get(device)
                .copied()
                .filter(|(earlier, _)| *earlier == count);
            evidence
                .interruptions
                .insert(device.clone(), unchanged.unwrap_or((count, now)));
        }

        let new: BTreeSet<TagPath> = lost
            .difference(&evidence.lost)
            .filter(|tag| evidence.follows_interruption(segment, tag, now))
            .cloned()
            .collect();
        if !new.is_empty() {
            for work in segment
                .context
                .cluster
                .read(|machine| machine.work_using(|tag| new.contains(tag)))
            {
                self.request_check(segment, work, String::new());
            }
        }

        evidence.lost = lost;
    }

    /// Reads and evaluates the devices on which `work` relies, if they were interrupted since the
    /// last call.
    ///
    /// # Errors
    /// Fails if such a device does not respond.
    pub(crate) async fn read_interrupted(
        &self,
        segment: &Segment,
        work: &Work,
    ) -> Result<(), String> {
        for (device, count) in interruptions(segment) {
            let is_read = self.read_after.lock().get(device) == Some(&count);
            if is_read {
                continue;
            }

            let Some(bus) = segment.bus_of(device) else {
                continue;
            };
            let Some(tags) = segment
                .context
                .cluster
                .read(|machine| tags_to_read(machine, work, device))
            else {
                continue;
            };

            for tag in &tags {
                if let Err(error) = bus.read_back(device, tag).await.0
                    && !error.device_responded()
                {
                    return Err(format!(
                        "it relies on {device}/{tag}, which cannot be read: {error}"
                    ));
                }
            }

            // The first read may have opened a new connection.
            let count = bus.interruptions(device);
            self.update(segment);
            self.read_after.lock().insert(device.clone(), count);
        }
        Ok(())
    }

    /// Suspends work for the leader's check. A `problem` pauses it at once. After a takeover, the
    /// work is checked anyway.
    pub(crate) fn request_check(&self, segment: &Segment, work: Work, problem: String) {
        let cluster = segment.context.cluster.clone();
        let pending = Arc::clone(&self.pending);
        let held = segment.context.lease_handle.session();
        let session = segment.session;

        pending.fetch_add(1, Ordering::SeqCst);
        spawn(async move {
            let request = LogCommand::ReportOutageCheck(OutageCheck {
                work,
                index: OutageCheck::REQUEST,
                problem,
            });
            if let Ok(outcome) = cluster
                .propose_with_retry(request, None, |_| *held.borrow() == Some(session))
                .await
            {
                let mut applied = cluster.applied();
                // This fails only if the node is stopping.
                let _ = applied.wait_for(|index| *index >= outcome.log_index).await;
            }
            pending.fetch_sub(1, Ordering::SeqCst);
        });
    }

    /// Returns whether some work is about to be suspended.
    pub(crate) fn has_pending_request(&self) -> bool {
        self.pending.load(Ordering::SeqCst) > 0
    }
}

impl Evidence {
    fn follows_interruption(&self, segment: &Segment, tag: &TagPath, now: Moment) -> bool {
        let Some((device, spec)) = segment.site.tag(tag) else {
            return false;
        };
        let Some((_, interrupted_at)) = self.interruptions.get(tag.device()) else {
            return false;
        };

        let two_polls = device.poll_interval(spec).saturating_mul(2);
        now.saturating_since(*interrupted_at) <= READ_WITHIN.saturating_add(two_polls)
    }
}

/// Returns the devices that have had interruptions, with their number.
fn interruptions(segment: &Segment) -> Vec<(&Name, u64)> {
    let counts = segment.buses().flat_map(|(_, bus)| {
        bus.spec()
            .devices
            .keys()
            .map(move |device| (device, bus.interruptions(device)))
    });
    counts.filter(|(_, count)| *count > 0).collect()
}

/// Returns the tags that show whether a device has kept the values of all work; `None` if only
/// other work than `work` relies on it.
fn tags_to_read(machine: &Machine, work: &Work, device: &Name) -> Option<BTreeSet<Name>> {
    let users = machine.work_using(|tag| tag.device() == device.as_str());
    let needed: Vec<TagPath> = users
        .iter()
        .flat_map(|user| machine.tags_needed_on(user, device))
        .collect();
    if !needed.is_empty() && machine.tags_needed_on(work, device).is_empty() {
        return None;
    }

    let readbacks: Vec<TagPath> = needed
        .iter()
        .filter_map(|tag| VerifiedSetpoint::of(machine, tag)?.separate_readback)
        .collect();
    let readable = needed.iter().chain(&readbacks).filter(|tag| {
        machine
            .site()
            .tag(tag)
            .is_some_and(|(_, spec)| spec.access.is_readable())
    });
    Some(
        readable
            .filter_map(|tag| Name::new(tag.tag()).ok())
            .collect(),
    )
}

fn lost_tags(segment: &Segment, machine: &Machine) -> BTreeSet<TagPath> {
    let readings = Readings {
        machine,
        latest: &segment.context.latest,
        is_reachable: &|_| true,
        now: clock::now(),
    };

    let is_here = |tag: &TagPath| tag.segment() == segment.name.as_str();
    let mut lost = BTreeSet::new();
    for work in machine.work_using(is_here) {
        lost.extend(
            machine
                .tags_to_check(&work)
                .into_iter()
                .filter(|tag| is_here(tag) && is_lost(&readings, tag)),
        );

        let rows = machine
            .equal_rows_of(&work)
            .iter()
            .filter(|row| is_here(&row.tag) && has_changed(&readings, row) == Some(true));
        lost.extend(rows.map(|row| row.tag.clone()));
    }

    lost
}

/// Compares a row that a restore has omitted as equal. Its value may have been set at the device,
/// so it need not have a setpoint.
fn has_changed(readings: &Readings<'_>, row: &RestoreRow) -> Option<bool> {
    let (device, spec) = readings.machine.site().tag(&row.tag)?;
    let tolerance = spec
        .verification(&Name::new(row.tag.tag()).ok()?, &row.value)?
        .tolerance;
    let is_current = readings
        .machine
        .setpoint(&row.tag)
        .is_none_or(|setpoint| setpoint.revision == row.revision);

    if !is_current {
        return Some(false);
    }

    let value = readings.sample(&row.tag, device).value?;
    Some(!value.within(&row.value, tolerance))
}

fn is_lost(readings: &Readings<'_>, tag: &TagPath) -> bool {
    let Some(((device, spec), verified)) = readings
        .machine
        .site()
        .tag(tag)
        .zip(VerifiedSetpoint::of(readings.machine, tag))
    else {
        return false;
    };

    let sample = |tag: &TagPath| Some(readings.sample(tag, device));
    // A separate readback of a number can overshoot.
    let may_settle =
        verified.separate_readback.is_some() && !matches!(verified.setpoint.value, Value::Bool(_));
    let differs = if may_settle {
        verified.own_contradiction(sample).is_some()
    } else {
        verified.loss(sample).is_some()
    };

    differs && spec.setpoint_alarm && !verified.is_forced()
}
