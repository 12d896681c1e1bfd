//! The stop that all clients use (ADR 0058). It is committed first, and then confirmed with
//! readings from the device.
//!
//! | the tag has | the stop is confirmed when |
//! |---|---|
//! | `done` | that tag shows rest, and a separate readback has stopped changing |
//! | a stop action, but no `done` | the device has accepted the action, and the readback has stopped changing |
//! | only a separate readback | the readback has reached the value that the device was given |
//! | none of these | its ramp is stopped, unless the device only echoes its setpoints |

use crate::commit::{commit_and_wait, with_request_id};
use crate::error::ApiError;
use crate::services::Services;
use crate::{failures, request, wire};
use futures::future::join_all;
use labkeeper_field::{capabilities, may_start_late};
use labkeeper_host::clock;
use labkeeper_machine::{FeatureLevel, Machine, Operation, RampOp, RampState, RequestOrigin};
use labkeeper_model::site::{DeviceSpec, PositionSource, SiteSpec, TagSpec};
use labkeeper_model::{
    CommandId, CommandState, ErrorCode, Name, Quality, Sample, TagPath, UncertainReason, Value,
};
use labkeeper_proto::v1;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// How long a stop waits for an owner that reaches the device. It outlasts a takeover with the
/// longest lease and guard, a minute each.
const STOP_DEADLINE: Duration = Duration::from_secs(180);
/// The pause between two checks. It is below the delay that a user notices, and costs a device at
/// most 20 reads a second.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The time between the two readings of a readback that can contradict `done`. It equals the
/// default poll interval.
const STILL_FOR: Duration = Duration::from_millis(500);
/// The timeout of one reading. It is twice a device's default timeout, because a poll may be in
/// progress.
const MEASURE_MS_MAX: u32 = 2_000;
/// How many commands are searched for the outcome of a stopped action. The search holds the state's
/// lock for about a millisecond.
const RECENT_MAX: usize = 10_000;

/// The reason why a stop is not confirmed.
enum Unconfirmed {
    /// A later check may confirm it.
    Pending(String),
    Failed(String),
}
use Unconfirmed::{Failed, Pending};

/// A committed stop.
pub struct Stop {
    services: Services,
    site: Arc<SiteSpec>,
    tag: TagPath,
    /// The command of the stop action, if the tag has one.
    action: Option<CommandId>,
}

/// Returns the action that stops a tag. A stop action stands for itself.
pub(crate) fn action_of(machine: &Machine, tag: &TagPath) -> Option<TagPath> {
    let site = machine.site();
    let action = site
        .stop_action(tag)
        .or_else(|| (!site.stopped_by(tag).is_empty()).then(|| tag.clone()));
    action.filter(|_| machine.feature_level() >= FeatureLevel::Four)
}

impl Stop {
    /// Commits the stop of a tag. A retry with the same id commits nothing new.
    ///
    /// # Errors
    /// Fails if the tag is unknown or read-only, the caller is not authorized, or no quorum commits
    /// the stop in time.
    pub async fn commit(
        services: &Services,
        request: v1::SteerRampRequest,
    ) -> Result<Self, ApiError> {
        let cluster = &services.cluster;
        let tag = request::tag(&request.tag)?;
        let (site, action) =
            cluster.read(|machine| (Arc::clone(machine.site()), action_of(machine, &tag)));

        if site
            .tag(&tag)
            .is_some_and(|(_, spec)| !spec.access.is_writable())
        {
            return Err(ApiError::new(
                ErrorCode::ReadOnlyTag,
                format!("{tag} is read-only; stop the tag that has started the move"),
            ));
        }

        let stop = Self {
            services: services.clone(),
            site,
            tag,
            action: None,
        };
        let id = request.id.clone();
        let origin = RequestOrigin::new(request.actor.clone(), request.reason.clone());
        let committed = match action {
            Some(action) => stop.run_action(&action, request).await.map(Some),
            None => stop.cancel_writes(&id, origin.clone()).await.map(|()| None),
        };

        match committed {
            // An operator of another area may stop only a ramp.
            Err(refusal) if refusal.code == ErrorCode::Forbidden => {
                let command = with_request_id(
                    &id,
                    Operation::Ramp {
                        tag: stop.tag.clone(),
                        op: RampOp::Stop,
                    }
                    .into_command(origin),
                )?;
                commit_and_wait(cluster, command).await.map_err(|error| {
                    if error.code == ErrorCode::NoRamp {
                        refusal
                    } else {
                        error
                    }
                })?;
                Ok(stop)
            }
            committed => Ok(Self {
                action: committed?,
                ..stop
            }),
        }
    }

