//! Tests an interlock's delay on real nodes: what waits during it, and that it outlives owners and
//! edits.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, CommandState};
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::site_config::reconfigure;
use labkeeper_tests::harness::{alarms, cli, wait};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const METER: &str = r#"low = { register = "holding:0", type = "u16", access = "rw" }"#;
const MAGNET: &str = r#"
current = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
trim = { register = "holding:1", type = "u16", access = "rw", safe = 0, ramp = 5, safe_ramp = 100 }
"#;
const CURRENT: &str = "a/magnet/current";

/// A site whose magnet is at 50, and needs helium.
struct Site {
    cluster: Cluster,
    meter: SocketAddr,
}

impl Site {
    async fn start(nodes: usize, delay: &str) -> anyhow::Result<Self> {
        let lab = Lab::empty()
            .with_failback("1h")
            .segment("a", "lab-a")
            .device("a", "meter", "bank", METER)?;
        let meter = lab.devices()[0];
        let lab = lab.device("a", "magnet", "bank", MAGNET)?.text(&format!(
            r#"
[interlocks.helium]
stage = "protect"
require = "a/meter/low < 1"
tags = ["a/magnet/current", "a/magnet/trim"]
delay = "{delay}"
"#
        ));

        let setup = Setup::new(nodes, lab);
        let setup = if nodes == 1 {
            setup.with_long_lease()
        } else {
            setup
        };
        let cluster = setup.start().await?;

        wait_for_state(&cluster.nodes[0].client, "healthy").await?;
        let set = ["set", CURRENT, "50", "--wait", "verified"];
        cli::run(&cluster.endpoints(), &set).await?.with_code(0)?;
        Ok(Self { cluster, meter })
    }

    async fn set_low(&self, is_low: bool) -> anyhow::Result<()> {
        Plant::write_directly(self.meter, 0, &[u16::from(is_low)]).await
    }

    /// Returns the current and the trim of the simulated magnet.
    async fn magnet(&self) -> anyhow::Result<Vec<u16>> {
        let plant = &self.cluster.plant;
        plant.read_registers("magnet", "holding", 0, 2).await
    }

    /// Kills the owner, and starts it again after the takeover. Returns a client of the new owner.
    async fn replace_owner(&mut self) -> anyhow::Result<Client> {
        let old = self.cluster.owner("a").await?;
        self.cluster.nodes[old].kill9()?;

        let new = wait::until("a new owner", 4 * wait::SOON, || async {
            let new = self.cluster.owner("a").await?;
            ensure!(new != old, "the owner is unchanged");
            Ok(new)
        })
        .await?;

        self.cluster.nodes[old].start().await?;
        self.cluster.wait_settled().await?;
        Ok(self.cluster.nodes[new].client.clone())
    }

    async fn wait_for_magnet(&self, is_reached: fn(&[u16]) -> bool) -> anyhow::Result<()> {
        wait::until("the magnet", 4 * wait::SOON, || async {
            let registers = self.magnet().await?;
            ensure!(is_reached(&registers), "{registers:?}");
            Ok(())
        })
        .await
    }
}

fn set_current(value: u64, within: Duration) -> anyhow::Result<v1::SetSetpointRequest> {
    let deadline = SystemTime::now().duration_since(UNIX_EPOCH)? + within;

    Ok(v1::SetSetpointRequest {
        deadline_unix_ms: i64::try_from(deadline.as_millis())?,
        ..setpoint(CURRENT, Kind::Unsigned(value))
    })
}

async fn status(client: &Client) -> anyhow::Result<v1::InterlockStatus> {
    let listed = InterlockServiceClient::new(client.channel())
        .list_interlocks(v1::ListInterlocksRequest::default())
        .await?;
    listed.into_inner().interlocks.pop().context("no interlock")
}

async fn wait_for_state(client: &Client, state: &str) -> anyhow::Result<v1::InterlockStatus> {
    wait::until(state, 4 * wait::SOON, || async {
        let status = status(client).await?;
        ensure!(status.state == state, "{status:?}");
        Ok(status)
    })
    .await
}

