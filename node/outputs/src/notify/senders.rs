//! Hands a message to the webhook or to the mail server of a route.

use super::batcher::MessageBatcher;
use super::message::{Message, Urgency};
use super::recipients::RecipientTracker;
use super::report::record_test_response;
use super::uplink::Uplink;
use super::webhook::{Endpoint, PostError, Webhooks, decrypt_url};
use super::{NotifyContext, mail};
use labkeeper_model::Name;
use labkeeper_model::site::{HeaderSource, MailSpec, RouteSpec, Webhook};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Semaphore;

/// The maximum number of concurrent webhook requests for each urgency of a route. If a server does
/// not respond, 1,000 requests of 10 s each take about twenty minutes. Mail needs no limit, because
/// it is batched.
const CONCURRENT_POSTS_MAX: usize = 8;

/// The webhook and mail senders. They are replaced when this node loses leadership.
pub(super) struct Senders {
    pub(super) context: NotifyContext,
    webhooks: Arc<Webhooks>,
    /// Limits the concurrent webhook requests of each route.
    post_limits: Mutex<BTreeMap<(Name, Urgency), Arc<Semaphore>>>,
    post_uplink: Uplink,
    mail_uplink: Uplink,
    pub(super) posts: MessageBatcher<Name, Result<(), PostError>>,
    pub(super) mails: MessageBatcher<(Name, RecipientTracker), MailResult>,
    /// The rejection of each route's last mail. The notification about that failure inherits it, so
    /// a wrong password is not tried again.
    rejections: Mutex<BTreeMap<Name, RecipientTracker>>,
}

/// The result of sending a mail, and the updated recipient state. `Ok` lists the permanently
/// rejected recipients. `Err` is the reason for a retry.
pub(super) type MailResult = (Result<Vec<String>, String>, RecipientTracker);

impl Senders {
    pub(super) fn new(context: &NotifyContext, webhooks: &Arc<Webhooks>) -> Arc<Self> {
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

    pub(super) async fn post(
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
                    .entry((route.clone(), message.urgency()))
                    .or_insert_with(|| Arc::new(Semaphore::new(CONCURRENT_POSTS_MAX))),
            )
        };
        // The semaphore is never closed, so `acquire` cannot fail.
        let _permit = limit.acquire().await;

        let endpoint = self.endpoint(webhook, spec)?;
        let replacing = message.replacing_body(spec)?;
        let body = message.body(spec)?;
        let key = message.key.clone();
        let webhooks = Arc::clone(&self.webhooks);
        let request = async move {
            if let Some(replacing) = replacing {
                webhooks
                    .post(&endpoint, &format!("{key}#replaced"), replacing)
                    .await?;
            }
            webhooks.post(&endpoint, &key, body).await
        };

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
        let url = decrypt_url(&self.context.cluster, webhook)?;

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
            is_form: spec.form,
        })
    }

    pub(super) fn rejections(&self) -> MutexGuard<'_, BTreeMap<Name, RecipientTracker>> {
        self.rejections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn mail(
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
