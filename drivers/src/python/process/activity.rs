//! Measures whether a starting process still needs the processor or the disk. A driver that waits
//! for its instrument needs neither, so the next one can start.

use labkeeper_host::task::spawn_blocking;
use rustix::process::Pid;
use std::fs;
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two samples. A small driver starts in two or three of them.
const SAMPLE_EVERY: Duration = Duration::from_millis(5);
/// One idle sample can fall between two requests of the node.
const IDLE_SAMPLES: u32 = 2;

/// Returns when the process has been waiting for a moment, or has exited.
pub(super) async fn wait_until_idle(process: Pid) {
    let mut idle_samples = 0;
    while idle_samples < IDLE_SAMPLES {
        sleep(SAMPLE_EVERY).await;

        // Reading a process's state can wait for that process.
        if spawn_blocking(move || is_busy(process))
            .await
            .unwrap_or(false)
        {
            idle_samples = 0;
        } else {
            idle_samples += 1;
        }
    }
}

fn is_busy(process: Pid) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{}/task", process.as_raw_pid())) else {
        return false;
    };

    threads
        .filter_map(|thread| fs::read(thread.ok()?.path().join("stat")).ok())
        .any(|stat| is_busy_thread(&stat))
}

/// The state follows the thread's name, which is in parentheses and may contain any byte. `R` is
/// running or ready to run, and `D` waits for the disk.
fn is_busy_thread(stat: &[u8]) -> bool {
    let after_name = stat.rsplit(|byte| *byte == b')').next().unwrap_or_default();
    matches!(after_name, [b' ', b'R' | b'D', ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_found_behind_any_name() {
        assert!(is_busy_thread(b"7 (python) R 1 7"));
        assert!(is_busy_thread(b"7 (a) S \xff) D 1 7"));
        assert!(!is_busy_thread(b"7 (a) R b) S 1 7"));
    }

    #[test]
    fn running_process_is_busy() {
        assert!(is_busy(rustix::process::getpid()));
    }
}
