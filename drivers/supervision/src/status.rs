//! The status of each child as plain data, for the command line and the web UI.

use crate::exit::Exit;
use crate::spec::Strategy;
use std::sync::Arc;
use std::time::Instant;

/// Whether a child is a supervisor or a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It supervises other children.
    Supervisor,
    /// It has no children.
    Worker,
}

/// A child's lifecycle state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Not started: it waits until the earlier children are ready.
    Waiting,
    /// Started, but not ready yet.
    Starting,
    /// Started and ready.
    Running,
    /// Stopped after a failure, and waiting for its restart.
    BackingOff {
        /// The time of the restart.
        until: Instant,
    },
    /// Asked to stop or aborted, but not exited yet. A child that blocks its thread stays in this
    /// state until it yields.
    Stopping,
    /// Finished, and not restarted automatically.
    Stopped,
    /// Stopped until a user releases it.
    Quarantined {
        /// A summary of the failures, or the reason that the user gave.
        reason: Arc<str>,
    },
}

impl State {
    /// Returns a stable identifier for logs and JSON.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::BackingOff { .. } => "backing_off",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Quarantined { .. } => "quarantined",
        }
    }
}

/// The fill level of a child's mailbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MailboxStats {
    /// The number of queued messages.
    pub depth: usize,
    /// The maximum number of queued messages.
    pub capacity: usize,
    /// The number of messages rejected or dropped since the child started.
    pub dropped: u64,
}

/// One row of the tree. Times are on the monotonic clock.
#[derive(Clone, Debug)]
pub struct ChildStatus {
    /// The ids from the root, joined by `/`, such as `node/segments/cryo/bus`.
    pub path: String,
    /// Whether the child is a supervisor or a worker.
    pub kind: Kind,
    /// The restart strategy, if the child is a supervisor.
    pub strategy: Option<Strategy>,
    /// The lifecycle state.
    pub state: State,
    /// When the child entered this state or was last started.
    pub since: Instant,
    /// The number of automatic and manual restarts since the child was added to the tree.
    pub restarts: u64,
    /// The number of restarts in the window that this child's failures count towards. With
    /// [`OnGiveUp::Quarantine`](crate::OnGiveUp::Quarantine) that is its own window. Otherwise it
    /// is the window shared by all escalating children of its supervisor. For the root, it is the
    /// window of its own children.
    pub restarts_in_window: usize,
    /// The restart limit for that window.
    pub intensity: u32,
    /// The most recent exit.
    pub last_exit: Option<Arc<Exit>>,
    /// The fill level of the mailbox, if the child has registered a gauge.
    pub mailbox: Option<MailboxStats>,
    /// When the current poll started, if one is in progress. An old time means that the child
    /// blocks its thread.
    pub busy_since: Option<Instant>,
    /// When this incarnation last reported progress.
    pub progress_at: Option<Instant>,
}

/// The history of a child since it was added to the tree.
#[derive(Clone, Debug)]
pub struct Past {
    /// The most recent exits, newest first.
    pub exits: Vec<Arc<Exit>>,
    /// The number of times its task was polled.
    pub wakes: u64,
}
