//! Runs the simulated devices of a test in a separate process (`labkeeper sim`), so that they
//! outlive every node. Gives access to their write log, which is the ground truth about what
//! reached a device, and injects device faults.

use crate::harness::network::NetworkLocation;
use crate::harness::ports::Port;
use crate::harness::process::{Process, program};
use crate::harness::wait;
use crate::harness::web::plain_client_builder;
use anyhow::{Context as _, ensure};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Timeout for a response from the plant. It is a thousand times the usual latency, to allow for a
/// busy host.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A running plant.
#[derive(Debug)]
pub struct Plant {
    process: Process,
    control: Port,
    command_prefix: Vec<String>,
    log: PathBuf,
    /// The number of bytes of the write log parsed so far, and the writes in them. After an hour,
    /// parsing the whole log again would take longer than a fault scenario.
    parsed: Mutex<(usize, Vec<Write>)>,
    http: reqwest::Client,
}

/// One write that reached a device.
#[derive(Clone, Debug, Deserialize)]
pub struct Write {
    /// Unix time in nanoseconds.
    pub time_unix_ns: i64,
    /// The address of the client that sent the write.
    pub peer: String,
    /// The device's name.
    pub device: String,
    /// "coil" or "holding".
    pub table: String,
    /// The address of the first register or coil.
    pub address: u16,
    /// The written values: registers, or bits as 0 and 1.
    #[serde(deserialize_with = "deserialize_values")]
    pub values: Vec<u16>,
    /// "applied", "refused" or "ignored".
    pub outcome: String,
    /// The epoch that was claimed on the same connection, if the device has a fence register.
    #[serde(default)]
    pub epoch: Option<u64>,
    /// Whether the write only claims the device's fence register.
    #[serde(default)]
    pub claim: bool,
    /// The command that a line-based instrument received.
    #[serde(default)]
    pub line: Option<String>,
}

/// A connection to a device that serves only one connection at a time.
#[derive(Clone, Debug, Deserialize)]
pub struct Connection {
    /// Unix time in nanoseconds.
    pub time_unix_ns: i64,
    /// The address of the client.
    pub peer: String,
    /// The device's name.
    pub device: String,
}

/// Queries how many read requests have reached the plant's devices.
#[derive(Clone, Debug)]
pub struct ReadCounter {
    http: reqwest::Client,
    url: String,
}

impl ReadCounter {
    /// Returns the number of read requests so far, by device.
    pub async fn counts(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        #[derive(Deserialize)]
        struct Device {
            device: String,
            reads: u64,
        }
        let devices: Vec<Device> = self
            .http
            .get(&self.url)
            .send()
            .await?
            .json()
            .await
            .context("reading the plant's devices")?;
        Ok(devices
            .into_iter()
            .map(|device| (device.device, device.reads))
            .collect())
    }
}

/// Deserializes written values. In JSON, registers are numbers and coils are booleans.
fn deserialize_values<'de, D: serde::Deserializer<'de>>(json: D) -> Result<Vec<u16>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum RawValue {
        Bit(bool),
        Word(u16),
    }
    let values = Vec::<RawValue>::deserialize(json)?;
    Ok(values
        .into_iter()
        .map(|value| match value {
            RawValue::Bit(bit) => bit.into(),
            RawValue::Word(word) => word,
        })
        .collect())
}

impl Plant {
    /// Starts the devices of a site file and waits until they listen.
    pub async fn start(site: &Path, dir: &Path) -> anyhow::Result<Self> {
        Self::start_at(NetworkLocation::loopback()?, site, dir).await
    }

    /// Like [`Plant::start`], at a given network location.
    pub async fn start_at(
        location: NetworkLocation,
        site: &Path,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let NetworkLocation {
            first: control,
            listen,
            command_prefix,
            ..
        } = location;
        let log = dir.join("writes.jsonl");
        let site = site.display().to_string();
        let writes = log.display().to_string();
        let address = format!("{listen}:{}", control.address().port());
        let args = [
            "sim",
            "--site",
            &site,
            "--control",
            &address,
            "--write-log",
            &writes,
        ];
        let process = Process::start_with_prefix(
            "sim",
            &command_prefix,
            &program()?,
            &args,
            &[],
            &dir.join("sim.log"),
        )?;
        let mut plant = Self {
            process,
            control,
            command_prefix,
            log,
            parsed: Mutex::default(),
            http: plain_client_builder().timeout(RESPONSE_TIMEOUT).build()?,
        };
        let ready = wait::until("the simulated devices", wait::SOON, || {
            plant.get("/devices")
        })
        .await;
        plant.process.ensure_running()?;
        ready?;
        Ok(plant)
    }

    /// Returns the writes that the plant has in memory, in order.
    pub async fn writes(&self) -> anyhow::Result<Vec<Write>> {
        let text = self.get("/writes").await?;
        serde_json::from_str(&text).with_context(|| format!("reading {text}"))
    }

