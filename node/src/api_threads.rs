//! The threads that serve clients and outputs. Device polling and lease renewal run on other
//! threads, so these cannot block them.

use labkeeper_host::StartError;
use tokio::runtime::{Builder, Handle};

/// The runtimes that serve client requests.
#[derive(Clone)]
pub(crate) struct ApiThreads {
    /// Serves clients' gRPC calls, `listen.http` and `listen.metrics`.
    pub(crate) clients: Handle,
    /// Serves `listen.view`. That port may be open to anonymous viewers, whose requests must not
    /// delay those of operators.
    pub(crate) view: Handle,
    /// Sends notifications and history. Their libraries look up names on a runtime's blocking
    /// threads, and a hang could use up all of them.
    pub(crate) outputs: Handle,
}

impl ApiThreads {
    /// Starts the threads. They run until the process exits, so a stop never waits for an expensive
    /// request.
    pub(crate) fn start(has_view: bool) -> Result<Self, StartError> {
        // Use at least two threads, so that one expensive request does not delay all others on a
        // single-core host.
        let clients = runtime(
            "api",
            std::thread::available_parallelism().map_or(2, |cores| cores.get().max(2)),
        )?;

        // One thread serves the fifty viewers that the port admits.
        let view = if has_view {
            runtime("view", 1)?
        } else {
            clients.clone()
        };

        Ok(Self {
            clients,
            view,
            outputs: runtime("outputs", 1)?,
        })
    }
}

fn runtime(name: &str, threads: usize) -> Result<Handle, StartError> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name(name)
        .enable_all()
        .build();
    let runtime =
        runtime.map_err(|error| StartError::internal(format!("starting threads: {error}")))?;
    Ok(Box::leak(Box::new(runtime)).handle().clone())
}
