//! Provides a device for each driver. It is named after its driver, and has a tag that is set to
//! increasing levels.
//!
//! The plant simulates the devices of `plant_drivers` except the MQTT one, so the write checker
//! sees which node wrote to them. For that reason the Python driver class talks to a device that
//! the plant simulates as a `line` instrument. The conformance suite provides the devices in
//! `SERVED`.

use super::external_clients::{ExternalClient, PYTHON};
use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use labkeeper_model::site::DriverKind;
use labkeeper_tests::chaos::outage::until_controlled_with_retries;
use labkeeper_tests::harness::cli::Program;
use labkeeper_tests::harness::plant::Write;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::repo::root;
use labkeeper_tests::services::mosquitto::{Mosquitto, PASSWORD, USER};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::{NamedTempFile, TempDir};
use tokio::sync::{Mutex, watch};
use tokio::time::sleep;

/// The first level. It is above 13, which the Python driver class rejects.
pub(super) const FIRST_LEVEL: u64 = 100;
/// The interval at which the MQTT device publishes its level. It publishes several times per lease,
/// and this sets the pace for all devices.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(250);

const MODBUS_KEYS: &str = r#"simulate = "bank"
tags.level = { register = "holding:0", type = "u32", access = "rw" }
"#;
const LINE_KEYS: &str = r#"line.identify = { ask = "*IDN?", expect = "^VALVE" }
tags.level = { ask = "LEVEL?", write = "LEVEL {value}", type = "u32", access = "rw" }
"#;
const MQTT_KEYS: &str = r#"tags.level = { topic = "level", publish = "level/set", type = "u32", access = "rw" }
"#;
const PYTHON_KEYS: &str = r#"code = "rig 1.0.0"
class = "Valve"
tags.level = { type = "f64", access = "rw" }
"#;

/// The devices with third-party servers or a driver host, and their segments. Their level is the
/// tag `trim`.
const SERVED: [(&str, &str); 4] = [
    ("epics", "vacuum"),
    ("opcua", "furnace"),
    ("secop", "cryo"),
    ("python-host", "furnace"),
];
/// A computed tag with inputs from all segments, which adds the levels of three devices.
const SUM: &str = "cryo/computed/sum";
const COMPUTED_KEYS: &str = r#"tags.sum = { expr = "vacuum/epics/trim + furnace/opcua/trim + cryo/secop/trim" }
"#;

/// Returns the drivers whose devices have the tag `level`.
fn plant_drivers() -> impl Iterator<Item = DriverKind> {
    DriverKind::ALL
        .into_iter()
        .filter(|driver| *driver != DriverKind::Computed && !driver.has_variables())
}

fn segment(driver: DriverKind) -> &'static str {
    match driver {
        DriverKind::ModbusTcp | DriverKind::Python | DriverKind::Computed => "cryo",
        DriverKind::ModbusRtu | DriverKind::Scpi => "furnace",
        DriverKind::Line
        | DriverKind::Mqtt
        | DriverKind::Epics
        | DriverKind::OpcUa
        | DriverKind::Secop => "vacuum",
    }
}

fn device_toml(device: DriverKind, driver: DriverKind, keys: &str) -> String {
    format!(
        "\n[devices.{}]\nsegment = {:?}\ndriver = {:?}\npoll = \"250ms\"\n{keys}",
        device.as_str(),
        segment(device),
        driver.as_str()
    )
}

/// The services and files that the devices need in addition to the plant.
pub(super) struct Instruments {
    broker: Mosquitto,
    /// An MQTT subscriber whose log lists each command that went through the broker.
    command_log: Process,
    servers: Mutex<ExternalClient>,
    _files: (TempDir, NamedTempFile),
}

