//! The async shell of a supervisor. It spawns, cancels and aborts tasks as the [`Group`] directs,
//! reports events to the group, and publishes each child's status.
//!
//! A supervisor is one task with one queue of events from its children. It never waits for a
//! particular child. A child that is slow to start or stop therefore delays neither a sibling's
//! restart nor a command. The group makes all decisions.

use crate::cell::StatusCell;
use crate::command::{COMMANDS_MAX, Command, CommandError, CommandKind, Reply};
use crate::context::{Context, ContextInner};
use crate::exit::{Exit, GaveUp, Reason};
use crate::group::{Effect, Group, Key, ShutdownReason};
use crate::incarnation::{Incarnation, TaskHandle};
use crate::intensity::RestartWindow;
use crate::member::{AfterStop, Member, Phase, SharedSpec};
use crate::now;
use crate::spec::{ChildError, ChildSpec, Role, Start, SupervisorSpec};
use crate::status::State;
use crate::system::System;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;

/// An event from a child. An incarnation reports ready at most once and its exit once. The next
/// incarnation starts only after that exit has been handled. At most two events per child are
/// therefore queued, and the queue needs no other bound.
pub(crate) enum Event {
    Ready {
        key: Key,
        generation: u64,
    },
    Ended {
        key: Key,
        generation: u64,
        reason: Reason,
    },
}

/// Runs a supervisor until it is asked to stop or gives up. All its children have exited by then.
/// Calls `ready` once the initial children have been started. Dropping the future aborts the whole
/// subtree.
pub(crate) async fn supervise(
    spec: Arc<SupervisorSpec>,
    cell: Arc<StatusCell>,
    system: System,
    stop: CancellationToken,
    ready: impl FnOnce() + Send,
) -> Result<(), GaveUp> {
    let (events, mut reports) = mpsc::unbounded_channel();
    let (command_sender, mut commands) = mpsc::channel(COMMANDS_MAX);
    let mut supervisor = Supervisor::new(spec, cell, system, events, command_sender);
    let mut ready = Some(ready);
    let mut timer = DeadlineTimer::new();
    let stopped = stop.cancelled();
    tokio::pin!(stopped);

    loop {
        supervisor.apply_effects();
        if supervisor.group.is_settled()
            && let Some(ready) = ready.take()
        {
            ready();
        }
        if let Some(reason) = supervisor.group.completed_shutdown() {
            return supervisor.outcome(reason);
        }

        tokio::select! {
            biased;
            () = &mut stopped, if !supervisor.group.is_shutting_down() => supervisor.group.shutdown(now()),
            Some(event) = reports.recv() => supervisor.handle_event(event),
            Some(command) = commands.recv() => supervisor.handle_command(command),
            () = timer.wait_until(supervisor.group.next_tick()) => supervisor.tick(),
        }
    }
}

/// One timer for all deadlines of a supervisor. It is only ever moved earlier. If it fires for a
/// deadline that has been met, one wakeup is wasted. Resetting it at each start of a child would
/// instead add timer bookkeeping to every restart.
struct DeadlineTimer {
    sleep: Pin<Box<Sleep>>,
    armed_deadline: Option<Instant>,
}

impl DeadlineTimer {
    fn new() -> Self {
        Self {
            sleep: Box::pin(tokio::time::sleep(Duration::ZERO)),
            armed_deadline: None,
        }
    }

    /// Waits until `due`, but may return earlier. Waits forever if `due` is `None`.
    async fn wait_until(&mut self, due: Option<Instant>) {
        let Some(due) = due else {
            return std::future::pending().await;
        };

        if self.armed_deadline.is_none_or(|deadline| deadline > due) {
            self.sleep.as_mut().reset(due.into());
            self.armed_deadline = Some(due);
        }

        self.sleep.as_mut().await;
        self.armed_deadline = None;
    }
}

/// The shell's state for one child.
struct Child {
    cell: Arc<StatusCell>,
    task: Option<TaskHandle>,
}

