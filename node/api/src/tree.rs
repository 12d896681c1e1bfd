//! Shows and controls the supervision trees of the nodes. A node serves its own tree, and forwards
//! requests for another node's tree to that node.
//!
//! ```text
//!   client ──► any node ──the request names this node──► its own tree
//!                  └──────it names another node, and was not forwarded yet──► that node, which responds or rejects it
//! ```

use super::status::StatusSource;
use crate::error::ApiError;
use labkeeper_host::tail;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::tree_service_client::TreeServiceClient;
use labkeeper_supervision::{
    ChildStatus, CommandError, Exit, Kind, MailboxStats, State, Strategy, System,
};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use tonic::Status;
use tonic::transport::Channel;

/// How often a watched tree is polled. With 1,000 devices, a snapshot takes a millisecond, and
/// about 150 kB are sent if it has changed. Polling is needed because no event signals a filling
/// mailbox or a blocked thread.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a forwarded request. It must exceed the five seconds that a task gets to stop.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(8);
/// A task is shown as busy only if its current step has taken this long. Shorter steps are normal,
/// and some task is always in the middle of one.
const BUSY_MIN: Duration = Duration::from_millis(100);
/// Maximum size of an encoded tree. It fits about 20,000 tasks.
const TREE_BYTES_MAX: usize = 4 << 20;
/// Number of log lines per response. They fill two screens and take at most 25 kB.
const LOG_LINES: usize = 50;

/// The node whose tree a request refers to.
pub(crate) enum TargetNode {
    /// This node.
    Local,
    /// Another node, with a client for it.
    Remote(TreeServiceClient<Channel>),
}

/// Determines which node a request refers to, and connects to it if it is another node.
///
/// # Errors
/// Fails if the node does not exist or is unreachable, or if the request was already forwarded and
/// is not for this node.
pub(crate) async fn resolve_target(
    source: &StatusSource,
    node: &str,
    forwarded: bool,
) -> Result<TargetNode, ApiError> {
    if node.is_empty() || node == source.me.name.as_str() {
        return Ok(TargetNode::Local);
    }
    if forwarded {
        return Err(ApiError::new(
            ErrorCode::UnknownNode,
            format!("this is {}, not {node:?}", source.me.name),
        ));
    }

    let client = TreeServiceClient::new(connect(source, node).await?);
    Ok(TargetNode::Remote(
        client.max_decoding_message_size(TREE_BYTES_MAX),
    ))
}

/// Connects to another node of the site.
///
/// # Errors
/// Fails if the node does not exist or is unreachable.
pub(crate) async fn connect(source: &StatusSource, node: &str) -> Result<Channel, ApiError> {
    let address = source.cluster.read(|machine| {
        machine
            .node_by_name(node)
            .map(|(_, info)| info.grpc.clone())
    });
    let address = address.ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownNode,
            format!("the site has no node {node:?}"),
        )
    })?;

    let unreachable = |error| {
        ApiError::new(
            ErrorCode::NodeUnreachable,
            format!("{node} at {address}: {error}"),
        )
    };
    source.cluster.channel(&address).await.map_err(unreachable)
}

/// Waits for the response to a forwarded request.
///
/// # Errors
/// Returns the other node's error, or `NodeUnreachable` after a timeout.
pub(crate) async fn await_forwarded<T>(
    node: &str,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(FORWARD_TIMEOUT, call).await {
        Ok(result) => result,
        Err(_) => Err(ApiError::new(
            ErrorCode::NodeUnreachable,
            format!("{node} does not respond"),
        )
        .into()),
    }
}

/// Returns this node's tree. It is empty until the tree has started.
pub(crate) fn local_tree(source: &StatusSource) -> v1::Tree {
    let system = source.tree.get();
    let children = system.map(System::tree).unwrap_or_default();
    let now = Instant::now();
    let clock = UptimeClock {
        started: source.started,
        now,
    };

    let children = children
        .iter()
        .map(|child| clock.child(child, system.is_some_and(|system| gave_up(system, child))))
        .collect();
    v1::Tree {
        node: source.me.name.to_string(),
        now_ms: clock.ms(now),
        children,
    }
}

