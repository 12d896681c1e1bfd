//! The datagrams of Channel Access: searches for PV names, their replies, and beacons.

use super::message::{HEADER_BYTES, Header, MINOR_VERSION, Message, command, text};
use crate::session::Backend;
use std::net::{Ipv4Addr, SocketAddrV4};

/// The largest datagram that is sent. Older servers receive no more.
const DATAGRAM_BYTES_MAX: usize = 1_024;
/// In a search, this flag tells a server without the PV to stay silent.
const NO_NEGATIVE_REPLY: u16 = 5;
/// In a reply, this address stands for the sender's.
const SENDER: u32 = u32::MAX;

/// Returns the datagrams that search for names. Each name comes with the id that its reply repeats.
pub fn requests<'n>(names: impl Iterator<Item = (u32, &'n str)>) -> Vec<Vec<u8>> {
    let mut datagrams: Vec<Vec<u8>> = vec![];
    for (id, name) in names {
        let length = HEADER_BYTES + (name.len() + 1).next_multiple_of(8);

        let mut datagram = datagrams
            .pop_if(|last| last.len() + length <= DATAGRAM_BYTES_MAX)
            .unwrap_or_default();
        if datagram.is_empty() {
            Header::version().put(&mut datagram);
        }

        Header {
            data_type: NO_NEGATIVE_REPLY,
            count: MINOR_VERSION.into(),
            ..Header::new(command::SEARCH, id, id)
        }
        .put_text(name, &mut datagram);
        datagrams.push(datagram);
    }

    datagrams
}

/// Returns the id of each name that a datagram from `sender` has found, with the address of its
/// server.
pub fn found(datagram: &[u8], sender: Ipv4Addr) -> impl Iterator<Item = (u32, SocketAddrV4)> {
    Message::all(datagram)
        .map(|message| message.header)
        .filter(|header| header.command == command::SEARCH)
        .map(move |header| {
            let address = if header.first == SENDER || header.first == 0 {
                sender
            } else {
                header.first.into()
            };
            (header.second, SocketAddrV4::new(address, header.data_type))
        })
}

/// Returns the reply to a datagram of searches, or `None` if this node answers none of them. `port`
/// is the server's TCP port.
pub fn answer(datagram: &[u8], port: u16, backend: &mut dyn Backend) -> Option<Vec<u8>> {
    let mut reply = vec![];

    // The version message carries a sequence number, from which the client estimates the round
    // trip.
    let version = Message::all(datagram)
        .map(|message| message.header)
        .find(|header| header.command == command::VERSION);
    Header {
        count: MINOR_VERSION.into(),
        ..version.unwrap_or_default()
    }
    .put(&mut reply);

    let empty = reply.len();
    for search in Message::all(datagram).filter(|message| message.header.command == command::SEARCH)
    {
        if backend.answers(&text(search.payload)) {
            reply_header(search.header, port).put_with(2, &mut reply, |out| {
                out.extend_from_slice(&MINOR_VERSION.to_be_bytes())
            });
        }
    }

    (reply.len() > empty).then_some(reply)
}

pub(super) const fn reply_header(search: Header, port: u16) -> Header {
    Header {
        data_type: port,
        ..Header::new(command::SEARCH, SENDER, search.second)
    }
}

/// Returns a beacon, which tells clients that a server is up. `number` counts the beacons.
pub fn beacon(server: SocketAddrV4, number: u32) -> Vec<u8> {
    let mut out = vec![];
    Header {
        data_type: MINOR_VERSION,
        count: server.port().into(),
        ..Header::new(command::BEACON, number, server.ip().to_bits())
    }
    .put(&mut out);
    out
}
