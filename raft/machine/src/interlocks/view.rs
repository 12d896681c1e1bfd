//! Read-only accessors for interlocks, and the check whether they allow a write to a tag.

use super::{Defeat, InterlockState, Interlocks, Verdict};
use crate::context::Context;
use crate::ownership::table::Ownerships;
use crate::{FeatureLevel, Machine, text};
use labkeeper_model::site::{InterlockSpec, SiteSpec};
use labkeeper_model::{Epoch, ErrorCode, Message, Name, TagPath, Timestamp, Value, msg};
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The state of an interlock that has had no report and no defeat.
static NEVER_REPORTED: InterlockState = InterlockState {
    verdict: None,
    since: Timestamp(0),
    delay_used: Duration::ZERO,
    epoch: Epoch(0),
    latched: false,
    latch_cause: String::new(),
    forced: BTreeSet::new(),
    defeat: None,
};

/// The status of an interlock. A defeat is tracked separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InterlockStatus {
    /// The requirement is met, and no reset is needed.
    Healthy,
    /// The requirement is not met or cannot be evaluated, but the delay has not run out.
    Pending,
    /// The requirement is not met, or cannot be evaluated.
    Tripped,
    /// The requirement is met again, but the interlock waits for a reset.
    Latched,
    /// The owner has not evaluated the interlock under the current epoch and configuration.
    Unknown,
}

impl InterlockStatus {
    /// Returns the stable name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Pending => "pending",
            Self::Tripped => "tripped",
            Self::Latched => "latched",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for InterlockStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// One interlock's configuration together with its stored state.
#[derive(Clone, Debug)]
pub struct InterlockView<'a> {
    pub spec: &'a InterlockSpec,
    /// The stored state. Unless [`Self::is_current`] is true, its verdict is from a previous owner
    /// or configuration.
    pub state: &'a InterlockState,
    /// Whether the verdict was reported under the current epoch and configuration.
    pub is_current: bool,
}

impl InterlockView<'_> {
    pub fn status(&self) -> InterlockStatus {
        match &self.state.verdict {
            Some(Verdict::Tripped { .. }) if self.is_current => InterlockStatus::Tripped,
            Some(Verdict::Pending { .. }) if self.is_current => InterlockStatus::Pending,
            Some(Verdict::Healthy) if self.is_current && self.state.latched => {
                InterlockStatus::Latched
            }
            Some(Verdict::Healthy) if self.is_current => InterlockStatus::Healthy,
            _ => InterlockStatus::Unknown,
        }
    }

    /// Returns the current defeat, if there is one.
    pub fn defeat(&self) -> Option<&Defeat> {
        self.state.defeat.as_ref()
    }

    /// Returns whether the interlock blocks all writes to its tags except their safe values.
    pub fn blocks(&self) -> bool {
        self.state.defeat.is_none() && self.status() != InterlockStatus::Healthy
    }

    /// Describes the state of the requirement.
    pub fn describe_requirement(&self) -> Message {
        match (self.status(), &self.state.verdict) {
            (InterlockStatus::Tripped, Some(Verdict::Tripped { reason })) => reason.as_str().into(),
            (InterlockStatus::Pending, Some(Verdict::Pending { reason })) if self.state.latched => {
                reason.as_str().into()
            }
            (InterlockStatus::Pending, Some(Verdict::Pending { reason })) => {
                msg!(interlock_pending, reason, self.spec.delay)
            }
            (InterlockStatus::Latched, _) => msg!(interlock_needs_reset, self.state.latch_cause),
            (InterlockStatus::Healthy, _) => msg!(interlock_condition_true),
            _ => msg!(interlock_not_evaluated),
        }
    }

    /// Describes which interlock blocks a tag, why, and which value may still be set.
    pub(crate) fn describe_blocked(&self, site: &SiteSpec, name: &Name, tag: &TagPath) -> Message {
        let spec = site.tag(tag).map(|(_, spec)| spec);
        let safe = spec.and_then(|spec| {
            Some(text::with_unit(
                &text::tag_value(Some(spec), spec.safe.as_ref()?),
                &spec.unit,
            ))
        });
        let exception = safe.map_or_else(Message::default, |safe| msg!(except_to, safe));

        let stage = self.spec.stage.as_str();
        let reason = self.describe_requirement();
        msg!(interlock_blocks, stage, name, tag, exception, reason)
    }
}

