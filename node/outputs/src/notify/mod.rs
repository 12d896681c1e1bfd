//! Delivers the notifications in the replicated outbox. The leader sends them, and the other nodes
//! take turns if it fails.
//!
//! ```text
//!   outbox (replicated) --due--> message --> webhook, mail --> propose Sent or Failed --> removed from the outbox, or retried
//! ```
//!
//! Delivery is at least once. If a leader dies between sending a notification and recording the
//! result, its successor sends it again with the same key. A deposed leader that has not noticed
//! yet may also send a duplicate with the same key. The state machine decides what is sent, when,
//! by which node, and how often it is retried. This module only sends.

mod batcher;
mod due;
mod login;
mod mail;
mod message;
mod recipients;
mod response;
mod uplink;
mod webhook;

use batcher::MessageBatcher;
use due::LocalNode;
use labkeeper_host::clock;
use labkeeper_machine::notifications::{ATTEMPTS_MAX, NodeFailure, PendingNotification};
use labkeeper_machine::{FeatureLevel, LogCommand, Machine, NotificationCommand};
use labkeeper_model::site::{HeaderSource, MailSpec, RouteSpec, Webhook};
use labkeeper_model::{Name, NodeId};
use labkeeper_raft::{Cluster, Role};
use labkeeper_supervision::{ChildError, Context};
use message::{Lane, Message};
use recipients::RecipientTracker;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use uplink::Uplink;
use webhook::{Endpoint, PostError, Webhooks};

/// How often the outbox is checked when no log entry arrives. Retries are seconds apart.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of concurrent webhook requests in each lane of a route. If a server does not
/// respond, 1,000 requests of 10 s each take about twenty minutes. Mail needs no limit, because it
/// is batched.
const CONCURRENT_POSTS_MAX: usize = 8;
/// The timeout for recording the result of an attempt. It covers several elections. After a
/// timeout, the notification is left to the next leader.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The dependencies of the notification worker.
#[derive(Clone)]
pub struct NotifyContext {
    /// The handle to consensus and the replicated state.
    pub cluster: Cluster,
    /// This node's name, for error messages.
    pub name: Name,
    /// The local file with the password for the mail server.
    pub mail_password_file: Option<PathBuf>,
}

/// The parts of a notification that this node has already delivered. A retry sends only the rest.
#[derive(Clone, Default)]
struct DeliveryProgress {
    posted: bool,
    recipients: RecipientTracker,
}

/// The webhook and mail senders. They are replaced when this node loses leadership.
struct Senders {
    context: NotifyContext,
    webhooks: Arc<Webhooks>,
    /// Limits the concurrent webhook requests of each route.
    post_limits: Mutex<BTreeMap<(Name, Lane), Arc<Semaphore>>>,
    post_uplink: Uplink,
    mail_uplink: Uplink,
    posts: MessageBatcher<Name, Result<(), PostError>>,
    mails: MessageBatcher<(Name, RecipientTracker), MailResult>,
    /// The rejection of each route's last mail. The notification about that failure inherits it, so
    /// a wrong password is not tried again.
    rejections: Mutex<BTreeMap<Name, RecipientTracker>>,
}

/// The result of sending a mail, and the updated recipient state. `Ok` lists the permanently
/// rejected recipients. `Err` is the reason for a retry.
type MailResult = (Result<Vec<String>, String>, RecipientTracker);

impl Senders {
    fn new(context: &NotifyContext, webhooks: &Arc<Webhooks>) -> Arc<Self> {
        let context = context.clone();
        let webhooks = Arc::clone(webhooks);
        Arc::new(Self {
            context,
            webhooks,
            post_limits: Mutex::default(),
            post_uplink: Uplink::default(),
            mail_uplink: Uplink::default(),
            posts: MessageBatcher::default(),
            mails: MessageBatcher::default(),
            rejections: Mutex::default(),
        })
    }

    fn may_hand_over(&self, number: u64) -> bool {
        self.context
            .cluster
            .read(|machine| machine.may_shorten_turn(number))
    }

    async fn post(
        &self,
        number: u64,
        route: &Name,
        spec: &RouteSpec,
        messages: Vec<Message>,
    ) -> Result<(), PostError> {
        let (Some(webhook), Some(message)) = (&spec.webhook, Message::combine(messages)) else {
            return Ok(());
        };

        let limit = {
            let mut limits = self
                .post_limits
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            Arc::clone(
                limits
                    .entry((route.clone(), message.lane()))
                    .or_insert_with(|| Arc::new(Semaphore::new(CONCURRENT_POSTS_MAX))),
            )
        };
        // The semaphore is never closed, so `acquire` cannot fail.
        let _permit = limit.acquire().await;

        let endpoint = self.endpoint(webhook, spec)?;
        let body = message.json(spec.template.as_deref())?;
        let key = message.key.clone();
        let webhooks = Arc::clone(&self.webhooks);
        let request = async move { webhooks.post(&endpoint, &key, body).await };

        let response = self
            .post_uplink
            .send(route, request, Result::is_err, || {
                self.may_hand_over(number)
            })
            .await??;

        if message.is_test() {
            record_test_response(&self.context.cluster, route, response).await;
        }
        Ok(())
    }

