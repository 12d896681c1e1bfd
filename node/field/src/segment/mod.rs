//! One segment that this node controls under one epoch: its buses, and the state that its tasks
//! share.
//!
//! Opening a segment starts nothing. Its subtree starts the tasks.
//!
//! Each bus gets a lease check and the rules of `write_rules.rs`, and applies both to every write.

pub mod alarms;
pub mod bus_registry;
pub mod context;
pub mod control;
mod differing_outputs;
mod edit;
pub mod interlock_evaluator;
pub mod interlocks;
pub mod manager;
pub mod node_clock;
pub mod owner_alarms;
pub mod probes;
pub mod quarantine;
mod ramp_readings;
pub mod read_only;
pub mod reconfigure;
mod restarts;
mod retained_inputs;
mod running;
pub(crate) mod setpoint_history;
mod start_order;
pub mod subtree;
mod takeover_span;
mod write_rules;

use crate::computed::SegmentCalculator;
use crate::output::Controllers;
use crate::segment::context::OwnerContext;
use crate::segment::edit::DeviceRun;
use crate::segment::interlock_evaluator::InterlockEvaluator;
use crate::segment::node_clock::NodeClock;
use crate::telemetry::alarm_feed::AlarmFeed;
use crate::telemetry::inputs::TagInputs;
use crate::telemetry::raw_readings::RawReadings;
use crate::telemetry::sink::{BusSink, Listeners};
use labkeeper_drivers::WriteDenied;
use labkeeper_drivers::bus::{
    AddressRule, BusFactory, BusHandle, BusOptions, BusSpec, LeaseCheck, WriteRules, buses,
};
use labkeeper_drivers::computed::Calculator;
use labkeeper_host::task::spawn;
use labkeeper_machine::LogCommand;
use labkeeper_machine::state::TakeoverCause;
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_model::{Epoch, Name, Sample, SessionId, TagPath};
use labkeeper_ownership::effect;
use labkeeper_recorder::Recording;
use start_order::StartOrder;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The timeout of a report. It covers an election and a commit. The report of a takeover is
/// repeated while the session lasts.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// One segment, owned under one session and epoch. It is a snapshot for one site configuration; see
/// [`Segment::current`].
#[derive(Clone)]
pub struct Segment {
    /// The node's resources.
    pub context: OwnerContext,
    pub name: String,
    /// The session to which the segment was granted.
    pub session: SessionId,
    /// The fencing token of the grant.
    pub epoch: Epoch,
    /// The site configuration of this snapshot.
    pub site: Arc<SiteSpec>,
    /// Cancelled at a planned stop, once the commands have ended and the buses are about to close.
    pub handover: CancellationToken,
    /// Passes readings to the segment's alarms.
    pub alarm_feed: Arc<AlarmFeed>,
    /// Decides whether an interlock blocks a write.
    pub interlocks: Arc<InterlockEvaluator>,
    /// The controllers of the outputs.
    pub outputs: Arc<Controllers>,
    /// The system alarms about the segment's devices.
    pub owner_alarms: Arc<owner_alarms::OwnerAlarms>,
    /// Records the readings in the history.
    pub recording: Arc<Recording>,
    /// Finds work whose device has restarted.
    pub(crate) restarts: Arc<restarts::Restarts>,
    /// How far the previous owner's ramps had come.
    pub(crate) ramp_readings: Arc<ramp_readings::RampReadings>,
    raw_readings: Arc<RawReadings>,
    buses: Buses,
    calculator: Arc<SegmentCalculator>,
    runs: BTreeMap<Name, DeviceRun>,
    /// The newest snapshot. The segment manager keeps it alive.
    newest: watch::Sender<Weak<Segment>>,
}

/// Buses by address, each with the factory for its task.
pub type Buses = BTreeMap<String, (BusHandle, BusFactory)>;