    async fn run_action(
        &self,
        action: &TagPath,
        request: v1::SteerRampRequest,
    ) -> Result<CommandId, ApiError> {
        let v1::SteerRampRequest {
            id, actor, reason, ..
        } = request;
        let id = if id.is_empty() {
            uuid::Uuid::now_v7().to_string()
        } else {
            id
        };

        let run = v1::RunActionRequest {
            id,
            tag: action.to_string(),
            actor,
            reason,
            ..Default::default()
        };

        let (mut run, origin) = request::action(run, clock::now())?;
        run.deadline = clock::now().saturating_add(STOP_DEADLINE);
        let id = run.id;
        commit_and_wait(
            &self.services.cluster,
            Operation::Action(run).into_command(origin),
        )
        .await?;
        Ok(id)
    }

    async fn cancel_writes(&self, id: &str, origin: RequestOrigin) -> Result<(), ApiError> {
        let cluster = &self.services.cluster;
        let op = if cluster.read(Machine::feature_level) >= FeatureLevel::Four {
            RampOp::Halt
        } else {
            RampOp::Stop
        };

        if op == RampOp::Stop
            && self
                .spec(&self.tag)
                .is_ok_and(|(_, spec)| spec.action.is_some())
        {
            for id in self.open_commands() {
                commit_and_wait(
                    cluster,
                    Operation::Cancel { id }.into_command(origin.clone()),
                )
                .await?;
            }
            return Ok(());
        }

        let command = with_request_id(
            id,
            Operation::Ramp {
                tag: self.tag.clone(),
                op,
            }
            .into_command(origin),
        )?;
        match commit_and_wait(cluster, command).await {
            Err(error) if error.code != ErrorCode::NoRamp => Err(error),
            _ => Ok(()),
        }
    }

    /// Waits until the device is at rest. If `until` passes first, the response says why the stop
    /// is not confirmed.
    ///
    /// # Errors
    /// Fails with [`ErrorCode::NotStopped`] if a longer wait would not help.
    pub async fn confirm(&self, until: Instant) -> Result<v1::SteerRampResponse, ApiError> {
        // A check that ends long after `until` would exceed the client's timeout.
        let has_done = self
            .spec(&self.tag)
            .is_ok_and(|(_, spec)| spec.done.is_some());
        let check_time = if self.action.is_some() || has_done {
            STILL_FOR / 2
        } else {
            Duration::ZERO
        };

        let unconfirmed = loop {
            match self.check().await {
                Ok(()) => break String::new(),
                Err(Pending(_)) if Instant::now() + check_time < until => {
                    sleep(CHECK_INTERVAL).await
                }
                Err(Pending(reason)) => {
                    sleep_until(until).await;
                    break self.describe(&reason);
                }
                Err(Failed(reason)) => {
                    return Err(ApiError::new(ErrorCode::NotStopped, self.describe(&reason)));
                }
            }
        };

        let command = self.services.cluster.read(|machine| {
            Some(wire::command(
                machine,
                machine.command(self.action.as_ref()?)?,
            ))
        });
        let at_rest =
            unconfirmed.is_empty() && self.stopped_tags().iter().all(|tag| self.shows_moves(tag));
        Ok(v1::SteerRampResponse {
            command,
            unconfirmed,
            at_rest,
        })
    }

    /// Returns the tag itself, or the setpoints of a tag that was run as their stop action.
    fn stopped_tags(&self) -> Vec<TagPath> {
        let setpoints = self.site.stopped_by(&self.tag);
        if setpoints.is_empty() || self.action.is_none() {
            vec![self.tag.clone()]
        } else {
            setpoints
        }
    }

