//! Plain data types, with readable messages, that describe how an incarnation (one run of a child)
//! exited and why a supervisor gave up.

use std::backtrace::Backtrace;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A caught panic.
#[derive(Debug)]
pub struct Panic {
    /// The panic message.
    pub message: String,
    /// The source location as `file:line:column`. `None` if the panic was resumed from elsewhere.
    pub location: Option<String>,
    /// The backtrace. Symbols are resolved only when it is displayed, which takes milliseconds.
    /// `None` if the panic was resumed, or if [`crate::set_capture_backtraces`] has disabled it.
    pub backtrace: Option<Backtrace>,
}

/// The reason why an incarnation exited.
#[derive(Clone, Debug)]
pub enum Reason {
    /// It returned without being asked to stop.
    Finished,
    /// It returned after being asked to stop.
    Stopped,
    /// It returned an error. The text includes the error's sources.
    Failed(Arc<str>),
    /// It panicked.
    Panicked(Arc<Panic>),
    /// It made no progress for this long, and was aborted.
    Hung(Duration),
    /// It was not ready after this long, and was aborted.
    NotReady(Duration),
    /// It missed its shutdown deadline and was aborted.
    Killed,
}

impl Reason {
    /// Returns whether the exit is abnormal, so that a transient child is restarted.
    pub const fn is_abnormal(&self) -> bool {
        !matches!(self, Self::Finished | Self::Stopped)
    }

    /// Returns the location of the panic as `file:line:column`, if the child panicked and the
    /// location is known.
    pub fn location(&self) -> Option<&str> {
        match self {
            Self::Panicked(panic) => panic.location.as_deref(),
            _ => None,
        }
    }

    /// Creates `Failed` from the messages of an error and its sources.
    pub(crate) fn failed(error: &(dyn std::error::Error + 'static)) -> Self {
        let mut text = error.to_string();
        let mut source = error.source();
        while let Some(error) = source {
            text.push_str(": ");
            text.push_str(&error.to_string());
            source = error.source();
        }
        Self::Failed(text.into())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Finished => f.write_str("finished"),
            Self::Stopped => f.write_str("stopped"),
            Self::Failed(error) => write!(f, "failed: {error}"),
            Self::Panicked(panic) => write!(f, "panicked: {}", panic.message),
            Self::Hung(duration) => write!(f, "hung: no progress for {duration:?}"),
            Self::NotReady(timeout) => write!(f, "not ready within {timeout:?}"),
            Self::Killed => f.write_str("killed: did not end in time"),
        }
    }
}

/// The exit of one incarnation.
#[derive(Clone, Debug)]
pub struct Exit {
    /// The time of the exit, on the monotonic clock.
    pub at: Instant,
    /// The number of the incarnation, counted from 1.
    pub generation: u64,
    /// The reason for the exit.
    pub reason: Reason,
}

/// The error of a supervisor that gave up, because its escalating children failed more often than
/// the intensity allows.
#[derive(Clone, Debug)]
pub struct GaveUp {
    /// The supervisor's path.
    pub path: String,
    /// The child that failed last.
    pub child: Arc<str>,
    /// The reason for that child's exit.
    pub reason: Reason,
    /// The number of restarts needed within the period, which is one more than allowed.
    pub restarts: usize,
    /// The period over which the restarts were counted.
    pub period: Duration,
}

impl fmt::Display for GaveUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            path,
            child,
            reason,
            restarts,
            period,
        } = self;
        write!(
            f,
            "{path} gave up: restart {restarts} within {period:?} exceeds the limit; {child} {reason}"
        )
    }
}

impl std::error::Error for GaveUp {}
