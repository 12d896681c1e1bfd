//! The last check before a write is sent. Calls the write's guard, and records when the write was
//! checked and sent.
//!
//! ```text
//!              check fails
//!   waiting ───────────────► refused: nothing is sent
//!    │   ▲
//!    │   └─ the socket did not accept the frame: the next attempt checks again
//!    └─ check passes and the socket accepts the frame ─► sent: the device may have received it
//! ```
//!
//! A driver runs the check once the socket can accept the whole frame, and then sends the frame
//! without awaiting anything. Otherwise the lease could expire after the check. With one await in
//! between, half of all writes on an idle host were sent a third of a millisecond after the check.
//! On a loaded host, some were sent 40 ms after it.
//!
//! The caller supplies the guard and the driver supplies the frame, so this module does not depend
//! on leases or sockets.

use crate::clock::Clock;
use labkeeper_model::Timestamp;
use parking_lot::Mutex;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The reason why a check does not allow a write. It has no variants, because every caller reacts
/// in the same way: it sends nothing, and passes the reason on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WriteDenied(String);

impl WriteDenied {
    /// Returns the reason, as a clause for a message.
    pub fn reason(&self) -> &str {
        &self.0
    }
}

impl From<&str> for WriteDenied {
    fn from(reason: &str) -> Self {
        Self(reason.to_owned())
    }
}

impl From<String> for WriteDenied {
    fn from(reason: String) -> Self {
        Self(reason)
    }
}

impl From<WriteDenied> for String {
    fn from(denied: WriteDenied) -> Self {
        denied.0
    }
}

/// Decides whether a write may be sent. It is called immediately before each attempt to send the
/// frame, and must not block.
pub type WriteGuard = Box<dyn Fn() -> Result<(), WriteDenied> + Send>;

/// Returns whether this node's lease still lasts. Unlike the check before a write, it has no safety
/// margin, and does not read the replicated state.
pub type HasLease = Arc<dyn Fn() -> bool + Send + Sync>;

/// Marks a time that is not set yet. The boot clock never reaches this value.
const NOT_SET: u64 = u64::MAX;

/// Further conditions of a write.
#[derive(Default)]
struct Conditions {
    guard: Option<WriteGuard>,
    deadline: Option<Timestamp>,
}

/// The permission to send one write, and the record of whether it was sent. Shared by the waiting
/// caller and the driver.
pub struct SendPermit {
    guard: Mutex<WriteGuard>,
    each_send: Mutex<Conditions>,
    start: Mutex<Conditions>,
    clock: Arc<dyn Clock>,
    has_lease: Option<HasLease>,
    abandoned: AtomicBool,
    refusal: OnceLock<WriteDenied>,
    checked_ns: AtomicU64,
    sent_ns: AtomicU64,
}

impl SendPermit {
    /// Creates the permit for an unsent write. `guard` decides whether it may be sent.
    pub fn new(guard: WriteGuard, clock: Arc<dyn Clock>) -> Self {
        Self {
            guard: Mutex::new(guard),
            each_send: Mutex::default(),
            start: Mutex::default(),
            clock,
            has_lease: None,
            abandoned: AtomicBool::new(false),
            refusal: OnceLock::new(),
            checked_ns: AtomicU64::new(NOT_SET),
            sent_ns: AtomicU64::new(NOT_SET),
        }
    }

    /// Names the lease whose end makes a send late.
    pub(crate) fn under_lease(self, has_lease: HasLease) -> Self {
        Self {
            has_lease: Some(has_lease),
            ..self
        }
    }

    pub(crate) fn has_lease_ended(&self) -> bool {
        self.has_lease
            .as_ref()
            .is_some_and(|has_lease| !has_lease())
    }

    /// Adds conditions that every check applies.
    pub(crate) fn for_each_send(
        self,
        guard: Option<WriteGuard>,
        deadline: Option<Timestamp>,
    ) -> Self {
        Self {
            each_send: Mutex::new(Conditions { guard, deadline }),
            ..self
        }
    }

    /// Adds conditions that apply until [`Self::mark_started`].
    pub(crate) fn for_start(self, guard: Option<WriteGuard>, deadline: Option<Timestamp>) -> Self {
        Self {
            start: Mutex::new(Conditions { guard, deadline }),
            ..self
        }
    }

