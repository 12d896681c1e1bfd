//! What may be known of people and tokens, as clients get it: never a hash.

use crate::door::Caller;
use crate::error::ApiError;
use crate::grpc::Services;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::access::{Credential, Proof};
use labkeeper_model::access::{CredentialId, Grant, Right};
use labkeeper_model::{CommandId, Name, Timestamp};
use labkeeper_proto::v1;

impl Services {
    /// The site's door, and whoever has this proof.
    ///
    /// # Errors
    /// The proof has ended.
    pub(crate) fn you(&self, proof: Option<Proof>) -> Result<v1::WhoAmIResponse, ApiError> {
        let (now, ca) = (clock::now(), self.cluster.keyring().ca());
        let mut you = v1::WhoAmIResponse {
            closed: self.cluster.door().is_closed(),
            exposed: self.cluster.door().is_exposed(),
            time_unix_ms: now.as_millis(),
            site_id: self.cluster.identity().map(|identity| CommandId(identity.site_id).to_string()).unwrap_or_default(),
            ca_fingerprint: ca.as_ref().map(|ca| ca.fingerprint().to_string()).unwrap_or_default(),
            ca_pem: ca.as_ref().map(|ca| ca.pem()).unwrap_or_default(),
            node: self.status.me.name.to_string(),
            ..Default::default()
        };
        self.cluster.read(|machine| {
            you.site_name.clone_from(&machine.site().name);
            let Some(proof) = proof else { return Ok(you) };
            let identity = machine.identify(&proof, now)?;
            if let Some(credential) = identity.credential {
                you.token_id = CredentialId::of(&credential.digest).to_string();
                [you.began_unix_ms, you.ends_unix_ms, you.ends_at_last_unix_ms] =
                    [credential.created, credential.ends(), credential.expires].map(Timestamp::as_millis);
            }
            Ok(v1::WhoAmIResponse { proof: identity.proof(), grants: texts(&identity.grants()), name: identity.name, ..you })
        })
    }
}

pub(super) fn people(machine: &Machine) -> Vec<v1::PersonStatus> {
    let people = machine.access().people.iter().map(|(name, person)| v1::PersonStatus {
        name: name.to_string(),
        grants: texts(&person.grants),
        disabled: person.disabled,
        has_password: person.password.is_some(),
        source: person.source.clone(),
    });
    people.collect()
}

/// Those that the caller may know of, the oldest first.
pub(super) fn tokens(machine: &Machine, caller: &Caller, now: Timestamp) -> Vec<v1::TokenStatus> {
    let is_own =
        |id, kept: &Credential| caller.credential() == Some(id) || (kept.person.is_some() && kept.person.as_ref() == caller.person());
    let shown =
        machine.access().credentials.iter().filter(|(id, kept)| kept.lasts(now) && (caller.may(Right::Admin) || is_own(**id, kept)));
    let mut tokens: Vec<_> = shown.map(|(id, kept)| token(*id, kept)).collect();
    tokens.sort_by_key(|token| token.created_unix_ms);
    tokens
}

pub(super) fn token(id: CredentialId, kept: &Credential) -> v1::TokenStatus {
    v1::TokenStatus {
        token_id: id.to_string(),
        session: kept.is_session(),
        label: kept.label.as_ref().map(Name::to_string).unwrap_or_default(),
        person: kept.person.as_ref().map(Name::to_string).unwrap_or_default(),
        grants: texts(&kept.grants),
        created_unix_ms: kept.created.as_millis(),
        ends_unix_ms: kept.ends().as_millis(),
        used_unix_ms: kept.seen.as_millis(),
        exposed: kept.exposed,
    }
}

fn texts(grants: &[Grant]) -> Vec<String> {
    grants.iter().map(Grant::to_string).collect()
}
