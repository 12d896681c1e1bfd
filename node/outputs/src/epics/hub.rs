//! The state that all EPICS connections of a node share, and the task that keeps its PVs up to
//! date.
//!
//! The task wakes the connections after each step in which something has changed. It never waits
//! for one.

use super::buttons::Buttons;
use super::publications::Publications;
use super::puts::Lanes;
use super::responder::{SegmentRole, SiteView};
use super::stall::Stalls;
use super::table::{Table, TagEntry};
use labkeeper_api::services::Services;
use labkeeper_epics::Pv;
use labkeeper_epics::name::{Field, PvName, Role};
use labkeeper_field::telemetry::latest::Cursor;
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_machine::Machine;
use labkeeper_machine::reply::Effect;
use labkeeper_model::{LogIndex, Name, NodeId, TagPath};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, sleep};

/// The interval between steps. Screens redraw no faster, and a slower rate would skip the samples
/// of a tag that is polled every 100 ms.
pub(super) const STEP_INTERVAL: Duration = Duration::from_millis(50);
/// How often all PVs and rights are derived again. Values go stale and tokens expire without any
/// event.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How long a server answers no search after its start or a stall. The other nodes learn within
/// half of this that it listens.
const QUIET_AFTER_START: Duration = Duration::from_secs(1);
/// The tags that are refreshed while the state's lock is held. They take about 0.2 ms.
const TAGS_PER_LOCK: usize = 256;

pub(super) struct Hub {
    pub services: Services,
    pub stalls: Arc<Stalls>,
    pub lanes: Lanes,
    pub buttons: Mutex<Buttons>,
    /// Changes after a step with new values. Its number counts the reviews of rights that
    /// connections must make.
    pub steps: watch::Sender<u64>,
    /// Counts the times that this node has begun to answer for a segment.
    pub takeovers: watch::Sender<u16>,
    publications: RwLock<Arc<Publications>>,
    segments: RwLock<BTreeMap<Name, SegmentRole>>,
    table: Mutex<Table>,
}

/// The work that one step has found.
#[derive(Default)]
struct Pending {
    tags: Vec<TagPath>,
    needs_review: bool,
}

impl Hub {
    pub(super) fn new(services: Services) -> io::Result<Self> {
        let publications = RwLock::new(Arc::new(Publications::of(
            services.cluster.read(|machine| Arc::clone(machine.site())),
        )));
        let (lanes, buttons, steps, takeovers, segments, table) = Default::default();
        Ok(Self {
            services,
            stalls: Stalls::start()?,
            lanes,
            buttons,
            steps,
            takeovers,
            publications,
            segments,
            table,
        })
    }

    pub(super) fn publications(&self) -> Arc<Publications> {
        Arc::clone(&self.publications.read())
    }

    fn role(&self, tag: &TagPath) -> SegmentRole {
        self.segments
            .read()
            .get(tag.segment())
            .copied()
            .unwrap_or_default()
    }

