//! Makes one attempt to deliver a notification through the channels of its route.

use super::due::LocalFailure;
use super::message::Message;
use super::recipients::RecipientTracker;
use super::report::{failure_report, propose_result, record_posted, record_rejected_recipients};
use super::senders::Senders;
use super::webhook::PostError;
use labkeeper_host::clock;
use labkeeper_machine::notifications::{ATTEMPTS_MAX, NodeFailure, PendingNotification};
use labkeeper_machine::{LogCommand, Machine, NotificationCommand};
use labkeeper_model::site::{MailSpec, RouteSpec};
use labkeeper_model::{Name, NodeId, Timestamp};
use labkeeper_raft::Cluster;
use std::sync::Arc;

/// The parts of a notification that this node has already delivered. A retry sends only the rest.
#[derive(Clone, Default)]
pub(super) struct DeliveryProgress {
    pub(super) posted: bool,
    pub(super) recipients: RecipientTracker,
    /// How this node's last attempt has failed.
    pub(super) failure: Option<LocalFailure>,
}

/// One attempt to deliver a notification.
pub(super) struct Delivery {
    pub(super) number: u64,
    pub(super) progress: DeliveryProgress,
    /// The node that sends.
    node: NodeId,
    /// Whether an earlier report says that the mail was delivered.
    is_mailed: bool,
    /// The attempt number, starting at 1.
    attempt: u32,
    /// The time from which a failure counts as an attempt; `None` for never. A notification that is
    /// sent before its turn must not use up its attempts.
    counts_from: Option<Timestamp>,
    pub(super) route: Name,
    spec: RouteSpec,
    mail: Option<Box<MailSpec>>,
    message: Message,
    pub(super) is_about_own_route: bool,
}

pub(super) fn prepare_delivery(
    machine: &Machine,
    pending: &PendingNotification,
    node: NodeId,
    counts_from: Option<Timestamp>,
) -> Option<Delivery> {
    let site = machine.site();
    let guidance = machine.alarm_guidance(&pending.alarm);
    let configured = machine.configured_alarm(&pending.alarm);
    let tag_title = configured.map_or("", |configured| configured.tag.display.title.as_str());

    Some(Delivery {
        number: pending.number,
        progress: DeliveryProgress {
            posted: pending.posted,
            ..DeliveryProgress::default()
        },
        node,
        counts_from,
        is_mailed: pending.mailed,
        attempt: pending.attempts.saturating_add(1),
        route: pending.route.clone(),
        spec: site.routes.get(&pending.route)?.clone(),
        mail: site.mail.clone(),
        message: Message::new(&site.name, pending, tag_title, guidance.as_ref()),
        is_about_own_route: pending.is_about_own_route(),
    })
}

/// Sends a notification through each channel of its route that has not accepted it yet, and records
/// the result.
pub(super) async fn deliver(senders: Arc<Senders>, delivery: Delivery) -> (u64, DeliveryProgress) {
    let attempt = delivery.attempt;
    let mut recipients = delivery.progress.recipients.clone();

    // The cause may have been corrected at the server. Ten attempts take up to 100 minutes, which
    // is too slow to lock an account.
    if attempt > ATTEMPTS_MAX && attempt % ATTEMPTS_MAX == 1 && delivery.has_turn() {
        recipients.forget_rejections();
    }

    let (posted, mailed) = tokio::join!(
        delivery.post(&senders),
        delivery.send_mail(&senders, &mut recipients)
    );
    let outcome = Outcome {
        is_mail_rejected: mailed.is_err() && recipients.is_rejected(&delivery.spec.email),
        posted,
        mailed,
        recipients,
    };

    let rejections = if outcome.is_mail_rejected {
        outcome.recipients.clone()
    } else {
        RecipientTracker::default()
    };
    senders
        .rejections()
        .insert(delivery.route.clone(), rejections);

    let progress = outcome.progress(clock::now());
    delivery.report(&senders.context.cluster, outcome).await;
    (delivery.number, progress)
}

/// The results of both channels. A channel that had nothing to send has succeeded.
struct Outcome {
    posted: Result<(), PostError>,
    /// `Ok` lists the permanently rejected recipients. `Err` is the reason for a retry.
    mailed: Result<Vec<String>, String>,
    recipients: RecipientTracker,
    is_mail_rejected: bool,
}

impl Outcome {
    fn post_error(&self) -> Option<&PostError> {
        self.posted.as_ref().err()
    }

    /// Returns whether a user must correct the route or a server.
    fn is_permanent(&self) -> bool {
        self.is_mail_rejected || self.post_error().is_some_and(|error| error.is_permanent)
    }

