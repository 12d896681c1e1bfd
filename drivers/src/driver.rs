//! The interface between a bus and its driver, and the driver errors.
//!
//! A driver owns one connection and performs one request at a time. The bus decides when to read,
//! when to retry and whether a write is allowed. Errors are classified by what the caller should do
//! next:
//!
//! | error | what to do next |
//! |---|---|
//! | transient | retry later, with backoff; the same request may succeed |
//! | permanent | nothing helps until the configuration or the installation changes |
//! | protocol | drop the connection; later data on it cannot be trusted either |
//! | refused | the device works and rejected the request; check the request |
//! | fenced | release the device; an owner with a newer epoch has claimed it |

use crate::array::Array;
use crate::bus::UnchangedDevices;
use crate::send_permit::SendPermit;
use futures::future::{BoxFuture, Shared};
use labkeeper_model::{
    BadReason, Epoch, ErrorCode, Name, Quality, Timestamp, UncertainReason, Value,
};
use std::future::{Future, pending};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a bus may take to finish its request and run [`Driver::shut_down`]. It allows the
/// default device timeout for each of the two. A handover waits this long at most.
pub const SHUT_DOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns how long to listen for a surplus response from a device that needs `response_time` for a
/// request. The margin covers a delayed TCP acknowledgement of 40 ms, for which a serial server may
/// wait before it sends again.
pub(crate) fn surplus_wait(response_time: Duration, timeout: Duration) -> Duration {
    timeout.min(2 * response_time + Duration::from_millis(50))
}

/// The protocol implementation for one connection, created from the configuration of its bus.
///
/// A device is identified by its index among the devices of the bus, sorted by name. A tag is
/// identified by its index among all tags of its device, sorted by name. The driver must bound the
/// duration of every future except that of [`Driver::next_pushed`]. A failed request may leave the
/// connection unusable. The driver then drops the connection, and [`Driver::is_connected`] returns
/// `false`. Dropping the driver releases its resources.
///
/// ```text
///   connect ─► for each device, before its first request: handshake ─► claim ─► read, write, ...; next_pushed in between
/// ```
pub trait Driver: Send {
    /// The protocol-specific content of a read request. It is opaque to the bus.
    type Query: Send + Sync;

    /// Whether the device pushes values. The bus never treats such a connection as idle: the driver
    /// keeps it alive and reports when it ends.
    const RECEIVES_PUSHES: bool = false;

    /// Whether a poll takes so much of this host's processor that the buses should not poll
    /// together. Other drivers wake the node least if they do.
    const HAS_COSTLY_POLLS: bool = false;

    /// How many pushed samples the bus reads from the connection before a request. A driver that
    /// limits them must report the others as [`Self::has_backlog`] describes.
    const SAMPLES_BEFORE_REQUEST_MAX: usize = usize::MAX;

    /// Whether a write may wait for longer than the device's timeout. The bus drops such a write if
    /// it blocks a safe value or a stop.
    const HAS_SLOW_WRITES: bool = false;

    /// Returns the requests that read `tags`, which are all readable. A tag that appears in no
    /// request is pushed by the device. Does no I/O.
    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<Self::Query>>;

    /// Returns smaller requests to replace one that was refused with `narrower_may_work`, or `None`
    /// if it cannot be split. Does no I/O.
    fn narrow(
        &self,
        _device: usize,
        _refused: &ReadRequest<Self::Query>,
    ) -> Option<Vec<ReadRequest<Self::Query>>> {
        None
    }

    /// Returns the longest time that connect, handshake, claim and one request need together, in
    /// addition to the connect timeout and three device timeouts. A bus that makes no progress for
    /// longer is considered hung.
    fn extra_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the time until which the driver delays its next request, because the line needs a
    /// pause.
    fn quiet_until(&self) -> Option<Instant> {
        None
    }

    /// Opens the connection, after closing any previous one.
    fn connect(&mut self) -> impl Future<Output = Result<(), DriverError>> + Send;

    /// Returns whether there is a usable connection.
    fn is_connected(&self) -> bool;

    /// Returns whether the peer has closed the idle connection. Does not block.
    fn is_closed_by_peer(&self) -> bool;

