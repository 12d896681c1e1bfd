//! A sink that forwards the history to a NATS JetStream stream.
//!
//! ```text
//!   read the positions ─► read newer samples ─► publish messages per tag, in strict sequence ─► write a checkpoint
//!    (from the positions stream, and from the last message of each subject)
//! ```
//!
//! Each message states the sequence number that must precede it, so messages cannot be lost,
//! duplicated or reordered. If two nodes act as leader, the server rejects one, which then reads
//! the positions again. This is stronger than deduplication by message id, because the server
//! forgets ids after two minutes.
//!
//! A checkpoint records the position of one history stream. Checkpoints go to a separate positions
//! stream, because the samples stream may expire old messages and may be filled by hundreds of
//! tags. A checkpoint is written only after the messages that it covers. Samples sent after the
//! last checkpoint are found from the markers of the messages.

use super::Sink;
use super::follow::{SampleReader, SinkTarget, follow};
use super::messages::{BatchOrigin, Message, PublishedMessages, subject};
use crate::secret;
use async_nats::header::HeaderMap;
use async_nats::jetstream::consumer::pull::Config as ConsumerConfig;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy};
use async_nats::jetstream::context::{CreateStreamErrorKind, PublishAckFuture, PublishErrorKind};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::{Config as StreamConfig, RetentionPolicy, Stream};
use async_nats::jetstream::{Context, ContextBuilder, Message as Received};
use async_nats::{ConnectErrorKind, ConnectOptions, Event, ServerAddr, ServerError};
use futures::StreamExt as _;
use labkeeper_api::error::describe_error;
use labkeeper_history::StreamId;
use labkeeper_history::sources::Positions;
use labkeeper_host::task::spawn_blocking;
use labkeeper_host::trust::host_config;
use labkeeper_model::Epoch;
use labkeeper_recorder::FollowBatch;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// The timeouts for connecting and for a response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of unacknowledged messages. At up to 64 KiB each, they take 16 MiB, and as
/// many again may be queued. With a round trip of 1 ms, this allows 256,000 messages per second.
const IN_FLIGHT_MAX: usize = 256;
/// The space reserved for the names and values of a message's two headers, with a segment name of
/// up to 64 characters.
const HEADERS_BYTES_MAX: usize = 256;
/// The header with a message's marker: its history stream and the time of its last sample.
const MARKER_HEADER: &str = "Labkeeper-Samples";
/// The number of checkpoints retained per history stream. At one per second, they cover twice the
/// server's default sync interval of two minutes.
const CHECKPOINTS_RETAINED: i64 = 256;

/// A checkpoint: how far one history stream has been published.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Position {
    site: String,
    /// The id with which the site was initialized. Two restores of one backup know only this id of
    /// each other. Versions before 0.5 do not write it.
    #[serde(default)]
    first_site: String,
    segment: String,
    epoch: u64,
    /// The number of the next record.
    next: u64,
    /// The time up to which the history stream is complete.
    until_unix_ms: i64,
    /// The sequence number of the last samples message when this checkpoint was written.
    sequence: u64,
}

/// A connection to a JetStream stream, with its known state.
struct JetStreamTarget<'s> {
    sink: &'s Sink,
    context: Context,
    stream: String,
    /// The prefix of all subjects.
    subject: String,
    /// The maximum payload size of one message.
    bytes_max: usize,
    published: PublishedMessages,
    positions: BTreeMap<StreamId, Position>,
    /// The sequence number of the last message in the positions stream.
    last_checkpoint: u64,
}

/// Forwards the history for as long as the connection lasts.
pub(super) async fn run(sink: &Sink) -> Result<(), String> {
    // The server reports a missing permission apart from the request, which then only times out.
    let (server_errors, last_server_error) = watch::channel(None);
    let forward = async { follow(sink, JetStreamTarget::open(sink, server_errors).await?).await };
    forward
        .await
        .map_err(|reason| with_server_error(reason, last_server_error.borrow().as_deref()))
}

