//! Defines which permission each operation needs, and where. It is one exhaustive `match`, so a new
//! operation without a permission does not compile.

use super::{AccessOp, AccessState, Credential, Identity};
use crate::alarms::{interlock_alarm_priority, is_field_alarm};
use crate::commands::safe_value::is_safe_value;
use crate::outage::Work;
use crate::reply::Rejection;
use crate::run_records::RunOp;
use crate::{
    AlarmOp, ClientRequest, ControlOp, FeatureLevel, InterlockOp, LogCommand, Machine, Operation,
    RampOp,
};
use labkeeper_model::access::{AccessTarget, Permission, Role};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::system_alarm::Subject;
use labkeeper_model::{AlarmId, ErrorCode, Name, Scope, SystemAlarm, TagPath, Timestamp, msg};
use std::time::Duration;

/// The longest shelving time for which the `acknowledge` permission is enough: one shift.
const SHIFT_LENGTH: Duration = Duration::from_secs(8 * 3_600);
/// How long a password login counts as recent for the two-person rule. An older session may be a
/// browser that was left open.
const RECENT_LOGIN_MAX: Duration = Duration::from_secs(5 * 60);

impl AccessState {
    fn authorize(
        &self,
        caller: &Identity<'_>,
        op: &AccessOp,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let admin = || caller.require(Permission::Admin, &AccessTarget::Site);
        // Users manage their own account only from a password login. Otherwise a token could create
        // another token with more permissions or a longer lifetime.
        let own_account_or_admin = |user: Option<&Name>| match caller
            .credential
            .filter(|credential| user.is_some() && credential.user.as_ref() == user)
        {
            Some(session) if session.is_session() => Ok(()),
            Some(_) => {
                admin().map_err(|_| Rejection::new(ErrorCode::Forbidden, msg!(password_needed)))
            }
            None => admin(),
        };
        match op {
            AccessOp::EnableAuth
            | AccessOp::DisableAuth
            | AccessOp::AddUser { .. }
            | AccessOp::SetDisabled {
                disabled: false, ..
            } => admin(),
            AccessOp::SetGrants { grants, .. } if grants.contains(&Role::Admin.into()) => admin(),
            AccessOp::SetGrants { name, .. }
            | AccessOp::SetDisabled { name, .. }
            | AccessOp::RemoveUser { name } => {
                admin().and_then(|()| self.check_not_last_admin(caller, name))
            }
            AccessOp::SetPassword { name, .. } => own_account_or_admin(Some(name)),
            AccessOp::CreateToken { user, .. } => own_account_or_admin(user.as_ref()),
            AccessOp::Revoke { id } if caller.credential.map(Credential::id) == Some(*id) => Ok(()),
            AccessOp::Revoke { id } => own_account_or_admin(
                self.credentials
                    .get(id)
                    .and_then(|credential| credential.user.as_ref()),
            ),
            AccessOp::SetOidcProvider { .. } | AccessOp::SetOidcGroup { .. } => admin(),
            AccessOp::ApproveLogin { .. }
                if caller
                    .credential
                    .is_some_and(|session| is_recent_login(session, now)) =>
            {
                Ok(())
            }
            AccessOp::ApproveLogin { .. } => Err(Rejection::new(
                ErrorCode::OidcLoginRefused,
                msg!(approval_needs_login, RECENT_LOGIN_MAX.as_secs() / 60),
            )),
            AccessOp::SetSecret { .. } | AccessOp::RemoveSecret { .. } => {
                caller.require(Permission::Configure, &AccessTarget::Site)
            }
        }
    }

