//! Sealed secrets, by name. Whatever the declaration in force names is there.

use super::check_room;
use super::deed::Change;
use crate::Machine;
use crate::reply::Rejection;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, Timestamp};
use std::sync::Arc;

/// Most secrets: a few for each route, sink and broker. All take 2 MB at most.
pub const SECRETS_MAX: usize = 256;
/// Longest secret with its seal, in bytes: as long a URL as web servers take.
pub const SEALED_LEN_MAX: usize = 8_192;

/// A password or a URL that only nodes can read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secret {
    /// Sealed by a key that the machine never sees.
    pub sealed: Vec<u8>,
    /// Who set it.
    pub by: String,
    /// When.
    pub set: Timestamp,
}

impl Machine {
    pub(super) fn set_secret(&mut self, name: Name, sealed: Vec<u8>, actor: &str) -> Change {
        if sealed.len() > SEALED_LEN_MAX {
            return Err(Rejection::new(
                ErrorCode::TooLarge,
                format!("sealed, {name} has {} bytes, more than {SEALED_LEN_MAX}", sealed.len()),
            ));
        }
        check_room("secrets", self.access.secrets.keys().filter(|other| **other != name).count(), SECRETS_MAX)?;
        let former = self.access.secrets.insert(name, Arc::new(Secret { sealed, by: actor.to_owned(), set: self.time }));
        Ok(Some(if former.is_some() { "replaced" } else { "set" }.to_owned()))
    }

    pub(super) fn remove_secret(&mut self, name: &Name) -> Change {
        if self.site.secrets().any(|named| named == name) {
            return Err(Rejection::new(
                ErrorCode::SecretInUse,
                format!("version {} of the site names the secret {name}", self.site_version),
            ));
        }
        self.access.secrets.remove(name).ok_or_else(|| unknown(name))?;
        Ok(Some("removed".to_owned()))
    }

    /// Refuses a declaration that names a secret which is not set: else that would show when somebody is to be paged.
    pub(crate) fn check_secrets(&self, site: &SiteSpec) -> Result<(), Rejection> {
        site.secrets().find(|name| !self.access.secrets.contains_key(*name)).map_or(Ok(()), |name| Err(unknown(name)))
    }
}

fn unknown(name: &Name) -> Rejection {
    Rejection::new(ErrorCode::UnknownSecret, format!("the site has no secret {name}"))
}
