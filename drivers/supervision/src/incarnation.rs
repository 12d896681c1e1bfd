//! The task for one incarnation of a child. It creates and polls the child's future, catches
//! panics, and reports the exit exactly once.
//!
//! ```text
//!   NotStarted ──first poll──► Running ──returned | panicked──► dropped ──► reported
//!       └─────────────────────────┴────────── aborted ────────────►┘
//! ```
//!
//! However the child exits, the report is sent only after its future has been dropped. Its sockets
//! are therefore closed before the next incarnation starts. This module does not handle restarts.

use crate::context::{Context, ContextInner};
use crate::exit::Reason;
use crate::now;
use crate::panic;
use crate::spec::{ChildFuture, Start};
use crate::tree::Event;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;
use tracing::instrument::Instrumented;

/// A supervisor's handle to a running child. Dropping it aborts the child, like an Erlang link. No
/// child therefore survives a supervisor that is aborted or panics.
pub(crate) struct TaskHandle {
    pub(crate) token: CancellationToken,
    pub(crate) abort: AbortHandle,
}

impl Drop for TaskHandle {
    fn drop(&mut self) {
        self.token.cancel();
        self.abort.abort();
    }
}

/// The future of a child's task. Fields are dropped in declaration order, so the child is dropped
/// before its exit is reported.
pub(crate) struct Incarnation {
    stage: Stage,
    reporter: ExitReporter,
}

enum Stage {
    NotStarted(Start),
    Running(Instrumented<ChildFuture>),
}

/// Reports the exit when dropped, so that an abort is reported too.
struct ExitReporter {
    context: Context,
    reason: Reason,
}

impl Drop for ExitReporter {
    fn drop(&mut self) {
        let ContextInner {
            key,
            generation,
            events,
            ..
        } = self.context.inner();

        // If the supervisor has exited, the report is not needed.
        let _ = events.send(Event::Ended {
            key: *key,
            generation: *generation,
            reason: self.reason.clone(),
        });
    }
}

impl Incarnation {
    /// Creates an incarnation that has not started. If it is dropped before the child exits, it
    /// reports `Killed`.
    pub(crate) fn new(start: Start, context: Context) -> Self {
        Self {
            stage: Stage::NotStarted(start),
            reporter: ExitReporter {
                context,
                reason: Reason::Killed,
            },
        }
    }

    fn poll_child(&mut self, cx: &mut std::task::Context<'_>) -> Poll<Reason> {
        loop {
            match &mut self.stage {
                Stage::NotStarted(start) => {
                    let context = self.reporter.context.clone();
                    // The span has error level so that it is enabled even if the program logs only
                    // errors.
                    let span = tracing::error_span!(
                        "actor",
                        path = context.path(),
                        generation = context.generation()
                    );
                    let child = span.in_scope(|| start(context));
                    self.stage = Stage::Running(child.instrument(span));
                }
                Stage::Running(child) => {
                    return Poll::Ready(match ready!(Pin::new(child).poll(cx)) {
                        Ok(()) if self.reporter.context.token().is_cancelled() => Reason::Stopped,
                        Ok(()) => Reason::Finished,
                        Err(error) => Reason::failed(&*error),
                    });
                }
            }
        }
    }
}

impl Future for Incarnation {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let ContextInner { system, cell, .. } = this.reporter.context.inner();

        cell.set_poll_started(Some(system.nanos(now())));
        let polled = panic::catch(|| this.poll_child(cx));
        this.reporter.context.inner().cell.set_poll_started(None);

        let reason = match polled {
            Ok(Poll::Pending) => return Poll::Pending,
            Ok(Poll::Ready(reason)) => reason,
            Err(panic) => Reason::Panicked(Arc::new(panic)),
        };
        this.reporter.reason = reason;
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::StatusCell;
    use crate::spec::{ChildSpec, Role, Strategy, SupervisorSpec};
    use crate::system::System;
    use parking_lot::Mutex;
    use std::time::Duration;
    use tokio::sync::mpsc;

    type Reports = Arc<Mutex<mpsc::UnboundedReceiver<Event>>>;

    /// Stands for a socket of the child. Asserts on drop that the exit has not been reported yet.
    struct Socket(Reports);

    impl Drop for Socket {
        fn drop(&mut self) {
            assert!(
                self.0.lock().try_recv().is_err(),
                "the exit was reported before the child was dropped"
            );
        }
    }

    /// Runs an incarnation and returns the reason in its only report.
    async fn exit_reason<W>(work: impl Fn() -> W + Send + Sync + 'static, abort: bool) -> String
    where
        W: Future<Output = ()> + Send + 'static,
    {
        let (events, reports) = mpsc::unbounded_channel();
        let reports = Arc::new(Mutex::new(reports));
        let socket = Arc::clone(&reports);
        let spec = ChildSpec::worker("child", move |_| {
            let work = work();
            let socket = Socket(Arc::clone(&socket));
            async move {
                let _held = socket;
                work.await;
                Ok(())
            }
        });
        let Role::Worker(start) = spec.role.clone() else {
            unreachable!("it is a worker")
        };
        let root = SupervisorSpec {
            strategy: Strategy::OneForOne,
            intensity: 0,
            period: Duration::from_secs(1),
            children: vec![],
        };
        let (system, _root) = System::new("lab", root.clone()).unwrap();
        let cell = Arc::new(StatusCell::child(
            &spec,
            &Arc::new(StatusCell::root("lab".into(), &root, now())),
            now(),
        ));
        let context = Context::new(ContextInner {
            system,
            cell,
            key: 7,
            generation: 3,
            token: CancellationToken::new(),
            events,
        });
        let task = tokio::spawn(Incarnation::new(start, context));
        tokio::task::yield_now().await;
        if abort {
            task.abort();
        }
        let _ = task.await;
        let mut reports = reports.lock();
        let Ok(Event::Ended {
            key: 7,
            generation: 3,
            reason,
        }) = reports.try_recv()
        else {
            panic!("the exit was not reported")
        };
        assert!(reports.try_recv().is_err(), "the exit was reported twice");
        reason.to_string()
    }

    #[tokio::test]
    async fn exit_is_reported_once_after_the_child_is_dropped() {
        assert_eq!(exit_reason(|| async {}, false).await, "finished");
        assert_eq!(
            exit_reason(|| async { panic!("on purpose") }, false).await,
            "panicked: on purpose"
        );
        assert_eq!(
            exit_reason(std::future::pending, true).await,
            "killed: did not end in time"
        );
    }
}
