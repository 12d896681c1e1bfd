//! Builds the supervision subtree of one segment.
//!
//! ```text
//!   cryo
//!   ├── control          takeover, commands
//!   ├── interlocks       evaluates the requirements, and writes safe values when one is violated
//!   ├── alarms           evaluates the alarm conditions
//!   ├── 10.1.0.40:502    one bus per connection; a bus that fails too often is quarantined by itself
//!   └── 10.1.0.41:502
//! ```
//!
//! The buses change with the configuration, so `running.rs` adds and removes them. A child is
//! stopped without a grace period, and a dropped bus resets its connection. At a planned stop, the
//! bus has shut down before that.

use super::alarms;
use super::control;
use super::interlocks;
use super::read_only::ReadOnlySegment;
use super::takeover_span::TakeoverId;
use super::{Buses, Segment};
use labkeeper_drivers::bus::{BusFactory, BusHandle, KeptBus};
use labkeeper_model::site::DeviceSpec;
use labkeeper_supervision::{
    Backoff, ChildError, ChildSpec, Context, MailboxStats, OnGiveUp, Restart, Strategy,
    SupervisorSpec,
};
use std::sync::Arc;
use std::time::Duration;
use tracing::{Instrument as _, Span};

/// The maximum number of restarts of one bus within [`PERIOD`] before it is quarantined. The
/// backoff doubles from [`BACKOFF_MIN`] to [`BACKOFF_MAX`]. A bus that always fails immediately
/// therefore has its 13th failure after 31 to 63 s, well within the period. A bus that fails only
/// occasionally is never quarantined.
const INTENSITY: u32 = 12;
/// The period over which restarts are counted.
const PERIOD: Duration = Duration::from_secs(120);
/// The first delay before a bus is restarted. A crash costs its devices a few polls.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The maximum restart delay.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The backoff is reset after a bus has run this long. It equals the period over which restarts are
/// counted.
const BACKOFF_RESET_AFTER: Duration = PERIOD;

/// Returns the subtree of a controlled segment.
pub fn subtree(segment: &Arc<Segment>) -> ChildSpec {
    let mut children = vec![];
    let name = segment.name.as_str();

    let control = task("control", segment, control::run);
    // The task is transient because it finishes normally when the node stops.
    let restart = Restart::Transient;
    let shutdown = Duration::ZERO;
    let hang_after = Some(control::HANG_AFTER);
    children.push(ChildSpec {
        restart,
        shutdown,
        hang_after,
        ..control
    });

    let interlock_task = task("interlocks", segment, interlocks::run);
    // If this task exceeds the restart limit, the whole segment fails, because safe values would
    // not be enforced.
    let backoff = Some(Backoff {
        min: BACKOFF_MIN,
        max: BACKOFF_MAX,
        stable: BACKOFF_RESET_AFTER,
    });
    let hang_after = Some(interlocks::HANG_AFTER);
    children.push(ChildSpec {
        restart: Restart::Transient,
        shutdown: Duration::ZERO,
        backoff,
        hang_after,
        ..interlock_task
    });

    let detectors = task("alarms", segment, alarms::run);
    // If the alarm task exceeds the restart limit, only that task is quarantined, so that control
    // continues without alarms.
    children.push(ChildSpec {
        restart: Restart::Transient,
        shutdown: Duration::ZERO,
        backoff: Some(Backoff {
            min: BACKOFF_MIN,
            max: BACKOFF_MAX,
            stable: BACKOFF_RESET_AFTER,
        }),
        hang_after: Some(alarms::HANG_AFTER),
        on_give_up: OnGiveUp::Quarantine,
        ..detectors
    });

    segment_supervisor(name, children)
}

/// Returns a task that starts with the newest snapshot. It keeps no old snapshot alive.
fn task<F>(id: &str, segment: &Segment, run: fn(Arc<Segment>, Context) -> F) -> ChildSpec
where
    F: Future<Output = Result<(), ChildError>> + Send + 'static,
{
    let newest = segment.newest.subscribe();
    let takeover = TakeoverId::of(segment);
    ChildSpec::worker(id, move |ctx| {
        let running = newest.borrow().upgrade().map(|segment| run(segment, ctx));
        async { running.ok_or("the segment manager has ended")?.await }.instrument(takeover.span())
    })
}

/// Returns the subtree of a segment that is polled read-only.
pub fn read_only_subtree(name: &str, segment: &ReadOnlySegment) -> ChildSpec {
    segment_supervisor(name, bus_children(&segment.buses))
}

fn segment_supervisor(name: &str, children: Vec<ChildSpec>) -> ChildSpec {
    let spec = SupervisorSpec {
        strategy: Strategy::OneForOne,
        intensity: INTENSITY,
        period: PERIOD,
        children,
    };

    // A segment that keeps failing is quarantined, so that it does not affect the other segments.
    ChildSpec {
        on_give_up: OnGiveUp::Quarantine,
        ..ChildSpec::supervisor(name, spec)
    }
}

fn bus_children(buses: &Buses) -> Vec<ChildSpec> {
    buses
        .iter()
        .map(|(address, bus)| bus_child(address, bus.clone(), None, None))
        .collect()
}

/// Returns the supervised child for a bus. A panic or hang restarts only this bus. A bus that is
/// polled read-only has no `takeover`.
pub(super) fn bus_child(
    address: &str,
    (handle, factory): (BusHandle, BusFactory),
    kept: Option<KeptBus>,
    takeover: Option<TakeoverId>,
) -> ChildSpec {
    let kept = parking_lot::Mutex::new(kept);
    let hang_after = factory.longest_step() * 2;

    let run = move |ctx: Context| {
        let handle = handle.clone();
        let factory = factory.clone();
        let kept = kept.lock().take();
        let span = takeover.as_ref().map_or_else(Span::none, TakeoverId::span);

        async move {
            ctx.mailbox(move || {
                let (depth, capacity, dropped) = handle.mailbox();
                MailboxStats {
                    depth,
                    capacity,
                    dropped,
                }
            });
            ctx.ready();

            let progress = ctx.clone();
            let token = ctx.token().clone();
            let fault = factory
                .task_after(kept, Arc::new(move || progress.progress()))
                .run(token)
                .instrument(span)
                .await;
            fault.map_or(Ok(()), |fault| Err(ChildError::from(fault)))
        }
    };

    ChildSpec {
        // A bus finishes normally when it is shut down or replaced.
        restart: Restart::Transient,
        shutdown: Duration::ZERO,
        backoff: Some(Backoff {
            min: BACKOFF_MIN,
            max: BACKOFF_MAX,
            stable: BACKOFF_RESET_AFTER,
        }),
        hang_after: Some(hang_after),
        on_give_up: OnGiveUp::Quarantine,
        ..ChildSpec::worker(DeviceSpec::bus_name(address), run)
    }
}
