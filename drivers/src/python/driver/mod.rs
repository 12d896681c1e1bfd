//! Implements the driver interface for a Python class. A connection lasts from the class's `open()`
//! to its `close()`. The process lasts as long as the bus task.
//!
//! | event | consequence |
//! |---|---|
//! | an expected error | a bad sample; after three in a row, a new `open()` |
//! | a timeout, or any error of the node's link | a new `open()` immediately; `read.rs` then discards late responses |
//! | the process exits or hangs | a fault: the bus task ends, and its supervisor restarts both |
//! | a remote driver host stops responding | a lost connection, because the cause may be the network |

mod read;
mod shared;

pub use shared::PythonBus;

use super::call::{GRACE, PendingCall};
use super::failed_getters::FailedGetters;
use super::permission::{Permissions, UNGUARDED};
use super::port::{Port, PortLost};
use super::pushes::{BATCH_SAMPLES, EXTRA_CREDIT};
use super::wire::{self, FromDriverKind, PROTOCOL, ToDriverKind, pb};
use super::{ProgramCredentials, host};
use crate::bus::{BusOptions, Restriction};
use crate::clock::{Clock as _, SystemClock};
use crate::driver::{
    ActionReply, ActionStep, Delivery, Driver, DriverError, NotSentReason, Pushed, ReadRequest,
    Reading, SHUT_DOWN_TIMEOUT, WriteError, WriteRequest,
};
use crate::link::{Link, USER_TIMEOUT_FACTOR};
use crate::send_permit::SendPermit;
use labkeeper_model::site::{DeviceSpec, PythonLink, PythonOptions, Source, TagSpec};
use labkeeper_model::{BadReason, LogIndex, Name};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a process may wait for its turn to start. Two cores start 200 drivers with PyMeasure in
/// this time. The bus then reports the delay, and asks again.
const LAUNCH_MAX: Duration = Duration::from_secs(120);
/// The timeout for starting the process and importing the driver. It is ten times what PyMeasure
/// with pandas needs from a cold disk.
const START_MAX: Duration = Duration::from_secs(30);
/// The timeout for `close()` and the steps of a start, which can take as long as `open()`.
const OPEN_MAX: Duration = PythonOptions::OPEN_MAX;
/// The process sends a heartbeat every second. After five missed ones, it is considered hung.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The number of consecutive errors that closes the connection. The same number makes a device
/// offline.
const ERRORS_MAX: usize = 3;
const OPEN: &str = "open()";
const PUSHED_SOURCE: Source = Source::Method { is_pushed: true };

/// The driver for one device, which owns the device's process.
struct PythonDriver {
    path: String,
    device: DeviceSpec,
    python: PythonOptions,
    tags: Vec<(Name, TagSpec)>,
    link: Link,
    options: BusOptions,
    port: Option<Port>,
    /// Keeps the process's token in [`super::TokensInUse`].
    token: Option<Arc<str>>,
    class: pb::from_driver::Description,
    /// Bad readings that still have to be reported, for tags that are configured as pushed but that
    /// the class does not push.
    unsupported_pushed: Vec<Pushed>,
    /// The reports of samples that were still waiting when their process ended.
    undelivered: Vec<Pushed>,
    stream: Option<TcpStream>,
    /// Whether other devices use the same link. Closing this device then leaves `stream` open.
    is_shared: bool,
    is_open: bool,
    errors: usize,
    /// The next warning about dropped pushes is logged when their count exceeds this.
    dropped_warn_above: u64,
    fault: Option<String>,
    /// Whether the class has methods that handle tag changes. Like setters, they can change the
    /// device.
    subscribes: Arc<AtomicBool>,
    /// When the latest action started.
    action_started_at: Instant,
    action_began: LogIndex,
    /// The action that has yielded and waits for its next step.
    running_action: Option<Name>,
    permissions: Permissions,
    /// Whether tag changes are waiting because of [`UNGUARDED`].
    are_events_paused: bool,
    /// The work of the latest event request.
    is_setter_due: bool,
    is_change_waiting: bool,
    failed_getters: FailedGetters,
    /// The number of consecutive exceptions of each getter that raises.
    refusing_getters: BTreeMap<usize, usize>,
    slowest_getter: Duration,
    /// The number of timeouts since the link was last resynchronized.
    timeouts: Arc<AtomicU32>,
    interrupter: Arc<Notify>,
}

