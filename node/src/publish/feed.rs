//! One segment's tags on their way to one broker.
//!
//! ```text
//!   connect, with the will "offline" ─► every tag ─► "online" ─► what changes ─► error: a pause, and from the beginning
//! ```

use super::told::{Shown, Told};
use super::{Trouble, drives};
use labkeeper_drivers::DriverError;
use labkeeper_drivers::mqtt::Outlet;
use labkeeper_field::ownership::context::OwnerContext;
use labkeeper_field::telemetry::filter::Filter;
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_field::telemetry::words;
use labkeeper_host::clock;
use labkeeper_model::site::PublishSpec;
use labkeeper_model::{Name, Selector, TagPath};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// How long changes are gathered: a tag is told ten times a second at most, as to a watcher who names no rate.
const GATHER: Duration = Duration::from_millis(100);
/// After so many of these, which is a second, all tags are looked at: they go stale, come and go without a sample to say so.
const ROUNDS: usize = 10;
/// Pause after a failure: a broker's restart, and no flood in its log.
const AGAIN: Duration = Duration::from_secs(2);

/// The way.
pub(super) struct Feed {
    owner: OwnerContext,
    name: Name,
    to: PublishSpec,
    segment: Name,
    /// Why nothing gets there.
    pub(super) trouble: Trouble,
}

impl Feed {
    pub(super) fn new(owner: OwnerContext, name: Name, to: PublishSpec, segment: Name) -> Self {
        Self { owner, name, to, segment, trouble: Trouble::default() }
    }

    /// Whether it leads there. Which tags are wanted it follows by itself.
    pub(super) fn leads(&self, to: &PublishSpec) -> bool {
        (&to.mqtt, &to.prefix, &to.login) == (&self.to.mqtt, &self.to.prefix, &self.to.login)
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self: Arc<Self>) {
        let mut told = Told::new(self.to.prefix.clone());
        loop {
            let Err(error) = self.publish(&mut told).await;
            let why = words::fit(&format!("publish.{}: {error}", self.name)).to_string();
            if self.trouble.send_replace(Some(why.clone())).as_ref() != Some(&why) {
                tracing::warn!(segment = %self.segment, why, "tags are not published; it is tried again");
            }
            told.doubt();
            tokio::time::sleep(AGAIN).await;
        }
    }

    async fn publish(&self, told: &mut Told) -> Result<Infallible, DriverError> {
        let Self { owner, name, to, segment, trouble } = self;
        let (role, status) = (format!("{segment}:{name}"), format!("{}/{segment}", to.prefix));
        let mut outlet = Outlet::open(to, &owner.mqtt, &role, status, || drives(owner, segment)).await?;
        let changes = owner.latest.subscribe(Filter::by_selectors(Selector::parse(segment.as_str()).into_iter().collect()));
        outlet.retain(&self.news(told, self.wanted().iter())).await?;
        outlet.announce().await?;
        trouble.send_replace(None);
        loop {
            let wanted = self.wanted();
            outlet.retain(&told.keep_only(&wanted)).await?;
            outlet.retain(&self.news(told, wanted.iter())).await?;
            for _ in 0..ROUNDS {
                outlet.rest(GATHER).await?;
                let changed = owner.latest.rows(&changes.take());
                let news = self.news(told, changed.iter().map(|(_, tag, _)| tag).filter(|tag| wanted.contains(*tag)));
                outlet.retain(&news).await?;
            }
        }
    }

    fn wanted(&self) -> BTreeSet<TagPath> {
        let site = self.owner.cluster.read(|machine| Arc::clone(machine.site()));
        let globs = &site.publish.get(&self.name).unwrap_or(&self.to).tags;
        let globs: Vec<_> = globs.iter().filter_map(|glob| Selector::parse(glob).ok()).collect();
        let tags = site.devices.iter().filter(|(_, device)| device.segment == self.segment).flat_map(|(name, device)| {
            device.tags.iter().filter(|(_, tag)| tag.access.is_readable()).map(|(tag, _)| TagPath::new(&self.segment, name, tag))
        });
        tags.filter(|tag| globs.is_empty() || globs.iter().any(|glob| glob.matches(tag))).collect()
    }

    /// The messages that are due about these tags. They are put together outside the replicated state, which must not wait for that.
    fn news<'t>(&self, told: &mut Told, tags: impl Iterator<Item = &'t TagPath>) -> Vec<(String, String)> {
        let OwnerContext { cluster, latest, me, .. } = &self.owner;
        let shown: Vec<_> = cluster.read(|machine| {
            let readings = Readings { machine, latest, is_heard: &|node| node == *me, now: clock::now() };
            let show = |path: &'t TagPath| {
                let (device, tag) = machine.site().tag(path)?;
                let sample = readings.sample(path, device);
                Some((path, Shown::new(tag, readings.why(path, sample.quality), sample)))
            };
            tags.filter_map(show).collect()
        });
        shown.into_iter().filter_map(|(tag, shown)| told.tell(tag, shown)).collect()
    }
}
