//! Runs a NATS server, a publisher and subscribers. They use the wire protocol directly, because a
//! client library would cost each subscriber more CPU time than the server spends on it.
//!
//! All values have the same encoded size, so a subscriber counts values by counting bytes.

use super::{RATE_HZ, TAGS, Tally, unix_ns};
use anyhow::Context as _;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::wait;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{MissedTickBehavior, interval};

/// The byte that precedes a value's timestamp. It occurs nowhere else.
const TIME_MARKER: u8 = b'@';
/// The number of digits of a Unix time in nanoseconds, until the year 2286.
const TIME_DIGITS: usize = 19;

/// Starts a private server on loopback. It is killed on drop.
pub(super) async fn start(dir: &Path) -> anyhow::Result<(Child, SocketAddr)> {
    let port = Port::reserve()?;
    let address = port.address();
    let log = std::fs::File::create(dir.join("nats.log"))?;
    let server = Command::new("setpriv")
        .args([
            "--pdeathsig",
            "KILL",
            "nats-server",
            "--addr",
            "127.0.0.1",
            "--port",
            &address.port().to_string(),
        ])
        .stdout(Stdio::null())
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .context("`make bench` installs nats-server")?;
    wait::until("nats-server", wait::SOON, || async {
        Ok(TcpStream::connect(address).await?)
    })
    .await?;
    Ok((server, address))
}

/// Returns the server's name and version.
pub(super) fn version() -> String {
    let output = std::process::Command::new("nats-server")
        .arg("--version")
        .output();
    output
        .map(|output| {
            String::from_utf8_lossy(&output.stdout)
                .trim()
                .replace(": v", " ")
        })
        .unwrap_or_default()
}

/// Encodes one value: name, quality, time and number. It forms either a whole message or one entry
/// of a batch.
fn encode_value(tag: usize, number: u32, into: &mut Vec<u8>) {
    // Writing into a Vec cannot fail.
    let _ = write!(
        into,
        "hall.rack.value-{tag:04} GOOD {}{:019} {number:010}",
        char::from(TIME_MARKER),
        unix_ns()
    );
}

/// Publishes all values at the target rate, indefinitely.
pub(super) async fn publish(server: SocketAddr, is_batched: bool) -> anyhow::Result<()> {
    let (mut from_server, mut to_server) = TcpStream::connect(server).await?.into_split();
    to_server
        .write_all(b"CONNECT {\"verbose\":false}\r\n")
        .await?;
    // Discard the server's output, so that its buffer does not fill up.
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut tokio::io::sink()).await });
    let mut ticks = interval(Duration::from_secs(1) / RATE_HZ);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for number in 0.. {
        ticks.tick().await;
        let mut messages = vec![];
        let mut values = vec![];
        for tag in 0..TAGS {
            encode_value(tag, number, &mut values);
            if !is_batched || tag + 1 == TAGS {
                let _ = write!(
                    messages,
                    "PUB hall.{:04} {}\r\n",
                    if is_batched { 0 } else { tag },
                    values.len()
                );
                messages.append(&mut values);
                messages.extend_from_slice(b"\r\n");
            }
        }
        to_server.write_all(&messages).await?;
    }
    Ok(())
}

/// Receives and counts values until it is cancelled.
pub(super) async fn subscribe(
    server: SocketAddr,
    is_batched: bool,
    tally: Arc<Tally>,
) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(server).await?;
    stream
        .write_all(b"CONNECT {\"verbose\":false}\r\nSUB hall.> 1\r\n")
        .await?;
    let mut entry = vec![];
    encode_value(0, 0, &mut entry);
    // Each message adds its subject, subscription id, length and two line ends. For a batch, this
    // overhead is negligible.
    let size = entry.len()
        + if is_batched {
            0
        } else {
            format!("MSG hall.0000 1 {}\r\n\r\n", entry.len()).len()
        };
    let mut buffer = vec![0; 256 * 1024];
    let mut bytes = 0;
    loop {
        let read = stream.read(&mut buffer).await?;
        anyhow::ensure!(read > 0, "the server has closed the connection");
        bytes += read;
        tally.add((bytes / size) as u64);
        bytes %= size;
        let time = buffer[..read]
            .iter()
            .rposition(|byte| *byte == TIME_MARKER)
            .and_then(|at| buffer[..read].get(at + 1..=at + TIME_DIGITS));
        if let Some(time) = time.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok()) {
            tally.add_latency(time);
        }
    }
}
