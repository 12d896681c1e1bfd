//! The declaration of who is told about alarms, and how.

use super::Priority;
use crate::Name;

/// The mail server that takes the site's messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MailSpec {
    /// `host:port`.
    pub server: String,
    /// The sender's address.
    pub from: String,
    /// Whether the connection is encrypted (STARTTLS).
    pub tls: bool,
    /// Who logs in there; nobody if `None`.
    pub user: Option<String>,
    /// The secret that has the password; `None`: each node has it in a file.
    pub password: Option<Name>,
}

/// A URL that takes a JSON message by POST. Whoever knows it can post, too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Webhook {
    /// Spelled out.
    Url(String),
    /// In the secret of this name.
    Secret(Name),
}

impl From<&str> for Webhook {
    fn from(url: &str) -> Self {
        Self::Url(url.to_owned())
    }
}

/// One way to tell somebody, and what about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteSpec {
    /// Where programs are told.
    pub webhook: Option<Webhook>,
    /// Addresses that get an e-mail.
    pub email: Vec<String>,
    /// The least urgent priority that is told.
    pub min_priority: Priority,
    /// Segments whose alarms are told; all if empty.
    pub segments: Vec<Name>,
    /// Hours of the day (UTC) in which it is used, as minutes since midnight, from and until; may pass midnight. `None`: always.
    pub hours: Option<(u16, u16)>,
    /// Whether the end of an alarm is told too.
    pub resolved: bool,
    /// Whether alarms of about the same time are one message to the webhook, as they are one mail.
    pub together: bool,
    /// The JSON that the webhook takes, as a [`Template`](super::Template); `None`: ours.
    pub template: Option<String>,
}
