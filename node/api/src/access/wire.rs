//! Converts users and tokens to protobuf messages. Hashes are never included.

use crate::auth::Caller;
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::access::{Authentication, Credential};
use labkeeper_model::access::{CredentialId, Grant, Permission};
use labkeeper_model::{CommandId, Name, Timestamp};
use labkeeper_proto::v1;

impl Services {
    /// Describes the site's authentication settings and the identity that `credential` belongs to.
    ///
    /// # Errors
    /// Fails if the credential has expired or was revoked.
    pub fn describe_identity(
        &self,
        credential: Option<Authentication>,
    ) -> Result<v1::WhoAmIResponse, ApiError> {
        let now = clock::now();
        let ca = self.cluster.keyring().ca();
        let mut response = v1::WhoAmIResponse {
            closed: self.cluster.auth().requires_auth(),
            exposed: self.cluster.auth().is_exposed(),
            time_unix_ms: now.as_millis(),
            site_id: self
                .cluster
                .identity()
                .map(|identity| CommandId(identity.site_id).to_string())
                .unwrap_or_default(),
            ca_fingerprint: ca
                .as_ref()
                .map(|ca| ca.fingerprint().to_string())
                .unwrap_or_default(),
            ca_pem: ca.as_ref().map(|ca| ca.pem()).unwrap_or_default(),
            node: self.status.me.name.to_string(),
            ..Default::default()
        };

        self.cluster.read(|machine| {
            response.site_name.clone_from(&machine.site().name);
            response.oidc_label = machine
                .access()
                .oidc_provider
                .as_ref()
                .map(|provider| provider.label.clone())
                .unwrap_or_default();

            let Some(credential) = credential else {
                return Ok(response);
            };

            let identity = machine.identify(&credential, now)?;
            if let Some(stored) = identity.credential {
                response.token_id = CredentialId::from_digest(&stored.digest).to_string();
                [
                    response.began_unix_ms,
                    response.ends_unix_ms,
                    response.ends_at_last_unix_ms,
                ] = [stored.created, stored.ends_at(), stored.expires].map(Timestamp::as_millis);
            }

            Ok(v1::WhoAmIResponse {
                proof: identity.auth_method(),
                grants: grant_strings(&identity.grants()),
                name: identity.name,
                ..response
            })
        })
    }
}

pub(super) fn users(machine: &Machine) -> Vec<v1::PersonStatus> {
    let users = machine
        .access()
        .users
        .iter()
        .map(|(name, user)| v1::PersonStatus {
            name: name.to_string(),
            grants: grant_strings(&user.grants),
            disabled: user.disabled,
            has_password: user.password.is_some(),
            source: user.source.clone(),
        });
    users.collect()
}

/// Returns the valid tokens that the caller may see, oldest first.
pub(super) fn tokens(machine: &Machine, caller: &Caller, now: Timestamp) -> Vec<v1::TokenStatus> {
    let is_own = |id, credential: &Credential| {
        caller.credential_id() == Some(id)
            || (credential.user.is_some() && credential.user.as_ref() == caller.user())
    };
    let visible = machine
        .access()
        .credentials
        .iter()
        .filter(|(id, credential)| {
            credential.is_valid(now)
                && (caller.has_permission(Permission::Admin) || is_own(**id, credential))
        });

    let mut tokens: Vec<_> = visible
        .map(|(id, credential)| token(*id, credential))
        .collect();
    tokens.sort_by_key(|token| token.created_unix_ms);
    tokens
}

pub(super) fn token(id: CredentialId, credential: &Credential) -> v1::TokenStatus {
    v1::TokenStatus {
        token_id: id.to_string(),
        session: credential.is_session(),
        label: credential
            .label
            .as_ref()
            .map(Name::to_string)
            .unwrap_or_default(),
        person: credential
            .user
            .as_ref()
            .map(Name::to_string)
            .unwrap_or_default(),
        grants: grant_strings(&credential.grants),
        created_unix_ms: credential.created.as_millis(),
        ends_unix_ms: credential.ends_at().as_millis(),
        used_unix_ms: credential.last_used.as_millis(),
        exposed: credential.exposed,
    }
}

pub(crate) fn grant_strings(grants: &[Grant]) -> Vec<String> {
    grants.iter().map(Grant::to_string).collect()
}
