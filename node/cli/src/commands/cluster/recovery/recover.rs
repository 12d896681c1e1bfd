//! `labkeeper cluster recover`: creates a single-node site from the log of a surviving node, after
//! the quorum is permanently lost.
//!
//! It also recovers a single-node site whose node has lost its keys or the end of its log. It can
//! also recover a node that another site has stopped.
//!
//! Every other node must be accounted for. Either it is named as lost and does not respond, or it
//! responds and its log is not newer than this node's.

use super::{
    check_nodes_are_down, keys, refuse_rehearsal, warn_about_unreached_segments,
    write_recovered_site,
};
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::host::node::{LocalNodeArgs, NodeProgram, ReplayedLog};
use crate::error::CliError;
use crate::output::consent::Consent;
use crate::output::loss::LossArgs;
use crate::output::value;
use crate::output::{JsonLayout, note};
use labkeeper_config::NodeConfig;
use labkeeper_host::clock;
use labkeeper_machine::{FeatureLevel, NodeInfo, RecoverySource, STALE_AFTER};
use labkeeper_model::loss::Loss;
use labkeeper_model::{ErrorCode, NodeId, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::recovery_service_client::RecoveryServiceClient;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// Recover from a permanent loss of quorum by continuing with only the local node
#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArgs {
    /// Only show where this node's log ends; the node may be running
    #[arg(long, conflicts_with = "lost")]
    look: bool,
    /// Nodes that are permanently lost. Switch them off or wipe them first. Not needed for a
    /// single-node site
    #[arg(long, value_name = "NODES", value_delimiter = ',')]
    lost: Vec<String>,
    #[command(flatten)]
    node: LocalNodeArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    loss: LossArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if this node is running, a lost node responds, a survivor is unreachable or has a newer
/// log, or the survivors are a majority.
pub(crate) async fn run(args: RecoverArgs, program: NodeProgram) -> Result<(), CliError> {
    let config = args.node.load()?;
    let data = match (program.open)(&config) {
        Err(error) if args.look && error.code == ErrorCode::DataDirInUse => {
            // A running node has the data directory open, so ask that node instead.
            let endpoint = crate::client::local_node::endpoint(&config);
            let end = fetch_log_end(&endpoint, &args.client).await?;
            return print_log_end(&config, end, &args.client);
        }
        opened => opened?,
    };
    let Some((own_id, _)) = data.identity() else {
        return Err(CliError::failed(
            ErrorCode::NotInitialised,
            format!("{} belongs to no cluster", config.name),
        ));
    };

    note(format!("reading the log in {}", config.data_dir.display()));
    let log = data.replay().await?;
    if args.look {
        return print_log_end(&config, log.end, &args.client);
    }
    refuse_rehearsal(&*data, &config)?;

    let lost = lost_nodes(&log, own_id, &args.lost)?;
    let successor = data.successor_address();
    // Skip this check in two cases. A node that another site has stopped cannot start again, and
    // the only node of a site has no peers to repair it.
    if successor.is_none() && log.machine.nodes().len() > 1 {
        check_majority_is_lost(&log, &lost)?;
    }
    check_nodes_are_down(
        lost.values()
            .map(|node| node.grpc.as_str())
            .chain(successor.as_deref())
            .collect(),
        &args.client,
    )
    .await?;

    let other_survivors = log
        .machine
        .nodes()
        .iter()
        .filter(|(id, _)| **id != own_id && !lost.contains_key(id));
    for (_, survivor) in other_survivors {
        check_log_is_not_newer(survivor, log.end, &args.client).await?;
    }

    note(format!(
        "{} will continue as the only node, from {}",
        config.name,
        describe_log_end(log.end)
    ));
    if !lost.is_empty() {
        note(format!(
            "{}: switch them off or wipe them first; if they are only disconnected, they could still control devices",
            args.lost.join(", ")
        ));
    }

    let mut losses = vec![];
    let keys = keys::local_keys(&config)?;
    if keys.is_none() && log.machine.keys().is_secured() {
        losses.push(Loss::new(
            keys::SITE_KEYS,
            "the keys are missing, so a new CA is created: recover on a node that has them",
        ));
    }

    // Level 1 cannot record the previous site, whose returning nodes would then control devices.
    let level = log.machine.feature_level().max(FeatureLevel::Two);
    if level != log.machine.feature_level() {
        losses.push(Loss::new(
            "feature level 1",
            "a recovery needs level 2, which version 0.1 cannot join",
        ));
    }

    args.loss.check(&losses)?;
    warn_about_unreached_segments(&log.machine, &data.node());

    let is_stale = clock::now().saturating_since(log.machine.time()) > STALE_AFTER;
    let source = if log.lost_entries > 0 {
        note(format!(
            "warning: the last {} log entries are lost, so setpoints are held and all users must log in again",
            log.lost_entries
        ));
        note(
            "warning: passwords, grants and tokens revert to that point: repeat any later revocations",
        );
        // The site kept running after the last remaining entry, as it does after a backup.
        RecoverySource::Backup
    } else {
        note(if is_stale {
            "that is more than an hour ago, so setpoints are held"
        } else {
            "setpoints follow their `takeover` policy"
        });
        RecoverySource::Log
    };

    args.consent.require()?;

    let site_id = uuid::Uuid::new_v4().into_bytes();
    let is_rehearsal = false;
    write_recovered_site(
        data,
        log.machine,
        site_id,
        (source, level),
        keys,
        is_rehearsal,
        &args.client,
    )
    .await
}

/// Resolves the names in `--lost` to nodes.
fn lost_nodes<'a>(
    log: &'a ReplayedLog,
    own_id: NodeId,
    names: &[String],
) -> Result<BTreeMap<NodeId, &'a NodeInfo>, CliError> {
    let find_other_node = |name: &String| {
        log.machine
            .node_by_name(name.trim())
            .filter(|(id, _)| *id != own_id)
            .ok_or_else(|| {
                let others: Vec<_> = log
                    .machine
                    .nodes()
                    .iter()
                    .filter(|(id, _)| **id != own_id)
                    .map(|(_, node)| node.name.as_str())
                    .collect();
                CliError::usage(
                    ErrorCode::UnknownNode,
                    format!("{name:?} is not one of the site's other nodes"),
                    &format!("the other nodes are {}", others.join(", ")),
                )
            })
    };

    if names.is_empty() && log.machine.nodes().len() > 1 {
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            "the site has other nodes",
            "list the lost ones with --lost",
        ));
    }

    names.iter().map(find_other_node).collect()
}

