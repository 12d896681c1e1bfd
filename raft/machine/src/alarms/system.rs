//! System alarms, which are about the site itself. The state machine derives them from its own
//! state after each change, or takes them from the reports of nodes.
//!
//! [`SystemAlarm`] declares the kinds. The alarms about interlocks, notifications, access, ramps,
//! actors, restores, runs, outages and the logbook are raised by their own modules. So are those
//! that a segment's owner reports (`owner` and `lease_loss`).

use super::health::is_health_alarm;
use super::publish::is_publisher_alarm;
use super::view::tag_alarm_ids;
use super::voter_replaced::replaced_voter;
use super::{Alarms, SystemReport};
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{MESSAGE_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine, NoFailover};
use labkeeper_alarm::{Alarm, AlarmReport, Event, Quality, Rules};
use labkeeper_model::site::{Priority, SiteSpec};
use labkeeper_model::system_alarm::{Options, RaisedBy};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, Message, Name, NodeId, SessionId, SystemAlarm, msg,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of commands with an unknown outcome that each get an alarm. It is more than an
/// operator would ever investigate. Further commands appear only in the audit log.
pub const UNKNOWN_OUTCOME_ALARMS_MAX: usize = 1_000;
/// Maximum number of system alarm reports in one command. Few alarms change at once, and a node
/// sends the rest with its next check.
pub const SYSTEM_REPORTS_MAX: usize = 16;

pub(super) fn parts(id: &AlarmId) -> Option<(SystemAlarm, &str)> {
    SystemAlarm::parse(id.as_str())
}

pub(super) fn priority(id: &AlarmId) -> Priority {
    id.system_kind()
        .map_or(Priority::Medium, SystemAlarm::priority)
}

pub(super) fn rules(id: &AlarmId, priority: Priority) -> Rules {
    let options = match id.system_kind() {
        Some(kind) => kind.declaration().options,
        None => Options::default(),
    };

    Rules {
        on_delay: options.on_delay,
        clears_on_ack: options.clears_on_ack,
        ..Rules::plain(priority)
    }
}

impl Alarms {
    /// Stores the priority, text and rules with which an internal alarm is raised or cleared.
    fn prepare_record(
        &mut self,
        context: &Context,
        alarm: &AlarmId,
        active: bool,
        priority: Priority,
        text: Message,
    ) {
        let stored = self.get(alarm);

        // The routes that were told of a system alarm must also be told of its end.
        let keeps_priority =
            !active && context.feature_level >= FeatureLevel::Five && alarm.system_kind().is_some();
        let priority = match stored {
            Some(stored) if keeps_priority => stored.priority,
            _ => priority,
        };

        let rules = self.internal_rules(&context.site, alarm, Some(priority));
        let mut record = stored.map_or_else(|| Alarm::new(priority), |stored| Alarm::clone(stored));
        if active {
            record.text = context.stored(text, MESSAGE_LEN_MAX);
        }
        record.causes.set(BTreeSet::new(), context.time);
        record.apply_rules(&rules);
        self.insert(alarm.clone(), Arc::new(record));
    }
}

impl Machine {
    /// Raises or clears an alarm that the state machine detects itself, such as a tripped
    /// interlock. It is level-triggered: setting the same state twice changes nothing.
    pub(crate) fn set_internal_alarm(
        &mut self,
        alarm: &AlarmId,
        active: bool,
        priority: Priority,
        text: impl Into<Message>,
        effects: &mut Vec<Effect>,
    ) {
        if self.alarms.is_reported_active(alarm) == active {
            return;
        }

        // The record comes first, so that it has its priority and its text even before the first
        // occurrence.
        self.alarms
            .prepare_record(&self.context(), alarm, active, priority, text.into());

        let report = if active {
            AlarmReport::Active {
                severity: 1,
                value: None,
            }
        } else {
            AlarmReport::Clear { value: None }
        };
        // Reports are never refused.
        let _ = self.apply_alarm_event(
            alarm,
            Event::Report {
                at: self.time,
                report,
            },
            effects,
        );
    }

