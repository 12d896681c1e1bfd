//! Connects administrative commands to the node on this host. The node's address comes from its
//! node.toml.

use super::Client;
use crate::error::CliError;
use labkeeper_config::NodeConfig;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

/// How long a node on the same host may take to respond.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the path of the node's `admin.sock`, which needs no token. Falls back to the gRPC port
/// if this user cannot see the socket.
pub(crate) fn endpoint(config: &NodeConfig) -> String {
    let socket = config.data_dir.join("admin.sock").canonicalize();
    socket.map_or_else(
        |_| connect_address(config.listen_grpc).to_string(),
        |socket| socket.display().to_string(),
    )
}

/// Returns the address for connecting to a local listener. Returns loopback if the listener is
/// bound to all interfaces.
fn connect_address(listen: SocketAddr) -> SocketAddr {
    match listen {
        _ if !listen.ip().is_unspecified() => listen,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, listen.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, listen.port()).into(),
    }
}

/// Creates a client for the local node only.
pub(crate) fn client(config: &NodeConfig) -> Result<Client, CliError> {
    Client::with_endpoints(vec![endpoint(config)], TIMEOUT)
}

/// Builds a `labkeeper` subprocess that connects to the local node.
pub(crate) fn command(config: &NodeConfig, args: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap_or_else(|_| "labkeeper".into()));
    command
        .args(args)
        .env("LABKEEPER_ENDPOINTS", endpoint(config));
    command
}
