//! The server's side of one PVAccess connection.
//!
//! ```text
//!   validation ─► create a channel ─► init an operation (get, put or monitor) ─► execute it, any number of times ─► destroy it
//! ```

use super::normative::{Selection, put_fields, put_type, read_put};
use super::request::TypeCache;
use super::wire::{
    Message, NULL, Reader, command, control, put_bits, put_control, put_message, put_status,
    put_texts, put_u32,
};
use super::{Guid, search};
use crate::pv::{Changes, Pv};
use crate::session::{
    Backend, CHANNELS_MAX, Channels, Malformed, Put, REQUEST_BYTES_MAX, Requests, Rights, Session,
    Ticket,
};
use labkeeper_model::Value;
use std::sync::Arc;

/// The bits of an operation's subcommand.
const START_OR_STOP: u8 = 0x04;
const INIT: u8 = 0x08;
const DESTROY: u8 = 0x10;
/// In a put, it asks for the current value. In a monitor, it makes [`START_OR_STOP`] a start.
const GET: u8 = 0x40;
/// The client grants a number of further updates.
const ACKNOWLEDGE: u8 = 0x80;
/// The number of types that the server announces it can cache. It is the usual value.
const TYPE_CACHE_SIZE: u16 = 0x7FFF;

#[derive(Debug)]
struct Operation {
    command: u8,
    pv: Arc<Pv>,
    selection: Selection,
    /// Whether a put completes only when the device has followed.
    waits: bool,
    /// Whether a monitor has been started, or a put is in progress.
    is_running: bool,
    /// Counts the puts, so that the outcome of a cancelled one is not taken for that of the next.
    puts: u16,
    /// The number of updates that the client has room for. `None` if it does not use flow control.
    window: Option<u32>,
    /// The version of the PV that was last examined.
    seen: u32,
}

/// One PVAccess connection.
#[derive(Debug)]
pub struct PvaSession {
    guid: Guid,
    /// The server's TCP port.
    port: u16,
    types: TypeCache,
    channels: Channels,
    operations: Requests<Operation>,
    /// The payloads of the segments of an incomplete message.
    segments: Vec<u8>,
}

impl PvaSession {
    pub fn new(guid: Guid, port: u16) -> Self {
        Self {
            guid,
            port,
            types: TypeCache::default(),
            channels: Channels::default(),
            operations: Requests::default(),
            segments: vec![],
        }
    }

    fn handle(
        &mut self,
        command: u8,
        mut request: Reader<'_>,
        backend: &mut dyn Backend,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        match command {
            command::VALIDATION => {
                // The client's buffer size, cache size and priority.
                request.take(8)?;
                request.text()?;

                if !request.bytes.is_empty()
                    && let Some(Value::Text(user)) = self.types.read(&mut request)?.get(&["user"])
                {
                    backend.claim_user(user);
                }

                put_message(command::VALIDATED, out, |out| out.push(NULL));
            }
            command::ECHO => put_message(command, out, |out| out.extend_from_slice(request.bytes)),
            command::SEARCH => drop(search::respond(
                request, self.guid, self.port, backend, out,
            )?),
            command::CREATE_CHANNEL => {
                for _ in 0..request.u16()? {
                    let client_id = request.u32()?;
                    let id = self
                        .channels
                        .open(client_id, request.text()?, backend)
                        .map(|(id, _)| id);

                    put_message(command, out, |out| {
                        [client_id, id.unwrap_or(u32::MAX)]
                            .into_iter()
                            .for_each(|id| put_u32(id, out));
                        put_status(
                            id.map(drop)
                                .ok_or("this node does not serve the PV to this client"),
                            out,
                        );
                    });
                }
            }
            command::DESTROY_CHANNEL => self.destroy_channel(request.u32()?, out),
            command::DESTROY_REQUEST => drop(
                self.operations
                    .entries
                    .remove(&(request.u32()?, request.u32()?)),
            ),
            command::CANCEL_REQUEST => {
                if let Some(operation) = self
                    .operations
                    .entries
                    .get_mut(&(request.u32()?, request.u32()?))
                {
                    operation.is_running = false;
                }
            }
            command::GET_FIELD => {
                let channel = self.channels.entries.get(&request.u32()?);
                let id = request.u32()?;

                put_message(command, out, |out| {
                    put_u32(id, out);
                    put_status(channel.map(drop).ok_or("the channel is not connected"), out);
                    if let Some(channel) = channel {
                        put_type(&channel.pv.snapshot().meta, out);
                    }
                });
            }
            command::GET
            | command::PUT
            | command::MONITOR
            | command::PUT_GET
            | command::ARRAY
            | command::PROCESS
            | command::RPC => {
                let key = (request.u32()?, request.u32()?);
                let subcommand = request.u8()?;

                let response = Response {
                    command,
                    id: key.1,
                    subcommand,
                };

                if subcommand & INIT == 0 {
                    self.execute(key, response, request, backend, out)?;
                } else {
                    self.init(key, response, request, out)?;
                }
            }
            command::ORIGIN_TAG => {}
            _ => return Err(Malformed("a message has an unknown command")),
        }

        Ok(())
    }

