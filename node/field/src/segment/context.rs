//! The node's resources that segment owners use: the replicated state, the lease, and the
//! destinations of samples and reports.

use super::bus_registry::BusRegistry;
use super::interlock_evaluator::EvaluatorRegistry;
use crate::health::Health;
use crate::lease::handle::LeaseHandle;
use crate::peers::Peers;
use crate::telemetry::latest::LatestSamples;
use labkeeper_history::StreamId;
use labkeeper_history::clock::Lead;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::log_command::CommandReport;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, LeaseTerms, Name, NodeId};
use labkeeper_ownership::effect;
use labkeeper_raft::Cluster;
use labkeeper_recorder::{Recorder, Recording};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::mpsc;

/// The node's resources that are needed to own segments.
#[derive(Clone)]
pub struct OwnerContext {
    /// The replicated state.
    pub cluster: Cluster,
    /// This node.
    pub me: NodeId,
    /// This node's name.
    pub name: Name,
    /// The lease that fences this node's writes.
    pub lease_handle: LeaseHandle,
    /// The timing parameters of the lease.
    pub terms: LeaseTerms,
    /// The local address of connections to devices.
    pub source: Option<IpAddr>,
    /// The maximum time after sending during which a write can still take effect.
    pub write_timeout: Duration,
    /// The credentials for MQTT brokers.
    pub mqtt: labkeeper_drivers::mqtt::BrokerAccess,
    /// The settings for running Python drivers.
    pub python: labkeeper_drivers::python::PythonAccess,
    /// The table of latest samples.
    pub latest: Arc<LatestSamples>,
    /// Records samples in the history.
    pub recorder: Arc<Recorder>,
    /// The status of the other nodes.
    pub peers: Arc<Peers>,
    /// The results of this node's self-check.
    pub health: Arc<Health>,
    /// The number of readings since the node started.
    pub readings_taken: Arc<AtomicU64>,
    /// The queue for command reports.
    pub reports: mpsc::Sender<Vec<CommandReport>>,
    /// The running buses.
    pub bus_registry: Arc<BusRegistry>,
    /// The evaluators of the interlocks.
    pub evaluators: Arc<EvaluatorRegistry>,
}

impl OwnerContext {
    /// Returns how long a write to any device of the site can still take effect after its
    /// connection was reset.
    pub fn max_write_effect(&self) -> Duration {
        self.write_timeout.max(
            self.cluster
                .read(|machine| effect::longest(machine.site().devices.values())),
        )
    }

    /// Tells the recorder that this node takes a segment back after its own restart. Call it before
    /// [`Self::start_recording`].
    pub(super) fn report_restart(&self, segment: &str, site: &Arc<SiteSpec>) {
        self.recorder.report_restart(
            segment,
            site,
            |device, tag| labkeeper_drivers::descriptor(device).pushes_changes(tag),
            clock::boot(),
        );
    }

    /// Starts recording a segment. `reason` tells users why this node is polling it.
    pub fn start_recording(
        &self,
        segment: &str,
        epoch: Epoch,
        reason: &str,
        site: &Arc<SiteSpec>,
    ) -> Recording {
        let stream = StreamId {
            segment: segment.to_owned(),
            epoch,
        };

        let lead = self.lead_of(segment, site);
        self.recorder.record_with_lead(
            stream,
            self.name.as_str(),
            reason,
            site,
            clock::boot(),
            lead,
        )
    }

    /// Compares this node's clock with those of the leader and the previous owner. That owner's
    /// last records may not have arrived yet, so its live samples stand in for them.
    fn lead_of(&self, segment: &str, site: &SiteSpec) -> Lead {
        let mut earlier = vec![self.cluster.read(Machine::time)];
        for (tag, ..) in site.tags_of(segment) {
            if let Some(latest) = self.latest.get(&tag)
                && latest.origin != self.me
            {
                earlier.push(latest.sample.time);
            }
        }

        Lead::after(&earlier, clock::boot(), clock::now())
    }
}
