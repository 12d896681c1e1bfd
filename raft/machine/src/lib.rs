//! The replicated state machine: pure, deterministic and total. Everything that the nodes of a site
//! must agree on is decided here.
//!
//! ```text
//!   log entry: EntryStamp + LogCommand --> Machine::apply --> ApplyResult: reply to the proposer, effects as hints
//!                                               |
//!        site          the applied configuration      nodes          the members of the site
//!        session       node liveness                  ownership      the owner and epoch of each segment
//!        placement     the choice of an owner         takeover       takeover records and their timing
//!        setpoint      the desired values             commands       the outcome of each tag command
//!        audit         the audit log                  alarms         alarm states and the alarm journal
//!        control_lock  control locks of users         interlocks     trips, latches and defeats
//!        operate       actions, selections, ramps     notifications  the outbox of notifications
//!        dedup         idempotent operations          feature_level  the format of log and state
//!        request       client requests                access         users, tokens and permissions
//!        logbook       the notes of users
//!        documents     screens, presets and images    uploads        the parts of large commands
//!        runs          the run journals of programs   restores       restores of presets
//!        outage        work that waits after an outage
//!        forced        work whose output is forced
//!        run_records   the records and queues of runs
//! ```
//!
//! **Deterministic.** The same entries give a bit-identical state on every node and at every
//! replay. The crate reads no clock (time comes with the entry) and uses no random numbers, threads
//! or maps with an unstable order (`clippy.toml` forbids them). Nothing depends on how often a
//! snapshot was taken or restored.
//!
//! **Total.** Every input has a result. A command that cannot be executed returns a typed
//! [`Rejection`] and changes nothing. A panic would recur at every restart, on every replica.
//! Arithmetic saturates where it could overflow, and each such place explains why that is harmless.
//!
//! **Bounded.** The size of the state is bounded by the site configuration plus the constants in
//! `commands`, `audit`, `alarms`, `runs` and `run_records`.
//! Applying a log command costs O(log n) in the number of stored tag commands. A change of the
//! configuration, the nodes or their sessions may visit the whole state. A session renewal does
//! not.
//!
//! **Parts.** Each subject has a part, such as `AccessState`, `Alarms` or `RunRecords`. A method of
//! a part names in its signature what else it reads and changes: the shared values of `context`,
//! other parts, the audit log and the effects. [`Machine`] dispatches the commands, executes the
//! operations that change several parts, and answers the queries of other crates.
//!
//! [`invariant`] lists the numbered invariants. The state machine does not depend on encodings,
//! disks, networks, consensus or drivers. It trusts the caller to pass only committed entries.

pub mod access;
pub mod alarms;
mod audit;
pub mod cluster;
pub mod commands;
mod context;
pub mod dedup;
pub mod documents;
pub mod dump;
mod forced;
pub mod interlocks;
pub mod invariant;
pub mod log_command;
pub mod logbook;
pub mod notifications;
pub mod outage;
pub mod ownership;
pub mod reply;
mod request;
pub mod restores;
pub mod run_records;
mod running_hash;
pub mod runs;
mod site;
mod snapshot;
pub mod state;
pub mod text;
mod timers;
pub mod uploads;
mod view;
mod violations;

pub use alarms::{
    AlarmCommand, AlarmOp, ConditionReport, ConfiguredAlarm, Flood, JOURNAL_MAX, JournalEntry,
};
pub use audit::{AUDIT_MAX, chain};
pub use cluster::feature_level::FeatureLevel;
pub use cluster::keys::KeyCommand;
pub use cluster::nodes::{DRIVER_DIGESTS_MAX, NODES_MAX};
pub use cluster::recovery::{PreviousCluster, Recovery, RecoverySource, STALE_AFTER};
pub use commands::control_lock::ControlOp;
pub use commands::operate::{
    ACTION_JSON_BYTES_MAX, ACTIONS_MAX, ActionRequest, OperateCommand, Ramp, RampOp, RampProgress,
    RampState, Selection, SelectionRequest,
};
pub use commands::operate::{ActionSender, Assignment};
pub use commands::{COMMANDS_MAX, DEADLINE_AHEAD_MAX, RETENTION, StoredCommand};
pub use dump::Dump;
pub use forced::lost_position_cause;
pub use interlocks::{InterlockCommand, InterlockOp};
pub use invariant::{Invariant, InvariantViolation, ViolationLog};
pub use log_command::{CommandReport, EntryStamp, LogCommand, NodeInfo, SetpointRequest};
pub use notifications::NotificationCommand;
pub use ownership::attachment::Unopened;
pub use ownership::device_moves::DeviceMoves;
pub use ownership::disturbance::Disturbance;
pub use ownership::failover::NoFailover;
pub use ownership::paths::{PathReport, PathReports, PathUpdate, PathView};
pub use ownership::placement::{Candidate, Placement, PlacementReason};
pub use ownership::reach_view::ReachView;
pub use ownership::standbys::Standbys;
pub use ownership::takeover::TAKEOVERS_MAX;
pub use ownership::timing::write_timing_problem;
pub use reply::{ApplyResult, Effect, Rejection, Reply};
pub use request::{ClientRequest, Operation, RequestOrigin};
pub use site::SitePlan;
pub use site::diff::{diff, first_changed_key};
pub use site::stopped_runs::StoppedRun;
pub use site::versions::{BROWSER, SiteVersion, SiteVersions, key_of, site_at, undone_edits};
pub use state::{
    ActionCall, AuditEntry, CommandKind, Cooldown, Drift, Hold, HoldReason, Ownership, Quarantine,
    ReachReport, ReconcileOutcome, Session, Setpoint, TagCommand, TakeoverCause, TakeoverRecord,
    TakeoverReport, Vacancy,
};

