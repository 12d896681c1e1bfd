//! A node's proposals. Each one either gets a response or times out. Reports, which must reach the
//! log, are proposed again until they get a response.

use super::{Node, ProcessState};
use crate::env::Env;
use crate::event::{ClientEvent, Event, NodeEvent, Proposal, ProposalOutcome};
use labkeeper_machine::{LogCommand, Rejection, Reply};
use labkeeper_model::{Epoch, ErrorCode};
use labkeeper_ownership::Moment;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How long a node waits for a response. This is longer than any election.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay before a proposal is sent again after a `NotLeader` response.
const NOT_LEADER_RETRY_DELAY: Duration = Duration::from_millis(30);

/// The purpose of a proposal, which determines how its response is handled.
#[derive(Clone, Debug)]
pub(crate) enum ProposalKind {
    /// Opens a session. Holds the time at which it was proposed.
    Open(Moment),
    /// Renews the session with this sequence number.
    Renew(u64),
    /// Releases a segment.
    Release(usize, Epoch),
    /// Ends the session.
    End,
    /// Delivers the first queued report.
    Report,
    /// Forwards a client's attempt.
    Client(usize, u64),
    /// The response is ignored, because the result shows in the replicated state.
    Other,
}

/// The proposals in flight, and the queued reports.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    in_flight: BTreeMap<u64, (ProposalKind, Proposal)>,
    /// The reports in order. The first one is in flight if `is_busy` is set.
    reports: VecDeque<LogCommand>,
    is_busy: bool,
}

impl Outbox {
    /// Returns whether a proposal has neither been answered nor timed out.
    pub(crate) fn is_in_flight(&self, proposal_id: u64) -> bool {
        self.in_flight.contains_key(&proposal_id)
    }
}

impl Node {
    /// Sends a proposal and starts its timeout.
    pub(crate) fn propose(
        &mut self,
        env: &mut Env,
        kind: ProposalKind,
        command: impl Into<Arc<LogCommand>>,
    ) {
        let proposal_id = env.next_id();
        let command = command.into();
        let proposal = Proposal {
            from: self.index,
            incarnation: self.incarnation,
            proposal_id,
            sent: env.now,
            command,
        };
        self.process
            .outbox
            .in_flight
            .insert(proposal_id, (kind, proposal.clone()));
        env.after(
            PROPOSAL_TIMEOUT,
            Event::Node(
                self.index,
                self.incarnation,
                NodeEvent::ProposalTimeout(proposal_id),
            ),
        );
        env.after(Duration::ZERO, Event::Propose(proposal));
    }

    /// Proposes a command once and ignores the response. The result shows in the replicated state.
    pub(crate) fn propose_once(&mut self, env: &mut Env, command: LogCommand) {
        self.propose(env, ProposalKind::Other, command);
    }

    /// Queues a report. It is retried until it is in the log, after all earlier reports.
    pub(crate) fn queue_report(&mut self, command: LogCommand) {
        let Outbox {
            reports: queue,
            is_busy,
            ..
        } = &mut self.process.outbox;
        let first_unsent = usize::from(*is_busy);
        if let LogCommand::ReportCommands { reports, .. } = &command
            && queue.len() > first_unsent
            && let Some(LogCommand::ReportCommands {
                reports: waiting, ..
            }) = queue.back_mut()
        {
            waiting.extend(reports.iter().cloned());
            return;
        }
        queue.push_back(command);
    }

    /// Sends the next queued report, unless one is in flight.
    pub(crate) fn flush(&mut self, env: &mut Env) {
        let outbox = &mut self.process.outbox;
        if outbox.is_busy {
            return;
        }
        if let Some(report) = outbox.reports.front().cloned() {
            outbox.is_busy = true;
            self.propose(env, ProposalKind::Report, report);
        }
    }

    pub(crate) fn handle_proposal_outcome(
        &mut self,
        env: &mut Env,
        proposal_id: u64,
        outcome: ProposalOutcome,
    ) {
        match outcome {
            ProposalOutcome::NotLeader => {
                if let Some((_, proposal)) = self.process.outbox.in_flight.get(&proposal_id)
                    && (env.config.forwards_expiries()
                        || !matches!(*proposal.command, LogCommand::ExpireSession { .. }))
                {
                    env.after(NOT_LEADER_RETRY_DELAY, Event::Propose(proposal.clone()));
                }
            }
            ProposalOutcome::Applied(entry, reply) => {
                if let Some((kind, _)) = self.process.outbox.in_flight.remove(&proposal_id) {
                    if matches!(kind, ProposalKind::Open(_) | ProposalKind::Renew(_))
                        && reply.is_ok()
                    {
                        self.process.lease.handle_committed(entry);
                    }
                    self.handle_applied(env, kind, reply);
                }
            }
        }
    }

    fn handle_applied(
        &mut self,
        env: &mut Env,
        kind: ProposalKind,
        reply: Result<Reply, Rejection>,
    ) {
        let now = self.boot(env);
        match (kind, reply) {
            (ProposalKind::Open(sent), Ok(Reply::Session(session))) => {
                env.log(|| format!("n{} holds session {session}", self.index));
                let fence = self.process.lease.handle_opened(session, sent, now);
                fence
                    .into_iter()
                    .for_each(|action| self.execute_lease_action(env, action));
                self.process.hints.assignments = true;
            }
            (ProposalKind::Open(sent), _) => self.process.lease.handle_lost_response(sent, now),
            (ProposalKind::Renew(seq), Ok(_)) => self.process.lease.handle_renewed(seq, now),
            (ProposalKind::Renew(seq), Err(refusal)) if refusal.code == ErrorCode::Fenced => {
                self.process.lease.handle_fenced(seq, now)
            }
            (ProposalKind::Release(segment, epoch), _) => {
                self.process.released.insert((segment, epoch), false);
                self.process.hints.assignments = true;
            }
            (ProposalKind::Report, _) => {
                self.process.outbox.reports.pop_front();
                self.process.outbox.is_busy = false;
            }
            (ProposalKind::Client(client, attempt), reply) => {
                let after = env.rng.us(100, 3_000);
                env.after(
                    after,
                    Event::Client(client, ClientEvent::Response(attempt, reply)),
                );
            }
            (ProposalKind::End, _) => self.exit(env),
            (ProposalKind::Renew(_) | ProposalKind::Other, _) => {}
        }
    }

    /// Handles the timeout of a proposal. The proposal may still be committed, now or later.
    pub(crate) fn handle_proposal_timeout(&mut self, env: &mut Env, proposal_id: u64) {
        let Some((kind, _)) = self.process.outbox.in_flight.remove(&proposal_id) else {
            return;
        };
        let now = self.boot(env);
        match kind {
            ProposalKind::Open(sent) => self.process.lease.handle_lost_response(sent, now),
            ProposalKind::Release(segment, epoch) => {
                self.process.released.insert((segment, epoch), false);
                self.process.hints.assignments = true;
            }
            ProposalKind::Report => self.process.outbox.is_busy = false,
            ProposalKind::End => self.exit(env),
            ProposalKind::Renew(_) | ProposalKind::Client(..) | ProposalKind::Other => {}
        }
    }

    fn exit(&mut self, env: &mut Env) {
        env.log(|| format!("n{} exits after a planned stop", self.index));
        self.state = ProcessState::Dead;
    }
}
