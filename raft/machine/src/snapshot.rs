//! Converts the whole state to a dump and back.
//!
//! The indexes of the command table are not in a dump, and are rebuilt from it. The violation log
//! is not part of the state.
//!
//! A dump can be inconsistent only if a file was damaged in a way that its checksum missed, or if
//! this crate has a bug. A node must start even then, so nothing here panics or fails.
//! [`Machine::restore`] accepts the dump as it is, and records every inconsistency.

use crate::access::Caller;
use crate::audit::AuditLog;
use crate::cluster::nodes::Nodes;
use crate::commands::CommandTable;
use crate::commands::lifecycle::command_phase;
use crate::ownership::device_moves::PendingMoves;
use crate::ownership::drift::Drifts;
use crate::ownership::hold::Holds;
use crate::ownership::paths::Paths;
use crate::ownership::quarantine::Quarantines;
use crate::ownership::reach::Reach;
use crate::ownership::session::Sessions;
use crate::ownership::table::Ownerships;
use crate::ownership::takeover::Takeovers;
use crate::site::versions::SiteHistory;
use crate::{Dump, Machine, ViolationLog};
use std::sync::Arc;

impl Machine {
    /// Returns the whole state as plain data. Costs one or two reference counts per record. Dumping
    /// 100,000 commands, 10,000 setpoints and the audit log takes 50 ms in an unoptimized build, so
    /// this may be called under a lock.
    pub fn dump(&self) -> Dump {
        Dump {
            applied: self.applied,
            time: self.time,
            time_corrections: self.time_corrections,
            uploads: self.uploads.clone(),
            feature_level: self.feature_level,
            site_id: self.site_id,
            previous_clusters: self.previous_clusters.clone(),
            site: Arc::clone(&self.site),
            site_version: self.site_history.version(),
            site_versions: self.site_history.recent().clone(),
            nodes: self.nodes.by_id().clone(),
            ownerships: self.ownerships.by_segment().clone(),
            sessions: self.sessions.by_node().clone(),
            last_session: self.sessions.last_id(),
            draining: self.nodes.draining().clone(),
            allowed_voters: self.nodes.allowed_voters().clone(),
            reach_reports: self.reach.reports().clone(),
            path_reports: self.paths.reports().clone(),
            port_hosts: self.ownerships.port_hosts().clone(),
            cooldowns: self.reach.cooldowns().clone(),
            takeovers: self.takeovers.iter().map(Arc::clone).collect(),
            holds: self.holds.by_tag().clone(),
            drifts: self.drifts.by_tag().clone(),
            quarantined: self.quarantines.by_device().clone(),
            device_moves: self.pending_moves.by_address().clone(),
            setpoints: self.setpoints.clone(),
            commands: self.commands.stored().cloned().collect(),
            audit: self.audit.entries().map(Arc::clone).collect(),
            audit_next: self.audit.next_number(),
            audit_anchor: self.audit.anchor(),
            alarms: self.alarms.clone(),
            control_locks: self.control_locks.clone(),
            interlocks: self.interlocks.clone(),
            logbook: self.logbook.clone(),
            operate: self.operate.clone(),
            documents: self.documents.clone(),
            restores: self.restores.clone(),
            outages: self.outages.clone(),
            notifications: self.notifications.clone(),
            runs: self.runs.clone(),
            run_records: self.run_records.clone(),
            keys: self.keys.clone(),
            access: self.access.clone(),
            dedup_table: self.dedup_table.clone(),
            term: self.term,
            running_hash: self.running_hash,
        }
    }

    /// Rebuilds the state machine from a dump. An inconsistent dump still gives a working state
    /// machine, and the inconsistencies are recorded in [`Machine::violation_log`].
    pub fn restore(dump: Dump) -> Self {
        let mut machine = Self {
            applied: dump.applied,
            time: dump.time,
            time_corrections: dump.time_corrections,
            uploads: dump.uploads,
            feature_level: dump.feature_level,
            site_id: dump.site_id,
            previous_clusters: dump.previous_clusters,
            site: dump.site,
            site_history: SiteHistory::restore(dump.site_version, dump.site_versions),
            nodes: Nodes::restore(dump.nodes, dump.draining, dump.allowed_voters),
            ownerships: Ownerships::restore(dump.ownerships, dump.port_hosts),
            sessions: Sessions::restore(dump.sessions, dump.last_session),
            reach: Reach::restore(dump.reach_reports, dump.cooldowns),
            paths: Paths::restore(dump.path_reports),
            takeovers: Takeovers::restore(dump.takeovers),
            holds: Holds::restore(dump.holds),
            drifts: Drifts::restore(dump.drifts),
            quarantines: Quarantines::restore(dump.quarantined),
            pending_moves: PendingMoves::restore(dump.device_moves),
            setpoints: dump.setpoints,
            commands: CommandTable::default(),
            audit: AuditLog::restore(dump.audit, dump.audit_next, dump.audit_anchor),
            alarms: dump.alarms,
            control_locks: dump.control_locks,
            interlocks: dump.interlocks,
            logbook: dump.logbook,
            operate: dump.operate,
            documents: dump.documents,
            restores: dump.restores,
            outages: dump.outages,
            notifications: dump.notifications,
            runs: dump.runs,
            run_records: dump.run_records,
            keys: dump.keys,
            access: dump.access,
            caller: Caller::default(),
            dedup_table: dump.dedup_table,
            term: dump.term,
            running_hash: dump.running_hash,
            violation_log: ViolationLog::default(),
        };

        // The phase of a command depends on the site and the setpoints, so the table is built last.
        machine.commands = CommandTable::from_records(dump.commands, |record| {
            command_phase(&machine.site, &machine.setpoints, record)
        });

        for violation in machine.violations_when_restored() {
            machine.violation_log.record(violation);
        }

        machine
    }
}
