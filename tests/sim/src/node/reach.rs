//! A node's checks of its paths to the devices, and its reach reports.

use super::Node;
use crate::env::Env;
use crate::event::{DeviceOp, DeviceResponse, Event, NodeEvent, Purpose};
use crate::mutation::Mutation;
use crate::node::outbox::ProposalKind;
use labkeeper_machine::LogCommand;
use labkeeper_model::Epoch;
use labkeeper_ownership::reach::{
    Actions, Answer, Answers, CheckId, Contact, Coverage, Instrument, ReachCount, Report,
    SegmentReach, UPDATE_EVERY,
};
use std::time::Duration;

/// A node's state for one segment.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    reach: SegmentReach,
    /// The latest check, the instance number of its requests, and its answers so far.
    check: (CheckId, u64, Answers),
}

impl Node {
    /// Starts the checks and sends the reports that are due.
    pub(crate) fn poll_reach(&mut self, env: &mut Env) {
        let now = self.boot(env);
        if now < self.process.reach_at {
            return;
        }
        self.process.reach_at = now.saturating_add(UPDATE_EVERY);
        let Some(session) = self.process.lease.session() else {
            return;
        };
        for segment in 0..self.plant.segments.len() {
            let Some(view) = self
                .replica
                .reach_view(self.id, &self.plant.segments[segment])
            else {
                continue;
            };
            let instruments = self.instruments(env, segment);
            let reach = &mut self.process.paths.entry(segment).or_default().reach;
            let Actions { check, report } = reach.update(&view, &instruments, now);
            if env.config.mutation == Some(Mutation::ForgetFailure)
                && view.is_owner
                && view.is_owner_poor()
            {
                *reach = SegmentReach::default();
            }
            if let Some(check) =
                check.filter(|_| env.config.mutation != Some(Mutation::NoPathChecks))
            {
                self.start_check(env, segment, check);
            }
            if let Some(Report {
                count: ReachCount { reached, total },
                epoch,
            }) = report
            {
                env.log(|| format!("n{} reaches {reached} of {total} in s{segment}", self.index));
                let segment = self.plant.segments[segment].clone();
                self.propose(
                    env,
                    ProposalKind::Other,
                    LogCommand::ReportReach {
                        node: self.id,
                        session,
                        segment,
                        epoch,
                        reached,
                        total,
                    },
                );
            }
        }
    }

    fn instruments(&self, env: &Env, segment: usize) -> Vec<Instrument> {
        let coverage = if env.config.has_addresses(segment) {
            Coverage::Complete
        } else {
            Coverage::Nothing
        };
        let instrument = |device: usize| {
            let contact = match self
                .process
                .owned
                .get(&segment)
                .and_then(|owned| owned.responds.get(&device))
            {
                Some(true) => Contact::Responding,
                Some(false) => Contact::Silent,
                None => Contact::Waiting,
            };
            Instrument {
                name: self.plant.devices[device].name.clone(),
                coverage,
                timeout: env.config.t_io,
                contact,
            }
        };
        self.plant.devices_of(segment).map(instrument).collect()
    }

    fn start_check(&mut self, env: &mut Env, segment: usize, check: CheckId) {
        let paths = self.process.paths.entry(segment).or_default();
        if !env.config.has_addresses(segment) {
            return paths.reach.handle_answers(check, Answers::new());
        }
        let instance = env.next_id();
        paths.check = (check, instance, Answers::new());
        for device in self.plant.devices_of(segment) {
            let op = DeviceOp {
                segment,
                epoch: Epoch(0),
                instance,
                device,
                purpose: Purpose::Probe,
            };
            env.after(
                Duration::ZERO,
                Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
            );
        }
    }

    pub(crate) fn handle_probe_response(&mut self, op: &DeviceOp, response: &DeviceResponse) {
        let Some(Paths {
            reach,
            check: (check, instance, answers),
        }) = self.process.paths.get_mut(&op.segment)
        else {
            return;
        };
        if *instance != op.instance {
            return;
        }
        let answer = if matches!(response, DeviceResponse::Done) {
            Answer::Accepted
        } else {
            Answer::Missing
        };
        answers.insert(self.plant.devices[op.device].name.clone(), answer);
        if answers.len() == self.plant.devices_of(op.segment).count() {
            reach.handle_answers(*check, std::mem::take(answers));
        }
    }
}