/// Returns the boot-clock time that is `ahead` from now. The clock is read first, so a stall in
/// between makes the result earlier, never later.
fn boot_ns_after(ahead: impl FnOnce() -> Duration) -> u64 {
    SystemClock
        .boot_ns()
        .saturating_add(ahead().as_nanos().try_into().unwrap_or(u64::MAX))
}

impl PythonDriver {
    /// Creates the driver. The process starts at the first connect. All drivers of one bus share
    /// `timeouts`, because a late response can outlast a restart.
    fn new(
        (name, device): (&Name, &DeviceSpec),
        link: Link,
        options: BusOptions,
        timeouts: Arc<AtomicU32>,
    ) -> Self {
        let permissions = Permissions {
            name: name.clone(),
            device: device.clone(),
            options: options.clone(),
            making_safe: None,
            refuses_sends: false,
            action_began: None,
            last_writes: BTreeMap::new(),
            runs_setter: false,
        };
        let path = format!("{}/{name}", device.segment);
        let mut device = device.clone();
        let python = device.python.take().unwrap_or_default();
        let tags = std::mem::take(&mut device.tags).into_iter().collect();
        let (class, unsupported_pushed, port, stream, fault) = Default::default();

        Self {
            path,
            device,
            python,
            tags,
            link,
            options,
            port,
            token: None,
            class,
            unsupported_pushed,
            undelivered: vec![],
            stream,
            is_shared: false,
            is_open: false,
            errors: 0,
            dropped_warn_above: 0,
            fault,
            subscribes: Arc::default(),
            action_started_at: Instant::now(),
            action_began: 0,
            running_action: None,
            permissions,
            are_events_paused: false,
            is_setter_due: false,
            is_change_waiting: false,
            failed_getters: FailedGetters::default(),
            refusing_getters: BTreeMap::new(),
            slowest_getter: Duration::ZERO,
            timeouts,
            interrupter: Arc::default(),
        }
    }

    /// Returns whether the process can change the device without going through the node. It must
    /// then be killed when the lease ends.
    fn needs_kill_timer(&self) -> bool {
        !self.python.link.has_address()
            && (self.subscribes.load(Ordering::Relaxed)
                || self.tags.iter().any(|(_, tag)| tag.access.is_writable()))
    }

    /// Returns the latest boot-clock time at which the process may start a method that changes the
    /// device, or 0 for no limit.
    fn begin_by(&self) -> u64 {
        if !self.needs_kill_timer() {
            return 0;
        }
        boot_ns_after(|| self.permissions.start_within())
    }

    /// Returns whether `close()` and `open()` give the driver a new connection.
    fn can_reopen(&self) -> bool {
        self.python.link == PythonLink::Tcp
            || self.python.link.is_opened_by_runtime()
            || !self.class.lacks_open
    }

    async fn open(&mut self) -> Result<(), DriverError> {
        let timeout = self.python.open_time_max(self.device.timeout);
        let started = Instant::now();
        match self.request(OPEN, ToDriverKind::Open(true), timeout).await {
            // The node's link refuses to wait beyond the deadline, which looks like a silent
            // instrument.
            Err(error)
                if self.port.is_some()
                    && error.reason() == BadReason::Timeout
                    && started.elapsed() >= timeout =>
            {
                Err(DriverError::timeout(format!(
                    "open() did not finish within {timeout:?}; increase `open_timeout` if it needs longer"
                )))
            }
            response => response.map(drop),
        }
    }

    /// Returns the permit for a step of a long setter or for an `@on` method. Without control, they
    /// wait for the end of their bus.
    ///
    /// As for an action, the epoch is checked only at the start, because a refused send closes the
    /// link that a cleanup needs.
    fn step_permit(&self) -> Option<SendPermit> {
        self.options.check_control().ok()?;
        Some(self.options.lease_permit(Arc::new(SystemClock)))
    }

