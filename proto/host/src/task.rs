//! Starts Tokio tasks without their types.
//!
//! Tokio compiles its whole task code again for each type of future or closure, which is tens of
//! kilobytes for each place that starts a task. These functions share that code, at the price of
//! one or two allocations. Call Tokio directly only where each request or sample starts a task.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::task::{JoinError, JoinHandle};

type AnyOutput = Box<dyn Any + Send>;

/// Like [`tokio::spawn`]. All futures with the same output share their task code.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let future: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(future);
    tokio::spawn(future)
}

/// Like [`tokio::task::spawn_blocking`]. All closures share their task code.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    let work = move || -> AnyOutput { Box::new(work()) };

    BlockingTask {
        handle: spawn_erased(Box::new(work)),
        output: PhantomData,
    }
}

fn spawn_erased(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(work)
}

/// Gives the result of [`spawn_blocking`]. The work continues if this future is dropped.
#[derive(Debug)]
pub struct BlockingTask<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let output = ready!(Pin::new(&mut self.handle).poll(context))?;
        let output = output.downcast::<T>().expect("the work returns a `T`");
        Poll::Ready(Ok(*output))
    }
}
