//! `labkeeper node`: runs one node until it receives a stop signal. Also defines how other commands
//! access a stopped node's data.

use super::{gate, rejoin, restart};
use crate::commands::cluster::recovery::restore;
use crate::commands::cluster::status;
use crate::demo::parent;
use crate::error::CliError;
use labkeeper_config::NodeConfig;
use labkeeper_host::StartError;
use labkeeper_keys::JoinCode;
use labkeeper_machine::{Machine, NodeInfo, Recovery};
use labkeeper_model::NodeId;
use labkeeper_proto::v1;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::pin::Pin;

/// A function that runs a node until it receives a stop signal.
pub type RunNode = fn(NodeConfig) -> Pin<Box<dyn Future<Output = Result<(), StartError>> + Send>>;

/// The entry points for running a node and for accessing its data while it is stopped. The binary
/// injects them, so this crate does not depend on the node.
#[derive(Clone, Copy)]
pub struct NodeProgram {
    /// Runs the node.
    pub run: RunNode,
    /// Opens the node's data directory. It stays locked until the returned value is dropped.
    pub open: fn(&NodeConfig) -> Result<Box<dyn NodeData>, StartError>,
    /// Verifies a backup by restoring it in memory. The error describes what is wrong with it.
    pub verify_backup: fn(&[u8]) -> Result<Backup, String>,
    /// Writes a verified backup. The file gets its final name only after it has been read back.
    pub save_backup: fn(&Path, &v1::BackupRecord) -> std::io::Result<()>,
    /// The warning to show if the binary was built without the web UI. It includes the remedy.
    pub missing_ui_warning: Option<&'static str>,
}

/// A backup record and the state restored from it.
pub(crate) type Backup = (v1::BackupRecord, Machine);

/// An asynchronous operation on a node's data directory.
pub type DataFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StartError>> + 'a>>;

/// The result of replaying a node's entire log.
pub struct ReplayedLog {
    /// The state after the last entry.
    pub machine: Machine,
    /// The term, index and time of the last entry.
    pub end: v1::GetLogEndResponse,
    /// The voter sets. There are two during a membership change.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// How many durable entries are missing at the end of the log.
    pub lost_entries: u64,
}

/// Selects the local node by its configuration file.
#[derive(Debug, clap::Args)]
pub(crate) struct LocalNodeArgs {
    /// Path to node.toml [default: ./node.toml if it exists, otherwise /etc/labkeeper/node.toml]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// The path of node.toml in a packaged installation.
pub(crate) const INSTALLED_CONFIG: &str = "/etc/labkeeper/node.toml";

impl LocalNodeArgs {
    pub(crate) fn path(&self) -> &Path {
        self.config
            .as_deref()
            .unwrap_or(Path::new(if Path::new("node.toml").exists() {
                "node.toml"
            } else {
                INSTALLED_CONFIG
            }))
    }

    pub(crate) fn load(&self) -> Result<NodeConfig, CliError> {
        Ok(NodeConfig::load(self.path())?)
    }
}

/// The data directory of a stopped node.
pub trait NodeData: Send + Sync {
    /// Returns the node id and the site's UUID, or `None` if the node belongs to no site.
    fn identity(&self) -> Option<(NodeId, String)>;
    /// Moves the existing data aside, so that the next start joins the site at address `to` as a
    /// new node. Returns the new location of the old data.
    fn prepare_rejoin(&self, to: &str, code: Option<&JoinCode>) -> Result<PathBuf, StartError>;
    /// Returns the node's own description, from its configuration.
    fn node(&self) -> NodeInfo;
    /// Returns the address of a node of the site that has replaced this node's site, if one is
    /// known.
    fn successor_address(&self) -> Option<String>;
    /// Checks whether `restore --rehearsal` created this directory.
    fn is_rehearsal(&self) -> bool;
    /// Applies the node's log up to its last entry.
    fn replay(&self) -> DataFuture<'_, ReplayedLog>;
    /// Makes this node the only member of a new site that continues from `machine`. Returns the new
    /// location of its previous log, if it had one.
    fn create_recovered_site(
        self: Box<Self>,
        machine: &mut Machine,
        recovery: Recovery,
        keys: Option<v1::SiteKeys>,
        is_rehearsal: bool,
    ) -> DataFuture<'_, Option<PathBuf>>;
}

/// Arguments of `node`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct NodeArgs {
    #[command(subcommand)]
    command: Option<NodeCommand>,
    /// Path to node.toml
    #[arg(long, value_name = "FILE", default_value = "node.toml")]
    config: PathBuf,
    #[command(flatten)]
    parent: parent::ParentArgs,
}

#[derive(Debug, clap::Subcommand)]
enum NodeCommand {
    /// List the nodes, the leader and the owner of each segment
    Ls(status::StatusArgs),
    Restart(restart::RestartArgs),
    Rejoin(rejoin::RejoinArgs),
    Restore(restore::RestoreArgs),
    /// Run a fencing proxy that lets only the current owner reach a device
    Gate(gate::GateArgs),
}

/// Runs the command.
pub(crate) async fn run(args: NodeArgs, program: NodeProgram) -> Result<(), CliError> {
    match args.command {
        None => run_node(&args, program.run).await,
        Some(NodeCommand::Ls(args)) => status::run(&args).await,
        Some(NodeCommand::Restart(args)) => restart::run(args).await,
        Some(NodeCommand::Rejoin(args)) => rejoin::run(args, program.open).await,
        Some(NodeCommand::Restore(args)) => restore::run(args, program).await,
        Some(NodeCommand::Gate(args)) => gate::run(args).await,
    }
}

async fn run_node(args: &NodeArgs, run: RunNode) -> Result<(), CliError> {
    parent::exit_with_parent(&args.parent)?;
    let config = NodeConfig::load(&args.config)?;
    labkeeper_host::init_logging();
    Ok(run(config).await?)
}
