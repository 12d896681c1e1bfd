//! Forms a cluster from the started nodes. It performs only the missing steps of initialize, join
//! and apply.
//!
//! ```text
//! sim responds ──► every node responds ──► no node in a cluster? the first initializes one
//!                                      ──► each other node joins ──► no site configuration? apply DIR/site.toml
//! ```

use super::Lab;
use super::children::Process;
use super::plan::NodePlan;
use crate::client::failure::Failure;
use crate::client::{Client, Retry, connect};
use crate::commands::cluster::status;
use crate::error::CliError;
use crate::output::note;
use crate::output::value;
use labkeeper_config::SiteFile;
use labkeeper_host::clock;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use labkeeper_proto::v1::site_service_client::SiteServiceClient;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use tonic::Response;

/// How long a process may take to start. Reading a day of log takes one or two seconds, and ten
/// times that on a busy host.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of an init, a join or an apply. It covers several elections and state transfers on a
/// busy host.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits for the processes, forms the cluster, and applies the site configuration. Returns a client
/// if the site is new.
pub(super) async fn form_cluster(lab: &mut Lab) -> Result<Option<Client>, CliError> {
    let planned = lab.plan.nodes();
    let control = lab.plan.control();
    wait_until_listening(&mut lab.sim, &control).await?;
    for (process, node) in lab.nodes.iter_mut().zip(&planned) {
        wait_until_listening(process, &node.grpc).await?;
    }

    let mut members = vec![];
    let mut non_members = vec![];
    for node in &planned {
        let status = status::fetch(&client(node)?).await?;
        if status.initialised {
            members.push(node)
        } else {
            non_members.push(node)
        }
    }

    if members.is_empty() {
        let first = non_members.remove(0);
        log_progress(&format!("{} initializes the cluster", first.name));
        init(first).await?;
        members.push(first);
    }
    for node in non_members {
        log_progress(&format!("{} joins", node.name));
        join(node, &members[0].grpc).await?;
    }

    let new_site = apply_if_none(lab, &planned).await?;
    for node in &planned {
        log_progress(&format!("{}: http://{}", node.name, node.http));
    }
    Ok(new_site)
}

fn log_progress(text: &str) {
    note(format!("{} {text}", &value::time(clock::now())[..19]));
}

fn client(node: &NodePlan) -> Result<Client, CliError> {
    Client::with_endpoints(vec![node.grpc.clone()], STEP_TIMEOUT)
}

/// Waits until a process accepts connections.
async fn wait_until_listening(process: &mut Process, address: &str) -> Result<(), CliError> {
    let deadline = Instant::now() + START_TIMEOUT;
    while TcpStream::connect(address).await.is_err() {
        let last_line = process.last_log_line();
        if !process.is_running() {
            return Err(CliError::internal(format!(
                "{} did not start: {last_line}",
                process.name
            )));
        }
        if Instant::now() > deadline {
            return Err(CliError::internal(format!(
                "{} is not listening on {address}: {last_line}",
                process.name
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn init(node: &NodePlan) -> Result<(), CliError> {
    let init = async |channel, _| {
        ClusterServiceClient::new(channel)
            .init_cluster(v1::InitClusterRequest {})
            .await
    };
    client(node)?.call(Retry::AtMostOnce, init).await?;
    Ok(())
}

async fn join(node: &NodePlan, to: &str) -> Result<(), CliError> {
    let failed = |status| CliError::from(Failure::from_status(&node.grpc, &status));
    let channel = connect(&node.grpc, STEP_TIMEOUT).await?;
    let request = v1::JoinClusterRequest {
        to: to.to_owned(),
        ..Default::default()
    };

    let mut stages = ClusterServiceClient::new(channel)
        .join_cluster(request)
        .await
        .map_err(failed)?
        .into_inner();
    while stages.message().await.map_err(failed)?.is_some() {}
    Ok(())
}

/// Waits until every node has a session and can own segments. Otherwise a segment would be assigned
/// to a node other than its home (preferred) node for 30 seconds.
async fn wait_for_sessions(client: &Client) -> Result<(), CliError> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        let nodes = status::fetch(client).await?.nodes;
        let Some(late) = nodes
            .iter()
            .find(|node| !node.session.is_some_and(|session| session.alive))
        else {
            return Ok(());
        };
        if Instant::now() > deadline {
            return Err(CliError::internal(format!(
                "{} has not opened a session",
                late.name
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Applies DIR/site.toml unless the site already has a configuration. A configuration that the user
/// applied in an earlier run is kept. Returns the client if it applied the file.
async fn apply_if_none(lab: &Lab, planned: &[NodePlan]) -> Result<Option<Client>, CliError> {
    let client = Client::with_endpoints(
        planned.iter().map(|node| node.grpc.clone()).collect(),
        STEP_TIMEOUT,
    )?;
    if status::fetch(&client).await?.site_version > 0 {
        return Ok(None);
    }

    wait_for_sessions(&client).await?;
    let file = SiteFile::load(&lab.dir.file("site.toml"))?;
    log_progress(&format!(
        "applying the site: {}",
        crate::commands::site::describe_size(&file.site)
    ));

    let request = v1::ApplySiteRequest {
        site: Some((&file.site).into()),
        expected_version: Some(0),
        actor: "demo".to_owned(),
        reason: "the demonstration's site".to_owned(),
        accept_loss: false,
    };
    let response = client
        .call(Retry::AtMostOnce, async |channel, _| {
            SiteServiceClient::new(channel)
                .apply_site(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;

    match response.error {
        // Another client has just applied a configuration.
        Some(error) if error.code == ErrorCode::SiteConflict.to_string() => Ok(None),
        Some(error) => Err(CliError::from_wire(&error)),
        None => Ok(Some(client)),
    }
}
