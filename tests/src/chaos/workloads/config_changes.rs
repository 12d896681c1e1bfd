//! A workload that alternately applies a large and a small site configuration. The large one takes
//! a long time over slow links. An accepted change must take effect exactly once, and a rejected
//! change never.

use super::{RequestOutcome, pause_and_continue, unique_marker};
use crate::Client;
use labkeeper_proto::v1;
use rand::SeedableRng as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand::rngs::StdRng;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;

/// The number of conditions in the large configuration. Each has a description of the maximum
/// length. That makes half a megabyte that compresses poorly, or two seconds on a 2 Mbit/s link.
const CONDITIONS: usize = 250;
const DESCRIPTION_BYTES: usize = 2_000;
/// The prefix of the conditions' names.
const NAME_PREFIX: &str = "declared-";
/// The pause between two changes.
const PAUSE: Duration = Duration::from_millis(700);
/// Timeout for a response. It covers two faults, an election after each, and the transfer of the
/// configuration.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

/// A configuration change and its outcome.
#[derive(Clone, Debug)]
pub struct ConfigChangeRecord {
    /// The unique reason of the change.
    pub marker: String,
    pub outcome: RequestOutcome<v1::ApplySiteResponse>,
}

/// Applies configuration changes until `done` is set.
pub async fn run(
    nodes: &[Client],
    mut done: watch::Receiver<bool>,
    counter: &mut usize,
) -> Vec<ConfigChangeRecord> {
    let mut records = Vec::new();
    while pause_and_continue(&mut done, PAUSE).await {
        *counter += 1;
        let node = &nodes[*counter % nodes.len()];
        // If the node is down or frozen, try the next one.
        let Ok(Ok(current)) =
            timeout(PAUSE, node.site().get_site(v1::GetSiteRequest::default())).await
        else {
            continue;
        };
        // Also skip a node that is still joining, and so has no configuration.
        let v1::GetSiteResponse {
            site: Some(mut site),
            version,
            ..
        } = current.into_inner()
        else {
            continue;
        };
        let is_large = site
            .conditions
            .keys()
            .any(|name| name.starts_with(NAME_PREFIX));
        site.conditions
            .retain(|name, _| !name.starts_with(NAME_PREFIX));
        if !is_large {
            site.conditions.extend((0..CONDITIONS).map(condition));
        }
        let marker = unique_marker("declares");
        let request = v1::ApplySiteRequest {
            site: Some(site),
            expected_version: Some(version),
            actor: "eve".into(),
            reason: marker.clone(),
            accept_loss: false,
        };
        let outcome = match timeout(RESPONSE_TIMEOUT, node.site().apply_site(request)).await {
            Ok(Ok(outcome)) => match outcome.into_inner() {
                v1::ApplySiteResponse {
                    error: Some(error), ..
                } => RequestOutcome {
                    result: Err(Status::aborted(error.message)),
                    in_doubt: false,
                },
                applied => RequestOutcome {
                    result: Ok(applied),
                    in_doubt: false,
                },
            },
            Ok(Err(status)) => RequestOutcome {
                result: Err(status),
                in_doubt: true,
            },
            Err(_) => RequestOutcome {
                result: Err(Status::deadline_exceeded("no response")),
                in_doubt: true,
            },
        };
        records.push(ConfigChangeRecord { marker, outcome });
    }
    records
}

fn condition(n: usize) -> (String, v1::Condition) {
    let description =
        Alphanumeric.sample_string(&mut StdRng::seed_from_u64(n as u64), DESCRIPTION_BYTES);
    (
        format!("{NAME_PREFIX}{n}"),
        v1::Condition {
            description,
            expr: "true".into(),
        },
    )
}

/// Returns every change whose outcome contradicts the audit log of the scenario.
pub fn find_violations(entries: &[v1::AuditEntry], sent: &[ConfigChangeRecord]) -> Vec<String> {
    let times_applied = |marker: &str| {
        entries
            .iter()
            .filter(|entry| entry.reason == marker && entry.refused.is_empty())
            // Each changed limit has an entry of its own, with the same reason.
            .filter(|entry| entry.action != "limit")
            .count()
    };
    let mismatched = sent.iter().filter(|sent| {
        !sent
            .outcome
            .possible_executions()
            .contains(&times_applied(&sent.marker))
    });
    mismatched
        .map(|sent| format!("applied {} times: {sent:?}", times_applied(&sent.marker)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepted_change_applies_once_and_rejected_change_never() {
        let entry = |reason: &str, refused: &str| v1::AuditEntry {
            reason: reason.into(),
            refused: refused.into(),
            ..Default::default()
        };
        let records = |result, in_doubt| {
            [ConfigChangeRecord {
                marker: "m".into(),
                outcome: RequestOutcome { result, in_doubt },
            }]
        };
        let applied = || Ok(v1::ApplySiteResponse::default());
        let refused = || Err(Status::aborted("no"));
        let once = [entry("m", ""), entry("other", "")];
        assert!(find_violations(&once, &records(applied(), false)).is_empty());
        assert!(
            find_violations(&once, &records(refused(), true)).is_empty()
                && find_violations(&[], &records(refused(), true)).is_empty()
        );
        assert_eq!(
            find_violations(&[entry("m", "LAB2002")], &records(applied(), false)).len(),
            1,
            "it was lost"
        );
        assert_eq!(
            find_violations(&once, &records(refused(), false)).len(),
            1,
            "it was rejected but applied"
        );
    }
}