    /// Runs one step of a long setter. The process asks the write guard about its tag and value
    /// before the step and before each send.
    async fn resume_setter(&mut self) -> Result<(), DriverError> {
        let Some(permit) = self.step_permit() else {
            return Ok(());
        };

        self.port
            .as_ref()
            .ok_or_else(not_running_error)?
            .send(ToDriverKind::ResumeSetter(true), self.begin_by());
        self.permissions.runs_setter = true;
        let response = self
            .await_response("a step of a long setter", self.device.timeout, &permit)
            .await;
        self.finish_call(response).map(drop)
    }

    /// Returns how long a setter or a step of an action may take. The steps of an action share its
    /// timeout, but each gets at least the device's timeout, so that the node can stop an overdue
    /// action between two steps.
    fn write_timeout(&mut self, request: &WriteRequest) -> Duration {
        let Some(timeout) = self.tags[request.tag]
            .1
            .action
            .as_ref()
            .and_then(|action| action.timeout)
        else {
            return self.device.timeout;
        };

        match request.step {
            None | Some(ActionStep::Start(_)) => {
                self.action_started_at = Instant::now();
                timeout
            }
            Some(ActionStep::Resume | ActionStep::Stop) => timeout
                .saturating_sub(self.action_started_at.elapsed())
                .max(self.device.timeout),
        }
    }

    /// Gives the process the address and the credentials with which it watches tags.
    async fn subscribe(&mut self) -> Result<(), DriverError> {
        self.subscribes.store(true, Ordering::Relaxed);
        self.port
            .as_ref()
            .ok_or_else(not_running_error)?
            .send_lease();

        let pending_credentials =
            (self.options.protocols.python.credentials)(&self.permissions.name);
        let ProgramCredentials {
            endpoint,
            token,
            authority,
            is_outdated,
        } = pending_credentials.await?;
        // A driver host never gets a node's credentials, so it must have its own token.
        let token = if self.python.link == PythonLink::Host {
            String::new()
        } else {
            self.register_token(&token);
            if let (Some(port), Some(is_outdated)) = (&self.port, is_outdated) {
                port.close_when(is_outdated);
            }
            token
        };

        let credentials = pb::to_driver::Hello {
            endpoint,
            token,
            authority,
            ..pb::to_driver::Hello::default()
        };
        self.request(
            "driver startup",
            ToDriverKind::Subscribe(credentials),
            OPEN_MAX,
        )
        .await
        .map(drop)
    }

    /// Records the first token that the process receives, because a program keeps that one.
    fn register_token(&mut self, token: &str) {
        if self.token.is_none() {
            let tokens = &self.options.protocols.python.tokens_in_use;
            self.token = Some(tokens.register(&self.permissions.name, token));
        }
    }

    async fn launch(&self) -> io::Result<OwnedFd> {
        let access = &self.options.protocols.python;
        let launch = access
            .launcher
            .launch(&self.python.digest, access.start_priority);
        timeout(LAUNCH_MAX, launch).await.map_err(|_| {
            io::Error::other(format!(
                "it has waited {LAUNCH_MAX:?} for its turn; check the load and the disk of this host"
            ))
        })?
    }

    async fn start_process(&self) -> Result<Port, DriverError> {
        let socket = self.launch().await;
        let link = self.python.link;
        let lease = Arc::clone(&self.options.protocols.python.lease_remaining);

        // The description, which arrives later, shows whether the class subscribes to tags.
        let needs_timer = self.needs_kill_timer();
        let subscribes = Arc::clone(&self.subscribes);
        let kill_deadline = move || {
            if needs_timer || (!link.has_address() && subscribes.load(Ordering::Relaxed)) {
                boot_ns_after(&*lease)
            } else {
                0
            }
        };

        socket
            .and_then(|socket| Port::to_process(socket, kill_deadline))
            .map_err(|error| cannot_start_error(&error))
    }