    /// Verifies that the device is the configured one, and initializes it. No other request is sent
    /// to the device until this has succeeded on the current connection. Anything that changes the
    /// device must be sent under `permit`, whose check fails on a node without a lease.
    fn handshake(
        &mut self,
        _device: usize,
        _permit: &Arc<SendPermit>,
    ) -> impl Future<Output = Result<(), DriverError>> + Send {
        async { Ok(()) }
    }

    /// Returns whether a device needs another handshake on the current connection. That handshake
    /// also ends a [`Pushed::Offline`], and the bus drops it if it blocks a safe value or a stop of
    /// another device.
    fn needs_handshake(&self, _device: usize) -> bool {
        false
    }

    /// Returns whether the device must be claimed, because it compares epochs or grants a lock.
    fn needs_claim(&self, _device: usize) -> bool {
        false
    }

    /// Claims a device. Called once for each connection, and again after each write that the device
    /// refused. The frame is sent in the same way as a write. If the device knows a newer owner,
    /// returns [`WriteError::Refused`] with [`DriverError::Fenced`].
    fn claim(
        &mut self,
        _device: usize,
        _epoch: Epoch,
        _permit: &Arc<SendPermit>,
    ) -> impl Future<Output = Result<(), WriteError>> + Send {
        async {
            Err(WriteError::NotSent(
                DriverError::permanent("this driver cannot claim a device").into(),
            ))
        }
    }

