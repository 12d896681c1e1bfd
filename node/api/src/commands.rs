//! Handles setpoints and actions from clients: commits each command to the Raft log and waits for
//! the requested wait level.

use crate::commit::{ProposalSlot, Proposals};
use crate::error::ApiError;
use crate::services::Services;
use crate::timeouts::COMMIT_TIMEOUT;
use crate::{arguments, failures, ramp_writes, request, wire};
use labkeeper_expression::Unit;
use labkeeper_host::clock;
use labkeeper_machine::log_command::LogCommand;
use labkeeper_machine::reply::Reply;
use labkeeper_machine::state::TagCommand;
use labkeeper_machine::{
    ActionRequest, ActionSender, FeatureLevel, Machine, Operation, RequestOrigin,
};
use labkeeper_model::{CommandState, ErrorCode, Name, WaitLevel};
use labkeeper_proto::v1;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum commands per list.
const LIST_MAX: usize = 1_000;
/// Commands returned if the client sets no limit.
const LIST_DEFAULT: usize = 100;

/// See [`Commands::set`].
pub async fn set(
    services: &Services,
    request: v1::SetSetpointRequest,
) -> Result<v1::SetSetpointResponse, ApiError> {
    let command = services.commands.set(request).await?;
    let id = request::id(&command.id)?;

    Ok(v1::SetSetpointResponse {
        command: Some(command),
        ramp_writes: ramp_writes::remaining(&services.tags, &id),
    })
}

/// See [`Commands::run`].
pub async fn run(
    services: &Services,
    request: v1::RunActionRequest,
) -> Result<v1::RunActionResponse, ApiError> {
    Ok(v1::RunActionResponse {
        command: Some(services.commands.run(request).await?),
    })
}

/// See [`Commands::cancel`].
pub async fn cancel(
    services: &Services,
    request: v1::CancelCommandRequest,
) -> Result<v1::CancelCommandResponse, ApiError> {
    Ok(v1::CancelCommandResponse {
        command: Some(services.commands.cancel(request).await?),
    })
}

/// See [`Commands::get`].
pub async fn get(
    services: &Services,
    request: v1::GetCommandRequest,
) -> Result<v1::GetCommandResponse, ApiError> {
    Ok(v1::GetCommandResponse {
        command: Some(services.commands.get(request).await?),
    })
}

/// Returns the latest commands, newest first.
pub async fn list(
    cluster: &Proposals,
    request: v1::ListCommandsRequest,
) -> Result<v1::ListCommandsResponse, ApiError> {
    let limit = if request.limit == 0 {
        LIST_DEFAULT
    } else {
        (request.limit as usize).min(LIST_MAX)
    };

    let commands = cluster.read(|machine| {
        machine
            .recent_commands()
            .take(limit)
            .map(|record| wire::command(machine, record))
            .collect()
    });
    Ok(v1::ListCommandsResponse { commands })
}

/// Applies the options of a message. Only an actor's mailbox extends the deadline, because a late
/// command could surprise an instrument's user.
fn apply_messaging(
    machine: &Machine,
    action: &mut ActionRequest,
    messaging: &v1::Messaging,
) -> Result<(), ApiError> {
    if machine.feature_level() < FeatureLevel::Four {
        return Ok(());
    }

    let is_to_actor = machine.is_actor_tag(&action.tag);
    let is_from_actor = !messaging.sender.is_empty();
    if is_to_actor {
        action.deadline = action
            .deadline
            .saturating_add(Duration::from_millis(messaging.mailbox_ms.into()));
    }

    if messaging.is_cast && (is_to_actor || is_from_actor) {
        action.sender = ActionSender::Cast;
    } else if is_from_actor && messaging.blocked_ms > 0 {
        let device = Name::new(&messaging.sender)
            .map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("sender: {error}")))?;
        action.sender = ActionSender::Blocked {
            device,
            wait: Duration::from_millis(messaging.blocked_ms.into()),
        };
    }
    Ok(())
}

/// The command service of the API and the EPICS servers.
#[derive(Clone)]
pub struct Commands {
    cluster: Proposals,
}

impl Commands {
    pub const fn new(cluster: Proposals) -> Self {
        Self { cluster }
    }

    /// Sets a setpoint and waits for the requested wait level. A rejected command is returned as a
    /// normal response.
    ///
    /// # Errors
    /// Fails if the request is malformed, too many requests are pending, or no quorum commits it in
    /// time.
    pub async fn set(&self, request: v1::SetSetpointRequest) -> Result<v1::Command, ApiError> {
        let slot = self.cluster.admit()?;
        let wait = wire::wait_level(request.wait)?;
        let wait_until = request::wait_until(request.wait_ms_max)?;
        self.check_unit(&request).await?;

        let (setpoint, origin) = request::setpoint(request, clock::now())?;
        let command = Operation::Setpoint(setpoint).into_command(origin);
        let record = Self::commit(&slot, command).await?;

        let record = self.wait_for(record, wait, wait_until).await;
        Ok(self.respond_with(&record))
    }

