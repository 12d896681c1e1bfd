//! Checks a whole state against the invariants that can be checked on a single state. Used for
//! tests, simulations and restored snapshots.
//!
//! The check costs O(n log n), so it never runs while an entry is applied. The invariants about
//! transitions (time, epochs, revisions) need two states, and are checked where the transition is
//! made.

use crate::alarms::is_permanent_alarm;
use crate::commands::lifecycle::{command_phase, is_set_by, is_valid_transition};
use crate::commands::{COMMANDS_MAX, CommandPhase};
use crate::dedup::DEDUP_ENTRIES_MAX;
use crate::invariant::{Invariant, InvariantViolation};
use crate::notifications::{GIVEN_UP_MAX, OUTBOX_MAX};
use crate::ownership::reaches;
use crate::state::TagCommand;
use crate::{AUDIT_MAX, JOURNAL_MAX, Machine, TAKEOVERS_MAX};
use labkeeper_model::{CommandState, Name, NodeId, SessionId};
use std::collections::BTreeSet;

impl Machine {
    /// Returns every invariant violation in the current state. Empty unless this crate has a bug or
    /// the state was restored from a damaged dump.
    pub fn violations(&self) -> Vec<InvariantViolation> {
        let mut checker = self.check_records();
        let indexes_agree = self
            .commands
            .indexes_agree(|record| command_phase(&self.site, &self.setpoints, record));
        checker.check(indexes_agree, Invariant::IndexesAgree, || {
            "an index of the commands is off".into()
        });

        checker.violations
    }

    /// Returns the violations in a state that was just restored. Skips the command indexes, which
    /// were just built from the records, and verifies the audit chain, which came from a file.
    pub(crate) fn violations_when_restored(
        &self,
    ) -> impl Iterator<Item = InvariantViolation> + use<> {
        self.check_records()
            .violations
            .into_iter()
            .chain(self.audit_chain_violation())
    }

    fn check_records(&self) -> StateChecker<'_> {
        let mut checker = StateChecker {
            machine: self,
            violations: Vec::new(),
        };

        checker.nodes();
        checker.sessions();
        checker.ownerships();
        checker.auxiliary_records();
        checker.setpoints();
        checker.commands();
        checker.audit();
        checker.alarms();
        checker.notifications();
        checker.keys();
        checker.dedup_table();

        checker
    }

    /// Returns where the audit hash chain breaks. This is separate from [`Machine::violations`],
    /// because hashing the audit log takes milliseconds.
    pub fn audit_chain_violation(&self) -> Option<InvariantViolation> {
        let violation = |error: crate::chain::ChainBreak| InvariantViolation {
            invariant: Invariant::AuditChained,
            detail: error.to_string(),
            log_index: self.applied,
        };
        self.audit.find_chain_break().map(violation)
    }
}

struct StateChecker<'a> {
    machine: &'a Machine,
    violations: Vec<InvariantViolation>,
}