    /// Refuses to remove the last admin, unless the caller is root on a node (through the admin
    /// socket). Root is exempt because the last admin's laptop may have been lost, and root can
    /// create a new admin. Only local users count, because the others cannot log in while the
    /// OpenID Connect provider is down.
    fn check_not_last_admin(&self, caller: &Identity<'_>, name: &Name) -> Result<(), Rejection> {
        let admins = self.users.iter().filter(|(_, user)| {
            !user.disabled && user.oidc.is_none() && user.grants.contains(&Role::Admin.into())
        });
        if !caller.is_root() && admins.map(|(admin, _)| admin).eq([name]) {
            return Err(Rejection::new(ErrorCode::LastAdmin, msg!(only_admin, name)));
        }
        Ok(())
    }
}

impl Machine {
    /// Checks whether a command would be authorized if it were committed on this state at `now`.
    pub fn authorize_command(&self, command: &LogCommand, now: Timestamp) -> Result<(), Rejection> {
        let LogCommand::Request(request) = command else {
            return Ok(());
        };
        self.identify_caller(request, now)?
            .map_or(Ok(()), |caller| {
                self.authorize_operation(&caller, &request.operation, now.max(self.time))
            })
    }

    /// Identifies the caller of a request. Returns `None` if the request has no authenticated
    /// caller and needs none.
    pub(crate) fn identify_caller(
        &self,
        request: &ClientRequest,
        now: Timestamp,
    ) -> Result<Option<Identity<'_>>, Rejection> {
        let message = match (&request.caller, &request.operation) {
            (Some(caller), _) => return self.identify(&caller.authentication, now).map(Some),
            (None, Operation::Access(_) | Operation::Countersign(_)) => msg!(authentication_needed),
            // These operations are the last step of a procedure that a node runs after a `Permit`.
            // A revocation must not leave the procedure half done.
            (None, Operation::RemoveNode { .. } | Operation::RaiseFeatureLevel { .. }) => {
                return Ok(None);
            }
            // This is the leader's own correction. On a site that requires authentication, a
            // client's request always carries its credential.
            (None, Operation::CorrectTime { .. }) => return Ok(None),
            // A node corrects the number of rows of a run whose client has died. A report changes
            // nothing else in an ended run.
            (None, Operation::Run(RunOp::Report(report)))
                if self
                    .run_record(report.id)
                    .is_some_and(|run| run.state.has_ended()) =>
            {
                return Ok(None);
            }
            (None, _) if self.requires_auth() => msg!(token_missing),
            (None, _) => return Ok(None),
        };
        Err(Rejection::new(ErrorCode::ProofNeeded, message))
    }

    pub(crate) fn authorize_operation(
        &self,
        caller: &Identity<'_>,
        operation: &Operation,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let operate =
            |tag: &TagPath| caller.require(Permission::Operate, &device_target(tag.device()));
        match operation {
            Operation::Access(operation) => self.access.authorize(caller, operation, now),
            Operation::Countersign(request) => {
                operate(&request.tag).and_then(|()| check_recent_login(caller, now))
            }
            // On a site without authentication, a token must not allow less than an unauthenticated
            // client may do.
            _ if !self.requires_auth() => Ok(()),
            // In an emergency there is no time to get permissions: `operate` anywhere is enough to
            // set a safe value, or to pause or stop a ramp.
            Operation::Setpoint(request)
                if is_safe_value(&self.site, &request.tag, &request.value) =>
            {
                caller.require(Permission::Operate, &AccessTarget::Anywhere)
            }
            Operation::Ramp {
                op: RampOp::Pause | RampOp::Stop,
                ..
            } => caller.require(Permission::Operate, &AccessTarget::Anywhere),
            // A stop cancels the commands of every device that it stops.
            Operation::Action(request)
                if self
                    .accept_as_stop(&request.tag, request.value.as_ref(), &request.arguments)
                    .is_some() =>
            {
                self.site
                    .stopped_by(&request.tag)
                    .iter()
                    .chain([&request.tag])
                    .try_for_each(operate)
            }
            Operation::Setpoint(request) => operate(&request.tag),
            Operation::Action(request) => operate(&request.tag),
            // A screen belongs to no area, because it chooses no value. The rows of a preset do.
            Operation::ChangeDocument(change) => {
                caller.require(Permission::Operate, &AccessTarget::Anywhere)?;
                if self.feature_level >= FeatureLevel::Four {
                    self.authorize_preset_rows(caller, change)
                } else {
                    Ok(())
                }
            }
            Operation::CancelRestore { .. } => {
                caller.require(Permission::Operate, &AccessTarget::Anywhere)
            }
            Operation::ResolveOutage { work, resume } => {
                caller.require(Permission::Operate, &AccessTarget::Anywhere)?;
                // Any operator may stop a ramp or a restore. The cleanup of a program writes to
                // devices, and a timer may switch one off.
                let may_write = *resume || matches!(work, Work::Program(_) | Work::Actor(_));
                if may_write {
                    self.tags_to_start(work).iter().try_for_each(operate)
                } else {
                    Ok(())
                }
            }
            Operation::StartRestore(request) => {
                caller.require(Permission::Operate, &AccessTarget::Anywhere)?;
                request
                    .rows
                    .iter()
                    .filter(|row| !is_safe_value(&self.site, &row.tag, &row.value))
                    .try_for_each(|row| operate(&row.tag))
            }
            Operation::Select(request) => operate(&request.tag),
            Operation::AppendRun(append) => {
                caller.require(Permission::Operate, &device_target(append.device.as_str()))
            }
            Operation::Run(operation) => self.run_records.authorize(&self.site, caller, operation),
            Operation::Ramp {
                tag,
                op: RampOp::Resume | RampOp::Halt,
            }
            | Operation::Deselect { tag, .. }
            | Operation::ReleaseHold { tag, .. } => operate(tag),
            Operation::Cancel { id } => caller.require(
                Permission::Operate,
                &self.command(id).map_or(AccessTarget::Anywhere, |record| {
                    device_target(record.tag.device())
                }),
            ),
            Operation::Logbook(operation) => self.logbook.authorize(caller, operation),
            Operation::Alarm(alarm, operation) => {
                self.authorize_alarm_op(caller, alarm, *operation, now)
            }
            Operation::Control(scope, ControlOp::Break) => {
                // A control lock is broken as a whole, including any part outside the named scope.
                let broken = self
                    .control_locks
                    .conflicting(&self.context(), scope, &caller.name)
                    .into_iter()
                    .chain([scope.clone()]);
                broken
                    .map(AccessTarget::Scope)
                    .try_for_each(|target| caller.require(Permission::Configure, &target))
            }
            Operation::Control(
                scope,
                ControlOp::Take { .. } | ControlOp::Renew | ControlOp::Give | ControlOp::Ask,
            ) => caller.require(Permission::Operate, &AccessTarget::Scope(scope.clone())),
            Operation::Interlock(name, InterlockOp::Reset) => {
                require_on_interlock(&self.site, caller, Permission::Operate, name.as_str())
            }
            Operation::Interlock(name, InterlockOp::Defeat { .. } | InterlockOp::EndDefeat) => {
                require_on_interlock(&self.site, caller, Permission::Configure, name.as_str())
            }
            Operation::TestRoute { .. }
            | Operation::ApplySite { .. }
            | Operation::SetDraining { .. } => {
                caller.require(Permission::Configure, &AccessTarget::Site)
            }
            Operation::RemoveNode { .. }
            | Operation::RaiseFeatureLevel { .. }
            | Operation::CorrectTime { .. }
            | Operation::SetAllowedVoters { .. } => {
                caller.require(Permission::Admin, &AccessTarget::Site)
            }
            Operation::Permit {
                permission, place, ..
            } => caller.require(*permission, place),
        }
    }

    /// Returns where an operation on a system alarm needs its permission. The team that gets an
    /// alarm may acknowledge it. Hiding it needs the whole site, because its next occurrence can
    /// concern another team.
    fn system_alarm_targets(&self, id: &AlarmId, op: AlarmOp) -> Vec<AccessTarget> {
        let is_response = matches!(op, AlarmOp::Acknowledge { .. } | AlarmOp::Comment);
        let segments = self
            .alarm(id)
            .map(|alarm| self.alarm_segments(id, &alarm))
            .unwrap_or_default();
        if !is_response || segments.is_empty() {
            return vec![AccessTarget::Site];
        }

        if let Some((kind, subject)) = SystemAlarm::parse(id.as_str())
            && matches!(kind.subject(), Subject::Device | Subject::Program)
            && self.site.devices.contains_key(subject)
        {
            return vec![device_target(subject)];
        }

        segments
            .into_iter()
            .map(|segment| AccessTarget::Scope(Scope::Segment(segment)))
            .collect()
    }

    fn authorize_alarm_op(
        &self,
        caller: &Identity<'_>,
        alarm: &AlarmId,
        op: AlarmOp,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let rules = self.alarm_rules(alarm);
        let max_shelve = rules
            .as_ref()
            .map_or(Duration::ZERO, |rules| rules.max_shelve);
        let permission = match op {
            AlarmOp::Shelve { until }
                if until.map_or(max_shelve, |until| until.saturating_since(now)) > SHIFT_LENGTH =>
            {
                Permission::Configure
            }
            AlarmOp::Acknowledge { .. }
            | AlarmOp::Shelve { .. }
            | AlarmOp::Unshelve
            | AlarmOp::Comment => Permission::Acknowledge,
            AlarmOp::Reset => Permission::Operate,
            AlarmOp::OutOfService | AlarmOp::ReturnToService => Permission::Configure,
        };
        match alarm.as_str().split('/').nth(1) {
            Some(name) if is_field_alarm(&self.site, alarm) => {
                caller.require(permission, &device_target(name))?
            }
            Some(name) if interlock_alarm_priority(&self.site, alarm).is_some() => {
                require_on_interlock(&self.site, caller, permission, name)?
            }
            _ => {
                for target in self.system_alarm_targets(alarm, op) {
                    caller.require(permission, &target)?;
                }
            }
        }
        let needs_two_people =
            op == AlarmOp::OutOfService && rules.is_some_and(|rules| rules.two_person);
        if needs_two_people {
            check_recent_login(caller, now)
        } else {
            Ok(())
        }
    }
}

