//! Tests maintenance of a site's hosts: replacement, restarts, upgrades, moving to another network,
//! and full disks.

use crate::backups::{CRYO, LOAD, expect_failure, wait_for_transition, wait_for_value};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{GrantCause, NodeRole};
use labkeeper_tests::chaos::load;
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::cluster::join;
use labkeeper_tests::harness::network::NetworkLocation;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::procedure::{run_line, run_script};
use labkeeper_tests::harness::{cli, released, wait};
use labkeeper_tests::{Client, Cluster, Lab, Nemesis, Node, Oracle, Setup, Step, repo};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use tokio::sync::watch;

const ALL_NODES: [&str; 3] = ["lab-a", "lab-b", "lab-c"];

pub(crate) async fn wait_for_voters(client: &Client, names: &[&str]) -> anyhow::Result<()> {
    wait::until(
        &format!("the voters to be {names:?}"),
        wait::SOON,
        || async {
            let voters = client.status().await?.voters;
            ensure!(voters == names, "{voters:?}");
            Ok(())
        },
    )
    .await
}

#[test]
fn manual_procedures_match_the_scripts_that_tests_run() -> anyhow::Result<()> {
    let guides: String = repo::files_ending(&[".md"])?
        .into_iter()
        .filter(|file| file.path.starts_with("docs/guides/"))
        .map(|file| file.text)
        .collect();
    let mut shown: BTreeSet<&str> = guides
        .split("```sh\n")
        .skip(1)
        .filter_map(|block| Some(block.split_once("```")?.0))
        .collect();
    let tests = repo::files_ending(&[".rs"])?;
    for script in repo::files_ending(&[".sh"])? {
        let Some(name) = script
            .path
            .strip_prefix("tests/procedures/")
            .and_then(|name| name.strip_suffix(".sh"))
        else {
            continue;
        };
        assert!(
            shown.remove(script.text.as_str()),
            "no page in docs/guides shows {} verbatim",
            script.path
        );
        let calls = [
            format!("cluster, \"{name}\")"),
            format!("script(\"{name}\")"),
        ];
        assert!(
            tests
                .iter()
                .any(|test| calls.iter().any(|call| test.text.contains(call))),
            "no test runs {}",
            script.path
        );
    }
    // The guides also have ordinary shell examples. A procedure begins with the name of the host
    // that it runs on.
    shown.retain(|block| block.starts_with("# on "));
    assert!(
        shown.is_empty(),
        "these have no script in tests/procedures: {shown:#?}"
    );
    Ok(())
}

#[tokio::test]
async fn dead_or_running_host_can_be_replaced_under_the_same_name() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, Lab::standard()?.with_failback("1s")).await?;
    expect_failure(
        &mut cluster,
        1,
        "labkeeper cluster replace lab-b --to lab-a:7600",
        (1, "must name the new machine"),
    )
    .await?;
    expect_failure(
        &mut cluster,
        2,
        "labkeeper cluster replace lab-b --to lab-a:7600",
        (1, "this node is lab-c"),
    )
    .await?;
    cluster.nodes[1].kill9()?;
    std::fs::remove_dir_all(cluster.nodes[1].data_dir())?;
    expect_failure(
        &mut cluster,
        1,
        "systemctl start labkeeper && labkeeper cluster replace lab-b",
        (1, "LAB1009"),
    )
    .await?;
    run_script(&mut cluster, "replace").await?;
    wait_for_voters(&cluster.nodes[0].client, &ALL_NODES).await?;
    cluster.wait_segments_at_home().await?;

    // Now replace the running leader with a host that is configured only with seeds.
    run_line(&mut cluster, 0, "labkeeper cluster transfer lab-c")
        .await?
        .with_code(0)?;
    let new_dir = cluster.dir().join("new");
    std::fs::create_dir(&new_dir)?;
    let new = Node::prepare("lab-c", &new_dir)?;
    std::fs::write(
        new.config(),
        new.config_text(
            &new.data_dir(),
            &format!("[cluster]\nseeds = [\"{}\"]\n", cluster.nodes[0].peers),
        ),
    )?;
    let old = std::mem::replace(&mut cluster.nodes[2], new);
    run_line(
        &mut cluster,
        2,
        "systemctl start labkeeper && labkeeper cluster replace lab-c",
    )
    .await?
    .with_code(0)?;
    wait_for_voters(&cluster.nodes[0].client, &ALL_NODES).await?;
    old.wait_for_log("the site has removed this node").await?;
    let logs: String = cluster.nodes.iter().chain([&old]).map(Node::log).collect();
    let voter_counts: BTreeSet<_> = logs
        .split("SetVoters({")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0.split(',').count()))
        .collect();
    assert_eq!(
        voter_counts,
        [3].into(),
        "there must be three voters at all times"
    );
    cluster.nodes[0].kill9()?;
    set_and_verify_each(&cluster.clients_except(0), CRYO, 1..2).await?;
    cluster.finish()
}

