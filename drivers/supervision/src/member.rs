//! One child of a [`Group`](crate::group::Group): its lifecycle phase, and what happens after it
//! stops.
//!
//! ```text
//!            its turn          ready
//!   Queued ──────────► Starting ───► Running
//!     ▲                    │            │ exited, or aborted after a failure: the restart policy decides
//!     │                    └─────┬──────┘
//!     ├── BackingOff ◄───────────┼──────► Done, or removed
//!     └── Quarantined ◄──────────┤
//!            (released)          │ asked to stop: `after_stop` decides
//!                                ▼
//!                            Stopping ──exited──► Queued | Quarantined | removed
//! ```
//!
//! This module does no I/O. The caller passes in the time and random numbers.

use crate::exit::Reason;
use crate::intensity::RestartWindow;
use crate::spec::{ChildSpec, Restart, SupervisorSpec};
use crate::status::State;
use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A child's lifecycle phase. A child has a task while it is starting, running or stopping.
#[derive(Clone, Debug)]
pub(crate) enum Phase {
    /// Stopped, and waiting for its turn to start.
    Queued,
    /// Started, but not ready yet.
    Starting,
    /// Started and ready.
    Running,
    /// Being stopped, either on request or because the supervisor detected `failure`.
    Stopping {
        failure: Option<Reason>,
        aborted: bool,
    },
    /// Stopped after a failure, and restarted at this time.
    BackingOff(Instant),
    /// Stopped until a user releases it.
    Quarantined(Arc<str>),
    /// Stopped, with no restart planned.
    Done,
}

impl Phase {
    /// Returns whether the child has a task.
    pub(crate) const fn is_alive(&self) -> bool {
        matches!(self, Self::Starting | Self::Running | Self::Stopping { .. })
    }

    /// Returns the public state for this phase.
    pub(crate) fn state(&self) -> State {
        match self {
            Self::Queued => State::Waiting,
            Self::Starting => State::Starting,
            Self::Running => State::Running,
            Self::Stopping { .. } => State::Stopping,
            Self::BackingOff(until) => State::BackingOff { until: *until },
            Self::Quarantined(reason) => State::Quarantined {
                reason: Arc::clone(reason),
            },
            Self::Done => State::Stopped,
        }
    }
}

/// What happens to a child after it has stopped.
#[derive(Clone, Debug)]
pub(crate) enum AfterStop {
    /// It is started again.
    Start,
    /// It is quarantined with this reason.
    Quarantine(Arc<str>),
    /// It stays stopped and remains in the tree.
    StayStopped,
    /// It is removed from the tree.
    Remove,
}

/// A child's specification. It refers to the supervisor's specification where possible, to avoid a
/// copy.
#[derive(Clone, Debug)]
pub(crate) enum SharedSpec {
    /// An initial child, identified by its index in the supervisor's specification.
    Initial(Arc<SupervisorSpec>, usize),
    /// A child that was added at run time.
    Added(Arc<ChildSpec>),
}

impl Deref for SharedSpec {
    type Target = ChildSpec;

    fn deref(&self) -> &ChildSpec {
        match self {
            Self::Initial(spec, index) => &spec.children[*index],
            Self::Added(spec) => spec,
        }
    }
}

/// The state that a group keeps for one child.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) spec: SharedSpec,
    /// The number of times the child was started.
    pub(crate) generation: u64,
    pub(crate) phase: Phase,
    /// What happens after the child stops, if that was decided before it stopped.
    pub(crate) after_stop: Option<AfterStop>,
    /// When the child's timer expires. The meaning of the timer depends on the phase.
    pub(crate) due: Option<Instant>,
    /// The child's own restart window. Used only with `OnGiveUp::Quarantine`.
    pub(crate) window: RestartWindow,
    /// Whether the child's latest quarantine was caused by its failures.
    pub(crate) is_quarantine_automatic: bool,
    started: Instant,
    /// The number of consecutive failures, for the backoff.
    failures: u32,
}

impl Member {
    pub(crate) fn new(spec: SharedSpec, now: Instant) -> Self {
        let window = RestartWindow::default();
        Self {
            spec,
            generation: 0,
            phase: Phase::Queued,
            after_stop: None,
            due: None,
            window,
            is_quarantine_automatic: false,
            started: now,
            failures: 0,
        }
    }

    /// Records a start.
    pub(crate) fn record_start(&mut self, now: Instant) {
        self.generation += 1;
        self.started = now;
    }

    /// Records a failure and returns the delay before the restart.
    pub(crate) fn record_failure(&mut self, now: Instant, jitter: f64) -> Duration {
        let Some(backoff) = self.spec.backoff else {
            return Duration::ZERO;
        };
        if now.saturating_duration_since(self.started) >= backoff.stable {
            self.failures = 0;
        }
        self.failures = self.failures.saturating_add(1);
        backoff.pause(self.failures, jitter)
    }

    /// Resets the restart window and the backoff, after a user restarts or releases the child.
    pub(crate) fn reset_failures(&mut self) {
        self.window.clear();
        self.failures = 0;
    }

    /// Returns what happens after the child is stopped because of a sibling that it depends on.
    pub(crate) fn after_group_stop(&self) -> AfterStop {
        if self.spec.restart == Restart::Temporary {
            AfterStop::Remove
        } else {
            AfterStop::Start
        }
    }
}
