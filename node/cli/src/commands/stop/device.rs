//! Stops a device: each of its tags that may be moving, all at once.

use super::{StopArgs, tag};
use crate::client::Client;
use crate::commands::tags::get::fetch_wire;
use crate::commands::tags::list_commands;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use futures::future::join_all;
use labkeeper_model::site::SiteSpec;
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
            let is_long_action = has_timeout && device.python.is_some();
            tags.push(Self {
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
            tag::is_open(state) || (self.is_verified && state == v1::CommandState::Written)
        });

        self.is_always_stopped || is_moving || before.has_open_action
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

    let output = Output {
        json: args.client.json,
    };
    if output.json {
        let tags: Vec<_> = stopped.iter().map(tag::Outcome::json).collect();
        output.json(
            &json!({ "device": path, "tags": tags }),
            JsonLayout::Document,
        )?;
    } else if stopped.is_empty() && errors.is_empty() {
        output.line(format!(
            "{path}: nothing was stopped, because no command is under way and no tag has a stop action; its outputs keep their values"
        ))?;
    } else {
        for outcome in &stopped {
            output.line(outcome.describe())?;
        }
    }

    let last = errors.pop();
    for error in errors {
        note(error.to_string());
    }
    last.map_or(Ok(()), Err)
}
