//! Runs the packaged programs for x86-64 and aarch64 on glibc 2.28. `tests/deploy/targets.sh`
//! provides a script that starts each of them.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_tests::harness::auth::ADMIN;
use labkeeper_tests::harness::cli::Program;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Node, Setup};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

const HOUR_MS: i64 = 3_600_000;
/// Nodes hash their whole state at the start of an hour. An emulated node has joined and has
/// verified a setpoint within this time.
const TIME_TO_THE_HOUR: Duration = Duration::from_secs(90);

fn program(target: &str) -> anyhow::Result<PathBuf> {
    Ok(PathBuf::from(
        std::env::var_os("LABKEEPER_TARGETS").context("run this test with `make target-test`")?,
    )
    .join(target))
}

/// Sets a value with the command line of `target`, and checks that the device has received it.
async fn set_and_verify(
    cluster: &Cluster,
    target: &str,
    segment: &str,
    value: f32,
) -> anyhow::Result<()> {
    let cli = Program {
        path: program(target)?,
        ..cluster.cli_for(ADMIN)?
    };
    let device = format!("bank-{segment}");
    let arguments = [
        "set",
        &format!("{segment}/{device}/gain"),
        &value.to_string(),
        "--wait",
        "verified",
        "--timeout",
        "30s",
    ];
    cli.run(&cluster.endpoints(), &arguments)
        .await?
        .with_code(0)?;
    let writes = cluster.plant.writes().await?;
    let registers = &writes
        .iter()
        .rfind(|write| write.device == device)
        .context("the device got no write")?
        .values;
    let bytes: Vec<u8> = registers
        .iter()
        .flat_map(|register| register.to_be_bytes())
        .collect();
    ensure!(
        bytes == value.to_be_bytes(),
        "{device} got {registers:?} for {value}"
    );
    Ok(())
}

async fn whole_state(node: &Node) -> anyhow::Result<v1::WholeState> {
    let status = node.client.status().await?;
    let node_id = status
        .nodes
        .iter()
        .find(|entry| entry.name == node.name)
        .context("the node is not in its own status")?
        .id;
    let request = v1::CompareRequest {
        site_id: uuid::Uuid::parse_str(&status.site_id)?.into(),
        node_id,
        ..Default::default()
    };
    let response = PeerServiceClient::new(node.client.channel())
        .compare(request)
        .await?
        .into_inner();
    response
        .whole
        .with_context(|| format!("{} has not hashed its state", node.name))
}

#[tokio::test]
#[ignore = "it needs the packaged programs: `make target-test`"]
async fn each_target_verifies_a_setpoint_with_tls_and_a_login() -> anyhow::Result<()> {
    for target in ["x86_64", "aarch64"] {
        let cluster = Setup::new(1, Lab::for_nodes(1)?)
            .with_auth()
            .with_long_lease()
            .with_program(&program(target)?)
            .start()
            .await?;
        set_and_verify(&cluster, target, "cryo", 12.5).await?;
        cluster.finish()?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "it needs the packaged programs: `make target-test`"]
async fn aarch64_node_joins_two_x86_64_nodes_and_reaches_their_state() -> anyhow::Result<()> {
    let setup = Setup::new(3, Lab::standard()?)
        .with_clocks()
        .with_long_lease()
        .with_program(&program("x86_64")?);
    let mut cluster = setup.uninitialised().await?;
    cluster.nodes[2].set_program(Some(&program("aarch64")?));
    let hour_starts_at =
        i64::try_from((SystemTime::UNIX_EPOCH.elapsed()? + TIME_TO_THE_HOUR).as_millis())?;
    for node in &mut cluster.nodes {
        node.stop().await?;
        node.clock()?.skew_entry_timestamps()?;
        node.clock()?.step(HOUR_MS - hour_starts_at % HOUR_MS)?;
        node.start().await?;
    }
    cluster.initialize().await?;
    cluster.apply().await?;
    cluster.wait_settled().await?;
    cluster.wait_segments_at_home().await?;
    ensure!(
        cluster.owner("vacuum").await? == 2,
        "the aarch64 node owns no segment"
    );
    for segment in ["cryo", "furnace", "vacuum"] {
        set_and_verify(&cluster, "aarch64", segment, 0.1).await?;
    }
    let applied = cluster.nodes[0].client.status().await?.nodes[0].applied_index;

    let states = wait::until(
        "all nodes to hash their state",
        TIME_TO_THE_HOUR + wait::SOON,
        || async {
            set_and_verify(&cluster, "x86_64", "vacuum", 99.9).await?;
            let states =
                futures::future::try_join_all(cluster.nodes.iter().map(whole_state)).await?;
            ensure!(
                states.iter().all(|state| state.index > applied),
                "{states:?} precede entry {applied}"
            );
            Ok(states)
        },
    )
    .await?;
    ensure!(
        states.iter().all(|state| *state == states[0]),
        "the states differ: {states:?}"
    );
    cluster.finish()
}
