//! Tests the warning about interlock inputs whose death would go unnoticed, and its remedies.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::services::mosquitto::{Mosquitto, PASSWORD, USER};
use labkeeper_tests::{Lab, Setup};
use tempfile::NamedTempFile;

const WARNING: &str = "would not trip if the source of";
const HEATER: &str = r#"power = { register = "holding:0", type = "u16", access = "rw", safe = 0 }"#;

/// A site whose interlock reads the tag `t` of the device `sensor` in three ways.
const SITE: &str = r#"
[site]
name = "Lab"
[segments.a]
[devices.oven]
segment = "a"
driver = "modbus-tcp"
address = "oven.lab:502"
tags.power = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
[devices.calc]
segment = "a"
driver = "computed"
tags.twice = { expr = "2 * a/sensor/t" }
[conditions.cool]
expr = "a/sensor/t < 9"
[interlocks]
direct = { stage = "protect", require = "a/sensor/t < 9", tags = ["a/oven/power"] }
named = { stage = "permit", require = "condition cool", tags = ["a/oven/power"] }
computed = { stage = "interlock", require = "a/calc/twice < 9", tags = ["a/oven/power"] }
[devices.sensor]
segment = "a"
"#;

/// The keys of a device, and those of the source of a tag, in which `NAME` is the tag's name.
type Driver = (&'static str, &'static str);

const MODBUS: Driver = (
    "driver = 'modbus-tcp'\naddress = 's:502'",
    "register = 'input:0'",
);
const SCPI: Driver = ("driver = 'scpi'\naddress = 's:5025'", "ask = 'NAME?'");
const SECOP: Driver = (
    "driver = 'secop'\naddress = 's:10767'\nequipment_id = 's'",
    "parameter = 'NAME:value'",
);
const EPICS: Driver = ("driver = 'epics'\naddress = 's:5064'", "pv = 'NAME'");
const OPC_UA: Driver = (
    "driver = 'opcua'\naddress = 's:4840'\nsecurity = 'none'",
    "node = 'ns=2;s=NAME'",
);
const MQTT: Driver = ("driver = 'mqtt'\naddress = 's:1883'", "topic = 'NAME'");
const PYTHON: &str = "
driver = 'python'
code = 'sensor 1.0.0'
digest = '0123456789abcdef0123456789abcdef'
class = 'Sensor'
link = 'own'";
const GETTER: Driver = (PYTHON, "");
const PUSHED: Driver = (PYTHON, "pushed = true");

fn tag(name: &str, source: &str, keys: &str) -> String {
    let source = source.replace("NAME", name);
    format!("[devices.sensor.tags.{name}]\ntype = 'u16'\n{source}\n{keys}\n")
}

/// Returns the warnings of `site check` about dead inputs.
async fn warnings(text: &str) -> anyhow::Result<Vec<String>> {
    let file = NamedTempFile::new()?;
    std::fs::write(&file, text)?;

    let arguments = ["site", "check", &file.path().to_string_lossy()];
    let checked = cli::run("", &arguments).await?.with_code(0)?;
    let lines = checked.err.lines().filter(|line| line.contains(WARNING));
    Ok(lines.map(str::to_owned).collect())
}

/// Returns whether all three interlocks get the warning. It fails if only some do.
async fn is_warned(
    (driver, source): Driver,
    device_keys: &str,
    tag_keys: &str,
    other_tag: &str,
) -> anyhow::Result<bool> {
    let input = tag("t", source, tag_keys);
    let warnings = warnings(&format!(
        "{SITE}{driver}\n{device_keys}\n{input}{other_tag}"
    ))
    .await?;

    let names_input = |warning: &String| warning.contains("a/sensor/t died");
    ensure!(warnings.iter().all(names_input), "{warnings:?}");
    ensure!(matches!(warnings.len(), 0 | 3), "{warnings:?}");
    Ok(!warnings.is_empty())
}

#[tokio::test]
async fn site_check_warns_of_each_driver_that_repeats_a_stored_value() -> anyhow::Result<()> {
    for driver in [MODBUS, SCPI, GETTER, SECOP] {
        assert!(!is_warned(driver, "", "", "").await?, "{driver:?}");
    }

    let max_age = "max_age = '1m'";
    for driver in [MQTT, PUSHED, EPICS, OPC_UA] {
        assert!(is_warned(driver, "", "", "").await?, "{driver:?}");
        assert!(!is_warned(driver, max_age, "", "").await?, "{driver:?}");
        assert!(!is_warned(driver, "", max_age, "").await?, "{driver:?}");
    }

    let online = "online = { topic = 'status', is = 'online' }";
    assert!(!is_warned(MQTT, online, "", "").await?);
    for server in [EPICS, OPC_UA] {
        assert!(!is_warned(server, "", "access = 'rw'", "").await?);
    }
    Ok(())
}

