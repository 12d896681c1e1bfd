//! Finds the entries of the audit archive that only a leaving node has. Nodes fetch a range of
//! entries newest first, so its oldest entry shows whether the copy is finished.

use super::member::Member;
use crate::services::Services;
use labkeeper_audit::{Index, Numbers};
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
    let index = store.index();
    let ranges = if leaving.is_local() {
        stored_ranges(&index)
    } else {
        absent_ranges(&index, first_in_state - 1)
    };

    let mut losses = vec![];
    for numbers in ranges {
        let last = *numbers.end();
        let Some(first) = oldest_entry(leaving, numbers).await? else {
            continue;
        };
        if first >= first_in_state || has_copy(others, first).await {
            continue;
        }

        let what = format!("the only copy of audit entries between {first} and {last}");
        losses.push(if first < index.start() {
            Loss::new(&what, "the other nodes do not retain them: export them")
        } else {
            Loss::being_saved(&what, "they must fit into `disk` under [audit]")
        });
    }
    Ok(losses)
}

fn stored_ranges(index: &Index) -> Vec<Numbers> {
    let mut ranges: Vec<Numbers> = vec![];

    for header in index.headers() {
        match ranges.last_mut() {
            Some(range) if *range.end() + 1 == header.first => {
                *range = *range.start()..=header.last
            }
            _ => ranges.push(header.first..=header.last),
        }
    }
    ranges
}

/// Returns the gaps up to `last`, and the entries that retention has deleted.
fn absent_ranges(index: &Index, last: u64) -> Vec<Numbers> {
    let mut ranges = index.missing(1, last);
    if index.start() > 1 {
        ranges.push(1..=index.start() - 1);
    }
    ranges
}

/// Finds a node's oldest entry in a range, by bisection.
async fn oldest_entry(node: &Member, numbers: Numbers) -> io::Result<Option<u64>> {
    if !node.has_audit(numbers.clone()).await? {
        return Ok(None);
    }

    let (mut first, mut last) = numbers.into_inner();
    while first < last {
        let middle = first + (last - first) / 2;
        if node.has_audit(first..=middle).await? {
            last = middle;
        } else {
            first = middle + 1;
        }
    }
    Ok(Some(first))
}

async fn has_copy(others: &[Member], number: u64) -> bool {
    for other in others {
        if other.has_audit(number..=number).await.unwrap_or(false) {
            return true;
        }
    }
    false
}
