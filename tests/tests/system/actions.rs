//! Tests that an action reaches its device at most once, even if the owner fails, and that its
//! outcome is unknown only after a fault. The simulated PLC counts the executions.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{self, CommandState};
use labkeeper_tests::harness::client::lab_code;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::site_config::{reconfigure, tag};
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use serde_json::json;
use std::time::Duration;

/// The action that makes the PLC take one step.
const STEP: &str = "cryo/plc-1/step";
/// The address of the PLC's step counter.
const STEP_COUNTER_REGISTER: u16 = 0;

async fn start_cluster(with_lease: fn(Setup) -> Setup) -> anyhow::Result<Cluster> {
    let port = Port::reserve()?;
    let plc = format!(
        r#"
[devices.plc-1]
segment = "cryo"
driver = "modbus-tcp"
address = "{}"
poll = "100ms"
timeout = "2s"
simulate = "plc"
[devices.plc-1.tags]
steps = {{ register = "input:0", type = "u32" }}
step = {{ register = "coil:0", type = "bool", access = "rw" }}
"#,
        port.address()
    );
    let cluster = with_lease(Setup::new(
        3,
        Lab::standard()?.with_failback("1s").text(&plc).port(port),
    ))
    .start()
    .await?;
    configure_action(&cluster, "steps").await?;
    Ok(cluster)
}

/// Configures `step` as an action whose executions are counted by the tag `probe`. An empty `probe`
/// means no counter.
async fn configure_action(cluster: &Cluster, probe: &str) -> anyhow::Result<()> {
    reconfigure(&cluster.nodes[0].client, |site| {
        tag(site, "plc-1", "step")?.action = Some(v1::Action {
            probe: probe.into(),
            within_ms: (!probe.is_empty()).then_some(0),
            ..Default::default()
        });
        Ok(())
    })
    .await?;
    cluster.wait_settled().await
}

#[tokio::test]
async fn action_is_idempotent_across_retries_and_nodes() -> anyhow::Result<()> {
    let cluster = start_cluster(Setup::with_long_lease).await?;
    let request = action_request(v1::WaitLevel::Written);
    for client in cluster.clients().iter().cycle().take(6) {
        let command = run(client, request.clone()).await?;
        assert_eq!(
            (command.state(), command.kind()),
            (CommandState::Written, v1::CommandKind::Action),
            "{command:?}"
        );
    }
    assert_eq!(step_count(&cluster).await?, 1);
    let clients = cluster.clients();
    let concurrent = (0..10).map(|n| run(&clients[n % 3], action_request(v1::WaitLevel::Written)));
    for command in futures::future::join_all(concurrent).await {
        assert_eq!(
            command?.state(),
            CommandState::Written,
            "distinct actions must not be merged"
        );
    }
    assert_eq!(step_count(&cluster).await?, 11);

    let cancelled = cancel(&clients[0], &request.id)
        .await
        .expect_err("a finished action cannot be cancelled");
    assert_eq!(lab_code(&cancelled), "LAB3024");
    let setpoint = labkeeper_tests::harness::client::setpoint(STEP, v1::value::Kind::Boolean(true));
    let refused = clients[0].set(setpoint).await?;
    assert_eq!(
        refused.error.map(|error| error.code).as_deref(),
        Some("LAB3021"),
        "an action has no setpoint"
    );
    cluster.finish()
}

/// The device executes the write at once but responds late. The owner is therefore killed after it
/// has committed the intent and before it knows the outcome.
#[tokio::test]
async fn owner_crash_during_action_is_resolved_by_the_device_counter() -> anyhow::Result<()> {
    let mut cluster = start_cluster(Setup::with_default_lease).await?;
    for (n, (probe, expected)) in [
        ("steps", CommandState::Written),
        ("", CommandState::Unknown),
    ]
    .into_iter()
    .enumerate()
    {
        configure_action(&cluster, probe).await?;
        let owner = cluster.owner("cryo").await?;
        let others = cluster.clients_except(owner);
        cluster.plant.fault("plc-1", "slow:800").await?;
        let request = action_request(v1::WaitLevel::Committed);
        run(&others[0], request.clone()).await?;
        wait_for_steps(&cluster, n as u64 + 1).await?;
        cluster.nodes[owner].kill9()?;
        cluster.plant.clear_fault("plc-1").await?;

        let command = expect_final_state(&others[0], &request.id, expected).await?;
        let retried = run(&others[1], request).await?;
        assert_eq!(
            (retried.state(), retried.id),
            (command.state(), command.id),
            "another node must return the same result"
        );
        if expected == CommandState::Unknown {
            assert_eq!(
                command.error.context("the command has no error")?.code,
                "LAB3017"
            );
        }
        cluster.nodes[owner].start().await?;
        cluster.wait_segments_at_home().await?;
        assert_eq!(
            step_count(&cluster).await?,
            n as u64 + 1,
            "the action must run once (probe {probe:?})"
        );
    }
    cluster.finish()
}