    /// Returns whether a node reports that its disk is too slow for its lease.
    pub fn has_slow_disk(&self, node: &Name) -> bool {
        self.alarms
            .is_reported_active(&SystemAlarm::SlowDisk.id(node))
    }

    /// Clears the alarms that nodes have reported about themselves. This is needed when all nodes
    /// are removed, because normally only the reporting node clears such an alarm.
    pub(crate) fn clear_node_reported_alarms(&mut self, effects: &mut Vec<Effect>) {
        let kinds = SystemAlarm::ALL.iter().copied();
        for kind in kinds.filter(|kind| kind.raised_by() == RaisedBy::Node) {
            for alarm in self.alarms.ids_of_kind(kind) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }
    }

    /// Raises the alarm for a node whose session has expired.
    pub(crate) fn raise_node_lost(&mut self, node: NodeId, effects: &mut Vec<Effect>) {
        let name = self.node_name(node);
        if let Some(alarm) = SystemAlarm::NodeLost.try_id(&name) {
            self.set_internal_alarm(
                &alarm,
                true,
                priority(&alarm),
                msg!(node_lost, name),
                effects,
            );
        }
    }

    /// Clears a node's `node-lost` alarm when the node has a session again.
    pub(crate) fn clear_node_lost(&mut self, node: NodeId, effects: &mut Vec<Effect>) {
        if let Some(alarm) = SystemAlarm::NodeLost.try_id(&self.node_name(node)) {
            self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
        }
    }

    /// Raises and clears the system alarms according to the effects of a command.
    pub(crate) fn update_system_alarms(&mut self, effects: &mut Vec<Effect>) {
        let affects_owners = |effect: &Effect| {
            matches!(
                effect,
                Effect::OwnershipChanged { .. }
                    | Effect::NodesChanged
                    | Effect::SessionChanged { .. }
                    | Effect::SiteChanged
            )
        };
        let devices_changed = effects
            .iter()
            .any(|effect| matches!(effect, Effect::DeviceChanged { .. } | Effect::SiteChanged));
        let nodes_changed = effects
            .iter()
            .any(|effect| matches!(effect, Effect::NodesChanged));
        let owners_changed = effects.iter().any(affects_owners);
        let site_changed = effects.contains(&Effect::SiteChanged);
        let changed_commands: Vec<CommandId> = effects
            .iter()
            .filter_map(|effect| {
                if let Effect::CommandChanged { id } = effect {
                    Some(*id)
                } else {
                    None
                }
            })
            .collect();

        if site_changed {
            self.apply_config_to_alarms(effects);
            self.clear_orphaned_owner_alarms(effects);
        }
        if (site_changed || nodes_changed) && self.feature_level >= FeatureLevel::Four {
            self.clear_orphaned_publisher_alarms(effects);
        }
        if site_changed || nodes_changed {
            self.update_restore_hold_alarms(effects);
        }
        if nodes_changed {
            self.clear_orphaned_alarms(SystemAlarm::NodeLost, effects);
            self.update_exposure_alarm(effects);
        }
        if owners_changed && !self.sessions.is_sessionless() {
            self.update_no_owner_alarms(effects);
        }
        if owners_changed && self.feature_level.has_alarm(SystemAlarm::NotAttached) {
            self.update_attachment_alarms(effects);
        }

        let reach_changed = effects
            .iter()
            .any(|effect| matches!(effect, Effect::ReachChanged { .. }));
        let owners_affect_failover =
            owners_changed && self.feature_level.has_alarm(SystemAlarm::NoFailover);
        let reach_affects_failover = reach_changed && self.feature_level() >= FeatureLevel::Four;
        if owners_affect_failover || reach_affects_failover {
            self.update_failover_alarms(effects);
        }
        if devices_changed {
            self.update_quarantine_alarms(effects);
        }

        for command in changed_commands {
            self.raise_if_outcome_unknown(&command, effects);
            self.raise_if_message_lost(&command, effects);
        }
        self.update_ramp_alarms(effects);
    }

