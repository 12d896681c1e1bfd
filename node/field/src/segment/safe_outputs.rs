//! Writes the safe values of the tags that interlocks force, and raises `not-safe` for those that
//! are not confirmed safe.
//!
//! ```text
//!   forced tag ──► SafeWriteSchedule ──► priority lane of its bus: write, read back
//!        └───────► SafeCheck ──────────► one alarm for each device
//! ```

use super::Segment;
use super::forced_stops::{has_stop, send_stop};
use super::interlock_evaluator::InterlockEvaluation;
use super::overrides::Override;
use futures::FutureExt as _;
use futures::future::OptionFuture;
use labkeeper_drivers::bus::BusHandle;
use labkeeper_drivers::driver::{Delivery, WriteError};
use labkeeper_drivers::health::HealthState;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::alarms::OwnerAlarm;
use labkeeper_model::{ErrorCode, Moment, Name, Quality, Sample, TagPath, UncertainReason, Value};
use labkeeper_ownership::safe_check::{SafeCheck, Safety, doubt};
use labkeeper_ownership::safe_write::{OutputState, SafeWriteOutcome, SafeWriteSchedule};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{Id, JoinError, JoinSet};

/// How long a safe value waits for the device's first reading, which can show that no write is
/// needed. It is the default device timeout.
const FIRST_READING_WAIT: Duration = Duration::from_secs(1);
/// How often a forced output is read while its bus does not poll. It is the default poll interval.
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// The same after a failed read, which may have restarted the driver. It is the longest backoff of
/// a bus.
const READ_INTERVAL_FAILING: Duration = Duration::from_secs(10);
/// How long a read may delay the next write. It covers the start of a Python driver. A read does
/// not interrupt an action that blocks the bus.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a request.
enum Response {
    Write {
        interlock: Name,
        result: Result<Delivery, WriteError>,
    },
    Read {
        is_ok: bool,
    },
}

/// A tag that an interlock currently forces.
#[derive(Default)]
struct ForcedTag {
    since: Moment,
    schedule: SafeWriteSchedule,
    check: SafeCheck,
    /// The request in flight.
    request: Option<Id>,
    last_write: Option<Result<Delivery, WriteError>>,
    /// Whether the last write has not been read back yet.
    needs_read: bool,
    next_read: Moment,
    /// Whether the last read has succeeded; `None` before the first. A reading from before the trip
    /// does not show that the tag is safe.
    was_read: Option<bool>,
    /// Whether a write has been sent, whatever its outcome.
    was_sent: bool,
    /// Whether the device has accepted the safe value, or has shown it.
    is_delivered: bool,
}

/// A forced tag's place on its bus, and its readings.
struct Output {
    handle: BusHandle,
    device: Name,
    name: Name,
    /// The tag itself if it is readable, and its readback.
    readable: BTreeSet<Name>,
    tolerance: f64,
    state: OutputState,
}

/// The forced outputs of one segment.
#[derive(Default)]
pub(super) struct SafeOutputs {
    /// Each forced tag with its safe value, because an edit of that value starts a new forcing.
    forced: BTreeMap<TagPath, (Value, ForcedTag)>,
    /// At most one request for each forced tag.
    requests: JoinSet<(TagPath, Response)>,
    /// The tags whose safe values were written but not reported yet, each with its interlock.
    pub(super) unreported: BTreeSet<(Name, TagPath)>,
}

impl SafeOutputs {
    /// Starts the requests that are due. Returns the state of each forced tag.
    pub(super) fn update(
        &mut self,
        segment: &Arc<Segment>,
        evaluation: &InterlockEvaluation,
    ) -> Vec<(TagPath, Safety)> {
        self.forced.retain(|tag, (safe, _)| {
            evaluation
                .forced
                .get(tag)
                .is_some_and(|(wanted, _)| wanted == safe)
        });
        // The lane keeps this order, so repeated writes come after first ones.
        let mut outputs: Vec<_> = evaluation.forced.iter().collect();
        outputs.sort_by_key(|(tag, _)| {
            self.forced
                .get(*tag)
                .map_or(0, |(_, forced)| forced.schedule.attempts())
        });
        outputs
            .into_iter()
            .map(|(tag, (safe, interlock))| {
                (tag.clone(), self.force(segment, tag, safe, interlock))
            })
            .collect()
    }

    /// Starts a new forcing for all other tags. A reconfigured tag may be a different output.
    pub(super) fn retain(&mut self, is_unchanged: impl Fn(&TagPath) -> bool) {
        self.forced.retain(|tag, _| is_unchanged(tag));
    }

    /// Returns the safe value of a forced tag if its device has not got it yet.
    pub(super) fn undelivered(&self, tag: &TagPath) -> Option<&Value> {
        self.forced
            .get(tag)
            .filter(|(_, forced)| !forced.is_delivered)
            .map(|(safe, _)| safe)
    }