    /// Returns all connections so far to single-connection devices, in order.
    pub async fn connections(&self) -> anyhow::Result<Vec<Connection>> {
        let text = self.get("/connections").await?;
        serde_json::from_str(&text).with_context(|| format!("reading {text}"))
    }

    /// Returns every write since the plant started, in order. Reads the write log file, so it
    /// includes writes that the plant has dropped from memory.
    pub fn logged_writes(&self) -> anyhow::Result<Vec<Write>> {
        let (bytes, writes) = &mut *self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        let text = std::fs::read_to_string(&self.log)?;
        // The last line may be incomplete.
        for line in text[*bytes..]
            .split_inclusive('\n')
            .filter(|line| line.ends_with('\n'))
        {
            writes.push(serde_json::from_str(line).with_context(|| line.to_owned())?);
            *bytes += line.len();
        }
        Ok(writes.clone())
    }

    /// Returns a counter of read requests that does not borrow the plant.
    pub fn read_counter(&self) -> ReadCounter {
        ReadCounter {
            http: self.http.clone(),
            url: self.url("/devices"),
        }
    }

    /// Returns the writes so far to one address of a device, in order.
    pub async fn writes_to(
        &self,
        device: &str,
        table: &str,
        address: u16,
    ) -> anyhow::Result<Vec<Write>> {
        let all = self.writes().await?;
        Ok(all
            .into_iter()
            .filter(|w| {
                (w.device.as_str(), w.table.as_str(), w.address) == (device, table, address)
            })
            .collect())
    }

    /// Returns the current values of a device's registers or coils.
    pub async fn read_registers(
        &self,
        device: &str,
        table: &str,
        address: u16,
        count: u16,
    ) -> anyhow::Result<Vec<u16>> {
        let text = self
            .get(&format!(
                "/devices/{device}/registers/{table}/{address}?count={count}"
            ))
            .await?;
        let response: serde_json::Value = serde_json::from_str(&text)?;
        let values = response.get("values").cloned().unwrap_or(response);
        serde_json::from_value(values).with_context(|| format!("reading {text}"))
    }

    /// Writes registers of a device directly, as if from its front panel. This bypasses all nodes,
    /// and works before any node has claimed the device.
    pub async fn write_directly(
        device: SocketAddr,
        register: u16,
        words: &[u16],
    ) -> anyhow::Result<()> {
        let count = u8::try_from(words.len())?;
        let [high, low] = register.to_be_bytes();
        // Modbus TCP: transaction, protocol, length, unit; "write multiple registers", first
        // register, count, byte count.
        let mut request = vec![
            0,
            1,
            0,
            0,
            0,
            7 + 2 * count,
            1,
            16,
            high,
            low,
            0,
            count,
            2 * count,
        ];
        request.extend(words.iter().flat_map(|word| word.to_be_bytes()));
        let mut stream = TcpStream::connect(device).await?;
        stream.write_all(&request).await?;
        let mut response = [0; 12];
        timeout(RESPONSE_TIMEOUT, stream.read_exact(&mut response))
            .await
            .with_context(|| format!("{device} does not respond"))??;
        ensure!(
            response[7] == 16,
            "{device} rejected the write at register {register}: {response:?}"
        );
        Ok(())
    }

    /// Injects a device fault: `no_answer`, `slow:MS`, `exception:CODE`, `garbage`, `disconnect`,
    /// `flood`, `clamp:MAX`, `hang_up:MS` or `stuck`.
    pub async fn fault(&self, device: &str, fault: &str) -> anyhow::Result<()> {
        let response = self
            .http
            .post(self.url(&format!("/devices/{device}/fault")))
            .json(&serde_json::json!({ "fault": fault }))
            .send()
            .await?;
        ensure!(
            response.status().is_success(),
            "{}: {}",
            response.status(),
            response.text().await?
        );
        Ok(())
    }

    /// Clears a device's fault.
    pub async fn clear_fault(&self, device: &str) -> anyhow::Result<()> {
        let response = self
            .http
            .delete(self.url(&format!("/devices/{device}/fault")))
            .send()
            .await?;
        ensure!(
            response.status().is_success(),
            "{}: {}",
            response.status(),
            response.text().await?
        );
        Ok(())
    }

    /// Returns the command prefix that runs a program in the plant's network namespace.
    pub fn command_prefix(&self) -> &[String] {
        &self.command_prefix
    }

    /// Returns the plant's process.
    pub fn process(&self) -> &Process {
        &self.process
    }

    async fn get(&self, path: &str) -> anyhow::Result<String> {
        let response = self.http.get(self.url(path)).send().await?;
        let status = response.status();
        let text = response.text().await?;
        ensure!(status.is_success(), "{path}: {status}: {text}");
        Ok(text)
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.control.address())
    }
}
