//! A workload in which two users compete for the control lock of one device. Each writes whether or
//! not it holds the lock. The checker replays the audit log and verifies three things: no write is
//! accepted while the other user holds the lock, no write is rejected without cause, and every
//! acknowledged operation is recorded.
//!
//! An expired lock has no holder, although the entry that records the expiry may come later. A
//! write is therefore checked by comparing the time of its entry with the latest expiry that was
//! reported to the holder.

use super::{RequestOutcome, call_with_retry, new_id, pause_and_continue, unique_marker};
use crate::Client;
use crate::harness::client::setpoint;
use labkeeper_proto::v1::{self, control_service_client::ControlServiceClient, value::Kind};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;

/// The contended device.
pub const DEVICE: &str = "bank-shared";
/// The device's segment.
pub const SEGMENT: &str = "furnace";
/// The two users.
const USERS: [&str; 2] = ["ann", "bob"];
/// How long the lock lasts without a renewal. This is the minimum, so that some locks expire.
pub const LOCK_DURATION: Duration = Duration::from_secs(5);
/// The number of writes, each followed by a renewal, before the lock is released.
const WRITES: u32 = 3;
/// The pause between two writes.
const PAUSE: Duration = Duration::from_millis(60);
/// The error code for a write while another user holds the lock.
const LOCKED_CODE: &str = "LAB3040";

/// The responses that the two users received.
#[derive(Clone, Debug, Default)]
pub struct ControlRecords {
    /// The reasons of the acknowledged lock acquisitions. Each reason is unique.
    acquired: BTreeSet<String>,
    /// The latest reported expiry of each lock in Unix milliseconds, keyed by the reason of its
    /// acquisition.
    until_ms: BTreeMap<String, i64>,
    /// The writes of both users.
    writes: Vec<v1::Command>,
}

/// Returns the control scope of the device.
fn scope() -> String {
    format!("device/{DEVICE}")
}

fn service(node: &Client) -> ControlServiceClient<crate::harness::client::Channel> {
    ControlServiceClient::new(node.channel())
}

/// Runs both users until `done` is set. The written values start at `first_value`.
pub async fn run(
    nodes: &[Client],
    done: &watch::Receiver<bool>,
    first_value: u64,
) -> anyhow::Result<ControlRecords> {
    let [ann, bob] = [(0, first_value), (1, first_value + 100_000)]
        .map(|(n, first_value)| run_user(nodes, done.clone(), n, first_value));
    let (mut records, bob) = tokio::try_join!(ann, bob)?;
    records.acquired.extend(bob.acquired);
    records.until_ms.extend(bob.until_ms);
    records.writes.extend(bob.writes);
    Ok(records)
}

async fn run_user(
    nodes: &[Client],
    mut done: watch::Receiver<bool>,
    user_index: usize,
    mut value: u64,
) -> anyhow::Result<ControlRecords> {
    let actor = USERS[user_index];
    let mut records = ControlRecords::default();
    for round in user_index.. {
        let reason = unique_marker(actor);
        let acquisition = take(nodes, round, actor, &reason).await?;
        records.record_expiry(&reason, &acquisition);
        if acquisition.result.is_ok() {
            records.acquired.insert(reason.clone());
        }
        for write_number in 0..WRITES as usize {
            value += 1;
            records
                .writes
                .push(write(nodes, round + write_number, actor, value).await?);
            if acquisition.result.is_ok() {
                let renewed = renew(nodes, round + write_number, actor).await?;
                records.record_expiry(&reason, &renewed);
            }
            if !pause_and_continue(&mut done, PAUSE).await {
                return Ok(records);
            }
        }
        // In every third round, the holder abandons the lock so that it expires.
        if acquisition.result.is_ok() && round % 3 != 0 {
            let request = v1::ControlDeedRequest {
                scope: scope(),
                actor: actor.into(),
                reason: String::new(),
                id: new_id(),
            };
            call_with_retry(nodes, round, |node| release(node, request.clone())).await?;
        }
    }
    Ok(records)
}

async fn take(
    nodes: &[Client],
    first_node: usize,
    actor: &str,
    reason: &str,
) -> anyhow::Result<RequestOutcome<v1::ControlResponse>> {
    let hold_ms = u32::try_from(LOCK_DURATION.as_millis())?;
    let request = v1::TakeControlRequest {
        scope: scope(),
        actor: actor.into(),
        client: client(actor),
        reason: reason.into(),
        hold_ms,
        id: new_id(),
    };
    call_with_retry(nodes, first_node, |node| {
        let request = request.clone();
        async move { Ok::<_, Status>(service(&node).take_control(request).await?.into_inner()) }
    })
    .await
}

