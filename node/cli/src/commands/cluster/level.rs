//! `labkeeper cluster level`: shows the site's feature level and the level that each node supports,
//! and raises the site's level. The feature level is the version of the log and state formats.

use super::long_timeout_client;
use super::status;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, columns, note, prompt, row};
use labkeeper_machine::FeatureLevel;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use serde_json::json;
use std::io::IsTerminal as _;
use tonic::Response;

/// Arguments of `level`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct LevelArgs {
    #[command(subcommand)]
    command: Option<LevelCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

/// The subcommands of `level`.
#[derive(Debug, clap::Subcommand)]
enum LevelCommand {
    /// Raise the feature level to the newest that the leader supports; older versions can then not
    /// open the nodes' data
    Raise(RaiseArgs),
}

#[derive(Debug, clap::Args)]
struct RaiseArgs {
    /// Do not ask for confirmation if the raise changes something for a device or a program
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if no node responds. `raise` also fails if any node of the site is unreachable or too old.
pub(crate) async fn run(args: &LevelArgs) -> Result<(), CliError> {
    match &args.command {
        Some(LevelCommand::Raise(args)) => raise(args).await,
        None => show(&args.client).await,
    }
}

async fn raise(RaiseArgs { yes, client: args }: &RaiseArgs) -> Result<(), CliError> {
    let before = status::request_status(&Client::new(args)?, true).await?;
    let newest = FeatureLevel::NEWEST.number();
    // An older node reports success at the newest level that it knows, and cannot list the effects.
    if before.level < newest && before.newest_level < newest {
        let message = format!(
            "{} runs an older version, which does not support feature level {newest}",
            before.answered_by
        );
        return Err(CliError::failed(ErrorCode::NodeTooOld, message));
    }

    note_effects(&before);
    let should_prompt =
        !before.raise_effects.is_empty() && !yes && !args.json && std::io::stdin().is_terminal();
    if should_prompt && !prompt::ask_yes_no("raise the level?")? {
        let message = format!("the site stays at feature level {}", before.level);
        return Err(CliError::failed_with(
            ErrorCode::Cancelled,
            message,
            "repeat the command when you are ready",
        ));
    }

    let request = v1::RaiseLevelRequest {
        actor: args.actor(),
    };
    let raised = long_timeout_client(args)?
        .call(Retry::AtMostOnce, async |channel, _| {
            ClusterServiceClient::new(channel)
                .raise_level(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;
    if raised.level < newest {
        let message = format!(
            "the site has feature level {}, not {newest}: a node runs an older version",
            raised.level
        );
        return Err(CliError::failed(ErrorCode::NodeTooOld, message));
    }

    let output = args.output();
    if output.json {
        return output.json(&json!({ "level": raised.level }), JsonLayout::Document);
    }
    output.line(format!(
        "the site is now at feature level {}; older versions cannot open its data",
        raised.level
    ))
}

fn note_effects(status: &v1::GetClusterStatusResponse) {
    for effect in &status.raise_effects {
        note(format!("warning: at the new level: {effect}"));
    }
}

async fn show(args: &ClientArgs) -> Result<(), CliError> {
    let status = status::request_status(&Client::new(args)?, true).await?;
    note_effects(&status);

    let level = status.level.max(1);
    let newest = status.newest_level.max(1);

    let output = args.output();
    if output.json {
        let nodes = status.nodes.iter().map(|node| {
            let supported = (node.level != 0).then_some(node.level);
            json!({ "name": node.name, "version": node.version, "level": supported })
        });
        let nodes: Vec<_> = nodes.collect();
        return output.json(
            &json!({ "level": level, "newest_level": newest, "nodes": nodes }),
            JsonLayout::Document,
        );
    }
    output.text(&text(level, newest, &status.nodes))
}

fn text(level: u32, newest: u32, nodes: &[v1::NodeStatus]) -> String {
    let rows = nodes.iter().map(|node| match node.level {
        0 => row([&node.name, "-", "unreachable"]),
        supported => row([
            &node.name,
            &node.version,
            &format!("supports level {supported}"),
        ]),
    });
    let hint = match nodes.iter().filter(|node| node.level < newest).count() {
        _ if level >= newest => String::new(),
        0 => "\nall nodes support a newer level; run `labkeeper cluster level raise`\n".to_owned(),
        _ => format!(
            "\nlevel {newest} becomes available once all nodes are reachable and support it\n"
        ),
    };

    format!(
        "the site is at feature level {level}\n\n{}\n{hint}",
        columns(&rows.collect::<Vec<_>>()).join("\n")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_shows_which_nodes_block_a_level_raise() {
        let node = |name: &str, level, version: &str| v1::NodeStatus {
            name: name.into(),
            level,
            version: version.into(),
            ..Default::default()
        };
        let new = node("lab-a", 2, "0.2.0");
        let old = node("lab-b", 1, "0.1.0");
        let lost = node("lab-c", 0, "");
        assert_eq!(
            text(1, 2, &[new.clone(), old, lost]),
            "the site is at feature level 1\n\nlab-a  0.2.0  supports level 2\nlab-b  0.1.0  supports level 1\n\
             lab-c  -      unreachable\n\nlevel 2 becomes available once all nodes are reachable and support it\n"
        );
        assert!(
            text(1, 2, std::slice::from_ref(&new)).ends_with("`labkeeper cluster level raise`\n")
        );
        assert_eq!(
            text(2, 2, &[new]),
            "the site is at feature level 2\n\nlab-a  0.2.0  supports level 2\n"
        );
    }
}
