//! Adapts the state machine to openraft: applies committed entries, returns replies, and builds and
//! installs snapshots.
//!
//! The leader decodes every command before it proposes it, so an entry that this version cannot
//! decode was written by a newer version. Skipping or misreading it would make this replica
//! diverge. The node stops instead, because losing one node is safer than having two different
//! states.
//!
//! The state is held in memory only. At startup it is loaded from the snapshot, and openraft
//! replays the log from there.

use crate::codec::{CodecError, command, snapshot, uploads};
use crate::command_log;
use crate::command_signals::CommandSignals;
use crate::fault::Faults;
use crate::rollback_check::DurableIndexes;
use crate::run_blocking::{LARGE_COMMAND_BYTES, run_blocking, run_low_priority};
use crate::shared_state::SharedState;
use crate::site_clock::{SiteClock, SiteTime};
use crate::state_hash::{self, HourlyStateHash};
use crate::store::snapshots::Snapshots;
use crate::types::{
    Entry, LogId, Payload, Replies, Snapshot, SnapshotMeta, StoredMembership, Types,
};
use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use labkeeper_audit::Archive;
use labkeeper_machine::uploads::CommandPart;
use labkeeper_machine::{ApplyResult, Effect, EntryStamp, LogCommand, Machine, Rejection, Reply};
use labkeeper_model::{ErrorCode, LogIndex, NodeId};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft_rt::AsyncRuntime;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::{broadcast, watch};

/// Capacity of the effect channel. Effects are hints: a slow listener that misses some reads the
/// state instead, which does not show the order of the changes. The largest burst whose order
/// matters is 10,000 simultaneous alarms. With their names, they take about 2 MB.
const EFFECT_QUEUE_MAX: usize = 16_384;

/// Number of recent entries whose running hash is kept (512 KiB). At 4,000 entries a second this
/// covers 16 s, so nodes that are seconds apart can still compare hashes.
const HASH_HISTORY_MAX: usize = 65_536;

/// For tests only. This environment variable names a file. While that file exists, this node stores
/// entries but applies none.
const APPLY_PAUSE_FILE: &str = "LABKEEPER_APPLY_PAUSE_FILE";
/// How often a paused node checks the pause file. This is much shorter than the heartbeat interval.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// This node's copy of the replicated state, with the channels that announce its changes. Clones
/// share both.
#[derive(Clone)]
pub struct Replica {
    machine: Arc<SharedState>,
    /// The gRPC address of each node, copied from the state machine.
    nodes: Arc<RwLock<BTreeMap<NodeId, String>>>,
    applied: Arc<watch::Sender<LogIndex>>,
    effects: broadcast::Sender<(LogIndex, Effect)>,
    pub(crate) command_signals: Arc<CommandSignals>,
    faults: Faults,
    hash_history: Arc<Mutex<HashHistory>>,
    hourly_hash: Arc<HourlyStateHash>,
    durable_indexes: Arc<Mutex<DurableIndexes>>,
    clock: SiteClock,
    applying_large: Arc<AtomicBool>,
    audit_archive: Arc<Archive>,
}

/// The truncated running hashes of the most recent entries.
#[derive(Default)]
struct HashHistory {
    /// Log index of the first hash.
    first: LogIndex,
    hashes: VecDeque<u64>,
}

impl HashHistory {
    fn push(&mut self, index: LogIndex, hash: u64) {
        // The indexes are not contiguous after a snapshot, so the history restarts.
        if self.first.checked_add(self.hashes.len() as u64) != Some(index) {
            self.first = index;
            self.hashes = VecDeque::new();
        }

        self.hashes.push_back(hash);
        if self.hashes.len() > HASH_HISTORY_MAX {
            self.hashes.pop_front();
            self.first += 1;
        }
    }

    fn at(&self, index: LogIndex) -> Option<u64> {
        let offset = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.hashes.get(offset).copied()
    }
}

impl Default for Replica {
    fn default() -> Self {
        Self {
            machine: Arc::default(),
            nodes: Arc::default(),
            applied: Arc::new(watch::channel(0).0),
            effects: broadcast::channel(EFFECT_QUEUE_MAX).0,
            command_signals: Arc::default(),
            faults: Faults::default(),
            hash_history: Arc::default(),
            hourly_hash: Arc::default(),
            durable_indexes: Arc::default(),
            clock: SiteClock::default(),
            applying_large: Arc::default(),
            audit_archive: Arc::default(),
        }
    }
}