impl StateChecker<'_> {
    fn check(&mut self, holds: bool, invariant: Invariant, detail: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(InvariantViolation {
                invariant,
                detail: detail(),
                log_index: self.machine.applied,
            });
        }
    }

    fn nodes(&mut self) {
        let nodes = self.machine.nodes();
        let names: BTreeSet<&Name> = nodes.values().map(|node| &node.name).collect();
        let instances: BTreeSet<_> = nodes.values().map(|node| node.instance).collect();
        let unique = names.len() == nodes.len() && instances.len() == nodes.len();
        self.check(unique, Invariant::NodesUnique, || format!("{nodes:?}"));

        // The first node has id 1, even if the entry that initialized the site has a smaller index.
        let last = nodes.keys().next_back().copied().unwrap_or(NodeId(0));
        self.check(
            last <= NodeId(self.machine.applied.max(1)),
            Invariant::NodesUnique,
            || format!("node {last}"),
        );
    }

    fn sessions(&mut self) {
        let machine = self.machine;
        for (node, session) in machine.sessions() {
            let is_consistent = session.id <= machine.sessions.last_id()
                && session.alive == session.ended.is_none()
                && session.id != SessionId(0);
            self.check(is_consistent, Invariant::SessionsGrow, || {
                format!(
                    "{session:?} of node {node}, newest {}",
                    machine.sessions.last_id()
                )
            });

            let is_member_or_alive = machine.nodes.contains(*node) || session.alive;
            self.check(is_member_or_alive, Invariant::SessionsGrow, || {
                format!("{session:?} of node {node}, which was removed")
            });
        }

        let ids: BTreeSet<_> = machine
            .sessions()
            .values()
            .map(|session| session.id)
            .collect();
        self.check(
            ids.len() == machine.sessions().len(),
            Invariant::SessionsGrow,
            || format!("{:?}", machine.sessions()),
        );
    }

    fn ownerships(&mut self) {
        let machine = self.machine;
        if machine.sessions.is_sessionless() {
            return;
        }

        for (segment, ownership) in machine.ownerships.by_segment() {
            let session = ownership
                .owner
                .and_then(|owner| machine.sessions.get(owner))
                .filter(|session| session.alive);
            let alive = ownership.owner.is_none()
                || session.is_some_and(|session| session.id == ownership.session);
            self.check(alive, Invariant::OwnerAlive, || {
                format!("{segment}: {ownership:?} under {session:?}")
            });

            let is_clean_if_unowned = ownership.owner.is_some()
                || (ownership.session == SessionId(0) && ownership.successor.is_none());
            self.check(is_clean_if_unowned, Invariant::OwnerAlive, || {
                format!("{segment}: {ownership:?}")
            });

            let has_valid_successor = ownership
                .successor
                .is_none_or(|next| Some(next) != ownership.owner && self.is_usable(next, segment));
            self.check(has_valid_successor, Invariant::SuccessorFits, || {
                format!("{segment}: {ownership:?}")
            });
        }

        for segment in machine.site.segments.keys() {
            let unowned = machine.ownerships.stored(segment.as_str()).owner.is_none();
            let usable = machine
                .nodes
                .ids()
                .find(|node| self.is_usable(**node, segment.as_str()));
            self.check(
                !unowned || usable.is_none(),
                Invariant::NothingUnowned,
                || format!("{segment}: {usable:?} could own it"),
            );
        }
    }

    fn is_usable(&self, node: NodeId, segment: &str) -> bool {
        let machine = self.machine;
        let alive = machine.sessions.is_alive(node);
        let info = machine
            .nodes
            .get(node)
            .zip(machine.site.segments.get_key_value(segment));
        let has_drivers = machine.missing_driver(node, segment).is_none();
        alive
            && has_drivers
            && !machine.nodes.is_draining(node)
            && info.is_some_and(|(info, (name, _))| reaches(info, name))
    }

    fn auxiliary_records(&mut self) {
        let machine = self.machine;
        let unconfigured = machine
            .holds
            .by_tag()
            .keys()
            .chain(machine.drifts.by_tag().keys())
            .find(|tag| machine.site.tag(tag).is_none());
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("{unconfigured:?}")
        });

        let unknown = machine
            .quarantines
            .by_device()
            .keys()
            .find(|device| !machine.site.devices.contains_key(*device));
        self.check(unknown.is_none(), Invariant::RecordsConfigured, || {
            format!("{unknown:?}")
        });

        let unconfigured = machine
            .reach
            .reports()
            .keys()
            .chain(machine.reach.cooldowns().keys())
            .chain(machine.paths.reports().keys())
            .find(|segment| !machine.has_segment(segment));
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("{unconfigured:?}")
        });

        let unknown_node = machine
            .reach
            .reports()
            .values()
            .flat_map(|reports| reports.keys())
            .chain(machine.nodes.draining())
            .find(|id| !machine.nodes.contains(**id));
        self.check(unknown_node.is_none(), Invariant::RecordsConfigured, || {
            format!("node {unknown_node:?}")
        });

        let unconfigured = machine.control_locks.first_unconfigured(&machine.site);
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("control of {unconfigured:?}")
        });

        let unconfigured = machine.interlocks.first_unconfigured(&machine.site);
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("interlock {unconfigured:?}")
        });

        let removed = machine.interlocks.first_removed_forcing(&machine.context());
        self.check(removed.is_none(), Invariant::RecordsConfigured, || {
            format!("unfinished forcing of {removed:?}")
        });

        let unconfigured = machine.operate.first_unconfigured(&machine.site);
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("ramp or selection of {unconfigured:?}")
        });

        let unconfigured = machine
            .runs
            .keys()
            .find(|device| !crate::runs::is_program(&machine.site, device));
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("run of {unconfigured:?}")
        });

        let has_ended = |id: &&u64| {
            let record = machine.run_record(**id);
            record.is_none_or(|record| record.state.has_ended())
        };
        let ended = machine.run_records.outputs.keys().find(has_ended);
        self.check(ended.is_none(), Invariant::MemoryBounded, || {
            format!("outputs of the ended run {ended:?}")
        });

        let logbook_bytes = machine.logbook.bytes();
        self.check(
            logbook_bytes <= crate::logbook::LOGBOOK_BYTES_MAX,
            Invariant::MemoryBounded,
            || format!("{logbook_bytes} bytes of notes"),
        );

        let exceeded = machine.documents.exceeded_limit();
        self.check(exceeded.is_none(), Invariant::MemoryBounded, || {
            format!("documents: {exceeded:?}")
        });

        let takeovers = machine.takeovers.len();
        self.check(takeovers <= TAKEOVERS_MAX, Invariant::MemoryBounded, || {
            format!("{takeovers} takeovers")
        });
    }

    fn setpoints(&mut self) {
        for (tag, setpoint) in &self.machine.setpoints {
            self.check(
                self.machine.site.tag(tag).is_some(),
                Invariant::SetpointConfigured,
                || tag.to_string(),
            );

            let Some(record) = self.machine.commands.get(&setpoint.command_id) else {
                continue;
            };
            let matches_command = record.tag != *tag
                || !is_set_by(setpoint, record)
                || (record.accepted.as_ref(), record.state())
                    == (Some(&setpoint.value), setpoint.state);
            self.check(matches_command, Invariant::SetpointFollows, || {
                format!("{setpoint:?}, but {record:?}")
            });
        }
    }

    fn commands(&mut self) {
        let commands = &self.machine.commands;
        let mut outstanding = 0;
        for record in commands.iter() {
            self.check(
                has_valid_steps(&record),
                Invariant::LifecycleForward,
                || format!("{record:?}"),
            );

            let phase = command_phase(&self.machine.site, &self.machine.setpoints, &record);
            let unfinished = matches!(
                record.state(),
                CommandState::Committed | CommandState::Dispatched
            );
            self.check(
                !unfinished || phase == CommandPhase::Outstanding,
                Invariant::OneOutstanding,
                || format!("{record:?}"),
            );
            if phase == CommandPhase::Outstanding {
                outstanding += 1;
            }
        }

        let bounded = commands.len() <= COMMANDS_MAX.max(outstanding);
        self.check(bounded, Invariant::MemoryBounded, || {
            format!("{} commands", commands.len())
        });
    }

    fn audit(&mut self) {
        let numbers: Vec<u64> = self.machine.audit().map(|entry| entry.number).collect();
        let gapless = numbers
            .windows(2)
            .all(|pair| pair[1] == pair[0].saturating_add(1));
        self.check(gapless, Invariant::AuditGapless, || format!("{numbers:?}"));

        self.check(numbers.len() <= AUDIT_MAX, Invariant::MemoryBounded, || {
            format!("{} audit entries", numbers.len())
        });
    }
}