/// The owner dies before the device responds. The counter increments only after the successor has
/// read it unchanged.
#[tokio::test]
async fn successor_waits_for_a_late_device_counter() -> anyhow::Result<()> {
    let port = Port::reserve()?;
    let address = port.address();
    let wheel = format!(
        r#"
[devices.wheel]
segment = "cryo"
driver = "modbus-tcp"
address = "{address}"
poll = "100ms"
timeout = "1s"
simulate = "bank"
[devices.wheel.tags]
steps = {{ register = "holding:0", type = "u16" }}
step = {{ register = "coil:0", type = "bool", access = "rw", action = {{ probe = "steps" }} }}
"#
    );
    let mut cluster = Cluster::with_lab(3, Lab::standard()?.text(&wheel).port(port)).await?;
    cluster.wait_settled().await?;
    let owner = cluster.owner("cryo").await?;
    let others = cluster.clients_except(owner);
    cluster.plant.fault("wheel", "slow:800").await?;
    let request = v1::RunActionRequest {
        tag: "cryo/wheel/step".into(),
        ..action_request(v1::WaitLevel::Committed)
    };
    run(&others[0], request.clone()).await?;
    wait::until("the write to arrive", wait::SOON, || async {
        ensure!(
            !cluster
                .plant
                .writes_to("wheel", "coil", 0)
                .await?
                .is_empty(),
            "no write"
        );
        Ok(())
    })
    .await?;
    cluster.nodes[owner].kill9()?;
    cluster.plant.clear_fault("wheel").await?;
    cluster.wait_settled().await?;
    // Simulate the device's movement. It lasts longer than the timeout after which the successor
    // first reads the counter.
    tokio::time::sleep(Duration::from_secs(3)).await;
    Plant::write_directly(address, 0, &[1]).await?;
    expect_final_state(&others[0], &request.id, CommandState::Written).await?;
    assert_eq!(cluster.plant.writes_to("wheel", "coil", 0).await?.len(), 1);
    cluster.finish()
}

/// Owners are killed and restarted at different points in a series of actions. Every reported
/// outcome must match the device's counter.
#[tokio::test]
async fn action_outcomes_match_the_device_counter_across_kills() -> anyhow::Result<()> {
    let mut cluster = start_cluster(Setup::with_default_lease).await?;
    let mut executed = 0;
    let mut not_executed = 0;
    for round in 0..3_u64 {
        let owner = cluster.owner("cryo").await?;
        let others = cluster.clients_except(owner);
        let requests: Vec<_> = (0..8)
            .map(|_| action_request(v1::WaitLevel::Committed))
            .collect();
        for request in &requests {
            run(&others[0], request.clone()).await?;
        }
        // Each round kills the owner after a different number of actions.
        let before = executed;
        wait_for_steps(&cluster, before + 2 * round).await?;
        cluster.nodes[owner].kill9()?;
        for request in &requests {
            match wait_for_final_state(&others[0], &request.id).await?.state() {
                CommandState::Written => executed += 1,
                CommandState::Failed | CommandState::Expired => not_executed += 1,
                other => anyhow::bail!(
                    "round {round}: unexpected state {other:?} for a device with a counter"
                ),
            }
        }
        assert_eq!(step_count(&cluster).await?, executed, "round {round}");
        cluster.nodes[owner].start().await?;
        cluster.wait_segments_at_home().await?;
    }
    println!("{executed} executed, {not_executed} not executed, none unknown");
    cluster.finish()
}

