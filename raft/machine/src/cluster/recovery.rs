//! Disaster recovery: turns the state from a backup, or from a cluster that has permanently lost
//! its quorum, into that of a new cluster.
//!
//! ```text
//!   the state ──► new site id, one node, no owned segments ──┬─ a log that ended within the last hour: like any takeover
//!                                                            └─ a backup, or an older log: nothing resumes automatically
//! ```
//!
//! This is not a log command, because there is no quorum to commit one. It is applied to one copy
//! of the state, which all later nodes receive as a snapshot.

use super::nodes::Nodes;
use crate::audit::AuditEvent;
use crate::cluster::keys::Hash;
use crate::commands::control_lock::ControlLocks;
use crate::commands::operate::OperateState;
use crate::ownership::paths::Paths;
use crate::ownership::reach::Reach;
use crate::reply::Effect;
use crate::runs::fail_restored_runs;
use crate::state::{CommandKind, HoldReason, TakeoverCause};
use crate::text::{ACTOR_LEN_MAX, truncate};
use crate::{EntryStamp, FeatureLevel, Machine, NodeInfo};
use labkeeper_model::{CommandId, CommandState, ErrorCode, NodeId, Revision, TagPath, msg};
use std::sync::Arc;
use std::time::Duration;

/// A log that ended longer ago than this is treated like a backup, because within an hour people
/// will have started to operate the devices by hand.
pub const STALE_AFTER: Duration = Duration::from_secs(3_600);
/// The number of revisions and alarm occurrences to skip, because clients may know numbers that the
/// recovered state does not have. An alarm is raised at most 30 times an hour, which is 720 times
/// between two daily backups.
const NUMBERS_TO_SKIP: u64 = 1_000;

/// A cluster that this one has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousCluster {
    pub site_id: [u8; 16],
    /// The addresses of that cluster's nodes, which may come back online at these addresses.
    pub addresses: Vec<String>,
}

/// The origin of a recovered state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoverySource {
    /// A backup. The site kept running after it was taken.
    Backup,
    /// The whole log of a surviving node.
    Log,
}

/// The parameters of a restore or a recovery.
#[derive(Clone, Debug)]
pub struct Recovery {
    pub source: RecoverySource,
    /// The new, random site id.
    pub site_id: [u8; 16],
    /// The only node of the new cluster.
    pub node: NodeInfo,
    /// The new feature level, unless the state has a higher one. Level 1 supports neither previous
    /// clusters nor holds that block interlocks.
    pub level: FeatureLevel,
    /// The user who performs the recovery.
    pub actor: String,
}

impl Machine {
    /// Returns the clusters that this one has replaced, oldest first.
    pub fn previous_clusters(&self) -> &[PreviousCluster] {
        &self.previous_clusters
    }

    /// Returns the id with which the site was first initialized. It stays the same across restores
    /// and recoveries.
    pub fn first_site_id(&self) -> Option<[u8; 16]> {
        self.previous_clusters
            .first()
            .map(|first| first.site_id)
            .or(self.site_id)
    }

    /// Returns whether a tag is held because of a restore. Only a person's command for the safe
    /// value is written to such a tag.
    pub fn has_restore_hold(&self, tag: &TagPath) -> bool {
        self.holds.is_held_for(tag, HoldReason::Restored)
    }

