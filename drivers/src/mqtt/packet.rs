//! Encodes the client's packets and decodes the broker's. Does no I/O.
//!
//! The codec is `mqttbytes`. It cannot decode a DISCONNECT without properties, nor the refusal of
//! an MQTT 3.1.1 broker, so this module handles these two cases first.

use bytes::BytesMut;
use mqttbytes::v5::{self, Packet};
use mqttbytes::{Error, QoS};
use std::time::Duration;

/// The maximum size of an incoming packet. It is announced to the broker, which drops larger ones.
/// A state message with 10,000 values of 100 bytes fits.
const PACKET_BYTES_MAX: u32 = 1 << 20;
/// A DISCONNECT without a reason code, which means a normal disconnection.
pub(super) const DISCONNECT: [u8; 2] = [0xE0, 0];
/// The keep-alive in seconds. After 1.5 times this, the broker disconnects a silent client and
/// publishes its last will.
pub(super) const KEEP_ALIVE_S: u16 = 4;
/// PINGREQ.
pub(super) const PING: [u8; 2] = [0xC0, 0];
/// Reason codes from this one on are failures.
pub(super) const FAILURE: u8 = 0x80;
/// The reason code for a message without subscribers.
pub(super) const NO_SUBSCRIBERS: u8 = 0x10;

/// Removes the first packet from `incoming`. Returns `None` while the packet is incomplete.
///
/// # Errors
/// Returns why the connection has ended. The text continues a sentence whose subject is the broker.
pub(super) fn take(incoming: &mut BytesMut) -> Result<Option<Packet>, StreamEnd> {
    let invalid = |error| {
        StreamEnd::Invalid(format!(
            "does not speak MQTT 5 ({error:?}); check the port, and whether it requires tls"
        ))
    };
    let disconnected = |code, detail| {
        StreamEnd::Disconnected(format!(
            "closed the connection: {}",
            describe_reason(code, detail)
        ))
    };

    match incoming[..] {
        [0xE0, 0, ..] => return Err(disconnected(0, None)),
        [0xE0, 1, code, ..] => return Err(disconnected(code, None)),
        [0x20, 2, _, _, ..] => {
            return Err(StreamEnd::Invalid(
                "supports only MQTT 3; use an MQTT 5 broker, such as mosquitto 1.6 or later".into(),
            ));
        }
        _ => {}
    }

    // Check for an incomplete packet separately. `read` returns the same error for a complete
    // packet with truncated properties, and has consumed the packet by then.
    if let Err(Error::InsufficientBytes(_)) =
        mqttbytes::check(incoming.iter(), PACKET_BYTES_MAX as usize)
    {
        return Ok(None);
    }

    match v5::read(incoming, PACKET_BYTES_MAX as usize).map_err(invalid)? {
        Packet::Disconnect(disconnect) => Err(disconnected(
            disconnect.reason_code as u8,
            disconnect
                .properties
                .and_then(|properties| properties.reason_string),
        )),
        packet => Ok(Some(packet)),
    }
}

/// The reason why no more packets can be read.
#[derive(Debug, PartialEq)]
pub(super) enum StreamEnd {
    /// The broker sent DISCONNECT.
    Disconnected(String),
    /// The received bytes are not valid MQTT 5.
    Invalid(String),
}

/// Describes a reason code for users, and includes the broker's reason string if there is one.
pub(super) fn describe_reason(code: u8, detail: Option<String>) -> String {
    let meaning = match code {
        0x00 => "normal disconnection",
        0x84 => "MQTT 5 is not supported",
        0x85 => "the client id is not valid",
        0x86 => "bad user name or password",
        0x87 => "not authorized",
        0x88 | 0x89 => "the broker is busy",
        0x8A => "this client is banned",
        0x8B => "the broker is shutting down",
        0x8D => "keep-alive timeout",
        0x8E => "another node has connected with the same client id",
        0x8F | 0x90 => "the topic is not valid",
        0x95 => "the message is too large",
        0x96 | 0x97 | 0x9F => "a quota is exceeded",
        0x9A => "retained messages are not supported",
        0x9B => "QoS 1 is not supported",
        0x9C | 0x9D => "use another server",
        _ => "see the broker's log",
    };

    format!(
        "{meaning} (reason {code:#04x}{})",
        detail.map_or_else(String::new, |detail| format!(", {detail:?}"))
    )
}

/// Encodes CONNECT for a clean session that ends with the connection.
pub(super) fn connect(
    client_id: String,
    login: Option<v5::Login>,
    last_will: Option<v5::LastWill>,
) -> BytesMut {
    let properties = Some(v5::ConnectProperties {
        max_packet_size: Some(PACKET_BYTES_MAX),
        session_expiry_interval: None,
        receive_maximum: None,
        topic_alias_max: None,
        request_response_info: None,
        request_problem_info: None,
        user_properties: vec![],
        authentication_method: None,
        authentication_data: None,
    });

    let connect = v5::Connect {
        keep_alive: KEEP_ALIVE_S,
        clean_session: true,
        login,
        last_will,
        properties,
        ..v5::Connect::new(client_id)
    };
    frame(|out| connect.write(out))
}

