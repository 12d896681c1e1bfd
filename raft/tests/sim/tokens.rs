//! Runs a site with authentication under the same faults. The root user keeps replacing the
//! clients' token, and clients sometimes send an older one. No node checks a token before
//! proposing, as if all replicas were far behind. The check at commit must therefore refuse a
//! revoked token by itself.

use crate::disk::random;
use crate::runtime::SimRuntime;
use crate::world::World;
use labkeeper_machine::access::{
    AccessOp, AuthenticatedCaller, Authentication, TOKEN_LIFETIME_DEFAULT, digest,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{FeatureLevel, LogCommand, Machine, Operation, RequestOrigin};
use labkeeper_model::access::{CredentialId, Role};
use labkeeper_model::{CommandId, LogIndex, Name};
use openraft_rt::AsyncRuntime as _;
use std::time::Duration;

/// The log index at which each token's revocation was acknowledged, by token number. The token
/// after the last revoked one is current.
#[derive(Default)]
pub(crate) struct Revocations(Vec<LogIndex>);

impl Revocations {
    /// Returns a violation for each command that was accepted after its token's revocation, or
    /// without a token.
    pub(crate) fn violations(&self, machine: &Machine) -> Vec<String> {
        let is_in_time = |actor: &str, index| {
            let token = actor
                .strip_prefix("token:t")
                .and_then(|number| number.parse::<usize>().ok());
            token.is_some_and(|token| self.0.get(token).is_none_or(|revoked| index < *revoked))
        };
        let late = machine
            .recent_commands()
            .filter(|record| !is_in_time(&record.actor, record.log_index));
        late.map(|record| {
            format!(
                "a command of {} was accepted at {} without a valid token",
                record.actor, record.log_index
            )
        })
        .collect()
    }

    /// Attaches the current token to a command. Sometimes attaches an earlier token, or none.
    pub(crate) fn attach_token(&self, command: LogCommand) -> LogCommand {
        let newest = self.0.len() as u64;
        let token = match random(8) {
            0 => return command,
            1 => newest.saturating_sub(1),
            2 => random(newest + 1),
            _ => newest,
        };
        command.with_caller(AuthenticatedCaller {
            authentication: Authentication::Credential(credential_id(token)),
            from: "10.0.0.7".into(),
        })
    }
}

fn credential_id(token: u64) -> CredentialId {
    CredentialId::from_digest(&digest(&token.to_string()))
}

fn by_root(op: AccessOp) -> LogCommand {
    Operation::Access(op)
        .into_command(RequestOrigin::default())
        .with_caller(AuthenticatedCaller {
            authentication: Authentication::Local("root@node-1".into()),
            from: String::new(),
        })
}

fn create_token_command(token: u64) -> LogCommand {
    let label = Name::new(&format!("t{token}")).expect("a name");
    let grants = vec![Role::Operator.into()];
    let op = AccessOp::CreateToken {
        digest: digest(&token.to_string()),
        label,
        user: None,
        grants,
        lifetime: TOKEN_LIFETIME_DEFAULT,
    };
    by_root(op).with_request_id(CommandId(u128::from(token).to_be_bytes()))
}

impl World {
    /// Raises the feature level, enables TLS, creates the first token and turns authentication on.
    pub(crate) async fn enable_authentication(&self) {
        let nodes: Vec<_> = self.network.lock().node_ids.values().copied().collect();
        let raise = Operation::RaiseFeatureLevel {
            level: FeatureLevel::NEWEST,
            members: nodes.iter().copied().collect(),
        }
        .into_command(RequestOrigin::default());
        let mut steps = vec![
            raise,
            LogCommand::Keys(KeyCommand::Secure {
                authority: [1; 32],
                actor: String::new(),
            }),
        ];
        for step in 1..=3 {
            steps.extend(
                nodes
                    .iter()
                    .map(|&node| LogCommand::Keys(KeyCommand::StepReached { node, step })),
            );
        }
        for command in steps
            .into_iter()
            .chain([create_token_command(0), by_root(AccessOp::EnableAuth)])
        {
            self.propose_with_retry(command).await;
        }
        self.oracle.lock().revocations = Some(Revocations::default());
    }

    pub(crate) async fn replace_tokens(self) {
        for token in 0.. {
            SimRuntime::sleep(Duration::from_millis(random(300))).await;
            self.propose_with_retry(create_token_command(token + 1))
                .await;
            let Some(index) = self
                .propose_with_retry(by_root(AccessOp::Revoke {
                    id: credential_id(token),
                }))
                .await
            else {
                return;
            };
            self.oracle
                .lock()
                .revocations
                .get_or_insert_default()
                .0
                .push(index);
        }
    }

    /// Proposes a command until it is committed, and returns its log index. Returns `None` if the
    /// run ends first.
    async fn propose_with_retry(&self, command: LogCommand) -> Option<LogIndex> {
        while self.is_running() {
            let Some(proposed) = self.propose(command.clone()).await else {
                continue;
            };
            if let Err(rejection) = proposed.reply {
                self.oracle
                    .lock()
                    .add_violation(format!("{command:?}: {rejection}"));
            }
            return Some(proposed.log_index);
        }
        None
    }
}
