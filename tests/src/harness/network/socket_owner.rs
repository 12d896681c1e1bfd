//! Finds the node process at the other end of a local TCP connection.
//!
//! All nodes connect from the same loopback address, so the address does not identify them.
//! Instead, the kernel's socket table gives the inode of each socket, and a process's open files
//! list the inodes that it holds.

use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};
use std::net::{SocketAddr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// A shared cell with the current process id of a node. It is 0 before the node's first start.
#[derive(Clone, Debug, Default)]
pub struct NodePid(Arc<AtomicU32>);

impl NodePid {
    /// Records the id of the node's new process.
    pub fn set(&self, pid: u32) {
        self.0.store(pid, Ordering::Relaxed);
    }

    fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns the node that holds the other end of a connection, or `None` if no node holds it. `peer`
/// is the address of that end, and `local` is the address of this one.
pub(super) fn owning_node(nodes: &[NodePid], peer: SocketAddr, local: SocketAddr) -> Option<usize> {
    let (SocketAddr::V4(peer), SocketAddr::V4(local)) = (peer, local) else {
        return None;
    };
    let inode = inode(peer, local)?;
    nodes
        .iter()
        .position(|node| holds_socket(node.get(), inode))
}

/// Returns the inode of the socket from `local` to `remote`. The layouts are those of sock_diag(7).
///
/// `/proc/net/tcp` would list thousands of other tests' sockets. Reading it stalls the proxies for
/// longer than an election timeout.
fn inode(local: SocketAddrV4, remote: SocketAddrV4) -> Option<u32> {
    const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20_u16.to_ne_bytes();
    const INODE_OFFSET: usize = 84;
    // nlmsghdr: the length, the type, NLM_F_REQUEST, and no sequence number or sender.
    let header = [
        &72_u32.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY,
        &1_u16.to_ne_bytes(),
        &[0; 8],
    ]
    .concat();
    // inet_diag_req_v2: AF_INET, IPPROTO_TCP, no extensions, padding, and all states.
    let query = [2, 6, 0, 0, 0xFF, 0xFF, 0xFF, 0xFF];
    // inet_diag_sockid: the ports, the addresses, any interface, and no cookie.
    let ports = [local.port().to_be_bytes(), remote.port().to_be_bytes()].concat();
    let id = [
        &ports[..],
        &local.ip().octets(),
        &[0; 12],
        &remote.ip().octets(),
        &[0; 12],
        &[0; 4],
        &[0xFF; 8],
    ]
    .concat();

    let kernel = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )
    .ok()?;
    rustix::io::write(&kernel, &[&header[..], &query, &id].concat()).ok()?;
    let mut response = [0_u8; INODE_OFFSET + 4];
    rustix::io::read(&kernel, &mut response).ok()?;
    // The response has another type if the socket does not exist.
    (response[4..6] == SOCK_DIAG_BY_FAMILY).then_some(u32::from_ne_bytes(*response.last_chunk()?))
}

fn holds_socket(pid: u32, inode: u32) -> bool {
    let wanted = format!("socket:[{inode}]");
    let files = std::fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten()
        .flatten();
    files
        .filter_map(|file| std::fs::read_link(file.path()).ok())
        .any(|target| target == Path::new(&wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn connection_is_traced_to_its_process() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let dialled = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        assert_eq!(peer, dialled.local_addr().unwrap());
        let nodes = [NodePid::default(), NodePid::default()];
        assert_eq!(
            owning_node(&nodes, peer, listener.local_addr().unwrap()),
            None,
            "no node is running"
        );
        nodes[1].set(std::process::id());
        assert_eq!(
            owning_node(&nodes, peer, listener.local_addr().unwrap()),
            Some(1)
        );
        assert_eq!(
            owning_node(&nodes, peer, "127.0.0.1:1".parse().unwrap()),
            None,
            "a different connection"
        );
    }
}
