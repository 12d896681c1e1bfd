//! Tests the alarm lifecycle through its public interface.

#![expect(
    clippy::panic,
    clippy::disallowed_methods,
    reason = "an unreadable script fails its test; only the test reads files"
)]

mod properties;
mod repeats;
mod rows;
mod script;
