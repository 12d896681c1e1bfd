//! The live socket of the web UI: a welcome, then snapshots and frames of samples in columns, commands, and the cluster.
//!
//! The leader sends data; a follower sends heartbeats, so that a page that holds a socket to every node can tell a dead node from a quiet one
//! and is live again as soon as there is a new leader. A follower that is asked to relay tells the same from its own state and samples.
//!
//! One task serves a socket. Events and each choice of tags take turns while the line has room; while it has none, samples are conflated, and
//! nobody else notices. What pages see of the same tags is put together once for all of them (`watch`).

mod admission;
mod choice;
mod line;
mod window;

use super::front::Entry;
use super::sight::Sight;
use crate::door::Caller;
use crate::watch::Follower;
use admission::Admission;
use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::ws::{Message, WebSocketUpgrade};
use axum::response::Response;
use choice::Choice;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use labkeeper_machine::reply::Effect;
use labkeeper_model::{CommandId, LogIndex};
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_proto::{Call, v1};
use line::{Gone, Line, encoded};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::iter::once;
use std::time::Duration;
use tokio::sync::{broadcast, mpsc};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// What a socket counts as at the door.
pub(super) const CALL: Call = Call::WatchTags;
/// How long a page has to say what it wants, and whether in parts, before it gets everything at once: some round trips of a far link.
const CHOICE_MAX: Duration = Duration::from_secs(1);
/// Most commands that wait to be told to a page that takes nothing: a second of a busy site, and 16 kB.
const COMMANDS_MAX: usize = 1_024;
/// Commands that are told anew to a page that may have missed some: as many as it lists.
const LATEST_COMMANDS: usize = 50;
/// How often it is looked whether an event or a heartbeat is due while a page has nothing to be told.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How often the cluster's status is sent, changed or not.
const CLUSTER_EVERY: Duration = Duration::from_secs(1);
/// Shortest time between two of them when somebody else drives a segment: that is seen within a second, and a takeover changes it some five times.
const CLUSTER_PAUSE: Duration = Duration::from_millis(250);
/// Largest message from a page: a handful of globs.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// What is read from a page at once. So many bytes are cleared each time that it is looked whether there is anything: 128 kB, which others begin
/// with, would be a sixth of what a node does for fifty pages.
const READ_BYTES: usize = 4 << 10;
/// Messages about alarms that wait for a page: 10,000 alarms are 94 of them.
const ALARMS_QUEUE: usize = 100;
/// Choices that a page may have at a time: all tags, those that it follows closely, and more for whoever builds pages of his own.
const CHOICES_MAX: usize = 8;

pub(super) async fn upgrade(State(sight): State<Sight>, Extension(entry): Extension<Entry>, socket: WebSocketUpgrade) -> Response {
    socket.max_message_size(REQUEST_BYTES_MAX).read_buffer_size(READ_BYTES).on_upgrade(move |socket| async move {
        let (stopped, mut line) = (sight.stopped(), Line::new(socket));
        let live = async {
            let admission = Admission::new(entry, &sight, &mut line).await?;
            Live::new(sight, admission, line).run().await
        };
        tokio::select! {
            () = stopped => {}
            _ = live => {}
        }
    })
}

struct Live {
    sight: Sight,
    admission: Admission,
    line: Line,
    /// What the page wants to see. What it follows most closely comes first: that is on its screen, and is there before the rest is even encoded.
    choices: Vec<Choice>,
    /// Alarms, commands, entries of the audit and the cluster that wait for their turn.
    events: VecDeque<Bytes>,
    wants_relay: bool,
    /// Whether the page joins snapshots that come in parts.
    parts: bool,
    /// Until when its choice is waited for; `None` once it has chosen.
    choice_until: Option<Instant>,
    effects: broadcast::Receiver<(LogIndex, Effect)>,
    commands: BTreeSet<CommandId>,
    wants_alarms: bool,
    alarms: Option<Alarms>,
    /// The next entry of the audit that it is told of, 0 for the next one that there will be; `None` if it wants none.
    audit_from: Option<u64>,
    welcomed: Option<v1::LiveWelcome>,
    cluster_sent: Option<Instant>,
    /// Whether nodes, or who drives what, have changed since then.
    cluster_changed: bool,
    generation: u32,
}

/// What is told of alarms, and who tells it.
struct Alarms {
    told: mpsc::Receiver<Result<v1::WatchAlarmsResponse, tonic::Status>>,
    _teller: AbortOnDropHandle<()>,
}