struct Supervisor {
    spec: Arc<SupervisorSpec>,
    cell: Arc<StatusCell>,
    system: System,
    group: Group,
    children: BTreeMap<Key, Child>,
    keys: BTreeMap<Arc<str>, Key>,
    /// The replies to send when a child exits, one per waiting caller. The command queue bounds how
    /// many arrive at a time.
    waiting: BTreeMap<Key, Vec<Reply>>,
    events: mpsc::UnboundedSender<Event>,
}

impl Drop for Supervisor {
    /// Removes the children from the tree listing. Pending commands fail because their queue is
    /// dropped with the task.
    fn drop(&mut self) {
        if let Some(shared) = self.cell.supervisor() {
            let children = std::mem::take(&mut *shared.children.lock());
            // The cells may be the last owners of gauges, which run the children's code on drop.
            // Drop them outside the lock.
            drop(children);
        }
    }
}

impl Supervisor {
    fn new(
        spec: Arc<SupervisorSpec>,
        cell: Arc<StatusCell>,
        system: System,
        events: mpsc::UnboundedSender<Event>,
        command_sender: mpsc::Sender<Command>,
    ) -> Self {
        let group = Group::new(&spec, now());
        let cells: Vec<_> = spec
            .children
            .iter()
            .map(|child| Arc::new(StatusCell::child(child, &cell, now())))
            .collect();

        // A collected map is densely packed, unlike one built by insertion. That saves a third of
        // the memory for 10,000 children.
        let children = cells
            .iter()
            .map(|cell| Child {
                cell: Arc::clone(cell),
                task: None,
            })
            .zip(0..)
            .map(swap)
            .collect();
        let keys = spec
            .children
            .iter()
            .map(|child| Arc::clone(&child.id))
            .zip(0..)
            .collect();

        if let Some(shared) = cell.supervisor() {
            *shared.children.lock() = cells.into_iter().zip(0..).map(swap).collect();
            *shared.window.lock() = RestartWindow::default();
            *shared.commands.lock() = Some(command_sender);
        }

        Self {
            spec,
            cell,
            system,
            group,
            children,
            keys,
            waiting: BTreeMap::new(),
            events,
        }
    }

    /// Registers a child that is added at run time.
    fn register(&mut self, spec: &ChildSpec, key: Key) {
        let cell = Arc::new(StatusCell::child(spec, &self.cell, now()));
        self.keys.insert(Arc::clone(&spec.id), key);
        if let Some(shared) = self.cell.supervisor() {
            shared.children.lock().insert(key, Arc::clone(&cell));
        }
        self.children.insert(key, Child { cell, task: None });
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Ready { key, generation } => self.group.ready(key, generation, now()),
            Event::Ended {
                key,
                generation,
                reason,
            } => self
                .group
                .ended(key, generation, reason, now(), rand::random()),
        }
    }

    fn tick(&mut self) {
        let children = &self.children;
        let epoch = self.system.epoch();
        let progress = |key| {
            children
                .get(&key)?
                .cell
                .progress()
                .map(|at| epoch + Duration::from_nanos(at))
        };
        self.group.tick(now(), progress);
    }

    fn outcome(&self, shutdown_reason: &ShutdownReason) -> Result<(), GaveUp> {
        match shutdown_reason.clone() {
            ShutdownReason::Requested => Ok(()),
            ShutdownReason::GaveUp {
                child,
                reason,
                restarts,
            } => {
                let gave_up = GaveUp {
                    path: self.cell.path(),
                    child,
                    reason,
                    restarts,
                    period: self.spec.period,
                };
                tracing::error!(actor = gave_up.path, "{gave_up}");
                self.cell.record_giving_up();
                Err(gave_up)
            }
        }
    }
}

fn swap<A, B>((a, b): (A, B)) -> (B, A) {
    (b, a)
}

/// Executing the group's effects.
impl Supervisor {
    fn apply_effects(&mut self) {
        let mut changed = false;
        let mut replies = Vec::new();
        while let Some(effect) = self.group.next_effect() {
            changed = true;
            self.apply_effect(effect, &mut replies);
        }

        if changed {
            self.system.changed();
        }

        // Reply only after all statuses are published, so that a caller sees a tree that is
        // consistent with the reply.
        for (reply, result) in replies {
            let _ = reply.send(result);
        }
    }