fn check_majority_is_lost(
    log: &ReplayedLog,
    lost: &BTreeMap<NodeId, &NodeInfo>,
) -> Result<(), CliError> {
    let survives = |id: &&NodeId| log.machine.nodes().contains_key(id) && !lost.contains_key(id);
    let majority_survives =
        |voters: &BTreeSet<NodeId>| 2 * voters.iter().filter(survives).count() > voters.len();

    // A membership change has two voter sets, and a quorum needs a majority of each.
    if log.voter_sets.iter().all(majority_survives) {
        let remedy = "start them and use `labkeeper cluster replace` or `leave`, or list all lost nodes with --lost";
        return Err(CliError::failed_with(
            ErrorCode::RecoveryRefused,
            "the surviving nodes are a majority",
            remedy,
        ));
    }
    Ok(())
}

async fn check_log_is_not_newer(
    survivor: &NodeInfo,
    own_end: v1::GetLogEndResponse,
    args: &ClientArgs,
) -> Result<(), CliError> {
    let name = &survivor.name;
    let end = fetch_log_end(&survivor.grpc, args).await.map_err(|error| {
        let message = format!("{name} is not listed as lost, and did not report where its log ends ({error})");
        CliError::failed_with(
            ErrorCode::RecoveryRefused,
            message,
            "start it; or, if `--look` on that node shows no newer log than here, stop it and add it to --lost",
        )
    })?;

    if (end.term, end.index) <= (own_end.term, own_end.index) {
        return Ok(());
    }
    Err(CliError::failed(
        ErrorCode::RecoveryRefused,
        format!(
            "{name} has a newer log: {}; this node has {}",
            describe_log_end(end),
            describe_log_end(own_end)
        ),
    ))
}

async fn fetch_log_end(
    endpoint: &str,
    args: &ClientArgs,
) -> Result<v1::GetLogEndResponse, CliError> {
    let client = Client::with_endpoints(vec![endpoint.to_owned()], args.timeout)?;
    let end = client.call(Retry::Idempotent, async |channel, _| {
        RecoveryServiceClient::new(channel)
            .get_log_end(v1::GetLogEndRequest {})
            .await
    });
    Ok(end.await?.into_inner())
}

fn describe_log_end(end: v1::GetLogEndResponse) -> String {
    format!(
        "term {}, entry {}, {}",
        end.term,
        end.index,
        value::time(Timestamp::from_millis(end.time_unix_ms))
    )
}

fn print_log_end(
    config: &NodeConfig,
    end: v1::GetLogEndResponse,
    args: &ClientArgs,
) -> Result<(), CliError> {
    let output = args.output();
    if output.json {
        let time = value::time(Timestamp::from_millis(end.time_unix_ms));
        let document = json!({
            "node": config.name.as_str(),
            "term": end.term,
            "log_index": end.index,
            "time": time
        });
        return output.json(&document, JsonLayout::Document);
    }

    output.lines(format!(
        "{}: {}\nthe newest log is the one with the highest term and, within that term, the highest entry",
        config.name,
        describe_log_end(end)
    ))
}