impl Live {
    fn new(sight: Sight, admission: Admission, line: Line) -> Self {
        let effects = sight.effects();
        Self {
            sight,
            admission,
            line,
            choices: vec![],
            events: VecDeque::new(),
            wants_relay: false,
            parts: false,
            choice_until: Some(Instant::now() + CHOICE_MAX),
            effects,
            commands: BTreeSet::new(),
            wants_alarms: false,
            alarms: None,
            audit_from: None,
            welcomed: None,
            cluster_sent: None,
            cluster_changed: false,
            generation: 0,
        }
    }

    async fn run(&mut self) -> Result<Infallible, Gone> {
        let mut leaders = self.sight.leaders();
        let mut ticked = Instant::now();
        let mut due = ticked;
        loop {
            tokio::select! {
                biased;
                message = self.line.socket.recv() => match message {
                    Some(Ok(Message::Binary(bytes))) => {
                        self.take_request(&bytes).await?;
                        due = Instant::now();
                    }
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return Err(Gone),
                    Some(Ok(_)) => {}
                },
                Ok(()) = leaders.changed() => due = Instant::now(),
                effect = self.effects.recv() => match effect {
                    Ok((_, Effect::CommandChanged { id })) => {
                        if self.commands.len() >= COMMANDS_MAX && !self.line.has_room() {
                            self.commands = self.latest_commands().into_iter().collect();
                        }
                        self.commands.insert(id);
                        // Each may go four steps within a few ms: they are told no more often than values.
                        due = due.min(ticked + self.choices.first().map_or(LOOK_EVERY, |closest| closest.every));
                    }
                    Ok((_, Effect::NodesChanged | Effect::OwnershipChanged { .. } | Effect::TakenOver { .. })) => self.cluster_changed = true,
                    Ok(_) => {}
                    // Whatever was missed may have been about a command: the latest of them are told as they are.
                    Err(broadcast::error::RecvError::Lagged(_)) => self.commands.extend(self.latest_commands()),
                    Err(broadcast::error::RecvError::Closed) => return Err(Gone),
                },
                () = news(self.choices.iter_mut().filter_map(Choice::follower), due) => {
                    self.tick().await?;
                    ticked = Instant::now();
                    due = ticked + LOOK_EVERY;
                }
            }
        }
    }

    /// What sends malformed messages is not our page.
    async fn take_request(&mut self, bytes: &[u8]) -> Result<(), Gone> {
        match v1::LiveRequest::decode(bytes).ok().and_then(|request| request.kind).ok_or(Gone)? {
            v1::live_request::Kind::Subscribe(subscribe) => self.subscribe(subscribe)?,
            v1::live_request::Kind::TakenBytes(taken) => self.line.window.take(taken, Instant::now()),
            v1::live_request::Kind::Token(token) => self.admission.settle(Some(&token), &mut self.line).await?,
        }
        self.admission.settle(None, &mut self.line).await
    }

    fn subscribe(&mut self, subscribe: v1::LiveSubscribe) -> Result<(), Gone> {
        let v1::LiveSubscribe { selectors, rate_hz_max, parts, alarms, also, audit_from, relay, paced } = subscribe;
        if also.len() >= CHOICES_MAX {
            return Err(Gone);
        }
        let goes_on = !also.is_empty() || audit_from.is_some();
        let chosen = once(v1::LiveChoice { name: String::new(), selectors, rate_hz_max }).chain(also);
        let chosen = chosen.map(|choice| v1::LiveChoice { rate_hz_max: self.sight.rate(choice.rate_hz_max), ..choice });
        let by_name: BTreeMap<_, _> = chosen.map(|choice| (choice.name.clone(), choice)).collect();
        let mut before = std::mem::take(&mut self.choices);
        for choice in by_name.into_values() {
            let same = before.iter().position(|before| goes_on && before.is(&choice)).map(|at| before.swap_remove(at));
            self.choices.push(same.or_else(|| Choice::new(choice)).ok_or(Gone)?);
        }
        self.choices.sort_by_key(|choice| choice.every);
        (self.parts, self.wants_alarms, self.audit_from) = (parts, alarms, going_on(audit_from, self.audit_from));
        (self.wants_relay, self.line.is_paced, self.choice_until) = (relay, paced, None);
        Ok(())
    }