/// Appends the server's last error, if there is one, to the reason why forwarding stopped.
fn with_server_error(reason: String, server_error: Option<&str>) -> String {
    match server_error {
        Some(error) => format!("{reason}; the server reported: {error}"),
        None => reason,
    }
}

/// Connects to one of the servers. Each server is tried once. `server_errors` receives the errors
/// that the server reports.
async fn connect(
    sink: &Sink,
    server_errors: watch::Sender<Option<String>>,
) -> Result<async_nats::Client, String> {
    let servers: Vec<ServerAddr> = sink
        .spec
        .nats
        .split(',')
        .map(str::parse)
        .collect::<Result<_, _>>()
        .map_err(describe_error)?;

    let mut options = ConnectOptions::new()
        .name("labkeeper")
        .connection_timeout(CONNECT_TIMEOUT)
        .request_timeout(Some(RESPONSE_TIMEOUT))
        .ping_interval(RESPONSE_TIMEOUT)
        .max_reconnects(servers.len())
        .event_callback(move |event| {
            if let Event::ServerError(ServerError::Other(error)) = event {
                server_errors.send_replace(Some(error));
            }
            std::future::ready(())
        });

    let password = match (&sink.spec.password, &sink.passwords.nats) {
        (Some(name), _) => Some(secret::decrypt(&sink.cluster, name)?),
        (None, Some(file)) => Some(
            secret::run_blocking(file, secret::read_password)
                .await
                .map_err(|reason| format!("node.nats_password_file: {reason}"))?,
        ),
        (None, None) => None,
    };
    if let Some(password) = password {
        options = match servers.iter().find_map(ServerAddr::username) {
            Some(user) => options.user_and_password(user.to_owned(), password),
            None => options.token(password),
        };
    }

    // A host without CAs can still reach a server without TLS.
    if let Ok(tls) = spawn_blocking(host_config).await.map_err(describe_error)? {
        options = options.tls_client_config(tls);
    }

    // Those CAs alone would make the client demand TLS. Only a `tls://` URL should, for all servers.
    if servers.iter().all(|server| server.scheme() == "nats") {
        options = options.tls_optional();
    }

    options.connect(servers).await.map_err(|error| match error.kind() {
        ConnectErrorKind::AuthorizationViolation => {
            "the server rejected the login; check the sink's secret, or the file in node.nats_password_file on every node".to_owned()
        }
        _ => describe_error(error),
    })
}

impl<'s> JetStreamTarget<'s> {
    async fn open(
        sink: &'s Sink,
        server_errors: watch::Sender<Option<String>>,
    ) -> Result<Self, String> {
        let client = connect(sink, server_errors).await?;
        let payload_max = client.server_info().max_payload;
        let context = ContextBuilder::new()
            .timeout(RESPONSE_TIMEOUT)
            .build(client);

        let stream = sink.spec.stream(sink.name.as_str()).to_owned();
        let subject = sink.spec.subject(sink.name.as_str()).to_owned();
        let samples = StreamConfig {
            name: stream.clone(),
            subjects: vec![format!("{subject}.>")],
            ..StreamConfig::default()
        };
        let samples = get_or_create_stream(&context, samples).await?;
        let config = &samples.cached_info().config;

        // Test with a subject whose last three tokens only wildcards can match. A pattern that
        // matches this subject matches every tag.
        if !config
            .subjects
            .iter()
            .any(|pattern| subject_matches(pattern, &format!("{subject}. . . ")))
        {
            return Err(format!(
                "the stream {stream} does not accept {subject}.>, only {}",
                config.subjects.join(", ")
            ));
        }
        if config.retention != RetentionPolicy::Limits || config.no_ack {
            return Err(format!(
                "the stream {stream} deletes consumed messages or sends no acks; its retention must be \"limits\", with acks"
            ));
        }

        let message_max = usize::try_from(config.max_message_size)
            .ok()
            .filter(|max| *max > 0)
            .unwrap_or(usize::MAX);
        let checkpoints = StreamConfig {
            name: format!("{stream}-positions"),
            subjects: vec![format!("{stream}-positions.*.*")],
            max_messages_per_subject: CHECKPOINTS_RETAINED,
            num_replicas: config.num_replicas,
            storage: config.storage,
            ..StreamConfig::default()
        };
        let checkpoints = get_or_create_stream(&context, checkpoints).await?;

        let bytes_max = payload_max
            .min(message_max)
            .saturating_sub(HEADERS_BYTES_MAX);
        let published = PublishedMessages::default();
        let positions = BTreeMap::new();
        let mut target = Self {
            sink,
            context,
            stream,
            subject,
            bytes_max,
            published,
            positions,
            last_checkpoint: 0,
        };

        target.load_state(&samples, &checkpoints).await?;
        Ok(target)
    }

