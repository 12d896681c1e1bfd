//! Applies a site configuration atomically: either completely or not at all.
//!
//! All checks run before the first change. A tag whose configuration changes keeps its setpoint,
//! because the device keeps its value. `carry_over` handles a new name, unit or scaling. A removed
//! tag loses its setpoint, and its outstanding command is cancelled. If a tag with the same name is
//! added later, it starts without a setpoint, and its first revision is 1.

mod carry_over;
pub(crate) mod diff;
mod limits;
pub(crate) mod stopped_runs;
mod succession;
mod tag_edit;
pub(crate) mod versions;
mod warnings;

use crate::audit::AuditEvent;
use crate::commands::lifecycle::command_phase;
use crate::ownership::OwnerExit;
use crate::reply::{Effect, Rejection, Reply};
use crate::request::RequestOrigin;
use crate::state::TakeoverCause;
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine, diff};
use labkeeper_expression::{FunctionSet, Rules, check_site_with};
use labkeeper_model::site::{
    DeviceSpec, Fencing, Problem, SafeLimits, Severity, SiteSpec, UnitSharing, ValueType,
    check_with,
};
use labkeeper_model::{CommandState, ErrorCode, Message, Name, TagPath, msg};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The result of a dry run of applying a site configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SitePlan {
    /// One line for each difference from the applied configuration: `+ devices.chiller-2`,
    /// `- segments.hall`, `~ devices.chiller-1.poll: 100ms -> 200ms`. Empty if there is none.
    pub changes: Vec<String>,
    /// All problems of the configuration. It would be rejected if any of them is an error.
    pub problems: Vec<Problem>,
}

/// Maximum number of diff lines in the audit entry. The remaining lines are only counted.
const CHANGES_SHOWN_MAX: usize = 20;

impl Machine {
    /// Returns what applying a configuration would do. Changes nothing.
    pub fn plan_site(&self, site: &SiteSpec) -> SitePlan {
        let problems = [
            self.site_problems(site),
            self.failover_warnings(site),
            self.timing_warnings(site),
            self.edit_warnings(site),
        ]
        .concat();

        SitePlan {
            changes: diff(&self.site, site),
            problems,
        }
    }

    /// Checks a request to apply a configuration, apart from the runs that it needs stopped.
    pub fn check_site_request(
        &self,
        site: &SiteSpec,
        expected_version: Option<u64>,
        origin: &RequestOrigin,
    ) -> Result<(), Rejection> {
        check_len("the actor", &origin.actor, ACTOR_LEN_MAX)?;
        check_len("the reason", &origin.reason, REASON_LEN_MAX)?;
        if let Some(expected) = expected_version
            && expected != self.site_history.version()
        {
            let message = msg!(site_version_conflict, self.site_history.version(), expected);
            return Err(Rejection::new(ErrorCode::SiteConflict, message));
        }

        reject_errors(self.site_problems(site))?;
        self.access.check_secrets(site)
    }

    /// An address is compared with the nodes only if the configuration is valid by itself, so that
    /// no mistake is reported twice.
    fn site_problems(&self, site: &SiteSpec) -> Vec<Problem> {
        let mut problems = find_problems(site, self.feature_level());

        let is_valid = problems
            .iter()
            .all(|problem| problem.severity != Severity::Error);
        if is_valid {
            let errors = self
                .ownerships
                .address_errors(self.feature_level, &self.nodes, site);
            problems.extend(errors);
        }
        problems
    }

