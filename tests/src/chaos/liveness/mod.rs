//! The liveness invariant: failover works, and no outage is silent.
//!
//! 1. If a healthy majority exists and one of its nodes reaches the devices, every segment is
//!    polled and commands work within 10 s, and both keep working.
//! 2. If a segment is not controlled for 5 s, for whatever reason, an alarm names the segment and
//!    the real cause.
//!
//! The [`Monitor`] collects evidence while a scenario runs: the simulated devices' own records, a
//! client's results, and the alarms that each node shows. The [`checker`] compares it with the
//! faults that the nemesis injected.

pub mod checker;

use crate::chaos::nemesis::now_ns;
use crate::chaos::outage::first_success;
use crate::harness::alarms;
use crate::harness::client::setpoint;
use crate::harness::plant::ReadCounter;
use crate::{Client, Cluster, Lab, Nemesis};
use anyhow::{Context as _, ensure};
use checker::{ActiveAlarm, Record, SegmentRecord};
use futures::future::join_all;
use labkeeper_proto::v1::{self, CommandState, value::Kind};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The segments of the standard lab.
const SEGMENTS: [&str; 3] = ["cryo", "furnace", "vacuum"];
/// The setpoint that only the monitor sets, in each segment's register bank.
const TAG: &str = "s10";
/// The first register of that setpoint.
const REGISTER: u16 = 20;
/// The pause between two samples, which determines the resolution. It is a twentieth of the
/// shortest time limit in the invariant.
const SAMPLE_EVERY: Duration = Duration::from_millis(250);
/// How long a client waits for one node before it also tries the next. This is several times the
/// latency of a verified command.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// Timeout for one response. A frozen node sends none.
const RESPONSE_MAX: Duration = Duration::from_secs(1);

/// Adds a device to each segment that shows whether the segment is polled.
///
/// The device gets no commands, so each read is a poll. It serves only one connection, so a former
/// owner does not poll it.
pub fn add_devices(mut lab: Lab) -> anyhow::Result<Lab> {
    for segment in SEGMENTS {
        let device = polled_device(segment);
        lab = lab
            .device(
                segment,
                &device,
                "bank",
                "level = { register = \"input:0\", type = \"u16\" }\n",
            )?
            .device_key(&device, "fence = \"single_connection\"");
    }
    Ok(lab)
}

fn polled_device(segment: &str) -> String {
    format!("solo-{segment}")
}

/// Observes a cluster whose lab has the devices of [`add_devices`].
#[derive(Debug)]
pub struct Monitor {
    names: Vec<String>,
    clients: Vec<Client>,
    reads: ReadCounter,
    observed: RefCell<Observations>,
}

/// The monitor's observations. Times are UTC, in nanoseconds since 1970.
#[derive(Debug, Default)]
pub struct Observations {
    span: Range<i64>,
    /// For each segment, the times at which the read counter of its device had grown.
    polls: BTreeMap<&'static str, Vec<i64>>,
    /// For each segment, the time and value of every setpoint that was reported as verified.
    verified: BTreeMap<&'static str, Vec<(i64, u32)>>,
    alarms: Vec<ActiveAlarm>,
}

impl Monitor {
    /// Creates a monitor. It does not borrow the cluster, so the nemesis can borrow the cluster
    /// mutably.
    pub fn new(cluster: &Cluster) -> Self {
        let names = cluster.nodes.iter().map(|node| node.name.clone()).collect();
        Self {
            names,
            clients: cluster.clients(),
            reads: cluster.plant.read_counter(),
            observed: RefCell::default(),
        }
    }

    /// Observes the cluster while `scenario` runs. The observations are an error if the plant did
    /// not respond.
    pub async fn during<T>(
        self,
        scenario: impl Future<Output = T>,
    ) -> (T, anyhow::Result<Observations>) {
        let start = now_ns();
        let mut plant_error = None;
        let observe = async {
            let commands = join_all(SEGMENTS.map(|segment| self.send_commands(segment)));
            let alarms = join_all(
                self.names
                    .iter()
                    .zip(&self.clients)
                    .map(|(name, client)| self.sample_alarms(name, client)),
            );
            tokio::join!(
                async { plant_error = self.sample_polls().await.err() },
                commands,
                alarms
            );
        };
        let result = tokio::select! {
            result = scenario => result,
            () = observe => unreachable!("commands are sent until the scenario ends"),
        };
        (
            result,
            plant_error.map_or_else(
                || {
                    Ok(Observations {
                        span: start..now_ns(),
                        ..self.observed.into_inner()
                    })
                },
                Err,
            ),
        )
    }

