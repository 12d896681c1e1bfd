//! The table of all calls. Each row has the call's permission, its handler and its HTTP route. The
//! gRPC server, the HTTP router, `proto/rights.json` and the API reference follow from it.
//!
//! ```text
//! AddNote => unary(ACKNOWLEDGE, logbook::add).post("/api/v1/logbook/add", body),
//! call       kind  permission   handler       route                       how the route reads the request (http/request.rs)
//! ```
//!
//! `Call` is generated from the `.proto` files, so a call without a row does not compile.
//! `handler.rs` describes handlers, and `rpc.rs` the functions that build a row.

use crate::grpc::{pre_encoded, streams};
use crate::http::request::{
    body, body_alone, large_body, no_query, optional_body, query, site_body, with_headers,
};
use crate::http::{self, health, lite, live, queries, view};
use crate::rpc::{Needs, Rpc, between_nodes, stream, unary};
use labkeeper_api::auth::AccessRequirement;
use labkeeper_api::documents::{self, screens};
use labkeeper_api::presets::{self, capture, compare, restores};
use labkeeper_api::run_data::{download, read, write};
use labkeeper_api::tags::Tags;
use labkeeper_api::{
    access, alarms, arrays, audit, cluster, commands, control, device, drain, driver_hosts,
    explore, history, interlocks, keys, logbook, measure, metrics, notifications, oidc, operate,
    outage, recovery, run_records, runs, set_and_measure, site, site_edit, site_text, site_time,
    tree_routing, voters,
};
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_proto::Call;

/// Any client may call. The handler may make its own checks.
const PUBLIC: Needs = needs(AccessRequirement::Public);
/// Any authenticated client may call. The call concerns the caller's own account.
const USER: Needs = needs(AccessRequirement::Authenticated);

// The caller needs the permission somewhere in the site. The state machine checks the exact target
// of an operation, once before it is proposed and again when it is committed.
const VIEW: Needs = needs(AccessRequirement::Permission(
    Permission::View,
    AccessTarget::Anywhere,
));
const ACKNOWLEDGE: Needs = needs(AccessRequirement::Permission(
    Permission::Acknowledge,
    AccessTarget::Anywhere,
));
const OPERATE: Needs = needs(AccessRequirement::Permission(
    Permission::Operate,
    AccessTarget::Anywhere,
));
const CONFIGURE: Needs = needs(AccessRequirement::Permission(
    Permission::Configure,
    AccessTarget::Anywhere,
));

// The caller needs the permission on the whole site.
const CONFIGURE_SITE: Needs = needs(AccessRequirement::Permission(
    Permission::Configure,
    AccessTarget::Site,
));
const ADMIN: Needs = needs(AccessRequirement::Permission(
    Permission::Admin,
    AccessTarget::Site,
));

const fn needs(requirement: AccessRequirement) -> Needs {
    Needs {
        requirement,
        is_always_enforced: false,
    }
}

/// Enforces a requirement also on a site without authentication. Otherwise any client could create
/// a credential that stays valid after authentication is turned on.
fn always(needs: Needs) -> Needs {
    Needs {
        is_always_enforced: true,
        ..needs
    }
}

