//! Streams alarms: first a snapshot, then the changes. Each message reflects the state at one log
//! index.
//!
//! ```text
//!   effects (ids of changed alarms) --batched--> one read of the state --> one message --> the watcher
//!        \__ some effects were missed: a new snapshot
//! ```
//!
//! A slow watcher gets fewer messages, not older ones: changed ids accumulate, and their state is
//! read when the watcher is ready. The backlog is bounded by the number of alarms. An update that
//! is too large for one message continues in the next.

use super::{no_quorum, statuses, wire};
use labkeeper_host::clock;
use labkeeper_machine::{Effect, Machine};
use labkeeper_model::{AlarmId, LogIndex, SystemAlarm};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use prost::Message as _;
use std::collections::HashSet;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

/// How long changes are batched before they are sent. Users do not notice a tenth of a second, and
/// a burst of 10,000 changes becomes a few messages.
const BATCH_WINDOW: Duration = Duration::from_millis(50);
/// How often to check for the "no quorum" alarm. It must be polled, because the state machine emits
/// no effect for it.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum bytes of alarms per message. This is a quarter of the 4 MiB that gRPC clients accept by
/// default, so that an alarm with the longest texts (about 10 kB) also fits. A typical alarm has
/// 300 bytes, so 10,000 alarms take three messages.
pub const PAGE_BYTES: usize = 1 << 20;

type UpdateSender = mpsc::Sender<Result<v1::WatchAlarmsResponse, Status>>;

/// The ids of changed alarms, in order and without duplicates.
#[derive(Default)]
struct ChangedAlarms {
    order: Vec<AlarmId>,
    known: HashSet<AlarmId>,
    /// Whether some changes were missed, so that a snapshot is needed.
    missed: bool,
}

impl ChangedAlarms {
    fn record(&mut self, effect: Effect) {
        match effect {
            Effect::AlarmChanged { alarm } if self.known.insert(alarm.clone()) => {
                self.order.push(alarm)
            }
            // This effect also signals that a Raft snapshot replaced the state. Alarm rules may
            // have changed too.
            Effect::SiteChanged => self.missed = true,
            _ => {}
        }
    }

    fn is_empty(&self) -> bool {
        self.order.is_empty() && !self.missed
    }
}

/// Streams alarms until the watcher disconnects or the node stops. Each message has at most
/// `page_bytes` of alarms.
pub async fn watch(cluster: Cluster, all: bool, page_bytes: usize, out: UpdateSender) {
    // Subscribe before reading the snapshot, so that no change is missed.
    let mut effects = cluster.effects();
    let mut changed = ChangedAlarms {
        missed: true,
        ..ChangedAlarms::default()
    };
    let mut had_no_quorum = false;

    loop {
        let (has_no_quorum, message) = cluster.read(|machine| {
            let no_quorum = no_quorum::status(&cluster, machine, clock::now());
            let has_no_quorum = no_quorum.is_some();
            if has_no_quorum != had_no_quorum {
                changed.order.extend(
                    Some(SystemAlarm::NoQuorum.site_id())
                        .filter(|alarm| !changed.known.contains(alarm)),
                );
            }

            if changed.missed {
                let mut alarms = statuses(machine, all);
                no_quorum::add_to(&mut alarms, no_quorum);
                let floods = wire::floods(machine);
                let log_index = machine.applied();
                return (
                    has_no_quorum,
                    v1::WatchAlarmsResponse {
                        snapshot: true,
                        alarms,
                        removed: vec![],
                        floods,
                        log_index,
                        more: false,
                    },
                );
            }

            let (mut alarms, removed) = read_changed(machine, &changed.order);
            no_quorum::add_to(
                &mut alarms,
                no_quorum.filter(|_| has_no_quorum != had_no_quorum),
            );
            let floods = wire::floods(machine);
            (
                has_no_quorum,
                v1::WatchAlarmsResponse {
                    snapshot: false,
                    alarms,
                    removed,
                    floods,
                    log_index: machine.applied(),
                    more: false,
                },
            )
        });

        if has_no_quorum != had_no_quorum || !changed.is_empty() {
            for page in pages(message, page_bytes) {
                if out.send(Ok(page)).await.is_err() {
                    return;
                }
            }
        }

        had_no_quorum = has_no_quorum;
        let Some(next) = collect_changes(&mut effects, &out).await else {
            return;
        };
        changed = next;
    }
}

fn read_changed(machine: &Machine, changed: &[AlarmId]) -> (Vec<v1::AlarmStatus>, Vec<String>) {
    let mut alarms = vec![];
    let mut removed = vec![];
    for id in changed {
        match wire::status(machine, id) {
            Some(status) => alarms.push(status),
            None => removed.push(id.to_string()),
        }
    }
    (alarms, removed)
}

