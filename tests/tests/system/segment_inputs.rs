//! Tests that expressions can read a tag of another segment, whether the two segments have one
//! owner or two.

use anyhow::ensure;
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{ListInterlocksRequest, Quality};
use labkeeper_tests::harness::client::{quality, value};
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::setup::Setup;
use labkeeper_tests::harness::{alarms, cli, wait};
use labkeeper_tests::{Cluster, Lab};
use std::net::SocketAddr;

/// Each placement raises its own alarm, because one that is raised repeatedly counts as chattering
/// and stays active.
const OVEN_TAGS: &str = r#"
heater = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
t.register = "input:0"
t.type = "u16"
t.alarms = [
  { name = "flow-1", type = "expression", expr = "b/water/flow == 1 and a/oven/t >= 0", priority = "critical" },
  { name = "flow-2", type = "expression", expr = "b/water/flow == 2 and a/oven/t >= 0", priority = "critical" },
  { name = "flow-3", type = "expression", expr = "b/water/flow == 3 and a/oven/t >= 0", priority = "critical" },
]
"#;
const EXPRESSIONS: &str = r#"
[devices.calc]
segment = "a"
driver = "computed"
tags.twice = { expr = "2 * b/water/flow" }

[interlocks.cooled]
stage = "interlock"
require = "b/water/flow > 5"
tags = ["a/oven/heater"]
"#;

/// A site in which a computed tag, an alarm and an interlock of segment `a` read a flow in segment
/// `b`.
struct Site {
    cluster: Cluster,
    oven: SocketAddr,
    water: SocketAddr,
}

impl Site {
    async fn start(nodes: usize, home_of_b: &str) -> anyhow::Result<Self> {
        let lab = Lab::empty()
            .with_failback("1s")
            .segment("a", "lab-a")
            .segment("b", home_of_b)
            .device("a", "oven", "bank", OVEN_TAGS)?;
        let oven = lab.devices()[0];
        let lab = lab.device(
            "b",
            "water",
            "bank",
            r#"flow = { register = "holding:0", type = "u16", access = "rw" }"#,
        )?;
        let water = lab
            .devices()
            .into_iter()
            .find(|address| *address != oven)
            .expect("the lab has two devices");
        Ok(Self {
            cluster: Setup::new(nodes, lab.text(EXPRESSIONS))
                .with_long_lease()
                .start()
                .await?,
            oven,
            water,
        })
    }

    /// Starts the water and the heater, and then reduces the flow.
    async fn check_expressions(&self, low_flow: u16) -> anyhow::Result<()> {
        self.check_flow(15, low_flow).await?;
        Plant::write_directly(self.oven, 0, &[50]).await?;
        self.check_flow(low_flow, low_flow).await?;
        wait::until("the heater to be off", wait::SOON, || async {
            ensure!(
                self.cluster
                    .plant
                    .read_registers("oven", "holding", 0, 1)
                    .await?
                    == [0]
            );
            Ok(())
        })
        .await
    }

    async fn check_flow(&self, flow: u16, low_flow: u16) -> anyhow::Result<()> {
        Plant::write_directly(self.water, 0, &[flow]).await?;
        let client = &self.cluster.nodes[0].client;
        wait::until(
            &format!("all expressions to follow a flow of {flow}"),
            2 * wait::SOON,
            || async {
                let is_low = flow == low_flow;
                let alarm = alarms::alarm(client, &format!("a/oven/t/flow-{low_flow}")).await?;
                ensure!(alarm.active == is_low, "{alarm:?}");
                let listed = InterlockServiceClient::new(client.channel())
                    .list_interlocks(ListInterlocksRequest::default())
                    .await?;
                ensure!(
                    listed
                        .get_ref()
                        .interlocks
                        .iter()
                        .any(|interlock| interlock.blocks)
                        == is_low,
                    "{listed:?}"
                );
                let twice = client.reading("a/calc/twice").await?;
                ensure!(
                    (quality(&twice), value(&twice))
                        == (Quality::Good, Some(Kind::Number(f64::from(2 * flow)))),
                    "{twice:?}"
                );
                Ok(())
            },
        )
        .await
    }
}

#[tokio::test]
async fn expressions_read_another_segment_on_a_single_node() -> anyhow::Result<()> {
    let site = Site::start(1, "lab-a").await?;
    site.check_expressions(1).await?;
    site.cluster.finish()
}

#[tokio::test]
async fn expressions_keep_working_when_takeovers_join_and_separate_their_segments()
-> anyhow::Result<()> {
    let site = Site::start(2, "lab-b").await?;
    let cluster = &site.cluster;
    cluster.wait_segments_at_home().await?;
    site.check_expressions(1).await?;

    cli::run(
        &cluster.endpoints(),
        &["cluster", "drain", "lab-b", "--reason", "maintenance"],
    )
    .await?
    .with_code(0)?;
    wait::until("one node to own both segments", wait::SOON, || async {
        ensure!(cluster.owner("a").await? == cluster.owner("b").await?);
        Ok(())
    })
    .await?;
    site.check_expressions(2).await?;

    cli::run(&cluster.endpoints(), &["cluster", "undrain", "lab-b"])
        .await?
        .with_code(0)?;
    cluster.wait_segments_at_home().await?;
    site.check_expressions(3).await?;
    site.cluster.finish()
}
