//! The MQTT driver, for the devices of one segment behind one broker.
//!
//! | node | client id | may write |
//! |---|---|---|
//! | one that may control the segment | the segment's, so the broker disconnects the previous owner | yes |
//! | any other: one that polls read-only without a quorum, or resumes after its lease ended | a unique one, which disconnects no one | no |
//!
//! A setpoint is published at QoS 1, so that the broker reports when it cannot forward it. An
//! action is published at QoS 0, because a broker may deliver messages with a higher QoS twice.
//! Neither is retained, because a device that restarts would execute it again.
//!
//! A state request does not change its device, so it has no write guard. It needs the lease,
//! because a read-only node only subscribes.

use super::access::BrokerAccess;
use super::command;
use super::packet::{self, MessageLifetime};
use super::session::{BrokerSession, SILENCE_MAX};
use super::topics::TopicRouter;
use super::value::Message;
use crate::bus::{BusOptions, BusSpec, LeaseCheck, UnchangedDevices};
use crate::clock::Clock;
use crate::driver::{
    Delivery, Driver, DriverError, NotSentReason, Pushed, ReadRequest, Reading, WriteError,
    WriteRequest,
};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::undelivered::Undelivered;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, MqttReply};
use mqttbytes::v5::{Packet, Publish};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The maximum number of topics in one SUBSCRIBE. Their retained messages all arrive at once, and
/// mosquitto queues at most 1,000 messages for each client.
const SUBSCRIBE_TOPICS_MAX: usize = 500;
/// How long a broker may queue a state request for a device with a persistent session. Another
/// request follows when the device is back.
const REQUEST_LIFETIME: Duration = Duration::from_secs(5);

/// The MQTT driver for one bus.
pub struct MqttDriver {
    devices: Vec<(Name, DeviceSpec)>,
    link: Link,
    options: BusOptions,
    clock: Arc<dyn Clock>,
    connection: Option<Connection>,
    has_connected: bool,
    undelivered: Undelivered<(usize, usize)>,
}

struct Connection {
    session: BrokerSession,
    topics: TopicRouter,
    clock: Arc<dyn Clock>,
    /// Whether the connection uses a unique client id instead of the segment's. Such a connection
    /// must not write.
    is_read_only: bool,
}

/// A command that has been published.
struct SentCommand<'s> {
    topic: &'s str,
    id: &'s str,
    /// The id that the broker acknowledges. `None` at QoS 0.
    packet_id: Option<u16>,
    reply: Option<&'s MqttReply>,
}

impl MqttDriver {
    /// Creates a disconnected driver.
    pub fn new(spec: &BusSpec, link: Link, options: BusOptions, clock: Arc<dyn Clock>) -> Self {
        Self {
            devices: spec.devices.clone().into_iter().collect(),
            link,
            options,
            clock,
            connection: None,
            has_connected: false,
            undelivered: Undelivered::default(),
        }
    }

    fn may_control(&self) -> bool {
        (self.options.lease_check)().is_ok()
    }

    /// Opens a new connection. Returns its session, and whether it is read-only.
    async fn log_in(&mut self) -> Result<(BrokerSession, bool), DriverError> {
        let Some((_, first)) = self.devices.first() else {
            return Err(DriverError::permanent(
                "no device is configured for this broker",
            ));
        };

        let mut session =
            BrokerSession::open(&self.link, &first.mqtt.login, &self.options.protocols.mqtt)
                .await?;
        let is_read_only = !self.may_control();

        // Include the address, because a segment that reaches one broker under two names has two
        // connections to it.
        let role = format!("{}@{}", first.segment, self.link.address);
        session
            .log_in(
                if is_read_only {
                    BrokerAccess::unique_client_id()
                } else {
                    self.options.protocols.mqtt.client_id(&role)
                },
                None,
            )
            .await?;

        Ok((session, is_read_only))
    }

