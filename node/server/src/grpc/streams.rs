//! Turns the services that send their results into a channel into gRPC streams.

use super::method::{Coder, Method};
use futures::{Stream, StreamExt as _};
use labkeeper_api::alarms;
use labkeeper_api::auth::caller;
use labkeeper_api::drain::Drain;
use labkeeper_api::error::ApiError;
use labkeeper_api::history::ingest::Import;
use labkeeper_api::services::Services;
use labkeeper_host::task::spawn;
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use std::future::ready;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tower::service_fn;

/// Messages queued between a stream's task and its connection. One waits while one is being sent.
/// Later changes of alarms are batched, and each message of a drain has its complete progress.
const QUEUE_LEN: usize = 1;

type Started<T, E = ApiError> = Result<ReceiverStream<Result<T, E>>, ApiError>;

pub(crate) async fn watch_alarms(
    services: &Services,
    request: v1::WatchAlarmsRequest,
) -> Started<v1::WatchAlarmsResponse, Status> {
    let (out, stream) = mpsc::channel(QUEUE_LEN);
    let watch = alarms::watch(
        Cluster::clone(&services.cluster),
        request.all,
        alarms::PAGE_BYTES,
        out,
    );
    spawn(services.stop.clone().run_until_cancelled_owned(watch));
    Ok(stream.into())
}

pub(crate) async fn drain(
    services: &Services,
    request: v1::DrainNodeRequest,
) -> Started<v1::DrainNodeResponse, Status> {
    let drain = Drain::start(&services.cluster, request).await?;
    let (out, stream) = mpsc::channel(QUEUE_LEN);
    spawn(
        services
            .stop
            .clone()
            .run_until_cancelled_owned(drain.follow(out)),
    );
    Ok(stream.into())
}

pub(crate) async fn query_history(
    services: &Services,
    request: v1::QueryHistoryRequest,
) -> Started<v1::QueryHistoryResponse> {
    Ok(services.history.query(&request).await?.into())
}

pub(crate) async fn follow_history(
    services: &Services,
    request: v1::FollowHistoryRequest,
) -> Started<v1::FollowHistoryResponse> {
    Ok(services.history.follow(&request).await?.into())
}

pub(crate) async fn export_history(
    services: &Services,
    request: v1::ExportHistoryRequest,
) -> Started<v1::ExportHistoryResponse> {
    Ok(services.history.export(request).await?.into())
}

pub(crate) async fn check_history(
    services: &Services,
    request: v1::CheckHistoryRequest,
) -> Result<impl Stream<Item = Result<v1::CheckHistoryResponse, Status>> + use<>, Status> {
    labkeeper_api::history::any_node::check(services, request).await
}

/// Returns the method of `IngestHistory`, whose requests are a stream too.
pub(crate) fn ingest_history() -> Method {
    Method::new(
        true,
        |mut coder: Coder<v1::IngestHistoryRequest, v1::IngestHistoryResponse>,
         services,
         request| async move {
            let respond = move |request: Request<Streaming<v1::IngestHistoryRequest>>| {
                ready(import_each(&services, request.into_inner()).map(Response::new))
            };
            coder.streaming(service_fn(respond), request).await
        },
    )
}

fn import_each(
    services: &Services,
    messages: Streaming<v1::IngestHistoryRequest>,
) -> Result<futures::stream::BoxStream<'static, Result<v1::IngestHistoryResponse, Status>>, Status>
{
    let caller = caller();
    let initial = (
        messages,
        Import::new(services.history.clone(), services.cluster.clone()),
        services.history.acquire_query_slot()?,
    );

    let responses =
        futures::stream::try_unfold(initial, move |(mut messages, mut import, permit)| {
            caller.scope(async move {
                let Some(message) = messages.message().await? else {
                    return Ok(None);
                };
                Ok(Some((
                    import.import_message(message).await?,
                    (messages, import, permit),
                )))
            })
        });
    Ok(responses.boxed())
}
