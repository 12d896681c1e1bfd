//! The errors of this crate, grouped by what the caller can do next. Every error has a code, and
//! every code has a remedy.

use labkeeper_keys::KeyError;
use labkeeper_machine::Rejection;
use labkeeper_model::{ErrorCode, Name, NodeId};
use std::io;
use std::path::PathBuf;

/// Why a data directory could not be opened. The node cannot start until an administrator acts.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The site was recovered or restored without this node.
    #[error(
        "{path}: the site was restored or recovered without this node, and now runs at {address}"
    )]
    Superseded {
        path: PathBuf,
        /// The address of a node of the new site.
        address: String,
    },
    /// Another process holds the directory's lock.
    #[error("{path}: another process has this data directory open")]
    InUse { path: PathBuf },
    /// The directory belongs to a node with a different name.
    #[error("{path} belongs to node {found:?}, not to {expected:?}")]
    OtherNode {
        path: PathBuf,
        /// The node name stored in the directory.
        found: String,
        /// This node's name.
        expected: String,
    },
    /// A newer version wrote the directory, or something in it. Nothing was changed.
    #[error("{path} was written by a newer version: {detail}")]
    Newer {
        path: PathBuf,
        /// The data that this version cannot read.
        detail: String,
    },
    /// The node's state has diverged from the majority's.
    #[error("{path}: this node's state has diverged from the majority's")]
    Diverged { path: PathBuf },
    /// The directory is corrupt. Its contents have been moved to `archive_dir`.
    #[error("{path} is damaged: {detail}; its contents were moved to {archive_dir}")]
    Corrupt {
        path: PathBuf,
        /// A description of the corruption.
        detail: String,
        /// The directory that now holds the contents.
        archive_dir: PathBuf,
    },
    /// The log of a site's only node lacks entries that were acknowledged. Nothing was changed.
    #[error("{path}: the last {lost} entries of the log are missing, and no other node has them")]
    LogTruncated {
        path: PathBuf,
        /// How many entries are missing.
        lost: u64,
    },
    /// No space is left.
    #[error("{path}: no space is left on the disk")]
    DiskFull { path: PathBuf },
    /// The directory cannot be created, read or written.
    #[error("{path}: {detail}")]
    Unusable {
        path: PathBuf,
        /// The operating system's error message.
        detail: String,
    },
    /// The options contradict each other.
    #[error("{0}")]
    BadOptions(String),
    /// The Raft core did not start.
    #[error("consensus did not start: {0}")]
    NotStarted(String),
    /// The node's keys cannot be used.
    #[error(transparent)]
    Keys(#[from] KeyError),
}

impl OpenError {
    /// Converts an I/O error on a data directory.
    pub(crate) fn io(path: impl Into<PathBuf>, error: &io::Error) -> Self {
        let path = path.into();
        if is_disk_full(error) {
            Self::DiskFull { path }
        } else {
            Self::Unusable {
                path,
                detail: error.to_string(),
            }
        }
    }

    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::InUse { .. } => ErrorCode::DataDirInUse,
            Self::OtherNode { .. } => ErrorCode::DataDirOfOtherSite,
            Self::Newer { .. } => ErrorCode::DataDirNewer,
            Self::Superseded { .. } => ErrorCode::SiteSucceeded,
            Self::Diverged { .. } => ErrorCode::ReplicaDiffers,
            Self::Corrupt { .. } => ErrorCode::DataDirCorrupt,
            Self::LogTruncated { .. } => ErrorCode::LogTruncated,
            Self::DiskFull { .. } => ErrorCode::DiskFull,
            Self::Unusable { .. } => ErrorCode::DataDirUnusable,
            Self::BadOptions(_) => ErrorCode::ConfigInvalid,
            Self::NotStarted(_) => ErrorCode::Internal,
            Self::Keys(error) => error.code,
        }
    }
}

