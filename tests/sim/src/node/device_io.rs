//! Sends requests to devices. Every write passes the same lease check, then a stall that the node
//! cannot detect, and then the network.

use super::Node;
use crate::env::Env;
use crate::event::{DeviceOp, DeviceRequest, DeviceResponse, Event, NodeEvent, Purpose};
use crate::observation::Observation;
use crate::plant::POLL;
use labkeeper_model::site::OnLeaseLoss;
use labkeeper_model::{SessionId, TagPath, Value};
use std::time::Duration;

impl Node {
    /// Runs a device operation that is due. Except for probes and read-only polls, it is dropped
    /// unless the segment is still owned.
    pub(crate) fn run_device_op(&mut self, env: &mut Env, op: DeviceOp) {
        match op.purpose {
            Purpose::Probe => return self.send_read(env, op),
            Purpose::ReadOnlyPoll => return self.poll_read_only(env, op),
            _ => {}
        }
        let is_owned = self
            .process
            .owned
            .get(&op.segment)
            .is_some_and(|owned| owned.instance == op.instance);
        if !is_owned {
            return;
        }
        match &op.purpose {
            Purpose::JobReading(..) => self.send_job_read(env, op),
            Purpose::JobWrite(id) => self.send_job_write(env, *id, op.clone()),
            Purpose::Policy(tag, value) => {
                self.send_policy_write(env, (tag.clone(), value.clone()), op)
            }
            Purpose::Heartbeat => self.send_heartbeat(env, op),
            _ => self.send_read(env, op),
        }
    }

    /// Sends a request that does not write.
    pub(crate) fn send_read(&mut self, env: &mut Env, op: DeviceOp) {
        let session = self
            .process
            .owned
            .get(&op.segment)
            .map_or(SessionId(0), |owned| owned.session);
        let request = self.build_request(env, session, op, None);
        let after = env.rng.us(300, 20_000);
        env.after(after, Event::RequestArrives(request));
    }

    fn build_request(
        &self,
        env: &Env,
        session: SessionId,
        op: DeviceOp,
        write: Option<(TagPath, Value)>,
    ) -> Box<DeviceRequest> {
        let node = self.index;
        let incarnation = self.incarnation;
        let checked = env.now;
        let wall = self.wall(env);
        Box::new(DeviceRequest {
            node,
            incarnation,
            session,
            op,
            write,
            checked,
            wall,
            sent: checked,
        })
    }

    /// Sends a write if the lease allows it at this moment, and returns whether it did. A write
    /// that passed the check is sent even if the process then stalls.
    pub(crate) fn write(
        &mut self,
        env: &mut Env,
        op: DeviceOp,
        write: Option<(TagPath, Value)>,
    ) -> bool {
        let now = self.boot(env);
        let may_write = self.process.lease.may_write(now) && !self.process.is_stopping;
        let entry = self.process.owned.get_mut(&op.segment);
        let Some(owned) =
            entry.filter(|owned| may_write && owned.instance == op.instance && !owned.is_releasing)
        else {
            return false;
        };
        owned.in_flight += 1;
        let session = owned.session;
        env.observations.push(Observation::LeaseChecked {
            node: self.index,
            segment: op.segment,
            session,
        });
        let request = self.build_request(env, session, op, write);
        if !env.is_stable() && env.rng.permille(100) {
            let stall = random_duration_up_to(env, env.config.stall);
            env.after(
                stall,
                Event::Node(self.index, self.incarnation, NodeEvent::Send(request)),
            );
        } else {
            self.send(env, request);
        }
        true
    }

    /// Sends a write to its device. No lease can protect against a stall that is longer than
    /// tolerated, so the simulation exposes only fenced devices to such stalls.
    pub(crate) fn send(&mut self, env: &mut Env, mut request: Box<DeviceRequest>) {
        let has_fence = self.plant.devices[request.op.device].has_fence;
        if !has_fence && env.now.since(request.checked) > env.config.stall {
            return env.after(
                Duration::ZERO,
                Event::Node(
                    self.index,
                    self.incarnation,
                    NodeEvent::DeviceResponse(request, DeviceResponse::NotSent),
                ),
            );
        }
        request.sent = env.now;
        let transit_time = if env.rng.permille(150) {
            random_duration_up_to(env, env.config.t_io)
        } else {
            env.rng.us(300, 20_000)
        };
        env.after(transit_time, Event::RequestArrives(request));
    }

