//! Prometheus metrics. Values are read from their sources at each scrape, so there are no duplicate
//! counters that could diverge.

mod site;

use crate::error::ApiError;
use crate::history::Sinks;
use crate::services::Services;
use crate::status::StatusSource;
use labkeeper_field::segment::bus_registry;
use labkeeper_host::{VERSION, clock};
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};

use labkeeper_field::telemetry::latest::LatestSamples;

/// Serves `GetMetrics`.
pub async fn get(
    services: &Services,
    _: v1::GetMetricsRequest,
) -> Result<v1::GetMetricsResponse, ApiError> {
    Ok(v1::GetMetricsResponse {
        text: Metrics::new(services).encode(&services.status),
    })
}

/// The sources of a node's metrics.
pub struct Metrics {
    /// The table of latest samples, which counts the samples of all nodes.
    latest: Arc<LatestSamples>,
    /// The number of readings taken from this node's devices.
    readings_taken: Arc<AtomicU64>,
    /// The takeovers that earlier scrapes have counted.
    takeovers: Mutex<site::Takeovers>,
    /// The status of the history sinks. It is empty unless this node is the leader.
    sinks: Sinks,
}

type Counters = Family<Vec<(&'static str, String)>, Counter>;
type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BusLabels {
    segment: String,
    address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SegmentLabels {
    segment: String,
}

impl Metrics {
    pub fn new(services: &Services) -> Self {
        Self {
            latest: services.tags.latest.clone(),
            readings_taken: services.status.readings_taken.clone(),
            takeovers: Mutex::default(),
            sinks: services.history.sinks().clone(),
        }
    }

    /// Returns the metrics in the OpenMetrics text format.
    pub fn encode(&self, status: &StatusSource) -> String {
        let mut registry = Registry::with_prefix("labkeeper");
        registry.register(
            "build",
            "Version of the software",
            Info::new([("version", VERSION)]),
        );
        registry.register(
            "samples",
            "Readings taken from this node's devices",
            ConstCounter::new(self.readings_taken.load(Ordering::Relaxed)),
        );
        registry.register(
            "samples_published",
            "Samples from all nodes published to watchers",
            ConstCounter::new(self.latest.published()),
        );

        register_raft(&mut registry, status);
        register_ownership(&mut registry, status);
        register_buses(&mut registry, status);
        register_devices(&mut registry, status);
        register_node(&mut registry, status);
        register_sinks(&mut registry, &self.sinks);

        let me = status.cluster.status().node_id;
        let started = Timestamp(clock::now().0.saturating_sub(
            i64::try_from(status.started.elapsed().as_nanos()).unwrap_or(i64::MAX),
        ));
        status.cluster.read(|machine| {
            site::register(&mut registry, machine);
            self.takeovers
                .lock()
                .register(&mut registry, machine, me, started);
        });

        let mut text = String::new();
        if let Err(error) = encode(&mut text, &registry) {
            tracing::error!(%error, "failed to encode metrics");
        }
        text
    }
}

fn register_raft(registry: &mut Registry, status: &StatusSource) {
    let raft = status.cluster.status();
    let as_gauge = |value: u64| ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));

    registry.register("raft_term", "Election term", as_gauge(raft.term));
    registry.register(
        "raft_is_leader",
        "1 on the leader",
        as_gauge(u64::from(
            raft.leader.is_some() && raft.leader == raft.node_id,
        )),
    );
    registry.register(
        "raft_has_leader",
        "1 if a leader with a quorum is known",
        as_gauge(u64::from(status.leader().is_some())),
    );
    registry.register(
        "ready",
        "1 if the node can accept commands",
        as_gauge(u64::from(status.readiness().is_ok())),
    );
    registry.register(
        "raft_last_log_index",
        "Last entry in the log",
        as_gauge(raft.last_log),
    );
    registry.register(
        "raft_applied_index",
        "Last entry applied",
        as_gauge(raft.applied),
    );
    registry.register(
        "raft_voters",
        "Voters of the cluster",
        as_gauge(raft.voters.len() as u64),
    );

    let peer_follows_log = |id| {
        status
            .peers
            .state(id)
            .as_ref()
            .is_some_and(crate::status::follows_log)
    };
    let counts_for_quorum = |id| {
        if raft.node_id == Some(id) {
            status.cluster.blocked().is_none()
        } else {
            peer_follows_log(id)
        }
    };

    let reachable = raft
        .voters
        .iter()
        .filter(|id| counts_for_quorum(**id))
        .count();
    registry.register(
        "raft_has_quorum",
        "1 if most voters are reachable",
        as_gauge(u64::from(2 * reachable > raft.voters.len())),
    );

    registry.register(
        "raft_leader_changes",
        "Leader changes seen by this node",
        status.elections.leader_changes.clone(),
    );

    let raft_metrics = status.cluster.metrics();
    registry.register(
        "log_sync_seconds",
        "Time to sync log writes to disk",
        raft_metrics.log_sync,
    );
    registry.register(
        "proposal_seconds",
        "Time from a proposal at the leader to its outcome",
        raft_metrics.proposal,
    );
    registry.register(
        "replica_mismatches",
        "State mismatches detected between replicas",
        raft_metrics.mismatches,
    );

    let (site_version, setpoints) = status
        .cluster
        .read(|machine| (machine.site_version(), machine.setpoints().count()));
    registry.register(
        "site_version",
        "Version of the site configuration",
        as_gauge(site_version),
    );
    registry.register(
        "setpoints_current",
        "Tags that have a setpoint",
        as_gauge(setpoints as u64),
    );
}

