//! Measures how far a distant node's copy of the history is behind the devices. The values are
//! random, so they cannot be compressed.

use super::distant::{self, DELAY};
use super::row;
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_tests::distribution::Distribution;
use labkeeper_tests::harness::history::{SampleHistory, now_ms, query};
use labkeeper_tests::{Client, Lab, Setup};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{BuildHasher as _, RandomState};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Each segment has one device, which is polled ten times a second.
const SEGMENTS: usize = 4;
const TAGS_PER_SEGMENT: usize = 500;
const SAMPLES_PER_S: usize = SEGMENTS * TAGS_PER_SEGMENT * 10;
/// The transfers need this long to measure the round trip and to reach their size.
const WARM_UP: Duration = Duration::from_secs(10);
/// The duration of the measurement. It covers three measurements of the round trip, during which
/// the transfers pause.
const SECONDS: i64 = 30;
/// The copy grows once a second, so this interval finds its greatest lag to within a tenth.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn measure(dir: &Path) -> anyhow::Result<String> {
    let mut tasks = JoinSet::new();
    let lab = Lab::empty().segment("hall", "lab-a").bank("hall", "bank")?;
    let cluster = distant::start(Setup::new(2, lab).in_dir(dir.to_path_buf()), &mut tasks).await?;
    // These devices are added afterwards, because the simulated plant serves all devices of the lab
    // that it starts with.
    std::fs::write(
        cluster.site_file(),
        cluster.lab().site_toml().to_owned() + &start_devices(&mut tasks).await?,
    )?;
    cluster.apply().await?;
    let started_ms = now_ms()?;
    sleep(WARM_UP).await;
    let copy = &cluster.nodes[1].client;
    let from_ms = now_ms()?;
    let mut lags = Distribution::default();
    while now_ms()? < from_ms + SECONDS * 1_000 {
        lags.add(lag(copy, started_ms).await?);
        sleep(CHECK_INTERVAL).await;
    }
    let mut samples = 0;
    for segment in 0..SEGMENTS {
        let name = format!("area-{segment}");
        ensure!(
            cluster.owner(&name).await? == 0,
            "the distant node has taken over {name}: use an idle host"
        );
        let histories = stored(
            &cluster.nodes[0].client,
            &format!("{name}/noise-{segment}/*"),
            from_ms,
        )
        .await?;
        // The owner may not have written the last second yet.
        let is_counted =
            |time_ms: &i64| (from_ms..from_ms + (SECONDS - 2) * 1_000).contains(time_ms);
        samples += histories
            .values()
            .flat_map(|history| &history.samples)
            .filter(|sample| is_counted(&sample.time_ms))
            .count();
    }
    cluster.finish()?;
    let rate = samples as f64 / (SECONDS - 2) as f64;
    ensure!(
        rate >= 0.95 * SAMPLES_PER_S as f64,
        "only {rate:.0} samples a second were recorded: use an idle host"
    );
    let measurement = format!(
        "age of the newest sample in a copy, at {rate:.0} samples a second and a round trip of {DELAY:?}"
    );
    Ok(row(&measurement, &lags.to_string(), "3000 ms"))
}

/// Returns the age of a node's newest sample, in the segment that is furthest behind.
async fn lag(node: &Client, since_ms: i64) -> anyhow::Result<Duration> {
    let histories = stored(node, "*/*/n0", since_ms).await?;
    let newest_ms: Vec<i64> = histories
        .values()
        .filter_map(|history| Some(history.samples.last()?.time_ms))
        .collect();
    ensure!(
        newest_ms.len() == SEGMENTS,
        "the copy has samples of {} segments",
        newest_ms.len()
    );
    let oldest_ms = newest_ms.into_iter().min().context("there is no segment")?;
    Ok(Duration::from_millis(now_ms()?.abs_diff(oldest_ms)))
}

/// Returns the samples that a node has itself.
async fn stored(
    node: &Client,
    selector: &str,
    from_unix_ms: i64,
) -> anyhow::Result<BTreeMap<String, SampleHistory>> {
    let selectors = vec![selector.to_owned()];
    query(
        node,
        v1::QueryHistoryRequest {
            selectors,
            from_unix_ms,
            passed_on: true,
            ..Default::default()
        },
    )
    .await
}

/// Starts the devices in `tasks`, and returns their configuration. Their segments are at home on
/// the first node.
async fn start_devices(tasks: &mut JoinSet<()>) -> anyhow::Result<String> {
    let mut text = String::new();
    for segment in 0..SEGMENTS {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        writeln!(text, "[segments.area-{segment}]\nhome = 'lab-a'")?;
        writeln!(
            text,
            "[devices.noise-{segment}]\nsegment = 'area-{segment}'\naddress = '{}'",
            listener.local_addr()?
        )?;
        writeln!(
            text,
            "driver = 'modbus-tcp'\npoll = '100ms'\ntimeout = '300ms'"
        )?;
        for n in 0..TAGS_PER_SEGMENT {
            writeln!(
                text,
                "tags.n{n} = {{ register = 'input:{}', type = 'u32' }}",
                2 * n
            )?;
        }
        tasks.spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                tokio::spawn(answer_with_noise(connection));
            }
        });
    }
    Ok(text)
}

/// Answers each Modbus read with random registers, until the connection closes.
async fn answer_with_noise(mut connection: TcpStream) -> anyhow::Result<()> {
    let mut request = [0_u8; 12];
    loop {
        connection.read_exact(&mut request).await?;
        let [id_high, id_low, .., unit, function, _, _, _, registers] = request;
        let bytes = 2 * registers;
        let random = RandomState::new();
        let mut response = vec![id_high, id_low, 0, 0, 0, 3 + bytes, unit, function, bytes];
        response.extend((0..bytes).map(|n| random.hash_one(n).to_le_bytes()[0]));
        connection.write_all(&response).await?;
    }
}
