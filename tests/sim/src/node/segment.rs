//! A segment that the node owns: takeover, release, and polling of its devices.

use super::Node;
use crate::env::Env;
use crate::event::{DeviceOp, DeviceRequest, DeviceResponse, Event, NodeEvent, Purpose};
use crate::mutation::Mutation;
use crate::node::jobs::RunningJob;
use crate::node::outbox::ProposalKind;
use crate::observation::Observation;
use crate::plant::POLL;
use labkeeper_machine::{LogCommand, TakeoverReport};
use labkeeper_model::{CommandId, Epoch, LogIndex, SessionId};
use labkeeper_ownership::Moment;
use labkeeper_ownership::reconcile::reconcile_device;
use labkeeper_ownership::takeover::{self, Takeover};
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay before reconnecting to a device that did not respond.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// A segment that the node owns under one epoch.
#[derive(Debug)]
pub(crate) struct OwnedSegment {
    pub(crate) epoch: Epoch,
    pub(crate) instance: u64,
    pub(crate) session: SessionId,
    /// The replica's applied index when the takeover began. Commands up to this index are
    /// inherited.
    pub(crate) since: LogIndex,
    pub(crate) takeover: Takeover,
    /// Whether each device responded to its latest poll.
    pub(crate) responds: BTreeMap<usize, bool>,
    pub(crate) jobs: BTreeMap<CommandId, RunningJob>,
    /// The number of writes that passed the lease check and have no response yet.
    pub(crate) in_flight: u32,
    /// Whether the segment is being released. If so, no new write starts.
    pub(crate) is_releasing: bool,
}

impl OwnedSegment {
    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        self.takeover.poll_timeout().map(|due| due.0)
    }
}

impl Node {
    /// Begins the takeover of a segment.
    pub(crate) fn begin_takeover(&mut self, env: &mut Env, segment: usize, epoch: Epoch) {
        let Some(session) = self.process.lease.session() else {
            return;
        };
        env.log(|| format!("n{} takes over s{segment} under epoch {epoch}", self.index));
        let wall = self.wall(env);
        let now = self.boot(env);
        let instance = env.next_id();
        let takeover = Takeover::new(
            self.replica.site(),
            &self.plant.segments[segment],
            |_| true,
            wall,
            now,
        );
        let owned = OwnedSegment {
            epoch,
            instance,
            session,
            since: self.replica.applied(),
            takeover,
            responds: BTreeMap::new(),
            jobs: BTreeMap::new(),
            in_flight: 0,
            is_releasing: false,
        };
        self.process.owned.insert(segment, owned);
        for device in self.plant.devices_of(segment) {
            for (purpose, after) in [
                (Purpose::Connect, env.rng.us(100, 20_000)),
                (Purpose::Poll, env.rng.ms(20, 500)),
            ] {
                let op = DeviceOp {
                    segment,
                    epoch,
                    instance,
                    device,
                    purpose,
                };
                env.after(
                    after,
                    Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
                );
            }
        }
        if self.process.lease.may_write(now) {
            env.observations.push(Observation::TookControl {
                node: self.index,
                segment,
            });
        }
    }

    /// Stops controlling a segment, without proposing a release.
    pub(crate) fn stop_controlling(&mut self, env: &mut Env, segment: usize, epoch: Epoch) {
        env.log(|| {
            format!(
                "n{} stops controlling s{segment}, which it owned under epoch {epoch}",
                self.index
            )
        });
        self.process.owned.remove(&segment);
    }

    /// Crashes the task that controls a segment; its supervisor restarts it. Its connections are
    /// closed and its jobs are lost. Writes that it has sent may still take effect for one stall
    /// plus `T_io`, and their responses are ignored.
    pub(crate) fn crash_segment(&mut self, env: &mut Env, segment: usize) {
        if self.process.owned.remove(&segment).is_some() {
            env.log(|| format!("the task for s{segment} on n{} crashes", self.index));
            let config = &env.config;
            self.process.orphaned_writes_until =
                Some(env.now.after(config.stall).after(config.t_io));
            self.process.hints.assignments = true;
        }
    }

    /// Returns whether this process has no write in flight to the segment's devices.
    pub(crate) fn has_no_writes_in_flight(&self, env: &Env, segment: usize) -> bool {
        let in_flight = self
            .process
            .owned
            .get(&segment)
            .is_some_and(|owned| owned.in_flight > 0);
        env.config.mutation == Some(Mutation::ReleaseInFlight)
            || (!in_flight && self.process.orphaned_writes_until.is_none())
    }

    /// Releases a segment to its successor. Waits until no write is in flight, and then proposes
    /// the release.
    pub(crate) fn release(&mut self, env: &mut Env, segment: usize, epoch: Epoch) {
        if let Some(owned) = self.process.owned.get_mut(&segment) {
            owned.is_releasing = true;
        }
        if !self.has_no_writes_in_flight(env, segment) {
            return;
        }
        if self.process.owned.contains_key(&segment) {
            self.stop_controlling(env, segment, epoch);
        }
        let Some(session) = self.process.lease.session() else {
            return;
        };
        if self.process.released.insert((segment, epoch), true) == Some(true) {
            return;
        }
        let command = LogCommand::ReleaseSegment {
            node: self.id,
            session,
            segment: self.plant.segments[segment].clone(),
            epoch,
        };
        self.propose(env, ProposalKind::Release(segment, epoch), command);
    }

