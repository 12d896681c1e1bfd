//! The connection to one Channel Access server, with one channel for each PV name.
//!
//! Each request for a channel has a new id, which its monitor also uses. caproto refuses an id that
//! has failed once.

use super::locate::Searcher;
use crate::buffered::BufferedStream;
use crate::driver::{DriverError, WriteError};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::undelivered::Undelivered;
use crate::variable::no_response;
use bytes::{Buf as _, Bytes};
use labkeeper_epics::ca::dbr::{Dbr, Form, Native, VALUE_BYTES_MAX};
use labkeeper_epics::ca::message::{
    Header, MAY_READ, MAY_WRITE, MINOR_VERSION, Message, command, mask, status,
};
use labkeeper_epics::ca::{OWN_SITE, driver_host_name};
use labkeeper_model::BadReason;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The pause before the PVs that the server lacks are requested again. It doubles from the first
/// value, by which a gateway has found a PV, to the second, at which a wrong name costs nothing.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// The most monitor updates that wait for the bus. Older ones are dropped, which raises an alarm.
const EVENTS_MAX: usize = 10_000;
/// How many other PVs are read when no PV of a batch is answered. One or two of them may belong to
/// the same hung IOC.
const CHECKED_PVS_MAX: usize = 8;
/// The user name that is claimed. An IOC's access rules can name it.
const USER: &str = "labkeeper";

/// A channel that the server has created.
#[derive(Clone, Copy, Debug)]
pub(super) struct Connected {
    server_id: u32,
    pub native: Native,
    /// The most elements that the PV can have.
    pub count: u32,
}

#[derive(Debug)]
pub(super) struct Channel {
    pub name: String,
    /// Whether the channel gets a monitor.
    pub monitor: bool,
    pub connected: Option<Connected>,
    /// Whether the server has not yet answered the request to create the channel.
    is_pending: bool,
    rights: u32,
}

impl Channel {
    pub(super) const fn new(name: String, monitor: bool) -> Self {
        Self {
            name,
            monitor,
            connected: None,
            is_pending: false,
            rights: MAY_READ | MAY_WRITE,
        }
    }

    pub(super) const fn is_writable(&self) -> bool {
        self.rights & MAY_WRITE != 0
    }

    /// Returns the most elements that the PV can have.
    pub(super) fn count(&self) -> u32 {
        self.connected.map_or(1, |connected| connected.count)
    }

    pub(super) fn missing(&self) -> String {
        format!("the server has no PV {}; check pv and address", self.name)
    }
}

/// A value with its header, or the reason why the server has sent none.
pub(super) type Response = Result<(Header, Bytes), (BadReason, String)>;

/// A message that answers a request.
enum Answer {
    Read(u32, Response),
    WriteRefused(String),
}

pub(super) struct Circuit {
    stream: BufferedStream,
    /// `None` behind a gate, which carries only TCP.
    searcher: Option<Searcher>,
    pub channels: Vec<Channel>,
    /// The updates of monitors that have not been taken yet, each with its channel.
    pub events: VecDeque<(usize, Response)>,
    /// The number of updates that each channel has lost from that queue.
    pub dropped_events: BTreeMap<usize, u64>,
    pub undelivered: Undelivered<usize>,
    /// The channels whose monitor the server has refused, each with the reason.
    pub refused_monitors: BTreeMap<usize, String>,
    pub have_refusals_changed: bool,
    /// The channels whose reads are not answered, each with the id and the time of its last
    /// request. No read waits for them.
    unanswered: BTreeMap<usize, (u32, Instant)>,
    /// The bytes of an oversized value that have yet to be discarded.
    bytes_to_skip: usize,
    /// The server's minor version, once it has sent that.
    version: Option<u32>,
    pending_channels: usize,
    next_request: u32,
    /// The position of each pending or connected channel, by its id.
    positions: BTreeMap<u32, usize>,
    next_id: u32,
    retry_at: Instant,
    retry_pause: Duration,
}

impl Drop for Circuit {
    fn drop(&mut self) {
        self.events
            .iter()
            .for_each(|(channel, _)| self.undelivered.add(*channel, 1));
        self.dropped_events
            .iter()
            .for_each(|(channel, count)| self.undelivered.add(*channel, *count));
    }
}