/// Requires a permission on every device that an interlock guards.
fn require_on_interlock(
    site: &SiteSpec,
    caller: &Identity<'_>,
    permission: Permission,
    name: &str,
) -> Result<(), Rejection> {
    caller.require(permission, &AccessTarget::Anywhere)?;
    let mut tags = site
        .interlocks
        .get(name)
        .into_iter()
        .flat_map(|interlock| &interlock.tags);
    tags.try_for_each(|tag| caller.require(permission, &device_target(tag.device())))
}

fn device_target(name: &str) -> AccessTarget {
    Name::new(name).map_or(AccessTarget::Site, |name| {
        AccessTarget::Scope(Scope::Device(name))
    })
}

pub(super) fn is_recent_login(credential: &Credential, now: Timestamp) -> bool {
    credential.is_session() && now.saturating_since(credential.created) <= RECENT_LOGIN_MAX
}

/// Checks that the caller counts as one person of the two-person rule: a user who has recently
/// logged in with a password.
fn check_recent_login(caller: &Identity<'_>, now: Timestamp) -> Result<(), Rejection> {
    let message = match caller
        .credential
        .filter(|credential| credential.is_session())
    {
        Some(session) if is_recent_login(session, now) => return Ok(()),
        Some(_) => msg!(login_too_old, caller.name, RECENT_LOGIN_MAX.as_secs() / 60),
        None => msg!(password_login_needed),
    };
    Err(Rejection::new(ErrorCode::CannotCountersign, message))
}
