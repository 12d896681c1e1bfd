//! Many who watch the same tags: all end with the same values, what has not changed is not sent, and one who stops reading is in nobody's way.

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{Sample, TagSample, WatchTagsRequest, WatchTagsResponse};
use labkeeper_tests::plant::Plant;
use labkeeper_tests::{Cluster, Lab, Node, usage, wait};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

/// Tags that look at one register, so that writing it changes them all. At ten polls a second, each watcher is told of a megabyte a second.
const TAGS: usize = 2_000;
const SELECTOR: &str = "cryo/bank/seen-*";
/// A poll reads each tag; the register is written as often as it is polled.
const POLL: Duration = Duration::from_millis(100);
/// Who stops reading.
const STUCK: usize = 50;
/// How long nothing is read: each watcher would be told of some 5 MB by then, and all of them of 250 MB.
const STUCK_POLLS: usize = 50;
/// What a node's memory may grow by in that time, whoever watches: a fifth of what would wait if each watcher had samples of its own waiting. A
/// queue of bytes that all of them share would take less, and is not noticed here.
const GROWTH_MAX: u64 = 50 << 20;

fn lab() -> anyhow::Result<Lab> {
    let mut tags = String::new();
    for tag in 0..TAGS {
        writeln!(tags, "seen-{tag:04} = {{ register = \"holding:0\", type = \"u32\", record = false }}")?;
    }
    Lab::empty().segment("cryo", "lab-a").device("cryo", "bank", "bank", &tags)
}

/// A connection whose streams take 64 kB each before somebody reads them.
pub(crate) async fn connect(node: &Node) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.grpc.address()))?;
    Ok(endpoint.tcp_nodelay(true).initial_stream_window_size(65_535).connect().await?)
}

struct Watcher {
    stream: Streaming<WatchTagsResponse>,
    values: BTreeMap<String, Sample>,
}

impl Watcher {
    async fn new(channel: &Channel, rate_hz_max: u32) -> anyhow::Result<Self> {
        let request = WatchTagsRequest { selectors: vec![SELECTOR.into()], rate_hz_max, ..Default::default() };
        let stream = TagServiceClient::new(channel.clone()).watch_tags(request).await?.into_inner();
        Ok(Self { stream, values: BTreeMap::new() })
    }

    /// Takes the next message; how many samples are in it.
    async fn read(&mut self) -> anyhow::Result<usize> {
        let message = tokio::time::timeout(wait::SOON, self.stream.next()).await.context("silence")?.context("the stream goes on")??;
        let samples = message.samples.len();
        self.values.extend(message.readings.into_iter().filter_map(|reading| Some((reading.tag, reading.sample?))));
        for TagSample { tag, sample } in message.samples {
            self.values.insert(tag, sample.context("a sample")?).context("a sample of a tag that was read before")?;
        }
        Ok(samples)
    }

