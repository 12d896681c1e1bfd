//! Tests the namespace backend. Sockets of this process stand in for two nodes and a plant: a
//! thread enters a namespace and opens a socket, which stays in that namespace after the thread has
//! exited.

use super::*;
use crate::harness::wait::SOON;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// How long to wait before concluding that nothing arrives. Too short a time could hide a bug, but
/// cannot cause a false failure.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(100);

fn inside<T: Send + 'static>(
    target: &NetNamespace,
    open: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> T {
    let namespace = std::fs::File::open(format!("/proc/{}/ns/net", target.pid())).unwrap();
    let thread = std::thread::spawn(move || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        open().unwrap()
    });
    thread.join().unwrap()
}

async fn connect(
    from: &NetNamespace,
    to: &NetNamespace,
    address: Ipv4Addr,
) -> (TcpStream, TcpStream, SocketAddr) {
    let listener = inside(to, move || std::net::TcpListener::bind((address, 7600)));
    let client = inside(from, move || std::net::TcpStream::connect((address, 7600)));
    client.set_nonblocking(true).unwrap();
    listener.set_nonblocking(true).unwrap();
    let listener = TcpListener::from_std(listener).unwrap();
    let (server, peer) = timeout(SOON, listener.accept()).await.unwrap().unwrap();
    (TcpStream::from_std(client).unwrap(), server, peer)
}

async fn receive(stream: &mut TcpStream) -> String {
    let mut buffer = [0; 64];
    let len = timeout(SOON, stream.read(&mut buffer))
        .await
        .expect("something arrives")
        .unwrap();
    String::from_utf8_lossy(&buffer[..len]).into_owned()
}

async fn receives_nothing(stream: &mut TcpStream) -> bool {
    timeout(SILENCE_TIMEOUT, stream.read(&mut [0; 64]))
        .await
        .is_err()
}

#[tokio::test]
async fn links_are_cut_in_one_direction_and_heal() {
    let dir = tempfile::tempdir().unwrap();
    if let Err(error) = allowed() {
        return crate::skip::unsupported(format_args!("{error:#}"));
    }
    let mut namespaces = Namespaces::start(2, dir.path()).await.unwrap();
    let (mut a, mut b, _) = connect(
        &namespaces.nodes[0],
        &namespaces.nodes[1],
        Namespaces::for_nodes(1),
    )
    .await;
    a.write_all(b"before").await.unwrap();
    assert_eq!(receive(&mut b).await, "before");

    let mut links = Links::default();
    links.cut_one_way(LinkEnd::Node(0), LinkEnd::Node(1));
    namespaces.set(&links).unwrap();
    a.write_all(b"held").await.unwrap();
    assert!(
        receives_nothing(&mut b).await,
        "b must not receive data from a"
    );
    b.write_all(b"heard").await.unwrap();
    assert_eq!(receive(&mut a).await, "heard");
    let (node, mut device, peer) = connect(
        &namespaces.nodes[0],
        &namespaces.plant,
        Namespaces::for_devices(),
    )
    .await;
    assert_eq!(
        peer.ip(),
        Namespaces::field_address(0),
        "the field network is separate, and the source address identifies the node"
    );

    links.heal();
    links.cut(LinkEnd::Node(0), LinkEnd::Field);
    namespaces.set(&links).unwrap();
    assert_eq!(
        receive(&mut b).await,
        "held",
        "TCP retransmits the lost data"
    );
    node.try_write(b"lost").unwrap();
    assert!(receives_nothing(&mut device).await);
}

#[tokio::test]
async fn firewall_blocks_established_connections_in_one_direction() {
    let dir = tempfile::tempdir().unwrap();
    if let Err(error) = allowed() {
        return crate::skip::unsupported(format_args!("{error:#}"));
    }
    let mut namespaces = Namespaces::start(2, dir.path()).await.unwrap();
    let (mut a_calls, mut b_serves, _) = connect(
        &namespaces.nodes[0],
        &namespaces.nodes[1],
        Namespaces::for_nodes(1),
    )
    .await;
    let (mut b_calls, mut a_serves, _) = connect(
        &namespaces.nodes[1],
        &namespaces.nodes[0],
        Namespaces::for_nodes(0),
    )
    .await;
    let mut links = Links::default();
    links.block_calls(0, 1);
    namespaces.set(&links).unwrap();
    a_calls.write_all(b"blocked").await.unwrap();
    assert!(receives_nothing(&mut b_serves).await);
    b_calls.write_all(b"request").await.unwrap();
    assert_eq!(receive(&mut a_serves).await, "request");
    a_serves.write_all(b"response").await.unwrap();
    assert_eq!(receive(&mut b_calls).await, "response");

    namespaces.set(&Links::default()).unwrap();
    assert_eq!(
        receive(&mut b_serves).await,
        "blocked",
        "TCP retransmits it"
    );
}

#[tokio::test]
async fn namespaces_are_removed_on_drop() {
    let dir = tempfile::tempdir().unwrap();
    if let Err(error) = allowed() {
        return crate::skip::unsupported(format_args!("{error:#}"));
    }
    let namespaces = Namespaces::start(1, dir.path()).await.unwrap();
    let uplink = format!("/sys/class/net/labkeeper{}", namespaces.number);
    assert!(Path::new(&uplink).exists());
    drop(namespaces);
    let gone = || async {
        ensure!(!Path::new(&uplink).exists(), "{uplink} is still there");
        Ok(())
    };
    wait::until("the link to vanish", SOON, gone).await.unwrap();
}
