//! Tests that a change of a segment's owner invents no trip, and that the return to the home node
//! causes none.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::{alarms, cli, client, wait};
use labkeeper_tests::services::mosquitto::{Mosquitto, PASSWORD, USER};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tempfile::NamedTempFile;

const GATE: &str = "a/plc/gate";
const PUMP_STAND: &str = r#"
gate = { register = "holding:0", type = "u16", access = "rw", safe = 0, takeover = "POLICY" }
pump_off = { register = "holding:1", type = "u16", access = "w", action = { safe = true } }
pressure = { register = "holding:2", type = "u16", access = "rw" }
"#;
const VACUUM: &str = r#"
[interlocks.vacuum]
stage = "protect"
require = "a/plc/pressure < 100"
tags = ["a/plc/gate", "a/plc/pump_off"]
max_age = "1m"
"#;

async fn wait_until_healthy(client: &Client) -> anyhow::Result<()> {
    wait::until("the interlock to be healthy", 2 * wait::SOON, || async {
        let response = InterlockServiceClient::new(client.channel())
            .list_interlocks(v1::ListInterlocksRequest::default())
            .await?;

        let interlock = response.get_ref().interlocks.first().context("none")?;
        ensure!(interlock.state == "healthy", "{interlock:?}");
        Ok(())
    })
    .await
}

async fn ensure_no_trip(client: &Client) -> anyhow::Result<()> {
    let raised = alarms::raised_paths(client).await?;

    let has_trip = raised.iter().any(|path| path.starts_with("interlock/"));
    ensure!(!has_trip, "{raised:?}");
    Ok(())
}

/// A person closes the gate valve at its own switch, and the segment then gets a new owner. The
/// pump has only an action, so nothing shows that it is still running.
async fn close_gate_before_takeover(policy: &str, is_planned: bool) -> anyhow::Result<()> {
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "plc", "bank", &PUMP_STAND.replace("POLICY", policy))?
        .text(VACUUM);
    // The cluster never counts as settled, because the action has no quality.
    let mut cluster = Setup::new(1, lab).with_long_lease().uninitialised().await?;
    cluster.initialize().await?;
    cluster.apply().await?;

    let clients = cluster.clients();
    let plc = cluster.lab().devices()[0];
    wait_until_healthy(&clients[0]).await?;
    until_controlled(&clients, GATE, 1, Instant::now()).await?;

    if is_planned {
        cluster.nodes[0].stop().await?;
    } else {
        cluster.nodes[0].kill9()?;
    }
    Plant::write_directly(plc, 0, &[0]).await?;
    let earlier_writes = cluster.plant.writes().await?.len();
    cluster.nodes[0].start().await?;

    let client = &cluster.nodes[0].client;
    wait::until("the message about the gate", 2 * wait::SOON, || async {
        let alarm = alarms::alarm(client, "system/switched-off/plc").await?;
        ensure!(alarm.active && alarm.text.contains(GATE), "{alarm:?}");
        Ok(())
    })
    .await?;
    wait_until_healthy(client).await?;
    ensure_no_trip(client).await?;
    assert_eq!(cluster.plant.writes().await?.len(), earlier_writes);

    // The gate needs a new command, but no reset.
    until_controlled(&cluster.clients(), GATE, 1, Instant::now()).await?;
    let pump_writes = cluster.plant.writes_to("plc", "holding", 1).await?;
    assert!(pump_writes.is_empty(), "the pump was switched off");
    cluster.finish()
}

#[tokio::test]
async fn output_at_its_safe_value_trips_nothing_after_a_crash() -> anyhow::Result<()> {
    close_gate_before_takeover("adopt", false).await
}

#[tokio::test]
async fn protected_output_is_not_reasserted_after_a_crash() -> anyhow::Result<()> {
    close_gate_before_takeover("reassert", false).await
}

#[tokio::test]
async fn protected_output_is_not_reasserted_after_a_planned_stop() -> anyhow::Result<()> {
    close_gate_before_takeover("reassert", true).await
}