    fn shows_moves(&self, tag: &TagPath) -> bool {
        self.site.tag(tag).is_some_and(|(device, spec)| {
            let has_readback = spec
                .verify
                .as_ref()
                .is_some_and(|verify| verify.readback.as_str() != tag.tag());
            let has_settled = self.action.is_some()
                && spec.access.is_readable()
                && capabilities(device).confirms_final_value;
            spec.done.is_some() || has_readback || has_settled
        })
    }

    fn describe(&self, reason: &str) -> String {
        format!("{} may still be moving: {reason}", self.tag)
    }

    async fn check(&self) -> Result<(), Unconfirmed> {
        for tag in self.stopped_tags() {
            self.check_not_forced(&tag).await?;
        }

        match &self.action {
            Some(id) => self.check_stop_action(id).await,
            None => self.check_without_stop_action().await,
        }
    }

    /// Fails if an interlock is still moving a tag to its safe value. The device may rest between
    /// two steps, or after its stop action, but the move goes on.
    async fn check_not_forced(&self, tag: &TagPath) -> Result<(), Unconfirmed> {
        let cluster = &self.services.cluster;
        let interlock = cluster.read(|machine| machine.forcing_interlock(tag));
        let (device, spec) = self.spec(tag)?;
        let Some((interlock, safe)) = interlock.zip(spec.safe_value()) else {
            return Ok(());
        };

        let own = Name::new(tag.tag()).ok();
        let position = match own.as_ref().and_then(|name| device.position_source(name)) {
            Some(PositionSource::Own) => own.as_ref(),
            Some(PositionSource::Other(name) | PositionSource::Undeclared { readback: name }) => {
                Some(name)
            }
            None => None,
        };
        let Some(position) = position else {
            return Ok(());
        };

        // The own reading of a device that moves by itself shows the safe value from the start.
        let is_unfinished = cluster.read(|machine| machine.is_forcing_unfinished(tag));
        let is_only_target = Some(position) == own.as_ref() && spec.done.is_some() && is_unfinished;

        let tolerance = spec
            .verification(position, &safe)
            .map_or(0.0, |verify| verify.tolerance);
        let reading = self.measure(tag, position.as_str()).await?;
        if reading.within(&safe, tolerance) && !is_only_target {
            return Ok(());
        }

        Err(Failed(format!(
            "the interlock {interlock} forces {tag} to its safe value, and it has not arrived; \
             only a defeat, or another setpoint after the trip, ends that"
        )))
    }

    async fn check_stop_action(&self, id: &CommandId) -> Result<(), Unconfirmed> {
        let record = self
            .services
            .cluster
            .read(|machine| machine.command(id).cloned());
        let record = record.filter(|record| {
            !matches!(
                record.state(),
                CommandState::Committed | CommandState::Dispatched
            )
        });
        let record =
            record.ok_or_else(|| Pending("the device has not confirmed the stop yet".into()))?;

        for tag in self.stopped_tags() {
            let has_done = self.spec(&tag)?.1.done.is_some();
            // `done` also decides about a stop whose response was lost.
            if let Some((_, error)) = record
                .error
                .as_ref()
                .filter(|_| !has_done || record.state() != CommandState::Unknown)
            {
                failures::report_seen(&self.services.cluster, &record);
                return Err(Failed(format!(
                    "{} ended as {}: {error}",
                    record.tag,
                    record.state()
                )));
            }
            if self
                .services
                .cluster
                .read(|machine| may_start_late(machine, &tag))
            {
                return Err(Pending("its last move may not have started yet".into()));
            }
            self.check_done(&tag).await?;
        }

        // The readbacks are watched together, so that a stop of several axes is as quick as that of
        // one.
        join_all(self.stopped_tags().iter().map(|tag| self.check_still(tag)))
            .await
            .into_iter()
            .collect()
    }

