//! The configuration of alarm notifications: routes, webhooks, the mail server and the outside
//! watchdog.

use super::keys::kinds::*;
use super::{Hours, Priority};
use crate::Name;
use std::collections::BTreeMap;
use std::time::Duration;

/// The shortest interval between repeats. It lets a user try a route without waiting.
pub(super) const REPEAT_MIN: Duration = Duration::from_secs(1);
/// The longest interval between repeats, which is that of a daily reminder.
pub(super) const REPEAT_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The shortest interval between calls of the watchdog. It lets a user try one without waiting.
pub(super) const WATCHDOG_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The longest interval between calls of the watchdog, which is that of a daily check.
pub(super) const WATCHDOG_INTERVAL_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The time zone of a route's hours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoursZone {
    Utc,
    /// The site's `timezone`.
    Site,
}

impl HoursZone {
    /// Every zone with its keyword.
    pub const ALL: [(Self, &'static str); 2] = [(Self::Utc, "UTC"), (Self::Site, "site")];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Utc => "UTC",
            Self::Site => "site",
        }
    }
}

/// The state of an alarm as a paging service sees it. These are the keys of a route's `states`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncidentState {
    Active,
    Acknowledged,
    Cleared,
    /// The incident is about to be opened again, because its alarm is announced anew.
    Replaced,
}

impl IncidentState {
    pub const ALL: [Self; 4] = [
        Self::Active,
        Self::Acknowledged,
        Self::Cleared,
        Self::Replaced,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Acknowledged => "acknowledged",
            Self::Cleared => "cleared",
            Self::Replaced => "replaced",
        }
    }
}

/// The mail server for the site's notifications.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MailSpec {
    /// `host:port`.
    pub server: String,
    /// The sender's address.
    pub from: String,
    /// Whether the connection is encrypted (STARTTLS).
    pub tls: bool,
    /// The user name, or `None` to send without authentication.
    pub user: Option<String>,
    /// The secret that holds the password. `None` means that each node reads it from a file.
    pub password: Option<Name>,
}

/// A URL that Labkeeper calls. The URL is a credential, because knowing it is enough to call it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Webhook {
    /// The URL itself.
    Url(String),
    /// The name of the secret that holds the URL.
    Secret(Name),
}

impl From<&str> for Webhook {
    fn from(url: &str) -> Self {
        Self::Url(url.to_owned())
    }
}

/// The value of an HTTP header of a webhook request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeaderSource {
    /// The value itself.
    Text(String),
    /// The name of the secret that holds the value.
    Secret(Name),
}

keys! {
    /// A notification route: its recipients, and the alarms that they are notified about.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RouteSpec in pub ROUTE {
        /// A URL that receives a JSON message by POST.
        pub webhook: Option<Webhook> => "webhook": webhook(),
        /// The recipients' addresses. This requires `[mail]`.
        pub email: Vec<String> => "email": list(text()),
        /// The lowest priority that is sent.
        pub min_priority: Priority => "min_priority": keyword(&Priority::ALL),
        /// The [segments](../behaviour/alarms.md#segments-of-an-alarm) whose alarms are sent. If
        /// this is set, alarms about nodes and the whole site are not sent. Default: all
        pub segments: Vec<Name> => "segments": list(name()),
        /// The [hours](../../guides/notifications.md#set-hours-and-weekdays) in which the route is
        /// active, such as `"Mon-Fri 18:00-08:00; Sat-Sun"`. Default: always
        pub hours: Option<Hours> => "hours": hours(),
        /// The time zone of `hours`. `"site"` is the site's `timezone`, with its daylight saving
        /// time. Default: `"UTC"`
        pub hours_zone: Option<HoursZone> => "hours_zone": keyword(&HoursZone::ALL),
        /// The interval at which an unacknowledged alarm is [sent
        /// again](../../guides/notifications.md#repeat-unacknowledged-alarms). Default: never
        pub repeat: Option<Duration> => "repeat": duration().between(REPEAT_MIN, REPEAT_MAX),
        /// Whether the end of an alarm is sent too.
        pub resolved: bool => "resolved": flag(),
        /// Whether the webhook receives [batches](../behaviour/notifications.md#batching), as email
        /// recipients do.
        pub together: bool => "together": flag(),
        /// A [JSON template](../../guides/notifications.md#send-to-a-chat-service) for the webhook,
        /// such as `'{"text": "{text}"}'`. Default: the standard format
        pub template: Option<String> => "template": text(),
        /// Up to 32 [HTTP headers](../../guides/notifications.md#authenticate-to-a-webhook) for the
        /// webhook. `Connection`, `Content-Length`, `Host`, `Idempotency-Key` and
        /// `Transfer-Encoding` are refused.
        pub headers: BTreeMap<String, HeaderSource> => "headers": entries(Format::Headers, header()),
        /// The body of a [successful
        /// response](../behaviour/notifications.md#detect-errors-in-a-200-response), or a JSON
        /// object with some of its members. Default: any body that is not a known error
        pub success: Option<String> => "success": text(),
        /// The text that `{priority}` [becomes](../behaviour/notifications.md#templates) for each
        /// of the five priorities, such as `{ critical = "P1", high = "P2", ... }`.
        pub priorities: BTreeMap<String, String> => "priorities": entries(Format::Texts, text()),
        /// The text that `{state}` [becomes](../behaviour/notifications.md#templates) for `active`
        /// and `cleared`. With a text for `acknowledged`, acknowledgements are sent too. One for
        /// `replaced` ends an incident before its alarm is announced again. It requires `resolved`.
        pub states: BTreeMap<String, String> => "states": entries(Format::Texts, text()),
        /// Whether the members of `template` are sent as the fields of a
        /// [form](../../guides/notification-services.md#a-service-that-takes-a-form).
        pub form: bool => "form": flag(),
    }
}

