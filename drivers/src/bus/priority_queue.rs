//! The order of the jobs in a priority lane. Does no I/O.
//!
//! The jobs of one device and kind become ready together, so only the oldest of them is examined.
//! The cost of choosing a job therefore does not grow with the number of jobs behind it.

use super::queues::{ReadJob, WriteJob};
use crate::scheduler::Scheduler;
use std::collections::BTreeMap;
use std::time::Instant;

/// A job in the priority lane.
pub(super) enum PriorityJob {
    Write(WriteJob),
    Read(ReadJob),
}

impl PriorityJob {
    pub(super) const fn device(&self) -> usize {
        match self {
            Self::Write(job) => job.request.device,
            Self::Read(job) => job.device,
        }
    }

    pub(super) fn kind(&self) -> JobKind {
        match self {
            Self::Write(job) if job.request.ramp_target.is_some() => JobKind::Ramp,
            Self::Read(job) if job.is_for_ramp => JobKind::Ramp,
            Self::Write(_) => JobKind::Write,
            Self::Read(_) => JobKind::Read,
        }
    }

    pub(super) fn is_awaited(&self) -> bool {
        match self {
            Self::Write(job) => !job.reply.is_closed(),
            Self::Read(job) => !job.reply.is_closed(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobKind {
    /// A safe value or a stop.
    Write,
    Read,
    /// A read or an intermediate write of a ramp.
    Ramp,
}

impl JobKind {
    pub(super) const ALL: &[Self] = &[Self::Write, Self::Read, Self::Ramp];
    /// The jobs that come in short bursts. Those of ramps can keep coming for minutes.
    pub(super) const URGENT: &[Self] = &[Self::Write, Self::Read];
    /// The jobs for which an output waits. A ramp cannot write before it has read.
    pub(super) const MOVING: &[Self] = &[Self::Write, Self::Ramp];
}

/// The order in which ready jobs start. Within one rank, the oldest is first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    RespondingDevice,
    FailingDevice,
    Ramp,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    device: usize,
    kind: JobKind,
}

impl Group {
    fn rank(self, scheduler: &Scheduler) -> Rank {
        if self.kind == JobKind::Ramp {
            Rank::Ramp
        } else if scheduler.is_failing(self.device) {
            Rank::FailingDevice
        } else {
            Rank::RespondingDevice
        }
    }
}

/// The place of a job in its queue.
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    group: Group,
    number: u64,
}

#[derive(Default)]
pub(super) struct PriorityQueue {
    /// The jobs of each group by their ticket's number. No group is empty.
    groups: BTreeMap<Group, BTreeMap<u64, PriorityJob>>,
    next_number: u64,
}

impl PriorityQueue {
    pub(super) fn push(&mut self, job: PriorityJob) -> Ticket {
        let group = Group {
            device: job.device(),
            kind: job.kind(),
        };
        let number = self.next_number;
        self.next_number += 1;

        self.groups.entry(group).or_default().insert(number, job);
        Ticket { group, number }
    }

    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<PriorityJob> {
        let jobs = self.groups.get_mut(&ticket.group)?;
        let job = jobs.remove(&ticket.number);
        if jobs.is_empty() {
            self.groups.remove(&ticket.group);
        }
        job
    }

    /// Takes all jobs, oldest first.
    pub(super) fn take_all(&mut self) -> Vec<PriorityJob> {
        let groups = std::mem::take(&mut self.groups);
        let by_number: BTreeMap<_, _> = groups.into_values().flatten().collect();
        by_number.into_values().collect()
    }

    /// Takes the first job of these kinds that may start.
    pub(super) fn take(
        &mut self,
        kinds: &[JobKind],
        scheduler: &Scheduler,
        at: Instant,
    ) -> Option<PriorityJob> {
        let first = self
            .oldest_tickets(kinds)
            .filter(|ticket| scheduler.priority_ready_at(ticket.group.device, at) <= at)
            .min_by_key(|ticket| (ticket.group.rank(scheduler), ticket.number))?;
        self.remove(first)
    }

    /// Iterates over the devices that have a job of these kinds. A device can repeat.
    pub(super) fn devices(&self, kinds: &[JobKind]) -> impl Iterator<Item = usize> {
        self.oldest_tickets(kinds).map(|ticket| ticket.group.device)
    }

    fn oldest_tickets(&self, kinds: &[JobKind]) -> impl Iterator<Item = Ticket> {
        self.groups
            .iter()
            .filter(move |(group, _)| kinds.contains(&group.kind))
            .filter_map(|(&group, jobs)| {
                let number = *jobs.keys().next()?;
                Some(Ticket { group, number })
            })
    }
}
