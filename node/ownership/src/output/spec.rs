//! The configuration of one output, as its controller needs it.

use labkeeper_machine::{ActionCall, CommandKind, TagCommand};
use labkeeper_model::site::{DeviceSpec, PositionSource, SiteSpec, TagSpec, Verify};
use labkeeper_model::{CommandId, CommandState, Name, Revision, TagPath, Timestamp, Value};
use std::sync::Arc;
use std::time::Duration;

/// One tag of one site configuration. Cheap to clone.
#[derive(Clone, Debug)]
pub struct OutputSpec {
    site: Arc<SiteSpec>,
    path: TagPath,
    pub name: Name,
    pub has_stop: bool,
    /// Whether the driver gives no current reading of the tag until its value is final.
    pub confirms_final_value: bool,
    /// Whether a move can be a call within the driver, which ends when the driver stops.
    pub has_long_setters: bool,
    /// How much longer than usual the driver may take to start.
    pub open_time: Duration,
}

impl OutputSpec {
    /// Returns `None` if the site has no such tag.
    pub fn new(site: &Arc<SiteSpec>, path: &TagPath) -> Option<Self> {
        site.tag(path)?;
        Some(Self {
            site: Arc::clone(site),
            path: path.clone(),
            name: Name::new(path.tag()).ok()?,
            has_stop: false,
            confirms_final_value: false,
            has_long_setters: false,
            open_time: Duration::ZERO,
        })
    }

    pub fn path(&self) -> &TagPath {
        &self.path
    }

    pub fn device(&self) -> &DeviceSpec {
        self.site.tag(&self.path).expect("`new` found it").0
    }

    pub fn tag(&self) -> &TagSpec {
        self.site.tag(&self.path).expect("`new` found it").1
    }

    /// Returns the value that makes the output safe, in the tag's type.
    pub fn safe_value(&self) -> Option<Value> {
        let tag = self.tag();
        tag.safe_action_value().or_else(|| tag.safe_value())
    }

    /// Returns the tag itself if its reading shows what was written. That of an action does not.
    pub fn own_reading(&self) -> Option<&Name> {
        let tag = self.tag();
        (tag.access.is_readable() && tag.action.is_none()).then_some(&self.name)
    }

    /// Returns the tag that verifies a write.
    pub fn readback(&self) -> Option<&Name> {
        match &self.tag().verify {
            Some(verify) => Some(&verify.readback),
            None => self.own_reading(),
        }
    }

    /// Returns the reading from which a move starts; `None` if the output cannot be read.
    pub fn position_source(&self) -> Option<PositionSource<'_>> {
        self.device().position_source(&self.name)
    }

    /// Returns the position if it is not the tag's own reading.
    pub fn separate_position(&self) -> Option<&Name> {
        match self.position_source()? {
            PositionSource::Other(position) => Some(position),
            PositionSource::Own | PositionSource::Undeclared { .. } => None,
        }
    }

    /// Returns the tag that a ramp to `target` reads beside the tag itself.
    pub fn separate_reading(&self, target: &Value) -> Option<&Name> {
        match self.position_source()? {
            PositionSource::Own => None,
            PositionSource::Other(position) => Some(position),
            PositionSource::Undeclared { readback } => {
                self.tag().is_safe(target).then_some(readback)
            }
        }
    }

    /// Returns whether the progress towards the safe value is measured at a prompt position.
    pub(super) fn shows_progress_by_position(&self) -> bool {
        let position = self.tag().measured_position(self.name.as_str());
        position.is_some() && (self.is_own_readback() || self.readback() == position)
    }

    /// Returns whether the device travels to a target, and can rest short of it.
    pub(super) fn moves_by_itself(&self) -> bool {
        self.has_stop || self.tag().done.is_some()
    }

    /// Returns whether the tag may move by a long setter. Only the driver knows for certain.
    pub fn may_have_long_setter(&self) -> bool {
        self.has_long_setters && self.tag().done.is_some()
    }

    /// Returns whether a requirement confirms the readback by an effect.
    pub(super) fn is_confirmed_by_effect(&self) -> bool {
        let Some(readback) = self.readback() else {
            return false;
        };

        let mut requirements = self.device().requirements.iter();
        requirements.any(|it| it.confirms.is_some() && it.applies_to.contains(readback))
    }

    pub(super) fn is_own_readback(&self) -> bool {
        self.readback().is_none_or(|name| *name == self.name)
    }

    pub(super) fn verification(&self, value: &Value) -> Option<Verify> {
        self.readback()?;
        self.tag().verification(&self.name, value)
    }

    pub(super) fn tolerance(&self, value: &Value) -> f64 {
        self.verification(value)
            .map_or(0.0, |verify| verify.tolerance)
    }

    /// Returns the difference that the tag's registers or digits cannot show.
    pub(super) fn rounding_error(&self, value: &Value) -> f64 {
        let unverified = TagSpec {
            verify: None,
            ..self.tag().clone()
        };
        unverified
            .verification(&self.name, value)
            .map_or(0.0, |verify| verify.tolerance)
    }

    /// Returns the command for a move that Labkeeper starts by itself. It has no deadline, and is
    /// never replicated.
    pub fn local_command(&self, target: &Value) -> TagCommand {
        TagCommand {
            id: CommandId([0; 16]),
            kind: CommandKind::Setpoint,
            tag: self.path.clone(),
            requested: target.clone(),
            accepted: Some(target.clone()),
            revision: Revision(0),
            expected_revision: None,
            deadline: Timestamp(i64::MAX),
            actor: String::new(),
            reason: String::new(),
            log_index: 0,
            steps: vec![(CommandState::Committed, Timestamp(0))],
            error: None,
            owner: None,
            ramp_per_s: None,
            probe_before: None,
            dispatched_epoch: None,
            call: ActionCall::default(),
        }
    }
}