/// Opens the buses to `devices` under an epoch and a session. `lease_check` builds the check that
/// fences all writes on a bus.
pub(crate) fn open_buses(
    context: &OwnerContext,
    (epoch, session): (Epoch, SessionId),
    devices: Vec<(Name, DeviceSpec)>,
    listeners: Listeners<'_>,
    calculator: Arc<SegmentCalculator>,
    (lease_check, rules): (impl Fn(&BusSpec) -> LeaseCheck, Arc<dyn WriteRules>),
) -> Buses {
    let calculator: Option<Arc<dyn Calculator>> = Some(calculator);
    let unopened = match devices.first() {
        Some((_, device)) => context
            .cluster
            .read(|machine| machine.unopened_devices(context.me, device.segment.as_str())),
        None => BTreeMap::new(),
    };

    let site = context.cluster.read(|machine| Arc::clone(machine.site()));
    let start_order = StartOrder::of(&site);

    let open = |spec: BusSpec| {
        let OwnerContext {
            source,
            write_timeout,
            ..
        } = *context;

        let node = context.name.to_string();
        let mqtt = context.mqtt.clone();
        let mut python = context.python.clone();
        let lease_handle = context.lease_handle.clone();
        python.lease_remaining = Arc::new(move || lease_handle.remaining_of(session));
        python.start_priority = start_order.priority_of_bus(&spec.devices);
        let rules = Arc::clone(&rules);

        let protocols = labkeeper_drivers::ProtocolSettings {
            mqtt,
            python,
            calculator: calculator.clone(),
        };

        let lease_handle = context.lease_handle.clone();
        let options = BusOptions {
            node,
            protocols,
            epoch,
            session,
            source,
            write_timeout,
            rules,
            lease_check: lease_check(&spec),
            address_rule: spec
                .devices
                .iter()
                .find(|(name, device)| device.is_attached() || unopened.contains_key(*name))
                .map(|(_, device)| address_rule(context, device)),
            has_lease: Arc::new(move || !lease_handle.remaining_of(session).is_zero()),
        };

        let sink = BusSink::new(
            &spec,
            context.latest.clone(),
            listeners,
            context.me,
            context.readings_taken.clone(),
        );
        (
            spec.address.clone(),
            BusHandle::open(spec, options, Arc::new(sink), Arc::new(NodeClock)),
        )
    };

    buses(devices.into_iter()).into_iter().map(open).collect()
}

/// Returns the rule of an address that only some nodes may open. Other addresses need none: the site
/// refuses a configuration that makes one ambiguous, and a node's `reach` changes only at its start.
fn address_rule(context: &OwnerContext, device: &DeviceSpec) -> AddressRule {
    let cluster = context.cluster.clone();
    let me = context.me;
    let device = device.clone();

    Arc::new(move || {
        let refusal = cluster.read(|machine| machine.opening_refusal(me, &device));
        refusal.map_or(Ok(()), |reason| Err(reason.to_string()))
    })
}

impl Segment {
    /// Opens the segment's buses. They do nothing until the segment's subtree is started.
    pub fn open(
        context: OwnerContext,
        name: String,
        session: SessionId,
        epoch: Epoch,
        site: Arc<SiteSpec>,
    ) -> Arc<Self> {
        let cause = cause_of_grant(&context, &name, epoch);
        if cause == TakeoverCause::Restarted {
            context.report_restart(&name, &site);
        }

        let ramp_readings = ramp_readings::RampReadings::collect(&context, &site, &name);
        let recording = Arc::new(context.start_recording(&name, epoch, &cause.to_string(), &site));
        let raw_readings = Arc::new(RawReadings::new(recording.tags()));
        let inputs = TagInputs::new(
            context.me,
            context.cluster.clone(),
            context.latest.clone(),
            context.peers.clone(),
            raw_readings.clone(),
        );

        let mut segment = Self {
            interlocks: Arc::new(InterlockEvaluator::new(
                context.cluster.clone(),
                &site,
                &name,
                epoch,
                inputs,
            )),
            owner_alarms: Arc::default(),
            outputs: Arc::default(),
            restarts: Arc::default(),
            ramp_readings: Arc::new(ramp_readings),
            alarm_feed: Arc::new(AlarmFeed::new(recording.tags().cloned())),
            recording,
            calculator: SegmentCalculator::new(&context, &site, &name, &raw_readings),
            context,
            name,
            session,
            epoch,
            site,
            handover: CancellationToken::new(),
            raw_readings,
            buses: Buses::new(),
            runs: BTreeMap::new(),
            newest: watch::Sender::new(Weak::new()),
        };

        let evaluators = &segment.context.evaluators;
        evaluators.insert(&segment.name, &segment.interlocks);

        segment.open_devices();
        segment.publish()
    }

