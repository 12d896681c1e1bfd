//! Tells MQTT brokers the tags of the segments that this node drives: one connection for each segment and broker, so that each segment
//! has a will of its own.
//!
//! A broker that is slow or gone holds up nobody, and has no queue: it gets the latest of each tag when it listens again.

mod feed;
mod told;

use feed::Feed;
use labkeeper_field::ownership::context::OwnerContext;
use labkeeper_model::Name;
use labkeeper_supervision::{ChildError, Context};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// How often it is looked what this node drives: a tenth of a takeover.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Why tags are not published, if some are not.
pub(crate) type Trouble = watch::Sender<Option<String>>;

/// Runs until it is told to end.
///
/// # Errors
/// A feed has panicked.
pub(crate) async fn run(owner: OwnerContext, trouble: Trouble, actor: Context) -> Result<(), ChildError> {
    let mut running: BTreeMap<(Name, Name), (Arc<Feed>, AbortOnDropHandle<()>)> = BTreeMap::new();
    actor.ready();
    while actor.token().run_until_cancelled(sleep(LOOK_EVERY)).await.is_some() {
        actor.progress();
        let site = owner.cluster.read(|machine| Arc::clone(machine.site()));
        running.retain(|(name, segment), (feed, _)| site.publish.get(name).is_some_and(|to| feed.leads(to)) && drives(&owner, segment));
        for (name, to) in &site.publish {
            for segment in site.segments.keys().filter(|segment| drives(&owner, segment)) {
                let (_, task) = running.entry((name.clone(), segment.clone())).or_insert_with(|| {
                    let feed = Arc::new(Feed::new(owner.clone(), name.clone(), to.clone(), segment.clone()));
                    (feed.clone(), AbortOnDropHandle::new(tokio::spawn(feed.run())))
                });
                if task.is_finished() {
                    return Ok(task.await?);
                }
            }
        }
        trouble.send_replace(running.values().find_map(|(feed, _)| feed.trouble.borrow().clone()));
    }
    Ok(())
}

/// Whether the segment is this node's at this very moment, by the log and by the lease.
fn drives(owner: &OwnerContext, segment: &Name) -> bool {
    let has_lease = owner.tenure.remaining().is_some_and(|left| !left.is_zero());
    has_lease && owner.cluster.read(|machine| machine.ownership(segment.as_str()).owner == Some(owner.me))
}
