//! Explains why a user cannot write to a tag at present, and gives other information that is useful
//! before a write. Lists all obstacles at once, whereas a rejection names only the first.
//!
//! This module only reads the state. It uses the same checks as a command.

use crate::outage::{OutageState, Work};
use crate::{Machine, RampState, text};
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{ErrorCode, TagPath, msg};

/// The effect that a condition has on a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// The command would be rejected. Writing the tag's safe value is an exception if the message
    /// states that.
    Refuses,
    /// The command would be committed, and would then wait, at most until its deadline.
    Delays,
    /// For information only.
    Informs,
}

impl Impact {
    /// Returns the stable name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Refuses => "refuses",
            Self::Delays => "delays",
            Self::Informs => "tells",
        }
    }
}

/// One condition that affects commands to a tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    pub impact: Impact,
    /// One of `tag`, `hold`, `control`, `interlock`, `selection`, `device`, `owner` or `limits`.
    pub topic: &'static str,
    /// The error code with which a command would be rejected.
    pub code: Option<ErrorCode>,
    pub message: String,
}

impl Explanation {
    fn refuses(topic: &'static str, code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            impact: Impact::Refuses,
            topic,
            code: Some(code),
            message: message.into(),
        }
    }

    fn delays(topic: &'static str, message: String) -> Self {
        Self {
            impact: Impact::Delays,
            topic,
            code: None,
            message,
        }
    }

    fn informs(topic: &'static str, message: impl Into<String>) -> Self {
        Self {
            impact: Impact::Informs,
            topic,
            code: None,
            message: message.into(),
        }
    }
}

impl Machine {
    /// Returns everything that affects a command from this actor to a tag. Conditions that reject
    /// the command come first.
    pub fn explain(&self, tag: &TagPath, actor: &str) -> Vec<Explanation> {
        let Some((device, spec)) = self.site.tag(tag) else {
            return vec![Explanation::refuses(
                "tag",
                ErrorCode::UnknownTag,
                format!("the site has no tag {tag}"),
            )];
        };

        // No hold, control lock or interlock blocks a stop.
        if self.accept_as_stop(tag, None, "").is_some() {
            return self.explain_owner(tag);
        }
        if let Some(safe) = spec.safe_action_value() {
            let refusal = self.holds.refusal(&self.context(), tag, &safe, actor);
            let hold =
                refusal.map(|message| Explanation::refuses("hold", ErrorCode::Held, message));
            return hold.into_iter().chain(self.explain_owner(tag)).collect();
        }

        let mut explanations = Vec::new();
        if !spec.access.is_writable() {
            explanations.push(Explanation::refuses(
                "tag",
                ErrorCode::ReadOnlyTag,
                format!("{tag} is read-only"),
            ));
        }
        explanations.extend(self.explain_hold(tag, spec, actor));
        explanations.extend(self.explain_control(tag, device, actor));
        explanations.extend(self.explain_interlocks(tag));
        explanations.extend(self.explain_selection(tag, spec, actor));
        explanations.extend(self.explain_owner(tag));
        explanations.extend(self.explain_paused_ramp(tag));
        explanations.extend(explain_limits(tag, spec));

        explanations.sort_by_key(|explanation| explanation.impact);
        explanations
    }

    fn explain_hold(&self, tag: &TagPath, spec: &TagSpec, actor: &str) -> Option<Explanation> {
        let mut message: String = self.holds.describe(tag)?.into();
        if let Some(safe) = &spec.safe
            && self
                .holds
                .refusal(&self.context(), tag, safe, actor)
                .is_none()
        {
            message.push_str("; only its safe value can be set");
        }
        Some(Explanation::refuses("hold", ErrorCode::Held, message))
    }

    /// A paused ramp is no obstacle, because a new setpoint replaces it.
    fn explain_paused_ramp(&self, tag: &TagPath) -> Option<Explanation> {
        let (_, ramp) = self.active_ramp(tag)?;
        let (_, spec) = self.site.tag(tag)?;
        let target = text::with_unit(&text::value(&ramp.target), &spec.unit);

        let own = Work::Ramp(tag.clone());
        let work = self.suspended_parent(&own).unwrap_or(&own);
        let state = match self.suspension(work).map(|outage| &outage.state) {
            Some(OutageState::Paused(cause)) => {
                format!("is paused: {cause}; `labkeeper outage resume {work}` continues it")
            }
            Some(_) => "waits for a check of the devices after an outage".to_owned(),
            None if ramp.state == RampState::Paused => {
                format!(
                    "was paused by {}; `labkeeper ramp resume {tag}` continues it",
                    ramp.by
                )
            }
            None => return None,
        };

        Some(Explanation::informs(
            "tag",
            format!("the ramp to {target} {state}"),
        ))
    }

