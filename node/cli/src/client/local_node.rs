//! Connects administrative commands to the node on this host. The node's address comes from its
//! node.toml.

use super::{Client, ENDPOINT_DEFAULT};
use crate::commands::cluster::access::who_am_i;
use crate::error::CliError;
use labkeeper_config::NodeConfig;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// How long a node on the same host may take to respond.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How long that node may take to check a login. Without a quorum it cannot, and the command then
/// starts this much later.
const LOGIN_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the path of the node's `admin.sock`, which needs no token. Falls back to the gRPC port
/// if this user cannot see the socket.
pub(crate) fn endpoint(config: &NodeConfig) -> String {
    let socket = config.data_dir.join("admin.sock").canonicalize();
    socket.map_or_else(
        |_| connect_address(config.listen_grpc).to_string(),
        |socket| socket.display().to_string(),
    )
}

/// Returns the endpoint of a command that names none, if this user administers an installed node.
/// It is the node's port if that accepts the user's login or needs none, and else its socket.
pub(crate) async fn default_endpoint(installed: &Path) -> Option<String> {
    let config = NodeConfig::load(installed).ok()?;
    let socket = config.data_dir.join("admin.sock");
    UnixStream::connect(&socket).ok()?;

    // Another node at the usual address, such as the demo, is the one that the user means.
    let port = connect_address(config.listen_grpc).to_string();
    if port != ENDPOINT_DEFAULT && TcpStream::connect(ENDPOINT_DEFAULT).is_ok() {
        return None;
    }

    let client = Client::with_endpoints(vec![port.clone()], LOGIN_CHECK_TIMEOUT).ok()?;
    if client.trust.token.is_some() {
        return Some(port);
    }

    let is_accepted = who_am_i(&client)
        .await
        .is_ok_and(|identity| !identity.closed || !identity.name.is_empty());
    Some(if is_accepted { port } else { endpoint(&config) })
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
