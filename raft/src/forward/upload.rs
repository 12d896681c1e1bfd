//! Proposes a large command in parts, so that lease renewals are committed between them (ADR 0065).
//!
//! Only the last part has an effect. It is sent once, like any other command. The earlier parts are
//! idempotent, and are retried.

use crate::cluster::Cluster;
use crate::codec::{command, uploads};
use crate::error::ProposeError;
use crate::run_blocking::run_blocking;
use crate::types::ProposalOutcome;
use labkeeper_machine::LogCommand;
use labkeeper_machine::uploads::{CommandPart, parts_missing};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How often an upload starts. Its parts disappear when an identical request completes first, and a
/// client may send one to each node.
const ATTEMPTS_MAX: usize = 7;

impl Cluster {
    /// Proposes an encoded command in parts. Each part has its own `timeout`, so a slow link does
    /// not fail the command.
    pub(super) async fn upload(
        &self,
        command: &[u8],
        timeout: Duration,
    ) -> Result<ProposalOutcome, ProposeError> {
        let parts = run_blocking(|| uploads::split(command))
            .map_err(|error| ProposeError::Malformed(error.to_string()))?;

        for attempt in 0..ATTEMPTS_MAX {
            for part in &parts {
                // After a rejection, this node's state may still show parts that have been removed.
                let is_stored = attempt == 0
                    && !part.is_last
                    && part.offset < self.read(|machine| machine.uploaded_bytes(&part.id));
                if is_stored {
                    continue;
                }

                let outcome = self.propose_part(part, Instant::now() + timeout).await?;
                match &outcome.reply {
                    // The earlier parts have been removed, so the upload starts again.
                    Err(rejection) if *rejection == parts_missing() => break,
                    _ if part.is_last => return Ok(outcome),
                    Err(_) => return Err(ProposeError::Overloaded),
                    Ok(_) => {}
                }
            }
        }

        Err(ProposeError::Overloaded)
    }

    async fn propose_part(
        &self,
        part: &CommandPart,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        let encoded = command::encode(&LogCommand::Part(part.clone()));
        if part.is_last {
            return self.propose_encoded(encoded, false, deadline).await;
        }

        let _turn = timeout_at(deadline, self.shared.batchers.part_turn.lock())
            .await
            .map_err(|_| ProposeError::Overloaded)?;
        loop {
            match self.propose_encoded(encoded.clone(), false, deadline).await {
                Err(error) if error.in_doubt() => self.wait_for_leader(deadline).await?,
                outcome => return outcome,
            }
        }
    }
}
