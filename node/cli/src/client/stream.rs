//! Reconnects the long-running streams of `watch` and `--follow` commands.
//!
//! ```text
//! connect --stream breaks--> message on stderr --any node responds--> continue
//!                                   \__ no node for 30 s --> exit 1
//! ```

use crate::client::failure::{Failure, FailureKind};
use crate::client::{ATTEMPT_TIMEOUT_MIN, Client};
use crate::error::CliError;
use crate::output::note;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Status, Streaming};

/// How long to try to reconnect before giving up. It allows for twenty elections with the default
/// timing.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two attempts to reconnect.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Waits for the next message of the stream that the client has opened last.
///
/// # Errors
/// Fails if the stream breaks, or if its node is not ready while another one is.
pub(crate) async fn next_message<M>(
    client: &Client,
    stream: &mut Streaming<M>,
) -> Result<Option<M>, Status> {
    loop {
        if client.switch_to_ready_node(ATTEMPT_TIMEOUT_MIN).await {
            return Err(Status::unavailable("the node is not ready"));
        }

        let next_check = *client.next_check();
        if let Ok(result) = timeout_at(next_check, stream.message()).await {
            return result;
        }
    }
}

/// Reopens the stream of `command` at any node. `ended` is the last result of the previous stream.
///
/// # Errors
/// Fails if a node rejects the request, or if no node responds for 30 s.
pub(crate) async fn reconnect<M, S>(
    command: &str,
    ended: Result<Option<M>, Status>,
    open: impl AsyncFn() -> Result<S, Failure>,
) -> Result<S, CliError> {
    let reason = ended.err().map_or_else(
        || "closed by the node".to_owned(),
        |status| status.message().to_owned(),
    );
    note(format!(
        "{command}: the stream was interrupted ({reason}); reconnecting"
    ));

    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    loop {
        match open().await {
            Ok(stream) => return Ok(stream),
            Err(failure) if failure.kind == FailureKind::Final || Instant::now() >= deadline => {
                return Err(failure.into());
            }
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}
