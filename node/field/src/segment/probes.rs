//! Probes the devices of segments whose owner reaches too few of them, when the replicated state requests it. A probe opens a connection to
//! each device and sends nothing. The state machine decides whether a segment moves.

use crate::lease::handle::LeaseHandle;
use labkeeper_drivers::{capabilities, descriptor};
use labkeeper_host::clock;
use labkeeper_machine::LogCommand;
use labkeeper_model::site::{DeviceSpec, Fencing};
use labkeeper_model::{Name, NodeId};
use labkeeper_ownership::reach::{PROBE_TIMEOUT, Probe, ProbeSchedule, ReachCount};
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpSocket, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How often the replicated state is checked for requested probes. It is a tenth of a probe's duration.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of a report. If it is lost, the next probe reports again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The node's resources that probing needs.
#[derive(Clone)]
pub struct ProbeContext {
    /// The replicated state.
    pub cluster: Cluster,
    /// This node.
    pub me: NodeId,
    /// Provides the session under which results are reported.
    pub lease_handle: LeaseHandle,
    /// The local address of connections to devices.
    pub source: Option<IpAddr>,
}

/// Runs until it is cancelled.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(context: ProbeContext, ctx: Context) -> Result<(), ChildError> {
    let mut probes = ProbeSchedule::new();
    let mut running: JoinSet<()> = JoinSet::new();
    ctx.ready();
    loop {
        ctx.progress();
        let now = clock::boot();
        let wanted = context.cluster.read(|machine| machine.segments_to_probe(context.me));
        probes.handle_wanted(wanted, now);
        for segment in probes.handle_timeout(now) {
            running.spawn(probe(context.clone(), segment));
        }
        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            Some(_) = running.join_next() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

async fn probe(context: ProbeContext, segment: String) {
    let devices = context.cluster.read(|machine| {
        let may_probe = |device: &DeviceSpec| {
            capabilities(device).has_instrument
                && (capabilities(device).allows_other_connections || matches!(device.fencing, Fencing::Gate { .. }))
        };
        let probed_devices = machine.site().devices.iter().filter(|(_, device)| device.segment.as_str() == segment && may_probe(device));
        probed_devices.map(|(name, device)| (name.clone(), device.clone())).collect::<BTreeMap<Name, DeviceSpec>>()
    });
    let mut attempts: JoinSet<(Name, bool)> = JoinSet::new();
    let mut probe = Probe::new(devices.keys().cloned().collect(), clock::boot());
    for (device, spec) in devices {
        let source = context.source;
        attempts.spawn(async move { (device, can_connect(&spec, source).await) });
    }
    while let Some(Ok((device, reached))) = attempts.join_next().await {
        probe.handle_device(&device, reached);
    }
    if let Some(reach_count) = probe.handle_timeout(clock::boot()) {
        tracing::info!(segment, reached = reach_count.reached, of = reach_count.total, "probed a segment");
        report(&context, segment, reach_count).await;
    }
}

/// Connects to the device's gate if it has one, and otherwise to the device.
async fn can_connect(device: &DeviceSpec, source: Option<IpAddr>) -> bool {
    let connect = async {
        let to = match &device.fencing {
            Fencing::Gate { address } => lookup_host(address).await.ok()?.next()?,
            _ => descriptor(device).locate(device, source).await?,
        };
        let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.ok()?;
        if let Some(source) = source {
            socket.bind(SocketAddr::new(source, 0)).ok()?;
        }
        socket.connect(to).await.ok()
    };
    matches!(timeout(PROBE_TIMEOUT, connect).await, Ok(Some(_)))
}

async fn report(context: &ProbeContext, segment: String, ReachCount { reached, total }: ReachCount) {
    let session = *context.lease_handle.session().borrow();
    let Some(session) = session else { return };
    let command = LogCommand::ReportReach { node: context.me, session, segment, epoch: None, reached, total };
    if let Err(error) = context.cluster.propose(command, Instant::now() + REPORT_TIMEOUT).await {
        tracing::debug!(%error, "a probe report failed; the next probe will report again");
    }
}