impl Instruments {
    /// Initializes a site with the lab and these devices. The site settles only while
    /// [`Self::simulate_during`] runs.
    pub(super) async fn start(nodes: usize, mut lab: Lab) -> anyhow::Result<(Cluster, Self)> {
        use DriverKind::{Computed, Line, ModbusRtu, ModbusTcp, Mqtt, Python, Scpi};
        let code = tempfile::tempdir()?;
        let password = NamedTempFile::new()?;
        std::fs::write(&password, PASSWORD)?;
        let digest = install(code.path()).await?;
        for (device, driver) in [
            (ModbusTcp, ModbusTcp),
            (ModbusRtu, ModbusRtu),
            (Scpi, Scpi),
            (Line, Line),
            (Python, Line),
        ] {
            let port = Port::reserve()?;
            let keys = if driver.is_modbus() {
                MODBUS_KEYS
            } else {
                LINE_KEYS
            };
            lab = lab
                .text(&device_toml(
                    device,
                    driver,
                    &format!("address = \"{}\"\n{keys}", port.address()),
                ))
                .port(port);
        }
        let setup = Setup::new(nodes, lab)
            .with_network()
            .with_node_key(&format!("mqtt_password_file = {:?}", password.path()));
        // The default limit is half of the disk, and would shrink when the test fills a disk.
        let setup = setup.with_node_toml("[history]\ndisk = \"4GB\"\n");
        let mut cluster = setup
            .with_environment("LABKEEPER_DRIVERS", &code.path().display().to_string())
            .uninitialised()
            .await?;
        ensure!(
            !cluster.plant.command_prefix().is_empty(),
            "the endurance run needs network namespaces: unset LABKEEPER_NETWORK"
        );

        let site = std::fs::read_to_string(cluster.site_file())?;
        let (others, last) = site
            .split_once(&device_toml(Python, Line, "address = \""))
            .context("the site file lacks the Python driver's device")?;
        let link: std::net::SocketAddr = last
            .split_once('"')
            .context("the device has no address")?
            .0
            .parse()?;
        let broker = Mosquitto::start_at(
            Port::fixed((link.ip(), 1883).into()),
            cluster.plant.command_prefix(),
        )
        .await?;
        let command_log = broker.subscribe("level/set").await?;
        let python = device_toml(
            Python,
            Python,
            &format!("link = \"tcp://{link}\"\ndigest = {digest:?}\n{PYTHON_KEYS}"),
        );
        let mqtt = device_toml(
            Mqtt,
            Mqtt,
            &format!(
                "address = \"{}\"\nuser = {USER:?}\n{MQTT_KEYS}",
                broker.address()
            ),
        );
        let computed = device_toml(Computed, Computed, COMPUTED_KEYS);
        let mut servers = ExternalClient::servers(&cluster, link.ip(), &SERVED)?;
        let served = cluster.dir().join("served.toml");
        servers
            .send(&format!("describe {}", served.display()))
            .await?;
        let site = format!(
            "{others}{python}{mqtt}{computed}{}",
            std::fs::read_to_string(served)?
        );
        for driver in DriverKind::ALL.map(DriverKind::as_str) {
            ensure!(
                site.contains(&format!("driver = {driver:?}")),
                "the site has no device of the driver {driver}"
            );
        }
        std::fs::write(cluster.site_file(), site)?;
        cluster.initialize().await?;
        cluster.apply().await?;
        Ok((
            cluster,
            Self {
                broker,
                command_log,
                servers: Mutex::new(servers),
                _files: (code, password),
            },
        ))
    }

    /// Simulates the MQTT device until `work` completes.
    pub(super) async fn simulate_during<T>(
        &self,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let simulate = async {
            loop {
                let level = self
                    .command_log
                    .log()
                    .lines()
                    .rev()
                    .find_map(|line| line.parse().ok())
                    .unwrap_or(0_u64);
                self.broker.retain("level", &level.to_string()).await?;
                sleep(PUBLISH_INTERVAL).await;
            }
        };
        tokio::select! {
            failed = simulate => failed,
            ended = work => ended,
        }
    }