impl Replica {
    /// Reads the state. A slow reader keeps its view while later entries are applied to a copy.
    pub fn read<T>(&self, reader: impl FnOnce(&Machine) -> T) -> T {
        self.machine.read(reader)
    }

    /// Returns a node's address. Heartbeats call this, so it never waits for an entry that is being
    /// applied.
    pub(crate) fn address_of(&self, id: NodeId) -> Option<String> {
        self.nodes.read().get(&id).cloned()
    }

    /// Returns whether a node belongs to the site. Never waits for an entry that is being applied.
    pub(crate) fn is_member(&self, id: NodeId) -> bool {
        self.nodes.read().contains_key(&id)
    }

    fn cache_node_addresses(&self, machine: &Machine) {
        *self.nodes.write() = machine
            .nodes()
            .iter()
            .map(|(id, node)| (*id, node.grpc.clone()))
            .collect();
    }

    /// Subscribes to the index of the last applied entry.
    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }

    /// Whether a large entry or a snapshot is being applied.
    pub(crate) fn is_applying_large(&self) -> bool {
        self.applying_large.load(Ordering::Relaxed)
    }

    /// Subscribes to effects. Each is a hint that something changed, with the index of the entry
    /// that changed it.
    pub fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.effects.subscribe()
    }

    /// Returns the shared handle through which any component reports a fatal fault.
    pub(crate) fn faults(&self) -> Faults {
        self.faults.clone()
    }

    /// Stops the node because it cannot decode data that a newer version wrote.
    fn report_newer_version(&self, subject: &str, error: &CodecError) -> io::Error {
        self.faults.report(
            ErrorCode::DataDirNewer,
            format!("{subject} was written by a newer version: {error}"),
        );
        io::Error::new(io::ErrorKind::InvalidData, error.clone())
    }

    /// Returns the running hash after an entry. Returns `None` at feature level 1, or if the entry
    /// is not in the hash history.
    pub(crate) fn hash_at(&self, index: LogIndex) -> Option<u64> {
        self.hash_history.lock().at(index)
    }

    /// Returns the hash of the full state, taken at the first entry of the latest hour.
    pub(crate) fn hourly_hash(&self) -> &HourlyStateHash {
        &self.hourly_hash
    }

    pub(crate) fn audit_archive(&self) -> Arc<Archive> {
        Arc::clone(&self.audit_archive)
    }

    /// Returns the site clock, which this replica updates with the time in the log.
    pub(crate) fn clock(&self) -> SiteClock {
        self.clock.clone()
    }

    /// Adds an entry to the running hash. Must be called before readers can see the entry's
    /// changes.
    fn hash_entry(&self, machine: &mut Machine, entry: &[u8], replies: &Replies) {
        machine.update_running_hash(entry, replies.0.iter().map(rejection_code));
        self.record_hash(machine);
    }

    fn record_hash(&self, machine: &Machine) {
        if let Some(hash) = machine.running_hash() {
            self.hash_history
                .lock()
                .push(machine.applied(), state_hash::truncate_hash(hash));
        }
    }

    /// Changes only this replica, to simulate memory corruption. Used to test divergence detection.
    #[doc(hidden)]
    pub fn corrupt(&self, change: impl FnOnce(&mut Machine)) {
        self.machine.change(change);
    }

    /// Returns the index up to which a node is known to have stored the log durably, or 0 if it is
    /// unknown.
    pub fn durable_index_of(&self, node: NodeId) -> LogIndex {
        self.durable_indexes.lock().get(node)
    }

    /// Records that a node has acknowledged a committed entry.
    pub(crate) fn confirm_durable(&self, node: NodeId, entry: LogIndex) {
        self.durable_indexes.lock().confirm(node, entry);
    }

    fn replace(&self, machine: Machine) {
        self.record_hash(&machine);
        self.audit_archive.record(&machine);
        self.clock.on_snapshot(site_time(&machine));

        let index = machine.applied();
        self.cache_node_addresses(&machine);
        self.machine.change(|current| *current = machine);
        self.applied.send_replace(index);
        self.command_signals.notify_all();

        // Any part of the state may have changed. These effects make listeners read all of it
        // again.
        let _ = self.effects.send((index, Effect::SiteChanged));
        let _ = self.effects.send((index, Effect::NodesChanged));
    }

    /// Applies one committed entry, and returns the reply to each of its commands.
    ///
    /// # Errors
    /// Returns [`CodecError`] if the entry cannot be decoded. Nothing is applied in that case.
    pub(crate) fn apply(&self, log_id: &LogId, payload: &Payload) -> Result<Replies, CodecError> {
        let index = log_id.index;
        let term = log_id.leader_id.term;
        // A blank entry or a membership change has no commands and no timestamp. It still advances
        // the applied index and the running hash.
        let Payload::Normal(batch) = payload else {
            self.machine.change(|machine| {
                let time = machine.time();
                machine.advance(EntryStamp { index, time, term });
                self.hash_entry(machine, &[], &Replies::default());
            });
            return Ok(Replies::default());
        };

        // Decode the whole batch before its first command changes the state.
        let (batch_time, commands) = command::decode_stamped_batch(batch.0.clone())?;
        let commands = commands
            .iter()
            .map(|bytes| command::decode(bytes))
            .collect::<Result<Vec<_>, _>>()?;

        let has_last_part = commands
            .iter()
            .any(|command| matches!(command, LogCommand::Part(part) if part.is_last));
        if has_last_part {
            // The entry is small, but the command that it completes is large.
            self.applying_large.store(true, Ordering::Relaxed);
            return run_blocking(|| self.apply_joined(log_id, batch_time, commands, &batch.0));
        }

        Ok(self
            .machine
            .change(|machine| self.apply_commands(machine, log_id, batch_time, commands, &batch.0)))
    }

    /// Returns the encoded command that a last part completes, or `None` if its earlier parts are
    /// not stored.
    pub(crate) fn join_parts(&self, last: &CommandPart) -> Option<Vec<u8>> {
        uploads::join(&self.read(|machine| machine.uploaded_parts(&last.id)), last)
    }

    /// Applies an entry with each last part replaced by its whole command. Only the parts of
    /// earlier entries count.
    fn apply_joined(
        &self,
        log_id: &LogId,
        batch_time: SiteTime,
        mut commands: Vec<LogCommand>,
        entry: &[u8],
    ) -> Result<Replies, CodecError> {
        let mut completed = vec![];
        for slot in &mut commands {
            if let LogCommand::Part(part) = &*slot
                && part.is_last
                && let Some(joined) = self.join_parts(part)
            {
                completed.push(part.id);
                *slot = command::decode(&joined)?;
            }
        }

        Ok(self.machine.change(|machine| {
            for id in &completed {
                machine.end_upload(id);
            }
            self.apply_commands(machine, log_id, batch_time, commands, entry)
        }))
    }

    fn apply_commands(
        &self,
        machine: &mut Machine,
        log_id: &LogId,
        batch_time: SiteTime,
        commands: Vec<LogCommand>,
        entry: &[u8],
    ) -> Replies {
        let index = log_id.index;
        let term = log_id.leader_id.term;

        // An entry may be timestamped before a time correction and applied after it. Using its
        // timestamp would undo the correction.
        let stamp = |machine: &Machine| {
            let time = if batch_time.corrections < machine.time_corrections() {
                machine.time()
            } else {
                batch_time.time
            };
            EntryStamp { index, time, term }
        };

        let previous_time = machine.time();
        let entry_stamp = stamp(machine);
        machine.advance(entry_stamp);

        let mut replies = Vec::with_capacity(commands.len());
        for command in commands {
            // An earlier command of this entry may have corrected the time.
            let entry_stamp = stamp(machine);
            let ApplyResult { reply, effects } = machine.apply(entry_stamp, command);
            command_log::log_changes(machine, index, &effects);
            self.publish_effects(machine, index, effects);
            replies.push(reply);
        }
        let replies = Replies(replies);

        self.clock.on_applied(site_time(machine));
        self.hash_entry(machine, entry, &replies);
        self.audit_archive.record(machine);
        if machine.running_hash().is_some()
            && state_hash::crosses_hour(previous_time, machine.time())
        {
            self.hourly_hash.capture(machine);
        }

        replies
    }

    /// Updates this node's caches from the effects of one command, and notifies the listeners.
    fn publish_effects(&self, machine: &Machine, index: LogIndex, effects: Vec<Effect>) {
        if effects.contains(&Effect::NodesChanged) {
            self.cache_node_addresses(machine);
        }

        for effect in effects {
            if let Effect::SessionRenewed { node } | Effect::SessionChanged { node } = effect
                && let Some(session) = machine.session(node).filter(|session| session.alive)
            {
                self.durable_indexes
                    .lock()
                    .record_renewal(node, session, index);
            }
            if let Effect::CommandChanged { id } = effect {
                self.command_signals.notify(id);
            }
            // Sending fails only if there are no listeners, which is not an error.
            let _ = self.effects.send((index, effect));
        }
    }
}

