//! The layout of a demo: its nodes, ports and files. This module does no I/O.
//!
//! | port | listener |
//! |---|---|
//! | base + 0, 1, 2 ... | gRPC of lab-a, lab-b, lab-c ... |
//! | base + 80, 81, 82 ... | HTTP of the same nodes |
//! | base + 98 | the demo's own HTTP API, which the web UI calls |
//! | base + 99 | the control API of the simulated plant |
//! | base + 100, 101 ... | the simulated devices, sorted by name |

use crate::error::CliError;
use labkeeper_model::ErrorCode;
use serde::{Deserialize, Serialize};
use toml_edit::{DocumentMut, TableLike, value};

/// The maximum number of nodes. Seven tolerate three failures, and each further node slows down
/// every commit.
pub(super) const NODES_MAX: u16 = 7;
/// The offset of the HTTP ports from the gRPC ports. It must exceed [`NODES_MAX`].
const HTTP_OFFSET: u16 = 80;
/// The port offset of the demo's own HTTP API.
const API_OFFSET: u16 = 98;
/// The port offset of the simulated plant's control API.
const CONTROL_OFFSET: u16 = 99;
/// The port offset of the first device.
const DEVICES_OFFSET: u16 = 100;
/// The largest base port. It leaves room for a thousand devices.
const BASE_MAX: u16 = u16::MAX - DEVICES_OFFSET - 1_000;

/// The template of the site file. Its device addresses and home nodes are replaced.
const SITE: &str = concat!(
    include_str!("../../../../deploy/demo/site.toml"),
    include_str!("../../../../deploy/demo/cooling.toml"),
    include_str!("../../../../deploy/demo/computed.toml")
);

/// The table that publishes all tags to the EPICS clients on this host.
const PUBLISH_EPICS: &str = "\n[publish.epics]\nepics = [\"ca\", \"pva\"]\nioc_types = true\nclients = [{ from = \"127.0.0.0/8\", writes = true }]\n";

/// The parameters of a demo. They are stored in its directory, so that a later run can resume it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    /// The number of nodes.
    pub(super) nodes: u16,
    /// The port from which all other ports are offset.
    pub(super) base_port: u16,
    /// Whether the nodes serve the tags to EPICS clients on this host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) epics: bool,
}

/// The name and addresses of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodePlan {
    /// `lab-a`, `lab-b`, ...
    pub(super) name: String,
    /// `127.0.0.1:PORT`
    pub(super) grpc: String,
    /// `127.0.0.1:PORT`
    pub(super) http: String,
}

impl Plan {
    /// Validates the parameters.
    ///
    /// # Errors
    /// Fails if there are too few or too many nodes, or if the base port is out of range.
    pub(super) fn new(nodes: u16, base_port: u16) -> Result<Self, CliError> {
        let reject = |message: String, remedy: String| {
            Err(CliError::usage(ErrorCode::BadRequest, message, &remedy))
        };

        if !(1..=NODES_MAX).contains(&nodes) {
            return reject(
                format!("--nodes {nodes} is not between 1 and {NODES_MAX}"),
                "choose 3 or 5".to_owned(),
            );
        }
        if !(1_024..=BASE_MAX).contains(&base_port) {
            let remedy = format!("choose one between 1024 and {BASE_MAX}");
            return reject(
                format!(
                    "--base-port {base_port} is privileged, or leaves no room for the other ports"
                ),
                remedy,
            );
        }

        Ok(Self {
            nodes,
            base_port,
            epics: false,
        })
    }

    /// Returns the nodes in the order in which they join.
    pub(super) fn nodes(&self) -> Vec<NodePlan> {
        let node = |(i, letter): (u16, char)| NodePlan {
            name: format!("lab-{letter}"),
            grpc: format!("127.0.0.1:{}", self.base_port + i),
            http: format!("127.0.0.1:{}", self.base_port + HTTP_OFFSET + i),
        };
        (0..self.nodes).zip('a'..='z').map(node).collect()
    }

    /// Returns the address of the simulated plant's control API.
    pub(super) fn control(&self) -> String {
        format!("127.0.0.1:{}", self.base_port + CONTROL_OFFSET)
    }

    /// Returns the address of the demo's own HTTP API.
    pub(super) fn api_address(&self) -> String {
        format!("127.0.0.1:{}", self.base_port + API_OFFSET)
    }

    /// Returns the origins of the nodes' web UI, each with both `127.0.0.1` and `localhost`.
    pub(super) fn web_origins(&self) -> Vec<String> {
        let node_origins = |node: NodePlan| {
            [
                format!("http://{}", node.http),
                format!("http://{}", node.http.replace("127.0.0.1", "localhost")),
            ]
        };
        self.nodes().into_iter().flat_map(node_origins).collect()
    }

    /// Returns every address that must be free before the start. `devices` are the addresses of the
    /// simulated devices.
    pub(super) fn addresses(&self, devices: &[String]) -> Vec<String> {
        let nodes = self.nodes();
        let node_addresses = nodes.into_iter().flat_map(|node| [node.grpc, node.http]);
        node_addresses
            .chain([self.api_address(), self.control()])
            .chain(devices.iter().cloned())
            .collect()
    }

