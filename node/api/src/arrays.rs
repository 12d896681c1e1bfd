//! Streams the latest array of a tag.
//!
//! ```text
//!   client ──► any node ──this node has the array, or no owner is reachable──► responds itself
//!                  └──────another node owns the segment─────────────────────► relays that node's stream
//! ```
//!
//! A relayed stream has its own connection to the owner. A client that stops reading therefore
//! fills only that connection's HTTP/2 window, and never one that Raft, lease renewals or samples
//! use. A transfer shares its array with the owner's table, and holds no lock.

use crate::error::ApiError;
use crate::history::SEND_TIMEOUT;
use crate::services::Services;
use crate::tags::Tags;
use crate::{tree, wire};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use labkeeper_field::telemetry::arrays::{ARRAY_BYTES_MAX, MeasuredArray};
use labkeeper_host::task::spawn;
use labkeeper_model::{BadReason, ErrorCode, Quality, Sample, TagPath, Value};
use labkeeper_proto::v1;
use labkeeper_proto::v1::array_service_client::ArrayServiceClient;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// The data in one message. A link of 1 Mbit/s carries it in 2 s, and the largest array needs only
/// 128 messages.
const CHUNK_BYTES: usize = 256 << 10;
/// The maximum number of concurrent transfers at one node. Each buffers about 2 MB between its task
/// and its socket.
const TRANSFERS_MAX: usize = 64;
/// The maximum memory that transfers keep in use, apart from those buffers. It allows eight
/// different arrays of the largest size.
const HELD_BYTES_MAX: usize = 8 * ARRAY_BYTES_MAX;
/// The memory that a relayed transfer can hold, which is the HTTP/2 stream window of a connection
/// between nodes.
const RELAY_BYTES: usize = 4 << 20;

/// The messages of one response.
pub type ArrayStream = ReceiverStream<Result<v1::GetArrayResponse, ApiError>>;

/// The running transfers of a node.
#[derive(Default)]
pub struct ArrayTransfers(Mutex<Vec<Weak<Transfer>>>);

/// Counts against the limits until it is dropped.
enum Transfer {
    Local(Arc<MeasuredArray>),
    Relayed,
}

impl ArrayTransfers {
    /// Admits a transfer, or refuses it at once. Transfers of the same array count its memory only
    /// once.
    fn admit(&self, transfer: Transfer) -> Result<Arc<Transfer>, ApiError> {
        let transfer = Arc::new(transfer);
        let mut running = self.0.lock();
        running.retain(|other| other.strong_count() > 0);

        let all: Vec<Arc<Transfer>> = running
            .iter()
            .filter_map(Weak::upgrade)
            .chain([Arc::clone(&transfer)])
            .collect();
        let held = all.iter().map(|each| match &**each {
            Transfer::Local(measured) => {
                (Arc::as_ptr(measured).addr(), measured.array.data().len())
            }
            Transfer::Relayed => (Arc::as_ptr(each).addr(), RELAY_BYTES),
        });
        let held: BTreeMap<usize, usize> = held.collect();

        if all.len() > TRANSFERS_MAX || held.values().sum::<usize>() > HELD_BYTES_MAX {
            let limit = format!("{TRANSFERS_MAX} transfers or {} MiB", HELD_BYTES_MAX >> 20);
            return Err(ApiError::new(
                ErrorCode::Overloaded,
                format!("too many concurrent array transfers (limit {limit})"),
            ));
        }

        running.push(Arc::downgrade(&transfer));
        Ok(transfer)
    }
}

/// Starts streaming the latest array of a tag. The first message has no data.
///
/// # Errors
/// Fails if the tag is not an array tag, too many transfers are running, or the owner does not
/// respond.
pub async fn get(
    services: &Services,
    request: v1::GetArrayRequest,
) -> Result<ArrayStream, ApiError> {
    let tags = &services.tags;
    let path = TagPath::parse(&request.tag)
        .map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("tag: {error}")))?;
    let (mut reading, sample, remote_owner) = look_up(tags, &path)?;

    if let Some(address) = remote_owner.as_ref().filter(|_| !request.forwarded) {
        let transfer = tags.array_transfers.admit(Transfer::Relayed)?;
        let owner = &reading.owner;
        let unreachable = |error| {
            ApiError::new(
                ErrorCode::NodeUnreachable,
                format!("{owner} at {address}: {error}"),
            )
        };

        let mut client =
            ArrayServiceClient::new(tags.cluster.channel(address).await.map_err(unreachable)?);

        let response = tree::await_forwarded(
            owner,
            client.get_array(v1::GetArrayRequest {
                forwarded: true,
                ..request
            }),
        )
        .await?;
        return Ok(send(
            response.into_inner().map_err(ApiError::from),
            Some(transfer),
            services.stop.clone(),
        ));
    }

    let Some(measured) = tags
        .latest
        .arrays
        .get(&path)
        .filter(|_| remote_owner.is_none())
    else {
        let quality = if matches!(sample.quality, Quality::Bad(_)) {
            sample.quality
        } else {
            Quality::Bad(BadReason::NotYetRead)
        };
        reading.sample = Some(
            (&Sample {
                time: sample.time,
                value: None,
                quality,
            })
                .into(),
        );

        let header = v1::GetArrayResponse {
            reading: Some(reading),
            ..Default::default()
        };
        return Ok(send(
            stream::iter([Ok(header)]),
            None,
            services.stop.clone(),
        ));
    };

    let transfer = tags
        .array_transfers
        .admit(Transfer::Local(Arc::clone(&measured)))?;
    let array = Arc::clone(&measured.array);
    reading.sample = Some(
        (&Sample {
            time: measured.time,
            value: Some(Value::Text(array.summary())),
            quality: sample.quality,
        })
            .into(),
    );

    let element = array.element().as_str().to_owned();
    let header = v1::GetArrayResponse {
        reading: Some(reading),
        element,
        shape: array.shape().to_vec(),
        data: vec![],
    };

    let length = array.data().len();
    let chunks = (0..length)
        .step_by(CHUNK_BYTES)
        .map(move |start| v1::GetArrayResponse {
            data: array.data()[start..length.min(start + CHUNK_BYTES)].to_vec(),
            ..Default::default()
        });

    Ok(send(
        stream::iter(std::iter::once(header).chain(chunks).map(Ok)),
        Some(transfer),
        services.stop.clone(),
    ))
}

