//! Starts a device's process, and learns what its class offers.
//!
//! ```text
//!   launch, or connect to a driver host ─► hello ─► describe ─► subscribe, if the class watches tags
//! ```

use super::{OPEN_MAX, PUSHED_SOURCE, PythonDriver};
use crate::driver::{DriverError, Pushed, Reading};
use crate::link::USER_TIMEOUT_FACTOR;
use crate::python::port::Port;
use crate::python::pushes::EXTRA_CREDIT;
use crate::python::wire::{self, FromDriverKind, PROTOCOL, ToDriverKind, pb};
use crate::python::{ProgramCredentials, host};
use labkeeper_model::BadReason;
use labkeeper_model::site::PythonLink;
use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::time::timeout;

/// How long a process may wait for its turn to start. Two cores start 200 drivers with PyMeasure in
/// this time. The bus then reports the delay, and asks again.
pub(super) const LAUNCH_MAX: Duration = Duration::from_secs(120);
/// The timeout for starting the process and importing the driver. It is ten times what PyMeasure
/// with pandas needs from a cold disk.
pub(super) const START_MAX: Duration = Duration::from_secs(30);
/// The name of the requests that start a process.
const STARTUP: &str = "driver startup";

impl PythonDriver {
    /// Starts the process, and fetches the description of its class.
    pub(super) async fn start(&mut self) -> Result<(), DriverError> {
        let link = self.python.link;
        // A device without an instrument is a program, which is a client of the site.
        let mut credentials = if link == PythonLink::None {
            (self.options.protocols.python.credentials)(&self.permissions.name).await?
        } else {
            ProgramCredentials::default()
        };

        let port = if link == PythonLink::Host {
            self.connect_to_host().await?
        } else {
            self.start_process().await?
        };
        if let Some(is_outdated) = credentials.is_outdated.take() {
            port.close_when(is_outdated);
        }

        self.end_process();
        self.process.port = Some(port);
        if link == PythonLink::None {
            self.register_token(&credentials.token);
        }

        self.greet(credentials).await?;
        self.fetch_description().await?;
        if self.process.class.subscribes {
            self.subscribe().await?;
        }

        let unsupported = self.unsupported_pushed_tags();
        self.updates.set_unsupported(unsupported);
        Ok(())
    }

    async fn start_process(&self) -> Result<Port, DriverError> {
        let socket = self.launch().await;
        let kill_deadline = self.kill_deadline();

        socket
            .and_then(|socket| Port::to_process(socket, kill_deadline))
            .map_err(|error| cannot_start_error(&error))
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

    /// Connects to the device's driver host. The connection ends when the host's pairing is changed
    /// or removed.
    async fn connect_to_host(&self) -> Result<Port, DriverError> {
        let login = (self.options.protocols.python.host_login)(&self.device.address)
            .map_err(DriverError::unreachable)?;
        let (stream, tls) = host::connect(&self.connection.link, &login).await?;
        let port = stream
            .into_std()
            .and_then(|socket| Port::to_host(socket.into(), tls))
            .map_err(|error| cannot_start_error(&error))?;

        if let Some(has_changed) = login.has_changed {
            port.close_when(has_changed);
        }
        Ok(port)
    }

    /// Tells the process which class to load, and checks that it speaks this node's protocol.
    async fn greet(&mut self, credentials: ProgramCredentials) -> Result<(), DriverError> {
        let crashed_programs = &self.options.protocols.python.crashed_programs;
        let follows_crash = crashed_programs.lock().remove(&self.permissions.name);
        let hello = ToDriverKind::Hello(self.hello(credentials, follows_crash));

        match self.request(STARTUP, hello, START_MAX).await? {
            FromDriverKind::Hello(version) if (PROTOCOL - 1..=PROTOCOL).contains(&version) => {
                Ok(())
            }
            _ => Err(wrong_protocol_error()),
        }
    }

    fn hello(&self, credentials: ProgramCredentials, follows_crash: bool) -> pb::to_driver::Hello {
        let python = &self.python;
        let settings = python
            .settings
            .iter()
            .map(|(key, value)| (key.clone(), wire::value(value)))
            .collect();

        pb::to_driver::Hello {
            follows_crash,
            protocol: PROTOCOL,
            device: self.path.clone(),
            link: python.link.as_str().to_owned(),
            settings,
            timeout_ms: millis(self.device.timeout),
            digest: python.digest.clone(),
            class_name: python.class.clone(),
            endpoint: credentials.endpoint,
            token: credentials.token,
            authority: credentials.authority,
            has_guard: true,
            repeats_setters: true,
            receives_after_send: true,
            extra_credit: EXTRA_CREDIT,
            address: self.device.address.clone(),
            link_options: python.link_options.clone(),
            retransmit_ms: millis(self.connection.link.write_timeout * USER_TIMEOUT_FACTOR),
        }
    }

    async fn fetch_description(&mut self) -> Result<(), DriverError> {
        let describe = ToDriverKind::Describe(true);
        let FromDriverKind::Description(class) = self.request(STARTUP, describe, OPEN_MAX).await?
        else {
            return Err(wrong_protocol_error());
        };

        // An older runtime would ignore the options, and could then address the wrong instrument.
        let link = self.python.link;
        let needs_link_support =
            link.is_opened_by_runtime() || !self.python.link_options.is_empty();
        if needs_link_support && !class.opens_links {
            return Err(wrong_protocol_error());
        }

        self.process.class = class;
        if !self.process.class.is_guarded && link != PythonLink::None {
            let remedy =
                "run `labkeeper driver deploy --again`, or upgrade the package on its driver host";
            tracing::warn!(
                device = self.path,
                remedy,
                "the driver's runtime is older than 0.4, and does not check its own writes"
            );
        }
        Ok(())
    }

    /// Gives the process the address and the credentials with which it watches tags.
    async fn subscribe(&mut self) -> Result<(), DriverError> {
        self.process.mark_subscribing();
        self.process.port()?.send_lease();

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
            if let (Some(port), Some(is_outdated)) = (&self.process.port, is_outdated) {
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
        self.request(STARTUP, ToDriverKind::Subscribe(credentials), OPEN_MAX)
            .await
            .map(drop)
    }

    fn register_token(&mut self, token: &str) {
        let tokens = &self.options.protocols.python.tokens_in_use;
        self.process
            .register_token(tokens, &self.permissions.name, token);
    }

    /// Returns a bad reading for each tag that is configured as pushed, but that the class does not
    /// push.
    fn unsupported_pushed_tags(&self) -> Vec<Pushed> {
        let pushed = &self.process.class.pushed;
        let mut readings = vec![];
        for (tag, (name, spec)) in self.tags.iter().enumerate() {
            if spec.source == PUSHED_SOURCE
                && let Some(reason) = self.missing_member(name, "pushed tag", pushed)
            {
                readings.push(Pushed::Reading {
                    device: 0,
                    tag,
                    reading: Reading::Bad(BadReason::Configuration, reason),
                });
            }
        }
        readings
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

fn cannot_start_error(error: &io::Error) -> DriverError {
    DriverError::unreachable(format!("cannot start the driver process: {error}"))
}

fn wrong_protocol_error() -> DriverError {
    DriverError::permanent(
        "the driver's runtime uses an incompatible protocol; reinstall the driver with this version's package",
    )
}
