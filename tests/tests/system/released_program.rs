//! Tests the released binaries together with this build, as during an upgrade. Their CLIs run
//! against this build's nodes and vice versa. Nodes are upgraded in place one by one and then
//! downgraded again. Each request either works or is rejected.

use anyhow::ensure;
use labkeeper_tests::harness::auth::{ADMIN, PASSWORD};
use labkeeper_tests::harness::cli::Program;
use labkeeper_tests::harness::compatibility::{self, InterfaceLines};
use labkeeper_tests::harness::released::{Release, V0_1, V0_2, V0_3, V0_4, V0_5};
use labkeeper_tests::harness::{cli, released, wait};
use labkeeper_tests::{Cluster, Lab, Setup};
use serde_json::{Value, json};
use std::path::Path;

const TAG: &str = "cryo/bank-cryo/gain";

/// Everyday commands of operators and scripts.
const COMMON_COMMANDS: &[&str] = &[
    "get cryo/bank-cryo/gain",
    "get **",
    "get cryo/bank-cryo/nothing",
    "set cryo/bank-cryo/gain 12.5 --wait verified",
    "set cryo/bank-cryo/gain 101",
    "commands",
    "alarms ls --all",
    "alarms journal",
    "alarms ack cryo/bank-cryo/comm-fault#1",
    "control take device/bank-cryo --reason test --as ann",
    "control ls",
    "control give device/bank-cryo --as ann",
    "interlocks ls",
    "notify ls",
    "why cryo/bank-cryo/gain",
    "audit ls",
    "audit verify",
    "site show",
    "tree",
    "cluster status",
    "cluster status --why",
];

/// The commands that version 0.2.0 added, for a site with authentication.
const COMMANDS_SINCE_0_2: &[&str] = &[
    "whoami",
    "user ls",
    "user grant ann admin",
    "token create --site screen viewer",
    "token ls",
    "secret ls",
    "access status",
    "cluster invite",
    "cluster level",
    "health",
    "history status",
    "history verify",
];

/// The commands that version 0.3.0 added.
const COMMANDS_SINCE_0_3: &[&str] = &[
    "get cryo/bank-cryo/gain --fresh",
    "cluster time",
    "note refilled --about cryo/bank-cryo",
    "logbook ls",
    "logbook show 1",
    "preset save night cryo/bank-cryo/gain",
    "preset list",
    "preset diff night --all",
    "preset restore night --all --yes",
    "screen list",
];

/// The commands that version 0.4.0 added.
const COMMANDS_SINCE_0_4: &[&str] = &[
    "runs ls",
    "runs search scan",
    "runs show 1",
    "runs queue",
    "runs start nothing",
    "outage",
    "stop cryo/bank-cryo/gain",
    "cluster voters",
    "oidc show",
];

/// The commands that version 0.5.0 added.
const COMMANDS_SINCE_0_5: &[&str] = &[
    "call cryo/bank-cryo/gain",
    "commands ls",
    "device ls",
    "node ls",
    "outage ls",
    "programs ls",
    "ramp ls",
    "tags ls",
];

fn commands_of(release: Release) -> Vec<&'static str> {
    let additions = [
        COMMON_COMMANDS,
        COMMANDS_SINCE_0_2,
        COMMANDS_SINCE_0_3,
        COMMANDS_SINCE_0_4,
        COMMANDS_SINCE_0_5,
    ];

    additions[..release.level as usize].concat()
}

/// Runs a command and returns its exit status and JSON keys.
async fn status_and_keys(
    program: &Program,
    endpoints: &str,
    line: &str,
) -> anyhow::Result<(i32, InterfaceLines)> {
    let args: Vec<&str> = line.split(' ').chain(["--json"]).collect();
    let output = program.run(endpoints, &args).await?;
    let mut keys = InterfaceLines::new();
    for document in serde_json::Deserializer::from_str(&output.out).into_iter::<Value>() {
        compatibility::json_keys(&document?, "", &[], &mut keys);
    }
    Ok((output.code, keys))
}

