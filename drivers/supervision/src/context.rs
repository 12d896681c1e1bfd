//! The context of a child: its identity, its cancellation token, and the calls that report its
//! status to the supervisor.
//!
//! A context belongs to one incarnation, which is one run of the child from its start to its exit.
//! A clone can outlive the incarnation, for example in a task that the child spawned. Such a clone
//! can still be queried, but its reports are ignored.

use crate::cell::StatusCell;
use crate::group::Key;
use crate::status::MailboxStats;
use crate::system::System;
use crate::{now, tree::Event};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The context passed to each incarnation of a child. It is one pointer and cheap to clone, because
/// a tree may have 10,000 children with several clones each.
#[derive(Clone)]
pub struct Context(Arc<ContextInner>);

pub(crate) struct ContextInner {
    pub(crate) system: System,
    pub(crate) cell: Arc<StatusCell>,
    pub(crate) key: Key,
    pub(crate) generation: u64,
    pub(crate) token: CancellationToken,
    pub(crate) events: mpsc::UnboundedSender<Event>,
}

impl Context {
    pub(crate) fn new(inner: ContextInner) -> Self {
        Self(Arc::new(inner))
    }

    pub(crate) fn inner(&self) -> &ContextInner {
        &self.0
    }

    /// Returns the ids from the root, joined by `/`, such as `node/segments/cryo/bus`.
    pub fn path(&self) -> String {
        self.0.cell.path()
    }

    /// Returns the number of this incarnation, counted from 1.
    pub fn generation(&self) -> u64 {
        self.0.generation
    }

    /// Returns the tree that contains the child.
    pub fn system(&self) -> &System {
        &self.0.system
    }

    /// Waits until the child is asked to stop.
    pub async fn cancelled(&self) {
        self.0.token.cancelled().await;
    }

    /// Returns a token that is cancelled when the child is asked to stop or has exited. Tasks that
    /// the child spawns can wait on it.
    pub fn token(&self) -> &CancellationToken {
        &self.0.token
    }

    /// Reports that the child is running, so that later children may start. Call it as soon as the
    /// child can receive messages, before making any connection. Only the first call of an
    /// incarnation has an effect.
    pub fn ready(&self) {
        let ContextInner {
            cell,
            key,
            generation,
            events,
            ..
        } = &*self.0;
        if cell.set_ready(*generation) {
            // If the supervisor has exited, the child is being stopped anyway.
            let _ = events.send(Event::Ready {
                key: *key,
                generation: *generation,
            });
        }
    }

    /// Reports that the child is making progress. Call it in every loop iteration, at intervals
    /// shorter than `hang_after`. It costs two atomic operations and one clock read.
    pub fn progress(&self) {
        self.0
            .cell
            .set_progress(self.0.generation, self.0.system.nanos(now()));
    }

    /// Registers a gauge for the child's mailbox. Readers of the tree call `gauge`, which is kept
    /// until the incarnation exits. It must not block, and must not keep the mailbox open (use a
    /// `WeakSender`).
    pub fn mailbox(&self, gauge: impl Fn() -> MailboxStats + Send + Sync + 'static) {
        self.0.cell.set_mailbox(self.0.generation, Arc::new(gauge));
    }
}
