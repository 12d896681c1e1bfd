//! Commits the administrator's choice of the nodes that may vote.

use crate::commit::{Proposals, commit_and_wait, with_request_id};
use crate::error::ApiError;
use labkeeper_machine::{Machine, NODES_MAX, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, Name};
use labkeeper_proto::v1;
use std::collections::BTreeSet;

/// The smallest number of voters that tolerates a failure.
const TOLERANT_VOTERS_MIN: usize = 3;
const SINGLE_VOTER: &str = "the site would have one voter, and would stop if that node failed";

/// Commits the choice. The leader then moves the votes.
///
/// # Errors
/// Fails if a node does not exist, too few nodes are named, the caller is not an admin, or the
/// site's feature level is below 4.
pub async fn set_allowed(
    proposals: &Proposals,
    request: v1::SetAllowedVotersRequest,
) -> Result<v1::SetAllowedVotersResponse, ApiError> {
    let nodes = check_choice(&request, proposals.read(|machine| machine.nodes().len()))?;
    let command = Operation::SetAllowedVoters { nodes }
        .into_command(RequestOrigin::new(request.actor, request.reason));
    commit_and_wait(proposals, with_request_id(&request.id, command)?).await?;
    Ok(v1::SetAllowedVotersResponse {})
}

fn check_choice(
    request: &v1::SetAllowedVotersRequest,
    site_size: usize,
) -> Result<BTreeSet<Name>, ApiError> {
    if request.nodes.len() > NODES_MAX {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            format!("nodes: a site has at most {NODES_MAX} nodes"),
        ));
    }

    let nodes: Result<BTreeSet<Name>, _> =
        request.nodes.iter().map(|name| Name::new(name)).collect();
    let nodes =
        nodes.map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("nodes: {error}")))?;

    if (1..TOLERANT_VOTERS_MIN).contains(&nodes.len())
        && site_size >= TOLERANT_VOTERS_MIN
        && !request.force
    {
        let message = format!("{SINGLE_VOTER}; name at least three nodes, or use --force");
        return Err(ApiError::new(ErrorCode::BadRequest, message));
    }
    Ok(nodes)
}

/// Refuses a removal after which the choice, and not the size of the site, would leave a single
/// voter.
pub(crate) fn check_removal(
    machine: &Machine,
    request: &v1::LeaveClusterRequest,
) -> Result<(), ApiError> {
    let excluded = machine.excluded_from_voting();
    let is_chosen = !excluded.is_empty()
        && machine
            .node_by_name(&request.node)
            .is_some_and(|(id, _)| !excluded.contains(&id));

    if is_chosen && machine.nodes().len() - excluded.len() == TOLERANT_VOTERS_MIN && !request.force
    {
        let message = format!(
            "{SINGLE_VOTER}; first choose another node with `labkeeper cluster voters set`, or use --force"
        );
        return Err(ApiError::new(ErrorCode::BadRequest, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn giving_up_fault_tolerance_needs_force() {
        let is_accepted = |names: &str, site_size, force| {
            let nodes = names.split_whitespace().map(str::to_owned).collect();
            check_choice(
                &v1::SetAllowedVotersRequest {
                    nodes,
                    force,
                    ..Default::default()
                },
                site_size,
            )
            .is_ok()
        };
        assert!(
            is_accepted("a b c", 30, false)
                && is_accepted("", 30, false)
                && is_accepted("a", 2, false)
                && is_accepted("a", 3, true)
        );
        assert!(!is_accepted("a b b", 3, false) && !is_accepted("a b c/d", 3, true));
    }
}