    /// Performs one read request. Returns one reading for each tag of the request, in the same
    /// order.
    fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<Self::Query>,
    ) -> impl Future<Output = Result<Vec<Reading>, DriverError>> + Send;

    /// Returns whether a safe value or a stop can be written although the handshake has just
    /// failed. That needs proof that it is the right device.
    fn can_write_unconfirmed(&self, _device: usize) -> bool {
        false
    }

    /// Returns whether the device may work although its last read has timed out. The bus then finds
    /// that out by reading another tag.
    fn may_have_ignored_read(&self, _device: usize) -> bool {
        false
    }

    /// Returns whether a response may belong to another request, so that readings count only after
    /// [`Driver::confirm_reads`].
    fn needs_confirmation(&self, _device: usize) -> bool {
        false
    }

    /// Verifies that the responses to the device's latest reads belonged to their requests. Since
    /// those reads, the bus has sent no write, no probe and no request to another device. After a
    /// reading with [`BadReason::Protocol`], it has sent no further read either.
    fn confirm_reads(
        &mut self,
        _device: usize,
    ) -> impl Future<Output = Result<(), DriverError>> + Send {
        async { Ok(()) }
    }

    /// Returns the device's own statement that it has not reached the value that this tag shows.
    fn shortfall(&self, _device: usize, _tag: usize) -> Option<Shortfall> {
        None
    }

    /// Returns whether the device reports that it is still moving, so that a tag's reading must not
    /// verify a write yet.
    fn is_settling(&self, _device: usize, _tag: usize) -> bool {
        false
    }

    /// Writes one tag.
    ///
    /// Once the whole frame can be sent without blocking, the driver calls [`SendPermit::check`].
    /// If the check passes, it sends the frame with no await in between, and then calls
    /// [`SendPermit::mark_sent`]. [`crate::socket::send`] does all of this. A value that cannot be
    /// encoded results in [`NotSentReason::Unencodable`].
    fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> impl Future<Output = Result<Delivery, WriteError>> + Send;

    /// Like [`Driver::write`]. A driver with slow writes passes the readings that are pushed
    /// meanwhile to `report`.
    fn write_and_report(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
        _report: &(dyn Fn(Change) + Sync),
    ) -> impl Future<Output = Result<Delivery, WriteError>> + Send {
        self.write(request, permit)
    }

    /// Waits for pushed updates. An error means that the connection has ended. The bus calls this
    /// whenever it is connected and has no request to send. It drops the future for the next
    /// request, so the future must be cancel safe. Updates that are ready immediately after the
    /// handshake count as part of the first reading.
    fn next_pushed(&mut self) -> impl Future<Output = Result<Vec<Pushed>, DriverError>> + Send {
        pending()
    }

    /// Returns whether updates wait in a queue that can be long. A priority job overtakes them.
    /// After a write, the driver must report them as [`Pushed::Overtaken`] or [`Pushed::Block`],
    /// whose times show that they are older than the write.
    fn has_backlog(&self) -> bool {
        false
    }

    /// Gives up the updates that still wait, so that [`Self::take_undelivered`] reports them.
    /// Called just before the driver is dropped.
    fn discard_updates(&mut self) {
        if Self::RECEIVES_PUSHES {
            self.close();
        }
    }

    /// Takes a [`Pushed::Dropped`] for each tag whose updates were still waiting when their
    /// connection was lost.
    fn take_undelivered(&mut self) -> Vec<Pushed> {
        vec![]
    }

    /// Sends an ad hoc read-only query for a user who is exploring a device. The query needs no
    /// configured tag. Its syntax depends on the protocol.
    fn probe(
        &mut self,
        _unit_id: u8,
        _query: &str,
    ) -> impl Future<Output = Result<String, DriverError>> + Send {
        async {
            Err(DriverError::permanent(
                "this driver does not support probes",
            ))
        }
    }

    /// Returns whether the driver has asked for [`Driver::handle_event`] since the last call. If
    /// the bus cannot serve the request, the driver repeats it later.
    fn take_event_request(&mut self) -> bool {
        false
    }

    /// Returns the device that the latest event request belongs to.
    fn event_device(&self) -> usize {
        0
    }

    /// Lets the driver react to one event of its own, such as a change of a tag that it subscribes
    /// to. It may change the device, but only while the lease check passes.
    fn handle_event(&mut self) -> impl Future<Output = Result<(), DriverError>> + Send {
        async { Ok(()) }
    }

    /// Returns the signal that ends the running request early. Without one, the bus interrupts a
    /// request by dropping the driver.
    fn interrupter(&self) -> Option<Arc<tokio::sync::Notify>> {
        None
    }

    /// Takes the description of a fault that needs a restart, if one has occurred. The bus task
    /// then ends with that message.
    fn take_fault(&mut self) -> Option<String> {
        None
    }

    /// Takes over the connection of the driver that this one replaces after a configuration change,
    /// and the state of the unchanged devices. They get no new handshake or claim, and the bus
    /// keeps their values. If the driver stays disconnected, the bus connects as usual.
    fn inherit(
        &mut self,
        _old: &mut Self,
        _unchanged: &UnchangedDevices,
    ) -> impl Future<Output = Result<(), DriverError>> + Send {
        async { Ok(()) }
    }

    /// Ends the connection in the way that the protocol expects, so that the device frees its
    /// resources. The bus calls this between two requests at a planned stop, even without a
    /// connection, and then drops the driver.
    ///
    /// Anything that changes the device must be sent under `permit`. The future is dropped when the
    /// lease ends, and at the latest after [`SHUT_DOWN_TIMEOUT`].
    fn shut_down(&mut self, _permit: &Arc<SendPermit>) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Drops the connection, if there is one, and discards any data that has not reached the device
    /// yet.
    fn close(&mut self);
}

/// One request of a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRequest<Q> {
    pub query: Q,
    /// The tags whose values the response contains. Never empty.
    pub tags: Vec<usize>,
}

/// The quality of a value that its own device does not report as a live measurement.
pub(crate) const NOT_LIVE: Quality = Quality::Uncertain(UncertainReason::Source);

/// The result that a device reported for one tag.
#[derive(Clone, Debug, PartialEq)]
pub enum Reading {
    /// The current value, in the tag's unit.
    Value(Value),
    /// A value with a timestamp from the source. It becomes stale when it is older than `max_age`.
    Timestamped(Value, Timestamp),
    /// A value of unknown age. It is always stale.
    UnknownAge(Value),
    /// The current array of an array tag.
    Array(Arc<Array>),
    /// No value. Holds the reason for the bad quality and a message for users.
    Bad(BadReason, String),
    /// A computed result or a server's value whose quality is not good. It is not a fault of the
    /// device.
    Degraded {
        value: Option<Value>,
        quality: Quality,
        /// The cause, for users.
        message: String,
        /// Whether the last good value may still be correct, as after a lost response.
        keeps_last_good: bool,
    },
}

