//! The specifications of supervisors and their children, as plain data. A supervisor can itself be
//! a child.
//!
//! `intensity` is the tolerated burst of restarts, and `intensity / period` is the sustained rate.
//! The limits of nested supervisors multiply: under three levels with an intensity of 5, a worker
//! that always fails is started up to 6 * 6 * 6 times before the process exits.
//! [`SupervisorSpec::check`] rejects inconsistent values.

use crate::backoff::Backoff;
use crate::context::Context;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The error that a child returns. Its message and sources are recorded in the child's last exit.
pub type ChildError = Box<dyn std::error::Error + Send + Sync>;
/// The future of one incarnation of a child.
pub type ChildFuture = Pin<Box<dyn Future<Output = Result<(), ChildError>> + Send>>;
/// Creates an incarnation of a child. It is called on the child's own task, so a panic in it is
/// treated as a panic of the child.
pub type Start = Arc<dyn Fn(Context) -> ChildFuture + Send + Sync>;

/// Selects which siblings are restarted together with a child that exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// No siblings: the children are independent of each other.
    OneForOne,
    /// All siblings: the children hold state about each other.
    OneForAll,
    /// The siblings that were started after the child, because they depend on it.
    RestForOne,
}

impl Strategy {
    /// Returns the strategy's Erlang name, a stable identifier for logs and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::OneForOne => "one_for_one",
            Self::OneForAll => "one_for_all",
            Self::RestForOne => "rest_for_one",
        }
    }
}

/// Whether a child is restarted after it exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Always.
    Permanent,
    /// Only after an abnormal exit.
    Transient,
    /// Never, not even when its siblings are restarted. The child is removed from the tree when it
    /// exits.
    Temporary,
}

/// What happens to a child that fails more often than the supervisor's intensity allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnGiveUp {
    /// The supervisor gives up and reports a failure to its parent. Its escalating children share
    /// one restart count, because the count measures whether this level can fix the fault.
    Escalate,
    /// The child stays stopped until a user releases it, and the supervisor keeps running. Such a
    /// child has its own restart count, so failures of its siblings do not count towards its limit.
    Quarantine,
}

/// Whether a child is a worker or a supervisor.
#[derive(Clone)]
pub enum Role {
    /// A task that does work.
    Worker(Start),
    /// A nested supervisor with its own children.
    Supervisor(Arc<SupervisorSpec>),
}

/// The specification of one child.
#[derive(Clone, Debug)]
pub struct ChildSpec {
    /// The child's name. It must be unique within its supervisor, not empty, and without `/`.
    pub id: Arc<str>,
    /// Whether the child is restarted after it exits.
    pub restart: Restart,
    /// How long the child may take to stop before it is aborted. Zero aborts it immediately.
    pub shutdown: Duration,
    /// How long the child may take from its start to [`Context::ready`]. After that it is aborted,
    /// which counts as a failure. This time should not include connecting to a device, because a
    /// refused connection is a normal state of a running child.
    pub start_timeout: Duration,
    /// The delays before restarts. With `None`, the child is restarted immediately.
    pub backoff: Option<Backoff>,
    /// If the last [`Context::progress`] is older than this, the child is aborted and restarted.
    /// This counts as a failure.
    pub hang_after: Option<Duration>,
    /// What happens when the child exceeds the restart limit.
    pub on_give_up: OnGiveUp,
    /// Whether the child is a worker or a supervisor.
    pub role: Role,
}

impl ChildSpec {
    /// Creates a permanent, escalating worker without backoff. It has 10 s to become ready, and 5 s
    /// to stop, which is enough for a disk flush or the last response of a slow device.
    pub fn worker<F, W>(id: impl Into<Arc<str>>, start: F) -> Self
    where
        F: Fn(Context) -> W + Send + Sync + 'static,
        W: Future<Output = Result<(), ChildError>> + Send + 'static,
    {
        Self {
            id: id.into(),
            restart: Restart::Permanent,
            shutdown: Duration::from_secs(5),
            start_timeout: Duration::from_secs(10),
            backoff: None,
            hang_after: None,
            on_give_up: OnGiveUp::Escalate,
            role: Role::Worker(Arc::new(move |context| Box::pin(start(context)))),
        }
    }

    /// Creates a permanent, escalating supervisor child, which is ready when its children are. It
    /// has no deadlines of its own, because the sum of its children's deadlines bounds it.
    pub fn supervisor(id: impl Into<Arc<str>>, spec: SupervisorSpec) -> Self {
        Self {
            id: id.into(),
            restart: Restart::Permanent,
            shutdown: Duration::MAX,
            start_timeout: Duration::MAX,
            backoff: None,
            hang_after: None,
            on_give_up: OnGiveUp::Escalate,
            role: Role::Supervisor(Arc::new(spec)),
        }
    }
}

/// The specification of one supervisor.
#[derive(Clone, Debug)]
pub struct SupervisorSpec {
    /// Which siblings are restarted together with a child that exited.
    pub strategy: Strategy,
    /// The maximum number of restarts within `period`. One more quarantines the child or makes the
    /// supervisor give up.
    pub intensity: u32,
    /// The sliding period over which restarts are counted.
    pub period: Duration,
    /// The initial children, in start order.
    pub children: Vec<ChildSpec>,
}

impl fmt::Debug for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Worker(_) => f.write_str("Worker"),
            Self::Supervisor(spec) => f.debug_tuple("Supervisor").field(spec).finish(),
        }
    }
}
