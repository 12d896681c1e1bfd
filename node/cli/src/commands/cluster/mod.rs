//! `labkeeper cluster`: initializes a site, adds and removes nodes, shows the status, and moves
//! leadership and segments.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod confirm;
pub(crate) mod drain;
pub(crate) mod health;
pub(crate) mod keys;
pub(crate) mod level;
pub(crate) mod recovery;
pub(crate) mod site_time;
pub(crate) mod status;
pub(crate) mod tree;
pub(crate) mod voters;

use crate::client::failure::{Failure, FailureKind};
use crate::client::{Client, ClientArgs, Retry, connect};
use crate::error::CliError;
use crate::output::loss::LossArgs;
use crate::output::{JsonLayout, note};
use labkeeper_config::is_host_port;
use labkeeper_host::clock;
use labkeeper_model::ErrorCode;
use labkeeper_model::backoff::Backoff;
use labkeeper_model::loss::{RETRY_PAUSE, Waiting};
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use recovery::recover;
use serde_json::json;
use std::time::Duration;
use tonic::Response;

/// The subcommands of `cluster`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ClusterCommand {
    /// Initialize a new site with the node at --endpoint as its first voter
    Init(InitArgs),
    /// Print a single-use join command for a site that uses TLS
    Invite(keys::InviteArgs),
    /// Add the running, empty node at --endpoint to a site, first as a learner and then as a voter
    Join(JoinArgs),
    /// Remove a node permanently
    Leave(LeaveArgs),
    /// Show the nodes, the leader and the owner of each segment
    #[command(alias = "ls", alias = "list")]
    Status(status::StatusArgs),
    /// Transfer leadership to a node
    Transfer(NodeArgs),
    /// Show which nodes vote, or choose the nodes that may
    Voters(voters::VotersArgs),
    /// Move a node's segments to other nodes and assign it no new ones
    Drain(drain::DrainArgs),
    /// Let a drained node own segments again
    Undrain(drain::UndrainArgs),
    /// Show the site's feature level, or raise it after an upgrade
    Level(level::LevelArgs),
    /// Show the site's time, or correct it after the clocks have jumped
    Time(site_time::TimeArgs),
    /// Create keys and require TLS between the nodes; run this through a node's admin.sock
    Secure(keys::SecureArgs),
    /// Replace the site's certificate authority, for example after removing a stolen node
    Rekey(ClientArgs),
    /// Release the write hold on a tag after you have checked its device
    Confirm(confirm::ConfirmArgs),
    /// Replace a node, running or not, with the empty node of the same name at --endpoint
    Replace(ReplaceArgs),
    Recover(recover::RecoverArgs),
}

impl ClusterCommand {
    /// Returns the command that `cluster` alone stands for.
    pub(crate) fn list(client: ClientArgs) -> Self {
        Self::Status(status::StatusArgs { why: false, client })
    }
}

/// Arguments of `init`.
#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// Enable TLS and authentication, create the first admin, and save the admin's token in your
    /// credentials file
    #[arg(long)]
    closed: bool,
    /// Name of the first admin [default: your user name]
    #[arg(long, value_name = "NAME", requires = "closed")]
    admin: Option<String>,
    /// Contents of the file setup-code in the node's data directory; required from another host
    #[arg(long, value_name = "CODE", requires = "closed")]
    setup_code: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// The codes that admit a node to a site that uses TLS.
#[derive(Debug, clap::Args)]
struct JoinCodeArgs {
    /// Join code from `cluster invite`; required if the site uses TLS
    #[arg(long, value_name = "CODE")]
    code: Option<String>,
    /// Contents of the file setup-code in the joining node's data directory; required from another
    /// host
    #[arg(long, value_name = "CODE", requires = "code")]
    setup_code: Option<String>,
}

