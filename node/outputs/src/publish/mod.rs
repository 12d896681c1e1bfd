//! Publishes the tags of the segments that this node controls to MQTT brokers. There is one
//! connection per segment and broker, so that each segment has its own last will.
//!
//! A slow or unreachable broker blocks nothing and has no queue. When it recovers, it receives the
//! latest value of each tag.

mod publisher;
mod retained;

use labkeeper_field::segment::context::OwnerContext;
use labkeeper_host::task::spawn;
use labkeeper_machine::Ownership;
use labkeeper_model::{Name, NodeId, SessionId};
use labkeeper_supervision::{ChildError, Context};
use publisher::SegmentPublisher;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// How often to check which segments this node controls. It is a tenth of the takeover time.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Holds the current publishing error, if any.
pub type PublishErrorSender = watch::Sender<Option<String>>;
/// The current error of each MQTT publisher that fails.
pub type PublishErrors = BTreeMap<Name, String>;

/// Starts and stops the publishers until the task is cancelled.
pub async fn run(
    owner: OwnerContext,
    errors: watch::Sender<PublishErrors>,
    ctx: Context,
) -> Result<(), ChildError> {
    let mut running: BTreeMap<(Name, Name), (Arc<SegmentPublisher>, AbortOnDropHandle<()>)> =
        BTreeMap::new();
    ctx.ready();

    while ctx
        .token()
        .run_until_cancelled(sleep(CHECK_INTERVAL))
        .await
        .is_some()
    {
        ctx.progress();
        let site = owner.cluster.read(|machine| Arc::clone(machine.site()));
        running.retain(|(name, segment), (publisher, _)| {
            site.publish
                .get(name)
                .is_some_and(|spec| publisher.has_same_target(spec))
                && controls(&owner, segment)
        });

        for (name, spec) in site.publish.iter().filter(|(_, spec)| spec.epics.is_none()) {
            for segment in site
                .segments
                .keys()
                .filter(|segment| controls(&owner, segment))
            {
                let (_, task) = running
                    .entry((name.clone(), segment.clone()))
                    .or_insert_with(|| {
                        let publisher = Arc::new(SegmentPublisher::new(
                            owner.clone(),
                            name.clone(),
                            spec.clone(),
                            segment.clone(),
                        ));
                        (
                            publisher.clone(),
                            AbortOnDropHandle::new(spawn(publisher.run())),
                        )
                    });
                if task.is_finished() {
                    return Ok(task.await?);
                }
            }
        }

        let failing = running.iter().filter_map(|((name, _), (publisher, _))| {
            Some((name.clone(), publisher.last_error.borrow().clone()?))
        });
        errors.send_replace(failing.collect());
    }

    Ok(())
}

/// Checks whether this node owns the segment right now, according to both the log and its lease.
fn controls(owner: &OwnerContext, segment: &Name) -> bool {
    let ownership = owner
        .cluster
        .read(|machine| machine.ownership(segment.as_str()));
    has_valid_grant(owner.me, &ownership, |session| {
        owner.lease_handle.remaining_of(session)
    })
}

/// Checks that the segment is granted to `me`, and that the lease of the grant's own session is
/// valid. Any other lease is not enough: a node that resumes after a freeze may open a new session
/// before its replica shows that it has lost the segment.
fn has_valid_grant(
    me: NodeId,
    ownership: &Ownership,
    lease_remaining: impl Fn(SessionId) -> Duration,
) -> bool {
    ownership.owner == Some(me) && !lease_remaining(ownership.session).is_zero()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_owner_with_a_new_session_and_an_outdated_replica_does_not_publish() {
        let ownership = Ownership {
            owner: Some(NodeId(1)),
            session: SessionId(7),
            ..Ownership::default()
        };
        let publishes = |me: u64, leased_session: u64| {
            has_valid_grant(NodeId(me), &ownership, |session| {
                Duration::from_secs(u64::from(session == SessionId(leased_session)))
            })
        };
        assert_eq!(
            [publishes(1, 7), publishes(1, 8), publishes(2, 7)],
            [true, false, false]
        );
    }
}
