//! `labkeeper health`: checks whether one node can accept commands. It is meant for scripts and
//! container health checks.
//!
//! It calls the standard gRPC health service. Only if the node is not ready does it fetch the
//! cluster status to find the reason.

use super::status;
use crate::client::failure::{Failure, FailureKind};
use crate::client::{Client, ClientArgs, Retry, is_ready};
use crate::error::{CliError, ErrorJson};
use crate::output::JsonLayout;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde::Serialize;

/// The remedy for a stalled node.
const STALL_REMEDY: &str = "check its firewall, its disk and its log; `labkeeper cluster drain` keeps segments off the node meanwhile";
/// The remedy for a node that lacks processor time.
pub(crate) const STARVATION_REMEDY: &str =
    "move other load off its host, or use the manual's timing preset for shared and virtual hosts";

/// Check whether a node is ready to accept commands
///
/// A node is ready if it belongs to a site, keeps storing and applying the log, and knows a leader
/// that has a quorum. Exits with status 0 if the node is ready, and with status 1 if not.
#[derive(Debug, clap::Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("1s").help("How long to wait for the node")))]
#[command(mut_arg("endpoint", |endpoint| endpoint.help("Node to check")))]
pub(crate) struct HealthArgs {
    #[command(flatten)]
    client: ClientArgs,
}

/// A node's health as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct HealthJson<'a> {
    endpoint: &'a str,
    ready: bool,
    error: Option<ErrorJson>,
}

/// Runs the command.
///
/// # Errors
/// Fails if the node is not ready or does not respond.
pub(crate) async fn run(args: HealthArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let endpoint = client.single_endpoint()?;
    let problem = match client
        .call(Retry::Idempotent, async |channel, _| {
            is_ready(channel).await
        })
        .await
    {
        Ok(true) => None,
        Ok(false) => Some(not_ready_reason(endpoint, status::fetch(&client).await).error),
        Err(failure) => Some(failure.error),
    };

    let output = args.client.output();
    if output.json {
        output.json(
            &HealthJson {
                endpoint,
                ready: problem.is_none(),
                error: problem.clone().map(Into::into),
            },
            JsonLayout::Document,
        )?;
    } else if problem.is_none() {
        output.line(format!("{endpoint} is ready"))?;
    }

    problem.map_or(Ok(()), |error| Err(CliError::from_wire(&error)))
}

/// Derives from a node's status why it is not ready.
fn not_ready_reason(
    endpoint: &str,
    status: Result<v1::GetClusterStatusResponse, Failure>,
) -> Failure {
    let not_ready = |code, reason: &str| {
        Failure::new(
            FailureKind::Retryable,
            code,
            format!("{endpoint} is not ready: {reason}"),
        )
    };

    match status {
        Err(failure) => failure,
        Ok(status) if !status.initialised => {
            not_ready(ErrorCode::NotInitialised, "it belongs to no cluster")
        }
        Ok(status) if !own_stall(&status).is_empty() => {
            let mut failure = not_ready(ErrorCode::NoLeader, own_stall(&status));
            failure.error.remedy = stall_remedy(is_starved(&status));
            failure
        }
        Ok(status) if status.leader.is_empty() => {
            not_ready(ErrorCode::NoLeader, "it reaches no quorum and no leader")
        }
        Ok(_) => not_ready(ErrorCode::NoLeader, "it is catching up"),
    }
}

/// Describes the stall of the responding node. Returns an empty string if it is not stalled.
pub(crate) fn own_stall(status: &v1::GetClusterStatusResponse) -> &str {
    status
        .nodes
        .iter()
        .find(|node| node.name == status.answered_by)
        .map_or("", |node| &node.stall)
}

/// Returns the remedy for a stalled node. A starved node can have a second fault.
pub(crate) fn stall_remedy(is_starved: bool) -> String {
    if is_starved {
        format!("{STARVATION_REMEDY}. If the stall remains, {STALL_REMEDY}")
    } else {
        STALL_REMEDY.to_owned()
    }
}

/// Returns whether the responding node lacks processor time.
pub(crate) fn is_starved(status: &v1::GetClusterStatusResponse) -> bool {
    status
        .nodes
        .iter()
        .any(|node| node.name == status.answered_by && node.starved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_ready_reason_names_the_cause() {
        let code = |status| not_ready_reason("a:1", Ok(status)).error.code;
        let member = v1::GetClusterStatusResponse {
            initialised: true,
            ..Default::default()
        };
        assert_eq!(
            code(v1::GetClusterStatusResponse::default()),
            ErrorCode::NotInitialised.to_string()
        );
        assert_eq!(code(member.clone()), ErrorCode::NoLeader.to_string());
        let behind = not_ready_reason(
            "a:1",
            Ok(v1::GetClusterStatusResponse {
                leader: "lab-a".into(),
                ..member
            }),
        );
        assert_eq!(behind.error.message, "a:1 is not ready: it is catching up");
    }

    #[test]
    fn stalled_node_gets_the_remedy_for_a_stall() {
        let node = v1::NodeStatus {
            name: "a".into(),
            stall: "a cannot apply".into(),
            ..Default::default()
        };
        let status = v1::GetClusterStatusResponse {
            initialised: true,
            answered_by: "a".into(),
            nodes: vec![node],
            ..Default::default()
        };
        let error = not_ready_reason("a:1", Ok(status)).error;
        assert_eq!(
            (error.message.as_str(), error.remedy.as_str()),
            ("a:1 is not ready: a cannot apply", STALL_REMEDY)
        );
    }

    #[test]
    fn health_json_keys_are_stable() {
        let error = Failure::new(FailureKind::Unreachable, ErrorCode::NodeUnreachable, "m").error;
        let text = serde_json::to_string(&HealthJson {
            endpoint: "a:1",
            ready: false,
            error: Some(error.into()),
        })
        .expect("JSON");
        assert!(text.starts_with(r#"{"endpoint":"a:1","ready":false,"error":{"code":"LAB4009","message":"m","remedy":"#), "{text}");
    }
}