/// The reason why a device that is not moving has not arrived, with a message for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// Its measured value is not near its target.
    Distance(String),
    /// It is disabled, or has failed.
    Fault(String),
    /// Its long setter has ended with an earlier driver process, or with its connection.
    Interrupted {
        reason: String,
        /// Whether the driver declares it safe to call the setter again.
        is_repeatable: bool,
    },
}

/// An update that a device sent without a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Pushed {
    /// A new reading of a tag.
    Reading {
        device: usize,
        tag: usize,
        reading: Reading,
    },
    /// Readings of pushed tags, oldest first, each with the time at which it was taken.
    Block(Vec<(Change, Instant)>),
    /// A reading that was sent before the last write, with the time at which it was sent.
    Overtaken(Change, Instant),
    /// Changes of polled tags between two polls, in the server's order. Unlike pushed readings,
    /// they are not repeated.
    Changes(Vec<Change>),
    /// The reason why the server does not report the changes of some monitored tags, or `None` if
    /// it reports all.
    Unmonitored {
        device: usize,
        reason: Option<String>,
    },
    /// The broker has a retained message that gives the tag a value with a time. Any new connection
    /// gets that reading at once.
    Retained { device: usize, tag: usize },
    /// Updates of a tag were lost before its next reading, for example because a queue was full.
    /// `count` is 0 if it is unknown.
    Dropped {
        device: usize,
        tag: usize,
        count: u64,
    },
    /// The device went offline while the connection stayed open. Its tags are bad and it is not
    /// written to until it is online again or the bus reconnects.
    Offline {
        device: usize,
        /// How the outage was detected.
        error: DriverError,
    },
    /// The device is online.
    Online { device: usize },
}

/// A change that the monitor of a polled tag has reported, or that was pushed in a block or during
/// a write.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    pub device: usize,
    pub tag: usize,
    pub reading: Reading,
}

/// A request to write one tag.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteRequest {
    /// The index of the device on its bus.
    pub device: usize,
    /// The index of the tag in its device.
    pub tag: usize,
    /// The value in the tag's unit, already validated against the tag.
    pub value: Value,
    /// A unique id, for protocols whose responses refer to their request. Consists of digits and
    /// hyphens.
    pub id: String,
    /// For an action of a Python driver: the step to run. With `None`, an action runs to its end
    /// and its result is dropped.
    pub step: Option<ActionStep>,
    /// The validated target of a ramp, if `value` is a step before it. Such a step may be outside
    /// the tag's limits.
    pub ramp_target: Option<Value>,
}

impl WriteRequest {
    /// Returns the value by which rules judge this write: the target of its ramp, or else its own.
    pub fn target(&self) -> &Value {
        self.ramp_target.as_ref().unwrap_or(&self.value)
    }
}

/// One step of an action that is a method of a Python driver. The bus serves other requests between
/// two steps.
#[derive(Clone, Debug, PartialEq)]
pub enum ActionStep {
    /// Calls the method.
    Start(ActionStart),
    /// Runs the next step of an action that has yielded.
    Resume,
    /// Runs the cleanup code of an action that has yielded, and ends the action.
    Stop,
}

/// The inputs of an action's first step.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ActionStart {
    /// The named arguments as a JSON object, or an empty text for none.
    pub arguments: String,
    /// Present if the device is an actor.
    pub actor: Option<ActorState>,
}

/// What an actor needs to start an action.
#[derive(Clone, Debug, PartialEq)]
pub struct ActorState {
    /// The committed values of its tags.
    pub values: Vec<(Name, Value)>,
    /// The action's timeout, which also limits its calls of other actors.
    pub timeout: Duration,
}

/// The state of an action after one step.
#[derive(Clone, Debug, PartialEq)]
pub enum ActionReply {
    /// The action waits for its next step. Holds its progress text, which may be empty.
    Yielded(String),
    /// The action has ended. Holds its result as JSON, or an empty text for none, and the values
    /// that an actor has assigned to its tags.
    Returned(String, Vec<(Name, Value)>),
    /// The action has started and has ended without a result. Holds the reason.
    Interrupted(String),
    /// The action has started, and a deadlock has ended it. Holds the cycle of calls.
    Deadlocked(String),
}