/// Returns whether an error means that the disk is full or the quota is exceeded.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Why a proposal has no outcome. [`ProposeError::in_doubt`] returns whether the command may still
/// be committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The node does not belong to a site.
    #[error("the node does not belong to a cluster")]
    NotInitialised,
    /// No leader was found before the deadline, or the node that received the proposal is not the
    /// leader.
    #[error("there is no leader")]
    NoLeader {
        /// The leader according to the node that received the proposal.
        leader: Option<NodeId>,
    },
    /// The deadline passed, or the connection broke, before an outcome was known.
    #[error("no majority confirmed in time{}", if *in_doubt { "; it may still be committed" } else { "" })]
    TimedOut {
        /// Whether the command may still be committed.
        in_doubt: bool,
    },
    /// The leader's queue is full; nothing was proposed.
    #[error("too many proposals are waiting")]
    Overloaded,
    /// The command is larger than an entry may be; nothing was proposed.
    #[error("a command of {bytes} bytes is larger than {bytes_max}")]
    TooLarge {
        /// The size of the command.
        bytes: usize,
        /// The size limit.
        bytes_max: usize,
    },
    /// The bytes are not a command; nothing was proposed.
    #[error("not a command: {0}")]
    Malformed(String),
    /// The command needs a higher feature level than the site has, so some nodes might not
    /// understand it. Nothing was proposed.
    #[error("{0}")]
    LevelNeeded(String),
    /// Consensus has stopped on this node.
    #[error("consensus has stopped: {0}")]
    Stopped(String),
}

impl ProposeError {
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::NotInitialised => ErrorCode::NotInitialised,
            Self::NoLeader { .. } | Self::TimedOut { in_doubt: false } => ErrorCode::NoLeader,
            Self::TimedOut { in_doubt: true } => ErrorCode::CommitTimedOut,
            Self::Overloaded => ErrorCode::Overloaded,
            Self::TooLarge { .. } => ErrorCode::TooLarge,
            Self::Malformed(_) => ErrorCode::BadRequest,
            Self::LevelNeeded(_) => ErrorCode::LevelNeeded,
            Self::Stopped(_) => ErrorCode::Internal,
        }
    }

    /// Returns whether the command may still be committed. If so, a retry must use the same command
    /// id.
    pub const fn in_doubt(&self) -> bool {
        matches!(self, Self::TimedOut { in_doubt: true } | Self::Stopped(_))
    }
}

/// Why a cluster operation failed, or is not known to have succeeded. It is always safe to retry
/// the same operation.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The node does not belong to a site.
    #[error("the node does not belong to a cluster")]
    NotInitialised,
    /// The node already belongs to a site.
    #[error("the node already belongs to a cluster")]
    AlreadyInitialised,
    /// The operation must run on the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader according to this node.
        leader: Option<NodeId>,
    },
    /// The contacted node belongs to another site.
    #[error("{address} belongs to another site")]
    OtherSite { address: String },
    /// The node at an address does not respond.
    #[error("{address} is unreachable: {cause}")]
    Unreachable {
        address: String,
        /// The cause.
        cause: String,
    },
    /// A joining node cannot be reached at its advertised address.
    #[error("{name} advertises {address}, but is not reachable there: {cause}")]
    NotAtAddress {
        name: Name,
        address: String,
        /// The result of contacting that address.
        cause: String,
    },
    /// No other node can replace the only voter.
    #[error("no other node is up to date enough to replace the cluster's only voter")]
    LastVoter,
    /// No node has this id.
    #[error("the site has no node {0}")]
    UnknownNode(NodeId),
    /// The node has been removed from the site.
    #[error("the site has removed node {0}")]
    Removed(NodeId),
    /// Another membership change is in progress.
    #[error("another membership change is in progress")]
    MembershipChanging,
    /// The operation timed out. It may still complete.
    #[error("{0} timed out")]
    TimedOut(&'static str),
    /// The state machine rejected the command.
    #[error("{}", .0.message)]
    Rejected(Rejection),
    /// Proposing the operation's command failed.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// This node's data directory or keys cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// An error with an explicit code, usually returned by another node.
    #[error("{message}")]
    Remote { code: ErrorCode, message: String },
}

impl From<KeyError> for ClusterError {
    fn from(error: KeyError) -> Self {
        Self::Open(error.into())
    }
}

impl ClusterError {
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::NotInitialised => ErrorCode::NotInitialised,
            Self::AlreadyInitialised => ErrorCode::AlreadyInitialised,
            Self::NotLeader { .. } => ErrorCode::NoLeader,
            Self::OtherSite { .. } => ErrorCode::OtherSite,
            Self::Unreachable { .. } => ErrorCode::NodeUnreachable,
            Self::NotAtAddress { .. } => ErrorCode::NotAtItsAddress,
            Self::LastVoter => ErrorCode::LastVoter,
            Self::UnknownNode(_) => ErrorCode::UnknownNode,
            Self::Removed(_) => ErrorCode::NodeRemoved,
            Self::MembershipChanging => ErrorCode::MembershipChanging,
            Self::TimedOut(_) => ErrorCode::CommitTimedOut,
            Self::Rejected(rejection) => rejection.code,
            Self::Propose(error) => error.code(),
            Self::Open(error) => error.code(),
            Self::Remote { code, .. } => *code,
        }
    }
}
