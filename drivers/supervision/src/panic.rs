//! Catches a panic together with its message, location and backtrace.
//!
//! The unwind payload contains only the message. Only the panic hook sees the location and the
//! backtrace, so one hook is installed for the process. It runs on the panicking thread before
//! unwinding. If the thread is inside [`catch`], the hook stores the details in the thread's
//! [`CATCH_STATE`]. Any other panic is passed to the previous hook.
//!
//! This module does not depend on children or tasks.

use crate::exit::Panic;
use std::any::Any;
use std::backtrace::Backtrace;
use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

/// The state that the hook shares with [`catch`].
enum CatchState {
    /// The thread is not inside `catch`.
    Outside,
    /// The thread is inside `catch`. Holds its most recent panic.
    Inside(Option<Panic>),
}

thread_local! {
    static CATCH_STATE: RefCell<CatchState> = const { RefCell::new(CatchState::Outside) };
}

static CAPTURES_BACKTRACES: AtomicBool = AtomicBool::new(true);

/// Sets whether a child's [`Panic`] gets a backtrace, for the whole process. By default it does.
///
/// Capturing the frames takes microseconds with GCC's unwinder, and milliseconds in a large program
/// with LLVM's. That one looks up the address after a call that never returns, misses its index,
/// and scans all unwind tables. A program that shows no backtraces restarts its children sooner
/// without them.
pub fn set_capture_backtraces(is_enabled: bool) {
    CAPTURES_BACKTRACES.store(is_enabled, Ordering::Relaxed);
}

/// Installs the hook, once per process.
pub(crate) fn install_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !capture(info) {
                previous(info);
            }
        }));
    });
}

/// Stores the panic if the thread is inside `catch`. Returns whether reporting it can be left to
/// `catch` and its caller.
///
/// A second panic within one `catch` is stored, but must also be reported immediately. It may come
/// from a destructor during unwinding, which aborts the process.
fn capture(info: &PanicHookInfo<'_>) -> bool {
    if !CATCH_STATE
        .try_with(|state| matches!(*state.borrow(), CatchState::Inside(_)))
        .unwrap_or(false)
    {
        return false;
    }

    let location = info.location().map(ToString::to_string);
    let has_backtrace = CAPTURES_BACKTRACES.load(Ordering::Relaxed);
    let captured = Panic {
        message: message(info.payload()),
        location,
        backtrace: has_backtrace.then(Backtrace::force_capture),
    };

    match CATCH_STATE.replace(CatchState::Inside(Some(captured))) {
        CatchState::Outside | CatchState::Inside(None) => true,
        CatchState::Inside(Some(_)) => false,
    }
}

/// Runs `f` and converts a panic into an error.
///
/// After a panic, the caller must drop everything that `f` modified, because it may be
/// inconsistent.
pub(crate) fn catch<T>(f: impl FnOnce() -> T) -> Result<T, Panic> {
    let outer = CATCH_STATE.replace(CatchState::Inside(None));
    let outcome = panic::catch_unwind(AssertUnwindSafe(f));
    let captured = match CATCH_STATE.replace(outer) {
        CatchState::Inside(captured) => captured,
        CatchState::Outside => None,
    };

    match outcome {
        Ok(value) => {
            if let Some(panic) = captured {
                // `f` caught the panic itself. The hook suppressed the output, so this is the only
                // report.
                tracing::warn!(
                    message = panic.message,
                    location = panic.location,
                    "a task caught its own panic"
                );
            }
            Ok(value)
        }
        // A resumed panic bypasses the hook, so the message is taken from its payload.
        Err(payload) => Err(captured.unwrap_or_else(|| Panic {
            message: message(&*payload),
            location: None,
            backtrace: None,
        })),
    }
}

fn message(payload: &(dyn Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("a panic without a message").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_is_caught_with_message_location_and_backtrace() {
        install_hook();
        let number = 7;
        let line = line!() + 1;
        let caught = catch(|| panic!("number {number}")).unwrap_err();
        assert_eq!(caught.message, "number 7");
        let location = caught.location.unwrap();
        assert!(
            location.contains(&format!("panic.rs:{line}:")),
            "{location}"
        );
        assert!(
            caught
                .backtrace
                .unwrap()
                .to_string()
                .contains("panic_is_caught"),
            "the backtrace names this test"
        );
    }

    #[test]
    fn a_resumed_panic_keeps_its_message() {
        install_hook();
        let caught = catch(|| panic::resume_unwind(Box::new("from elsewhere"))).unwrap_err();
        assert_eq!(
            (caught.message.as_str(), caught.location),
            ("from elsewhere", None)
        );
    }

    #[test]
    fn nested_catch_returns_only_its_own_panic() {
        install_hook();
        let inner = catch(|| catch(|| panic!("inner")).unwrap_err().message);
        assert_eq!(inner.unwrap(), "inner");
        let outer: Result<(), Panic> = catch(|| {
            let _: Result<(), Panic> = catch(|| panic!("inner"));
            panic!("outer")
        });
        assert_eq!(outer.unwrap_err().message, "outer");
    }
}