impl StateChecker<'_> {
    fn alarms(&mut self) {
        let machine = self.machine;
        self.check(
            machine.alarms.index_agrees(),
            Invariant::IndexesAgree,
            || "the deadlines of alarms are off".into(),
        );

        let numbers: Vec<u64> = machine.alarm_journal().map(|entry| entry.number).collect();
        let gapless = numbers
            .windows(2)
            .all(|pair| pair[1] == pair[0].saturating_add(1));
        self.check(gapless, Invariant::AuditGapless, || format!("{numbers:?}"));
        self.check(
            numbers.len() <= JOURNAL_MAX,
            Invariant::MemoryBounded,
            || format!("{} rows of the alarm journal", numbers.len()),
        );

        let unconfigured = machine.alarm_records().map(|(id, _)| id).find(|id| {
            id.area() != "system" && !is_permanent_alarm(&machine.site, &machine.nodes, id)
        });
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("{unconfigured:?}")
        });
    }
}

impl StateChecker<'_> {
    fn keys(&mut self) {
        let keys = self.machine.keys();
        let are_all_members = keys
            .awaited
            .iter()
            .chain(keys.node_keys.keys())
            .all(|id| self.machine.nodes.contains(*id));
        let bounded = are_all_members
            && keys.invites.len() <= crate::cluster::keys::INVITES_MAX
            && keys.authorities.len() <= 2;
        self.check(bounded, Invariant::MemoryBounded, || format!("{keys:?}"));
    }

    fn notifications(&mut self) {
        let waiting = self.machine.pending_notifications().count();
        let given_up = self.machine.given_up_notifications().count();
        let bounded = waiting <= OUTBOX_MAX && given_up <= GIVEN_UP_MAX;
        self.check(bounded, Invariant::MemoryBounded, || {
            format!("{waiting} notifications wait, {given_up} were abandoned")
        });

        let unconfigured = self
            .machine
            .pending_notifications()
            .map(|pending| &pending.route)
            .find(|route| !self.machine.site.routes.contains_key(*route));
        self.check(unconfigured.is_none(), Invariant::RecordsConfigured, || {
            format!("a notification for {unconfigured:?}")
        });
    }

    fn dedup_table(&mut self) {
        let stored = self.machine.dedup_table().len();
        self.check(
            stored <= DEDUP_ENTRIES_MAX,
            Invariant::MemoryBounded,
            || format!("{stored} requests"),
        );

        let found = self.machine.dedup_table().iter().count();
        self.check(found == stored, Invariant::IndexesAgree, || {
            format!("{stored} requests in order, of which {found} are known by their ids")
        });
    }
}

/// Returns whether a command's steps start with a valid state, make only valid transitions, and
/// have times that never go back.
fn has_valid_steps(record: &TagCommand) -> bool {
    let initial_states = [
        CommandState::Committed,
        CommandState::Rejected,
        CommandState::Expired,
    ];
    let has_valid_start = record
        .steps
        .first()
        .is_some_and(|(state, _)| initial_states.contains(state));

    has_valid_start
        && record
            .steps
            .windows(2)
            .all(|pair| is_valid_transition(pair[0].0, pair[1].0) && pair[0].1 <= pair[1].1)
}