    /// Opens a bus for each address that has none.
    ///
    /// Each bus gets a lease check that fences its writes. The check fails if the lease does not
    /// outlast the write (A12), or if another session may still control the bus's address (A15).
    fn open_devices(&mut self) {
        let context = &self.context;
        let session = self.session;
        let devices = reconfigure::devices_of(&self.site, &self.name)
            .filter(|(_, device)| !self.buses.contains_key(&device.address));
        let devices: Vec<_> = devices
            .map(|(name, device)| (name.clone(), device.clone()))
            .collect();
        for (name, _) in &devices {
            self.runs.entry(name.clone()).or_default();
        }

        let lease_check = |bus: &BusSpec| -> LeaseCheck {
            let effect = effect::longest(bus.devices.values());
            let lease_handle = context.lease_handle.clone();
            let cluster = context.cluster.clone();
            let bus = bus.address.clone();
            Arc::new(move || {
                let check_move = || {
                    let is_move_pending =
                        cluster.read(|machine| machine.is_move_pending(&bus, session));
                    if is_move_pending {
                        Err("the device's previous owner has not released it yet".into())
                    } else {
                        Ok(())
                    }
                };
                lease_handle
                    .check_write_fence(session, effect, check_move)
                    .map_err(WriteDenied::from)
            })
        };

        let listeners = Listeners {
            raw_readings: &self.raw_readings,
            alarm_feed: &self.alarm_feed,
            recording: &self.recording,
        };
        let rules: Arc<dyn WriteRules> = Arc::new(write_rules::SegmentRules {
            cluster: context.cluster.clone(),
            me: context.me,
            session,
            segment: self.name.clone(),
            epoch: self.epoch,
            interlocks: Arc::clone(&self.interlocks),
            outputs: Arc::clone(&self.outputs),
        });

        let buses = open_buses(
            context,
            (self.epoch, session),
            devices,
            listeners,
            Arc::clone(&self.calculator),
            (lease_check, rules),
        );
        self.buses.extend(buses);
    }

    /// Returns the bus handles by address.
    pub fn buses(&self) -> impl Iterator<Item = (&String, &BusHandle)> {
        self.buses
            .iter()
            .map(|(address, (handle, _))| (address, handle))
    }

    /// Returns the buses with their task factories.
    pub(crate) const fn factories(&self) -> &Buses {
        &self.buses
    }

    /// Returns the bus of a device.
    pub fn bus_of(&self, device: &Name) -> Option<&BusHandle> {
        self.buses
            .get(&self.site.devices.get(device)?.address)
            .map(|(handle, _)| handle)
    }

    /// Returns the inputs on which this segment's conditions are evaluated.
    pub fn inputs(&self) -> TagInputs {
        let OwnerContext {
            me,
            cluster,
            latest,
            peers,
            ..
        } = &self.context;
        TagInputs::new(
            *me,
            cluster.clone(),
            latest.clone(),
            peers.clone(),
            self.raw_readings.clone(),
        )
    }

    /// Returns the latest samples of a device's tags, if this node measured them.
    pub fn readings(&self, device: &Name) -> BTreeMap<Name, Sample> {
        let Some(spec) = self.site.devices.get(device) else {
            return BTreeMap::new();
        };

        let local_sample = |tag: &Name| {
            let measured = self
                .context
                .latest
                .get(&TagPath::new(&spec.segment, device, tag))?;
            (measured.origin == self.context.me).then(|| (tag.clone(), measured.sample))
        };
        spec.tags.keys().filter_map(local_sample).collect()
    }

    /// Commits a report in the background, so that neither devices nor commands wait for it.
    pub fn report(&self, command: LogCommand) {
        let cluster = self.context.cluster.clone();
        let held = self.context.lease_handle.session();
        let session = self.session;
        // `not-controlled` and a drain wait for the report of a takeover, and it never becomes
        // outdated.
        let must_arrive = matches!(command, LogCommand::ReportTakeover { .. });

        spawn(async move {
            loop {
                // Retrying is safe, because the state machine applies each report only once.
                let proposed = cluster
                    .propose_with_retry(
                        command.clone(),
                        Some(Instant::now() + REPORT_TIMEOUT),
                        |_| true,
                    )
                    .await;
                match proposed.as_ref().map(|proposed| &proposed.reply) {
                    Ok(Ok(_)) => {}
                    Ok(Err(rejection)) => {
                        tracing::debug!(%rejection, "a segment report was rejected")
                    }
                    Err(error) => tracing::warn!(%error, "a segment report could not be delivered"),
                }

                let must_repeat =
                    proposed.is_err() && must_arrive && *held.borrow() == Some(session);
                if !must_repeat {
                    break;
                }
            }
        });
    }
}

/// Returns why the segment was granted to this node.
fn cause_of_grant(context: &OwnerContext, name: &str, epoch: Epoch) -> TakeoverCause {
    context.cluster.read(|machine| {
        let grant = machine
            .takeovers()
            .rev()
            .find(|takeover| takeover.segment == name && takeover.epoch == epoch);
        grant.map_or(TakeoverCause::FirstOwner, |takeover| takeover.cause)
    })
}
