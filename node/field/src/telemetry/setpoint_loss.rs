//! Decides whether a device still has a verified setpoint, and finds the cause if it does not. This
//! module does no I/O.
//!
//! The result is derived from the replicated setpoint and the latest samples whenever it is needed,
//! and is never stored. It therefore agrees with the value that is shown beside it, and costs no
//! log entry.

use super::readings::Readings;
use labkeeper_drivers::capabilities;
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::{FeatureLevel, Machine, ReconcileOutcome, Setpoint};
use labkeeper_model::site::{AlarmKind, DeviceSpec, POSITION_LAG_MAX, TagSpec, Takeover, Verify};
use labkeeper_model::{
    AlarmId, BadReason, CommandState, Name, Quality, Sample, SystemAlarm, TagPath, Timestamp, Value,
};
use labkeeper_ownership::job::current_value;
use std::time::Duration;

/// The factor on the tolerance of a separate readback. Such a reading is verified as it enters the
/// tolerance, so its noise would take it out again at once. A margin of one more tolerance covers
/// any noise that allows a reliable verification.
const SEPARATE_READBACK_MARGIN: f64 = 2.0;
/// How long a device must differ before `setpoint-lost` is raised. It is twice the duration of a
/// takeover, whose policy may write the setpoint again.
pub(crate) const RAISE_AFTER: Duration = Duration::from_secs(5);
/// The longest poll interval at which a run waits for the judgement of a reading. That takes two
/// polls, and a run waits for a minute at most.
const AWAITED_POLL_MAX: Duration = Duration::from_secs(10);

/// How a device differs from a setpoint that it once had.
#[derive(Clone, Debug, PartialEq)]
pub struct SetpointLoss {
    /// The value of the tag or of its readback.
    pub actual: Value,
    /// The cause, if it is known.
    pub cause: Option<String>,
}

/// A verified setpoint, with the rule by which readings are compared with it.
pub struct VerifiedSetpoint<'a> {
    machine: &'a Machine,
    path: &'a TagPath,
    device: &'a DeviceSpec,
    spec: &'a TagSpec,
    pub setpoint: &'a Setpoint,
    pub(crate) verify: Verify,
    /// The readback tag, unless that is the tag itself.
    pub(crate) separate_readback: Option<TagPath>,
}

impl<'a> VerifiedSetpoint<'a> {
    /// Returns the setpoint of a tag, if it was verified and can be read back.
    pub fn of(machine: &'a Machine, path: &'a TagPath) -> Option<Self> {
        let setpoint = machine
            .setpoint(path)
            .filter(|setpoint| setpoint.state == CommandState::Verified)?;
        let (device, spec) = machine
            .site()
            .tag(path)
            .filter(|(_, spec)| spec.access.is_writable() && spec.action.is_none())?;

        let mut verify = spec.verification(&Name::new(path.tag()).ok()?, &setpoint.value)?;
        let mut separate_readback = None;
        if verify.readback.as_str() != path.tag() {
            separate_readback = Some(TagPath::new(
                &device.segment,
                &Name::new(path.device()).ok()?,
                &verify.readback,
            ));
            verify.tolerance *= SEPARATE_READBACK_MARGIN;
        }

        Some(Self {
            machine,
            path,
            device,
            spec,
            setpoint,
            verify,
            separate_readback,
        })
    }

    /// Returns the tag whose reading verified the setpoint.
    pub(crate) fn readback(&self) -> &TagPath {
        self.separate_readback.as_ref().unwrap_or(self.path)
    }

    /// Returns whether a value that was read at `time` contradicts the setpoint. A reading from
    /// before the verification does not.
    pub(crate) fn is_contradicted_by(&self, value: &Value, time: Timestamp) -> bool {
        !value.within(&self.setpoint.value, self.verify.tolerance) && time > self.verified_at()
    }

    /// Compares the setpoint with the latest samples, which `sample_of` returns.
    pub fn loss(&self, sample_of: impl Fn(&TagPath) -> Option<Sample>) -> Option<SetpointLoss> {
        let contradiction = |Sample { value, time, .. }: Sample| {
            value.filter(|value| self.is_contradicted_by(value, time))
        };

        let own = self.own_contradiction(&sample_of);
        let readback = sample_of(self.readback()).filter(|sample| sample.value.is_some());
        let actual = match (own.and_then(|sample| sample.value), readback) {
            (Some(value), _) => value,
            (None, Some(readback)) => contradiction(readback)?,
            (None, None) => self.recorded_difference()?,
        };
        Some(SetpointLoss {
            cause: self.cause(&actual),
            actual,
        })
    }

