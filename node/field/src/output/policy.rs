//! The demand of a takeover policy.
//!
//! It has no command, so no client waits for it. A newer setpoint for the tag ends it. A safe value
//! goes on if that setpoint fails.

use super::{Link, Source, drive, output_spec};
use crate::segment::Segment;
use labkeeper_host::clock;
use labkeeper_machine::{LogCommand, ReconcileOutcome, Setpoint};
use labkeeper_model::site::Takeover;
use labkeeper_model::{CommandState, Name, Revision, Sample, TagPath, Value};
use labkeeper_ownership::job::current_value;
use labkeeper_ownership::output::{Cause, Demand, Facts, Forcing, Operation, Report, Response};
use labkeeper_ownership::ramp_job::RampReport;
use labkeeper_ownership::reconcile::Decision;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::{oneshot, watch};

/// The takeover policy of one tag.
pub(crate) struct Policy {
    link: Link,
    target: Value,
    is_safe_value: bool,
    /// The setpoint that the policy acts on; `None` if a newer one had already replaced it.
    revision: Option<Revision>,
    /// Receives whether the takeover can report the value as written. The device's commands wait
    /// for that, but only for one immediate write.
    first_result: Option<oneshot::Sender<bool>>,
    is_reported_written: bool,
    /// Whether the takeover reports nothing about the tag.
    is_unreported: bool,
    has_failed: bool,
    /// Whether a reading has contradicted the ramp of a reassertion.
    is_contradicted: bool,
    /// Makes a planned stop of the device wait for the policy.
    _job: Option<watch::Receiver<bool>>,
}

#[derive(PartialEq)]
enum NewerSetpoint {
    None,
    /// It may still fail, which would leave the output unchanged.
    Open,
    InEffect,
}

impl Policy {
    /// Adds the demand. Returns `None` if the tag has no bus or no setpoint.
    pub(crate) fn new(
        segment: &Arc<Segment>,
        tag: &TagPath,
        target: Value,
        first_result: Option<oneshot::Sender<bool>>,
    ) -> Option<Self> {
        let spec = output_spec(segment, tag)?;
        let cluster = &segment.context.cluster;
        let (setpoint, mut applied, accepted_at) = cluster.read(|machine| {
            let setpoint = Setpoint::clone(machine.setpoint(tag)?);
            let command = machine.command(&setpoint.command_id);
            Some((
                setpoint,
                machine.applied(),
                command.map(|record| record.log_index),
            ))
        })?;

        // The grant has ended the earlier commands for other values, so this one is newer.
        let mut revision = Some(setpoint.revision);
        if setpoint.state == CommandState::Committed && !spec.tag().is_safe(&setpoint.value) {
            revision = None;
            applied = accepted_at.unwrap_or(applied).saturating_sub(1);
        }

        let is_safe_value = spec.tag().takeover == Takeover::Safe;
        let demand = if is_safe_value {
            let now = clock::boot();
            let forcing = Forcing {
                cause: Cause::Takeover,
                applied,
                reason: "the takeover policy has set the tag to its safe value".into(),
                blocks_until: now,
                was_set: true,
            };
            Demand::forcing(spec.clone(), forcing, now)?
        } else {
            Demand::reassertion(spec.clone(), target.clone(), applied)
        };

        let link = Link::open(segment, spec, demand)?;
        tracing::debug!(
            %tag,
            is_safe_value,
            is_behind_command = revision.is_none(),
            "applying a takeover policy"
        );

        Some(Self {
            _job: segment.register_job(&link.device),
            link,
            target,
            is_safe_value,
            revision,
            is_unreported: first_result.is_none(),
            first_result,
            is_reported_written: false,
            has_failed: false,
            is_contradicted: false,
        })
    }

