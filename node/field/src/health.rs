//! Runs the health checks of `labkeeper_ownership::health`, and acts on their findings.
//!
//! There are two tasks. [`check_node`] never reads the replicated state, so it still runs when the
//! state machine hangs. [`check_site`] reads it, and reports alarms while this node is the leader.

use crate::lease::handle::LeaseHandle;
use crate::peers::Peers;
use crate::segment::bus_registry::{self, BusRegistry};
use crate::segment::context::OwnerContext;
use labkeeper_host::task::spawn;
use labkeeper_machine::LogCommand;
use labkeeper_machine::alarms::{AlarmCommand, SYSTEM_REPORTS_MAX};
use labkeeper_model::{NodeId, legacy_text};
use labkeeper_ownership::health::{
    CHECK_EVERY, Handover, LATENESS_TIMER, Lateness, NodeHealth, Peer, PeerMap, Resources,
    SelfCheck, SiteCheck, less_healthy,
};
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, HealthFindings, Role};
use labkeeper_supervision::{ChildError, Context};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep, timeout};

/// How long a report or a leadership transfer may take. A later check repeats it if it is still
/// needed.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// A single pause of this length can cost the default lease, so the log names it as the cause.
const LOGGED_PAUSE_MIN: Duration = Duration::from_secs(1);
/// Linux's `ENFILE` and `EMFILE`: the system or the process has no file descriptor left.
const OUT_OF_FILES: [i32; 2] = [23, 24];

/// The latest results of this node's self-check.
#[derive(Debug, Default)]
pub struct Health {
    local: Mutex<NodeHealth>,
    is_hung: AtomicBool,
    lateness: Mutex<Lateness>,
    failed_segments: Mutex<Vec<String>>,
}

impl Health {
    /// Returns the findings for the node's status.
    pub fn to_wire(&self) -> v1::NodeHealth {
        let NodeHealth {
            stall,
            is_blocked,
            is_flapping,
            is_starved,
            links,
            failed_segments,
        } = self.local.lock().clone();
        v1::NodeHealth {
            stall: stall.unwrap_or_default(),
            blocked: is_blocked,
            flapping: Some(is_flapping),
            starved: is_starved,
            links,
            failed_segments,
        }
    }

    /// Whether the disk or the state machine hangs, so that the process should be restarted.
    pub fn is_hung(&self) -> bool {
        self.is_hung.load(Ordering::Relaxed)
    }

    /// Whether the node lacks processor time.
    pub fn is_starved(&self) -> bool {
        self.local.lock().is_starved
    }

    /// Returns the longest delay of the node's own timers within the last `period`.
    pub fn timer_delay_within(&self, period: Duration) -> Duration {
        self.lateness.lock().longest_within(period)
    }

    /// Measures the node's timers until the consensus runtime shuts down. Each measurement passes
    /// through that runtime, because a scheduler can starve its threads and spare others.
    pub async fn measure_lateness(&self, consensus: Handle) {
        let mut started = Instant::now();

        while consensus.spawn(async {}).await.is_ok() {
            sleep(LATENESS_TIMER).await;

            let now = Instant::now();
            let took = now - started;
            started = now;

            self.lateness.lock().record(took);
            if took >= LOGGED_PAUSE_MIN {
                tracing::warn!(
                    "this node did not run for {took:.1?}: it was paused, or its host is overloaded"
                );
            }
        }
    }

    /// Sets the segments whose tasks have failed too often to be restarted.
    pub(crate) fn set_failed_segments(&self, segments: Vec<String>) {
        *self.failed_segments.lock() = segments;
    }
}

/// Checks this node until it is cancelled, and transfers leadership when another voter is
/// healthier.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn check_node(
    cluster: Cluster,
    peers: &Peers,
    health: &Health,
    lease: Duration,
    lease_handle: &LeaseHandle,
    ctx: Context,
) -> Result<(), ChildError> {
    let mut self_check = SelfCheck::new(lease);
    let mut handover = Handover::default();
    let mut ticks = ticks();

    ctx.ready();
    while ctx
        .token()
        .run_until_cancelled(ticks.tick())
        .await
        .is_some()
    {
        let Some(me) = cluster.status().node_id else {
            continue;
        };

        let states = peers.states();
        let others: PeerMap = states
            .iter()
            .map(|state| (NodeId(state.node_id), peer_from_wire(state, me)))
            .collect();

        let session = *lease_handle.session().borrow();
        let lost_time = health.lateness.lock().lost_time();
        let resources = Resources {
            lost_time,
            valid_session: session.filter(|session| !lease_handle.remaining_of(*session).is_zero()),
            is_out_of_files: is_out_of_files(),
            is_link_flapping: peers.own_link.lock().check(),
            failed_segments: health.failed_segments.lock().clone(),
        };

        let local_health = self_check.check(cluster.progress(), &others, resources);
        peers
            .own_link
            .lock()
            .excuse_starvation(local_health.is_starved, &others);

        cluster.set_findings(HealthFindings {
            blocked: local_health
                .stall
                .clone()
                .filter(|_| local_health.is_blocked),
            leader: states
                .iter()
                .filter(|state| state.role == Role::Leader.as_str())
                .map(|state| (state.term, NodeId(state.node_id)))
                .max(),
            less_healthy: less_healthy(&local_health, &others),
        });
        health
            .is_hung
            .store(self_check.is_hung(), Ordering::Relaxed);
        let before = std::mem::replace(&mut *health.local.lock(), local_health.clone());

        if let Some(to) = handover.check(&local_health, &others, &cluster.transfer_candidates()) {
            spawn(transfer(cluster.clone(), to, local_health.clone()));
        }

        if local_health.is_starved && !before.is_starved {
            tracing::info!(
                ?lost_time,
                "this node lacks processor time: its timers are late"
            );
        }
        match local_health.stall {
            stall if stall == before.stall => {}
            // No leader sends to a removed node, and `peers.rs` has logged that cause.
            _ if cluster.is_removed() => {}
            Some(stall) => tracing::error!("this node {stall}"),
            None => tracing::info!("this node has recovered from its stall"),
        }
    }
    Ok(())
}

