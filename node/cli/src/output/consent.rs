//! The confirmation prompt before an irreversible operation. The caller first prints what the
//! operation will do.

use super::prompt::{ask_yes_no, can_prompt};
use crate::error::CliError;
use labkeeper_model::ErrorCode;

/// The option that skips the confirmation prompt.
#[derive(Debug, clap::Args)]
pub(crate) struct Consent {
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
}

impl Consent {
    /// Prompts for confirmation, unless `--yes` was given.
    ///
    /// # Errors
    /// Fails if the user declines or standard input is not a terminal.
    pub(crate) fn require(&self) -> Result<(), CliError> {
        if self.yes || can_prompt() && ask_yes_no("continue?")? {
            return Ok(());
        }
        Err(CliError::usage(
            ErrorCode::BadRequest,
            "not confirmed, so nothing was changed",
            "pass --yes to confirm",
        ))
    }
}