    /// Adds the demands for a device's tags with `takeover = "safe"` whose command has not started.
    /// The takeover has no outcome to report for them yet, but that command can still fail.
    pub(crate) fn behind_commands(
        segment: &Arc<Segment>,
        device: &Name,
        decided: &[(TagPath, Decision)],
    ) -> Vec<Self> {
        let Some(spec) = segment.site.devices.get(device) else {
            return vec![];
        };
        let decided: BTreeSet<&TagPath> = decided.iter().map(|(tag, _)| tag).collect();
        let cluster = &segment.context.cluster;

        let mut policies = vec![];
        for (name, tag) in &spec.tags {
            let Some(safe) = &tag.safe else {
                continue;
            };
            if tag.takeover != Takeover::Safe {
                continue;
            }

            let path = TagPath::new(&spec.segment, device, name);
            // The hold after a restore is the only one that stops the policy `safe`.
            if !decided.contains(&path) && !cluster.read(|machine| machine.has_restore_hold(&path))
            {
                policies.extend(Self::new(segment, &path, safe.clone(), None));
            }
        }
        policies
    }

    /// Moves the output, and reports the result if the takeover has reported another one.
    pub(crate) async fn run(mut self) {
        // Even an old value counts here, because it shows that the policy switches something off.
        let found = self.latest_sample().and_then(|sample| sample.value);
        let has_ended = drive(&mut self).await;

        // A device that has restarted is reconciled again.
        if !has_ended || !self.stands() {
            return;
        }

        let setpoint = current_setpoint(&self.link.segment, self.link.spec.path());
        let is_set_safe = setpoint.is_some_and(|set| self.link.spec.tag().is_safe(&set.value));
        let has_no_drift = is_set_safe && self.is_unreported;
        let outcome = if self.is_safe_value && !self.is_reported_written && !has_no_drift {
            let actual = found.unwrap_or_else(|| self.target.clone());
            ReconcileOutcome::DrivenSafe { actual }
        } else if self.has_failed && self.is_reported_written {
            self.outcome_of_failure()
        } else {
            return;
        };

        let segment = &self.link.segment;
        segment.report(LogCommand::ReportReconciled {
            node: segment.context.me,
            segment: segment.name.clone(),
            epoch: segment.epoch,
            outcomes: vec![(self.link.spec.path().clone(), outcome)],
        });
    }

    /// A contradicted ramp has no command to pause. A hold makes it wait for a user, with an alarm.
    fn outcome_of_failure(&self) -> ReconcileOutcome {
        let cluster = &self.link.segment.context.cluster;
        let can_hold = cluster.read(|machine| machine.has_reassert_limit(self.link.spec.path()));

        failure_outcome(self.latest_sample(), self.is_contradicted && can_hold)
    }

    fn latest_sample(&self) -> Option<Sample> {
        let spec = &self.link.spec;
        self.link.latest(spec.own_reading().or(spec.readback())?)
    }

    /// Returns whether the policy's demand still applies.
    fn stands(&mut self) -> bool {
        !self.link.segment.is_stopping(&self.link.device)
            && self.newer_setpoint() != NewerSetpoint::InEffect
    }

    /// Classifies the tag's current setpoint. A safe value continues after a setpoint that has
    /// failed, so the policy then takes over that setpoint's revision.
    fn newer_setpoint(&mut self) -> NewerSetpoint {
        let Some(current) = current_setpoint(&self.link.segment, self.link.spec.path()) else {
            return NewerSetpoint::InEffect;
        };
        if Some(current.revision) == self.revision {
            return NewerSetpoint::None;
        }
        // A reassertion only restores the old setpoint, which any newer one makes obsolete.
        if !self.is_safe_value {
            return NewerSetpoint::InEffect;
        }

        let tag = self.link.spec.tag();
        let is_to_safe = tag.is_safe(&current.value);
        let has_failed = match current.state {
            CommandState::Failed | CommandState::Expired | CommandState::Unknown => true,
            CommandState::VerifyFailed => is_to_safe,
            _ => false,
        };
        if has_failed {
            tracing::debug!(
                tag = %self.link.spec.path(),
                state = %current.state,
                "a takeover's safe value continues, because the newer setpoint has failed"
            );
            self.revision = Some(current.revision);
            return NewerSetpoint::None;
        }

        match current.state {
            CommandState::Committed => NewerSetpoint::Open,
            // A ramp stays in this state until it arrives, and raises its own alarm if it fails.
            CommandState::Dispatched if is_to_safe || tag.ramp_per_s.is_none() => {
                NewerSetpoint::Open
            }
            CommandState::Written if is_to_safe && self.link.spec.readback().is_some() => {
                NewerSetpoint::Open
            }
            _ => NewerSetpoint::InEffect,
        }
    }