impl Interlocks {
    /// Returns an interlock; `None` if it is not configured.
    pub(crate) fn view<'a>(
        &'a self,
        site: &'a SiteSpec,
        ownerships: &Ownerships,
        name: &str,
    ) -> Option<InterlockView<'a>> {
        let spec = site.interlocks.get(name)?;
        let state = self.states.get(name).unwrap_or(&NEVER_REPORTED);
        let epoch = spec
            .tags
            .first()
            .map_or(Epoch(0), |tag| ownerships.effective(tag.segment()).epoch);
        let is_current = state.epoch == epoch && epoch != Epoch(0);

        Some(InterlockView {
            spec,
            state,
            is_current,
        })
    }

    /// Returns the interlocks that guard a tag.
    pub(crate) fn guarding<'a>(
        &'a self,
        site: &'a SiteSpec,
        ownerships: &'a Ownerships,
        tag: &'a TagPath,
    ) -> impl Iterator<Item = (&'a Name, InterlockView<'a>)> {
        let guarding = site
            .interlocks
            .iter()
            .filter(move |(_, spec)| spec.tags.contains(tag));
        guarding.filter_map(|(name, _)| Some((name, self.view(site, ownerships, name.as_str())?)))
    }

    /// Returns whether commands are accepted although the interlock is unknown or pending. They
    /// wait at the owner until their deadlines.
    fn awaits_verdict(&self, level: FeatureLevel, view: &InterlockView<'_>) -> bool {
        let is_undecided = view.blocks()
            && matches!(
                view.status(),
                InterlockStatus::Unknown | InterlockStatus::Pending
            );
        if level < FeatureLevel::Five || !is_undecided || view.state.latched {
            return false;
        }

        // A trip still counts after a takeover. An edit may have removed its cause.
        let follows_edit = view.state.epoch == Epoch(0);
        if matches!(view.state.verdict, Some(Verdict::Tripped { .. })) && !follows_edit {
            return false;
        }

        // An accepted command would interrupt the move to the safe value.
        let mut tags = view.spec.tags.iter();
        !tags.any(|tag| self.is_forcing_unfinished(tag))
    }

    /// Checks whether the interlocks allow a value that the tag has accepted. The safe value is
    /// always allowed.
    ///
    /// # Errors
    /// Returns the code and a message that names the interlock.
    pub(crate) fn check_write(
        &self,
        context: &Context,
        ownerships: &Ownerships,
        tag: &TagPath,
        value: &Value,
    ) -> Result<(), (ErrorCode, Message)> {
        if let Some((_, spec)) = context.site.tag(tag)
            && spec.is_safe(value)
        {
            return Ok(());
        }

        let blocking = self
            .guarding(&context.site, ownerships, tag)
            .find(|(_, view)| view.blocks() && !self.awaits_verdict(context.feature_level, view));
        match blocking {
            None => Ok(()),
            Some((name, view)) => Err((
                ErrorCode::InterlockTripped,
                view.describe_blocked(&context.site, name, tag),
            )),
        }
    }
}

impl Machine {
    /// Returns an interlock; `None` if it is not configured.
    pub fn interlock(&self, name: &str) -> Option<InterlockView<'_>> {
        self.interlocks.view(&self.site, &self.ownerships, name)
    }

    /// Returns every interlock, ordered by name.
    pub fn interlocks(&self) -> impl Iterator<Item = (&Name, InterlockView<'_>)> {
        self.site
            .interlocks
            .keys()
            .filter_map(|name| Some((name, self.interlock(name.as_str())?)))
    }

    /// Returns the interlocks that guard a tag.
    pub fn interlocks_of<'a>(
        &'a self,
        tag: &'a TagPath,
    ) -> impl Iterator<Item = (&'a Name, InterlockView<'a>)> {
        self.interlocks.guarding(&self.site, &self.ownerships, tag)
    }

    /// Returns whether commands are accepted although the interlock is unknown or pending. They
    /// wait at the owner until their deadlines.
    pub fn awaits_verdict(&self, view: &InterlockView<'_>) -> bool {
        self.interlocks.awaits_verdict(self.feature_level, view)
    }
}
