//! The whole state as plain data, from which snapshots are made and restored. The encoding is
//! defined elsewhere.

use crate::cluster::feature_level::FeatureLevel;
use crate::log_command::NodeInfo;
use crate::state::{
    AuditEntry, Cooldown, Drift, Hold, Ownership, Quarantine, ReachReport, Session, Setpoint,
    TakeoverRecord,
};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{LogIndex, Name, NodeId, SessionId, TagPath, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The whole state. Records are shared with the state machine, so a dump costs a few reference
/// counts per record.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Dump {
    /// Last applied index.
    pub applied: LogIndex,
    /// The site time.
    pub time: Timestamp,
    /// How often the time has been corrected.
    pub time_corrections: u64,
    /// Determines the format and the meaning of the log and the state.
    pub feature_level: FeatureLevel,
    /// The site id; `None` before the site is initialized.
    pub site_id: Option<[u8; 16]>,
    /// The clusters that this one has replaced through a restore or a recovery, oldest first.
    pub previous_clusters: Vec<crate::PreviousCluster>,
    /// The applied site configuration.
    pub site: Arc<SiteSpec>,
    /// The version of the configuration; 0 before the first.
    pub site_version: u64,
    /// The recent versions of the configuration, oldest first.
    pub site_versions: crate::SiteVersions,
    pub nodes: BTreeMap<NodeId, NodeInfo>,
    /// The ownership of every segment, including removed segments.
    pub ownerships: BTreeMap<String, Ownership>,
    /// The newest session of each node. The session of a removed node is kept only while it is
    /// alive.
    pub sessions: BTreeMap<NodeId, Session>,
    /// Id of the newest session in the site; 0 before the first.
    pub last_session: SessionId,
    /// The nodes that are being drained.
    pub draining: BTreeSet<NodeId>,
    /// The names of the nodes that may vote; empty if all may.
    pub allowed_voters: BTreeSet<Name>,
    /// The latest reports of how many devices a node can reach, by segment and node.
    pub reach_reports: BTreeMap<String, BTreeMap<NodeId, ReachReport>>,
    /// The devices to which each node has no path.
    pub path_reports: crate::PathReports,
    /// The node that opens the local ports of each segment, unless a device names others.
    pub port_hosts: BTreeMap<Name, Name>,
    /// The segments that moved because their owner could not reach the devices.
    pub cooldowns: BTreeMap<String, Cooldown>,
    /// The latest takeovers, oldest first.
    pub takeovers: Vec<Arc<TakeoverRecord>>,
    /// The tags with a write hold.
    pub holds: BTreeMap<TagPath, Hold>,
    /// The setpoints that differ from their devices since a takeover or an interlock trip.
    pub drifts: BTreeMap<TagPath, Drift>,
    /// The quarantined devices.
    pub quarantined: BTreeMap<Name, Quarantine>,
    /// The devices that have moved out of a segment, but that the segment's owner may still
    /// control.
    pub device_moves: crate::ownership::device_moves::DeviceMoves,
    pub setpoints: BTreeMap<TagPath, Arc<Setpoint>>,
    /// The stored tag commands, in no particular order.
    pub commands: Vec<crate::StoredCommand>,
    /// The audit log, oldest first.
    pub audit: Vec<Arc<AuditEntry>>,
    /// Number of the next audit entry.
    pub audit_next: u64,
    /// The hash that precedes the oldest audit entry.
    pub audit_anchor: crate::chain::Hash,
    pub alarms: crate::alarms::Alarms,
    /// The control locks of users.
    pub control_locks: crate::commands::control_lock::ControlLocks,
    pub interlocks: crate::interlocks::Interlocks,
    /// The notes of users.
    pub logbook: crate::logbook::Logbook,
    /// Selections and ramps.
    pub operate: crate::commands::operate::OperateState,
    /// Screens, presets and their images.
    pub documents: Arc<crate::documents::Documents>,
    /// The parts of large commands that are not complete yet.
    pub uploads: crate::uploads::Uploads,
    /// The restores of presets, oldest first.
    pub restores: crate::restores::Restores,
    /// The work that an outage has interrupted.
    pub outages: crate::outage::Outages,
    /// The outbox of notifications.
    pub notifications: crate::notifications::Outbox,
    /// The run journals of programs.
    pub runs: crate::runs::Runs,
    /// The records and queues of runs.
    pub run_records: crate::run_records::RunRecords,
    /// Users, tokens and secrets.
    pub access: crate::access::AccessState,
    /// The executed operations, by request id.
    pub dedup_table: crate::dedup::DedupTable,
    /// The state of the site's keys.
    pub keys: crate::cluster::keys::KeyState,
    /// The highest Raft term of any applied entry.
    pub term: u64,
    /// The running hash; all zeros at feature level 1.
    pub running_hash: crate::chain::Hash,
}
