//! Encrypted secrets, by name. Every secret to which the applied configuration refers exists.

use super::operation::ChangeResult;
use super::{AccessState, check_capacity};
use crate::context::Context;
use crate::reply::Rejection;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, Timestamp, msg};
use std::sync::Arc;

/// Maximum number of secrets. It allows a few for each route, sink and broker. Together they take
/// at most 2 MB.
pub const SECRETS_MAX: usize = 256;
/// Maximum length of an encrypted secret, in bytes. It matches the longest URLs that web servers
/// accept.
pub const ENCRYPTED_LEN_MAX: usize = 8_192;

/// A password or a URL that only the nodes can decrypt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secret {
    /// The secret, encrypted with a key that the state machine never sees.
    pub encrypted: Vec<u8>,
    /// The actor who set the secret.
    pub by: String,
    /// When the secret was set.
    pub set_at: Timestamp,
}

impl AccessState {
    pub(super) fn set_secret(
        &mut self,
        now: Timestamp,
        name: Name,
        encrypted: Vec<u8>,
        actor: &str,
    ) -> ChangeResult {
        if encrypted.len() > ENCRYPTED_LEN_MAX {
            return Err(Rejection::new(
                ErrorCode::TooLarge,
                msg!(secret_too_large, name, encrypted.len(), ENCRYPTED_LEN_MAX),
            ));
        }
        check_capacity(
            msg!(secrets),
            self.secrets.keys().filter(|other| **other != name).count(),
            SECRETS_MAX,
        )?;
        let previous = self.secrets.insert(
            name,
            Arc::new(Secret {
                encrypted,
                by: actor.to_owned(),
                set_at: now,
            }),
        );
        Ok(Some(if previous.is_some() {
            msg!(secret_replaced)
        } else {
            msg!(secret_set)
        }))
    }

    pub(super) fn remove_secret(&mut self, context: &Context, name: &Name) -> ChangeResult {
        if context.site.secrets().any(|named| named == name) {
            return Err(Rejection::new(
                ErrorCode::SecretInUse,
                msg!(secret_in_use, context.site_version, name),
            ));
        }
        self.secrets
            .remove(name)
            .ok_or_else(|| unknown_secret(name))?;
        Ok(Some(msg!(secret_removed)))
    }

    /// Rejects a configuration that refers to a secret that is not set. Otherwise the mistake would
    /// show only when a notification has to be sent.
    pub(crate) fn check_secrets(&self, site: &SiteSpec) -> Result<(), Rejection> {
        site.secrets()
            .find(|name| !self.secrets.contains_key(*name))
            .map_or(Ok(()), |name| Err(unknown_secret(name)))
    }
}

fn unknown_secret(name: &Name) -> Rejection {
    Rejection::new(ErrorCode::UnknownSecret, msg!(unknown_secret, name))
}
