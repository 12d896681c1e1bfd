//! A child process that writes to a log until it is stopped, and the check of that log afterwards.

use labkeeper_model::NodeId;
use labkeeper_raft::store::disk::Disk;
use labkeeper_raft::store::journal::JournaledDisk;
use labkeeper_raft::store::layout::{PART_BYTES_0_1, PART_BYTES_MAX};
use labkeeper_raft::store::log::LogStore;
use labkeeper_raft::store::sled::{SledDisk, SyncMode};
use labkeeper_raft::store::writer::{Writer, WriterThread};
use labkeeper_raft::types::{EncodedBatch, Entry, LeaderId, LogId, Payload, Types, Vote};
use openraft::storage::{IOFlushed, RaftLogReader as _, RaftLogStorage as _};
use openraft::type_config::TypeConfigExt as _;
use openraft_rt_tokio::TokioRuntime;
use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;

/// The environment variable that passes the log's directory to the child.
const DIR_VARIABLE: &str = "LABKEEPER_DURABILITY_DIR";
/// The environment variable that passes the log's [`Backend`] to the child.
const BACKEND_VARIABLE: &str = "LABKEEPER_DURABILITY_KEPT";
/// The number of concurrent appends. With several in flight, the writer batches them.
const IN_FLIGHT: usize = 4;
/// A vote is saved each time this many entries have been appended.
const VOTE_EVERY: u64 = 50;

type Log = LogStore<TokioRuntime>;

/// How a log is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backend {
    /// The whole log is stored in sled (format 1).
    Sled,
    /// The log is stored in sled, with entries split into the large parts of version 0.1. sled
    /// stores such parts in separate files.
    InLargeParts,
    /// Like `InLargeParts`, but those files are not synced. This is how version 0.1 works.
    AsVersion01,
    /// The log is stored in sled, and relies only on sled's own flush.
    Flushed,
    /// The entries are stored in the journal (format 2).
    Journal,
}

impl Backend {
    const ALL: [Self; 5] = [
        Self::Sled,
        Self::InLargeParts,
        Self::AsVersion01,
        Self::Flushed,
        Self::Journal,
    ];

    fn disk(self, dir: &Path) -> std::io::Result<Arc<dyn Disk>> {
        let sled =
            |sync_mode, part_bytes| SledDisk::open_with(&dir.join("log"), sync_mode, part_bytes);
        Ok(match self {
            Self::Sled => Arc::new(sled(SyncMode::AllSynced, PART_BYTES_MAX)?),
            Self::InLargeParts => Arc::new(sled(SyncMode::AllSynced, PART_BYTES_0_1)?),
            Self::AsVersion01 => Arc::new(sled(SyncMode::FileSynced, PART_BYTES_0_1)?),
            Self::Flushed => Arc::new(sled(SyncMode::Flushed, PART_BYTES_MAX)?),
            Self::Journal => Arc::new(JournaledDisk::open(
                sled(SyncMode::AllSynced, PART_BYTES_MAX)?,
                &dir.join("entries"),
            )?),
        })
    }
}

/// Opens the log in a directory.
pub(crate) fn open(dir: &Path, backend: Backend) -> Result<Log, String> {
    std::fs::create_dir_all(dir).map_err(|e| e.to_string())?;
    let disk = backend.disk(dir).map_err(|e| e.to_string())?;
    let writer: Arc<dyn Writer> =
        Arc::new(WriterThread::start(disk.clone(), |_| {}).map_err(|e| e.to_string())?);
    LogStore::open(disk, writer)
        .map(|(log, _)| log)
        .map_err(|e| e.to_string())
}

/// Returns the size of the entry at `index`. Most of every hundred entries are the size of a
/// setpoint. Twenty in a row are medium-sized and fill whole database pages, like the batches of a
/// busy site. One is the size of a site configuration with 1,500 tags.
fn size(index: u64) -> usize {
    match index % 100 {
        40 => 400 * 1024,
        60..80 => 16 * 1024,
        position => 100 + usize::try_from(position).expect("small") * 4,
    }
}

/// Returns the entry for `index`. Its bytes differ from those of every other entry.
fn entry(index: u64) -> Entry {
    entry_of_size(index, size(index))
}

pub(crate) fn entry_of_size(index: u64, size: usize) -> Entry {
    let mut bytes = index.to_be_bytes().repeat(size.div_ceil(8));
    bytes.truncate(size);
    Entry {
        log_id: LogId {
            leader_id: LeaderId {
                term: 1,
                node_id: NodeId(1),
            },
            index,
        },
        payload: Payload::Normal(EncodedBatch(bytes.into())),
    }
}

/// The main function of the child process. Does nothing when it runs as a normal test.
#[test]
fn child_writes_until_it_is_stopped() {
    let Some(dir) = std::env::var_os(DIR_VARIABLE) else {
        return;
    };
    let backend = std::env::var(BACKEND_VARIABLE).expect("the backend is set");
    let backend = Backend::ALL
        .into_iter()
        .find(|known| format!("{known:?}") == backend)
        .expect("a known backend");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime");
    runtime.block_on(write(Path::new(&dir), backend));
}

