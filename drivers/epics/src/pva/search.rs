//! The searches of PVAccess, their responses, and beacons.

use super::Guid;
use super::wire::{Message, NULL, Reader, command, put_message, put_text, put_u32};
use crate::session::{Backend, Malformed};

/// In a search, this flag asks for a response even if no name is found. `pvlist` finds servers in
/// this way.
const RESPONSE_REQUIRED: u8 = 1;
const PROTOCOL: &str = "tcp";

/// Returns the responses to a datagram of searches, each with the client's port. They go only to
/// the sender's own address, whichever address the search names. `port` is the server's TCP port.
pub fn answer(
    mut datagram: &[u8],
    guid: Guid,
    port: u16,
    backend: &mut dyn Backend,
) -> Vec<(u16, Vec<u8>)> {
    let mut responses = vec![];
    while let Ok(Some(message)) = Message::parse(datagram) {
        datagram = &datagram[message.length..];

        let mut out = vec![];
        if message.command == command::SEARCH
            && let Ok(client_port) = respond(message.payload, guid, port, backend, &mut out)
            && !out.is_empty()
        {
            responses.push((client_port, out));
        }
    }

    responses
}

/// Appends the response to one search, if there is one. Returns the port at which the client
/// expects it.
pub(super) fn respond(
    mut search: Reader<'_>,
    guid: Guid,
    port: u16,
    backend: &mut dyn Backend,
    out: &mut Vec<u8>,
) -> Result<u16, Malformed> {
    let sequence = search.u32()?;
    let flags = search.u8()?;
    // Three reserved bytes, and the address for the response.
    search.take(3 + 16)?;
    let client_port = search.u16()?;

    let mut speaks_tcp = false;
    for _ in 0..search.size()? {
        speaks_tcp |= search.text()? == PROTOCOL;
    }

    let mut found = vec![];
    for _ in 0..search.u16()? {
        let id = search.u32()?;
        let name = search.text()?;
        found.extend((speaks_tcp && backend.answers(name)).then_some(id));
    }

    if !found.is_empty() || flags & RESPONSE_REQUIRED != 0 {
        put_message(command::SEARCH_RESPONSE, out, |out| {
            out.extend_from_slice(&guid);
            put_u32(sequence, out);
            put_server(port, out);
            out.push((!found.is_empty()).into());
            out.extend_from_slice(&(found.len() as u16).to_le_bytes());
            found.iter().for_each(|id| put_u32(*id, out));
        });
    }

    Ok(client_port)
}

/// Appends the server's address, port and protocol. The address ::ffff:0.0.0.0 stands for the
/// sender's.
fn put_server(port: u16, out: &mut Vec<u8>) {
    out.extend_from_slice(&std::net::Ipv4Addr::UNSPECIFIED.to_ipv6_mapped().octets());
    out.extend_from_slice(&port.to_le_bytes());
    put_text(PROTOCOL, out);
}

/// Returns a beacon. `number` counts the beacons. Clients search again when `changes` differs from
/// that of the last beacon.
pub fn beacon(guid: Guid, port: u16, number: u32, changes: u16) -> Vec<u8> {
    let mut out = vec![];
    put_message(command::BEACON, &mut out, |out| {
        out.extend_from_slice(&guid);
        out.extend_from_slice(&[0, number as u8]);
        out.extend_from_slice(&changes.to_le_bytes());
        put_server(port, out);
        out.push(NULL);
    });
    out
}