impl Circuit {
    /// Finds the server, connects, and creates the channels. `site` identifies this site to its own
    /// servers.
    pub(super) async fn open(
        link: &Link,
        site: u32,
        channels: Vec<Channel>,
        wait: Duration,
    ) -> Result<Self, DriverError> {
        let mut link = link.clone();
        let mut searcher = None;
        if link.gate.is_none() {
            let names: Vec<&str> = channels
                .iter()
                .map(|channel| channel.name.as_str())
                .collect();
            link.address = searcher
                .insert(Searcher::open(&link.address, link.source).await?)
                .locate(&names)
                .await?
                .to_string();
        }

        let mut stream = BufferedStream::new(link.open().await?);
        Header::version().put(&mut stream.output);
        Header::new(command::CLIENT_NAME, 0, 0).put_text(USER, &mut stream.output);
        Header::new(command::HOST_NAME, 0, 0).put_text(&driver_host_name(site), &mut stream.output);

        let events = VecDeque::new();
        let retry_at = Instant::now();
        let mut circuit = Self {
            stream,
            searcher,
            channels,
            events,
            dropped_events: BTreeMap::new(),
            undelivered: Undelivered::default(),
            refused_monitors: BTreeMap::new(),
            have_refusals_changed: true,
            unanswered: BTreeMap::new(),
            bytes_to_skip: 0,
            version: None,
            pending_channels: 0,
            next_request: 0,
            positions: BTreeMap::new(),
            next_id: 0,
            retry_at,
            retry_pause: RETRY_PAUSE_MIN,
        };

        circuit.create_channels(wait).await?;
        Ok(circuit)
    }

    /// Requests the missing channels, and waits for the server's answers.
    pub(super) async fn create_channels(&mut self, wait: Duration) -> Result<(), DriverError> {
        let requested_earlier = self.pending_channels;
        self.request_missing_channels();

        let until = Instant::now() + wait;
        while self.pending_channels > requested_earlier || self.version.is_none() {
            match timeout_at(until, self.step()).await {
                Ok(step) => drop(step?),
                // A gateway delays its answer for a PV that it has not found.
                Err(_) if self.version.is_some() => break,
                Err(_) => return Err(no_response(wait)),
            }
        }

        Ok(())
    }

    /// Changes to a new list of channels. `kept` has the old and the new position of those that
    /// stay. The others are cleared.
    pub(super) fn replace_channels(
        &mut self,
        channels: Vec<Channel>,
        kept: &BTreeMap<usize, usize>,
    ) {
        let mut old = std::mem::replace(&mut self.channels, channels);
        for (id, from) in std::mem::take(&mut self.positions) {
            if let Some(&to) = kept.get(&from) {
                std::mem::swap(&mut self.channels[to], &mut old[from]);
                self.positions.insert(id, to);
            } else if let Some(connected) = old[from].connected {
                if old[from].monitor && !self.refused_monitors.contains_key(&from) {
                    self.request(command::EVENT_CANCEL, connected, Form::Time, id)
                        .put(&mut self.stream.output);
                }
                Header::new(command::CLEAR_CHANNEL, connected.server_id, id)
                    .put(&mut self.stream.output);
            }
        }

        self.pending_channels = self
            .channels
            .iter()
            .filter(|channel| channel.is_pending)
            .count();

        self.unanswered = self
            .unanswered
            .iter()
            .filter_map(|(from, request)| Some((*kept.get(from)?, *request)))
            .collect();
        self.dropped_events = self
            .dropped_events
            .iter()
            .filter_map(|(from, count)| Some((*kept.get(from)?, *count)))
            .collect();
        self.events = self
            .events
            .drain(..)
            .filter_map(|(from, event)| Some((*kept.get(&from)?, event)))
            .collect();
        self.refused_monitors = self
            .refused_monitors
            .iter()
            .filter_map(|(from, reason)| Some((*kept.get(from)?, reason.clone())))
            .collect();

        self.retry_pause = RETRY_PAUSE_MIN;
    }

    /// Closes the connection in order. The server then frees all channels.
    pub(super) async fn shut_down(&mut self) {
        self.stream.shut_down().await;
    }

    fn request_missing_channels(&mut self) {
        self.retry_at = Instant::now() + self.retry_pause;
        let is_complete = self
            .channels
            .iter()
            .all(|channel| channel.connected.is_some());
        self.retry_pause = if is_complete {
            RETRY_PAUSE_MIN
        } else {
            RETRY_PAUSE_MAX.min(2 * self.retry_pause)
        };

        for (position, channel) in self
            .channels
            .iter_mut()
            .enumerate()
            .filter(|(_, channel)| channel.connected.is_none() && !channel.is_pending)
        {
            let id = self.next_id;
            self.next_id = id.wrapping_add(1);
            self.positions.insert(id, position);
            Header::new(command::CREATE_CHANNEL, id, MINOR_VERSION.into())
                .put_text(&channel.name, &mut self.stream.output);
            channel.is_pending = true;
            self.pending_channels += 1;
        }
    }