    fn explain_control(
        &self,
        tag: &TagPath,
        device: &DeviceSpec,
        actor: &str,
    ) -> Option<Explanation> {
        if let Err((code, message)) = self.check_control_for_any_value(tag, device, actor) {
            return Some(Explanation::refuses("control", code, message));
        }

        let (scope, lock) = self.control_lock_of(tag.device())?;
        let requested = lock
            .handover_request
            .as_ref()
            .map_or_else(String::new, |request| {
                format!("; {} has requested it", request.actor)
            });

        let until = text::time_of_day(lock.until);
        Some(Explanation::informs(
            "control",
            format!("{actor} has control of {scope} until {until}{requested}"),
        ))
    }

    fn explain_interlocks(&self, tag: &TagPath) -> Vec<Explanation> {
        let explain = |(name, view): (_, crate::interlocks::InterlockView<'_>)| {
            if self.awaits_verdict(&view) {
                let message = if view.status() == crate::interlocks::InterlockStatus::Pending {
                    let cause = view.describe_requirement();
                    format!(
                        "a command waits while {name} is pending: {}",
                        cause.as_str()
                    )
                } else {
                    format!("a command waits until the owner has evaluated {name}")
                };
                return Explanation::informs("interlock", message);
            }
            if view.blocks() {
                return Explanation::refuses(
                    "interlock",
                    ErrorCode::InterlockTripped,
                    view.describe_blocked(&self.site, name, tag),
                );
            }

            let message = match view.defeat() {
                Some(defeat) => {
                    let until = text::time_of_day(defeat.until);
                    format!(
                        "{name} is defeated by {} until {until}: {}; {}",
                        defeat.by,
                        defeat.reason,
                        view.describe_requirement().as_str()
                    )
                }
                None => format!("{name} is healthy: {}", view.spec.require),
            };
            Explanation::informs("interlock", message)
        };

        self.interlocks_of(tag).map(explain).collect()
    }

    fn explain_selection(&self, tag: &TagPath, spec: &TagSpec, actor: &str) -> Option<Explanation> {
        self.operate
            .describe_selection_rule(&self.context(), tag, spec, actor)
            .map(|(code, message)| match code {
                Some(code) => Explanation::refuses("selection", code, message),
                None => Explanation::informs("selection", message),
            })
    }

    /// Reports whether the device is quarantined, and whether the segment has no owner to execute
    /// the command.
    fn explain_owner(&self, tag: &TagPath) -> Vec<Explanation> {
        let mut explanations = Vec::new();
        if let Some(quarantine) = self.quarantines.get(tag.device()) {
            let message = format!("{} is quarantined: {}", tag.device(), quarantine.reason);
            explanations.push(Explanation::delays("device", message));
        }

        if let Some(cause) = self.unopened_by_owner(tag.segment()).remove(tag.device()) {
            let message = msg!(device_not_opened, tag.device(), cause);
            explanations.push(Explanation::delays("device", message.to_string()));
        }

        if self.ownership(tag.segment()).owner.is_none() {
            let cause = self
                .placement(tag.segment())
                .map_or_else(String::new, |placement| format!(": {}", placement.summary));
            explanations.push(Explanation::delays(
                "owner",
                format!("{} has no owner{cause}", tag.segment()),
            ));
        }

        explanations
    }
}

fn explain_limits(tag: &TagPath, spec: &TagSpec) -> Vec<Explanation> {
    let limits = spec
        .limits
        .map(|limits| format!("{tag} accepts {} to {}", limits.min, limits.max));
    let safe = spec.safe.as_ref().map(|safe| {
        format!(
            "the safe value {} may be set at any time",
            text::tag_value(Some(spec), safe)
        )
    });

    let with_unit =
        |message: String| Explanation::informs("limits", text::with_unit(&message, &spec.unit));
    limits
        .map(with_unit)
        .into_iter()
        .chain(safe.map(|message| Explanation::informs("limits", message)))
        .collect()
}
