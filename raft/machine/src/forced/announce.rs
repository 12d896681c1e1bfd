//! Tells the users of each output that Labkeeper has switched off by itself, from feature level 6
//! on. No message depends on the state of another alarm.
//!
//! | Cause | Evidence | Alarm |
//! |---|---|---|
//! | An interlock | The owner's report of each switch-off | `switched-off` |
//! | `takeover = "safe"` | The reading that the new owner has found | `switched-off` |
//! | A lost lease | The node's report of its writes (`alarms::lease_loss`) | `lease-loss` |
//!
//! The outputs of one device share a message if they have the same cause.

use crate::interlocks::{SwitchOff, SwitchOffCause, Verdict};
use crate::reply::Effect;
use crate::runs::is_program;
use crate::text::truncate;
use crate::{FeatureLevel, Machine, ReconcileOutcome};
use labkeeper_model::site::Takeover;
use labkeeper_model::{CommandState, Message, Name, SystemAlarm, TagPath, Value, joined, msg};
use std::collections::{BTreeMap, BTreeSet};

/// The most bytes of tag paths in one message. With a trip's reason, they leave a third of an
/// alarm's text for its id and its wording.
const PATHS_LEN_MAX: usize = 240;
/// The most bytes of a trip's reason. They hold a condition and a reading.
const REASON_LEN_MAX: usize = 100;

/// What the policy `safe` has met at an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PolicyFinding {
    On,
    /// The output cannot be read, or has lost its setpoint unnoticed. The policy's write hides that
    /// loss from `setpoint-lost`.
    SetOn,
}

impl Machine {
    /// Announces the switch-offs of one report on interlocks.
    pub(crate) fn announce_trip_switch_offs(
        &mut self,
        switch_offs: &[&SwitchOff],
        effects: &mut Vec<Effect>,
    ) {
        let mut events: BTreeMap<(&Name, SwitchOffCause), BTreeSet<&TagPath>> = BTreeMap::new();
        for switch_off in switch_offs {
            let event = events.entry((&switch_off.interlock, switch_off.cause));
            event.or_default().insert(&switch_off.tag);
        }
        let Some(latest) = switch_offs.iter().map(|switch_off| switch_off.at).max() else {
            return;
        };

        for ((interlock, cause), tags) in events {
            let reason = self.trip_reason(interlock);
            let describe = |tags: String| {
                let text = match cause {
                    SwitchOffCause::Trip => msg!(interlock_forced, interlock, tags),
                    SwitchOffCause::DefeatEnded => msg!(forced_after_defeat, interlock, tags),
                    SwitchOffCause::Repeat => msg!(interlock_forced_again, interlock, tags),
                };
                match &reason {
                    Some(reason) => joined!(text, ": ", reason.clone()),
                    None => text,
                }
            };

            // A report that is sent again has the same time.
            self.raise_switched_off(tags, &latest.0.to_string(), describe, effects);
        }
    }

    /// Returns why an interlock forces its tags; `None` if its trip has ended by now.
    fn trip_reason(&self, interlock: &Name) -> Option<String> {
        let state = self.interlocks.states.get(interlock)?;
        let reason = match &state.verdict {
            Some(Verdict::Tripped { reason }) => reason,
            _ if state.latched => &state.latch_cause,
            _ => return None,
        };
        Some(truncate(reason.clone(), REASON_LEN_MAX))
    }