fn site_time(machine: &Machine) -> SiteTime {
    SiteTime {
        corrections: machine.time_corrections(),
        time: machine.time(),
    }
}

/// Returns the error code of a rejected command. A rejected setpoint is still recorded, so its code
/// is in the record of an `Ok` reply.
fn rejection_code(reply: &Result<Reply, Rejection>) -> Option<ErrorCode> {
    match reply {
        Err(rejection) => Some(rejection.code),
        Ok(Reply::Command(record)) => record.error.as_ref().map(|(code, _)| *code),
        Ok(_) => None,
    }
}

/// Implements openraft's `RaftStateMachine` for a [`Replica`].
pub struct StateMachine<Rt> {
    replica: Replica,
    position: Arc<Mutex<AppliedPosition>>,
    snapshots: Snapshots,
    _runtime: PhantomData<fn() -> Rt>,
}

#[derive(Clone, Default)]
struct AppliedPosition {
    applied: Option<LogId>,
    membership: StoredMembership,
}

impl<Rt> StateMachine<Rt> {
    /// Restores the state from a snapshot. Without one, starts from the empty state before the
    /// first entry.
    pub fn new(
        replica: Replica,
        snapshots: Snapshots,
        loaded: Option<(SnapshotMeta, Bytes)>,
    ) -> Result<Self, CodecError> {
        let mut position = AppliedPosition::default();
        if let Some((meta, bytes)) = loaded {
            replica.replace(Machine::restore(snapshot::decode(&bytes)?));
            position = AppliedPosition {
                applied: meta.last_log_id,
                membership: meta.last_membership,
            };
        }

        Ok(Self {
            replica,
            position: Arc::new(Mutex::new(position)),
            snapshots,
            _runtime: PhantomData,
        })
    }
}

