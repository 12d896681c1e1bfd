//! The declaration of where the history goes besides.

use crate::Name;

/// A database, or a stream of messages, that gets what is recorded. It names one of the two.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SinkSpec {
    /// `postgresql://user@host:port/database`; empty for none. Without a password.
    pub postgres: String,
    /// `nats://user@host:port`, or several with commas between them, which are servers of one cluster; empty for none. The same holds for it.
    pub nats: String,
    /// The stream at the NATS server; the sink's own name if empty.
    pub stream: String,
    /// With what the subjects of its messages begin; the stream's name if empty.
    pub subject: String,
    /// Globs over `segment/device/tag` whose samples go there; all if empty.
    pub tags: Vec<String>,
    /// The secret that has the password; `None`: each node has it in a file.
    pub password: Option<Name>,
}

impl SinkSpec {
    /// The stream at the NATS server, given the sink's name.
    #[must_use]
    pub fn stream<'s>(&'s self, name: &'s str) -> &'s str {
        if self.stream.is_empty() { name } else { &self.stream }
    }

    /// With what subjects begin, given the sink's name.
    #[must_use]
    pub fn subject<'s>(&'s self, name: &'s str) -> &'s str {
        if self.subject.is_empty() { self.stream(name) } else { &self.subject }
    }
}
