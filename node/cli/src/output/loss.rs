//! The option that overrides the refusal of a command that would lose something.

use super::note;
use crate::error::CliError;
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
    ///
    /// # Errors
    /// Fails if there is a loss that was not accepted.
    pub(crate) fn check(&self, losses: &[Loss]) -> Result<(), CliError> {
        let lost = loss::check(losses, self.accept_loss)
            .map_err(|refusal| CliError::failed(refusal.code, refusal.message))?;

        warn_about(&lost);
        Ok(())
    }
}

/// Prints the losses that the user has accepted.
pub(crate) fn warn_about(lost: &[String]) {
    for what in lost {
        note(format!("warning: this loses {what}"));
    }
}