/// How far a write is known to have been delivered.
#[derive(Clone, Debug, PartialEq)]
pub enum Delivery {
    /// The device accepted the write, as far as the protocol can confirm that.
    Confirmed,
    /// The write was sent to an intermediary, such as a broker. Only a readback can show whether
    /// the device received it.
    Forwarded,
    /// The driver has run one step of an action.
    Step(ActionReply),
    /// The action was sent, and the device answers when it has ended.
    Running(RunningCall),
}

/// Gives the result of a sent action as JSON, or fails after the action's timeout. Waiting changes
/// nothing at the device, and needs no bus.
#[derive(Clone, Debug)]
pub struct RunningCall(pub Shared<BoxFuture<'static, Result<String, WriteError>>>);

impl PartialEq for RunningCall {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

impl Eq for RunningCall {}

/// The cause of a transient error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransientCause {
    /// No response arrived in time.
    Timeout,
    /// The connection could not be opened, or was lost.
    Unreachable,
    /// The device responded that it is busy and did nothing.
    Busy,
}

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DriverError {
    /// The same request may succeed later.
    #[error("{message}")]
    Transient {
        cause: TransientCause,
        message: String,
    },
    /// The request cannot succeed until the configuration or the installation changes.
    #[error("{message}")]
    Permanent { message: String },
    /// The response violates the protocol.
    #[error("{message}")]
    Protocol { message: String },
    /// The device rejected the request.
    #[error("{message}")]
    Refused {
        /// The device rejected the address range, so a smaller request may succeed.
        narrower_may_work: bool,
        message: String,
    },
    /// The device, or the gate in front of it, knows a newer owner.
    #[error("{message}")]
    Fenced {
        /// The newest epoch that the device or gate knows, if it reported one.
        newest: Option<Epoch>,
        message: String,
    },
}

impl DriverError {
    /// Creates the error for a response that did not arrive in time.
    pub fn timeout(message: impl Into<String>) -> Self {
        Self::Transient {
            cause: TransientCause::Timeout,
            message: message.into(),
        }
    }

    /// Creates the error for a connection that failed or was lost.
    pub fn unreachable(message: impl Into<String>) -> Self {
        Self::Transient {
            cause: TransientCause::Unreachable,
            message: message.into(),
        }
    }

    /// Creates the error for a request while there is no connection.
    pub fn not_connected() -> Self {
        Self::unreachable("there is no connection")
    }

    /// Creates the error for a request that cannot succeed with the current configuration.
    pub fn permanent(message: impl Into<String>) -> Self {
        Self::Permanent {
            message: message.into(),
        }
    }

    /// Creates the error for a protocol violation.
    pub fn protocol(message: impl Into<String>) -> Self {
        Self::Protocol {
            message: message.into(),
        }
    }

    /// Returns the reason for the bad quality that this error gives to readings.
    pub const fn reason(&self) -> BadReason {
        match self {
            Self::Transient {
                cause: TransientCause::Timeout,
                ..
            } => BadReason::Timeout,
            Self::Transient {
                cause: TransientCause::Unreachable,
                ..
            }
            | Self::Fenced { .. } => BadReason::CommFailure,
            Self::Transient {
                cause: TransientCause::Busy,
                ..
            }
            | Self::Refused { .. } => BadReason::DeviceError,
            Self::Permanent { .. } => BadReason::Configuration,
            Self::Protocol { .. } => BadReason::Protocol,
        }
    }

    /// Returns the stable error code that users see.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Transient {
                cause: TransientCause::Timeout,
                ..
            } => ErrorCode::DeviceTimeout,
            Self::Transient {
                cause: TransientCause::Unreachable,
                ..
            } => ErrorCode::DeviceUnreachable,
            Self::Transient {
                cause: TransientCause::Busy,
                ..
            }
            | Self::Refused { .. } => ErrorCode::DeviceRefused,
            Self::Permanent { .. } => ErrorCode::DeviceConfiguration,
            Self::Protocol { .. } => ErrorCode::DeviceProtocol,
            Self::Fenced { .. } => ErrorCode::Fenced,
        }
    }

    /// Returns whether the device responded. If it did, only this request failed and the device is
    /// still reachable.
    pub const fn device_responded(&self) -> bool {
        matches!(
            self,
            Self::Refused { .. }
                | Self::Transient {
                    cause: TransientCause::Busy,
                    ..
                }
        )
    }
}

