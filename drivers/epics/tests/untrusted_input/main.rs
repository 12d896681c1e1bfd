//! Seeded property tests of the decoders, with well-formed conversations and with mutations of
//! them.

mod exercise;

use exercise::{AnyName, exercise, serve};
use labkeeper_epics::ca::dbr::{Dbr, Form, Native, Received};
use labkeeper_epics::ca::message::{Header, Message, command};
use labkeeper_epics::ca::{CaSession, search};
use labkeeper_epics::pva::PvaSession;
use labkeeper_epics::{Malformed, Session};
use labkeeper_model::Value;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

/// The names that `AnyName` gives a text, an array and a real number.
const TEXT: &str = "e";
const ARRAY: &str = "g";
const REAL: &str = "d";

fn ca_conversation(name: &str, data_type: u16, payload: &[u8]) -> Vec<u8> {
    let mut out = vec![];
    Header::new(command::CREATE_CHANNEL, 9, 13).put_text(name, &mut out);
    for command in [
        command::READ_NOTIFY,
        command::EVENT_ADD,
        command::WRITE,
        command::WRITE_NOTIFY,
        command::EVENT_CANCEL,
    ] {
        let header = Header {
            command,
            data_type,
            count: 1,
            first: 1,
            second: 5,
        };
        header.put_with(payload.len().max(16), &mut out, |out| {
            out.extend_from_slice(payload)
        });
    }
    out
}

fn pva_message(command: u8, payload: &[&[u8]]) -> Vec<u8> {
    let payload = payload.concat();
    [
        &[0xCA, 2, 0x80, command][..],
        &(payload.len() as u32).to_be_bytes(),
        &payload,
    ]
    .concat()
}

/// A big-endian client opens a channel, and starts a blocking put, a get and a monitor. The later
/// two refer to the first one's type.
fn pva_conversation(name: &str, put: &[u8]) -> Vec<u8> {
    let block = b"\xFD\x00\x01\x80\x00\x01\x06record\x80\x00\x01\x08_options\x80\x00\x01\x05block\x60\x04true";
    let key = |id: u8| [0, 0, 0, 1, 0, 0, 0, id];
    let messages = [
        pva_message(1, &[&[0; 8], b"\x02ca\x80\x00\x01\x04user\x60\x03ann"]),
        pva_message(7, &[&[0, 1, 0, 0, 0, 9, name.len() as u8], name.as_bytes()]),
        pva_message(11, &[&key(1), &[0x08], block]),
        pva_message(11, &[&key(1), &[0x00], put]),
        pva_message(10, &[&key(2), b"\x08\xFE\x00\x01\x00"]),
        pva_message(10, &[&key(2), &[0x10]]),
        pva_message(13, &[&key(3), b"\x88\xFE\x00\x01\x00\x00\x00\x00\x02"]),
        pva_message(13, &[&key(3), &[0x44]]),
    ];
    messages.concat()
}

fn mutate(mut bytes: Vec<u8>, changes: &[(Index, u8)]) -> Vec<u8> {
    changes
        .iter()
        .for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
    bytes
}

#[test]
fn oversized_request_is_refused_before_its_payload_arrives() {
    let mut ca = vec![];
    Header::new(command::WRITE, 1, 1).put_with(1 << 20, &mut ca, |_| {});
    let pva = [0xCA, 2, 0, 11, 0, 0, 16, 0];
    let refused = Err(Malformed("a message is too large"));
    assert_eq!(
        CaSession::new(1).receive(&ca[..24], &mut AnyName::default(), &mut vec![]),
        refused
    );
    assert_eq!(
        PvaSession::new([0; 12], 1).receive(&pva, &mut AnyName::default(), &mut vec![]),
        refused
    );
}

#[test]
fn truncated_put_is_never_guessed_at() {
    let mut node = AnyName::default();
    serve(
        &mut PvaSession::new([0; 12], 1),
        &pva_conversation(REAL, &[1, 2, 0x40, 0x45]),
        usize::MAX >> 1,
        &mut node,
    );
    assert!(node.puts.is_empty());
}

