//! A node's data while the node does not run, for the command line.

use labkeeper_cli::NodeData;
use labkeeper_config::NodeConfig;
use labkeeper_host::StartError;
use labkeeper_keys::JoinCode;
use labkeeper_proto::convert::uuid_text;
use labkeeper_raft::OpenError;
use labkeeper_raft::store::data_dir::DataDir;
use std::path::PathBuf;

struct Data(DataDir);

/// Opens the data directory of a node that does not run; it does not start as long as this lives.
///
/// # Errors
/// As the node's own start.
pub fn open(config: &NodeConfig) -> Result<Box<dyn NodeData>, StartError> {
    Ok(Box::new(Data(DataDir::open_to_leave(&config.data_dir, &config.name).map_err(refused)?)))
}

fn refused(error: OpenError) -> StartError {
    StartError::new(error.code(), error.to_string())
}

impl NodeData for Data {
    fn identity(&self) -> Option<(u64, String)> {
        self.0.identity().map(|identity| (identity.node_id, uuid_text(identity.site_id)))
    }

    fn begin_anew(&self, to: &str, code: Option<&JoinCode>) -> Result<PathBuf, StartError> {
        self.0.begin_anew(to, code).map_err(refused)
    }
}
