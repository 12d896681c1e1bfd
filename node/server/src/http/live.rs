//! The web UI's live socket (a WebSocket). It sends a welcome message, and then tag snapshots,
//! frames of samples in columns, commands and the cluster status.
//!
//! The leader sends data. A follower sends heartbeats, so that a client with a socket to every node
//! can tell a dead node from an idle one, and gets data again as soon as there is a new leader. A
//! follower that is asked to relay sends the same data from its own state and samples.
//!
//! One task serves each socket. Events and tag filters take turns while the send window has room.
//! While it is full, samples are conflated, and other clients are not affected. Updates for the
//! same tags are built once for all clients (`watch`).

mod socket;
mod socket_auth;
mod tag_filter;
mod window;

use super::middleware::HttpAuthContext;
use super::read_only::ReadOnlyApi;
use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::ws::{Message, WebSocketUpgrade};
use axum::response::Response;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use labkeeper_api::auth::Caller;
use labkeeper_api::watch::Watcher;
use labkeeper_machine::reply::Effect;
use labkeeper_model::{CommandId, LogIndex};
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_proto::{Call, v1};
use prost::Message as _;
use socket::{Disconnected, LiveSocket, encode_response};
use socket_auth::SocketAuth;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::iter::once;
use std::time::Duration;
use tag_filter::TagFilter;
use tokio::sync::{broadcast, mpsc};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// A live socket is authorized with the permission of this call.
const CALL: Call = Call::WatchTags;
/// How long a client has to subscribe, and to ask for snapshots in parts, before it gets all tags
/// in one message. It allows for a few round trips on a high-latency link.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum changed commands that are queued for a client that does not read. This covers one second
/// at a busy site and takes 16 kB.
const COMMANDS_MAX: usize = 1_024;
/// How many recent commands are sent again to a client that may have missed some. The web UI lists
/// this many.
const LATEST_COMMANDS: usize = 50;
/// How often to check for due events and heartbeats while there are no tag updates.
const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// How often the cluster status is sent, whether or not it has changed.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between cluster statuses after a change of nodes or owners. The change should
/// be visible within a second, and a takeover changes the status about five times.
const STATUS_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// Maximum size of a client's message, which holds a few globs.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// Size of the read buffer. The whole buffer is zeroed on every read attempt. With the default of
/// 128 kB, that would be a sixth of a node's work for fifty clients.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// Alarm messages that are queued for a client. 10,000 alarms take 94 messages.
const ALARMS_QUEUE_LEN: usize = 100;
/// Maximum tag filters per client. The web UI uses one for all tags and one for those that it
/// follows closely. The rest are for custom clients.
const FILTERS_MAX: usize = 8;

pub(crate) async fn upgrade(
    State(api): State<ReadOnlyApi>,
    Extension(context): Extension<HttpAuthContext>,
    socket: WebSocketUpgrade,
) -> Response {
    socket
        .max_message_size(REQUEST_BYTES_MAX)
        .read_buffer_size(READ_BUFFER_BYTES)
        .on_upgrade(move |socket| async move {
            let stopped = api.stopped();
            let mut live_socket = LiveSocket::new(socket);
            let live = async {
                let socket_auth = SocketAuth::new(context, &api, &mut live_socket).await?;
                LiveConnection::new(api, socket_auth, live_socket)
                    .run()
                    .await
            };
            tokio::select! {
                () = stopped => {}
                _ = live => {}
            }
        })
}