    /// Records that a step of an action is running.
    pub(crate) fn mark_started(&self) {
        *self.start.lock() = Conditions::default();
    }

    /// Returns the time until the deadline, or the longest duration if there is none.
    pub(crate) fn time_left(&self) -> Duration {
        let deadline = [&self.each_send, &self.start]
            .into_iter()
            .filter_map(|conditions| conditions.lock().deadline)
            .min();
        let Some(deadline) = deadline else {
            return Duration::MAX;
        };

        let left_ns = deadline.0.saturating_sub(self.clock.now().0);
        Duration::from_nanos(left_ns.try_into().unwrap_or(0))
    }

    fn decide(&self) -> Result<(), WriteDenied> {
        // The conditions can wait for the lock of the replicated state, so the lease is checked
        // after them.
        let check = |conditions: &Mutex<Conditions>| {
            conditions
                .lock()
                .guard
                .as_ref()
                .map_or(Ok(()), |guard| guard())
        };
        let conditions = check(&self.each_send).and_then(|()| check(&self.start));

        // The site time has a lock too, so the rest of the time until the deadline is measured on
        // the boot clock.
        let since_ns = self.clock.boot_ns();
        let time_left = self.time_left();

        // `self.guard` is the lease check. If a condition has failed too, the reason of the lease
        // is reported.
        (self.guard.lock())()?;
        conditions?;

        let elapsed = Duration::from_nanos(self.clock.boot_ns().saturating_sub(since_ns));
        if elapsed >= time_left {
            Err("the deadline has passed".into())
        } else {
            Ok(())
        }
    }

    /// Checks whether the frame may be passed to the socket right now. A refusal is final.
    pub fn check(&self) -> bool {
        if self.refusal.get().is_some() {
            return false;
        }

        // Store the time before the guard reads its own clock, so that the recorded time is never
        // later than the checked time.
        self.checked_ns
            .store(self.clock.boot_ns(), Ordering::Release);

        let abandoned = self.abandoned.load(Ordering::Acquire);
        let result = if abandoned {
            Err("the caller stopped waiting".into())
        } else {
            self.decide()
        };

        match result {
            Ok(()) => true,
            Err(reason) => {
                self.refusal.get_or_init(|| reason);
                false
            }
        }
    }

    /// Records that the socket accepted all or part of the frame. Logs a warning if the lease has
    /// ended since the check.
    pub fn mark_sent(&self) {
        let sent_ns = self.clock.boot_ns();
        self.sent_ns.store(sent_ns, Ordering::Release);

        // A freeze just after the send looks the same as one just before it.
        if self.has_lease_ended() {
            let checked_ns = self.checked_ns().unwrap_or(sent_ns);
            tracing::warn!(
                since_check = ?Duration::from_nanos(sent_ns.saturating_sub(checked_ns)),
                remedy = "compare the device with its setpoints, and give it a `fence`",
                "a write may have left after the lease ended"
            );
        }
    }

    /// Records that the write took effect without a frame, so nothing can have left late.
    pub(crate) fn mark_stored(&self) {
        self.sent_ns.store(self.clock.boot_ns(), Ordering::Release);
    }

    /// Records that the caller has stopped waiting. If the write has not been sent yet, it never
    /// will be.
    pub fn abandon(&self) {
        self.abandoned.store(true, Ordering::Release);
    }

    /// Returns whether the device may have received the write.
    pub fn was_sent(&self) -> bool {
        self.sent_ns().is_some()
    }

    /// Returns the guard's reason, if it refused the write.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.get().map(WriteDenied::reason)
    }

    /// Returns the time of the last check, in ns of the boot clock.
    pub fn checked_ns(&self) -> Option<u64> {
        Some(self.checked_ns.load(Ordering::Acquire)).filter(|at| *at != NOT_SET)
    }

    /// Returns when the socket accepted the frame, in ns of the boot clock.
    pub fn sent_ns(&self) -> Option<u64> {
        Some(self.sent_ns.load(Ordering::Acquire)).filter(|at| *at != NOT_SET)
    }
}

