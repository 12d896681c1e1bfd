//! Tests interlocks on real nodes: forced safe values, rejected commands, and state that survives a
//! takeover.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, CommandState};
use labkeeper_tests::chaos::outage::first_success;
use labkeeper_tests::harness::client::{setpoint, value};
use labkeeper_tests::harness::site_config::{reconfigure, tag};
use labkeeper_tests::harness::{alarms, cli, wait};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

/// The tag that the interlock protects. Its safe value is zero.
const PROTECTED_TAG: &str = "cryo/bank-cryo/gain";
/// The input of the interlock's condition.
const INPUT: &str = "cryo/bank-cryo/s00";

async fn start_cluster(stage: &str, with_lease: fn(Setup) -> Setup) -> anyhow::Result<Cluster> {
    let cluster = with_lease(Setup::new(3, Lab::standard()?.with_failback("1s")))
        .start()
        .await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        tag(site, "bank-cryo", "gain")?.safe = Some(v1::Value {
            kind: Some(Kind::Number(0.0)),
        });
        let interlock = v1::Interlock {
            stage: stage.into(),
            require: format!("{INPUT} < 100"),
            tags: vec![PROTECTED_TAG.into()],
            max_age_ms: 2_000,
            priority: "high".into(),
            ..Default::default()
        };
        site.interlocks.insert("limit".into(), interlock);
        Ok(())
    })
    .await?;
    cluster.wait_settled().await?;
    Ok(cluster)
}

#[tokio::test]
async fn tripped_interlock_rejects_commands_forces_safe_value_and_resets() -> anyhow::Result<()> {
    let cluster = start_cluster("interlock", Setup::with_long_lease).await?;
    let clients = cluster.clients();
    set_guarded(&clients, 50.0).await?;
    set(&clients, INPUT, Kind::Unsigned(500)).await?;
    wait_for_value(&clients[1], 0.0).await?;
    expect_blocked(&clients, 50.0).await?;
    // The safe value is always allowed.
    set_guarded(&clients, 0.0).await?;
    set(&clients, INPUT, Kind::Unsigned(5)).await?;
    set_guarded(&clients, 20.0).await?;
    cluster.finish()
}

#[tokio::test]
async fn latch_survives_takeover_and_takeover_does_not_trip() -> anyhow::Result<()> {
    let mut cluster = start_cluster("protect", Setup::with_default_lease).await?;
    set_guarded(&cluster.clients(), 50.0).await?;
    let owner = cluster.owner("cryo").await?;
    cluster.nodes[owner].kill9()?;
    let others = cluster.clients_except(owner);
    set_guarded(&others, 60.0).await?;
    cluster.nodes[owner].start().await?;
    cluster.wait_segments_at_home().await?;

    let clients = cluster.clients();
    set(&clients, INPUT, Kind::Unsigned(500)).await?;
    wait_for_value(&clients[1], 0.0).await?;
    wait_for_committed_trip(&clients[1]).await?;
    set(&clients, INPUT, Kind::Unsigned(5)).await?;
    let owner = cluster.owner("cryo").await?;
    cluster.nodes[owner].kill9()?;
    let others = cluster.clients_except(owner);
    cluster.wait_settled().await?;
    // The condition is satisfied again and the owner has changed, but the latch still needs a
    // reset.
    expect_blocked(&others, 50.0).await?;
    wait_for_value(&others[0], 0.0).await?;
    cluster.finish()
}

/// Simulates a Modbus device with one register. It reads 5, except in exactly one response after
/// `spike` was set.
async fn sensor(listener: TcpListener, spike: Arc<AtomicBool>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let spike = Arc::clone(&spike);
        tokio::spawn(async move {
            let mut request = [0; 12];
            while stream.read_exact(&mut request).await.is_ok() {
                let value = if spike.swap(false, Ordering::Relaxed) {
                    200
                } else {
                    5
                };
                let _ = stream
                    .write_all(&[
                        request[0], request[1], 0, 0, 0, 5, request[6], request[7], 2, 0, value,
                    ])
                    .await;
            }
        });
    }
}