    /// Returns whether another node may try a channel that has failed.
    fn allows_other_node(&self) -> bool {
        let may_post = self
            .post_error()
            .is_some_and(|error| !error.is_rate_limited);
        let may_mail = self.mailed.is_err() && self.recipients.allows_other_node();
        may_post || may_mail
    }

    fn progress(&self, ended: Timestamp) -> DeliveryProgress {
        let has_failed = self.posted.is_err() || self.mailed.is_err();
        let pause = self.post_error().and_then(|error| error.retry_after);

        DeliveryProgress {
            posted: self.posted.is_ok(),
            recipients: self.recipients.clone(),
            failure: has_failed.then(|| LocalFailure {
                at: ended,
                is_permanent: self.is_permanent(),
                pause_ends: pause.map(|pause| ended.saturating_add(pause)),
            }),
        }
    }
}

impl Delivery {
    fn has_turn(&self) -> bool {
        self.counts_from.is_some_and(|time| time <= clock::now())
    }

    fn needs_mail(&self) -> bool {
        !self.spec.email.is_empty() && !self.is_mailed
    }

    /// Calls the webhook. The requests are batched if the route sets `together`, except for tests.
    async fn post(&self, senders: &Senders) -> Result<(), PostError> {
        if self.progress.posted {
            return Ok(());
        }

        let Self {
            route,
            spec,
            message,
            ..
        } = self;
        let send = |messages| senders.post(self.number, route, spec, messages);
        if spec.together && !message.is_test() {
            senders
                .posts
                .send_batched(route.clone(), message.clone(), send)
                .await?;
        } else {
            send(vec![message.clone()]).await?;
        }

        // Without a mail to wait for, the result of the attempt records the call.
        if spec.webhook.is_some() && !spec.email.is_empty() && !message.is_test() {
            record_posted(&senders.context.cluster, self.number).await;
        }
        Ok(())
    }

    /// Sends the mail, and returns the rejected recipients. Mail is batched, except for tests.
    async fn send_mail(
        &self,
        senders: &Senders,
        recipients: &mut RecipientTracker,
    ) -> Result<Vec<String>, String> {
        let Some(server) = self.mail.as_ref().filter(|_| self.needs_mail()) else {
            return Ok(vec![]);
        };

        let Self {
            route,
            spec,
            message,
            ..
        } = self;
        let before = recipients.clone();
        let send = |messages| {
            senders.mail(
                self.number,
                route,
                server,
                &spec.email,
                messages,
                before.clone(),
            )
        };

        let (sent, after) = if message.is_test() {
            send(vec![message.clone()]).await
        } else {
            senders
                .mails
                .send_batched((route.clone(), before.clone()), message.clone(), send)
                .await
        };
        *recipients = after;
        sent.map_err(|reason| format!("mail: {reason}"))
    }

    /// Commits the result of the attempt. A failure before this node's turn is not reported.
    async fn report(&self, cluster: &Cluster, outcome: Outcome) {
        let Self {
            route,
            spec,
            message,
            ..
        } = self;
        let attempt = self.attempt;
        let is_permanent = outcome.is_permanent();
        let ends_attempt = !outcome.allows_other_node();

        // A user who tests a route wants to see the rejected recipients, even if the others have
        // received the message.
        let mailed = match outcome.mailed {
            Ok(rejected) if !rejected.is_empty() && message.is_test() && attempt == 1 => {
                Err(format!(
                    "mail: {}; the other recipients were notified",
                    rejected.join("; ")
                ))
            }
            mailed => mailed,
        };

        if self.needs_mail()
            && let Ok(rejected) = &mailed
        {
            record_rejected_recipients(cluster, route, rejected.join("; ")).await;
        }

        let is_posted = spec.webhook.is_some() && outcome.posted.is_ok();
        let is_mailed = self.needs_mail() && mailed.is_ok();
        let posted = outcome
            .posted
            .map_err(|error| format!("webhook: {}", error.reason));
        let errors: Vec<String> = posted.err().into_iter().chain(mailed.err()).collect();
        let command = if errors.is_empty() {
            NotificationCommand::Sent {
                numbers: vec![self.number],
            }
        } else if !self.has_turn() {
            tracing::debug!(%route, key = message.key, "an early delivery of a notification failed");
            return;
        } else {
            let error = errors.join("; ");
            tracing::warn!(%route, key = message.key, attempt, why = error, "notification delivery failed");

            let failure = NodeFailure {
                number: self.number,
                attempt,
                node: self.node,
                error,
                is_permanent,
                ends_attempt,
                posted: is_posted,
                mailed: is_mailed,
            };
            failure_report(failure, cluster.read(Machine::feature_level))
        };

        propose_result(cluster, LogCommand::Notification(command)).await;
    }
}
