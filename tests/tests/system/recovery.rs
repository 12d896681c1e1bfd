//! Tests recovery from the permanent loss of a quorum. A survivor continues alone, and the nodes
//! that were declared lost later return.

use crate::backups::{CRYO, expect_failure, wait_for_value};
use anyhow::{Context as _, ensure};
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::procedure::{run_line, run_script};
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Node};

pub(crate) async fn expect_superseded_exit(node: &mut Node) -> anyhow::Result<()> {
    let status = node.process()?.wait_for_exit(wait::SOON).await?;
    ensure!(
        status.code() == Some(2) && node.process()?.log_tail(3).contains("LAB1018"),
        "{status}: {}",
        node.log()
    );
    Ok(())
}

#[tokio::test]
async fn survivor_recovers_and_lost_nodes_control_nothing_on_return() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let survivor = [cluster.nodes[0].client.clone()];
    set_and_verify_each(&survivor, CRYO, 1..4).await?;
    cluster.nodes[0].stop().await?;
    for (lost, refusal) in [
        ("lab-b,lab-c", (1, "LAB1017")),
        ("lab-b", (1, "are a majority")),
        ("lab-a", (2, "the other nodes are lab-b, lab-c")),
    ] {
        expect_failure(
            &mut cluster,
            0,
            &format!("labkeeper cluster recover --lost {lost} --yes"),
            refusal,
        )
        .await?;
    }
    cluster.nodes[1].kill9()?;
    cluster.nodes[2].kill9()?;
    cluster.nodes[0].start().await?;
    run_script(&mut cluster, "recover").await?;
    let preserved = wait_for_value(&survivor[0], CRYO, 3).await?;
    assert_eq!(
        (
            preserved.hold,
            preserved.setpoint.map(|setpoint| setpoint.revision)
        ),
        (None, Some(3))
    );

    let control_enabled_counts = |cluster: &Cluster| {
        [1, 2].map(|at| cluster.nodes[at].log().matches("control enabled").count())
    };
    let before = control_enabled_counts(&cluster);
    cluster.nodes[1].launch()?;
    cluster.nodes[2].launch()?;
    expect_superseded_exit(&mut cluster.nodes[1]).await?;
    expect_superseded_exit(&mut cluster.nodes[2]).await?;
    assert_eq!(control_enabled_counts(&cluster), before);

    run_script(&mut cluster, "rejoin").await?;
    run_line(
        &mut cluster,
        2,
        "labkeeper rejoin && systemctl start labkeeper",
    )
    .await?
    .with_code(0)?;
    crate::host_maintenance::wait_for_voters(&survivor[0], &["lab-a", "lab-b", "lab-c"]).await?;
    cluster.wait_settled().await?;
    run_line(&mut cluster, 0, "labkeeper audit verify")
        .await?
        .with_code(0)?;
    cluster.nodes[0].kill9()?;
    set_and_verify_each(&cluster.clients_except(0), CRYO, 4..5).await?;
    cluster.finish()
}

#[tokio::test]
async fn gate_rejects_lost_nodes_until_the_recovered_site_stops_them() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let port = Port::reserve()?;
    let listen = port.address().to_string();
    let state = dir.path().join("gate.state").display().to_string();
    let lab = Lab::empty()
        .segment("cryo", "lab-b")
        .bank("cryo", "bank-cryo")?;
    let device = lab.devices().first().context("a device")?.to_string();
    let gate = Process::labkeeper(
        "gate",
        &[
            "gate", "--listen", &listen, "--device", &device, "--state", &state,
        ],
        &dir.path().join("log"),
    )?;
    let mut cluster = Cluster::with_lab(
        3,
        lab.device_key("bank-cryo", &format!("fence = {{ gate = \"{listen}\" }}")),
    )
    .await?;
    cluster.nodes[0].kill9()?;
    // Advance the epochs of the nodes that will be lost beyond what the survivor knows.
    for index in [1, 2, 1, 2] {
        let node = &cluster.nodes[index];
        let line = format!(
            "labkeeper cluster drain {0} && labkeeper cluster undrain {0}",
            node.name
        );
        run_line(&mut cluster, index, &line).await?.with_code(0)?;
    }
    cluster.nodes[1].kill9()?;
    cluster.nodes[2].kill9()?;
    // Move the survivor to an address that the lost nodes do not know. The old address stays
    // reserved for this test.
    let moved = Node::prepare("lab-a", cluster.dir())?;
    let _former = std::mem::replace(&mut cluster.nodes[0], moved);
    run_script(&mut cluster, "recover").await?;
    let survivor = [cluster.nodes[0].client.clone()];
    set_and_verify_each(&survivor, CRYO, 1..2).await?;

    cluster.nodes[0].stop().await?;
    let log_offset = gate.log().len();
    cluster.nodes[1].start().await?;
    cluster.nodes[2].start().await?;
    wait::until("a refusal", wait::SOON, || async {
        gate.log()[log_offset..]
            .contains("refused")
            .then_some(())
            .context(gate.log())
    })
    .await?;
    cluster.nodes[0].start().await?;
    expect_superseded_exit(&mut cluster.nodes[1]).await?;
    expect_superseded_exit(&mut cluster.nodes[2]).await?;
    set_and_verify_each(&survivor, CRYO, 2..3).await?;

    // A superseded node remembers that across a restart, even when no other node is running.
    cluster.nodes[0].kill9()?;
    cluster.nodes[1].launch()?;
    expect_superseded_exit(&mut cluster.nodes[1]).await?;
    cluster.finish()
}

#[tokio::test]
async fn only_the_most_recent_survivor_can_recover_even_as_a_learner() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(4, Lab::for_nodes(1)?).await?;
    let newest = [cluster.nodes[3].client.clone()];
    cluster.nodes[2].kill9()?;
    set_and_verify_each(&newest, CRYO, 1..3).await?;
    // Stop the node cleanly, because an applied entry may not be on its disk yet.
    cluster.nodes[3].stop().await?;
    cluster.nodes[0].kill9()?;
    cluster.nodes[1].kill9()?;
    let recover = "labkeeper cluster recover --lost lab-a,lab-b --yes";
    expect_failure(&mut cluster, 2, recover, (1, "lab-d is not listed as lost")).await?;
    cluster.nodes[3].start().await?;
    expect_failure(&mut cluster, 2, recover, (1, "lab-d has a newer log")).await?;
    cluster.nodes[2].start().await?;
    run_line(
        &mut cluster,
        3,
        &format!("systemctl stop labkeeper && {recover} && systemctl start labkeeper"),
    )
    .await?
    .with_code(0)?;
    expect_superseded_exit(&mut cluster.nodes[2]).await?;
    assert_eq!(
        wait_for_value(&newest[0], CRYO, 2)
            .await?
            .setpoint
            .map(|setpoint| setpoint.revision),
        Some(2)
    );
    cluster.finish()
}
