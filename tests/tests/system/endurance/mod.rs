//! Everything at once, for an hour: the days and the judgement of `chaos.rs`, on five nodes and then on three, with a device of every driver, a
//! page, slow subscribers and Python clients, and with full disks, rolling restarts, and nodes that leave and join.
//!
//! ```text
//!   all work while the nemesis takes its steps ── all rest ── the judges ── a new value, which all who watch must come to show ── the next day
//! ```
//! `LABKEEPER_MINUTES` says for how long, `LABKEEPER_SEED` repeats the faults and their times, `LABKEEPER_NODES=5` leaves the other size out, and
//! `LABKEEPER_WRITE=docs/benchmarks.md` writes what was endured.

#![expect(clippy::print_stdout, reason = "an hour shows its progress")]

mod guests;
mod instruments;
mod subscriber;

use crate::chaos::Days;
use anyhow::{Context as _, bail};
use futures::future::join_all;
use guests::Guest;
use instruments::Instruments;
use labkeeper_tests::doers::desk;
use labkeeper_tests::network::namespaces;
use labkeeper_tests::outage::until_controlled_at_last;
use labkeeper_tests::{Cluster, Lab, Step, Who, chance, clocks, load, machine, page, scenario, usage};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use subscriber::Subscriber;
use tokio::sync::watch;

/// Set to the number of days so far, and by nobody else.
const CALENDAR: &str = "cryo/bank-cryo/s09";
/// A disk that is to run out: well above the 2 GiB of room that the history wants. Only what is on it takes memory.
const DISK_MIB: u32 = 8 << 10;

#[tokio::test]
#[ignore = "it takes an hour: `make endurance`"]
async fn every_driver_and_client_comes_through_every_fault() -> anyhow::Result<()> {
    namespaces::allowed().context("the endurance run cuts links and mounts disks")?;
    let minutes: u32 = std::env::var("LABKEEPER_MINUTES").map_or(Ok(60), |text| text.parse()).context("MINUTES is a whole number")?;
    let sizes: &[u8] = match std::env::var("LABKEEPER_NODES").unwrap_or_default().as_str() {
        // The harder half first: it fails sooner.
        "" => &[5, 3],
        "3" => &[3],
        "5" => &[5],
        other => bail!("LABKEEPER_NODES={other}: there are 3 and 5"),
    };
    let ((seed, _), began, mut sites) = (chance::from_environment(), Instant::now(), Vec::new());
    for &nodes in sizes {
        // Its own, so that its days do not depend on how many the other size had time for.
        let mut chance = StdRng::seed_from_u64(seed ^ u64::from(nodes));
        let end = Instant::now() + Duration::from_secs(60 / sizes.len() as u64) * minutes;
        loop {
            let (mut cluster, instruments) = Instruments::start(nodes.into(), lab()?).await?;
            let report = instruments.play_during(Box::pin(endure(&mut cluster, &instruments, (seed, &mut chance), end))).await;
            let report = report.with_context(|| format!("LABKEEPER_SEED={seed} LABKEEPER_NODES={nodes}"))?;
            cluster.finish()?;
            println!("{report}");
            sites.push(report);
            if Instant::now() >= end {
                break;
            }
        }
    }
    let (minutes, machine, load) = (began.elapsed().as_secs() / 60, machine::describe(), machine::load_average());
    let verdict = format!("{minutes} minutes without a violation, on {machine}, at a load of {load}.");
    println!("{verdict}");
    if let Some(path) = std::env::var_os("LABKEEPER_WRITE") {
        page::write_section(Path::new(&path), "endurance", &format!("{verdict}\n\n{}", sites.join("\n")))?;
    }
    Ok(())
}

fn lab() -> anyhow::Result<Lab> {
    guests::furnish(clocks::furnish(desk::furnish(Lab::for_bad_days()?)?, clocks::rate(), "")?)
}