    /// Reads on until every tag has this value.
    async fn until(&mut self, value: u64) -> anyhow::Result<()> {
        let is_there = |sample: &Sample| sample.value.as_ref().and_then(|value| value.kind.as_ref()) == Some(&Kind::Unsigned(value));
        let read = async {
            while self.values.len() < TAGS || !self.values.values().all(is_there) {
                self.read().await?;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(wait::SOON, read).await.with_context(|| format!("not every tag became {value}"))?
    }
}

async fn turn(device: SocketAddr, value: u16) -> anyhow::Result<()> {
    Plant::turn_by_hand(device, 0, &[0, value]).await
}

#[tokio::test]
async fn all_watchers_end_with_the_same_values_and_what_has_not_changed_is_not_sent() -> anyhow::Result<()> {
    let cluster = Cluster::with_lab(1, lab()?).await?;
    let device = *cluster.lab().devices().first().context("a device")?;
    let channel = connect(&cluster.nodes[0]).await?;
    let mut watchers = vec![Watcher::new(&channel, 50).await?, Watcher::new(&channel, 10).await?, Watcher::new(&channel, 10).await?];
    watchers[0].until(0).await?;
    // The last one reads nothing yet.
    for value in 1..=30 {
        turn(device, value).await?;
        for watcher in &mut watchers[..2] {
            watcher.until(value.into()).await?;
        }
    }
    let mut late = Watcher::new(&channel, 10).await?;
    late.until(30).await?;
    for watcher in &mut watchers {
        watcher.until(30).await?;
    }
    let answered = cluster.nodes[0].client.readings(SELECTOR).await?;
    let value = |sample: &Sample| (sample.value.clone(), sample.quality);
    let answered: BTreeMap<_, _> = answered.into_iter().filter_map(|reading| Some((reading.tag, value(&reading.sample?)))).collect();
    for watcher in watchers.iter().chain([&late]) {
        let told: BTreeMap<_, _> = watcher.values.iter().map(|(tag, sample)| (tag.clone(), value(sample))).collect();
        assert_eq!(told, answered);
    }

    // Each poll reads all of it again.
    let (began, mut told) = (Polls::of(&cluster.nodes[0]).await?.readings, 0);
    while Polls::of(&cluster.nodes[0]).await?.readings - began < 30 * TAGS {
        told += watchers[0].read().await?;
    }
    assert!(told < 10 * TAGS, "told of {told} samples in three seconds in which nothing changed");
    cluster.finish()
}

#[tokio::test]
async fn watchers_who_stop_reading_delay_no_poll_and_take_no_memory() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(1, lab()?).await?;
    let device = *cluster.lab().devices().first().context("a device")?;
    let channel = connect(&cluster.nodes[0]).await?;
    let mut stuck = Vec::new();
    for _ in 0..STUCK {
        stuck.push(Watcher::new(&channel, 10).await?);
    }
    let process = cluster.nodes[0].process()?.id();
    let (mut value, mut polls) = (0, Polls::of(&cluster.nodes[0]).await?);
    let (before, began) = (usage::resident_bytes(process)?, polls);
    let end = tokio::time::Instant::now() + 2 * wait::SOON;
    let mut in_time = false;
    while polls.readings - began.readings < STUCK_POLLS * TAGS || !in_time {
        ensure!(tokio::time::Instant::now() < end, "polls stand still or are late: {began:?}, then {polls:?}");
        // Two seconds of polls: a machine that runs other tests delays some of them, and a node that waits for a reader all.
        for _ in 0..20 {
            value += 1;
            turn(device, value).await?;
            tokio::time::sleep(POLL).await;
        }
        let now = Polls::of(&cluster.nodes[0]).await?;
        in_time |= now.readings - polls.readings >= 10 * TAGS && now.late - polls.late < 10;
        polls = now;
    }
    let growth = usage::resident_bytes(process)?.saturating_sub(before);
    println!("{began:?}, then {polls:?}; memory grew by {} kB", growth / 1024);
    assert!(growth < GROWTH_MAX, "memory grew by {growth} bytes while {STUCK} watchers read nothing");
    for watcher in &mut stuck {
        watcher.until(value.into()).await?;
    }
    cluster.finish()
}

/// What a node says of its polls.
#[derive(Clone, Copy, Debug)]
struct Polls {
    readings: usize,
    /// Polls that began late, or not at all.
    late: usize,
}

impl Polls {
    async fn of(node: &Node) -> anyhow::Result<Self> {
        let (_, text) = node.client.get("/metrics").await?;
        let figure = |name: &str| {
            let line = text.lines().find(|line| line.starts_with(name)).with_context(|| format!("no {name} in {text}"))?;
            anyhow::Ok(line.rsplit(' ').next().unwrap_or_default().parse::<usize>()?)
        };
        let late = figure("labkeeper_bus_polls_late")? + figure("labkeeper_bus_polls_skipped")?;
        Ok(Self { readings: figure("labkeeper_samples_total")?, late })
    }
}
