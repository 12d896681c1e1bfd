//! Limits how many threads read the history at the same time.

use super::internal_error;
use crate::error::ApiError;
use labkeeper_host::task::spawn_blocking;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Waits for one of the `threads`, and calls `read` on it. The thread stays taken until `read`
/// returns, also if the request is cancelled.
pub(super) async fn on_thread<T: Send + 'static>(
    threads: &Arc<Semaphore>,
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let permit = threads.clone().acquire_owned().await;
    let permit = permit.map_err(internal_error)?;

    let result = spawn_blocking(move || {
        let _thread = permit;
        read()
    });
    result.await.map_err(internal_error)
}
