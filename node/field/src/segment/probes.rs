//! Checks this node's paths to the instruments of all segments that it may own, and reports its
//! reach. [`labkeeper_ownership::reach`] decides when. The state machine decides whether a segment
//! moves.

use super::bus_registry::{self, BusRegistry};
use super::differing_outputs::DifferingOutputs;
use super::retained_inputs::RetainedInputs;
use crate::lease::handle::LeaseHandle;
use crate::telemetry::latest::LatestSamples;
use labkeeper_drivers::{capabilities, path};
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::{FeatureLevel, LogCommand, PathUpdate};
use labkeeper_model::site::{DeviceSpec, Fencing, SiteSpec};
use labkeeper_model::{Epoch, Name, NodeId, SessionId};
use labkeeper_ownership::reach::{
    Answer, Answers, CheckId, Contact, Coverage, Instrument, ReachCount, Report, SegmentReach,
    UPDATE_EVERY,
};
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The timeout of a report. A lost report is repeated after this time at the latest.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the unopened devices are found again without a new configuration. They also change with
/// the feature level and with this node's `reach`. It is the interval of routine checks.
const UNOPENED_EVERY: Duration = Duration::from_secs(5);

/// The node's resources that the checks need.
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
    /// Whether this node may check its paths.
    pub check_paths: bool,
    /// The running buses.
    pub buses: Arc<BusRegistry>,
    /// The table of latest samples.
    pub latest: Arc<LatestSamples>,
}

/// Runs until it is cancelled.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(context: ProbeContext, ctx: Context) -> Result<(), ChildError> {
    let mut probes = Probes {
        context,
        site: Arc::default(),
        unopened: BTreeSet::new(),
        unopened_due: Instant::now(),
        segments: BTreeMap::new(),
        checks: JoinSet::new(),
        outputs: DifferingOutputs::default(),
        inputs: RetainedInputs::default(),
    };
    ctx.ready();

    loop {
        ctx.progress();
        probes.apply_config();
        probes.update();
        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            Some(Ok((segment, check, answers))) = probes.checks.join_next() => {
                if let Some((reach, _)) = probes.segments.get_mut(&segment) {
                    reach.handle_answers(check, answers);
                }
            }
            () = sleep(UPDATE_EVERY) => {}
        }
    }
}

struct Probes {
    context: ProbeContext,
    site: Arc<SiteSpec>,
    /// The devices that this node may not open. Placement knows them without a check.
    unopened: BTreeSet<Name>,
    unopened_due: Instant,
    segments: BTreeMap<Name, (SegmentReach, Vec<Instrument>)>,
    /// The running checks. Each ends within 3 s, so a segment has a few at most.
    checks: JoinSet<(Name, CheckId, Answers)>,
    outputs: DifferingOutputs,
    inputs: RetainedInputs,
}

impl Probes {
    fn apply_config(&mut self) {
        let site = self
            .context
            .cluster
            .read(|machine| Arc::clone(machine.site()));
        let is_same_site = Arc::ptr_eq(&site, &self.site);
        if is_same_site && Instant::now() < self.unopened_due {
            return;
        }

        let unopened = self.find_unopened(&site);
        self.unopened_due = Instant::now() + UNOPENED_EVERY;
        if is_same_site && unopened == self.unopened {
            return;
        }
        self.unopened = unopened;

        self.segments
            .retain(|segment, _| site.segments.contains_key(segment));
        for segment in site.segments.keys() {
            let devices = site.devices.iter().filter(|(name, device)| {
                device.segment == *segment
                    && capabilities(device).has_instrument
                    && !self.unopened.contains(*name)
            });
            let instruments = devices.map(|(name, device)| {
                let coverage = if self.context.check_paths {
                    coverage(device)
                } else {
                    Coverage::Nothing
                };
                Instrument {
                    name: name.clone(),
                    coverage,
                    timeout: device.timeout,
                    contact: Contact::Waiting,
                }
            });
            let (_, known_instruments) = self.segments.entry(segment.clone()).or_default();
            *known_instruments = instruments.collect();
        }

        self.inputs = RetainedInputs::new(&site);
        self.site = site;
    }

    fn find_unopened(&self, site: &SiteSpec) -> BTreeSet<Name> {
        let ProbeContext { cluster, me, .. } = &self.context;

        let unopened_in = |segment: &Name| {
            cluster.read(|machine| machine.unopened_devices(*me, segment.as_str()))
        };
        site.segments
            .keys()
            .flat_map(|segment| unopened_in(segment).into_keys())
            .collect()
    }

