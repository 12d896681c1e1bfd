//! The service `labkeeper-drivers`: serves one connection of a node.

use super::{SHARE, SHARED};
use crate::python::InstalledDrivers;
use crate::python::fd_passing::receive_descriptors;
use crate::python::process::{Cgroups, Processes, StartPriority, StartRequest};
use labkeeper_host::task::spawn;
use labkeeper_model::site::PythonOptions;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as BlockingStream;
use std::sync::Arc;
use tokio::net::UnixStream;
use tokio::sync::mpsc;

/// Runs the processes that a node requests on this connection, until all have ended and the node
/// has closed it. It blocks its thread until the node's first bytes arrive.
///
/// # Errors
/// Fails if `connection` is not that of a node.
pub async fn serve_node(installed: InstalledDrivers, connection: OwnedFd) -> io::Result<()> {
    let mut connection = BlockingStream::from(connection);
    let mut first_bytes = [0; PythonOptions::DIGEST_LEN];
    connection.set_nonblocking(false)?;
    connection.read_exact(&mut first_bytes)?;

    let cgroups = Cgroups::of_this_unit();
    if first_bytes != *SHARE {
        let request = StartRequest {
            digest: String::from_utf8_lossy(&first_bytes).into_owned(),
            priority: StartPriority::Ordinary,
            port: connection.into(),
            started: None,
        };
        Arc::new(Processes::for_one(installed, cgroups))
            .run(request)
            .await;
        return Ok(());
    }

    // Without a control group for each device, only a unit for each keeps the devices apart.
    if cgroups.is_none() {
        return Ok(());
    }

    connection.write_all(&[SHARED])?;
    connection.set_nonblocking(true)?;
    let processes = Processes::for_many(installed, cgroups);
    serve_requests(&UnixStream::from_std(connection)?, Arc::new(processes)).await;
    Ok(())
}

async fn serve_requests(connection: &UnixStream, processes: Arc<Processes>) {
    // Nothing is sent. The channel closes when the last process has ended.
    let (is_running, mut all_ended) = mpsc::channel::<()>(1);

    let mut message = [0; PythonOptions::DIGEST_LEN + 1];
    while let Ok(descriptors) = receive_descriptors(connection, &mut message).await {
        let Ok([port, started]) = <[OwnedFd; 2]>::try_from(descriptors) else {
            tracing::warn!(
                remedy = "raise LimitNOFILE= of labkeeper-drivers@.service",
                "a driver was not started, because its descriptors did not arrive"
            );
            continue;
        };

        // Ignore the error: the node has withdrawn the request, and has closed its port too.
        let _ = rustix::io::write(&started, &[0]);

        let [digest @ .., priority] = message;
        let priority = StartPriority::ALL.get(usize::from(priority));
        let request = StartRequest {
            digest: String::from_utf8_lossy(&digest).into_owned(),
            priority: priority.copied().unwrap_or(StartPriority::Ordinary),
            port,
            started: Some(started),
        };

        let run = Arc::clone(&processes).run(request);
        let is_running = is_running.clone();
        spawn(async move {
            run.await;
            drop(is_running);
        });
    }

    drop(is_running);
    all_ended.recv().await;
}
