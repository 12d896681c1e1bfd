use super::*;
use crate::{Gate, GateOptions};
use rustix::pty::{OpenptFlags, openpt, ptsname, unlockpt};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// The instrument's end of a pseudo-terminal. Dropping it simulates unplugging.
struct FakeInstrument(AsyncFd<OwnedFd>, PathBuf);

impl FakeInstrument {
    fn plug(path: &Path) -> Self {
        let end = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
        unlockpt(&end).unwrap();
        rustix::io::ioctl_fionbio(&end, true).unwrap();
        std::os::unix::fs::symlink(ptsname(&end, vec![]).unwrap().to_str().unwrap(), path).unwrap();
        Self(register(end).unwrap(), path.to_owned())
    }

    fn send(&self, bytes: &[u8]) {
        assert_eq!(rustix::io::write(&self.0, bytes), Ok(bytes.len()));
    }

    async fn receive_until(&self, last: u8) -> Vec<u8> {
        let mut incoming = vec![];
        let mut chunk = [0; 4096];
        while incoming.last() != Some(&last) {
            let length = self
                .0
                .async_io(Interest::READABLE, |end| {
                    Ok(rustix::io::read(end, &mut chunk)?)
                })
                .await
                .unwrap();
            incoming.extend(&chunk[..length]);
        }
        incoming
    }
}

impl Drop for FakeInstrument {
    fn drop(&mut self) {
        std::fs::remove_file(&self.1).unwrap();
    }
}

async fn start_gate(line: &str) -> (tempfile::TempDir, FakeInstrument, SocketAddr) {
    let dir = tempfile::tempdir().unwrap();
    let instrument = FakeInstrument::plug(&dir.path().join("tty"));
    let gate = Gate::open(
        GateOptions::serial(&instrument.1, line.parse().unwrap()),
        &dir.path().join("state"),
    )
    .unwrap();
    gate.open_port().await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(Arc::new(gate).serve(listener));
    (dir, instrument, address)
}

async fn claim(gate: SocketAddr, epoch: u64) -> (BufReader<TcpStream>, String) {
    let mut node = BufReader::new(TcpStream::connect(gate).await.unwrap());
    node.write_all(format!("LABKEEPER-GATE/1 segment=cryo epoch={epoch} node=a\n").as_bytes())
        .await
        .unwrap();
    let mut response = String::new();
    node.read_line(&mut response).await.unwrap();
    (node, response)
}

async fn connect_admitted(gate: SocketAddr, epoch: u64) -> BufReader<TcpStream> {
    let (node, response) = claim(gate, epoch).await;
    assert_eq!(response, "OK\n");
    node
}

#[tokio::test]
async fn all_bytes_pass_unchanged_and_the_frame_gap_is_kept() {
    let (_dir, instrument, gate) = start_gate("300,8E1").await;
    let mut node = connect_admitted(gate, 1).await;
    let all = Vec::from_iter(0..=255);
    let mut received = [0; 256];
    let responded = Instant::now();
    instrument.send(&all);
    node.read_exact(&mut received).await.unwrap();
    assert_eq!(all, received);
    node.write_all(&all).await.unwrap();
    assert_eq!(instrument.receive_until(255).await, all);
    assert!(
        responded.elapsed() >= Duration::from_millis(128),
        "3.5 characters at 300 baud, not {:?}",
        responded.elapsed()
    );
}

#[tokio::test]
async fn queued_output_of_the_previous_owner_is_discarded() {
    let dir = tempfile::tempdir().unwrap();
    let instrument = FakeInstrument::plug(&dir.path().join("tty"));
    let mut held = None;
    let settings = "9600,8N1".parse().unwrap();
    let port = SerialPort::open_and_drain(&mut held, &instrument.1, settings)
        .await
        .unwrap();
    port.wait_writable().await.unwrap();
    let queued: usize = std::iter::from_fn(|| port.try_send(&[b'o'; 1024]).ok()).sum();
    let port = SerialPort::open_and_drain(&mut held, &instrument.1, settings)
        .await
        .unwrap();
    let send = port.file.async_io(Interest::WRITABLE, |file| {
        Ok(rustix::io::write(file, b"n")?)
    });
    let (_, incoming) = tokio::join!(send, instrument.receive_until(b'n'));
    // The other end of a pseudo-terminal buffers 4 kB on its own. Those bytes count as delivered.
    assert!(
        queued > 8_000 && incoming.len() <= 4_097,
        "{} of {queued} bytes arrived",
        incoming.len()
    );
}

#[tokio::test]
async fn response_to_the_previous_owner_is_not_forwarded_to_the_next() {
    let (_dir, instrument, gate) = start_gate("9600,8N1").await;
    let mut old = connect_admitted(gate, 1).await;
    old.write_all(b"A?").await.unwrap();
    instrument.receive_until(b'?').await;
    let late = async {
        old.read_u8().await.unwrap_err();
        instrument.send(b"a");
    };
    let (mut new, ()) = tokio::join!(connect_admitted(gate, 2), late);
    instrument.send(b"b");
    assert_eq!(new.read_u8().await.unwrap(), b'b');
    assert_eq!(claim(gate, 1).await.1, "STALE epoch=2\n");
}

#[tokio::test]
async fn unplugged_port_is_reported_and_reopened_when_it_returns() {
    let (dir, instrument, gate) = start_gate("9600,8N1").await;
    let path = dir.path().join("tty");
    // Unplug first without a connection, then during one.
    drop(instrument);
    for _ in 0..2 {
        let response = claim(gate, 1).await.1;
        assert!(
            response.starts_with(&format!(
                "DOWN {}: the serial port is not connected; plug it in",
                path.display()
            )),
            "{response}"
        );
        let instrument = FakeInstrument::plug(&path);
        let mut node = connect_admitted(gate, 1).await;
        node.write_all(b"back!").await.unwrap();
        assert_eq!(instrument.receive_until(b'!').await, b"back!");
        drop(instrument);
        node.read_u8().await.unwrap_err();
    }
}

#[tokio::test]
async fn second_gate_cannot_open_or_reconfigure_the_port() {
    let (dir, instrument, _) = start_gate("19200,8N2").await;
    let open = |path: &Path| SerialPort::open(path, "300,8N1".parse().unwrap());
    assert!(matches!(open(&instrument.1), Err(PortError::InUse)));
    let modes = tcgetattr(&instrument.0).unwrap();
    assert_eq!(
        (
            modes.output_speed(),
            modes.control_modes.contains(ControlModes::CSTOPB)
        ),
        (19_200, true)
    );
    assert!(matches!(
        open(&dir.path().join("state.lock")),
        Err(PortError::NotSerialPort)
    ));
}