use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, LogIndex, Timestamp, msg};
use std::sync::Arc;

/// The replicated state of a site. [`Machine::apply`] changes it. Records are reference-counted, so
/// a clone or a dump costs a few machine words per record.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    applied: LogIndex,
    time: Timestamp,
    /// How often `time` has been corrected.
    time_corrections: u64,
    /// Determines the format and the meaning of the log and the state.
    feature_level: FeatureLevel,
    site_id: Option<[u8; 16]>,
    /// The clusters that this one has replaced, oldest first. Each restore or recovery of the site
    /// adds a few hundred bytes.
    previous_clusters: Vec<PreviousCluster>,
    site: Arc<SiteSpec>,
    site_history: site::versions::SiteHistory,
    nodes: cluster::nodes::Nodes,
    ownerships: ownership::table::Ownerships,
    sessions: ownership::session::Sessions,
    reach: ownership::reach::Reach,
    paths: ownership::paths::Paths,
    takeovers: ownership::takeover::Takeovers,
    holds: ownership::hold::Holds,
    drifts: ownership::drift::Drifts,
    quarantines: ownership::quarantine::Quarantines,
    pending_moves: ownership::device_moves::PendingMoves,
    setpoints: state::Setpoints,
    commands: commands::CommandTable,
    audit: audit::AuditLog,
    alarms: alarms::Alarms,
    control_locks: commands::control_lock::ControlLocks,
    interlocks: interlocks::Interlocks,
    logbook: logbook::Logbook,
    operate: commands::operate::OperateState,
    documents: std::sync::Arc<documents::Documents>,
    uploads: uploads::Uploads,
    notifications: notifications::Outbox,
    runs: runs::Runs,
    run_records: run_records::RunRecords,
    restores: restores::Restores,
    outages: outage::Outages,
    access: access::AccessState,
    /// The caller of the command that is being applied; empty between commands.
    caller: access::Caller,
    dedup_table: dedup::DedupTable,
    keys: cluster::keys::KeyState,
    /// The highest Raft term of any applied entry.
    term: u64,
    /// Covers every entry that was applied since feature level 2.
    running_hash: chain::Hash,
    violation_log: ViolationLog,
}

impl Machine {
    /// Creates the state before the first entry: no site, no nodes, and the time at 1970.
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies one committed command. Never panics, except on an invariant violation in a debug
    /// build. A [`Rejection`] changes nothing but the applied index, the time and, for a client
    /// request, the audit log.
    pub fn apply(&mut self, stamp: EntryStamp, command: LogCommand) -> ApplyResult {
        self.advance(stamp);
        let position = (self.applied, self.time);
        let corrections = self.time_corrections;

        let mut effects = Vec::new();
        let outage_start = self.sessions.outage_ended_by(self.time, &command);
        let reply = self.dispatch(command, &mut effects);
        if let (Some(since), Ok(_)) = (outage_start, &reply) {
            self.record_quorum_loss(since, &mut effects);
        }

        self.ownerships
            .record_port_hosts(&self.context(), &self.nodes, &mut self.audit, &effects);
        self.update_restores(&mut effects);
        self.update_run_queues(&mut effects);
        self.update_outages(&mut effects);
        self.update_system_alarms(&mut effects);
        self.update_route_alarms(&mut effects);

        self.commands.evict(self.time);
        self.commands.pack_some();
        self.evict_uploads();

        let is_forward =
            position == (self.applied, self.time) || corrections < self.time_corrections;
        self.violation_log
            .check(is_forward, Invariant::TimeForward, self.applied, || {
                format!("{position:?}")
            });

        ApplyResult { reply, effects }
    }