    fn update(&mut self) {
        let context = &self.context;
        let session = *context.lease_handle.session().borrow();
        let Some(session) = session else { return };

        let mut contacts = None;
        for (segment, (reach, instruments)) in &mut self.segments {
            let views = context.cluster.read(|machine| {
                let view = machine.reach_view(context.me, segment.as_str())?;
                Some((view, machine.path_view(context.me, segment.as_str())))
            });
            let Some((view, paths)) = views else {
                continue;
            };

            if view.is_owner {
                let contacts =
                    contacts.get_or_insert_with(|| bus_registry::contacts(&context.buses));
                for instrument in instruments.iter_mut() {
                    instrument.contact = contacts
                        .get(&instrument.name)
                        .copied()
                        .unwrap_or(Contact::Waiting);
                }
            }

            let now = clock::boot();
            let actions = reach.update(&view, instruments, now);
            if let Some(paths) = paths {
                let missed = reach.update_paths(&paths, view.is_owner, instruments, now);

                let mut outputs = BTreeSet::new();
                let mut inputs = BTreeSet::new();
                let mut have_tags_changed = false;
                // A report must not renew the paths that this node missed before it was the owner.
                if view.is_owner && (paths.is_current || paths.missed.is_empty()) {
                    let segment = segment.as_str();
                    let retained = self.inputs.read(segment, &context.buses, now);

                    context.cluster.read(|machine| {
                        let changed = self.outputs.changed(machine, segment, &context.latest, now);
                        let reported = machine.retained_inputs(segment);
                        let can_report = machine.feature_level() >= FeatureLevel::Six;
                        let retained = retained.filter(|tags| can_report && tags != reported);

                        have_tags_changed = changed.is_some() || retained.is_some();
                        outputs =
                            changed.unwrap_or_else(|| machine.differing_outputs(segment).clone());
                        inputs = retained.unwrap_or_else(|| reported.clone());
                    });
                }

                if missed.is_some() || have_tags_changed {
                    let update = PathUpdate {
                        node: context.me,
                        session,
                        segment: segment.to_string(),
                        epoch: view.epoch,
                        missed: missed.unwrap_or(paths.missed),
                        differing_outputs: outputs,
                        retained_inputs: inputs,
                    };
                    spawn(report_paths(context.cluster.clone(), update));
                }
            }

            if let Some(id) = actions.check {
                let segment = segment.clone();
                let site = Arc::clone(&self.site);
                let instruments = instruments.clone();
                let source = context.source;
                let is_routine = reach.is_check_routine(&view);
                self.checks.spawn_blocking(move || {
                    (segment, id, check(&site, &instruments, source, is_routine))
                });
            }
            if let Some(Report { count, epoch }) = actions.report {
                spawn(report(
                    context.clone(),
                    session,
                    segment.to_string(),
                    epoch,
                    count,
                ));
            }
        }
    }
}

fn coverage(device: &DeviceSpec) -> Coverage {
    match capabilities(device) {
        capabilities if !capabilities.has_address => Coverage::Nothing,
        // Beyond a gate, all nodes share one path.
        capabilities
            if capabilities.has_login && !matches!(device.fencing, Fencing::Gate { .. }) =>
        {
            Coverage::WithoutLogin
        }
        _ => Coverage::Complete,
    }
}

/// Checks each address of the instruments once.
fn check(
    site: &SiteSpec,
    instruments: &[Instrument],
    source: Option<IpAddr>,
    is_routine: bool,
) -> Answers {
    let mut buses: BTreeMap<&str, (&DeviceSpec, Vec<&Name>)> = BTreeMap::new();
    let checked = instruments
        .iter()
        .filter(|instrument| instrument.coverage != Coverage::Nothing);
    for (name, device) in
        checked.filter_map(|instrument| site.devices.get_key_value(&instrument.name))
    {
        let (_, names) = buses.entry(&device.address).or_insert((device, vec![]));
        names.push(name);
    }

    let devices: Vec<&DeviceSpec> = buses.values().map(|(device, _)| *device).collect();
    let answers =
        path::check(&devices, source, is_routine)
            .into_iter()
            .map(|result| match result {
                Ok(()) => Answer::Accepted,
                Err(ErrorKind::ConnectionRefused) => Answer::Refused,
                Err(_) => Answer::Missing,
            });

    buses
        .into_values()
        .zip(answers)
        .flat_map(|((_, names), answer)| names.into_iter().map(move |name| (name.clone(), answer)))
        .collect()
}

async fn report(
    context: ProbeContext,
    session: SessionId,
    segment: String,
    epoch: Option<Epoch>,
    count: ReachCount,
) {
    let ReachCount { reached, total } = count;
    if count.is_poor() {
        tracing::warn!(
            segment,
            reached,
            of = total,
            "this node reaches too few devices of a segment"
        );
    } else {
        tracing::info!(
            segment,
            reached,
            of = total,
            "this node reaches the devices of a segment"
        );
    }

    let command = LogCommand::ReportReach {
        node: context.me,
        session,
        segment,
        epoch,
        reached,
        total,
    };
    propose(&context.cluster, command).await;
}

async fn report_paths(cluster: Cluster, update: PathUpdate) {
    tracing::info!(
        segment = update.segment.as_str(),
        missed = ?update.missed,
        differing_outputs = update.differing_outputs.len(),
        "this node has checked its paths to the devices of a segment"
    );
    propose(&cluster, LogCommand::ReportPaths(update)).await;
}

async fn propose(cluster: &Cluster, command: LogCommand) {
    if let Err(error) = cluster
        .propose(command, Instant::now() + REPORT_TIMEOUT)
        .await
    {
        tracing::debug!(%error, "a reach report failed and will be repeated");
    }
}
