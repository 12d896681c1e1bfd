//! `labkeeper node`: runs one node until it is told to stop.

use super::error::CliError;
use super::parent;
use labkeeper_config::NodeConfig;
use labkeeper_host::StartError;
use labkeeper_keys::JoinCode;
use std::path::PathBuf;
use std::pin::Pin;

/// What runs a node until it is told to stop.
pub type RunNode = fn(NodeConfig) -> Pin<Box<dyn Future<Output = Result<(), StartError>> + Send>>;

/// The node that the command line runs, and its data while it does not run. Handed in: a client needs neither.
#[derive(Clone, Copy)]
pub struct NodeProgram {
    /// Runs it.
    pub run: RunNode,
    /// Opens its data directory, for as long as what is returned lives.
    pub open: fn(&NodeConfig) -> Result<Box<dyn NodeData>, StartError>,
}

/// What a node has on its disk.
pub trait NodeData: Send + Sync {
    /// Its number and its site, a UUID; `None` if it belongs to none.
    fn identity(&self) -> Option<(u64, String)>;
    /// Sets everything aside, and lets the next start join the site of the node at `to` as a new node. Says where it is kept.
    ///
    /// # Errors
    /// The disk's.
    fn begin_anew(&self, to: &str, code: Option<&JoinCode>) -> Result<PathBuf, StartError>;
}

/// Arguments of `node`.
#[derive(Debug, clap::Args)]
pub(super) struct NodeArgs {
    /// What only this machine knows
    #[arg(long, value_name = "FILE", default_value = "node.toml")]
    config: PathBuf,
    #[command(flatten)]
    parent: parent::ParentArgs,
}

/// Runs the command.
///
/// # Errors
/// The file is refused, or the node cannot start or go on.
pub(super) async fn run(args: NodeArgs, run_node: RunNode) -> Result<(), CliError> {
    parent::end_with(&args.parent)?;
    let config = NodeConfig::load(&args.config)?;
    labkeeper_host::init_logging();
    Ok(run_node(config).await?)
}