    fn destroy_channel(&mut self, id: u32, out: &mut Vec<u8>) {
        self.operations.remove_channel(id);
        if let Some(channel) = self.channels.entries.remove(&id) {
            put_message(command::DESTROY_CHANNEL, out, |out| {
                [id, channel.client_id]
                    .into_iter()
                    .for_each(|id| put_u32(id, out))
            });
        }
    }

    fn init(
        &mut self,
        key: (u32, u32),
        response: Response,
        mut request: Reader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        let Response {
            command,
            subcommand,
            ..
        } = response;
        let response = Response {
            subcommand: INIT,
            ..response
        };

        // The options are read even for a refusal, because they may define a type that a later
        // request refers to.
        let options = self.types.read(&mut request)?;
        let window = (command == command::MONITOR && subcommand & ACKNOWLEDGE != 0)
            .then(|| request.u32())
            .transpose()?;

        let refusal = match (self.channels.entries.get(&key.0), Selection::of(&options)) {
            _ if ![command::GET, command::PUT, command::MONITOR].contains(&command) => {
                "only get, put and monitor are served"
            }
            _ if self.operations.entries.len() >= CHANNELS_MAX => {
                "the connection has too many open operations"
            }
            (None, _) => "the channel is not connected",
            (_, None) => "the PV has none of the requested fields",
            (Some(channel), Some(selection)) => {
                let pv = Arc::clone(&channel.pv);
                let waits = options.is_set("block");

                response.put(Ok(()), out, |out| put_type(&pv.snapshot().meta, out));
                self.operations.entries.insert(
                    key,
                    Operation {
                        command,
                        pv,
                        selection,
                        waits,
                        is_running: false,
                        puts: 0,
                        window,
                        seen: 0,
                    },
                );
                return Ok(());
            }
        };

        response.put(Err(refusal), out, |_| {});
        Ok(())
    }

    fn execute(
        &mut self,
        key: (u32, u32),
        response: Response,
        mut request: Reader<'_>,
        backend: &mut dyn Backend,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        let Response {
            command,
            id,
            subcommand,
        } = response;

        // The channel may have been disconnected while the request was on its way. The client has
        // been told of that.
        let Some(operation) = self
            .operations
            .entries
            .get_mut(&key)
            .filter(|operation| operation.command == command)
        else {
            return Ok(());
        };

        if command == command::MONITOR {
            operation.steer_monitor(subcommand, &mut request)?;
            operation.post(id, out);
        } else if command == command::GET || subcommand & GET != 0 {
            backend.refresh(&operation.pv);
            response.put(Ok(()), out, |out| {
                put_fields(
                    &operation.pv.snapshot(),
                    operation.selection,
                    Changes::ALL,
                    out,
                )
            });
        } else if operation.is_running {
            return Err(Malformed(
                "a put was sent before the previous one of its operation had completed",
            ));
        } else if let Some(value) = read_put(&operation.pv.snapshot().meta, &mut request)? {
            operation.is_running = true;
            operation.puts = operation.puts.wrapping_add(1);

            let ticket = Ticket {
                channel: key.0,
                request: id,
                echo: [subcommand.into(), operation.puts, 0],
            };
            backend.put(Put {
                ticket,
                pv: Arc::clone(&operation.pv),
                value,
                waits: operation.waits,
            });
            // The response and a requested DESTROY wait for `complete`.
            return Ok(());
        } else {
            response.put(
                Err("a put must set the scalar `value`, or `value.index`"),
                out,
                |_| {},
            );
        }

        if subcommand & DESTROY != 0 {
            self.operations.entries.remove(&key);
        }
        Ok(())
    }
}

/// The start of the response to an operation.
#[derive(Clone, Copy)]
struct Response {
    command: u8,
    id: u32,
    subcommand: u8,
}