/// Splits a message into pages with at most `bytes_max` of alarms, or with a single alarm. All
/// other fields go into the first page.
fn pages(message: v1::WatchAlarmsResponse, bytes_max: usize) -> Vec<v1::WatchAlarmsResponse> {
    let log_index = message.log_index;
    let mut rest = message.alarms.into_iter().peekable();
    let mut page = v1::WatchAlarmsResponse {
        alarms: vec![],
        ..message
    };
    let mut pages = vec![];

    loop {
        let mut bytes = 0;
        while let Some(alarm) =
            rest.next_if(|alarm| bytes == 0 || bytes + alarm.encoded_len() <= bytes_max)
        {
            bytes += alarm.encoded_len();
            page.alarms.push(alarm);
        }

        page.more = rest.peek().is_some();
        let more = page.more;
        pages.push(page);
        if !more {
            return pages;
        }

        page = v1::WatchAlarmsResponse {
            log_index,
            ..v1::WatchAlarmsResponse::default()
        };
    }
}

/// Waits for a change and batches those that follow it, or returns when the next quorum check is
/// due. Returns `None` if the watcher or the node is gone.
///
/// Effects are received as they arrive, not at the end of the batch window, because the broadcast
/// channel's buffer is bounded.
async fn collect_changes(
    effects: &mut broadcast::Receiver<(LogIndex, Effect)>,
    out: &UpdateSender,
) -> Option<ChangedAlarms> {
    let mut changed = ChangedAlarms::default();
    let check_at = Instant::now() + QUORUM_CHECK_INTERVAL;
    let mut batch_deadline: Option<Instant> = None;

    loop {
        let next = timeout_at(batch_deadline.unwrap_or(check_at), effects.recv());
        let effect = tokio::select! {
            () = out.closed() => return None,
            effect = next => effect,
        };

        match effect {
            Ok(Ok((_, effect))) => changed.record(effect),
            Ok(Err(RecvError::Lagged(_))) => changed.missed = true,
            Ok(Err(RecvError::Closed)) => return None,
            Err(_) => return Some(changed),
        }

        if batch_deadline.is_none() && !changed.is_empty() {
            batch_deadline = Some(Instant::now() + BATCH_WINDOW);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(n: usize) -> (LogIndex, Effect) {
        (
            1,
            Effect::AlarmChanged {
                alarm: AlarmId::parse(&format!("cryo/bank/tag-{n}/high")).expect("an alarm"),
            },
        )
    }

    #[tokio::test(start_paused = true)]
    async fn burst_larger_than_the_channel_is_collected_in_order() {
        // The channel holds 16 effects, and 100 are sent: 8 at a time, with a pause in which the
        // receiver can run.
        let (effects, mut listener) = broadcast::channel(16);
        let (out, _watcher) = mpsc::channel(1);
        let burst = async {
            for n in 0..100 {
                effects.send(changed(n)).expect("a listener");
                if n % 8 == 7 {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        };
        let (collected, ()) = tokio::join!(collect_changes(&mut listener, &out), burst);
        let collected = collected.expect("a watcher");
        assert!(!collected.missed);
        let expected: Vec<Effect> = (0..100).map(|n| changed(n).1).collect();
        assert_eq!(
            collected
                .order
                .into_iter()
                .map(|alarm| Effect::AlarmChanged { alarm })
                .collect::<Vec<_>>(),
            expected
        );
    }

    #[tokio::test(start_paused = true)]
    async fn missed_effects_trigger_a_snapshot() {
        let (effects, mut listener) = broadcast::channel(16);
        let (out, _watcher) = mpsc::channel(1);
        (0..17).for_each(|n| drop(effects.send(changed(n))));
        assert!(
            collect_changes(&mut listener, &out)
                .await
                .expect("a watcher")
                .missed
        );
    }

    #[test]
    fn large_update_is_split_into_pages() {
        let alarm = |n: usize| v1::AlarmStatus {
            alarm: format!("cryo/bank/tag/alarm-{n:03}"),
            ..v1::AlarmStatus::default()
        };
        let alarms: Vec<_> = (0..10).map(alarm).collect();
        let size = alarms[0].encoded_len();
        let update = v1::WatchAlarmsResponse {
            snapshot: true,
            alarms: alarms.clone(),
            removed: vec!["gone".into()],
            log_index: 7,
            ..Default::default()
        };
        let split = |bytes_max| -> Vec<(bool, bool, usize, usize, u64)> {
            let pages = pages(update.clone(), bytes_max);
            assert_eq!(
                pages
                    .iter()
                    .flat_map(|page| page.alarms.clone())
                    .collect::<Vec<_>>(),
                alarms
            );
            pages
                .iter()
                .map(|page| {
                    (
                        page.snapshot,
                        page.more,
                        page.alarms.len(),
                        page.removed.len(),
                        page.log_index,
                    )
                })
                .collect()
        };
        assert_eq!(split(10 * size), [(true, false, 10, 1, 7)]);
        assert_eq!(
            split(4 * size),
            [
                (true, true, 4, 1, 7),
                (false, true, 4, 0, 7),
                (false, false, 2, 0, 7)
            ]
        );
        assert_eq!(split(1).len(), 10, "an oversized alarm gets its own page");
        let empty = v1::WatchAlarmsResponse {
            snapshot: true,
            ..Default::default()
        };
        assert_eq!(pages(empty.clone(), 1), [empty]);
    }
}
