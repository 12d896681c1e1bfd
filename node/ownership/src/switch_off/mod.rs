//! Finds the moments at which an interlock switches an output off, and decides when to report them.
//! The module does no I/O, and the caller supplies the time.

mod queue;
#[cfg(test)]
mod tests;
mod watch;

pub use queue::SwitchOffQueue;
pub use watch::{Expectation, SwitchOffWatch};