    /// Sends what is due, as far as there is room.
    async fn tick(&mut self) -> Result<(), Gone> {
        let reader = self.admission.again(&mut self.line).await?;
        let welcome = self.sight.welcome(self.wants_relay, self.admission.entry.peers());
        let (tells, term) = (welcome.is_leader || welcome.relays, welcome.term);
        if self.welcomed.as_ref().is_none_or(|last| last != &v1::LiveWelcome { time_unix_ms: last.time_unix_ms, ..welcome.clone() }) {
            self.begin(welcome).await?;
        }
        if self.choice_until.take_if(|until| *until <= Instant::now()).is_some() {
            // It says nothing, as pages did that were always told everything.
            self.choices.extend(Choice::new(v1::LiveChoice { rate_hz_max: self.sight.rate(0), ..Default::default() }));
            self.admission.settle(None, &mut self.line).await?;
        }
        if !tells {
            self.commands.clear();
        }
        // Only the first round takes what is new, so that a page that never catches up is still listened to.
        let mut is_first = true;
        while self.line.has_room() && (is_first || self.has_unsent()) {
            if is_first && self.events.is_empty() {
                self.events = self.new_events(tells, reader.as_ref()).into();
            }
            self.line.turn(&mut self.events, term).await?;
            for choice in &mut self.choices {
                if is_first && tells {
                    choice.refill(term, &mut self.generation, &self.sight, self.parts);
                }
                self.line.turn(&mut choice.unsent, term).await?;
            }
            is_first = false;
        }
        self.line.beat(term).await
    }

    fn has_unsent(&self) -> bool {
        !self.events.is_empty() || self.choices.iter().any(|choice| !choice.unsent.is_empty())
    }

    /// Welcomes the page, which knows nothing from then on. Events from before are not lost, and do not come after it.
    async fn begin(&mut self, welcome: v1::LiveWelcome) -> Result<(), Gone> {
        self.choices.iter_mut().for_each(Choice::begin);
        (self.alarms, self.cluster_sent, self.welcomed) = (None, None, Some(welcome.clone()));
        self.events.push_back(encoded(Kind::Welcome(welcome)));
        while let Some(message) = self.events.pop_front() {
            self.line.send(message).await?;
        }
        Ok(())
    }

    /// Of the cluster every node tells, of the rest only one that `tells`.
    fn new_events(&mut self, tells: bool, reader: Option<&Caller>) -> Vec<Bytes> {
        let mut due = vec![];
        if tells {
            self.add_alarms(&mut due);
            self.add_commands(&mut due);
            self.add_audit(&mut due, reader);
        }
        let pause = if self.cluster_changed { CLUSTER_PAUSE } else { CLUSTER_EVERY };
        if self.cluster_sent.is_none_or(|at| at.elapsed() >= pause) {
            (self.cluster_sent, self.cluster_changed) = (Some(Instant::now()), false);
            due.push(encoded(Kind::Cluster(self.sight.cluster())));
        }
        due
    }

    fn add_alarms(&mut self, due: &mut Vec<Bytes>) {
        if !self.wants_alarms {
            return;
        }
        let alarms = self.alarms.get_or_insert_with(|| {
            let (out, told) = mpsc::channel(ALARMS_QUEUE);
            Alarms { told, _teller: self.sight.watch_alarms(out) }
        });
        while let Ok(Ok(message)) = alarms.told.try_recv() {
            due.push(encoded(self.sight.told(Kind::Alarms(message))));
        }
    }

    fn add_audit(&mut self, due: &mut Vec<Bytes>, reader: Option<&Caller>) {
        if let Some(told) = self.audit_from.zip(reader).and_then(|(from, reader)| self.sight.audit_since(from, reader)) {
            self.audit_from = Some(told.entries.last().map_or(told.last_number, |entry| entry.number) + 1);
            due.push(encoded(Kind::Audit(told)));
        }
    }

    fn latest_commands(&self) -> Vec<CommandId> {
        self.sight.latest_commands(LATEST_COMMANDS)
    }

    fn add_commands(&mut self, due: &mut Vec<Bytes>) {
        let changed = self.sight.commands(std::mem::take(&mut self.commands));
        due.extend(changed.into_iter().map(|command| encoded(Kind::Command(command))));
    }
}

/// Where a page is told of the audit from on, that has asked for it; `at` is where it was.
const fn going_on(asked: Option<u64>, at: Option<u64>) -> Option<u64> {
    match (asked, at) {
        (Some(0), Some(_)) => at,
        _ => asked,
    }
}

/// Waits until there may be something to send, and at most until `due`.
async fn news(followers: impl Iterator<Item = &mut Follower>, due: Instant) {
    let mut steps: FuturesUnordered<_> = followers.map(Follower::stepped).collect();
    if steps.is_empty() {
        sleep_until(due).await;
    } else {
        // Either way it is time to look.
        let _ = timeout_at(due, steps.next()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_says_where_it_is_in_the_audit_or_leaves_it_to_the_node() {
        assert_eq!(going_on(Some(0), None), Some(0));
        assert_eq!(going_on(Some(0), Some(70)), Some(70), "it has chosen other tags before it was told anything");
        // A follower that leads now has begun at its newest entry.
        assert_eq!(going_on(Some(40), Some(70)), Some(40));
        assert_eq!(going_on(None, Some(70)), None);
    }
}
