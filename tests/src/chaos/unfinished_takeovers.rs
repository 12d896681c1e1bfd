//! Fails a chaos run in which a takeover never gained control, unless the injected faults explain
//! that.
//!
//! A takeover lasts until the segment's next grant. The fault of the previous owner is its cause,
//! and explains nothing.
//!
//! | the takeover | explanation |
//! |---|---|
//! | began close to a fault of the new owner, an impaired leader or a lost quorum | it could not read its devices, or not report |
//! | ended at once, with a planned move | it had no time |
//! | has not ended | none, because all faults are repaired before the check |

use crate::chaos::faults::Faults;
use crate::harness::wait;
use crate::{Cluster, Evidence};
use anyhow::ensure;
use labkeeper_proto::v1::{GrantCause, TakeoverStatus};
use std::time::Duration;

/// How long a fault can still end an ownership after its repair: an election and the leader's wait
/// take 2.8 s. A takeover also waits this long before it reports without a slow device.
const SETTLE_MS: i64 = 3_000;
/// How long the latest takeovers get to finish. It is three times the longest backoff of a
/// connection.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);
const NS_PER_MS: i64 = 1_000_000;

/// Checks all takeovers so far. Call it after the faults are repaired.
pub async fn check(cluster: &Cluster, evidence: &Evidence, faults: &Faults) -> anyhow::Result<()> {
    wait::until("every takeover to gain control", FINISH_TIMEOUT, || async {
        let mut evidence = evidence.clone();
        evidence.collect_grants(cluster).await?;
        let found = unexplained(
            &evidence.grants().values().collect::<Vec<_>>(),
            faults,
            cluster.nodes.len(),
        );
        ensure!(
            found.is_empty(),
            "no fault explains why these takeovers never gained control:\n{}",
            found.join("\n")
        );
        Ok(())
    })
    .await
}

/// Describes the unexplained takeovers. `grants` must be ordered by epoch within each segment.
fn unexplained(grants: &[&TakeoverStatus], faults: &Faults, nodes: usize) -> Vec<String> {
    let describe = |takeover: &&TakeoverStatus| {
        let next = grants
            .iter()
            .find(|next| next.segment == takeover.segment && next.epoch > takeover.epoch);
        if next.is_some_and(|next| is_explained(takeover, next, faults, nodes)) {
            return None;
        }
        let span = granted_ms(takeover) * NS_PER_MS
            ..=next.map_or(i64::MAX, |next| granted_ms(next) * NS_PER_MS);
        Some(format!(
            "{takeover:?}\n  next grant: {next:?}\n  faults: {:?}",
            faults.during(span).collect::<Vec<_>>()
        ))
    };
    grants
        .iter()
        .filter(|grant| grant.enabled_ms.is_none())
        .filter_map(describe)
        .collect()
}

fn is_explained(
    takeover: &TakeoverStatus,
    next: &TakeoverStatus,
    faults: &Faults,
    nodes: usize,
) -> bool {
    // A fault must fall into the time in which the takeover should have finished. A later one does
    // not excuse it.
    let granted = granted_ms(takeover);
    let span =
        (granted - SETTLE_MS) * NS_PER_MS..=granted_ms(next).min(granted + SETTLE_MS) * NS_PER_MS;
    let is_brief = granted_ms(next) - granted <= SETTLE_MS;
    let is_planned = !matches!(next.cause(), GrantCause::SessionExpired | GrantCause::Reach);
    (is_brief && is_planned)
        || faults
            .during(span.clone())
            .any(|fault| fault.involves(&takeover.to))
        || faults.lost_quorum(nodes, span.clone())
        || (next.cause() != GrantCause::HomeReturn && faults.impaired_leader(span))
}

fn granted_ms(grant: &TakeoverStatus) -> i64 {
    grant
        .began_unix_ms
        .saturating_add_unsigned(grant.assigned_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::faults::FaultKind;

    /// Checks a takeover by b at 10 s. `down` has the nodes that fail for two seconds, and `next`
    /// the following grant, each with its time.
    fn passes(down: &[(&str, i64)], next: Option<(GrantCause, i64)>) -> bool {
        let mut faults = Faults::default();
        for (node, ms) in down {
            faults.begin(node, FaultKind::Down, ms * NS_PER_MS).until_ns =
                Some((ms + 2_000) * NS_PER_MS);
        }
        let takeover = TakeoverStatus {
            from: "a".into(),
            to: "b".into(),
            began_unix_ms: 10_000,
            ..TakeoverStatus::default()
        };
        let next = next.map(|(cause, began_unix_ms)| TakeoverStatus {
            epoch: 1,
            cause: cause.into(),
            began_unix_ms,
            enabled_ms: Some(5),
            ..TakeoverStatus::default()
        });
        unexplained(
            &std::iter::once(&takeover).chain(&next).collect::<Vec<_>>(),
            &faults,
            3,
        )
        .is_empty()
    }

    #[test]
    fn only_a_timely_fault_of_the_new_owner_or_the_quorum_explains_a_takeover() {
        let expired = Some((GrantCause::SessionExpired, 20_000));
        assert!(passes(&[("b", 10_100)], expired));
        assert!(passes(&[("a", 9_000), ("c", 10_100)], expired));
        assert!(
            !passes(&[("a", 9_000)], expired),
            "the fault of the previous owner"
        );
        assert!(
            !passes(&[("b", 1_000), ("b", 18_000)], expired),
            "too early and too late"
        );
        assert!(
            !passes(&[("b", 10_100)], None),
            "no control after the repair"
        );
    }

    #[test]
    fn planned_move_explains_only_a_brief_takeover() {
        assert!(passes(&[], Some((GrantCause::HomeReturn, 10_200))));
        assert!(!passes(&[], Some((GrantCause::HomeReturn, 20_000))));
        assert!(!passes(&[], Some((GrantCause::Reach, 12_000))));
    }
}
