//! `labkeeper restart`: restarts the local node without interrupting control of the lab (one step
//! of a rolling restart).
//!
//! ```text
//!   other voters are ready ──► drain ──► no other node is drained ──► segments move ──► restart ──► ready ──► undrain
//! ```
//!
//! The drain acts as a site-wide restart lock. The log orders the drains, and a node's status is
//! read only after it has applied its own drain. If two restarts begin together, the later one
//! therefore sees the earlier one and backs off. Only calls of version 0.1 are used, because during
//! an upgrade the running node is still the old version.

use super::node::LocalNodeArgs;
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry, is_ready};
use crate::commands::cluster::drain::announce_interruptions;
use crate::commands::cluster::status;
use crate::commands::cluster::voters::may_vote;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_host::VERSION;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

type Status = v1::GetClusterStatusResponse;

/// The timeout of one call. It covers a change of voters, including an election.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How often to poll the cluster status. This is a tenth of the duration of a takeover.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a node may take to learn another node's status. It polls the others twice a second.
const STATUS_DELAY_MAX: Duration = Duration::from_secs(2);
const REASON: &str = "restart";

/// Restart the local node after moving its segments to other nodes
///
/// The restart is refused while another node is drained or another voter is not ready.
#[derive(Debug, clap::Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("2m")))]
pub(crate) struct RestartArgs {
    /// Shell command that restarts the node's process
    #[arg(
        long,
        value_name = "COMMAND",
        default_value = "systemctl restart labkeeper"
    )]
    with: String,
    /// Do nothing if the node already runs the version of this program
    #[arg(long)]
    if_outdated: bool,
    #[command(flatten)]
    node: LocalNodeArgs,
    #[command(flatten)]
    client: ClientArgs,
}

struct Restart<'a> {
    args: &'a RestartArgs,
    /// A client for the local node only.
    client: Client,
    name: &'a str,
}

/// Runs the command.
///
/// # Errors
/// Fails if another node is drained, another voter is not ready, or the node does not come back.
pub(crate) async fn run(args: RestartArgs) -> Result<(), CliError> {
    let config = args.node.load()?;
    let name = config.name.as_str();
    let restart = Restart {
        args: &args,
        client: Client::with_endpoints(
            vec![crate::client::local_node::endpoint(&config)],
            CALL_TIMEOUT,
        )?,
        name,
    };

    let output = args.client.output();
    if args.if_outdated {
        let status = status::fetch(&restart.client).await?;
        if let Some(node) = node_status(&status, name).filter(|node| node.version == VERSION) {
            return report(output, name, VERSION, node.draining, false);
        }
    }

    let before = restart.wait_until_allowed().await?;
    let was_drained = node_status(&before, name).is_some_and(|node| node.draining);
    announce_interruptions(&restart.client, name).await?;
    restart.drain().await?;
    let restarted = restart.restart_drained_node().await;

    if was_drained {
        note(format!(
            "{name} was already drained, and stays drained until you run `labkeeper cluster undrain {name}`"
        ));
    } else {
        // Undrain after a failure too, if the node responds. Otherwise it would block all other
        // restarts indefinitely.
        let undrained = restart.undrain().await;
        restarted.as_ref().map_or(Ok(()), |_| undrained)?;
    }
    let version = restarted?;

    if args.if_outdated && version != VERSION {
        return Err(CliError::failed_with(
            ErrorCode::RestartFailed,
            format!("{name} has restarted, but runs version {version} and not {VERSION}"),
            "check which program its service starts",
        ));
    }
    report(output, name, &version, was_drained, true)
}

fn report(
    output: Output,
    name: &str,
    version: &str,
    is_drained: bool,
    has_restarted: bool,
) -> Result<(), CliError> {
    if output.json {
        let result = json!({
            "node": name,
            "version": version,
            "draining": is_drained,
            "restarted": has_restarted,
        });
        output.json(&result, JsonLayout::Document)
    } else if has_restarted {
        output.line(format!("{name} is ready again and runs version {version}"))
    } else {
        output.line(format!("{name} already runs version {version}"))
    }
}

fn node_status<'a>(status: &'a Status, name: &str) -> Option<&'a v1::NodeStatus> {
    status.nodes.iter().find(|node| node.name == name)
}

/// Checks whether a node keeps up with the log. It renews its session only while it does.
fn is_caught_up(node: &v1::NodeStatus) -> bool {
    node.role() != v1::NodeRole::Unreachable && node.session.is_some_and(|session| session.alive)
}

fn check_can_restart(status: &Status, name: &str) -> Result<(), CliError> {
    // Version 0.1 reports no voters, because all of its nodes vote.
    let is_voter =
        |node: &v1::NodeStatus| status.voters.is_empty() || status.voters.contains(&node.name);
    let blocker = |node: &v1::NodeStatus| match node {
        _ if is_voter(node) && !is_caught_up(node) => Some(format!("{} is not ready", node.name)),
        _ => node.draining.then(|| format!("{} is drained", node.name)),
    };

    let blockers: Vec<String> = status
        .nodes
        .iter()
        .filter(|node| node.name != name)
        .filter_map(blocker)
        .collect();
    if blockers.is_empty() {
        Ok(())
    } else {
        Err(CliError::failed(
            ErrorCode::RestartRefused,
            blockers.join(", "),
        ))
    }
}

