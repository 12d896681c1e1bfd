//! Streams tag updates. All watchers of the same tags at the same rate form a group, whose updates
//! are computed and encoded once.
//!
//! ```text
//!  table of latest samples ─► cursor ───────┬► watch group: one step per interval ─► watch state ─┬► watcher ─► its connection
//!  replicated state ─► effects ─────────────┘                                                     └► watcher ─► its connection
//! ```
//!
//! A connection pulls from its watcher when it can send more. A slow watcher therefore blocks no
//! other watcher and has no queue.

mod columns;
mod packed;
mod pages;
pub mod parts;
mod sample;
mod state;

use crate::tags::Tags;
use crate::wire;
use labkeeper_field::telemetry::latest::Cursor;
use labkeeper_host::task::spawn;
use labkeeper_machine::Machine;
use labkeeper_machine::reply::Effect;
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{LogIndex, Selector, TagPath};
use labkeeper_proto::v1;
use parking_lot::Mutex;
pub use state::WatchUpdate;
use state::{TagMetadata, UpdateFormat, WatchState, WatcherPosition};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};

/// How often the quality of all samples is evaluated again. Values go stale and owners become
/// unreachable without any new sample.
const QUALITY_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often all selected tags are compared with the replicated state. Effects are only hints, and
/// may be lost.
const RESYNC_INTERVAL: Duration = Duration::from_secs(1);

/// A new watcher reuses the latest step if it is younger than this and no log entry was applied
/// since. The value is a fifth of a typical poll interval. Clients that reconnect together after a
/// node's restart then share the same encoded snapshot.
const STEP_REUSE_MAX: Duration = Duration::from_millis(20);

/// Identifies a watch group: the sorted selectors, and the interval between steps.
type GroupKey = (Vec<String>, Duration);

/// The watch groups that have at least one watcher.
#[derive(Default)]
pub struct WatchGroups(Mutex<HashMap<GroupKey, Weak<WatchGroup>>>);

/// One set of tags at one rate, shared by all its watchers.
pub struct WatchGroup {
    tags: Tags,
    globs: Vec<Selector>,
    steps: watch::Receiver<u64>,
    state: Mutex<GroupState>,
}

struct GroupState {
    watch_state: WatchState,
    effects: broadcast::Receiver<(LogIndex, Effect)>,
    cursor: Cursor,
    last_resync: Option<Instant>,
    last_quality_check: Instant,
    /// The time of the latest step, and the applied log index at that time.
    last_step: Option<(Instant, LogIndex)>,
}

/// Identifies the snapshot and the metadata that a live socket's client has received. A tag's index
/// in the snapshot is its id in later frames.
pub struct SnapshotPosition {
    layout: u64,
    /// The step up to which the client has received metadata changes.
    metadata_step: u64,
}

/// The tags whose replicated state may have changed.
#[derive(Debug, PartialEq, Eq)]
enum ChangedTags {
    Tags(BTreeSet<TagPath>),
    All,
}

/// One client's position in a watch group.
#[derive(Clone)]
pub struct Watcher {
    group: Arc<WatchGroup>,
    steps: watch::Receiver<u64>,
    position: WatcherPosition,
}

impl WatchGroups {
    /// Watches the tags that match any of the globs, with at most one update per `step_interval`.
    /// The first update is as fresh as a direct read.
    pub fn watch(
        &self,
        tags: &Tags,
        globs: Vec<Selector>,
        mut texts: Vec<String>,
        step_interval: Duration,
    ) -> Watcher {
        texts.sort_unstable();
        texts.dedup();

        let mut groups = self.0.lock();
        groups.retain(|_, group| group.strong_count() > 0);
        let key = (texts, step_interval);
        // Do not reuse a group whose task has died. Its existing watchers detect that themselves.
        let running = groups
            .get(&key)
            .and_then(Weak::upgrade)
            .filter(|group| group.steps.has_changed().is_ok());
        let group = running.unwrap_or_else(|| {
            let group = WatchGroup::start(tags.clone(), globs, step_interval);
            groups.insert(key, Arc::downgrade(&group));
            group
        });

        drop(groups);
        group.refresh();
        Watcher {
            steps: group.steps.clone(),
            group,
            position: WatcherPosition::default(),
        }
    }
}

