//! Bundles the services that both transports call.

use crate::cluster::Membership;
use crate::commands::Commands;
use crate::commit::Proposals;
use crate::history::History;
use crate::status::StatusSource;
use crate::stillness::Stillness;
use crate::tags::Tags;
use labkeeper_field::PythonAccess;
use labkeeper_field::telemetry::run_files::RunFiles;
use labkeeper_raft::Cluster;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The state shared by all gRPC and HTTP handlers.
#[derive(Clone)]
pub struct Services {
    /// Reads the replicated state and proposes changes to it.
    pub cluster: Proposals,
    /// Live values.
    pub tags: Tags,
    pub history: History,
    pub commands: Commands,
    pub membership: Membership,
    pub status: Arc<StatusSource>,
    /// The credentials of this node's Python programs.
    pub python: PythonAccess,
    pub stillness: Stillness,
    /// Ends long-lived streams at shutdown.
    pub stop: CancellationToken,
}

impl Services {
    /// Returns the access to the files of runs.
    pub fn run_files(&self) -> RunFiles {
        RunFiles {
            cluster: self.tags.cluster.clone(),
            recorder: self.history.recorder().clone(),
            peers: self.tags.peers.clone(),
        }
    }
}

// A handler takes all services, or one of these parts.

impl AsRef<Self> for Services {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl AsRef<Proposals> for Services {
    fn as_ref(&self) -> &Proposals {
        &self.cluster
    }
}

impl AsRef<Cluster> for Services {
    fn as_ref(&self) -> &Cluster {
        &self.cluster
    }
}

impl AsRef<Tags> for Services {
    fn as_ref(&self) -> &Tags {
        &self.tags
    }
}