    /// Decrypts the secrets of a route's webhook.
    fn endpoint(&self, webhook: &Webhook, spec: &RouteSpec) -> Result<Endpoint, String> {
        let decrypt = |name: &Name| crate::secret::decrypt(&self.context.cluster, name);
        let url = match webhook {
            Webhook::Url(url) => url.clone(),
            Webhook::Secret(name) => decrypt(name)?,
        };

        let mut headers = vec![];
        for (header, source) in &spec.headers {
            let value = match source {
                HeaderSource::Text(text) => text.clone(),
                HeaderSource::Secret(name) => decrypt(name)?,
            };
            headers.push((header.clone(), value));
        }

        Ok(Endpoint {
            url,
            headers,
            success: spec.success.clone(),
            template: spec.template.clone(),
        })
    }

    fn rejections(&self) -> MutexGuard<'_, BTreeMap<Name, RecipientTracker>> {
        self.rejections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn mail(
        &self,
        number: u64,
        route: &Name,
        server: &MailSpec,
        to: &[String],
        messages: Vec<Message>,
        mut recipients: RecipientTracker,
    ) -> MailResult {
        let Some(message) = Message::combine(messages) else {
            return (Ok(vec![]), recipients);
        };

        let before = recipients.clone();
        let server = server.clone();
        let to = to.to_vec();
        let context = self.context.clone();
        let request = async move {
            let sent = mail::send(&server, &to, &message, &context, &mut recipients).await;
            (sent, recipients)
        };

        let has_failed: fn(&MailResult) -> bool = |(sent, _)| sent.is_err();
        self.mail_uplink
            .send(route, request, has_failed, || self.may_hand_over(number))
            .await
            .unwrap_or_else(|reason| (Err(reason), before))
    }
}

/// One attempt to deliver a notification.
struct Delivery {
    number: u64,
    progress: DeliveryProgress,
    /// The node that sends.
    node: NodeId,
    /// Whether an earlier report says that the mail was delivered.
    is_mailed: bool,
    /// The attempt number, starting at 1.
    attempt: u32,
    route: Name,
    spec: RouteSpec,
    mail: Option<Box<MailSpec>>,
    message: Message,
    is_about_own_route: bool,
}

/// Sends due notifications until the task is cancelled.
pub async fn run(context: NotifyContext, ctx: Context) -> Result<(), ChildError> {
    let webhooks = Arc::new(Webhooks::new());
    let mut state_changes = context.cluster.state_watch();
    let mut tasks = JoinSet::new();
    let mut senders = Senders::new(&context, &webhooks);
    let mut in_flight: BTreeSet<u64> = BTreeSet::new();
    // Holds only notifications that are still in the outbox, which bounds its size.
    let mut partial: BTreeMap<u64, DeliveryProgress> = BTreeMap::new();
    let mut was_leader = false;
    ctx.ready();

    loop {
        ctx.progress();
        // Use the local role, and do not confirm leadership with a quorum. A partitioned leader
        // cannot record what it has sent, which causes a duplicate. Waiting for confirmation would
        // delay urgent notifications.
        let status = context.cluster.status();
        let node = LocalNode {
            id: status.node_id,
            is_leader: status.role == Role::Leader,
        };

        if was_leader && !node.is_leader {
            // The new leader sends these notifications.
            tasks = JoinSet::new();
            in_flight.clear();
            partial.clear();
            senders = Senders::new(&context, &webhooks);
        }
        was_leader = node.is_leader;

        let deliveries: Vec<Delivery> = context.cluster.read(|machine| {
            due::notifications(machine, node, clock::now(), &in_flight)
                .into_iter()
                .filter_map(|pending| prepare_delivery(machine, pending, node.id?))
                .collect()
        });
        for mut delivery in deliveries {
            if let Some(progress) = partial.remove(&delivery.number) {
                delivery.progress = DeliveryProgress {
                    posted: progress.posted || delivery.progress.posted,
                    ..progress
                };
            } else if delivery.is_about_own_route {
                delivery.progress.recipients = senders
                    .rejections()
                    .remove(&delivery.route)
                    .unwrap_or_default();
            }
            in_flight.insert(delivery.number);
            tasks.spawn(deliver(Arc::clone(&senders), delivery));
        }

        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            Some(done) = tasks.join_next() => match done {
                Ok((number, progress)) => {
                    in_flight.remove(&number);
                    partial.insert(number, progress);
                    context.cluster.read(|machine| {
                        let waiting: BTreeSet<u64> = machine.pending_notifications().map(|pending| pending.number).collect();
                        partial.retain(|number, _| waiting.contains(number));
                    });
                }
                // The supervisor restarts this worker, and the notifications in flight are sent
                // again.
                Err(error) => return Err(error.into()),
            },
            changed = state_changes.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(POLL_INTERVAL) => {}
        }
    }
}

