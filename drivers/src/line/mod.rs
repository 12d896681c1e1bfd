//! The `scpi` and `line` drivers, for instruments with a line-based text protocol. The two differ
//! only in their defaults.
//!
//! ```text
//!   driver.rs ── interface to the bus ──► session.rs: handshake, lock, writes and errors ──► connection.rs: lines on a socket
//!       │
//!   command_set.rs: compiled configuration ──► response.rs: line -> value    template.rs: value -> line     query.rs     (pure)
//!                                              framing.rs, checksum.rs       failed_queries.rs             array.rs
//!                                              fields.rs, hex.rs
//! ```
//!
//! A response does not identify its query. After one extra line, every tag would get the value of
//! another tag, with good quality. Whenever the order is in doubt, the session therefore
//! resynchronizes before it accepts another response. A shift can also go unnoticed, so the
//! readings of a poll count only after `identify` has got its own response.

pub(crate) mod array;
mod checksum;
pub(crate) mod command_set;
mod connection;
pub(crate) mod descriptor;
mod driver;
mod explore;
mod failed_queries;
pub(crate) mod fields;
pub(crate) mod framing;
mod hex;
mod query;
mod response;
mod session;
pub(crate) mod template;

pub use checksum::Checksum;
pub use command_set::check;
pub use connection::LineConnection;
pub use driver::LineDriver;
pub use framing::LineFraming;
pub use query::is_query;

/// The maximum number of characters of an instrument's output that a message quotes. They fill two
/// terminal lines.
const QUOTED_CHARS_MAX: usize = 160;

/// Quotes an instrument's output for a message. Truncates it and escapes control characters.
fn quoted(text: &str) -> String {
    let visible = |c: char| {
        if c.is_control() {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    };

    let mut chars = text.chars();
    let shown: String = chars.by_ref().take(QUOTED_CHARS_MAX).map(visible).collect();
    format!(
        "`{shown}{}`",
        if chars.next().is_some() { "..." } else { "" }
    )
}
