//! Serves pages of this node's audit log. The client verifies the hash chain, because a node that
//! was tampered with would report itself as intact.
//!
//! Engineers of the whole site can read all entries, operators the entries of their area, and every
//! user their own.

use crate::auth::{Caller, caller};
use crate::error::ApiError;
use crate::message_fields;
use crate::watch::parts::PART_BYTES_MAX;
use labkeeper_audit::file::{Header, target_filter};
use labkeeper_audit::{Block, Part, View};
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::{AuditEntry, Machine};
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::message::Wording;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, Scope};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use prost::Message as _;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The number of entries returned if the client sets no limit. They fill about three screens.
const LIST_DEFAULT: usize = 100;
/// The maximum number of entries per response. The longest entries take 4 KB, so a response takes
/// at most 4 MB, the default message limit of gRPC clients.
const LIST_MAX: usize = 1_000;
/// The most archive files that one request reads. At a few milliseconds each, a small node stays
/// well within a client's timeout.
pub(crate) const FILES_PER_REQUEST_MAX: usize = if cfg!(test) { 3 } else { 100 };

/// Limits the queries that run at once. A search of the archive keeps a core busy, and a small node
/// has four cores.
static QUERIES: Semaphore = Semaphore::const_new(2);

/// Returns a page of the audit log. The state is locked only to copy references to its entries.
pub async fn list(
    cluster: &Cluster,
    request: v1::ListAuditRequest,
) -> Result<v1::ListAuditResponse, ApiError> {
    let permit = QUERIES.acquire().await.ok();
    let (state, site) =
        cluster.read(|machine| (Block::of_state(machine), Arc::clone(machine.site())));
    let archive = cluster.audit_archive();
    let reader = caller();

    let query = spawn_blocking(move || {
        let _permit = permit;
        page(&archive.view(state), &site, &request, &reader)
    });
    query
        .await
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?
        .map_err(archive_error)
}

pub(crate) fn archive_error(error: io::Error) -> ApiError {
    ApiError::new(
        ErrorCode::DataDirUnusable,
        format!("cannot read the audit archive in this node's data directory: {error}"),
    )
}

/// Returns the number and the hash of the newest entry up to a time.
fn newest_until(view: &View, until_ms: i64) -> io::Result<(u64, Vec<u8>)> {
    for part in view.parts.iter().rev().filter(|part| {
        part.header()
            .is_none_or(|header| header.earliest_unix_ms <= until_ms)
    }) {
        let block = part.load()?;
        if let Some(entry) = block
            .entries
            .iter()
            .rfind(|entry| entry.time.as_millis() <= until_ms)
        {
            return Ok((entry.number, entry.hash.unwrap_or_default().to_vec()));
        }
    }

    Ok((0, labkeeper_machine::chain::GENESIS.to_vec()))
}

fn page(
    view: &View,
    site: &SiteSpec,
    request: &v1::ListAuditRequest,
    reader: &Caller,
) -> io::Result<v1::ListAuditResponse> {
    let (last_number, hash_before) = newest_until(view, request.until_unix_ms.unwrap_or(i64::MAX))?;
    let mut response = v1::ListAuditResponse {
        hash_before,
        last_number,
        kept_from_unix_ms: view
            .parts
            .first()
            .filter(|part| part.first > 1)
            .map(Part::start_unix_ms),
        partial: !reader.has_permission(Permission::Configure),
        expected_from: view.expected_from,
        ..Default::default()
    };

    let since = request.since_unix_ms.unwrap_or(i64::MIN);
    let is_action = any_of(&request.actions);
    let is_target = any_of(&request.targets);
    let is_visible = visible_to(site, reader);
    let targets = target_filter(request.targets.iter());
    let may_match = |header: &Header| {
        header.latest_unix_ms >= since
            && header.actions.iter().any(|action| is_action(action))
            && (request.targets.is_empty()
                || header
                    .target_filter
                    .iter()
                    .zip(&targets)
                    .any(|(a, b)| a & b != 0))
    };

    let matches = |entry: &AuditEntry| {
        (request.from..=last_number).contains(&entry.number)
            && entry.time.as_millis() >= since
            && is_action(&entry.action)
            && is_target(&entry.target)
            && is_visible(entry)
    };

    let parts = view
        .parts
        .iter()
        .filter(|part| part.last >= request.from && part.first <= last_number);
    let parts = parts
        .filter(|part| part.header().is_none_or(&may_match))
        .collect();
    add_entries(&mut response, request, parts, matches)?;

    if response.partial {
        response.entries.iter_mut().for_each(redact_routes);
    }
    Ok(response)
}