#[rustfmt::skip]
pub(crate) fn row(call: Call) -> Rpc {
    use Call::*;
    match call {
        // Tags and arrays
        GetTags       => unary(VIEW,    Tags::get)                .custom_get("/api/v1/tags", view::tags)
                                                                  .custom_get("/lite", lite::show)
                                                                  .custom_get("/metrics/tags", health::tags),
        MeasureTags   => unary(VIEW,    measure::serve)           .post("/api/v1/tags/measure", body),
        SetAndMeasure => unary(OPERATE, set_and_measure::serve)   .post("/api/v1/tags/set-and-measure", body),
        WatchTags     => Rpc::new(VIEW, pre_encoded::watch_tags()).socket("/api/v1/live", live::upgrade),
        GetArray      => stream(VIEW,   arrays::get)              .custom_get("/api/v1/array", http::arrays::get),

        // Commands
        SetSetpoint          => unary(OPERATE, commands::set)       .post("/api/v1/commands", body),
        RunAction            => unary(OPERATE, commands::run)       .post("/api/v1/commands/run", body),
        CancelCommand        => unary(OPERATE, commands::cancel)    .post("/api/v1/commands/cancel", body),
        SteerRamp            => unary(OPERATE, operate::steer)      .post("/api/v1/commands/steer", body),
        SelectTag            => unary(OPERATE, operate::select)     .post("/api/v1/commands/select", body),
        DeselectTag          => unary(OPERATE, operate::deselect)   .post("/api/v1/commands/deselect", body),
        CountersignSelection => unary(OPERATE, operate::countersign).post("/api/v1/commands/countersign", body),
        GetCommand           => unary(VIEW,    commands::get)       .get("/api/v1/commands/{id}", queries::command),
        ListCommands         => unary(VIEW,    commands::list)      .get("/api/v1/commands", queries::commands),

        // Control locks
        ListControl   => unary(VIEW,      control::list)            .get("/api/v1/control", no_query),
        TakeControl   => unary(OPERATE,   control::take)            .post("/api/v1/control/take", body),
        RenewControl  => unary(OPERATE,   control::renew)           .post("/api/v1/control/renew", body),
        GiveControl   => unary(OPERATE,   control::release)         .post("/api/v1/control/give", body),
        AskForControl => unary(OPERATE,   control::request_handover).post("/api/v1/control/ask", body),
        BreakControl  => unary(CONFIGURE, control::break_lock)      .post("/api/v1/control/break", body),

        // Interlocks
        ListInterlocks   => unary(VIEW,      interlocks::list)   .get("/api/v1/interlocks", no_query),
        ResetInterlock   => unary(OPERATE,   interlocks::reset)  .post("/api/v1/interlocks/reset", body),
        DefeatInterlock  => unary(CONFIGURE, interlocks::defeat) .post("/api/v1/interlocks/defeat", body),
        RestoreInterlock => unary(CONFIGURE, interlocks::restore).post("/api/v1/interlocks/restore", body),
        ExplainTag       => unary(VIEW,      interlocks::explain).get("/api/v1/explain", queries::explain),

        // Alarms and notifications
        ListAlarms            => unary(VIEW,           alarms::list)               .custom_get("/api/v1/alarms", view::alarms),
        WatchAlarms           => stream(VIEW,          streams::watch_alarms),
        ListAlarmJournal      => unary(VIEW,           alarms::journal)            .get("/api/v1/alarms/journal", queries::journal),
        AcknowledgeAlarm      => unary(ACKNOWLEDGE,    alarms::acknowledge)        .post("/api/v1/alarms/acknowledge", body),
        ShelveAlarm           => unary(ACKNOWLEDGE,    alarms::shelve)             .post("/api/v1/alarms/shelve", body),
        UnshelveAlarm         => unary(ACKNOWLEDGE,    alarms::unshelve)           .post("/api/v1/alarms/unshelve", body),
        CommentAlarm          => unary(ACKNOWLEDGE,    alarms::comment)            .post("/api/v1/alarms/comment", body),
        ResetAlarm            => unary(OPERATE,        alarms::reset)              .post("/api/v1/alarms/reset", body),
        TakeAlarmOutOfService => unary(CONFIGURE,      alarms::take_out_of_service).post("/api/v1/alarms/out-of-service", body),
        ReturnAlarmToService  => unary(CONFIGURE,      alarms::return_to_service)  .post("/api/v1/alarms/return-to-service", body),
        ListNotices           => unary(VIEW,           notifications::list)        .get("/api/v1/notices", no_query),
        TestNoticeRoute       => unary(CONFIGURE_SITE, notifications::send_test)   .post("/api/v1/notices/test", body),

        // History
        QueryHistory  => stream(VIEW,      streams::query_history)   .custom_get("/api/v1/history", http::history::get),
        FollowHistory => stream(VIEW,      streams::follow_history),
        ExportHistory => stream(VIEW,      streams::export_history),
        CheckHistory  => stream(VIEW,      streams::check_history),
        IngestHistory => Rpc::new(OPERATE, streams::ingest_history()).custom_post("/api/v1/history", http::history::ingest).large(),
        RemoveImportedHistory => unary(CONFIGURE, history::remove::remove).post("/api/v1/history/remove", body_alone),

        // The audit log and the logbook
        ListAudit    => unary(VIEW,           audit::list)   .get("/api/v1/audit", queries::audit),
        ListLogbook  => unary(VIEW,           logbook::list) .get("/api/v1/logbook", queries::logbook),
        AddNote      => unary(ACKNOWLEDGE,    logbook::add)  .post("/api/v1/logbook/add", body),
        EditNote     => unary(ACKNOWLEDGE,    logbook::edit) .post("/api/v1/logbook/edit", body),
        PruneLogbook => unary(CONFIGURE_SITE, logbook::prune).post("/api/v1/logbook/prune", body),

        // Screens and other documents
        ListScreens    => unary(VIEW,    screens::list_screens).custom_get("/api/v1/screens", view::screens),
        GetScreen      => unary(VIEW,    screens::get_screen)  .custom_get("/api/v1/screens/get", view::screen),
        GetImage       => unary(VIEW,    screens::get_image)   .custom_get("/api/v1/images", view::image),
        SaveScreen     => unary(OPERATE, screens::save)        .post("/api/v1/screens/save", large_body).large(),
        ListDocuments  => unary(VIEW,    documents::list)      .get("/api/v1/documents", queries::documents),
        GetDocument    => unary(VIEW,    documents::get)       .get("/api/v1/documents/get", queries::document),
        SaveDocument   => unary(OPERATE, documents::save)      .post("/api/v1/documents/save", large_body).large(),
        DeleteDocument => unary(OPERATE, documents::delete)    .post("/api/v1/documents/delete", body),

        // Presets and their restores
        ListPresets   => unary(VIEW,    presets::list)   .get("/api/v1/presets", no_query),
        GetPreset     => unary(VIEW,    presets::get)    .get("/api/v1/presets/get", query),
        CapturePreset => unary(VIEW,    capture::capture).post("/api/v1/presets/capture", large_body),
        ComparePreset => unary(VIEW,    compare::compare).get("/api/v1/presets/compare", query),
        SavePreset    => unary(OPERATE, presets::save)   .post("/api/v1/presets/save", large_body),
        ListRestores  => unary(VIEW,    restores::list)  .get("/api/v1/restores", query),
        StartRestore  => unary(OPERATE, restores::start) .post("/api/v1/restores/start", large_body),
        CancelRestore => unary(OPERATE, restores::cancel).post("/api/v1/restores/cancel", body),

        // Run records and queues
        ListPrograms   => unary(VIEW,    run_records::list_programs).get("/api/v1/programs", query),
        StartRun       => unary(OPERATE, run_records::start)        .post("/api/v1/runs/start", body),
        GetRunRecord   => unary(VIEW,    run_records::get)          .get("/api/v1/runs/record", query),
        ListRuns       => unary(VIEW,    run_records::list)         .get("/api/v1/runs/list", queries::runs),
        StopRun        => unary(OPERATE, run_records::stop)         .post("/api/v1/runs/stop", body),
        EditRun        => unary(OPERATE, run_records::edit)         .post("/api/v1/runs/edit", body),
        SetQueuePaused => unary(OPERATE, run_records::set_paused)   .post("/api/v1/runs/pause", body),
        ReportRun      => unary(OPERATE, run_records::report)       .post("/api/v1/runs/report", body),
        DeleteRuns     => unary(OPERATE, run_records::delete)       .post("/api/v1/runs/delete", body),

        // Program runs, and the work that waits after an outage
        GetRun            => unary(VIEW,    runs::get)     .get("/api/v1/runs", queries::run),
        AppendRun         => unary(OPERATE, runs::append)  .post("/api/v1/runs/append", body),
        ListSuspendedWork => unary(VIEW,    outage::list)  .get("/api/v1/outage", no_query),
        ResumeWork        => unary(OPERATE, outage::resume).post("/api/v1/outage/resume", body),
        EndWork           => unary(OPERATE, outage::end)   .post("/api/v1/outage/end", body),

        // The rows and documents of runs
        AppendRunRows  => unary(OPERATE, write::append)      .post("/api/v1/runs/rows", large_body).large(),
        ReadRunRows    => unary(VIEW,    read::rows)         .get("/api/v1/runs/rows", query),
        DownloadRun    => stream(VIEW,   download::start)    .custom_get("/api/v1/runs/download", http::run_data::get),
        PutRunDocument => unary(OPERATE, write::put_document).post("/api/v1/runs/document", large_body).large(),
        GetRunDocument => unary(VIEW,    read::document)     .get("/api/v1/runs/document", query),

        // The site configuration and its devices
        GetSite     => unary(VIEW,           site::get)    .custom_get("/api/v1/site", http::site::get),
        PlanSite    => unary(VIEW,           site::plan)   .post("/api/v1/site/plan", site_body).large(),
        ApplySite   => unary(CONFIGURE_SITE, site::apply)  .post("/api/v1/site/apply", site_body).large(),
        ProbeDevice => unary(CONFIGURE,      device::probe).grpc_only(),

        // The site configuration as text
        GetSiteText   => unary(VIEW,           site_text::get)  .grpc_only(),
        ApplySiteText => unary(CONFIGURE_SITE, site_text::apply).grpc_only().large(),

        // Driver hosts. A host has no credential, so `PairHost` requires a code instead.
        InviteHost   => unary(always(CONFIGURE_SITE),  driver_hosts::invite).grpc_only(),
        PairHost     => unary(PUBLIC,                  driver_hosts::pair)  .grpc_only(),
        GetHost      => unary(VIEW,                    driver_hosts::get)   .grpc_only(),
        DeployToHost => stream(always(CONFIGURE_SITE), driver_hosts::deploy).large(),

        // The forms of the web UI
        GetSiteSchema    => unary(VIEW,           site_edit::schema)  .get("/api/v1/site/schema", no_query),
        GetSiteKeys      => unary(VIEW,           site_edit::keys)    .post("/api/v1/site/keys", body),
        ListSiteVersions => unary(VIEW,           site_edit::versions).get("/api/v1/site/versions", no_query),
        EditSite         => unary(CONFIGURE_SITE, site_edit::edit)    .post("/api/v1/site/edit", large_body),
        ExploreDevice    => unary(CONFIGURE_SITE, explore::explore)   .post("/api/v1/site/explore", body),

        // The cluster
        GetClusterStatus => unary(VIEW,            cluster::status)         .get("/api/v1/cluster", queries::cluster)
                                                                            .custom_get("/metrics", health::metrics),
        InitCluster      => unary(ADMIN,           cluster::init)           .grpc_only(),
        JoinCluster      => stream(ADMIN,          cluster::join)           .custom_post("/api/v1/cluster/join", http::cluster::join),
        LeaveCluster     => unary(ADMIN,           cluster::leave)          .post("/api/v1/cluster/leave", body),
        TransferLeader   => unary(ADMIN,           cluster::transfer_leader).post("/api/v1/cluster/transfer-leader", body),
        RaiseLevel       => unary(ADMIN,           cluster::raise_level)    .post("/api/v1/cluster/raise-level", body),
        SetAllowedVoters => unary(ADMIN,           voters::set_allowed)     .grpc_only(),
        CorrectSiteTime  => unary(ADMIN,           site_time::correct)      .grpc_only(),
        DrainNode        => stream(CONFIGURE_SITE, streams::drain)          .custom_post("/api/v1/cluster/drain", http::cluster::drain),
        UndrainNode      => unary(CONFIGURE_SITE,  drain::undrain)          .post("/api/v1/cluster/undrain", body),
        ConfirmHold      => unary(OPERATE,         drain::confirm_hold)     .post("/api/v1/holds/confirm", body),
        GetBackup        => stream(ADMIN,          recovery::backup),
        GetLogEnd        => unary(VIEW,            recovery::log_end)       .grpc_only(),

        // Supervision trees and metrics
        GetTree      => unary(VIEW,           tree_routing::get)    .get("/api/v1/tree", queries::tree),
        WatchTree    => stream(VIEW,          tree_routing::watch),
        GetTask      => unary(VIEW,           tree_routing::task)   .get("/api/v1/tree/task", queries::task),
        ControlChild => unary(CONFIGURE_SITE, tree_routing::control).post("/api/v1/tree/control", body),
        GetMetrics   => unary(VIEW,           metrics::get)         .grpc_only(),

        // Sessions, users, tokens and secrets
        WhoAmI          => unary(always(PUBLIC),         access::who_am_i)         .get("/api/v1/access/me", optional_body),
        Login           => unary(always(PUBLIC),         access::login)            .post("/api/v1/access/login", optional_body),
        Logout          => unary(always(USER),           access::logout)           .post("/api/v1/access/logout", optional_body),
        RenewSession    => unary(always(USER),           access::renew_session)    .post("/api/v1/access/renew", optional_body),
        IssueTicket     => unary(always(USER),           access::issue_ticket)     .post("/api/v1/access/ticket", with_headers),
        GetAccessStatus => unary(ADMIN,                  access::get_access_status).get("/api/v1/access", optional_body),
        SetAccess       => unary(always(ADMIN),          access::set_access)       .post("/api/v1/access", optional_body),
        ListPeople      => unary(always(ADMIN),          access::list_people)      .get("/api/v1/people", optional_body),
        AddPerson       => unary(always(ADMIN),          access::add_person)       .post("/api/v1/people", optional_body),
        ChangePerson    => unary(always(ADMIN),          access::change_person)    .post("/api/v1/people/change", optional_body),
        RemovePerson    => unary(always(ADMIN),          access::remove_person)    .post("/api/v1/people/remove", optional_body),
        SetPassword     => unary(always(USER),           access::set_password)     .post("/api/v1/people/password", optional_body),
        ListTokens      => unary(always(USER),           access::list_tokens)      .get("/api/v1/tokens", optional_body),
        CreateToken     => unary(always(USER),           access::create_token)     .post("/api/v1/tokens", optional_body),
        RevokeToken     => unary(always(USER),           access::revoke_token)     .post("/api/v1/tokens/revoke", optional_body),
        ListSecrets     => unary(always(CONFIGURE_SITE), access::list_secrets)     .get("/api/v1/secrets", optional_body),
        SetSecret       => unary(always(CONFIGURE_SITE), access::set_secret)       .post("/api/v1/secrets", optional_body),
        RemoveSecret    => unary(always(CONFIGURE_SITE), access::remove_secret)    .post("/api/v1/secrets/remove", optional_body),

        // Logins through an OpenID Connect provider
        GetOidc             => unary(always(ADMIN),  oidc::get)            .get("/api/v1/oidc", no_query),
        SetOidcProvider     => unary(always(ADMIN),  oidc::set_provider)   .post("/api/v1/oidc/provider", body),
        SetOidcGroup        => unary(always(ADMIN),  oidc::set_group)      .post("/api/v1/oidc/group", body),
        StartOidcLogin      => unary(always(PUBLIC), oidc::login::start)   .post("/api/v1/access/oidc/start", body),
        FinishOidcLogin     => unary(always(PUBLIC), oidc::login::finish)  .post("/api/v1/access/oidc/finish", body),
        StartBrowserLogin   => unary(always(PUBLIC), oidc::program::start) .grpc_only(),
        ApproveBrowserLogin => unary(always(USER),   oidc::program::approve).post("/api/v1/access/approve", body),
        PollBrowserLogin    => unary(always(PUBLIC), oidc::program::poll)  .grpc_only(),

        // Keys. A node without a site has no users, so the first two calls require admin.sock or a
        // code instead.
        InitClosed => unary(PUBLIC,         keys::init_closed) .grpc_only(),
        JoinByCode => stream(PUBLIC,        keys::join_by_code),
        Invite     => unary(always(ADMIN),  keys::invite)      .grpc_only(),
        Secure     => stream(always(ADMIN), keys::secure),
        Rekey      => stream(always(ADMIN), keys::rekey),

        // `RaftService`, which `labkeeper-raft` serves, and `PeerService` (grpc/peer.rs)
        Append | Vote | PreVote | Transfer | InstallSnapshot | SendSnapshot
        | Propose | ReadIndex | Admit | FetchKeys | Promote | Remove | TransferTo | PrepareLevel | RaiseLevelTo | Compare | CompareSites
        | GetNodeState | WatchOwned | ReadOwned | PullHistory | CompareHistory | PullHistoryFile | PullAudit
        | ListRunFiles | PullRunFile | CopyRunFile => between_nodes(),
    }
}