fn prepare_delivery(
    machine: &Machine,
    pending: &PendingNotification,
    node: NodeId,
) -> Option<Delivery> {
    let site = machine.site();
    let guidance = machine.alarm_guidance(&pending.alarm);
    let configured = machine.configured_alarm(&pending.alarm);
    let tag_title = configured.map_or("", |configured| configured.tag.display.title.as_str());

    Some(Delivery {
        number: pending.number,
        progress: DeliveryProgress {
            posted: pending.posted,
            recipients: RecipientTracker::default(),
        },
        node,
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
async fn deliver(senders: Arc<Senders>, delivery: Delivery) -> (u64, DeliveryProgress) {
    let Delivery {
        number,
        progress: DeliveryProgress {
            posted,
            mut recipients,
        },
        node,
        is_mailed,
        attempt,
        route,
        spec,
        mail,
        message,
        ..
    } = delivery;

    // The cause may have been corrected at the server. Ten attempts take up to 100 minutes, which
    // is too slow to lock an account.
    if attempt > ATTEMPTS_MAX && attempt % ATTEMPTS_MAX == 1 {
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
    let may_mail_elsewhere = mailed.is_err() && recipients.allows_other_node();
    let posted = posted.map_err(|error| format!("webhook: {}", error.reason));
    let progress = DeliveryProgress {
        posted: posted.is_ok(),
        recipients,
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

/// Returns the command that reports a failure at this feature level.
fn failure_report(failure: NodeFailure, level: FeatureLevel) -> NotificationCommand {
    if level >= FeatureLevel::Five {
        NotificationCommand::NodeFailed(failure)
    } else if level >= FeatureLevel::Four && failure.is_permanent {
        NotificationCommand::FailedPermanently {
            number: failure.number,
            attempt: failure.attempt,
            error: failure.error,
        }
    } else {
        NotificationCommand::Failed {
            number: failure.number,
            attempt: failure.attempt,
            error: failure.error,
        }
    }
}

/// Records that the webhook has been called. The mail waits for seconds in its batch, and a new
/// leader would otherwise call the webhook again. Feature level 1 has no command for this.
async fn record_posted(cluster: &Cluster, number: u64) {
    if cluster.read(Machine::feature_level) >= FeatureLevel::Two {
        propose_result(
            cluster,
            LogCommand::Notification(NotificationCommand::Posted { number }),
        )
        .await;
    }
}

/// Records the webhook's response to a test, so that `notify test` can show it. Feature levels
/// below 3 have no command for this.
async fn record_test_response(cluster: &Cluster, route: &Name, text: String) {
    if cluster.read(Machine::feature_level) >= FeatureLevel::Three {
        propose_result(
            cluster,
            LogCommand::Notification(NotificationCommand::TestResponse {
                route: route.clone(),
                text,
            }),
        )
        .await;
    }
}

/// Records which of a route's recipients the mail server rejects, if that has changed. At feature
/// level 1, this is only logged locally.
async fn record_rejected_recipients(cluster: &Cluster, route: &Name, reason: String) {
    let (level, recorded) = cluster.read(|machine| {
        let record = machine
            .route_stats()
            .find(|(name, _)| *name == route)
            .map(|(_, record)| record);
        (
            machine.feature_level(),
            record.and_then(|record| record.refused).unwrap_or_default(),
        )
    });

    if !reason.is_empty() && recorded != reason {
        tracing::warn!(%route, why = reason, "the mail server rejected some recipients; the others were notified");
    }
    if level >= FeatureLevel::Two && recorded != reason {
        propose_result(
            cluster,
            LogCommand::Notification(NotificationCommand::RecipientsRefused {
                route: route.clone(),
                error: reason,
            }),
        )
        .await;
    }
}

/// Proposes a result, and waits until this node has applied it. Otherwise the notification would
/// appear to be due again.
async fn propose_result(cluster: &Cluster, command: LogCommand) {
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    match cluster
        .propose_with_retry(command, Some(deadline), |_| true)
        .await
    {
        Ok(proposed) => {
            let _ = timeout_at(
                deadline,
                cluster
                    .applied()
                    .wait_for(|applied| *applied >= proposed.log_index),
            )
            .await;
        }
        Err(error) => {
            tracing::debug!(%error, "cannot record the result of a notification; its next delivery will record it")
        }
    }
}
