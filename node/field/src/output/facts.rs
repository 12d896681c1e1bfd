//! Collects what the owner knows about an output, without a request to its device.

use super::Link;
use labkeeper_drivers::health::HealthState;
use labkeeper_host::clock;
use labkeeper_model::{Name, Quality, Sample, TagPath, UncertainReason, Value};
use labkeeper_ownership::arrival::Motion;
use labkeeper_ownership::output::Facts;
use labkeeper_ownership::safe_write::OutputState;

impl Link {
    /// Returns the facts that every demand needs.
    pub(crate) fn facts(&self) -> Facts {
        Facts {
            now: clock::boot(),
            time: clock::now(),
            interruptions: self.bus.interruptions(&self.device),
            ..Facts::default()
        }
    }

    /// Adds the interlocks' verdict on a target. Returns `false` while that is unknown, as it is
    /// right after a takeover.
    pub(crate) fn add_verdict(&self, target: &Value, facts: &mut Facts) -> bool {
        match self
            .segment
            .interlocks
            .check_command(self.spec.path(), target)
        {
            Some(blocked) if blocked.is_known => facts.blocked = Some(blocked.reason),
            Some(_) => return false,
            None => {}
        }
        true
    }

    pub(super) fn forcing_facts(&mut self) -> Facts {
        self.follow_edit();

        let is_offline = self.bus.read_stats(|stats| {
            let device = stats.devices.get(&self.device);
            device.is_some_and(|device| device.health == HealthState::Offline)
        });
        let readings = OutputState {
            output: self.spec.own_reading().and_then(|tag| self.current(tag)),
            readback: self.spec.readback().and_then(|tag| self.current(tag)),
            is_offline,
            needs_write: false,
        };
        let position = self.spec.separate_position();
        let safe = self.spec.safe_value();
        let effect = safe.and_then(|safe| self.spec.separate_reading(&safe));

        let done = self.spec.tag().done.as_ref().map(|done| {
            let reading = self.latest(&done.tag).ok_or("it has no reading".to_owned());
            Motion::of_done(done, self.spec.device(), reading)
        });
        let milestones = self.bus.watch_milestones();
        let reached = milestones.borrow().get(&self.device).copied();

        // The restored safe value or interlock may be out of date.
        let cluster = &self.segment.context.cluster;
        let is_held = cluster.read(|machine| machine.has_restore_hold(self.spec.path()));

        Facts {
            is_held,
            readings,
            position: position.and_then(|tag| self.current(tag)),
            effect: effect.and_then(|tag| self.latest(tag)),
            done: done.unwrap_or_default(),
            is_read: reached.is_some_and(|reached| reached.first_reading_at.is_some()),
            is_polled: self.bus.is_running(),
            stops_safe_move: self.spec.tag().safe.is_none() && self.stops_safe_move(),
            ..self.facts()
        }
    }

    /// Returns the latest reading since the segment was opened. No deadband hides a change in it.
    pub(super) fn latest(&self, name: &Name) -> Option<Sample> {
        let tag = self.spec.path().sibling(name)?;
        let (input, time) = self.segment.inputs().timed_input(&tag)?;
        Some(Sample {
            time,
            value: input.value,
            quality: input.quality,
        })
    }

    /// Like [`Self::latest`], but a reading from before the last write is stale. That write may
    /// have switched the output on.
    fn current(&self, name: &Name) -> Option<Sample> {
        let mut sample = self.latest(name)?;
        let last = self.bus.last_reading(self.device.as_str(), name.as_str());

        if sample.quality == Quality::Good && last.is_some_and(|(_, is_outdated)| is_outdated) {
            sample.quality = Quality::Uncertain(UncertainReason::Stale);
        }
        Some(sample)
    }

    /// Returns whether this output's stop action would also stop an output that has not reached its
    /// forced safe value yet.
    fn stops_safe_move(&self) -> bool {
        let site = &self.segment.site;
        let Some(action) = site.stop_action(self.spec.path()) else {
            return false;
        };

        let is_on_its_way = |other: &TagPath| {
            let safe = self.segment.outputs.forced_value(other)?;
            let (_, spec) = site.tag(other)?;
            let verify = spec.verification(&Name::new(other.tag()).ok()?, &safe)?;
            let readback = other.sibling(&verify.readback)?;
            let (input, _) = self.segment.inputs().timed_input(&readback)?;
            Some(!input.value?.within(&safe, verify.tolerance))
        };

        let stopped = site.stopped_by(&action);
        stopped.iter().any(|tag| is_on_its_way(tag) == Some(true))
    }
}
