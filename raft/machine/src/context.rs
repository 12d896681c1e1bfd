//! What a part of the state may read about the entry that is being applied.
//!
//! A part's methods take this context, and name every other part that they read or change as an
//! argument. A method that needs only the site, the time or the feature level takes that alone.

use crate::access::Caller;
use crate::audit::AuditIdentity;
use crate::{FeatureLevel, Machine, text};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{LogIndex, Message, Timestamp};
use std::sync::Arc;

/// A copy of the values that all parts share. It borrows nothing, so a part can be changed while
/// it exists. Do not keep it across a change of the site, the time, the level or the caller.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    /// The index of the entry.
    pub(crate) applied: LogIndex,
    /// The highest Raft term of any applied entry.
    pub(crate) term: u64,
    /// The site time.
    pub(crate) time: Timestamp,
    pub(crate) feature_level: FeatureLevel,
    pub(crate) site: Arc<SiteSpec>,
    pub(crate) site_version: u64,
    pub(crate) caller: Caller,
}

impl Context {
    /// Applies [`text::stored`] at the site's feature level.
    pub(crate) fn stored(&self, message: impl Into<Message>, len_max: usize) -> Message {
        text::stored(message.into(), self.feature_level, len_max)
    }

    /// Returns the same context for a caller that the entry itself identifies, as a login does.
    pub(crate) fn with_identity(&self, identity: AuditIdentity) -> Self {
        Self {
            caller: self.caller.with_identity(identity),
            ..self.clone()
        }
    }
}

impl Machine {
    /// Returns the present context. It costs at most two reference counts.
    pub(crate) fn context(&self) -> Context {
        Context {
            applied: self.applied,
            term: self.term,
            time: self.time,
            feature_level: self.feature_level,
            site: Arc::clone(&self.site),
            site_version: self.site_history.version(),
            caller: self.caller.clone(),
        }
    }
}