fn register_node(registry: &mut Registry, status: &StatusSource) {
    let lease = status
        .lease_handle
        .remaining()
        .unwrap_or_default()
        .as_secs_f64();
    registry.register(
        "lease_remaining_seconds",
        "Time until this node's lease expires without a renewal",
        ConstGauge::new(lease),
    );

    let Some(me) = status
        .cluster_status(false)
        .nodes
        .into_iter()
        .find(|node| node.name == status.me.name.as_str())
    else {
        return;
    };

    if let Some(ahead_ms) = me.clock_ahead_ms {
        registry.register(
            "clock_offset_seconds",
            "How far this clock is ahead of the nodes' median",
            ConstGauge::new(ahead_ms / 1e3),
        );
    }

    // Export this even before the first backup, because an alert cannot fire on a missing series.
    let last_backup = ConstGauge::new(me.backup_unix_ms.unwrap_or(0) / 1_000);
    registry.register(
        "backup_last_success_timestamp_seconds",
        "When this node last made a backup; 0 if never",
        last_backup,
    );

    if let Some(disk) = me.disk {
        registry.register(
            "disk_free_bytes",
            "Free space on the fuller of the data and history disks",
            ConstGauge::new(disk.free_bytes),
        );
    }
}

fn register_sinks(registry: &mut Registry, sinks: &Sinks) {
    let exported = Gauges::default();
    for sink in sinks
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .values()
    {
        exported
            .get_or_create(&vec![("sink", sink.name.clone())])
            .set(sink.until_unix_ms / 1_000);
    }

    registry.register(
        "sink_exported_timestamp_seconds",
        "On the node that runs a sink, the time up to which it has all samples; 0 if unknown",
        exported,
    );
}

fn register_devices(registry: &mut Registry, status: &StatusSource) {
    let devices = Gauges::default();
    let requests = Counters::default();

    for (key, stats) in bus_registry::statistics(&status.buses) {
        for device in stats.devices.values() {
            devices
                .get_or_create(&vec![("health", device.health.as_str().to_owned())])
                .inc();
        }

        // Label by bus, because each bus counts from its own start. A sum would drop whenever a bus
        // restarts.
        let errors = stats.errors();
        let failed = [
            ("timeout", errors.timeout),
            ("refused", errors.refused),
            ("failed", errors.total() - errors.timeout - errors.refused),
        ];
        for (result, count) in failed.into_iter().chain([(
            "ok",
            stats.devices.values().map(|device| device.succeeded).sum(),
        )]) {
            let labels = vec![
                ("segment", key.segment.clone()),
                ("address", key.address.clone()),
                ("result", result.to_owned()),
            ];
            requests.get_or_create(&labels).inc_by(count);
        }
    }

    registry.register("devices", "Devices that this node reads", devices);
    registry.register("bus_requests", "Requests to the bus's devices", requests);
}

fn register_ownership(registry: &mut Registry, status: &StatusSource) {
    let epochs = Family::<SegmentLabels, Gauge>::default();
    let owned = Family::<SegmentLabels, Gauge>::default();
    let me = status.cluster.identity().map(|identity| identity.node_id);

    status.cluster.read(|machine| {
        for (segment, ownership) in machine.ownerships() {
            let labels = SegmentLabels {
                segment: segment.to_owned(),
            };
            epochs
                .get_or_create(&labels)
                .set(i64::try_from(ownership.epoch.0).unwrap_or(i64::MAX));
            owned.get_or_create(&labels).set(i64::from(
                ownership.owner.is_some() && ownership.owner == me,
            ));
        }
    });

    registry.register("segment_epoch", "Fencing token of each segment", epochs);
    registry.register("segment_owned", "1 for segments that this node owns", owned);
}

fn register_buses(registry: &mut Registry, status: &StatusSource) {
    let devices_online = Family::<BusLabels, Gauge>::default();
    let requests = Family::<BusLabels, Gauge>::default();
    let errors = Family::<BusLabels, Gauge>::default();
    let late = Family::<BusLabels, Gauge>::default();
    let skipped = Family::<BusLabels, Gauge>::default();
    let set = |family: &Family<BusLabels, Gauge>, labels: &BusLabels, value: u64| {
        family
            .get_or_create(labels)
            .set(i64::try_from(value).unwrap_or(i64::MAX));
    };

    for (key, stats) in bus_registry::statistics(&status.buses) {
        let labels = BusLabels {
            segment: key.segment,
            address: key.address,
        };
        set(
            &devices_online,
            &labels,
            bus_registry::devices_online(&stats),
        );
        set(&requests, &labels, stats.requests);
        set(&errors, &labels, stats.errors().total());
        set(&late, &labels, stats.late());
        set(&skipped, &labels, stats.skipped());
    }

    registry.register(
        "bus_devices_online",
        "Devices on the bus that respond",
        devices_online,
    );
    registry.register(
        "bus_requests_sent",
        "Requests to the bus's devices since it was started",
        requests,
    );
    registry.register(
        "bus_requests_failed",
        "Requests that failed since the bus was started",
        errors,
    );
    registry.register(
        "bus_polls_late",
        "Polls that began late since the bus was started",
        late,
    );
    registry.register(
        "bus_polls_skipped",
        "Polls that were skipped since the bus was started",
        skipped,
    );
}