impl Restart<'_> {
    /// Waits until no other node blocks the restart, and returns the cluster status. The wait is
    /// needed because this node may not know yet that the previous restart has finished.
    async fn wait_until_allowed(&self) -> Result<Status, CliError> {
        let deadline = Instant::now() + STATUS_DELAY_MAX;
        loop {
            let status = status::fetch(&self.client).await?;
            match check_can_restart(&status, self.name) {
                Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                checked => return checked.map(|()| status),
            }
        }
    }

    /// Restarts the drained node. Returns the version that runs afterwards.
    async fn restart_drained_node(&self) -> Result<String, CliError> {
        let name = self.name;
        check_can_restart(&status::fetch(&self.client).await?, name)?;

        let is_leaving =
            |segment: &v1::SegmentStatus| segment.owner == name && !segment.successor.is_empty();
        let drained = self
            .wait_until("hand over its segments", |status| {
                !status.segments.iter().any(is_leaving)
            })
            .await?;
        check_can_restart(&drained, name)?;

        for segment in drained
            .segments
            .iter()
            .filter(|segment| segment.owner == name)
        {
            note(format!(
                "warning: no other node can own {}, so it is not controlled during the restart",
                segment.name
            ));
        }

        // A two-node site has only one voter. If that is this node, transfer the vote to the other
        // node for the restart.
        let temporary_voter = drained.nodes.iter().find(|node| {
            drained.voters == [name]
                && node.name != name
                && is_caught_up(node)
                && may_vote(&drained, &node.name)
        });
        if let Some(temporary_voter) = temporary_voter {
            self.transfer(&temporary_voter.name).await?;
        }

        self.restart_process()?;
        let session =
            |status: &Status| node_status(status, name)?.session.map(|session| session.id);
        // A node that exits again right after its start must not release the restart lock.
        let is_back = |node: &v1::NodeStatus| {
            is_caught_up(node) && node.session.is_some_and(has_lasted_one_lease)
        };
        let after_restart = self
            .wait_until("come back", |status| {
                session(status) > session(&drained)
                    && node_status(status, name).is_some_and(is_back)
            })
            .await?;

        if temporary_voter.is_some() {
            self.transfer(name).await?;
        }
        Ok(node_status(&after_restart, name)
            .map(|node| node.version.clone())
            .unwrap_or_default())
    }

    fn restart_process(&self) -> Result<(), CliError> {
        let with = &self.args.with;
        note(format!("running `{with}`"));
        let status = std::process::Command::new("sh")
            .args(["-c", with])
            .stdout(std::io::stderr())
            .status();

        let failed = |reason: String| {
            CliError::failed(ErrorCode::RestartFailed, format!("`{with}`: {reason}"))
        };
        let status = status.map_err(|error| failed(error.to_string()))?;
        if status.success() {
            Ok(())
        } else {
            Err(failed(status.to_string()))
        }
    }

    /// Waits until the node is ready and its cluster status satisfies `condition`.
    async fn wait_until(
        &self,
        goal: &str,
        condition: impl Fn(&Status) -> bool,
    ) -> Result<Status, CliError> {
        note(format!("waiting for {} to {goal}", self.name));
        let poll = async {
            loop {
                if let Ok(true) = self
                    .client
                    .call(Retry::Idempotent, async |channel, _| {
                        is_ready(channel).await
                    })
                    .await
                    && let Some(status) = status::fetch(&self.client).await.ok().filter(&condition)
                {
                    return status;
                }
                sleep(POLL_INTERVAL).await;
            }
        };

        let limit = self.args.client.timeout;
        let timed_out = |_| {
            CliError::failed(
                ErrorCode::RestartFailed,
                format!("{} did not {goal} within {limit:?}", self.name),
            )
        };
        timeout(limit, poll).await.map_err(timed_out)
    }

    /// Drains the node. Returns once the node has applied the drain, which its first progress
    /// message shows.
    async fn drain(&self) -> Result<(), CliError> {
        let node = self.name.to_owned();
        let actor = self.args.client.actor();
        let reason = REASON.to_owned();
        let request = v1::DrainNodeRequest {
            node,
            actor,
            reason,
            id: new_id(),
            wait_ms_max: 0,
            partly: true,
            follow_entry: 0,
        };

        let call = self.client.call(Retry::Idempotent, async |channel, _| {
            let first = ClusterServiceClient::new(channel)
                .drain_node(request.clone())
                .await?
                .into_inner()
                .message()
                .await?;
            first
                .map(drop)
                .ok_or_else(|| tonic::Status::unavailable("the node has not applied its drain"))
        });
        Ok(call.await?)
    }

    async fn undrain(&self) -> Result<(), CliError> {
        let request = v1::UndrainNodeRequest {
            node: self.name.into(),
            actor: self.args.client.actor(),
            reason: REASON.into(),
            id: new_id(),
        };
        self.client
            .call(Retry::Idempotent, async |channel, _| {
                ClusterServiceClient::new(channel)
                    .undrain_node(request.clone())
                    .await
            })
            .await?;
        Ok(())
    }

    async fn transfer(&self, to: &str) -> Result<(), CliError> {
        note(format!("transferring the vote to {to}"));
        let request = v1::TransferLeaderRequest {
            node: to.to_owned(),
        };
        self.client
            .call(Retry::Idempotent, async |channel, _| {
                ClusterServiceClient::new(channel)
                    .transfer_leader(request.clone())
                    .await
            })
            .await?;
        Ok(())
    }
}

/// Checks whether a session has been renewed for at least one full lease period.
fn has_lasted_one_lease(session: v1::SessionStatus) -> bool {
    session.renewed_unix_ms.abs_diff(session.since_unix_ms) >= session.lease_ms
}
