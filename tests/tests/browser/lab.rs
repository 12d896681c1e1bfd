//! The lab that the browser's tests look at, and its values that a test can turn.

use anyhow::{Context as _, ensure};
use labkeeper_tests::repo::root;
use labkeeper_tests::{Cluster, Lab, Plant, cli, machine};
use std::f64::consts::TAU;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};
use tokio::time::sleep;

/// For how long the lab has been looked at before the tests begin, in s: most of an hour, so that an hour shows where nothing is known, too.
const PAST_S: u32 = 2_400;
/// What was read then, once a second, around which value.
const PAST: [(&str, f64); 4] = [
    ("cryo/cryostat-1/cold_head", 4.21),
    ("cryo/cryostat-1/shield", 41.8),
    ("cryo/chiller-1/flow", 12.0),
    ("cryo/chiller-1/temperature_setpoint", 18.0),
];

/// How many alarms a flood has in each of two segments: two hundred are more than anybody can look at one by one.
const DRILLS: [(&str, usize); 2] = [("cryo", 110), ("laser", 90)];
/// How many of them each tag has.
const EACH: usize = 10;

/// Whether a value is as it should be.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Is {
    Right,
    Wrong,
}

/// A number in the memory of a device.
struct Dial {
    /// The alarm or the interlock that goes by it.
    about: &'static str,
    device: &'static str,
    register: u16,
    right: f32,
    wrong: f32,
}

const fn dial(about: &'static str, device: &'static str, register: u16, right: f32, wrong: f32) -> Dial {
    Dial { about, device, register, right, wrong }
}

const DIALS: [Dial; 11] = [
    dial("cryo/cryostat-1/cold_head/too_warm", "cryostat-1", 0, 4.21, 5.62),
    dial("cryo/cryostat-1/cold_head/too_cold", "cryostat-1", 0, 4.21, 3.5),
    dial("cryo/cryostat-1/shield/range", "cryostat-1", 2, 41.8, 47.5),
    dial("magnet/magnet-1/helium_level/low", "magnet-1", 10, 71.4, 42.0),
    dial("vacuum/stand-1/gauge_high/high", "stand-1", 0, 3.1e-8, 8.8e-7),
    dial("gas/gas-1/argon_bottle/low", "gas-1", 0, 164.0, 18.0),
    dial("gas/gas-1/oxygen/range", "gas-1", 2, 20.8, 18.9),
    dial("laser_water", "laser-1", 4, 21.0, 27.4),
    dial("furnace", "furnace-1", 0, 614.0, 614.0),
    dial("flood", "drill-cryo", 0, 0.0, 1.0),
    dial("flood", "drill-laser", 0, 0.0, 1.0),
];

/// What somebody has set before the tests begin, with the longest figures that there are, and whether it is selected first.
const SET: [(&str, &str, bool); 4] = [
    ("magnet/magnet-1/current", "-115.5", true),
    ("vacuum/stand-1/turbo_speed", "45000", false),
    ("vacuum/stand-1/gate_valve_open", "true", false),
    ("laser/laser-1/power", "1.2", false),
];

/// The site of `tests/browser/site.toml`, with alarms for a flood.
pub(crate) fn site() -> anyhow::Result<Lab> {
    let mut lab = Lab::read(&root().join("tests/browser/site.toml"))?;
    for (segment, alarms) in DRILLS {
        let mut tags = String::new();
        for tag in 0..alarms / EACH {
            write!(tags, "probe_{tag:02} = {{ register = \"input:0\", type = \"f32\", alarms = [")?;
            for n in 0..EACH {
                let number = tag * EACH + n + 1;
                write!(tags, "{{ name = \"drill_{number}\", type = \"hi\", limit = 1.0, priority = \"high\" }}, ")?;
            }
            writeln!(tags, "] }}")?;
        }
        lab = lab.device(segment, &format!("drill-{segment}"), "bank", &tags)?;
    }
    Ok(lab)
}

/// The same site, with a tag that needs two people, and one whose codes have labels.
pub(crate) fn guarded() -> anyhow::Result<Lab> {
    let tags = r#"voltage = { register = "holding:0", type = "f32", access = "rw", unit = "V", limits = { min = 0.0, max = 500.0 }, select = "60s", two_person = true }
mode = { register = "holding:2", type = "u16", labels = { 0 = "standby", 1 = "running" } }
"#;
    site()?.device("cryo", "source-1", "bank", tags)
}