#[tokio::test]
async fn two_nodes_have_one_voter_and_a_witness_makes_three() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(2).await?;
    let second = [cluster.nodes[1].client.clone()];
    let restart = run_line(&mut cluster, 0, "labkeeper restart")
        .await?
        .with_code(0)?;
    assert!(
        restart.err.contains("transferring the vote to lab-b"),
        "{restart:?}"
    );
    wait_for_voters(&second[0], &["lab-a"]).await?;
    run_script(&mut cluster, "switch-off").await?;
    set_and_verify_each(&second, CRYO, 1..2).await?;
    run_script(&mut cluster, "move-data").await?;
    cluster.wait_settled().await?;

    let witness = Node::prepare("lab-c", cluster.dir())?;
    std::fs::write(
        witness.config(),
        witness
            .config_text(&witness.data_dir(), "")
            .replace("[\"*\"]", "[]"),
    )?;
    cluster.nodes.push(witness);
    run_script(&mut cluster, "join").await?;
    wait_for_voters(&second[0], &ALL_NODES).await?;
    // Only the witness has the whole log, so only it can be elected.
    cluster.nodes[0].stop().await?;
    set_and_verify_each(&second, CRYO, 2..3).await?;
    cluster.nodes[1].kill9()?;
    cluster.nodes[0].start().await?;
    wait::until("lab-a to become leader", wait::SOON, || async {
        cluster
            .is_leader(0)
            .await
            .then_some(())
            .context("lab-a is not the leader")
    })
    .await?;
    cluster.nodes[2].wait_for_log("handing leadership").await?;
    set_and_verify_each(&cluster.clients_except(1), CRYO, 3..4).await?;
    run_script(&mut cluster, "leave").await?;
    wait_for_voters(&cluster.nodes[0].client, &["lab-a"]).await?;
    cluster.finish()
}

#[tokio::test]
async fn authenticated_site_can_move_to_another_network() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(3).await?;
    set_and_verify_each(&cluster.clients(), CRYO, 1..2).await?;
    let ca = cluster.ca()?;
    let token = cluster.admin_token()?;
    let listen = Ipv4Addr::new(127, 0, 1, 1);
    // The old `Node` values keep their ports reserved.
    let mut before = std::mem::take(&mut cluster.nodes);
    for node in &mut before {
        node.kill9()?;
        std::fs::write(
            node.config(),
            std::fs::read_to_string(node.config())? + "\n[cluster]\nseeds = []\n",
        )?;
        let [first, second] = [&node.grpc, &node.http]
            .map(|port| Port::fixed((listen, port.address().port()).into()));
        let mut moved = Node::from_existing_config(
            NetworkLocation {
                peers: first.address(),
                first,
                second,
                listen,
                ..NetworkLocation::fixed(0, 0)
            },
            &node.name,
            cluster.dir(),
        )?;
        moved.client = moved.client.with_ca(&ca)?.with_token(&token);
        cluster.nodes.push(moved);
    }
    run_script(&mut cluster, "addresses").await?;
    cluster.wait_settled().await?;
    wait_for_value(&cluster.nodes[2].client, CRYO, 1).await?;
    set_and_verify_each(&cluster.clients(), CRYO, 2..3).await?;
    wait::until("the new addresses to be recorded", wait::SOON, || async {
        let members = cluster.nodes[0].client.status().await?.nodes;
        ensure!(
            members
                .iter()
                .all(|node| node.grpc.starts_with("127.0.1.1:")),
            "{members:#?}"
        );
        Ok(())
    })
    .await?;
    cluster.finish()
}

