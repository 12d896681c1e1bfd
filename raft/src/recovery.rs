//! Offline restore and recovery. Replays the whole log of a stopped node, and rewrites its data
//! directory as the first node of a new site that replaces the previous one.
//!
//! The new site starts like a node that has just received a snapshot: with the state at one index,
//! and an empty log after it.

use crate::cluster::Cluster;
use crate::codec::{CodecError, snapshot};
use crate::error::OpenError;
use crate::fault::Faults;
use crate::metrics::ConsensusMetrics;
use crate::replica::{Replica, StateMachine};
use crate::start::{OpenedStore, open_store};
use crate::store::data_dir::{DataDir, Identity};
use crate::types::{
    LeaderId, LogId, Member, Membership, Payload, SnapshotMeta, StoredMembership, Vote,
};
use futures::TryStreamExt as _;
use labkeeper_audit::Archive;
use labkeeper_keys::{Keyring, Policy};
use labkeeper_machine::cluster::keys::KeyStage;
use labkeeper_machine::{EntryStamp, Machine, Recovery};
use labkeeper_model::{NodeId, Timestamp};
use labkeeper_proto::v1;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _};
use openraft_rt_tokio::TokioRuntime;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// The result of replaying a whole log.
pub struct ReplayResult {
    /// The state after the last entry.
    pub machine: Machine,
    /// The term, index and time of the last entry.
    pub end: v1::GetLogEndResponse,
    /// The voters. There are two sets if the log ends in a joint configuration.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// How many durable entries are missing at the end of the log.
    pub lost_entries: u64,
    /// The archive, with the replayed audit entries in its queue. Flush it before the log is
    /// replaced.
    pub audit_archive: Arc<Archive>,
}

/// Applies the whole log, including entries that this node does not know to be committed. A failed
/// leader may have acknowledged them to clients.
pub async fn replay(dir: &DataDir) -> Result<ReplayResult, OpenError> {
    if dir.is_diverged() {
        return Err(OpenError::Diverged {
            path: dir.path().into(),
        });
    }

    let newer_version_error = |error: CodecError| OpenError::Newer {
        path: dir.path().into(),
        detail: error.to_string(),
    };
    let mut opened = open_store(dir, &Faults::default(), &ConsensusMetrics::default())?;
    let lost_entries = opened
        .lost_entries()
        .await
        .map_err(|error| OpenError::io(dir.path(), &error))?;
    let OpenedStore {
        mut log,
        snapshots,
        loaded,
        writers,
        ..
    } = opened;

    let mut last = loaded.as_ref().and_then(|(meta, _)| meta.last_log_id);
    let mut voter_sets = loaded
        .as_ref()
        .map(|(meta, _)| meta.last_membership.membership().get_joint_config().clone())
        .unwrap_or_default();

    let replica = Replica::default();
    replica.audit_archive().enable(dir.path().to_owned());
    // Constructing the state machine loads the snapshot into the replica.
    StateMachine::<TokioRuntime>::new(replica.clone(), snapshots, loaded)
        .map_err(newer_version_error)?;

    let mut entries = std::pin::pin!(
        log.entries_stream(last.map_or(0, |id| id.index + 1)..)
            .await
    );
    while let Some(entry) = entries
        .try_next()
        .await
        .map_err(|error| OpenError::io(dir.path(), &error))?
    {
        replica
            .apply(&entry.log_id, &entry.payload)
            .map_err(newer_version_error)?;
        if let Payload::Membership(membership) = &entry.payload {
            voter_sets.clone_from(membership.get_joint_config());
        }
        last = Some(entry.log_id);
    }
    writers.stop();

    let machine = replica.read(Machine::clone);
    Ok(ReplayResult {
        end: log_end(last, &machine),
        machine,
        voter_sets,
        lost_entries,
        audit_archive: replica.audit_archive(),
    })
}

