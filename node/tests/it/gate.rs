//! Tests the gate process (a fencing proxy in front of a device) with the drivers' own client. The
//! current owner gets through, a former owner is fenced, and the gate remembers the epoch after it
//! is killed.

use labkeeper_drivers::DriverError;
use labkeeper_drivers::gate::GateHandshake;
use labkeeper_drivers::link::Link;
use labkeeper_model::{Epoch, Name};
use std::io::{BufRead as _, BufReader, ErrorKind};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// A gate in its own process, which is killed on drop.
struct Gate {
    process: Child,
    address: String,
}

impl Gate {
    /// Starts a gate in front of `device`.
    fn start(device: &TcpListener, state: &Path) -> Self {
        let device = device.local_addr().expect("an address").to_string();
        let mut command = Command::new(env!("CARGO_BIN_EXE_labkeeper"));
        command
            .args([
                "gate",
                "--listen",
                "127.0.0.1:0",
                "--device",
                &device,
                "--json",
                "--state",
            ])
            .arg(state);
        let mut process = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("it runs");
        let mut first_line = String::new();
        BufReader::new(process.stdout.take().expect("a pipe"))
            .read_line(&mut first_line)
            .expect("a line");
        let startup: serde_json::Value = serde_json::from_str(&first_line).expect("JSON");
        assert_eq!(startup["device"], device);
        let address = startup["listen"].as_str().expect("an address").to_owned();
        Self { process, address }
    }

    async fn open(&self, epoch: Epoch, node: &str) -> Result<TcpStream, DriverError> {
        let segment = Name::new("cryo").expect("a name");
        let handshake = GateHandshake {
            address: self.address.clone(),
            segment,
            epoch,
            node: node.to_owned(),
        };
        let link = Link {
            address: "192.0.2.1:502".into(),
            source: None,
            write_timeout: Duration::from_millis(200),
            gate: Some(handshake),
        };
        link.open().await
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        // Use SIGKILL, so that the gate cannot clean up.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test]
async fn gate_admits_the_owner_and_fences_a_former_one_after_a_kill() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join("gate.state");
    let device = TcpListener::bind("127.0.0.1:0").await.expect("a port");

    let gate = Gate::start(&device, &state);
    let mut node = gate
        .open(Epoch(5), "lab-a")
        .await
        .expect("the first owner passes");
    let (mut at_device, _) = device.accept().await.expect("a connection");
    node.write_all(b"request").await.expect("the gate is there");
    let mut received = [0; 7];
    at_device.read_exact(&mut received).await.expect("bytes");
    assert_eq!(
        &received, b"request",
        "the gate does not forward the claim to the device"
    );

    drop(gate);
    let reset = at_device.read_u8().await.expect_err("the gate is gone");
    assert_eq!(
        reset.kind(),
        ErrorKind::ConnectionReset,
        "data that a killed gate had buffered is discarded"
    );

    let gate = Gate::start(&device, &state);
    match gate.open(Epoch(4), "lab-b").await {
        Err(DriverError::Fenced { newest, .. }) => assert_eq!(newest, Some(Epoch(5))),
        other => panic!("a former owner was not fenced: {other:?}"),
    }
    assert!(gate.open(Epoch(6), "lab-b").await.is_ok());
}

#[test]
fn gate_with_a_corrupt_state_file_does_not_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = dir.path().join("gate.state");
    std::fs::write(&state, "labkeeper-gate 1\nsegment=cryo epo").expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_labkeeper"));
    command
        .args([
            "gate",
            "--listen",
            "127.0.0.1:0",
            "--device",
            "127.0.0.1:1",
            "--state",
        ])
        .arg(&state);
    let gate = command.output().expect("it runs");
    let stderr = String::from_utf8_lossy(&gate.stderr);
    assert_eq!(gate.status.code(), Some(1), "{stderr}");
    assert!(
        stderr.contains("gate.state: line 2: no epoch; restore it, or delete it"),
        "{stderr}"
    );
}