async fn edit(client: &Client, change: impl Fn(&mut v1::Interlock)) -> anyhow::Result<()> {
    reconfigure(client, |site| {
        change(site.interlocks.get_mut("helium").context("no interlock")?);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn short_failure_only_holds_back_commands_and_ramps() -> anyhow::Result<()> {
    let site = Site::start(1, "1h").await?;
    let client = &site.cluster.nodes[0].client;
    let endpoints = site.cluster.endpoints();

    let ramp = setpoint("a/magnet/trim", Kind::Unsigned(60_000));
    client.set(ramp).await?;
    site.wait_for_magnet(|magnet| magnet[1] > 0).await?;

    site.set_low(true).await?;
    let pending = wait_for_state(client, "pending").await?;
    assert_eq!(
        pending.why,
        "its requirement is not met: a/meter/low < 1; it trips when that has lasted for 3600s"
    );

    // A command waits until its deadline. The ramp would take ten steps in that time.
    let held = site.magnet().await?;
    let request = set_current(70, Duration::from_secs(2))?;
    let expiring = client.set(request).await?;
    wait_for_command(client, &expiring.id, CommandState::Expired).await?;
    let still = site.magnet().await?;
    // One step may have been under way.
    assert!(
        still[0] == 50 && still[1] <= held[1] + 1,
        "{held:?}, {still:?}"
    );

    let request = set_current(60, Duration::from_secs(60))?;
    let waiting = client.set(request).await?;
    site.set_low(false).await?;
    wait_for_command(client, &waiting.id, CommandState::Verified).await?;
    wait::until("the ramp to go on", wait::SOON, || async {
        let magnet = site.magnet().await?;
        ensure!(magnet[1] > still[1] + 2, "{magnet:?}");
        Ok(())
    })
    .await?;

    let raised = alarms::raised_paths(client).await?;
    assert!(!raised.iter().any(|path| path.starts_with("interlock/")));

    // The safe value does not wait.
    site.set_low(true).await?;
    wait_for_state(client, "pending").await?;
    let set = ["set", CURRENT, "0", "--wait", "verified"];
    cli::run(&endpoints, &set).await?.with_code(0)?;
    site.cluster.finish()
}

async fn wait_for_command(client: &Client, id: &str, state: CommandState) -> anyhow::Result<()> {
    wait::until("the command to end", 2 * wait::SOON, || async {
        let command = client.command(id).await?;
        ensure!(command.state() == state, "{command:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn repeated_takeovers_do_not_postpone_the_trip() -> anyhow::Result<()> {
    /// The time in which several takeovers happen.
    const REST: Duration = Duration::from_secs(10);
    let mut site = Site::start(3, "1h").await?;

    site.set_low(true).await?;
    let before = wait_for_state(&site.cluster.nodes[0].client, "pending").await?;
    let began = Instant::now();

    let client = site.replace_owner().await?;
    let after = wait_for_state(&client, "pending").await?;
    assert_eq!(after.since_unix_ms, before.since_unix_ms);
    assert_eq!(site.magnet().await?[0], 50);

    // No owner lasts for a whole delay.
    let delay = began.elapsed() + REST;
    let delay_ms = u64::try_from(delay.as_millis())?;
    edit(&client, |interlock| interlock.delay_ms = delay_ms).await?;
    while began.elapsed() < delay {
        site.replace_owner().await?;
    }

    // The first verdict of an owner that starts after the delay is the trip.
    let client = site.replace_owner().await?;
    let first = wait::until("a verdict", 4 * wait::SOON, || async {
        let status = status(&client).await?;
        ensure!(status.state != "unknown", "{status:?}");
        Ok(status)
    })
    .await?;
    assert_eq!(first.state, "tripped");

    site.wait_for_magnet(|magnet| magnet[0] == 0).await?;
    site.cluster.finish()
}

#[tokio::test]
async fn repeated_edits_do_not_postpone_the_trip() -> anyhow::Result<()> {
    const DELAY: Duration = Duration::from_secs(8);
    let site = Site::start(1, "8s").await?;
    let client = &site.cluster.nodes[0].client;

    let began = Instant::now();
    site.set_low(true).await?;

    // Each new requirement gets a new evaluation, long before a whole delay has passed.
    wait::until("the trip", 4 * wait::SOON, || async {
        edit(client, |interlock| {
            let limit = if interlock.require.ends_with("< 1") {
                "0.5"
            } else {
                "1"
            };
            interlock.require = format!("a/meter/low < {limit}");
        })
        .await?;
        let magnet = site.magnet().await?;
        ensure!(magnet[0] == 0, "{magnet:?}");
        Ok(())
    })
    .await?;

    assert!(began.elapsed() >= DELAY);
    site.cluster.finish()
}

const STAND: &str = r#"
speed = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
start = { register = "holding:1", type = "u16", access = "w", action = true }
off = { register = "holding:2", type = "u16", access = "w", action = { safe = true } }
low = { register = "holding:3", type = "u16" }
"#;
const OIL: &str = r#"
[interlocks.oil]
stage = "interlock"
require = "a/pump/low < 1"
tags = ["a/pump/speed", "a/pump/start"]
delay = "1h"
"#;

#[tokio::test]
async fn waiting_command_neither_delays_nor_undoes_a_later_safe_one() -> anyhow::Result<()> {
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "pump", "bank", STAND)?
        .text(OIL);
    // The cluster never counts as settled, because the actions have no quality.
    let mut cluster = Setup::new(1, lab).uninitialised().await?;
    cluster.initialize().await?;
    cluster.apply().await?;

    let client = &cluster.nodes[0].client;
    let endpoints = cluster.endpoints();
    let pump = cluster.lab().devices()[0];
    let run = async |arguments: &[&str]| cli::run(&endpoints, arguments).await?.with_code(0);
    wait_for_state(client, "healthy").await?;
    Plant::write_directly(pump, 3, &[1]).await?;
    wait_for_state(client, "pending").await?;

    let request = v1::SetSetpointRequest {
        tag: "a/pump/speed".into(),
        ..set_current(70, Duration::from_secs(3_600))?
    };
    let waiting = client.set(request).await?;
    run(&["call", "a/pump/off"]).await?;
    wait_for_command(client, &waiting.id, CommandState::Failed).await?;

    run(&["call", "a/pump/start", "--wait", "committed"]).await?;
    run(&["set", "a/pump/speed", "0", "--wait", "verified"]).await?;
    Plant::write_directly(pump, 3, &[0]).await?;
    wait_for_state(client, "healthy").await?;

    // An action follows all earlier commands of its device.
    run(&["call", "a/pump/off"]).await?;
    let starts = cluster.plant.writes_to("pump", "holding", 1).await?;
    assert!(starts.is_empty(), "the pump was started");
    cluster.finish()
}