    /// Loads the stream's state. Checkpoints are read first, so the messages that are read
    /// afterwards include everything that the checkpoints cover.
    async fn load_state(&mut self, samples: &Stream, checkpoints: &Stream) -> Result<(), String> {
        let positions = self
            .read_checkpoints(checkpoints, DeliverPolicy::LastPerSubject)
            .await?;
        self.published.sequence = samples
            .get_info()
            .await
            .map_err(describe_error)?
            .state
            .last_sequence;

        let published = &mut self.published;
        read_stream(
            samples,
            &format!("{}.>", self.subject),
            DeliverPolicy::LastPerSubject,
            true,
            |message, sequence| {
                let marker = message
                    .headers
                    .as_ref()
                    .and_then(|headers| headers.get(MARKER_HEADER))
                    .map_or("", |marker| marker.as_str());
                published.record(&message.subject, marker, sequence);
                Ok(())
            },
        )
        .await?;

        // After a power failure, the server lacks the messages that it had not synced. A recreated
        // stream lacks all of them.
        let last_sequence = self.published.sequence;
        let is_intact = move |position: &Position| position.sequence <= last_sequence;
        let (intact, lost): (Vec<_>, Vec<_>) = positions.into_iter().partition(is_intact);
        self.positions = intact
            .into_iter()
            .map(|position| (position.stream(), position))
            .collect();
        if lost.is_empty() {
            return Ok(());
        }

        let mut last_intact = BTreeMap::new();
        for position in self
            .read_checkpoints(checkpoints, DeliverPolicy::All)
            .await?
            .into_iter()
            .filter(is_intact)
        {
            last_intact.insert(position.stream(), position);
        }

        for position in lost {
            let start = Position {
                next: 0,
                until_unix_ms: 0,
                sequence: 0,
                ..position.clone()
            };
            self.write_checkpoint(last_intact.remove(&position.stream()).unwrap_or(start))
                .await?;
        }

        Ok(())
    }

    /// Reads checkpoints from the positions stream.
    async fn read_checkpoints(
        &mut self,
        checkpoints: &Stream,
        policy: DeliverPolicy,
    ) -> Result<Vec<Position>, String> {
        self.last_checkpoint = checkpoints
            .get_info()
            .await
            .map_err(describe_error)?
            .state
            .last_sequence;

        let site_ids = self.sink.site_ids();
        let mut positions = vec![];
        let mut last_checkpoint = self.last_checkpoint;
        read_stream(checkpoints, &format!("{}-positions.>", self.stream), policy, false, |message, sequence| {
            let position: Position = serde_json::from_slice(&message.payload).map_err(describe_error)?;
            if !position.belongs_to(&site_ids) {
                return Err(format!(
                    "the stream {} has the history of another site; configure another stream, or delete it and {0}-positions",
                    self.stream
                ));
            }
            positions.push(position);
            last_checkpoint = last_checkpoint.max(sequence);
            Ok(())
        })
        .await?;

        self.last_checkpoint = last_checkpoint;
        Ok(positions)
    }