    fn apply_effect(
        &mut self,
        effect: Effect,
        replies: &mut Vec<(Reply, Result<(), CommandError>)>,
    ) {
        match effect {
            Effect::Spawn(key) => self.spawn(key),
            Effect::Cancel(key) => self.with_task(key, |task| task.token.cancel()),
            Effect::Abort(key) => self.with_task(key, |task| task.abort.abort()),
            Effect::StateChanged(key) => self.publish_state(key),
            Effect::RestartCountChanged(key) => self.publish_restart_count(key),
            Effect::Ended(key, generation, reason) => {
                self.record_exit(key, generation, reason);
                replies.extend(self.take_waiters(key).map(|reply| (reply, Ok(()))));
            }
            Effect::Stuck(key) => {
                let path = self
                    .children
                    .get(&key)
                    .map(|child| child.cell.path())
                    .unwrap_or_default();
                tracing::error!(
                    actor = path,
                    "aborted task does not exit because it blocks its thread"
                );
                replies.extend(
                    self.take_waiters(key)
                        .map(|reply| (reply, Err(CommandError::Stuck(path.clone())))),
                );
            }
            Effect::Removed(key) => {
                self.remove(key);
                replies.extend(self.take_waiters(key).map(|reply| (reply, Ok(()))));
            }
        }
    }

    fn with_task(&self, key: Key, action: impl FnOnce(&TaskHandle)) {
        if let Some(task) = self
            .children
            .get(&key)
            .and_then(|child| child.task.as_ref())
        {
            action(task);
        }
    }

    fn take_waiters(&mut self, key: Key) -> std::vec::IntoIter<Reply> {
        self.waiting.remove(&key).unwrap_or_default().into_iter()
    }

    fn spawn(&mut self, key: Key) {
        let (Some(member), Some(child)) = (self.group.member(key), self.children.get_mut(&key))
        else {
            return;
        };

        child.cell.begin(member.generation, now());
        let token = CancellationToken::new();
        let system = self.system.clone();
        let cell = Arc::clone(&child.cell);
        let events = self.events.clone();
        let context = Context::new(ContextInner {
            system,
            cell,
            key,
            generation: member.generation,
            token: token.clone(),
            events,
        });

        let start = match &member.spec.role {
            Role::Worker(start) => Arc::clone(start),
            Role::Supervisor(spec) => start_supervisor(Arc::clone(spec)),
        };
        let task = tokio::spawn(Incarnation::new(start, context));
        child.task = Some(TaskHandle {
            token,
            abort: task.abort_handle(),
        });
    }

    fn publish_state(&self, key: Key) {
        let (Some(state), Some(child)) = (self.group.state(key), self.children.get(&key)) else {
            return;
        };

        if let State::Quarantined { reason } = &state {
            tracing::error!(actor = child.cell.path(), %reason, "quarantined");
            let member = self.group.member(key);
            child.cell.set_quarantine_automatic(
                member.is_some_and(|member| member.is_quarantine_automatic),
            );
        }

        child.cell.set_state(state, now());
    }

    fn publish_restart_count(&self, key: Key) {
        let (Some(member), Some(child)) = (self.group.member(key), self.children.get(&key)) else {
            return;
        };
        if child.cell.has_own_window() {
            child.cell.set_window(member.window.clone());
        } else {
            self.publish_window();
        }
    }

    fn publish_window(&self) {
        if let Some(shared) = self.cell.supervisor() {
            *shared.window.lock() = self.group.window().clone();
        }
    }

    fn record_exit(&mut self, key: Key, generation: u64, reason: Reason) {
        let Some(child) = self.children.get_mut(&key) else {
            return;
        };

        child.task = None;
        if reason.is_abnormal() {
            let location = reason.location();
            let returned_error = matches!(reason, Reason::Failed(_));
            tracing::warn!(
                actor = child.cell.path(),
                generation,
                location,
                returned_error,
                "{reason}"
            );
        } else {
            tracing::debug!(actor = child.cell.path(), generation, "{reason}");
        }

        child.cell.record_exit(Exit {
            at: now(),
            generation,
            reason,
        });
    }

    fn remove(&mut self, key: Key) {
        let Some(child) = self.children.remove(&key) else {
            return;
        };
        self.keys.remove(child.cell.id());
        if let Some(shared) = self.cell.supervisor() {
            shared.children.lock().remove(&key);
        }
    }
}

