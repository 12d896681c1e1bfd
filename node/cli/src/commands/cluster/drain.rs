//! `labkeeper cluster drain` and `undrain`: moves a node's segments to other nodes in a planned
//! handover, for maintenance of its host.
//!
//! ```text
//! request --committed--> report each moved segment --none left, all controlled--> exit 0
//!    ^                     |        \__ timeout: list the remaining segments --> exit 1 (the node stays drained)
//!    +---- stream broke ---+
//! ```

use super::status::{self, TakeoverJson};
use crate::client::failure::Failure;
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, note};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Response, Streaming};

/// The longest wait that a node allows.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// Extra time for the response beyond the requested wait. It covers an election and a slow network.
const GRACE: Duration = Duration::from_secs(5);

/// Arguments of `drain`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("30s")))]
pub(crate) struct DrainArgs {
    /// Name of the node
    node: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `undrain`.
#[derive(Debug, clap::Args)]
pub(crate) struct UndrainArgs {
    /// Name of the node
    node: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// The result of a drain as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct DrainJson {
    node: String,
    done: bool,
    left: Vec<String>,
    handed_over: Vec<TakeoverJson>,
}

/// The progress of a drain, accumulated across reconnects.
#[derive(Debug, Default)]
struct DrainProgress {
    remaining: Vec<String>,
    /// The takeovers, keyed by the log index of the segment's assignment and by the segment name.
    moved: BTreeMap<(u64, String), v1::TakeoverStatus>,
    done: bool,
    /// Whether a node has reported the progress at all.
    is_known: bool,
}

impl DrainProgress {
    /// Applies a progress message. Returns the takeovers that it completed, in the order in which
    /// the segments were assigned.
    fn update(&mut self, message: v1::DrainNodeResponse) -> Vec<v1::TakeoverStatus> {
        let mut completed = vec![];
        for takeover in message.handed_over {
            let key = (takeover.log_index, takeover.segment.clone());
            let is_controlled = takeover.enabled_ms.is_some();
            let was_controlled = self
                .moved
                .insert(key, takeover.clone())
                .is_some_and(|before| before.enabled_ms.is_some());
            if is_controlled && !was_controlled {
                completed.push(takeover);
            }
        }

        self.remaining = message.left;
        self.done = message.done;
        self.is_known = true;
        completed
    }

