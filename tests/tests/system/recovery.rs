//! A majority is lost for good, a survivor goes on alone, and the lost ones come back all the same.

use crate::backups::{CRYO, reads, refused};
use anyhow::{Context as _, ensure};
use labkeeper_tests::outage::drive;
use labkeeper_tests::ports::Port;
use labkeeper_tests::procedure::{follow, typed};
use labkeeper_tests::process::Process;
use labkeeper_tests::{Cluster, Lab, Node, wait};

pub(crate) async fn gives_way(node: &mut Node) -> anyhow::Result<()> {
    let status = node.process()?.end(wait::SOON).await?;
    ensure!(status.code() == Some(2) && node.process()?.log_tail(3).contains("LAB1018"), "{status}: {}", node.log());
    Ok(())
}

#[tokio::test]
async fn a_survivor_goes_on_and_the_lost_two_drive_nothing_when_they_return() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let survivor = [cluster.nodes[0].client.clone()];
    drive(&survivor, CRYO, 1..4).await?;
    cluster.nodes[0].stop().await?;
    for (lost, refusal) in [("lab-b,lab-c", (1, "LAB1017")), ("lab-b", (1, "are a majority")), ("lab-a", (2, "it has lab-b, lab-c"))] {
        refused(&mut cluster, 0, &format!("labkeeper cluster recover --lost {lost} --yes"), refusal).await?;
    }
    cluster.nodes[1].kill9()?;
    cluster.nodes[2].kill9()?;
    cluster.nodes[0].start().await?;
    follow(&mut cluster, "recover").await?;
    let kept = reads(&survivor[0], CRYO, 3).await?;
    assert_eq!((kept.hold, kept.setpoint.map(|setpoint| setpoint.revision)), (None, Some(3)));

    let enabled = |cluster: &Cluster| [1, 2].map(|at| cluster.nodes[at].log().matches("control enabled").count());
    let before = enabled(&cluster);
    cluster.nodes[1].launch()?;
    cluster.nodes[2].launch()?;
    gives_way(&mut cluster.nodes[1]).await?;
    gives_way(&mut cluster.nodes[2]).await?;
    assert_eq!(enabled(&cluster), before);

    follow(&mut cluster, "rejoin").await?;
    typed(&mut cluster, 2, "labkeeper rejoin && systemctl start labkeeper").await?.with_code(0)?;
    crate::machines::votes(&survivor[0], &["lab-a", "lab-b", "lab-c"]).await?;
    cluster.settled().await?;
    typed(&mut cluster, 0, "labkeeper audit verify").await?.with_code(0)?;
    cluster.nodes[0].kill9()?;
    drive(&cluster.clients_but(0), CRYO, 4..5).await?;
    cluster.finish()
}

#[tokio::test]
async fn a_gate_refuses_the_lost_two_while_they_hear_nothing_and_the_new_site_finds_them() -> anyhow::Result<()> {
    let (dir, port) = (tempfile::tempdir()?, Port::reserve()?);
    let (listen, state) = (port.address().to_string(), dir.path().join("gate.state").display().to_string());
    let lab = Lab::empty().segment("cryo", "lab-b").bank("cryo", "bank-cryo")?;
    let device = lab.devices().first().context("a device")?.to_string();
    let gate = Process::labkeeper("gate", &["gate", "--listen", &listen, "--device", &device, "--state", &state], &dir.path().join("log"))?;
    let mut cluster = Cluster::with_lab(3, lab.device_key("bank-cryo", &format!("fence = {{ gate = \"{listen}\" }}"))).await?;
    cluster.nodes[0].kill9()?;
    // The lost ones' epochs go on beyond what the survivor knows.
    for _ in 0..2 {
        typed(&mut cluster, 1, "labkeeper cluster drain lab-b && labkeeper cluster undrain lab-b").await?.with_code(0)?;
        typed(&mut cluster, 2, "labkeeper cluster drain lab-c && labkeeper cluster undrain lab-c").await?.with_code(0)?;
    }
    cluster.nodes[1].kill9()?;
    cluster.nodes[2].kill9()?;
    // At an address that they do not know; the former one stays this test's.
    let moved = Node::prepare("lab-a", cluster.dir())?;
    let _former = std::mem::replace(&mut cluster.nodes[0], moved);
    follow(&mut cluster, "recover").await?;
    let survivor = [cluster.nodes[0].client.clone()];
    drive(&survivor, CRYO, 1..2).await?;

    cluster.nodes[0].stop().await?;
    let seen = gate.log().len();
    cluster.nodes[1].start().await?;
    cluster.nodes[2].start().await?;
    wait::until("a refusal", wait::SOON, || async { gate.log()[seen..].contains("refused").then_some(()).context(gate.log()) }).await?;
    cluster.nodes[0].start().await?;
    gives_way(&mut cluster.nodes[1]).await?;
    gives_way(&mut cluster.nodes[2]).await?;
    drive(&survivor, CRYO, 2..3).await?;

    // It remembers, with nobody there to tell it.
    cluster.nodes[0].kill9()?;
    cluster.nodes[1].launch()?;
    gives_way(&mut cluster.nodes[1]).await?;
    cluster.finish()
}

#[tokio::test]
async fn only_the_newest_survivor_recovers_though_it_has_no_vote() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(4, Lab::spread(1)?).await?;
    let newest = [cluster.nodes[3].client.clone()];
    cluster.nodes[2].kill9()?;
    drive(&newest, CRYO, 1..3).await?;
    // Applied is not yet on its disk.
    cluster.nodes[3].stop().await?;
    cluster.nodes[0].kill9()?;
    cluster.nodes[1].kill9()?;
    let recover = "labkeeper cluster recover --lost lab-a,lab-b --yes";
    refused(&mut cluster, 2, recover, (1, "lab-d is not named as lost")).await?;
    cluster.nodes[3].start().await?;
    refused(&mut cluster, 2, recover, (1, "lab-d has more")).await?;
    cluster.nodes[2].start().await?;
    typed(&mut cluster, 3, &format!("systemctl stop labkeeper && {recover} && systemctl start labkeeper")).await?.with_code(0)?;
    gives_way(&mut cluster.nodes[2]).await?;
    assert_eq!(reads(&newest[0], CRYO, 2).await?.setpoint.map(|setpoint| setpoint.revision), Some(2));
    cluster.finish()
}
