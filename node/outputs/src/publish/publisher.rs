//! Publishes one segment's tags to one broker.
//!
//! ```text
//!   connect with last will "offline" ─► all tags ─► "online" ─► changes ─► on error: wait, then start again
//! ```

use super::retained::{RetainedMessages, TagSnapshot};
use super::{PublishErrorSender, controls};
use labkeeper_drivers::DriverError;
use labkeeper_drivers::mqtt::RetainedPublisher;
use labkeeper_field::segment::context::OwnerContext;
use labkeeper_field::telemetry::device_message;
use labkeeper_field::telemetry::filter::Filter;
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_host::clock;
use labkeeper_model::site::PublishSpec;
use labkeeper_model::{Name, Selector, TagPath};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// How long changes are collected. A tag is published at most ten times per second, which is also
/// the default rate for watchers.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// The number of batches between scans of all tags, which gives one scan per second. Tags can go
/// stale, appear or disappear without a new sample.
const BATCHES_PER_SCAN: usize = 10;
/// The delay after a failure. It lets a broker restart, and does not flood its log.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The publisher for one segment and one broker.
pub(super) struct SegmentPublisher {
    owner: OwnerContext,
    name: Name,
    spec: PublishSpec,
    segment: Name,
    /// The current error, if publishing is failing.
    pub(super) last_error: PublishErrorSender,
}

impl SegmentPublisher {
    pub(super) fn new(owner: OwnerContext, name: Name, spec: PublishSpec, segment: Name) -> Self {
        Self {
            owner,
            name,
            spec,
            segment,
            last_error: PublishErrorSender::default(),
        }
    }

    /// Checks whether `spec` has the same broker, prefix and login. A change of the tag selection
    /// needs no restart.
    pub(super) fn has_same_target(&self, spec: &PublishSpec) -> bool {
        (&spec.mqtt, &spec.prefix, &spec.login)
            == (&self.spec.mqtt, &self.spec.prefix, &self.spec.login)
    }

    /// Publishes, and reconnects after errors, until the future is dropped.
    pub(super) async fn run(self: Arc<Self>) {
        let mut retained = RetainedMessages::new(self.spec.prefix.clone());
        loop {
            let Err(error) = self.publish(&mut retained).await;
            let reason =
                device_message::sanitize(&format!("publish.{}: {error}", self.name)).to_string();
            if self.last_error.send_replace(Some(reason.clone())).as_ref() != Some(&reason) {
                tracing::warn!(segment = %self.segment, why = reason, "publishing to MQTT failed; will retry");
            }

            retained.invalidate();
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn publish(&self, retained: &mut RetainedMessages) -> Result<Infallible, DriverError> {
        let Self {
            owner,
            name,
            spec,
            segment,
            last_error,
        } = self;
        let role = format!("{segment}:{name}");
        let status_topic = format!("{}/{segment}", spec.prefix);
        let mut connection =
            RetainedPublisher::open(spec, &owner.mqtt, &role, status_topic, || {
                controls(owner, segment)
            })
            .await?;

        let changes = owner.latest.subscribe(Filter::by_selectors(
            Selector::parse(segment.as_str()).into_iter().collect(),
        ));
        connection
            .retain(&self.due_messages(retained, self.selected_tags().iter()))
            .await?;
        connection.publish_online().await?;
        last_error.send_replace(None);

        loop {
            let selected = self.selected_tags();
            connection.retain(&retained.keep_only(&selected)).await?;
            connection
                .retain(&self.due_messages(retained, selected.iter()))
                .await?;

            for _ in 0..BATCHES_PER_SCAN {
                connection.idle_for(BATCH_INTERVAL).await?;
                let changed = owner.latest.rows(&changes.take());
                let messages = self.due_messages(
                    retained,
                    changed
                        .iter()
                        .map(|(_, tag, _)| tag)
                        .filter(|tag| selected.contains(*tag)),
                );
                connection.retain(&messages).await?;
            }
        }
    }

    fn selected_tags(&self) -> BTreeSet<TagPath> {
        let site = self
            .owner
            .cluster
            .read(|machine| Arc::clone(machine.site()));
        let globs = &site.publish.get(&self.name).unwrap_or(&self.spec).tags;
        let globs: Vec<_> = globs
            .iter()
            .filter_map(|glob| Selector::parse(glob).ok())
            .collect();

        let tags = site
            .devices
            .iter()
            .filter(|(_, device)| device.segment == self.segment)
            .flat_map(|(name, device)| {
                device
                    .tags
                    .iter()
                    .filter(|(_, tag)| tag.access.is_readable())
                    .map(|(tag, _)| TagPath::new(&self.segment, name, tag))
            });
        tags.filter(|tag| globs.is_empty() || globs.iter().any(|glob| glob.matches(tag)))
            .collect()
    }

    /// Returns the messages that are due for these tags. They are serialized after the lock on the
    /// replicated state is released, so that serialization does not delay state updates.
    fn due_messages<'t>(
        &self,
        retained: &mut RetainedMessages,
        tags: impl Iterator<Item = &'t TagPath>,
    ) -> Vec<(String, String)> {
        let OwnerContext {
            cluster,
            latest,
            me,
            ..
        } = &self.owner;
        let snapshot: Vec<_> = cluster.read(|machine| {
            let readings = Readings {
                machine,
                latest,
                is_reachable: &|node| node == *me,
                now: clock::now(),
            };
            let take_snapshot = |path: &'t TagPath| {
                let (device, tag) = machine.site().tag(path)?;
                let sample = readings.sample(path, device);
                Some((
                    path,
                    TagSnapshot::new(tag, readings.quality_message(path, sample.quality), sample),
                ))
            };
            tags.filter_map(take_snapshot).collect()
        });

        snapshot
            .into_iter()
            .filter_map(|(tag, snapshot)| retained.update(tag, snapshot))
            .collect()
    }
}