    async fn check_without_stop_action(&self) -> Result<(), Unconfirmed> {
        if self.spec(&self.tag)?.1.action.is_some() {
            return self.check_action_has_ended();
        }

        let ramp = self
            .services
            .cluster
            .read(|machine| machine.ramp(&self.tag).map(|ramp| (ramp.state, ramp.since)));
        if matches!(ramp, Some((RampState::Stopping, _))) {
            return Err(Pending("the owner has not stopped the ramp yet".into()));
        }

        let Err(Pending(reason) | Failed(reason)) = self.check_arrived().await else {
            return Ok(());
        };
        // A readback needs some time to follow the last step of a ramp.
        let may_follow = ramp.is_some_and(|(_, since)| {
            clock::now().saturating_since(since) < TagSpec::VERIFY_TIMEOUT_DEFAULT
        });

        Err(match self.site.stop_action(&self.tag) {
            Some(action) => Failed(format!(
                "{reason}, and {action} was not run; that needs feature level 4 and the permission to run it"
            )),
            None if may_follow => Pending(reason),
            None => Failed(format!(
                "the device needs its own stop action, because {reason}"
            )),
        })
    }

    fn check_action_has_ended(&self) -> Result<(), Unconfirmed> {
        if !self.open_commands().is_empty() {
            return Err(Pending("the action has not ended yet".into()));
        }

        let find = |machine: &Machine| {
            machine
                .recent_commands()
                .take(RECENT_MAX)
                .find(|record| record.tag == self.tag && record.dispatched_epoch.is_some())
                .cloned()
        };
        let latest = self.services.cluster.read(find);
        let (device, spec) = self.spec(&self.tag)?;
        let can_be_stopped = capabilities(device).has_action_steps
            && spec
                .action
                .as_ref()
                .is_some_and(|action| action.timeout.is_some());

        if !can_be_stopped
            && latest.as_ref().is_some_and(|record| {
                matches!(
                    record.state(),
                    CommandState::Written | CommandState::Unknown
                )
            })
        {
            return Err(Failed(
                "no command is waiting any more, but an action that was sent cannot be stopped"
                    .into(),
            ));
        }

        let stopped = latest.filter(|record| record.call.stop_requested_by.is_some());
        let error = stopped
            .filter(|record| record.state() == CommandState::Unknown)
            .and_then(|record| record.error.clone());
        error.map_or(Ok(()), |(_, error)| Err(Failed(error.into())))
    }

    /// Checks that a device that cannot be stopped has no move left to make.
    async fn check_arrived(&self) -> Result<(), Unconfirmed> {
        let (device, spec) = self.spec(&self.tag)?;
        if !self.open_commands().is_empty() {
            return Err(Pending("its setpoint is not verified yet".into()));
        }

        let setpoint = self.services.cluster.read(|machine| {
            machine
                .setpoint(&self.tag)
                .map(|set| (set.value.clone(), set.state))
        });
        self.check_done(&self.tag).await?;
        // A cancelled setpoint may have been in flight, and `done` may not show its move yet.
        if spec.done.is_some() && !matches!(setpoint, Some((_, CommandState::Cancelled))) {
            return self.check_still(&self.tag).await;
        }

        let Some(verify) = spec
            .verify
            .as_ref()
            .filter(|verify| verify.readback.as_str() != self.tag.tag())
        else {
            let is_stopped = |machine: &Machine| {
                machine
                    .ramp(&self.tag)
                    .is_some_and(|ramp| ramp.state == RampState::Stopped)
            };
            return match setpoint {
                _ if self.services.cluster.read(is_stopped)
                    && spec.done.is_none()
                    && !capabilities(device).echoes_setpoints =>
                {
                    Ok(())
                }
                Some((_, CommandState::Cancelled)) => {
                    Err(Pending("its cancelled setpoint may have been sent".into()))
                }
                _ => Err(Pending("the tag has no readback that shows a move".into())),
            };
        };

        let target = match setpoint {
            _ if spec.access.is_readable() => self.measure(&self.tag, self.tag.tag()).await?,
            Some((value, _)) => value,
            None => return Err(Pending("its target is unknown".into())),
        };
        self.check_readback(&self.tag, &verify.readback, &target, "instead of")
            .await
    }