/// Runs a rolling upgrade under load. Checks that no command is lost and that each node handed over
/// its segment before it stopped.
async fn upgrade_under_load(cluster: &mut Cluster) -> anyhow::Result<()> {
    let clients = cluster.clients();
    let (done, is_done) = watch::channel(false);
    let mut oracle = Oracle::default();
    let (acknowledged, printed) = tokio::join!(
        LOAD.run(&clients, is_done),
        load::run_then_stop(done, run_script(cluster, "upgrade"))
    );
    ensure!(printed?.matches("is ready again").count() == 3);
    acknowledged?
        .into_iter()
        .try_for_each(|command| oracle.record(command).map(drop))
        .map_err(anyhow::Error::msg)?;
    cluster
        .wait_applied(
            oracle
                .commands()
                .map(|command| command.log_index)
                .max()
                .context("a command")?,
        )
        .await?;
    oracle.verify_commands(&clients).await?;
    let causes: Vec<_> = clients[0]
        .status()
        .await?
        .takeovers
        .iter()
        .map(|takeover| takeover.cause())
        .collect();
    ensure!(
        causes.contains(&GrantCause::Drained) && !causes.contains(&GrantCause::SessionEnded),
        "{causes:?}"
    );
    Ok(())
}

#[tokio::test]
async fn rolling_restart_never_restarts_two_nodes_at_once() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    upgrade_under_load(&mut cluster).await?;
    // The node whose turn it is to restart keeps that turn for two seconds, then releases it
    // because its restart command fails.
    let script = format!(
        "cd {}; mkdir turn || touch both; sleep 2; rmdir turn; false",
        cluster.dir().display()
    );
    let restart = async |node: &Node| {
        cli::run(
            "",
            &[
                "restart",
                "--config",
                &node.config().display().to_string(),
                "--with",
                &script,
            ],
        )
        .await
    };
    let (a, b) = tokio::join!(restart(&cluster.nodes[0]), restart(&cluster.nodes[1]));
    let outputs = [a?.with_code(1)?, b?.with_code(1)?];
    assert!(!cluster.dir().join("both").exists(), "{outputs:#?}");
    expect_failure(
        &mut cluster,
        2,
        "labkeeper restart --with false",
        (1, "LAB1021"),
    )
    .await?;
    cluster.nodes[2].stop().await?;
    wait::until(
        "lab-a to notice that lab-c has stopped",
        wait::SOON,
        || async {
            let node = cluster.nodes[0]
                .client
                .status()
                .await?
                .nodes
                .into_iter()
                .find(|node| node.name == "lab-c")
                .context("lab-c")?;
            let is_ready = node.role() != NodeRole::Unreachable
                && node.session.is_some_and(|session| session.alive);
            ensure!(!is_ready, "{node:?}");
            Ok(())
        },
    )
    .await?;
    expect_failure(
        &mut cluster,
        0,
        "labkeeper restart",
        (1, "restart_refused: lab-c is not ready;"),
    )
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn upgrade_from_0_1_0_under_load_can_be_rolled_back_from_backup() -> anyhow::Result<()> {
    upgrade_and_restore(released::V0_1).await
}

#[tokio::test]
async fn upgrade_from_0_2_0_under_load_can_be_rolled_back_from_backup() -> anyhow::Result<()> {
    upgrade_and_restore(released::V0_2).await
}

#[tokio::test]
async fn upgrade_from_0_3_0_under_load_can_be_rolled_back_from_backup() -> anyhow::Result<()> {
    upgrade_and_restore(released::V0_3).await
}

#[tokio::test]
async fn upgrade_from_0_4_0_under_load_can_be_rolled_back_from_backup() -> anyhow::Result<()> {
    upgrade_and_restore(released::V0_4).await
}

#[tokio::test]
async fn upgrade_from_0_5_0_under_load_can_be_rolled_back_from_backup() -> anyhow::Result<()> {
    upgrade_and_restore(released::V0_5).await
}

