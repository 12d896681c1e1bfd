//! The configuration of sinks: external systems that receive a copy of the history.

use super::keys::kinds::*;
use crate::Name;

keys! {
    /// A database or a message stream that receives recorded samples. Exactly one of `postgres` and
    /// `nats` is set.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SinkSpec in pub SINK {
        /// A [PostgreSQL
        /// database](../../guides/history-sinks.md#send-history-to-postgresql-or-timescaledb), such
        /// as `"postgresql://user@host/database"`. It takes [`sslmode` and
        /// `sslrootcert`](../behaviour/history-sinks.md#encrypt-the-connection-with-tls). The modes
        /// are `disable`, `allow`, `prefer`, `require`, `verify-ca` and `verify-full`.
        pub postgres: String => "postgres": text(),
        /// A [NATS server](../../guides/history-sinks.md#send-history-to-nats-jetstream), such as
        /// `"nats://user@host"` or `"tls://user@host"`. Separate several servers with commas.
        pub nats: String => "nats": text(),
        /// The JetStream stream. Only for NATS. Default: the sink's name
        pub stream: String => "stream": text(),
        /// The prefix of the subjects, such as `"lab.history"`. Only for NATS. Default: the
        /// stream's name
        pub subject: String => "subject": text(),
        /// [Globs](../site-toml.md#types) that select the tags to send. Default: all
        pub tags: Vec<String> => "tags": list(text()),
        /// The password. Default: the node's `postgres_password_file` or `nats_password_file`
        pub password: Option<Name> => "password": secret(),
    }
}

impl SinkSpec {
    /// Returns the NATS stream for the sink called `name`.
    pub fn stream<'s>(&'s self, name: &'s str) -> &'s str {
        if self.stream.is_empty() {
            name
        } else {
            &self.stream
        }
    }

    /// Returns the subject prefix for the sink called `name`.
    pub fn subject<'s>(&'s self, name: &'s str) -> &'s str {
        if self.subject.is_empty() {
            self.stream(name)
        } else {
            &self.subject
        }
    }
}
