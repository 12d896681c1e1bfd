//! The option that overrides the refusal of a command that would lose something.

use super::note;
use crate::client::failure::Failure;
use crate::error::CliError;
use labkeeper_model::ErrorCode;
use labkeeper_model::loss::{self, Loss};

/// `--yes` and `--force` do not imply this option, because scripts and guides pass them routinely.
#[derive(Debug, clap::Args)]
pub(crate) struct LossArgs {
    /// Proceed although something is lost. Run the command without this option first, to see what
    #[arg(long)]
    pub(crate) accept_loss: bool,
}

impl LossArgs {
    /// Decides about the losses that the command line has found itself.
    pub(crate) fn check(&self, losses: &[Loss]) -> Result<(), CliError> {
        let lost = loss::check(losses, self.accept_loss)
            .map_err(|refusal| CliError::failed(refusal.code, refusal.message))?;

        warn_about(&lost);
        Ok(())
    }
}

/// Sends a request whose losses the node finds. `send` gets the value for its field `accept_loss`.
/// The first attempt accepts none, because only a refusal names them.
///
/// # Errors
/// Fails if there is a loss that was not accepted, or if `send` fails otherwise.
pub(crate) async fn send_checked<T>(
    accept_loss: bool,
    send: impl AsyncFn(bool) -> Result<T, Failure>,
) -> Result<T, Failure> {
    match send(false).await {
        Err(failure) if accept_loss && failure.code() == Some(ErrorCode::WouldLose) => {
            note(format!(
                "warning: {}; continuing because of --accept-loss",
                failure.error.message
            ));
            send(true).await
        }
        result => result,
    }
}

/// Prints the losses that the user has accepted.
pub(crate) fn warn_about(lost: &[String]) {
    for what in lost {
        note(format!("warning: this loses {what}"));
    }
}
