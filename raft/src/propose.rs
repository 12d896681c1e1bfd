//! Batches proposals on the leader: the queued commands are written as one log entry.
//!
//! ```text
//!   propose --> queue --> batch (<= 256 commands, <= 16 KiB) --> consensus, 2 to 4 entries in flight --> reply to each
//! ```
//!
//! At low load, each command gets its own entry without delay. Lease renewals are the exception.
//! All nodes send them at the same time, and the first waits briefly for the others, so that an
//! idle site writes few entries. Under load, the queue fills while entries are in flight, so
//! batches grow until the disk and the network are used efficiently.
//!
//! Renewals have their own queue, which is served first. A backlog of client commands neither
//! delays them nor causes them to be rejected.

mod parts;

use crate::cluster::Shared;
use crate::codec::command::{decode, encode_stamped_batch};
use crate::codec::levels;
use crate::error::ProposeError;
use crate::replica::Replica;
use crate::run_blocking::{LARGE_COMMAND_BYTES, run_blocking};
use crate::site_clock::SiteClock;
use crate::types::{EncodedBatch, ProposalOutcome, Raft, Receiver, WriteResult};
use bytes::Bytes;
use labkeeper_machine::{FeatureLevel, LogCommand};
use labkeeper_model::{LeaseTerms, Timestamp};
use openraft::errors::ClientWriteError;
use openraft::impls::OneshotResponder;
use openraft_rt::WatchReceiver as _;
use openraft_rt_tokio::TokioRuntime;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

/// Maximum size of a command. It fits a site configuration with 100,000 tags of 300 bytes each.
pub const COMMAND_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum number of commands in one entry. Applying a command takes a few microseconds, so an
/// entry blocks readers for at most a millisecond.
const BATCH_COMMANDS_MAX: usize = 256;
/// Maximum size of the commands in one entry, not counting renewals. From feature level 4 on, a
/// larger command is split. A renewal waits for the entries in flight and its own. Sending those
/// five to two followers takes 0.66 s at 2 Mbit/s, and the default lease allows 0.9 s.
pub(crate) const BATCH_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of entries in flight: one being written locally, one being written on a follower,
/// one in transit and one being built. A higher limit would only make the batches smaller.
const IN_FLIGHT_MAX: usize = 4;
/// Maximum number of entries in flight that are not full and have no renewal: one being stored, and
/// the next. Each entry costs a flush on every node and up to four messages per follower, so
/// further commands wait and share an entry.
const PARTIAL_IN_FLIGHT_MAX: usize = 2;
/// Maximum number of commands in a queue. At 10,000 commands a second, this is 400 ms of input. A
/// longer queue would only delay the timeout errors.
const QUEUE_LEN_MAX: usize = 4_096;
/// Maximum total size of a queue's waiting and in-flight commands. It fits two of the largest
/// commands, or 300,000 typical ones.
const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The longest wait for the first clock comparison. It covers two comparisons that each wait 500 ms
/// for a dead node, and their interval.
const CLOCKS_WAIT_MAX: Duration = Duration::from_millis(1_200);
/// How often the wait checks the clock. It is a tenth of the interval between comparisons.
const CLOCKS_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Submits commands to the log on the leader. Clones share the queues.
#[derive(Clone)]
pub(crate) struct Proposer {
    raft: Raft,
    replica: Replica,
    renewals: Queue,
    commands: Queue,
    /// Keeps one part of a large command in flight at a time, so that other commands do not queue
    /// behind many.
    part_turn: Arc<tokio::sync::Mutex<()>>,
}

/// The sending end of a queue that is bounded in proposals and in bytes.
#[derive(Clone)]
struct Queue {
    sender: mpsc::Sender<Proposal>,
    bytes: Arc<Semaphore>,
}

impl Queue {
    fn new() -> (Self, mpsc::Receiver<Proposal>) {
        let (sender, receiver) = mpsc::channel(QUEUE_LEN_MAX);
        (
            Self {
                sender,
                bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
            },
            receiver,
        )
    }
}

/// The receiving ends of both queues.
struct QueueReceivers {
    renewals: mpsc::Receiver<Proposal>,
    commands: mpsc::Receiver<Proposal>,
}