    /// Handles the result of a device request.
    pub(crate) fn handle_device_response(
        &mut self,
        env: &mut Env,
        request: &DeviceRequest,
        response: DeviceResponse,
    ) {
        let DeviceOp {
            segment,
            instance,
            device,
            purpose,
            ..
        } = &request.op;
        match purpose {
            Purpose::Probe => return self.handle_probe_response(&request.op, &response),
            Purpose::ReadOnlyPoll => {
                return env.after(
                    POLL,
                    Event::Node(
                        self.index,
                        self.incarnation,
                        NodeEvent::RunDeviceOp(request.op.clone()),
                    ),
                );
            }
            _ => {}
        }
        let entry = self.process.owned.get_mut(segment);
        let Some(owned) = entry.filter(|owned| owned.instance == *instance) else {
            return;
        };
        if is_write(purpose) {
            owned.in_flight -= 1;
            self.process.hints.assignments |= owned.is_releasing;
        }
        match purpose {
            Purpose::Connect | Purpose::Claim | Purpose::FirstReading => {
                self.step_takeover(env, request, response)
            }
            Purpose::Poll => self.handle_poll_response(env, request, &response),
            Purpose::JobReading(id, tag) => self.handle_job_read(env, *segment, *id, tag, response),
            Purpose::JobWrite(id) => self.handle_job_write(env, *segment, *id, &response),
            Purpose::Policy(tag, _) => {
                let name = self.plant.devices[*device].name.clone();
                let wall = self.clock.wall(env.now);
                owned.takeover.handle_written(
                    &name,
                    tag,
                    matches!(response, DeviceResponse::Done),
                    wall,
                );
            }
            Purpose::Heartbeat => {
                let after = env.rng.ms(40, 120);
                env.after(
                    after,
                    Event::Node(
                        self.index,
                        self.incarnation,
                        NodeEvent::RunDeviceOp(request.op.clone()),
                    ),
                );
            }
            Purpose::GoSafe | Purpose::Probe | Purpose::ReadOnlyPoll => {}
        }
    }

    /// Feeds the device's watchdog. If the device is not enabled or the lease does not allow the
    /// write, tries again later.
    fn send_heartbeat(&mut self, env: &mut Env, op: DeviceOp) {
        let enabled = self.process.owned.get(&op.segment).is_some_and(|owned| {
            let name = &self.plant.devices[op.device].name;
            owned.takeover.is_enabled(name.as_str())
        });
        if !enabled || !self.write(env, op.clone(), None) {
            let after = env.rng.ms(40, 120);
            env.after(
                after,
                Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
            );
        }
    }

    fn send_policy_write(&mut self, env: &mut Env, (tag, value): (TagPath, Value), op: DeviceOp) {
        let segment = op.segment;
        let device = self.plant.devices[op.device].name.clone();
        let is_sent = self.write(env, op, Some((tag.clone(), value)));
        env.counts.policy_writes += u64::from(is_sent);
        if !is_sent && let Some(owned) = self.process.owned.get_mut(&segment) {
            owned
                .takeover
                .handle_written(&device, &tag, false, self.clock.wall(env.now));
        }
    }

    /// Writes the safe values to devices with `on_lease_loss = safe`. Called shortly before the
    /// lease expires, while writes are still allowed.
    pub(crate) fn go_safe(&mut self, env: &mut Env) {
        env.log(|| format!("n{} writes safe values", self.index));
        let site = std::sync::Arc::clone(self.replica.site());
        let instances: Vec<_> = self
            .process
            .owned
            .iter()
            .map(|(segment, owned)| (*segment, owned.epoch, owned.instance))
            .collect();
        for (segment, epoch, instance) in instances {
            for device in self.plant.devices_of(segment).collect::<Vec<_>>() {
                let name = self.plant.devices[device].name.clone();
                let Some(spec) = site
                    .devices
                    .get(&name)
                    .filter(|spec| spec.on_lease_loss == OnLeaseLoss::Safe)
                else {
                    continue;
                };
                let is_enabled = self
                    .process
                    .owned
                    .get(&segment)
                    .is_some_and(|owned| owned.takeover.is_enabled(name.as_str()));
                for (tag, value) in spec
                    .tags
                    .iter()
                    .filter_map(|(tag, spec)| Some((tag, spec.safe.clone()?)))
                    .filter(|_| is_enabled)
                {
                    let path = TagPath::new(&spec.segment, &name, tag);
                    if self.replica.hold(&path).is_none() {
                        let op = DeviceOp {
                            segment,
                            epoch,
                            instance,
                            device,
                            purpose: Purpose::GoSafe,
                        };
                        self.write(env, op, Some((path, value)));
                    }
                }
            }
        }
    }
}

/// Returns a random duration up to `max`. Half of the results are within 10 % of `max`, so that the
/// tolerated limit is exercised.
fn random_duration_up_to(env: &mut Env, max: Duration) -> Duration {
    let micros = u64::try_from(max.as_micros()).unwrap_or(u64::MAX);
    let min = if env.rng.permille(500) {
        micros / 10 * 9
    } else {
        0
    };
    env.rng.us(min, micros)
}

fn is_write(purpose: &Purpose) -> bool {
    matches!(
        purpose,
        Purpose::JobWrite(_) | Purpose::Policy(..) | Purpose::GoSafe | Purpose::Heartbeat
    )
}