    /// Handles the pending events of all takeovers.
    pub(crate) fn poll_takeovers(&mut self, env: &mut Env) {
        let now = self.boot(env);
        let mut events = Vec::new();
        for (segment, owned) in &mut self.process.owned {
            owned.takeover.handle_timeout(now);
            events.extend(
                std::iter::from_fn(|| owned.takeover.poll_event())
                    .map(|event| (*segment, (owned.epoch, owned.instance), event)),
            );
        }
        for (segment, ids, event) in events {
            self.handle_takeover_event(env, segment, ids, event);
        }
    }

    fn handle_takeover_event(
        &mut self,
        env: &mut Env,
        segment: usize,
        (epoch, instance): (Epoch, u64),
        event: takeover::Event,
    ) {
        let node = self.id;
        let name = self.plant.segments[segment].clone();
        match event {
            takeover::Event::Write { device, tag, value } => {
                let device = self.plant.device(device.as_str());
                let op = DeviceOp {
                    segment,
                    epoch,
                    instance,
                    device,
                    purpose: Purpose::Policy(tag, value),
                };
                env.after(
                    Duration::ZERO,
                    Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
                );
            }
            takeover::Event::Enabled { device } => {
                env.log(|| format!("n{} controls {device} under epoch {epoch}", self.index));
                let device = self.plant.device(device.as_str());
                let op = DeviceOp {
                    segment,
                    epoch,
                    instance,
                    device,
                    purpose: Purpose::Heartbeat,
                };
                let after = env.rng.ms(0, 50);
                env.after(
                    after,
                    Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
                );
                self.process.hints.jobs = true;
            }
            takeover::Event::Reconciled(outcomes) => {
                self.queue_report(LogCommand::ReportReconciled {
                    node,
                    segment: name,
                    epoch,
                    outcomes,
                });
            }
            takeover::Event::Completed(TakeoverReport {
                connected,
                read,
                enabled,
                devices_reached,
                devices,
            }) => {
                self.queue_report(LogCommand::ReportTakeover {
                    node,
                    segment: name,
                    epoch,
                    connected,
                    read,
                    enabled,
                    devices_reached,
                    devices,
                });
            }
        }
    }

    /// Handles a device's response during a takeover, and schedules the next step: connect, claim
    /// the fence, read.
    pub(crate) fn step_takeover(
        &mut self,
        env: &mut Env,
        request: &DeviceRequest,
        response: DeviceResponse,
    ) {
        let DeviceOp {
            segment, device, ..
        } = request.op;
        let wall = self.wall(env);
        let info = &self.plant.devices[device];
        let name = info.name.clone();
        let Some(owned) = self.process.owned.get_mut(&segment) else {
            return;
        };
        let reads_first = env.config.mutation != Some(Mutation::WriteUnread);
        let next = match (&request.op.purpose, response) {
            (Purpose::Connect, DeviceResponse::Done) if !reads_first => {
                owned.takeover.handle_read(&name, vec![], wall);
                None
            }
            (Purpose::Connect, DeviceResponse::Done) => {
                owned.takeover.handle_connected(&name, wall);
                Some((
                    if info.has_fence {
                        Purpose::Claim
                    } else {
                        Purpose::FirstReading
                    },
                    Duration::ZERO,
                ))
            }
            (Purpose::Claim, DeviceResponse::Done) => {
                owned.takeover.handle_claimed(&name, wall);
                Some((Purpose::FirstReading, Duration::ZERO))
            }
            (Purpose::FirstReading, DeviceResponse::Readings(readings)) => {
                let decisions = reconcile_device(&self.replica, &name, &readings);
                owned.takeover.handle_read(&name, decisions, wall);
                None
            }
            _ => Some((Purpose::Connect, RECONNECT_DELAY)),
        };
        if let Some((purpose, after)) = next {
            let op = DeviceOp {
                purpose,
                ..request.op
            };
            env.after(
                after,
                Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
            );
        }
    }

    /// Handles the response to a poll, and schedules the next poll.
    pub(crate) fn handle_poll_response(
        &mut self,
        env: &mut Env,
        request: &DeviceRequest,
        response: &DeviceResponse,
    ) {
        let DeviceOp {
            segment, device, ..
        } = request.op;
        let Some(owned) = self.process.owned.get_mut(&segment) else {
            return;
        };
        owned
            .responds
            .insert(device, matches!(response, DeviceResponse::Done));
        env.after(
            POLL,
            Event::Node(
                self.index,
                self.incarnation,
                NodeEvent::RunDeviceOp(request.op.clone()),
            ),
        );
    }
}
