//! People: a name, what it may, and the hash of a password.

use super::check_room;
use super::deed::Change;
use crate::Machine;
use crate::audit::SELF;
use crate::reply::Rejection;
use crate::text::check_len;
use labkeeper_model::access::{GRANTS_MAX, Grant};
use labkeeper_model::{ErrorCode, Name, Timestamp};
use std::sync::Arc;

/// Most people: an institute's. One takes 300 bytes, 2 KB at most.
pub const PEOPLE_MAX: usize = 500;
/// Longest hash of a password, in bytes: that of argon2id has 97.
const HASH_LEN_MAX: usize = 256;

/// Somebody who has a name here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    /// What they may.
    pub grants: Vec<Grant>,
    /// Its hash, as a PHC string.
    pub password: Option<String>,
    /// The log entry that set the password: no later password has the same, not even a namesake's.
    pub revision: u64,
    /// Whether they are kept out.
    pub disabled: bool,
    /// Who vouches for the name: `local`, the site itself.
    pub source: String,
    /// Since when.
    pub created: Timestamp,
}

impl Machine {
    pub(super) fn add_person(&mut self, name: Name, grants: Vec<Grant>, password: Option<String>) -> Change {
        if self.access.people.contains_key(&name) || name.as_str() == SELF {
            return Err(Rejection::new(ErrorCode::PersonExists, format!("the name {name} is taken")));
        }
        check_room("people", self.access.people.len(), PEOPLE_MAX)?;
        check_len("the password's hash", password.as_deref().unwrap_or(""), HASH_LEN_MAX)?;
        self.check_grants(&grants, &[])?;
        let detail = format!("added: {}", listed(&grants));
        let person = Person { grants, password, revision: self.applied, disabled: false, source: "local".to_owned(), created: self.time };
        self.access.people.insert(name, Arc::new(person));
        Ok(Some(detail))
    }

    pub(super) fn set_grants(&mut self, name: &Name, grants: Vec<Grant>) -> Change {
        self.check_grants(&grants, &self.person(name)?.grants)?;
        let person = self.person_mut(name)?;
        let before = std::mem::replace(&mut person.grants, grants);
        Ok((before != person.grants).then(|| format!("{} -> {}", listed(&before), listed(&person.grants))))
    }

    pub(super) fn set_password(&mut self, name: &Name, password: String) -> Change {
        check_len("the password's hash", &password, HASH_LEN_MAX)?;
        let (revision, asking) = (self.applied, self.witness.as_ref().and_then(|witness| witness.credential));
        let person = self.person_mut(name)?;
        (person.password, person.revision) = (Some(password), revision);
        let ended = self.revoke_of(name, |credential| credential.is_session() && Some(credential.id()) != asking);
        Ok(Some(format!("new password; sessions ended: {ended}")))
    }

    pub(super) fn set_disabled(&mut self, name: &Name, disabled: bool) -> Change {
        Ok(match (std::mem::replace(&mut self.person_mut(name)?.disabled, disabled), disabled) {
            (false, true) => Some(format!("disabled; sessions and tokens ended: {}", self.revoke_of(name, |_| true))),
            (true, false) => Some("enabled".to_owned()),
            _ => None,
        })
    }

    pub(super) fn remove_person(&mut self, name: &Name) -> Change {
        self.access.people.remove(name).ok_or_else(|| unknown(name))?;
        Ok(Some(format!("removed; sessions and tokens ended: {}", self.revoke_of(name, |_| true))))
    }

    /// Refuses a new grant on what the site does not declare: it is a slip of the pen, and would give nothing.
    pub(super) fn check_grants(&self, grants: &[Grant], had: &[Grant]) -> Result<(), Rejection> {
        if grants.len() > GRANTS_MAX {
            return Err(Rejection::new(ErrorCode::BadGrant, format!("{} grants, more than {GRANTS_MAX}: declare a group", grants.len())));
        }
        let stray =
            grants.iter().filter(|grant| !had.contains(grant)).filter_map(Grant::scope).find(|scope| !scope.is_declared(&self.site));
        stray.map_or(Ok(()), |scope| Err(Rejection::new(ErrorCode::BadGrant, format!("the site has no {scope}"))))
    }

    pub(super) fn person(&self, name: &Name) -> Result<&Person, Rejection> {
        self.access.people.get(name).map(Arc::as_ref).ok_or_else(|| unknown(name))
    }

    fn person_mut(&mut self, name: &Name) -> Result<&mut Person, Rejection> {
        self.access.people.get_mut(name).map(Arc::make_mut).ok_or_else(|| unknown(name))
    }
}

fn unknown(name: &Name) -> Rejection {
    Rejection::new(ErrorCode::UnknownPerson, format!("the site has nobody named {name}"))
}

pub(super) fn listed(grants: &[Grant]) -> String {
    if grants.is_empty() { "no rights".to_owned() } else { grants.iter().map(Grant::to_string).collect::<Vec<_>>().join(", ") }
}
