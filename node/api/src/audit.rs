//! Serves pages of this node's audit log. The client verifies the hash chain, because a node that was tampered with would report itself as
//! intact.
//!
//! Engineers of the whole site can read all entries, operators the entries of their area, and every user their own.

use crate::auth::Caller;
use crate::watch::parts::PART_BYTES_MAX;
use labkeeper_machine::{AuditEntry, Machine};
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::{Name, Scope};
use labkeeper_proto::v1;
use prost::Message as _;
use std::collections::BTreeSet;

/// The number of entries returned if the client sets no limit. They fill about three screens.
const LIST_DEFAULT: usize = 100;
/// The maximum number of entries per response. The longest entries take 4 KB, so a response takes at most 4 MB, the default message limit
/// of gRPC clients.
const LIST_MAX: usize = 1_000;

/// Returns a page of the audit log. Entry numbers have no gaps, so entries are found by index. Only filters by action, target or time need
/// a scan.
#[must_use]
pub(crate) fn list(machine: &Machine, request: &v1::ListAuditRequest, reader: &Caller) -> v1::ListAuditResponse {
    let limit = if request.limit == 0 { LIST_DEFAULT } else { (request.limit as usize).min(LIST_MAX) };
    let is_in_time = |entry: &AuditEntry| request.until_unix_ms.is_none_or(|until| entry.time.as_millis() <= until);
    let last_number = machine.audit().rfind(|entry| is_in_time(entry)).map_or(0, |entry| entry.number);
    let oldest = machine.audit().next();
    let first_number = oldest.map_or(1, |entry| entry.number);
    let entry_at = |number: u64| machine.audit().nth(usize::try_from(number.checked_sub(first_number)?).ok()?);

    let (is_action, is_target) = (any_of(&request.actions), any_of(&request.targets));
    let matching = (request.from.max(first_number)..=last_number).filter_map(entry_at);
    let matching = matching.filter(|entry| request.since_unix_ms.is_none_or(|since| entry.time.as_millis() >= since));
    let partial = !reader.has_permission(Permission::Configure);
    let name = reader.name("");
    let matching = matching.filter(|entry| !partial || entry.actor == name || is_in_area(machine, entry, reader));
    let matching = matching.filter(|entry| is_action(&entry.action) && is_target(&entry.target)).map(|entry| to_wire(entry));
    let mut entries: Vec<_> = if request.from == 0 { matching.rev().take(limit).collect() } else { matching.take(limit).collect() };
    entries.sort_by_key(|entry| entry.number);
    if partial {
        entries.iter_mut().for_each(redact_routes);
    }

    let preceding = entry_at(entries.first().map_or(last_number, |entry| entry.number.saturating_sub(1)));
    let hash_before = preceding.map_or(Some(machine.audit_anchor()), |entry| entry.hash).map_or_else(Vec::new, |hash| hash.to_vec());
    let kept_from_unix_ms = oldest.filter(|entry| entry.number > 1).map(|entry| entry.time.as_millis());
    v1::ListAuditResponse { hash_before, entries, last_number, kept_from_unix_ms, partial }
}

/// Truncates the detail of a site change at the point where the notification routes begin. Rejections, and entries written at feature level
/// 1, quote webhooks and templates, including their secret keys.
fn redact_routes(entry: &mut v1::AuditEntry) {
    if let Some(routes) = entry.detail.find("notify.").filter(|_| entry.action == "site") {
        entry.detail.replace_range(routes.., "notify...");
    }
}

/// Checks whether an entry concerns something that the reader may operate. Access control entries belong to no area. Ownership entries
/// belong to every area.
pub(crate) fn is_in_area(machine: &Machine, entry: &AuditEntry, reader: &Caller) -> bool {
    const ACCESS_ACTIONS: [&str; 6] = ["access", "person", "token", "secret", "login", "refusal"];
    if matches!(entry.action.as_str(), "ownership" | "takeover") {
        return true;
    }
    // The paths of tags and their alarms start with the segment and the device.
    let device = || {
        let mut names = entry.target.split('/');
        let segment = names.next()?;
        let device = Name::new(names.next()?).ok()?;
        (machine.site().devices.get(&device)?.segment.as_str() == segment).then_some(Scope::Device(device))
    };
    let target = Scope::parse(&entry.target).or_else(device).map_or(AccessTarget::Site, AccessTarget::Scope);
    !ACCESS_ACTIONS.contains(&entry.action.as_str()) && reader.has_permission_at(Permission::Operate, &target)
}