/// Encodes SUBSCRIBE at QoS 0, because a session that ends with its connection gains nothing from
/// acknowledgements. The client does not receive its own messages. Only messages that the broker
/// had stored are marked as retained.
pub(super) fn subscribe(id: u16, topics: &[String]) -> BytesMut {
    let filter = |topic: &String| v5::SubscribeFilter {
        path: topic.clone(),
        qos: QoS::AtMostOnce,
        nolocal: true,
        preserve_retain: false,
        retain_forward_rule: v5::RetainForwardRule::OnEverySubscribe,
    };
    frame(|out| {
        v5::Subscribe {
            pkid: id,
            ..v5::Subscribe::new_many(topics.iter().map(filter))
        }
        .write(out)
    })
}

/// Encodes UNSUBSCRIBE.
pub(super) fn unsubscribe(id: u16, topics: &[String]) -> BytesMut {
    frame(|out| {
        v5::Unsubscribe {
            pkid: id,
            filters: topics.to_vec(),
            properties: None,
        }
        .write(out)
    })
}

/// How long the broker keeps a message.
#[derive(Clone, Copy)]
pub(super) enum MessageLifetime {
    /// The broker retains the message for later subscribers.
    Retained,
    /// The message expires after this time, rounded up to seconds.
    Expires(Duration),
}

/// Encodes PUBLISH. With an `id` it uses QoS 1, which the broker acknowledges. Otherwise it uses
/// QoS 0.
pub(super) fn publish(
    id: Option<u16>,
    topic: &str,
    payload: &str,
    lifetime: MessageLifetime,
) -> BytesMut {
    let qos = if id.is_some() {
        QoS::AtLeastOnce
    } else {
        QoS::AtMostOnce
    };

    let mut message = v5::Publish {
        pkid: id.unwrap_or(0),
        ..v5::Publish::new(topic, qos, payload)
    };
    match lifetime {
        MessageLifetime::Retained => message.retain = true,
        MessageLifetime::Expires(after) => {
            message.properties = Some(v5::PublishProperties {
                message_expiry_interval: Some(
                    u32::try_from(after.as_millis().div_ceil(1_000))
                        .unwrap_or(u32::MAX)
                        .max(1),
                ),
                payload_format_indicator: None,
                topic_alias: None,
                response_topic: None,
                correlation_data: None,
                user_properties: vec![],
                subscription_identifiers: vec![],
                content_type: None,
            });
        }
    }

    frame(|out| message.write(out))
}

fn frame(write: impl FnOnce(&mut BytesMut) -> Result<usize, Error>) -> BytesMut {
    let mut frame = BytesMut::new();
    write(&mut frame).expect("packet ids are never 0, and configured texts are far below 256 MB");
    frame
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    #[test]
    fn short_disconnects_and_mqtt_3_brokers_are_recognized() {
        let end = |bytes: &[u8]| take(&mut bytes.into()).unwrap_err();
        for taken_over in [&[0xE0, 1, 0x8E][..], &[0xE0, 2, 0x8E, 0]] {
            assert!(
                matches!(end(taken_over), StreamEnd::Disconnected(message) if message.contains("same client id"))
            );
        }
        assert!(
            matches!(end(&[0x20, 2, 0, 1]), StreamEnd::Invalid(message) if message.contains("MQTT 3"))
        );
        assert!(
            matches!(end(&[0x30, 0xFF, 0xFF, 0xFF, 0x7F]), StreamEnd::Invalid(_)),
            "a packet of 256 MB is rejected immediately"
        );
    }

    #[test]
    fn arbitrary_bytes_give_a_packet_an_error_or_stay_unconsumed() {
        for seed in 0..20_000 {
            let mut rng = StdRng::seed_from_u64(seed);
            // Prefer small numbers, because they are valid lengths and property identifiers.
            let mut bytes: Vec<u8> = (0..rng.random_range(2..24))
                .map(|_| rng.random::<u8>() >> rng.random_range(0..8))
                .collect();
            bytes[0] = rng.random();
            bytes[1] = rng.random_range(0..24);
            let mut incoming = BytesMut::from(&bytes[..]);
            match take(&mut incoming) {
                Ok(None) => assert_eq!(incoming, bytes, "seed {seed}"),
                Ok(Some(_)) => {
                    assert_eq!(incoming, bytes[2 + usize::from(bytes[1])..], "seed {seed}")
                }
                Err(_) => {}
            }
        }
    }
}