    /// Waits for the updates of monitors, and meanwhile retries the missing channels. Cancel safe.
    pub(super) async fn wait_for_events(&mut self) -> Result<(), DriverError> {
        while self.events.is_empty() && !self.have_refusals_changed {
            if Instant::now() >= self.retry_at {
                let missing = (0..)
                    .zip(&self.channels)
                    .filter(|(_, channel)| channel.connected.is_none());
                if let Some(searcher) = &self.searcher {
                    searcher.send(missing.map(|(id, channel)| (id, channel.name.as_str())));
                }
                self.request_missing_channels();
            }

            timeout_at(self.retry_at, self.step())
                .await
                .unwrap_or(Ok(None))?;
        }

        Ok(())
    }

    /// Reads channels in one batch. After an error, the connection must be dropped.
    pub(super) async fn read(
        &mut self,
        channels: &[usize],
        form: Form,
        wait: Duration,
    ) -> Result<Vec<Response>, DriverError> {
        self.read_of_device(channels, 0..0, form, wait).await
    }

    /// Like [`Self::read`]. A gateway does not answer for a PV whose IOC hangs. If no answer has
    /// come after half of `wait`, some other channels of the `device` are therefore read. An answer
    /// for one of them shows that the device works.
    pub(super) async fn read_of_device(
        &mut self,
        channels: &[usize],
        device: Range<usize>,
        form: Form,
        wait: Duration,
    ) -> Result<Vec<Response>, DriverError> {
        let first = self.next_request;
        let mut responses: Vec<_> = channels
            .iter()
            .map(|position| self.request_read(*position, form, wait))
            .collect();
        let requested = responses
            .iter()
            .filter(|response| response.is_none())
            .count();
        let mut answered = self
            .collect(first, &mut responses, requested, wait / 2)
            .await?;

        let is_silent = answered == 0
            && (requested > 0
                || channels
                    .iter()
                    .any(|position| self.unanswered.contains_key(position)));
        if is_silent {
            let others = device.filter(|position| {
                !channels.contains(position) && !self.unanswered.contains_key(position)
            });
            for other in others
                .filter_map(|position| self.channels[position].connected)
                .take(CHECKED_PVS_MAX)
            {
                Header {
                    count: 1,
                    ..self.request(command::READ_NOTIFY, other, form, self.next_request)
                }
                .put(&mut self.stream.output);
                self.next_request = self.next_request.wrapping_add(1);
                responses.push(None);
            }
        }

        let (count, rest) = if requested == 0 {
            (usize::from(is_silent), wait)
        } else {
            (
                responses
                    .iter()
                    .filter(|response| response.is_none())
                    .count(),
                wait / 2,
            )
        };
        answered += self.collect(first, &mut responses, count, rest).await?;
        if is_silent && answered == 0 {
            return Err(no_response(wait));
        }

        let finish = |(offset, (position, response)): (u32, (&usize, Option<Response>))| {
            response.unwrap_or_else(|| {
                self.unanswered
                    .insert(*position, (first.wrapping_add(offset), Instant::now()));
                unanswered(wait)
            })
        };
        Ok((0..)
            .zip(channels.iter().zip(responses))
            .map(finish)
            .collect())
    }

    /// Requests the value of a channel under the next id. Returns the result at once if no answer
    /// is to be awaited.
    fn request_read(&mut self, position: usize, form: Form, wait: Duration) -> Option<Response> {
        let id = self.next_request;
        let channel = &self.channels[position];
        self.next_request = id.wrapping_add(1);

        let Some(connected) = channel.connected else {
            return Some(Err((BadReason::Configuration, channel.missing())));
        };
        if channel.rights & MAY_READ == 0 {
            return Some(Err(failure(status::NO_READ_ACCESS, "")));
        }

        if self
            .unanswered
            .get(&position)
            .is_none_or(|(_, at)| at.elapsed() >= wait)
        {
            self.request(command::READ_NOTIFY, connected, form, id)
                .put(&mut self.stream.output);
            self.unanswered
                .entry(position)
                .and_modify(|request| *request = (id, Instant::now()));
        }

        self.unanswered
            .contains_key(&position)
            .then(|| unanswered(wait))
    }

