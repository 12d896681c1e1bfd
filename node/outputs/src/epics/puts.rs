//! Turns puts into ordinary commands. Each tag has a lane that commits its puts in order, one at a
//! time:
//!
//! ```text
//!   put ─► lane: waiting ─► being committed ─► (its own task) until verified ─► the reading is posted ─► completion
//!            └─ a newer setpoint replaces a waiting one, which fails. Actions and stops are never merged.
//! ```
//!
//! A lane outlives the connection, because `caput` disconnects right after its put. No connection
//! ever waits for a lane.

use super::buttons::{Meaning, committed_press, logged_failure};
use super::hub::{Hub, STEP_INTERVAL};
use super::view::{Outcome, describe};
use labkeeper_api::auth::DelegatedCaller;
use labkeeper_api::error::ApiError;
use labkeeper_api::failures::report_unseen_stop;
use labkeeper_api::request;
use labkeeper_api::stop::Stop;
use labkeeper_epics::name::{PvName, Role};
use labkeeper_epics::{Put, Ticket};
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{
    CommandId, CommandState, ErrorCode, Name, Quality, Sample, TagPath, Value, WaitLevel,
};
use labkeeper_proto::v1;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// The most puts that wait in one lane. Only actions and stops accumulate, and no operator clicks
/// that often during one commit.
const WAITING_MAX: usize = 64;
/// How long to wait until this node has applied a committed put. A follower is at most one
/// heartbeat behind.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a possible release waits for a leader. It covers several elections.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stop waits for the device to come to rest. It is below the 30 s after which pyepics
/// gives up on a put.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// Carries the outcomes of puts to their connection. A connection reads no requests while its
/// output is full, which bounds this queue.
pub(super) type Completions = mpsc::UnboundedSender<(Ticket, Result<(), String>)>;

/// An authorized put.
pub(super) struct QueuedPut {
    pub put: Put,
    pub name: PvName,
    pub caller: DelegatedCaller,
    /// The name of a caller without a token.
    pub actor: String,
    pub reason: String,
    /// The number of stalls of this process when the put was read.
    pub stalls: u64,
    pub completions: Completions,
    /// For a 0 that may be the release of a button: the time since which its press may have gone to
    /// another node.
    pub press_window: Option<Instant>,
}

/// The result of committing a put.
enum Committed {
    Command(Box<v1::Command>),
    Stop(Box<Stop>),
    /// It was the release of a button.
    Nothing,
}

/// The waiting puts of each tag that has a put being committed.
#[derive(Default)]
pub(super) struct Lanes(Mutex<HashMap<TagPath, VecDeque<QueuedPut>>>);

impl Lanes {
    pub(super) fn submit(&self, hub: &Arc<Hub>, mut put: QueuedPut) {
        match put.meaning(hub) {
            Meaning::Command => {}
            Meaning::Unknown(since) => put.press_window = Some(since),
            Meaning::Ignored => return put.ignore(),
            Meaning::Release => return put.complete(Ok(())),
        }

        let is_action = hub
            .publications()
            .site
            .tag(&put.name.tag)
            .is_some_and(|(_, tag)| tag.action.is_some());
        let mut lanes = self.0.lock();
        let Some(waiting) = lanes.get_mut(&put.name.tag) else {
            lanes.insert(put.name.tag.clone(), VecDeque::new());
            spawn(run_lane(Arc::clone(hub), put));
            return;
        };

        if let Some(replaced) = waiting.pop_back_if(|last| {
            !is_action && (last.name.role, put.name.role) == (Role::Setpoint, Role::Setpoint)
        }) {
            replaced.complete(Err(describe(
                "superseded",
                ErrorCode::Superseded,
                "a newer put took its place",
            )));
        }

        if waiting.len() < WAITING_MAX {
            waiting.push_back(put);
        } else {
            put.complete(Err(describe(
                "refused",
                ErrorCode::Overloaded,
                "too many puts to this tag are waiting",
            )));
        }
    }