#[test]
fn read_returns_the_used_elements_of_an_array_and_cuts_a_text_between_characters() {
    let read = |name, native| {
        let mut input = vec![];
        Header::new(command::CREATE_CHANNEL, 9, 13).put_text(name, &mut input);
        Header {
            data_type: Dbr {
                form: Form::Time,
                native,
            }
            .number(),
            ..Header::new(command::READ_NOTIFY, 1, 5)
        }
        .put(&mut input);
        let out = serve(
            &mut CaSession::new(1),
            &input,
            input.len(),
            &mut AnyName::default(),
        );
        let response =
            Message::all(&out).find(|message| message.header.command == command::READ_NOTIFY)?;
        Some(
            Received::parse(response.header, response.payload)?
                .values()
                .collect::<Vec<_>>(),
        )
    };
    assert_eq!(read(ARRAY, Native::Double), Some(vec![Value::F64(-1.0); 3]));
    assert_eq!(
        read(TEXT, Native::String),
        Some(vec![Value::Text("é".repeat(19))])
    );
    assert_eq!(read(TEXT, Native::Double), None);
}

#[test]
fn types_of_alarm_handlers_are_answered_or_get_only_a_warning() {
    let answer = |data_type: u16| {
        let input = ca_conversation(TEXT, data_type, &[]);
        let out = serve(
            &mut CaSession::new(1),
            &input,
            input.len(),
            &mut AnyName::default(),
        );
        // The lowest three bits of a status are its severity. libca aborts at an error.
        assert!(
            Message::all(&out).all(|message| message.header.command != command::ERROR
                || message.header.second.is_multiple_of(8))
        );
        let response =
            Message::all(&out).find(|message| message.header.command == command::READ_NOTIFY)?;
        Some(response.payload.to_vec())
    };
    assert_eq!([answer(35), answer(36)], [None, None]);
    assert!(
        answer(37)
            .is_some_and(|payload| payload.len() == 48 && payload[8..].starts_with("é".as_bytes()))
    );
    assert!(
        answer(38)
            .is_some_and(|payload| payload.len() == 40 && payload.starts_with(b"labkeeper\0"))
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(35), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn put_arrives_unchanged_over_both_protocols(number in -1e300..1e300_f64) {
        let mut ca = AnyName::default();
        let mut pva = AnyName::default();
        serve(&mut CaSession::new(1), &ca_conversation(REAL, 6, &number.to_be_bytes()), 3, &mut ca);
        serve(&mut PvaSession::new([0; 12], 1), &pva_conversation(REAL, &[&[1, 2][..], &number.to_be_bytes()].concat()), 3, &mut pva);
        let puts: Vec<_> = ca.puts.into_iter().chain(pva.puts).map(|put| (put.value, put.waits)).collect();
        prop_assert_eq!(puts, [false, true, true].map(|waits| (Value::F64(number), waits)));
    }

    #[test]
    fn every_searched_name_is_found_at_the_sender(names in prop::collection::vec("[a-z]{1,60}:d:t", 1..200)) {
        let requests = search::requests((0..).zip(names.iter().map(String::as_str)));
        prop_assert!(requests.iter().all(|datagram| datagram.len() <= 1_024));
        let replies: Vec<_> = requests.iter().filter_map(|datagram| search::answer(datagram, 77, &mut AnyName::default())).collect();
        let found: Vec<_> = replies.iter().flat_map(|reply| search::found(reply, [10, 0, 0, 1].into())).collect();
        let server = std::net::SocketAddrV4::new([10, 0, 0, 1].into(), 77);
        prop_assert_eq!(found, (0..names.len() as u32).map(|id| (id, server)).collect::<Vec<_>>());
    }

    #[test]
    fn mutated_conversations_are_handled(
        name in "[a-g]",
        data_type in 0..40_u16,
        payload in prop::collection::vec(any::<u8>(), 0..500),
        changes in prop::collection::vec(any::<(Index, u8)>(), 0..4),
    ) {
        exercise(&mutate(ca_conversation(&name, data_type, &payload), &changes));
        exercise(&mutate(pva_conversation(&name, &payload[..payload.len() % 20]), &changes));
        exercise(&payload);
    }
}