impl<Rt: AsyncRuntime> RaftStateMachine<Types<Rt>> for StateMachine<Rt> {
    type SnapshotData = Bytes;
    type SnapshotBuilder = SnapshotEncoder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let position = self.position.lock().clone();
        Ok((position.applied, position.membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types<Rt>>, io::Error>> + Unpin + Send,
    {
        while let Some((Entry { log_id, payload }, responder)) = entries.try_next().await? {
            wait_while_paused::<Rt>().await;

            let is_large =
                matches!(&payload, Payload::Normal(batch) if batch.0.len() >= LARGE_COMMAND_BYTES);
            let apply = || self.replica.apply(&log_id, &payload);
            self.replica
                .applying_large
                .store(is_large, Ordering::Relaxed);
            let replies = if is_large {
                run_blocking(apply)
            } else {
                apply()
            };
            self.replica.applying_large.store(false, Ordering::Relaxed);

            let replies = replies.map_err(|error| {
                self.replica
                    .report_newer_version(&format!("entry {}", log_id.index), &error)
            })?;

            {
                let mut position = self.position.lock();
                position.applied = Some(log_id);
                if let Payload::Membership(membership) = payload {
                    position.membership = StoredMembership::new(Some(log_id), membership);
                }
            }

            // Publish the index before the reply, so that a caller that has the reply can read the
            // resulting state.
            self.replica.applied.send_replace(log_id.index);
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotEncoder> {
        if force || self.snapshots.make_room().await {
            return Some(self.get_snapshot_builder().await);
        }

        tracing::warn!("the disk is full, so the snapshot waits and the log uses the reserve");
        None
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotEncoder {
        // No entry is applied during the dump. It increments a few reference counts per record,
        // which takes about 10 ms for 100,000 commands, 10,000 audit entries and 10,000 setpoints.
        let AppliedPosition {
            applied,
            membership,
        } = self.position.lock().clone();
        let meta = SnapshotMeta {
            last_log_id: applied,
            last_membership: membership,
        };

        SnapshotEncoder {
            dump: Some(Arc::new(self.replica.read(Machine::dump))),
            meta,
            snapshots: self.snapshots.clone(),
            audit_archive: self.replica.audit_archive(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: Bytes,
    ) -> Result<(), io::Error> {
        self.replica.applying_large.store(true, Ordering::Relaxed);

        // Decode before saving: an unusable snapshot must not replace a usable one.
        let dump = run_blocking(|| snapshot::decode(&data)).map_err(|error| {
            self.replica
                .report_newer_version("the leader's snapshot", &error)
        })?;
        self.snapshots.save(meta.clone(), move || data).await?;

        self.replica
            .replace(run_blocking(|| Machine::restore(dump)));
        self.replica.applying_large.store(false, Ordering::Relaxed);

        *self.position.lock() = AppliedPosition {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
        };
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self
            .snapshots
            .current()
            .await?
            .map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// Returns at once unless [`APPLY_PAUSE_FILE`] is set. A test has no other way to stop only the
/// state machine of a process.
async fn wait_while_paused<Rt: AsyncRuntime>() {
    static FILE: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
        let path = PathBuf::from(std::env::var_os(APPLY_PAUSE_FILE)?);
        tracing::warn!(
            "{APPLY_PAUSE_FILE} is set: this node applies no entries while {path:?} exists. This is for tests only"
        );
        Some(path)
    });

    while FILE.as_ref().is_some_and(|file| file.exists()) {
        Rt::sleep(PAUSE_POLL_INTERVAL).await;
    }
}

/// Encodes a dump as a snapshot while the state machine continues to apply entries.
pub struct SnapshotEncoder {
    dump: Option<Arc<labkeeper_machine::Dump>>,
    meta: SnapshotMeta,
    snapshots: Snapshots,
    audit_archive: Arc<Archive>,
}

impl<Rt: AsyncRuntime> RaftSnapshotBuilder<Types<Rt>> for SnapshotEncoder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let dump = self
            .dump
            .take()
            .ok_or_else(|| io::Error::other("this snapshot builder has already been used"))?;

        let audit_archive = Arc::clone(&self.audit_archive);
        let encode = move || {
            // A restart does not replay the log before a snapshot, so its audit entries must reach
            // the archive first. A failure must not stop consensus. The node retries the write, and
            // raises an alarm.
            let _ = audit_archive.flush();
            run_low_priority(move || snapshot::encode(&dump))
        };

        let bytes = self.snapshots.save(self.meta.clone(), encode).await?;
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{EncodedBatch, LeaderId};
    use labkeeper_model::Timestamp;

    #[test]
    fn timestamps_from_before_a_correction_do_not_undo_it() {
        use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
        let replica = Replica::default();
        replica.replace(Machine::restore(Dump {
            feature_level: FeatureLevel::Three,
            site_id: Some([1; 16]),
            ..Dump::default()
        }));
        let correction = Operation::CorrectTime {
            to: Timestamp(100),
            corrections: 0,
        }
        .into_command(RequestOrigin::new("ann", ""));
        let entries = [
            (0, 900, vec![correction, LogCommand::FireTimers]),
            (0, 901, vec![LogCommand::FireTimers]),
            (1, 102, vec![]),
        ];
        let apply = |(index, (corrections, time, commands)): (u64, (u64, i64, Vec<LogCommand>))| {
            let batch = command::encode_stamped_batch(
                SiteTime {
                    corrections,
                    time: Timestamp(time),
                },
                commands.iter().map(command::encode).collect(),
            );
            let id = LogId {
                leader_id: LeaderId {
                    term: 1,
                    node_id: NodeId(1),
                },
                index,
            };
            replica
                .apply(&id, &Payload::Normal(EncodedBatch(batch)))
                .expect("known commands");
            replica.read(Machine::time).0
        };
        assert_eq!(
            (1..).zip(entries).map(apply).collect::<Vec<_>>(),
            [100, 100, 102]
        );
        assert_eq!(
            snapshot::decode(&snapshot::encode(&replica.read(Machine::dump)))
                .expect("a snapshot")
                .time_corrections,
            1
        );
    }

    #[test]
    fn command_in_parts_survives_a_snapshot_and_takes_effect_once() {
        use labkeeper_machine::documents::{Content, DocumentChange, DocumentKind, hash};
        use labkeeper_machine::{Dump, FeatureLevel, Operation, RequestOrigin};
        use sha2::{Digest as _, Sha256};
        let photo: Vec<u8> = (0..2_000_u32)
            .flat_map(|number| Sha256::digest(number.to_be_bytes()))
            .collect();
        let content = Some(Content {
            text: "cards = []".into(),
            images: BTreeMap::from([("rig.png".to_owned(), hash(&photo))]),
        });
        let new_images = BTreeMap::from([(hash(&photo), Arc::<[u8]>::from(photo))]);
        let change = DocumentChange {
            kind: DocumentKind::Screen,
            name: "rig".into(),
            expected_revision: None,
            content,
            new_images,
        };
        let save = Operation::ChangeDocument(change).into_command(RequestOrigin::new("ann", ""));
        let parts = uploads::split(&command::encode(&save)).expect("parts");
        let replica = Replica::default();
        replica.replace(Machine::restore(Dump {
            feature_level: FeatureLevel::Four,
            site_id: Some([1; 16]),
            ..Dump::default()
        }));
        let apply = |part: &CommandPart| {
            let batch = command::encode_batch(
                Timestamp(5),
                vec![command::encode(&LogCommand::Part(part.clone()))],
            );
            assert!(batch.len() <= crate::propose::BATCH_BYTES_MAX);
            let id = LogId {
                leader_id: LeaderId {
                    term: 1,
                    node_id: NodeId(1),
                },
                index: replica.read(Machine::applied) + 1,
            };
            let replies = replica
                .apply(&id, &Payload::Normal(EncodedBatch(batch)))
                .expect("a known command");
            replica.replace(Machine::restore(
                snapshot::decode(&snapshot::encode(&replica.read(Machine::dump)))
                    .expect("a snapshot"),
            ));
            (
                replies.0[0].is_ok(),
                replica.read(|machine| machine.documents().version),
            )
        };
        let (last, earlier) = parts.split_last().expect("a last part");
        for part in earlier {
            assert_eq!(
                [apply(last), apply(part), apply(part)],
                [(false, 0), (true, 0), (true, 0)]
            );
        }
        assert_eq!([apply(last), apply(last)], [(true, 1), (false, 1)]);
        assert!(replica.read(Machine::dump).uploads.is_empty());
    }

    /// A replica that skipped the entry would diverge undetected.
    #[test]
    fn entry_from_newer_version_stops_the_node_without_changing_state() {
        let replica = Replica::default();
        let id = LogId {
            leader_id: LeaderId {
                term: 1,
                node_id: NodeId(1),
            },
            index: 7,
        };
        let known = command::encode(&LogCommand::ExpireCommands);
        // A kind of command that this version does not have.
        let unknown = Bytes::from_static(&[0xa2, 0x38, 0x00]);
        let batch = Payload::Normal(EncodedBatch(command::encode_batch(
            Timestamp(5),
            vec![known, unknown],
        )));
        let error = replica
            .apply(&id, &batch)
            .expect_err("the command is unknown");
        assert_eq!(
            (replica.read(Machine::applied), replica.read(Machine::time)),
            (0, Timestamp(0))
        );
        let _ = replica.report_newer_version("entry 7", &error);
        let fault = replica.faults().current().expect("a fault was reported");
        assert_eq!(fault.code, ErrorCode::DataDirNewer);
        assert!(
            fault
                .message
                .starts_with("entry 7 was written by a newer version"),
            "{fault}"
        );
    }
}