    /// Clears the alarms of this kind whose node or segment was removed from the site.
    fn clear_orphaned_alarms(&mut self, kind: SystemAlarm, effects: &mut Vec<Effect>) {
        for alarm in self.alarms.ids_of_kind(kind) {
            if !is_permanent_system_alarm(&self.site, &self.nodes, &alarm) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }
    }

    fn update_no_owner_alarms(&mut self, effects: &mut Vec<Effect>) {
        self.clear_orphaned_alarms(SystemAlarm::NoOwner, effects);

        let segments: Vec<(Name, bool)> = self
            .site
            .segments
            .keys()
            .map(|segment| {
                let owner = self.ownerships.stored(segment.as_str()).owner;
                (segment.clone(), owner.is_none())
            })
            .collect();
        for (segment, unowned) in segments {
            let alarm = SystemAlarm::NoOwner.id(&segment);
            let priority = if unowned {
                self.priority_for(&alarm)
            } else {
                priority(&alarm)
            };
            self.set_internal_alarm(
                &alarm,
                unowned,
                priority,
                msg!(segment_has_no_owner, segment),
                effects,
            );
        }
    }

    fn update_failover_alarms(&mut self, effects: &mut Vec<Effect>) {
        let mut without_failover = self.segments_without_failover(&self.site);
        if self.feature_level() >= FeatureLevel::Four {
            without_failover.extend(self.segments_without_standby_path());
        }

        for alarm in self.alarms.ids_of_kind(SystemAlarm::NoFailover) {
            if parts(&alarm).is_none_or(|(_, segment)| !without_failover.contains_key(segment)) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }

        for (segment, no_failover) in without_failover {
            let alarm = SystemAlarm::NoFailover.id(&segment);
            let NoFailover { cause, .. } = no_failover;
            let text = msg!(segment_has_no_failover, segment, cause, no_failover.remedy);
            self.set_internal_alarm(&alarm, true, priority(&alarm), text, effects);
        }
    }

    /// Marks the tag alarms of unowned segments as having bad quality. They keep their condition
    /// until a new owner has readings. This happens only once the segment's `no-keeper` alarm is
    /// active, because segments are briefly unowned when a site starts.
    pub(super) fn mark_unowned_alarms_bad(&mut self, effects: &mut Vec<Effect>) {
        let is_unowned = |segment: &&Name| {
            let no_owner_alarm = self.alarms.get(&SystemAlarm::NoOwner.id(segment));
            self.ownerships.stored(segment.as_str()).owner.is_none()
                && no_owner_alarm.is_some_and(|alarm| alarm.condition.is_active())
        };

        let unowned: Vec<Name> = self
            .site
            .segments
            .keys()
            .filter(is_unowned)
            .cloned()
            .collect();

        for segment in unowned {
            for alarm in tag_alarm_ids(&self.site, &segment) {
                let Some(stored) = self
                    .alarm(&alarm)
                    .filter(|stored| stored.quality == Quality::Good)
                else {
                    continue;
                };

                // The time must be later than every report of an owner whose clock was ahead.
                let after_last_report = stored
                    .last_report_at
                    .saturating_add(Duration::from_nanos(1));
                let at = self.time.max(after_last_report);
                let report = AlarmReport::Bad {
                    cause: self.stored(msg!(segment_has_no_owner, segment), MESSAGE_LEN_MAX),
                };
                // Reports are never refused.
                let _ = self.apply_alarm_event(&alarm, Event::Report { at, report }, effects);
            }
        }
    }

