//! Tests many clients that watch the same tags. All end with the same values, unchanged values are
//! not sent, and a client that stops reading affects no other.

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{Sample, TagSample, WatchTagsRequest, WatchTagsResponse};
use labkeeper_tests::harness::plant::Plant;
use labkeeper_tests::harness::{usage, wait};
use labkeeper_tests::{Cluster, Lab, Node, timing};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// The number of tags. All read the same register, so one write changes them all. At ten polls a
/// second, each watcher receives 1 MB/s.
const TAGS: usize = 2_000;
const SELECTOR: &str = "cryo/bank/seen-*";
/// The poll interval. Each poll reads every tag, and the test writes the register at the same rate.
const POLL: Duration = Duration::from_millis(100);
/// The number of watchers that stop reading.
const STALLED_WATCHERS: usize = 50;
/// The number of polls during which the stalled watchers do not read. In that time about 5 MB are
/// due for each watcher, 250 MB in total.
const STALLED_POLLS: usize = 50;
/// The allowed growth of the node's memory while the watchers are stalled. It is a fifth of the
/// memory that a separate queue per watcher would take. One queue shared by all watchers would take
/// less, and this test would not detect it.
const GROWTH_MAX: u64 = 50 << 20;

fn lab() -> anyhow::Result<Lab> {
    let mut tags = String::new();
    for tag in 0..TAGS {
        writeln!(
            tags,
            "seen-{tag:04} = {{ register = \"holding:0\", type = \"u32\", record = false }}"
        )?;
    }
    Lab::empty()
        .segment("cryo", "lab-a")
        .device("cryo", "bank", "bank", &tags)
}

/// Opens a connection whose streams each buffer 64 kB of unread data.
pub(crate) async fn connect(node: &Node) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.grpc.address()))?;
    Ok(endpoint
        .tcp_nodelay(true)
        .initial_stream_window_size(65_535)
        .connect()
        .await?)
}

struct Watcher {
    stream: Streaming<WatchTagsResponse>,
    values: BTreeMap<String, Sample>,
}

impl Watcher {
    async fn new(channel: &Channel, rate_hz_max: u32) -> anyhow::Result<Self> {
        let request = WatchTagsRequest {
            selectors: vec![SELECTOR.into()],
            rate_hz_max,
            ..Default::default()
        };
        let stream = TagServiceClient::new(channel.clone())
            .watch_tags(request)
            .await?
            .into_inner();
        Ok(Self {
            stream,
            values: BTreeMap::new(),
        })
    }

    /// Reads the next message and returns the number of samples in it.
    async fn read(&mut self) -> anyhow::Result<usize> {
        let message = tokio::time::timeout(wait::SOON, self.stream.next())
            .await
            .context("no message arrived")?
            .context("the stream ended")??;
        let samples = message.samples.len();
        self.values.extend(
            message
                .readings
                .into_iter()
                .filter_map(|reading| Some((reading.tag, reading.sample?))),
        );
        for TagSample { tag, sample } in message.samples {
            self.values
                .insert(tag, sample.context("a sample")?)
                .context("got a sample for a tag that was not in the snapshot")?;
        }
        Ok(samples)
    }