async fn write(dir: &Path, backend: Backend) {
    let mut log = open(dir, backend).expect("a log");
    let mut next = log
        .get_log_state()
        .await
        .expect("a state")
        .last_log_id
        .map_or(0, |id| id.index + 1);
    let mut waiting = VecDeque::new();
    loop {
        let (sender, done) = Types::<TokioRuntime>::oneshot();
        log.append([entry(next)], IOFlushed::signal(sender))
            .await
            .expect("an append");
        waiting.push_back((next, done));
        next += 1;
        if next.is_multiple_of(VOTE_EVERY) {
            log.save_vote(&Vote::new(next, NodeId(1)))
                .await
                .expect("a vote");
            print_line(&format!("vote {next}"));
        }
        if waiting.len() >= IN_FLIGHT
            && let Some((index, done)) = waiting.pop_front()
        {
            done.await.expect("a result").expect("durable");
            print_line(&format!("acknowledged {index}"));
        }
    }
}

/// Prints one complete line and flushes it.
fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")
        .and_then(|()| out.flush())
        .expect("a reader");
}

/// The last entry and the last vote that a child has reported as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acknowledgements {
    pub(crate) acknowledged: Option<u64>,
    pub(crate) vote: Option<u64>,
}

/// A running child process.
pub(crate) struct WritingChild {
    process: Child,
    output: BufReader<ChildStdout>,
    pub(crate) acks: Acknowledgements,
}

impl WritingChild {
    pub(crate) fn start(dir: &Path, backend: Backend) -> Self {
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command
            .args([
                "--exact",
                "child::child_writes_until_it_is_stopped",
                "--nocapture",
            ])
            .env(DIR_VARIABLE, dir)
            .env(BACKEND_VARIABLE, format!("{backend:?}"));
        let mut process = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("a child");
        let output = BufReader::new(process.stdout.take().expect("its output"));
        Self {
            process,
            output,
            acks: Acknowledgements::default(),
        }
    }

    /// Reads the child's output until this many more entries have been acknowledged.
    pub(crate) fn wait_for_acks(&mut self, count: u64) {
        let target_index = self.acks.acknowledged.map(|index| index + count);
        let mut lines_read = 0;
        while self.read_line() {
            lines_read += 1;
            match target_index {
                Some(target_index) if self.acks.acknowledged >= Some(target_index) => return,
                None if lines_read >= count => return,
                _ => {}
            }
        }
        panic!("the child ended: {:?}", self.process.wait());
    }

    fn read_line(&mut self) -> bool {
        let mut line = String::new();
        // A line that was cut off by the kill does not count.
        if self.output.read_line(&mut line).unwrap_or(0) == 0 || !line.ends_with('\n') {
            return false;
        }
        let number = |keyword: &str| {
            line.trim()
                .strip_prefix(keyword)
                .and_then(|n| n.trim().parse::<u64>().ok())
        };
        self.acks.acknowledged = number("acknowledged").or(self.acks.acknowledged);
        self.acks.vote = number("vote").or(self.acks.vote);
        true
    }

    /// Suspends the process with `SIGSTOP`, and waits until all its threads have stopped. They keep
    /// writing until one of them has handled the signal, and a copy of the disk from that time
    /// would mix old and new blocks.
    pub(crate) fn freeze(&self) {
        let pid = i32::try_from(self.process.id())
            .ok()
            .and_then(rustix::process::Pid::from_raw)
            .expect("a process id");
        rustix::process::kill_process(pid, rustix::process::Signal::STOP)
            .expect("the child is running");
        let status = rustix::process::waitpid(Some(pid), rustix::process::WaitOptions::UNTRACED)
            .expect("the child exists");
        assert!(
            status.is_some_and(|(_, status)| status.stopped()),
            "the child has not stopped: {status:?}"
        );
    }

    /// Kills the process, reads its remaining output, and returns its last acknowledgements.
    pub(crate) fn kill(mut self) -> Acknowledgements {
        self.process.kill().expect("the child is running");
        while self.read_line() {}
        self.process.wait().expect("the child exits");
        self.acks
    }
}

impl Drop for WritingChild {
    fn drop(&mut self) {
        // It may have been killed already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Opens the log and describes the first acknowledged entry or vote that is missing or wrong, if
/// there is one.
pub(crate) fn find_data_loss(
    dir: &Path,
    backend: Backend,
    acks: Acknowledgements,
) -> Option<String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let mut log = match open(dir, backend) {
            Ok(log) => log,
            Err(error) => return Some(format!("the log does not open: {error}")),
        };
        let last = log
            .get_log_state()
            .await
            .expect("a state")
            .last_log_id
            .map(|id| id.index);
        if last < acks.acknowledged {
            return Some(format!(
                "entry {:?} was acknowledged, the last is {last:?}",
                acks.acknowledged
            ));
        }
        let vote = log
            .read_vote()
            .await
            .expect("readable")
            .map(|vote| vote.leader_id.term);
        if vote < acks.vote {
            return Some(format!(
                "vote {:?} was acknowledged, the last is {vote:?}",
                acks.vote
            ));
        }
        let entries = log.try_get_log_entries(..).await.expect("readable");
        let mismatch = entries
            .iter()
            .zip(0..)
            .find(|(found, index)| **found != entry(*index));
        mismatch.map(|(found, index)| format!("entry {index} is {found}"))
    })
}