    /// Returns the error to report unless other nodes control all of the node's segments.
    fn timeout_error(&self, node: &str, max_wait: Duration) -> Option<CliError> {
        if !self.is_known {
            let message = format!(
                "no node has reported the progress of the drain; {node} may still own segments"
            );
            return Some(CliError::failed_with(
                ErrorCode::WaitTimedOut,
                message,
                "check with `labkeeper cluster status`",
            ));
        }
        if self.done {
            return None;
        }

        let remedy = "`labkeeper cluster status --why` shows which nodes reach the devices";
        if let Some(returned) = self
            .moved
            .values()
            .find(|takeover| self.remaining.contains(&takeover.segment))
        {
            let message = format!(
                "the drain was undone: {} has returned from {} to {node}",
                returned.segment, returned.to
            );
            return Some(CliError::failed_with(
                ErrorCode::NoOtherOwner,
                message,
                remedy,
            ));
        }

        if self.remaining.is_empty() {
            let unfinished = self.moved.values().filter(|takeover| {
                takeover.enabled_ms.is_none() || takeover.devices_reached < takeover.devices
            });
            let segments: Vec<&str> = unfinished
                .map(|takeover| takeover.segment.as_str())
                .collect();
            let segments = if segments.is_empty() {
                "a segment".to_owned()
            } else {
                segments.join(", ")
            };
            let message = format!(
                "{node} has given up {segments}, but no other node has gained control within {max_wait:?}"
            );
            let remedy = format!("run `labkeeper cluster undrain {node}`; {remedy}");
            return Some(CliError::failed_with(
                ErrorCode::WaitTimedOut,
                message,
                &remedy,
            ));
        }

        let message = format!(
            "{node} still owns {} after {max_wait:?}; it stays drained",
            self.remaining.join(", ")
        );
        Some(CliError::failed_with(
            ErrorCode::WaitTimedOut,
            message,
            "`labkeeper cluster status --why` shows why they have not moved",
        ))
    }
}

/// Runs `drain`.
///
/// # Errors
/// Fails if the cluster rejects the request, no node responds, or other nodes do not control all
/// segments when the timeout expires.
pub(crate) async fn drain(args: &DrainArgs) -> Result<(), CliError> {
    let output = args.client.output();
    let max_wait = args.client.timeout.min(WAIT_MAX);
    let client = Client::with_endpoints(args.client.endpoint.clone(), max_wait + GRACE)?;
    announce_interruptions(&client, &args.node).await?;

    let mut progress = DrainProgress::default();
    follow(&client, args, Instant::now() + max_wait, |message| {
        for takeover in progress.update(message) {
            if output.json {
                note(status::describe_takeover(&takeover));
            } else {
                output.line(status::describe_takeover(&takeover))?;
            }
        }
        Ok(progress.done)
    })
    .await?;

    let timeout_error = progress.timeout_error(&args.node, max_wait);
    if output.json {
        let handed_over = progress.moved.into_values().map(Into::into).collect();
        let json = DrainJson {
            node: args.node.clone(),
            done: progress.done,
            left: progress.remaining,
            handed_over,
        };
        output.json(&json, JsonLayout::Document)?;
    } else if timeout_error.is_none() {
        for takeover in progress
            .moved
            .values()
            .filter(|takeover| takeover.enabled_ms.is_none())
        {
            output.line(status::describe_takeover(takeover))?;
        }
        output.line(format!(
            "{0} owns no segments and gets none until you run `labkeeper cluster undrain {0}`",
            args.node
        ))?;
    }

    timeout_error.map_or(Ok(()), Err)
}

/// Prints what the drain of a node will interrupt.
pub(crate) async fn announce_interruptions(client: &Client, node: &str) -> Result<(), CliError> {
    let status = status::request_status(client, true).await?;

    for line in interruptions(&status.segments, node) {
        note(line);
    }
    Ok(())
}

fn interruptions(segments: &[v1::SegmentStatus], node: &str) -> Vec<String> {
    let mut lines = Vec::new();

    for segment in segments.iter().filter(|segment| segment.owner == node) {
        for work in &segment.handover_interrupts {
            lines.push(format!(
                "warning: the handover of {} interrupts {work}",
                segment.name
            ));
        }
    }
    lines
}

/// Starts the drain and passes each message to `on_message`, until that returns `true` or the node
/// closes the stream. A broken stream is reopened at any node, which is safe because draining is
/// idempotent.
async fn follow(
    client: &Client,
    args: &DrainArgs,
    deadline: Instant,
    mut on_message: impl FnMut(v1::DrainNodeResponse) -> Result<bool, CliError>,
) -> Result<(), CliError> {
    loop {
        let mut stream = open(
            client,
            args,
            deadline.saturating_duration_since(Instant::now()),
        )
        .await?;
        let stream_error = loop {
            match stream.message().await {
                Ok(Some(message)) => {
                    if on_message(message)? {
                        return Ok(());
                    }
                }
                Ok(None) => return Ok(()),
                Err(status) => break status,
            }
        };

        if Instant::now() >= deadline {
            return Ok(());
        }
        note(format!(
            "drain: the stream was interrupted ({}); reconnecting",
            stream_error.message()
        ));
    }
}

async fn open(
    client: &Client,
    args: &DrainArgs,
    wait: Duration,
) -> Result<Streaming<v1::DrainNodeResponse>, Failure> {
    let request = v1::DrainNodeRequest {
        follow_entry: 0,
        partly: false,
        node: args.node.clone(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        // The wait is at most ten minutes, so it fits in a `u32`. Zero would select the node's
        // default.
        wait_ms_max: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).max(1),
        id: new_id(),
    };

    client
        .call(Retry::Idempotent, async |channel, _| {
            ClusterServiceClient::new(channel)
                .drain_node(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await
}

/// Runs `undrain`.
pub(crate) async fn undrain(args: &UndrainArgs) -> Result<(), CliError> {
    let request = v1::UndrainNodeRequest {
        node: args.node.clone(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        id: new_id(),
    };
    Client::new(&args.client)?
        .call(Retry::Idempotent, async |channel, _| {
            ClusterServiceClient::new(channel)
                .undrain_node(request.clone())
                .await
        })
        .await?;

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "node": args.node, "draining": false }),
            JsonLayout::Document,
        );
    }
    output.line(format!("{} may own segments again", args.node))
}

#[cfg(test)]
mod tests {
    use super::super::status::sample::takeover;
    use super::*;