impl fmt::Debug for SendPermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let refusal = self.refusal();
        let checked = self.checked_ns();
        let sent = self.sent_ns();
        f.debug_struct("SendPermit")
            .field("refusal", &refusal)
            .field("checked_ns", &checked)
            .field("sent_ns", &sent)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    fn permit_with(guard: impl Fn() -> Result<(), WriteDenied> + Send + 'static) -> SendPermit {
        SendPermit::new(Box::new(guard), Arc::new(SystemClock))
    }

    #[test]
    fn allowed_write_records_check_time_before_send_time() {
        let permit = permit_with(|| Ok(()));
        assert_eq!(
            (permit.checked_ns(), permit.sent_ns(), permit.was_sent()),
            (None, None, false)
        );
        assert!(permit.check());
        assert!(!permit.was_sent(), "the check alone sends nothing");
        permit.mark_sent();
        assert!(permit.was_sent() && permit.checked_ns() <= permit.sent_ns());
        assert_eq!(permit.refusal(), None);
    }

    #[test]
    fn guard_is_called_on_each_check_and_refusal_is_final() {
        let results = Mutex::new(vec![Ok(()), Err("the lease has ended".into()), Ok(())]);
        let permit = permit_with(move || results.lock().remove(0));
        assert!(permit.check());
        assert!(!permit.check());
        assert!(
            !permit.check(),
            "a refusal is final, even if the guard would now allow the write"
        );
        assert_eq!(permit.refusal(), Some("the lease has ended"));
        assert!(!permit.was_sent());
    }

    #[test]
    fn conditions_of_the_start_end_with_it_and_the_others_stay() {
        let blocked =
            || -> Option<WriteGuard> { Some(Box::new(|| Err(WriteDenied::from("blocked")))) };
        let permit = || permit_with(|| Ok(()));
        let past = Some(Timestamp(1));
        for is_started in [false, true] {
            let permits = [
                permit().for_start(blocked(), None),
                permit().for_start(None, past),
                permit().for_each_send(blocked(), None),
                permit().for_each_send(None, past),
            ];
            permits
                .iter()
                .filter(|_| is_started)
                .for_each(SendPermit::mark_started);
            assert_eq!(
                permits.map(|permit| permit.check()),
                [is_started, is_started, false, false]
            );
        }
    }

    #[test]
    fn lease_that_ends_while_the_conditions_are_checked_refuses_the_write() {
        for result in [Ok(()), Err(WriteDenied::from("blocked"))] {
            let has_lease = Arc::new(AtomicBool::new(true));
            let lease = Arc::clone(&has_lease);
            let slow_condition: WriteGuard = Box::new(move || {
                lease.store(false, Ordering::SeqCst);
                result.clone()
            });
            let permit = permit_with(move || {
                if has_lease.load(Ordering::SeqCst) {
                    Ok(())
                } else {
                    Err("the lease has ended".into())
                }
            })
            .for_each_send(Some(slow_condition), None);
            assert!(!permit.check());
            assert_eq!(permit.refusal(), Some("the lease has ended"));
        }
    }

    /// Each reading of the site time takes 10 ns.
    #[derive(Default)]
    struct SlowClock(AtomicU64);

    impl Clock for SlowClock {
        fn now(&self) -> Timestamp {
            Timestamp(self.0.fetch_add(10, Ordering::SeqCst).try_into().unwrap())
        }

        fn boot_ns(&self) -> u64 {
            self.0.load(Ordering::SeqCst)
        }
    }

    #[test]
    fn lease_or_deadline_that_ends_while_the_site_time_is_read_refuses_the_write() {
        for (lease_ns, deadline_ns, refusal) in [
            (11, 11, None),
            (10, 11, Some("no lease")),
            (11, 10, Some("the deadline has passed")),
        ] {
            let clock = Arc::new(SlowClock::default());
            let lease_clock = Arc::clone(&clock);
            let lease_check = move || {
                if lease_clock.boot_ns() < lease_ns {
                    Ok(())
                } else {
                    Err("no lease".into())
                }
            };
            let permit = SendPermit::new(Box::new(lease_check), clock)
                .for_each_send(None, Some(Timestamp(deadline_ns)));
            assert_eq!(
                (permit.check(), permit.refusal()),
                (refusal.is_none(), refusal)
            );
        }
    }

    #[test]
    fn abandoned_write_is_refused() {
        let permit = permit_with(|| Ok(()));
        permit.abandon();
        assert!(!permit.check());
        assert_eq!(permit.refusal(), Some("the caller stopped waiting"));
    }
}
