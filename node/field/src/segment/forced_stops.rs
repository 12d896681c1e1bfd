//! Stops the tags of tripped interlocks that have a stop action and no safe value.

use super::Segment;
use super::overrides::Override;
use crate::execute::settling::is_settling;
use futures::FutureExt as _;
use labkeeper_drivers::driver::Delivery;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_model::{ErrorCode, Moment, Name, Sample, TagPath, Value};
use labkeeper_ownership::arrival::Motion;
use labkeeper_ownership::forced_stop::ForcedStop;
use labkeeper_ownership::job::current_value;
use labkeeper_ownership::safe_check::{SafeCheck, Safety};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::task::JoinSet;

#[derive(Default)]
struct StoppedTag {
    stop: ForcedStop,
    check: SafeCheck,
    /// The stop in flight. It is also completed after a short trip.
    request: JoinSet<(Name, Result<(), String>)>,
    is_reported: bool,
    may_move: bool,
}

/// The stopped tags of one segment.
#[derive(Default)]
pub(super) struct ForcedStops(BTreeMap<TagPath, StoppedTag>);

impl ForcedStops {
    /// Sends the stops that are due, and returns the state of each stopped tag. `tripped` has the
    /// interlock of each tag of a tripped interlock. A tag is added to `unreported` when its device
    /// has accepted a stop.
    pub(super) fn update(
        &mut self,
        segment: &Arc<Segment>,
        tripped: &BTreeMap<TagPath, Name>,
        unreported: &mut BTreeSet<(Name, TagPath)>,
    ) -> Vec<(TagPath, Safety)> {
        self.0.retain(|tag, stopped| {
            if let Some(Ok((interlock, outcome))) = stopped.request.try_join_next() {
                if outcome.is_ok() && !std::mem::replace(&mut stopped.is_reported, true) {
                    unreported.insert((interlock, tag.clone()));
                }
                stopped.stop.handle_outcome(outcome);
            }
            tripped.contains_key(tag) || !stopped.request.is_empty()
        });
        let is_stopped = |tag: &TagPath| {
            segment
                .site
                .tag(tag)
                .is_some_and(|(_, spec)| spec.safe.is_none())
                && has_stop(segment, tag)
        };
        tripped
            .iter()
            .filter(|(tag, _)| is_stopped(tag))
            .map(|(tag, interlock)| (tag.clone(), self.force(segment, tag, interlock, tripped)))
            .collect()
    }

    /// Starts a new stop for all other tags. A reconfigured tag may be a different output.
    pub(super) fn retain(&mut self, is_unchanged: impl Fn(&TagPath) -> bool) {
        self.0.retain(|tag, _| is_unchanged(tag));
    }

    /// Returns whether a tag's device has neither accepted its stop nor come to rest.
    pub(super) fn is_undelivered(&self, tag: &TagPath) -> bool {
        self.0
            .get(tag)
            .is_some_and(|stopped| !stopped.is_reported && stopped.may_move)
    }

    fn force(
        &mut self,
        segment: &Arc<Segment>,
        tag: &TagPath,
        interlock: &Name,
        tripped: &BTreeMap<TagPath, Name>,
    ) -> Safety {
        let now = clock::boot();
        let stopped = self.0.entry(tag.clone()).or_insert_with(|| {
            tracing::warn!(%tag, %interlock, "an interlock has tripped: stopping the tag");
            let applied = segment.context.cluster.read(Machine::applied);
            let (code, reason) = (
                ErrorCode::InterlockTripped,
                format!("interlock {interlock}: it tripped after the command was accepted"),
            );
            // No value equals NaN, so no earlier command is exempt.
            segment.overrides.insert(
                tag.clone(),
                Override {
                    safe: Value::F64(f64::NAN),
                    applied,
                    blocks_until: now,
                    code,
                    reason,
                },
            );
            StoppedTag::default()
        });
        let motion = motion(segment, tag, &mut stopped.stop, now).unwrap_or_default();
        stopped.may_move = matches!(motion, Motion::Moving(_) | Motion::Unreadable(_));
        let doubt = stopped.stop.doubt(motion);
        if doubt.is_some()
            && stopped.request.is_empty()
            && stopped.stop.is_due(now)
            && !(stopped.is_reported && stops_safe_move(segment, tag, tripped))
        {
            let interlock = interlock.clone();
            stopped.request.spawn(
                send_stop(Arc::clone(segment), tag.clone()).map(|outcome| (interlock, outcome)),
            );
        }
        stopped.check.handle(doubt, now)
    }
}

