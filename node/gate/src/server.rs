//! The gate's TCP server. It accepts connections, reads their claims, and admits one connection at
//! a time.
//!
//! Claims are decided one after another, under a lock that is held from the verdict until the
//! earlier connection has closed. The state file, the turn and the responses therefore always
//! agree. The lock is held during a disk write and a connection reset, both of which finish.

use super::claim::{Claim, LINE_BYTES_MAX};
use super::epoch_table::{ClaimVerdict, EpochTable};
use super::pipe::{self, ByteStream, CloseReason};
use super::serial::{PortError, SerialPort};
use super::settings::LineSettings;
use super::state_file::{StateFile, StateFileError};
use super::turn::{Turn, Turns};
use labkeeper_host::resolver::{self, AddressCheck};
use labkeeper_model::Epoch;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Maximum number of connections whose claim is undecided. There are only a few nodes, and a claim
/// takes at most a second. Further connections wait in the kernel's backlog.
const WAITING_MAX: usize = 32;
/// The pause after `accept` fails. The process is then out of file descriptors, and retrying at
/// once would only waste CPU time.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The device behind a gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GateTarget {
    /// A device at this `host:port`.
    Tcp(String),
    /// The devices on a serial port of this host.
    Serial(PathBuf, LineSettings),
}

impl fmt::Display for GateTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => f.write_str(address),
            Self::Serial(path, _) => write!(f, "{}", path.display()),
        }
    }
}

/// The configuration of a gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GateOptions {
    pub device: GateTarget,
    /// The timeout for receiving a claim.
    pub claim_timeout: Duration,
    /// The timeout for connecting to the device.
    pub connect_timeout: Duration,
}

impl GateOptions {
    /// Returns the options for a gate in front of the device at `host:port`.
    pub fn new(device: impl Into<String>) -> Self {
        Self::with_default_timeouts(GateTarget::Tcp(device.into()))
    }

    /// Returns the options for a gate in front of a serial port.
    pub fn serial(path: impl Into<PathBuf>, settings: LineSettings) -> Self {
        Self::with_default_timeouts(GateTarget::Serial(path.into(), settings))
    }

    /// Uses the default timeouts. A node times out after two seconds. Receiving the claim and
    /// connecting to the device each normally take less than half of that.
    const fn with_default_timeouts(device: GateTarget) -> Self {
        let second = Duration::from_secs(1);
        Self {
            device,
            claim_timeout: second,
            connect_timeout: second,
        }
    }
}

/// A gate that is ready to serve.
#[derive(Debug)]
pub struct Gate {
    options: GateOptions,
    turns: Turns,
    claims: Mutex<ClaimState>,
    /// The serial port stays open between connections, because closing it drops DTR, which restarts
    /// some instruments.
    port: Mutex<Option<SerialPort>>,
    /// Held by the admitted connection to a TCP device.
    address_check: Mutex<AddressCheck>,
}

/// The state that is needed to decide claims.
#[derive(Debug)]
struct ClaimState {
    epochs: EpochTable,
    state_file: Arc<StateFile>,
    /// The most recently admitted connection.
    admitted: Option<ConnectionHandle>,
}

/// The handle with which a later claim closes an admitted connection.
#[derive(Debug)]
struct ConnectionHandle {
    cancel: CancellationToken,
    /// Completes when the connection's sockets are closed.
    closed: oneshot::Receiver<()>,
}

/// The state that a connection receives when it is admitted.
struct Admission {
    turn: Turn,
    cancel: CancellationToken,
    /// Dropped when the sockets are closed.
    closed: oneshot::Sender<()>,
}

/// The reason why a claim is rejected.
enum Refusal {
    Stale(Epoch),
    Bad(String),
}

impl Gate {
    /// Creates a gate, and locks and loads its state file.
    ///
    /// # Errors
    /// Returns [`StateFileError`]. A gate that cannot persist epochs must not protect a device.
    pub fn open(options: GateOptions, state: &Path) -> Result<Self, StateFileError> {
        let (state_file, epochs) = StateFile::open(state)?;
        for claim in epochs.claims() {
            tracing::info!("loaded claim: {claim}");
        }

        let claims = Mutex::new(ClaimState {
            epochs,
            state_file: Arc::new(state_file),
            admitted: None,
        });
        Ok(Self {
            options,
            turns: Turns::default(),
            claims,
            port: Mutex::default(),
            address_check: Mutex::default(),
        })
    }

