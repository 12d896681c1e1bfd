//! Makes operations on alarms, control, interlocks, ramps, holds, nodes and access idempotent: each
//! is executed once per request id.
//!
//! ```text
//!   operation, id --+-- the id is new ----------------> executed --+-- succeeded: stored with its request
//!                   |                                              '-- rejected: nothing changed, nothing is stored
//!                   +-- the id has the same request --> success; nothing happens
//!                   '-- the id has another request ---> rejected
//! ```
//!
//! Most operations are harmless to repeat, but only if nothing happens in between. If an alarm is
//! unshelved between two attempts to shelve it, the second attempt would shelve it again. An
//! attempt may be committed long after its sender has given up, so only an id can distinguish a
//! retry from a new request.
//!
//! Setpoints, actions and selections have their own ids, with an outcome that can be queried; see
//! `commands` and `operate`.

use crate::Machine;
use crate::access::AccessOp;
use crate::commands::control_lock::ControlOp;
use crate::reply::{Effect, Rejection, Reply};
use crate::request::{ClientRequest, Operation};
use crate::run_records::RunOp;
use labkeeper_model::{CommandId, ErrorCode, msg};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Maximum number of stored requests; the oldest is evicted first. A client retries for at most a
/// minute, so this is enough for 68 operations a second from all clients together. A request takes
/// about 400 bytes, so all take 1.6 MB, or 12 MB if every text has its maximum length. If all are
/// notes of the maximum size, they take 48 MB.
pub const DEDUP_ENTRIES_MAX: usize = 4_096;

/// The requests that were executed, by request id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DedupTable {
    by_id: BTreeMap<CommandId, Arc<ClientRequest>>,
    /// Oldest first. Contains each id of the map exactly once.
    order: VecDeque<CommandId>,
}

impl DedupTable {
    /// Returns the stored requests, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (&CommandId, &Arc<ClientRequest>)> {
        self.order
            .iter()
            .filter_map(|id| Some((id, self.by_id.get(id)?)))
    }

    /// Returns the request that was executed under an id.
    pub fn get(&self, id: &CommandId) -> Option<&ClientRequest> {
        self.by_id.get(id).map(Arc::as_ref)
    }

    pub fn len(&self) -> usize {
        self.order.len()
    }

    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    fn insert(&mut self, id: CommandId, request: Arc<ClientRequest>) {
        if self.by_id.insert(id, request).is_none() {
            self.order.push_back(id);
        }

        if self.order.len() > DEDUP_ENTRIES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_id.remove(&oldest);
        }
    }
}

impl FromIterator<(CommandId, Arc<ClientRequest>)> for DedupTable {
    fn from_iter<I: IntoIterator<Item = (CommandId, Arc<ClientRequest>)>>(requests: I) -> Self {
        let mut table = Self::default();
        for (id, request) in requests {
            table.insert(id, request);
        }
        table
    }
}

impl Machine {
    /// Returns the table of executed requests.
    pub fn dedup_table(&self) -> &DedupTable {
        &self.dedup_table
    }

    /// Executes a request, unless it was already executed under its request id.
    pub(crate) fn execute_once(
        &mut self,
        mut request: ClientRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let Some(id) = request.origin.id.take() else {
            return self.execute(request, effects);
        };
        if !accepts_request_id(&request.operation) {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(request_id_not_accepted),
            ));
        }

        let redacted = without_secrets(request.clone());
        match self.dedup_table.get(&id) {
            Some(executed) if *executed == redacted => Ok(Reply::Done),
            Some(_) => Err(Rejection::new(
                ErrorCode::CommandIdReused,
                msg!(request_id_reused, id),
            )),
            None => {
                let reply = self.execute(request, effects)?;
                self.dedup_table.insert(id, Arc::new(redacted));
                Ok(reply)
            }
        }
    }
}

/// Removes password hashes and encrypted secrets from a request. Each node that receives a retry
/// salts and encrypts again, so these bytes cannot be compared. They should also not be stored for
/// longer than they are needed.
/// A document is reduced to its hashes, which keeps the table small.
fn without_secrets(mut request: ClientRequest) -> ClientRequest {
    match &mut request.operation {
        Operation::Access(
            AccessOp::AddUser {
                password: Some(password),
                ..
            }
            | AccessOp::SetPassword { password, .. },
        ) => *password = String::new(),
        Operation::Access(AccessOp::SetSecret { encrypted, .. }) => *encrypted = Vec::new(),
        Operation::Access(AccessOp::SetOidcProvider {
            provider: Some(provider),
        }) => Arc::make_mut(provider).encrypted_secret = Vec::new(),
        Operation::ChangeDocument(change) => change.reduce_to_hashes(),
        _ => {}
    }

    request
}

/// Returns whether an operation needs a request id, because nothing else distinguishes a retry from
/// a new request.
fn accepts_request_id(operation: &Operation) -> bool {
    match operation {
        Operation::Control(_, operation) => *operation != ControlOp::Renew,
        Operation::ChangeDocument(_) => true,
        Operation::Run(operation) => matches!(operation, RunOp::Edit(_) | RunOp::SetPaused { .. }),
        Operation::Alarm(..)
        | Operation::Interlock(..)
        | Operation::Logbook(_)
        | Operation::Ramp { .. }
        | Operation::ResolveOutage { .. }
        | Operation::SetAllowedVoters { .. }
        | Operation::SetDraining { .. }
        | Operation::ReleaseHold { .. } => true,
        Operation::Access(_) | Operation::Permit { .. } => true,
        _ => false,
    }
}