/// Returns a predicate that matches any of the given strings. An empty list matches everything.
fn any_of(allowed: &[String]) -> impl Fn(&str) -> bool {
    let allowed: BTreeSet<_> = allowed.iter().map(String::as_str).collect();
    move |value| allowed.is_empty() || allowed.contains(value)
}

/// Returns the entries from number `from` on, limited to the amount that a slow link can transfer between two heartbeats. Returns `None` if
/// there are no new entries.
///
/// If `from` is 0, returns no entries and gives the number of the newest one in `last_number`.
#[must_use]
pub(crate) fn since(machine: &Machine, from: u64, reader: &Caller) -> Option<v1::ListAuditResponse> {
    let last_number = last_entry_number(machine);
    if from == 0 {
        return Some(v1::ListAuditResponse { last_number, partial: !reader.has_permission(Permission::Configure), ..Default::default() });
    }
    if from > last_number {
        return None;
    }
    let mut response = list(machine, &v1::ListAuditRequest { from, ..Default::default() }, reader);
    let mut bytes = 0;
    let fitting = response.entries.iter().take_while(|entry| {
        bytes += entry.encoded_len();
        bytes <= PART_BYTES_MAX
    });
    let count = fitting.count().max(1);
    response.entries.truncate(count);
    Some(response)
}

fn last_entry_number(machine: &Machine) -> u64 {
    machine.audit().next_back().map_or(0, |entry| entry.number)
}

