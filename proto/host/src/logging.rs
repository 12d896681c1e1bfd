//! Sets up logging: readable text on a terminal, and JSON otherwise. Only one thread writes, so a
//! blocked output delays no other.

mod journal;
mod queue;

use crate::hang::{self, LOG_OUTPUT};
use crate::tail::TailLayer;
use journal::SystemdJournal;
use queue::LogQueue;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{IsTerminal as _, Write as _};
use std::panic::PanicHookInfo;
use std::time::{Duration, Instant};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The filter that applies if `LABKEEPER_LOG` is not set. It logs Labkeeper's own events (the
/// targets of all its crates start with `labkeeper`) and only the errors of libraries. The Raft
/// library warns many times per second about a node that is down; the task that monitors the nodes
/// logs that once. The NATS client logs an error for each connection attempt; the sink reports that
/// instead.
const FILTER_DEFAULT: &str = "error,async_nats=off,opcua=off,labkeeper=info";
/// How long an exit waits for the output. A reader that is only busy takes a full queue in this
/// time.
const EXIT_WAIT: Duration = Duration::from_secs(3);
/// How long a panic waits for its message to be written, because the process may end next. It is
/// half a heartbeat interval.
const PANIC_WAIT: Duration = Duration::from_millis(50);

static QUEUE: LogQueue = LogQueue::new();

/// Sets up logging to standard error. `LABKEEPER_LOG` sets the filter (`debug`, `labkeeper=trace`,
/// ...). A second call in the same process has no effect. Call [`flush_log`] before the process
/// exits.
pub fn init_logging() {
    let filter =
        EnvFilter::try_from_env("LABKEEPER_LOG").unwrap_or_else(|_| EnvFilter::new(FILTER_DEFAULT));
    // The subscriber would report its own errors directly on standard error, which can block or
    // panic.
    let builder = tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(|| &QUEUE);
    let outcome = if std::io::stderr().is_terminal() {
        builder.finish().with(TailLayer).try_init()
    } else if let Some(journal) = SystemdJournal::detect() {
        builder
            .json()
            .flatten_event(true)
            .with_writer(journal)
            .finish()
            .with(TailLayer)
            .try_init()
    } else {
        builder
            .json()
            .flatten_event(true)
            .finish()
            .with(TailLayer)
            .try_init()
    };
    // If the embedding program has already set up logging, its setup stays in effect.
    if outcome.is_err() {
        return;
    }
    match std::thread::Builder::new()
        .name("log".into())
        .spawn(write_forever)
    {
        Ok(_) => std::panic::set_hook(Box::new(log_panic)),
        Err(error) => drop(writeln!(
            std::io::stderr(),
            "nothing will be logged: cannot start a thread: {error}"
        )),
    }
    if hang::is_simulated() {
        tracing::warn!(
            "LABKEEPER_HANG_DIR is set: files in that directory make the host's services hang. This is for tests only"
        );
    }
}

/// Waits until the queued lines are written. Returns `false` if standard error is blocked, so that
/// any other write to it would block too.
pub fn flush_log() -> bool {
    !LOG_OUTPUT.is_hung(Instant::now()) && QUEUE.wait_until_empty(EXIT_WAIT)
}

fn write_forever() {
    loop {
        // There is no place to report a failed write.
        let dropped =
            QUEUE.write_queued(|line| drop(LOG_OUTPUT.call(|| std::io::stderr().write_all(line))));
        if dropped > 0 {
            tracing::warn!(
                dropped,
                "log lines were dropped, because standard error did not accept them in time"
            );
        }
    }
}

/// Replaces the default panic hook, which writes to standard error on the panicking thread.
fn log_panic(info: &PanicHookInfo<'_>) {
    let backtrace = Backtrace::capture();
    let frames = if backtrace.status() == BacktraceStatus::Captured {
        backtrace.to_string()
    } else {
        String::new()
    };
    QUEUE.push(
        format!(
            "thread '{}' {info}\n{frames}",
            std::thread::current().name().unwrap_or("unnamed")
        )
        .into_bytes(),
    );
    QUEUE.wait_until_empty(PANIC_WAIT);
}