    fn update_quarantine_alarms(&mut self, effects: &mut Vec<Effect>) {
        for alarm in self.alarms.ids_of_kind(SystemAlarm::Quarantined) {
            if parts(&alarm).is_none_or(|(_, device)| self.quarantines.get(device).is_none()) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }

        let quarantined: Vec<(Name, String)> = self
            .quarantines
            .by_device()
            .iter()
            .map(|(device, quarantine)| (device.clone(), quarantine.reason.clone()))
            .collect();
        for (device, reason) in quarantined {
            let alarm = SystemAlarm::Quarantined.id(&device);
            self.set_internal_alarm(&alarm, true, priority(&alarm), reason, effects);
        }
    }

    fn raise_if_outcome_unknown(&mut self, command: &CommandId, effects: &mut Vec<Effect>) {
        let Some(record) = self.commands.get(command) else {
            return;
        };
        if record.state() != CommandState::Unknown {
            return;
        }

        let text = msg!(outcome_unknown, record.tag);
        if self.alarms.ids_of_kind(SystemAlarm::OutcomeUnknown).len() >= UNKNOWN_OUTCOME_ALARMS_MAX
        {
            return;
        }

        if let Some(alarm) = SystemAlarm::OutcomeUnknown.try_id(&command.to_string()) {
            self.set_internal_alarm(&alarm, true, priority(&alarm), text, effects);
        }
    }

    pub(super) fn report_system(
        &mut self,
        node: NodeId,
        session: SessionId,
        reports: Vec<SystemReport>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.sessions.require_live(node, session)?;
        let name = self.node_name(node);
        if reports.len() > SYSTEM_REPORTS_MAX {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(too_many_system_reports, reports.len(), SYSTEM_REPORTS_MAX),
            ));
        }

        // Every report is checked before any is applied, so a rejected command changes nothing.
        for SystemReport { alarm, text, .. } in &reports {
            check_len("the text", text, MESSAGE_LEN_MAX)?;
            if !may_report(&self.context(), &self.nodes, &name, alarm) {
                return Err(Rejection::new(
                    ErrorCode::BadRequest,
                    msg!(alarm_not_reportable, name, alarm),
                ));
            }
        }

        for report in reports {
            let alarm = &report.alarm;
            if is_health_alarm(alarm) {
                self.report_health(report, effects);
            } else if report.active
                && let Some(voter) = replaced_voter(self.feature_level, &self.nodes, alarm)
            {
                self.record_voter_replacement(alarm, voter, report.text, effects);
            } else if self.feature_level >= FeatureLevel::Five {
                self.apply_system_report(report, effects);
            } else {
                self.set_internal_alarm(
                    alarm,
                    report.active,
                    priority(alarm),
                    report.text,
                    effects,
                );
            }
        }

        Ok(Reply::Done)
    }
}

/// Returns whether this is a system alarm about an existing node or segment, or about the
/// site's quorum.
pub(super) fn is_permanent_system_alarm(site: &SiteSpec, nodes: &Nodes, id: &AlarmId) -> bool {
    match parts(id) {
        Some((SystemAlarm::NodeLost, node)) => nodes.by_name(node).is_some(),
        Some((SystemAlarm::NoOwner | SystemAlarm::NoFailover, segment)) => {
            site.segments.contains_key(segment)
        }
        Some((SystemAlarm::NoQuorum, _)) => true,
        _ => false,
    }
}

/// Returns whether a node may send a `ReportSystem` about an alarm.
fn may_report(context: &Context, nodes: &Nodes, node: &str, alarm: &AlarmId) -> bool {
    let Some((kind, subject)) = parts(alarm) else {
        return false;
    };
    if !context.feature_level.has_alarm(kind) {
        return false;
    }

    match kind.raised_by() {
        RaisedBy::Node => subject == node || is_publisher_alarm(context, node, alarm),
        RaisedBy::Leader if kind == SystemAlarm::VoterReplaced => {
            replaced_voter(context.feature_level, nodes, alarm).is_some()
        }
        RaisedBy::Leader => true,
        RaisedBy::Machine | RaisedBy::Owner => false,
    }
}
