//! The devices of one segment behind one broker.
//!
//! | who connects | client id | may write |
//! |---|---|---|
//! | a node that may drive the segment | the segment's: the broker cuts an earlier owner off | yes |
//! | any other: one that reads on without a majority, or wakes up after its lease | its own: it throws nobody out | no |
//!
//! A setpoint goes at QoS 1, so that the broker says when it does not pass it on. An action goes at QoS 0, as a broker may deliver anything
//! else twice. Neither is retained: a device that restarts would do it again.

use super::access::Access;
use super::command;
use super::packet::{self, Life};
use super::session::{SILENCE_MAX, Session};
use super::topics::Topics;
use super::value::Message;
use crate::bus::{BusOptions, BusSpec};
use crate::clock::Clock;
use crate::departure::Departure;
use crate::driver::{Delivery, Driver, DriverError, News, Obstacle, Order, Reading, Request, WriteError};
use crate::link::Link;
use labkeeper_model::site::{DeviceSpec, Reply};
use mqttbytes::v5::{Packet, Publish};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Topics in one SUBSCRIBE: their retained messages come at once, and mosquitto queues 1,000 for a client.
const TOPICS_AT_ONCE: usize = 500;

/// The driver.
pub struct Mqtt {
    devices: Vec<DeviceSpec>,
    link: Link,
    options: BusOptions,
    clock: Arc<dyn Clock>,
    connection: Option<Connection>,
}

struct Connection {
    session: Session,
    topics: Topics,
    clock: Arc<dyn Clock>,
    /// Whether it has a client id of its own.
    is_guest: bool,
}

/// A command that has left.
struct Sent<'s> {
    topic: &'s str,
    id: &'s str,
    /// By which the broker acknowledges it, if it does.
    packet_id: Option<u16>,
    reply: Option<&'s Reply>,
}

impl Mqtt {
    /// A driver that is not connected.
    #[must_use]
    pub fn new(spec: &BusSpec, link: Link, options: BusOptions, clock: Arc<dyn Clock>) -> Self {
        Self { devices: spec.devices.values().cloned().collect(), link, options, clock, connection: None }
    }

    fn may_drive(&self) -> bool {
        (self.options.permit)().is_ok()
    }
}

impl Driver for Mqtt {
    type Question = Infallible;
    const IS_TOLD: bool = true;

    fn plan(&self, _: usize, _: &[usize]) -> Vec<Request<Infallible>> {
        vec![]
    }

    fn patience(&self) -> Duration {
        // Opening, entering, each SUBSCRIBE, and room in the socket for a command.
        let steps = 3 + Topics::new(&self.devices).all().len().div_ceil(TOPICS_AT_ONCE);
        SILENCE_MAX.saturating_mul(u32::try_from(steps).unwrap_or(u32::MAX))
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        let Some(any) = self.devices.first() else { return Err(DriverError::permanent("no device is behind this broker")) };
        let mut session = Session::open(&self.link, &any.mqtt.login, &self.options.mqtt).await?;
        let is_guest = !self.may_drive();
        // With the address: a segment that knows one broker by two names has two connections there.
        let role = format!("{}@{}", any.segment, self.link.address);
        session.enter(if is_guest { Access::guest_id() } else { self.options.mqtt.client_id(&role) }, None).await?;
        let (mut topics, clock) = (Topics::new(&self.devices), Arc::clone(&self.clock));
        for some in topics.all().chunks(TOPICS_AT_ONCE) {
            for (topic, why) in session.subscribe(some, |packet| topics.hear(&message(&packet), clock.now())).await? {
                topics.refuse(&topic, &why);
            }
        }
        self.connection = Some(Connection { session, topics, clock, is_guest });
        Ok(())
    }