/// Returns an array tag's reading and sample, and the owner's address if the owner is another node
/// that is reachable.
fn look_up(
    tags: &Tags,
    path: &TagPath,
) -> Result<(v1::TagReading, Sample, Option<String>), ApiError> {
    let own_id = tags.cluster.identity().map(|identity| identity.node_id);
    tags.with_readings(|machine, readings| {
        let Some((device, tag)) = machine.site().tag(path) else {
            return Err(ApiError::unknown_tag(
                path.as_str(),
                format!("{path} is not a tag of this site"),
            ));
        };
        if tag.array.is_none() {
            return Err(ApiError::new(
                ErrorCode::BadRequest,
                format!("{path} is not an array tag"),
            ));
        }

        let owner = machine
            .ownership(path.segment())
            .owner
            .filter(|id| Some(*id) != own_id && (readings.is_reachable)(*id));
        let address = owner
            .and_then(|id| machine.nodes().get(&id))
            .map(|node| node.grpc.clone());

        Ok((
            wire::reading(readings, path, device, tag),
            readings.sample(path, device),
            address,
        ))
    })
}

/// Sends messages as fast as the client reads them. A separate task does this, so that it can
/// release the transfer of a client that has stopped reading.
fn send(
    messages: impl Stream<Item = Result<v1::GetArrayResponse, ApiError>> + Send + 'static,
    transfer: Option<Arc<Transfer>>,
    stop: CancellationToken,
) -> ArrayStream {
    // One place is for the next message. The other is reserved for the error that ends an
    // incomplete stream.
    let (out, received) = mpsc::channel(2);
    let error_place = out
        .clone()
        .try_reserve_owned()
        .expect("the channel is empty");

    spawn(async move {
        let sending = async move {
            let mut messages = Box::pin(messages);
            while let Some(message) = messages.next().await {
                let message = message?;
                if !matches!(
                    timeout(SEND_TIMEOUT, out.send(Ok(message))).await,
                    Ok(Ok(()))
                ) {
                    return Err(ApiError::new(
                        ErrorCode::Overloaded,
                        format!("the client did not read the array for {SEND_TIMEOUT:?}"),
                    ));
                }
            }
            Ok::<(), ApiError>(())
        };

        let stopped = || {
            Err(ApiError::new(
                ErrorCode::NodeUnreachable,
                "the node is shutting down",
            ))
        };
        let result = stop
            .run_until_cancelled(sending)
            .await
            .unwrap_or_else(stopped);

        drop(transfer);
        if let Err(error) = result {
            error_place.send(Err(error));
        }
    });
    ReceiverStream::new(received)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_field::telemetry::arrays::Array;
    use labkeeper_model::Timestamp;
    use labkeeper_model::site::ElementType;

    #[test]
    fn transfers_are_limited_by_number_and_by_the_memory_of_different_arrays() {
        let array = Arc::new(
            Array::new(ElementType::U8, vec![32 << 20], vec![0; ARRAY_BYTES_MAX])
                .expect("an array"),
        );
        let measure = || {
            Arc::new(MeasuredArray {
                array: Arc::clone(&array),
                time: Timestamp(0),
            })
        };
        let transfers = ArrayTransfers::default();
        let admitted = |next: &dyn Fn() -> Transfer| {
            let running: Vec<_> = (0..1_000)
                .map_while(|_| transfers.admit(next()).ok())
                .collect();
            running.len()
        };
        let same = measure();
        assert_eq!(admitted(&|| Transfer::Local(measure())), 8);
        assert_eq!(
            admitted(&|| Transfer::Local(Arc::clone(&same))),
            TRANSFERS_MAX
        );
        assert_eq!(admitted(&|| Transfer::Relayed), TRANSFERS_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_loses_its_transfer_and_gets_an_error() {
        let transfer = Arc::new(Transfer::Relayed);
        let watched = Arc::downgrade(&transfer);
        let response = send(
            stream::repeat(Ok(v1::GetArrayResponse::default())),
            Some(transfer),
            CancellationToken::new(),
        );
        tokio::time::sleep(SEND_TIMEOUT / 2).await;
        assert_eq!(watched.strong_count(), 1);
        tokio::time::sleep(SEND_TIMEOUT).await;
        assert_eq!(watched.strong_count(), 0);
        let codes: Vec<_> = response
            .map(|message| message.err().map(|error| error.code))
            .collect()
            .await;
        assert_eq!(codes, [None, Some(ErrorCode::Overloaded)]);
    }
}
