//! A publish-only connection. It publishes retained messages, and a status topic that shows whether
//! they are still being updated.
//!
//! This module does not interpret the messages.

use super::access::BrokerAccess;
use super::packet::{self, MessageLifetime};
use super::session::{BrokerSession, SILENCE_MAX, with_timeout};
use crate::driver::DriverError;
use crate::link::Link;
use labkeeper_model::site::PublishSpec;
use mqttbytes::QoS;
use mqttbytes::v5::{LastWill, Packet};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of messages that the broker has not processed yet. They take about 40 kB, so
/// a ping behind them gets through in time on a link of 100 kbit/s.
const BATCH_MAX: usize = 256;
/// How often `online` is repeated. RabbitMQ sends no retained messages to a wildcard subscription.
/// With this interval, such a subscriber gets the status within half a minute.
const ONLINE_INTERVAL: Duration = Duration::from_secs(25);

/// A connection that publishes retained messages. However it ends, the broker then retains
/// `offline` on the status topic. Drop it after an error.
pub struct RetainedPublisher {
    session: BrokerSession,
    broker: String,
    status: String,
    /// The topics on which the broker has acknowledged a message. A topic is removed when its
    /// retained message is deleted.
    accepted: BTreeSet<String>,
    /// When `online` was last published.
    online_at: Option<Instant>,
}

impl RetainedPublisher {
    /// Connects with the client id of `role`, which disconnects the node that had this role before.
    /// That node's `offline` is published before any message of this connection. `has_role` is
    /// checked immediately before CONNECT is sent.
    ///
    /// # Errors
    /// Fails if the broker is unreachable or refuses the connection, or if another node has taken
    /// over the role.
    pub async fn open(
        spec: &PublishSpec,
        access: &BrokerAccess,
        role: &str,
        status: String,
        has_role: impl Fn() -> bool,
    ) -> Result<Self, DriverError> {
        let link = Link {
            address: spec.mqtt.clone(),
            source: None,
            write_timeout: SILENCE_MAX,
            gate: None,
        };
        let mut session = BrokerSession::open(&link, &spec.login, access).await?;

        if !has_role() {
            return Err(DriverError::Fenced {
                newest: None,
                message: "another node has taken over publishing".into(),
            });
        }

        session
            .log_in(
                access.client_id(role),
                Some(LastWill::new(&status, "offline", QoS::AtLeastOnce, true)),
            )
            .await?;

        Ok(Self {
            session,
            broker: link.address,
            status,
            accepted: BTreeSet::new(),
            online_at: None,
        })
    }

    /// Publishes (topic, payload) pairs as retained messages. An empty payload deletes the retained
    /// message. A topic must not appear twice.
    ///
    /// The first value on each topic is sent at QoS 1, because a broker does not report that it
    /// refuses a message at QoS 0.
    ///
    /// # Errors
    /// Fails if the broker refuses a topic, or the connection has ended.
    pub async fn retain(&mut self, messages: &[(String, String)]) -> Result<(), DriverError> {
        let mut first_messages = vec![];
        let mut frames = vec![];
        for (topic, payload) in messages {
            if payload.is_empty() {
                self.accepted.remove(topic);
            } else if !self.accepted.contains(topic) {
                first_messages.push((topic.clone(), payload.clone()));
                continue;
            }

            frames.push(packet::publish(
                None,
                topic,
                payload,
                MessageLifetime::Retained,
            ));
        }

        self.publish_acknowledged(&first_messages).await?;
        for (topic, _) in first_messages {
            self.accepted.insert(topic);
        }

        for batch in frames.chunks(BATCH_MAX) {
            self.session.send(&batch.concat()).await?;
            self.session.wait_for_broker(drop).await?;
        }
        Ok(())
    }

    /// Publishes retained messages at QoS 1, and waits until the broker has accepted all of them.
    async fn publish_acknowledged(
        &mut self,
        messages: &[(String, String)],
    ) -> Result<(), DriverError> {
        let Self {
            session, broker, ..
        } = self;
        let window = usize::from(session.receive_max).clamp(1, BATCH_MAX);
        let mut unsent = messages.iter();
        let mut unacknowledged = BTreeMap::new();

        loop {
            let mut frames: Vec<u8> = vec![];
            for (topic, payload) in unsent.by_ref().take(window - unacknowledged.len()) {
                let id = session.next_id();
                unacknowledged.insert(id, topic);
                frames.extend_from_slice(&packet::publish(
                    Some(id),
                    topic,
                    payload,
                    MessageLifetime::Retained,
                ));
            }

            if unacknowledged.is_empty() {
                return Ok(());
            }

            session.send(&frames).await?;
            let next_ack = async {
                loop {
                    if let Packet::PubAck(ack) = session.next().await? {
                        return Ok::<_, DriverError>(ack);
                    }
                }
            };
            let ack = with_timeout(broker, next_ack).await?;

            if let Some(topic) = unacknowledged.remove(&ack.pkid) {
                session.puback_error(topic, ack).map_or(Ok(()), Err)?;
            }
        }
    }

