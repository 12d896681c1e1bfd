//! Sets up logging: readable text on a terminal, and JSON otherwise.

mod journal;

use crate::tail::TailLayer;
use journal::SystemdJournal;
use std::io::IsTerminal as _;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The filter that applies if `LABKEEPER_LOG` is not set. It logs Labkeeper's own events (the targets of all its crates start with
/// `labkeeper`) and only the errors of libraries. The Raft library warns many times per second about a node that is down; the task that
/// monitors the nodes logs that once. The NATS client logs an error for each connection attempt; the sink reports that instead.
const FILTER_DEFAULT: &str = "error,async_nats=off,opcua=off,labkeeper=info";

/// Sets up logging to standard error. `LABKEEPER_LOG` sets the filter (`debug`, `labkeeper=trace`, ...). A second call in the same process
/// has no effect.
pub fn init_logging() {
    let filter = EnvFilter::try_from_env("LABKEEPER_LOG").unwrap_or_else(|_| EnvFilter::new(FILTER_DEFAULT));
    // Reporting a failed write on standard error would panic, because standard error is the file that failed.
    let builder = tracing_subscriber::fmt().log_internal_errors(false).with_env_filter(filter).with_writer(std::io::stderr);
    let outcome = if std::io::stderr().is_terminal() {
        builder.finish().with(TailLayer).try_init()
    } else if let Some(journal) = SystemdJournal::detect() {
        builder.json().flatten_event(true).with_writer(journal).finish().with(TailLayer).try_init()
    } else {
        builder.json().flatten_event(true).finish().with(TailLayer).try_init()
    };
    // If the embedding program has already set up logging, its setup stays in effect.
    drop(outcome);
}