impl RouteSpec {
    /// Returns whether the route has hours in the site's time zone.
    pub fn has_local_hours(&self) -> bool {
        self.hours.is_some() && self.hours_zone == Some(HoursZone::Site)
    }
}

keys! {
    /// An outside service that notices when the site stops calling it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct WatchdogSpec in pub WATCHDOG {
        /// The URL that is called by GET.
        pub url: Webhook = Webhook::Url(String::new()) => "url": webhook().required("\"https://watchdog.example.org/ping/KEY\""),
        /// The interval between calls.
        pub interval: Duration = Duration::from_secs(60) => "interval": duration().between(WATCHDOG_INTERVAL_MIN, WATCHDOG_INTERVAL_MAX),
        /// The body of a [successful
        /// response](../behaviour/notifications.md#detect-errors-in-a-200-response), or a JSON
        /// object with some of its members. Default: any body that is not a known error
        pub success: Option<String> => "success": text(),
    }
}

keys! {
    pub MAIL: MailSpec = MailSpec { tls: true, ..MailSpec::default() };
    /// The SMTP server, such as `"mail.example.org:587"`.
    "server" => self.server: text().required("\"mail.example.org:587\""),
    /// The sender's address.
    "from" => self.from: text().required("\"lab@example.org\""),
    /// Uses STARTTLS, or implicit TLS on port 465. `false` is refused if `user` is set.
    "tls" => self.tls: flag(),
    /// The user name for [SMTP
    /// authentication](../../guides/notifications.md#configure-smtp-authentication).
    "user" => self.user: text(),
    /// The password. It requires `user`. Default: the node's `mail_password_file`
    "password" => self.password: secret(),
}

fn hours() -> Kind<Hours> {
    let get = |hours: &Hours| Setting::Word(hours.to_string());
    kind(Format::Hours, get, |setting| {
        Hours::parse(&setting.into_string()?)
    })
}

fn webhook() -> Kind<Webhook> {
    let url = text().map(
        |it| {
            if let Webhook::Url(url) = it {
                Some(url.clone())
            } else {
                None
            }
        },
        |url| Some(Webhook::Url(url)),
    );
    url.or(secret().map(
        |it| {
            if let Webhook::Secret(name) = it {
                Some(name.clone())
            } else {
                None
            }
        },
        |name| Some(Webhook::Secret(name)),
    ))
}

fn header() -> Kind<HeaderSource> {
    let get = |source: &HeaderSource| match source.clone() {
        HeaderSource::Text(text) => Setting::Text(text),
        HeaderSource::Secret(name) => Setting::Secret(name),
    };
    kind(Format::Text, get, |setting| match setting {
        Setting::Secret(name) => Some(HeaderSource::Secret(name)),
        text => text.into_string().map(HeaderSource::Text),
    })
}