struct LiveConnection {
    api: ReadOnlyApi,
    auth: SocketAuth,
    socket: LiveSocket,
    /// The client's subscriptions, sorted by update rate with the fastest first. The fastest has
    /// the tags on screen, so its updates are sent before the others are encoded.
    filters: Vec<TagFilter>,
    /// Queued messages with alarms, commands, audit entries and the cluster status.
    events: VecDeque<Bytes>,
    wants_relay: bool,
    /// Whether the client can reassemble snapshots that are sent in parts.
    accepts_parts: bool,
    /// The deadline for the client's first subscription. `None` once it has subscribed.
    subscribe_deadline: Option<Instant>,
    effects: broadcast::Receiver<(LogIndex, Effect)>,
    commands: BTreeSet<CommandId>,
    wants_alarms: bool,
    alarms: Option<AlarmSubscription>,
    /// The number of the next audit entry to send. 0 starts at the next new entry. `None` if the
    /// client wants no audit entries.
    audit_from: Option<u64>,
    last_welcome: Option<v1::LiveWelcome>,
    cluster_sent: Option<Instant>,
    /// Whether nodes or segment owners have changed since the cluster status was last sent.
    cluster_changed: bool,
    generation: u32,
}

/// The alarm updates of one socket, and the task that produces them.
struct AlarmSubscription {
    updates: mpsc::Receiver<Result<v1::WatchAlarmsResponse, tonic::Status>>,
    _task: AbortOnDropHandle<()>,
}

impl LiveConnection {
    fn new(api: ReadOnlyApi, auth: SocketAuth, socket: LiveSocket) -> Self {
        let effects = api.effects();
        Self {
            api,
            auth,
            socket,
            filters: vec![],
            events: VecDeque::new(),
            wants_relay: false,
            accepts_parts: false,
            subscribe_deadline: Some(Instant::now() + SUBSCRIBE_TIMEOUT),
            effects,
            commands: BTreeSet::new(),
            wants_alarms: false,
            alarms: None,
            audit_from: None,
            last_welcome: None,
            cluster_sent: None,
            cluster_changed: false,
            generation: 0,
        }
    }

    async fn run(&mut self) -> Result<Infallible, Disconnected> {
        let mut raft_status = self.api.raft_status_changes();
        let mut last_tick = Instant::now();
        let mut due = last_tick;

        loop {
            tokio::select! {
                biased;
                message = self.socket.websocket.recv() => match message {
                    Some(Ok(Message::Binary(bytes))) => {
                        self.handle_request(&bytes).await?;
                        due = Instant::now();
                    }
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return Err(Disconnected),
                    Some(Ok(_)) => {}
                },
                Ok(()) = raft_status.changed() => due = Instant::now(),
                effect = self.effects.recv() => match effect {
                    Ok((_, Effect::CommandChanged { id })) => {
                        if self.commands.len() >= COMMANDS_MAX && !self.socket.has_room() {
                            self.commands = self.latest_commands().into_iter().collect();
                        }
                        self.commands.insert(id);
                        // A command may change state four times within a few ms. Send commands no
                        // more often than values.
                        due = due.min(last_tick + self.filters.first().map_or(TICK_INTERVAL, |fastest| fastest.interval));
                    }
                    Ok((_, Effect::NodesChanged | Effect::OwnershipChanged { .. } | Effect::TakenOver { .. })) => self.cluster_changed = true,
                    Ok(_) => {}
                    // A missed effect may have concerned a command, so send the recent commands
                    // again.
                    Err(broadcast::error::RecvError::Lagged(_)) => self.commands.extend(self.latest_commands()),
                    Err(broadcast::error::RecvError::Closed) => return Err(Disconnected),
                },
                () = wait_for_updates(self.filters.iter_mut().filter_map(TagFilter::watcher), due) => {
                    self.tick().await?;
                    last_tick = Instant::now();
                    due = last_tick + TICK_INTERVAL;
                }
            }
        }
    }

    /// Handles a client's message. A malformed message closes the socket, because the web UI never
    /// sends one.
    async fn handle_request(&mut self, bytes: &[u8]) -> Result<(), Disconnected> {
        match v1::LiveRequest::decode(bytes)
            .ok()
            .and_then(|request| request.kind)
            .ok_or(Disconnected)?
        {
            v1::live_request::Kind::Subscribe(subscribe) => self.subscribe(subscribe)?,
            v1::live_request::Kind::TakenBytes(acked_bytes) => {
                self.socket.window.record_ack(acked_bytes, Instant::now())
            }
            v1::live_request::Kind::Token(token) => {
                self.auth.authorize(Some(&token), &mut self.socket).await?
            }
        }

        self.auth.authorize(None, &mut self.socket).await
    }

