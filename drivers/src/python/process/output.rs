//! Copies the output of a driver process to the log, at a limited rate.

use rustix::process::Pid;
use std::collections::VecDeque;
use std::io::{self, PipeWriter};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::time::Instant;

/// The number of output lines that are reported when a process exits. It covers the deep stack
/// trace that the interpreter prints at a segmentation fault.
const TAIL_LINES: usize = 30;
/// Longer lines are logged in pieces, so the tail is at most 15 kB.
const LINE_BYTES_MAX: u64 = 500;
/// The maximum number of lines that are logged each second. A `print` in a loop would otherwise
/// displace everything else in the systemd journal, which keeps 333 lines a second.
const LINES_PER_S_MAX: u32 = 100;

/// Returns a pipe for the output of a process. The process's end blocks, as Python expects.
pub(super) fn output_pipe() -> io::Result<(pipe::Receiver, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    Ok((pipe::Receiver::from_owned_fd(reader.into())?, writer))
}

/// Logs the output of a process, and returns its last lines.
pub(super) async fn log_output(output: pipe::Receiver, pid: Pid) -> String {
    let mut output = BufReader::new(output);
    let pid = pid.as_raw_pid();

    let mut tail = VecDeque::new();
    let mut bytes = vec![];
    let mut window_start = Instant::now();
    let mut lines_in_window = 0;
    while (&mut output)
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut bytes)
        .await
        .is_ok_and(|read| read > 0)
    {
        let line = String::from_utf8_lossy(&std::mem::take(&mut bytes))
            .trim_end()
            .to_owned();

        if window_start.elapsed() >= Duration::from_secs(1) {
            window_start = Instant::now();
            lines_in_window = 0;
        }
        lines_in_window += 1;
        if lines_in_window < LINES_PER_S_MAX {
            tracing::info!(pid, line, "driver output");
        } else if lines_in_window == LINES_PER_S_MAX {
            tracing::warn!(
                pid,
                "a driver exceeded the output rate limit; its output is not logged for the rest of this second"
            );
        }

        tail.push_back(line);
        tail.drain(..tail.len().saturating_sub(TAIL_LINES));
    }

    Vec::from(tail).join("\n")
}
