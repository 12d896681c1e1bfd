//! Tests real nodes with a real mosquitto broker: an MQTT device, publishing and scraping of tags,
//! and the display of a device's own error text.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::alarms::{alarm, raised_paths};
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::site_config::reconfigure;
use labkeeper_tests::harness::{cli, client, wait};
use labkeeper_tests::services::mosquitto::{Mosquitto, PASSWORD, USER};
use labkeeper_tests::{Cluster, Lab, Setup};
use std::time::Instant;
use tempfile::NamedTempFile;

const VENT: &str = "cryo/weather/vent";

struct Site {
    cluster: Cluster,
    broker: Mosquitto,
    _password: NamedTempFile,
}

impl Site {
    async fn start(nodes: usize) -> anyhow::Result<Self> {
        let broker = Mosquitto::start().await?;
        let password = NamedTempFile::new()?;
        std::fs::write(&password, PASSWORD)?;
        let address = broker.address();
        let lab = Lab::empty()
            .with_failback("1h")
            .segment("cryo", "lab-a")
            .bank("cryo", "bank")?
            .text(&format!(
                r#"
[devices.weather]
segment = "cryo"
driver = "mqtt"
address = "{address}"
user = "{USER}"
online = {{ topic = "weather/status", is = "online" }}

[devices.weather.tags.vent]
topic = "weather/vent"
publish = "weather/vent/set"
type = "u16"
unit = "%"
access = "rw"

[publish.house]
mqtt = "{address}"
user = "{USER}"
tags = ["cryo/weather/*", "cryo/bank/s00"]
"#
            ));
        let setup = Setup::new(nodes, lab)
            .with_node_key(&format!("mqtt_password_file = {:?}", password.path()));
        // Only a site of three nodes can fail over.
        let mut cluster = if nodes < 3 {
            setup.with_long_lease()
        } else {
            setup
        }
        .uninitialised()
        .await?;
        cluster.initialize().await?;
        cluster.apply().await?;
        let site = Self {
            cluster,
            broker,
            _password: password,
        };
        site.wait_for_retained(VENT, "no message has been received")
            .await?;
        site.broker.retain("weather/vent", "0").await?;
        site.cluster.wait_settled().await?;
        Ok(site)
    }

    /// Waits until the retained message on `labkeeper/{topic}` contains `text`.
    async fn wait_for_retained(&self, topic: &str, text: &str) -> anyhow::Result<()> {
        wait::until(&format!("{text} on {topic}"), wait::SOON, || async {
            let retained = self.broker.retained(&format!("labkeeper/{topic}")).await?;
            retained.contains(text).then_some(()).context(retained)
        })
        .await
    }

