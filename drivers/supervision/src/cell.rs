//! The status of one child, written by its supervisor and readable from any task.
//!
//! Each child has its own cell, and a restart touches only that cell. A reader of the tree
//! therefore delays only the restart of the child that it is reading, and only for the time of one
//! copy. A supervisor's cell also contains its [`SupervisorShared`].
//!
//! This module makes no decisions and spawns no tasks.

use crate::command::Command;
use crate::exit::Exit;
use crate::group::Key;
use crate::intensity::RestartWindow;
use crate::spec::{ChildSpec, OnGiveUp, Role, Strategy, SupervisorSpec};
use crate::status::{ChildStatus, Kind, MailboxStats, Past, State};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The number of exits kept per child. It exceeds the dozen failures that lead to a quarantine. The
/// exits take 1 KB, unless they are panics.
const EXITS_MAX: usize = 16;

type MailboxGauge = Arc<dyn Fn() -> MailboxStats + Send + Sync>;

/// One child's status. The atomics hold values that change at every poll. The lock protects values
/// that change at lifecycle events.
pub(crate) struct StatusCell {
    id: Arc<str>,
    parent: Option<Arc<StatusCell>>,
    /// Present if the child is a supervisor.
    supervisor: Option<Box<SupervisorShared>>,
    /// Whether the child has its own restart window instead of sharing one with its siblings.
    has_own_window: bool,
    generation: AtomicU64,
    /// The last generation that reported ready.
    ready: AtomicU64,
    /// The time of the last progress report, in nanoseconds since the system's start, plus one.
    /// Zero means never.
    progress: AtomicU64,
    /// The start of the current poll, encoded like `progress`. Zero between polls.
    poll_started: AtomicU64,
    /// The number of polls that have started.
    wakes: AtomicU64,
    lifecycle: Mutex<Lifecycle>,
}

struct Lifecycle {
    state: State,
    since: Instant,
    window: Option<Box<RestartWindow>>,
    /// Newest first.
    exits: Vec<Arc<Exit>>,
    /// Whether the running incarnation has given up on its children.
    is_giving_up: bool,
    /// Whether the incarnation of the newest exit had done so.
    gave_up: bool,
    is_quarantine_automatic: bool,
    mailbox: Option<MailboxGauge>,
}

/// The state of a running supervisor that other tasks access: its children, command queue and
/// restart window.
pub(crate) struct SupervisorShared {
    strategy: Strategy,
    pub(crate) intensity: u32,
    pub(crate) period: Duration,
    /// In start order.
    pub(crate) children: Mutex<BTreeMap<Key, Arc<StatusCell>>>,
    pub(crate) commands: Mutex<Option<mpsc::Sender<Command>>>,
    pub(crate) window: Mutex<RestartWindow>,
}

impl SupervisorShared {
    fn new(spec: &SupervisorSpec) -> Self {
        let (children, commands, window) = Default::default();
        Self {
            strategy: spec.strategy,
            intensity: spec.intensity,
            period: spec.period,
            children,
            commands,
            window,
        }
    }
}

impl StatusCell {
    /// Creates the cell of a tree's root.
    pub(crate) fn root(id: Arc<str>, spec: &SupervisorSpec, now: Instant) -> Self {
        Self::new(
            id,
            None,
            Some(Box::new(SupervisorShared::new(spec))),
            false,
            now,
        )
    }

    /// Creates the cell of a child of `parent`.
    pub(crate) fn child(spec: &ChildSpec, parent: &Arc<Self>, now: Instant) -> Self {
        let supervisor = match &spec.role {
            Role::Worker(_) => None,
            Role::Supervisor(nested) => Some(Box::new(SupervisorShared::new(nested))),
        };
        Self::new(
            Arc::clone(&spec.id),
            Some(Arc::clone(parent)),
            supervisor,
            spec.on_give_up == OnGiveUp::Quarantine,
            now,
        )
    }

    fn new(
        id: Arc<str>,
        parent: Option<Arc<Self>>,
        supervisor: Option<Box<SupervisorShared>>,
        has_own_window: bool,
        now: Instant,
    ) -> Self {
        let lifecycle = Mutex::new(Lifecycle {
            state: State::Waiting,
            since: now,
            window: None,
            exits: Vec::new(),
            is_giving_up: false,
            gave_up: false,
            is_quarantine_automatic: false,
            mailbox: None,
        });

        let (generation, ready, progress, poll_started, wakes) = Default::default();
        Self {
            id,
            parent,
            supervisor,
            has_own_window,
            generation,
            ready,
            progress,
            poll_started,
            wakes,
            lifecycle,
        }
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.id
    }

    pub(crate) fn supervisor(&self) -> Option<&SupervisorShared> {
        self.supervisor.as_deref()
    }

    pub(crate) fn has_own_window(&self) -> bool {
        self.has_own_window
    }

    /// Returns the ids from the root, joined by `/`.
    pub(crate) fn path(&self) -> String {
        match &self.parent {
            None => self.id.to_string(),
            Some(parent) => format!("{}/{}", parent.path(), self.id),
        }
    }

    /// Sets the state. `since` changes only if the state changes.
    pub(crate) fn set_state(&self, state: State, now: Instant) {
        let mut lifecycle = self.lifecycle.lock();
        if lifecycle.state != state {
            lifecycle.state = state;
            lifecycle.since = now;
        }
    }