    /// Waits for up to `count` missing responses, whose ids start at `first`. Returns how many have
    /// arrived within `wait`.
    async fn collect(
        &mut self,
        first: u32,
        responses: &mut [Option<Response>],
        count: usize,
        wait: Duration,
    ) -> Result<usize, DriverError> {
        let mut arrived = 0;
        let collect = async {
            while arrived < count {
                if let Some(Answer::Read(id, response)) = self.step().await?
                    && let Some(place @ None) = responses.get_mut(id.wrapping_sub(first) as usize)
                {
                    *place = Some(response);
                    arrived += 1;
                }
            }
            Ok::<_, DriverError>(())
        };

        timeout(wait, collect).await.unwrap_or(Ok(()))?;
        Ok(arrived)
    }

    /// Returns the header that requests a channel's value. From version 13 on, a count of 0 asks
    /// for the elements that are in use.
    fn request(&self, command: u16, channel: Connected, form: Form, id: u32) -> Header {
        let count = if channel.count > 1 && self.version >= Some(13) {
            0
        } else {
            channel.count
        };

        Header {
            command,
            data_type: Dbr {
                form,
                native: channel.native,
            }
            .number(),
            count,
            first: channel.server_id,
            second: id,
        }
    }

    /// Writes elements of the channel's own type. A read follows in the same frame, so the server
    /// reports a refusal before it answers the read. WRITE_NOTIFY is never used: an IOC queues it
    /// behind another client's, and may apply it after the lease has ended. Returns the response to
    /// that read.
    pub(super) async fn write(
        &mut self,
        channel: Connected,
        elements: &[u8],
        permit: &SendPermit,
    ) -> Result<Response, WriteError> {
        let id = self.next_request;
        let mut frame = vec![];
        self.next_request = id.wrapping_add(1);

        let write = Header {
            count: (elements.len() / channel.native.size()) as u32,
            ..self.request(command::WRITE, channel, Form::Plain, id)
        };
        write.put_with(elements.len(), &mut frame, |frame| {
            frame.extend_from_slice(elements)
        });
        Header {
            count: 1,
            ..self.request(command::READ_NOTIFY, channel, Form::Time, id)
        }
        .put(&mut frame);

        self.stream.send_guarded(&frame, permit).await?;
        loop {
            match self.step().await.map_err(WriteError::MayHaveReached)? {
                Some(Answer::WriteRefused(reason)) => {
                    return Err(WriteError::Refused(DriverError::Refused {
                        narrower_may_work: false,
                        message: reason,
                    }));
                }
                Some(Answer::Read(answered, response)) if answered == id => return Ok(response),
                _ => {}
            }
        }
    }

    /// Handles one received message, or else waits for more bytes. Cancel safe.
    async fn step(&mut self) -> Result<Option<Answer>, DriverError> {
        let invalid = |reason: &str| {
            DriverError::protocol(format!(
                "the server does not follow Channel Access: {reason}; check address"
            ))
        };

        let skipped = self.bytes_to_skip.min(self.stream.input.len());
        self.stream.input.advance(skipped);
        self.bytes_to_skip -= skipped;

        if let Some((header, start, size)) = Header::parse(&self.stream.input)
            && header.command == command::READ_NOTIFY
            && size > VALUE_BYTES_MAX
        {
            self.bytes_to_skip = start.saturating_add(size);
            let message = format!("the value is larger than {} MiB", VALUE_BYTES_MAX >> 20);
            return Ok(Some(Answer::Read(
                header.second,
                Err((BadReason::Protocol, message)),
            )));
        }

        let Some(message) = Message::parse(&self.stream.input, VALUE_BYTES_MAX)
            .map_err(|malformed| invalid(malformed.0))?
        else {
            return self.stream.transfer().await.map(|()| None);
        };

        let header = message.header;
        let size = message.payload.len();
        let length = message.length;
        self.stream.input.advance(length - size);
        let payload = self.stream.input.split_to(size).freeze();
        let value = || {
            if header.first == status::NORMAL {
                Ok((header, payload.clone()))
            } else {
                Err(failure(header.first, ""))
            }
        };

        match header.command {
            command::VERSION => self.version = Some(header.count),
            command::READ_NOTIFY => {
                self.unanswered.retain(|_, (id, _)| *id != header.second);
                return Ok(Some(Answer::Read(header.second, value())));
            }
            command::EVENT_ADD => self.queue_event(header.second, value()),
            command::ERROR => {
                let (request, text) = Message {
                    header,
                    payload: &payload,
                    length,
                }
                .error()
                .ok_or_else(|| invalid("an error is cut"))?;
                return self.handle_error(request, header.second, &text);
            }
            command::ACCESS_RIGHTS
            | command::CREATE_CHANNEL
            | command::CREATE_CHANNEL_FAILED
            | command::SERVER_DISCONNECT => {
                self.update_channel(header)
                    .ok_or_else(|| invalid("it names an unknown type"))?;
            }
            command::ECHO | command::EVENT_CANCEL | command::CLEAR_CHANNEL => {}
            _ => return Err(invalid("a message has an unknown command")),
        }

        Ok(None)
    }