/// One round of days, and more until the end; what was endured.
async fn endure(
    cluster: &mut Cluster,
    instruments: &Instruments,
    (seed, chance): (u64, &mut StdRng),
    end: Instant,
) -> anyhow::Result<String> {
    let nodes = cluster.nodes.len();
    let (mut site, mut kinds, mut day) = (Site::open(cluster, instruments).await?, BTreeMap::<&str, u32>::new(), 0);
    while day < scenario::ROUND || (Instant::now() < end && day < desk::DAYS_MAX) {
        let (kind, steps) = scenario::day_in_turn(day, chance);
        let told = format!("{nodes} nodes, day {day}, {kind}: {:?}", &steps[..steps.len() - scenario::repair().len()]);
        println!("{:>5} s left; {told}", end.saturating_duration_since(Instant::now()).as_secs());
        site.with_disks_for(&steps, day).await.context(told)?;
        *kinds.entry(kind).or_default() += 1;
        day += 1;
    }
    let skipped: u64 = site.subscribers.iter().map(Subscriber::skipped).sum();
    anyhow::ensure!(skipped > 0, "no subscriber was slow enough to miss a sample");
    let rows = [
        ("days", kinds.iter().map(|(kind, count)| format!("{kind} {count}")).collect::<Vec<_>>().join(", ")),
        ("setpoints acknowledged", site.days.oracle.len().to_string()),
        ("people", site.days.desk.to_string()),
        ("values verified at each driver's device", (site.value - instruments::FIRST).to_string()),
        ("Python clients", site.python.said.clone()),
        ("samples that slow subscribers skipped", skipped.to_string()),
        ("most memory of a node after a day", format!("{} MiB", site.resident_bytes_max >> 20)),
    ];
    let rows = rows.map(|(what, figure)| format!("| {what} | {figure} |\n")).concat();
    Ok(format!("### {nodes} nodes\n\n| what | how much |\n|---|---|\n{rows}\n{}", site.days.end(site.cluster, day, seed).await?))
}

/// A site, and everybody who stays with it from day to day.
struct Site<'a> {
    cluster: &'a mut Cluster,
    instruments: &'a Instruments,
    days: Days,
    page: Guest,
    python: Guest,
    subscribers: Vec<Subscriber>,
    /// What the instruments are set to next.
    value: u64,
    resident_bytes_max: u64,
}

impl<'a> Site<'a> {
    async fn open(cluster: &'a mut Cluster, instruments: &'a Instruments) -> anyhow::Result<Self> {
        cluster.settled().await?;
        let (days, mut page, mut python) = (Days::begin(cluster).await?, Guest::page(cluster)?, Guest::python(cluster)?);
        tokio::try_join!(page.tell("0"), python.tell("rest"))?;
        let mut subscribers = Vec::new();
        for node in &mut cluster.nodes {
            subscribers.push(Subscriber::at(node).await?);
        }
        Ok(Self { cluster, instruments, days, page, python, subscribers, value: instruments::FIRST, resident_bytes_max: 0 })
    }

    /// A day. A disk that runs out is in memory, so a node has it for that day only: on all others its syncs take their real time.
    async fn with_disks_for(&mut self, steps: &[Step], day: u32) -> anyhow::Result<()> {
        let full = steps.iter().find_map(|step| if let Step::DiskRunsOut(Who::Node(at)) = step { Some(*at) } else { None });
        let Some(at) = full else { return self.live(steps, day).await };
        self.cluster.nodes[at].stop().await?;
        self.days.nemesis.small_disk(self.cluster, at, DISK_MIB)?;
        self.start(at).await?;
        self.live(steps, day).await?;
        self.cluster.nodes[at].stop().await?;
        self.days.nemesis.usual_disk(self.cluster, at)?;
        self.start(at).await
    }

    async fn start(&mut self, at: usize) -> anyhow::Result<()> {
        self.cluster.nodes[at].start().await?;
        self.cluster.at_home().await?;
        self.subscribers[at].follow(&mut self.cluster.nodes[at]).await
    }

    async fn live(&mut self, steps: &[Step], day: u32) -> anyhow::Result<()> {
        let (clients, (done, is_done)) = (self.cluster.clients(), watch::channel(false));
        self.python.tell("work").await?;
        let (seen, value, _) = tokio::join!(
            load::beside(done, Box::pin(self.days.pass(self.cluster, steps, day))),
            instruments::drive(&clients, self.value, &is_done),
            join_all(self.subscribers.iter_mut().map(|subscriber| subscriber.dawdle(is_done.clone()))),
        );
        let seen = seen?;
        self.value = value?;
        self.python.tell("rest").await?;

        let judged = self.days.judge(self.cluster, seen).await?;
        self.instruments.judge(self.cluster, self.value)?;
        self.python.tell(&format!("judge {}", guests::steps(self.cluster).await?)).await?;
        let date = u64::from(day) + 1;
        until_controlled_at_last(&clients, CALENDAR, date, Instant::now()).await?;
        self.page.tell(&date.to_string()).await?;
        for (subscriber, node) in self.subscribers.iter_mut().zip(&mut self.cluster.nodes) {
            subscriber.follow(node).await?;
            subscriber.catch_up(date).await.with_context(|| format!("the slow subscriber of {}", node.name))?;
            self.resident_bytes_max = self.resident_bytes_max.max(usage::resident_bytes(node.process()?.id())?);
        }
        println!("      {judged}; Python: {}; the page: {}", self.python.said, self.page.said);
        Ok(())
    }
}