    /// Records the start of an incarnation, and clears the progress and poll times of the previous
    /// one.
    pub(crate) fn begin(&self, generation: u64, now: Instant) {
        self.lifecycle.lock().since = now;
        self.progress.store(0, Relaxed);
        self.poll_started.store(0, Relaxed);
        self.generation.store(generation, Relaxed);
    }

    /// Records the origin of a quarantine. Call it before the state is set.
    pub(crate) fn set_quarantine_automatic(&self, is_automatic: bool) {
        self.lifecycle.lock().is_quarantine_automatic = is_automatic;
    }

    /// Records that this supervisor is about to exit because its children failed too often.
    pub(crate) fn record_giving_up(&self) {
        self.lifecycle.lock().is_giving_up = true;
    }

    /// Records the exit of an incarnation.
    pub(crate) fn record_exit(&self, exit: Exit) {
        let mut lifecycle = self.lifecycle.lock();
        let gauge = lifecycle.mailbox.take();
        lifecycle.exits.truncate(EXITS_MAX - 1);
        lifecycle.exits.insert(0, Arc::new(exit));
        lifecycle.gave_up = std::mem::take(&mut lifecycle.is_giving_up);
        drop(lifecycle);

        // Dropping the gauge may release the last handle to a value and run the child's code, so
        // the lock is released first.
        drop(gauge);
        self.poll_started.store(0, Relaxed);
    }

    pub(crate) fn set_window(&self, window: RestartWindow) {
        self.lifecycle.lock().window = Some(Box::new(window));
    }

    /// Marks `generation` as ready. Returns `true` only the first time.
    pub(crate) fn set_ready(&self, generation: u64) -> bool {
        self.ready.fetch_max(generation, Relaxed) < generation
    }

    /// Registers a mailbox gauge. A gauge from a stale incarnation is ignored.
    pub(crate) fn set_mailbox(&self, generation: u64, gauge: MailboxGauge) {
        let mut lifecycle = self.lifecycle.lock();
        let before = if self.generation.load(Relaxed) == generation {
            lifecycle.mailbox.replace(gauge)
        } else {
            Some(gauge)
        };
        drop(lifecycle);
        drop(before);
    }

    /// Records progress at `at`, in nanoseconds since the system's start. A report from a stale
    /// incarnation is ignored.
    pub(crate) fn set_progress(&self, generation: u64, at: u64) {
        if self.generation.load(Relaxed) == generation {
            self.progress.store(at.saturating_add(1), Relaxed);
        }
    }

    /// Records the start of a poll at `at`, or the end of the current poll if `at` is `None`.
    pub(crate) fn set_poll_started(&self, at: Option<u64>) {
        if at.is_some() {
            self.wakes.fetch_add(1, Relaxed);
        }
        self.poll_started
            .store(at.map_or(0, |at| at.saturating_add(1)), Relaxed);
    }

    /// Returns the time of this incarnation's last progress, in nanoseconds since the system's
    /// start.
    pub(crate) fn progress(&self) -> Option<u64> {
        self.progress.load(Relaxed).checked_sub(1)
    }

    /// Returns the child's row in the tree listing. `epoch` is the system's start.
    pub(crate) fn status(&self, path: String, epoch: Instant, now: Instant) -> ChildStatus {
        let instant = |at: u64| epoch + Duration::from_nanos(at);
        let (restarts_in_window, intensity) = self.restarts_in_window(now);
        let lifecycle = self.lifecycle.lock();
        let state = lifecycle.state.clone();
        let since = lifecycle.since;
        let last_exit = lifecycle.exits.first().cloned();
        let gauge = lifecycle.mailbox.clone();
        drop(lifecycle);

        ChildStatus {
            path,
            kind: if self.supervisor.is_some() {
                Kind::Supervisor
            } else {
                Kind::Worker
            },
            strategy: self.supervisor().map(|supervisor| supervisor.strategy),
            state,
            since,
            restarts: self.generation.load(Relaxed).saturating_sub(1),
            restarts_in_window,
            intensity,
            last_exit,
            // The gauge is the child's code, so it is called outside the lock.
            mailbox: gauge.map(|gauge| gauge()),
            busy_since: self.poll_started.load(Relaxed).checked_sub(1).map(instant),
            progress_at: self.progress().map(instant),
        }
    }

    pub(crate) fn gave_up(&self) -> bool {
        self.lifecycle.lock().gave_up
    }

    pub(crate) fn is_quarantine_automatic(&self) -> bool {
        let lifecycle = self.lifecycle.lock();
        lifecycle.is_quarantine_automatic && matches!(lifecycle.state, State::Quarantined { .. })
    }

    pub(crate) fn history(&self) -> Past {
        Past {
            exits: self.lifecycle.lock().exits.clone(),
            wakes: self.wakes.load(Relaxed),
        }
    }

    fn restarts_in_window(&self, now: Instant) -> (usize, u32) {
        let Some(supervisor) = self
            .parent
            .as_ref()
            .map_or(self.supervisor(), |parent| parent.supervisor())
        else {
            return (0, 0);
        };

        let count = if self.has_own_window {
            self.lifecycle
                .lock()
                .window
                .as_ref()
                .map_or(0, |window| window.count(now, supervisor.period))
        } else {
            supervisor.window.lock().count(now, supervisor.period)
        };
        (count, supervisor.intensity)
    }
}
