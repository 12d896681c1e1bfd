//! `labkeeper tree`: shows a node's supervision tree with its failures, and restarts, kills,
//! quarantines or releases tasks.
//!
//! Any node can return the tree of any other node. With --follow, the tree is printed again after
//! each change.

mod json;
mod text;

use crate::client::failure::Failure;
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::screen;
use crate::output::{JsonLayout, Output};
use json::{ChildJson, TreeJson};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::tree_service_client::TreeServiceClient;
use tonic::{Response, Streaming};

/// Show a node's supervision tree, or manage a task in it
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct TreeArgs {
    /// Name of the node [default: the node that responds]
    node: Option<String>,
    /// Print the tree again after each change, until interrupted
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    action: Option<TreeAction>,
}

/// The actions on a task.
#[derive(Debug, clap::Subcommand)]
enum TreeAction {
    /// Stop a task and start it again
    Restart(ActionArgs),
    /// Simulate a crash of a task, to test how its supervisor reacts
    Kill(ActionArgs),
    /// Stop a task and keep it stopped until it is released
    Quarantine(ActionArgs),
    /// Restart a task that was quarantined or failed too often
    Release(ActionArgs),
}

/// Arguments of the actions on a task.
#[derive(Debug, clap::Args)]
struct ActionArgs {
    /// Node and task path, such as lab-a/ownership/segments/cryo
    #[arg(value_name = "NODE/PATH")]
    target: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if the node or the task does not exist, or if no node responds.
pub(crate) async fn run(args: TreeArgs) -> Result<(), CliError> {
    match args.action {
        Some(TreeAction::Restart(action)) => {
            control_task(&action, v1::ChildAction::Restart, "restarted").await
        }
        Some(TreeAction::Kill(action)) => {
            control_task(&action, v1::ChildAction::Kill, "killed").await
        }
        Some(TreeAction::Quarantine(action)) => {
            control_task(&action, v1::ChildAction::Quarantine, "quarantined").await
        }
        Some(TreeAction::Release(action)) => {
            control_task(&action, v1::ChildAction::Release, "released").await
        }
        None => {
            let client = Client::new(&args.client)?;
            let node = args.node.unwrap_or_default();
            let output = args.client.output();
            if args.follow {
                follow(&client, node, output).await
            } else {
                show(&fetch(&client, node).await?, output)
            }
        }
    }
}

async fn fetch(client: &Client, node: String) -> Result<v1::Tree, CliError> {
    let request = v1::GetTreeRequest {
        node,
        passed_on: false,
    };
    let response = client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                TreeServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .get_tree(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;
    Ok(response.tree.unwrap_or_default())
}

fn show(tree: &v1::Tree, output: Output) -> Result<(), CliError> {
    match output.json {
        true => output.json(&TreeJson::from(tree), JsonLayout::Document),
        false => output.text(&(text::lines(tree).join("\n") + "\n")),
    }
}

/// Prints the tree after each change, until the stream ends.
async fn follow(client: &Client, node: String, output: Output) -> Result<(), CliError> {
    let mut stream = open(client, node).await?;
    loop {
        let message = stream.message().await.map_err(|status| {
            CliError::from(Failure::from_status("the connected node", &status))
        })?;
        let Some(v1::WatchTreeResponse { tree: Some(tree) }) = message else {
            return Ok(());
        };

        match (output.json, output.is_interactive()) {
            (true, _) => output.json(&TreeJson::from(&tree), JsonLayout::Line)?,
            (false, true) => screen::draw(output, &text::lines(&tree))?,
            (false, false) => output.text(&(text::lines(&tree).join("\n") + "\n\n"))?,
        }
    }
}

async fn open(client: &Client, node: String) -> Result<Streaming<v1::WatchTreeResponse>, Failure> {
    let request = v1::WatchTreeRequest {
        node,
        passed_on: false,
    };
    client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                TreeServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .watch_tree(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await
}

async fn control_task(
    args: &ActionArgs,
    action: v1::ChildAction,
    verb: &str,
) -> Result<(), CliError> {
    let (node, path) = split_target(&args.target)?;
    let request = v1::ControlChildRequest {
        node: node.to_owned(),
        path: path.to_owned(),
        action: action.into(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        passed_on: false,
    };

    let response = Client::new(&args.client)?
        .call(Retry::AtMostOnce, async |channel, _| {
            TreeServiceClient::new(channel)
                .control_child(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;

    let output = args.client.output();
    if output.json {
        let child = response
            .child
            .as_ref()
            .map(|child| ChildJson::new(child, response.now_ms));
        return output.json(
            &serde_json::json!({ "node": node, "path": path, "child": child }),
            JsonLayout::Document,
        );
    }
    output.line(format!("{path} of {node} was {verb}"))
}

/// Splits `NODE/PATH` into the node's name and the task's path.
fn split_target(target: &str) -> Result<(&str, &str), CliError> {
    match target.split_once('/') {
        Some((node, path)) if !node.is_empty() && !path.is_empty() => Ok((node, path)),
        _ => {
            let remedy = "use a path such as lab-a/ownership/segments/cryo; `labkeeper tree lab-a` lists the tasks";
            Err(CliError::usage(
                ErrorCode::BadRequest,
                format!("{target:?} is not NODE/PATH"),
                remedy,
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_splits_into_node_and_path() {
        assert_eq!(
            split_target("lab-a/segments/cryo").expect("a target"),
            ("lab-a", "segments/cryo")
        );
        for bad in ["lab-a", "lab-a/", "/segments", ""] {
            assert!(
                split_target(bad)
                    .expect_err(bad)
                    .to_string()
                    .contains("is not NODE/PATH"),
                "{bad}"
            );
        }
    }
}
