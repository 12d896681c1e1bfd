//! Tests the proxy backend. This process acts as node 0, and a listener acts as a device.

use super::*;
use crate::harness::wait::SOON;
use tokio::time::timeout;

/// How long to wait before concluding that nothing arrives. Loopback takes microseconds. Too short
/// a time could hide a bug, but cannot cause a false failure.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(50);

struct Fixture {
    proxies: Proxies,
    device: TcpListener,
    links: Links,
}

impl Fixture {
    async fn start() -> Self {
        let device = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxies = Proxies::start(
            &["127.0.0.1:1".parse().unwrap()],
            &[device.local_addr().unwrap()],
        )
        .unwrap();
        proxies.pid(0).set(std::process::id());
        Self {
            proxies,
            device,
            links: Links::default(),
        }
    }

    async fn dial(&self) -> TcpStream {
        TcpStream::connect(
            self.proxies
                .device_address(self.device.local_addr().unwrap()),
        )
        .await
        .unwrap()
    }

    async fn connect(&self) -> (TcpStream, TcpStream, SocketAddr) {
        let node = self.dial().await;
        let (device, peer) = timeout(SOON, self.device.accept()).await.unwrap().unwrap();
        (node, device, peer)
    }

    fn set(&mut self, change: impl FnOnce(&mut Links)) {
        change(&mut self.links);
        self.proxies.set(&self.links);
    }
}

async fn receive(stream: &mut TcpStream) -> String {
    let mut buffer = [0; 64];
    match timeout(SOON, stream.read(&mut buffer))
        .await
        .expect("something arrives")
    {
        Ok(len) => String::from_utf8_lossy(&buffer[..len]).into_owned(),
        Err(error) => format!("{:?}", error.kind()),
    }
}

async fn receives_nothing(stream: &mut TcpStream) -> bool {
    timeout(SILENCE_TIMEOUT, stream.read(&mut [0; 64]))
        .await
        .is_err()
}

#[tokio::test]
async fn bytes_pass_both_ways_and_source_address_identifies_the_node() {
    let fixture = Fixture::start().await;
    let (mut node, mut device, peer) = fixture.connect().await;
    assert_eq!(peer.ip(), field_address(0));
    node.write_all(b"question").await.unwrap();
    assert_eq!(receive(&mut device).await, "question");
    device.write_all(b"answer").await.unwrap();
    assert_eq!(receive(&mut node).await, "answer");
    drop(node);
    assert_eq!(receive(&mut device).await, "", "the close is forwarded");
}

#[tokio::test]
async fn one_way_cut_buffers_data_until_it_heals() {
    let mut fixture = Fixture::start().await;
    let (mut node, mut device, _) = fixture.connect().await;
    fixture.set(|links| links.cut_one_way(LinkEnd::Node(0), LinkEnd::Field));
    node.write_all(b"question").await.unwrap();
    assert!(receives_nothing(&mut device).await);
    device.write_all(b"news").await.unwrap();
    assert_eq!(
        receive(&mut node).await,
        "news",
        "the other direction is open"
    );
    fixture.set(Links::heal);
    assert_eq!(receive(&mut device).await, "question");
}

#[tokio::test]
async fn buffered_data_is_dropped_if_the_sender_resets() {
    let mut fixture = Fixture::start().await;
    let (mut node, mut device, _) = fixture.connect().await;
    fixture.set(|links| links.cut(LinkEnd::Node(0), LinkEnd::Field));
    node.write_all(b"stale").await.unwrap();
    assert!(receives_nothing(&mut device).await);
    node.set_zero_linger().unwrap();
    drop(node);
    fixture.set(Links::heal);
    assert_eq!(receive(&mut device).await, "ConnectionReset");
}

#[tokio::test]
async fn connection_needs_both_directions_and_a_waiting_client() {
    let mut fixture = Fixture::start().await;
    fixture.set(|links| links.cut_one_way(LinkEnd::Field, LinkEnd::Node(0)));
    let mut abandoned = fixture.dial().await;
    let mut waiting = fixture.dial().await;
    assert!(
        timeout(SILENCE_TIMEOUT, fixture.device.accept())
            .await
            .is_err()
    );
    // Dropping alone does not close the socket while a child process that another test is starting
    // still has a copy of it.
    abandoned.shutdown().await.unwrap();
    drop(abandoned);
    fixture.set(Links::heal);
    let (mut device, _) = timeout(SOON, fixture.device.accept())
        .await
        .unwrap()
        .unwrap();
    waiting.write_all(b"at last").await.unwrap();
    assert_eq!(receive(&mut device).await, "at last");
    assert!(
        timeout(SILENCE_TIMEOUT, fixture.device.accept())
            .await
            .is_err(),
        "the abandoned connection must not be forwarded"
    );
}

#[tokio::test]
async fn firewall_blocks_connections_by_who_opened_them() {
    let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxies = Proxies::start(
        &["127.0.0.1:1".parse().unwrap(), node.local_addr().unwrap()],
        &[],
    )
    .unwrap();
    proxies.pid(0).set(std::process::id());
    let mut caller = TcpStream::connect(proxies.node_address(1)).await.unwrap();
    let (mut callee, _) = timeout(SOON, node.accept()).await.unwrap().unwrap();
    let mut links = Links::default();
    links.block_calls(1, 0);
    proxies.set(&links);
    callee.write_all(b"response").await.unwrap();
    assert_eq!(
        receive(&mut caller).await,
        "response",
        "node 1 did not open this connection"
    );
    links.block_calls(0, 1);
    proxies.set(&links);
    caller.write_all(b"request").await.unwrap();
    assert!(receives_nothing(&mut callee).await);
}

#[tokio::test]
async fn slow_link_limits_the_total_rate_of_all_connections() {
    let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxies = Proxies::start(
        &["127.0.0.1:1".parse().unwrap(), node.local_addr().unwrap()],
        &[],
    )
    .unwrap();
    proxies.pid(0).set(std::process::id());
    let mut links = Links::default();
    links.limit_bandwidth(1, 200_000);
    proxies.set(&links);
    let started = Instant::now();
    let mut receivers = Vec::new();
    for _ in 0..2 {
        let mut client = TcpStream::connect(proxies.node_address(1)).await.unwrap();
        let (mut server, _) = timeout(SOON, node.accept()).await.unwrap().unwrap();
        receivers.push(tokio::spawn(async move {
            server.read_exact(&mut vec![0; 50_000]).await.map(|_| ())
        }));
        tokio::spawn(async move { client.write_all(&[7; 50_000]).await.map(|()| client) });
    }
    for receiver in receivers {
        timeout(SOON, receiver).await.unwrap().unwrap().unwrap();
    }
    assert!(
        started.elapsed() >= Duration::from_millis(490),
        "{:?}",
        started.elapsed()
    );
}