    /// Returns the position of the channel with this monitor.
    fn monitored(&self, id: u32) -> Option<usize> {
        self.positions
            .get(&id)
            .copied()
            .filter(|position| self.channels[*position].monitor)
    }

    fn queue_event(&mut self, id: u32, response: Response) {
        if let Some(channel) = self.monitored(id) {
            self.have_refusals_changed |= self.refused_monitors.remove(&channel).is_some();
            if self.events.len() >= EVENTS_MAX
                && let Some((oldest, _)) = self.events.pop_front()
            {
                *self.dropped_events.entry(oldest).or_default() += 1;
            }

            // A payload keeps its whole receive buffer in memory, so a queued one is copied.
            self.events.push_back((
                channel,
                response.map(|(header, payload)| (header, Bytes::copy_from_slice(&payload))),
            ));
        }
    }

    fn handle_error(
        &mut self,
        request: Header,
        status: u32,
        text: &str,
    ) -> Result<Option<Answer>, DriverError> {
        match request.command {
            command::READ_NOTIFY => Ok(Some(Answer::Read(
                request.second,
                Err(failure(status, text)),
            ))),
            command::WRITE => Ok(Some(Answer::WriteRefused(failure(status, text).1))),
            command::HOST_NAME if text == OWN_SITE => Err(DriverError::permanent(format!(
                "{OWN_SITE}; use the published tag itself"
            ))),
            command::EVENT_ADD => {
                if let Some(channel) = self.monitored(request.second) {
                    self.refused_monitors
                        .insert(channel, failure(status, text).1);
                    self.have_refusals_changed = true;
                }
                Ok(None)
            }
            command::EVENT_CANCEL | command::CLEAR_CHANNEL => Ok(None),
            _ => Err(DriverError::protocol(failure(status, text).1)),
        }
    }

    fn update_channel(&mut self, header: Header) -> Option<()> {
        // The channel may have been removed from the configuration.
        let Some(&position) = self.positions.get(&header.first) else {
            return Some(());
        };

        let channel = &mut self.channels[position];
        if header.command == command::ACCESS_RIGHTS {
            channel.rights = header.second;
            return Some(());
        }

        self.pending_channels -= usize::from(std::mem::take(&mut channel.is_pending));
        channel.connected = None;
        self.unanswered.remove(&position);

        if header.command == command::CREATE_CHANNEL {
            let connected = Connected {
                server_id: header.second,
                native: Dbr::from_number(header.data_type)?.native,
                count: header.count,
            };
            channel.connected = Some(connected);
            if channel.monitor {
                let subscribe =
                    self.request(command::EVENT_ADD, connected, Form::Time, header.first);
                subscribe.put_with(16, &mut self.stream.output, |out| {
                    // Three unused numbers come before the mask.
                    out.extend(
                        [0; 12]
                            .into_iter()
                            .chain((mask::VALUE | mask::ALARM).to_be_bytes()),
                    );
                });
            }
        } else {
            self.positions.remove(&header.first);
        }

        Some(())
    }
}

fn unanswered(wait: Duration) -> Response {
    Err((
        BadReason::Timeout,
        format!("the server responds, but not for this PV within {wait:?}; check its IOC"),
    ))
}

fn failure(status: u32, text: &str) -> (BadReason, String) {
    let cause = match status {
        status::NO_READ_ACCESS => "the server's access rules deny reading".to_owned(),
        status::NO_WRITE_ACCESS => "the server's access rules deny writing".to_owned(),
        status::PUT_FAILED => "the server refused the put".to_owned(),
        status::GET_FAILED => "the server cannot read the PV".to_owned(),
        status::TOO_LARGE => {
            "the value is larger than the server's EPICS_CA_MAX_ARRAY_BYTES".to_owned()
        }
        _ => format!("the server reports the Channel Access status {status}"),
    };

    (
        BadReason::DeviceError,
        if text.is_empty() {
            cause
        } else {
            format!("{cause}: {text:.200}")
        },
    )
}