/// Adds the matching entries to a response, until the page is full or the request has read enough
/// files.
fn add_entries(
    response: &mut v1::ListAuditResponse,
    request: &v1::ListAuditRequest,
    mut parts: Vec<&Part>,
    matches: impl Fn(&AuditEntry) -> bool,
) -> io::Result<()> {
    let limit = if request.limit == 0 {
        LIST_DEFAULT
    } else {
        (request.limit as usize).min(LIST_MAX)
    };
    let is_forward = request.from > 0;
    let is_chain = !response.partial
        && request.actions.is_empty()
        && request.targets.is_empty()
        && request.since_unix_ms.is_none();
    if !is_forward {
        parts.reverse();
    }

    let mut files = 0;
    for part in parts {
        let room = limit - response.entries.len();
        if room == 0 {
            break;
        }

        files += usize::from(part.header().is_some());
        // The entries after a gap need their own `hash_before`, so they start a new page.
        let follows_gap = is_chain
            && response
                .entries
                .last()
                .is_some_and(|last| last.number + 1 != part.first);
        if is_forward && (follows_gap || files > FILES_PER_REQUEST_MAX) {
            response.next_from = part.first;
            break;
        }

        if files > FILES_PER_REQUEST_MAX {
            response.kept_from_unix_ms = part.header().map(|header| header.latest_unix_ms);
            break;
        }

        let block = part.load()?;
        let matching = block
            .entries
            .iter()
            .filter(|entry| matches(entry))
            .map(|entry| to_wire(entry));
        let found: Vec<_> = if is_forward {
            matching.take(room).collect()
        } else {
            matching.rev().take(room).collect()
        };

        if let Some(oldest) = found
            .iter()
            .map(|entry| entry.number)
            .min()
            .filter(|_| !is_forward || response.entries.is_empty())
        {
            response.hash_before = block.hash_preceding(oldest).to_vec();
        }
        response.entries.extend(found);
    }

    response.entries.sort_by_key(|entry| entry.number);
    Ok(())
}

/// Returns a predicate for the entries that a user may read.
pub(crate) fn visible_to(site: &SiteSpec, reader: &Caller) -> impl Fn(&AuditEntry) -> bool {
    let sees_all = reader.has_permission(Permission::Configure);
    let name = reader.name("");
    move |entry| sees_all || entry.actor == name || is_in_area(site, entry, reader)
}

/// Truncates the detail of a site change at the point where the notification routes begin.
/// Rejections, and entries written at feature level 1, quote webhooks and templates, including
/// their secret keys.
fn redact_routes(entry: &mut v1::AuditEntry) {
    for detail in [&mut entry.detail, &mut entry.reworded_detail] {
        if let Some(routes) = detail.find("notify.").filter(|_| entry.action == "site") {
            detail.replace_range(routes.., "notify...");
        }
    }
}

/// Checks whether an entry concerns something that the reader may operate. Access control entries
/// belong to no area. Ownership entries belong to every area.
fn is_in_area(site: &SiteSpec, entry: &AuditEntry, reader: &Caller) -> bool {
    const ACCESS_ACTIONS: [&str; 6] = ["access", "person", "token", "secret", "login", "refusal"];
    if matches!(entry.action.as_str(), "ownership" | "takeover") {
        return true;
    }

    // The paths of tags and their alarms start with the segment and the device.
    let device = || {
        let mut names = entry.target.split('/');
        let segment = names.next()?;
        let device = Name::new(names.next()?).ok()?;
        (site.devices.get(&device)?.segment.as_str() == segment).then_some(Scope::Device(device))
    };
    let target = Scope::parse(&entry.target)
        .or_else(device)
        .map_or(AccessTarget::Site, AccessTarget::Scope);

    !ACCESS_ACTIONS.contains(&entry.action.as_str())
        && reader.has_permission_at(Permission::Operate, &target)
}

