//! Finds the entries of the audit archive that only a leaving node has.

use super::member::Member;
use crate::services::Services;
use labkeeper_audit::Numbers;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::loss::Loss;
use std::io;

pub(super) async fn losses(
    services: &Services,
    leaving: &Member,
    others: &[Member],
) -> io::Result<Vec<Loss>> {
    let cluster = &services.tags.cluster;
    let first_in_state = cluster.read(|machine| machine.audit().next().map(|entry| entry.number));
    let Some(first_in_state) = first_in_state.filter(|number| *number > 1) else {
        return Ok(vec![]);
    };

    let archive = cluster.audit_archive();
    let store = spawn_blocking(move || archive.flush().and_then(|()| archive.store())).await??;
    let retained_from = store.index().start();

    let mut losses = vec![];
    for gap in without_copy(others, 1..=first_in_state - 1).await {
        let parts = leaving.audit_entries(gap).await?;
        let Some(oldest) = parts.first() else {
            continue;
        };
        let first = *oldest.start();
        let last = *parts.last().unwrap_or(oldest).end();

        let what = format!("the only copy of audit entries between {first} and {last}");
        losses.push(if first < retained_from {
            Loss::new(&what, "the other nodes do not retain them: export them")
        } else {
            Loss::being_saved(&what, "they must fit into `disk` under [audit]")
        });
    }
    Ok(losses)
}

/// Returns the parts of a range that none of the nodes has.
async fn without_copy(nodes: &[Member], numbers: Numbers) -> Vec<Numbers> {
    let mut gaps = vec![numbers];

    for node in nodes {
        for gap in std::mem::take(&mut gaps) {
            // A node that cannot list its entries counts as having none.
            let copies = node.audit_entries(gap.clone()).await.unwrap_or_default();
            gaps.extend(subtract(&gap, &copies));
        }
    }
    gaps
}

/// Returns the rest of a range without some of its parts, which must be sorted.
fn subtract(numbers: &Numbers, parts: &[Numbers]) -> Vec<Numbers> {
    let mut rest = vec![];
    let mut next = *numbers.start();

    for part in parts {
        rest.push(next..=*part.start() - 1);
        next = *part.end() + 1;
    }
    rest.push(next..=*numbers.end());

    rest.retain(|gap| !gap.is_empty());
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_with_the_oldest_entry_can_still_have_gaps() {
        let all: Numbers = 1..=50;

        assert_eq!(subtract(&all, &[1..=10, 21..=40]), [11..=20, 41..=50]);
        assert!(subtract(&all, &[1..=10, 11..=50]).is_empty());
        assert_eq!(subtract(&all, &[]), [all]);
    }
}