async fn renew(
    nodes: &[Client],
    first_node: usize,
    actor: &str,
) -> anyhow::Result<RequestOutcome<v1::ControlResponse>> {
    let request = v1::RenewControlRequest {
        scope: scope(),
        actor: actor.into(),
        client: client(actor),
    };
    call_with_retry(nodes, first_node, |node| {
        let request = request.clone();
        async move { Ok::<_, Status>(service(&node).renew_control(request).await?.into_inner()) }
    })
    .await
}

async fn release(
    node: Client,
    request: v1::ControlDeedRequest,
) -> Result<v1::ControlResponse, Status> {
    Ok(service(&node).give_control(request).await?.into_inner())
}

async fn write(
    nodes: &[Client],
    first_node: usize,
    actor: &str,
    value: u64,
) -> anyhow::Result<v1::Command> {
    let tag = format!("{SEGMENT}/{DEVICE}/s00");
    let request = v1::SetSetpointRequest {
        actor: actor.into(),
        ..setpoint(&tag, Kind::Unsigned(value))
    };
    let outcome = call_with_retry(nodes, first_node, |node| {
        let request = request.clone();
        async move { node.set(request).await }
    });
    Ok(outcome.await?.result?)
}

fn client(actor: &str) -> String {
    format!("{actor}'s desk")
}

impl ControlRecords {
    /// Records the lock expiry that a response reports.
    fn record_expiry(&mut self, reason: &str, outcome: &RequestOutcome<v1::ControlResponse>) {
        let held = outcome
            .result
            .iter()
            .flat_map(|outcome| &outcome.held)
            .find(|held| held.reason == reason);
        if let Some(held) = held {
            let until = self.until_ms.entry(reason.to_owned()).or_default();
            *until = held.until_unix_ms.max(*until);
        }
    }

    /// Returns the numbers of acknowledged acquisitions and accepted writes.
    pub fn counts(&self) -> (usize, usize) {
        (
            self.acquired.len(),
            self.writes
                .iter()
                .filter(|write| write.revision > 0)
                .count(),
        )
    }
}

/// Tracks the state of the control lock while it replays the audit log.
#[derive(Clone, Debug, Default)]
pub struct ControlLockChecker {
    /// The current holder, and the reason of its acquisition.
    holder: Option<(String, String)>,
    /// The reasons of acquisitions that were released. Their clients have moved on, so they must
    /// not take effect again.
    released: BTreeSet<String>,
}

impl ControlLockChecker {
    /// Returns every violation in `entries`, which must follow the entries checked before.
    /// `records` holds the responses that clients had received by the end of those entries.
    pub fn find_violations(
        &mut self,
        entries: &[v1::AuditEntry],
        records: &ControlRecords,
    ) -> Vec<String> {
        let mut violations = Vec::new();
        let tag = format!("{SEGMENT}/{DEVICE}/s00");
        for entry in entries {
            if entry.action == "control" && entry.target == scope() && entry.refused.is_empty() {
                violations.extend(self.check_lock_change(entry, records));
            } else if entry.action == "setpoint"
                && entry.target == tag
                && !entry.command_id.is_empty()
            {
                violations.extend(
                    self.check_write(entry, records)
                        .map(|violation| format!("{violation}: {entry:?}")),
                );
            }
        }
        let known: BTreeSet<&str> = entries
            .iter()
            .map(|entry| entry.command_id.as_str())
            .collect();
        let lost = records
            .writes
            .iter()
            .filter(|write| !known.contains(write.id.as_str()));
        violations.extend(lost.map(|write| {
            format!("a write got a response but is missing from the audit log: {write:?}")
        }));
        let reasons: BTreeSet<&str> = entries.iter().map(|entry| entry.reason.as_str()).collect();
        let lost = records
            .acquired
            .iter()
            .filter(|reason| !reasons.contains(reason.as_str()));
        violations.extend(lost.map(|reason| {
            format!("an acknowledged acquisition is missing from the audit log: {reason}")
        }));
        violations
    }