    fn force(
        &mut self,
        segment: &Arc<Segment>,
        tag: &TagPath,
        safe: &Value,
        interlock: &Name,
    ) -> Safety {
        let now = clock::boot();
        let (_, forced) = self.forced.entry(tag.clone()).or_insert_with(|| {
            let applied = segment.context.cluster.read(Machine::applied);
            let (code, reason) = (
                ErrorCode::InterlockTripped,
                format!("interlock {interlock}: it tripped after the command was accepted"),
            );
            segment.overrides.insert(
                tag.clone(),
                Override {
                    safe: safe.clone(),
                    applied,
                    blocks_until: now,
                    code,
                    reason,
                },
            );
            (
                safe.clone(),
                ForcedTag {
                    since: now,
                    ..ForcedTag::default()
                },
            )
        });
        let is_unchecked = forced.was_read == Some(false) && !forced.was_sent;
        let Some(output) = Output::find(segment, tag, safe, is_unchecked) else {
            return forced
                .check
                .handle(Some("its device has no bus".into()), now);
        };
        // A tag that is held after a restore is not written, because the restored interlock may be
        // out of date.
        let is_held = segment
            .context
            .cluster
            .read(|machine| machine.has_restore_hold(tag));
        let safety = forced
            .check
            .handle(forced.doubt(safe, &output, is_held), now);
        let may_write = !is_held
            && (output.is_read() || now.saturating_since(forced.since) >= FIRST_READING_WAIT);
        let tag = tag.clone();
        if forced.request.is_some() {
            return safety;
        }
        if (forced.was_read.is_some() || forced.last_write.is_some())
            && output.is_set_to(safe)
            && !std::mem::replace(&mut forced.is_delivered, true)
            && forced.was_sent
        {
            // The write has arrived, although its response did not.
            self.unreported.insert((interlock.clone(), tag.clone()));
        }
        let needs_check = may_write && forced.was_read.is_none() && forced.last_write.is_none();
        if may_write
            && !forced.needs_read
            && forced
                .schedule
                .is_due(safe, output.tolerance, &output.state, now)
        {
            if !matches!(forced.last_write, Some(Err(_))) {
                tracing::warn!(%tag, value = %safe, %interlock, "an interlock has tripped: writing the safe value");
            }
            // A moving device may refuse a new target. A move to the safe value is not interrupted.
            let is_bound_for_safe = output
                .state
                .output
                .as_ref()
                .and_then(|sample| sample.value.as_ref())
                .is_some_and(|own| own.within(safe, output.tolerance));
            let needs_stop = has_stop(segment, &tag)
                && !is_bound_for_safe
                && !matches!(forced.last_write, Some(Ok(_)));
            let stop =
                OptionFuture::from(needs_stop.then(|| send_stop(Arc::clone(segment), tag.clone())));
            let write = output.write(safe.clone(), interlock.clone());
            forced.request = Some(
                self.requests
                    .spawn(stop.then(|_| write).map(|response| (tag, response)))
                    .id(),
            );
        } else if needs_check
            || forced.needs_read
            || (!output.handle.is_running() && now >= forced.next_read)
        {
            let read = output.read(if needs_check {
                FIRST_READING_WAIT
            } else {
                READ_TIMEOUT
            });
            forced.request = Some(
                self.requests
                    .spawn(read.map(|response| (tag, response)))
                    .id(),
            );
        }
        safety
    }

    /// Waits for the end of a request, and records its result. It is cancel safe.
    pub(super) async fn next_response(&mut self) {
        let Some(ended) = self.requests.join_next_with_id().await else {
            return std::future::pending().await;
        };
        self.handle_ended(ended);
        while let Some(ended) = self.requests.try_join_next_with_id() {
            self.handle_ended(ended);
        }
    }

    fn handle_ended(&mut self, ended: Result<(Id, (TagPath, Response)), JoinError>) {
        let (id, (tag, response)) = match ended {
            Ok(ended) => ended,
            Err(panic) => {
                for (_, forced) in self.forced.values_mut() {
                    forced.request = forced.request.filter(|id| *id != panic.id());
                }
                return;
            }
        };
        if let Response::Write {
            interlock,
            result: Ok(_),
        } = &response
        {
            self.unreported.insert((interlock.clone(), tag.clone()));
        }
        // A request from an earlier trip says nothing about the current one.
        if let Some((_, forced)) = self
            .forced
            .get_mut(&tag)
            .filter(|(_, forced)| forced.request == Some(id))
        {
            forced.handle_response(&tag, response);
        }
    }
}

impl ForcedTag {
    fn doubt(&self, safe: &Value, output: &Output, is_held: bool) -> Option<String> {
        let doubt = doubt(
            safe,
            output.tolerance,
            &output.state,
            self.last_write == Some(Ok(Delivery::Confirmed)),
        )?;
        Some(match &self.last_write {
            _ if is_held => format!("{doubt}, and it is held after a restore"),
            Some(Err(error)) => format!("{doubt}, and the write was {error}"),
            _ => doubt.to_owned(),
        })
    }

