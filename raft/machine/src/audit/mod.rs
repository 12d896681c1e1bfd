//! The audit log: who did what, in log order. It is numbered without gaps, and bounded.
//!
//! An entry is written for every change that a user or a program requested, and for every change of
//! ownership. An entry is also written for every rejected setpoint and for every other refused
//! request (`refusal`). From feature level 3 on, an accepted command that fails, expires or has an
//! unknown outcome gets a second entry. Each entry carries a hash over itself and all earlier
//! entries (`chain`).

pub mod chain;
mod refusal;

pub(crate) use refusal::{RequestSummary, TARGET_LEN_MAX};

use crate::access::{CallerKind, Credential, Identity};
use crate::context::Context;
use crate::state::AuditEntry;
use crate::text::{ACTOR_LEN_MAX, DETAIL_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine, state::TagCommand};
use chain::{GENESIS, Hash, hash_of};
use labkeeper_model::Name;
use labkeeper_model::access::CredentialId;
use labkeeper_model::message::catalog;
use labkeeper_model::{CommandState, ErrorCode, Message, Value, joined, msg};
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum number of audit entries; the oldest are dropped first. An entry typically takes about
/// 300 bytes, and at most 3 KB (128 bytes for the actor, 194 for the target, 2,000 for the detail,
/// 500 for the reason, and 250 each for the values before and after). A full log therefore takes
/// 4 MB, and at most 35 MB. Each node keeps older entries in its archive.
pub const AUDIT_MAX: usize = 10_000;
/// Maximum length of the values before and after a change, in bytes. A longer value is truncated.
/// It equals the longest text that any tag accepts.
pub(crate) const CHANGE_LEN_MAX: usize = 250;

/// The actor of changes that the state machine makes on its own.
pub(crate) const SYSTEM_ACTOR: &str = "labkeeper";

/// The action of an entry about a changed limit: of a tag, an alarm or an interlock.
pub(crate) const LIMIT_ACTION: &str = "limit";
/// The action of an entry about a changed parameter of a queued run.
pub(crate) const PARAMETER_ACTION: &str = "parameter";

impl AuditEntry {
    /// Returns whether the entry records a change of a limit or a parameter. The logbook lists it
    /// even without a reason.
    pub fn is_change(&self) -> bool {
        match self.action.as_str() {
            LIMIT_ACTION | PARAMETER_ACTION => true,
            "setpoint" => self.detail.arguments(&catalog::parameter_changed).is_some(),
            _ => false,
        }
    }

    /// Returns the interlock, if the entry records that a trip has made an output safe. The logbook
    /// lists that too.
    pub fn forcing_interlock(&self) -> Option<Message> {
        if self.action != "interlock" {
            return None;
        }
        if let Some([_, interlock]) = self.detail.arguments(&catalog::safe_value_forced) {
            return Some(interlock);
        }

        let safe_action = self.detail.arguments(&catalog::safe_action_sent);
        let [interlock] = safe_action.or_else(|| self.detail.arguments(&catalog::stopped_by))?;
        Some(interlock)
    }

    /// Returns the safe value with its unit, if the entry records that a trip has written one.
    pub fn forced_value(&self) -> Option<Message> {
        let [value, _] = self.detail.arguments(&catalog::safe_value_forced)?;
        Some(value)
    }
}

/// The content of an audit entry, without its number and time.
pub(crate) struct AuditEvent<'a> {
    pub(crate) actor: &'a str,
    pub(crate) action: &'static str,
    pub(crate) target: &'a str,
    pub(crate) detail: Message,
    pub(crate) reason: &'a str,
}

/// The caller's identity as the node established it, for the audit entries of a request.
#[derive(Clone, Debug)]
pub(crate) struct AuditIdentity {
    pub(crate) actor: String,
    pub(crate) auth_method: String,
    pub(crate) from: String,
    pub(crate) credential: Option<CredentialId>,
    /// The device whose process has used its own credential.
    pub(crate) program: Option<Name>,
    pub(crate) kind: CallerKind,
}

impl AuditIdentity {
    pub(crate) fn new(actor: &str, auth_method: &str, from: &str) -> Self {
        let [actor, auth_method, from] =
            [actor, auth_method, from].map(|text| truncate(text.to_owned(), ACTOR_LEN_MAX));
        Self {
            actor,
            auth_method,
            from,
            credential: None,
            program: None,
            kind: CallerKind::Person,
        }
    }