    /// Returns the tag's own sample, if the tag has a separate readback and the sample contradicts
    /// the setpoint.
    pub(crate) fn own_contradiction(
        &self,
        sample_of: impl Fn(&TagPath) -> Option<Sample>,
    ) -> Option<Sample> {
        // A flag with a separate readback is often a command bit, which the device resets.
        if self.separate_readback.is_none() || matches!(self.setpoint.value, Value::Bool(_)) {
            return None;
        }

        let sample = sample_of(self.path).filter(|sample| sample.quality == Quality::Good)?;
        self.is_contradicted_by(sample.value.as_ref()?, sample.time)
            .then_some(sample)
    }

    /// Returns whether the readback shows the output itself. Any other one, such as a temperature,
    /// may drift while the output stays.
    pub(crate) fn is_readback_prompt(&self) -> bool {
        self.machine.has_prompt_readback(self.path)
    }

    fn has_slow_readback(&self) -> bool {
        self.separate_readback.is_some() && self.verify.timeout > POSITION_LAG_MAX
    }

    /// Returns the sample which shows that the output itself has left a value that it once had.
    pub(crate) fn departure(
        &self,
        sample_of: impl Fn(&TagPath) -> Option<Sample>,
    ) -> Option<Sample> {
        if let Some(own) = self.own_contradiction(&sample_of) {
            return Some(own);
        }

        // After `done`, a distant position is not one that is still on its way.
        if self.spec.done.is_some()
            && let Some(position) = self.unverified_position(&sample_of)
        {
            return Some(position);
        }

        let readback = sample_of(self.readback())?;
        let has_left = self.is_contradicted_by(reported_value(&readback)?, readback.time);
        let is_output = self.is_readback_prompt() || self.distant_position(&sample_of).is_some();
        (has_left && is_output).then_some(readback)
    }

    /// Returns the sample of a position that is not the readback, if it alone contradicts the
    /// setpoint. Such a position may not have arrived yet.
    ///
    /// A slow readback overrules it, as the field of a persistent magnet does the empty leads.
    pub(crate) fn unverified_position(
        &self,
        sample_of: impl Fn(&TagPath) -> Option<Sample>,
    ) -> Option<Sample> {
        self.distant_position(sample_of)
            .filter(|_| !self.has_slow_readback())
    }

    fn distant_position(&self, sample_of: impl Fn(&TagPath) -> Option<Sample>) -> Option<Sample> {
        let position = self.spec.measured_position(self.path.tag())?;
        if *position == self.verify.readback {
            return None;
        }

        let mut tolerance = self.verify.tolerance;
        if self.separate_readback.is_none() {
            tolerance *= SEPARATE_READBACK_MARGIN;
        }

        let sample = sample_of(&self.path.sibling(position)?)?;
        let is_distant = !sample
            .value
            .as_ref()?
            .within(&self.setpoint.value, tolerance);
        let is_usable = !matches!(sample.quality, Quality::Bad(_)) || has_device_error(&sample);
        (is_distant && is_usable && sample.time > self.verified_at()).then_some(sample)
    }

    /// Returns whether the tag's own discrepancy alarm replaces `setpoint-lost`. It does not after a
    /// takeover or an interlock has left another value. Nor does it in a run, which it cannot pause.
    pub(crate) fn has_own_alarm(&self) -> bool {
        let mut alarms = self.spec.alarms.iter();
        if !alarms.any(|alarm| matches!(alarm.kind, AlarmKind::Discrepancy { .. })) {
            return false;
        }

        let may_pause_run = self.machine.feature_level() >= FeatureLevel::Six
            && self.machine.is_set_by_run(self.path);
        self.machine.drift(self.path).is_none() && !may_pause_run
    }

