use super::*;
use crate::{Gate, GateOptions};
use rustix::pty::{OpenptFlags, openpt, ptsname, unlockpt};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// The instrument's end of a pseudo-terminal. Dropping it unplugs it.
struct Cable(AsyncFd<OwnedFd>, PathBuf);

impl Cable {
    fn plug(path: &Path) -> Self {
        let end = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
        unlockpt(&end).unwrap();
        rustix::io::ioctl_fionbio(&end, true).unwrap();
        std::os::unix::fs::symlink(ptsname(&end, vec![]).unwrap().to_str().unwrap(), path).unwrap();
        Self(register(end).unwrap(), path.to_owned())
    }

    fn say(&self, bytes: &[u8]) {
        assert_eq!(rustix::io::write(&self.0, bytes), Ok(bytes.len()));
    }

    async fn hear_until(&self, last: u8) -> Vec<u8> {
        let (mut heard, mut piece) = (vec![], [0; 4096]);
        while heard.last() != Some(&last) {
            let length = self.0.async_io(Interest::READABLE, |end| Ok(rustix::io::read(end, &mut piece)?)).await.unwrap();
            heard.extend(&piece[..length]);
        }
        heard
    }
}

impl Drop for Cable {
    fn drop(&mut self) {
        std::fs::remove_file(&self.1).unwrap();
    }
}

async fn stand(line: &str) -> (tempfile::TempDir, Cable, SocketAddr) {
    let dir = tempfile::tempdir().unwrap();
    let cable = Cable::plug(&dir.path().join("tty"));
    let gate = Gate::open(GateOptions::serial(&cable.1, line.parse().unwrap()), &dir.path().join("state")).unwrap();
    gate.take_port().await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(Arc::new(gate).serve(listener));
    (dir, cable, address)
}

async fn claim(gate: SocketAddr, epoch: u64) -> (BufReader<TcpStream>, String) {
    let mut node = BufReader::new(TcpStream::connect(gate).await.unwrap());
    node.write_all(format!("LABKEEPER-GATE/1 segment=cryo epoch={epoch} node=a\n").as_bytes()).await.unwrap();
    let mut answer = String::new();
    node.read_line(&mut answer).await.unwrap();
    (node, answer)
}

async fn pass(gate: SocketAddr, epoch: u64) -> BufReader<TcpStream> {
    let (node, answer) = claim(gate, epoch).await;
    assert_eq!(answer, "OK\n");
    node
}

#[tokio::test]
async fn every_byte_passes_unchanged_and_a_request_keeps_its_distance() {
    let (_dir, cable, gate) = stand("300,8E1").await;
    let mut node = pass(gate, 1).await;
    let (all, mut received) = (Vec::from_iter(0..=255), [0; 256]);
    let answered = Instant::now();
    cable.say(&all);
    node.read_exact(&mut received).await.unwrap();
    assert_eq!(all, received);
    node.write_all(&all).await.unwrap();
    assert_eq!(cable.hear_until(255).await, all);
    assert!(answered.elapsed() >= Duration::from_millis(128), "3.5 characters at 300 baud, not {:?}", answered.elapsed());
}

#[tokio::test]
async fn what_the_kernel_queues_of_an_earlier_owner_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let cable = Cable::plug(&dir.path().join("tty"));
    let (mut held, settings) = (None, "9600,8N1".parse().unwrap());
    let port = Port::clear(&mut held, &cable.1, settings).await.unwrap();
    port.room().await.unwrap();
    let queued: usize = std::iter::from_fn(|| port.try_send(&[b'o'; 1024]).ok()).sum();
    let port = Port::clear(&mut held, &cable.1, settings).await.unwrap();
    let send = port.file.async_io(Interest::WRITABLE, |file| Ok(rustix::io::write(file, b"n")?));
    let (_, heard) = tokio::join!(send, cable.hear_until(b'n'));
    // The other end of a pseudo-terminal takes 4 kB in by itself: those have arrived.
    assert!(queued > 8_000 && heard.len() <= 4_097, "{} of {queued} bytes arrived", heard.len());
}

#[tokio::test]
async fn the_answer_to_an_earlier_owner_is_not_given_to_the_next() {
    let (_dir, cable, gate) = stand("9600,8N1").await;
    let mut old = pass(gate, 1).await;
    old.write_all(b"A?").await.unwrap();
    cable.hear_until(b'?').await;
    let late = async {
        old.read_u8().await.unwrap_err();
        cable.say(b"a");
    };
    let (mut new, ()) = tokio::join!(pass(gate, 2), late);
    cable.say(b"b");
    assert_eq!(new.read_u8().await.unwrap(), b'b');
    assert_eq!(claim(gate, 1).await.1, "STALE epoch=2\n");
}

#[tokio::test]
async fn an_unplugged_port_is_told_and_taken_again_when_it_is_back() {
    let (dir, cable, gate) = stand("9600,8N1").await;
    let path = dir.path().join("tty");
    // While nobody is connected, and then under a connection.
    drop(cable);
    for _ in 0..2 {
        let answer = claim(gate, 1).await.1;
        assert!(answer.starts_with(&format!("DOWN {}: the serial port is not there; plug it in", path.display())), "{answer}");
        let cable = Cable::plug(&path);
        let mut node = pass(gate, 1).await;
        node.write_all(b"back!").await.unwrap();
        assert_eq!(cable.hear_until(b'!').await, b"back!");
        drop(cable);
        node.read_u8().await.unwrap_err();
    }
}

#[tokio::test]
async fn a_port_is_one_gates_and_a_second_changes_nothing_of_it() {
    let (dir, cable, _) = stand("19200,8N2").await;
    let open = |path: &Path| Port::open(path, "300,8N1".parse().unwrap());
    assert!(matches!(open(&cable.1), Err(PortError::InUse)));
    let modes = tcgetattr(&cable.0).unwrap();
    assert_eq!((modes.output_speed(), modes.control_modes.contains(ControlModes::CSTOPB)), (19_200, true));
    assert!(matches!(open(&dir.path().join("state.lock")), Err(PortError::NoPort)));
}