impl QueueReceivers {
    async fn recv(&mut self) -> Option<Proposal> {
        tokio::select! {
            biased;
            Some(renewal) = self.renewals.recv() => Some(renewal),
            command = self.commands.recv() => command,
        }
    }

    fn try_recv(&mut self) -> Option<Proposal> {
        self.renewals
            .try_recv()
            .or_else(|_| self.commands.try_recv())
            .ok()
    }
}

struct Proposal {
    command: Bytes,
    deadline: Instant,
    /// A renewal may wait briefly for other proposals to share its entry.
    is_renewal: bool,
    reply: oneshot::Sender<Result<ProposalOutcome, ProposeError>>,
    /// Returns the command's bytes to the queue's budget when the proposal is dropped.
    _bytes: OwnedSemaphorePermit,
}

impl Proposer {
    /// Starts the batching task. Must be called inside the runtime that the Raft core runs on.
    pub(crate) fn start(raft: Raft, shared: &Shared) -> Self {
        let (renewals, renewal_receiver) = Queue::new();
        let (commands, command_receiver) = Queue::new();
        let receivers = QueueReceivers {
            renewals: renewal_receiver,
            commands: command_receiver,
        };
        let replica = shared.replica.clone();
        tokio::spawn(run(
            raft.clone(),
            receivers,
            shared.clock.clone(),
            shared.options.clock,
        ));

        Self {
            raft,
            replica,
            renewals,
            commands,
            part_turn: Arc::default(),
        }
    }

    /// Proposes an encoded command on this node and waits for its outcome.
    pub(crate) async fn propose(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        if command.len() > COMMAND_BYTES_MAX {
            return Err(ProposeError::TooLarge {
                bytes: command.len(),
                bytes_max: COMMAND_BYTES_MAX,
            });
        }

        let check = || {
            self.check(&command).map(|decoded| match decoded {
                LogCommand::Part(part) => (false, Some(part)),
                other => (matches!(other, LogCommand::RenewSession { .. }), None),
            })
        };
        let (is_renewal, part) = if command.len() >= LARGE_COMMAND_BYTES {
            run_blocking(check)?
        } else {
            check()?
        };

        match part {
            Some(part) => Box::pin(self.propose_part(part, command, deadline)).await,
            None => self.propose_unchecked(command, is_renewal, deadline).await,
        }
    }

    /// Decodes a command and checks its feature level. Everything in the log must be decodable, at
    /// least by the version that wrote it.
    fn check(&self, command: &[u8]) -> Result<LogCommand, ProposeError> {
        let decoded = decode(command).map_err(|e| ProposeError::Malformed(e.to_string()))?;
        check_level(&self.replica, command)?;
        Ok(decoded)
    }

    /// Proposes a command without validating it or checking its feature level. The entry that
    /// raises the level needs this, once every node is prepared. A renewal may wait briefly for
    /// other proposals.
    pub(crate) async fn propose_unchecked(
        &self,
        command: Bytes,
        is_renewal: bool,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        let bytes = u32::try_from(command.len()).unwrap_or(u32::MAX);
        let queue = if is_renewal {
            &self.renewals
        } else {
            &self.commands
        };
        let bytes = queue
            .bytes
            .clone()
            .try_acquire_many_owned(bytes)
            .map_err(|_| ProposeError::Overloaded)?;

        let (reply, outcome) = oneshot::channel();
        let proposal = Proposal {
            command,
            deadline,
            is_renewal,
            reply,
            _bytes: bytes,
        };

        queue.sender.try_send(proposal).map_err(|e| match e {
            mpsc::error::TrySendError::Full(_) => ProposeError::Overloaded,
            mpsc::error::TrySendError::Closed(_) => {
                ProposeError::Stopped("the proposer has stopped".into())
            }
        })?;

        match timeout_at(deadline, outcome).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(ProposeError::Stopped("the proposer has stopped".into())),
            Err(_) => Err(ProposeError::TimedOut { in_doubt: true }),
        }
    }
}