    async fn sample_polls(&self) -> anyhow::Result<()> {
        let mut before = self.reads.counts().await?;
        loop {
            sleep(SAMPLE_EVERY).await;
            let counts = self.reads.counts().await?;
            for segment in SEGMENTS {
                let device = polled_device(segment);
                if counts.get(&device) > before.get(&device) {
                    self.observed
                        .borrow_mut()
                        .polls
                        .entry(segment)
                        .or_default()
                        .push(now_ns());
                }
            }
            before = counts;
        }
    }

    /// Sends one setpoint after another. Each goes first to the node that responded last, and is
    /// retried at the others under the same id.
    async fn send_commands(&self, segment: &'static str) {
        let mut first = 0;
        loop {
            // Use the low bits of the time in milliseconds, so that the value differs from that of
            // every earlier command.
            let value = (now_ns() / 1_000_000) as u32;
            let request = v1::SetSetpointRequest {
                wait: v1::WaitLevel::Verified.into(),
                wait_ms_max: RESPONSE_MAX.as_millis() as u32,
                ..setpoint(
                    &format!("{segment}/bank-{segment}/{TAG}"),
                    Kind::Unsigned(value.into()),
                )
            };
            let attempt = |n: usize| {
                let index = (first + n) % self.clients.len();
                let request = request.clone();
                async move {
                    let state = self.clients[index].set(request).await?.state();
                    ensure!(
                        state >= CommandState::Verified,
                        "the command has no outcome yet"
                    );
                    Ok((index, state))
                }
            };
            let outcome = first_success(RETRY_AFTER, attempt).await;
            if let Ok((index, CommandState::Verified)) = outcome {
                first = index;
                self.observed
                    .borrow_mut()
                    .verified
                    .entry(segment)
                    .or_default()
                    .push((now_ns(), value));
            }
            sleep(SAMPLE_EVERY).await;
        }
    }

    async fn sample_alarms(&self, node: &str, client: &Client) {
        loop {
            if let Ok(Ok(shown)) = timeout(RESPONSE_MAX, alarms::alarms(client, &[])).await {
                let active = shown
                    .into_iter()
                    .filter(|alarm| alarm.active && checker::is_relevant(&alarm.alarm));
                let active = active.map(|alarm| ActiveAlarm {
                    at_ns: now_ns(),
                    shown_by: node.to_owned(),
                    id: alarm.alarm,
                    text: alarm.text,
                    is_chattering: alarm.chattering,
                });
                self.observed.borrow_mut().alarms.extend(active);
            }
            sleep(SAMPLE_EVERY).await;
        }
    }
}

impl Observations {
    /// Checks the invariant. Returns the longest time in which a segment was not controlled.
    pub async fn check(mut self, cluster: &Cluster, nemesis: &Nemesis) -> anyhow::Result<Duration> {
        let writes = cluster.plant.logged_writes()?;
        let connections = cluster.plant.connections().await?;
        let segment_of = cluster.lab().segments_of_devices()?;
        let mut segments = BTreeMap::new();
        for segment in SEGMENTS {
            let bank = format!("bank-{segment}");
            let polled = polled_device(segment);
            let applied = writes.iter().filter(|write| {
                write.outcome == "applied"
                    && !write.claim
                    && self.span.contains(&write.time_unix_ns)
            });
            let applied: Vec<_> = applied
                .filter(|write| {
                    segment_of
                        .get(&write.device)
                        .is_some_and(|device_segment| device_segment == segment)
                })
                .collect();
            let monitor_writes = applied
                .iter()
                .filter(|write| write.device == bank && write.address == REGISTER);
            let values: BTreeSet<u32> = monitor_writes
                .map(|write| {
                    write
                        .values
                        .iter()
                        .fold(0, |value, word| (value << 16) | u32::from(*word))
                })
                .collect();
            let verified = self.verified.remove(segment).unwrap_or_default();
            let unwritten = verified.iter().find(|(_, value)| !values.contains(value));
            ensure!(
                unwritten.is_none(),
                "{bank} never got a setpoint that was reported as verified: {unwritten:?}"
            );
            let record = SegmentRecord {
                polls: self.polls.remove(segment).unwrap_or_default(),
                commands: verified.into_iter().map(|(at_ns, _)| at_ns).collect(),
                writes: applied.iter().map(|write| write.time_unix_ns).collect(),
                connections: connections
                    .iter()
                    .filter(|connection| connection.device == polled)
                    .map(|connection| connection.time_unix_ns)
                    .collect(),
            };
            segments.insert(segment.to_owned(), record);
        }
        let nodes = cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let record = Record {
            nodes,
            span: self.span,
            segments,
            alarms: self.alarms,
        };
        let violations = checker::violations(&record, nemesis.faults());
        ensure!(
            violations.is_empty(),
            "liveness is violated:\n{}\n{}",
            violations.join("\n"),
            checker::describe(&record, nemesis.faults())
        );
        Ok(Duration::from_nanos(
            u64::try_from(record.longest_outage_ns()).context("the clock went back")?,
        ))
    }
}