impl Response {
    fn put(self, outcome: Result<(), &str>, out: &mut Vec<u8>, body: impl FnOnce(&mut Vec<u8>)) {
        put_message(self.command, out, |out| {
            put_u32(self.id, out);
            out.push(self.subcommand);
            put_status(outcome, out);
            body(out);
        });
    }
}

impl Operation {
    fn steer_monitor(&mut self, subcommand: u8, request: &mut Reader<'_>) -> Result<(), Malformed> {
        if subcommand & ACKNOWLEDGE != 0 {
            let granted = request.u32()?;
            self.window = self.window.map(|window| window.saturating_add(granted));
        }

        if subcommand & START_OR_STOP != 0 {
            self.is_running = subcommand & GET != 0;
            // A monitor that starts again must send all its fields, as a new one does.
            self.seen = 0;
        }

        Ok(())
    }

    fn post(&mut self, id: u32, out: &mut Vec<u8>) {
        // Without room in the window, `seen` stays as it is. The next update then has all changes.
        if self.command != command::MONITOR || !self.is_running || self.window == Some(0) {
            return;
        }
        let Some((changes, snapshot)) = self
            .pv
            .changes_since(&mut self.seen)
            .filter(|(changes, _)| self.selection.shows(*changes))
        else {
            return;
        };

        self.window = self.window.map(|window| window - 1);
        put_message(command::MONITOR, out, |out| {
            put_u32(id, out);
            out.push(0);
            put_fields(&snapshot, self.selection, changes, out);
            // No field is marked as having changed more than once.
            put_bits(0, out);
        });
    }
}

impl Session for PvaSession {
    fn greet(&mut self, out: &mut Vec<u8>) {
        put_control(control::SET_BYTE_ORDER, 0, out);
        put_message(command::VALIDATION, out, |out| {
            put_u32(REQUEST_BYTES_MAX as u32, out);
            out.extend_from_slice(&TYPE_CACHE_SIZE.to_le_bytes());
            put_texts(&["anonymous", "ca"], out);
        });
    }

    fn receive(
        &mut self,
        input: &[u8],
        backend: &mut dyn Backend,
        out: &mut Vec<u8>,
    ) -> Result<usize, Malformed> {
        let Some(Message {
            command,
            control,
            is_continued,
            payload,
            length,
        }) = Message::parse(input)?
        else {
            return Ok(0);
        };

        if let Some(number) = control {
            if command == control::ECHO_REQUEST {
                put_control(control::ECHO_RESPONSE, number, out);
            }
        } else if !is_continued && self.segments.is_empty() {
            self.handle(command, payload, backend, out)?;
        } else if self.segments.len() + payload.bytes.len() > REQUEST_BYTES_MAX {
            return Err(Malformed("a message is too large"));
        } else {
            self.segments.extend_from_slice(payload.bytes);
            if !is_continued {
                let bytes = std::mem::take(&mut self.segments);
                self.handle(
                    command,
                    Reader {
                        bytes: &bytes,
                        ..payload
                    },
                    backend,
                    out,
                )?;
            }
        }

        Ok(length)
    }

    fn post(&mut self, out: &mut Vec<u8>) -> bool {
        self.operations
            .post_each(out, |id, operation, out| operation.post(id, out))
    }

    fn review(&mut self, backend: &mut dyn Backend, out: &mut Vec<u8>) {
        let ended = self
            .channels
            .entries
            .iter()
            .filter(|(_, channel)| channel.current_rights(backend) == Rights::None);

        for id in ended.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.destroy_channel(id, out);
        }
    }

    fn complete(&mut self, ticket: Ticket, outcome: Result<(), String>, out: &mut Vec<u8>) {
        let Ticket {
            channel,
            request,
            echo: [subcommand, number, _],
        } = ticket;

        let is_awaited = |operation: &&mut Operation| {
            operation.command == command::PUT && operation.is_running && operation.puts == number
        };
        let Some(operation) = self
            .operations
            .entries
            .get_mut(&(channel, request))
            .filter(is_awaited)
        else {
            return;
        };

        operation.is_running = false;
        let response = Response {
            command: command::PUT,
            id: request,
            subcommand: subcommand as u8,
        };
        response.put(
            outcome.as_ref().copied().map_err(String::as_str),
            out,
            |_| {},
        );

        if response.subcommand & DESTROY != 0 {
            self.operations.entries.remove(&(channel, request));
        }
    }
}