    /// Runs `body` with the table and the current state. The table is always locked first.
    pub(super) fn with_table<T>(&self, body: impl FnOnce(&mut Table, &Readings<'_>) -> T) -> T {
        let table = &mut self.table.lock();
        self.services
            .tags
            .with_readings(|_, readings| body(table, readings))
    }

    /// Changes the entry of a tag, if clients use it, and brings its PVs up to date.
    pub(super) fn change_tag(&self, path: &TagPath, change: impl FnOnce(&mut TagEntry)) {
        self.with_table(|table, readings| {
            if let Some(entry) = table.tags.get_mut(path) {
                change(entry);
            }
            table.refresh(path, readings);
        });
    }

    /// Returns whether this node answers a search. For an array it does so only once it has a copy,
    /// because a channel has a fixed size.
    pub(super) fn answers(self: &Arc<Self>, name: &PvName, is_array: bool) -> bool {
        self.role(&name.tag).answers_searches && (!is_array || self.request_array(name))
    }

    /// Starts copying an array tag, and returns whether the first transfer has ended.
    fn request_array(self: &Arc<Self>, name: &PvName) -> bool {
        (name.role, name.field) != (Role::Reading, Field::Value)
            || self.with_table(|table, readings| {
                let is_copied = table
                    .entry(&name.tag, readings)
                    .array
                    .get_or_insert_default()
                    .elements
                    .is_some();
                self.refresh(table, &name.tag, readings);
                is_copied
            })
    }

    pub(super) fn open(
        self: &Arc<Self>,
        name: PvName,
        full_name: &str,
        is_array: bool,
    ) -> Option<Arc<Pv>> {
        if !self.role(&name.tag).serves_channels {
            return None;
        }
        if is_array {
            self.request_array(&name);
        }
        self.with_table(|table, readings| table.open(name, full_name, readings))
    }

    fn refresh(self: &Arc<Self>, table: &mut Table, path: &TagPath, readings: &Readings<'_>) {
        table.refresh(path, readings);
        if let Some(array) = table
            .tags
            .get_mut(path)
            .and_then(|entry| entry.array.as_mut())
        {
            array.update(
                self,
                path,
                readings
                    .latest
                    .get(path)
                    .and_then(|measured| measured.sample.value),
            );
        }
    }

    pub(super) async fn run(self: Arc<Self>) {
        let mut cursor = Cursor::new(vec![]);
        let mut effects = self.services.cluster.effects();
        let mut reviewed_at = Instant::now();
        let mut started = (Instant::now(), 0);

        loop {
            if started.1 != self.stalls.count() {
                started = (Instant::now(), self.stalls.count());
            }

            let mut pending = Pending {
                needs_review: reviewed_at.elapsed() >= REVIEW_INTERVAL,
                ..Pending::default()
            };
            self.take_effects(&mut effects, &mut pending);
            self.update_site(started.0.elapsed() >= QUIET_AFTER_START, &mut pending);
            if pending.needs_review {
                reviewed_at = Instant::now();
            }

            self.take_samples(&mut cursor, &mut pending);
            for tags in pending.tags.chunks(TAGS_PER_LOCK) {
                self.with_table(|table, readings| {
                    tags.iter()
                        .for_each(|path| self.refresh(table, path, readings))
                });
                tokio::task::yield_now().await;
            }

            let (has_changed, has_closed) = self.with_table(|table, _| {
                (
                    std::mem::take(&mut table.has_changed),
                    std::mem::take(&mut table.has_closed),
                )
            });
            if has_changed || has_closed || pending.needs_review {
                self.steps.send_modify(|reviews| {
                    *reviews += u64::from(has_closed || pending.needs_review)
                });
            }

            sleep(STEP_INTERVAL).await;
        }
    }

    fn take_effects(
        &self,
        effects: &mut broadcast::Receiver<(LogIndex, Effect)>,
        pending: &mut Pending,
    ) {
        for _ in 0..effects.len() {
            match effects.try_recv() {
                Ok((_, Effect::CommandChanged { id })) => pending.tags.extend(
                    self.with_table(|table, readings| table.record_command(readings.machine, &id)),
                ),
                Ok((_, Effect::TagChanged { tag })) => pending.tags.push(tag),
                Ok((_, Effect::AlarmChanged { alarm })) => pending
                    .tags
                    .extend(alarm.tag_and_name().map(|(tag, _)| tag)),
                Ok((_, Effect::SessionRenewed { .. } | Effect::ReachChanged { .. })) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
                Ok(_) => pending.needs_review = true,
                Err(TryRecvError::Lagged(_)) => {
                    pending.needs_review = true;
                    self.with_table(|table, readings| table.record_all_commands(readings.machine));
                }
            }
        }
    }

    /// Adds the tags with new samples. For a review it adds all tags, after closing those that this
    /// node must not serve.
    fn take_samples(&self, cursor: &mut Cursor, pending: &mut Pending) {
        let is_idle = self.table.lock().tags.is_empty();
        let samples = if is_idle {
            vec![]
        } else {
            cursor.read(&self.services.tags.latest).0
        };

        let table = &mut *self.table.lock();
        if !pending.needs_review {
            return pending.tags.extend(
                samples
                    .iter()
                    .filter_map(|(id, _)| table.by_id.get(id).cloned()),
            );
        }

        table.remove_unused();
        let (served, unserved): (Vec<_>, Vec<_>) = table
            .tags
            .keys()
            .cloned()
            .partition(|path| self.role(path).serves_channels);
        unserved.iter().for_each(|path| table.close(path));
        pending.tags = served;
    }

    /// Follows the site configuration, and this node's role for each segment.
    fn update_site(&self, may_answer: bool, pending: &mut Pending) {
        let now = Instant::now();
        let old = self.segments.read().clone();
        let (site, roles, servers) = self.services.tags.with_readings(|machine, readings| {
            let mut view = self.site_view(machine, readings);
            view.is_current &= may_answer;
            let role = |segment: &Name| {
                let owner = machine.ownership(segment.as_str()).owner;
                let is_owner_lost = owner.is_some_and(|owner| !(readings.is_reachable)(owner));
                (
                    segment.clone(),
                    old.get(segment).copied().unwrap_or_default().next(
                        &view,
                        owner,
                        is_owner_lost,
                        now,
                    ),
                )
            };

            let servers = view
                .listening
                .iter()
                .filter_map(|node| Some((*node, machine.session(*node)?.id)))
                .collect();
            (
                Arc::clone(machine.site()),
                machine
                    .site()
                    .segments
                    .keys()
                    .map(role)
                    .collect::<BTreeMap<_, _>>(),
                servers,
            )
        });

        self.buttons
            .lock()
            .observe(servers, self.stalls.count(), now);

        let changes = || {
            roles
                .iter()
                .map(|(segment, role)| (old.get(segment).copied().unwrap_or_default(), role))
        };
        pending.needs_review |=
            changes().any(|(old, new)| old.serves_channels != new.serves_channels);
        let has_taken_over =
            changes().any(|(old, new)| new.answers_searches && !old.answers_searches);

        *self.segments.write() = roles;
        if !Arc::ptr_eq(&site, &self.publications().site) {
            *self.publications.write() = Arc::new(Publications::of(site));
            pending.needs_review = true;
        }
        if has_taken_over {
            self.takeovers
                .send_modify(|count| *count = count.wrapping_add(1));
        }
    }

    pub(super) fn me(&self, machine: &Machine) -> NodeId {
        machine
            .node_by_name(self.services.status.me.name.as_str())
            .map_or(NodeId(0), |(id, _)| id)
    }

    fn site_view(&self, machine: &Machine, readings: &Readings<'_>) -> SiteView {
        let status = &self.services.status;
        let me = self.me(machine);
        let listens = |id: NodeId| id == me || status.peers.serves_epics(id);
        let has_session = |id: NodeId| machine.session(id).is_some_and(|session| session.alive);
        let nodes = || machine.nodes().keys().copied();
        let has_majority =
            2 * nodes().filter(|id| (readings.is_reachable)(*id)).count() > machine.nodes().len();

        SiteView {
            me,
            listening: nodes()
                .filter(|id| listens(*id) && has_session(*id) && !machine.draining(*id))
                .collect(),
            is_current: !has_majority
                || status
                    .lease_handle
                    .remaining()
                    .is_some_and(|remaining| !remaining.is_zero()),
            is_draining: machine.draining(me),
        }
    }
}