/// A slow device keeps later actions queued, so that they can be cancelled before they start.
#[tokio::test]
async fn actions_can_be_run_and_cancelled_by_cli_and_http() -> anyhow::Result<()> {
    let cluster = start_cluster(Setup::with_long_lease).await?;
    let endpoints = cluster.endpoints();
    let first = cli::run(
        &endpoints,
        &["run", STEP, "--reason", "test", "--as", "ann", "--json"],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(
        (&first["tag"], &first["state"], &first["error"]),
        (&json!(STEP), &json!("written"), &serde_json::Value::Null)
    );
    let id = first["id"].as_str().context("an id")?;
    let retried = cli::run(
        &endpoints,
        &["run", STEP, "--id", id, "--as", "ann", "--json"],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(retried["log_index"], first["log_index"]);
    let late_cancel = cli::run(&endpoints, &["cancel", id]).await?.with_code(1)?;
    assert!(
        late_cancel.err.starts_with("LAB3024"),
        "{}",
        late_cancel.err
    );

    cluster.plant.fault("plc-1", "slow:1500").await?;
    for _ in 0..4 {
        run(
            &cluster.nodes[0].client,
            action_request(v1::WaitLevel::Committed),
        )
        .await?;
    }
    let waiting = cli::run(&endpoints, &["run", STEP, "--wait", "committed", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    let id = waiting["id"].as_str().context("an id")?;
    let cancelled = cli::run(&endpoints, &["cancel", id, "--reason", "a slip", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(cancelled["state"], json!("cancelled"));
    let body = json!({ "id": uuid::Uuid::now_v7().to_string(), "tag": STEP, "actor": "page" });
    let (status, response) = cluster.nodes[1]
        .client
        .post("/api/v1/commands/run", &body)
        .await?;
    assert_eq!(status, 200, "{response}");
    let cancel_body = json!({ "id": body["id"], "actor": "page" });
    let (status, response) = cluster.nodes[2]
        .client
        .post("/api/v1/commands/cancel", &cancel_body)
        .await?;
    assert!(
        status == 200 && response.contains("COMMAND_STATE_CANCELLED"),
        "{status} {response}"
    );
    cluster.plant.clear_fault("plc-1").await?;
    wait_for_steps(&cluster, 5).await?;
    let after = run(
        &cluster.nodes[0].client,
        action_request(v1::WaitLevel::Written),
    )
    .await?;
    assert_eq!(
        (after.state(), step_count(&cluster).await?),
        (CommandState::Written, 6),
        "cancelled actions must not run"
    );
    cluster.finish()
}

fn action_request(wait: v1::WaitLevel) -> v1::RunActionRequest {
    v1::RunActionRequest {
        id: uuid::Uuid::now_v7().to_string(),
        tag: STEP.into(),
        actor: "test".into(),
        wait: wait.into(),
        ..Default::default()
    }
}

async fn run(client: &Client, request: v1::RunActionRequest) -> anyhow::Result<v1::Command> {
    client
        .commands()
        .run_action(request)
        .await?
        .into_inner()
        .command
        .context("a command")
}

async fn cancel(client: &Client, id: &str) -> Result<v1::CancelCommandResponse, tonic::Status> {
    let request = v1::CancelCommandRequest {
        id: id.into(),
        actor: "test".into(),
        reason: String::new(),
    };
    Ok(client
        .commands()
        .cancel_command(request)
        .await?
        .into_inner())
}

/// Reads the device's step counter.
async fn step_count(cluster: &Cluster) -> anyhow::Result<u64> {
    let words = cluster
        .plant
        .read_registers("plc-1", "input", STEP_COUNTER_REGISTER, 2)
        .await?;
    Ok(u64::from(words[0]) << 16 | u64::from(words[1]))
}

async fn wait_for_steps(cluster: &Cluster, expected: u64) -> anyhow::Result<()> {
    wait::until(&format!("{expected} steps"), wait::SOON, || async {
        let count = step_count(cluster).await?;
        ensure!(count >= expected, "{count}");
        Ok(())
    })
    .await
}

async fn expect_final_state(
    client: &Client,
    id: &str,
    state: CommandState,
) -> anyhow::Result<v1::Command> {
    let command = wait_for_final_state(client, id).await?;
    ensure!(command.state() == state, "{command:?}");
    Ok(command)
}

/// Waits until an action reaches a final state. An action without verification is final once it is
/// written.
async fn wait_for_final_state(client: &Client, id: &str) -> anyhow::Result<v1::Command> {
    wait::until("the action to end", 2 * wait::SOON, || async {
        let command = tokio::time::timeout(Duration::from_secs(1), client.command(id)).await??;
        ensure!(
            command.state() >= CommandState::Written,
            "{:?}",
            command.steps
        );
        Ok(command)
    })
    .await
}