/// Arguments of `join`.
#[derive(Debug, clap::Args)]
pub(crate) struct JoinArgs {
    /// Address of any node of the site
    #[arg(long, value_name = "HOST:PORT")]
    to: String,
    #[command(flatten)]
    codes: JoinCodeArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `leave`.
#[derive(Debug, clap::Args)]
pub(crate) struct LeaveArgs {
    /// Name of the node
    node: String,
    /// Remove one of three chosen voters, although the site then has a single voter
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    loss: LossArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `transfer`.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeArgs {
    /// Name of the node
    node: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `replace`.
#[derive(Debug, clap::Args)]
pub(crate) struct ReplaceArgs {
    /// Name of the old and the new node
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    node: String,
    /// Address of any node of the site [default: one of the new node's seeds]
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<String>,
    #[command(flatten)]
    loss: LossArgs,
    #[command(flatten)]
    codes: JoinCodeArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(
    command: ClusterCommand,
    program: crate::NodeProgram,
) -> Result<(), CliError> {
    match command {
        ClusterCommand::Init(args) if args.closed => {
            keys::init(
                args.admin.as_deref(),
                args.setup_code.as_deref(),
                &args.client,
            )
            .await
        }
        ClusterCommand::Init(args) => init(&args.client).await,
        ClusterCommand::Invite(args) => keys::invite(&args).await,
        ClusterCommand::Secure(args) => keys::secure(&args).await,
        ClusterCommand::Rekey(args) => keys::rekey(&args).await,
        ClusterCommand::Join(args) => join(&args.client, Some(&args.to), None, &args.codes).await,
        ClusterCommand::Leave(args) => leave(&args).await,
        ClusterCommand::Status(args) => status::run(&args).await,
        ClusterCommand::Transfer(args) => transfer(&args).await,
        ClusterCommand::Voters(args) => voters::run(&args).await,
        ClusterCommand::Drain(args) => drain::drain(&args).await,
        ClusterCommand::Undrain(args) => drain::undrain(&args).await,
        ClusterCommand::Time(args) => site_time::run(&args).await,
        ClusterCommand::Level(args) => level::run(&args).await,
        ClusterCommand::Confirm(args) => confirm::run(&args).await,
        ClusterCommand::Replace(args) => {
            join(&args.client, args.to.as_deref(), Some(&args), &args.codes).await
        }
        ClusterCommand::Recover(args) => recover::run(args, program).await,
    }
}

async fn init(args: &ClientArgs) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let endpoint = client.single_endpoint()?;
    let response = client
        .call(Retry::AtMostOnce, async |channel, _| {
            ClusterServiceClient::new(channel)
                .init_cluster(v1::InitClusterRequest {})
                .await
                .map(Response::into_inner)
        })
        .await?;

    let output = args.output();
    if output.json {
        return output.json(
            &json!({ "node_id": response.node_id, "site_id": response.site_id }),
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "{endpoint} initialized site {} as node {}",
        response.site_id, response.node_id
    ))
}

/// Runs `join` for the node at a local endpoint.
pub(crate) async fn join_local_node(
    endpoint: &str,
    to: &str,
    code: Option<String>,
) -> Result<(), CliError> {
    /// The default of `--timeout`. It limits only the connection, and not the join.
    const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

    let client = ClientArgs {
        endpoint: vec![endpoint.to_owned()],
        timeout: CONNECT_TIMEOUT,
        json: false,
        actor: None,
    };
    let codes = JoinCodeArgs {
        code,
        setup_code: None,
    };
    join(&client, Some(to), None, &codes).await
}

/// Runs `join` or `replace`, and prints each stage. A repeated join resumes where the last one
/// stopped, so a broken stream loses no progress.
async fn join(
    args: &ClientArgs,
    to: Option<&str>,
    replace: Option<&ReplaceArgs>,
    codes: &JoinCodeArgs,
) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let endpoint = client.single_endpoint()?;
    if let Some(to) = to.filter(|to| !is_host_port(to)) {
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            format!("--to {to:?} is not host:port"),
            "use an address such as 10.1.0.5:7600",
        ));
    }

    let output = args.output();
    // There is no overall timeout, because copying the site's state can take arbitrarily long. Each
    // stage is printed instead.
    let failed = |status| CliError::from(Failure::from_status(endpoint, &status));
    let request = v1::JoinClusterRequest {
        to: to.unwrap_or_default().to_owned(),
        replaces: replace.map(|args| args.node.clone()).unwrap_or_default(),
        accept_loss: replace.is_some_and(|args| args.loss.accept_loss),
    };
    let mut stages = match &codes.code {
        Some(code) => keys::join(&client, request, code, codes.setup_code.as_deref()).await?,
        None => {
            let mut node = ClusterServiceClient::new(connect(endpoint, client.timeout()).await?);
            node.join_cluster(request)
                .await
                .map_err(failed)?
                .into_inner()
        }
    };

