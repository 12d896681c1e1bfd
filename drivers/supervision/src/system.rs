//! Creates and runs a supervision tree, and inspects and changes it by path.
//!
//! There is no lock over the whole tree. A reader copies each supervisor's list of children, and
//! then each status in turn. Every row is accurate for its child, but the rows are not an atomic
//! snapshot.

use crate::cell::StatusCell;
use crate::check::SpecError;
use crate::children::Children;
use crate::command::{Command, CommandError};
use crate::exit::{Exit, GaveUp, Reason};
use crate::spec::SupervisorSpec;
use crate::status::{ChildStatus, Past, State};
use crate::{now, panic, tree};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

/// A handle for inspecting and changing a tree. Cheap to clone. Handles neither keep the tree
/// running nor prevent it from stopping.
#[derive(Clone)]
pub struct System(Arc<Shared>);

struct Shared {
    root: Arc<StatusCell>,
    epoch: Instant,
    changes: watch::Sender<u64>,
}

/// The root supervisor, which can be run once.
#[must_use = "no child starts until `run` is called"]
pub struct Root {
    system: System,
    spec: SupervisorSpec,
}

impl Root {
    /// Runs the tree until `stop` is cancelled and all children have stopped in reverse order.
    /// Dropping the future aborts all children.
    ///
    /// # Errors
    /// Returns [`GaveUp`] if restarts at every level failed to fix a fault. The process should then
    /// exit, so that its service manager restarts it.
    pub async fn run(self, stop: CancellationToken) -> Result<(), GaveUp> {
        let Self { system, spec } = self;
        let root = Arc::clone(&system.0.root);
        root.begin(1, now());
        root.set_state(State::Starting, now());
        let _stopped = RootStopGuard {
            system: system.clone(),
        };

        let notifier = system.clone();
        let ready = move || {
            root.set_state(State::Running, now());
            notifier.changed();
        };
        let outcome = tree::supervise(
            Arc::new(spec),
            Arc::clone(&system.0.root),
            system.clone(),
            stop,
            ready,
        )
        .await;

        let reason = outcome
            .as_ref()
            .map_or_else(|gave_up| Reason::failed(gave_up), |()| Reason::Stopped);
        system.0.root.record_exit(Exit {
            at: now(),
            generation: 1,
            reason,
        });
        outcome
    }
}

/// Marks the root as stopped when dropped, however `run` ends.
struct RootStopGuard {
    system: System,
}

impl Drop for RootStopGuard {
    fn drop(&mut self) {
        self.system.0.root.set_state(State::Stopped, now());
        self.system.changed();
    }
}

impl System {
    /// Creates a tree whose root is called `name`. No child starts until the [`Root`] is run.
    ///
    /// Also installs a panic hook, once per process. The hook captures the message, location and
    /// backtrace of panics in children, and passes all other panics to the previous hook.
    pub fn new(name: impl Into<Arc<str>>, spec: SupervisorSpec) -> Result<(Self, Root), SpecError> {
        spec.check()?;
        panic::install_hook();
        let root = Arc::new(StatusCell::root(name.into(), &spec, now()));

        let system = Self(Arc::new(Shared {
            root,
            epoch: now(),
            changes: watch::Sender::new(0),
        }));
        Ok((system.clone(), Root { system, spec }))
    }

    /// Returns the status of every child, depth first. Each supervisor is followed by its children
    /// in start order.
    pub fn tree(&self) -> Vec<ChildStatus> {
        let mut rows = Vec::new();
        self.walk(&self.0.root, self.0.root.id().to_string(), &mut rows);
        rows
    }

    /// Returns the status of the child at `path`.
    pub fn find(&self, path: &str) -> Option<ChildStatus> {
        self.cell(path)
            .map(|cell| cell.status(path.to_owned(), self.0.epoch, now()))
    }

    /// Returns the history of the child at `path`.
    pub fn past(&self, path: &str) -> Option<Past> {
        self.cell(path).map(|cell| cell.history())
    }

    /// Returns whether the child at `path` is a supervisor that last exited because it gave up on
    /// its children.
    pub fn gave_up(&self, path: &str) -> bool {
        self.cell(path).is_some_and(|cell| cell.gave_up())
    }

    /// Returns whether the child at `path` is quarantined because it failed too often, and not on
    /// request.
    pub fn is_quarantine_automatic(&self, path: &str) -> bool {
        self.cell(path)
            .is_some_and(|cell| cell.is_quarantine_automatic())
    }

    /// Returns a receiver whose value changes whenever the tree changes, as a hint to read the tree
    /// again. A slow reader may skip values, but is always notified of the latest change.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// Returns a handle to the supervisor at `path`, even if it is not running.
    pub fn children(&self, path: &str) -> Children {
        Children::new(self.clone(), path)
    }

    /// Restarts the child at `path`.
    pub async fn restart(&self, path: &str) -> Result<(), CommandError> {
        let (children, id) = self.split(path)?;
        children.restart_child(id).await
    }

    /// Kills the child at `path`.
    pub async fn kill(&self, path: &str, reason: &str) -> Result<(), CommandError> {
        let (children, id) = self.split(path)?;
        children.kill_child(id, reason).await
    }

    /// Quarantines the child at `path`.
    pub async fn quarantine(&self, path: &str, reason: &str) -> Result<(), CommandError> {
        let (children, id) = self.split(path)?;
        children.quarantine_child(id, reason).await
    }

    /// Releases the child at `path` from quarantine.
    pub async fn release(&self, path: &str) -> Result<(), CommandError> {
        let (children, id) = self.split(path)?;
        children.release_child(id).await
    }

    /// Splits `path` into a handle to the supervisor and the child's id. Fails for the root, which
    /// has no supervisor.
    fn split<'a>(&self, path: &'a str) -> Result<(Children, &'a str), CommandError> {
        let (parent, id) = path
            .rsplit_once('/')
            .ok_or_else(|| CommandError::NoSuchChild(path.to_owned()))?;
        Ok((self.children(parent), id))
    }

    /// Returns the command queue of the supervisor at `path`, if it has been started.
    pub(crate) fn commands(&self, path: &str) -> Option<mpsc::Sender<Command>> {
        self.cell(path)?.supervisor()?.commands.lock().clone()
    }

    pub(crate) fn changed(&self) {
        self.0.changes.send_modify(|version| *version += 1);
    }

    /// Returns the nanoseconds since the tree was created. A `u64` lasts for 584 years.
    pub(crate) fn nanos(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.0.epoch).as_nanos()).unwrap_or(u64::MAX)
    }

    pub(crate) fn epoch(&self) -> Instant {
        self.0.epoch
    }

    fn cell(&self, path: &str) -> Option<Arc<StatusCell>> {
        let mut ids = path.split('/');
        let root = Some(&self.0.root)
            .filter(|root| ids.next() == Some(&**root.id()))
            .map(Arc::clone)?;

        ids.try_fold(root, |cell, id| {
            cell.supervisor()?
                .children
                .lock()
                .values()
                .find(|child| &**child.id() == id)
                .map(Arc::clone)
        })
    }

    fn walk(&self, cell: &Arc<StatusCell>, path: String, rows: &mut Vec<ChildStatus>) {
        let children: Vec<_> = cell
            .supervisor()
            .map(|supervisor| supervisor.children.lock().values().cloned().collect())
            .unwrap_or_default();
        let child_paths: Vec<_> = children
            .iter()
            .map(|child| (child, format!("{path}/{}", child.id())))
            .collect();

        rows.push(cell.status(path, self.0.epoch, now()));
        child_paths
            .into_iter()
            .for_each(|(child, path)| self.walk(child, path, rows));
    }
}