    /// Writes the checkpoint of one history stream.
    async fn write_checkpoint(&mut self, position: Position) -> Result<(), String> {
        let stream = position.stream();
        let subject = subject(
            &format!("{}-positions", self.stream),
            &format!("{}/{}", stream.segment, stream.epoch),
        );
        let payload = serde_json::to_string(&position).map_err(describe_error)?;

        let sent = self
            .publish(
                subject,
                PublishMessage::build().payload(payload.into()),
                self.last_checkpoint,
            )
            .await?;

        self.last_checkpoint = wait_for_ack(sent, self.last_checkpoint + 1).await?;
        self.positions.insert(stream, position);
        Ok(())
    }

    /// Publishes a message that the server accepts only if its last sequence number is `previous`.
    async fn publish(
        &self,
        subject: String,
        message: PublishMessage,
        previous: u64,
    ) -> Result<PublishAckFuture, String> {
        self.context
            .send_publish(subject, message.expected_last_sequence(previous))
            .await
            .map_err(describe_error)
    }

    async fn send(&mut self, batch: FollowBatch) -> Result<(), String> {
        let Some(stream) = batch.positions.keys().next_back().cloned() else {
            return Ok(());
        };

        let position = self.positions.get(&stream);
        let position_ms = position.map(|position| position.until_unix_ms);
        let origin = BatchOrigin {
            checkpoint_sequence: position.map_or(0, |position| position.sequence),
            overlaps_checkpoint: batch.overlaps_position(),
            is_imported: batch.is_imported(),
            stream,
        };

        let (sender, mut messages) = mpsc::channel::<Message>(IN_FLIGHT_MAX);
        let reader = SampleReader::new(self.sink);
        let prefix = self.subject.clone();
        let bytes_max = self.bytes_max;
        let mut published = std::mem::take(&mut self.published);
        let reading = spawn_blocking(move || {
            reader.read(&batch, position_ms, |series, samples, sent| {
                let subject = subject(&prefix, series.tag);
                let sent = published
                    .count_sent(&origin, &subject, &samples)
                    .unwrap_or(sent);
                let messages = published
                    .build_messages(&origin, &subject, &samples[sent..], bytes_max)
                    .map_err(io::Error::other)?;
                messages
                    .into_iter()
                    .try_for_each(|message| sender.blocking_send(message))
                    .map_err(|_| io::ErrorKind::BrokenPipe.into())
            })?;
            Ok::<_, io::Error>((published, batch))
        });

        let mut in_flight = VecDeque::new();
        while let Some(Message {
            subject,
            payload,
            marker,
            sequence,
        }) = messages.recv().await
        {
            if in_flight.len() == IN_FLIGHT_MAX
                && let Some((sent, sequence)) = in_flight.pop_front()
            {
                wait_for_ack(sent, sequence).await?;
            }

            let mut headers = HeaderMap::new();
            headers.insert(MARKER_HEADER, marker);
            let message = PublishMessage::build()
                .headers(headers)
                .payload(payload.into());
            in_flight.push_back((
                self.publish(subject, message, sequence - 1).await?,
                sequence,
            ));
        }

        for (sent, sequence) in in_flight {
            wait_for_ack(sent, sequence).await?;
        }

        let (published, batch) = reading
            .await
            .map_err(describe_error)?
            .map_err(describe_error)?;
        self.published = published;

        let first_site = self.sink.site_ids().into_iter().next().unwrap_or_default();
        for (StreamId { segment, epoch }, next) in batch.positions {
            let site = self.sink.site.clone();
            let until_unix_ms = batch.until_ms;
            let sequence = self.published.sequence;
            self.write_checkpoint(Position {
                site,
                first_site: first_site.clone(),
                segment,
                epoch: epoch.0,
                next,
                until_unix_ms,
                sequence,
            })
            .await?;
        }

        Ok(())
    }
}

impl SinkTarget for JetStreamTarget<'_> {
    fn positions(&self) -> Positions {
        self.positions
            .iter()
            .map(|(stream, position)| (stream.clone(), position.next))
            .collect()
    }

    async fn write(&mut self, batches: Vec<FollowBatch>) -> Result<bool, String> {
        for batch in batches {
            self.send(batch).await?;
        }
        Ok(true)
    }
}

impl Position {
    fn belongs_to(&self, site_ids: &[String]) -> bool {
        site_ids.contains(&self.site) || site_ids.contains(&self.first_site)
    }