/// Rejects a command that needs a higher feature level than the site has, because some nodes might
/// not understand it. The level only increases, so at worst a stale replica rejects a valid
/// command.
pub(crate) fn check_level(replica: &Replica, command: &[u8]) -> Result<(), ProposeError> {
    let required =
        levels::required_level(command).map_err(|e| ProposeError::LevelNeeded(e.to_string()))?;
    // Before the site is initialized, there are no other nodes to be compatible with.
    let level = replica.read(|machine| {
        machine
            .site_id()
            .map_or(FeatureLevel::NEWEST, |_| machine.feature_level())
    });

    if required.level <= level {
        return Ok(());
    }

    let (record, field) = required.field;
    Err(ProposeError::LevelNeeded(format!(
        "{record}.{field} requires feature level {}, but the site is at level {level}",
        required.level
    )))
}

/// Waits for the first clock comparison after startup. An earlier entry would get the time at which
/// the site was stopped. The wait happens at most once in a term, so that failing comparisons
/// cannot delay every entry.
async fn wait_for_clocks(raft: &Raft, site_clock: &SiteClock, waited_in_term: &mut Option<u64>) {
    if !site_clock.is_unknown() {
        return;
    }

    let term = raft.metrics().borrow_watched().current_term;
    if *waited_in_term == Some(term) {
        return;
    }
    *waited_in_term = Some(term);

    let deadline = Instant::now() + CLOCKS_WAIT_MAX;
    while site_clock.is_unknown() && Instant::now() < deadline {
        tokio::time::sleep(CLOCKS_CHECK_INTERVAL).await;
    }

    if site_clock.is_unknown() {
        tracing::warn!(
            "the clocks of a majority are still unknown, so new entries may get the time at which the site was stopped"
        );
    }
}

async fn run(
    raft: Raft,
    mut receivers: QueueReceivers,
    site_clock: SiteClock,
    wall_clock: fn() -> Timestamp,
) {
    let mut waited_in_term = None;
    let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let partial_in_flight = Arc::new(Semaphore::new(PARTIAL_IN_FLIGHT_MAX));
    // Proposals that have been taken from the queue but are not yet in an entry.
    let mut taken = VecDeque::new();

    loop {
        if taken.is_empty() {
            match receivers.recv().await {
                Some(first) => taken.push_back(first),
                None => return,
            }
        }

        wait_for_clocks(&raft, &site_clock, &mut waited_in_term).await;
        wait_for_more_renewals(&mut taken, &mut receivers).await;

        // The queue fills while this waits for an in-flight entry to finish. This is how batches
        // form.
        let partial_permit =
            wait_for_partial_slot(&partial_in_flight, &mut taken, &mut receivers).await;
        let Ok(permit) = in_flight.clone().acquire_owned().await else {
            return;
        };

        let batch = take_batch(&mut taken, &mut receivers);
        if batch.is_empty() {
            continue;
        }

        let commands = batch
            .iter()
            .map(|proposal| proposal.command.clone())
            .collect();
        let entry = EncodedBatch(encode_stamped_batch(
            site_clock.stamp(wall_clock()),
            commands,
        ));

        let (responder, outcome) = OneshotResponder::new_pair();
        match raft.client_write_ff(entry, Some(responder)).await {
            Ok(()) => {
                tokio::spawn(finish(batch, outcome, (permit, partial_permit)));
            }
            Err(fatal) => fail_all(batch, &ProposeError::Stopped(fatal.to_string())),
        }
    }
}

/// Waits briefly for more proposals while only renewals have been taken. Any other command ends the
/// wait.
async fn wait_for_more_renewals(taken: &mut VecDeque<Proposal>, receivers: &mut QueueReceivers) {
    let until = Instant::now() + LeaseTerms::RENEWAL_WAIT;
    while taken.iter().all(|proposal| proposal.is_renewal) {
        match timeout_at(until, receivers.recv()).await {
            Ok(Some(next)) => taken.push_back(next),
            _ => return,
        }
    }
}

/// Waits until another partly filled entry may be in flight. An entry with a renewal or with a full
/// batch needs no slot, and gets `None`.
async fn wait_for_partial_slot(
    slots: &Arc<Semaphore>,
    taken: &mut VecDeque<Proposal>,
    receivers: &mut QueueReceivers,
) -> Option<OwnedSemaphorePermit> {
    let count = taken.len() + receivers.commands.len();
    // The queue does not show the sizes of its commands. A wrong estimate changes only when the
    // entry is written.
    let bytes = count.saturating_mul(taken.back().map_or(0, |proposal| proposal.command.len()));
    let is_full = count >= BATCH_COMMANDS_MAX || bytes >= BATCH_BYTES_MAX;
    let has_renewal = taken.iter().any(|proposal| proposal.is_renewal);
    if has_renewal || is_full {
        return None;
    }

    // A renewal that arrives in the meantime ends the wait, and goes first in the entry.
    tokio::select! {
        biased;
        permit = slots.clone().acquire_owned() => permit.ok(),
        Some(renewal) = receivers.renewals.recv() => {
            taken.push_front(renewal);
            None
        }
    }
}

