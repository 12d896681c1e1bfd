//! Encodes and decodes the frames that are exchanged with a driver process, and converts their
//! messages to and from the bus's types. Does no I/O.

use crate::driver::{ActionReply, ActionStep, ActorState, DriverError, Reading, TransientCause};
use bytes::{Buf as _, BytesMut};
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{BadReason, Name, Value};
use pb::port_failure::Kind as FailureKind;
use pb::value::Kind;
use prost::Message;

#[allow(dead_code, unreachable_pub, clippy::all, reason = "generated")]
pub(super) mod pb {
    include!(concat!(env!("OUT_DIR"), "/labkeeper.v1.rs"));
}
pub(super) use pb::from_driver::Kind as FromDriverKind;
pub(super) use pb::to_driver::Kind as ToDriverKind;

/// The newest protocol version. The previous one is also supported.
pub(super) const PROTOCOL: u32 = 1;
/// The maximum message size. It is three times the size of a push of 1,000 samples with the longest
/// names and strings.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

pub(super) fn frame(message: &impl Message) -> Vec<u8> {
    let body = message.encode_to_vec();
    [
        &u32::try_from(body.len()).unwrap_or(u32::MAX).to_be_bytes()[..],
        &body,
    ]
    .concat()
}

/// Removes the first frame from `incoming`. Returns `None` while the frame is incomplete.
pub(super) fn take(incoming: &mut BytesMut) -> Result<Option<FromDriverKind>, String> {
    let Some(length) = incoming
        .first_chunk()
        .map(|length| u32::from_be_bytes(*length) as usize)
    else {
        return Ok(None);
    };

    if length > MESSAGE_BYTES_MAX {
        return Err(format!(
            "the driver process announced a frame of {length} bytes; only the runtime may write to descriptor 3"
        ));
    }
    if incoming.len() < 4 + length {
        return Ok(None);
    }

    incoming.advance(4);
    let kind = pb::FromDriver::decode(incoming.split_to(length))
        .ok()
        .and_then(|message| message.kind);
    kind.map(Some)
        .ok_or_else(|| "the driver process sent an invalid frame".to_owned())
}

pub(super) fn value(value: &Value) -> pb::Value {
    let kind = match value.clone() {
        Value::Bool(flag) => Kind::Boolean(flag),
        Value::I64(integer) => Kind::Integer(integer),
        Value::U64(integer) => Kind::Unsigned(integer),
        Value::F64(number) => Kind::Number(number),
        Value::Text(text) => Kind::Text(text),
    };
    pb::Value { kind: Some(kind) }
}

/// Returns `None` for no value and for a number that is not finite.
pub(super) fn model_value(value: pb::Value) -> Option<Value> {
    match value.kind? {
        Kind::Boolean(flag) => Some(Value::Bool(flag)),
        Kind::Integer(integer) => Some(Value::I64(integer)),
        Kind::Unsigned(integer) => Some(Value::U64(integer)),
        Kind::Number(number) => number.is_finite().then_some(Value::F64(number)),
        Kind::Text(text) => Some(Value::Text(text)),
    }
}

/// Converts the return value of a method to a reading of a tag of this type.
pub(super) fn reading(returned: pb::Value, value_type: ValueType) -> Reading {
    let Some(value) = model_value(returned) else {
        return Reading::Bad(BadReason::NoValue, "the driver returned no value".into());
    };

    let wrong_type = |reason| {
        Reading::Bad(
            BadReason::Protocol,
            format!("the driver's value does not fit: {reason}; check the tag's type"),
        )
    };
    TagSpec {
        value_type,
        ..TagSpec::default()
    }
    .coerce(&value)
    .map_or_else(wrong_type, Reading::Value)
}

/// Returns the request for one step of an action.
pub(super) fn action_request(write: pb::to_driver::Write, step: &ActionStep) -> ToDriverKind {
    use pb::to_driver::action_request::Step;
    let (step, arguments, actor) = match step {
        ActionStep::Start(start) => (
            Step::Start,
            start.arguments.clone(),
            start.actor.as_ref().map(actor_state),
        ),
        ActionStep::Resume => (Step::Resume, String::new(), None),
        ActionStep::Stop => (Step::Stop, String::new(), None),
    };

    ToDriverKind::Action(pb::to_driver::ActionRequest {
        write: Some(write),
        arguments,
        step: step.into(),
        actor,
    })
}

fn actor_state(state: &ActorState) -> pb::to_driver::ActorState {
    let values = state.values.iter().map(|(tag, kept)| pb::to_driver::Write {
        tag: tag.to_string(),
        value: Some(value(kept)),
        is_safe: false,
    });
    pb::to_driver::ActorState {
        values: values.collect(),
        timeout_ms: state.timeout.as_millis().try_into().unwrap_or(u64::MAX),
    }
}

