//! Combines concurrent requests to the leader into few calls. It does not interpret the requests.
//!
//! ```text
//!   submit --> queue of the current address --> one call for all waiting requests --> one response to each
//! ```
//!
//! A request that finds a free slot is sent immediately. Batches form only while all slots are in
//! use. A request is part of at most one call, and that call starts after the request was
//! submitted. Callers apply their own deadlines.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// Capacity of a queue. It equals the number of client proposals that a node admits. Further
/// callers wait for space.
const QUEUE_LEN_MAX: usize = 4_096;

type Waiting<Q, A> = (Q, oneshot::Sender<A>);
type Queue<Q, A> = mpsc::Sender<Waiting<Q, A>>;

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Maximum number of calls in flight to one address.
    pub(super) calls_max: usize,
    /// Maximum number of requests in one call.
    pub(super) requests_max: usize,
}

/// Batches requests of type `Q`, whose responses have type `A`.
pub(super) struct Batcher<Q, A> {
    limits: Limits,
    /// The latest address and its queue. Each address gets a new queue, so calls to a frozen leader
    /// do not delay calls to its successor.
    current: Mutex<Option<(String, Queue<Q, A>)>>,
}

impl<Q: Send + 'static, A: Send + 'static> Batcher<Q, A> {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            current: Mutex::new(None),
        }
    }

    /// Submits a request and waits for its response. Returns `None` if `runtime` has stopped, or if
    /// the call returned too few responses.
    ///
    /// `call` sends a batch to an address, and returns the responses in order. It runs on
    /// `runtime`. All callers must pass the same function, because a queue keeps that of its first
    /// caller.
    pub(super) async fn submit<F>(
        &self,
        runtime: &Handle,
        address: &str,
        request: Q,
        call: F,
    ) -> Option<A>
    where
        F: Fn(String, Vec<Q>) -> BoxFuture<'static, Vec<A>> + Send + 'static,
    {
        let queue = self.queue_for(runtime, address, call);
        let (reply, response) = oneshot::channel();
        queue.send((request, reply)).await.ok()?;
        response.await.ok()
    }

    fn queue_for<F>(&self, runtime: &Handle, address: &str, call: F) -> Queue<Q, A>
    where
        F: Fn(String, Vec<Q>) -> BoxFuture<'static, Vec<A>> + Send + 'static,
    {
        let mut current = self.current.lock();
        if let Some((known, queue)) = current.as_ref()
            && known.as_str() == address
        {
            return queue.clone();
        }

        let (queue, receiver) = mpsc::channel(QUEUE_LEN_MAX);
        runtime.spawn(run(address.to_owned(), receiver, self.limits, call));
        *current = Some((address.to_owned(), queue.clone()));
        queue
    }
}

/// Sends the requests of one queue. Ends when the queue has been replaced and is empty.
async fn run<Q, A, F>(
    address: String,
    mut queue: mpsc::Receiver<Waiting<Q, A>>,
    limits: Limits,
    call: F,
) where
    A: Send + 'static,
    F: Fn(String, Vec<Q>) -> BoxFuture<'static, Vec<A>>,
{
    let in_flight = Arc::new(Semaphore::new(limits.calls_max));
    loop {
        // Take the slot first. The requests that arrive during this wait form the batch.
        let Ok(permit) = in_flight.clone().acquire_owned().await else {
            return;
        };

        let mut batch: Vec<Waiting<Q, A>> = vec![];
        if queue.recv_many(&mut batch, limits.requests_max).await == 0 {
            return;
        }

        // Requests whose callers have stopped waiting are not sent.
        batch.retain(|(_, reply)| !reply.is_closed());
        if !batch.is_empty() {
            let (requests, replies): (Vec<Q>, Vec<oneshot::Sender<A>>) = batch.into_iter().unzip();
            tokio::spawn(finish(call(address.clone(), requests), replies, permit));
        }
    }
}

