//! Retries during a shortage of file descriptors. A failed write to the log stops the node. But a
//! file that could not be opened has not been changed, so it is safe to try again.

use std::io;
use std::time::Duration;

/// Linux's `ENFILE` (the system has too many open files) and `EMFILE` (the process has too many).
/// `io::ErrorKind` has no variant for them.
const SHORTAGES: [i32; 2] = [23, 24];
/// The pause between two attempts. It is a fraction of the heartbeat interval.
const PAUSE: Duration = Duration::from_millis(20);
/// Enough attempts for 30 s. A shortage that lasts longer is probably a leak, and a restart frees
/// the descriptors.
const ATTEMPTS_MAX: u32 = 1_500;

/// Returns whether an error means that no file descriptor is available.
pub fn is_shortage(error: &io::Error) -> bool {
    error
        .raw_os_error()
        .is_some_and(|number| SHORTAGES.contains(&number))
}

/// Calls `open`, and retries for up to 30 s while no file descriptor is available. Blocks the
/// thread.
///
/// # Errors
/// Returns the error of the last attempt.
pub fn retry<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..ATTEMPTS_MAX {
        match open() {
            Err(error) if is_shortage(&error) => std::thread::sleep(PAUSE),
            result => return result,
        }
    }

    // The last attempt is outside the loop, so that its error is returned without a pause.
    open()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shortage_of_descriptors_is_retried() {
        let mut errors = [24, 23, 13, 24]
            .map(io::Error::from_raw_os_error)
            .into_iter();
        let result = retry(|| errors.next().map_or(Ok(()), Err));
        assert_eq!(
            result.map_err(|error| error.kind()),
            Err(io::ErrorKind::PermissionDenied)
        );
    }
}
