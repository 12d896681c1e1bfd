//! Limits the threads that one kind of blocking call can occupy.
//!
//! A blocking call continues when its caller gives up. Retries against a hung disk would therefore
//! use up all blocking threads of a runtime, which consensus and the drivers also need.

use crate::task::spawn_blocking;
use std::io;
use tokio::sync::Semaphore;

/// The threads for one kind of call.
#[derive(Debug)]
pub struct ThreadLimit(Semaphore);

impl ThreadLimit {
    pub const fn new(threads: usize) -> Self {
        Self(Semaphore::const_new(threads))
    }

    /// Waits for a free thread, and runs `work` on it.
    pub async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.0.acquire().await.map_err(io::Error::other)?;
        let running = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        running.await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn abandoned_call_counts_until_it_returns() {
        static LIMIT: ThreadLimit = ThreadLimit::new(1);
        let (repair, repaired) = std::sync::mpsc::channel::<()>();
        let hung = LIMIT.run(move || repaired.recv().map_err(io::Error::other));
        assert!(tokio::time::timeout(Duration::ZERO, hung).await.is_err());
        assert_eq!(LIMIT.0.available_permits(), 0);
        drop(repair);
        assert_eq!(LIMIT.run(|| Ok(7)).await.unwrap(), 7);
    }
}