/// Returns the start function that runs a nested supervisor as a child.
fn start_supervisor(spec: Arc<SupervisorSpec>) -> Start {
    Arc::new(move |context: Context| {
        let spec = Arc::clone(&spec);
        let cell = Arc::clone(&context.inner().cell);
        let system = context.system().clone();
        let stop = context.token().clone();
        Box::pin(async move {
            supervise(spec, cell, system, stop, move || context.ready())
                .await
                .map_err(ChildError::from)
        })
    })
}

/// Handling commands.
impl Supervisor {
    fn handle_command(&mut self, command: Command) {
        let Command { kind, reply } = command;
        let result = match kind {
            _ if self.group.is_shutting_down() => {
                Err(CommandError::NoSuchSupervisor(self.cell.path()))
            }
            CommandKind::Start(spec) => self.start(spec),
            CommandKind::Stop(id) => return self.stop(&id, reply),
            CommandKind::Kill(id, reason) => return self.kill(&id, reason, reply),
            CommandKind::Quarantine(id, reason) => return self.quarantine(&id, reason, reply),
            CommandKind::Restart(id) => self
                .active_key(&id)
                .map(|key| self.group.restart(key, now())),
            CommandKind::Release(id) => self.active_key(&id).and_then(|key| self.release(key, &id)),
        };

        self.apply_effects();
        let _ = reply.send(result);
    }

    fn start(&mut self, spec: ChildSpec) -> Result<(), CommandError> {
        self.spec
            .check_child(&spec)
            .map_err(CommandError::Refused)?;
        if self.keys.contains_key(&spec.id) {
            return Err(CommandError::AlreadyThere(self.path_of(&spec.id)));
        }

        self.register(&spec, self.group.next_key());
        self.group.add(SharedSpec::Added(Arc::new(spec)), now());
        Ok(())
    }

    fn stop(&mut self, id: &str, reply: Reply) {
        let Some(key) = self.keys.get(id).copied() else {
            let _ = reply.send(Err(CommandError::NoSuchChild(self.path_of(id))));
            return;
        };
        self.waiting.entry(key).or_default().push(reply);
        self.group.stop(key, now());
    }

    fn kill(&mut self, id: &str, reason: Arc<str>, reply: Reply) {
        match self.active_key(id) {
            Ok(key) if self.group.kill(key, reason, now()) => {
                self.waiting.entry(key).or_default().push(reply)
            }
            Ok(_) => drop(reply.send(Err(CommandError::NotRunning(self.path_of(id))))),
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    fn quarantine(&mut self, id: &str, reason: Arc<str>, reply: Reply) {
        match self.active_key(id) {
            Err(error) => drop(reply.send(Err(error))),
            Ok(key) => {
                let is_alive = self
                    .group
                    .member(key)
                    .is_some_and(|member| member.phase.is_alive());
                self.group.quarantine(key, reason, now());
                if is_alive {
                    self.waiting.entry(key).or_default().push(reply);
                } else {
                    self.apply_effects();
                    let _ = reply.send(Ok(()));
                }
            }
        }
    }

    fn release(&mut self, key: Key, id: &str) -> Result<(), CommandError> {
        let is_quarantined = |member: &Member| {
            matches!(member.phase, Phase::Quarantined(_))
                || matches!(member.after_stop, Some(AfterStop::Quarantine(_)))
        };
        if !self.group.member(key).is_some_and(is_quarantined) {
            return Err(CommandError::NotQuarantined(self.path_of(id)));
        }

        self.group.restart(key, now());
        Ok(())
    }

    /// Returns the key of a child, unless the child is being removed.
    fn active_key(&self, id: &str) -> Result<Key, CommandError> {
        let key = self.keys.get(id).copied();
        let is_active = |key: &Key| {
            self.group
                .member(*key)
                .is_some_and(|member| !matches!(member.after_stop, Some(AfterStop::Remove)))
        };
        key.filter(is_active)
            .ok_or_else(|| CommandError::NoSuchChild(self.path_of(id)))
    }

    fn path_of(&self, id: &str) -> String {
        format!("{}/{id}", self.cell.path())
    }
}
