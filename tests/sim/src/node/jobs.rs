//! Executes commands on devices. Each executable command gets one job, as in the product's segment
//! manager and job runner.

use super::Node;
use crate::env::Env;
use crate::event::{DeviceOp, DeviceResponse, Event, NodeEvent, Purpose};
use labkeeper_machine::{LogCommand, TagCommand};
use labkeeper_model::{CommandId, Name};
use labkeeper_ownership::assignment;
use labkeeper_ownership::job::{self, Next, SetpointJob};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A job and its progress.
#[derive(Debug)]
pub(crate) struct RunningJob {
    job: SetpointJob,
    record: Arc<TagCommand>,
    readback: Option<Name>,
    /// Whether the job has finished. It is kept until its last report is in the replicated state.
    is_finished: bool,
}

impl Node {
    /// Starts a job for each command that has none, and removes finished jobs whose outcome is in
    /// the replicated state.
    pub(crate) fn poll_jobs(&mut self, env: &mut Env) {
        if !std::mem::take(&mut self.process.hints.jobs) || self.process.is_stopping {
            return;
        }
        let wall = self.wall(env);
        let mut started = Vec::new();
        for (segment, owned) in self
            .process
            .owned
            .iter_mut()
            .filter(|(_, owned)| !owned.is_releasing)
        {
            let name = &self.plant.segments[*segment];
            let outstanding: BTreeSet<CommandId> = self
                .replica
                .outstanding(name)
                .map(|record| record.id)
                .collect();
            owned
                .jobs
                .retain(|id, running| !running.is_finished || outstanding.contains(id));
            for (record, verification) in assignment::commands(&self.replica, name, &owned.takeover)
            {
                let Some(wanted) = record
                    .accepted
                    .clone()
                    .filter(|_| !owned.jobs.contains_key(&record.id))
                else {
                    continue;
                };
                let is_inherited = record.log_index <= owned.since;
                let readback = verification.as_ref().map(|verify| verify.readback.clone());
                let mut job =
                    SetpointJob::new(&record, wanted, verification, owned.epoch, is_inherited);
                let next = job.start(wall);
                let id = record.id;
                owned.jobs.insert(
                    id,
                    RunningJob {
                        job,
                        record,
                        readback,
                        is_finished: false,
                    },
                );
                started.push((*segment, id, next));
            }
        }
        for (segment, id, next) in started {
            self.advance_job(env, segment, id, &next);
        }
    }

    /// Queues a job's reports and schedules its next step.
    fn advance_job(&mut self, env: &mut Env, segment: usize, id: CommandId, next: &Next) {
        let Some(owned) = self.process.owned.get_mut(&segment) else {
            return;
        };
        let Some(running) = owned.jobs.get_mut(&id) else {
            return;
        };
        let reports = running.job.take_reports();
        let (pause, purpose) = match (next, running.readback.clone()) {
            (Next::Read(pause), Some(readback)) => (*pause, Purpose::JobReading(id, readback)),
            (Next::Write(pause), _) => (*pause, Purpose::JobWrite(id)),
            (Next::Read(_), None) | (Next::End, _) => {
                running.is_finished = true;
                (std::time::Duration::ZERO, Purpose::Poll)
            }
        };
        let device = self.plant.device(running.record.tag.device());
        if !running.is_finished {
            let op = DeviceOp {
                segment,
                epoch: owned.epoch,
                instance: owned.instance,
                device,
                purpose,
            };
            env.after(
                pause,
                Event::Node(self.index, self.incarnation, NodeEvent::RunDeviceOp(op)),
            );
        }
        if !reports.is_empty() {
            self.queue_report(LogCommand::ReportCommands {
                node: self.id,
                reports,
            });
        }
    }

    fn handle_job(&mut self, env: &mut Env, segment: usize, id: CommandId, event: job::Event) {
        let wall = self.wall(env);
        let running = self
            .process
            .owned
            .get_mut(&segment)
            .and_then(|owned| owned.jobs.get_mut(&id));
        let Some(next) = running.map(|running| running.job.handle(event, wall)) else {
            return;
        };
        self.advance_job(env, segment, id, &next);
    }

    /// Returns whether this node should still execute the command, according to its replica.
    fn should_execute(&self, segment: usize, id: CommandId) -> bool {
        let Some(owned) = self.process.owned.get(&segment) else {
            return false;
        };
        let name = &self.plant.segments[segment];
        let record = self
            .replica
            .command(&id)
            .filter(|record| !record.state().is_terminal());
        self.replica
            .owns_segment(self.id, owned.session, name, owned.epoch)
            && record.is_some_and(|record| self.replica.hold(&record.tag).is_none())
    }

    pub(crate) fn send_job_read(&mut self, env: &mut Env, op: DeviceOp) {
        let Purpose::JobReading(id, _) = &op.purpose else {
            return;
        };
        if self.should_execute(op.segment, *id) {
            self.send_read(env, op);
        } else {
            self.drop_job(op.segment, *id);
        }
    }

    pub(crate) fn send_job_write(&mut self, env: &mut Env, id: CommandId, op: DeviceOp) {
        let segment = op.segment;
        let running = self
            .process
            .owned
            .get(&segment)
            .and_then(|owned| owned.jobs.get(&id));
        let Some((tag, wanted, deadline)) = running.map(|running| {
            (
                running.record.tag.clone(),
                running.job.wanted().clone(),
                running.record.deadline,
            )
        }) else {
            return;
        };
        if !self.should_execute(segment, id) {
            return self.drop_job(segment, id);
        }
        let is_late = self.wall(env) >= deadline;
        if is_late || !self.write(env, op, Some((tag, wanted))) {
            let reason = if is_late {
                "the deadline has passed"
            } else {
                "the lease does not allow it"
            };
            self.handle_job(env, segment, id, job::Event::NotSent(reason.into()));
        }
    }

    /// Removes a job whose command this node should not execute at present. A new job starts if
    /// that changes.
    fn drop_job(&mut self, segment: usize, id: CommandId) {
        if let Some(owned) = self.process.owned.get_mut(&segment) {
            owned.jobs.remove(&id);
        }
    }

    pub(crate) fn handle_job_read(
        &mut self,
        env: &mut Env,
        segment: usize,
        id: CommandId,
        tag: &Name,
        response: DeviceResponse,
    ) {
        let wall = self.wall(env);
        let reading = match response {
            DeviceResponse::Readings(mut readings) => {
                readings.remove(tag).ok_or_else(|| "no such tag".to_owned())
            }
            _ => Err("no answer".into()),
        };
        let reading = reading.map(|sample| labkeeper_model::Sample {
            time: wall,
            ..sample
        });
        self.handle_job(env, segment, id, job::Event::Read(reading));
    }

    pub(crate) fn handle_job_write(
        &mut self,
        env: &mut Env,
        segment: usize,
        id: CommandId,
        response: &DeviceResponse,
    ) {
        let event = match response {
            DeviceResponse::Done | DeviceResponse::Readings(_) => {
                job::Event::Written(self.wall(env))
            }
            DeviceResponse::Refused => job::Event::NotSent("the fence knows a newer epoch".into()),
            DeviceResponse::NotSent => job::Event::NotSent("the process stalled".into()),
            DeviceResponse::Timeout => job::Event::MayHaveReached("no answer".into()),
        };
        self.handle_job(env, segment, id, event);
    }
}
