//! The lease task. It opens and renews this node's session through the Raft log, and publishes when
//! the lease has ended.
//!
//! It executes the decisions of [`Lease`], using the boot clock, proposals and the shared
//! [`LeaseHandle`]. A proposal's send time is read before the proposal is submitted.
//!
//! A new session is opened only after all connections to controlled devices are closed, because
//! opening it ends the previous session and grants the segments again.

use super::handle::LeaseHandle;
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::LogCommand;
use labkeeper_machine::reply::Reply;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, LeaseTerms, LogIndex, NodeId, SessionId};
use labkeeper_ownership::Moment;
use labkeeper_ownership::effect::EffectTimes;
use labkeeper_ownership::lease::{Lease, LeaseAction};
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// The capacity of the response queue. It has one slot for each renewal in flight (six by default)
/// and one for opening a session, with room for a burst after a stall.
const RESPONSES_MAX: usize = 64;
/// The timeout for ending the session at a planned stop. It covers an election and a commit. If the
/// proposal fails, the session expires by itself.
const END_SESSION_TIMEOUT: Duration = Duration::from_secs(1);
/// The minimum sleep, so that a clock that stops or jumps does not make the loop spin.
const SLEEP_MIN: Duration = Duration::from_millis(1);

/// The node's resources that the lease task needs.
#[derive(Clone)]
pub struct SessionContext {
    /// The replicated state.
    pub cluster: Cluster,
    /// This node.
    pub me: NodeId,
    /// The gRPC address that this process advertises.
    pub address: String,
    /// The timing parameters of the lease.
    pub terms: LeaseTerms,
    /// The maximum time after sending during which a write can still take effect.
    pub write_timeout: Duration,
    /// Publishes the lease to the write path and the segment manager.
    pub lease_handle: LeaseHandle,
}

/// The result of a proposal.
enum SessionResponse {
    Opened {
        sent: Moment,
        session: SessionId,
        entry: LogIndex,
    },
    NotOpened {
        sent: Moment,
    },
    Renewed {
        seq: u64,
        entry: LogIndex,
    },
    Fenced {
        seq: u64,
    },
}

/// Runs until it is cancelled. It then waits until all connections to controlled devices are
/// closed, and ends the session.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(context: SessionContext, ctx: Context) -> Result<(), ChildError> {
    let (responses, mut queue) = mpsc::channel(RESPONSES_MAX);
    let lease = Lease::new(
        context.me,
        context.terms,
        context.write_timeout,
        clock::boot(),
    );
    let mut state_watch = context.cluster.state_watch();

    let mut session = SessionTask {
        context,
        lease,
        responses,
        site: Arc::default(),
    };
    ctx.ready();

    loop {
        ctx.progress();
        session.observe_replica();
        session.run_lease_actions().await;

        tokio::select! {
            biased;
            () = ctx.cancelled() => break,
            Some(response) = queue.recv() => session.handle_response(response),
            changed = state_watch.changed() => if changed.is_err() { break },
            () = sleep(session.time_to_next_action()) => {}
        }
    }

    session.end().await;
    Ok(())
}

struct SessionTask {
    context: SessionContext,
    lease: Lease,
    responses: mpsc::Sender<SessionResponse>,
    /// The site configuration whose effect times were last passed to the lease.
    site: Arc<SiteSpec>,
}

impl SessionTask {
    /// Passes the state of this node's replica to the lease: its log progress, the devices' effect
    /// times, and this node's newest session.
    fn observe_replica(&mut self) {
        self.lease.handle_progress(
            self.context.cluster.durable_index(),
            *self.context.cluster.applied().borrow(),
        );

        let site = self.context.cluster.read(|machine| machine.site().clone());
        if !Arc::ptr_eq(&site, &self.site) {
            self.lease.handle_effects(EffectTimes::of(&site));
            self.site = site;
        }

        let me = self.context.me;
        let newest = self.context.cluster.read(|machine| {
            machine
                .session(me)
                .map(|session| (session.id, session.alive))
        });
        if let Some((id, is_alive)) = newest {
            if self.lease.session().is_some_and(|held| id > held) {
                self.exit_as_duplicate();
            }
            self.lease
                .handle_replica_session(id, is_alive, clock::boot());
        }
    }

    /// Stops this process because it has a duplicate. This process opens no session while it holds
    /// one. A newer session therefore comes from another process that has the same identity and
    /// started later.
    fn exit_as_duplicate(&self) {
        let me = self.context.me;
        let recorded = self
            .context
            .cluster
            .read(|machine| machine.nodes().get(&me).map(|node| node.grpc.clone()));

        let message = duplicate_message(me, &self.context.address, recorded.as_deref());
        self.context
            .cluster
            .report_fatal(ErrorCode::DataDirCopied, &message);
    }

    async fn run_lease_actions(&mut self) {
        loop {
            // If a session is opened, its lease is counted from this moment.
            let now = clock::boot();
            let Some(action) = self.lease.handle_timeout(now) else {
                break;
            };

            // Publish the lease before any await, so that an expired lease fences writes
            // immediately.
            self.context.lease_handle.set(&self.lease);
            match action {
                LeaseAction::Open { after } => self.propose_opening(after, now),
                LeaseAction::Renew { session, seq } => {
                    self.propose_renewal(session, seq);
                    self.lease.align_next_renewal(now, clock::now());
                }
                LeaseAction::GoSafe => {
                    self.context.lease_handle.warn_of_expiry();
                    tracing::debug!(
                        "the lease has no renewal and is about to end: requesting safe values"
                    );
                }
                LeaseAction::Fence { reason: why } => {
                    tracing::warn!(
                        why,
                        "this node has no valid lease: closing its connections to devices"
                    );
                    // The wait blocks this loop on purpose. No new session may be opened while a
                    // connection of the ended one is open.
                    self.context.lease_handle.wait_until_disconnected().await;
                }
            }
        }

        self.context.lease_handle.set(&self.lease);
    }