/// The sensor is in `cryo`. It is polled faster than interlocks are evaluated or samples are
/// relayed, and its deadband hides the spike. The spike must still trip the interlocks in both
/// segments.
#[tokio::test]
async fn single_violating_reading_trips_local_and_remote_interlocks() -> anyhow::Result<()> {
    const SEGMENTS: [&str; 2] = ["cryo", "furnace"];
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let spike = Arc::new(AtomicBool::new(false));
    let interlock = |segment| {
        let guarded = format!("{segment}/bank-{segment}/gain");
        format!(
            "[interlocks.{segment}]\nstage = \"permit\"\nrequire = \"cryo/sensor/level < 100\"\ntags = [\"{guarded}\"]\n"
        )
    };
    let text = format!(
        r#"
[devices.sensor]
segment = "cryo"
driver = "modbus-tcp"
address = "{}"
poll = "10ms"
tags.level = {{ register = "input:0", type = "u16", deadband = 1000 }}
{}"#,
        listener.local_addr()?,
        SEGMENTS.map(interlock).concat()
    );
    let device = tokio::spawn(sensor(listener, Arc::clone(&spike)));
    // The sensor is added afterwards, because the simulator would serve its address too.
    let lab = Lab::standard()?.with_failback("1s");
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, format!("{}{text}", lab.site_toml()))?;
    let cluster = Setup::new(3, lab).with_long_lease().start().await?;
    cluster.wait_segments_at_home().await?;
    cli::run(
        &cluster.endpoints(),
        &["site", "apply", &file.path().to_string_lossy(), "--yes"],
    )
    .await?
    .with_code(0)?;
    let client = &cluster.nodes[0].client;
    let trips = async || -> anyhow::Result<[usize; 2]> {
        let raised = alarms::raised_paths(client).await?;
        Ok(SEGMENTS.map(|segment| {
            raised
                .iter()
                .filter(|alarm| **alarm == format!("interlock/{segment}/tripped"))
                .count()
        }))
    };
    for round in 1..=2 {
        wait::until("both interlocks to be healthy", wait::SOON, || async {
            let listed = InterlockServiceClient::new(client.channel())
                .list_interlocks(v1::ListInterlocksRequest::default())
                .await?;
            ensure!(
                listed
                    .get_ref()
                    .interlocks
                    .iter()
                    .filter(|interlock| !interlock.blocks)
                    .count()
                    == SEGMENTS.len(),
                "{listed:?}"
            );
            Ok(())
        })
        .await?;
        let expected = trips().await?.map(|count| count + 1);
        spike.store(true, Ordering::Relaxed);
        wait::until(
            &format!("spike {round} to trip both"),
            wait::SOON,
            || async {
                let trips = trips().await?;
                ensure!(trips == expected, "{trips:?} instead of {expected:?}");
                Ok(())
            },
        )
        .await?;
    }
    device.abort();
    cluster.finish()
}

/// Sets a tag through the first node that responds.
async fn set(clients: &[Client], tag: &str, value: Kind) -> anyhow::Result<v1::Command> {
    let request = setpoint(tag, value);
    let response = first_success(Duration::from_millis(200), |n| {
        clients[n % clients.len()].set(request.clone())
    })
    .await;
    response.with_context(|| format!("no node responded to a setpoint for {tag}"))
}

/// Retries until the guarded tag accepts a value, then waits for the reading. Setpoints are
/// rejected while the interlock's state is unknown.
async fn set_guarded(clients: &[Client], expected: f64) -> anyhow::Result<()> {
    wait::until(
        &format!("{PROTECTED_TAG} to accept {expected}"),
        2 * wait::SOON,
        || async {
            let command = set(clients, PROTECTED_TAG, Kind::Number(expected)).await?;
            ensure!(
                command.state() != CommandState::Rejected,
                "{:?}",
                command.error
            );
            Ok(())
        },
    )
    .await?;
    wait_for_value(&clients[0], expected).await
}

/// Checks that the interlock rejects a setpoint. The owner forces the safe value as soon as it
/// detects the trip, but commands are rejected only after the trip is committed.
async fn expect_blocked(clients: &[Client], value: f64) -> anyhow::Result<()> {
    wait_for_committed_trip(&clients[0]).await?;
    let command = set(clients, PROTECTED_TAG, Kind::Number(value)).await?;
    let code = command.error.as_ref().map(|error| error.code.as_str());
    ensure!(
        (command.state(), code) == (CommandState::Rejected, Some("LAB7201")),
        "{command:?}"
    );
    Ok(())
}

async fn wait_for_committed_trip(client: &Client) -> anyhow::Result<()> {
    wait::until("the trip to be committed", wait::SOON, || async {
        let listed = InterlockServiceClient::new(client.channel())
            .list_interlocks(v1::ListInterlocksRequest::default())
            .await?;
        ensure!(
            listed
                .get_ref()
                .interlocks
                .iter()
                .any(|interlock| interlock.blocks && interlock.state != "unknown"),
            "{listed:?}"
        );
        Ok(())
    })
    .await
}

/// Waits until a node reports the given value for the guarded tag.
async fn wait_for_value(client: &Client, expected: f64) -> anyhow::Result<()> {
    wait::until(
        &format!("{PROTECTED_TAG} to be {expected}"),
        wait::SOON,
        || async {
            let actual = value(&client.reading(PROTECTED_TAG).await?);
            ensure!(actual == Some(Kind::Number(expected)), "{actual:?}");
            Ok(())
        },
    )
    .await
}