    fn send_first_result(&mut self, is_written: bool) {
        if let Some(sender) = self.first_result.take() {
            self.is_reported_written = is_written;
            // The control task may have ended.
            let _ = sender.send(is_written);
        }
    }
}

impl Source for Policy {
    fn link(&self) -> &Link {
        &self.link
    }

    fn facts(&mut self) -> Facts {
        if self.is_safe_value {
            let mut facts = self.link.forcing_facts();
            // An open setpoint only suspends the safe value, which is needed again if that setpoint
            // fails.
            facts.is_held |= self.newer_setpoint() != NewerSetpoint::None;
            return facts;
        }

        // The policy exists to restore a value that a restart of the device has lost.
        let mut facts = self.link.facts();
        facts.resumes_unattended = true;
        facts.is_held = !self.link.add_verdict(&self.target, &mut facts);
        facts
    }

    async fn report(&mut self, reports: Vec<Report>, next: &Operation) -> bool {
        for report in reports {
            let error = match report {
                Report::NotForced(error) if self.first_result.is_some() => Some(error),
                Report::Progress(RampReport::Command(report)) => {
                    self.has_failed = report.error.is_some();
                    report.error.map(|(_, error)| error.to_string())
                }
                _ => None,
            };
            if let Some(error) = error {
                tracing::warn!(tag = %self.link.spec.path(), %error, "a takeover write failed");
                self.send_first_result(false);
            }
        }

        self.is_contradicted |= matches!(next, Operation::Pause(_));
        if !matches!(next, Operation::Write(_) | Operation::Stop { .. }) {
            self.send_first_result(true);
        }
        self.stands()
    }

    async fn perform(&mut self, operation: Operation) -> Response {
        let segment = Arc::clone(&self.link.segment);
        let tag = self.link.spec.path().clone();
        // A setpoint can be committed while the write is queued, so the guard checks the revision
        // just before the send.
        let revision = self.revision;
        let is_current = move || match current_setpoint(&segment, &tag) {
            Some(current) if Some(current.revision) == revision => Ok(()),
            _ => Err("there is a newer setpoint".into()),
        };

        self.link.perform(operation, is_current).await
    }
}

fn current_setpoint(segment: &Segment, tag: &TagPath) -> Option<Setpoint> {
    let cluster = &segment.context.cluster;
    cluster.read(|machine| Some(Setpoint::clone(machine.setpoint(tag)?)))
}

/// A bad or stale sample repeats an earlier value, which the failed writes may have changed. A hold
/// is needed all the same, or the next owner would start the ramp again.
fn failure_outcome(latest: Option<Sample>, needs_hold: bool) -> ReconcileOutcome {
    let is_current = latest.as_ref().and_then(current_value).is_some();

    match latest.and_then(|sample| sample.value) {
        Some(actual) if needs_hold => ReconcileOutcome::Held { actual },
        Some(actual) if is_current => ReconcileOutcome::Adopted { actual },
        _ => ReconcileOutcome::Unreadable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{BadReason, Quality, Timestamp, UncertainReason};

    fn outcome(quality: Quality, needs_hold: bool) -> ReconcileOutcome {
        let sample = Sample {
            time: Timestamp(0),
            value: Some(Value::F64(3.0)),
            quality,
        };
        failure_outcome(Some(sample), needs_hold)
    }

    #[test]
    fn failed_policy_adopts_only_a_current_reading() {
        let actual = Value::F64(3.0);
        assert_eq!(
            outcome(Quality::Good, false),
            ReconcileOutcome::Adopted { actual }
        );

        for quality in [
            Quality::Bad(BadReason::Timeout),
            Quality::Uncertain(UncertainReason::Stale),
        ] {
            assert_eq!(outcome(quality, false), ReconcileOutcome::Unreadable);
            assert!(matches!(
                outcome(quality, true),
                ReconcileOutcome::Held { .. }
            ));
        }
    }
}
