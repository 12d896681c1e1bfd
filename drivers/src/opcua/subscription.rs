//! The subscription of one session. It retries refused monitors, replaces a subscription that has
//! stopped, and reports each loss of changes.

use super::connection::{Connection, attribute};
use crate::driver::{DriverError, Pushed};
use crate::undelivered::Undelivered;
use crate::variable::BusTags;
use opcua::client::{MonitoredItemMap, OnSubscriptionNotificationCore};
use opcua::types::{
    AttributeId, DataChangeNotification, DataValue, ExtensionObject, MonitoredItemCreateRequest,
    MonitoringMode, MonitoringParameters, NodeId, NotificationMessage, TimestampsToReturn,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// How often the server sends the changes of monitored tags.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);
/// How often the server is asked to sample a monitored tag. Few PLCs have a shorter cycle.
const SAMPLING_INTERVAL_MS: f64 = 10.0;
/// The publish intervals after which a silent subscription sends a keep-alive. Either side gives up
/// after three times as many.
const KEEP_ALIVE_INTERVALS: u32 = 30;
/// The longest silence that is accepted, whatever intervals the server has chosen. The library
/// abandons a publish request after a minute.
const SILENCE_MAX: Duration = Duration::from_secs(180);
/// The changes of one tag that the server keeps between two messages. They cover a message that is
/// late by the default timeout.
const SERVER_QUEUE_LEN: u32 = 100;
/// The most messages that wait for the bus. They cover a request that takes 10 s.
const MESSAGES_MAX: usize = 100;
/// The pause before refused monitors are requested again. The session of a dead owner may use up
/// the server's monitors for 10 s.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

struct Inbox(mpsc::Sender<NotificationMessage>);

impl OnSubscriptionNotificationCore for Inbox {
    fn on_subscription_notification(
        &mut self,
        message: NotificationMessage,
        _: MonitoredItemMap<'_>,
    ) {
        // Ignore the error: the sequence number of the next message shows the loss.
        let _ = self.0.try_send(message);
    }
}

/// A subscription that the server has created.
struct Active {
    id: u32,
    messages: mpsc::Receiver<NotificationMessage>,
    /// For each client handle, the tag's position and the server's id of its monitor.
    monitors: BTreeMap<u32, (usize, u32)>,
    last_handle: u32,
    next_number: Option<u32>,
    received_at: Instant,
    silence_max: Duration,
    undelivered: Undelivered<usize>,
}

impl Active {
    /// Returns the changes in a message, each with the position of its tag.
    fn changes(&self, notifications: Vec<ExtensionObject>) -> Vec<(usize, DataValue)> {
        let items = notifications
            .into_iter()
            .filter_map(|data| {
                data.into_inner_as::<DataChangeNotification>()?
                    .monitored_items
            })
            .flatten();
        items
            .filter_map(|item| Some((self.monitors.get(&item.client_handle)?.0, item.value)))
            .collect()
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        while let Ok(message) = self.messages.try_recv() {
            for (position, _) in self.changes(message.notification_data.unwrap_or_default()) {
                self.undelivered.add(position, 1);
            }
        }
    }
}

/// Tags are identified by their positions in [`BusTags`].
pub(super) struct Subscription {
    monitored: BTreeSet<usize>,
    active: Option<Active>,
    /// The id of a subscription that has yet to be deleted.
    abandoned: Option<u32>,
    /// The tags that lack their monitor, each with the cause.
    missing: BTreeMap<usize, String>,
    is_missing_reported: bool,
    /// The tags that may have lost changes since the last report.
    dropped: BTreeSet<usize>,
    retry_at: Instant,
    undelivered: Undelivered<usize>,
}

impl Subscription {
    pub(super) fn new(tags: &BusTags, undelivered: Undelivered<usize>) -> Self {
        Self {
            monitored: tags.monitored().collect(),
            active: None,
            abandoned: None,
            missing: tags
                .monitored()
                .map(|position| (position, String::new()))
                .collect(),
            is_missing_reported: false,
            dropped: BTreeSet::new(),
            retry_at: Instant::now(),
            undelivered,
        }
    }

    /// Changes to the tags of a new bus. `kept` has the old and the new position of those that keep
    /// their monitors. The others are deleted.
    pub(super) async fn replace_tags(
        &mut self,
        connection: &mut Connection,
        tags: &BusTags,
        kept: &BTreeMap<usize, usize>,
        undelivered: Undelivered<usize>,
    ) -> Result<(), DriverError> {
        *self = Self {
            active: self.active.take(),
            abandoned: self.abandoned,
            ..Self::new(tags, undelivered)
        };

        let Some(active) = &mut self.active else {
            return Ok(());
        };
        active.undelivered = self.undelivered.clone();

        let mut obsolete = vec![];
        for (handle, (from, id)) in std::mem::take(&mut active.monitors) {
            if let Some(to) = kept.get(&from) {
                active.monitors.insert(handle, (*to, id));
                self.missing.remove(to);
            } else {
                obsolete.push(id);
            }
        }

        let session = Arc::clone(&connection.session);
        for batch in obsolete.chunks(connection.nodes_per_request) {
            // Ignore a refusal: the changes of an unknown handle are discarded.
            let _ = connection
                .request(session.delete_monitored_items(active.id, batch))
                .await?;
        }

        Ok(())
    }

    /// Requests the missing monitors, if that is due.
    pub(super) async fn complete(
        &mut self,
        connection: &mut Connection,
        nodes: &[Result<NodeId, String>],
    ) -> Result<(), DriverError> {
        let session = Arc::clone(&connection.session);
        if let Some(id) = self.abandoned.take() {
            // Ignore a refusal: the server may have deleted it already.
            let _ = connection.request(session.delete_subscription(id)).await?;
        }

        if self.missing.is_empty() || Instant::now() < self.retry_at {
            return Ok(());
        }

        self.retry_at = Instant::now() + RETRY_PAUSE;
        self.is_missing_reported = false;
        if self.active.is_none() {
            self.create(connection).await?;
        }
        let Some(active) = &mut self.active else {
            return Ok(());
        };

        let mut wanted = vec![];
        for (position, cause) in &mut self.missing {
            match &nodes[*position] {
                Ok(node) => {
                    // The library replaces a handle of 0.
                    active.last_handle = active.last_handle % u32::MAX + 1;
                    wanted.push((*position, active.last_handle, node));
                }
                Err(reason) => cause.clone_from(reason),
            }
        }

        for batch in wanted.chunks(connection.nodes_per_request) {
            let items = batch
                .iter()
                .map(|(_, handle, node)| item(*handle, node))
                .collect();
            let created = connection
                .request(session.create_monitored_items(
                    active.id,
                    TimestampsToReturn::Source,
                    items,
                ))
                .await?;

            let statuses = created.map_or_else(
                |status| vec![(status, 0); batch.len()],
                |items| {
                    items
                        .iter()
                        .map(|item| (item.result.status_code, item.result.monitored_item_id))
                        .collect()
                },
            );
            for ((position, handle, _), (status, id)) in batch.iter().zip(statuses) {
                if status.is_bad() {
                    self.missing.insert(
                        *position,
                        format!("the server refused the monitor with {}", status.sub_code()),
                    );
                } else {
                    self.missing.remove(position);
                    active.monitors.insert(*handle, (*position, id));
                }
            }
        }

        Ok(())
    }

    async fn create(&mut self, connection: &mut Connection) -> Result<(), DriverError> {
        let session = Arc::clone(&connection.session);
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        let create = session.create_subscription(
            PUBLISH_INTERVAL,
            3 * KEEP_ALIVE_INTERVALS,
            KEEP_ALIVE_INTERVALS,
            0,
            0,
            true,
            Inbox(sender),
        );

        match connection.request(create).await? {
            Ok(id) => {
                let state = session.subscription_state().lock();
                let granted = state.get(id).map(|granted| {
                    granted
                        .publishing_interval()
                        .saturating_mul(granted.max_keep_alive_count())
                });
                let silence_max = 3 * granted
                    .unwrap_or_default()
                    .clamp(PUBLISH_INTERVAL * KEEP_ALIVE_INTERVALS, SILENCE_MAX / 3);
                self.active = Some(Active {
                    id,
                    messages,
                    monitors: BTreeMap::new(),
                    last_handle: 0,
                    next_number: None,
                    received_at: Instant::now(),
                    silence_max,
                    undelivered: self.undelivered.clone(),
                });
            }
            Err(status) => self.fail(&format!(
                "the server refused the subscription with {}",
                status.sub_code()
            )),
        }

        Ok(())
    }

    fn fail(&mut self, cause: &str) {
        self.abandoned = self.active.take().map(|active| active.id);
        self.missing = self
            .monitored
            .iter()
            .map(|position| (*position, cause.to_owned()))
            .collect();
        self.is_missing_reported = false;
    }

    /// Waits for changes, or until [`Self::take_reports`] has news. Cancel safe.
    pub(super) async fn next_changes(
        &mut self,
        connection: &mut Connection,
    ) -> Result<Vec<(usize, DataValue)>, DriverError> {
        if !self.is_missing_reported {
            return Ok(vec![]);
        }
        let Some(active) = &mut self.active else {
            return Err(connection.run().await);
        };

        let message = tokio::select! {
            biased;
            message = active.messages.recv() => message,
            ended = connection.run() => return Err(ended),
            () = sleep_until(active.received_at + active.silence_max) => active.messages.try_recv().ok(),
        };

        let Some(NotificationMessage {
            sequence_number,
            notification_data,
            ..
        }) = message
        else {
            self.dropped.clone_from(&self.monitored);
            self.fail("the subscription has stopped");
            return Ok(vec![]);
        };

        active.received_at = Instant::now();
        // A keep-alive has the number of the next message. After the largest number comes 1 (Part
        // 4, Subscription model).
        let notifications = notification_data.unwrap_or_default();
        let next_number = sequence_number
            .checked_add((!notifications.is_empty()).into())
            .unwrap_or(1);
        if sequence_number != 0
            && active
                .next_number
                .replace(next_number)
                .is_some_and(|expected| sequence_number > expected)
        {
            self.dropped.clone_from(&self.monitored);
        }

        let changes = active.changes(notifications);
        self.dropped.extend(
            changes
                .iter()
                .filter(|(_, value)| value.status().overflow())
                .map(|(position, _)| *position),
        );

        // Some servers do not mark an overflow, so a full queue counts as one.
        let mut counts: BTreeMap<usize, u32> = BTreeMap::new();
        changes
            .iter()
            .for_each(|(position, _)| *counts.entry(*position).or_default() += 1);
        self.dropped.extend(
            counts
                .into_iter()
                .filter(|(_, count)| *count == SERVER_QUEUE_LEN)
                .map(|(position, _)| position),
        );

        Ok(changes)
    }

    /// Returns the news about missing monitors and lost changes.
    pub(super) fn take_reports(&mut self, tags: &BusTags) -> Vec<Pushed> {
        let mut reports = tags.dropped(
            std::mem::take(&mut self.dropped)
                .into_iter()
                .map(|position| (position, 0)),
        );
        if !std::mem::replace(&mut self.is_missing_reported, true) {
            reports.extend(tags.unmonitored(&self.missing));
        }
        reports
    }
}

fn item(client_handle: u32, node: &NodeId) -> MonitoredItemCreateRequest {
    let parameters = MonitoringParameters {
        client_handle,
        sampling_interval: SAMPLING_INTERVAL_MS,
        queue_size: SERVER_QUEUE_LEN,
        discard_oldest: true,
        ..Default::default()
    };
    MonitoredItemCreateRequest::new(
        attribute(node.clone(), AttributeId::Value),
        MonitoringMode::Reporting,
        parameters,
    )
}