fn assignment(write: pb::to_driver::Write) -> Option<(Name, Value)> {
    Some((Name::new(&write.tag).ok()?, model_value(write.value?)?))
}

impl From<pb::from_driver::ActionReply> for ActionReply {
    fn from(reply: pb::from_driver::ActionReply) -> Self {
        use pb::from_driver::action_reply::State;
        match reply.state {
            Some(State::Yielded(progress)) => Self::Yielded(progress),
            Some(State::Returned(result)) => {
                match reply.assigned.into_iter().map(assignment).collect() {
                    Some(assigned) => Self::Returned(result, assigned),
                    None => Self::Interrupted(
                        "the driver process sent an invalid assignment".to_owned(),
                    ),
                }
            }
            Some(State::Interrupted(_)) if !reply.deadlock.is_empty() => {
                Self::Deadlocked(reply.deadlock)
            }
            Some(State::Interrupted(reason)) => Self::Interrupted(reason),
            None => Self::Interrupted("the driver process sent an unexpected response".to_owned()),
        }
    }
}

impl From<pb::PortFailure> for DriverError {
    fn from(failure: pb::PortFailure) -> Self {
        match failure.kind() {
            FailureKind::Unreachable => Self::unreachable(failure.message),
            FailureKind::Timeout => Self::timeout(failure.message),
            FailureKind::Refused => Self::Refused {
                narrower_may_work: false,
                message: failure.message,
            },
            FailureKind::Misdeclared => Self::permanent(failure.message),
        }
    }
}

impl From<&DriverError> for pb::PortFailure {
    fn from(error: &DriverError) -> Self {
        let kind = match error {
            DriverError::Transient {
                cause: TransientCause::Timeout,
                ..
            } => FailureKind::Timeout,
            DriverError::Permanent { .. } => FailureKind::Misdeclared,
            DriverError::Refused { .. } => FailureKind::Refused,
            _ => FailureKind::Unreachable,
        };
        Self {
            kind: kind.into(),
            message: error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The tests of the Python runtime check the same bytes, and those of every other message.
    #[test]
    fn golden_frames() {
        let write = pb::to_driver::Write {
            tag: "on".into(),
            value: Some(value(&Value::Bool(true))),
            is_safe: false,
        };
        let request = pb::ToDriver {
            kind: Some(ToDriverKind::Write(write)),
            begin_by: 7,
        };
        assert_eq!(
            frame(&request),
            b"\0\0\0\x0c\x2a\x08\x0a\x02on\x12\x02\x08\x01\x78\x07"
        );
        assert_eq!(
            take(&mut BytesMut::from(&b"\0\0\0\x04\x1a\x02\x10\x05"[..])),
            Ok(Some(FromDriverKind::Done(value(&Value::I64(-3)))))
        );
    }

    #[test]
    fn invalid_frames_are_rejected_immediately() {
        for bytes in [
            &b"hello"[..],
            b"\0\x10\0\x01",
            b"\0\0\0\0",
            b"\0\0\0\x01\xff",
        ] {
            assert!(take(&mut BytesMut::from(bytes)).is_err(), "{bytes:?}");
        }
    }

    #[test]
    fn value_is_checked_against_the_configured_type() {
        let read = |returned, kind| reading(value(&returned), kind);
        assert_eq!(
            read(Value::I64(3), ValueType::F64),
            Reading::Value(Value::F64(3.0))
        );
        assert!(matches!(
            read(Value::F64(f64::NAN), ValueType::F64),
            Reading::Bad(BadReason::NoValue, _)
        ));
        assert!(matches!(
            read(Value::F64(0.5), ValueType::I64),
            Reading::Bad(BadReason::Protocol, _)
        ));
    }

    proptest! {
            #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

            #[test]
            fn frames_decode_the_same_in_chunks_of_any_size(texts in prop::collection::vec(".{0,40}", 0..5), size in 1..50_usize) {
                let sent: Vec<FromDriverKind> = texts.into_iter().map(FromDriverKind::Ended).collect();
                let bytes: Vec<u8> = sent.iter().flat_map(|sent| frame(&pb::FromDriver { kind: Some(sent.clone()) })).collect();
                let mut incoming = BytesMut::new();
    let mut received = vec![];
                for chunk in bytes.chunks(size) {
                    incoming.extend_from_slice(chunk);
                    received.extend(std::iter::from_fn(|| take(&mut incoming).unwrap()));
                }
                prop_assert_eq!(received, sent);
            }
        }
}
