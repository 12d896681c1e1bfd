//! Defines the simulated lab for the browser tests, and the device values that a test can change.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::{cli, host_info};
use labkeeper_tests::repo::root;
use labkeeper_tests::{Cluster, Lab, Plant};
use std::f64::consts::TAU;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};
use tokio::time::sleep;

/// Length of the preloaded history, in seconds. It is shorter than an hour, so that a one-hour
/// trend also shows a range without data.
const HISTORY_S: u32 = 2_400;
/// The tags of the preloaded history, each with its mean value. Each has one sample per second.
const HISTORY_TAGS: [(&str, f64); 4] = [
    ("cryo/cryostat-1/cold_head", 4.21),
    ("cryo/cryostat-1/shield", 41.8),
    ("cryo/chiller-1/flow", 12.0),
    ("cryo/chiller-1/temperature_setpoint", 18.0),
];

/// The number of alarms that a flood raises in each of two segments. 200 in total are too many to
/// handle one by one.
const FLOOD_ALARMS: [(&str, usize); 2] = [("cryo", 110), ("laser", 90)];
const ALARMS_PER_TAG: usize = 10;

/// Whether a value is in its normal range.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Condition {
    Normal,
    Abnormal,
}

/// A value in a device's registers that a test can change.
struct SimulatedInput {
    /// The alarm or interlock that depends on this value.
    target: &'static str,
    device: &'static str,
    register: u16,
    normal: f32,
    abnormal: f32,
}

const fn input(
    target: &'static str,
    device: &'static str,
    register: u16,
    normal: f32,
    abnormal: f32,
) -> SimulatedInput {
    SimulatedInput {
        target,
        device,
        register,
        normal,
        abnormal,
    }
}

const INPUTS: [SimulatedInput; 11] = [
    input(
        "cryo/cryostat-1/cold_head/too_warm",
        "cryostat-1",
        0,
        4.21,
        5.62,
    ),
    input(
        "cryo/cryostat-1/cold_head/too_cold",
        "cryostat-1",
        0,
        4.21,
        3.5,
    ),
    input("cryo/cryostat-1/shield/range", "cryostat-1", 2, 41.8, 47.5),
    input(
        "magnet/magnet-1/helium_level/low",
        "magnet-1",
        10,
        71.4,
        42.0,
    ),
    input(
        "vacuum/stand-1/gauge_high/high",
        "stand-1",
        0,
        3.1e-8,
        8.8e-7,
    ),
    input("gas/gas-1/argon_bottle/low", "gas-1", 0, 164.0, 18.0),
    input("gas/gas-1/oxygen/range", "gas-1", 2, 20.8, 18.9),
    input("laser_water", "laser-1", 4, 21.0, 27.4),
    input("furnace", "furnace-1", 0, 614.0, 614.0),
    input("flood", "drill-cryo", 0, 0.0, 1.0),
    input("flood", "drill-laser", 0, 0.0, 1.0),
];

/// Setpoints that exist before the tests start:
/// `(tag, value, whether the tag must be selected first)`. The values are as wide as possible on
/// screen.
const INITIAL_SETPOINTS: [(&str, &str, bool); 4] = [
    ("magnet/magnet-1/current", "-115.5", true),
    ("vacuum/stand-1/turbo_speed", "45000", false),
    ("vacuum/stand-1/gate_valve_open", "true", false),
    ("laser/laser-1/power", "1.2", false),
];

/// Returns the text of `tests/browser/site.toml`.
pub(crate) fn site_text() -> std::io::Result<String> {
    std::fs::read_to_string(root().join("tests/browser/site.toml"))
}

/// Returns the site of `tests/browser/site.toml`, plus the alarms for a flood.
pub(crate) fn site() -> anyhow::Result<Lab> {
    let mut lab = Lab::on_reserved_ports(&site_text()?)?;
    for (segment, alarms) in FLOOD_ALARMS {
        let mut tags = String::new();
        for tag in 0..alarms / ALARMS_PER_TAG {
            write!(
                tags,
                "probe_{tag:02} = {{ register = \"input:0\", type = \"f32\", alarms = ["
            )?;
            for n in 0..ALARMS_PER_TAG {
                let number = tag * ALARMS_PER_TAG + n + 1;
                write!(
                    tags,
                    "{{ name = \"drill_{number}\", type = \"hi\", limit = 1.0, priority = \"high\" }}, "
                )?;
            }
            writeln!(tags, "] }}")?;
        }
        lab = lab.device(segment, &format!("drill-{segment}"), "bank", &tags)?;
    }
    Ok(lab)
}

/// Returns the same site, plus a tag with the two-person rule and a tag with labelled values.
pub(crate) fn site_with_two_person_tag() -> anyhow::Result<Lab> {
    let tags = r#"voltage = { register = "holding:0", type = "f32", access = "rw", unit = "V", limits = { min = 0.0, max = 500.0 }, select = "60s", two_person = true }
mode = { register = "holding:2", type = "u16", labels = { 0 = "standby", 1 = "running" } }
"#;
    site()?.device("cryo", "source-1", "bank", tags)
}

