//! Describes a segment's standbys, and the mistakes in `reach`, for `cluster status`, `site plan`
//! and `doctor`.

use labkeeper_proto::v1;
use serde::Serialize;

pub(crate) const REACH_REMEDY: &str = "correct its node.toml and restart it, or add the segment";

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct StandbysJson {
    nodes: Vec<String>,
    devices_without: Vec<String>,
}

impl From<v1::Standbys> for StandbysJson {
    fn from(standbys: v1::Standbys) -> Self {
        Self {
            nodes: standbys.nodes,
            devices_without: standbys.devices_without,
        }
    }
}

/// Returns the names of the standbys, and the devices that they may not open.
pub(crate) fn describe(standbys: &v1::Standbys) -> String {
    let nodes = standbys.nodes.join(", ");

    if standbys.nodes.is_empty() {
        "none".to_owned()
    } else if standbys.devices_without.is_empty() {
        nodes
    } else {
        format!("{nodes}; none for {}", standbys.devices_without.join(", "))
    }
}

/// Returns whether a segment, or one of its devices, stays without control if its owner fails.
pub(crate) fn is_incomplete(standbys: &v1::Standbys) -> bool {
    standbys.nodes.is_empty() || !standbys.devices_without.is_empty()
}

/// Describes each entry of a node's `reach` that is not a segment of the site.
pub(crate) fn unknown_reach(status: &v1::GetClusterStatusResponse) -> Vec<String> {
    let is_known = |entry: &String| {
        entry == "*" || status.segments.iter().any(|segment| segment.name == *entry)
    };
    let mut lines = Vec::new();

    // Nodes are set up before the first configuration is applied.
    if status.segments.is_empty() {
        return lines;
    }

    for node in &status.nodes {
        for entry in node.reach.iter().filter(|entry| !is_known(entry)) {
            lines.push(format!(
                "the `reach` of {} lists {entry}, which is not a segment",
                node.name
            ));
        }
    }
    lines
}