    pub(crate) fn of(caller: &Identity<'_>, from: &str) -> Self {
        Self {
            credential: caller.credential.map(Credential::id),
            program: caller.program.as_ref().map(|it| it.device.clone()),
            kind: caller.kind,
            ..Self::new(&caller.name, &caller.auth_method(), from)
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct AuditLog {
    entries: VecDeque<Arc<AuditEntry>>,
    /// Number of the last entry; 0 before the first.
    last: u64,
    /// The hash that precedes the oldest stored entry.
    anchor: Hash,
    /// The entries that the latest log entry has displaced, each with the hash that precedes it.
    /// One log entry can write more than [`AUDIT_MAX`] entries, and the archive needs them all.
    /// They are not part of the replicated state.
    evicted: Vec<(Hash, Arc<AuditEntry>)>,
}

impl AuditLog {
    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &Arc<AuditEntry>> {
        self.entries.iter()
    }

    pub(crate) fn next_number(&self) -> u64 {
        // The number saturates after 2^64 entries, which takes half a million years at one per
        // microsecond.
        self.last.saturating_add(1)
    }

    /// Returns the hash that precedes the oldest stored entry.
    pub(crate) fn anchor(&self) -> Hash {
        self.anchor
    }

    /// Returns where the hash chain breaks, if it does. Hashes every entry, which takes about
    /// 10 ms, so it is meant for startup and tests.
    pub(crate) fn find_chain_break(&self) -> Option<chain::ChainBreak> {
        chain::verify(self.anchor, self.entries.iter().map(|entry| &**entry)).err()
    }

    fn push(&mut self, mut entry: AuditEntry) {
        if self
            .entries
            .back()
            .is_some_and(|last| last.log_index != entry.log_index)
        {
            self.evicted.clear();
        }
        let previous_hash = self
            .entries
            .back()
            .map_or(self.anchor, |last| last.hash.unwrap_or(GENESIS));
        entry.hash = Some(hash_of(&previous_hash, &entry));
        self.last = entry.number;
        self.entries.push_back(Arc::new(entry));
        if self.entries.len() > AUDIT_MAX {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        if let Some(oldest) = self.entries.pop_front() {
            let hash_before = std::mem::replace(&mut self.anchor, oldest.hash.unwrap_or(GENESIS));
            self.evicted.push((hash_before, oldest));
        }
    }

    /// Restores the audit log from a dump. If the numbers have gaps, only the entries after the
    /// last gap are kept.
    pub(crate) fn restore(entries: Vec<Arc<AuditEntry>>, next: u64, anchor: Hash) -> Self {
        let gapless_from = (1..entries.len())
            .rev()
            .find(|i| entries[*i].number != entries[i - 1].number.saturating_add(1))
            .unwrap_or(0);
        let from = gapless_from.max(entries.len().saturating_sub(AUDIT_MAX));
        let anchor = from
            .checked_sub(1)
            .map_or(anchor, |dropped| entries[dropped].hash.unwrap_or(GENESIS));
        let entries: VecDeque<_> = entries.into_iter().skip(from).collect();
        let last = entries
            .back()
            .map_or(next.saturating_sub(1), |entry| entry.number);
        Self {
            entries,
            last,
            anchor,
            evicted: Vec::new(),
        }
    }

    /// Writes an audit entry for an operation that was carried out.
    pub(crate) fn write(&mut self, context: &Context, event: AuditEvent<'_>) {
        let entry = self.new_entry(context, event);
        self.push(entry);
    }

    /// Writes an audit entry for a change, with the values before and after it.
    pub(crate) fn write_change(
        &mut self,
        context: &Context,
        event: AuditEvent<'_>,
        before: &str,
        after: &str,
    ) {
        let before = truncate(before.to_owned(), CHANGE_LEN_MAX);
        let after = truncate(after.to_owned(), CHANGE_LEN_MAX);
        let entry = self.new_entry(context, event);
        self.push(AuditEntry {
            before,
            after,
            ..entry
        });
    }

    /// Writes an audit entry for a refused request.
    pub(crate) fn write_refusal(
        &mut self,
        context: &Context,
        event: AuditEvent<'_>,
        code: ErrorCode,
    ) {
        let entry = self.new_entry(context, event);
        self.push(AuditEntry {
            refused: Some(code),
            ..entry
        });
    }

    /// Writes an audit entry for a tag command that was accepted or rejected. `before` is the
    /// setpoint that it replaces.
    pub(crate) fn write_command(
        &mut self,
        context: &Context,
        record: &TagCommand,
        before: Option<&Value>,
        detail: Message,
    ) {
        let event = AuditEvent {
            actor: &record.actor,
            action: record.kind.as_str(),
            target: record.tag.as_str(),
            detail,
            reason: &record.reason,
        };
        let format_value = |value: Option<&Value>| {
            value.map_or(String::new(), |value| {
                truncate(crate::text::value(value), CHANGE_LEN_MAX)
            })
        };
        let before = format_value(before);
        let after = format_value(record.accepted.as_ref());
        let refused = record.error.as_ref().map(|error| error.0);
        let entry = self.new_entry(context, event);
        self.push(AuditEntry {
            command_id: Some(record.id),
            refused,
            before,
            after,
            ..entry
        });
    }

    /// Records that an accepted command did not succeed. The entry is not marked as refused,
    /// because the device may have been written.
    pub(crate) fn write_outcome(&mut self, context: &Context, record: &TagCommand) {
        let state = record.state();
        let is_failure = matches!(
            state,
            CommandState::Failed
                | CommandState::VerifyFailed
                | CommandState::Expired
                | CommandState::Unknown
        );
        if !is_failure || context.feature_level < FeatureLevel::Three {
            return;
        }
        let value = truncate(
            crate::text::value(record.accepted.as_ref().unwrap_or(&record.requested)),
            CHANGE_LEN_MAX,
        );
        let cause = record
            .error
            .as_ref()
            .map(|(code, message)| joined!(": ", code, " ", message))
            .unwrap_or_default();
        let detail = msg!(
            command_outcome,
            state,
            record.kind.as_str(),
            value,
            record.actor,
            cause
        );
        let event = AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "outcome",
            target: record.tag.as_str(),
            detail,
            reason: &record.reason,
        };
        let entry = self.new_entry(context, event);
        self.push(AuditEntry {
            command_id: Some(record.id),
            after: state.as_str().to_owned(),
            ..entry
        });
    }

    fn new_entry(&self, context: &Context, event: AuditEvent<'_>) -> AuditEntry {
        let identity = context.caller.identity_of(event.actor);
        let (auth_method, from) = identity
            .map(|identity| (identity.auth_method.clone(), identity.from.clone()))
            .unwrap_or_default();
        AuditEntry {
            number: self.next_number(),
            log_index: context.applied,
            time: context.time,
            actor: event.actor.to_owned(),
            action: event.action.to_owned(),
            target: event.target.to_owned(),
            detail: context.stored(event.detail, DETAIL_LEN_MAX),
            reason: event.reason.to_owned(),
            before: String::new(),
            after: String::new(),
            command_id: None,
            refused: None,
            auth_method,
            from,
            hash: None,
        }
    }
}

impl Machine {
    /// Returns the audit entries after `number`, oldest first, and the hash that precedes them.
    /// They include all those of the latest log entry.
    pub fn audit_after(&self, number: u64) -> (Hash, Vec<Arc<AuditEntry>>) {
        let log = &self.audit;
        let mut hash_before = log.evicted.first().map_or(log.anchor, |(hash, _)| *hash);
        let mut entries = Vec::new();
        for entry in log
            .evicted
            .iter()
            .map(|(_, entry)| entry)
            .chain(&log.entries)
            .rev()
        {
            if entry.number <= number {
                hash_before = entry.hash.unwrap_or(GENESIS);
                break;
            }
            entries.push(Arc::clone(entry));
        }
        entries.reverse();
        (hash_before, entries)
    }

    /// Writes an audit entry for an operation that spans several parts of the state.
    pub(crate) fn write_audit(&mut self, event: AuditEvent<'_>) {
        self.audit.write(&self.context(), event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine_with(entries: usize) -> Machine {
        let mut machine = Machine::new();
        for _ in 0..entries {
            machine.write_audit(AuditEvent {
                actor: "ann",
                action: "site",
                target: "site",
                detail: Message::default(),
                reason: "",
            });
        }
        machine
    }

    #[test]
    fn oldest_entries_are_dropped_and_numbering_continues() {
        let machine = machine_with(AUDIT_MAX + 5);
        let numbers: Vec<u64> = machine.audit().map(|entry| entry.number).collect();
        assert_eq!(numbers.len(), AUDIT_MAX);
        assert_eq!((numbers.first(), numbers.last()), (Some(&6), Some(&10_005)));
        assert_eq!(machine.audit.next_number(), 10_006);
        assert_eq!(
            machine.audit.find_chain_break(),
            None,
            "the chain starts after the dropped entries"
        );
        assert_ne!(machine.audit.anchor(), GENESIS);
    }

    #[test]
    fn restore_keeps_only_the_entries_after_a_gap() {
        let mut entries: Vec<_> = machine_with(5).audit().cloned().collect();
        entries.remove(2);
        let audit = AuditLog::restore(entries, 99, GENESIS);
        assert_eq!(
            audit
                .find_chain_break()
                .map(|chain_break| chain_break.number),
            Some(4),
            "the gap still breaks the chain"
        );
        assert_eq!(
            audit
                .entries()
                .map(|entry| entry.number)
                .collect::<Vec<_>>(),
            [4, 5]
        );
        assert_eq!(audit.next_number(), 6);
        assert_eq!(AuditLog::restore(vec![], 42, GENESIS).next_number(), 42);
        assert_eq!(AuditLog::restore(vec![], 0, GENESIS).next_number(), 1);
    }

    #[test]
    fn archive_gets_all_entries_of_one_large_log_entry() {
        let mut machine = machine_with(AUDIT_MAX + 5);
        let (hash_before, entries) = machine.audit_after(0);
        assert_eq!((hash_before, entries.len()), (GENESIS, AUDIT_MAX + 5));
        assert_eq!(Some(machine.audit_after(2).0), entries[1].hash);
        machine.applied += 1;
        machine.write_audit(AuditEvent {
            actor: "ann",
            action: "site",
            target: "site",
            detail: Message::default(),
            reason: "",
        });
        assert_eq!(
            machine.audit_after(0).1.len(),
            AUDIT_MAX + 1,
            "the next log entry releases them"
        );
    }
}