    /// Sets the vent through a node other than its first owner, and simulates the device's
    /// response.
    async fn set_vent(&self, device: &Process, value: u64) -> anyhow::Result<()> {
        let respond = async {
            let has_arrived = || async {
                device
                    .log()
                    .ends_with(&format!("\n{value}\n"))
                    .then_some(())
                    .context(device.log())
            };
            wait::until("the command", wait::SOON, has_arrived).await?;
            self.broker.retain("weather/vent", &value.to_string()).await
        };
        let others = self.cluster.clients_except(0);
        tokio::try_join!(
            until_controlled(&others, VENT, value, Instant::now()),
            respond
        )?;
        self.wait_for_retained(
            VENT,
            &format!(r#"{{"value":{value},"unit":"%","quality":"good""#),
        )
        .await
    }

    /// Returns the vent's metric lines from all nodes.
    async fn scrape_vent(&self) -> anyhow::Result<Vec<String>> {
        let mut lines = vec![];
        for node in &self.cluster.nodes {
            let text = node.client.get("/metrics/tags").await?.1;
            let labels = r#"segment="cryo",device="weather",tag="vent""#;
            lines.extend(
                text.lines()
                    .filter(|line| line.contains(labels))
                    .map(|line| line.replace(labels, "")),
            );
        }
        Ok(lines)
    }

    async fn wait_for_alarm(&self, name: &str, active: bool) -> anyhow::Result<v1::AlarmStatus> {
        wait::until(
            &format!("{name}: active = {active}"),
            wait::SOON,
            || async {
                let status = alarm(&self.cluster.nodes[0].client, name).await?;
                ensure!(status.active == active, "{status:?}");
                Ok(status)
            },
        )
        .await
    }
}

#[tokio::test]
async fn commands_and_publishing_continue_when_the_owner_freezes() -> anyhow::Result<()> {
    let mut site = Site::start(3).await?;
    site.cluster.wait_segments_at_home().await?;
    site.wait_for_retained("cryo", "online").await?;
    let device = site.broker.subscribe("weather/vent/set").await?;
    let status = site.broker.subscribe("labkeeper/cryo").await?;
    site.set_vent(&device, 10).await?;
    site.cluster.nodes[0].pause()?;
    site.set_vent(&device, 20).await?;
    site.cluster.nodes[0].resume()?;
    site.cluster.wait_settled().await?;
    site.set_vent(&device, 30).await?;

    assert!(
        device.log().ends_with("ready\n10\n20\n30\n"),
        "each command must arrive once, in order: {}",
        device.log()
    );
    // An owner repeats `online` periodically.
    let log = status.log();
    let mut changes: Vec<&str> = log.lines().collect();
    changes.dedup_by(|next, previous| *next == "online" && *previous == "online");
    assert!(
        changes.ends_with(&["ready", "online", "offline", "online"]),
        "the old owner's last will must come first: {log}"
    );
    assert_eq!(
        site.scrape_vent().await?,
        [
            r#"labkeeper_tag_value{,unit="%"} 30"#,
            "labkeeper_tag_quality{} 0"
        ]
    );
    site.cluster.finish()
}

#[tokio::test]
async fn non_owner_shows_the_error_text_of_the_device() -> anyhow::Result<()> {
    const ERROR_TEXT: &str = "battery flat";
    let site = Site::start(2).await?;
    let other = 1 - site.cluster.owner("cryo").await?;
    let client = &site.cluster.nodes[other].client;
    let endpoints = site.cluster.endpoints();
    let endpoint = endpoints.split(',').nth(other).context("an endpoint")?;
    site.broker.retain("weather/status", ERROR_TEXT).await?;
    site.wait_for_alarm("cryo/weather/comm-fault", true).await?;
    wait::until("the device's error text", wait::SOON, || async {
        ensure!(
            alarm(client, "cryo/weather/comm-fault").await?.active,
            "the alarm has not reached this node"
        );
        client
            .reading(VENT)
            .await?
            .why
            .contains(ERROR_TEXT)
            .then_some(())
            .context("none")
    })
    .await?;

    for args in [
        &["get", VENT][..],
        &["why", VENT],
        &["alarms", "show", "cryo/weather/comm-fault"],
    ] {
        for format_flags in [&[][..], &["--json"]] {
            let output = cli::run(endpoint, &[args, format_flags].concat())
                .await?
                .with_code(0)?;
            assert!(output.out.contains(ERROR_TEXT), "{output:#?}");
        }
    }
    for path in ["/api/v1/tags?selector=cryo/weather/*", "/lite"] {
        assert!(client.get(path).await?.1.contains(ERROR_TEXT), "{path}");
    }
    site.wait_for_retained(VENT, ERROR_TEXT).await?;
    assert_eq!(site.scrape_vent().await?, ["labkeeper_tag_quality{} 2"]);

    site.broker.retain("weather/status", "online").await?;
    site.broker.retain("weather/vent", "1").await?;
    let is_good = || async {
        Some(client.reading(VENT).await?)
            .filter(|reading| client::quality(reading) == v1::Quality::Good)
            .context("not good")
    };
    assert_eq!(
        wait::until("a good reading", wait::SOON, is_good)
            .await?
            .why,
        ""
    );
    site.cluster.finish()
}

#[tokio::test]
async fn broker_outage_raises_an_alarm_and_all_tags_are_republished() -> anyhow::Result<()> {
    const ALARM: &str = "system/not-published/lab-a.house";
    let mut site = Site::start(1).await?;
    site.wait_for_retained("cryo/bank/s00", "good").await?;
    site.broker.kill9()?;
    let text = site.wait_for_alarm(ALARM, true).await?.text;
    assert!(
        text.starts_with("publish.house: ") && text.contains(&site.broker.address().to_string()),
        "{text}"
    );
    until_controlled(&site.cluster.clients(), "cryo/bank/s01", 7, Instant::now()).await?;

    site.broker.launch().await?;
    site.wait_for_retained("cryo", "online").await?;
    assert!(
        site.broker
            .retained("labkeeper/cryo/bank/s00")
            .await?
            .contains("good"),
        "an unchanged tag must be republished before `online`"
    );
    assert_eq!(
        site.broker.retained("labkeeper/cryo/bank/s01").await?,
        "",
        "an unselected tag must not be published"
    );
    site.wait_for_alarm(ALARM, false).await?;

    let file = site.cluster.site_file();
    std::fs::write(
        &file,
        std::fs::read_to_string(&file)?.replace("cryo/bank/s00", "cryo/bank/s01"),
    )?;
    site.cluster.apply().await?;
    site.wait_for_retained("cryo/bank/s01", r#""value":7"#)
        .await?;
    assert_eq!(site.broker.retained("labkeeper/cryo/bank/s00").await?, "");
    site.cluster.nodes[0].kill9()?;
    site.wait_for_retained("cryo", "offline").await?;
    site.cluster.finish()
}

#[tokio::test]
async fn value_stays_good_when_its_segment_is_reconfigured() -> anyhow::Result<()> {
    let site = Site::start(1).await?;
    let client = &site.cluster.nodes[0].client;
    site.broker.retain("weather/vent", "7").await?;
    site.wait_for_retained(VENT, r#"{"value":7,"unit":"%","quality":"good""#)
        .await?;
    reconfigure(client, |site| {
        let weather = site.devices.get_mut("weather").context("no device")?;
        let mut copy = weather.tags["vent"].clone();
        copy.topic.as_mut().context("no topic")?.publish = Some("weather/copy/set".into());
        weather.tags.insert("copy".into(), copy);
        Ok(())
    })
    .await?;
    // The bus is reopened. It reports the previous values of existing tags before the new tag
    // receives its retained message.
    site.wait_for_retained(
        "cryo/weather/copy",
        r#"{"value":7,"unit":"%","quality":"uncertain:stale""#,
    )
    .await?;
    assert_eq!(
        client::quality(&client.reading(VENT).await?),
        v1::Quality::Good
    );
    site.cluster.finish()
}

/// The violating message is replaced within milliseconds. A periodic evaluation would see it only
/// by chance, so this is done three times.
#[tokio::test]
async fn pushed_value_trips_an_interlock_even_if_restored_at_once() -> anyhow::Result<()> {
    let site = Site::start(1).await?;
    let client = &site.cluster.nodes[0].client;
    reconfigure(client, |site| {
        let require = format!("{VENT} < 50");
        let tags = vec!["cryo/bank/gain".into()];
        let interlock = v1::Interlock {
            stage: "permit".into(),
            require,
            tags,
            max_age_ms: 60_000,
            priority: "high".into(),
            ..Default::default()
        };
        site.interlocks.insert("vent".into(), interlock);
        Ok(())
    })
    .await?;
    let trips = async || {
        anyhow::Ok(
            raised_paths(client)
                .await?
                .iter()
                .filter(|alarm| *alarm == "interlock/vent/tripped")
                .count(),
        )
    };
    for round in 1..=3 {
        wait::until("the interlock to be healthy", wait::SOON, || async {
            site.broker.retain("weather/vent", "10").await?;
            let listed = InterlockServiceClient::new(client.channel())
                .list_interlocks(v1::ListInterlocksRequest::default())
                .await?;
            ensure!(
                listed
                    .get_ref()
                    .interlocks
                    .iter()
                    .all(|interlock| !interlock.blocks),
                "{listed:?}"
            );
            Ok(())
        })
        .await?;
        let before = trips().await?;
        site.broker.retain("weather/vent", "90").await?;
        site.broker.retain("weather/vent", "10").await?;
        wait::until(&format!("trip {round}"), wait::SOON, || async {
            (trips().await? > before).then_some(()).context("no trip")
        })
        .await?;
    }
    site.cluster.finish()
}

#[tokio::test]
async fn restart_of_the_broker_does_not_trip_an_interlock_with_a_delay() -> anyhow::Result<()> {
    let mut site = Site::start(1).await?;
    let client = &site.cluster.nodes[0].client;
    reconfigure(client, |site| {
        let interlock = v1::Interlock {
            stage: "permit".into(),
            require: format!("{VENT} < 50"),
            tags: vec!["cryo/bank/gain".into()],
            max_age_ms: 2_000,
            delay_ms: 600_000,
            priority: "high".into(),
            ..Default::default()
        };
        site.interlocks.insert("vent".into(), interlock);
        Ok(())
    })
    .await?;
    let has_state = async |state: &str| {
        let listed = InterlockServiceClient::new(client.channel())
            .list_interlocks(v1::ListInterlocksRequest::default())
            .await?;
        ensure!(listed.get_ref().interlocks[0].state == state, "{listed:?}");
        Ok(())
    };
    wait::until("a verdict", wait::SOON, || has_state("healthy")).await?;

    site.broker.kill9()?;
    wait::until("the delay", wait::SOON, || has_state("pending")).await?;

    site.broker.launch().await?;
    wait::until("the recovery", 2 * wait::SOON, || async {
        site.broker.retain("weather/vent", "10").await?;
        has_state("healthy").await
    })
    .await?;

    let raised = raised_paths(client).await?;
    assert!(!raised.iter().any(|path| path.starts_with("interlock/")));
    site.cluster.finish()
}