    /// Applies an entry that acquires or ends the lock, and returns the violation that it shows, if
    /// any.
    fn check_lock_change(
        &mut self,
        entry: &v1::AuditEntry,
        records: &ControlRecords,
    ) -> Option<String> {
        let before = self.holder.take();
        if entry.detail.starts_with("taken") {
            self.holder = Some((entry.actor.clone(), entry.reason.clone()));
            if self.released.contains(&entry.reason) {
                return Some(format!(
                    "the same request acquired the lock again after its release: {entry:?}"
                ));
            }
            let (holder, reason) = before?;
            return (holder != entry.actor || reason == entry.reason).then(|| {
                format!("the lock was acquired while {holder} held it ({reason}): {entry:?}")
            });
        }
        let Some((holder, reason)) = before else {
            return Some(format!(
                "the lock ended although it had no holder: {entry:?}"
            ));
        };
        let expired = entry.detail.contains("did not renew");
        if !expired {
            self.released.insert(reason.clone());
        }
        let is_early = records
            .until_ms
            .get(&reason)
            .is_some_and(|until| entry.time_unix_ns / 1_000_000 < *until);
        (expired && is_early).then(|| format!("the lock of {holder} expired too early: {entry:?}"))
    }

    fn check_write(&self, entry: &v1::AuditEntry, records: &ControlRecords) -> Option<String> {
        let other_holder = self
            .holder
            .as_ref()
            .filter(|(holder, _)| *holder != entry.actor);
        match other_holder {
            Some((holder, reason)) if entry.refused.is_empty() => {
                let is_valid = records
                    .until_ms
                    .get(reason)
                    .is_some_and(|until| entry.time_unix_ns / 1_000_000 < *until);
                is_valid.then(|| format!("a write was accepted while {holder} held the lock"))
            }
            None if entry.refused == LOCKED_CODE => {
                Some("a write was rejected although no other user held the lock".into())
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn control(actor: &str, detail: &str, reason: &str, s: i64) -> v1::AuditEntry {
        let action = "control".into();
        let time_unix_ns = s * 1_000_000_000;
        v1::AuditEntry {
            actor: actor.into(),
            action,
            target: scope(),
            detail: detail.into(),
            reason: reason.into(),
            time_unix_ns,
            ..Default::default()
        }
    }

    fn set(actor: &str, refused: &str, s: i64) -> v1::AuditEntry {
        let target = "furnace/bank-shared/s00".into();
        let command_id = "id".into();
        v1::AuditEntry {
            action: "setpoint".into(),
            target,
            command_id,
            refused: refused.into(),
            ..control(actor, "", "", s)
        }
    }

    fn count_violations(entries: &[v1::AuditEntry]) -> usize {
        let records = ControlRecords {
            acquired: ["r".to_owned()].into(),
            until_ms: [("r".to_owned(), 6_000)].into(),
            writes: vec![],
        };
        ControlLockChecker::default()
            .find_violations(entries, &records)
            .len()
    }

    #[test]
    fn only_the_lock_holder_may_write() {
        let taken = || control("ann", "taken through x for 5 s at a time", "r", 1);
        let released = || control("ann", "released", "", 3);
        let expired = |s| control("labkeeper", "ann did not renew it in time", "", s);
        assert_eq!(
            count_violations(&[
                set("bob", "", 0),
                taken(),
                set("ann", "", 2),
                set("bob", LOCKED_CODE, 2),
                released(),
                set("bob", "", 3)
            ]),
            0
        );
        assert_eq!(
            count_violations(&[taken(), set("bob", "", 7), expired(7), set("bob", "", 8)]),
            0,
            "expired, although the expiry is not yet recorded"
        );
        assert_eq!(count_violations(&[taken(), set("bob", "", 2)]), 1);
        assert_eq!(count_violations(&[taken(), set("ann", LOCKED_CODE, 2)]), 1);
        assert_eq!(
            count_violations(&[taken(), expired(2)]),
            1,
            "expired too early"
        );
        assert_eq!(count_violations(&[taken(), taken()]), 1, "acquired twice");
        assert_eq!(
            count_violations(&[taken(), control("bob", "taken for 5 s", "q", 2)]),
            1,
            "acquired while another user holds it"
        );
        assert_eq!(count_violations(&[taken(), released(), released()]), 1);
        assert_eq!(
            count_violations(&[taken(), released(), taken()]),
            1,
            "a delayed retry acquired it again"
        );
        assert_eq!(
            count_violations(&[set("bob", "", 0)]),
            1,
            "an acknowledged acquisition is lost"
        );
    }
}