/// Three devices with 10,000 tags that all change with each reading, ten times a second. One of each has a past.
pub(crate) fn ten_thousand() -> anyhow::Result<Lab> {
    let mut lab = Lab::empty().homes_return_after("1s");
    for (segment, home) in [("north", "lab-a"), ("middle", "lab-b"), ("south", "lab-c")] {
        let mut tags = String::from("recorded = { register = \"holding:0\", type = \"u32\" }\n");
        for tag in 0..3_333 {
            writeln!(tags, "value-{tag:04} = {{ register = \"holding:0\", type = \"u32\", record = false }}")?;
        }
        lab = lab.segment(segment, home).device(segment, &format!("rack-{segment}"), "bank", &tags)?;
    }
    Ok(lab)
}

/// Counts hundredths of a second in the register that all tags of a device show, more often than it is read.
pub(crate) async fn count(device: SocketAddr) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let count = began.elapsed().as_millis() / 10;
        Plant::turn_by_hand(device, 0, &[(count >> 16) as u16, count as u16]).await?;
        sleep(Duration::from_millis(30)).await;
    }
}

/// What was measured over [`ten_thousand`], as a section of a page. `rows` are those of a table.
pub(crate) fn report(rows: &str) -> String {
    let (machine, load) = (machine::describe(), machine::load_average());
    format!(
        "{HEAD}\n- Machine: {machine}, with three nodes, the devices and the browser on it; its load average at the end was {load}.\n\n{COLUMNS}{rows}"
    )
}

const HEAD: &str = "\
## What the page costs, and how soon it shows what is

10,000 tags of three nodes, all of which change ten times a second, in Debian's chromium without a graphics card. Processor time is what the browser
tells of its processes. A heap is measured after each collection, and its growth is the slope of the line through all of them. The slow line is the
browser's own emulation, with 20 ms each way. An election is over when a node says that it leads.
";

const COLUMNS: &str = "\
| | unit | n | median | most | budget |
|---|---|--:|--:|--:|--:|
";

/// Turns every value to what it should be.
pub(crate) async fn calm(cluster: &Cluster) -> anyhow::Result<()> {
    for dial in &DIALS {
        dial.turn(cluster, Is::Right).await?;
    }
    Ok(())
}

/// Brings in what was read until `end`.
pub(crate) async fn remember(cluster: &Cluster, end: SystemTime) -> anyhow::Result<()> {
    let end = end.duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
    let mut sheet = String::from("time");
    PAST.iter().for_each(|(tag, _)| sheet.extend([",", tag]));
    for ago in (1..=PAST_S).rev() {
        write!(sheet, "\n{}000", end - u64::from(ago))?;
        // It comes and goes by a hundredth within ten minutes.
        let part = 1.0 + 0.01 * (f64::from(ago) / 600.0 * TAU).sin();
        PAST.iter().try_for_each(|(_, value)| write!(sheet, ",{:.3}", value * part))?;
    }
    let (status, answer) = cluster.nodes[0].client.post_text("/api/v1/history?actor=ann", sheet).await?;
    ensure!(status == 200, "{answer}");
    Ok(())
}

/// Sets what an operator sets in the morning.
pub(crate) async fn set(cluster: &Cluster) -> anyhow::Result<()> {
    for (tag, value, is_selected) in SET {
        let select: &[&str] = if is_selected { &["--select", "--yes"] } else { &[] };
        let args = [&["set", "--as", "ann", "--wait", "verified"], select, &[tag, "--", value]].concat();
        cli::run(&cluster.endpoints(), &args).await?.with_code(0)?;
    }
    Ok(())
}

/// Turns what an alarm or an interlock goes by.
pub(crate) async fn turn(cluster: &Cluster, about: &str, is: Is) -> anyhow::Result<()> {
    let mut dials = DIALS.iter().filter(|dial| dial.about == about).peekable();
    dials.peek().context("nothing to turn for that")?;
    for dial in dials {
        dial.turn(cluster, is).await?;
    }
    Ok(())
}

impl Dial {
    async fn turn(&self, cluster: &Cluster, is: Is) -> anyhow::Result<()> {
        let number = match is {
            Is::Right => self.right,
            Is::Wrong => self.wrong,
        };
        let bits = number.to_bits();
        Plant::turn_by_hand(address(cluster, self.device)?, self.register, &[(bits >> 16) as u16, bits as u16]).await
    }
}

/// Where a device listens.
fn address(cluster: &Cluster, device: &str) -> anyhow::Result<SocketAddr> {
    let site: toml::Table = cluster.lab().site_toml().parse()?;
    let found = site.get("devices").and_then(|devices| devices.get(device)?.get("address")?.as_str());
    Ok(found.with_context(|| format!("{device} has no address"))?.parse()?)
}
