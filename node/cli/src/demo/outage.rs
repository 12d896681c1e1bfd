//! Measures how long a client cannot set anything after a node is killed.
//!
//! The test command changes nothing, because it sets a tag to its current value at its current
//! revision. If the node controlled devices, the command uses a tag of one of them, because these
//! tags stay without an owner the longest.

use super::failover::Failover;
use crate::client::identity::new_id;
use crate::client::{Client, Retry};
use crate::commands::tags::set;
use crate::error::CliError;
use crate::output::value;
use labkeeper_host::clock;
use labkeeper_model::WaitLevel;
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use labkeeper_proto::v1::value::Kind;
use serde::Serialize;
use std::fmt;
use std::time::{Duration, Instant};
use tonic::Response;

/// How long the test command is retried. A takeover takes two or three seconds, and ten times that
/// on a busy host.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// The measured outage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Outage {
    /// The node that was killed.
    pub(super) node: String,
    /// The tag that was set.
    pub(super) tag: String,
    /// The time from the kill until the command was committed.
    pub(super) committed_ms: u64,
    /// The time from the kill until the command was written to the device.
    pub(super) written_ms: u64,
    /// The result for a visitor: who took over, and whether a command was lost.
    pub(super) summary: String,
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format_ms = |ms| value::span(Duration::from_millis(ms));
        let Self {
            node,
            tag,
            committed_ms,
            written_ms,
            ..
        } = self;
        write!(
            f,
            "after {node} was killed, a command was committed within {}, and {tag} was written within {}",
            format_ms(*committed_ms),
            format_ms(*written_ms)
        )
    }
}

/// A prepared test command.
#[derive(Debug)]
pub(super) struct OutageProbe {
    client: Client,
    node: String,
    failover: Failover,
    request: v1::SetSetpointRequest,
}

impl OutageProbe {
    /// Chooses the command to send after `node` is killed.
    pub(super) async fn prepare(
        endpoints: Vec<String>,
        node: &str,
        site: &SiteSpec,
    ) -> Result<Self, CliError> {
        let client = Client::with_endpoints(endpoints, PROBE_TIMEOUT)?;
        let get_all_tags = async |channel, _| {
            TagServiceClient::new(channel)
                .get_tags(v1::GetTagsRequest::default())
                .await
                .map(Response::into_inner)
        };
        let readings = client.call(Retry::Idempotent, get_all_tags).await?.tags;
        let request = no_op_setpoint(&readings, node).ok_or_else(|| {
            CliError::internal("this site has no tag that can safely be set to its current value")
        })?;

        Ok(Self {
            failover: Failover::prepare(&client, node, site).await?,
            client,
            node: node.to_owned(),
            request,
        })
    }

    /// Sends the command, and measures the time until it is committed and until it is written.
    /// `killed_at` is the time of the kill.
    pub(super) async fn measure(self, killed_at: Instant) -> Result<Outage, CliError> {
        let deadline_unix_ms = clock::now().saturating_add(PROBE_TIMEOUT).as_millis();
        let wait_for = async |level: WaitLevel| {
            let request = v1::SetSetpointRequest {
                wait: v1::WaitLevel::from(level).into(),
                deadline_unix_ms,
                ..self.request.clone()
            };
            let outcome = set::send(&self.client, &request, level).await?;
            match outcome.wait_error {
                None => Ok(u64::try_from(killed_at.elapsed().as_millis()).unwrap_or(u64::MAX)),
                Some(error) => Err(CliError::from_wire(&error)),
            }
        };

        let committed_ms = wait_for(WaitLevel::Committed).await?;
        let written_ms = wait_for(WaitLevel::Written).await?;
        let summary = self
            .failover
            .summary(&self.client, killed_at, PROBE_TIMEOUT);
        Ok(Outage {
            summary: summary.await?,
            node: self.node,
            tag: self.request.tag,
            committed_ms,
            written_ms,
        })
    }
}