    /// Reads until every tag has the given value.
    async fn read_until(&mut self, value: u64) -> anyhow::Result<()> {
        let has_value = |sample: &Sample| {
            sample.value.as_ref().and_then(|value| value.kind.as_ref())
                == Some(&Kind::Unsigned(value))
        };
        let read = async {
            while self.values.len() < TAGS || !self.values.values().all(has_value) {
                self.read().await?;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(wait::SOON, read)
            .await
            .with_context(|| format!("not every tag became {value}"))?
    }
}

async fn set_register(device: SocketAddr, value: u16) -> anyhow::Result<()> {
    Plant::write_directly(device, 0, &[0, value]).await
}

#[tokio::test]
async fn watchers_converge_and_unchanged_values_are_not_sent() -> anyhow::Result<()> {
    let cluster = Cluster::with_lab(1, lab()?).await?;
    let device = *cluster.lab().devices().first().context("a device")?;
    let channel = connect(&cluster.nodes[0]).await?;
    let mut watchers = vec![
        Watcher::new(&channel, 50).await?,
        Watcher::new(&channel, 10).await?,
        Watcher::new(&channel, 10).await?,
    ];
    watchers[0].read_until(0).await?;
    // The last watcher does not read yet.
    for value in 1..=30 {
        set_register(device, value).await?;
        for watcher in &mut watchers[..2] {
            watcher.read_until(value.into()).await?;
        }
    }
    let mut late_watcher = Watcher::new(&channel, 10).await?;
    late_watcher.read_until(30).await?;
    for watcher in &mut watchers {
        watcher.read_until(30).await?;
    }
    let queried = cluster.nodes[0].client.readings(SELECTOR).await?;
    let value = |sample: &Sample| (sample.value.clone(), sample.quality);
    let queried: BTreeMap<_, _> = queried
        .into_iter()
        .filter_map(|reading| Some((reading.tag, value(&reading.sample?))))
        .collect();
    for watcher in watchers.iter().chain([&late_watcher]) {
        let received: BTreeMap<_, _> = watcher
            .values
            .iter()
            .map(|(tag, sample)| (tag.clone(), value(sample)))
            .collect();
        assert_eq!(received, queried);
    }

    // Every poll reads all tags again, but no value changes.
    let initial = PollMetrics::of(&cluster.nodes[0]).await?.readings;
    let mut received = 0;
    while PollMetrics::of(&cluster.nodes[0]).await?.readings - initial < 30 * TAGS {
        received += watchers[0].read().await?;
    }
    assert!(
        received < 10 * TAGS,
        "received {received} samples in three seconds without any change"
    );
    cluster.finish()
}

#[tokio::test]
async fn stalled_watchers_delay_no_poll_and_use_no_extra_memory() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(1, lab()?).await?;
    let device = *cluster.lab().devices().first().context("a device")?;
    let channel = connect(&cluster.nodes[0]).await?;
    let mut stalled = Vec::new();
    for _ in 0..STALLED_WATCHERS {
        stalled.push(Watcher::new(&channel, 10).await?);
    }
    let pid = cluster.nodes[0].process()?.id();
    let mut value = 0;
    let mut polls = PollMetrics::of(&cluster.nodes[0]).await?;
    let before = usage::resident_bytes(pid)?;
    let initial = polls;
    let end = tokio::time::Instant::now() + 2 * wait::SOON;
    let mut needs_polls_on_time = timing::is_checked();
    while polls.readings - initial.readings < STALLED_POLLS * TAGS || needs_polls_on_time {
        ensure!(
            tokio::time::Instant::now() < end,
            "polls have stopped or are late: {initial:?}, then {polls:?}"
        );
        // Observe two seconds of polls. A busy host delays some of them. A node that blocks on a
        // watcher would delay all of them.
        for _ in 0..20 {
            value += 1;
            set_register(device, value).await?;
            tokio::time::sleep(POLL).await;
        }
        let current = PollMetrics::of(&cluster.nodes[0]).await?;
        needs_polls_on_time &=
            current.readings - polls.readings < 10 * TAGS || current.late - polls.late >= 10;
        polls = current;
    }
    let growth = usage::resident_bytes(pid)?.saturating_sub(before);
    println!(
        "{initial:?}, then {polls:?}; memory grew by {} kB",
        growth / 1024
    );
    assert!(
        growth < GROWTH_MAX,
        "memory grew by {growth} bytes while {STALLED_WATCHERS} watchers read nothing"
    );
    for watcher in &mut stalled {
        watcher.read_until(value.into()).await?;
    }
    cluster.finish()
}

/// A node's polling metrics.
#[derive(Clone, Copy, Debug)]
struct PollMetrics {
    readings: usize,
    /// Polls that started late or were skipped.
    late: usize,
}

impl PollMetrics {
    async fn of(node: &Node) -> anyhow::Result<Self> {
        let (_, text) = node.client.get("/metrics").await?;
        let metric = |name: &str| {
            let line = text
                .lines()
                .find(|line| line.starts_with(name))
                .with_context(|| format!("no {name} in {text}"))?;
            anyhow::Ok(
                line.rsplit(' ')
                    .next()
                    .unwrap_or_default()
                    .parse::<usize>()?,
            )
        };
        let late = metric("labkeeper_bus_polls_late")? + metric("labkeeper_bus_polls_skipped")?;
        Ok(Self {
            readings: metric("labkeeper_samples_total")?,
            late,
        })
    }
}