    fn handle_response(&mut self, tag: &TagPath, response: Response) {
        self.request = None;
        match response {
            Response::Read { is_ok } => {
                (self.needs_read, self.was_read) = (false, Some(is_ok));
                self.next_read = clock::boot().saturating_add(if is_ok {
                    READ_INTERVAL
                } else {
                    READ_INTERVAL_FAILING
                });
            }
            Response::Write { result, .. } => {
                // Only the first of consecutive failures is logged, because there can be one each
                // second.
                match (&result, matches!(self.last_write, Some(Err(_)))) {
                    (Err(error), false) => {
                        tracing::warn!(%tag, %error, "failed to write the safe value")
                    }
                    (Ok(_), true) => {
                        tracing::info!(%tag, "the safe value was written after earlier failures")
                    }
                    _ => {}
                }
                let outcome = match &result {
                    Ok(_) => SafeWriteOutcome::Written,
                    Err(WriteError::NotSent(_)) => SafeWriteOutcome::NotSent,
                    Err(WriteError::MayHaveReached(error)) if !error.device_responded() => {
                        SafeWriteOutcome::Unanswered
                    }
                    Err(_) => SafeWriteOutcome::Unconfirmed,
                };
                self.schedule.handle_outcome(outcome);
                self.needs_read = outcome != SafeWriteOutcome::NotSent;
                self.was_sent |= self.needs_read;
                self.is_delivered |= result.is_ok();
                self.last_write = Some(result);
            }
        }
    }
}

impl Output {
    fn find(segment: &Segment, tag: &TagPath, safe: &Value, is_unchecked: bool) -> Option<Self> {
        let (device, name) = (Name::new(tag.device()).ok()?, Name::new(tag.tag()).ok()?);
        let (handle, (device_spec, spec)) =
            (segment.bus_of(&device)?.clone(), segment.site.tag(tag)?);
        let output = spec.access.is_readable().then(|| name.clone());
        let (readback, tolerance) = spec
            .verification(&name, safe)
            .map_or((None, 0.0), |verify| {
                (Some(verify.readback), verify.tolerance)
            });
        // These readings were taken since the segment was opened, and no deadband hides a change in
        // them.
        let inputs = segment.inputs();
        let sample = |name: &Name| {
            let (input, time) =
                inputs.timed_input(&TagPath::new(&device_spec.segment, &device, name))?;
            // A write that was in flight at the trip may have switched the output on after this
            // reading.
            let is_outdated = is_unchecked
                || handle
                    .last_reading(device.as_str(), name.as_str())
                    .is_some_and(|(_, is_outdated)| is_outdated);
            let quality = if is_outdated && input.quality == Quality::Good {
                Quality::Uncertain(UncertainReason::Stale)
            } else {
                input.quality
            };
            Some(Sample {
                time,
                value: input.value,
                quality,
            })
        };
        let is_offline = handle
            .stats()
            .devices
            .get(&device)
            .is_some_and(|stats| stats.health == HealthState::Offline);
        let state = OutputState {
            output: output.as_ref().and_then(sample),
            readback: readback.as_ref().and_then(sample),
            is_offline,
        };
        Some(Self {
            handle,
            device,
            name,
            readable: output.into_iter().chain(readback).collect(),
            tolerance,
            state,
        })
    }

    fn is_set_to(&self, safe: &Value) -> bool {
        let good = self
            .state
            .output
            .iter()
            .chain(&self.state.readback)
            .find(|sample| sample.quality == Quality::Good);
        good.and_then(|sample| sample.value.as_ref())
            .is_some_and(|value| value.within(safe, self.tolerance))
    }

    fn is_read(&self) -> bool {
        self.handle
            .watch_milestones()
            .borrow()
            .get(&self.device)
            .is_some_and(|reached| reached.first_reading_at.is_some())
    }

    async fn write(self, safe: Value, interlock: Name) -> Response {
        let result = self
            .handle
            .write_priority(&self.device, &self.name, safe, None, || Ok(()))
            .await;
        Response::Write {
            interlock,
            result: result.map(|receipt| receipt.delivery),
        }
    }

    /// Reads the output and its readback. The next evaluation sees the samples.
    async fn read(self, within: Duration) -> Response {
        let mut is_ok = true;
        for name in &self.readable {
            is_ok &= matches!(
                tokio::time::timeout(within, self.handle.read_priority(&self.device, name)).await,
                Ok(Ok(_))
            );
        }
        Response::Read { is_ok }
    }
}

/// Raises `not-safe` for each device with an output that is not confirmed safe. Clears it for the
/// devices that have no pending output.
pub(super) fn update_alarms(segment: &Segment, outputs: &[(TagPath, Safety)]) {
    let mut causes: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (tag, safety) in outputs
        .iter()
        .filter(|(_, safety)| *safety != Safety::Confirmed)
    {
        let of_device = causes.entry(tag.device()).or_default();
        if let Safety::NotConfirmed(cause) = safety {
            of_device.insert(format!("{tag} is not confirmed safe: {cause}"));
        }
    }
    for (device, _) in segment
        .site
        .devices
        .iter()
        .filter(|(_, device)| device.segment.as_str() == segment.name)
    {
        let text = causes
            .remove(device.as_str())
            .map(|causes| Vec::from_iter(causes).join("; "));
        if text.as_deref() != Some("") {
            segment.owner_alarms.set(OwnerAlarm::NotSafe, device, text);
        }
    }
}