    /// Subscribes to the devices' topics, on the connection of a replaced driver or on a new one.
    async fn subscribe(
        &mut self,
        kept: Option<Connection>,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        let mut topics = TopicRouter::new(&self.devices);
        let (mut session, is_read_only, obsolete) = if let Some(kept) = kept {
            (
                kept.session,
                kept.is_read_only,
                topics.for_changed(unchanged, |topics| topics.inherit(&kept.topics)),
            )
        } else {
            let (session, is_read_only) = self.log_in().await?;
            (session, is_read_only, vec![])
        };

        for batch in obsolete.chunks(SUBSCRIBE_TOPICS_MAX) {
            let frame = packet::unsubscribe(session.next_id(), batch);
            session.send(&frame).await?;
        }

        let clock = Arc::clone(&self.clock);
        for batch in topics.subscriptions().chunks(SUBSCRIBE_TOPICS_MAX) {
            for (topic, reason) in session
                .subscribe(batch, |packet| {
                    topics.handle_message(&message(&packet), clock.now())
                })
                .await?
            {
                topics.handle_refusal(&topic, &reason);
            }
        }

        // After a reconnect, the bus still has the earlier values, and shows them as stale.
        if !self.has_connected {
            topics.for_changed(unchanged, TopicRouter::report_missing);
        }
        topics.undelivered = self.undelivered.clone();

        let mut connection = Connection {
            session,
            topics,
            clock,
            is_read_only,
        };
        connection.follow_clock();
        connection.request_state(&self.options.lease_check).await?;

        self.connection = Some(connection);
        self.has_connected = true;
        Ok(())
    }
}

impl Driver for MqttDriver {
    type Query = Infallible;
    const RECEIVES_PUSHES: bool = true;

    fn plan(&self, _: usize, _: &[usize]) -> Vec<ReadRequest<Infallible>> {
        vec![]
    }

    fn extra_timeout(&self) -> Duration {
        // Count one step each for opening the connection, CONNECT, every SUBSCRIBE, and waiting for
        // room in the socket before a command.
        let steps = 3 + TopicRouter::new(&self.devices)
            .subscriptions()
            .len()
            .div_ceil(SUBSCRIBE_TOPICS_MAX);
        SILENCE_MAX.saturating_mul(u32::try_from(steps).unwrap_or(u32::MAX))
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        self.subscribe(None, &UnchangedDevices::new()).await
    }

    /// A read-only connection counts as closed once the node may control the segment, so that it
    /// reconnects with the segment's client id.
    fn is_connected(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| !(connection.is_read_only && self.may_control()))
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(
        &mut self,
        _: usize,
        request: &ReadRequest<Infallible>,
    ) -> Result<Vec<Reading>, DriverError> {
        match request.query {}
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let not_sent = |error: DriverError| WriteError::NotSent(error.into());
        let (_, device) = &self.devices[request.device];
        let configured = device.tags.values().nth(request.tag).and_then(|tag| {
            let source = tag.source.mqtt()?;
            Some((tag, source, source.publish.as_deref()?))
        });
        let (tag, source, topic) = configured
            .ok_or_else(|| not_sent(DriverError::permanent("the tag has no `publish` topic")))?;

        let payload = command::payload(
            source.payload.as_deref().unwrap_or("{value}"),
            tag,
            device.unit_id,
            request,
        );

        // Take the connection out, so that an early return or a dropped future closes it.
        let mut connection = self
            .connection
            .take()
            .ok_or_else(|| not_sent(not_connected()))?;
        let packet_id = tag.action.is_none().then(|| connection.session.next_id());
        let frame = packet::publish(
            packet_id,
            topic,
            &payload,
            MessageLifetime::Expires(device.effect.unwrap_or(self.link.write_timeout)),
        );

        // Send the queued frames first, so that the command does not wait after the permit's check.
        connection.session.send(&[]).await.map_err(not_sent)?;
        let outcome = if permit.check() && !connection.is_read_only {
            let send_result = connection.session.send_now(&frame);
            permit.mark_sent();
            send_result.map_err(WriteError::MayHaveReached)?;
            connection.topics.handle_write(request);

            let sent = SentCommand {
                topic,
                id: &request.id,
                packet_id,
                reply: source.reply.as_ref(),
            };
            match timeout(device.timeout, connection.await_delivery(&sent)).await {
                Ok(Err(error)) if !error.device_responded() => {
                    return Err(WriteError::MayHaveReached(error));
                }
                Ok(outcome) => outcome.map_err(WriteError::Refused),
                // Keep the connection. A late response identifies its request, so it cannot be
                // mismatched.
                Err(_) => Err(WriteError::MayHaveReached(
                    sent.timeout_error(device.timeout),
                )),
            }
        } else {
            Err(WriteError::NotSent(NotSentReason::Guard(
                permit
                    .refusal()
                    .unwrap_or("the previous owner has not been disconnected yet")
                    .to_owned(),
            )))
        };

        self.connection = Some(connection);
        outcome
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        let connection = self.connection.as_mut().ok_or_else(not_connected)?;
        loop {
            if let Some(updates) = connection.topics.take() {
                return Ok(updates);
            }

            // A ping response arrives every second, so retries need no timer.
            connection.request_state(&self.options.lease_check).await?;
            if let Packet::Publish(packet) = connection.session.next().await? {
                let now = connection.follow_clock();
                connection.topics.handle_message(&message(&packet), now);
            }
        }
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        self.undelivered
            .take()
            .into_iter()
            .map(|((device, tag), count)| Pushed::Dropped { device, tag, count })
            .collect()
    }

