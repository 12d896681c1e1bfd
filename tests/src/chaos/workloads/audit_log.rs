//! Reads the audit entries of one scenario.
//!
//! A node of an older version retains only 10,000 entries. The entries are therefore also copied
//! while the scenario runs.

use super::{ATTEMPT_TIMEOUT, pause_and_continue};
use crate::Client;
use crate::harness::wait;
use anyhow::ensure;
use labkeeper_proto::v1::{AuditEntry, ListAuditRequest, audit_service_client::AuditServiceClient};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Audit entries per request.
const PAGE_SIZE: u32 = 1_000;
/// The pause between two copies. The endurance test writes about 150 entries a second, so the
/// retained entries cover a minute.
const COPY_INTERVAL: Duration = Duration::from_secs(5);

/// Copies the entries from number `from` onwards, until `done` is set. Each copy uses the next
/// node.
pub(super) async fn copy_until(
    nodes: &[Client],
    mut done: watch::Receiver<bool>,
    from: u64,
) -> Vec<AuditEntry> {
    let mut copied = Vec::new();
    for node in nodes.iter().cycle() {
        if !pause_and_continue(&mut done, COPY_INTERVAL).await {
            break;
        }
        // A node with a fault may not respond. `read` reports any entries that were missed.
        let _ = timeout(ATTEMPT_TIMEOUT, append_pages(node, from, &mut copied)).await;
    }
    copied
}

/// Returns a node's entries from number `from` onwards. Entries that the node has dropped are taken
/// from `copied`.
pub(super) async fn read(
    client: &Client,
    from: u64,
    copied: &[AuditEntry],
) -> anyhow::Result<Vec<AuditEntry>> {
    // A node that was away fills the gap in its archive in the background.
    wait::until("an audit log without a gap", wait::SOON, || async {
        let mut retained = Vec::new();
        append_pages(client, from, &mut retained).await?;
        prepend_dropped(from, copied, retained)
    })
    .await
}

/// Appends the entries that follow the last one in `entries`, or those from number `from` if it is
/// empty.
async fn append_pages(
    client: &Client,
    from: u64,
    entries: &mut Vec<AuditEntry>,
) -> anyhow::Result<()> {
    loop {
        let from = entries.last().map_or(from, |last| last.number + 1);
        let request = ListAuditRequest {
            from,
            limit: PAGE_SIZE,
            ..Default::default()
        };
        let page = AuditServiceClient::new(client.channel())
            .list_audit(request)
            .await?
            .into_inner();
        if page.entries.is_empty() {
            return Ok(());
        }
        entries.extend(page.entries);
    }
}

/// Puts the older copied entries before the retained ones. Fails unless the result is numbered from
/// `from` without a gap.
fn prepend_dropped(
    from: u64,
    copied: &[AuditEntry],
    retained: Vec<AuditEntry>,
) -> anyhow::Result<Vec<AuditEntry>> {
    let oldest = retained.first().map_or(from, |entry| entry.number);
    let entries: Vec<AuditEntry> = copied
        .iter()
        .take_while(|entry| entry.number < oldest)
        .cloned()
        .chain(retained)
        .collect();
    for (number, entry) in (from..).zip(&entries) {
        ensure!(
            entry.number == number,
            "entry {number} was dropped from the audit log before it was copied"
        );
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    fn entries(numbers: Range<u64>, actor: &str) -> Vec<AuditEntry> {
        numbers
            .map(|number| AuditEntry {
                number,
                actor: actor.to_owned(),
                ..Default::default()
            })
            .collect()
    }

    #[test]
    fn copied_entries_replace_only_the_dropped_ones() {
        let joined =
            prepend_dropped(5, &entries(5..9, "copied"), entries(7..12, "retained")).unwrap();
        assert_eq!(
            joined,
            [entries(5..7, "copied"), entries(7..12, "retained")].concat()
        );
    }

    #[test]
    fn an_entry_that_is_neither_copied_nor_retained_is_an_error() {
        for (copied, missing) in [(5..6, "entry 6 "), (6..9, "entry 5 ")] {
            let error = prepend_dropped(5, &entries(copied, "copied"), entries(7..12, "retained"))
                .unwrap_err();
            assert!(error.to_string().starts_with(missing), "{error}");
        }
    }
}