    /// Returns the text of a node's configuration file. Its data directory lies next to the file
    /// and has the node's name.
    pub(super) fn node_toml(&self, node: &NodePlan) -> String {
        let NodePlan { name, grpc, http } = node;
        let seeds: Vec<String> = self
            .nodes()
            .iter()
            .map(|node| format!("{:?}", node.grpc))
            .collect();
        let seeds = seeds.join(", ");

        // EPICS has fixed search ports, so each node has its own loopback address.
        let host = self
            .nodes()
            .iter()
            .position(|other| other == node)
            .filter(|_| self.epics)
            .map(|index| 11 + index);
        let epics = host
            .map(|host| format!("epics = \"127.0.0.{host}\"\n"))
            .unwrap_or_default();

        format!(
            "[node]\nname = \"{name}\"\ndata_dir = \"{name}\"\nreach = [\"*\"]\n\n[listen]\ngrpc = \"{grpc}\"\nhttp = \"{http}\"\n{epics}\n\
             [cluster]\nseeds = [{seeds}]\n"
        )
    }

    /// Returns the text of the site file. The devices get local ports, and the segments' home
    /// (preferred) nodes are spread over the cluster.
    pub(super) fn site_toml(&self) -> Result<String, CliError> {
        let template_error =
            |problem: &str| CliError::internal(format!("the demo's site file: {problem}"));
        let mut site: DocumentMut = SITE
            .parse()
            .map_err(|error: toml_edit::TomlError| template_error(error.message()))?;

        let nodes = self.nodes();
        let segments = site["segments"]
            .as_table_like_mut()
            .ok_or_else(|| template_error("no segments"))?;
        set_each(segments, "home", |i| nodes[i % nodes.len()].name.clone());

        let devices = site["devices"]
            .as_table_like_mut()
            .ok_or_else(|| template_error("no devices"))?;
        set_each(devices, "address", |i| {
            format!(
                "127.0.0.1:{}",
                usize::from(self.base_port + DEVICES_OFFSET) + i
            )
        });

        Ok(site.to_string() + if self.epics { PUBLISH_EPICS } else { "" })
    }
}

/// Sets `key` in each table of `group` that has it. `text` receives the table's index among those,
/// in name order.
fn set_each(group: &mut dyn TableLike, key: &str, text: impl Fn(usize) -> String) {
    let mut names: Vec<String> = group
        .iter()
        .filter(|(_, table)| table.get(key).is_some())
        .map(|(name, _)| name.to_owned())
        .collect();
    names.sort();

    for (i, name) in names.iter().enumerate() {
        if let Some(item) = group
            .get_mut(name)
            .and_then(|table| table.as_table_like_mut())
            .and_then(|table| table.get_mut(key))
        {
            *item = value(text(i));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_config::{NodeConfig, SiteFile};

    fn site(plan: Plan) -> labkeeper_model::site::SiteSpec {
        SiteFile::parse(&plan.site_toml().expect("a text"), "site.toml")
            .expect("a valid file")
            .site
    }

    #[test]
    fn every_generated_node_toml_is_valid() {
        let plan = Plan::new(3, 7600).expect("a plan");
        for node in plan.nodes() {
            let config =
                NodeConfig::parse(&plan.node_toml(&node), "node.toml").expect("a valid file");
            assert_eq!(
                (config.name.as_str(), config.advertise_grpc.as_str()),
                (node.name.as_str(), node.grpc.as_str())
            );
            assert_eq!(
                config.seeds,
                ["127.0.0.1:7600", "127.0.0.1:7601", "127.0.0.1:7602"]
            );
        }
        assert_eq!(plan.nodes()[2].http, "127.0.0.1:7682");
        assert_eq!(
            plan.web_origins()[4..],
            ["http://127.0.0.1:7682", "http://localhost:7682"]
        );
    }

    #[test]
    fn homes_are_spread_over_the_available_nodes() {
        let homes = |nodes| -> Vec<String> {
            let plan = Plan::new(nodes, 7600).expect("a plan");
            site(plan)
                .segments
                .values()
                .map(|segment| segment.home.as_ref().expect("a home").to_string())
                .collect()
        };
        assert_eq!(homes(3), ["lab-a", "lab-b", "lab-c"]);
        assert_eq!(homes(2), ["lab-a", "lab-b", "lab-a"]);
        assert_eq!(homes(1), ["lab-a", "lab-a", "lab-a"]);
    }

    #[test]
    fn each_device_has_its_own_port_above_the_base() {
        let devices = site(Plan::new(3, 20_000).expect("a plan")).devices;
        let addresses: Vec<&str> = devices
            .values()
            .filter(|device| !device.is_computed())
            .map(|device| device.address.as_str())
            .collect();
        let expected: Vec<String> = (0..8)
            .map(|i| format!("127.0.0.1:{}", 20_100 + i))
            .collect();
        assert_eq!(addresses, expected);
    }

    #[test]
    fn out_of_range_node_count_or_base_port_is_rejected() {
        assert!(Plan::new(0, 7600).is_err() && Plan::new(8, 7600).is_err());
        assert!(Plan::new(3, 80).is_err() && Plan::new(3, 65_000).is_err());
        assert!(Plan::new(7, BASE_MAX).is_ok());
    }
}