    /// Connects to the device's driver host. The connection ends when the host's pairing is changed
    /// or removed.
    async fn connect_to_host(&self) -> Result<Port, DriverError> {
        let login = (self.options.protocols.python.host_login)(&self.device.address)
            .map_err(DriverError::unreachable)?;
        let (stream, tls) = host::connect(&self.link, &login).await?;
        let port = stream
            .into_std()
            .and_then(|socket| Port::to_host(socket.into(), tls))
            .map_err(|error| cannot_start_error(&error))?;

        if let Some(has_changed) = login.has_changed {
            port.close_when(has_changed);
        }
        Ok(port)
    }

    /// Starts the process, and fetches the description of its class.
    async fn start(&mut self) -> Result<(), DriverError> {
        let PythonOptions {
            digest,
            class: class_name,
            link,
            link_options,
            settings,
            ..
        } = self.python.clone();

        let ProgramCredentials {
            endpoint,
            token,
            authority,
            is_outdated,
        } = if link == PythonLink::None {
            (self.options.protocols.python.credentials)(&self.permissions.name).await?
        } else {
            ProgramCredentials::default()
        };

        let port = if link == PythonLink::Host {
            self.connect_to_host().await?
        } else {
            self.start_process().await?
        };
        if let Some(is_outdated) = is_outdated {
            port.close_when(is_outdated);
        }
        self.end_process();
        self.port = Some(port);
        if link == PythonLink::None {
            self.register_token(&token);
        }

        let needs_link_support = link.is_opened_by_runtime() || !link_options.is_empty();
        let crashed_programs = &self.options.protocols.python.crashed_programs;
        let follows_crash = crashed_programs.lock().remove(&self.permissions.name);
        let hello = pb::to_driver::Hello {
            follows_crash,
            protocol: PROTOCOL,
            device: self.path.clone(),
            link: link.as_str().to_owned(),
            settings: settings
                .iter()
                .map(|(key, value)| (key.clone(), wire::value(value)))
                .collect(),
            timeout_ms: self
                .device
                .timeout
                .as_millis()
                .try_into()
                .unwrap_or(u64::MAX),
            digest,
            class_name,
            endpoint,
            token,
            authority,
            has_guard: true,
            repeats_setters: true,
            receives_after_send: true,
            extra_credit: EXTRA_CREDIT,
            address: self.device.address.clone(),
            link_options,
            retransmit_ms: (self.link.write_timeout * USER_TIMEOUT_FACTOR)
                .as_millis()
                .try_into()
                .unwrap_or(u64::MAX),
        };

        let wrong_protocol = || {
            DriverError::permanent(
                "the driver's runtime uses an incompatible protocol; reinstall the driver with this version's package",
            )
        };
        match self
            .request("driver startup", ToDriverKind::Hello(hello), START_MAX)
            .await?
        {
            FromDriverKind::Hello(version) if (PROTOCOL - 1..=PROTOCOL).contains(&version) => {}
            _ => return Err(wrong_protocol()),
        }

        let FromDriverKind::Description(class) = self
            .request("driver startup", ToDriverKind::Describe(true), OPEN_MAX)
            .await?
        else {
            return Err(wrong_protocol());
        };
        // An older runtime would ignore the options, and could then address the wrong instrument.
        if needs_link_support && !class.opens_links {
            return Err(wrong_protocol());
        }

        self.class = class;
        if !self.class.is_guarded && link != PythonLink::None {
            let remedy =
                "run `labkeeper driver deploy --again`, or upgrade the package on its driver host";
            tracing::warn!(
                device = self.path,
                remedy,
                "the driver's runtime is older than 0.4, and does not check its own writes"
            );
        }

        if self.class.subscribes {
            self.subscribe().await?;
        }

        let unsupported = self
            .tags
            .iter()
            .enumerate()
            .filter(|(_, (_, spec))| spec.source == PUSHED_SOURCE)
            .filter_map(|(tag, (name, _))| {
                let reason = self.missing_member(name, "pushed tag", &self.class.pushed)?;
                Some(Pushed::Reading {
                    device: 0,
                    tag,
                    reading: Reading::Bad(BadReason::Configuration, reason),
                })
            });
        self.unsupported_pushed = unsupported.collect();
        Ok(())
    }

