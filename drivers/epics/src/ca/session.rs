//! The server's side of one Channel Access connection.

use super::dbr::{Dbr, Form, Native, Received};
use super::message::{
    HEADER_BYTES, Header, MAY_READ, MAY_WRITE, Message, command, mask, status, text,
};
use super::{OWN_SITE, search};
use crate::meta::Kind;
use crate::pv::Pv;
use crate::session::{
    Backend, CHANNELS_MAX, Channel, Channels, Malformed, Put, REQUEST_BYTES_MAX, Requests, Rights,
    Session, Ticket,
};
use labkeeper_model::Value;
use std::sync::Arc;

/// The offset of the mask in the payload of a new monitor.
const MASK_OFFSET: usize = 12;
/// The longest text of an error message, in bytes. EPICS base sends no more.
const ERROR_BYTES_MAX: usize = 500;

#[derive(Debug)]
struct Monitor {
    pv: Arc<Pv>,
    dbr: Dbr,
    count: u32,
    mask: u16,
    /// The version of the PV that was last examined.
    seen: u32,
}

/// A request's failure: the status for the client, and a text for its user.
type Refusal = (u32, &'static str);

/// One Channel Access connection.
#[derive(Debug)]
pub struct CaSession {
    /// The server's TCP port.
    port: u16,
    channels: Channels,
    monitors: Requests<Monitor>,
    /// Whether the client has asked for a pause, because it cannot keep up.
    are_events_off: bool,
}

impl CaSession {
    pub fn new(port: u16) -> Self {
        Self {
            port,
            channels: Channels::default(),
            monitors: Requests::default(),
            are_events_off: false,
        }
    }

    fn create_channel(
        &mut self,
        client_id: u32,
        name: &str,
        backend: &mut dyn Backend,
        out: &mut Vec<u8>,
    ) {
        let Some((id, channel)) = self.channels.open(client_id, name, backend) else {
            return Header::new(command::CREATE_CHANNEL_FAILED, client_id, 0).put(out);
        };

        put_rights(channel, out);

        let (native, count) = Native::of(&channel.pv.snapshot().meta);
        Header {
            data_type: native as u16,
            count,
            ..Header::new(command::CREATE_CHANNEL, client_id, id)
        }
        .put(out);
    }

    /// Returns the PV and the type that a request names.
    fn target(&self, request: Header) -> Result<(Arc<Pv>, Dbr), Refusal> {
        let channel = self
            .channels
            .entries
            .get(&request.first)
            .ok_or((status::BAD_CHANNEL, "the channel is not connected"))?;

        // libca aborts its program at ECA_BADTYPE. These two statuses are only warnings.
        let failed = if matches!(request.command, command::WRITE | command::WRITE_NOTIFY) {
            status::PUT_FAILED
        } else {
            status::GET_FAILED
        };
        let dbr = Dbr::from_number(request.data_type)
            .ok_or((failed, "only the DBR types 0 to 34, 37 and 38 are served"))?;

        if request.count > Native::of(&channel.pv.snapshot().meta).1 {
            return Err((status::BAD_COUNT, "the PV has fewer elements"));
        }

        Ok((Arc::clone(&channel.pv), dbr))
    }

    fn read(
        &self,
        request: Header,
        backend: &mut dyn Backend,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let (pv, dbr) = self.target(request)?;
        backend.refresh(&pv);

        let response = dbr.put_response(
            Header {
                first: status::NORMAL,
                ..request
            },
            &pv.snapshot(),
            out,
        );
        response.map_err(|status| (status, "the value cannot be sent in this type"))
    }

    fn add_monitor(&mut self, request: Message<'_>, out: &mut Vec<u8>) -> Result<(), Refusal> {
        let (pv, dbr) = self.target(request.header)?;
        let mask = request
            .payload
            .get(MASK_OFFSET..)
            .and_then(<[u8]>::first_chunk)
            .map(|bytes| u16::from_be_bytes(*bytes));

        let mask = mask
            .filter(|_| self.monitors.entries.len() < CHANNELS_MAX)
            .ok_or((status::ADD_FAILED, "no mask, or too many monitors"))?;

        let Header {
            count,
            first,
            second,
            ..
        } = request.header;
        let mut monitor = Monitor {
            pv,
            dbr,
            count,
            mask,
            seen: 0,
        };

        // During a pause, the first update waits. It is sent later, because `seen` is still 0.
        if !self.are_events_off {
            monitor.post(second, out);
        }

        self.monitors.entries.insert((first, second), monitor);
        Ok(())
    }

    fn write(&self, request: Message<'_>, backend: &mut dyn Backend) -> Result<(), Refusal> {
        let Header {
            command,
            data_type,
            count,
            first,
            second,
        } = request.header;
        let (pv, dbr) = self.target(request.header)?;

        let received =
            Received::parse(request.header, request.payload).filter(|_| dbr.form == Form::Plain);
        let received =
            received.ok_or((status::PUT_FAILED, "a put takes a value of a plain type"))?;

        let value = match pv.snapshot().meta.kind {
            Kind::LongText(_) if dbr.native == Native::Char => Value::Text(text(received.elements)),
            _ => received
                .values()
                .next()
                .filter(|_| count == 1)
                .ok_or((status::BAD_COUNT, "a put takes one value"))?,
        };

        let ticket = Ticket {
            channel: first,
            request: second,
            echo: [command, data_type, count as u16],
        };
        backend.put(Put {
            ticket,
            pv,
            value,
            waits: command == command::WRITE_NOTIFY,
        });
        Ok(())
    }

    fn refuse(&self, request: Header, status: u32, reason: &str, out: &mut Vec<u8>) {
        // The client waits for the response to this request, which has a field for the status.
        if request.command == command::WRITE_NOTIFY {
            return Header {
                first: status,
                ..request
            }
            .put(out);
        }

        let client_id = self
            .channels
            .entries
            .get(&request.first)
            .map_or(u32::MAX, |channel| channel.client_id);

        let reason = &reason[..reason.floor_char_boundary(ERROR_BYTES_MAX)];
        Header::new(command::ERROR, client_id, status).put_with(
            HEADER_BYTES + reason.len() + 1,
            out,
            |out| {
                // A larger count would need the extended header, and the payload has no room for
                // it.
                Header {
                    count: request.count.min(0xFFFE),
                    ..request
                }
                .put(out);
                out.extend_from_slice(reason.as_bytes());
            },
        );
    }
}

impl Monitor {
    fn post(&mut self, id: u32, out: &mut Vec<u8>) {
        let is_first = self.seen == 0;
        let Some((changes, snapshot)) = self.pv.changes_since(&mut self.seen) else {
            return;
        };

        let events = [
            (changes.value, mask::VALUE | mask::ARCHIVE),
            (changes.alarm, mask::ALARM),
            (changes.properties, mask::PROPERTY),
        ];

        // The protocol sends the current value to a new monitor, whatever its mask is.
        if is_first
            || events
                .iter()
                .any(|(has_happened, bits)| *has_happened && self.mask & bits != 0)
        {
            let header = Header {
                data_type: self.dbr.number(),
                count: self.count,
                ..Header::new(command::EVENT_ADD, status::NORMAL, id)
            };
            if let Err(status) = self.dbr.put_response(header, &snapshot, out) {
                self.dbr.put_failure(
                    Header {
                        first: status,
                        ..header
                    },
                    out,
                );
            }
        }
    }
}

fn put_rights(channel: &Channel, out: &mut Vec<u8>) {
    let bits = if channel.rights == Rights::Write {
        MAY_READ | MAY_WRITE
    } else {
        MAY_READ
    };
    Header::new(command::ACCESS_RIGHTS, channel.client_id, bits).put(out);
}

impl Session for CaSession {
    fn greet(&mut self, out: &mut Vec<u8>) {
        Header::version().put(out);
    }

    fn receive(
        &mut self,
        input: &[u8],
        backend: &mut dyn Backend,
        out: &mut Vec<u8>,
    ) -> Result<usize, Malformed> {
        let Some(message) = Message::parse(input, REQUEST_BYTES_MAX)? else {
            return Ok(0);
        };

        let header = message.header;
        let mut outcome = Ok(());
        match header.command {
            command::VERSION => {}
            command::ECHO | command::READ_SYNC => header.put(out),
            command::CLIENT_NAME => backend.claim_user(&text(message.payload)),
            command::HOST_NAME if backend.is_own_driver(&text(message.payload)) => {
                self.refuse(header, status::INTERNAL, OWN_SITE, out);
                return Err(Malformed("the client is a driver of this site"));
            }
            command::HOST_NAME => {}
            command::SEARCH if backend.answers(&text(message.payload)) => {
                search::reply_header(header, self.port).put(out)
            }
            command::SEARCH => {}
            command::CREATE_CHANNEL => {
                self.create_channel(header.first, &text(message.payload), backend, out)
            }
            command::CLEAR_CHANNEL => {
                self.monitors.remove_channel(header.first);
                if self.channels.entries.remove(&header.first).is_some() {
                    header.put(out);
                }
            }
            command::READ_NOTIFY => outcome = self.read(header, backend, out),
            command::EVENT_ADD => outcome = self.add_monitor(message, out),
            command::EVENT_CANCEL => {
                if self
                    .monitors
                    .entries
                    .remove(&(header.first, header.second))
                    .is_some()
                {
                    // The protocol confirms the end of a monitor with an update without a payload.
                    Header {
                        command: command::EVENT_ADD,
                        ..header
                    }
                    .put(out);
                }
            }
            command::EVENTS_OFF => self.are_events_off = true,
            command::EVENTS_ON => {
                self.are_events_off = false;
                self.post(out);
            }
            command::WRITE | command::WRITE_NOTIFY => outcome = self.write(message, backend),
            _ => return Err(Malformed("a message has an unknown command")),
        }

        if let Err((status, reason)) = outcome {
            self.refuse(header, status, reason, out);
        }

        Ok(message.length)
    }

    fn post(&mut self, out: &mut Vec<u8>) -> bool {
        self.are_events_off
            || self
                .monitors
                .post_each(out, |id, monitor, out| monitor.post(id, out))
    }

    fn review(&mut self, backend: &mut dyn Backend, out: &mut Vec<u8>) {
        self.channels.entries.retain(|id, channel| {
            let rights = channel.current_rights(backend);
            if rights == Rights::None {
                self.monitors.remove_channel(*id);
                Header::new(command::SERVER_DISCONNECT, channel.client_id, 0).put(out);
            } else if std::mem::replace(&mut channel.rights, rights) != rights {
                put_rights(channel, out);
            }

            rights != Rights::None
        });
    }

    fn complete(&mut self, ticket: Ticket, outcome: Result<(), String>, out: &mut Vec<u8>) {
        let Ticket {
            channel,
            request,
            echo: [command, data_type, count],
        } = ticket;
        let request = Header {
            command,
            data_type,
            count: count.into(),
            first: channel,
            second: request,
        };

        match outcome {
            _ if !self.channels.entries.contains_key(&channel) => {}
            // The protocol has no response to a plain write that succeeds.
            Ok(()) if command == command::WRITE => {}
            Ok(()) => Header {
                first: status::NORMAL,
                ..request
            }
            .put(out),
            Err(reason) => self.refuse(request, status::PUT_FAILED, &reason, out),
        }
    }
}