    /// Takes the next put of a lane, or ends the lane.
    fn next(&self, tag: &TagPath) -> Option<QueuedPut> {
        let mut lanes = self.0.lock();
        lanes
            .get_mut(tag)?
            .pop_front()
            .or_else(|| lanes.remove(tag).and(None))
    }
}

async fn run_lane(hub: Arc<Hub>, first: QueuedPut) {
    let tag = first.name.tag.clone();
    let mut next = Some(first);
    while let Some(put) = next {
        match put.caller.scope(put.commit(&hub)).await {
            Ok(Committed::Command(command)) => {
                hub.buttons
                    .lock()
                    .handle(put.button(), command.log_index, Instant::now());
                spawn(put.finish(Arc::clone(&hub), *command));
            }
            Ok(Committed::Stop(stop)) => drop(spawn(put.finish_stop(Arc::clone(&hub), *stop))),
            Ok(Committed::Nothing) => put.ignore(),
            Err(error) => put.fail(&hub, &error),
        }
        next = hub.lanes.next(&tag);
    }
}

impl QueuedPut {
    fn value(&self) -> Value {
        self.put
            .pv
            .snapshot()
            .meta
            .convert_put(self.put.value.clone())
    }

    /// Returns the PV and the client.
    fn button(&self) -> (&str, &str) {
        (self.put.pv.name.as_str(), self.actor.as_str())
    }

    fn meaning(&self, hub: &Hub) -> Meaning {
        let publications = hub.publications();
        let value = self.value();
        let Some((_, tag)) = publications.site.tag(&self.name.tag) else {
            return Meaning::Command;
        };
        hub.buttons
            .lock()
            .put(self.button(), self.name.role, tag, &value, Instant::now())
    }

    fn complete(&self, outcome: Result<(), String>) {
        // Ignore the error: the client may have disconnected.
        let _ = self.completions.send((self.put.ticket, outcome));
    }

    /// Completes a 0 that runs nothing. A client that waits would take a success for proof that the
    /// action has run.
    fn ignore(&self) {
        let message =
            "this 0 counts as the release of a button; put 1, or give the action needs_value";
        self.complete(if self.put.waits {
            Err(describe("ignored", ErrorCode::BadRequest, message))
        } else {
            Ok(())
        });
    }

    /// Returns whether a 0 follows a press that another node has committed. Fails if a press may
    /// have been lost since this time.
    async fn follows_press(&self, hub: &Hub, since: Instant) -> Result<bool, ApiError> {
        let cluster = &hub.services.cluster;
        let are_servers_alive = wait_for_servers(hub, since).await;

        // After a failover, this node may not have applied the press yet.
        let barrier = cluster
            .read_barrier(Instant::now() + CATCH_UP_TIMEOUT)
            .await;
        barrier
            .map_err(|_| ApiError::new(ErrorCode::NoLeader, "this node cannot reach a leader"))?;

        let now = clock::now();
        let tag = &self.name.tag;
        let (press, failure) = cluster.read(|machine| {
            (
                committed_press(machine, tag, &self.reason, now),
                logged_failure(machine, tag.segment(), hub.me(machine)),
            )
        });

        let is_new = hub
            .buttons
            .lock()
            .handle(self.button(), press.unwrap_or(0), Instant::now());
        if press.is_some() && is_new {
            return Ok(true);
        }

        if !are_servers_alive
            || failure.is_some_and(|at| now.saturating_since(at) < since.elapsed())
        {
            let message = "after a failover, this 0 may be a button's release; put it again, or give the action needs_value";
            return Err(ApiError::new(ErrorCode::BadRequest, message));
        }
        Ok(false)
    }