/// Delivers the responses of one call. Cancels the call when all of its callers have stopped
/// waiting, which frees its slot.
async fn finish<A>(
    call: BoxFuture<'static, Vec<A>>,
    mut replies: Vec<oneshot::Sender<A>>,
    permit: OwnedSemaphorePermit,
) {
    let responses = tokio::select! {
        biased;
        responses = call => responses,
        () = all_closed(&mut replies) => return,
    };
    drop(permit);

    for (reply, response) in replies.into_iter().zip(responses) {
        // Sending fails only if the caller has stopped waiting.
        let _ = reply.send(response);
    }
}

async fn all_closed<A>(replies: &mut [oneshot::Sender<A>]) {
    for reply in replies {
        reply.closed().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::time::Duration;

    /// An address, the requests, and the sender of the responses.
    type Call = (String, Vec<u32>, oneshot::Sender<Vec<u32>>);

    /// A batcher with one slot, whose calls the test completes.
    struct Fixture {
        batcher: Arc<Batcher<u32, u32>>,
        sender: mpsc::UnboundedSender<Call>,
        calls: mpsc::UnboundedReceiver<Call>,
    }

    impl Fixture {
        fn new() -> Self {
            let (sender, calls) = mpsc::unbounded_channel();
            Self {
                batcher: Arc::new(Batcher::new(Limits {
                    calls_max: 1,
                    requests_max: 2,
                })),
                sender,
                calls,
            }
        }

        /// Queues a request, and returns the future of its response.
        fn submit(&self, address: &'static str, request: u32) -> BoxFuture<'static, Option<u32>> {
            let batcher = self.batcher.clone();
            let sender = self.sender.clone();
            let call = move |address: String, requests: Vec<u32>| {
                let (respond, responses) = oneshot::channel::<Vec<u32>>();
                let _ = sender.send((address, requests, respond));
                async move { responses.await.unwrap_or_default() }.boxed()
            };
            let runtime = Handle::current();
            let mut response =
                async move { batcher.submit(&runtime, address, request, call).await }.boxed();
            assert!(
                response.as_mut().now_or_never().is_none(),
                "the call has not started"
            );
            response
        }

        async fn expect_call(
            &mut self,
            address: &str,
            requests: &[u32],
        ) -> oneshot::Sender<Vec<u32>> {
            let call = tokio::time::timeout(Duration::from_secs(30), self.calls.recv())
                .await
                .expect("a call")
                .expect("an open channel");
            assert_eq!((call.0.as_str(), call.1.as_slice()), (address, requests));
            call.2
        }
    }

    /// A linearizable read depends on this: a confirmation that started before the read may miss a
    /// commit.
    #[tokio::test]
    async fn requests_during_a_call_share_a_later_call() {
        let mut fixture = Fixture::new();
        let first = fixture.submit("a", 1);
        let first_call = fixture.expect_call("a", &[1]).await;
        let later = [2, 3, 4].map(|request| fixture.submit("a", request));
        first_call.send(vec![10]).expect("a caller is waiting");
        fixture
            .expect_call("a", &[2, 3])
            .await
            .send(vec![20, 30])
            .expect("a caller is waiting");
        fixture
            .expect_call("a", &[4])
            .await
            .send(vec![])
            .expect("a caller is waiting");
        assert_eq!(first.await, Some(10));
        assert_eq!(
            futures::future::join_all(later).await,
            [Some(20), Some(30), None]
        );
    }

    #[tokio::test]
    async fn abandoned_call_frees_its_slot_and_abandoned_request_is_not_sent() {
        let mut fixture = Fixture::new();
        let first = fixture.submit("a", 1);
        let _unanswered = fixture.expect_call("a", &[1]).await;
        drop(fixture.submit("a", 2));
        let _third = fixture.submit("a", 3);
        drop(first);
        drop(fixture.expect_call("a", &[3]).await);
    }

    #[tokio::test]
    async fn unanswered_call_does_not_delay_another_address() {
        let mut fixture = Fixture::new();
        let _first = fixture.submit("a", 1);
        let _unanswered = fixture.expect_call("a", &[1]).await;
        let _second = fixture.submit("b", 2);
        drop(fixture.expect_call("b", &[2]).await);
    }
}
