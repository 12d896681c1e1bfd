//! `labkeeper restore` and `labkeeper cluster recover`: make the stopped local node the only member
//! of a new site, which replaces the previous one.
//!
//! ```text
//!   load the state from a backup or the log ──► check that the old nodes are down ──► explain, confirm ──► write
//! ```

pub(crate) mod keys;
pub(crate) mod recover;
pub(crate) mod restore;

use crate::client::ClientArgs;
use crate::client::connection;
use crate::client::trust::Trust;
use crate::commands::host::node::NodeData;
use crate::error::CliError;
use crate::output::{JsonLayout, note};
use futures::future::join_all;
use labkeeper_config::NodeConfig;
use labkeeper_machine::ownership::reaches;
use labkeeper_machine::{FeatureLevel, Machine, NodeInfo, Recovery, RecoverySource};
use labkeeper_model::ErrorCode;
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::timeout;

/// Fails if a node that belongs to a site responds at one of the addresses. It may belong to the
/// site that is being replaced, or to one that has already replaced it.
async fn check_nodes_are_down(
    addresses: BTreeSet<&str>,
    args: &ClientArgs,
) -> Result<(), CliError> {
    let probe = async |address: &str| {
        // Connect without credentials. Every node reveals its site id without them, and a running
        // node must be detected even if this user does not trust it.
        let mut peer = PeerServiceClient::new(
            connection::open(address, args.timeout, &Trust::default())
                .await
                .ok()?,
        );
        let state = timeout(
            args.timeout,
            peer.get_node_state(v1::GetNodeStateRequest {}),
        )
        .await
        .ok()?
        .ok()?
        .into_inner();
        (!state.site_id.is_empty()).then(|| (state.site_id, address.to_owned()))
    };

    let alive: Vec<(String, String)> = join_all(addresses.into_iter().map(&probe))
        .await
        .into_iter()
        .flatten()
        .collect();
    if alive.is_empty() {
        Ok(())
    } else {
        Err(CliError::failed(
            ErrorCode::SiteAlive,
            describe_running(&alive),
        ))
    }
}

/// Describes the running nodes, given as pairs of site id and address. Each site is named once.
fn describe_running(nodes: &[(String, String)]) -> String {
    let mut sites: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (site, address) in nodes {
        sites
            .entry(site.as_str())
            .or_default()
            .push(address.as_str());
    }

    let clauses: Vec<String> = sites
        .iter()
        .map(|(site, addresses)| {
            format!("site {site} is still running at {}", addresses.join(", "))
        })
        .collect();
    clauses.join("; ")
}

/// Refuses to turn the data directory of a rehearsal into that of a real node.
pub(crate) fn refuse_rehearsal(data: &dyn NodeData, config: &NodeConfig) -> Result<(), CliError> {
    if data.is_rehearsal() {
        return Err(CliError::failed(
            ErrorCode::Rehearsal,
            format!("{} belongs to a rehearsal", config.data_dir.display()),
        ));
    }
    Ok(())
}

/// Names the segments that stay without control while `node` is the only member.
fn warn_about_unreached_segments(state: &Machine, node: &NodeInfo) {
    for segment in state.site().segments.keys() {
        if !reaches(node, segment) {
            note(format!(
                "warning: the segment {segment} is not controlled until a node that reaches it joins"
            ));
        }
    }
}

/// Writes the new site to the data directory, and prints the next steps.
async fn write_recovered_site(
    data: Box<dyn NodeData>,
    mut state: Machine,
    site_id: [u8; 16],
    (source, level): (RecoverySource, FeatureLevel),
    keys: Option<v1::SiteKeys>,
    is_rehearsal: bool,
    args: &ClientArgs,
) -> Result<(), CliError> {
    let node = data.node();
    let old_data = data
        .create_recovered_site(
            &mut state,
            Recovery {
                source,
                site_id,
                node: node.clone(),
                level,
                actor: args.actor(),
            },
            keys,
            is_rehearsal,
        )
        .await?;

    let site_id = uuid_text(site_id);
    let held = state.held_tags().count();
    let old_data = old_data.map(|old_data| old_data.display().to_string());
    let output = args.output();
    if output.json {
        return output
            .json(&json!({ "node": node.name.as_str(), "site_id": site_id, "held": held, "kept": old_data }), JsonLayout::Document);
    }

    if let Some(old_data) = old_data {
        output.line(format!(
            "the old data of {} was moved to {old_data}",
            node.name
        ))?;
    }
    output.line(format!(
        "{} is now the only node of site {site_id}: start it",
        node.name
    ))?;

    if is_rehearsal {
        return output
            .line("this is a rehearsal: the node will contact no device and no other host");
    }
    if held > 0 {
        output.line(format!("then review the held tags ({held}) and run: labkeeper cluster confirm '**' --adopt, or --reassert"))?;
    }

    let code = if state.keys().is_secured() {
        " --code CODE, with a code from `labkeeper cluster invite`"
    } else {
        ""
    };
    output.line(format!(
        "on each other node that still has its data, run: labkeeper rejoin --to {}{code}",
        node.grpc
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_site_is_named_once_and_the_remedies_suggest_a_rehearsal() {
        let nodes = [("x", "a:1"), ("y", "b:1"), ("x", "c:1")]
            .map(|(site, address)| (site.to_owned(), address.to_owned()));
        assert_eq!(
            describe_running(&nodes),
            "site x is still running at a:1, c:1; site y is still running at b:1"
        );
        for code in [ErrorCode::SiteAlive, ErrorCode::SiteSucceeded] {
            assert!(code.remedy().contains("restore --rehearsal"), "{code}");
        }
    }
}