impl Watcher {
    /// Waits for the next update, and returns it as `WatchTagsResponse`s with at most `page_size`
    /// entries each. Returns `None` if the group has stopped. Cancel safe.
    pub async fn next(&mut self, page_size: u32, columns: bool) -> Option<WatchUpdate> {
        let format = if columns {
            UpdateFormat::Packed(page_size)
        } else {
            UpdateFormat::Messages(page_size)
        };

        loop {
            let update = self
                .group
                .state
                .lock()
                .watch_state
                .next_update(&mut self.position, format);

            if update.is_some() {
                return update;
            }
            self.steps.changed().await.ok()?;
        }
    }

    /// Waits for the next step. Never returns if the group has stopped.
    pub async fn wait_for_step(&mut self) {
        if self.steps.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Checks whether the group has stopped.
    pub fn is_closed(&self) -> bool {
        self.steps.has_changed().is_err()
    }

    /// Returns all tags with their samples and metadata. Later frames refer to tags by their index
    /// in this snapshot.
    pub fn snapshot(&mut self) -> (SnapshotPosition, Vec<v1::TagReading>) {
        let watch_state = &self.group.state.lock().watch_state;
        let (layout, tags) = watch_state.snapshot(&mut self.position);
        (
            SnapshotPosition {
                layout,
                metadata_step: watch_state.step(),
            },
            tags,
        )
    }

    /// Returns the metadata changes since the last call, or `None` if a new snapshot is needed
    /// first.
    pub fn metadata_changes(
        &self,
        position: &mut SnapshotPosition,
    ) -> Option<Vec<(u32, v1::TagReading)>> {
        let watch_state = &self.group.state.lock().watch_state;
        let changes = watch_state.metadata_changes(position.metadata_step, position.layout);
        position.metadata_step = watch_state.step();
        changes
    }

    /// Returns the new samples as `LiveFrame`s without the per-client fields. Returns `None` if
    /// there are none, or if a new snapshot is needed first.
    pub fn columns(&mut self, position: &SnapshotPosition) -> Option<WatchUpdate> {
        self.group
            .state
            .lock()
            .watch_state
            .next_update(&mut self.position, UpdateFormat::Columns(position.layout))
    }
}

impl WatchGroup {
    fn start(tags: Tags, globs: Vec<Selector>, step_interval: Duration) -> Arc<Self> {
        let cursor = Cursor::new(globs.clone());
        let effects = tags.cluster.effects();
        let (step_sender, steps) = watch::channel(0);
        let state = GroupState {
            watch_state: WatchState::default(),
            effects,
            cursor,
            last_resync: None,
            last_quality_check: Instant::now(),
            last_step: None,
        };

        let group = Arc::new(Self {
            tags,
            globs,
            steps,
            state: Mutex::new(state),
        });
        spawn(run(Arc::downgrade(&group), step_interval, step_sender));
        group
    }

    /// Runs a step unless the latest one is fresh, so that a new watcher starts with current
    /// values.
    fn refresh(&self) {
        let last_step = self.state.lock().last_step;
        let applied = self.tags.cluster.read(Machine::applied);
        if !last_step.is_some_and(|(at, applied_at_step)| {
            at.elapsed() < STEP_REUSE_MAX && applied_at_step == applied
        }) {
            self.step();
        }
    }

