//! Makes one attempt to deliver a notification through the channels of its route.

use super::due::LocalFailure;
use super::message::Message;
use super::recipients::RecipientTracker;
use super::report::{failure_report, propose_result, record_posted, record_rejected_recipients};
use super::senders::Senders;
use labkeeper_host::clock;
use labkeeper_machine::notifications::{ATTEMPTS_MAX, NodeFailure, PendingNotification};
use labkeeper_machine::{LogCommand, Machine, NotificationCommand};
use labkeeper_model::site::{MailSpec, RouteSpec};
use labkeeper_model::{Name, NodeId, Timestamp};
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
/// the result. Mail is always batched. Webhook requests are batched if the route sets `together`.
/// Test notifications are never batched.
pub(super) async fn deliver(senders: Arc<Senders>, delivery: Delivery) -> (u64, DeliveryProgress) {
    let Delivery {
        number,
        progress:
            DeliveryProgress {
                posted,
                mut recipients,
                ..
            },
        node,
        counts_from,
        is_mailed,
        attempt,
        route,
        spec,
        mail,
        message,
        ..
    } = delivery;

    let has_turn = || counts_from.is_some_and(|time| time <= clock::now());

    // The cause may have been corrected at the server. Ten attempts take up to 100 minutes, which
    // is too slow to lock an account.
    if attempt > ATTEMPTS_MAX && attempt % ATTEMPTS_MAX == 1 && has_turn() {
        recipients.forget_rejections();
    }

    let post = async {
        let send = |messages| senders.post(number, &route, &spec, messages);
        let sent = if posted {
            Ok(())
        } else if spec.together && !message.is_test() {
            senders
                .posts
                .send_batched(route.clone(), message.clone(), send)
                .await
        } else {
            send(vec![message.clone()]).await
        };

        if sent.is_ok()
            && !posted
            && spec.webhook.is_some()
            && !spec.email.is_empty()
            && !message.is_test()
        {
            record_posted(&senders.context.cluster, number).await;
        }
        sent
    };

    let needs_mail = !spec.email.is_empty() && !is_mailed;
    let mailing = async {
        let Some(server) = mail.as_ref().filter(|_| needs_mail) else {
            return Ok(vec![]);
        };

        let before = recipients.clone();
        let send = |messages| {
            senders.mail(
                number,
                &route,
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
        recipients = after;
        sent.map_err(|reason| format!("mail: {reason}"))
    };

    let (posted, mailed) = tokio::join!(post, mailing);
    let is_mail_rejected = mailed.is_err() && recipients.is_rejected(&spec.email);
    senders.rejections().insert(
        route.clone(),
        if is_mail_rejected {
            recipients.clone()
        } else {
            RecipientTracker::default()
        },
    );

    let is_permanent = is_mail_rejected || posted.as_ref().is_err_and(|error| error.is_permanent);
    let may_post_elsewhere = posted.as_ref().is_err_and(|error| !error.is_rate_limited);
    let pause = posted.as_ref().err().and_then(|error| error.retry_after);
    let may_mail_elsewhere = mailed.is_err() && recipients.allows_other_node();
    let posted = posted.map_err(|error| format!("webhook: {}", error.reason));
    let ended = clock::now();
    let progress = DeliveryProgress {
        posted: posted.is_ok(),
        recipients,
        failure: (posted.is_err() || mailed.is_err()).then(|| LocalFailure {
            at: ended,
            is_permanent,
            pause_ends: pause.map(|pause| ended.saturating_add(pause)),
        }),
    };

    // A user who tests a route wants to see the rejected recipients, even if the others have
    // received the message.
    let mailed = match mailed {
        Ok(rejected) if !rejected.is_empty() && message.is_test() && attempt == 1 => Err(format!(
            "mail: {}; the other recipients were notified",
            rejected.join("; ")
        )),
        mailed => mailed,
    };

    let cluster = &senders.context.cluster;
    if needs_mail && let Ok(rejected) = &mailed {
        record_rejected_recipients(cluster, &route, rejected.join("; ")).await;
    }

    let is_mail_delivered = needs_mail && mailed.is_ok();
    let errors: Vec<String> = posted.err().into_iter().chain(mailed.err()).collect();
    let command = if errors.is_empty() {
        NotificationCommand::Sent {
            numbers: vec![number],
        }
    } else if !has_turn() {
        tracing::debug!(%route, key = message.key, "an early delivery of a notification failed");
        return (number, progress);
    } else {
        let error = errors.join("; ");
        tracing::warn!(%route, key = message.key, attempt, why = error, "notification delivery failed");

        let failure = NodeFailure {
            number,
            attempt,
            node,
            error,
            is_permanent,
            ends_attempt: !may_post_elsewhere && !may_mail_elsewhere,
            posted: progress.posted && spec.webhook.is_some(),
            mailed: is_mail_delivered,
        };
        failure_report(failure, cluster.read(Machine::feature_level))
    };

    propose_result(cluster, LogCommand::Notification(command)).await;
    (number, progress)
}