/// Returns three devices with 10,000 tags in total. Every tag changes on every poll, ten times a
/// second. One tag per device is recorded.
pub(crate) fn site_with_10k_tags() -> anyhow::Result<Lab> {
    let mut lab = Lab::empty().with_failback("1s");
    for (segment, home) in [("north", "lab-a"), ("middle", "lab-b"), ("south", "lab-c")] {
        let mut tags = String::from("recorded = { register = \"holding:0\", type = \"u32\" }\n");
        for tag in 0..3_333 {
            writeln!(
                tags,
                "value-{tag:04} = {{ register = \"holding:0\", type = \"u32\", record = false }}"
            )?;
        }
        lab = lab.segment(segment, home).device(
            segment,
            &format!("rack-{segment}"),
            "bank",
            &tags,
        )?;
    }
    Ok(lab)
}

/// Writes a counter of hundredths of a second to the register that all tags of the device read. It
/// is updated faster than it is polled.
pub(crate) async fn run_counter(device: SocketAddr) -> anyhow::Result<()> {
    let started_at = Instant::now();
    loop {
        let count = started_at.elapsed().as_millis() / 10;
        Plant::write_directly(device, 0, &[(count >> 16) as u16, count as u16]).await?;
        sleep(Duration::from_millis(30)).await;
    }
}

/// Formats the results for [`site_with_10k_tags`] as a Markdown section. `rows` are the rows of its
/// table.
pub(crate) fn report(rows: &str) -> String {
    let machine = host_info::describe();
    let load = host_info::load_average();
    format!(
        "{REPORT_HEADER}\n- Machine: {machine}, running three nodes, the devices and the browser. Final load average: {load}.\n\n{COLUMNS}{rows}"
    )
}

const REPORT_HEADER: &str = "\
## Web UI resource use and latency

Three nodes serve 10,000 tags, each changing ten times a second, to Debian's Chromium without a GPU. CPU time is as the browser reports it for its
processes. The heap is measured after each garbage collection, and its growth is the slope of a line fitted through those points. The slow link is
the browser's network emulation, with 20 ms each way. An election counts as finished when a node reports that it is the leader.
";

const COLUMNS: &str = "\
| | unit | n | median | max | budget |
|---|---|--:|--:|--:|--:|
";

/// Sets every input that the lab has to its normal value.
pub(crate) async fn reset_inputs(cluster: &Cluster) -> anyhow::Result<()> {
    let devices = cluster.lab().segments_of_devices()?;
    for input in INPUTS
        .iter()
        .filter(|input| devices.contains_key(input.device))
    {
        input.set(cluster, Condition::Normal).await?;
    }
    Ok(())
}

/// Imports simulated history that ends at `end`.
pub(crate) async fn import_history(cluster: &Cluster, end: SystemTime) -> anyhow::Result<()> {
    let end = end.duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
    let mut csv = String::from("time");
    HISTORY_TAGS
        .iter()
        .for_each(|(tag, _)| csv.extend([",", tag]));
    for ago in (1..=HISTORY_S).rev() {
        write!(csv, "\n{}000", end - u64::from(ago))?;
        // The value oscillates by 1 % with a period of ten minutes.
        let factor = 1.0 + 0.01 * (f64::from(ago) / 600.0 * TAU).sin();
        HISTORY_TAGS
            .iter()
            .try_for_each(|(_, value)| write!(csv, ",{:.3}", value * factor))?;
    }
    let (status, response) = cluster.nodes[0]
        .client
        .post_text("/api/v1/history?actor=ann", csv)
        .await?;
    ensure!(status == 200, "{response}");
    Ok(())
}

/// Writes the initial setpoints as an operator would.
pub(crate) async fn write_initial_setpoints(cluster: &Cluster) -> anyhow::Result<()> {
    for (tag, value, needs_select) in INITIAL_SETPOINTS {
        let select: &[&str] = if needs_select {
            &["--select", "--yes"]
        } else {
            &[]
        };
        let args = [
            &["set", "--as", "ann", "--wait", "verified"],
            select,
            &[tag, "--", value],
        ]
        .concat();
        cli::run(&cluster.endpoints(), &args).await?.with_code(0)?;
    }
    Ok(())
}

/// Sets the inputs of an alarm or interlock to their normal or abnormal values.
pub(crate) async fn set_condition(
    cluster: &Cluster,
    target: &str,
    condition: Condition,
) -> anyhow::Result<()> {
    let mut inputs = INPUTS
        .iter()
        .filter(|input| input.target == target)
        .peekable();
    inputs
        .peek()
        .context("no simulated input for this alarm or interlock")?;
    for input in inputs {
        input.set(cluster, condition).await?;
    }
    Ok(())
}

impl SimulatedInput {
    async fn set(&self, cluster: &Cluster, condition: Condition) -> anyhow::Result<()> {
        let number = match condition {
            Condition::Normal => self.normal,
            Condition::Abnormal => self.abnormal,
        };
        let bits = number.to_bits();
        Plant::write_directly(
            address(cluster, self.device)?,
            self.register,
            &[(bits >> 16) as u16, bits as u16],
        )
        .await
    }
}

/// Returns the address that a device listens on.
fn address(cluster: &Cluster, device: &str) -> anyhow::Result<SocketAddr> {
    let site: toml::Table = cluster.lab().site_toml().parse()?;
    let found = site
        .get("devices")
        .and_then(|devices| devices.get(device)?.get("address")?.as_str());
    Ok(found
        .with_context(|| format!("{device} has no address"))?
        .parse()?)
}