    async fn inherit(
        &mut self,
        old: &mut Self,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        let Some(mut kept) = old.connection.take() else {
            return Ok(());
        };
        kept.follow_clock();
        self.subscribe(Some(kept), unchanged).await
    }

    async fn shut_down(&mut self, _: &Arc<SendPermit>) {
        if let Some(mut connection) = self.connection.take() {
            connection.route_buffered();
            connection.session.shut_down().await;
        }
    }

    fn close(&mut self) {
        if let Some(mut connection) = self.connection.take() {
            connection.route_buffered();
        }
    }
}

impl Connection {
    /// Passes the messages that were read but not processed to the router, which counts them as
    /// lost when it is dropped.
    fn route_buffered(&mut self) {
        while let Some(packet) = self.session.take_buffered() {
            if let Packet::Publish(packet) = packet {
                self.topics
                    .handle_message(&message(&packet), self.clock.now());
            }
        }
    }

    /// Tells the router the site time, and returns it.
    fn follow_clock(&mut self) -> labkeeper_model::Timestamp {
        self.topics
            .follow_clock(self.clock.now(), self.clock.boot_ns())
    }

    /// Publishes the state requests that are due. Cancel safe.
    async fn request_state(&mut self, lease_check: &LeaseCheck) -> Result<(), DriverError> {
        if self.is_read_only || !self.topics.has_pending_requests() || lease_check().is_err() {
            return Ok(());
        }

        let mut frames: Vec<u8> = vec![];
        for request in self.topics.take_due_requests(self.clock.now()) {
            frames.extend_from_slice(&packet::publish(
                None,
                &request.topic,
                &request.payload,
                MessageLifetime::Expires(REQUEST_LIFETIME),
            ));
        }

        self.session.send(&frames).await
    }

    /// Waits for the device's reply if one is configured, and otherwise for the broker's
    /// acknowledgement. Other messages are buffered as updates.
    async fn await_delivery(&mut self, sent: &SentCommand<'_>) -> Result<Delivery, DriverError> {
        let mut awaits_broker = sent.packet_id.is_some();
        while awaits_broker || sent.reply.is_some() {
            match self.session.next().await? {
                Packet::Publish(packet) => {
                    let message = message(&packet);
                    let now = self.follow_clock();
                    self.topics.handle_message(&message, now);
                    if sent.is_confirmed_by(&message) {
                        return Ok(Delivery::Confirmed);
                    }
                }
                Packet::PubAck(ack) if Some(ack.pkid) == sent.packet_id => {
                    if ack.reason as u8 == packet::NO_SUBSCRIBERS {
                        let message = format!(
                            "no client is subscribed to {}; check publish, and that the device is connected",
                            sent.topic
                        );
                        return Err(DriverError::Refused {
                            narrower_may_work: false,
                            message,
                        });
                    }

                    self.session
                        .puback_error(sent.topic, ack)
                        .map_or(Ok(()), Err)?;
                    awaits_broker = false;
                }
                _ => {}
            }
        }

        Ok(Delivery::Forwarded)
    }
}

impl SentCommand<'_> {
    fn is_confirmed_by(&self, message: &Message<'_>) -> bool {
        let reply = self
            .reply
            .filter(|reply| reply.topic == message.topic && !message.is_retained);
        reply.is_some_and(|reply| {
            message
                .extract(reply.json.as_deref())
                .is_ok_and(|id| id == self.id)
        })
    }

    fn timeout_error(&self, within: Duration) -> DriverError {
        DriverError::timeout(match self.reply {
            Some(MqttReply { topic, .. }) => {
                format!(
                    "no reply with the command's id arrived on {topic} within {within:?}; check reply and timeout"
                )
            }
            None => format!(
                "the broker has not acknowledged the message on {} within {within:?}; check the network",
                self.topic
            ),
        })
    }
}

fn message(packet: &Publish) -> Message<'_> {
    Message::new(&packet.topic, &packet.payload, packet.retain)
}

fn not_connected() -> DriverError {
    DriverError::unreachable("there is no connection to the broker")
}
