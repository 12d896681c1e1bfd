//! Runs a client's call on the API's threads. The gRPC port is served by the Raft runtime's
//! threads, because other nodes use it too. Those threads only move a client's bytes: decoding the
//! request, the handler and encoding the response all run on the API's runtime.

use axum::body::Bytes;
use axum::http::Response;
use futures::StreamExt as _;
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt as _, StreamBody};
use labkeeper_keys::ActiveRequest;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;

/// Number of stream frames that are produced before the connection asks for them. Two frames hold
/// the prefix and the bytes of one message.
const FRAMES_AHEAD: usize = 2;

/// Runs `call` and its response body on `runtime`. Dropping the future or the body cancels the
/// work.
pub(super) async fn offload<E: Send + 'static>(
    runtime: Handle,
    active: ActiveRequest,
    is_streaming: bool,
    call: impl Future<Output = Result<Response<Body>, E>> + Send + 'static,
) -> Result<Response<Body>, E> {
    let task = runtime.spawn(async move {
        let (head, body) = call.await?.into_parts();
        let body = if body.is_end_stream() {
            // An error is sent as headers alone, which must be marked as the end of the response.
            body
        } else if is_streaming {
            forward(body, active)
        } else {
            match body.collect().await {
                Ok(encoded) => Body::new(encoded),
                Err(status) => return Ok(status.into_http()),
            }
        };
        Ok(Response::from_parts(head, body))
    });

    AbortOnDropHandle::new(task)
        .await
        .unwrap_or_else(|error| Ok(Status::internal(error.to_string()).into_http()))
}

/// Polls a body in a task of the current runtime, as fast as the returned body is read.
fn forward(mut body: Body, active: ActiveRequest) -> Body {
    let (sender, frames) = mpsc::channel::<Result<Frame<Bytes>, Status>>(FRAMES_AHEAD);
    let task = AbortOnDropHandle::new(tokio::spawn(async move {
        while let Ok(permit) = sender.reserve().await
            && let Some(frame) = body.frame().await
        {
            let is_last = !frame.as_ref().is_ok_and(Frame::is_data);
            permit.send(frame);
            if is_last {
                break;
            }
        }
    }));

    Body::new(StreamBody::new(ReceiverStream::new(frames).inspect(
        move |_| {
            let _owned_by_the_body = (&task, &active);
        },
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::Infallible;

    #[test]
    fn handler_and_body_run_on_the_given_runtime() {
        let api = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("api")
            .build()
            .expect("a runtime");
        let thread_name =
            || Bytes::from(std::thread::current().name().unwrap_or_default().to_owned());
        for is_streaming in [false, true] {
            let call = async move {
                let frames = futures::stream::iter([thread_name()])
                    .chain(futures::stream::once(async move { thread_name() }));
                Ok::<_, Infallible>(Response::new(Body::new(StreamBody::new(
                    frames.map(|name| Ok::<_, Status>(Frame::data(name))),
                ))))
            };
            let names = futures::executor::block_on(async {
                let response = offload(
                    api.handle().clone(),
                    ActiveRequest::default(),
                    is_streaming,
                    call,
                )
                .await
                .expect("a response");
                response
                    .into_body()
                    .collect()
                    .await
                    .expect("a body")
                    .to_bytes()
            });
            assert_eq!(names, "apiapi");
        }
    }
}