#[tokio::test]
async fn alive_tag_counts_only_if_it_can_show_the_death() -> anyhow::Result<()> {
    let counter = "alive = { tag = 'life', changes_within = '2s' }";
    let flag = "alive = { tag = 'life', equals = 1 }";
    let life = |(_, source): Driver, keys| tag("life", source, keys);

    for (driver, alive, sign, expected) in [
        (MQTT, counter, life(MQTT, ""), false),
        (MQTT, flag, life(MQTT, ""), true),
        (MQTT, flag, life(MQTT, "max_age = '1m'"), false),
        (PUSHED, flag, life(PUSHED, ""), true),
        (PUSHED, flag, life(GETTER, ""), false),
        (EPICS, flag, life(EPICS, ""), false),
    ] {
        let is_warned = is_warned(driver, alive, "", &sign).await?;
        assert_eq!(is_warned, expected, "{driver:?} {alive} {sign}");
    }

    // The counter itself keeps its good quality when it stops.
    let own = "alive = { tag = 't', changes_within = '2s' }";
    assert!(is_warned(MQTT, own, "", "").await?);
    Ok(())
}

#[tokio::test]
async fn bundled_sites_have_no_such_input() -> anyhow::Result<()> {
    for text in [
        include_str!("../../../deploy/demo/site.toml"),
        include_str!("../../../deploy/example/site.toml"),
    ] {
        assert_eq!(warnings(text).await?, Vec::<String>::new());
    }
    Ok(())
}

/// The browser's review shows the same plan.
#[tokio::test]
async fn plan_names_exactly_the_interlock_that_a_dead_sensor_does_not_trip() -> anyhow::Result<()> {
    let broker = Mosquitto::start().await?;
    let password = NamedTempFile::new()?;
    std::fs::write(&password, PASSWORD)?;

    let address = broker.address();
    let sensor = |name: &str, keys: &str| {
        format!(
            r#"
[devices.{name}]
segment = "a"
driver = "mqtt"
address = "{address}"
user = "{USER}"
tags.t = {{ topic = "celsius", type = "f64" }}
{keys}
[interlocks.{name}]
stage = "interlock"
require = "a/{name}/t < 120"
tags = ["a/oven/power"]
max_age = "1s"
"#
        )
    };
    let lab = Lab::empty()
        .segment("a", "lab-a")
        .device("a", "oven", "bank", HEATER)?
        .text(&sensor("aged", r#"max_age = "5s""#))
        .text(&sensor("plain", ""));
    let mut cluster = Setup::new(1, lab)
        .with_long_lease()
        .with_node_key(&format!("mqtt_password_file = {:?}", password.path()))
        .uninitialised()
        .await?;
    cluster.initialize().await?;
    cluster.apply().await?;

    let client = &cluster.nodes[0].client;
    let has_states = async |expected: [&str; 2]| {
        let listed = InterlockServiceClient::new(client.channel())
            .list_interlocks(v1::ListInterlocksRequest::default())
            .await?;
        let interlocks = &listed.get_ref().interlocks;
        let states = interlocks.iter().map(|interlock| interlock.state.as_str());
        ensure!(states.eq(expected), "{interlocks:?}");
        Ok(())
    };

    wait::until("healthy interlocks", wait::SOON, || async {
        broker.retain("celsius", "80").await?;
        has_states(["healthy", "healthy"]).await
    })
    .await?;
    // The sensor sends nothing more.
    wait::until("one trip", wait::SOON, || {
        has_states(["tripped", "healthy"])
    })
    .await?;

    let site = client
        .site()
        .get_site(v1::GetSiteRequest::default())
        .await?;
    let request = v1::PlanSiteRequest {
        site: Some(site.into_inner().site.context("no site")?),
    };
    let plan = client.site().plan_site(request).await?.into_inner();
    let warned_of = |text: &str| -> Vec<String> {
        let problems = plan.problems.iter();
        let warnings = problems.filter(|problem| problem.what.contains(text));
        warnings.map(|problem| problem.path.join(".")).collect()
    };
    assert_eq!(warned_of(WARNING), ["interlocks.plain.require"]);
    assert_eq!(
        warned_of("can trip at a takeover"),
        ["interlocks.aged.require", "interlocks.plain.require"]
    );
    cluster.finish()
}
