use super::*;
use rustix::io::ioctl_fionread;
use std::net::SocketAddr;

/// A gate in front of a fake device, and the directory with its state file.
struct Fixture {
    dir: tempfile::TempDir,
    device: TcpListener,
    gate: SocketAddr,
    serving: tokio::task::JoinHandle<()>,
}

impl Fixture {
    async fn new() -> Self {
        let device = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let (gate, serving) = serve(&dir, &device).await;
        Self {
            dir,
            device,
            gate,
            serving,
        }
    }

    /// Stops the gate and starts a new one with the same state file.
    async fn restart(&mut self) {
        self.serving.abort();
        let _ = (&mut self.serving).await;
        (self.gate, self.serving) = serve(&self.dir, &self.device).await;
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.gate).await.unwrap()
    }

    /// Connects and sends a line. Returns the connection and the response, which is empty if the
    /// gate closed without one.
    async fn claim(&self, line: &str) -> (TcpStream, String) {
        let mut node = self.connect().await;
        node.write_all(line.as_bytes()).await.unwrap();
        let response = read_response(&mut node).await;
        (node, response)
    }

    /// Returns an admitted connection and its other end at the device.
    async fn connect_admitted(&self, epoch: Epoch, name: &str) -> (TcpStream, TcpStream) {
        let line = claim_line(epoch, name);
        let (claimed, accepted) = tokio::join!(self.claim(&line), self.device.accept());
        assert_eq!(claimed.1, "OK");
        (claimed.0, accepted.unwrap().0)
    }

    fn saved_state(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("state")).unwrap_or_default()
    }
}

async fn serve(
    dir: &tempfile::TempDir,
    device: &TcpListener,
) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let mut options = GateOptions::new(device.local_addr().unwrap().to_string());
    options.claim_timeout = Duration::from_millis(300);
    let open = || Gate::open(options.clone(), &dir.path().join("state"));
    let gate = loop {
        match open() {
            // The previous gate of this test is still stopping. Its last task releases the file.
            Err(StateFileError::InUse { .. }) => tokio::task::yield_now().await,
            opened => break opened.unwrap(),
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    (
        listener.local_addr().unwrap(),
        tokio::spawn(Arc::new(gate).serve(listener)),
    )
}

fn claim_line(epoch: Epoch, node: &str) -> String {
    format!("LABKEEPER-GATE/1 segment=cryo epoch={epoch} node={node}\n")
}

async fn read_response(node: &mut TcpStream) -> String {
    let mut response = vec![];
    while let Ok(byte) = node.read_u8().await {
        if byte == b'\n' {
            break;
        }
        response.push(byte);
    }
    String::from_utf8(response).unwrap()
}

/// Returns the number of bytes that arrive before the connection ends, and whether it ends with a
/// reset.
async fn drain(stream: &mut TcpStream) -> (usize, bool) {
    let mut total = 0;
    let mut chunk = vec![0; 65_536];
    loop {
        match stream.read(&mut chunk).await {
            Ok(0) => return (total, false),
            Ok(length) => total += length,
            Err(error) => return (total, error.kind() == io::ErrorKind::ConnectionReset),
        }
    }
}

#[tokio::test]
async fn bytes_pass_unchanged_both_ways() {
    let fixture = Fixture::new().await;
    let (mut node, mut device) = fixture.connect_admitted(Epoch(1), "a").await;
    let sent: Vec<u8> = (0..1_000_000_u32).map(|n| (n * 7 % 251) as u8).collect();
    let echo = async {
        let (mut from, mut to) = device.split();
        tokio::io::copy(&mut from, &mut to).await.unwrap();
        to.shutdown().await.unwrap();
    };
    let round_trip = async {
        let (mut from, mut to) = node.split();
        let send = async {
            to.write_all(&sent).await.unwrap();
        };
        let mut received = vec![0; sent.len()];
        let (_, read) = tokio::join!(send, from.read_exact(&mut received));
        read.unwrap();
        assert_eq!(received, sent);
    };
    tokio::select! {
        () = round_trip => {}
        () = echo => panic!("the device's end closed first"),
    }
}

/// Tests the gate's main guarantee. Data from an earlier connection that the gate has not forwarded
/// when it sends OK to a newer claim never reaches the device. The device does not read, so the
/// earlier connection's bytes are queued everywhere: on the device's host, on the gate's host, in
/// the gate and on the node's host.
#[tokio::test]
async fn no_data_of_an_older_epoch_arrives_after_a_newer_claim() {
    let fixture = Fixture::new().await;
    let (mut node, mut device) = fixture.connect_admitted(Epoch(1), "a").await;
    let flood = tokio::spawn(async move {
        let chunk = [b'x'; 16_384];
        while node.write_all(&chunk).await.is_ok() {}
    });
    // Wait until all queues are full, so that no more bytes arrive at the device's host.
    let mut arrived = 0;
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let queued = ioctl_fionread(&device).unwrap();
        if queued > 0 && queued == arrived {
            break;
        }
        arrived = queued;
    }
    let (_newer, _) = fixture.connect_admitted(Epoch(2), "b").await;
    let arrived = ioctl_fionread(&device).unwrap();
    let (total, reset) = drain(&mut device).await;
    assert!(
        total as u64 <= arrived,
        "{total} bytes were read, and {arrived} had arrived"
    );
    assert!(reset, "the earlier connection ends in a reset");
    flood.await.unwrap();
}

