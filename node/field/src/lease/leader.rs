//! The leader's periodic work. It expires sessions that were not renewed, reviews segment
//! placement, expires overdue commands that have no owner, and fires timers.
//!
//! Followers run the same loop, so that their expiry timers are running when they are elected. They
//! propose nothing.

use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::LogCommand;
use labkeeper_model::{NodeId, SessionId};
use labkeeper_ownership::expiry::{Expire, Expiry};
use labkeeper_raft::codec::command::encode;
use labkeeper_raft::{Cluster, Role};
use labkeeper_supervision::{ChildError, Context};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often wall-clock deadlines are checked. The state is indexed by deadline, so a check is very
/// cheap.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The minimum sleep, so that a clock jump does not make the loop spin.
const SLEEP_MIN: Duration = Duration::from_millis(1);
/// The timeout of one proposal. It is longer than a commit on a busy disk. A lost proposal is
/// repeated.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until it is cancelled.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(cluster: Cluster, ctx: Context) -> Result<(), ChildError> {
    let mut state_watch = cluster.state_watch();
    let mut expiry = Expiry::new();
    let mut next_check = Instant::now();
    // For each node, the last session whose expiry was logged.
    let mut logged: BTreeMap<NodeId, SessionId> = BTreeMap::new();
    ctx.ready();

    loop {
        ctx.progress();
        let raft = cluster.status();
        let is_leader = raft.role == Role::Leader;
        expiry.handle_leadership(is_leader, raft.term, clock::boot());

        // The clock is read after the state. Otherwise, a pause between the two could start a timer
        // before its renewal was sent.
        cluster.read(|machine| {
            expiry.handle_sessions(
                machine
                    .sessions()
                    .iter()
                    .map(|(node, session)| (*node, session)),
                clock::boot(),
            )
        });

        for expired in expiry.handle_timeout(clock::boot()) {
            // Log each expiry only once. Without a quorum, it is proposed four times a second.
            let last_logged = logged.insert(expired.node, expired.session);
            if last_logged != Some(expired.session) {
                tracing::warn!(
                    node = expired.node.0,
                    session = expired.session.0,
                    "a node has not renewed its session; expiring it"
                );
            }
            propose_expiry(&cluster, expired);
        }

        if is_leader && Instant::now() >= next_check {
            next_check = Instant::now() + CHECK_INTERVAL;
            for command in due_commands(&cluster) {
                propose(&cluster, command);
            }
        }

        let until_expiry = expiry
            .poll_timeout()
            .map(|(at, _)| at.saturating_since(clock::boot()));
        let pause = until_expiry
            .unwrap_or(CHECK_INTERVAL)
            .clamp(SLEEP_MIN, CHECK_INTERVAL);
        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            changed = state_watch.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(pause) => {}
        }
    }
}

/// Returns the log commands that are due. It uses the wall clock, because the state machine's
/// timestamps are taken from that clock.
fn due_commands(cluster: &Cluster) -> Vec<LogCommand> {
    let now = clock::now();
    let (deadline, review, timer) = cluster.read(|machine| {
        (
            machine.next_deadline(),
            machine.next_placement_review(),
            machine.next_timer(),
        )
    });

    let is_due = |at: Option<labkeeper_model::Timestamp>| at.is_some_and(|at| now >= at);
    let overdue = is_due(deadline).then_some(LogCommand::ExpireCommands);
    let review = is_due(review).then_some(LogCommand::PlaceSegments);
    let timers = is_due(timer).then_some(LogCommand::FireTimers);
    overdue.into_iter().chain(review).chain(timers).collect()
}

/// Proposes an expiry in the background, on this node only. During a leadership transfer, this
/// node's timers run while no holder can renew. If the proposal were forwarded to the next leader,
/// it would end the session of a healthy holder.
fn propose_expiry(cluster: &Cluster, expire: Expire) {
    let cluster = cluster.clone();
    spawn(async move {
        let command = encode(&LogCommand::from(expire));
        if let Err(error) = cluster
            .propose_local(command, Instant::now() + PROPOSE_TIMEOUT)
            .await
        {
            tracing::debug!(%error, "an expiry failed and will be retried while this node is the leader");
        }
    });
}

/// Proposes in the background. A lost proposal is still due at the next check, and is repeated
/// then.
fn propose(cluster: &Cluster, command: LogCommand) {
    let cluster = cluster.clone();
    spawn(async move {
        if let Err(error) = cluster
            .propose(command, Instant::now() + PROPOSE_TIMEOUT)
            .await
        {
            tracing::debug!(%error, "a leader proposal failed and will be retried");
        }
    });
}
