//! Feeds arbitrary bytes to every decoder of the crate. The property tests and the fuzz target
//! share it.

use labkeeper_epics::ca::dbr::Received;
use labkeeper_epics::ca::message::Message;
use labkeeper_epics::ca::{self, CaSession};
use labkeeper_epics::pva::{self, PvaSession};
use labkeeper_epics::{
    Alarm, Backend, Data, Elements, Kind, Meta, Put, Pv, Rights, Session, Snapshot,
};
use labkeeper_model::site::{ElementType, ValueType};
use labkeeper_model::{Timestamp, Value};
use std::sync::Arc;

/// A node that has every name. The name's first byte selects the type of its PV.
#[derive(Default)]
pub(crate) struct AnyName {
    pub pvs: Vec<Arc<Pv>>,
    pub puts: Vec<Put>,
}

impl Backend for AnyName {
    fn answers(&mut self, name: &str) -> bool {
        labkeeper_epics::name::parse(name, |_, _| true).is_some()
    }

    fn open(&mut self, name: &str) -> Option<Arc<Pv>> {
        let array = Arc::new(Elements {
            element: ElementType::I16,
            bytes: vec![0xFF; 6],
        });
        let states = Meta {
            states: vec!["off".into(), "on".into()],
            ..Meta::plain(Kind::Integer(ValueType::I16))
        };
        let (meta, data) = match name.as_bytes().first()? % 7 {
            0 => (Meta::plain(Kind::Bool), Data::Scalar(Value::Bool(true))),
            1 => (
                Meta::plain(Kind::Integer(ValueType::U64)),
                Data::Scalar(Value::U64(u64::MAX)),
            ),
            2 => (
                Meta {
                    unit: "µµµµ".into(),
                    precision: 15,
                    ..Meta::default()
                },
                Data::Scalar(Value::F64(-1e300)),
            ),
            3 => (
                Meta::plain(Kind::Text),
                Data::Scalar(Value::Text("é".repeat(30))),
            ),
            4 => (
                Meta::plain(Kind::LongText(9)),
                Data::Scalar(Value::Text("é".repeat(30))),
            ),
            5 => (
                Meta::plain(Kind::Array(ElementType::I16, 5)),
                Data::Array(array),
            ),
            _ => (states, Data::Scalar(Value::I64(-1))),
        };
        let snapshot = Snapshot {
            meta: Arc::new(meta),
            data,
            alarm: Alarm::default(),
            time: Timestamp(0),
        };
        self.pvs
            .push(Arc::new(Pv::new(name.to_owned(), true, snapshot)));
        self.pvs.last().cloned()
    }

    fn rights(&mut self, _: &Pv) -> Rights {
        Rights::Write
    }

    fn refresh(&mut self, _: &Pv) {}

    fn put(&mut self, put: Put) {
        let _ = put.pv.snapshot().meta.convert_put(put.value.clone());
        self.puts.push(put);
    }

    fn claim_user(&mut self, _: &str) {}

    fn is_own_driver(&self, _: &str) -> bool {
        false
    }
}

/// Runs a session over the input, which arrives in pieces of `piece` bytes. Returns all that the
/// session sends.
pub(crate) fn serve(
    session: &mut dyn Session,
    input: &[u8],
    piece: usize,
    node: &mut AnyName,
) -> Vec<u8> {
    let mut out = vec![];
    let mut start = 0;
    let mut end = 0;
    session.greet(&mut out);
    loop {
        match session.receive(&input[start..end], node, &mut out) {
            Ok(0) if end < input.len() => end = input.len().min(end + piece),
            Ok(0) | Err(_) => break,
            Ok(length) => start += length,
        }
    }
    for (index, put) in node.puts.iter().enumerate() {
        session.complete(
            put.ticket,
            if index % 2 == 0 {
                Ok(())
            } else {
                Err("é".repeat(400))
            },
            &mut out,
        );
    }
    session.post(&mut out);
    node.pvs.iter().for_each(|pv| pv.close());
    session.review(node, &mut out);
    out
}

/// Checks that no decoder panics, that the sessions send whole messages, and that their output does
/// not depend on how the input is split.
pub(crate) fn exercise(input: &[u8]) {
    let run_ca = |piece| {
        serve(
            &mut CaSession::new(5064),
            input,
            piece,
            &mut AnyName::default(),
        )
    };
    let run_pva = |piece| {
        serve(
            &mut PvaSession::new([7; 12], 5075),
            input,
            piece,
            &mut AnyName::default(),
        )
    };
    let ca_output = run_ca(input.len());
    let pva_output = run_pva(input.len());
    assert_eq!((&ca_output, &pva_output), (&run_ca(7), &run_pva(7)));
    assert_eq!(
        Message::all(&ca_output)
            .map(|message| message.length)
            .sum::<usize>(),
        ca_output.len()
    );
    ca::search::answer(input, 5064, &mut AnyName::default());
    pva::search::answer(input, [7; 12], 5075, &mut AnyName::default());
    ca::search::found(input, [127, 0, 0, 1].into()).for_each(drop);
    for message in Message::all(input) {
        let _ = message.error();
        if let Some(received) = Received::parse(message.header, message.payload) {
            drop((
                received.values().count(),
                received.alarm(),
                received.time(),
                received.properties(),
            ));
        }
    }
}