    /// Returns whether the site has declared a position, which now has a bad reading.
    fn lacks_position(&self, sample_of: impl Fn(&TagPath) -> Option<Sample>) -> bool {
        let position = self.spec.position.as_ref();
        let sample = position.and_then(|name| sample_of(&self.path.sibling(name)?));
        sample.is_some_and(|sample| matches!(sample.quality, Quality::Bad(_)))
    }

    /// Returns whether the output may have left its setpoint, and the runs have not been told.
    fn is_in_doubt(&self, readings: &Readings<'_>) -> bool {
        let readback = self.device.tags.get(&self.verify.readback);
        let poll = readback.map_or(self.device.poll, |tag| self.device.poll_interval(tag));
        let may_be_reasserted =
            self.spec.takeover == Takeover::Reassert && self.spec.ramp_per_s.is_some();

        let is_judged_soon = is_checked(self.device, self.path.tag(), self.spec)
            && poll <= AWAITED_POLL_MAX
            && !may_be_reasserted
            && !self.has_own_alarm();
        let sample_of = |tag: &TagPath| Some(readings.sample(tag, self.device));

        // A stale or bad reading does not show that the output has returned.
        let has_left = || {
            self.departure(sample_of).is_some()
                || self
                    .departure(|tag| readings.latest.last_reported(tag))
                    .is_some()
        };

        let is_unreported = || {
            self.machine.would_loss_pause_runs(self.path) || self.has_outdated_alarm(readings.now)
        };

        is_judged_soon
            && (has_left() || self.lacks_position(sample_of))
            && is_unreported()
            && !self.is_forced()
    }

    /// Returns whether `setpoint-lost` is still active for an earlier setpoint. The owner clears it
    /// only at its next check, and cannot report the loss of this one before [`RAISE_AFTER`].
    fn has_outdated_alarm(&self, now: Timestamp) -> bool {
        self.machine.is_position_lost(self.path)
            && now.saturating_since(self.verified_at()) < RAISE_AFTER
    }

    /// Returns the other value that a takeover or an interlock has left. It is the best evidence
    /// while there is no reading.
    fn recorded_difference(&self) -> Option<Value> {
        let value = match &self.machine.drift(self.path)?.outcome {
            ReconcileOutcome::DrivenSafe { .. } => {
                self.spec.accept(self.spec.safe.as_ref()?).ok()?
            }
            outcome => outcome.actual()?.clone(),
        };
        (!value.within(&self.setpoint.value, self.verify.tolerance)).then_some(value)
    }

    /// Returns whether an interlock is moving the tag to its safe value, or has done so and is
    /// still tripped or latched.
    pub(crate) fn is_forced(&self) -> bool {
        if self.machine.is_forcing_unfinished(self.path) {
            return true;
        }

        // A safe value that arrives after its trip has ended stays listed until the next trip.
        self.machine.interlocks_of(self.path).any(|(_, view)| {
            let is_tripped = matches!(view.state.verdict, Some(Verdict::Tripped { .. }));
            view.state.latched || (is_tripped && view.state.forced.contains(self.path))
        })
    }

    /// Returns why the device has the value `actual`, as far as the replicated state shows it.
    pub(crate) fn cause(&self, actual: &Value) -> Option<String> {
        let device = Name::new(self.path.device()).ok()?;
        let was_raised = |id: &AlarmId| {
            self.machine
                .alarm(id)
                .is_some_and(|alarm| alarm.occurrence > 0 && alarm.raised > self.verified_at())
        };

        let outcome = self.machine.drift(self.path).map(|drift| &drift.outcome);
        let is_safe = self
            .spec
            .safe
            .as_ref()
            .and_then(|safe| self.spec.accept(safe).ok())
            .is_some_and(|safe| actual.within(&safe, self.verify.tolerance));
        let was_set_safe = matches!(outcome, Some(ReconcileOutcome::DrivenSafe { .. }))
            && (is_safe || self.separate_readback.is_some());

        if was_set_safe {
            let mut interlocks = self
                .machine
                .interlocks_of(self.path)
                .filter(|(_, view)| view.spec.stage.forces_safe());
            if let Some((name, _)) = interlocks.find(|(name, view)| {
                view.state.forced.contains(self.path)
                    || was_raised(&AlarmId::interlock_tripped(name))
            }) {
                return Some(format!("the interlock {name} wrote the safe value"));
            }
        }

        let cause = if (is_safe || was_set_safe) && was_raised(&SystemAlarm::LeaseLoss.id(&device))
        {
            "the owner wrote the safe value when it was losing its lease"
        } else if was_set_safe && self.spec.takeover == Takeover::Safe {
            "a takeover wrote the safe value"
        } else if was_set_safe {
            "Labkeeper has left it at the safe value"
        } else if self.spec.safe.is_some() && self.machine.is_forcing_unfinished(self.path) {
            "an interlock is moving it to the safe value"
        } else if capabilities(self.device).is_program {
            "the program changed it"
        } else if matches!(outcome, Some(ReconcileOutcome::Adopted { .. }))
            && self.spec.takeover == Takeover::Reassert
        {
            "a takeover could not write the setpoint again"
        } else if was_raised(&AlarmId::comm_fault(&self.device.segment, &device)) {
            "the device has had a communication fault since, so it may have restarted"
        } else if outcome
            .and_then(ReconcileOutcome::actual)
            .is_some_and(|found| actual.within(found, self.verify.tolerance))
        {
            "the device already had this value at a takeover"
        } else if matches!(outcome, Some(ReconcileOutcome::Unreadable))
            && self.spec.takeover == Takeover::Reassert
        {
            "the tag had no good value at a takeover, so the setpoint was not written again"
        } else {
            return None;
        };
        Some(cause.to_owned())
    }

