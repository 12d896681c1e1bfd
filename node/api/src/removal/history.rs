//! Finds the history and the run data that only a leaving node has.

use super::member::Member;
use crate::services::Services;
use labkeeper_field::telemetry::history_sync::positions_from_wire;
use labkeeper_field::telemetry::run_files::keeps;
use labkeeper_history::files::Tier;
use labkeeper_history::import::base_segment;
use labkeeper_history::inventory::{FilePart, Inventory};
use labkeeper_history::runs::files::RunKey;
use labkeeper_host::task::spawn_blocking;
use labkeeper_model::NodeId;
use labkeeper_model::loss::{Loss, list};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the newest records may take to show in another node's status. It syncs them within a
/// second, and its status is polled twice a second.
const PULL_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two looks at those statuses, which need no request.
const PULL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

const NOT_KEPT: &str =
    "no other running node keeps it: start or undrain one, or raise `copies` under [history]";

pub(super) async fn losses(
    services: &Services,
    leaving: &Member,
    others: &[Member],
) -> io::Result<Vec<Loss>> {
    let mut only = leaving.inventory().await?;
    wait_for_newest_records(services, &mut only, others).await;

    for other in others {
        // A node that cannot list its data counts as having none.
        if !only.is_empty()
            && let Ok(inventory) = other.inventory().await
        {
            only.subtract(&inventory);
        }
    }

    let mut losses = history_losses(&only, others);
    losses.extend(run_losses(services, &only, others));
    Ok(losses)
}

/// An owner is always ahead of its copies, so they get time to reach the position that it had.
async fn wait_for_newest_records(services: &Services, only: &mut Inventory, others: &[Member]) {
    let deadline = Instant::now() + PULL_TIMEOUT;

    loop {
        for other in others {
            if other.is_local() {
                only.subtract_positions(&services.history.recorder.available_positions());
            } else if let Some(state) = services.tags.peers.state(other.id) {
                only.subtract_positions(&positions_from_wire(&state.history));
            }
        }

        if only.positions.is_empty() || Instant::now() >= deadline {
            return;
        }
        sleep(PULL_CHECK_INTERVAL).await;
    }
}

fn history_losses(only: &Inventory, others: &[Member]) -> Vec<Loss> {
    let mut segments: BTreeMap<&str, Vec<&FilePart>> = BTreeMap::new();
    for stream in only.positions.keys() {
        segments.entry(base_segment(&stream.segment)).or_default();
    }
    for (stream, parts) in &only.files {
        segments
            .entry(base_segment(&stream.segment))
            .or_default()
            .extend(parts);
    }

    let mut losses = vec![];
    for (segment, parts) in segments {
        let what = format!("the only copy of history of the segment {segment}");
        let keepers = others.iter().filter(|other| other.kept.keeps(segment));

        // A node that has just started has not opened its history yet.
        let is_any_open = keepers
            .clone()
            .any(|other| other.samples_from_day.is_some());
        let from_day = keepers
            .map(|other| other.samples_from_day.unwrap_or(i64::MIN))
            .min();
        let Some(from_day) = from_day else {
            losses.push(Loss::new(&what, NOT_KEPT));
            continue;
        };

        let is_too_old = parts
            .iter()
            .any(|part| part.tier == Tier::Samples && part.day < from_day);
        losses.push(if is_too_old {
            Loss::new(
                &what,
                "no other node retains its oldest days: raise `keep` or `disk` under [history]",
            )
        } else if !is_any_open {
            Loss::being_saved(
                &what,
                "no other node has opened its history: check their disks",
            )
        } else if parts.is_empty() {
            Loss::being_saved(&what, "the newest samples are left")
        } else {
            Loss::being_saved(&what, &format!("parts left: {}", parts.len()))
        });
    }

    losses
}

fn run_losses(services: &Services, only: &Inventory, others: &[Member]) -> Vec<Loss> {
    let mut copying = 0_usize;
    let mut not_kept = vec![];

    for (run, files) in &only.runs {
        // The files of a deleted run are about to be deleted too.
        let record = services
            .cluster
            .read(|machine| machine.run_record(run.id).cloned());
        let Some(record) =
            record.filter(|record| RunKey::new(record.id, record.request_id) == *run)
        else {
            continue;
        };

        let segment = record.segment.as_ref().map(ToString::to_string);
        if others
            .iter()
            .any(|other| keeps(&other.kept, segment.as_deref()))
        {
            copying += files.len();
        } else {
            not_kept.push(run.id.to_string());
        }
    }

    let mut losses = vec![];
    if !not_kept.is_empty() {
        let what = format!(
            "the only copy of data of the runs {}",
            list(&not_kept, ", ")
        );
        losses.push(Loss::new(&what, NOT_KEPT));
    }
    if copying > 0 {
        losses.push(Loss::being_saved(
            "the only copy of run data",
            &format!("files left: {copying}"),
        ));
    }

    losses
}

/// Judges a node whose history cannot be read by what the others keep. Its replacement does not
/// count, because it can have copied only from them or, in part, from that node.
pub(super) async fn possible_losses(
    services: &Services,
    others: &[Member],
    replacement: Option<NodeId>,
) -> io::Result<Vec<Loss>> {
    // After a restart, no node can call its copy complete while a member is dead. Keeping all
    // segments is then enough, unless copying is known to be unfinished.
    let mut missing = vec![];
    if replacement.is_none() {
        let history = services.history.clone();
        missing = spawn_blocking(move || history.find_missing()).await??;
    }

    let site = services.cluster.read(|machine| machine.site().clone());
    let mut losses = vec![];

    for segment in site.segments.keys() {
        let is_unfinished = missing
            .iter()
            .any(|period| period.segment == segment.as_str());
        let has_copy = others
            .iter()
            .filter(|other| Some(other.id) != replacement && other.samples_from_day.is_some())
            .any(|other| {
                let is_copying = is_unfinished || other.kept.is_first_copy_unfinished;
                other.kept.complete.contains(segment.as_str())
                    || (other.kept.keeps_all() && !is_copying)
            });

        if !has_copy {
            losses.push(Loss::new(
                &format!(
                    "what may be the only copy of the history and the runs of the segment {segment}"
                ),
                "start the node with its history disk, or another node that keeps them",
            ));
        }
    }

    Ok(losses)
}
