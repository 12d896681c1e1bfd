//! Tests membership changes. A node with a wrong address is rejected without side effects, and all
//! addresses may change at once. A removed node reports its removal and can rejoin as a new node.

use crate::host_maintenance::wait_for_voters;
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::cluster::{Cluster, join};
use labkeeper_tests::harness::lab::Lab;
use labkeeper_tests::harness::node::Node;
use labkeeper_tests::harness::{cli, disk, wait};
use std::time::Duration;
use v1::value::Kind;

/// Returns a node.toml section that lists the given nodes as seeds.
fn seeds(nodes: &[Node]) -> String {
    let all: Vec<String> = nodes
        .iter()
        .map(|node| format!("{:?}", node.grpc.address().to_string()))
        .collect();
    format!("\n[cluster]\nseeds = [{}]\n", all.join(", "))
}

#[tokio::test]
async fn node_that_advertises_a_wrong_address_cannot_join() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let first = cluster.nodes[0].grpc.address().to_string();
    let mut second = Node::prepare("lab-b", cluster.dir())?;
    let wrong_advertise = format!("\n[advertise]\ngrpc = {first:?}\n");
    std::fs::write(
        second.config(),
        second.config_text(&second.data_dir(), &wrong_advertise),
    )?;
    second.start().await?;
    let second_address = second.grpc.address().to_string();
    let refused = cli::run(&second_address, &["cluster", "join", "--to", &first])
        .await?
        .with_code(1)?;
    let expected = format!(
        "LAB4017 not_at_its_address: {second_address}: lab-b advertises {first}, but is not reachable there: node lab-a responds instead; \
         correct [advertise] grpc"
    );
    assert!(refused.err.starts_with(&expected), "{}", refused.err);
    cluster
        .set(0, setpoint("cryo/bank-cryo/gain", Kind::Number(1.0)))
        .await?;
    assert_eq!(
        cluster.nodes[0].client.status().await?.nodes.len(),
        1,
        "the rejected node was added to the cluster"
    );

    second.stop().await?;
    std::fs::write(second.config(), second.config_text(&second.data_dir(), ""))?;
    second.start().await?;
    assert_eq!(join(&second.client, &first).await?, "learner");
    let status = cli::run(&first, &["cluster", "status"])
        .await?
        .with_code(0)?;
    assert!(
        status.out.contains(
            "1 voter (lab-a): the site stops if it fails; three nodes would tolerate one failure"
        ),
        "{}",
        status.out
    );
    cluster.finish()
}