    fn message(
        left: &[&str],
        handed_over: Vec<v1::TakeoverStatus>,
        done: bool,
    ) -> v1::DrainNodeResponse {
        v1::DrainNodeResponse {
            left: left.iter().map(|name| (*name).to_owned()).collect(),
            handed_over,
            done,
        }
    }

    #[test]
    fn each_segment_is_reported_once_when_control_resumes() {
        let mut progress = DrainProgress::default();
        assert!(
            progress
                .update(message(&["cryo", "vacuum"], vec![], false))
                .is_empty()
        );
        let assigned = v1::TakeoverStatus {
            enabled_ms: None,
            ..takeover()
        };
        assert!(
            progress
                .update(message(&["vacuum"], vec![assigned], false))
                .is_empty(),
            "not controlled yet"
        );
        assert_eq!(
            progress.update(message(&["vacuum"], vec![takeover()], false)),
            [takeover()]
        );
        assert!(
            progress
                .update(message(&["vacuum"], vec![takeover()], false))
                .is_empty(),
            "already reported"
        );
        let late = v1::TakeoverStatus {
            segment: "vacuum".into(),
            log_index: 41,
            ..takeover()
        };
        // After a reconnect, the node reports only the takeovers since the new request.
        assert_eq!(
            progress.update(message(&[], vec![late.clone()], true)),
            [late]
        );
        assert_eq!((progress.moved.len(), progress.done), (2, true));
        assert_eq!(
            progress.timeout_error("lab-a", Duration::from_secs(30)),
            None
        );
    }

    #[test]
    fn timeout_error_lists_remaining_segments_and_remedy() {
        let mut progress = DrainProgress::default();
        progress.update(message(&["cryo", "vacuum"], vec![], false));
        let error = progress
            .timeout_error("lab-a", Duration::from_secs(30))
            .expect("a timeout error")
            .to_string();
        assert_eq!(
            error,
            "LAB3018 wait_timed_out: lab-a still owns cryo, vacuum after 30s; it stays drained; `labkeeper cluster status --why` shows why they have not moved"
        );
    }

    #[test]
    fn segment_that_is_not_controlled_or_has_returned_is_a_failure() {
        let assigned = v1::TakeoverStatus {
            segment: "cryo".into(),
            enabled_ms: None,
            ..takeover()
        };
        for (left, text) in [
            (&[][..], "lab-a has given up cryo, but no other node"),
            (&["cryo"][..], "the drain was undone: cryo has returned"),
        ] {
            let mut progress = DrainProgress::default();
            progress.update(message(left, vec![assigned.clone()], false));
            let error = progress
                .timeout_error("lab-a", Duration::from_secs(30))
                .expect("a failure")
                .to_string();
            assert!(error.contains(text), "{error}");
        }
    }

    #[test]
    fn only_the_work_of_the_drained_node_is_named() {
        let segments = [v1::SegmentStatus {
            name: "cryo".into(),
            owner: "lab-a".into(),
            handover_interrupts: vec!["the run of sweep".into()],
            ..v1::SegmentStatus::default()
        }];

        assert_eq!(
            interruptions(&segments, "lab-a"),
            ["warning: the handover of cryo interrupts the run of sweep"]
        );
        assert!(interruptions(&segments, "lab-b").is_empty());
    }

    #[test]
    fn drain_without_any_report_is_not_a_success() {
        let error = DrainProgress::default()
            .timeout_error("lab-a", Duration::from_secs(30))
            .expect("a failure");
        assert!(
            error.to_string().contains("lab-a may still own segments"),
            "{error}"
        );
    }
}