    pub(crate) fn apply_site(
        &mut self,
        site: SiteSpec,
        expected_version: Option<u64>,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let actor = origin.actor.as_str();
        let reason = origin.reason.as_str();
        self.check_site_request(&site, expected_version, origin)?;
        if site == *self.site {
            return Ok(Reply::SiteVersion(self.site_history.version()));
        }
        self.check_runs_are_stopped(&site)?;
        let deployer = self
            .access
            .deployer_grants(&self.context(), &self.run_records);
        if let Some(deployer) = &deployer {
            self.access
                .check_declared_grants(&self.context(), &site, deployer)?;
        }

        let mut changes = diff(&self.site, &site);
        if self.feature_level() >= FeatureLevel::Two {
            for line in &mut changes {
                crate::site::diff::redact_secrets(line);
            }
        }
        let moved = self.moves_that_raise_epochs(&site);

        let version = self.site_history.next_version();
        self.pending_moves
            .record(&self.context(), &self.ownerships, &site, version);
        if self.feature_level() >= FeatureLevel::Five {
            self.carry_over(&site, effects);
        }

        let previous = std::mem::replace(&mut self.site, Arc::new(site));
        if self.feature_level() >= FeatureLevel::Four {
            self.site_history
                .record(&self.context(), &previous, &changes, origin);
        }
        effects.push(Effect::SiteChanged);

        if self.feature_level() >= FeatureLevel::Five {
            self.audit_changed_limits(&previous, origin);
        }
        let detail = self.describe_site_change(&changes);
        let versions =
            [version.saturating_sub(1), version].map(|version| format!("version {version}"));
        self.audit.write_change(
            &self.context(),
            AuditEvent {
                actor,
                action: "site",
                target: "site",
                detail,
                reason,
            },
            &versions[0],
            &versions[1],
        );

        self.drop_removed_tags(effects);
        self.drop_unconfigured_records();
        self.control_locks
            .drop_unconfigured(&self.context(), &mut self.audit, effects);
        self.apply_config_to_interlocks(&previous, effects);
        self.access.apply_config_to_programs(
            &self.context(),
            &previous,
            deployer.as_deref(),
            actor,
            &mut self.audit,
        );

        self.reindex_written_commands(&previous);
        self.raise_epochs_after_moves(&moved, effects);
        self.move_to_new_homes(&previous, effects);
        self.review_placement(effects);

        Ok(Reply::SiteVersion(version))
    }

    /// Cancels the outstanding commands of removed tags, and deletes their setpoints.
    fn drop_removed_tags(&mut self, effects: &mut Vec<Effect>) {
        let removed: Vec<TagPath> = self
            .setpoints
            .keys()
            .filter(|tag| self.site.tag(tag).is_none())
            .cloned()
            .collect();

        for tag in removed {
            if let Some(id) = self.outstanding_setpoint_command(&tag) {
                let error = (ErrorCode::Cancelled, msg!(tag_removed, tag));
                self.end_command(&id, CommandState::Cancelled, error, effects);
            }
            self.setpoints.remove(&tag);
        }

        self.drop_removed_actions(effects);
    }

    /// Deletes the records about tags, devices and segments that the configuration does not have.
    fn drop_unconfigured_records(&mut self) {
        let site = Arc::clone(&self.site);

        self.holds.drop_unconfigured(&site);
        self.drifts.drop_unconfigured(&site);
        self.operate.drop_unconfigured(&site);
        self.runs
            .retain(|device, _| crate::runs::is_program(&site, device));
        self.quarantines.drop_unconfigured(&site);
        self.paths.drop_unconfigured(&self.site, &self.nodes);
        self.reach.drop_unconfigured(&site);
    }

    /// Returns the pairs of segments (from, to) between which `next` moves a device that needs a
    /// new epoch. A new epoch interrupts all devices of the receiving segment, so from level 4 on
    /// only a device or gate that compares epochs gets one.
    pub fn moves_that_raise_epochs(&self, next: &SiteSpec) -> BTreeSet<(Name, Name)> {
        let needs_epoch = |device: &DeviceSpec| {
            self.feature_level() < FeatureLevel::Four
                || matches!(
                    device.fencing,
                    Fencing::DeviceToken { .. } | Fencing::Gate { .. }
                )
        };

        let pairs = next
            .devices
            .iter()
            .filter_map(|(name, new)| Some((self.site.devices.get(name)?, new)));
        let moved = pairs.filter(|(old, new)| {
            old.segment != new.segment && (needs_epoch(old) || needs_epoch(new))
        });
        moved
            .map(|(old, new)| (old.segment.clone(), new.segment.clone()))
            .collect()
    }

