//! The authorization table: the permission that each call requires.
//!
//! `Call` is generated from the protobuf descriptors, so a call that is missing here does not compile. `proto/rights.json` gives the same
//! table to the web UI, and a test keeps the two equal.
//!
//! An operation on a tag, an alarm or a scope passes this check if the caller has the permission anywhere in the site. The state machine
//! checks the exact target, once before the operation is proposed and again when it is committed.

use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_proto::Call;

/// Maximum request size for unauthenticated clients. It fits a name and a password, or a joining node with a few hundred segments.
const UNAUTHENTICATED_BYTES_MAX: usize = 16 << 10;
/// Maximum request size, except for site configurations, screens and imported samples. It fits the names of 10,000 alarms.
const AUTHENTICATED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessRequirement {
    /// Any client may call. The service may make its own checks.
    Public,
    /// Any authenticated client may call. The call concerns the caller's own account.
    Authenticated,
    Permission(Permission, AccessTarget),
    /// Only nodes may call. They are authenticated by their certificates.
    Node,
}

/// The access rules of one call.
#[derive(Clone, Debug)]
pub struct CallPolicy {
    /// The call's name, for error messages and the audit log.
    pub name: &'static str,
    pub requirement: AccessRequirement,
    /// Whether the requirement also applies on a site without authentication.
    pub is_always_enforced: bool,
    /// Whether the call counts as activity, which keeps a login session from expiring as idle.
    pub is_activity: bool,
    /// Whether the service has its own, larger limit on the request size.
    pub is_large: bool,
}

impl CallPolicy {
    pub const HEALTH: Self = Self::without_call("health", AccessRequirement::Public);
    /// Also applies to unknown paths, so that only callers with the view permission learn that a path does not exist.
    pub const REFLECTION: Self = Self::without_call("reflection", AccessRequirement::Permission(Permission::View, AccessTarget::Anywhere));

    /// Creates the policy of a request that is not a `Call` of this API.
    const fn without_call(name: &'static str, requirement: AccessRequirement) -> Self {
        Self { name, requirement, is_always_enforced: false, is_activity: false, is_large: false }
    }

    pub(super) fn bytes_max(&self, is_authenticated: bool) -> Option<usize> {
        if is_authenticated { (!self.is_large).then_some(AUTHENTICATED_BYTES_MAX) } else { Some(UNAUTHENTICATED_BYTES_MAX) }
    }
}

impl From<Call> for CallPolicy {
    fn from(call: Call) -> Self {
        let (requirement, enforcement) = access_requirement(call);
        let is_large = matches!(call, Call::SaveScreen | Call::SaveDocument | Call::PlanSite | Call::ApplySite | Call::IngestHistory);
        Self {
            name: call.name(),
            requirement,
            is_always_enforced: enforcement == Enforcement::Always,
            is_activity: call != Call::WhoAmI,
            is_large,
        }
    }
}

/// When a requirement is enforced.
#[derive(PartialEq, Eq)]
enum Enforcement {
    /// Only on a site with authentication.
    IfAuthOn,
    /// Also on a site without authentication. Otherwise any client could create a credential that stays valid after authentication is
    /// turned on.
    Always,
}

#[rustfmt::skip]
const fn access_requirement(call: Call) -> (AccessRequirement, Enforcement) {
    use {Enforcement::*, Call::*, AccessTarget::*};
    match call {
        WhoAmI | Login => (AccessRequirement::Public, Always),
        // A node without a site has no users. These calls require admin.sock or a code instead.
        InitClosed | JoinByCode => (AccessRequirement::Public, IfAuthOn),
        Logout | RenewSession | IssueTicket | SetPassword | ListTokens | CreateToken | RevokeToken => (AccessRequirement::Authenticated, Always),

        MeasureTags | GetArray
        | ListPresets | GetPreset | CapturePreset | ComparePreset | ListRestores | ListSuspendedWork
        | GetTags | WatchTags | GetCommand | ListCommands | ListAlarms | WatchAlarms | ListAlarmJournal | ListAudit | GetClusterStatus
        | ListControl | ListInterlocks | ExplainTag | ListNotices | GetSite | PlanSite | GetTree | WatchTree | GetTask | GetRun
        | GetMetrics | QueryHistory | FollowHistory | ExportHistory | CheckHistory | GetLogEnd => (AccessRequirement::Permission(Permission::View, Anywhere), IfAuthOn),

        ListLogbook => (AccessRequirement::Permission(Permission::View, Anywhere), IfAuthOn),
        PruneLogbook => (AccessRequirement::Permission(Permission::Configure, Site), IfAuthOn),

        ListScreens | GetScreen | GetImage | ListDocuments | GetDocument => (AccessRequirement::Permission(Permission::View, Anywhere), IfAuthOn),
        SaveScreen | SaveDocument | DeleteDocument => (AccessRequirement::Permission(Permission::Operate, Anywhere), IfAuthOn),

        AddNote | EditNote
        | AcknowledgeAlarm | CommentAlarm | ShelveAlarm | UnshelveAlarm => (AccessRequirement::Permission(Permission::Acknowledge, Anywhere), IfAuthOn),

        SetSetpoint | SetAndMeasure | RunAction | CancelCommand | SteerRamp | SelectTag | DeselectTag | CountersignSelection
        | SavePreset | StartRestore | CancelRestore | ResumeWork | EndWork
        | TakeControl | RenewControl | GiveControl | AskForControl | AppendRun
        | ResetAlarm | ResetInterlock | ConfirmHold | IngestHistory => (AccessRequirement::Permission(Permission::Operate, Anywhere), IfAuthOn),

        TakeAlarmOutOfService | ReturnAlarmToService | DefeatInterlock | RestoreInterlock | BreakControl
        | ProbeDevice => (AccessRequirement::Permission(Permission::Configure, Anywhere), IfAuthOn),
        ApplySite | ControlChild | DrainNode | UndrainNode | TestNoticeRoute => (AccessRequirement::Permission(Permission::Configure, Site), IfAuthOn),
        ListSecrets | SetSecret | RemoveSecret => (AccessRequirement::Permission(Permission::Configure, Site), Always),

        InitCluster | JoinCluster | LeaveCluster | TransferLeader | RaiseLevel | CorrectSiteTime | SetAllowedVoters
        | GetBackup | GetAccessStatus => (AccessRequirement::Permission(Permission::Admin, Site), IfAuthOn),
        ListPeople | AddPerson | ChangePerson | RemovePerson | SetAccess
        | Invite | Secure | Rekey => (AccessRequirement::Permission(Permission::Admin, Site), Always),

        Append | Vote | PreVote | Transfer | InstallSnapshot | SendSnapshot
        | Propose | ReadIndex | Admit | Promote | Remove | TransferTo | PrepareLevel | RaiseLevelTo | Compare | GetNodeState
        | ReadOwned | PullAudit
        | CompareSites | FetchKeys | WatchOwned | PullHistory | CompareHistory | PullHistoryFile => (AccessRequirement::Node, Always),
    }
}