    /// Rejects a value whose unit differs from its tag's unit. A retried command keeps its original
    /// outcome, even if the unit has changed since.
    pub(crate) async fn check_unit(
        &self,
        request: &v1::SetSetpointRequest,
    ) -> Result<(), ApiError> {
        if request.unit.is_empty() {
            return Ok(());
        }

        let id = request::id(&request.id)?;
        let tag = request::tag(&request.tag)?;

        // This node may not have applied the latest site configuration yet.
        self.cluster
            .read_barrier(Instant::now() + COMMIT_TIMEOUT)
            .await
            .map_err(wire::propose_error)?;

        self.cluster.read(|machine| {
            let Some((_, spec)) = machine.site().tag(&tag) else {
                return Ok(());
            };
            let is_retry = machine.command(&id).is_some();
            if is_retry || Unit::new(&spec.unit) == Unit::new(&request.unit) {
                return Ok(());
            }

            let tag_unit = if spec.unit.is_empty() {
                "has no unit".to_owned()
            } else {
                format!("is in {}", spec.unit)
            };
            Err(ApiError::new(
                ErrorCode::WrongUnit,
                format!("{tag} {tag_unit}, and the value is in {:.40}", request.unit),
            ))
        })
    }

    /// Runs an action and waits for the requested wait level. An action without verification is
    /// complete once it is written. A rejected command is returned as a normal response.
    ///
    /// # Errors
    /// Fails if the request is malformed, too many requests are pending, or no quorum commits it in
    /// time.
    pub async fn run(&self, mut request: v1::RunActionRequest) -> Result<v1::Command, ApiError> {
        let slot = self.cluster.admit()?;
        let wait = wire::wait_level(request.wait)?;
        let wait_until = request::wait_until(request.wait_ms_max)?;

        let messaging = request.messaging.take();
        let (mut action, origin) = request::action(request, clock::now())?;
        if let Some(messaging) = messaging {
            self.cluster
                .read(|machine| apply_messaging(machine, &mut action, &messaging))?;
        }

        let site = self.cluster.read(|machine| Arc::clone(machine.site()));
        let spec = site.tag(&action.tag).map(|(_, spec)| spec);
        arguments::normalize(&mut action, spec)?;

        let record = Self::commit(&slot, Operation::Action(action).into_command(origin)).await?;
        let record = self.wait_for(record, wait, wait_until).await;
        Ok(self.respond_with(&record))
    }

    /// Cancels a command that has not started, or asks a long action to stop.
    ///
    /// # Errors
    /// Fails if the id is malformed or unknown, the command has started or finished, or no quorum
    /// commits the cancellation in time.
    pub async fn cancel(&self, request: v1::CancelCommandRequest) -> Result<v1::Command, ApiError> {
        let slot = self.cluster.admit()?;
        let id = request::id(&request.id)?;

        let origin = RequestOrigin::new(request.actor, request.reason);
        let record = Self::commit(&slot, Operation::Cancel { id }.into_command(origin)).await?;
        Ok(self.to_wire(&record))
    }

    /// Commits a command. The state machine stores the outcome under the command's id, so retries
    /// are deduplicated.
    async fn commit(
        slot: &ProposalSlot<'_>,
        command: LogCommand,
    ) -> Result<Arc<TagCommand>, ApiError> {
        match slot.commit(command).await? {
            (Reply::Command(record), _) => Ok(record),
            _ => Err(ApiError::new(
                ErrorCode::Internal,
                "unexpected reply from the state machine to a command",
            )),
        }
    }

    /// Returns the state of a command, after waiting for the requested wait level.
    pub async fn get(&self, request: v1::GetCommandRequest) -> Result<v1::Command, ApiError> {
        let id = request::id(&request.id)?;
        let wait = wire::wait_level(request.wait)?;
        let wait_until = if request.wait_ms_max == 0 {
            Instant::now()
        } else {
            request::wait_until(request.wait_ms_max)?
        };

        let find = || self.cluster.read(|machine| machine.command(&id).cloned());
        let mut record = find();
        if record.is_none() {
            // This node may lag behind the node that accepted the command.
            self.cluster
                .read_barrier(Instant::now() + COMMIT_TIMEOUT)
                .await
                .map_err(wire::propose_error)?;
            record = find();
        }

        let record = record.ok_or_else(|| {
            ApiError::new(
                ErrorCode::UnknownCommand,
                format!("no command {id} is known"),
            )
        })?;
        let record = self.wait_for(record, wait, wait_until).await;

        // The runtime of a program polls its open commands without telling the program.
        let is_from_program = |machine: &Machine| machine.sender_of(&record).is_some();
        if wait == WaitLevel::Committed && self.cluster.read(is_from_program) {
            return Ok(self.to_wire(&record));
        }
        Ok(self.respond_with(&record))
    }

    /// Waits until the command reaches the wait level, can never reach it, or `until` passes.
    /// Returns the command's latest state.
    pub(crate) async fn wait_for(
        &self,
        record: Arc<TagCommand>,
        wait: WaitLevel,
        until: Instant,
    ) -> Arc<TagCommand> {
        if wait.is_reached_by(record.state()) {
            return record;
        }

        let id = record.id;
        let mut latest = record;
        let is_done = |machine: &Machine| {
            // This node's replica may be behind the leader's reply, or ahead of it.
            if let Some(stored) = machine.command(&id).cloned()
                && (stored.log_index, stored.steps.len()) >= (latest.log_index, latest.steps.len())
            {
                latest = stored;
            }

            let state = latest.state();
            let has_finished =
                state == CommandState::Written && wire::ends_when_written(machine, &latest);
            has_finished || wait.is_reached_by(state)
        };

        self.cluster.wait_for_command(id, until, is_done).await;
        latest
    }

    /// Converts a command for its caller, who thereby sees its failure.
    pub(crate) fn respond_with(&self, record: &TagCommand) -> v1::Command {
        failures::report_seen(&self.cluster, record);
        self.to_wire(record)
    }

    pub(crate) fn to_wire(&self, record: &TagCommand) -> v1::Command {
        self.cluster.read(|machine| wire::command(machine, record))
    }
}