    /// Turns this into the state of a new single-node cluster, as of an entry after the last one.
    /// The node's id is that entry's index. `authority` is the CA that signs for the new cluster.
    /// Without one, the cluster runs without TLS.
    pub fn recover(&mut self, stamp: EntryStamp, recovery: Recovery, authority: Option<Hash>) {
        let Recovery {
            source,
            site_id,
            node,
            level,
            actor,
        } = recovery;

        let is_stale = source == RecoverySource::Backup
            || stamp.time.saturating_since(self.time) > STALE_AFTER;
        let previous_id = self.site_id.replace(site_id).unwrap_or_default();
        let detail = msg!(
            site_recovered,
            CommandId(previous_id),
            self.applied,
            CommandId(site_id),
            node.name
        );

        self.advance(stamp);
        let level_before = self.feature_level;
        self.feature_level = level_before.max(level);
        if self.feature_level >= FeatureLevel::Two {
            let addresses = self.nodes.values().map(|node| node.grpc.clone()).collect();
            self.previous_clusters.push(PreviousCluster {
                site_id: previous_id,
                addresses,
            });
        }

        let action = if source == RecoverySource::Backup {
            "restore"
        } else {
            "recover"
        };
        self.write_audit(AuditEvent {
            actor: &truncate(actor, ACTOR_LEN_MAX),
            action,
            target: "site",
            detail,
            reason: "",
        });

        let effects = &mut vec![Effect::NodesChanged];
        // If this raises the level, the former owners still show where the local ports are.
        self.ownerships
            .record_port_hosts(&self.context(), &self.nodes, &mut self.audit, effects);
        self.remove_all_nodes(effects);
        self.nodes.insert(NodeId(self.applied), node);
        if level_before < FeatureLevel::Six && level >= FeatureLevel::Six {
            self.access
                .start_program_inheritance(&self.site, &self.nodes);
        }
        self.keys.reset(&self.context(), authority);
        self.review_placement(effects);
        self.fail_restores_after_recovery(effects);

        if is_stale {
            self.end_outstanding_commands(effects);
            self.hold_tags_after_restore();
            self.interlocks.unfinished.clear();
            self.alarms.skip_occurrences(NUMBERS_TO_SKIP);
            self.logbook.skip_numbers(NUMBERS_TO_SKIP);
            self.notifications.drop_pending();
            fail_restored_runs(self.time, &mut self.runs);
            self.end_restored_run_records(NUMBERS_TO_SKIP, effects);
            self.access
                .credentials
                .retain(|_, credential| !credential.is_session());
            self.control_locks = ControlLocks::default();
            self.operate = OperateState::default();
        }

        self.update_restores(effects);
        self.update_outages(effects);
        self.update_system_alarms(effects);
    }

    /// Removes all nodes as if they were lost, because any of them may have been in the middle of a
    /// write.
    fn remove_all_nodes(&mut self, effects: &mut Vec<Effect>) {
        for node in self.nodes.ids() {
            self.access.programs.forget_node(*node);
        }
        self.nodes = Nodes::default();
        self.reach = Reach::default();
        self.paths = Paths::default();

        let with_sessions: Vec<NodeId> = self.sessions.by_node().keys().copied().collect();
        for node in with_sessions {
            self.close_session(node, TakeoverCause::SessionExpired, effects);
        }

        self.ownerships.raise_all_epochs(self.min_epoch());

        self.clear_node_reported_alarms(effects);
    }

    fn end_outstanding_commands(&mut self, effects: &mut Vec<Effect>) {
        let outstanding: Vec<_> = self
            .commands
            .iter()
            .filter(|record| self.commands.is_outstanding(record))
            .collect();

        for record in outstanding {
            let (state, code) = match record.kind {
                // This includes an action that had not been started: the lost cluster may have
                // executed it since.
                CommandKind::Action => (CommandState::Unknown, ErrorCode::OutcomeUnknown),
                _ if self.operate.ramps.contains_key(&record.tag) => {
                    (CommandState::Cancelled, ErrorCode::Cancelled)
                }
                _ => (CommandState::Failed, ErrorCode::WriteFailed),
            };
            self.end_command(
                &record.id,
                state,
                (code, msg!(outstanding_at_restore)),
                effects,
            );
        }
    }

    /// Holds every tag that could be written without a new command: for its setpoint, for its safe
    /// value, or as a heartbeat.
    fn hold_tags_after_restore(&mut self) {
        for setpoint in self.setpoints.values_mut().map(Arc::make_mut) {
            setpoint.revision = Revision(setpoint.revision.0.saturating_add(NUMBERS_TO_SKIP));
            // The device may have another value by now, and a takeover never reasserts a setpoint
            // whose state is unknown.
            if matches!(
                setpoint.state,
                CommandState::Written | CommandState::Verified
            ) {
                setpoint.state = CommandState::Unknown;
            }
        }

        let reason = if self.feature_level >= FeatureLevel::Two {
            HoldReason::Restored
        } else {
            HoldReason::Policy
        };
        for (path, device, tag) in Arc::clone(&self.site)
            .tags()
            .filter(|(.., tag)| tag.access.is_writable())
        {
            let is_heartbeat = device
                .heartbeat
                .as_ref()
                .is_some_and(|heartbeat| heartbeat.tag.as_str() == path.tag());
            let can_be_forced = tag.safe.is_some() || tag.safe_action_value().is_some();
            if is_heartbeat || can_be_forced || self.setpoints.contains_key(&path) {
                let epoch = self.ownerships.stored(path.segment()).epoch;
                self.holds.place(path, reason, epoch, self.time);
            }
        }
    }
}