/// Checks that both CLIs exit with the same status against the same nodes, and that this build
/// prints every key that the released one prints.
async fn check_clis_agree(
    cluster: &Cluster,
    released: &Path,
    lines: &[&str],
) -> anyhow::Result<()> {
    let current_cli = cluster.cli_for(ADMIN)?;
    let endpoints = cluster.endpoints();
    let released_cli = Program {
        path: released.to_path_buf(),
        ..current_cli.clone()
    };
    let mut mismatches = Vec::new();
    for line in lines {
        let (released_code, released_keys) =
            status_and_keys(&released_cli, &endpoints, line).await?;
        let (current_code, current_keys) = status_and_keys(&current_cli, &endpoints, line).await?;
        let missing: Vec<_> = released_keys.difference(&current_keys).collect();
        if released_code != current_code || !missing.is_empty() {
            mismatches.push(format!("{line}: exit status {released_code} before, {current_code} now; missing keys {missing:?}"));
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

#[tokio::test]
async fn released_cli_works_with_current_nodes() -> anyhow::Result<()> {
    let Some(released) = released::program() else {
        return Ok(());
    };
    let cluster = Cluster::without_faults(3).await?;
    check_clis_agree(&cluster, &released, &commands_of(V0_1)).await?;
    cluster.finish()
}

#[tokio::test]
async fn current_cli_works_with_released_nodes() -> anyhow::Result<()> {
    let Some(released) = released::program() else {
        return Ok(());
    };
    let cluster = Setup::new(3, Lab::standard()?)
        .with_program(&released)
        .with_long_lease()
        .start()
        .await?;
    check_clis_agree(&cluster, &released, &commands_of(V0_1)).await?;
    cluster.finish()
}

#[tokio::test]
async fn cli_of_0_2_0_works_with_a_current_authenticated_site() -> anyhow::Result<()> {
    check_released_cli(V0_2).await
}

#[tokio::test]
async fn cli_of_0_3_0_works_with_a_current_authenticated_site() -> anyhow::Result<()> {
    check_released_cli(V0_3).await
}

#[tokio::test]
async fn cli_of_0_4_0_works_with_a_current_authenticated_site() -> anyhow::Result<()> {
    check_released_cli(V0_4).await
}

#[tokio::test]
async fn cli_of_0_5_0_works_with_a_current_authenticated_site() -> anyhow::Result<()> {
    check_released_cli(V0_5).await
}

async fn check_released_cli(release: Release) -> anyhow::Result<()> {
    let Some(released) = release.program() else {
        return Ok(());
    };
    let cluster = Setup::new(3, Lab::standard()?)
        .with_auth()
        .with_long_lease()
        .start()
        .await?;
    check_clis_agree(&cluster, &released, &commands_of(release)).await?;
    cluster.add_user("bob", &["operator"]).await?;
    let bob = Program {
        path: released,
        ..cluster.cli_for("bob")?
    };
    let endpoints = cluster.endpoints();
    bob.run_with_input(
        &endpoints,
        &["login", "bob", "--fingerprint", &cluster.fingerprint()?],
        PASSWORD,
    )
    .await?
    .with_code(0)?;
    bob.run(&endpoints, &["set", TAG, "13.5", "--wait", "verified"])
        .await?
        .with_code(0)?;
    cluster.finish()
}

#[tokio::test]
async fn current_cli_works_with_an_authenticated_site_of_0_2_0() -> anyhow::Result<()> {
    check_released_site(V0_2).await
}

#[tokio::test]
async fn current_cli_works_with_an_authenticated_site_of_0_3_0() -> anyhow::Result<()> {
    check_released_site(V0_3).await
}

#[tokio::test]
async fn current_cli_works_with_an_authenticated_site_of_0_4_0() -> anyhow::Result<()> {
    check_released_site(V0_4).await
}

#[tokio::test]
async fn current_cli_works_with_an_authenticated_site_of_0_5_0() -> anyhow::Result<()> {
    check_released_site(V0_5).await
}

async fn check_released_site(release: Release) -> anyhow::Result<()> {
    let Some(released) = release.program() else {
        return Ok(());
    };
    let cluster = Setup::new(3, Lab::standard()?)
        .with_program(&released)
        .with_auth()
        .with_long_lease()
        .start()
        .await?;
    check_clis_agree(&cluster, &released, &commands_of(release)).await?;
    cluster.finish()
}

/// Sets a value through each node, and checks that all nodes show it.
async fn check_cluster_works(cluster: &Cluster, value: f64) -> anyhow::Result<()> {
    cluster.wait_settled().await?;
    for (n, node) in cluster.nodes.iter().enumerate() {
        let endpoint = node.grpc.address().to_string();
        let value = value + n as f64 / 8.0;
        let args = [
            "set",
            TAG,
            &value.to_string(),
            "--wait",
            "verified",
            "--json",
        ];
        let set = cli::run(&endpoint, &args).await?.with_code(0)?.json()?;
        ensure!(
            set["state"] == json!("verified"),
            "through {}: {set}",
            node.name
        );
        wait::until("the same setpoint at all nodes", wait::SOON, || async {
            for node in &cluster.nodes {
                let reading = cli::run(&node.grpc.address().to_string(), &["get", TAG, "--json"])
                    .await?
                    .with_code(0)?
                    .json()?;
                ensure!(
                    reading["setpoint"]["value"] == json!(value),
                    "{}: {reading}",
                    node.name
                );
            }
            Ok(())
        })
        .await?;
    }
    // Compares the audit chains of all nodes, entry by entry.
    cli::run(&cluster.endpoints(), &["audit", "verify"])
        .await?
        .with_code(0)?;
    Ok(())
}

/// Replaces the binary of each node in turn, keeping its data, while the site stays in service.
async fn replace_binaries(
    cluster: &mut Cluster,
    release: Release,
    program: Option<&Path>,
    value: f64,
) -> anyhow::Result<()> {
    for n in 0..cluster.nodes.len() {
        cluster.nodes[n].stop().await?;
        cluster.nodes[n].set_program(program);
        cluster.nodes[n].start().await?;
        check_cluster_works(cluster, value + n as f64).await?;
        let name = &cluster.nodes[n].name;
        let status = cluster.nodes[n].client.status().await?;
        let running_version = status
            .nodes
            .iter()
            .find(|node| node.name == *name)
            .map(|node| node.version.as_str());
        assert_eq!(
            running_version == Some(release.version),
            program.is_some(),
            "{name} runs {running_version:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn nodes_of_0_1_0_can_be_upgraded_and_downgraded_one_by_one() -> anyhow::Result<()> {
    upgrade_and_downgrade(V0_1).await
}

#[tokio::test]
async fn nodes_of_0_2_0_can_be_upgraded_and_downgraded_one_by_one() -> anyhow::Result<()> {
    upgrade_and_downgrade(V0_2).await
}

#[tokio::test]
async fn nodes_of_0_3_0_can_be_upgraded_and_downgraded_one_by_one() -> anyhow::Result<()> {
    upgrade_and_downgrade(V0_3).await
}

#[tokio::test]
async fn nodes_of_0_4_0_can_be_upgraded_and_downgraded_one_by_one() -> anyhow::Result<()> {
    upgrade_and_downgrade(V0_4).await
}

#[tokio::test]
async fn nodes_of_0_5_0_can_be_upgraded_and_downgraded_one_by_one() -> anyhow::Result<()> {
    upgrade_and_downgrade(V0_5).await
}

async fn upgrade_and_downgrade(release: Release) -> anyhow::Result<()> {
    let Some(released) = release.program() else {
        return Ok(());
    };
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_program(&released)
        .start()
        .await?;
    check_cluster_works(&cluster, 10.0).await?;
    replace_binaries(&mut cluster, release, None, 20.0).await?;
    replace_binaries(&mut cluster, release, Some(&released), 30.0).await?;
    let log: String = cluster.nodes.iter().map(|node| node.log()).collect();
    ensure!(
        !log.contains("LAB1007"),
        "a data directory was treated as damaged"
    );
    cluster.finish()
}

#[tokio::test]
async fn site_of_0_1_0_can_be_downgraded_after_running_this_build() -> anyhow::Result<()> {
    let Some(released) = released::program() else {
        return Ok(());
    };
    let (_exclusive, mut cluster) = released::reopen().await?;
    let current_cli = released::command_line(&mut cluster)?;
    let endpoints = cluster.endpoints();
    let tag = "cryo/chiller-2/temperature_setpoint";
    let set = ["set", tag, "18.5", "--wait", "verified"];
    wait::until("this build to accept a setpoint", wait::SOON, || async {
        current_cli.run(&endpoints, &set).await?.with_code(0)
    })
    .await?;
    for node in &mut cluster.nodes {
        node.stop().await?;
        node.set_program(Some(&released));
    }
    for node in &mut cluster.nodes {
        node.start().await?;
    }
    let released_cli = Program {
        path: released,
        environment: Vec::new(),
    };
    wait::until(
        "the released binary to show the setpoint",
        wait::SOON,
        || async {
            let reading = released_cli
                .run(&endpoints, &["get", tag, "--json"])
                .await?
                .with_code(0)?
                .json()?;
            ensure!(reading["setpoint"]["value"] == json!(18.5), "{reading}");
            released_cli
                .run(&endpoints, &["audit", "verify"])
                .await?
                .with_code(0)
        },
    )
    .await?;
    cluster.finish()
}