#[tokio::test]
async fn nodes_find_each_other_by_seeds_after_all_addresses_change() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    for node in &mut cluster.nodes {
        node.kill9()?;
    }
    let dir = cluster.dir().to_owned();
    for node in &mut cluster.nodes {
        *node = Node::prepare(&node.name, &dir)?;
    }
    let seeds = seeds(&cluster.nodes);
    for node in &cluster.nodes {
        std::fs::write(node.config(), node.config_text(&node.data_dir(), &seeds))?;
    }
    for node in &mut cluster.nodes {
        node.start().await?;
    }
    cluster.wait_settled().await?;
    let actual: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| node.grpc.address().to_string())
        .collect();
    wait::until("the new addresses to be recorded", wait::SOON, || async {
        let reported: Vec<String> = cluster.nodes[0]
            .client
            .status()
            .await?
            .nodes
            .into_iter()
            .map(|node| node.grpc)
            .collect();
        ensure!(reported == actual, "{reported:?}, not {actual:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn removed_node_reports_its_removal_and_rejoins_with_a_new_id() -> anyhow::Result<()> {
    let mut cluster = Cluster::uninitialised(3, Lab::standard()?).await?;
    let seeds = seeds(&cluster.nodes);
    for node in &mut cluster.nodes {
        node.stop().await?;
        std::fs::write(node.config(), node.config_text(&node.data_dir(), &seeds))?;
        node.start().await?;
    }
    cluster.initialize().await?;
    cluster.apply().await?;
    cluster.wait_settled().await?;
    let before = cluster.nodes[2].client.status().await?.nodes;
    // The node is down while it is removed, so it can learn of the removal only from the responses
    // to its own requests.
    cluster.nodes[2].kill9()?;
    let removed = cluster.nodes[2].name.clone();
    cli::run(&cluster.endpoints(), &["cluster", "leave", &removed])
        .await?
        .with_code(0)?;
    cluster.nodes[2].start().await?;
    let client = cluster.nodes[2].client.clone();
    wait::until("the node to report its removal", wait::SOON, || async {
        let (status, text) = client.get("/readyz").await?;
        ensure!(
            status == 503
                && text.contains("the site has removed this node")
                && text.contains("labkeeper rejoin"),
            "{status} {text}"
        );
        Ok(())
    })
    .await?;

    // The node shows no old state as the present, and a client goes on to its next endpoint.
    let endpoint = cluster.nodes[2].grpc.address().to_string();
    for args in [&["get", "cryo/**"][..], &["alarms"][..]] {
        cli::run(&endpoint, args)
            .await?
            .expect_error("was removed from the site")?;
    }
    let removed_first = format!("{endpoint},{}", cluster.nodes[0].grpc.address());
    cli::run(&removed_first, &["get", "cryo/**"])
        .await?
        .with_code(0)?;

    let config = cluster.nodes[2].config().display().to_string();
    let running = cli::run("", &["rejoin", "--config", &config])
        .await?
        .with_code(1)?;
    assert!(
        running.err.contains("LAB1004"),
        "rejoin must fail while the node runs: {}",
        running.err
    );
    cluster.nodes[2].kill9()?;
    let output = cli::run("", &["rejoin", "--config", &config, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    let old_data = std::path::PathBuf::from(output["kept"].as_str().context("a directory")?);
    ensure!(
        old_data.join("identity").exists(),
        "the old data is not in {}",
        old_data.display()
    );
    cluster.nodes[2].start().await?;
    cluster.wait_settled().await?;
    wait_for_voters(&cluster.nodes[0].client, &["lab-a", "lab-b", "lab-c"]).await?;
    let after = cluster.nodes[0].client.status().await?;
    let node_id = |nodes: &[v1::NodeStatus]| {
        nodes
            .iter()
            .find(|node| node.name == removed)
            .map(|node| node.id)
    };
    assert_ne!(
        node_id(&before),
        node_id(&after.nodes),
        "a node id was reused"
    );
    cluster.finish()
}

/// Prepares a second instance of a node with a copy of its data directory, as if on another host.
fn clone_node(cluster: &Cluster, at: usize, host: &str) -> anyhow::Result<Node> {
    let node = &cluster.nodes[at];
    let dir = cluster.dir().join(host);
    std::fs::create_dir(&dir)?;
    let copy = Node::prepare(&node.name, &dir)?;
    disk::run(
        "cp",
        &[
            "-a",
            &node.data_dir().display().to_string(),
            &copy.data_dir().display().to_string(),
        ],
    )?;
    Ok(copy)
}

/// Waits until every node lists the node `at` with the address at which it listens.
async fn wait_for_recorded_address(cluster: &Cluster, at: usize) -> anyhow::Result<()> {
    let name = &cluster.nodes[at].name;
    let address = cluster.nodes[at].grpc.address().to_string();

    wait::until("the address to be recorded", wait::SOON, || async {
        for node in &cluster.nodes {
            let members = node.client.status().await?.nodes;
            let member = members.iter().find(|member| member.name == *name);
            let recorded = &member.context("the node is a member")?.grpc;
            ensure!(*recorded == address, "{} lists {recorded}", node.name);
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn running_node_corrects_the_record_of_its_address() -> anyhow::Result<()> {
    let cluster = Cluster::start(3).await?;
    let leader = &cluster.nodes[cluster.leader().await?];
    let at = (cluster.leader().await? + 1) % 3;
    let node = &cluster.nodes[at];
    let members = leader.client.status().await?.nodes;
    let member = members.iter().find(|member| member.name == node.name);

    // A clone records another address only if it wins a race. A repeated promotion always does.
    let request = v1::PromoteRequest {
        node_id: member.context("the node is a member")?.id,
        grpc: format!("localhost:{}", node.grpc.address().port()),
    };
    let mut peer = PeerServiceClient::connect(format!("http://{}", leader.grpc.address())).await?;
    peer.promote(request).await?;

    wait_for_recorded_address(&cluster, at).await?;
    node.wait_for_log("corrected the site's record").await?;
    cluster.finish()
}

#[tokio::test]
async fn one_of_two_cloned_nodes_exits_and_names_the_other() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.nodes[2].stop().await?;
    let mut late_clone = clone_node(&cluster, 2, "one")?;
    let mut copy = clone_node(&cluster, 2, "two")?;
    // Start both at once. The one that falls behind exits.
    cluster.nodes[2].launch()?;
    copy.launch()?;
    wait::until("one of the two to exit", wait::SOON, || async {
        let logs = [cluster.nodes[2].log(), copy.log()];
        ensure!(
            logs.iter()
                .any(|log| log.contains("LAB1012 ") || log.contains("LAB1013 ")),
            "{logs:?}"
        );
        Ok(())
    })
    .await?;
    if cluster.nodes[2].log().contains("LAB101") {
        std::mem::swap(&mut cluster.nodes[2], &mut copy);
    }
    assert!(!copy.process()?.wait_for_exit(wait::SOON).await?.success());
    cluster.wait_settled().await?;
    // The one that has exited may have been the last to announce its address.
    wait_for_recorded_address(&cluster, 2).await?;

    // Start another clone while the surviving one is in service.
    late_clone.launch()?;
    assert!(
        !late_clone
            .process()?
            .wait_for_exit(wait::SOON)
            .await?
            .success()
    );
    let in_use = format!(
        "a newer one is in use at {}",
        cluster.nodes[2].grpc.address()
    );
    ensure!(
        late_clone.log().contains("LAB1012 ") && late_clone.log().contains(&in_use),
        "{}",
        late_clone.log()
    );
    cluster.wait_settled().await?;
    cluster.finish()
}

#[tokio::test]
async fn node_removal_completes_if_the_leader_dies_during_the_request() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(4).await?;
    let leader = cluster.leader().await?;
    let [entry_node, removed] = [1, 2].map(|n| (leader + n) % 4);
    let name = cluster.nodes[removed].name.clone();
    let endpoint = cluster.nodes[entry_node].grpc.address().to_string();
    // The frozen leader receives the request but does not process it.
    cluster.nodes[leader].pause()?;
    let kill_leader = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.nodes[leader].kill9()
    };
    let args = ["cluster", "leave", &name];
    let (leave_result, killed) = tokio::join!(cli::run(&endpoint, &args), kill_leader);
    killed?;
    assert_eq!(
        leave_result?.with_code(0)?.out,
        format!("{name} was removed; its node id will never be reused\n")
    );
    wait::until(
        "the entry node to apply the removal",
        wait::SOON,
        || async {
            let nodes = cluster.nodes[entry_node].client.status().await?.nodes;
            ensure!(nodes.iter().all(|node| node.name != name), "{nodes:?}");
            Ok(())
        },
    )
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn cluster_voters_moves_the_votes_to_the_chosen_node_and_back() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let endpoint = cluster.nodes[1].grpc.address().to_string();
    let client = &cluster.nodes[1].client;
    cli::run(
        &endpoint,
        &["cluster", "voters", "set", "lab-a", "lab-b", "lab-x"],
    )
    .await?
    .expect_error("no node lab-x")?;
    cli::run(&endpoint, &["cluster", "voters", "set", "lab-b"])
        .await?
        .expect_error("--force")?;
    cli::run(&endpoint, &["cluster", "voters", "set", "lab-b", "--force"])
        .await?
        .with_code(0)?;
    // The leader first observes the chosen node for ten seconds.
    wait::until(
        "lab-b to lead as the only voter",
        2 * wait::SOON,
        || async {
            let status = client.status().await?;
            ensure!(
                status.voters == ["lab-b"] && status.leader == "lab-b",
                "{} leads {:?}",
                status.leader,
                status.voters
            );
            Ok(())
        },
    )
    .await?;
    let shown = cli::run(&endpoint, &["cluster", "voters", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        [&shown["voters"], &shown["allowed_voters"]],
        [&serde_json::json!(["lab-b"]); 2]
    );
    let status = cli::run(&endpoint, &["cluster", "status"]).await?;
    assert!(
        status
            .out
            .contains("allow three nodes with `labkeeper cluster voters set`"),
        "{}",
        status.out
    );
    cli::run(&endpoint, &["cluster", "transfer", "lab-a"])
        .await?
        .expect_error("lab-a may not vote")?;
    cli::run(&endpoint, &["cluster", "leave", "lab-b"])
        .await?
        .expect_error("no other node may vote")?;
    let request = v1::SetSetpointRequest {
        wait: v1::WaitLevel::Verified.into(),
        ..setpoint("cryo/bank-cryo/gain", Kind::Number(1.0))
    };
    assert_eq!(
        cluster.set(0, request).await?.state(),
        v1::CommandState::Verified
    );

    cli::run(&endpoint, &["cluster", "voters", "reset"])
        .await?
        .with_code(0)?;
    wait_for_voters(client, &["lab-a", "lab-b", "lab-c"]).await?;
    cluster.finish()
}

#[tokio::test]
async fn removing_one_of_three_chosen_voters_needs_force() -> anyhow::Result<()> {
    let mut cluster = Cluster::without_faults(4).await?;
    let endpoint = cluster.nodes[0].grpc.address().to_string();
    cli::run(
        &endpoint,
        &["cluster", "voters", "set", "lab-a", "lab-b", "lab-c"],
    )
    .await?
    .with_code(0)?;
    cli::run(&endpoint, &["cluster", "leave", "lab-c"])
        .await?
        .expect_error("the site would have one voter")?;
    cluster.nodes[2].stop().await?;
    cli::run(&endpoint, &["cluster", "leave", "lab-c", "--force"])
        .await?
        .with_code(0)?;
    cluster.finish()
}

/// Returns the contents of a node's finished sample files.
fn sample_files(node: &Node) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut files = vec![];
    for entry in std::fs::read_dir(node.data_dir().join("history/samples"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "parquet") {
            files.push(std::fs::read(path)?);
        }
    }
    Ok(files)
}

#[tokio::test]
async fn new_node_fetches_the_history_files_at_once() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let endpoint = cluster.endpoints();
    let query = ["history", "cryo/bank-cryo/gain", "--csv"];
    wait::until("a sample", wait::SOON, || async {
        let rows = cli::run(&endpoint, &query).await?.out;
        ensure!(rows.contains("good"), "{rows}");
        Ok(())
    })
    .await?;

    // A restart ends the epoch, whose samples then move to a file.
    cluster.nodes[0].stop().await?;
    cluster.nodes[0].start().await?;
    let file = wait::until("a file", wait::SOON * 2, || async {
        sample_files(&cluster.nodes[0])?
            .pop()
            .context("there is none")
    })
    .await?;

    // As after a restore of the history, no journal has these samples.
    cluster.nodes[0].stop().await?;
    std::fs::remove_dir_all(cluster.nodes[0].data_dir().join("history/journal"))?;
    cluster.nodes[0].start().await?;
    cli::run(&endpoint, &["get", "--linearizable"])
        .await?
        .with_code(0)?;

    let dir = cluster.dir().join("new");
    std::fs::create_dir(&dir)?;
    let mut new = Node::prepare("spare", &dir)?;
    new.start().await?;
    join(&new.client, &cluster.nodes[0].peers.to_string()).await?;

    wait::until("the copy", wait::SOON, || async {
        ensure!(sample_files(&new)?.contains(&file), "it is missing");
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn new_computer_of_a_one_node_site_gets_the_history_first() -> anyhow::Result<()> {
    const TAG: &str = "cryo/bank-cryo/gain";
    let cluster = Cluster::start(1).await?;
    let old_endpoint = cluster.endpoints();
    cli::run(&old_endpoint, &["set", TAG, "1.625"])
        .await?
        .with_code(0)?;

    let query = ["history", TAG, "--from", "-1h", "--csv"];
    let sample = wait::until("the sample", wait::SOON, || async {
        let rows = cli::run(&old_endpoint, &query).await?.out;
        let row = rows.lines().find(|row| row.contains(",1.625"));
        row.map(str::to_owned).context("it is not recorded")
    })
    .await?;

    // At first, the new computer is configured for other devices.
    let dir = cluster.dir().join("new");
    std::fs::create_dir(&dir)?;
    let mut new = Node::prepare("lab-a", &dir)?;
    let config = new.config_text(&new.data_dir(), "");
    std::fs::write(new.config(), config.replace("\"*\"", "\"shed\""))?;
    new.start().await?;

    let endpoint = new.grpc.address().to_string();
    let to = cluster.nodes[0].peers.to_string();
    let replace = ["cluster", "replace", "lab-a", "--to", &to];
    let refusal = "the only node that reaches the segment cryo";
    cli::run(&endpoint, &replace).await?.expect_error(refusal)?;
    cli::run(&old_endpoint, &["cluster", "leave", "lab-a", "--force"])
        .await?
        .expect_error(refusal)?;

    new.stop().await?;
    std::fs::write(new.config(), config)?;
    new.start().await?;
    wait::until("the replacement", wait::SOON, || async {
        cli::run(&endpoint, &replace).await?.with_code(0).map(drop)
    })
    .await?;

    let rows = cli::run(&endpoint, &query).await?.with_code(0)?.out;
    ensure!(rows.contains(&sample), "{sample} is not in {rows}");

    // The old node stopped recording before its removal, so that its last samples could be copied.
    let takeovers = new.client.status().await?.takeovers;
    let was_drained = takeovers
        .iter()
        .any(|takeover| takeover.cause() == v1::GrantCause::Drained);
    ensure!(was_drained, "{takeovers:?}");
    cluster.finish()
}

#[tokio::test]
async fn removal_does_not_count_on_nodes_that_may_be_leaving_too() -> anyhow::Result<()> {
    let cluster = Cluster::start(2).await?;
    let endpoint = cluster.nodes[0].grpc.address().to_string();

    // This is the first step of a removal of lab-a.
    cli::run(&endpoint, &["cluster", "drain", "lab-a"])
        .await?
        .with_code(0)?;

    let leave = ["cluster", "leave", "lab-b"];
    wait::until("the refusal to name the history", wait::SOON, || async {
        let output = cli::run(&endpoint, &leave).await?;
        output.expect_error("the only copy of history").map(drop)
    })
    .await?;

    cli::run(&endpoint, &["cluster", "undrain", "lab-a"])
        .await?
        .with_code(0)?;
    cli::run(&endpoint, &leave).await?.with_code(0)?;
    cluster.finish()
}

#[tokio::test]
async fn dead_node_is_kept_while_the_only_other_copy_has_never_caught_up() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(2).await?;
    let endpoint = cluster.nodes[0].grpc.address().to_string();
    let marker = cluster.nodes[0]
        .data_dir()
        .join("history/first-copy-unfinished");
    wait::until("the first copy", wait::SOON, || async {
        ensure!(!marker.exists(), "it is unfinished");
        Ok(())
    })
    .await?;

    // This is the state of a new node that restarts after its source has died.
    cluster.nodes[1].kill9()?;
    cluster.nodes[0].stop().await?;
    std::fs::write(&marker, "")?;
    cluster.nodes[0].start().await?;

    let leave = ["cluster", "leave", "lab-b"];
    wait::until("the refusal to name the history", wait::SOON, || async {
        let output = cli::run(&endpoint, &leave).await?;
        output.expect_error("may be the only copy").map(drop)
    })
    .await?;

    cluster.nodes[1].start().await?;
    wait::until("the copy", wait::SOON * 2, || async {
        ensure!(!marker.exists(), "it is unfinished");
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn stopped_only_node_of_a_segment_is_kept_except_for_a_released_rejoin() -> anyhow::Result<()>
{
    let mut cluster = Cluster::uninitialised(2, Lab::for_nodes(2)?).await?;
    let voter = &mut cluster.nodes[0];
    voter.stop().await?;
    let config = voter.config_text(&voter.data_dir(), "");
    std::fs::write(voter.config(), config.replace("\"*\"", "\"shed\""))?;
    voter.start().await?;

    cluster.initialize().await?;
    cluster.apply().await?;
    cluster.nodes[1].kill9()?;

    let client = cluster.nodes[0].client.clone();
    wait::until("lab-b to count as stopped", wait::SOON, || async {
        let nodes = client.status().await?.nodes;
        let is_stopped = nodes
            .iter()
            .any(|node| node.role() == v1::NodeRole::Unreachable);
        ensure!(is_stopped, "{nodes:?}");
        Ok(())
    })
    .await?;

    let endpoint = cluster.nodes[0].grpc.address().to_string();
    cli::run(&endpoint, &["cluster", "leave", "lab-b", "--force"])
        .await?
        .expect_error("the only node that reaches the segment cryo")?;

    let released_rejoin = v1::LeaveClusterRequest {
        node: "lab-b".to_owned(),
        actor: "ann".to_owned(),
        force: true,
        accept_loss: None,
    };
    let released_leave = v1::LeaveClusterRequest {
        force: false,
        ..released_rejoin.clone()
    };
    let refusal = client.cluster().leave_cluster(released_leave).await.err();
    let refusal = refusal.context("a released `cluster leave` has removed the node")?;
    ensure!(refusal.message().contains("would lose"), "{refusal}");

    client.cluster().leave_cluster(released_rejoin).await?;
    cluster.finish()
}