    fn handle_response(&mut self, response: SessionResponse) {
        let now = clock::boot();
        match response {
            SessionResponse::Opened {
                sent,
                session,
                entry,
            } => {
                // The entry counts even if the response is too late for a lease, because the next
                // opening must wait until this node has applied it.
                self.lease.handle_committed(entry);
                self.lease.handle_opened(session, sent, now);
                if self.lease.session() == Some(session) {
                    tracing::info!(
                        session = session.0,
                        "opened a session: this node may control devices"
                    );
                } else {
                    tracing::debug!(
                        session = session.0,
                        took = ?now.saturating_since(sent),
                        "an opened session gives no lease, because its response is too late"
                    );
                }
            }
            SessionResponse::NotOpened { sent } => self.lease.handle_open_failed(sent, now),
            SessionResponse::Renewed { seq, entry } => {
                self.lease.handle_committed(entry);
                self.lease.handle_renewed(seq, now);
            }
            SessionResponse::Fenced { seq } => {
                tracing::debug!(seq, "a renewal was rejected, because its session has ended");
                self.lease.handle_renewal_rejected(seq, now);
            }
        }
    }

    fn propose_opening(&self, after: SessionId, sent: Moment) {
        let command = LogCommand::OpenSession {
            node: self.context.me,
            after,
            terms: self.context.terms,
        };

        self.propose(command, move |reply, entry| match reply {
            Ok(Reply::Session(session)) => Some(SessionResponse::Opened {
                sent,
                session,
                entry,
            }),
            Ok(_) => Some(SessionResponse::NotOpened { sent }),
            Err(code) => {
                tracing::debug!(%code, "failed to open a session");
                Some(SessionResponse::NotOpened { sent })
            }
        });
    }

    fn propose_renewal(&self, session: SessionId, seq: u64) {
        let command = LogCommand::RenewSession {
            node: self.context.me,
            session,
            seq,
        };

        self.propose(command, move |reply, entry| match reply {
            Ok(_) => Some(SessionResponse::Renewed { seq, entry }),
            Err(ErrorCode::Fenced) => Some(SessionResponse::Fenced { seq }),
            // The next renewal is sent regardless.
            Err(_) => None,
        });
    }

    /// Proposes in the background, so that a late response does not delay the next renewal.
    fn propose(
        &self,
        command: LogCommand,
        response: impl FnOnce(Result<Reply, ErrorCode>, LogIndex) -> Option<SessionResponse>
        + Send
        + 'static,
    ) {
        let cluster = self.context.cluster.clone();
        let responses = self.responses.clone();
        // A response that takes longer than the lease is useless.
        let deadline = Instant::now() + self.context.terms.lease;

        spawn(async move {
            let (reply, entry) = match cluster.propose(command, deadline).await {
                Ok(proposed) => (
                    proposed.reply.map_err(|rejection| rejection.code),
                    proposed.log_index,
                ),
                Err(error) => (Err(error.code()), 0),
            };

            if let Some(response) = response(reply, entry) {
                // If the session task has exited, the response is not needed.
                let _ = responses.send(response).await;
            }
        });
    }

    fn time_to_next_action(&self) -> Duration {
        let until = self
            .lease
            .poll_timeout()
            .map(|(at, _)| at.saturating_since(clock::boot()));
        until.unwrap_or(self.context.terms.renew).max(SLEEP_MIN)
    }

    /// Ends the session at a planned stop, so that successors need not wait for the lease to
    /// expire.
    async fn end(mut self) {
        // Writes are refused and the connections are closed before the session ends, because that
        // entry lets other nodes take the devices.
        let session = self.lease.close();
        self.context.lease_handle.set(&self.lease);
        self.context.lease_handle.wait_until_disconnected().await;
        let Some(session) = session else { return };

        // A frame that was sent just before its connection was reset can still take effect. Wait
        // that long, because the successor starts as soon as this entry is committed.
        let effect = EffectTimes::of(&self.site).any;
        sleep(self.context.write_timeout.max(effect)).await;

        let command = LogCommand::EndSession {
            node: self.context.me,
            session,
        };
        let deadline = Instant::now() + END_SESSION_TIMEOUT;
        let proposal = self.context.cluster.propose(command, deadline);
        let ended = timeout(END_SESSION_TIMEOUT, proposal).await;

        if matches!(ended, Ok(Ok(_))) {
            tracing::info!(
                session = session.0,
                "ended the session: other nodes may take over its devices immediately"
            );
        } else {
            tracing::warn!(
                session = session.0,
                "failed to end the session; it will expire by itself"
            );
        }
    }
}

/// Returns why this process exits. `recorded` is the node's address in the replicated state.
fn duplicate_message(me: NodeId, own_address: &str, recorded: Option<&str>) -> String {
    // This process may have corrected the record before the other one opened its session.
    match recorded.filter(|address| *address != own_address) {
        Some(other) => format!("another process at {other} has opened a session as node {me}"),
        None => format!("another process has opened a session as node {me}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_is_never_placed_at_the_own_address() {
        let message = |recorded| duplicate_message(NodeId(3), "a:7600", Some(recorded));

        assert!(message("b:7600").contains("at b:7600"));
        assert!(!message("a:7600").contains("7600"));
    }
}
