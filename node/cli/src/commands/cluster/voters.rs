//! `labkeeper cluster voters`: shows which nodes vote, and chooses the nodes that may.

use super::status;
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, columns, row};
use labkeeper_proto::v1;
use labkeeper_proto::v1::cluster_service_client::ClusterServiceClient;
use serde_json::json;

/// Arguments of `voters`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct VotersArgs {
    #[command(subcommand)]
    command: Option<VotersCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

/// The subcommands of `voters`.
#[derive(Debug, clap::Subcommand)]
enum VotersCommand {
    /// Show which nodes vote
    Ls(ClientArgs),
    /// Allow only the named nodes to vote
    Set {
        /// Names of all nodes that may vote
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
        /// Accept fewer than three nodes, although the site then tolerates no failure of its voter
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Allow all nodes to vote
    Reset(ChangeArgs),
}

/// Arguments of `set` and `reset`.
#[derive(Debug, clap::Args)]
struct ChangeArgs {
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(args: &VotersArgs) -> Result<(), CliError> {
    match &args.command {
        Some(VotersCommand::Set {
            nodes,
            force,
            change,
        }) => set(nodes, *force, change).await,
        Some(VotersCommand::Reset(change)) => set(&[], false, change).await,
        Some(VotersCommand::Ls(client)) => show(client).await,
        None => show(&args.client).await,
    }
}

async fn set(nodes: &[String], force: bool, args: &ChangeArgs) -> Result<(), CliError> {
    let request = v1::SetAllowedVotersRequest {
        nodes: nodes.to_vec(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        id: new_id(),
        force,
    };
    Client::new(&args.client)?
        .call(Retry::Idempotent, async |channel, _| {
            ClusterServiceClient::new(channel)
                .set_allowed_voters(request.clone())
                .await
        })
        .await?;

    let output = args.client.output();
    if output.json {
        return output.json(&json!({ "allowed_voters": nodes }), JsonLayout::Document);
    }
    output.line(format!(
        "{}; `labkeeper cluster voters` shows when the votes have moved",
        describe_choice(nodes)
    ))
}

async fn show(args: &ClientArgs) -> Result<(), CliError> {
    let status = status::fetch(&Client::new(args)?).await?;
    let output = args.output();
    if output.json {
        return output.json(
            &json!({ "voters": status.voters, "allowed_voters": status.allowed_voters }),
            JsonLayout::Document,
        );
    }
    output.text(&text(&status))
}

/// Returns whether the administrator's choice allows a node to vote. A choice that names no current
/// node allows all.
pub(crate) fn may_vote(status: &v1::GetClusterStatusResponse, name: &str) -> bool {
    let is_named = |name: &str| status.allowed_voters.iter().any(|allowed| allowed == name);
    is_named(name) || !status.nodes.iter().any(|node| is_named(&node.name))
}

fn describe_choice(allowed: &[String]) -> String {
    if allowed.is_empty() {
        "all nodes may vote".to_owned()
    } else {
        format!("only {} may vote", allowed.join(", "))
    }
}

fn text(status: &v1::GetClusterStatusResponse) -> String {
    let rows = status.nodes.iter().map(|node| {
        let vote = match (
            status.voters.contains(&node.name),
            may_vote(status, &node.name),
        ) {
            (true, true) => "votes",
            (true, false) => "votes until enough of the chosen nodes are healthy",
            (false, true) => "may vote",
            (false, false) => "may not vote",
        };
        let problem = if node.role() == v1::NodeRole::Unreachable {
            " (unreachable)"
        } else {
            ""
        };
        row([node.name.as_str(), format!("{vote}{problem}").as_str()])
    });

    format!(
        "{}\n\n{}\n",
        describe_choice(&status.allowed_voters),
        columns(&rows.collect::<Vec<_>>()).join("\n")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_shows_why_a_vote_has_not_moved() {
        let node = |name: &str, role: v1::NodeRole| v1::NodeStatus {
            name: name.into(),
            role: role.into(),
            ..Default::default()
        };
        let nodes = vec![
            node("a", v1::NodeRole::Leader),
            node("b", v1::NodeRole::Unreachable),
            node("c", v1::NodeRole::Learner),
        ];
        let status = v1::GetClusterStatusResponse {
            nodes,
            voters: vec!["a".into()],
            allowed_voters: vec!["b".into()],
            ..Default::default()
        };
        assert_eq!(
            text(&status),
            "only b may vote\n\na  votes until enough of the chosen nodes are healthy\nb  may vote (unreachable)\nc  may not vote\n"
        );
    }
}