    async fn commit(&self, hub: &Hub) -> Result<Committed, ApiError> {
        if let Some(since) = self.press_window
            && self.follows_press(hub, since).await?
        {
            return Ok(Committed::Nothing);
        }

        if hub.stalls.count() != self.stalls {
            return Err(ApiError::new(
                ErrorCode::Expired,
                "the node stood still after it had received the put",
            ));
        }

        let site = Arc::clone(&hub.publications().site);
        let is_action = site
            .tag(&self.name.tag)
            .is_some_and(|(_, tag)| tag.action.is_some());
        let value = self.value();
        if self.name.role == Role::Stop && value.as_f64().is_none() {
            return Err(ApiError::new(
                ErrorCode::BadRequest,
                "this value triggers nothing; put 1",
            ));
        }

        if self.name.role == Role::Stop {
            let tag = self.name.tag.to_string();
            let actor = self.actor.clone();
            let reason = self.reason.clone();
            let stop = Stop::commit(
                &hub.services,
                v1::SteerRampRequest {
                    tag,
                    actor,
                    reason,
                    ..Default::default()
                },
            )
            .await?;
            return Ok(Committed::Stop(Box::new(stop)));
        }

        let id = uuid::Uuid::now_v7().to_string();
        let tag = self.name.tag.to_string();
        let value = Some((&value).into());
        let actor = self.actor.clone();
        let reason = self.reason.clone();
        let commands = &hub.services.commands;
        let command = if is_action {
            commands
                .run(v1::RunActionRequest {
                    id,
                    tag,
                    value,
                    actor,
                    reason,
                    ..Default::default()
                })
                .await
        } else {
            commands
                .set(v1::SetSetpointRequest {
                    id,
                    tag,
                    value,
                    actor,
                    reason,
                    ..Default::default()
                })
                .await
        };

        Ok(Committed::Command(Box::new(command?)))
    }

    /// Completes the put with an error, and shows that error in the tag's PVs.
    fn fail(&self, hub: &Hub, error: &ApiError) {
        let tag = &self.name.tag;
        let text = describe("failed", error.code, &error.message);
        hub.with_table(|table, readings| {
            table.record_outcome(
                tag,
                Outcome {
                    log_index: readings.machine.applied(),
                    text: text.clone(),
                    is_failure: true,
                },
            );
            table.refresh(tag, readings);
        });

        self.complete(Err(text));
    }

    /// Completes a stop when the device is at rest. It also waits if the client has disconnected,
    /// so that `:RESULT` and an alarm show a failure.
    async fn finish_stop(self, hub: Arc<Hub>, stop: Stop) {
        let error = match stop.confirm(Instant::now() + STOP_TIMEOUT).await {
            Ok(response) if response.unconfirmed.is_empty() => return self.complete(Ok(())),
            Ok(response) => ApiError::new(ErrorCode::NotStopped, response.unconfirmed),
            Err(error) => error,
        };

        let is_seen = self.put.waits && !self.completions.is_closed();
        self.fail(&hub, &error);
        if !is_seen {
            report_unseen_stop(&hub.services.cluster, self.name.tag.clone(), error.message).await;
        }
    }

    /// Waits for as much of the command as the client has asked for, and completes the put once its
    /// PVs show the outcome.
    async fn finish(self, hub: Arc<Hub>, command: v1::Command) {
        let site = Arc::clone(&hub.publications().site);
        let readback = readback(&site, &self.name.tag, &command).filter(|_| self.put.waits);
        let wait = match (self.put.waits, &readback) {
            (false, _) => v1::WaitLevel::Committed,
            (true, None) => v1::WaitLevel::Written,
            (true, Some(_)) => v1::WaitLevel::Verified,
        };

        let outcome = tokio::select! {
            outcome = self.wait_for(&hub, &command, wait) => outcome,
            () = self.completions.closed() => return,
        };

        if outcome.is_ok() {
            post_fresh_samples(
                &hub,
                readback
                    .into_iter()
                    .flat_map(|readback| [self.name.tag.clone(), readback])
                    .collect(),
            )
            .await;
        }
        self.complete(outcome);
    }

