//! Tests a site with a node for each lab area: a device that only one host may open, and a node that
//! is cut off from the others.

use anyhow::ensure;
use labkeeper_proto::v1::Quality;
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::client::{lab_code, quality, setpoint, value};
use labkeeper_tests::harness::lab::node_name;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab};
use std::time::Instant;

const WIRED: &str = "cryo/supply/s00";

#[tokio::test]
async fn standby_takes_the_segment_but_not_the_attached_device() -> anyhow::Result<()> {
    let home = node_name(0);
    let lab = Lab::empty()
        .with_failback("1s")
        .segment("cryo", &home)
        .bank("cryo", "plc")?
        .bank("cryo", "supply")?
        .device_key("supply", &format!("attached_to = [\"{home}\"]"));
    let cluster = Cluster::with_lab(3, lab).await?;
    let endpoints = cluster.endpoints();
    let clients = cluster.clients();
    cluster.wait_segments_at_home().await?;
    until_controlled(&clients, WIRED, 12, Instant::now()).await?;

    let status = cli::run(&endpoints, &["cluster", "status"]).await?;
    assert!(status.out.contains("; none for supply"), "{}", status.out);
    let drained = cli::run(&endpoints, &["cluster", "drain", &home]).await?;
    let warnings = drained.with_code(0)?.err;
    assert!(warnings.contains("the control of supply"), "{warnings}");

    until_controlled(&clients, "cryo/plc/s00", 5, Instant::now()).await?;
    let write = ["set", WIRED, "24", "--wait", "verified"];
    cli::run(&endpoints, &write)
        .await?
        .expect_error("LAB3008")?;
    let why = cli::run(&endpoints, &["why", WIRED]).await?.out;
    assert!(why.contains("supply is not controlled"), "{why}");
    wait::until("the alarm", wait::SOON, || async {
        let alarms = cli::run(&endpoints, &["alarms", "--json"]).await?.json()?;
        let is_raised = |alarm: &serde_json::Value| {
            alarm["alarm"] == "system/not-attached/supply" && alarm["active"] == true
        };
        ensure!(
            alarms["alarms"]
                .as_array()
                .into_iter()
                .flatten()
                .any(is_raised),
            "{alarms}"
        );
        Ok(())
    })
    .await?;
    assert_ne!(quality(&clients[1].reading(WIRED).await?), Quality::Good);

    // The command has expired, so the home node reads what the device really has.
    cli::run(&endpoints, &["cluster", "undrain", &home])
        .await?
        .with_code(0)?;
    wait::until("the old value", wait::SOON, || async {
        let reading = clients[1].reading(WIRED).await?;
        let actual = (quality(&reading), value(&reading));
        ensure!(
            actual == (Quality::Good, Some(Kind::Unsigned(12))),
            "{actual:?}"
        );
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn node_without_a_quorum_refuses_a_setpoint_without_proposing_it() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let leader = cluster.leader().await?;
    for other in (0..3).filter(|node| *node != leader) {
        cluster.nodes[other].kill9()?;
    }

    // The former leader would otherwise append the command, and leave its outcome in doubt.
    let client = &cluster.clients()[leader];
    wait::until("the refusal", 2 * wait::SOON, || async {
        let request = setpoint("cryo/bank-cryo/s00", Kind::Unsigned(1));
        let Err(status) = client.set(request).await else {
            panic!("a setpoint was committed without a quorum");
        };
        let is_refused = status.code() == tonic::Code::Unavailable
            && lab_code(&status) == "LAB4001"
            && status.message().contains("has not accepted the request");
        ensure!(is_refused, "{status:?}");
        Ok(())
    })
    .await?;

    cluster.nodes[(leader + 1) % 3].start().await?;
    let clients = std::slice::from_ref(client);
    until_controlled(clients, "cryo/bank-cryo/s00", 2, Instant::now()).await?;
    cluster.finish()
}