    fn subscribe(&mut self, subscribe: v1::LiveSubscribe) -> Result<(), Disconnected> {
        let v1::LiveSubscribe {
            selectors,
            rate_hz_max,
            parts,
            alarms,
            also,
            audit_from,
            relay,
            paced,
        } = subscribe;
        if also.len() >= FILTERS_MAX {
            return Err(Disconnected);
        }

        let keeps_unchanged = !also.is_empty() || audit_from.is_some();
        let requested = once(v1::LiveChoice {
            name: String::new(),
            selectors,
            rate_hz_max,
        })
        .chain(also);
        let requested = requested.map(|filter| v1::LiveChoice {
            rate_hz_max: self.api.limit_rate(filter.rate_hz_max),
            ..filter
        });
        let by_name: BTreeMap<_, _> = requested
            .map(|filter| (filter.name.clone(), filter))
            .collect();

        let mut previous = std::mem::take(&mut self.filters);
        for filter in by_name.into_values() {
            let unchanged = previous
                .iter()
                .position(|previous| keeps_unchanged && previous.has_request(&filter))
                .map(|at| previous.swap_remove(at));
            self.filters.push(
                unchanged
                    .or_else(|| TagFilter::new(filter))
                    .ok_or(Disconnected)?,
            );
        }
        self.filters.sort_by_key(|filter| filter.interval);

        self.accepts_parts = parts;
        self.wants_alarms = alarms;
        self.audit_from = next_audit_position(audit_from, self.audit_from);
        self.wants_relay = relay;
        self.socket.is_paced = paced;
        self.subscribe_deadline = None;
        Ok(())
    }

    /// Sends the messages that are due, as far as the send window allows.
    async fn tick(&mut self) -> Result<(), Disconnected> {
        let reader = self.auth.reauthorize(&mut self.socket).await?;
        let welcome = self
            .api
            .welcome(self.wants_relay, self.auth.context.node_urls());
        let sends_data = welcome.is_leader || welcome.relays;
        let term = welcome.term;

        if self.last_welcome.as_ref().is_none_or(|last| {
            last != &v1::LiveWelcome {
                time_unix_ms: last.time_unix_ms,
                ..welcome.clone()
            }
        }) {
            self.send_welcome(welcome).await?;
        }

        if self
            .subscribe_deadline
            .take_if(|until| *until <= Instant::now())
            .is_some()
        {
            // The client has not subscribed. Treat it like an older client, which always got all
            // tags.
            self.filters.extend(TagFilter::new(v1::LiveChoice {
                rate_hz_max: self.api.limit_rate(0),
                ..Default::default()
            }));
            self.auth.authorize(None, &mut self.socket).await?;
        }

        if !sends_data {
            self.commands.clear();
        }

        // Only the first round fetches new data. The loop therefore ends, and requests are still
        // read from a client that never catches up.
        let mut is_first_round = true;
        while self.socket.has_room() && (is_first_round || self.has_unsent()) {
            if is_first_round && self.events.is_empty() {
                self.events = self.new_events(sends_data, reader.as_ref()).into();
            }
            self.socket.send_batch(&mut self.events, term).await?;
            for filter in &mut self.filters {
                if is_first_round && sends_data {
                    filter.refill(term, &mut self.generation, &self.api, self.accepts_parts);
                }
                self.socket.send_batch(&mut filter.unsent, term).await?;
            }
            is_first_round = false;
        }

        self.socket.send_heartbeat_if_due(term).await
    }

    fn has_unsent(&self) -> bool {
        !self.events.is_empty() || self.filters.iter().any(|filter| !filter.unsent.is_empty())
    }