    while let Some(stage) = stages.message().await.map_err(failed)? {
        let v1::JoinClusterResponse {
            stage,
            node_id,
            message,
        } = stage;
        if output.json {
            output.json(
                &json!({ "stage": stage, "node_id": node_id, "message": message }),
                JsonLayout::Line,
            )?;
        } else {
            output.line(format!(
                "{endpoint}: {}",
                if message.is_empty() { stage } else { message }
            ))?;
        }
    }
    Ok(())
}

async fn leave(args: &LeaveArgs) -> Result<(), CliError> {
    let client = long_timeout_client(&args.client)?;
    if args.loss.accept_loss {
        leave_despite_loss(&client, args).await?;
    } else {
        leave_when_saved(&client, args).await?;
    }

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "node": args.node, "left": true }),
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "{} was removed; its node id will never be reused",
        args.node
    ))
}

async fn request_leave(
    client: &Client,
    args: &LeaveArgs,
    accept_loss: bool,
) -> Result<(), Failure> {
    let request = v1::LeaveClusterRequest {
        node: args.node.clone(),
        actor: args.client.actor(),
        force: args.force,
        accept_loss: Some(accept_loss),
    };
    client
        .call(Retry::AtMostOnce, async |channel, _| {
            ClusterServiceClient::new(channel)
                .leave_cluster(request.clone())
                .await
        })
        .await?;
    Ok(())
}

/// Asks without the override first, because the refusal names the losses.
async fn leave_despite_loss(client: &Client, args: &LeaveArgs) -> Result<(), Failure> {
    let Err(failure) = request_leave(client, args, false).await else {
        return Ok(());
    };

    // A faulty node can make the check time out, which must not prevent its removal.
    let is_loss = matches!(
        failure.code(),
        Some(ErrorCode::WouldLose | ErrorCode::StillSaving)
    );
    if !is_loss && failure.kind != FailureKind::InDoubt {
        return Err(failure);
    }

    note(format!(
        "warning: {}; continuing because of --accept-loss",
        failure.error.message
    ));
    match request_leave(client, args, true).await {
        // The request that was in doubt has removed it.
        Err(second) if second.code() == Some(ErrorCode::UnknownNode) => Ok(()),
        result => result,
    }
}

/// Repeats the request while other nodes copy the node's data.
async fn leave_when_saved(client: &Client, args: &LeaveArgs) -> Result<(), Failure> {
    // Each request can add an audit entry, and a copy can take hours.
    const PAUSE_MAX: Duration = Duration::from_secs(30);
    let mut backoff = Backoff::new(RETRY_PAUSE, PAUSE_MAX);
    let mut waiting = Waiting::default();

    loop {
        let failure = match request_leave(client, args, false).await {
            Err(failure) if failure.code() == Some(ErrorCode::StillSaving) => failure,
            result => return result,
        };

        if waiting.update(&failure.error.message, clock::boot()) {
            note(&failure.error.message);
        }
        if waiting.has_stalled(clock::boot()) {
            return Err(failure);
        }

        tokio::time::sleep(backoff.delay()).await;
        backoff.double();
    }
}

async fn transfer(args: &NodeArgs) -> Result<(), CliError> {
    let request = v1::TransferLeaderRequest {
        node: args.node.clone(),
    };
    let response = long_timeout_client(&args.client)?
        .call(Retry::Idempotent, async |channel, _| {
            ClusterServiceClient::new(channel)
                .transfer_leader(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "leader": response.leader, "term": response.term }),
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "{} is the leader in term {}",
        response.leader, response.term
    ))
}

/// Creates a client with a timeout of at least 15 s, even if `--timeout` is shorter. A membership
/// change needs that long, because it takes two log entries and possibly an election. A request
/// with a password also needs it, because a busy node may be slow to hash the password.
pub(crate) fn long_timeout_client(args: &ClientArgs) -> Result<Client, CliError> {
    const TIMEOUT_MIN: Duration = Duration::from_secs(15);
    Client::with_endpoints(args.endpoint.clone(), args.timeout.max(TIMEOUT_MIN))
}