/// Returns a predicate that matches any of the given strings. An empty list matches everything.
fn any_of(allowed: &[String]) -> impl Fn(&str) -> bool {
    let allowed: BTreeSet<_> = allowed.iter().map(String::as_str).collect();
    move |value| allowed.is_empty() || allowed.contains(value)
}

/// Returns the entries from number `from` on, limited to the amount that a slow link can transfer
/// between two heartbeats. Returns `None` if there are no new entries.
///
/// If `from` is 0, returns no entries and gives the number of the newest one in `last_number`.
pub fn since(machine: &Machine, from: u64, reader: &Caller) -> Option<v1::ListAuditResponse> {
    let last_number = last_entry_number(machine);
    if from == 0 {
        return Some(v1::ListAuditResponse {
            last_number,
            partial: !reader.has_permission(Permission::Configure),
            ..Default::default()
        });
    }
    if from > last_number {
        return None;
    }

    // A live socket never waits for the disk. A client that is further behind lists the older
    // entries.
    let (hash_before, entries) = machine.audit_after(from - 1);
    let view = View::of_state(Block {
        hash_before,
        entries,
    });

    let mut response = page(
        &view,
        machine.site(),
        &v1::ListAuditRequest {
            from,
            ..Default::default()
        },
        reader,
    )
    .ok()?;

    response.kept_from_unix_ms = machine
        .audit()
        .next()
        .filter(|entry| entry.number > 1)
        .map(|entry| entry.time.as_millis());
    response.expected_from = 0;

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
    let detail = entry.detail.worded(Wording::Pinned);
    v1::AuditEntry {
        number: entry.number,
        log_index: entry.log_index,
        time_unix_ns: entry.time.0,
        actor: entry.actor.clone(),
        action: entry.action.clone(),
        target: entry.target.clone(),
        reworded_detail: if entry.detail == detail {
            String::new()
        } else {
            entry.detail.to_string()
        },
        detail,
        owner_change: message_fields::owner_change(&entry.detail),
        reason: entry.reason.clone(),
        before: entry.before.clone(),
        after: entry.after.clone(),
        proof: entry.auth_method.clone(),
        from: entry.from.clone(),
        command_id: entry
            .command_id
            .map_or_else(String::new, |id| id.to_string()),
        refused: entry
            .refused
            .map_or_else(String::new, |code| code.to_string()),
        hash: entry.hash.map_or_else(Vec::new, |hash| hash.to_vec()),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use labkeeper_machine::{
        AUDIT_MAX, EntryStamp, FeatureLevel, LogCommand, NodeInfo, Operation, RequestOrigin,
    };
    use labkeeper_model::{Name, NodeId, Timestamp};

    fn list(machine: &Machine, request: &v1::ListAuditRequest) -> v1::ListAuditResponse {
        page(
            &View::of_state(Block::of_state(machine)),
            machine.site(),
            request,
            &Caller::unrestricted(),
        )
        .expect("a page")
    }

    fn since(machine: &Machine, from: u64) -> Option<v1::ListAuditResponse> {
        super::since(machine, from, &Caller::unrestricted())
    }

    /// Returns a state machine with five audit entries: the site's initialization and four rejected
    /// drains.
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
        let at = |index| EntryStamp {
            index,
            time: Timestamp(1),
            term: 1,
        };
        machine
            .apply(
                at(1),
                LogCommand::InitializeSite {
                    level: FeatureLevel::One,
                    site_id: [7; 16],
                    node,
                },
            )
            .reply
            .expect("a site");
        for index in 2..6 {
            let node: NodeId = NodeId(90 + index);
            let drain = Operation::SetDraining {
                node,
                draining: true,
            }
            .into_command(RequestOrigin::new("ann", ""));
            machine
                .apply(at(index), drain)
                .reply
                .expect_err("a refusal");
        }
        machine
    }

    fn numbers(from: u64, limit: u32) -> (Vec<u64>, Vec<u8>) {
        let response = list(
            &machine(),
            &v1::ListAuditRequest {
                from,
                limit,
                ..Default::default()
            },
        );
        assert_eq!(response.last_number, 5);
        (
            response.entries.iter().map(|entry| entry.number).collect(),
            response.hash_before,
        )
    }

    #[test]
    fn page_starts_at_requested_entry_and_includes_previous_hash() {
        let all = list(
            &machine(),
            &v1::ListAuditRequest {
                from: 1,
                ..Default::default()
            },
        )
        .entries;
        assert_eq!(numbers(1, 2), (vec![1, 2], vec![0; 32]));
        assert_eq!(numbers(3, 2), (vec![3, 4], all[1].hash.clone()));
        assert_eq!(
            numbers(0, 2),
            (vec![4, 5], all[2].hash.clone()),
            "the newest ones"
        );
        assert_eq!(numbers(6, 2), (vec![], all[4].hash.clone()));
        assert_eq!(
            (
                all[1].refused.as_str(),
                all[1].target.as_str(),
                all[1].actor.as_str()
            ),
            ("LAB4005", "node 92", "ann")
        );
    }

    #[test]
    fn filters_by_target_action_and_time_work_after_truncation() {
        let mut machine = machine();
        assert_eq!(
            list(&machine, &v1::ListAuditRequest::default()).kept_from_unix_ms,
            None,
            "no entry has been dropped yet"
        );
        // Entry n has the timestamp n ms. The first nine entries are dropped.
        for index in 6..AUDIT_MAX as u64 + 10 {
            let drain = Operation::SetDraining {
                node: NodeId(90 + index % 10),
                draining: true,
            }
            .into_command(RequestOrigin::new("ann", ""));
            let time = Timestamp(i64::try_from(index).expect("a small number") * 1_000_000);
            machine
                .apply(
                    EntryStamp {
                        index,
                        time,
                        term: 1,
                    },
                    drain,
                )
                .reply
                .expect_err("a refusal");
        }
        let query = |from, action: &str, until| {
            let actions = vec![action.to_owned()];
            let targets = vec!["node 90".to_owned(), "node 93".to_owned()];
            list(
                &machine,
                &v1::ListAuditRequest {
                    from,
                    limit: 3,
                    actions,
                    targets,
                    since_unix_ms: None,
                    until_unix_ms: Some(until),
                },
            )
        };
        let numbers = |response: v1::ListAuditResponse| {
            (
                response.entries.iter().map(|entry| entry.number).collect(),
                response.last_number,
            )
        };
        assert_eq!(numbers(query(0, "drain", 50)), (vec![40, 43, 50], 50));
        assert_eq!(numbers(query(1, "drain", 50)), (vec![10, 13, 20], 50));
        assert_eq!(numbers(query(u64::MAX, "drain", 50)), (vec![], 50));
        assert_eq!(numbers(query(0, "setpoint", 50)), (vec![], 50));
        assert_eq!(numbers(query(0, "drain", 9)), (vec![], 0));
        let recent = v1::ListAuditRequest {
            since_unix_ms: Some(10_008),
            ..Default::default()
        };
        assert_eq!(
            numbers(list(&machine, &recent)),
            (vec![10_008, 10_009], 10_009)
        );
        let oldest = query(1, "drain", 50);
        assert_eq!(
            (oldest.kept_from_unix_ms, oldest.hash_before),
            (Some(10), machine.audit_anchor().to_vec())
        );
    }

    #[test]
    fn subscriber_receives_each_entry_once() {
        let machine = machine();
        let update = |from| {
            since(&machine, from).map(|update| {
                (
                    update.entries.iter().map(|entry| entry.number).collect(),
                    update.last_number,
                )
            })
        };
        assert_eq!(update(0), Some((vec![], 5)), "the starting position");
        assert_eq!(update(4), Some((vec![4, 5], 5)));
        assert_eq!(update(6), None);
    }

    #[test]
    fn each_update_fits_between_two_heartbeats() {
        let mut machine = machine();
        for index in 6..90 {
            let drain = Operation::SetDraining {
                node: NodeId(99),
                draining: true,
            }
            .into_command(RequestOrigin::new("ann", "r".repeat(500)));
            machine
                .apply(
                    EntryStamp {
                        index,
                        time: Timestamp(1),
                        term: 1,
                    },
                    drain,
                )
                .reply
                .expect_err("a refusal");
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

    /// Returns entries 1 to 100, of which the state has those from 85. Files have ten entries, and
    /// the one from `lost` is absent. Entry n has the time n ms. Entry 5 defeats an interlock.
    pub(crate) fn archived(lost: u64) -> (tempfile::TempDir, View) {
        let mut all = Block::default();
        for number in 1..=100_u64 {
            let (action, reason) = if number == 5 {
                ("interlock", "loose")
            } else {
                ("setpoint", "sweep")
            };
            let time_unix_ns = number as i64 * 1_000_000;
            let actor = "ann".to_owned();
            let record = v1::AuditRecord {
                number,
                time_unix_ns,
                actor,
                action: action.into(),
                target: action.into(),
                ..Default::default()
            };
            let mut entry = AuditEntry {
                reason: reason.into(),
                ..labkeeper_audit::record::from_wire(record).expect("an entry")
            };
            entry.hash = Some(labkeeper_machine::chain::hash_of(
                &all.hash_preceding(number),
                &entry,
            ));
            all.entries.push(Arc::new(entry));
        }
        let dir = tempfile::tempdir().expect("a directory");
        let archive = labkeeper_audit::Archive::default();
        archive.enable(dir.path().to_owned());
        archive.record(&machine());
        for first in (1..100).step_by(10).filter(|first| *first != lost) {
            archive
                .store()
                .expect("a store")
                .add(&all.slice(first, first + 9))
                .expect("a file");
        }
        (dir, archive.view(all.slice(85, 100)))
    }

    #[test]
    fn queries_cover_the_archive_and_say_where_they_ended() {
        let (_dir, view) = archived(41);
        let query = |request: v1::ListAuditRequest| {
            page(
                &view,
                &SiteSpec::default(),
                &request,
                &Caller::unrestricted(),
            )
            .expect("a page")
        };
        let from = |from| v1::ListAuditRequest {
            from,
            ..Default::default()
        };
        let extent = |page: v1::ListAuditResponse| {
            (page.entries[0].number, page.entries.len(), page.next_from)
        };
        assert_eq!(
            [1, 31, 41, 81].map(|number| extent(query(from(number)))),
            [(1, 30, 31), (31, 10, 51), (51, 30, 81), (81, 20, 0)]
        );
        assert_eq!(query(from(12)).hash_before, query(from(11)).entries[0].hash);
        assert_eq!(
            (extent(query(from(0))), query(from(0)).kept_from_unix_ms),
            ((61, 40, 0), Some(60))
        );
        assert_eq!(
            extent(query(v1::ListAuditRequest {
                actions: vec!["interlock".into()],
                ..from(0)
            })),
            (5, 1, 0)
        );
        assert_eq!(
            extent(query(v1::ListAuditRequest {
                targets: vec!["interlock".into()],
                ..from(0)
            })),
            (5, 1, 0)
        );
        assert_eq!(
            extent(query(v1::ListAuditRequest {
                since_unix_ms: Some(18),
                until_unix_ms: Some(22),
                ..from(0)
            })),
            (18, 5, 0)
        );
        let without_grants =
            page(&view, &SiteSpec::default(), &from(1), &caller()).expect("a page");
        assert_eq!(
            (
                without_grants.partial,
                without_grants.entries.len(),
                without_grants.next_from
            ),
            (true, 0, 31)
        );
    }
}