    async fn check_done(&self, tag: &TagPath) -> Result<(), Unconfirmed> {
        let (
            device,
            TagSpec {
                done: Some(done), ..
            },
        ) = self.spec(tag)?
        else {
            return Ok(());
        };

        let value = self.measure(tag, done.tag.as_str()).await?;
        if done.is_met(device, &value) {
            Ok(())
        } else {
            Err(Pending(format!("{} is {value}", done.tag)))
        }
    }

    async fn check_still(&self, tag: &TagPath) -> Result<(), Unconfirmed> {
        let (device, spec) = self.spec(tag)?;
        let own = Name::new(tag.tag())
            .ok()
            .filter(|_| spec.access.is_readable());
        let Some(readback) = spec
            .verify
            .as_ref()
            .map(|verify| verify.readback.clone())
            .or(own)
        else {
            return Ok(());
        };

        if readback.as_str() == tag.tag() && spec.done.is_some() {
            return Ok(());
        }
        if readback.as_str() == tag.tag() && capabilities(device).echoes_setpoints {
            return Err(Failed("the device has accepted the stop, but the tag has neither `done` nor a readback that shows a move".into()));
        }

        let value = self.measure(tag, readback.as_str()).await?;
        if spec.done.is_some() {
            sleep(STILL_FOR).await;
            return self.check_readback(tag, &readback, &value, "after").await;
        }

        let tolerance = spec
            .verification(&readback, &value)
            .map_or(0.0, |verify| verify.tolerance);
        let revision = self
            .services
            .cluster
            .read(|machine| machine.setpoint(tag).map(|setpoint| setpoint.revision));
        let doubt = self.services.stillness.observe(
            (tag.clone(), revision),
            &value,
            tolerance,
            Instant::now(),
        );
        doubt.map_or(Ok(()), |doubt| Err(Pending(format!("{readback} {doubt}"))))
    }

    /// Checks that a tag's readback matches `expected`. `relation` stands between the two values in
    /// the message.
    async fn check_readback(
        &self,
        tag: &TagPath,
        readback: &Name,
        expected: &Value,
        relation: &str,
    ) -> Result<(), Unconfirmed> {
        let tolerance = self
            .spec(tag)?
            .1
            .verification(readback, expected)
            .map_or(0.0, |verify| verify.tolerance);

        let actual = self.measure(tag, readback.as_str()).await?;
        if actual.within(expected, tolerance) {
            Ok(())
        } else {
            Err(Pending(format!(
                "{readback} is {actual} {relation} {expected}"
            )))
        }
    }

    /// Has the owner read the tag `name` from the device of `tag`.
    async fn measure(&self, tag: &TagPath, name: &str) -> Result<Value, Unconfirmed> {
        let selectors = vec![format!("{}/{}/{name}", tag.segment(), tag.device())];
        let request = v1::MeasureTagsRequest {
            selectors,
            wait_ms_max: MEASURE_MS_MAX,
        };
        let reading = self
            .services
            .tags
            .measure(&request)
            .await
            .map_err(|error| Pending(error.message))?
            .tags
            .pop();

        match reading.and_then(|reading| Sample::try_from(reading.sample?).ok()) {
            Some(Sample {
                value: Some(value),
                quality: Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange),
                ..
            }) => Ok(value),
            Some(sample) => Err(Pending(format!("{name} is {}", sample.quality))),
            None => Err(Pending(format!("{name} cannot be read"))),
        }
    }

    fn spec(&self, tag: &TagPath) -> Result<(&DeviceSpec, &TagSpec), Unconfirmed> {
        self.site
            .tag(tag)
            .ok_or_else(|| Failed("this node does not have the tag's configuration yet".into()))
    }

    fn open_commands(&self) -> Vec<CommandId> {
        self.services.cluster.read(|machine| {
            machine
                .outstanding(self.tag.segment())
                .filter(|record| record.tag == self.tag)
                .map(|record| record.id)
                .collect()
        })
    }
}