    /// Sends a request and waits for its response. The bytes that the driver sends to the
    /// instrument during this request need only the lease check.
    async fn request(
        &mut self,
        operation: &str,
        message: ToDriverKind,
        timeout: Duration,
    ) -> Result<FromDriverKind, DriverError> {
        self.port
            .as_ref()
            .ok_or_else(not_running_error)?
            .send(message, 0);
        self.await_response(
            operation,
            timeout,
            &self.options.lease_permit(Arc::new(SystemClock)),
        )
        .await
    }

    async fn await_response(
        &mut self,
        operation: &str,
        timeout: Duration,
        permit: &SendPermit,
    ) -> Result<FromDriverKind, DriverError> {
        let port = self.port.as_mut().ok_or_else(not_running_error)?;
        let permissions = &self.permissions;
        let deadline = Instant::now() + timeout;
        let response = PendingCall {
            port,
            stream: &mut self.stream,
            permit,
            permissions,
            deadline,
            interrupter: &self.interrupter,
        }
        .response()
        .await;

        self.permissions.making_safe = None;
        self.permissions.action_began = None;
        self.permissions.refuses_sends = false;
        self.permissions.runs_setter = false;

        let key = if operation == OPEN {
            "open_timeout"
        } else {
            "timeout"
        };
        let hung = || {
            PortLost::TimedOut(format!(
                "{operation} hung for {:?}; increase `{key}` if it needs that long",
                timeout + GRACE
            ))
        };

        let error = match response.unwrap_or_else(|| Err(hung())) {
            Ok(FromDriverKind::Failure(failure)) => failure.into(),
            Ok(message) => return Ok(message),
            Err(lost) => self.on_port_lost(lost),
        };

        if error.reason() == BadReason::Timeout {
            self.timeouts.fetch_add(1, Ordering::Relaxed);
        }
        Err(error)
    }

    fn end_process(&mut self) {
        self.token = None;
        if let Some(port) = self.port.take() {
            self.undelivered.extend(port.pushed.discard(&self.tags));
        }
    }

    /// Ends the process after its port was lost. Samples get the first line of the reason, and the
    /// supervisor gets all of it.
    fn on_port_lost(&mut self, lost: PortLost) -> DriverError {
        self.end_process();
        self.close();
        let is_fault = matches!(lost, PortLost::Ended(_)) || self.python.link != PythonLink::Host;
        let (error, reason): (fn(String) -> DriverError, _) = match lost {
            PortLost::Ended(reason) => (DriverError::unreachable, reason),
            PortLost::Closed => (
                DriverError::unreachable,
                "the connection to the driver process has ended".to_owned(),
            ),
            PortLost::TimedOut(reason) => (DriverError::timeout, reason),
        };

        let error = error(reason.lines().next().unwrap_or_default().to_owned());
        self.fault = is_fault.then_some(reason);

        // Without a lease, its timer has ended the process.
        let access = &self.options.protocols.python;
        if self.python.link == PythonLink::None && !(access.lease_remaining)().is_zero() {
            let name = self.permissions.name.clone();
            access.crashed_programs.lock().insert(name);
        }
        error
    }

    /// Extracts the result of a getter or setter, and closes the connection after too many
    /// consecutive errors.
    fn finish_call(
        &mut self,
        response: Result<FromDriverKind, DriverError>,
    ) -> Result<pb::Value, DriverError> {
        let error = match response {
            Ok(FromDriverKind::Done(value)) => {
                self.errors = 0;
                return Ok(value);
            }
            Ok(_) => self.on_port_lost(PortLost::Ended(
                "the driver process sent an unexpected response".into(),
            )),
            Err(error) if error.device_responded() => return Err(error),
            Err(error) => error,
        };

        self.set_may_be_shifted(true);
        self.errors += 1;
        let errors_max = match self.python.link {
            PythonLink::None => usize::MAX,
            _ if error.reason() == BadReason::Timeout && self.can_reopen() => 1,
            PythonLink::Tcp | PythonLink::Visa | PythonLink::Serial => 1,
            PythonLink::Own | PythonLink::Host => ERRORS_MAX,
        };

        if self.errors >= errors_max {
            self.close();
        }
        Err(error)
    }