    /// A setpoint whose command has been evicted was verified long before any current sample.
    fn verified_at(&self) -> Timestamp {
        let last_step = self
            .machine
            .command(&self.setpoint.command_id)
            .and_then(|command| command.steps.last().map(|(_, at)| *at));
        last_step.max(self.setpoint.time).unwrap_or_default()
    }
}

/// Returns the value of a sample that can show a lost setpoint. A magnet's supply may mark its field
/// as faulty in a quench, which must not hide that the field is gone.
pub(super) fn reported_value(sample: &Sample) -> Option<&Value> {
    if has_device_error(sample) {
        return sample.value.as_ref();
    }
    current_value(sample)
}

pub(crate) fn has_device_error(sample: &Sample) -> bool {
    sample.quality == Quality::Bad(BadReason::DeviceError)
}

/// Returns whether a tag can raise `setpoint-lost`. A program changes its own tags by design, and the
/// owner itself writes the heartbeat.
pub(crate) fn is_checked(device: &DeviceSpec, name: &str, tag: &TagSpec) -> bool {
    let heartbeat = device.heartbeat.as_ref();
    let is_heartbeat = heartbeat.is_some_and(|heartbeat| heartbeat.tag.as_str() == name);

    tag.access.is_writable()
        && device.setpoint_alarm
        && tag.setpoint_alarm
        && !is_heartbeat
        && !capabilities(device).is_program
}

impl Readings<'_> {
    /// Returns an output of a program's run that seems to have left its setpoint. The run must store
    /// no row until the reading returns, or the owner reports the loss.
    pub fn departing_output_of(&self, program: &Name) -> Option<&TagPath> {
        if self.machine.feature_level() < FeatureLevel::Six {
            return None;
        }

        self.machine.outputs_set_by(program).find(|tag| {
            VerifiedSetpoint::of(self.machine, tag).is_some_and(|it| it.is_in_doubt(self))
        })
    }

    /// Returns the outputs of a program's run that have left their setpoints without being forced,
    /// or seem to have. A new setpoint of the run would recharge a quenched magnet.
    pub fn lost_outputs_of(&self, program: &Name) -> impl Iterator<Item = &TagPath> {
        let machine = self.machine;
        let is_lost = move |tag: &&TagPath| {
            let is_in_doubt = machine.feature_level() >= FeatureLevel::Six
                && VerifiedSetpoint::of(machine, tag).is_some_and(|it| it.is_in_doubt(self));
            is_in_doubt || machine.has_run_lost(program, tag)
        };
        machine.outputs_set_by(program).filter(is_lost)
    }

    /// Returns how the device differs from a tag's verified setpoint, according to this node's
    /// latest samples.
    pub fn setpoint_loss(&self, path: &TagPath) -> Option<SetpointLoss> {
        VerifiedSetpoint::of(self.machine, path)?.loss(|tag| Some(self.latest.get(tag)?.sample))
    }
}