/// Takes as many proposals as fit into one entry. An expired proposal fails with a timeout that is
/// not in doubt, because it was never proposed.
fn take_batch(taken: &mut VecDeque<Proposal>, receivers: &mut QueueReceivers) -> Vec<Proposal> {
    let mut batch = vec![];
    let mut bytes = 0;
    let now = Instant::now();

    while batch.len() < BATCH_COMMANDS_MAX
        && let Some(proposal) = taken.pop_front().or_else(|| receivers.try_recv())
    {
        if proposal.deadline <= now {
            // Sending fails only if the caller has already timed out or cancelled.
            let _ = proposal
                .reply
                .send(Err(ProposeError::TimedOut { in_doubt: false }));
        } else if proposal.is_renewal {
            // Renewals do not count towards the size limit.
            batch.push(proposal);
        } else if !batch.is_empty() && bytes + proposal.command.len() > BATCH_BYTES_MAX {
            // The command waits for the next entry. An empty batch takes a command of any size.
            taken.push_front(proposal);
            break;
        } else {
            bytes += proposal.command.len();
            batch.push(proposal);
        }
    }
    batch
}

async fn finish(
    batch: Vec<Proposal>,
    outcome: Receiver<TokioRuntime, WriteResult<TokioRuntime>>,
    permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
) {
    let outcome = outcome.await;
    drop(permits);

    let written = match outcome {
        Ok(Ok(written)) => written,
        Ok(Err(error)) => return fail_all(batch, &classify_write_error(&error)),
        Err(_) => return fail_all(batch, &ProposeError::TimedOut { in_doubt: true }),
    };

    let log_index = written.log_id.index;
    // The state machine returns one reply for each command, in the order of the batch.
    let mut replies = written.data.0.into_iter();
    for proposal in batch {
        let result = match replies.next() {
            Some(reply) => Ok(ProposalOutcome { reply, log_index }),
            None => Err(ProposeError::Malformed(
                "the entry could not be decoded".into(),
            )),
        };
        // A caller that has stopped waiting already treats the outcome as in doubt.
        let _ = proposal.reply.send(result);
    }
}

fn fail_all(batch: Vec<Proposal>, error: &ProposeError) {
    for proposal in batch {
        // Sending fails only if the caller has stopped waiting.
        let _ = proposal.reply.send(Err(error.clone()));
    }
}

