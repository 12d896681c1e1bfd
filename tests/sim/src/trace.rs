//! The trace of a run, as text lines stamped with the true time. Tracing costs nothing while it is
//! disabled. A failed seed is simulated again with tracing enabled.

use crate::clock::SimTime;
use std::fmt::Display;

/// The trace lines, or `None` if tracing is disabled.
#[derive(Clone, Debug, Default)]
pub struct Trace(Option<Vec<String>>);

impl Trace {
    /// Creates an enabled or disabled trace.
    pub fn new(is_on: bool) -> Self {
        Self(is_on.then(Vec::new))
    }

    /// Adds a line if tracing is enabled.
    pub fn log<T: Display>(&mut self, now: SimTime, message: impl FnOnce() -> T) {
        if let Some(lines) = &mut self.0 {
            lines.push(format!("{now} {}", message()));
        }
    }

    /// Returns the lines recorded so far.
    pub fn lines(&self) -> &[String] {
        self.0.as_deref().unwrap_or_default()
    }
}
