//! Tests `labkeeper device probe`, both for a device that is not configured yet and for one that a
//! node is polling.

use anyhow::ensure;
use labkeeper_tests::harness::cli;
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::services::mosquitto::{Mosquitto, PASSWORD, USER};
use labkeeper_tests::{Lab, Setup};
use std::time::{Duration, Instant};

const TAGS: &str = "setpoint = { register = \"holding:10\", type = \"f32\", access = \"rw\" }\n";

/// Returns a lab with one device that serves only its newest connection.
fn lab(quirks: &str) -> anyhow::Result<Lab> {
    let lab = Lab::empty()
        .segment("cryo", "lab-a")
        .device("cryo", "oven", "bank", TAGS)?;
    Ok(lab.device_key(
        "oven",
        &format!("fence = \"single_connection\"\nquirk = {quirks}"),
    ))
}

async fn start_plant_without_nodes(lab: &Lab) -> anyhow::Result<(Plant, tempfile::TempDir)> {
    let dir = tempfile::tempdir()?;
    std::fs::write(dir.path().join("site.toml"), lab.site_toml())?;
    Ok((
        Plant::start(&dir.path().join("site.toml"), dir.path()).await?,
        dir,
    ))
}

async fn probe(endpoints: &str, line: &str) -> anyhow::Result<cli::CliOutput> {
    cli::run(
        endpoints,
        &["device", "probe"]
            .into_iter()
            .chain(line.split(' '))
            .collect::<Vec<_>>(),
    )
    .await
}

#[tokio::test]
async fn probe_reads_around_a_missing_register_at_ten_requests_a_second() -> anyhow::Result<()> {
    let lab = lab(r#""missing:holding:7""#)?;
    let (plant, _dir) = start_plant_without_nodes(&lab).await?;
    let address = lab.devices()[0];
    Plant::write_directly(address, 15, &[0x0000, 0x41AC]).await?;
    let started_at = Instant::now();
    let registers = probe(
        "",
        &format!("{address} --unit 1 holding:0..20 --direct --json"),
    )
    .await?
    .with_code(0)?
    .json()?;
    ensure!(
        started_at.elapsed() >= Duration::from_millis(700),
        "eight or more rate-limited requests cannot finish this fast"
    );
    assert_eq!(
        (0..=20)
            .filter(|at| registers[at]["u16"].is_null())
            .collect::<Vec<usize>>(),
        [7]
    );
    assert_eq!(registers[15]["f32"]["CDAB"], 21.5);
    probe("", &format!("{address} holding:7 --direct"))
        .await?
        .with_code(1)?;
    probe("", &format!("scpi://{address} *RST --direct"))
        .await?
        .with_code(2)?;
    assert_eq!(
        plant.writes().await?.len(),
        1,
        "only the test may write, never the probe"
    );
    Ok(())
}

#[tokio::test]
async fn probe_finds_device_limits_and_prints_valid_configuration() -> anyhow::Result<()> {
    let lab = lab(r#"["registers_max:32", "pause:490"]"#)?;
    let (_plant, dir) = start_plant_without_nodes(&lab).await?;
    let report = probe(
        "",
        &format!("{} --limits --for 1ms --direct", lab.devices()[0]),
    )
    .await?
    .with_code(0)?
    .out;
    for key in [
        "registers_max = 32 ",
        "pause = \"500ms\"",
        "a second connection closes the first",
    ] {
        ensure!(report.contains(key), "no {key} in\n{report}");
    }
    let device = report
        .replace("NAME]", &format!("NAME]\nsegment = \"cryo\"\ntags.{TAGS}"))
        .replace("NAME", "oven");
    let file = dir.path().join("pasted.toml");
    std::fs::write(
        &file,
        Lab::empty()
            .segment("cryo", "lab-a")
            .text(&device)
            .site_toml(),
    )?;
    cli::run("", &["site", "check", &file.display().to_string()])
        .await?
        .with_code(0)
        .map(drop)
}

#[tokio::test]
async fn probe_does_not_mistake_an_idle_disconnect_for_single_connection() -> anyhow::Result<()> {
    let lab = Lab::empty()
        .segment("cryo", "lab-a")
        .device("cryo", "oven", "bank", TAGS)?
        .device_key("oven", r#"quirk = ["hang_up:2000", "after_connect:600"]"#);
    let _plant = start_plant_without_nodes(&lab).await?;
    let report = probe(
        "",
        &format!("{} --limits --direct --json", lab.devices()[0]),
    )
    .await?
    .with_code(0)?
    .json()?;
    ensure!(
        report["second_connection"] == "served"
            && report["pause_ms"] == 0
            && report["cells_max"] == 125,
        "{report}"
    );
    ensure!(
        report["hangs_up_after_ms"].as_u64() > Some(1_000) && report["after_connect_ms"] == 1_000,
        "{report}"
    );
    Ok(())
}

#[tokio::test]
async fn configured_device_is_probed_through_its_owners_connection() -> anyhow::Result<()> {
    let cluster = Setup::new(2, lab(r#""missing:holding:7""#)?)
        .with_long_lease()
        .start()
        .await?;
    cluster.wait_segments_at_home().await?;
    let other = cluster.nodes[1].grpc.address().to_string();
    let port = cluster.lab().devices()[0].port();
    let set = async |value| {
        cli::run(
            &other,
            &["set", "cryo/oven/setpoint", value, "--wait", "verified"],
        )
        .await?
        .with_code(0)
    };
    set("21.5").await?;
    let output = probe(
        &other,
        &format!("localhost:{port} holding:7..11 coil:0 --json"),
    )
    .await?
    .with_code(0)?;
    let registers = output.json()?;
    ensure!(
        registers[0]["u16"] == 0
            && registers[1]["refused"].is_string()
            && registers[4]["f32"]["ABCD"] == 21.5,
        "{output:#?}"
    );
    ensure!(
        output.err.contains("through its owner lab-a"),
        "{output:#?}"
    );
    probe(&other, &format!("localhost:{port} --limits"))
        .await?
        .with_code(2)?;
    set("22").await?;
    let writes = cluster.plant.writes().await?;
    ensure!(
        writes.len() == 2 && writes[0].peer == writes[1].peer,
        "the owner has lost its connection: {writes:#?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn probe_lists_mqtt_topics_with_their_json_pointers() -> anyhow::Result<()> {
    let broker = Mosquitto::start().await?;
    broker
        .retain("weather/state", r#"{"wind":[{"speed":3.5}]}"#)
        .await?;
    let line = format!("mqtt://{} weather/# --for 2s", broker.address());
    let password = tempfile::NamedTempFile::new()?;
    let refused = probe("", &line).await?.with_code(1)?;
    ensure!(
        refused
            .err
            .contains("not authorized (reason 0x87); check the address, --user"),
        "{refused:#?}"
    );
    std::fs::write(&password, format!("{PASSWORD}\n"))?;
    let shown = probe(
        "",
        &format!(
            "{line} --user {USER} --password-file {}",
            password.path().display()
        ),
    )
    .await?
    .with_code(0)?
    .out;
    assert_eq!(
        shown.split_whitespace().skip(5).collect::<Vec<_>>(),
        ["weather/state", "yes", "0", "/wind/0/speed", "3.5"]
    );
    Ok(())
}