    /// Returns an error message if `name` is not among the `available` members of the class.
    fn missing_member(
        &self,
        name: &Name,
        member_kind: &str,
        available: &[String],
    ) -> Option<String> {
        let message = || {
            format!(
                "{} has no {member_kind} {name}; generate its tags with `labkeeper driver tags`",
                self.python.class
            )
        };
        available
            .iter()
            .all(|member| member != name.as_str())
            .then(message)
    }
}

fn cannot_start_error(error: &io::Error) -> DriverError {
    DriverError::unreachable(format!("cannot start the driver process: {error}"))
}

fn not_running_error() -> DriverError {
    DriverError::unreachable("the driver process is not running")
}

impl Driver for PythonDriver {
    type Query = usize;
    const RECEIVES_PUSHES: bool = true;
    const SAMPLES_BEFORE_REQUEST_MAX: usize = BATCH_SAMPLES;

    fn plan(&self, _: usize, tags: &[usize]) -> Vec<ReadRequest<usize>> {
        tags.iter()
            .filter(|tag| self.tags[**tag].1.source != PUSHED_SOURCE)
            .map(|tag| ReadRequest {
                query: *tag,
                tags: vec![*tag],
            })
            .collect()
    }

    /// Allows for one wait for a turn, starting the process, fetching its description, `open()`, and one request with
    /// its repetition or the longest action. A read may also resynchronize twice, which takes four
    /// timeouts and another start each time.
    fn extra_timeout(&self) -> Duration {
        let longest_action = self
            .tags
            .iter()
            .filter_map(|(_, tag)| tag.action.as_ref()?.timeout)
            .max()
            .unwrap_or_default();
        let open = self.python.open_timeout.unwrap_or_default();
        let start = START_MAX + 2 * OPEN_MAX + open + 5 * GRACE;
        LAUNCH_MAX + 3 * start + 8 * self.device.timeout + longest_action
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        let timeout = OPEN_MAX + self.device.timeout;

        // A program that failed to open may need a new token, which only a new process receives.
        if self.port.is_some() && self.python.link != PythonLink::None {
            self.request("close()", ToDriverKind::Close(false), timeout)
                .await?;
        } else {
            self.start().await.inspect_err(|_| self.port = None)?;
        }

        (self.options.lease_check)().map_err(DriverError::unreachable)?;
        if self.python.link == PythonLink::Tcp && self.stream.is_none() {
            self.stream = Some(self.link.open().await?);
        }
        self.open().await.inspect_err(|_| self.close())?;

        self.is_open = true;
        self.errors = 0;
        self.running_action = None;
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.is_open && (self.stream.is_some() || self.python.link != PythonLink::Tcp)
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(
        &mut self,
        _: usize,
        request: &ReadRequest<usize>,
    ) -> Result<Vec<Reading>, DriverError> {
        self.read_tag(request.query)
            .await
            .map(|reading| vec![reading])
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let timeout = self.write_timeout(request);
        let (name, tag) = &self.tags[request.tag];
        let name = name.clone();
        let write = pb::to_driver::Write {
            tag: name.to_string(),
            value: Some(wire::value(&request.value)),
            is_safe: tag.is_safe(request.target()),
        };

        let (message, missing) = match (&tag.action, &request.step) {
            (Some(_), Some(step)) if self.class.runs_steps => (
                wire::action_request(write, step),
                self.missing_member(&name, "action", &self.class.run),
            ),
            (Some(_), Some(ActionStep::Start(start))) if !start.arguments.is_empty() => {
                let reason = "the driver's runtime does not support named arguments; reinstall the driver with this version's package";
                (ToDriverKind::Run(write), Some(reason.to_owned()))
            }
            (Some(_), _) => (
                ToDriverKind::Run(write),
                self.missing_member(&name, "action", &self.class.run),
            ),
            (None, _) => (
                ToDriverKind::Write(write),
                self.missing_member(&name, "setter", &self.class.written),
            ),
        };
        missing.map_or(Ok(()), |reason| {
            Err(WriteError::NotSent(NotSentReason::Unencodable(reason)))
        })?;

        if !self.class.is_guarded
            && request.step == Some(ActionStep::Resume)
            && matches!(
                self.permissions.restriction(),
                Some(Restriction::Protected(_))
            )
        {
            return Err(WriteError::NotSent(NotSentReason::Guard(
                UNGUARDED.to_owned(),
            )));
        }

        let port = self
            .port
            .as_ref()
            .ok_or_else(|| WriteError::NotSent(not_running_error().into()))?;
        let begin_by = self.begin_by();
        let refused = || {
            WriteError::NotSent(NotSentReason::Guard(
                permit.refusal().unwrap_or_default().to_owned(),
            ))
        };
        if !permit.check() {
            return Err(refused());
        }

        let written_at = Instant::now().into_std();
        port.send(message, begin_by);
        self.port
            .iter_mut()
            .for_each(|port| port.pushed.mark_overtaken(written_at));

        let is_stop = tag.stop_value().as_ref() == Some(&request.value)
            && self
                .tags
                .iter()
                .any(|(_, tag)| tag.stop.as_ref() == Some(&name));
        self.permissions.making_safe =
            (is_stop || tag.is_safe(request.target())).then(|| name.clone());
        if tag.action.is_none() {
            self.permissions.runs_setter = true;
            self.permissions
                .last_writes
                .insert(name.clone(), request.clone());
        }
        if matches!(request.step, Some(ActionStep::Start(_))) {
            self.action_began = self.options.rules.applied();
        }
        self.permissions.action_began = request.step.is_some().then_some(self.action_began);

        // A runtime that asks first changes nothing until it has its permission.
        let asks_first = self.class.is_guarded && self.python.link != PythonLink::Tcp;
        if self.python.link == PythonLink::Tcp {
            permit.mark_started();
        } else if !asks_first {
            permit.mark_sent();
        }

        let (response, delivery) = match self.await_response(name.as_str(), timeout, permit).await {
            Ok(FromDriverKind::Action(reply)) => (
                Ok(FromDriverKind::Done(pb::Value::default())),
                Delivery::Step(reply.into()),
            ),
            response => (response, Delivery::Confirmed),
        };
        if request.step.is_some() {
            self.running_action =
                matches!(delivery, Delivery::Step(ActionReply::Yielded(_))).then_some(name);
        }

        // A refusal by the guard takes precedence over the result of the method.
        match (self.finish_call(response), permit.refusal()) {
            (_, Some(_)) if !permit.was_sent() => Err(refused()),
            (_, Some(reason)) => Err(WriteError::MayHaveReached(DriverError::unreachable(
                format!("the write was only partly sent: {reason}"),
            ))),
            (Err(error), None) if asks_first && !permit.was_sent() && !error.device_responded() => {
                Err(WriteError::NotSent(error.into()))
            }
            (Err(error), None) => Err(WriteError::after_sending(error)),
            (Ok(_), None) => {
                // A setter may store its value without sending anything.
                if !permit.was_sent() {
                    permit.mark_stored();
                }
                Ok(delivery)
            }
        }
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        let lost = loop {
            let port = self.port.as_mut().ok_or_else(not_running_error)?;
            if port.dropped > self.dropped_warn_above {
                self.dropped_warn_above = port.dropped.saturating_mul(2);
                tracing::warn!(
                    device = self.path,
                    dropped = port.dropped,
                    "a driver pushes samples too fast; older samples were dropped"
                );
            }

            // A backlog can consist of tags that are not configured. The bus must not wait for
            // further samples then.
            let had_backlog = !port.pushed.is_empty();
            let (mut updates, credit) = port.pushed.take(&self.tags);
            port.return_credit(credit);
            updates.append(&mut self.unsupported_pushed);
            if !updates.is_empty() || port.has_event || port.has_due_setter || had_backlog {
                return Ok(updates);
            }

            match timeout_at(port.last_received_at + SILENCE_MAX, port.next()).await {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(FromDriverKind::Ask(ask)))) => {
                    port.send(self.permissions.answer(ask, None), 0)
                }
                Ok(Ok(Some(_))) => {
                    break PortLost::Ended("the driver process sent an unexpected response".into());
                }
                Ok(Err(lost)) => break lost,
                Err(_) => {
                    break PortLost::TimedOut(format!(
                        "the driver process sent no heartbeat for {SILENCE_MAX:?}"
                    ));
                }
            }
        };

