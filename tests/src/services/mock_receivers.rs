//! Mock receivers for notifications: a webhook server and a [mail
//! server](crate::services::mail_server). Both record the messages that they receive. A test
//! chooses whether they accept messages, reject them or do not respond.

use crate::services::mail_server::{self, LoginAttempt, SmtpSecurity};
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How both servers respond to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiverMode {
    /// Accept the message.
    Accept,
    /// Reject the message with a temporary error.
    Reject,
    /// Do not respond until the mode changes.
    Hang,
}

/// A request to the webhook.
#[derive(Clone, Debug)]
pub struct WebhookPost {
    /// The `Idempotency-Key` header.
    pub key: String,
    /// The JSON body.
    pub body: serde_json::Value,
    /// Whether the webhook responded with success.
    pub accepted: bool,
}

/// A message that the mail server accepted.
#[derive(Clone, Debug)]
pub struct Mail {
    /// The recipients.
    pub to: Vec<String>,
    /// The complete message, as it was sent.
    pub text: String,
}

impl Mail {
    /// Returns the value of a single-line header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let headers = self.text.lines().take_while(|line| !line.is_empty());
        headers
            .filter_map(|line| line.split_once(": "))
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }
}

/// A webhook server and a mail server on loopback. Both stop on drop.
#[derive(Debug)]
pub struct MockReceivers {
    received: Arc<Mutex<ReceivedMessages>>,
    mode: watch::Sender<ReceiverMode>,
    http: SocketAddr,
    smtp: SocketAddr,
    mail_toml: String,
    _servers: JoinSet<()>,
}

#[derive(Debug, Default)]
pub(crate) struct ReceivedMessages {
    posts: Vec<WebhookPost>,
    pub(crate) mails: Vec<Mail>,
    pub(crate) logins: Vec<LoginAttempt>,
    pub(crate) refused: Vec<String>,
}

/// The state that both servers share: the received messages and the current mode.
#[derive(Clone)]
pub(crate) struct Inbox {
    received: Arc<Mutex<ReceivedMessages>>,
    mode: watch::Receiver<ReceiverMode>,
}

impl Inbox {
    pub(crate) fn received(&self) -> MutexGuard<'_, ReceivedMessages> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the mode is not `Hang`, and returns whether to accept the message.
    pub(crate) async fn should_accept(&mut self) -> bool {
        // If the test has dropped the receivers, reject the message.
        self.mode
            .wait_for(|mode| *mode != ReceiverMode::Hang)
            .await
            .is_ok_and(|mode| *mode == ReceiverMode::Accept)
    }
}

impl MockReceivers {
    /// Starts both servers on ephemeral ports. The mail server requires no TLS and no
    /// authentication.
    pub async fn start() -> anyhow::Result<Self> {
        Self::start_with_security(SmtpSecurity::none()).await
    }

    /// Like [`MockReceivers::start`], with these TLS and authentication settings for the mail
    /// server.
    pub async fn start_with_security(security: SmtpSecurity) -> anyhow::Result<Self> {
        let (mode, mode_receiver) = watch::channel(ReceiverMode::Accept);
        let inbox = Inbox {
            received: Arc::default(),
            mode: mode_receiver,
        };
        let http = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let smtp = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let http_address = http.local_addr()?;
        let smtp_address = smtp.local_addr()?;
        let mut servers = JoinSet::new();
        let router = Router::new()
            .route("/lab", post(handle_post))
            .with_state(inbox.clone());
        servers.spawn(async move { drop(axum::serve(http, router).await) });
        let received = Arc::clone(&inbox.received);
        let mail_toml = security.site_toml();
        servers.spawn(mail_server::run(smtp, security, inbox));
        Ok(Self {
            received,
            mode,
            http: http_address,
            smtp: smtp_address,
            mail_toml,
            _servers: servers,
        })
    }

    /// Returns the site configuration that sends alarms of priority `high` and above to these
    /// servers, through a route named `ops`.
    pub fn site_toml(&self) -> String {
        let http = self.http;
        let smtp = self.smtp;
        let mail_keys = &self.mail_toml;
        format!(
            "\n[notify.ops]\nwebhook = \"http://{http}/lab\"\nemail = [\"ann@lab.example\", \"bob@lab.example\"]\nmin_priority = \"high\"\n\
             \n[mail]\nserver = \"{smtp}\"\nfrom = \"lab@lab.example\"\n{mail_keys}"
        )
    }

    /// Returns the URL of the webhook.
    pub fn webhook(&self) -> String {
        format!("http://{}/lab", self.http)
    }

    /// Sets how both servers respond from now on.
    pub fn set_mode(&self, mode: ReceiverMode) {
        self.mode.send_replace(mode);
    }

    /// Returns the webhook requests about `alarm` so far, in order of arrival.
    pub fn posts(&self, alarm: &str) -> Vec<WebhookPost> {
        let received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        received
            .posts
            .iter()
            .filter(|post| post.body["alarm"] == alarm)
            .cloned()
            .collect()
    }

    /// Returns the accepted mails about `alarm` so far. Either the subject ends with its name, or
    /// the body lists it among other alarms.
    pub fn mails(&self, alarm: &str) -> Vec<Mail> {
        let received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        // Quoted-printable encoding splits long lines, and ends each part with an equals sign (RFC
        // 2045, 6.7).
        let is_listed = |mail: &Mail| {
            mail.text
                .replace("=\n", "")
                .contains(&format!(", {alarm}: "))
        };
        let is_about = |mail: &&Mail| {
            mail.header("Subject")
                .is_some_and(|subject| subject.ends_with(alarm))
                || is_listed(mail)
        };
        received.mails.iter().filter(is_about).cloned().collect()
    }

    /// Returns all login attempts at the mail server so far.
    pub fn logins(&self) -> Vec<LoginAttempt> {
        self.received
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .logins
            .clone()
    }

    /// Returns the recipient addresses that the mail server rejected, once for each rejection.
    pub fn refused(&self) -> Vec<String> {
        self.received
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .refused
            .clone()
    }

    /// Returns the idempotency keys of all accepted webhook requests.
    pub fn keys(&self) -> BTreeSet<String> {
        let received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        received
            .posts
            .iter()
            .filter(|post| post.accepted)
            .map(|post| post.key.clone())
            .collect()
    }
}

async fn handle_post(
    State(mut inbox): State<Inbox>,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, &'static str) {
    let key = headers
        .get("idempotency-key")
        .and_then(|key| key.to_str().ok())
        .unwrap_or_default()
        .to_owned();
    let Ok(body) = serde_json::from_str(&body) else {
        return (StatusCode::BAD_REQUEST, "");
    };
    let success = if key.contains("#TEST#") {
        (StatusCode::OK, "queued")
    } else {
        (StatusCode::NO_CONTENT, "")
    };
    let index = {
        let mut received = inbox.received();
        received.posts.push(WebhookPost {
            key,
            body,
            accepted: false,
        });
        received.posts.len() - 1
    };
    // If the client disconnects while this waits, the handler is cancelled here and the request
    // stays unaccepted.
    let accepted = inbox.should_accept().await;
    inbox.received().posts[index].accepted = accepted;
    if accepted {
        success
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "")
    }
}