    /// Opens the serial port before the first claim, if the gate has one.
    ///
    /// # Errors
    /// Returns [`PortError`]. The gate can still serve, and retries on each claim.
    pub async fn open_port(&self) -> Result<(), PortError> {
        if let GateTarget::Serial(path, settings) = &self.options.device {
            SerialPort::open_and_drain(&mut *self.port.lock().await, path, *settings).await?;
        }
        Ok(())
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        if let GateTarget::Tcp(address) = &self.options.device
            && let Some((name, _)) = resolver::name_and_port(address)
        {
            resolver::refresh(name);
        }

        let waiting = Arc::new(Semaphore::new(WAITING_MAX));
        let mut connections = JoinSet::new();
        loop {
            // Reap finished tasks. The loop is bounded by the number of accepted connections.
            while connections.try_join_next().is_some() {}

            // The semaphore is never closed.
            let Ok(permit) = waiting.clone().acquire_owned().await else {
                return;
            };

            match listener.accept().await {
                Ok((node, peer)) => {
                    let gate = self.clone();
                    connections.spawn(async move {
                        let outcome = gate.handle_connection(node, || drop(permit)).await;
                        tracing::info!("{peer}: {outcome}");
                    });
                }
                Err(error) => {
                    tracing::warn!("failed to accept a connection: {error}");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Handles one connection from its claim to its end, and returns a description of the outcome
    /// for the log.
    async fn handle_connection(&self, mut node: TcpStream, on_decided: impl FnOnce()) -> String {
        let claim = match timeout(self.options.claim_timeout, read_claim(&mut node)).await {
            Ok(Ok(claim)) => claim,
            Ok(Err(reason)) => return reject(node, format!("BAD {reason}\n")).await,
            Err(_) => return reject(node, "BAD no claim in time\n".into()).await,
        };

        let decision = self.decide(&claim).await;
        on_decided();

        match decision {
            Ok(admission) => {
                tracing::info!("admitted: {claim}");
                let outcome = self
                    .serve_admitted(node, admission.turn, &admission.cancel)
                    .await;
                // The sockets are closed, so the next claim may proceed.
                drop(admission.closed);
                format!("{claim}: {outcome}")
            }
            Err(Refusal::Stale(newest)) => format!(
                "{claim}: {}",
                reject(node, format!("STALE epoch={newest}\n")).await
            ),
            Err(Refusal::Bad(reason)) => {
                format!("{claim}: {}", reject(node, format!("BAD {reason}\n")).await)
            }
        }
    }

    /// Decides a claim. On success, the claim is on disk, it has the turn, and all earlier
    /// connections are closed.
    async fn decide(&self, claim: &Claim) -> Result<Admission, Refusal> {
        let mut claims = self.claims.lock().await;
        match claims.epochs.evaluate(claim) {
            ClaimVerdict::Stale { newest } => return Err(Refusal::Stale(newest)),
            ClaimVerdict::Refused(reason) => return Err(Refusal::Bad(reason.to_owned())),
            ClaimVerdict::Known => {}
            ClaimVerdict::Newer => {
                let epochs = claims.epochs.with(claim);
                let state_file = claims.state_file.clone();
                let saved =
                    tokio::task::spawn_blocking(move || state_file.save(&epochs).map(|()| epochs))
                        .await;

                let save_failed = |reason: String| {
                    Refusal::Bad(
                        format!("this gate cannot save its state: {reason}").replace('\n', " "),
                    )
                };
                claims.epochs = saved
                    .map_err(|error| save_failed(error.to_string()))?
                    .map_err(|error| save_failed(error.to_string()))?;
            }
        }

        let turn = self.turns.next();
        if let Some(earlier) = claims.admitted.take() {
            earlier.cancel.cancel();
            // Completes with an error when the sender is dropped, which happens when the sockets
            // are closed.
            let _ = earlier.closed.await;
        }

        let (closed, is_closed) = oneshot::channel();
        let cancel = CancellationToken::new();
        claims.admitted = Some(ConnectionHandle {
            cancel: cancel.clone(),
            closed: is_closed,
        });

        Ok(Admission {
            turn,
            cancel,
            closed,
        })
    }

    /// Connects an admitted node to the device, until one of them closes the connection or a newer
    /// claim is admitted.
    async fn serve_admitted(
        &self,
        node: TcpStream,
        turn: Turn,
        cancel: &CancellationToken,
    ) -> String {
        let ended = tokio::select! {
            ended = self.connect_and_forward(&node, turn) => ended,
            () = cancel.cancelled() => Ok(CloseReason::Superseded),
        };

        match ended {
            Ok(CloseReason::Superseded) => {
                // Reset the connection, so that the node notices at once and no queued data reaches
                // it late.
                if let Err(error) = node.set_zero_linger() {
                    tracing::debug!("a superseded connection is closed without a reset: {error}");
                }
                "reset: a newer claim was admitted".to_owned()
            }
            Ok(CloseReason::ByNode) => "closed by the node".to_owned(),
            Ok(CloseReason::ByDevice) => "closed by the device".to_owned(),
            Ok(CloseReason::Broken(error)) => format!("connection failed: {error}"),
            Err(error) => format!(
                "cannot connect to the device at {}: {error}",
                self.options.device
            ),
        }
    }

    async fn connect_and_forward(&self, node: &TcpStream, turn: Turn) -> io::Result<CloseReason> {
        match &self.options.device {
            GateTarget::Tcp(address) => self.forward_tcp(node, address, turn).await,
            GateTarget::Serial(path, settings) => {
                self.forward_serial(node, path, *settings, turn).await
            }
        }
    }

    /// Forwards to a TCP device. The connection ends if its address proves to be outdated, because
    /// another device may have it.
    async fn forward_tcp(
        &self,
        node: &TcpStream,
        address: &str,
        turn: Turn,
    ) -> io::Result<CloseReason> {
        let mut check = self.address_check.lock().await;
        check.begin(address).await;

        let device = timeout(
            self.options.connect_timeout,
            connect(address, self.options.connect_timeout),
        )
        .await??;

        tokio::select! {
            ended = self.forward(node, &device, turn) => ended,
            () = check.wait_until_outdated() => Ok(CloseReason::Broken(io::Error::other("the device's host name has a new address"))),
        }
    }

    /// Forwards to the serial port. An unplugged port is only reopened on the next claim, so the
    /// nodes' backoff limits the retry rate.
    async fn forward_serial(
        &self,
        node: &TcpStream,
        path: &Path,
        settings: LineSettings,
        turn: Turn,
    ) -> io::Result<CloseReason> {
        let mut held = self.port.lock().await;
        let ended = match SerialPort::open_and_drain(&mut held, path, settings).await {
            Ok(port) => self.forward(node, port, turn).await?,
            Err(error) => {
                send_all(
                    node,
                    format!("DOWN {}: {error}; {}\n", path.display(), error.remedy()).as_bytes(),
                )
                .await?;
                return Err(io::Error::other(error));
            }
        };

        if matches!(ended, CloseReason::ByDevice) {
            // Close the port. If it stayed open, the kernel would give the adapter a different
            // number when it is plugged in again.
            *held = None;
        }
        Ok(ended)
    }

    async fn forward(
        &self,
        node: &TcpStream,
        device: &impl ByteStream,
        turn: Turn,
    ) -> io::Result<CloseReason> {
        // A newer claim may have taken the turn in the meantime. This connection must then not
        // receive OK.
        if !self.turns.is_current(turn) {
            return Ok(CloseReason::Superseded);
        }

        node.set_nodelay(true)?;
        send_all(node, b"OK\n").await?;
        Ok(pipe::forward(node, device, &self.turns, turn).await)
    }
}

/// Reads exactly one line, because the bytes that follow are for the device.
async fn read_claim(node: &mut TcpStream) -> Result<Claim, String> {
    let mut line = Vec::with_capacity(LINE_BYTES_MAX);
    loop {
        match node.read_u8().await.map_err(|error| error.to_string())? {
            b'\n' => return Claim::parse(&line).map_err(str::to_owned),
            _ if line.len() == LINE_BYTES_MAX => return Err("not a claim".to_owned()),
            byte => line.push(byte),
        }
    }
}

/// Connects with zero linger. Any close, including kill -9 of the gate, then resets the connection
/// and discards the kernel's queue.
async fn connect(address: &str, connect_timeout: Duration) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(
        io::ErrorKind::InvalidInput,
        "the host name resolves to no address",
    );

    for address in resolver::resolve(address, connect_timeout).await? {
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.set_zero_linger()?;
        socket.set_nodelay(true)?;

        match socket.connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }

    Err(last_error)
}

async fn send_all(node: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        node.writable().await?;
        match node.try_write(bytes) {
            Ok(sent) => bytes = &bytes[sent..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Sends a rejection and closes the connection. Writing a few bytes to an empty queue never blocks,
/// and a node that has disconnected is ignored.
async fn reject(mut node: TcpStream, text: String) -> String {
    if node.write_all(text.as_bytes()).await.is_ok() {
        let _ = node.shutdown().await;
    }
    format!("refused: {}", text.trim_end())
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