    fn stream(&self) -> StreamId {
        StreamId {
            segment: self.segment.clone(),
            epoch: Epoch(self.epoch),
        }
    }
}

/// Returns a stream, and creates it if it does not exist.
async fn get_or_create_stream(context: &Context, config: StreamConfig) -> Result<Stream, String> {
    let name = config.name.clone();
    context
        .get_or_create_stream(config)
        .await
        .map_err(|error| match error.kind() {
            CreateStreamErrorKind::JetStreamUnavailable => {
                "JetStream is not available; enable it on the server".to_owned()
            }
            _ => format!("stream {name}: {}", describe_error(error)),
        })
}

/// Waits for a message's acknowledgement, and checks that it has the expected sequence number.
async fn wait_for_ack(sent: PublishAckFuture, sequence: u64) -> Result<u64, String> {
    match sent.await {
        Ok(ack) if ack.sequence == sequence => Ok(sequence),
        Ok(ack) => Err(format!(
            "a message was stored at sequence {} of the stream {}, not at {sequence}",
            ack.sequence, ack.stream
        )),
        Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => Err(
            "another client has written to the stream; its position will be read again".to_owned(),
        ),
        Err(error) => Err(describe_error(error)),
    }
}

/// Passes the messages that a stream currently has to `consume`.
async fn read_stream(
    stream: &Stream,
    subjects: &str,
    policy: DeliverPolicy,
    headers_only: bool,
    mut consume: impl FnMut(&Received, u64) -> Result<(), String>,
) -> Result<(), String> {
    let config = ConsumerConfig {
        deliver_policy: policy,
        filter_subject: subjects.to_owned(),
        ack_policy: AckPolicy::None,
        headers_only,
        inactive_threshold: RESPONSE_TIMEOUT,
        memory_storage: true,
        ..ConsumerConfig::default()
    };
    let consumer = stream
        .create_consumer(config)
        .await
        .map_err(describe_error)?;

    let mut remaining = consumer.cached_info().num_pending;
    let mut messages = consumer.messages().await.map_err(describe_error)?;
    while remaining > 0 {
        let next = timeout(RESPONSE_TIMEOUT, messages.next())
            .await
            .map_err(|_| "timed out reading the stream's position")?;
        let message = next
            .ok_or("the connection was closed")?
            .map_err(describe_error)?;
        let (pending, sequence) = message
            .info()
            .map(|info| (info.pending, info.stream_sequence))
            .map_err(|error| error.to_string())?;
        consume(&message, sequence)?;
        remaining = pending;
    }

    Ok(())
}

/// Checks whether a subject matches a pattern, in which `*` matches one token and `>` matches all
/// remaining tokens.
fn subject_matches(pattern: &str, subject: &str) -> bool {
    let mut pattern = pattern.split('.');
    let mut subject = subject.split('.');
    loop {
        match (pattern.next(), subject.next()) {
            (Some(">"), Some(_)) | (None, None) => return true,
            (Some(expected), Some(token)) if expected == "*" || expected == token => {}
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Position, with_server_error};

    #[test]
    fn restored_site_continues_from_its_earlier_checkpoints() {
        let released =
            r#"{"site":"a","segment":"s","epoch":1,"next":2,"until_unix_ms":3,"sequence":4}"#;
        let mut position: Position = serde_json::from_str(released).unwrap();
        let ids = ["a", "c"].map(str::to_owned);
        assert!(position.belongs_to(&ids));

        position.site = "b".to_owned();
        assert!(!position.belongs_to(&ids));

        position.first_site = "a".to_owned();
        assert!(position.belongs_to(&ids));
    }

    #[test]
    fn permission_error_of_the_server_is_appended_to_the_reason() {
        let message = with_server_error("timed out".to_owned(), Some("Permissions Violation"));
        assert_eq!(
            message,
            "timed out; the server reported: Permissions Violation"
        );
        assert_eq!(with_server_error("timed out".to_owned(), None), "timed out");
    }
}