async fn upgrade_and_restore(release: released::Release) -> anyhow::Result<()> {
    let Some(released) = release.program() else {
        return Ok(());
    };
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_program(&released)
        .start()
        .await?;
    upgrade_under_load(&mut cluster).await?;
    set_and_verify_each(&cluster.clients(), CRYO, 1..2).await?;
    run_script(&mut cluster, "raise-level").await?;
    cluster.nodes.iter_mut().try_for_each(Node::kill9)?;
    let backup = format!("backup/before-level-{}.lkb", released::NEWEST_LEVEL);
    let index = cluster
        .nodes
        .iter()
        .position(|node| node.data_dir().join(&backup).exists())
        .context("a backup")?;
    let rollback =
        format!("labkeeper restore /var/lib/labkeeper/{backup} --keep-level --set-aside --yes");
    run_line(&mut cluster, index, &rollback)
        .await?
        .with_code(0)?;
    let other = (index + 1) % 3;
    std::fs::remove_dir_all(cluster.nodes[other].data_dir())?;
    for index in [index, other] {
        cluster.nodes[index].set_program(Some(&released));
        cluster.nodes[index].start().await?;
    }
    wait_for_value(&cluster.nodes[index].client, CRYO, 1).await?;
    join(
        &cluster.nodes[other].client,
        &cluster.nodes[index].peers.to_string(),
    )
    .await?;
    assert!(
        wait_for_value(&cluster.nodes[other].client, CRYO, 1)
            .await?
            .hold
            .is_some()
    );
    cluster.finish()
}

#[tokio::test]
async fn control_continues_when_all_disks_fill_at_once() -> anyhow::Result<()> {
    if !rustix::process::geteuid().is_root() {
        labkeeper_tests::skip::unsupported("mounting a small file system needs root");
        return Ok(());
    }
    let mut cluster = Cluster::start(3).await?;
    let mut nemesis = Nemesis::default();
    for index in 0..3 {
        cluster.nodes[index].kill9()?;
        nemesis.move_to_small_disk(&cluster, index, 180)?;
    }
    nemesis
        .run(&mut cluster, &[Step::Restart, Step::Settle])
        .await?;
    let reserve = |node: &Node| {
        let files = std::fs::read_dir(node.data_dir().join("spare"))
            .into_iter()
            .flatten();
        files
            .filter_map(|file| Some(file.ok()?.metadata().ok()?.blocks() * 512))
            .sum::<u64>()
    };
    wait::until("the reserve files", 2 * wait::SOON, || async {
        cluster
            .nodes
            .iter()
            .all(|node| reserve(node) >= 6 << 20)
            .then_some(())
            .context("a reserve file is too small")
    })
    .await?;
    // Fill each disk to the last byte while the nodes are down, so that none can react first.
    let fill = |node: &Node, name: &str| {
        assert!(std::fs::write(node.data_dir().join(name), vec![0; 180 << 20]).is_err())
    };
    cluster.nodes.iter_mut().try_for_each(Node::kill9)?;
    cluster.nodes.iter().for_each(|node| fill(node, "first"));
    nemesis
        .run(&mut cluster, &[Step::Restart, Step::Settle])
        .await?;
    let clients = cluster.clients();
    set_and_verify_each(&clients, CRYO, 1..10).await?;
    wait_for_transition(&clients[1], "system/disk/lab-a", "RAISED").await?;

    // When the reserve is used up too, the node waits and resumes automatically once there is
    // space.
    cluster.nodes[0].kill9()?;
    std::fs::remove_dir_all(cluster.nodes[0].data_dir().join("spare"))?;
    fill(&cluster.nodes[0], "second");
    cluster.nodes[0].launch()?;
    cluster.nodes[0]
        .wait_for_log("will start once there is free space")
        .await?;
    std::fs::remove_file(cluster.nodes[0].data_dir().join("first"))?;
    wait_for_transition(&clients[0], "system/disk/lab-a", "CLEARED").await?;

    // The reserve grows back. A program that takes every free byte cannot take it.
    wait::until("a reserve", wait::SOON, || async {
        (reserve(&cluster.nodes[0]) > 1 << 20)
            .then_some(())
            .context("none")
    })
    .await?;
    for value in 10..30 {
        for node in &cluster.nodes {
            fill(node, &format!("log-{value}"));
        }
        set_and_verify_each(&clients[..1], CRYO, value..value + 1).await?;
    }
    assert!(reserve(&cluster.nodes[0]) > 1 << 20);
    cluster.finish()
}
