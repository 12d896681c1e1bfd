//! The shared view of this node's lease. It holds the session under which the node may control
//! devices, and the lease's expiry time on the node's boot clock.
//!
//! This is the time-based part of write fencing. Every bus of a controlled segment calls
//! [`LeaseHandle::check_write_fence`] immediately before it sends a write.
//!
//! Only the session task sets the lease. The segment manager also reads it: it runs buses while
//! there is a session, and disconnects them when the session ends.
//!
//! ```text
//!   session.rs --- set ---> LeaseHandle --- check_write_fence ---> lease check of each bus
//!                             |  ^
//!                     session |  | controlling: the session under which buses run
//!                             v  |
//!                       segment/manager.rs
//! ```
//!
//! This module does not depend on consensus, segments or devices.

use labkeeper_host::clock;
use labkeeper_model::SessionId;
use labkeeper_ownership::Moment;
use labkeeper_ownership::lease::Lease;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A shared handle to this node's lease. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LeaseHandle {
    held: Arc<Mutex<Option<HeldLease>>>,
    session: Arc<watch::Sender<Option<SessionId>>>,
    controlling: Arc<watch::Sender<Option<SessionId>>>,
    expiry_warning: Arc<watch::Sender<u64>>,
}

#[derive(Clone, Copy, Debug)]
struct HeldLease {
    session: SessionId,
    write_until: Moment,
    valid_until: Moment,
}

impl Default for LeaseHandle {
    fn default() -> Self {
        Self {
            held: Arc::default(),
            session: Arc::new(watch::channel(None).0),
            controlling: Arc::new(watch::channel(None).0),
            expiry_warning: Arc::new(watch::channel(0).0),
        }
    }
}

impl LeaseHandle {
    /// Fences a write by the lease: checks that a write may start right now under `session` (A12).
    /// Call it immediately before sending, with no await in between.
    ///
    /// `effect` is how long the write can still take effect at the device. It matters only if it
    /// exceeds the node's write timeout. `condition` is a further check. It runs before the clock
    /// is read, so it may wait for a lock.
    ///
    /// # Errors
    /// Returns the reason if the node has no lease, holds a different session, or the lease could
    /// expire before the write takes effect.
    pub fn check_write_fence(
        &self,
        session: SessionId,
        effect: Duration,
        condition: impl Fn() -> Result<(), String>,
    ) -> Result<(), String> {
        let condition = condition();
        let held = *self.held.lock();

        let Some(held) = held else {
            return Err("this node's lease has ended".into());
        };
        if held.session != session {
            return Err("this node's lease session has changed".into());
        }

        let write_until = held
            .write_until
            .min(held.valid_until.saturating_sub(effect));
        if clock::boot() >= write_until {
            return Err("this node's lease is about to end and was not renewed".into());
        }
        condition
    }

    /// Returns how long the lease lasts without a renewal, or `None` without a session.
    pub fn remaining(&self) -> Option<Duration> {
        let held = *self.held.lock();
        held.map(|held| held.valid_until.saturating_since(clock::boot()))
    }

    /// Returns how long the lease of `session` lasts without a renewal. Returns zero if that
    /// session is not held.
    pub fn remaining_of(&self, session: SessionId) -> Duration {
        let held = self.held.lock().filter(|held| held.session == session);
        held.map_or(Duration::ZERO, |held| {
            held.valid_until.saturating_since(clock::boot())
        })
    }

    /// Subscribes to the session that this node holds.
    pub fn session(&self) -> watch::Receiver<Option<SessionId>> {
        self.session.subscribe()
    }

    /// Subscribes to a counter that increases whenever the lease is about to expire. Subscribers
    /// then write the safe values while writes are still allowed.
    pub fn expiry_warnings(&self) -> watch::Receiver<u64> {
        self.expiry_warning.subscribe()
    }

    /// Publishes the current state of `lease`.
    pub(crate) fn set(&self, lease: &Lease) {
        let held = match (lease.session(), lease.write_until(), lease.valid_until()) {
            (Some(session), Some(write_until), Some(valid_until)) => Some(HeldLease {
                session,
                write_until,
                valid_until,
            }),
            _ => None,
        };
        *self.held.lock() = held;

        let session = held.map(|held| held.session);
        self.session
            .send_if_modified(|before| std::mem::replace(before, session) != session);
    }

    /// Signals that the lease is about to expire.
    pub(crate) fn warn_of_expiry(&self) {
        self.expiry_warning
            .send_modify(|count| *count = count.saturating_add(1));
    }

    /// Publishes the session under which segments are controlled. `None` means that no connection
    /// to a controlled device is open.
    pub(crate) fn set_controlling(&self, session: Option<SessionId>) {
        self.controlling
            .send_if_modified(|before| std::mem::replace(before, session) != session);
    }

    /// Waits until no connection to a controlled device is open. Read-only polling does not count.
    pub(crate) async fn wait_until_disconnected(&self) {
        let mut controlling = self.controlling.subscribe();
        // The sender lives as long as this handle.
        let _ = controlling.wait_for(Option::is_none).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn lease_for_a_minute() -> LeaseHandle {
        let lease_handle = LeaseHandle::default();
        let until = clock::boot().saturating_add(MINUTE);
        *lease_handle.held.lock() = Some(HeldLease {
            session: SessionId(7),
            write_until: until,
            valid_until: until,
        });
        lease_handle
    }

    #[test]
    fn write_that_could_outlast_the_lease_is_fenced() {
        let lease_handle = lease_for_a_minute();
        let is_allowed = |effect| {
            lease_handle
                .check_write_fence(SessionId(7), effect, || Ok(()))
                .is_ok()
        };
        assert_eq!([MINUTE / 2, MINUTE].map(is_allowed), [true, false]);
    }

    #[test]
    fn lease_that_ends_while_the_condition_waits_fences_the_write() {
        let lease_handle = lease_for_a_minute();
        assert_eq!(
            lease_handle.check_write_fence(SessionId(7), Duration::ZERO, || Err("moved".into())),
            Err("moved".into())
        );
        let outlasts_lease = || {
            *lease_handle.held.lock() = None;
            Ok(())
        };
        assert_eq!(
            lease_handle.check_write_fence(SessionId(7), Duration::ZERO, outlasts_lease),
            Err("this node's lease has ended".into())
        );
    }
}