    /// Applies an entry without a command (a blank entry or a membership change). Only the index,
    /// the term and the time advance. None of them goes back, even if the stamp has a lower value.
    pub fn advance(&mut self, stamp: EntryStamp) {
        self.applied = self.applied.max(stamp.index);
        self.term = self.term.max(stamp.term);
        self.time = self.time.max(stamp.time);
    }

    fn dispatch(
        &mut self,
        command: LogCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        if self.site_id.is_none() && !matches!(command, LogCommand::InitializeSite { .. }) {
            return Err(Rejection::new(
                ErrorCode::NotInitialised,
                msg!(not_initialized),
            ));
        }

        match command {
            LogCommand::Request(request) => {
                let sender = self.sending_program(&request);
                // A program also relies on a preset whose rows are all equal. There is nothing to
                // write, so no restore is stored.
                if let (Some((program, id)), Operation::StartRestore(restore)) =
                    (&sender, &request.operation)
                    && restore.rows.is_empty()
                {
                    self.record_program_command(program.clone(), *id, &restore.equal_rows);
                    return Ok(Reply::Done);
                }

                self.caller.begin_request(&request);
                let is_start = matches!(request.operation, Operation::Run(_));
                let handled = self.handle_request(*request, effects);
                self.caller.end_request();

                let reply = handled?;
                match sender {
                    Some((program, id)) if is_start => {
                        self.run_records
                            .record_inner_run(self.feature_level, &program, &id)
                    }
                    Some((program, id)) => self.record_program_command(program, id, &[]),
                    None => {}
                }
                Ok(reply)
            }
            LogCommand::InitializeSite {
                site_id,
                node,
                level,
            } => self.initialize_site(site_id, node, level, effects),
            LogCommand::AdmitNode { node, level } => self
                .check_ticket(&node, None)
                .and_then(|()| self.admit_node(node, level, effects)),
            LogCommand::UpdateNode { id, node } => self.update_node(id, node, effects),
            LogCommand::ReportCommands { node, reports } => {
                Ok(self.report_commands(node, &reports, effects))
            }
            LogCommand::ExpireCommands => Ok(self.expire_commands(effects)),
            LogCommand::OpenSession { node, after, terms } => {
                self.open_session(node, after, terms, effects)
            }
            LogCommand::RenewSession { node, session, seq } => {
                self.sessions
                    .renew(&self.context(), &self.nodes, node, session, seq, effects)
            }
            LogCommand::ExpireSession { node, session, seq } => {
                Ok(self.expire_session(node, session, seq, effects))
            }
            LogCommand::EndSession { node, session } => self.end_session(node, session, effects),
            LogCommand::ReleaseSegment {
                node,
                session,
                segment,
                epoch,
            } => self.release_segment(node, session, &segment, epoch, effects),
            LogCommand::PlaceSegments => Ok(self.place_segments(effects)),
            LogCommand::ReportReach {
                node,
                session,
                segment,
                epoch,
                reached,
                total,
            } => self.report_reach(
                &ownership::reach::ReachUpdate {
                    node,
                    session,
                    segment: &segment,
                    epoch,
                    reached,
                    total,
                },
                effects,
            ),
            LogCommand::ReportPaths(update) => self.report_paths(update, effects),
            LogCommand::ReportTakeover {
                node,
                segment,
                epoch,
                connected,
                read,
                enabled,
                devices_reached,
                devices,
            } => {
                let report = TakeoverReport {
                    connected,
                    read,
                    enabled,
                    devices_reached,
                    devices,
                };
                self.report_takeover(node, &segment, epoch, report, effects)
            }
            LogCommand::ReportReconciled {
                node,
                segment,
                epoch,
                outcomes,
            } => self.report_reconciled(node, &segment, epoch, outcomes, effects),
            LogCommand::SetQuarantine {
                node,
                device,
                epoch,
                reason,
            } => self.set_quarantine(node, device, epoch, reason, effects),
            LogCommand::Alarm(command) => self.alarms_command(command, effects),
            LogCommand::Interlock(command) => self.interlocks_command(command, effects),
            LogCommand::Operate(command) => self.operate_command(command, effects),
            LogCommand::Notification(command) => self.notifications.apply(
                &self.context(),
                &self.alarms,
                &self.nodes,
                &self.sessions,
                command,
            ),
            LogCommand::Access(command) => self.access_command(command, effects),
            LogCommand::Keys(command) => self.keys_command(command, effects),
            LogCommand::Part(part) => self.store_part(part),
            LogCommand::ReportOutageCheck(check) => Ok(self.report_outage_check(check, effects)),
            LogCommand::FireTimers => Ok(self.fire_timers(effects)),
            LogCommand::ConfirmSite {
                node,
                session,
                version,
            } => self.confirm_site(node, session, version, effects),
        }
    }
}