/// Sends this node's tree, and sends it again after each change, until the client disconnects.
pub(crate) async fn watch(
    source: Arc<StatusSource>,
    out: mpsc::Sender<Result<v1::WatchTreeResponse, Status>>,
) {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_sent = None;

    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = out.closed() => return,
        }

        let tree = local_tree(&source);
        if last_sent.as_ref() == Some(&tree.children) {
            continue;
        }
        last_sent = Some(tree.children.clone());
        // The channel holds one message, so a slow reader blocks only this task.
        if out
            .send(Ok(v1::WatchTreeResponse { tree: Some(tree) }))
            .await
            .is_err()
        {
            return;
        }
    }
}

/// Returns the recent exits and log lines of a task on this node.
pub(crate) fn task(source: &StatusSource, path: &str) -> Result<v1::GetTaskResponse, ApiError> {
    let system = system(source)?;
    let path = full_path(system, path);
    let history = system
        .past(&path)
        .ok_or_else(|| command_error(CommandError::NoSuchChild(path.clone())))?;

    let clock = UptimeClock {
        started: source.started,
        now: Instant::now(),
    };
    Ok(v1::GetTaskResponse {
        now_ms: clock.ms(clock.now),
        exits: history.exits.iter().map(|exit| clock.exit(exit)).collect(),
        log: tail::recent_lines(&path, LOG_LINES)
            .into_iter()
            .map(log_line)
            .collect(),
        wakes: history.wakes,
    })
}

/// Restarts, quarantines, kills or releases a task on this node.
///
/// # Errors
/// Fails if the task does not exist or its state does not allow the action.
pub(crate) async fn control(
    source: &StatusSource,
    request: &v1::ControlChildRequest,
) -> Result<v1::ControlChildResponse, ApiError> {
    let system = system(source)?;
    let path = full_path(system, &request.path);
    let v1::ControlChildRequest { actor, reason, .. } = request;
    let action = request.action();

    // Log inside the task's span, so that the line appears in the task's own log.
    tracing::error_span!("actor", path).in_scope(|| {
        tracing::warn!(
            path,
            action = action.as_str_name(),
            actor,
            reason,
            "operator action on a task"
        )
    });

    let result = match action {
        v1::ChildAction::Unspecified => {
            return Err(ApiError::new(
                ErrorCode::BadRequest,
                "action: missing, or not known to this version",
            ));
        }
        v1::ChildAction::Restart => system.restart(&path).await,
        v1::ChildAction::Quarantine => {
            system
                .quarantine(&path, &describe_actor(actor, reason))
                .await
        }
        v1::ChildAction::Kill => {
            system
                .kill(&path, &format!("killed {}", describe_actor(actor, reason)))
                .await
        }
        v1::ChildAction::Release => system.release(&path).await,
    };
    result.map_err(command_error)?;

    let now = Instant::now();
    let clock = UptimeClock {
        started: source.started,
        now,
    };
    let child = system
        .find(&path)
        .map(|child| clock.child(&child, gave_up(system, &child)));
    Ok(v1::ControlChildResponse {
        child,
        now_ms: clock.ms(now),
    })
}

/// Looks up only supervisors that have exited, because each look-up searches the tree.
fn gave_up(system: &System, child: &ChildStatus) -> bool {
    matches!(child.kind, Kind::Supervisor)
        && child.last_exit.is_some()
        && system.gave_up(&child.path)
}

fn system(source: &StatusSource) -> Result<&System, ApiError> {
    source.tree.get().ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownTask,
            "the supervision tree has not started yet",
        )
    })
}

