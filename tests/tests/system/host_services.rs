//! Tests that control continues while name look-ups, the log output, and the history and backup
//! disks hang.

use crate::backups::{wait_for_transition, wait_for_value};
use anyhow::ensure;
use labkeeper_tests::chaos::outage::until_committed;
use labkeeper_tests::harness::node::HOST_SERVICES;
use labkeeper_tests::harness::{alarms, wait};
use labkeeper_tests::{Cluster, Lab, Nemesis, Plant, Setup, Step, Victim};
use std::time::Instant;
use tokio::net::{TcpListener, TcpStream};

const TAGS: &str = r#"
heater = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
door = { register = "holding:1", type = "u16", access = "rw" }
"#;
const INTERLOCK: &str = "[interlocks.door]\nstage = 'protect'\nrequire = 'a/oven/door == 0'\ntags = ['a/oven/heater']\n";
const ALARMS: [&str; 4] = ["name-lookup", "log-output", "not-recorded", "backup"];

async fn wait_for_alarms(cluster: &Cluster, is_active: bool) -> anyhow::Result<()> {
    wait::until("the alarm of each service", 4 * wait::SOON, || async {
        for kind in ALARMS {
            let alarm =
                alarms::alarm(&cluster.nodes[0].client, &format!("system/{kind}/lab-a")).await?;
            ensure!(alarm.active == is_active, "{alarm:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn node_that_starts_with_hung_services_writes_safe_values_and_names_each_hang()
-> anyhow::Result<()> {
    let hung = tempfile::tempdir()?;
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "oven", "bank", TAGS)?
        .text(INTERLOCK);
    let setup = Setup::new(1, lab).with_node_toml("\n[backup]\nevery = \"1s\"\n");
    let mut cluster = setup
        .with_environment("LABKEEPER_HANG_DIR", &hung.path().display().to_string())
        .start()
        .await?;
    wait::until("the oven's address to be saved", wait::SOON, || async {
        let saved = std::fs::read_to_string(cluster.nodes[0].data_dir().join("host-addresses"))?;
        ensure!(
            saved.contains(&format!("{} ", cluster.lab().devices()[0].ip())),
            "{saved}"
        );
        Ok(())
    })
    .await?;
    cluster.nodes[0].stop().await?;

    HOST_SERVICES
        .iter()
        .try_for_each(|service| std::fs::write(hung.path().join(service), ""))?;
    cluster.nodes[0].start().await?;
    wait_for_alarms(&cluster, true).await?;
    Plant::write_directly(cluster.lab().devices()[0], 0, &[50, 1]).await?;
    wait::until("the heater to be switched off", wait::SOON, || async {
        let registers = cluster
            .plant
            .read_registers("oven", "holding", 0, 1)
            .await?;
        ensure!(registers == [0], "{registers:?}");
        Ok(())
    })
    .await?;

    HOST_SERVICES
        .iter()
        .try_for_each(|service| std::fs::remove_file(hung.path().join(service)))?;
    wait_for_alarms(&cluster, false).await?;
    cluster.finish()
}

#[tokio::test]
async fn leader_is_replaced_while_the_services_of_all_hosts_hang() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_partial_faults()
        .start()
        .await?;
    let leader = cluster.leader().await?;
    let survivors = cluster.clients_except(leader);
    let mut nemesis = Nemesis::default();
    nemesis
        .run(
            &mut cluster,
            &[
                Step::HangServices(&HOST_SERVICES),
                Step::Kill(Victim::Node(leader)),
            ],
        )
        .await?;
    until_committed(&survivors, "cryo/bank-cryo/s01", 7, Instant::now()).await?;
    wait_for_transition(
        &survivors[0],
        &format!("system/node-lost/{}", cluster.nodes[leader].name),
        "RAISED",
    )
    .await?;
    nemesis
        .run(
            &mut cluster,
            &[Step::RepairProcesses, Step::Restart, Step::Settle],
        )
        .await?;
    cluster.finish()
}

#[tokio::test]
async fn connection_to_a_saved_address_ends_when_the_name_server_corrects_it() -> anyhow::Result<()>
{
    let hung = tempfile::tempdir()?;
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "oven", "bank", TAGS)?;
    let oven = lab.devices()[0];
    let lab = lab.device("a", "other", "bank", TAGS)?;
    let other = lab
        .devices()
        .into_iter()
        .find(|address| *address != oven)
        .expect("two devices");
    let mut cluster = Setup::new(1, lab)
        .with_environment("LABKEEPER_HANG_DIR", &hung.path().display().to_string())
        .start()
        .await?;
    cluster.nodes[0].stop().await?;
    Plant::write_directly(oven, 0, &[11]).await?;
    Plant::write_directly(other, 0, &[22]).await?;

    // The other device now responds at the oven's saved address.
    let listener = TcpListener::bind(("127.0.0.207", oven.port())).await?;
    std::fs::write(
        cluster.nodes[0].data_dir().join("host-addresses"),
        format!("{} 127.0.0.207:0\n", oven.ip()),
    )?;
    tokio::spawn(async move {
        while let Ok((mut node, _)) = listener.accept().await {
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut node, &mut TcpStream::connect(other).await?)
                    .await
            });
        }
    });
    std::fs::write(hung.path().join("names"), "")?;
    cluster.nodes[0].start().await?;
    wait_for_value(&cluster.nodes[0].client, "a/oven/heater", 22).await?;
    std::fs::remove_file(hung.path().join("names"))?;
    wait_for_value(&cluster.nodes[0].client, "a/oven/heater", 11).await?;
    cluster.finish()
}