#[tokio::test]
async fn claim_is_admitted_only_after_the_earlier_connection_closes() {
    let dir = tempfile::tempdir().unwrap();
    let gate = Gate::open(GateOptions::new("127.0.0.1:1"), &dir.path().join("state")).unwrap();
    let claim = Claim::parse_fields("segment=cryo epoch=1 node=a").unwrap();
    let Ok(first) = gate.decide(&claim).await else {
        panic!("the first claim was rejected")
    };
    let mut second = std::pin::pin!(gate.decide(&claim));
    tokio::select! {
        biased;
        _ = &mut second => panic!("admitted while the earlier connection was open"),
        () = first.cancel.cancelled() => {}
    }
    assert!(futures::poll!(&mut second).is_pending());
    assert!(
        !gate.turns.is_current(first.turn),
        "the earlier connection has already lost its turn"
    );
    drop(first.closed);
    assert!(second.await.is_ok());
}

#[tokio::test]
async fn older_claim_is_stale_and_newer_claim_resets_the_connection() {
    let fixture = Fixture::new().await;
    let (mut first, mut at_device) = fixture.connect_admitted(Epoch(5), "a").await;
    assert_eq!(
        fixture.claim(&claim_line(Epoch(4), "b")).await.1,
        "STALE epoch=5"
    );
    first.write_all(b"still").await.unwrap();
    let mut received = [0; 5];
    at_device.read_exact(&mut received).await.unwrap();
    assert_eq!(
        &received, b"still",
        "a stale claim does not affect the admitted connection"
    );

    let (_second, _) = fixture.connect_admitted(Epoch(6), "b").await;
    assert_eq!(drain(&mut first).await, (0, true));
    assert_eq!(drain(&mut at_device).await, (0, true));
    assert_eq!(
        fixture.claim(&claim_line(Epoch(5), "a")).await.1,
        "STALE epoch=6"
    );
}

#[tokio::test]
async fn same_epoch_reconnects_only_from_the_same_node() {
    let fixture = Fixture::new().await;
    let (mut first, _at_device) = fixture.connect_admitted(Epoch(5), "a").await;
    assert_eq!(
        fixture.claim(&claim_line(Epoch(5), "b")).await.1,
        "BAD another node has this epoch"
    );
    let (_again, _) = fixture.connect_admitted(Epoch(5), "a").await;
    assert_eq!(
        drain(&mut first).await,
        (0, true),
        "only one connection reaches the device"
    );
}

#[tokio::test]
async fn epochs_survive_a_gate_restart() {
    let mut fixture = Fixture::new().await;
    let (_node, _device) = fixture.connect_admitted(Epoch(41), "a").await;
    assert_eq!(
        fixture.saved_state(),
        "labkeeper-gate 1\nsegment=cryo epoch=41 node=a\n",
        "the claim is on disk before the response"
    );
    fixture.restart().await;
    assert_eq!(
        fixture.claim(&claim_line(Epoch(40), "b")).await.1,
        "STALE epoch=41"
    );
    let (_node, _device) = fixture.connect_admitted(Epoch(42), "b").await;
}

#[tokio::test]
async fn claim_is_recorded_even_if_the_device_is_unreachable() {
    let mut fixture = Fixture::new().await;
    // Close the listener, so that the device's port refuses connections.
    let listener = std::mem::replace(
        &mut fixture.device,
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
    );
    drop(listener);
    assert_eq!(
        fixture.claim(&claim_line(Epoch(7), "a")).await.1,
        "",
        "closed without a response: the device is unreachable"
    );
    assert_eq!(
        fixture.claim(&claim_line(Epoch(6), "b")).await.1,
        "STALE epoch=7"
    );
}

#[tokio::test]
async fn new_epoch_is_rejected_if_the_state_cannot_be_saved() {
    let fixture = Fixture::new().await;
    let (_node, _device) = fixture.connect_admitted(Epoch(1), "a").await;
    // Create a directory at the path of the temporary state file.
    std::fs::create_dir(fixture.dir.path().join("state.new")).unwrap();
    let (_, refused) = fixture.claim(&claim_line(Epoch(2), "b")).await;
    assert!(
        refused.starts_with("BAD this gate cannot save its state"),
        "{refused}"
    );
    let (_same, _device) = fixture.connect_admitted(Epoch(1), "a").await;
}

#[tokio::test]
async fn invalid_claim_is_rejected_and_the_connection_closed() {
    let fixture = Fixture::new().await;
    for garbage in [
        "GET / HTTP/1.1\r\n",
        "\n",
        "LABKEEPER-GATE/2 segment=cryo epoch=1 node=a\n",
        &format!("{}\n", "x".repeat(1_000)),
    ] {
        let (mut node, response) = fixture.claim(garbage).await;
        assert!(
            response.starts_with("BAD not a claim"),
            "{garbage:?}: {response:?}"
        );
        assert_eq!(drain(&mut node).await.0, 0);
    }
    let (mut node, response) = fixture.claim(&claim_line(Epoch(0), "a")).await;
    assert_eq!(
        (response.as_str(), drain(&mut node).await.0),
        ("BAD no epoch", 0)
    );
    assert_eq!(fixture.saved_state(), "", "invalid claims are not saved");
}

#[tokio::test]
async fn slow_claim_times_out_without_blocking_others() {
    let fixture = Fixture::new().await;
    let mut slow = fixture.connect().await;
    slow.write_all(b"LABKEEPER-GATE/1 segment=").await.unwrap();
    let (_node, _device) = fixture.connect_admitted(Epoch(1), "a").await;
    assert_eq!(read_response(&mut slow).await, "BAD no claim in time");
    assert_eq!(drain(&mut slow).await.0, 0);
}