/// Returns what the latest readings show about a tag's move, or `None` if it has neither `done` nor
/// a readback.
fn motion(segment: &Segment, tag: &TagPath, stop: &mut ForcedStop, now: Moment) -> Option<Motion> {
    let (device, spec) = segment.site.tag(tag)?;
    let sample = |name: &Name| {
        let (input, time) = segment.inputs().timed_input(&tag.sibling(name)?)?;
        Some(Sample {
            time,
            value: input.value,
            quality: input.quality,
        })
    };
    let name = Name::new(tag.tag()).ok()?;
    let readback = spec
        .verify
        .as_ref()
        .map(|verify| &verify.readback)
        .or(spec.access.is_readable().then_some(&name))?;
    let (poll, readback) = (
        device.tags.get(readback)?.poll.unwrap_or(device.poll),
        sample(readback),
    );
    let value = readback.as_ref().and_then(current_value);
    let motion = stop.motion_of_readback(
        value.and_then(|value| Some((value, spec.verification(&name, value)?.tolerance))),
        poll,
        now,
    );
    let Some(done) = &spec.done else {
        return Some(motion);
    };
    Some(stop.combine(
        Motion::of_done(
            done,
            device,
            sample(&done.tag).ok_or_else(|| "it has no reading".to_owned()),
        ),
        motion,
    ))
}

/// Returns whether a tag's stop action would also stop another tag on its way to its safe value.
fn stops_safe_move(segment: &Segment, tag: &TagPath, tripped: &BTreeMap<TagPath, Name>) -> bool {
    let is_on_its_way = |other: &TagPath| {
        let (_, spec) = segment
            .site
            .tag(other)
            .filter(|_| tripped.contains_key(other))?;
        let safe = spec.safe.as_ref()?;
        let verify = spec.verification(&Name::new(other.tag()).ok()?, safe)?;
        let (input, _) = segment
            .inputs()
            .timed_input(&other.sibling(&verify.readback)?)?;
        Some(!input.value?.within(safe, verify.tolerance))
    };
    segment.site.stop_action(tag).is_some_and(|action| {
        segment
            .site
            .stopped_by(&action)
            .iter()
            .any(|other| is_on_its_way(other) == Some(true))
    })
}

pub(super) fn has_stop(segment: &Segment, tag: &TagPath) -> bool {
    segment
        .context
        .cluster
        .read(|machine| machine.stop_action(tag).is_some())
}

/// Sends a tag's stop action, and fails if its driver knows that the device still moves.
pub(super) async fn send_stop(segment: Arc<Segment>, tag: TagPath) -> Result<(), String> {
    write_stop(&segment, &tag).await?;
    if is_settling(&segment, &tag).await {
        Err("accepted, but the device is not at rest".into())
    } else {
        Ok(())
    }
}

/// Writes a tag's stop action in the priority lane.
pub(super) async fn write_stop(segment: &Segment, tag: &TagPath) -> Result<(), String> {
    let find = || {
        let action = segment.site.stop_action(tag)?;
        let (device, value) = (
            Name::new(action.device()).ok()?,
            segment.site.tag(&action)?.1.stop_value()?,
        );
        Some((
            segment.bus_of(&device)?.clone(),
            device,
            value,
            Name::new(action.tag()).ok()?,
        ))
    };
    let (handle, device, value, action) = find().ok_or("not sent: its device has no bus")?;
    let receipt = handle
        .write_priority(&device, &action, value, None, || Ok(()))
        .await
        .map_err(|error| error.to_string())?;
    if receipt.delivery == Delivery::Forwarded {
        Err("not confirmed by the device".into())
    } else {
        Ok(())
    }
}
