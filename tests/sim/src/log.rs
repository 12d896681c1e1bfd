//! A model of the replicated log that behaves like Raft without running it. One leader at a time
//! orders the proposals. An entry is committed once a majority has it. When the leader changes,
//! only some of the uncommitted entries survive.
//!
//! ```text
//!   proposal --> leader's log (timestamp from its wall clock) --> committed, in order, while the leader has a majority
//!                     |
//!                     +-- new leader: a random prefix of the entries that reached it survives and is committed in its term;
//!                         the rest is lost
//! ```
//!
//! A proposal without a response may therefore be lost, or may be committed much later. The
//! proposer cannot distinguish these cases. A deposed leader that has not learned of the new term
//! still accepts proposals, but they are never committed.
//!
//! The reference state machine applies each entry at the moment of its commit. The invariants
//! inspect it; the nodes cannot.

use crate::clock::SimTime;
use crate::config::SimConfig;
use crate::event::{Incarnation, Proposal};
use crate::mutation::mutate_command;
use crate::rng::SimRng;
use labkeeper_machine::{ApplyResult, EntryStamp, LogCommand, Machine, Operation};
use labkeeper_model::{LogIndex, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// A committed entry.
#[derive(Clone, Debug)]
pub struct LogEntry {
    /// The log index and the leader's timestamp.
    pub stamp: EntryStamp,
    /// The command as it was proposed.
    pub proposed: Arc<LogCommand>,
    /// The command as it was applied. It differs from `proposed` only under a mutation.
    pub command: Arc<LogCommand>,
    /// When it was committed.
    pub committed: SimTime,
    /// The proposing node.
    pub from: usize,
    /// The incarnation of the proposing node.
    pub incarnation: Incarnation,
    pub proposal_id: u64,
    /// When it was first proposed.
    pub sent: SimTime,
    /// The result from the reference state machine.
    pub applied: ApplyResult,
}

/// An uncommitted proposal in the leader's log.
#[derive(Clone, Debug)]
struct PendingEntry {
    proposal: Proposal,
    time: Timestamp,
    ready: SimTime,
    /// A bit mask of the nodes that may have received it.
    replicated_to: u64,
}

/// The committed and pending entries, the current leader and the reference state machine.
#[derive(Clone, Debug)]
pub struct Log {
    first: LogIndex,
    entries: Vec<LogEntry>,
    pending: VecDeque<PendingEntry>,
    term: u64,
    leader: Option<usize>,
    /// The number of active slow-disk faults. While it is not zero, commits are slow.
    pub slow_disks: u8,
    /// The number of active slow-link faults. While it is not zero, a site configuration takes
    /// seconds to reach a majority.
    pub slow_links: u8,
    reference: Machine,
}

impl Log {
    /// Creates an empty log that continues after the entries that initialized the site.
    pub fn new(initial: Machine) -> Self {
        let first = initial.applied() + 1;
        Self {
            first,
            entries: vec![],
            pending: VecDeque::new(),
            term: 0,
            leader: None,
            slow_disks: 0,
            slow_links: 0,
            reference: initial,
        }
    }

    /// Returns the reference state machine, which has applied every committed entry.
    pub fn reference(&self) -> &Machine {
        &self.reference
    }

    /// Returns the newest committed entry.
    pub fn newest(&self) -> Option<&LogEntry> {
        self.entries.last()
    }

    /// Returns the committed entries after `applied`, oldest first.
    pub fn since(&self, applied: LogIndex) -> impl Iterator<Item = &LogEntry> {
        let skip = usize::try_from((applied + 1).saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.entries.iter().skip(skip)
    }

    /// Returns the leader of the newest term, and that term.
    pub fn leader(&self) -> (Option<usize>, u64) {
        (self.leader, self.term)
    }

    /// Appends a proposal to the leader's log. Returns the time of its commit if no other entry is
    /// pending.
    pub fn append(
        &mut self,
        proposal: Proposal,
        time: Timestamp,
        now: SimTime,
        is_stable: bool,
        rng: &mut SimRng,
    ) -> Option<SimTime> {
        let is_large = !is_stable
            && self.slow_links > 0
            && matches!(
                proposal.command.operation(),
                Some(Operation::ApplySite { .. })
            );
        let latency = if is_large {
            rng.ms(500, 6_000)
        } else {
            self.disk_latency(is_stable, rng)
        };
        let ready = now
            .after(latency)
            .max(self.pending.back().map_or(now, |last| last.ready));
        self.pending.push_back(PendingEntry {
            proposal,
            time,
            ready,
            replicated_to: 0,
        });
        (self.pending.len() == 1).then_some(ready)
    }

    /// Returns a random duration for a write to the disks of a majority.
    fn disk_latency(&self, is_stable: bool, rng: &mut SimRng) -> Duration {
        match (is_stable, self.slow_disks) {
            (true, _) => rng.us(500, 8_000),
            (false, 0) if !rng.permille(30) => rng.us(500, 20_000),
            (false, 0) => rng.ms(20, 400),
            (false, _) => rng.ms(50, 900),
        }
    }

    /// Commits the first pending entry, and returns when the next one is due.
    pub fn commit(&mut self, now: SimTime, config: &SimConfig) -> Option<SimTime> {
        let PendingEntry { proposal, time, .. } = self.pending.pop_front()?;
        let stamp = EntryStamp {
            index: self.reference.applied() + 1,
            time,
            term: 1,
        };
        let mutated = |mutation| {
            Arc::new(mutate_command(
                mutation,
                LogCommand::clone(&proposal.command),
                &self.reference,
                stamp.index,
            ))
        };
        let command = config
            .mutation
            .map_or_else(|| Arc::clone(&proposal.command), mutated);
        let applied = self.reference.apply(stamp, LogCommand::clone(&command));
        let Proposal {
            from,
            incarnation,
            proposal_id,
            sent,
            command: proposed,
        } = proposal;
        self.entries.push(LogEntry {
            stamp,
            proposed,
            command,
            committed: now,
            from,
            incarnation,
            proposal_id,
            sent,
            applied,
        });
        self.next_due(now)
    }

    /// Returns when the first pending entry is due, but not earlier than `now`.
    pub fn next_due(&self, now: SimTime) -> Option<SimTime> {
        self.pending.front().map(|next| next.ready.max(now))
    }

    /// Marks all pending entries as replicated to the nodes in the bit mask `to`.
    pub fn replicate(&mut self, to: u64) {
        self.pending
            .iter_mut()
            .for_each(|pending| pending.replicated_to |= to);
    }

    /// Starts a new term with `leader`. A random prefix of the pending entries that reached it
    /// survives.
    pub fn elect(&mut self, leader: usize, rng: &mut SimRng) {
        let reached = self
            .pending
            .iter()
            .take_while(|pending| pending.replicated_to & (1 << leader) != 0)
            .count();
        self.pending.truncate(rng.below(reached + 1));
        self.term += 1;
        self.leader = Some(leader);
    }
}