/// The reason why a write was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSentReason {
    /// The write queue of the device is full. The caller may retry shortly.
    #[error("too many writes are waiting for this device")]
    Busy,
    /// The bus was stopped, or is restarting.
    #[error("the bus was stopped before the write was sent")]
    Stopped,
    /// The device has not been read since the takeover. The caller may retry shortly.
    #[error("the device has not been read yet, and must be read before the first write")]
    NotReadYet,
    /// The guard refused the write. Holds the guard's reason.
    #[error("{0}")]
    Guard(String),
    /// The value cannot be encoded in the device's protocol, or for its present mode. The device
    /// itself is healthy.
    #[error("{0}")]
    Unencodable(String),
    /// The device is unreachable, or has no such tag.
    #[error(transparent)]
    Driver(#[from] DriverError),
}

/// A failed write, classified by whether it may have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Nothing was sent, so the device is unchanged.
    #[error("not sent: {0}")]
    NotSent(NotSentReason),
    /// The device responded that it did not perform the write.
    #[error("refused: {0}")]
    Refused(DriverError),
    /// The frame may have reached the device, and the effect is unknown.
    #[error("sent, but with unknown effect: {0}")]
    MayHaveReached(DriverError),
}

impl WriteError {
    /// Classifies the failure of a write whose frame was passed to the socket. Only a response
    /// proves that the write had no effect.
    pub const fn after_sending(error: DriverError) -> Self {
        if error.device_responded() {
            Self::Refused(error)
        } else {
            Self::MayHaveReached(error)
        }
    }

    /// Classifies a write that ended without a response, by whether its frame had been sent.
    pub fn interrupted(error: DriverError, permit: &SendPermit) -> Self {
        if permit.was_sent() {
            Self::MayHaveReached(error)
        } else {
            Self::NotSent(error.into())
        }
    }

    /// Returns whether the connection is in a known state after this failure, so that it can be
    /// used further.
    pub const fn keeps_connection(&self) -> bool {
        !matches!(
            self,
            Self::MayHaveReached(_) | Self::NotSent(NotSentReason::Driver(_))
        )
    }

    /// Returns the stable error code that users see.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::NotSent(NotSentReason::Busy) => ErrorCode::Overloaded,
            Self::NotSent(NotSentReason::NotReadYet) => ErrorCode::DeviceUnreachable,
            Self::NotSent(NotSentReason::Stopped) => ErrorCode::NotOwner,
            Self::NotSent(NotSentReason::Unencodable(_)) => ErrorCode::DeviceConfiguration,
            Self::NotSent(NotSentReason::Guard(_)) => ErrorCode::WriteFailed,
            Self::NotSent(NotSentReason::Driver(error)) | Self::Refused(error) => error.code(),
            Self::MayHaveReached(_) => ErrorCode::OutcomeUnknown,
        }
    }

    /// Returns whether the device may have applied the value although the write failed.
    pub const fn may_have_reached(&self) -> bool {
        matches!(self, Self::MayHaveReached(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_response_proves_that_a_write_had_no_effect() {
        let refused = DriverError::Refused {
            narrower_may_work: false,
            message: "no".into(),
        };
        let busy = DriverError::Transient {
            cause: TransientCause::Busy,
            message: "busy".into(),
        };
        assert!(!WriteError::after_sending(refused).may_have_reached());
        assert!(!WriteError::after_sending(busy).may_have_reached());
        for error in [
            DriverError::timeout("t"),
            DriverError::unreachable("u"),
            DriverError::protocol("p"),
            DriverError::permanent("x"),
        ] {
            assert!(
                WriteError::after_sending(error.clone()).may_have_reached(),
                "{error}"
            );
        }
    }
}