/// Builds a setpoint request that changes nothing, preferably for a tag that `node` owns. The tag
/// must be a number with limits, because a tag without limits may be a valve. It must have neither
/// a write hold nor a ramp.
fn no_op_setpoint(readings: &[v1::TagReading], node: &str) -> Option<v1::SetSetpointRequest> {
    let candidates = readings
        .iter()
        .filter_map(|reading| Some((reading, settable_value(reading)?)));
    let (reading, value) = candidates.min_by_key(|(reading, _)| reading.owner != node)?;

    Some(v1::SetSetpointRequest {
        id: new_id(),
        tag: reading.tag.clone(),
        value: Some(value),
        expected_revision: Some(
            reading
                .setpoint
                .as_ref()
                .map_or(0, |setpoint| setpoint.revision),
        ),
        actor: "demo".to_owned(),
        reason: format!("does a command work without {node}?"),
        ..Default::default()
    })
}

/// Returns a tag's current value, if it is safe to set the tag to that value.
fn settable_value(reading: &v1::TagReading) -> Option<v1::Value> {
    let sample = reading
        .sample
        .as_ref()
        .filter(|sample| sample.quality() == v1::Quality::Good)?;
    let is_settable = reading.access() == v1::Access::ReadWrite
        && reading.hold.is_none()
        && reading.ramp.is_none();
    let limits = reading.limits.filter(|_| is_settable)?;

    let value = reading
        .setpoint
        .as_ref()
        .map_or(&sample.value, |setpoint| &setpoint.value)
        .clone()?;
    let is_within_limits = matches!(value.kind, Some(Kind::Number(number)) if (limits.min..=limits.max).contains(&number));
    is_within_limits.then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(tag: &str, owner: &str, number: f64) -> v1::TagReading {
        let value = Some(v1::Value {
            kind: Some(Kind::Number(number)),
        });
        v1::TagReading {
            tag: tag.into(),
            owner: owner.into(),
            access: v1::Access::ReadWrite.into(),
            limits: Some(v1::Limits {
                min: 5.0,
                max: 40.0,
            }),
            sample: Some(v1::Sample {
                time_unix_ns: 1,
                value,
                quality: v1::Quality::Good.into(),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    #[test]
    fn probe_changes_nothing_and_prefers_a_tag_of_the_leader() {
        let setpoint = v1::Setpoint {
            value: Some(v1::Value {
                kind: Some(Kind::Number(12.5)),
            }),
            revision: 3,
            ..Default::default()
        };
        let set = v1::TagReading {
            setpoint: Some(setpoint.clone()),
            ..reading("b/b/b", "lab-b", 12.4)
        };
        let readings = [reading("a/a/a", "lab-a", 20.0), set];
        let request = no_op_setpoint(&readings, "lab-b").expect("a command");
        assert_eq!(
            (
                request.tag.as_str(),
                request.value,
                request.expected_revision
            ),
            ("b/b/b", setpoint.value, Some(3))
        );
        let request = no_op_setpoint(&readings, "lab-c").expect("a command");
        assert_eq!(
            (request.tag.as_str(), request.expected_revision),
            ("a/a/a", Some(0)),
            "a leader that owns no tags"
        );
    }

    #[test]
    fn probe_skips_tags_whose_write_could_have_an_effect() {
        let plain = || reading("a/a/a", "lab-a", 20.0);
        assert!(no_op_setpoint(&[plain()], "lab-a").is_some());
        let sample = v1::Sample {
            quality: v1::Quality::UncertainStale.into(),
            ..plain().sample.unwrap_or_default()
        };
        for other in [
            v1::TagReading {
                limits: None,
                ..plain()
            },
            v1::TagReading {
                access: v1::Access::Read.into(),
                ..plain()
            },
            v1::TagReading {
                hold: Some(v1::TagHold::default()),
                ..plain()
            },
            v1::TagReading {
                ramp: Some(v1::Ramp::default()),
                ..plain()
            },
            v1::TagReading {
                sample: Some(sample),
                ..plain()
            },
            reading("a/a/a", "lab-a", 41.0),
        ] {
            assert_eq!(
                no_op_setpoint(std::slice::from_ref(&other), "lab-a"),
                None,
                "{other:?}"
            );
        }
    }
}