/// Adds the root's name to a path that lacks it. Users may leave it out, because there is only one
/// root.
fn full_path(system: &System, path: &str) -> String {
    if system.find(path).is_some() {
        return path.to_owned();
    }

    let root = system
        .tree()
        .first()
        .map(|root| root.path.clone())
        .unwrap_or_default();
    format!("{root}/{path}")
}

fn describe_actor(actor: &str, reason: &str) -> String {
    let actor = if actor.is_empty() {
        "an operator"
    } else {
        actor
    };
    if reason.is_empty() {
        format!("by {actor}")
    } else {
        format!("by {actor}: {reason}")
    }
}

fn command_error(error: CommandError) -> ApiError {
    let code = match error {
        CommandError::NoSuchSupervisor(_) | CommandError::NoSuchChild(_) => ErrorCode::UnknownTask,
        CommandError::NotQuarantined(_) | CommandError::NotRunning(_) => ErrorCode::AlreadyDecided,
        CommandError::AlreadyThere(_) | CommandError::Refused(_) | CommandError::Stuck(_) => {
            ErrorCode::Internal
        }
    };
    ApiError::new(code, error.to_string())
}

/// Converts tasks to protobuf, with instants given as milliseconds since the node started.
struct UptimeClock {
    started: Instant,
    now: Instant,
}

impl UptimeClock {
    fn ms(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.started).as_millis()).unwrap_or(u64::MAX)
    }

    fn child(&self, child: &ChildStatus, gave_up: bool) -> v1::TreeChild {
        let kind = match child.kind {
            Kind::Supervisor => v1::ChildKind::Supervisor,
            Kind::Worker => v1::ChildKind::Worker,
        };

        let (state, retry_at, quarantine) = match &child.state {
            State::Waiting => (v1::ChildState::Waiting, None, ""),
            State::Starting => (v1::ChildState::Starting, None, ""),
            State::Running => (v1::ChildState::Running, None, ""),
            State::BackingOff { until } => (v1::ChildState::BackingOff, Some(self.ms(*until)), ""),
            State::Stopping => (v1::ChildState::Stopping, None, ""),
            State::Stopped => (v1::ChildState::Stopped, None, ""),
            State::Quarantined { reason } => (v1::ChildState::Quarantined, None, &**reason),
        };

        v1::TreeChild {
            path: child.path.clone(),
            kind: kind.into(),
            strategy: child.strategy.map_or("", Strategy::as_str).to_owned(),
            state: state.into(),
            since_ms: self.ms(child.since),
            retry_at_ms: retry_at,
            quarantine: quarantine.to_owned(),
            restarts: child.restarts,
            restarts_in_window: u32::try_from(child.restarts_in_window).unwrap_or(u32::MAX),
            restarts_max: child.intensity,
            last_exit: child.last_exit.as_deref().map(|exit| self.exit(exit)),
            gave_up: Some(gave_up),
            mailbox: child.mailbox.map(mailbox),
            busy_since_ms: child
                .busy_since
                .filter(|since| self.now.saturating_duration_since(*since) >= BUSY_MIN)
                .map(|since| self.ms(since)),
        }
    }

    fn exit(&self, exit: &Exit) -> v1::ChildExit {
        v1::ChildExit {
            at_ms: self.ms(exit.at),
            generation: exit.generation,
            reason: exit.reason.to_string(),
            location: exit.reason.location().unwrap_or_default().to_owned(),
            abnormal: exit.reason.is_abnormal(),
        }
    }
}

fn log_line(line: tail::LogLine) -> v1::LogLine {
    let time_unix_ms = i64::try_from(
        line.time
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis(),
    )
    .unwrap_or(i64::MAX);
    v1::LogLine {
        time_unix_ms,
        level: line.level.to_string(),
        path: line.task,
        text: line.text,
    }
}

fn mailbox(stats: MailboxStats) -> v1::Mailbox {
    v1::Mailbox {
        depth: stats.depth as u64,
        capacity: stats.capacity as u64,
        dropped: stats.dropped,
    }
}

#[cfg(test)]
#[path = "tree_tests.rs"]
mod tests;