    /// Announces what `takeover = "safe"` has switched off. Call it before the outcomes are stored.
    /// `is_fallen` selects the outputs that this entry attributes to a lost lease.
    pub(crate) fn announce_policy_switch_offs(
        &mut self,
        outcomes: &BTreeMap<TagPath, ReconcileOutcome>,
        is_fallen: impl Fn(&TagPath) -> bool,
        effects: &mut Vec<Effect>,
    ) {
        if self.feature_level < FeatureLevel::Six {
            return;
        }

        let mut events: BTreeMap<PolicyFinding, BTreeSet<&TagPath>> = BTreeMap::new();
        for (tag, outcome) in outcomes {
            if let ReconcileOutcome::DrivenSafe { actual } = outcome
                && !is_fallen(tag)
                && let Some(finding) = self.policy_finding(tag, actual)
            {
                self.operate.forget_failed_setpoint(&self.setpoints, tag);
                events.entry(finding).or_default().insert(tag);
            }
        }

        let event = self.applied.to_string();
        for (finding, tags) in events {
            let describe = |tags: String| match finding {
                PolicyFinding::On => msg!(policy_forced, tags),
                PolicyFinding::SetOn => msg!(outputs_switched_off, tags),
            };
            self.raise_switched_off(tags, &event, describe, effects);
        }
    }

    /// Returns `None` for an output that was known to be safe, or has another policy. The owner
    /// reports the safe value as `actual` if it has no reading.
    fn policy_finding(&self, tag: &TagPath, actual: &Value) -> Option<PolicyFinding> {
        let (device, spec) = self.site.tag(tag)?;
        if spec.takeover != Takeover::Safe {
            return None;
        }

        let setpoint = self.setpoints.get(tag)?;
        let safe = spec.safe_value()?;
        let is_set_on = setpoint.value != safe && !self.drifts.was_driven_safe(tag);

        let Some(verify) = spec.verification(&Name::new(tag.tag()).ok()?, &safe) else {
            return is_set_on.then_some(PolicyFinding::SetOn);
        };
        if !actual.within(&safe, verify.tolerance) {
            // A slow readback, such as a temperature, can follow hours later.
            let shows_output =
                spec.access.is_readable() || spec.measured_position(tag.tag()).is_some();
            return (is_set_on || shows_output).then_some(PolicyFinding::On);
        }

        let keeps_setpoints = device.setpoint_alarm
            && spec.setpoint_alarm
            && !is_program(&self.site, &Name::new(tag.device()).ok()?);
        let was_on = is_set_on
            && keeps_setpoints
            && setpoint.state == CommandState::Verified
            && !self.is_setpoint_lost(tag);
        was_on.then_some(PolicyFinding::SetOn)
    }

    /// Raises `system/switched-off/DEVICE` for the devices of these tags. `event` is a key that only
    /// a retry repeats. `describe` turns a list of paths into the text.
    pub(crate) fn raise_switched_off<'t>(
        &mut self,
        tags: impl IntoIterator<Item = &'t TagPath>,
        event: &str,
        describe: impl Fn(String) -> Message,
        effects: &mut Vec<Effect>,
    ) {
        let kind = SystemAlarm::SwitchedOff;

        for group in message_groups(tags) {
            let Some((first, alarm)) = group
                .first()
                .and_then(|tag| Some((tag, kind.try_id(tag.device())?)))
            else {
                continue;
            };

            let paths: Vec<&str> = group.iter().map(|tag| tag.as_str()).collect();
            let text = describe(paths.join(", "));
            let cause = format!("{first} {event}");
            self.raise_event(&alarm, &cause, kind.priority(), text, effects);
        }
    }
}

/// Splits sorted tags into groups of one device, each of which one message can name in full.
pub(crate) fn message_groups<'t>(
    tags: impl IntoIterator<Item = &'t TagPath>,
) -> Vec<Vec<&'t TagPath>> {
    let mut groups: Vec<Vec<&TagPath>> = Vec::new();
    let mut group_len: usize = 0;

    for tag in tags {
        let len = tag.as_str().len().saturating_add(", ".len());
        group_len = group_len.saturating_add(len);

        let is_same_device =
            |group: &[&TagPath]| group.first().is_some_and(|it| it.device() == tag.device());
        match groups.last_mut() {
            Some(group) if is_same_device(group) && group_len <= PATHS_LEN_MAX => group.push(tag),
            _ => {
                groups.push(vec![tag]);
                group_len = len;
            }
        }
    }

    groups
}
