//! From a token to a name and its rights. `now` is the site's time; it counts only where it is later than the machine's.

use super::{Credential, Digest, Person};
use crate::Machine;
use crate::reply::Rejection;
use labkeeper_model::access::{CredentialId, Grant, Place, Right, Role, allows};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Timestamp};

/// Somebody who has proven a name to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Who {
    /// By what.
    pub proof: Proof,
    /// From which address.
    pub from: String,
}

/// What a node has seen of somebody.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Proof {
    /// The token or session of this id.
    Credential(CredentialId),
    /// That `user@node` can open the admin's socket.
    Local(String),
}

/// Who a proof stands for, as the state is.
#[derive(Clone, Debug)]
pub struct Identity<'a> {
    /// A person's, `token:LABEL` or `local:USER@NODE`; no person's name has a colon.
    pub name: String,
    /// Who answers for it.
    pub person: Option<&'a Person>,
    /// `None` at the admin's socket.
    pub credential: Option<&'a Credential>,
    site: &'a SiteSpec,
}

impl Identity<'_> {
    /// How the name was proven, as the audit says it.
    #[must_use]
    pub fn proof(&self) -> String {
        match self.credential {
            None => "local".to_owned(),
            Some(credential) if credential.is_session() => "password".to_owned(),
            Some(token) => format!("token {}", token.id()),
        }
    }

    /// Whether it has a right at a place. A token never may more than its person.
    #[must_use]
    pub fn may(&self, right: Right, place: &Place) -> bool {
        let give = |grants| allows(grants, right, place, self.site);
        match (self.credential, self.person) {
            (None, _) => true,
            (Some(token), None) => give(&token.grants),
            (Some(token), Some(person)) => give(&person.grants) && (token.grants.is_empty() || give(&token.grants)),
        }
    }

    /// As [`Identity::may`].
    ///
    /// # Errors
    /// Which right is lacking, and where.
    pub fn require(&self, right: Right, place: &Place) -> Result<(), Rejection> {
        if self.may(right, place) {
            return Ok(());
        }
        let who = self.credential.filter(|credential| !credential.is_session()).map_or_else(|| self.name.clone(), Credential::in_words);
        let place = match place {
            Place::Site => " on the whole site".to_owned(),
            Place::Anywhere => String::new(),
            Place::Scope(scope) => format!(" on {scope}"),
        };
        Err(Rejection::new(ErrorCode::Forbidden, format!("{who} lacks the right `{right}`{place}")))
    }

    /// The grants in force, to be shown.
    #[must_use]
    pub fn grants(&self) -> Vec<Grant> {
        match (self.credential, self.person) {
            (None, _) => vec![Role::Admin.into()],
            (Some(token), None) => token.grants.clone(),
            (Some(token), Some(person)) if token.grants.is_empty() => person.grants.clone(),
            (Some(token), Some(person)) => token.grants.iter().flat_map(|grant| grant.cut_to(&person.grants, self.site)).collect(),
        }
    }
}

impl Machine {
    /// What a token proves.
    ///
    /// # Errors
    /// It is not known, or has ended.
    pub fn prove(&self, digest: &Digest, now: Timestamp) -> Result<Proof, Rejection> {
        let id = CredentialId::of(digest);
        let credential = self.access.credentials.get(&id).filter(|known| known.digest == *digest).ok_or_else(unknown)?;
        check_lasts(credential, now.max(self.time))?;
        Ok(Proof::Credential(id))
    }

    /// How many people, sessions and tokens can make a join code.
    pub(super) fn inviters(&self) -> usize {
        let people = self.access.people.values().filter(|person| !person.disabled && person.grants.contains(&Role::Admin.into()));
        let proven = self.lasting().filter_map(|credential| self.identify(&Proof::Credential(credential.id()), self.time).ok());
        people.count().saturating_add(proven.filter(|who| who.may(Right::Admin, &Place::Site)).count())
    }

    /// Who a proof stands for.
    ///
    /// # Errors
    /// Its token is not known, or has ended.
    pub fn identify(&self, proof: &Proof, now: Timestamp) -> Result<Identity<'_>, Rejection> {
        let site = &*self.site;
        let credential = match proof {
            Proof::Local(user) => return Ok(Identity { name: format!("local:{user}"), person: None, credential: None, site }),
            Proof::Credential(id) => self.access.credentials.get(id).ok_or_else(unknown)?,
        };
        check_lasts(credential, now.max(self.time))?;
        let (name, person) = match (&credential.person, &credential.label) {
            (Some(name), _) => (name.to_string(), Some(self.person(name)?)),
            (None, Some(label)) => (format!("token:{label}"), None),
            (None, None) => return Err(unknown()),
        };
        Ok(Identity { name, person, credential: Some(credential), site })
    }
}

fn unknown() -> Rejection {
    Rejection::new(ErrorCode::BadToken, "the site knows no such token")
}

fn check_lasts(credential: &Credential, now: Timestamp) -> Result<(), Rejection> {
    let how = match credential.revoked {
        Some(_) => "was revoked",
        None if credential.lasts(now) => return Ok(()),
        None if credential.ends() < credential.expires => "was idle for too long",
        None => "has run out",
    };
    Err(Rejection::new(ErrorCode::TokenEnded, format!("{} {how}", credential.in_words())))
}