    /// Checks each device's own log of writes, and that the computed tag shows the last level.
    pub(super) async fn check(&self, cluster: &Cluster, next: u64) -> anyhow::Result<()> {
        let writes = cluster.plant.logged_writes()?;
        for driver in plant_drivers() {
            let device = driver.as_str();
            let written = match driver {
                DriverKind::Mqtt => self
                    .command_log
                    .log()
                    .lines()
                    .skip(1)
                    .map(str::parse)
                    .collect::<Result<_, _>>()?,
                _ => writes
                    .iter()
                    .filter(|write| write.device == device)
                    .map(level)
                    .collect::<Result<_, _>>()?,
            };
            check_levels(device, written, next)?;
        }
        let mut servers = self.servers.lock().await;
        for (device, _) in SERVED {
            servers.send(&format!("written {device}")).await?;
            check_levels(
                device,
                servers
                    .last_response
                    .split_whitespace()
                    .map(str::parse)
                    .collect::<Result<_, _>>()?,
                next,
            )?;
        }
        let sum = f64::from(u32::try_from(3 * (next - 1))?);
        wait::until(
            "the computed tag to follow its inputs",
            wait::SOON,
            || async {
                let reading = cli::run(&cluster.endpoints(), &["get", SUM, "--json"])
                    .await?
                    .with_code(0)?
                    .json()?;
                ensure!(
                    reading["value"] == sum && reading["quality"] == "good",
                    "expected {sum}: {reading}"
                );
                Ok(())
            },
        )
        .await
    }
}

/// Checks that a device received every level before `next`, in order, and no other. A setpoint may
/// be written more than once.
fn check_levels(device: &str, mut written: Vec<u64>, next: u64) -> anyhow::Result<()> {
    written.dedup();
    let matching = written
        .iter()
        .zip(FIRST_LEVEL..next)
        .take_while(|(written, verified)| *written == verified)
        .count();
    let rest = &written[matching.saturating_sub(1)..];
    ensure!(
        written.iter().copied().eq(FIRST_LEVEL..next),
        "{FIRST_LEVEL}..{next} were verified at {device}, but its write log ends in {rest:?}"
    );
    Ok(())
}

/// Writes increasing levels to all devices, and one more after the scenario is done. Returns the
/// next level.
pub(super) async fn write_levels(
    clients: &[Client],
    mut level: u64,
    done: &watch::Receiver<bool>,
) -> anyhow::Result<u64> {
    let mut tags: Vec<String> = plant_drivers()
        .map(|driver| format!("{}/{}/level", segment(driver), driver.as_str()))
        .collect();
    tags.extend(SERVED.map(|(device, segment)| format!("{segment}/{device}/trim")));
    loop {
        let is_last = *done.borrow();
        try_join_all(
            tags.iter()
                .map(|tag| until_controlled_with_retries(clients, tag, level, Instant::now())),
        )
        .await?;
        level += 1;
        if is_last {
            return Ok(level);
        }
    }
}

/// Installs the Python driver class and returns its digest.
async fn install(into: &Path) -> anyhow::Result<String> {
    let [python, rig, into] = [
        root().join(PYTHON),
        root().join("python/tests/rig"),
        into.into(),
    ]
    .map(|path| path.display().to_string());
    let output = Program::under_test()?
        .with_env("LABKEEPER_PYTHON", &python)
        .run("", &["driver", "install", &rig, "--into", &into])
        .await?;
    Ok(output
        .with_code(0)?
        .out
        .trim()
        .rsplit_once('/')
        .context("the output has no install path")?
        .1
        .to_owned())
}

fn level(write: &Write) -> Result<u64, std::num::ParseIntError> {
    write
        .line
        .as_ref()
        .map_or(Ok(registers_to_u64(&write.values)), |line| {
            line.trim_start_matches("LEVEL ").parse()
        })
}

/// Combines register values into one number, most significant first.
pub(super) fn registers_to_u64(words: &[u16]) -> u64 {
    words
        .iter()
        .fold(0, |number, word| number << 16 | u64::from(*word))
}
