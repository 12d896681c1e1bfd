//! `labkeeper rejoin`: a stopped node discards its identity and joins its site as a new node.
//!
//! ```text
//! find a node of the site ──► remove this node, if it is still a member ──► move the data aside ──► the next start joins
//! ```
//!
//! The data is not moved until the site has removed the node, because until then its votes and
//! stored entries still count. A site with authentication reveals its members only to authenticated
//! clients. If the user is not logged in, the node waits at its next start until its name is free.

use super::node::{LocalNodeArgs, NodeData};
use crate::client::failure::Failure;
use crate::client::identity::whoami;
use crate::client::{Client, connect};
use crate::commands::cluster::{keys, status};
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_config::NodeConfig;
use labkeeper_host::StartError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a node may take to respond. A removal takes two membership changes and possibly an
/// election.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long to wait for a stopped node to be reported as unreachable. It counts as reachable for
/// two seconds after its last response.
const UNREACHABLE_WITHIN: Duration = Duration::from_secs(5);
/// How often to poll the cluster status during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Make the stopped local node join its site as a new node, and move its old data aside
#[derive(Debug, clap::Args)]
pub(crate) struct RejoinArgs {
    #[command(flatten)]
    node: LocalNodeArgs,
    /// Address of a node of the site to join [default: a seed that belongs to this node's site]
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<String>,
    /// Join code from `cluster invite`; required if the site uses TLS
    #[arg(long, value_name = "CODE")]
    code: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command.
///
/// # Errors
/// Fails if the node is running, no node of its site responds, or the site cannot remove it.
pub(crate) async fn run(
    args: RejoinArgs,
    open: fn(&NodeConfig) -> Result<Box<dyn NodeData>, StartError>,
) -> Result<(), CliError> {
    let config = args.node.load()?;
    let code = args
        .code
        .map(|code| keys::parse_code("--code", &code))
        .transpose()?;

    // Opening the data directory proves that the node is stopped, and keeps it from starting.
    let data = open(&config)?;
    crate::commands::cluster::recovery::refuse_rehearsal(&*data, &config)?;
    let Some((node_id, site)) = data.identity() else {
        let message = format!("{} belongs to no cluster", config.name);
        return Err(CliError::failed(ErrorCode::NotInitialised, message));
    };

    let (to, state) =
        find_site_node(&config, &site, args.to.or_else(|| data.successor_address())).await?;
    // A site that uses TLS reveals only its id to an unauthenticated client.
    if state.name.is_empty() && code.is_none() {
        let remedy = "run `labkeeper cluster invite` at the site, and pass the code with --code";
        return Err(CliError::failed_with(
            ErrorCode::JoinCodeNeeded,
            format!("the site at {to} requires a join code"),
            remedy,
        ));
    }

    if code.is_some() && needs_login(&to).await? {
        note(format!(
            "you are not logged in: {0} will join after an admin runs `labkeeper cluster leave {0}`",
            config.name
        ));
    } else if state.site_id == site
        && (state.members.is_empty() || state.members.contains(&node_id.0))
    {
        check_not_running_elsewhere(&to, &config).await?;
        leave(&to, &config).await?;
    }

    let old_data = data.prepare_rejoin(&to, code.as_ref())?;
    let output = Output { json: args.json };
    if output.json {
        return output.json(
            &json!({ "node": config.name.as_str(), "kept": old_data, "to": to }),
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "the old data of {} was moved to {}; start the node, and it will join the site at {to} as a new node",
        config.name,
        old_data.display()
    ))
}

/// Finds a reachable node of the site. Returns its address and its state.
async fn find_site_node(
    config: &NodeConfig,
    site: &str,
    to: Option<String>,
) -> Result<(String, v1::GetNodeStateResponse), CliError> {
    let any_site = to.is_some();
    let addresses = to.map_or_else(|| config.seeds.clone(), |to| vec![to]);

    for address in addresses
        .iter()
        .filter(|address| **address != config.advertise_grpc)
    {
        let Ok(channel) = connect(address, RESPONSE_TIMEOUT).await else {
            continue;
        };
        let Ok(state) = PeerServiceClient::new(channel)
            .get_node_state(v1::GetNodeStateRequest {})
            .await
        else {
            continue;
        };
        let state = state.into_inner();
        if state.site_id == site || any_site && !state.site_id.is_empty() {
            return Ok((address.clone(), state));
        }
    }

    let message = format!(
        "no node of a site responds at {}",
        if addresses.is_empty() {
            "any seed: none are configured".to_owned()
        } else {
            addresses.join(", ")
        }
    );
    Err(CliError::failed_with(
        ErrorCode::SeedUnreachable,
        message,
        "specify a running node with --to HOST:PORT",
    ))
}

async fn needs_login(to: &str) -> Result<bool, CliError> {
    let response = ClusterServiceClient::new(connect(to, RESPONSE_TIMEOUT).await?)
        .get_cluster_status(v1::GetClusterStatusRequest::default())
        .await;
    Ok(response.is_err_and(|status| {
        Failure::from_status(to, &status).code() == Some(ErrorCode::ProofNeeded)
    }))
}

/// Fails if a node with this name is reachable. The local data is then a copy of that node's data,
/// and rejoining would remove that node.
async fn check_not_running_elsewhere(to: &str, config: &NodeConfig) -> Result<(), CliError> {
    let client = Client::with_endpoints(vec![to.to_owned()], RESPONSE_TIMEOUT)?;
    let deadline = Instant::now() + UNREACHABLE_WITHIN;

    loop {
        let nodes = status::fetch(&client).await?.nodes;
        let Some(other) = nodes.iter().find(|node| {
            node.name == config.name.as_str() && node.role() != v1::NodeRole::Unreachable
        }) else {
            return Ok(());
        };
        if Instant::now() > deadline {
            return Err(CliError::failed(
                ErrorCode::DataDirCopied,
                format!("{} is running at {}", config.name, other.grpc),
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Removes the node from the site. If the site does not know the node, it has already been removed.
async fn leave(to: &str, config: &NodeConfig) -> Result<(), CliError> {
    let channel = connect(to, RESPONSE_TIMEOUT).await?;
    // A chosen voter gets its vote back when it has rejoined. The node also brings back its reach,
    // its history, its run data and its audit archive, which stay in place.
    let request = v1::LeaveClusterRequest {
        node: config.name.to_string(),
        actor: whoami(),
        force: true,
        accept_loss: Some(true),
    };

    match ClusterServiceClient::new(channel)
        .leave_cluster(request)
        .await
    {
        Ok(_) => Ok(()),
        Err(status) => {
            let failure = Failure::from_status(to, &status);
            if failure.code() == Some(ErrorCode::UnknownNode) {
                Ok(())
            } else {
                Err(failure.into())
            }
        }
    }
}