/// Classifies a write error from the Raft core. `ForwardToLeader` means that the entry was never
/// appended. Otherwise the outcome is in doubt, because a new leader has removed the entry from
/// this node's log.
fn classify_write_error(error: &ClientWriteError<crate::types::TypeConfig>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(to) => ProposeError::NoLeader {
            leader: to.leader_id,
        },
        _ => ProposeError::TimedOut { in_doubt: true },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposal(is_renewal: bool) -> Proposal {
        let bytes = Arc::new(Semaphore::new(1))
            .try_acquire_owned()
            .expect("a permit is available");
        let deadline = Instant::now() + LeaseTerms::TIME_MAX;
        Proposal {
            command: Bytes::new(),
            deadline,
            is_renewal,
            reply: oneshot::channel().0,
            _bytes: bytes,
        }
    }

    /// Puts each proposal into its queue.
    fn enqueue_all(proposals: impl IntoIterator<Item = Proposal>) -> ([Queue; 2], QueueReceivers) {
        let (for_commands, commands) = Queue::new();
        let (for_renewals, renewals) = Queue::new();
        let queues = [for_commands, for_renewals];
        proposals.into_iter().for_each(|next| {
            queues[usize::from(next.is_renewal)]
                .sender
                .try_send(next)
                .expect("the queue has capacity")
        });
        (queues, QueueReceivers { renewals, commands })
    }

    #[tokio::test]
    async fn a_renewal_overtakes_a_full_queue_of_commands() {
        let (_queues, mut receivers) = enqueue_all(
            (0..QUEUE_LEN_MAX)
                .map(|_| proposal(false))
                .chain([proposal(true)]),
        );
        assert!(take_batch(&mut VecDeque::new(), &mut receivers)[0].is_renewal);
    }

    #[tokio::test]
    async fn entries_ahead_of_a_renewal_cross_a_slow_link_within_the_lease() {
        let note = || Proposal {
            command: vec![0_u8; 4_096].into(),
            ..proposal(false)
        };
        let (_queues, mut receivers) = enqueue_all((0..100).map(|_| note()));
        let bytes: usize = take_batch(&mut VecDeque::new(), &mut receivers)
            .iter()
            .map(|proposal| proposal.command.len())
            .sum();
        let followers = 2;
        let bytes_per_ms = 250;
        assert!(
            bytes * (IN_FLIGHT_MAX + 1) * followers / bytes_per_ms < 900,
            "an entry has {bytes} bytes"
        );
    }

    #[tokio::test]
    async fn only_a_partial_batch_without_a_renewal_waits_for_a_slot() {
        let no_slots = Arc::new(Semaphore::new(0));
        // Whether the first proposal is a renewal, the queued commands, the queued renewals, and
        // whether the batch waits.
        let cases = [
            (false, 1, 0, true),
            (true, 1, 0, false),
            (false, 1, 1, false),
            (false, BATCH_COMMANDS_MAX, 0, false),
        ];
        for (is_renewal, commands, renewals, waits) in cases {
            let (_queues, mut receivers) = enqueue_all(
                (0..commands)
                    .map(|_| proposal(false))
                    .chain((0..renewals).map(|_| proposal(true))),
            );
            let mut taken = VecDeque::from([proposal(is_renewal)]);
            let slot = futures::FutureExt::now_or_never(wait_for_partial_slot(
                &no_slots,
                &mut taken,
                &mut receivers,
            ));
            assert_eq!(
                (slot.is_none(), taken.len()),
                (waits, 1 + renewals),
                "{is_renewal} {commands} {renewals}"
            );
        }
    }

    #[tokio::test]
    async fn setpoints_of_256_clients_are_in_flight_together() {
        let setpoint = || Proposal {
            command: vec![0_u8; 200].into(),
            ..proposal(false)
        };
        let (_queues, mut receivers) = enqueue_all((1..256).map(|_| setpoint()));
        let slots = Arc::new(Semaphore::new(PARTIAL_IN_FLIGHT_MAX));
        let mut taken = VecDeque::from([setpoint()]);
        let mut entries = vec![];
        while !taken.is_empty() {
            let slot = futures::FutureExt::now_or_never(wait_for_partial_slot(
                &slots,
                &mut taken,
                &mut receivers,
            ));
            entries.push((
                slot.expect("no entry waits for an earlier one"),
                take_batch(&mut taken, &mut receivers),
            ));
        }
        assert!(entries.len() <= IN_FLIGHT_MAX);
    }

    /// Batches `first` with the proposals that are queued behind it. Returns the size of the batch
    /// and the time spent waiting.
    async fn batch_size_and_wait(
        first: Proposal,
        behind: [Proposal; 2],
    ) -> (usize, std::time::Duration) {
        let (_queues, mut receivers) = enqueue_all(behind);
        let started = Instant::now();
        let mut taken = VecDeque::from([first]);
        wait_for_more_renewals(&mut taken, &mut receivers).await;
        let waited = started.elapsed();
        (take_batch(&mut taken, &mut receivers).len(), waited)
    }

    #[tokio::test(start_paused = true)]
    async fn renewals_wait_for_each_other_but_delay_no_other_command() {
        let (commands, waited) =
            batch_size_and_wait(proposal(true), [proposal(true), proposal(true)]).await;
        assert_eq!(commands, 3);
        assert!(
            waited >= LeaseTerms::RENEWAL_WAIT,
            "{waited:?}: another node's renewal may be in transit"
        );
        for (first, second) in [(false, true), (true, false)] {
            let batch =
                batch_size_and_wait(proposal(first), [proposal(second), proposal(true)]).await;
            assert_eq!(batch, (3, Duration::ZERO), "a setpoint must not wait");
        }
    }
}
