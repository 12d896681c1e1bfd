//! The state of a site's TLS keys, as text and as JSON.

use crate::output::{columns, row};
use labkeeper_proto::v1;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct KeysJson {
    stage: String,
    waits_for: Vec<String>,
    authorities: Vec<String>,
    nodes: BTreeMap<String, String>,
    own: String,
}

impl From<&v1::KeyStatus> for KeysJson {
    fn from(keys: &v1::KeyStatus) -> Self {
        let v1::KeyStatus {
            stage,
            waits_for,
            authorities,
            nodes,
            own,
        } = keys.clone();
        Self {
            stage,
            waits_for,
            authorities,
            nodes,
            own,
        }
    }
}

/// Describes the current stage, and names the nodes that it is waiting for.
pub(crate) fn stage(keys: &v1::KeyStatus) -> String {
    let description = match keys.stage.as_str() {
        "clear" => "TLS between the nodes is off",
        "listening" => "nodes connect without TLS, and also accept TLS",
        "speaking" => "nodes connect with TLS, and still accept connections without it",
        "secure" => "nodes use TLS, and accept only members as peers",
        "trusting" => "nodes trust both the old and the new CA",
        "using" => "nodes use the new CA, and still trust the old one",
        other => other,
    };

    if keys.waits_for.is_empty() {
        format!("keys: {description}")
    } else {
        format!(
            "keys: {description}; waiting for {}",
            keys.waits_for.join(", ")
        )
    }
}

/// Returns the stage and the fingerprints. On each node, the marker "(this node)" must appear next
/// to that node's own name.
pub(crate) fn lines(keys: &v1::KeyStatus) -> Vec<String> {
    let authorities = ["site CA", "also trusted"]
        .into_iter()
        .zip(&keys.authorities)
        .map(|(label, fingerprint)| row([label, fingerprint, ""]));
    let nodes = keys.nodes.iter().map(|(name, fingerprint)| {
        row([
            name,
            fingerprint,
            if *fingerprint == keys.own {
                "(this node)"
            } else {
                ""
            },
        ])
    });

    std::iter::once(stage(keys))
        .chain(columns(&authorities.chain(nodes).collect::<Vec<_>>()))
        .collect()
}