async fn transfer(cluster: Cluster, to: NodeId, local_health: NodeHealth) {
    tracing::warn!(
        to = to.0,
        stall = local_health.stall,
        links = local_health.links,
        "transferring leadership to a healthier node"
    );

    let transferred = timeout(ATTEMPT_TIMEOUT, cluster.transfer(to)).await;
    if !matches!(transferred, Ok(Ok(_))) {
        tracing::warn!(to = to.0, "the leadership transfer was not confirmed");
    }
}

/// Checks all nodes and segments until it is cancelled, and reports the alarms while this node is
/// the leader.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn check_site(owner: OwnerContext, ctx: Context) -> Result<(), ChildError> {
    let OwnerContext {
        cluster,
        me,
        peers,
        health,
        lease_handle,
        bus_registry,
        ..
    } = owner;
    let mut site_check = SiteCheck::default();
    let mut ticks = ticks();
    let mut reports = JoinSet::new();

    ctx.ready();
    while ctx
        .token()
        .run_until_cancelled(ticks.tick())
        .await
        .is_some()
    {
        let mut all: PeerMap = peers
            .states()
            .iter()
            .map(|state| (NodeId(state.node_id), peer_from_wire(state, me)))
            .collect();
        all.insert(
            me,
            Peer {
                health: health.local.lock().clone(),
                applied: 0,
                reaches_us: true,
                polled: polled_segments(&bus_registry),
            },
        );

        let session = *lease_handle.session().borrow();
        let callers = peers.callers();

        while reports.try_join_next().is_some() {}
        let may_report = reports.is_empty() && cluster.is_leader();
        let changes = cluster.read(|machine| {
            site_check.check(machine, me, session, &all, &callers);
            cluster.set_unreported_outage(site_check.unreported_outage(machine));
            if may_report {
                site_check.changes(machine, &all)
            } else {
                vec![]
            }
        });

        let Some(session) = session else { continue };
        for alarm_reports in changes.chunks(SYSTEM_REPORTS_MAX) {
            let cluster = cluster.clone();
            let report = AlarmCommand::ReportSystem {
                node: me,
                session,
                reports: alarm_reports.to_vec(),
            };
            reports.spawn(async move {
                cluster
                    .propose(LogCommand::Alarm(report), Instant::now() + ATTEMPT_TIMEOUT)
                    .await
            });
        }
    }
    Ok(())
}

/// Returns the check interval. Ticks that a stalled process has missed are skipped, because each
/// check must represent time in which the process was running.
fn ticks() -> Interval {
    let mut ticks = interval(CHECK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

fn peer_from_wire(state: &v1::GetNodeStateResponse, me: NodeId) -> Peer {
    // Versions before 0.3 report only which of their own outgoing calls fail, so their link count
    // is derived from that.
    let reached = state
        .members
        .len()
        .saturating_sub(1 + state.unreached.len());
    let derived_health = || v1::NodeHealth {
        links: u32::try_from(reached).unwrap_or(0),
        ..Default::default()
    };

    let v1::NodeHealth {
        stall,
        blocked,
        flapping,
        starved,
        links,
        failed_segments,
    } = state.health.clone().unwrap_or_else(derived_health);
    let is_flapping = flapping.unwrap_or_else(|| legacy_text::is_flapping(&stall));

    Peer {
        health: NodeHealth {
            stall: (!stall.is_empty()).then_some(stall),
            is_blocked: blocked,
            is_flapping,
            is_starved: starved,
            links,
            failed_segments,
        },
        applied: state.applied_index,
        reaches_us: !state.unreached.contains(&me.0),
        polled: state
            .devices_online
            .iter()
            .filter(|(_, online)| **online > 0)
            .map(|(segment, _)| segment.clone())
            .collect(),
    }
}

fn polled_segments(bus_registry: &BusRegistry) -> BTreeSet<String> {
    let buses = bus_registry.lock();
    buses
        .iter()
        .filter(|(_, bus)| bus.read_stats(bus_registry::devices_online) > 0)
        .map(|(key, _)| key.segment.clone())
        .collect()
}

fn is_out_of_files() -> bool {
    std::fs::File::open("/dev/null").is_err_and(|error| {
        error
            .raw_os_error()
            .is_some_and(|code| OUT_OF_FILES.contains(&code))
    })
}