    async fn wait_for(
        &self,
        hub: &Hub,
        command: &v1::Command,
        wait: v1::WaitLevel,
    ) -> Result<(), String> {
        let failed = |error: ApiError| describe("unknown", error.code, &error.message);
        let id = request::id(&command.id).map_err(failed)?;
        let level = labkeeper_api::wire::wait_level(wait.into()).map_err(failed)?;

        let _ = timeout(
            APPLY_TIMEOUT,
            hub.services
                .cluster
                .applied()
                .wait_for(|applied| *applied >= command.log_index),
        )
        .await;

        // A query would count as seeing a failure, which such a put never returns.
        if !self.put.waits
            && let Some(outcome) = self.publish_state(hub, &id, level)
        {
            return outcome;
        }

        loop {
            let request = v1::GetCommandRequest {
                id: command.id.clone(),
                wait: wait.into(),
                wait_ms_max: request::WAIT_MAX.as_millis() as u32,
            };
            hub.services.commands.get(request).await.map_err(failed)?;
            if let Some(outcome) = self.publish_state(hub, &id, level) {
                return outcome;
            }
        }
    }

    /// Shows the command's state in the tag's PVs. Returns the outcome of the put once the command
    /// has reached the level or has ended.
    fn publish_state(
        &self,
        hub: &Hub,
        id: &CommandId,
        level: WaitLevel,
    ) -> Option<Result<(), String>> {
        hub.with_table(|table, readings| {
            table.record_command(readings.machine, id);
            table.refresh(&self.name.tag, readings);
            let command = readings
                .machine
                .command(id)
                .filter(|command| level.is_reached_by(command.state()))?;

            let is_accepted = level == WaitLevel::Committed && command.accepted.is_some();
            let has_succeeded = is_accepted
                || matches!(
                    command.state(),
                    CommandState::Written | CommandState::Verified
                );
            Some(if has_succeeded {
                Ok(())
            } else {
                Err(Outcome::of(command).text)
            })
        })
    }
}

/// Waits until every server has renewed its session, because a client notices a failed server
/// before this node does. Returns `false` if one has failed since this time.
async fn wait_for_servers(hub: &Hub, since: Instant) -> bool {
    let servers: Vec<_> = hub.buttons.lock().servers().collect();
    let sessions = || {
        hub.services.cluster.read(|machine| {
            servers
                .iter()
                .map(|node| machine.session(*node).copied())
                .collect::<Vec<_>>()
        })
    };

    let before = sessions();
    let renew_max = before
        .iter()
        .flatten()
        .map(|session| session.terms.renew)
        .max()
        .unwrap_or_default();
    let deadline = Instant::now() + renew_max + CATCH_UP_TIMEOUT;

    loop {
        let have_renewed = sessions()
            .iter()
            .zip(&before)
            .all(|(now, before)| now != before);
        if hub.buttons.lock().has_failed_since(since) || Instant::now() >= deadline {
            return false;
        }
        if have_renewed {
            return true;
        }
        sleep(STEP_INTERVAL).await;
    }
}

/// Returns the tag whose reading verifies a command, if there is one.
fn readback(site: &SiteSpec, path: &TagPath, command: &v1::Command) -> Option<TagPath> {
    let (device, tag): (_, &TagSpec) = site.tag(path)?;
    let own = tag.access.is_readable() && command.kind() != v1::CommandKind::Action;
    let readback = tag
        .verify
        .as_ref()
        .map(|verify| verify.readback.clone())
        .or_else(|| Name::new(path.tag()).ok().filter(|_| own))?;
    Some(TagPath::new(
        &device.segment,
        &Name::new(path.device()).ok()?,
        &readback,
    ))
}

/// Posts the owner's samples of tags. This node's own may not have arrived yet, or may be held back
/// by a deadband.
async fn post_fresh_samples(hub: &Hub, mut tags: Vec<TagPath>) {
    tags.dedup();
    for path in tags {
        let request = v1::GetTagsRequest {
            selectors: vec![path.to_string()],
            ..Default::default()
        };
        let reading = hub
            .services
            .tags
            .get(request)
            .await
            .ok()
            .and_then(|mut response| response.tags.pop());

        let sample = reading
            .and_then(|reading| Sample::try_from(reading.sample?).ok())
            .filter(|sample| sample.quality == Quality::Good);
        hub.change_tag(&path, |entry| entry.fetched = sample);
    }
}