/// Turns `machine` into the state of a new site, and `dir` into the data directory of its only
/// node, with a new instance id. Returns the path to which the directory's previous log was moved,
/// if it had one.
///
/// A site that had keys continues with `keys`, or with a new CA if none are given. With
/// `is_rehearsal`, the node never contacts a device or another host.
///
/// # Errors
/// Returns disk errors. The directory then holds either the previous data or the new data, never a
/// mix of both.
pub async fn initialize_recovered_site(
    dir: DataDir,
    machine: &mut Machine,
    mut recovery: Recovery,
    keys: Option<v1::SiteKeys>,
    is_rehearsal: bool,
    now: Timestamp,
) -> Result<Option<PathBuf>, OpenError> {
    let draft = dir.create_draft(&recovery.node.name)?;
    recovery.node.instance = draft.instance();

    // As for any admitted node, the id is the index of the entry that adds it.
    let node_id = NodeId(machine.applied() + 1);
    let term = machine.dump().term + 1;
    let identity = Identity {
        node_id,
        site_id: recovery.site_id,
    };
    let members = BTreeMap::from([(
        node_id,
        Member {
            grpc: recovery.node.grpc.as_str().into(),
        },
    )]);
    let membership = Membership::new(vec![BTreeSet::from([node_id])], members)
        .map_err(|e| OpenError::NotStarted(e.to_string()))?;

    let keyring = Keyring::open(draft.path(), Vec::new())?;
    if let Some(keys) = keys {
        keyring.adopt(keys, identity.site_id, node_id, now)?;
        keyring.set_entering(false)?;
    }

    let is_secure = machine.keys().stage != KeyStage::Clear && !machine.keys().undoing;
    let authority = if is_secure {
        Some(match keyring.ca() {
            Some(ca) => ca.fingerprint(),
            None => keyring.generate_ca()?,
        })
    } else {
        None
    };

    machine.recover(
        EntryStamp {
            index: node_id.0,
            time: now,
            term,
        },
        recovery,
        authority.map(|authority| authority.0),
    );

    if is_secure || keyring.ca().is_some() {
        let policy = Policy {
            step: machine.keys().step,
            authorities: Vec::from_iter(authority),
            speaks_tls: is_secure,
            members_only: is_secure,
        };
        keyring.apply_policy(&policy, identity.site_id, node_id, now)?;
    }

    draft.raise_format(machine.feature_level())?;
    if is_rehearsal {
        draft.make_rehearsal()?;
    }

    let OpenedStore {
        mut log,
        snapshots,
        writers,
        ..
    } = open_store(&draft, &Faults::default(), &ConsensusMetrics::default())?;
    let entry = LogId {
        leader_id: LeaderId { term, node_id },
        index: node_id.0,
    };
    let meta = SnapshotMeta {
        last_log_id: Some(entry),
        last_membership: StoredMembership::new(Some(entry), membership),
    };
    let state = snapshot::encode(&machine.dump());

    let written = async move {
        snapshots.save(meta, || state).await?;
        log.purge(entry).await?;
        log.save_vote(&Vote::new(term, node_id)).await
    };
    written
        .await
        .map_err(|error| OpenError::io(dir.path(), &error))?;
    writers.stop();

    draft.set_identity(identity)?;
    dir.replace_with(draft)
}

fn log_end(last: Option<LogId>, machine: &Machine) -> v1::GetLogEndResponse {
    let (term, index) = last.map_or((0, 0), |id| (id.leader_id.term, id.index));
    v1::GetLogEndResponse {
        term,
        index,
        time_unix_ms: machine.time().as_millis(),
    }
}

impl Cluster {
    /// Returns where this running node's log ends. Returns `None` if the node does not belong to a
    /// site or is shutting down.
    pub async fn log_end(&self) -> Option<v1::GetLogEndResponse> {
        let last = self
            .member()
            .ok()?
            .raft
            .with_raft_state(|state| state.log_ids.last().copied())
            .await
            .ok()?;
        Some(self.read(|machine| log_end(last, machine)))
    }
}
