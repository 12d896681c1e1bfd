//! `labkeeper access`: turns authentication on (`close`) or off (`open`), and lists the clients
//! that it would lock out.

use super::{call_idempotent, print_result, time, who_am_i};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use crate::output::loss::{LossArgs, send_checked};
use crate::output::terminal;
use crate::output::{columns, note, row};
use labkeeper_proto::v1;
use serde_json::{Value, json};

pub(crate) const NO_USERS: &str =
    "authentication is on, but the site has no enabled user, so nobody can log in";
pub(crate) const NO_USERS_REMEDY: &str =
    "run `labkeeper user add NAME admin` with a node's admin.sock as --endpoint";

/// Show, enable or disable authentication
#[derive(Debug, clap::Args)]
pub(crate) struct AccessArgs {
    #[command(subcommand)]
    command: Option<AccessCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum AccessCommand {
    /// Show whether authentication is on, and list clients that connect without a token or without
    /// TLS
    Status,
    /// Require authentication from all clients
    Close {
        /// Reason, for the audit log
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        loss: LossArgs,
    },
    /// Turn authentication off: any client that can reach a node can act under any name
    Open {
        /// Reason, for the audit log
        #[arg(long)]
        reason: String,
    },
}

/// Runs the command.
pub(crate) async fn run(args: AccessArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();

    let request = match args.command.unwrap_or(AccessCommand::Status) {
        AccessCommand::Status => {
            let status = call_idempotent(&client, async |mut node| {
                node.get_access_status(v1::GetAccessStatusRequest::default())
                    .await
            })
            .await?;
            return print_result(output, &to_json(&status), describe(&status));
        }
        AccessCommand::Close { reason, loss } => v1::SetAccessRequest {
            closed: true,
            reason,
            id: new_id(),
            accept_loss: loss.accept_loss,
        },
        AccessCommand::Open { reason } => v1::SetAccessRequest {
            closed: false,
            reason,
            id: new_id(),
            accept_loss: false,
        },
    };

    let send = async |accept_loss: bool| {
        let mut request = request.clone();
        request.accept_loss = accept_loss;

        call_idempotent(&client, async |mut node| {
            node.set_access(request.clone()).await
        })
        .await
    };
    send_checked(request.accept_loss, send).await?;

    let closed = request.closed;
    if closed && has_no_users(&client).await {
        note(format!("warning: {NO_USERS}; {NO_USERS_REMEDY}"));
    }
    print_result(output, &json!({ "closed": closed }), headline(closed))
}

/// Returns whether the site requires authentication and has no enabled user. Returns false if the
/// caller cannot find that out.
pub(crate) async fn is_closed_without_users(client: &Client) -> bool {
    who_am_i(client).await.is_ok_and(|identity| identity.closed) && has_no_users(client).await
}

async fn has_no_users(client: &Client) -> bool {
    let listed = call_idempotent(client, async |mut node| {
        node.list_people(v1::ListPeopleRequest {}).await
    })
    .await;
    listed.is_ok_and(|listed| listed.people.iter().all(|user| user.disabled))
}

const fn headline(closed: bool) -> &'static str {
    if closed {
        "authentication is on: all clients must log in"
    } else {
        "authentication is off: any client that can reach a node can act under any name"
    }
}

fn describe(status: &v1::GetAccessStatusResponse) -> String {
    let mut lines = vec![headline(status.closed).to_owned(), String::new()];
    if status.strangers.is_empty() {
        lines.push(
            "no client has connected without a token or without TLS since the nodes started"
                .to_owned(),
        );
    } else {
        let header = row([
            "ADDRESS",
            "PROGRAM",
            "MISSING",
            "CALLS",
            "LAST CALL",
            "WHEN",
            "NODE",
        ]);
        lines.extend(columns(
            &std::iter::once(header)
                .chain(status.strangers.iter().map(cells))
                .collect::<Vec<_>>(),
        ));
    }

    lines.extend(
        status
            .silent_nodes
            .iter()
            .map(|node| format!("! {node} does not respond, so its clients are not listed")),
    );
    for what in &status.losses {
        lines.push(format!("! `access close` would lose {what}"));
    }

    if !status.epics_clients.is_empty() {
        lines.push(
            "\nEPICS has no authentication. These clients are known only by their address, so this is as strong as the network:".to_owned(),
        );
        lines.extend(
            status
                .epics_clients
                .iter()
                .map(|client| format!("  {client}")),
        );
    }

    lines.join("\n")
}

fn cells(client: &v1::Stranger) -> Vec<String> {
    let missing: Vec<_> = [
        client.unproven.then_some("token"),
        client.in_clear.then_some("TLS"),
    ]
    .into_iter()
    .flatten()
    .collect();
    let when = terminal::time(&time(client.last_unix_ms).unwrap_or_default());

    row([
        &client.address,
        &client.program,
        &missing.join(", "),
        &client.calls.to_string(),
        &client.call,
        &when,
        &client.node,
    ])
}

fn to_json(status: &v1::GetAccessStatusResponse) -> Value {
    let clients = status.strangers.iter().map(|client| {
        json!({
            "address": client.address, "program": client.program, "unproven": client.unproven, "in_clear": client.in_clear,
            "calls": client.calls, "call": client.call, "time": time(client.last_unix_ms), "node": client.node,
        })
    });

    json!({
        "closed": status.closed,
        "strangers": clients.collect::<Vec<_>>(),
        "silent_nodes": status.silent_nodes,
        "epics_clients": status.epics_clients,
        "losses": status.losses,
    })
}