    /// Raises the epoch of each segment that receives a moved device. A device that compares epochs
    /// has seen those of its previous segment, so the epochs of its new segment must be higher.
    fn raise_epochs_after_moves(
        &mut self,
        moved: &BTreeSet<(Name, Name)>,
        effects: &mut Vec<Effect>,
    ) {
        if self.sessions.is_sessionless() {
            return;
        }

        for (from, to) in moved {
            let previous_epoch = self.ownerships.stored(from.as_str()).epoch;
            self.ownerships.raise_epoch(to.as_str(), previous_epoch);
        }

        for to in moved.iter().map(|(_, to)| to).collect::<BTreeSet<_>>() {
            let owner = self.ownerships.stored(to.as_str()).owner;
            let session = owner.and_then(|owner| self.sessions.get(owner));
            if let Some(last_renewal) = session.map(|session| session.renewed) {
                self.grant(
                    to.as_str(),
                    owner,
                    Some(OwnerExit {
                        cause: TakeoverCause::SiteChanged,
                        last_renewal,
                    }),
                    effects,
                );
            }
        }
    }

    /// Recomputes which `written` commands are outstanding, because that depends on the
    /// verification that is configured for their tags.
    fn reindex_written_commands(&mut self, previous: &SiteSpec) {
        let written: Vec<_> = self
            .setpoints
            .values()
            .filter(|s| s.state == CommandState::Written)
            .map(|s| s.command_id)
            .collect();

        for id in written.into_iter().chain(
            self.commands
                .actions_with_changed_verify(previous, &self.site),
        ) {
            if let Some(record) = self.commands.remove(&id) {
                let phase = command_phase(&self.site, &self.setpoints, &record);
                self.commands.insert(record, phase);
            }
        }
    }

    fn describe_site_change(&self, changes: &[String]) -> Message {
        let shown = changes
            .iter()
            .take(CHANGES_SHOWN_MAX)
            .cloned()
            .collect::<Vec<_>>()
            .join("\n");
        let more = match changes.len().saturating_sub(CHANGES_SHOWN_MAX) {
            0 => Message::default(),
            more => msg!(and_more_changes, more),
        };

        msg!(site_changed, self.site_history.version(), shown, more)
    }
}

fn reject_errors(problems: Vec<Problem>) -> Result<(), Rejection> {
    let errors = problems
        .iter()
        .filter(|problem| problem.severity == Severity::Error)
        .count();
    let first = problems
        .iter()
        .find(|problem| problem.severity == Severity::Error);

    match first {
        None => Ok(()),
        Some(first) => {
            let message = msg!(site_invalid, errors, first);
            Err(Rejection {
                code: ErrorCode::SiteInvalid,
                message,
                problems,
            })
        }
    }
}

/// Returns all problems of a configuration. Text types of length zero, or longer than one request
/// can fetch, are checked first and reported alone: a site file cannot express them, and the other
/// checks count registers.
fn find_problems(site: &SiteSpec, level: FeatureLevel) -> Vec<Problem> {
    let has_invalid_length =
        |kind| matches!(kind, ValueType::Text(len) if len == 0 || len > ValueType::TEXT_LEN_MAX);
    let problems: Vec<Problem> = site
        .tags()
        .filter(|(_, _, tag)| has_invalid_length(tag.value_type))
        .map(|(path, _, tag)| Problem {
            severity: Severity::Error,
            path: ["devices", path.device(), "tags", path.tag(), "type"]
                .map(str::to_owned)
                .to_vec(),
            message: msg!(invalid_type, tag.value_type),
            remedy: msg!(give_text_length, ValueType::TEXT_LEN_MAX),
        })
        .collect();

    if !problems.is_empty() {
        return problems;
    }

    let units = if level >= FeatureLevel::Six {
        UnitSharing::SharedOrReused
    } else if level >= FeatureLevel::Two {
        UnitSharing::Shared
    } else {
        UnitSharing::Exclusive
    };
    let functions = if level >= FeatureLevel::Three {
        FunctionSet::Stateless
    } else {
        FunctionSet::Basic
    };
    let rules = if level >= FeatureLevel::Four {
        Rules::Level4
    } else {
        Rules::Level3
    };
    let safe_limits = if level >= FeatureLevel::Five {
        SafeLimits::Exempt
    } else {
        SafeLimits::Enforced
    };

    check_with(site, units, level >= FeatureLevel::Four, safe_limits)
        .into_iter()
        .chain(check_site_with(site, functions, rules))
        .collect()
}
