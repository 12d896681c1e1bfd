//! The demo's terminal: the address to open, the nodes, the latest events and the commands. It fits
//! into 80 columns.

use crate::output::columns;
use labkeeper_proto::v1;

/// The commands that the user can type.
pub(super) const HELP: &str = "kill leader, kill lab-b, freeze lab-b, start lab-b, n (nemesis)";

/// A node, as the demo knows it without asking the cluster.
pub(super) struct NodeLine {
    pub(super) name: String,
    pub(super) url: String,
    pub(super) is_running: bool,
    pub(super) is_frozen: bool,
}

/// `cluster` is `None` while no node responds.
pub(super) fn lines<'e>(
    nodes: &[NodeLine],
    cluster: Option<&v1::GetClusterStatusResponse>,
    events: impl Iterator<Item = &'e String>,
) -> Vec<String> {
    let reachable = nodes.iter().find(|node| node.is_running && !node.is_frozen);
    let invitation = match reachable {
        Some(node) => format!("Open {} in a browser. Ctrl-C ends the demo.", node.url),
        None => "No node is running. Ctrl-C ends the demo.".to_owned(),
    };
    let rows: Vec<Vec<String>> = nodes.iter().map(|node| row(node, cluster)).collect();

    let mut lines = vec![invitation];
    lines.extend(columns(&rows).iter().map(|row| format!("  {row}")));
    lines.extend(events.cloned());
    lines.push(format!("Type: {HELP}"));
    lines
}

fn row(node: &NodeLine, cluster: Option<&v1::GetClusterStatusResponse>) -> Vec<String> {
    let state = if !node.is_running {
        "off"
    } else if node.is_frozen {
        "frozen"
    } else if cluster.is_some_and(|cluster| cluster.leader == node.name) {
        "leader"
    } else {
        "running"
    };

    let segments = cluster.iter().flat_map(|cluster| &cluster.segments);
    let owned: Vec<&str> = segments
        .filter(|segment| segment.owner == node.name && node.is_running && !node.is_frozen)
        .map(|segment| segment.name.as_str())
        .collect();
    let equipment = if owned.is_empty() {
        String::new()
    } else {
        format!("controls {}", owned.join(", "))
    };

    vec![
        node.name.clone(),
        node.url.clone(),
        state.to_owned(),
        equipment,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_line_has_the_address_of_a_running_node() {
        let node = |name: &str, port: u16, is_running| NodeLine {
            name: name.into(),
            url: format!("http://127.0.0.1:{port}"),
            is_running,
            is_frozen: false,
        };
        let segment = |name: &str| v1::SegmentStatus {
            name: name.into(),
            owner: "lab-b".into(),
            ..Default::default()
        };
        let cluster = v1::GetClusterStatusResponse {
            leader: "lab-b".into(),
            segments: vec![segment("cryo"), segment("furnace")],
            ..Default::default()
        };
        let nodes = [node("lab-a", 7680, false), node("lab-b", 7681, true)];

        let lines = lines(&nodes, Some(&cluster), ["an event".to_owned()].iter());
        assert_eq!(
            lines[..4],
            [
                "Open http://127.0.0.1:7681 in a browser. Ctrl-C ends the demo.",
                "  lab-a  http://127.0.0.1:7680  off",
                "  lab-b  http://127.0.0.1:7681  leader  controls cryo, furnace",
                "an event",
            ]
        );
        assert!(lines.iter().all(|line| line.len() <= 80));
    }
}
