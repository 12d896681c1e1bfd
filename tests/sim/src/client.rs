//! Simulated users. Clients submit setpoints through any node, and retry with the same request id
//! until they get a response. An operator releases write holds, drains nodes and applies site
//! configurations.
//!
//! Each request has a unique value, so a device's register shows which request wrote it.

use crate::event::{ClientEvent, Event, NodeEvent};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::{LogCommand, Operation, Rejection, Reply, RequestOrigin, SetpointRequest};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, Value};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long a client waits for a response before it retries through a random node.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_300);
/// Maximum number of attempts for one request. Multiplied by the timeout, this roughly equals the
/// deadline.
const ATTEMPTS_MAX: u32 = 8;
/// The time from the creation of a request to its deadline.
const DEADLINE: Duration = Duration::from_secs(10);
/// The client index for requests whose response is ignored.
const NO_CLIENT: usize = usize::MAX;
/// Clients start no new request within this time before the end of the run. It covers one deadline
/// and one reading.
const IDLE_BEFORE_END: Duration = Duration::from_secs(13);

#[derive(Debug)]
pub(crate) struct Client {
    index: usize,
    requests: u64,
    pending: Option<PendingRequest>,
}

#[derive(Clone, Debug)]
struct PendingRequest {
    request: SetpointRequest,
    attempt: u64,
    tries: u32,
}

/// The state that the operator works towards.
#[derive(Debug, Default)]
pub(crate) struct DesiredState {
    /// The nodes that should be drained.
    pub(crate) drained: BTreeSet<usize>,
    /// By how many nodes the home of each segment is rotated.
    pub(crate) home_shift: usize,
    /// The segment that is currently removed from the site.
    pub(crate) removed_segment: Option<usize>,
    /// The site configuration that results from `home_shift` and `removed_segment`.
    pub(crate) site: SiteSpec,
}

impl Client {
    pub(crate) fn new(index: usize) -> Self {
        Self {
            index,
            requests: 0,
            pending: None,
        }
    }
}

impl World {
    pub(crate) fn handle_client_event(&mut self, index: usize, event: ClientEvent) {
        if index == NO_CLIENT {
            return;
        }
        let current = self.clients[index]
            .pending
            .as_ref()
            .map(|pending| pending.attempt);
        match event {
            ClientEvent::NextRequest => self.start_request(index),
            ClientEvent::Response(attempt, reply) if Some(attempt) == current => {
                self.handle_response(index, reply)
            }
            ClientEvent::Timeout(attempt) if Some(attempt) == current => self.retry(index),
            // A late response to an attempt that timed out still counts as an acknowledgement.
            ClientEvent::Response(_, Ok(reply)) => self.record_acknowledgement(&reply),
            ClientEvent::Response(..) | ClientEvent::Timeout(_) => {}
        }
    }

    fn start_request(&mut self, index: usize) {
        if self.env.now.after(IDLE_BEFORE_END) > self.env.config.end {
            return;
        }
        let tag = self.env.rng.pick(&self.plant.tags).clone();
        let client = &mut self.clients[index];
        client.requests += 1;
        let number = client.requests * 10 + client.index as u64 + 1;
        // The client's clock is exact. The deadline is checked against a node's clock, which may be
        // wrong.
        let wall = crate::clock::Clock::new(0, 0).wall(self.env.now);
        let request = SetpointRequest {
            id: CommandId(u128::from(number).to_be_bytes()),
            tag,
            value: Value::U64(number),
            expected_revision: None,
            deadline: wall.saturating_add(DEADLINE),
            ramp_per_s: None,
        };
        self.env
            .log(|| format!("client {index} requests {} = {number}", request.tag));
        client.pending = Some(PendingRequest {
            request,
            attempt: 0,
            tries: 0,
        });
        self.send_attempt(index);
    }

    fn send_attempt(&mut self, index: usize) {
        let attempt = self.env.next_id();
        let Some(pending) = &mut self.clients[index].pending else {
            return;
        };
        pending.attempt = attempt;
        pending.tries += 1;
        let command = Operation::Setpoint(pending.request.clone())
            .into_command(RequestOrigin::new(format!("client-{index}"), ""));
        self.env.after(
            ATTEMPT_TIMEOUT,
            Event::Client(index, ClientEvent::Timeout(attempt)),
        );
        self.submit(index, attempt, command);
    }

    /// Sends a command to a random node.
    fn submit(&mut self, client: usize, attempt: u64, command: LogCommand) {
        let node = self.env.rng.below(self.nodes.len());
        let after = self.env.rng.us(100, 3_000);
        self.env.after(
            after,
            Event::Node(
                node,
                self.nodes[node].incarnation,
                NodeEvent::Submit(client, attempt, Arc::new(command)),
            ),
        );
    }

    fn retry(&mut self, index: usize) {
        if self.clients[index]
            .pending
            .as_ref()
            .is_some_and(|pending| pending.tries < ATTEMPTS_MAX)
        {
            self.send_attempt(index);
        } else {
            self.schedule_next_request(index);
        }
    }

    fn handle_response(&mut self, index: usize, reply: Result<Reply, Rejection>) {
        if let Ok(reply) = reply {
            self.record_acknowledgement(&reply);
        }
        self.schedule_next_request(index);
    }

    fn record_acknowledgement(&mut self, reply: &Reply) {
        let Reply::Command(record) = reply else {
            return;
        };
        if record.accepted.is_some() {
            self.env.counts.acknowledged += 1;
            self.env
                .observations
                .push(Observation::Acknowledged { id: record.id });
        }
    }

    fn schedule_next_request(&mut self, index: usize) {
        self.clients[index].pending = None;
        let after = self.env.rng.ms(100, 900);
        self.env
            .after(after, Event::Client(index, ClientEvent::NextRequest));
    }

    /// Runs one round of the operator. It releases one write hold, and brings the drain flags and
    /// the site configuration towards the desired state.
    pub(crate) fn run_operator(&mut self) {
        self.env.after(Duration::from_secs(1), Event::Operator);
        let reference = self.log.reference();
        let desired = &self.desired;
        let actor = || "olga".to_owned();
        let held = reference.held_tags().next().map(|(tag, _)| tag.clone());
        let confirm = held.map(|tag| {
            Operation::ReleaseHold { tag, adopt: None }
                .into_command(RequestOrigin::new(actor(), "looked at it"))
        });
        let mismatched = (0..self.nodes.len()).find(|index| {
            reference.draining(self.nodes[*index].id) != desired.drained.contains(index)
        });
        let drain = mismatched
            .filter(|_| self.env.config.scenario.is_none())
            .map(|index| {
                let node = self.nodes[index].id;
                let draining = desired.drained.contains(&index);
                Operation::SetDraining { node, draining }
                    .into_command(RequestOrigin::new(actor(), "maintenance"))
            });
        let apply_site = (desired.site != **reference.site()).then(|| {
            let site = desired.site.clone();
            let expected_version = Some(reference.site_version());
            Operation::ApplySite {
                site,
                expected_version,
            }
            .into_command(RequestOrigin::new(actor(), "another lab"))
        });
        for command in [confirm, drain, apply_site].into_iter().flatten() {
            self.submit(NO_CLIENT, 0, command);
        }
    }

    /// Drains a node in a scenario, in which the operator neither repeats nor ends a drain.
    pub(crate) fn drain_once(&mut self, node: usize) {
        let drain = Operation::SetDraining {
            node: self.nodes[node].id,
            draining: true,
        };
        self.submit(
            NO_CLIENT,
            0,
            drain.into_command(RequestOrigin::new("olga", "maintenance")),
        );
    }
}