    /// A guest who may drive by now has to come in again.
    fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| !(connection.is_guest && self.may_drive()))
    }

    fn has_hung_up(&self) -> bool {
        false
    }

    async fn read(&mut self, _: usize, request: &Request<Infallible>) -> Result<Vec<Reading>, DriverError> {
        match request.question {}
    }

    async fn write(&mut self, order: &Order, departure: &Arc<Departure>) -> Result<Delivery, WriteError> {
        let not_sent = |error: DriverError| WriteError::NotSent(error.into());
        let device = &self.devices[order.device];
        let declared = device.tags.values().nth(order.tag).and_then(|tag| {
            let source = tag.source.topic()?;
            Some((tag, source, source.publish.as_deref()?))
        });
        let (tag, source, topic) = declared.ok_or_else(|| not_sent(DriverError::permanent("the tag has no publish")))?;
        let payload = command::payload(source.payload.as_deref().unwrap_or("{value}"), tag, device.unit_id, order);

        // Taken out, so that whatever returns early or is dropped ends the connection.
        let mut connection = self.connection.take().ok_or_else(|| not_sent(not_connected()))?;
        let packet_id = tag.action.is_none().then(|| connection.session.next_id());
        let frame = packet::publish(packet_id, topic, &payload, Life::Expires(device.effect.unwrap_or(self.link.write_timeout)));
        connection.session.send(&[]).await.map_err(not_sent)?;
        let outcome = if departure.ask() && !connection.is_guest {
            let handed_over = connection.session.send_now(&frame);
            departure.left();
            handed_over.map_err(WriteError::MayHaveReached)?;
            let sent = Sent { topic, id: &order.id, packet_id, reply: source.reply.as_ref() };
            match timeout(device.timeout, connection.outcome(&sent)).await {
                Ok(Err(error)) if !error.is_an_answer() => return Err(WriteError::MayHaveReached(error)),
                Ok(outcome) => outcome.map_err(WriteError::Refused),
                // The connection stays: a late answer names what it answers.
                Err(_) => Err(WriteError::MayHaveReached(sent.unanswered(device.timeout))),
            }
        } else {
            Err(WriteError::NotSent(Obstacle::Guard(departure.refusal().unwrap_or("an earlier owner is not cut off yet").to_owned())))
        };
        self.connection = Some(connection);
        outcome
    }

    async fn pushed(&mut self) -> Result<Vec<News>, DriverError> {
        let Connection { session, topics, clock, .. } = self.connection.as_mut().ok_or_else(not_connected)?;
        loop {
            if let Some(news) = topics.take() {
                return Ok(news);
            }
            if let Packet::Publish(packet) = session.next().await? {
                topics.hear(&message(&packet), clock.now());
            }
        }
    }

    fn close(&mut self) {
        self.connection = None;
    }
}

impl Connection {
    /// Waits for the device's reply where one is declared, else for the broker's word. What else comes is kept as news.
    async fn outcome(&mut self, sent: &Sent<'_>) -> Result<Delivery, DriverError> {
        let mut awaits_broker = sent.packet_id.is_some();
        while awaits_broker || sent.reply.is_some() {
            match self.session.next().await? {
                Packet::Publish(packet) => {
                    let message = message(&packet);
                    self.topics.hear(&message, self.clock.now());
                    if sent.is_confirmed_by(&message) {
                        return Ok(Delivery::Confirmed);
                    }
                }
                Packet::PubAck(answer) if Some(answer.pkid) == sent.packet_id => {
                    if answer.reason as u8 == packet::NO_SUBSCRIBERS {
                        let message = format!("nobody has subscribed to {}; check publish, and that the device is connected", sent.topic);
                        return Err(DriverError::Refused { narrower_may_work: false, message });
                    }
                    self.session.refusal(sent.topic, answer).map_or(Ok(()), Err)?;
                    awaits_broker = false;
                }
                _ => {}
            }
        }
        Ok(Delivery::Forwarded)
    }
}

impl Sent<'_> {
    fn is_confirmed_by(&self, message: &Message<'_>) -> bool {
        let reply = self.reply.filter(|reply| reply.topic == message.topic && !message.is_retained);
        reply.is_some_and(|reply| message.part(reply.json.as_deref()).is_ok_and(|id| id == self.id))
    }

    fn unanswered(&self, within: Duration) -> DriverError {
        DriverError::timeout(match self.reply {
            Some(Reply { topic, .. }) => {
                format!("no reply with the command's id came on {topic} within {within:?}; check reply and timeout")
            }
            None => format!("the broker has not acknowledged the message on {} within {within:?}; check the network", self.topic),
        })
    }
}

fn message(packet: &Publish) -> Message<'_> {
    Message::new(&packet.topic, &packet.payload, packet.retain)
}

fn not_connected() -> DriverError {
    DriverError::unreachable("there is no connection to the broker")
}
