//! Checks the guarantees of consensus during and after a run.
//!
//! - At the end, every node has every acknowledged command, with the log index and the revision
//!   that were acknowledged.
//! - No two acknowledged commands share an index or a revision.
//! - Two nodes that have applied the same index have byte-identical states, whether they got there
//!   by the log, by a snapshot or after a restart.
//! - A linearizable read sees every setpoint that was acknowledged before the read began.
//! - On a site with authentication, no command is accepted after the entry that revoked its token.

use crate::tokens::Revocations;
use labkeeper_machine::{Machine, Reply};
use labkeeper_model::{CommandId, LogIndex, Revision};
use labkeeper_raft::codec::snapshot;
use labkeeper_raft::replica::Replica;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Oracle {
    acknowledged: BTreeMap<LogIndex, (CommandId, Revision)>,
    states: BTreeMap<LogIndex, u32>,
    newest: Revision,
    /// `None` on a site without authentication.
    pub(crate) revocations: Option<Revocations>,
    /// The number of commands that were refused because their token had been revoked.
    pub(crate) refused_as_revoked: usize,
    pub(crate) violations: Vec<String>,
}

impl Oracle {
    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    /// Returns the newest revision that was acknowledged to a client.
    pub(crate) fn newest(&self) -> Revision {
        self.newest
    }

    pub(crate) fn add_violation(&mut self, message: String) {
        self.violations.push(message);
    }

    /// Records that a command was acknowledged to a client as committed.
    pub(crate) fn record_acknowledgement(&mut self, index: LogIndex, reply: &Reply) {
        let Reply::Command(record) = reply else {
            return;
        };
        if let Some((other, _)) = self
            .acknowledged
            .insert(index, (record.id, record.revision))
        {
            self.add_violation(format!(
                "entry {index} was acknowledged as both {other} and {}",
                record.id
            ));
        }
        if record.log_index != index {
            self.add_violation(format!(
                "{} was acknowledged at {index}, but its record has index {}",
                record.id, record.log_index
            ));
        }
        self.newest = self.newest.max(record.revision);
    }

    /// Checks a read that returned revision `seen`. `before` was the newest acknowledged revision
    /// when the read began.
    pub(crate) fn check_read(&mut self, before: Revision, seen: Revision) {
        if seen < before {
            self.add_violation(format!(
                "a linearizable read saw revision {seen} after {before} had been acknowledged"
            ));
        }
    }

    /// Checks that a node's state equals every other state that was seen at the same index.
    pub(crate) fn check_replica(&mut self, node: u64, replica: &Replica) {
        let dump = replica.read(Machine::dump);
        let digest = crc32fast::hash(&snapshot::encode(&dump));
        if *self.states.entry(dump.applied).or_insert(digest) != digest {
            self.add_violation(format!(
                "node {node} differs from another at index {}",
                dump.applied
            ));
        }
    }

    /// Runs the final checks: all nodes have all acknowledged commands, revisions are unique, and
    /// no revoked token was accepted.
    pub(crate) fn check_final_state(&mut self, replicas: &BTreeMap<u64, Replica>) {
        let mut violations = vec![];
        for (node, replica) in replicas {
            replica.read(|machine| {
                violations.extend(
                    self.revocations
                        .iter()
                        .flat_map(|revocations| revocations.violations(machine)),
                );
                for (index, (id, revision)) in &self.acknowledged {
                    match machine.command(id) {
                        None => violations
                            .push(format!("node {node} lost {id}, acknowledged at {index}")),
                        Some(record)
                            if (record.log_index, record.revision) != (*index, *revision) =>
                        {
                            violations.push(format!(
                                "node {node} has {id} at {} and not at {index}",
                                record.log_index
                            ));
                        }
                        Some(_) => {}
                    }
                }
            });
        }
        self.violations.extend(violations);
        let mut revisions: Vec<Revision> = self
            .acknowledged
            .values()
            .map(|(_, revision)| *revision)
            .collect();
        revisions.sort_unstable();
        if revisions.windows(2).any(|w| w[0] == w[1]) {
            self.add_violation("two acknowledged commands have the same revision".to_owned());
        }
    }
}
