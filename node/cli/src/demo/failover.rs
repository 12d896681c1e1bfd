//! Checks what became of a killed node's equipment and of the site's commands, and words the result.

use crate::client::Client;
use crate::commands::cluster::status;
use crate::commands::tags::list_commands;
use crate::error::CliError;
use crate::output::value;
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The number of commands that are compared. A takeover concerns only the latest ones.
const COMMANDS_MAX: u32 = 100;
/// The resolution of the measured time.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A segment of the killed node.
#[derive(Debug)]
struct Segment {
    name: String,
    epoch: u64,
    /// Its name in a sentence, such as "the furnace room".
    place: String,
}

/// The state of the site just before a node is killed.
#[derive(Debug)]
pub(super) struct Failover {
    node: String,
    segments: Vec<Segment>,
    commands: Vec<v1::Command>,
}

impl Failover {
    pub(super) async fn prepare(
        client: &Client,
        node: &str,
        site: &SiteSpec,
    ) -> Result<Self, CliError> {
        let cluster = status::fetch(client).await?;
        let own = cluster.segments.into_iter().filter(|own| own.owner == node);
        let segments = own.map(|segment| Segment {
            place: place_of(&segment.name, site),
            name: segment.name,
            epoch: segment.epoch,
        });

        Ok(Self {
            node: node.to_owned(),
            segments: segments.collect(),
            commands: list_commands::fetch_wire(client, COMMANDS_MAX).await?,
        })
    }

    /// Waits until other nodes control all segments. Returns a sentence about the takeover, and one
    /// about the commands.
    pub(super) async fn summary(
        &self,
        client: &Client,
        killed_at: Instant,
        timeout: Duration,
    ) -> Result<String, CliError> {
        let successors = loop {
            if let Some(successors) = self.successors(&status::fetch(client).await?) {
                break successors;
            }
            if killed_at.elapsed() > timeout {
                return Ok(format!("No node has taken over from {}.", self.node));
            }
            sleep(POLL_INTERVAL).await;
        };
        let takeover = self.describe_takeover(&successors, killed_at.elapsed());

        // The longer list still has the earlier commands if new ones have arrived.
        let commands = list_commands::fetch_wire(client, 2 * COMMANDS_MAX).await?;
        Ok(match count_lost(&self.commands, &commands) {
            0 => format!("{takeover} No command was lost."),
            lost => format!("{takeover} {} failed.", value::count(lost, "command")),
        })
    }

    /// Returns the places of each new owner, or `None` while a segment is not controlled.
    fn successors(
        &self,
        cluster: &v1::GetClusterStatusResponse,
    ) -> Option<BTreeMap<String, Vec<&str>>> {
        let mut successors: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for before in &self.segments {
            let now = cluster
                .segments
                .iter()
                .find(|now| now.name == before.name)?;
            let is_pending = cluster.takeovers.iter().any(|takeover| {
                let is_latest = takeover.segment == now.name && takeover.epoch == now.epoch;
                is_latest && takeover.enabled_ms.is_none()
            });
            if now.owner.is_empty() || now.epoch == before.epoch || is_pending {
                return None;
            }

            let places = successors.entry(now.owner.clone()).or_default();
            places.push(&before.place);
        }
        Some(successors)
    }

    fn describe_takeover(
        &self,
        successors: &BTreeMap<String, Vec<&str>>,
        took: Duration,
    ) -> String {
        let took = value::span(took);
        if successors.is_empty() {
            let node = &self.node;
            return format!("{node} had no equipment, and commands worked within {took}.");
        }

        let moves: Vec<String> = successors
            .iter()
            .map(|(node, places)| format!("{node} took over {}", places.join(" and ")))
            .collect();
        format!("{} in {took}.", moves.join(", and "))
    }
}

fn place_of(segment: &str, site: &SiteSpec) -> String {
    match site.segments.get(segment) {
        Some(spec) if !spec.description.is_empty() => {
            format!("the {}", spec.description.to_lowercase())
        }
        _ => segment.to_owned(),
    }
}

/// Counts the commands without an error that have since got one, or are gone.
fn count_lost(before: &[v1::Command], after: &[v1::Command]) -> usize {
    let is_intact = |old: &&v1::Command| {
        let mut same = after.iter().filter(|new| new.id == old.id);
        old.error.is_some() || same.any(|new| new.error.is_none())
    };
    before.len() - before.iter().filter(is_intact).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(id: &str, has_failed: bool) -> v1::Command {
        v1::Command {
            id: id.to_owned(),
            error: has_failed.then(Default::default),
            ..Default::default()
        }
    }

    #[test]
    fn command_is_lost_if_it_is_gone_or_has_failed_since() {
        let before = ["kept", "gone", "failed"].map(|id| command(id, false));
        let after = [command("kept", false), command("failed", true)];
        assert_eq!(count_lost(&before, &after), 2);
        assert_eq!(count_lost(&[command("failed", true)], &after), 0);
    }

    #[test]
    fn successor_counts_once_it_controls_the_segment() {
        let failover = Failover {
            node: "lab-b".into(),
            segments: vec![Segment {
                name: "furnace".into(),
                epoch: 4,
                place: "the furnace room".into(),
            }],
            commands: vec![],
        };
        let cluster = |owner: &str, epoch, enabled_ms| v1::GetClusterStatusResponse {
            segments: vec![v1::SegmentStatus {
                name: "furnace".into(),
                owner: owner.into(),
                epoch,
                ..Default::default()
            }],
            takeovers: vec![v1::TakeoverStatus {
                segment: "furnace".into(),
                epoch,
                enabled_ms,
                ..Default::default()
            }],
            ..Default::default()
        };

        assert_eq!(failover.successors(&cluster("lab-b", 4, Some(9))), None);
        assert_eq!(failover.successors(&cluster("lab-a", 5, None)), None);

        let successors = failover.successors(&cluster("lab-a", 5, Some(9)));
        let took = Duration::from_millis(1_900);
        assert_eq!(
            failover.describe_takeover(&successors.expect("a successor"), took),
            "lab-a took over the furnace room in 1.9 s."
        );
    }
}