fn to_wire(entry: &AuditEntry) -> v1::AuditEntry {
    v1::AuditEntry {
        number: entry.number,
        log_index: entry.log_index,
        time_unix_ns: entry.time.0,
        actor: entry.actor.clone(),
        action: entry.action.clone(),
        target: entry.target.clone(),
        detail: entry.detail.clone(),
        reason: entry.reason.clone(),
        before: entry.before.clone(),
        after: entry.after.clone(),
        proof: entry.auth_method.clone(),
        from: entry.from.clone(),
        command_id: entry.command_id.map_or_else(String::new, |id| id.to_string()),
        refused: entry.refused.map_or_else(String::new, |code| code.to_string()),
        hash: entry.hash.map_or_else(Vec::new, |hash| hash.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::{AUDIT_MAX, EntryStamp, FeatureLevel, LogCommand, NodeInfo, Operation, RequestOrigin};
    use labkeeper_model::{Name, NodeId, Timestamp};

    fn list(machine: &Machine, request: &v1::ListAuditRequest) -> v1::ListAuditResponse {
        super::list(machine, request, &Caller::unrestricted())
    }

    fn since(machine: &Machine, from: u64) -> Option<v1::ListAuditResponse> {
        super::since(machine, from, &Caller::unrestricted())
    }

    /// Returns a state machine with five audit entries: the site's initialization and four rejected drains.
    fn machine() -> Machine {
        let mut machine = Machine::new();
        let node = NodeInfo {
            name: Name::new("lab-a").expect("a name"),
            instance: [1; 16],
            grpc: "127.0.0.1:7600".into(),
            http: "http://127.0.0.1:7680".into(),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        let at = |index| EntryStamp { index, time: Timestamp(1), term: 1 };
        machine.apply(at(1), LogCommand::InitializeSite { level: FeatureLevel::One, site_id: [7; 16], node }).reply.expect("a site");
        for index in 2..6 {
            let node: NodeId = NodeId(90 + index);
            let drain = Operation::SetDraining { node, draining: true }.into_command(RequestOrigin::new("ann", ""));
            machine.apply(at(index), drain).reply.expect_err("a refusal");
        }
        machine
    }

    fn numbers(from: u64, limit: u32) -> (Vec<u64>, Vec<u8>) {
        let response = list(&machine(), &v1::ListAuditRequest { from, limit, ..Default::default() });
        assert_eq!(response.last_number, 5);
        (response.entries.iter().map(|entry| entry.number).collect(), response.hash_before)
    }

    #[test]
    fn page_starts_at_requested_entry_and_includes_previous_hash() {
        let all = list(&machine(), &v1::ListAuditRequest { from: 1, ..Default::default() }).entries;
        assert_eq!(numbers(1, 2), (vec![1, 2], vec![0; 32]));
        assert_eq!(numbers(3, 2), (vec![3, 4], all[1].hash.clone()));
        assert_eq!(numbers(0, 2), (vec![4, 5], all[2].hash.clone()), "the newest ones");
        assert_eq!(numbers(6, 2), (vec![], all[4].hash.clone()));
        assert_eq!((all[1].refused.as_str(), all[1].target.as_str(), all[1].actor.as_str()), ("LAB4005", "node 92", "ann"));
    }

    #[test]
    fn filters_by_target_action_and_time_work_after_truncation() {
        let mut machine = machine();
        assert_eq!(list(&machine, &v1::ListAuditRequest::default()).kept_from_unix_ms, None, "no entry has been dropped yet");
        // Entry n has the timestamp n ms. The first nine entries are dropped.
        for index in 6..AUDIT_MAX as u64 + 10 {
            let drain =
                Operation::SetDraining { node: NodeId(90 + index % 10), draining: true }.into_command(RequestOrigin::new("ann", ""));
            let time = Timestamp(i64::try_from(index).expect("a small number") * 1_000_000);
            machine.apply(EntryStamp { index, time, term: 1 }, drain).reply.expect_err("a refusal");
        }
        let query = |from, action: &str, until| {
            let (actions, targets) = (vec![action.to_owned()], vec!["node 90".to_owned(), "node 93".to_owned()]);
            list(&machine, &v1::ListAuditRequest { from, limit: 3, actions, targets, since_unix_ms: None, until_unix_ms: Some(until) })
        };
        let numbers = |response: v1::ListAuditResponse| (response.entries.iter().map(|entry| entry.number).collect(), response.last_number);
        assert_eq!(numbers(query(0, "drain", 50)), (vec![40, 43, 50], 50));
        assert_eq!(numbers(query(1, "drain", 50)), (vec![10, 13, 20], 50));
        assert_eq!(numbers(query(u64::MAX, "drain", 50)), (vec![], 50));
        assert_eq!(numbers(query(0, "setpoint", 50)), (vec![], 50));
        assert_eq!(numbers(query(0, "drain", 9)), (vec![], 0));
        let recent = v1::ListAuditRequest { since_unix_ms: Some(10_008), ..Default::default() };
        assert_eq!(numbers(list(&machine, &recent)), (vec![10_008, 10_009], 10_009));
        let oldest = query(1, "drain", 50);
        assert_eq!((oldest.kept_from_unix_ms, oldest.hash_before), (Some(10), machine.audit_anchor().to_vec()));
    }

    #[test]
    fn subscriber_receives_each_entry_once() {
        let machine = machine();
        let update =
            |from| since(&machine, from).map(|update| (update.entries.iter().map(|entry| entry.number).collect(), update.last_number));
        assert_eq!(update(0), Some((vec![], 5)), "the starting position");
        assert_eq!(update(4), Some((vec![4, 5], 5)));
        assert_eq!(update(6), None);
    }

    #[test]
    fn each_update_fits_between_two_heartbeats() {
        let mut machine = machine();
        for index in 6..90 {
            let drain =
                Operation::SetDraining { node: NodeId(99), draining: true }.into_command(RequestOrigin::new("ann", "r".repeat(500)));
            machine.apply(EntryStamp { index, time: Timestamp(1), term: 1 }, drain).reply.expect_err("a refusal");
        }
        let mut from = 1;
        let mut numbers = vec![];
        while let Some(update) = since(&machine, from) {
            assert!(update.encoded_len() < PART_BYTES_MAX * 11 / 10);
            numbers.extend(update.entries.iter().map(|entry| entry.number));
            from = numbers.len() as u64 + 1;
        }
        assert_eq!(numbers, (1..=89).collect::<Vec<u64>>());
    }
}