    /// Sends a welcome message, which makes the client discard its state. Queued events are sent
    /// first, so they are neither lost nor delivered after it.
    async fn send_welcome(&mut self, welcome: v1::LiveWelcome) -> Result<(), Disconnected> {
        self.filters.iter_mut().for_each(TagFilter::reset);
        self.alarms = None;
        self.cluster_sent = None;

        self.last_welcome = Some(welcome.clone());
        self.events
            .push_back(encode_response(Kind::Welcome(welcome)));
        while let Some(message) = self.events.pop_front() {
            self.socket.send(message).await?;
        }
        Ok(())
    }

    /// Collects the due events. Every node sends the cluster status. Alarms, commands and audit
    /// entries are sent only if `sends_data` is set.
    fn new_events(&mut self, sends_data: bool, reader: Option<&Caller>) -> Vec<Bytes> {
        let mut events = vec![];
        if sends_data {
            self.add_alarms(&mut events);
            self.add_commands(&mut events);
            self.add_audit(&mut events, reader);
        }

        let interval = if self.cluster_changed {
            STATUS_INTERVAL_MIN
        } else {
            STATUS_INTERVAL
        };
        if self.cluster_sent.is_none_or(|at| at.elapsed() >= interval) {
            self.cluster_sent = Some(Instant::now());
            self.cluster_changed = false;
            events.push(encode_response(Kind::Cluster(self.api.cluster())));
        }

        events
    }

    fn add_alarms(&mut self, events: &mut Vec<Bytes>) {
        if !self.wants_alarms {
            return;
        }

        let alarms = self.alarms.get_or_insert_with(|| {
            let (out, updates) = mpsc::channel(ALARMS_QUEUE_LEN);
            AlarmSubscription {
                updates,
                _task: self.api.watch_alarms(out),
            }
        });

        while let Ok(Ok(message)) = alarms.updates.try_recv() {
            events.push(encode_response(
                self.api.redact_message(Kind::Alarms(message)),
            ));
        }
    }

    fn add_audit(&mut self, events: &mut Vec<Bytes>, reader: Option<&Caller>) {
        if let Some(page) = self
            .audit_from
            .zip(reader)
            .and_then(|(from, reader)| self.api.audit_since(from, reader))
        {
            self.audit_from = Some(
                page.entries
                    .last()
                    .map_or(page.last_number, |entry| entry.number)
                    + 1,
            );
            events.push(encode_response(Kind::Audit(page)));
        }
    }

    fn latest_commands(&self) -> Vec<CommandId> {
        self.api.latest_commands(LATEST_COMMANDS)
    }

    fn add_commands(&mut self, events: &mut Vec<Bytes>) {
        let changed = self.api.commands(std::mem::take(&mut self.commands));
        events.extend(
            changed
                .into_iter()
                .map(|command| encode_response(Kind::Command(command))),
        );
    }
}

/// Returns the audit position after a new subscription. A request for 0 keeps the current position,
/// if there is one.
const fn next_audit_position(requested: Option<u64>, current: Option<u64>) -> Option<u64> {
    match (requested, current) {
        (Some(0), Some(_)) => current,
        _ => requested,
    }
}

/// Waits until a watcher may have new data, but not beyond `due`.
async fn wait_for_updates(watchers: impl Iterator<Item = &mut Watcher>, due: Instant) {
    let mut steps: FuturesUnordered<_> = watchers.map(Watcher::wait_for_step).collect();
    if steps.is_empty() {
        sleep_until(due).await;
    } else {
        // Both a new step and the timeout lead to a tick.
        let _ = timeout_at(due, steps.next()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_position_comes_from_the_client_or_is_kept() {
        assert_eq!(next_audit_position(Some(0), None), Some(0));
        assert_eq!(
            next_audit_position(Some(0), Some(70)),
            Some(70),
            "the client subscribed again before it received any entry"
        );
        // A follower that has become leader started at its own newest entry, so the client's
        // position wins.
        assert_eq!(next_audit_position(Some(40), Some(70)), Some(40));
        assert_eq!(next_audit_position(None, Some(70)), None);
    }
}