    /// Reads new samples and state changes. Returns the number of the latest step in which
    /// something may have changed.
    fn step(&self) -> u64 {
        let state = &mut *self.state.lock();
        let (new_samples, skipped) = state.cursor.read(&self.tags.latest);
        // Count the effects before reading the state. Effects that arrive later may be newer than
        // that state, and are left for the next step.
        let effects = state.effects.len();
        let now = Instant::now();

        self.tags.with_readings(|machine, readings| {
            state.last_step = Some((now, machine.applied()));
            let is_due = state
                .last_resync
                .is_none_or(|last_resync| now - last_resync >= RESYNC_INTERVAL);
            let changed = if is_due {
                ChangedTags::All
            } else {
                changed_tags(&mut state.effects, effects, machine)
            };
            let recheck_all = changed == ChangedTags::All
                || now - state.last_quality_check >= QUALITY_CHECK_INTERVAL;

            if new_samples.is_empty()
                && !recheck_all
                && changed == ChangedTags::Tags(BTreeSet::new())
            {
                return state.watch_state.step();
            }

            state.watch_state.begin_step(readings.now);
            match changed {
                ChangedTags::All => {
                    state.last_resync = Some(now);
                    let describe =
                        |path: &TagPath, (device, tag)| tag_metadata(machine, path, device, tag);
                    state.watch_state.set_tags(
                        machine.site().select(&self.globs),
                        describe,
                        |tag| self.tags.latest.get(tag),
                    );
                }
                ChangedTags::Tags(tags) => {
                    for (tag, (device, spec)) in tags
                        .iter()
                        .filter_map(|tag| Some((tag, machine.site().tag(tag)?)))
                    {
                        state.watch_state.update_metadata(
                            tag,
                            wire::reading_without_sample(machine, tag, device, spec),
                        );
                    }
                }
            }

            if recheck_all {
                state.last_quality_check = now;
            }
            state.watch_state.update_samples(
                new_samples,
                |id| self.tags.latest.path(id),
                skipped,
                recheck_all,
                |tag, poll| readings.quality_context(tag, poll),
            );
            state
                .watch_state
                .update_losses(recheck_all, |tag, revision, sample| {
                    wire::setpoint_loss(readings, tag, revision, sample)
                });
            state.watch_state.step()
        })
    }
}

/// Runs steps for as long as the group has watchers.
async fn run(group: Weak<WatchGroup>, step_interval: Duration, step_sender: watch::Sender<u64>) {
    let mut ticks = interval(step_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first tick fires immediately, and the watcher that created the group has already run that
    // step.
    ticks.tick().await;

    loop {
        ticks.tick().await;
        let Some(group) = group.upgrade() else { return };
        let step = group.step();
        // This also publishes a step that was run for a new watcher since the last tick.
        step_sender.send_if_modified(|published| std::mem::replace(published, step) != step);
    }
}

fn tag_metadata(
    machine: &Machine,
    path: &TagPath,
    device: &DeviceSpec,
    tag: &TagSpec,
) -> TagMetadata {
    TagMetadata {
        reading: wire::reading_without_sample(machine, path, device, tag),
        poll: device.poll_interval(tag),
        is_readable: tag.access.is_readable(),
    }
}

/// Returns the tags that the next `count` effects may have changed.
fn changed_tags(
    effects: &mut broadcast::Receiver<(LogIndex, Effect)>,
    count: usize,
    machine: &Machine,
) -> ChangedTags {
    let mut tags = BTreeSet::new();
    for _ in 0..count {
        match effects.try_recv() {
            Ok((_, Effect::CommandChanged { id })) => {
                tags.extend(machine.command(&id).map(|record| record.tag.clone()))
            }
            Ok((_, Effect::TagChanged { tag })) => {
                tags.insert(tag);
            }
            Ok((
                _,
                Effect::SessionRenewed { .. }
                | Effect::AccessChanged
                | Effect::ReachChanged { .. }
                | Effect::ControlChanged { .. }
                | Effect::AlarmChanged { .. }
                | Effect::InterlockChanged { .. },
            )) => {}
            Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            // The effect concerns owners, nodes, devices or the whole site, or effects were missed.
            Ok(_) | Err(TryRecvError::Lagged(_)) => return ChangedTags::All,
        }
    }

    ChangedTags::Tags(tags)
}