        Err(self.on_port_lost(lost))
    }

    fn has_backlog(&self) -> bool {
        self.port
            .as_ref()
            .is_some_and(|port| !port.pushed.is_empty())
    }

    fn discard_updates(&mut self) {
        self.end_process();
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        std::mem::take(&mut self.undelivered)
    }

    fn take_event_request(&mut self) -> bool {
        self.port.as_mut().is_some_and(|port| {
            self.is_setter_due = std::mem::take(&mut port.has_due_setter);
            self.is_change_waiting = std::mem::take(&mut port.has_event);
            self.is_setter_due || self.is_change_waiting
        })
    }

    async fn handle_event(&mut self) -> Result<(), DriverError> {
        self.resynchronize(None).await?;
        if self.is_setter_due {
            self.resume_setter().await?;
        }

        if !self.is_change_waiting {
            return Ok(());
        }

        let restriction = self.permissions.restriction();
        let is_unguarded =
            !self.class.is_guarded && matches!(restriction, Some(Restriction::Protected(_)));
        // On the node's link, the method can run, because the node can refuse its sends.
        self.are_events_paused =
            is_unguarded && matches!(self.python.link, PythonLink::Own | PythonLink::Host);
        self.port
            .as_mut()
            .ok_or_else(not_running_error)?
            .has_refused_send &= is_unguarded;

        let message = match restriction {
            None => ToDriverKind::HandleEvent(true),
            Some(Restriction::Protected(reason)) if self.class.is_guarded => {
                ToDriverKind::HandleRestrictedEvent(reason)
            }
            Some(Restriction::Protected(_)) if !self.are_events_paused => {
                ToDriverKind::HandleEvent(true)
            }
            // The change keeps waiting, and the process announces it again with each heartbeat.
            Some(_) => return Ok(()),
        };

        let Some(permit) = self.step_permit() else {
            return Ok(());
        };
        self.port
            .as_ref()
            .ok_or_else(not_running_error)?
            .send(message, self.begin_by());

        self.permissions.refuses_sends = is_unguarded;
        let response = self
            .await_response("an @on method", self.device.timeout, &permit)
            .await;
        self.finish_call(response).map(drop)
    }

    fn take_fault(&mut self) -> Option<String> {
        self.fault.take()
    }

    async fn shut_down(&mut self, permit: &Arc<SendPermit>) {
        let cleanup = self
            .running_action
            .take()
            .filter(|_| self.is_open)
            .map(|action| {
                (
                    "the cleanup of an action",
                    wire::action_request(
                        pb::to_driver::Write {
                            tag: action.to_string(),
                            value: None,
                            is_safe: false,
                        },
                        &ActionStep::Stop,
                    ),
                )
            });

        for (operation, message) in cleanup
            .into_iter()
            .chain([("close()", ToDriverKind::Close(true))])
        {
            let Some(port) = self.port.as_ref().filter(|_| permit.check()) else {
                return;
            };

            port.send(message, self.begin_by());
            if !matches!(self.python.link, PythonLink::Tcp | PythonLink::None) {
                permit.mark_sent();
            }
            if let Err(error) = self
                .await_response(operation, SHUT_DOWN_TIMEOUT, permit)
                .await
            {
                tracing::warn!(device = self.path, operation, %error, "a driver failed while it was stopped");
            }
        }
    }

    fn close(&mut self) {
        self.is_open = false;
        if !self.is_shared {
            self.stream = None;
        }
    }
}
