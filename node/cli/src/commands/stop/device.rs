//! Stops a device: each of its tags that may be moving, all at once.

use super::{StopArgs, tag};
use crate::client::Client;
use crate::commands::tags::get::fetch_wire;
use crate::commands::tags::list_commands;
use crate::commands::{presets, runs};
use crate::error::CliError;
use crate::output::{JsonLayout, note};
use futures::future::join_all;
use labkeeper_drivers::capabilities;
use labkeeper_model::site::{SiteSpec, Takeover};
use labkeeper_proto::v1;
use serde_json::json;

/// The most commands that a node lists. An action that waits is among them, because it expires
/// within seconds.
const COMMANDS_MAX: u32 = 1_000;

/// A writable tag of the device.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct DeviceTag {
    path: String,
    /// Whether it gets a stop even without a known command. A tag with a stop action may have been
    /// moved by hand, and a long action may be older than the listed commands.
    is_always_stopped: bool,
    /// Whether a written setpoint is still under way until it is verified.
    is_verified: bool,
    /// Whether a new owner ramps it by its takeover policy. Such a ramp has no command.
    has_takeover_ramp: bool,
}

impl DeviceTag {
    pub(super) fn all_of(site: &SiteSpec, device_name: &str) -> Vec<Self> {
        let mut tags = vec![];
        for (path, device, spec) in site.tags() {
            if path.device() != device_name || !spec.access.is_writable() {
                continue;
            }
            let has_timeout = spec
                .action
                .as_ref()
                .is_some_and(|action| action.timeout.is_some());
            let is_long_action = has_timeout && capabilities(device).has_action_steps;
            let has_rate = spec.ramp_per_s.is_some() || spec.safe_ramp.is_some();
            let writes_at_takeover = matches!(spec.takeover, Takeover::Reassert | Takeover::Safe);
            tags.push(Self {
                has_takeover_ramp: has_rate && writes_at_takeover,
                is_always_stopped: is_long_action || site.stop_action(&path).is_some(),
                is_verified: spec.verify.is_some() || spec.done.is_some(),
                path: path.to_string(),
            });
        }
        tags
    }

    fn needs_stop(&self, before: &tag::Before) -> bool {
        let setpoint = before.reading.setpoint.as_ref().map(v1::Setpoint::state);
        let is_moving = setpoint.is_some_and(|state| {
            // A slow device continues after its verification has timed out.
            let may_be_unfinished = matches!(
                state,
                v1::CommandState::Written
                    | v1::CommandState::VerifyFailed
                    | v1::CommandState::Unknown
            );
            tag::is_open(state) || (self.is_verified && may_be_unfinished)
        });

        self.is_always_stopped || is_moving || before.has_open_action
    }

    /// Checks whether a new owner may be ramping the tag. The only sign of that is a device that is
    /// not at its setpoint.
    fn may_ramp_after_takeover(&self, reading: &v1::TagReading) -> bool {
        let Some(setpoint) = &reading.setpoint else {
            return false;
        };

        let value = reading
            .sample
            .as_ref()
            .and_then(|sample| sample.value.as_ref());
        let differs = if self.is_verified && setpoint.state() == v1::CommandState::Verified {
            setpoint.lost.is_some()
        } else {
            value != setpoint.value.as_ref()
        };
        self.has_takeover_ramp && (differs || reading.drift.is_some())
    }
}

/// Stops the device. A tag that cannot be stopped does not keep the others moving.
pub(super) async fn stop(
    client: &Client,
    args: &StopArgs,
    path: &str,
    tags: Vec<DeviceTag>,
) -> Result<(), CliError> {
    let mut stops = vec![];
    if !tags.is_empty() {
        let readings = fetch_wire(client, &[format!("{path}/*")], true).await?;
        let commands = list_commands::fetch_wire(client, COMMANDS_MAX).await?;

        for own in &tags {
            let reading = readings.iter().find(|reading| reading.tag == own.path);
            let before = tag::Before {
                reading: reading.cloned().unwrap_or_default(),
                has_open_action: tag::has_open_action(&own.path, &commands),
            };
            if own.needs_stop(&before) {
                stops.push(tag::stop(client, args, &own.path, Some(before)));
            } else if own.may_ramp_after_takeover(&before.reading) {
                // The tag's state does not show whether the stop has ended such a ramp.
                stops.push(tag::stop(client, args, &own.path, None));
            }
        }
    }

    let mut stopped = vec![];
    let mut errors = vec![];
    for result in join_all(stops).await {
        match result {
            Ok(outcome) if outcome.was_idle() => {}
            Ok(outcome) => stopped.push(outcome),
            Err(error) => errors.push(error),
        }
    }

    let output = args.client.output();
    if output.json {
        let tags: Vec<_> = stopped.iter().map(tag::Outcome::json).collect();
        output.json(
            &json!({ "device": path, "tags": tags }),
            JsonLayout::Document,
        )?;
    } else if stopped.is_empty() && errors.is_empty() {
        output.line(format!(
            "{path}: nothing was stopped, because no command is under way and no tag has a stop action"
        ))?;
    } else {
        for outcome in &stopped {
            output.line(outcome.describe())?;
        }
    }

    warn_of_other_work(client, path).await;

    let last = errors.pop();
    for error in errors {
        note(error.to_string());
    }
    last.map_or(Ok(()), Err)
}

/// Names the runs and restores that continue, because their next step may move the device again. A
/// failed query is ignored, because the stop itself has been reported.
async fn warn_of_other_work(client: &Client, path: &str) {
    let programs = runs::fetch_programs(client, String::new()).await;
    for program in programs.unwrap_or_default() {
        if let Some(run) = &program.current {
            note(format!(
                "run {0} of {1}/{2} continues, and may set {path}; `labkeeper stop {0}` stops it",
                run.id, program.segment, program.program
            ));
        }
    }

    for restore in presets::fetch_restores(client).await.unwrap_or_default() {
        if presets::is_under_way(&restore) {
            note(format!(
                "the restore of {} continues, and may set {path}; `labkeeper stop {}` stops it",
                restore.name, restore.id
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(has_takeover_ramp: bool) -> DeviceTag {
        DeviceTag {
            path: "a/magnet/field".to_owned(),
            is_always_stopped: false,
            is_verified: true,
            has_takeover_ramp,
        }
    }

    fn reading(state: v1::CommandState, lost: Option<v1::SetpointLoss>) -> v1::TagReading {
        let setpoint = v1::Setpoint {
            state: state.into(),
            lost,
            ..v1::Setpoint::default()
        };
        v1::TagReading {
            setpoint: Some(setpoint),
            ..v1::TagReading::default()
        }
    }

    #[test]
    fn tag_that_has_not_arrived_is_stopped() {
        for (state, expected) in [
            (v1::CommandState::VerifyFailed, true),
            (v1::CommandState::Unknown, true),
            (v1::CommandState::Verified, false),
        ] {
            let before = tag::Before {
                reading: reading(state, None),
                has_open_action: false,
            };
            assert_eq!(field(false).needs_stop(&before), expected, "{state:?}");
        }
    }

    #[test]
    fn lost_setpoint_with_a_takeover_ramp_may_be_ramping() {
        let kept = reading(v1::CommandState::Verified, None);
        let lost = reading(
            v1::CommandState::Verified,
            Some(v1::SetpointLoss::default()),
        );

        assert!(field(true).may_ramp_after_takeover(&lost));
        assert!(!field(true).may_ramp_after_takeover(&kept));
        assert!(!field(false).may_ramp_after_takeover(&lost));
    }
}
