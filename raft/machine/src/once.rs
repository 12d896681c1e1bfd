//! What people do to alarms, control, interlocks, ramps, nodes and access is done once, however often it is sent.
//!
//! ```text
//!   a deed, its id --+-- the id is new ----------> decided --+-- done: remembered with what it was
//!                    |                                       '-- refused: nothing changed, nothing to remember
//!                    +-- the same deed was done --> done; nothing happens
//!                    '-- another deed was done ---> refused
//! ```
//!
//! Most deeds twice are one as long as nobody does something between them; a shelf that was taken back between two attempts would come back
//! with the second. An attempt may be committed long after its sender gave it up, so only an id tells the two apart.
//!
//! Setpoints, actions and selections have ids of their own, with an outcome to be asked for; see `commands` and `operate`.

use crate::Machine;
use crate::access::AccessDeed;
use crate::authority::ControlDeed;
use crate::reply::{Effect, Rejection, Reply};
use crate::wish::{Deed, Wish};
use labkeeper_model::{CommandId, ErrorCode};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Most deeds that are remembered; the oldest is forgotten first. A client repeats a deed for a minute at most, so this is enough for 68
/// deeds a second from everybody. One takes some 400 bytes, 1.6 MB for all, and 12 MB if every text has its greatest length.
pub const DEEDS_MAX: usize = 4_096;

/// The deeds that were done, by their ids.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Deeds {
    by_id: BTreeMap<CommandId, Arc<Wish>>,
    /// Oldest first; each id that is in the map, once.
    order: VecDeque<CommandId>,
}

impl Deeds {
    /// Oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (&CommandId, &Arc<Wish>)> {
        self.order.iter().filter_map(|id| Some((id, self.by_id.get(id)?)))
    }

    /// What was done under an id.
    #[must_use]
    pub fn get(&self, id: &CommandId) -> Option<&Wish> {
        self.by_id.get(id).map(Arc::as_ref)
    }

    /// How many are remembered.
    #[must_use]
    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// Whether none is.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    fn remember(&mut self, id: CommandId, deed: Arc<Wish>) {
        if self.by_id.insert(id, deed).is_none() {
            self.order.push_back(id);
        }
        if self.order.len() > DEEDS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_id.remove(&oldest);
        }
    }
}

impl FromIterator<(CommandId, Arc<Wish>)> for Deeds {
    fn from_iter<I: IntoIterator<Item = (CommandId, Arc<Wish>)>>(deeds: I) -> Self {
        let mut all = Self::default();
        deeds.into_iter().for_each(|(id, deed)| all.remember(id, deed));
        all
    }
}

impl Machine {
    /// The deeds that are remembered.
    #[must_use]
    pub fn deeds(&self) -> &Deeds {
        &self.deeds
    }

    /// Carries a wish out, unless that was done under its id.
    pub(crate) fn once(&mut self, mut wish: Wish, effects: &mut Vec<Effect>) -> Result<Reply, Rejection> {
        let Some(id) = wish.origin.id.take() else { return self.carry_out(wish, effects) };
        if !takes_an_id(&wish.deed) {
            return Err(Rejection::new(ErrorCode::BadRequest, "only what people do that has no id of its own is done once by an id"));
        }
        let kept = without_secrets(wish.clone());
        match self.deeds.get(&id) {
            Some(done) if *done == kept => Ok(Reply::Done),
            Some(_) => Err(Rejection::new(ErrorCode::CommandIdReused, format!("another deed was done under the id {id}"))),
            None => {
                let reply = self.carry_out(wish, effects)?;
                self.deeds.remember(id, Arc::new(kept));
                Ok(reply)
            }
        }
    }
}

/// Each node that is asked salts and seals anew, so those bytes tell no two deeds apart; nor are they to outlast their use here.
fn without_secrets(mut wish: Wish) -> Wish {
    match &mut wish.deed {
        Deed::Access(AccessDeed::AddPerson { password: Some(password), .. } | AccessDeed::SetPassword { password, .. }) => {
            *password = String::new()
        }
        Deed::Access(AccessDeed::SetSecret { sealed, .. }) => *sealed = Vec::new(),
        _ => {}
    }
    wish
}

/// Whether nothing else tells a second attempt at a deed from a second deed.
fn takes_an_id(deed: &Deed) -> bool {
    match deed {
        Deed::Control(_, deed) => *deed != ControlDeed::Renew,
        Deed::Alarm(..) | Deed::Interlock(..) | Deed::Steer { .. } | Deed::SetDraining { .. } | Deed::ReleaseHold { .. } => true,
        Deed::Access(_) | Deed::Permit { .. } => true,
        _ => false,
    }
}
