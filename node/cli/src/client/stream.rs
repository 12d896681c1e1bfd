//! Reconnects the long-running streams of `watch` and `--follow` commands.
//!
//! ```text
//! connect --stream breaks--> message on stderr --any node responds--> continue
//!                                   \__ no node for 30 s --> exit 1
//! ```

use crate::client::failure::{Failure, FailureKind};
use crate::error::CliError;
use crate::output::note;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// How long to try to reconnect before giving up. It allows for twenty elections with the default
/// timing.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two attempts to reconnect.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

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