    /// Publishes `online` on the status topic, and waits for the broker's acknowledgement.
    ///
    /// # Errors
    /// Fails if the broker does not accept the message, or the connection has ended.
    pub async fn publish_online(&mut self) -> Result<(), DriverError> {
        self.online_at = Some(Instant::now());
        let message = [(self.status.clone(), "online".to_owned())];
        self.publish_acknowledged(&message).await
    }

    /// Repeats `online` if that is due, and then keeps the connection alive for `time`.
    ///
    /// # Errors
    /// Fails if the broker does not accept the status, or the connection has ended.
    pub async fn idle_for(&mut self, time: Duration) -> Result<(), DriverError> {
        if self
            .online_at
            .is_some_and(|at| at.elapsed() >= ONLINE_INTERVAL)
        {
            self.publish_online().await?;
        }

        let keep_alive = async {
            loop {
                self.session.next().await?;
            }
        };
        tokio::time::timeout(time, keep_alive)
            .await
            .unwrap_or(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use mqttbytes::v5::{PubAck, PubAckReason};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
    use tokio::task::JoinHandle;

    /// Simulates a broker that refuses the topic `denied`. Returns the topic and QoS of each
    /// message when the client disconnects.
    async fn serve(mut stream: DuplexStream) -> Vec<String> {
        let mut incoming = BytesMut::new();
        let mut received = vec![];
        while stream.read_buf(&mut incoming).await.unwrap() > 0 {
            let mut responses = BytesMut::new();
            while let Some(request) = packet::take(&mut incoming).unwrap() {
                let Packet::Publish(message) = request else {
                    // PINGRESP.
                    responses.extend_from_slice(&[0xD0, 0]);
                    continue;
                };
                received.push(format!("{} {}", message.topic, message.qos as u8));
                if message.qos == QoS::AtLeastOnce {
                    let reason = if message.topic == "denied" {
                        PubAckReason::NotAuthorized
                    } else {
                        PubAckReason::Success
                    };
                    PubAck {
                        reason,
                        ..PubAck::new(message.pkid)
                    }
                    .write(&mut responses)
                    .unwrap();
                }
            }
            // The client may disconnect before it has read the response to its last ping.
            let _ = stream.write_all(&responses).await;
        }
        received
    }

    fn connect() -> (RetainedPublisher, JoinHandle<Vec<String>>) {
        let (client, broker) = tokio::io::duplex(4096);
        let mut session = BrokerSession::from_stream(Box::new(client), "broker".into(), None);
        session.receive_max = 2;
        let publisher = RetainedPublisher {
            session,
            broker: "broker".into(),
            status: "status".into(),
            accepted: BTreeSet::new(),
            online_at: None,
        };
        (publisher, tokio::spawn(serve(broker)))
    }

    #[tokio::test(start_paused = true)]
    async fn first_message_on_each_topic_is_acknowledged_and_a_refusal_names_the_topic() {
        let (mut publisher, broker) = connect();
        let message = |topic: &str| (topic.to_owned(), "1".to_owned());
        publisher
            .retain(&["a", "b", "c"].map(message))
            .await
            .unwrap();
        publisher.retain(&["a", "d"].map(message)).await.unwrap();
        let error = publisher
            .retain(&[message("denied")])
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("refused the message on denied: not authorized"),
            "{error}"
        );
        drop(publisher);
        assert_eq!(
            broker.await.unwrap(),
            ["a 1", "b 1", "c 1", "d 1", "a 0", "denied 1"]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn online_is_repeated_twice_a_minute() {
        let (mut publisher, broker) = connect();
        publisher.publish_online().await.unwrap();
        for _ in 0..60 {
            publisher.idle_for(Duration::from_secs(1)).await.unwrap();
        }
        drop(publisher);
        assert_eq!(broker.await.unwrap(), ["status 1"; 3]);
    }
}