#[tokio::test]
async fn switch_off_without_a_quorum_is_announced_when_the_quorum_returns() -> anyhow::Result<()> {
    // Without a latch, the next owner finds no sign of the trip.
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "plc", "bank", &PUMP_STAND.replace("POLICY", "adopt"))?
        .text(&VACUUM.replace("protect", "interlock"));
    let mut cluster = Setup::new(3, lab).with_long_lease().uninitialised().await?;
    cluster.initialize().await?;
    cluster.apply().await?;

    let clients = cluster.clients();
    let plc = cluster.lab().devices()[0];
    wait_until_healthy(&clients[0]).await?;
    until_controlled(&clients, GATE, 1, Instant::now()).await?;

    let owner = cluster.owner("a").await?;
    let others = [(owner + 1) % 3, (owner + 2) % 3];
    for other in others {
        cluster.nodes[other].pause()?;
    }
    Plant::write_directly(plc, 2, &[500]).await?;
    wait::until("the gate to close", wait::SOON, || async {
        ensure!(cluster.plant.read_registers("plc", "holding", 0, 1).await? == [0]);
        Ok(())
    })
    .await?;
    Plant::write_directly(plc, 2, &[0]).await?;

    let lease_end = cluster.nodes[owner].wait_for_log("no valid lease");
    lease_end.await?;
    for other in others {
        cluster.nodes[other].resume()?;
    }
    wait::until("the message about the gate", 4 * wait::SOON, || async {
        let alarm = alarms::alarm(&clients[owner], "system/switched-off/plc").await?;
        ensure!(alarm.text.contains(GATE), "{alarm:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

/// A site whose segment is at its home node `lab-a`. Its interlock reads a
/// leak sensor that sends only changes.
struct LeakSite {
    cluster: Cluster,
    broker: Mosquitto,
    _password: NamedTempFile,
}

impl LeakSite {
    /// `source` has further keys of the sensor's tag.
    async fn start(source: &str) -> anyhow::Result<Self> {
        let broker = Mosquitto::start().await?;
        let password = NamedTempFile::new()?;
        std::fs::write(&password, PASSWORD)?;

        let address = broker.address();
        let oven = r#"power = { register = "holding:0", type = "u16", access = "rw", safe = 0 }"#;
        let lab = Lab::empty()
            .with_failback("1s")
            .segment("a", "lab-a")
            .device("a", "oven", "bank", oven)?
            .text(&format!(
                r#"
[devices.leak]
segment = "a"
driver = "mqtt"
address = "{address}"
user = "{USER}"
tags.wet = {{ topic = "leak", json = "/wet", type = "bool"{source} }}

[interlocks.dry]
stage = "protect"
require = "not a/leak/wet"
tags = ["a/oven/power"]
max_age = "5m"
"#
            ));
        let mut cluster = Setup::new(2, lab)
            .with_node_key(&format!("mqtt_password_file = {:?}", password.path()))
            .with_long_lease()
            .uninitialised()
            .await?;
        cluster.initialize().await?;
        cluster.apply().await?;
        // The cluster does not settle before the sensor has sent a message.
        wait::until("the home node to own the segment", wait::SOON, || async {
            ensure!(cluster.owner("a").await? == 0);
            Ok(())
        })
        .await?;

        Ok(Self {
            cluster,
            broker,
            _password: password,
        })
    }

    fn client(&self) -> &Client {
        &self.cluster.nodes[1].client
    }

    /// Returns the warnings of `drain` or `undrain`.
    async fn run(&self, command: &str) -> anyhow::Result<String> {
        let output = cli::run(&self.cluster.endpoints(), &["cluster", command, "lab-a"]).await?;
        Ok(output.with_code(0)?.err)
    }

    async fn publish_dry(&self) -> anyhow::Result<()> {
        let time_s = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let message = format!(r#"{{"wet":false,"time":{time_s}}}"#);
        self.broker.retain("leak", &message).await
    }

    /// Switches the oven on, once the present owner has a message of the sensor.
    async fn switch_on(&self) -> anyhow::Result<()> {
        wait::until("a good reading", wait::SOON, || async {
            self.publish_dry().await?;
            let reading = self.client().reading("a/leak/wet").await?;
            let quality = client::quality(&reading);
            ensure!(
                reading.owner == "lab-b" && quality == v1::Quality::Good,
                "{reading:?}"
            );
            Ok(())
        })
        .await?;

        wait_until_healthy(self.client()).await?;
        until_controlled(&self.cluster.clients(), "a/oven/power", 70, Instant::now()).await?;
        Ok(())
    }
}

#[tokio::test]
async fn return_waits_for_an_input_that_a_new_owner_would_lack() -> anyhow::Result<()> {
    let site = LeakSite::start("").await?;

    let warnings = site.run("drain").await?;
    assert!(
        warnings.contains("the interlock dry") && warnings.contains("a/leak/wet"),
        "{warnings}"
    );
    site.switch_on().await?;
    site.run("undrain").await?;

    wait::until("the status to name the trip", wait::SOON, || async {
        let status = site.client().status().await?;
        let segment = status.segments.first().context("no segment")?;
        let cause = segment.return_waits_for.first().context("no cause")?;
        ensure!(
            cause.contains("the interlock dry") && cause.contains("a/leak/wet"),
            "{segment:?}"
        );
        Ok(())
    })
    .await?;
    assert_eq!(site.cluster.owner("a").await?, 1);
    ensure_no_trip(site.client()).await?;
    site.cluster.finish()
}

#[tokio::test]
async fn return_goes_ahead_if_the_input_is_retained_with_its_time() -> anyhow::Result<()> {
    let site = LeakSite::start(r#", time = "/time""#).await?;

    site.publish_dry().await?;
    site.run("drain").await?;
    site.switch_on().await?;

    site.run("undrain").await?;
    site.cluster.wait_segments_at_home().await?;
    until_controlled(&site.cluster.clients(), "a/oven/power", 80, Instant::now()).await?;
    ensure_no_trip(site.client()).await?;
    site.cluster.finish()
}
