//! System alarms, which are about the site itself. The state machine derives them from its own
//! state after each change, or takes them from the reports of nodes.
//!
//! | alarm | active while |
//! |---|---|
//! | `system/node-lost/NODE` | the node's session has expired, until it opens a new one |
//! | `system/no-keeper/SEGMENT` | no node can own the segment, after [`NO_OWNER_DELAY`] |
//! | `system/no-failover/SEGMENT` | several nodes reach the segment, and at most one has its Python drivers, after [`NO_OWNER_DELAY`]; from feature level 3 on. From level 4 on, also if no standby has a path to the devices |
//! | `system/quarantined/DEVICE` | the device is quarantined |
//! | `system/outcome-unknown/COMMAND` | the command's outcome is unknown, until an operator acknowledges that |
//! | `system/no-quorum/site` | nothing can be committed; recorded after the outage (see `quorum_loss`) |
//! | `system/clock/NODE`, `system/disk/NODE` | the node reports the problem about itself |
//! | `system/clock-jump/site` | the leader reports that most clocks disagree with the site time; from feature level 3 on |
//! | `system/states/NODE` | the node finds that the replicas' states differ, and no majority agrees on one; from feature level 2 on |
//! | `system/history-room/NODE`, `system/not-recorded/NODE` | the node reports the problem about its history; from feature level 2 on |
//! | `system/backup/NODE`, `system/slow-disk/NODE` | the node reports that its backup is old, or that its disk is slow; from feature level 2 on |
//! | `system/not-published/NODE.PUBLISHER` | the node reports that a publisher fails (see `publish`); from feature level 2 on |
//! | `system/other-site/NODE` | the node has met another site of the same origin; from feature level 3 on |
//! | `system/node-stalled/NODE`, `system/not-controlled/SEGMENT`, `system/sink/NAME` | the leader reports it (see `health`); from feature level 3 on |
//! | `system/connections/NODE` | the node reports that a port is full, or that it has no file descriptors; from feature level 3 on |
//! | `system/certificate/NODE` | the node reports that its `http_cert` expires soon; from feature level 3 on |
//! | `system/link/NODE` | the node reports that it gets the samples of another node through a third one; from feature level 4 on |
//! | `system/history-lag/NODE`, `system/history-copies/NODE` | the node reports a lagging or missing copy; from feature level 4 on |
//! | `system/name-lookup/NODE`, `system/log-output/NODE` | the node reports that this service of its host hangs; from feature level 4 on |
//! | `system/voter-replaced/NODE` | the leader's report is not acknowledged (see `voter_replaced`); from feature level 4 on |
//!
//! The alarms about interlocks, notifications, access, ramps, actors, restores, runs, outages and
//! the logbook are raised by their own modules. So are those that a segment's owner reports
//! (`owner` and `lease_loss`).

use super::health::{NODE_STALLED, NOT_CONTROLLED};
use super::lease_loss::LEASE_LOSS;
use super::owner::OwnerAlarm;
use super::voter_replaced::VOTER_REPLACED;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{MESSAGE_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine, NoFailover};
use labkeeper_alarm::{Alarm, AlarmReport, Event, Quality, Rules};
use labkeeper_model::site::Priority;
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, Message, Name, NodeId, SessionId, msg,
};
use std::sync::Arc;
use std::time::Duration;

/// How long a segment may be unowned before that raises an alarm. When a site starts, its nodes
/// come up within seconds of each other.
const NO_OWNER_DELAY: Duration = Duration::from_secs(5);
/// Maximum number of commands with an unknown outcome that each get an alarm. It is more than an
/// operator would ever investigate. Further commands appear only in the audit log.
pub const UNKNOWN_OUTCOME_ALARMS_MAX: usize = 1_000;
/// Maximum number of system alarm reports in one command. A node has twelve kinds of alarms about
/// itself.
pub const SYSTEM_REPORTS_MAX: usize = 16;

const NODE_LOST: &str = "node-lost";
const NO_OWNER: &str = "no-keeper";
const NO_FAILOVER: &str = "no-failover";
pub(super) const QUARANTINED: &str = "quarantined";
const OUTCOME_UNKNOWN: &str = "outcome-unknown";
/// The restore of a preset has failed. From feature level 3 on.
pub(crate) const RESTORE_FAILED: &str = "restore-failed";
/// A ramp has failed after its start. From feature level 4 on.
pub(crate) const RAMP_FAILED: &str = "ramp-failed";
/// A run could not start, or queued runs wait for a user. From feature level 4 on.
pub(crate) const RUN_QUEUE: &str = "run-queue";
/// A message to or from an actor was not executed. From feature level 4 on.
pub(crate) const MESSAGE_LOST: &str = "message-lost";
pub(super) const NO_QUORUM: &str = "no-quorum";
/// Most clocks disagree with the site time.
const CLOCK_JUMP: &str = "clock-jump";
/// The alarms that a node may report about itself at every feature level.
const NODE_KINDS: [&str; 2] = ["clock", "disk"];
/// The replicas have computed different states from the log.
const STATES_DIFFER: &str = "states";
/// The node records no history.
const NOT_RECORDED: &str = "not-recorded";
/// The node's disk is too slow for its lease.
const SLOW_DISK: &str = "slow-disk";
/// The alarms that a node may report about itself from feature level 2 on.
const NODE_KINDS_LEVEL_2: [&str; 6] = [
    STATES_DIFFER,
    NOT_RECORDED,
    "history-room",
    "not-published",
    "backup",
    SLOW_DISK,
];
/// The node has met a restored copy of this site, or the site that this one has replaced. From
/// feature level 3 on.
const OTHER_SITE: &str = "other-site";
/// The alarms that a node may report about itself from feature level 3 on.
const NODE_KINDS_LEVEL_3: [&str; 3] = [OTHER_SITE, "connections", "certificate"];
/// The alarms that a node may report about itself from feature level 4 on.
const NODE_KINDS_LEVEL_4: [&str; 8] = [
    "history-lag",
    "history-copies",
    "link",
    "snapshot-damaged",
    "name-lookup",
    "log-output",
    "audit-archive",
    "audit-budget",
];

/// Returns the kind of a system alarm; empty for any other alarm.
fn kind(id: &AlarmId) -> &str {
    parts(id).map_or("", |(kind, _)| kind)
}

pub(super) fn parts(id: &AlarmId) -> Option<(&str, &str)> {
    id.as_str().strip_prefix("system/")?.split_once('/')
}

pub(super) fn priority(id: &AlarmId) -> Priority {
    match kind(id) {
        NODE_LOST | NO_OWNER | NO_QUORUM | STATES_DIFFER | NOT_RECORDED | "disk" => Priority::High,
        NODE_STALLED | NOT_CONTROLLED | OTHER_SITE | CLOCK_JUMP | LEASE_LOSS => Priority::High,
        other => OwnerAlarm::from_kind(other).map_or(Priority::Medium, OwnerAlarm::priority),
    }
}

pub(super) fn rules(id: &AlarmId, priority: Priority) -> Rules {
    let on_delay = if matches!(kind(id), NO_OWNER | NO_FAILOVER) {
        NO_OWNER_DELAY
    } else {
        Duration::ZERO
    };
    Rules {
        on_delay,
        clears_on_ack: matches!(
            kind(id),
            OUTCOME_UNKNOWN
                | RESTORE_FAILED
                | RUN_QUEUE
                | RAMP_FAILED
                | MESSAGE_LOST
                | LEASE_LOSS
                | VOTER_REPLACED
        ),
        ..Rules::plain(priority)
    }
}

pub(super) fn id(kind: &str, subject: &str) -> Option<AlarmId> {
    Some(AlarmId::system(
        &Name::new(kind).ok()?,
        &Name::new(subject).ok()?,
    ))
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
        let stored = self.alarms.get(alarm);
        let is_active = stored.is_some_and(|stored| stored.reported().active.is_some());
        if is_active == active {
            return;
        }
        // Store the record first, so that it has its priority and its text even before the first
        // occurrence.
        let rules = self.internal_rules(alarm, Some(priority));
        let mut record = stored.map_or_else(|| Alarm::new(priority), |stored| Alarm::clone(stored));
        record.text = if active {
            self.stored(text, MESSAGE_LEN_MAX)
        } else {
            record.text
        };
        record.apply_rules(&rules);
        self.alarms.insert(alarm.clone(), Arc::new(record));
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

    /// Returns whether this is a system alarm about an existing node or segment, or about the
    /// site's quorum.
    pub(super) fn is_permanent_system_alarm(&self, id: &AlarmId) -> bool {
        match parts(id) {
            Some((NODE_LOST, node)) => self.node_by_name(node).is_some(),
            Some((NO_OWNER | NO_FAILOVER, segment)) => self.has_segment(segment),
            Some((NO_QUORUM, _)) => Self::no_quorum_alarm().as_ref() == Some(id),
            _ => false,
        }
    }

    /// Returns whether a node reports that its disk is too slow for its lease.
    #[must_use]
    pub fn has_slow_disk(&self, node: &Name) -> bool {
        id(SLOW_DISK, node.as_str())
            .and_then(|alarm| self.alarms.get(&alarm))
            .is_some_and(|alarm| alarm.reported().active.is_some())
    }

    /// Clears the alarms that nodes have reported about themselves. This is needed when all nodes
    /// are removed, because normally only the reporting node clears such an alarm.
    pub(crate) fn clear_node_reported_alarms(&mut self, effects: &mut Vec<Effect>) {
        for kind in NODE_KINDS
            .iter()
            .chain(&NODE_KINDS_LEVEL_2)
            .chain(&NODE_KINDS_LEVEL_3)
            .chain(&NODE_KINDS_LEVEL_4)
        {
            for alarm in self.alarms.ids_with_prefix(&format!("system/{kind}/")) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }
    }

    /// Raises the alarm for a node whose session has expired.
    pub(crate) fn raise_node_lost(&mut self, node: NodeId, effects: &mut Vec<Effect>) {
        let name = self.node_name(node);
        if let Some(alarm) = id(NODE_LOST, &name) {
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
        if let Some(alarm) = id(NODE_LOST, &self.node_name(node)) {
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
        if nodes_changed {
            self.clear_orphaned_alarms("system/node-lost/", effects);
            self.update_exposure_alarm(effects);
        }
        if owners_changed && !self.is_sessionless() {
            self.update_no_owner_alarms(effects);
        }
        let reach_changed = effects
            .iter()
            .any(|effect| matches!(effect, Effect::ReachChanged { .. }));
        if (owners_changed && self.feature_level() >= FeatureLevel::Three)
            || (reach_changed && self.feature_level() >= FeatureLevel::Four)
        {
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

    /// Clears the alarms with this prefix whose node or segment was removed from the site.
    fn clear_orphaned_alarms(&mut self, prefix: &str, effects: &mut Vec<Effect>) {
        for alarm in self.alarms.ids_with_prefix(prefix) {
            if !self.is_permanent_system_alarm(&alarm) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }
    }

    fn update_no_owner_alarms(&mut self, effects: &mut Vec<Effect>) {
        self.clear_orphaned_alarms("system/no-keeper/", effects);
        let segments: Vec<(Name, bool)> = self
            .site
            .segments
            .keys()
            .map(|segment| {
                (
                    segment.clone(),
                    self.stored_ownership(segment.as_str()).owner.is_none(),
                )
            })
            .collect();
        for (segment, unowned) in segments {
            if let Some(alarm) = id(NO_OWNER, segment.as_str()) {
                self.set_internal_alarm(
                    &alarm,
                    unowned,
                    priority(&alarm),
                    msg!(segment_has_no_owner, segment),
                    effects,
                );
            }
        }
    }

    fn update_failover_alarms(&mut self, effects: &mut Vec<Effect>) {
        let mut without_failover = self.segments_without_failover(&self.site);
        if self.feature_level() >= FeatureLevel::Four {
            without_failover.extend(self.segments_without_standby_path());
        }
        for alarm in self.alarms.ids_with_prefix("system/no-failover/") {
            if parts(&alarm).is_none_or(|(_, segment)| !without_failover.contains_key(segment)) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }
        for (segment, no_failover) in without_failover {
            if let Some(alarm) = id(NO_FAILOVER, segment.as_str()) {
                let NoFailover { cause, .. } = no_failover;
                let text = msg!(segment_has_no_failover, segment, cause, no_failover.remedy);
                self.set_internal_alarm(&alarm, true, priority(&alarm), text, effects);
            }
        }
    }

    /// Marks the tag alarms of unowned segments as having bad quality. They keep their condition
    /// until a new owner has readings. This happens only once the segment's `no-keeper` alarm is
    /// active, because segments are briefly unowned when a site starts.
    pub(super) fn mark_unowned_alarms_bad(&mut self, effects: &mut Vec<Effect>) {
        let is_unowned = |segment: &&Name| {
            let no_owner_alarm =
                id(NO_OWNER, segment.as_str()).and_then(|alarm| self.alarms.get(&alarm));
            self.stored_ownership(segment.as_str()).owner.is_none()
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
            for alarm in self.tag_alarm_ids(&segment) {
                let Some(stored) = self
                    .alarm(&alarm)
                    .filter(|stored| stored.quality == Quality::Good)
                else {
                    continue;
                };
                // The time must be later than every report of an owner whose clock was ahead.
                let at = self.time.max(
                    stored
                        .last_report_at
                        .saturating_add(Duration::from_nanos(1)),
                );
                let report = AlarmReport::Bad {
                    cause: self.stored(msg!(segment_has_no_owner, segment), MESSAGE_LEN_MAX),
                };
                // Reports are never refused.
                let _ = self.apply_alarm_event(&alarm, Event::Report { at, report }, effects);
            }
        }
    }

    fn update_quarantine_alarms(&mut self, effects: &mut Vec<Effect>) {
        for alarm in self.alarms.ids_with_prefix("system/quarantined/") {
            if parts(&alarm).is_none_or(|(_, device)| !self.quarantined.contains_key(device)) {
                self.set_internal_alarm(&alarm, false, priority(&alarm), "", effects);
            }
        }
        let quarantined: Vec<(Name, String)> = self
            .quarantined
            .iter()
            .map(|(device, quarantine)| (device.clone(), quarantine.reason.clone()))
            .collect();
        for (device, reason) in quarantined {
            if let Some(alarm) = id(QUARANTINED, device.as_str()) {
                self.set_internal_alarm(&alarm, true, priority(&alarm), reason, effects);
            }
        }
    }

    fn raise_if_outcome_unknown(&mut self, command: &CommandId, effects: &mut Vec<Effect>) {
        let Some(record) = self
            .commands
            .get(command)
            .filter(|record| record.state() == CommandState::Unknown)
        else {
            return;
        };
        let text = msg!(outcome_unknown, record.tag);
        if self.alarms.ids_with_prefix("system/outcome-unknown/").len()
            >= UNKNOWN_OUTCOME_ALARMS_MAX
        {
            return;
        }
        if let Some(alarm) = id(OUTCOME_UNKNOWN, &command.to_string()) {
            self.set_internal_alarm(&alarm, true, priority(&alarm), text, effects);
        }
    }

    pub(super) fn report_system(
        &mut self,
        node: NodeId,
        session: SessionId,
        reports: Vec<(AlarmId, bool, String)>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.live_session(node, session)?;
        let name = self.node_name(node);
        if reports.len() > SYSTEM_REPORTS_MAX {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(too_many_system_reports, reports.len(), SYSTEM_REPORTS_MAX),
            ));
        }
        for (alarm, _, text) in &reports {
            check_len("the text", text, MESSAGE_LEN_MAX)?;
            let may_report = |kind: &str| {
                NODE_KINDS.contains(&kind)
                    || (NODE_KINDS_LEVEL_2.contains(&kind)
                        && self.feature_level >= FeatureLevel::Two)
                    || (NODE_KINDS_LEVEL_3.contains(&kind)
                        && self.feature_level >= FeatureLevel::Three)
                    || (NODE_KINDS_LEVEL_4.contains(&kind)
                        && self.feature_level >= FeatureLevel::Four)
            };
            let is_clock_jump = self.feature_level >= FeatureLevel::Three
                && parts(alarm) == Some((CLOCK_JUMP, "site"));
            if !is_clock_jump
                && !self.is_health_alarm(alarm)
                && self.replaced_voter(alarm).is_none()
                && !self.is_publisher_alarm(&name, alarm)
                && !parts(alarm).is_some_and(|(kind, subject)| may_report(kind) && subject == name)
            {
                return Err(Rejection::new(
                    ErrorCode::BadRequest,
                    msg!(alarm_not_reportable, name, alarm),
                ));
            }
        }
        for (alarm, active, text) in reports {
            if self.is_health_alarm(&alarm) {
                self.report_health(&alarm, active, text, effects);
            } else if active && let Some(voter) = self.replaced_voter(&alarm) {
                self.record_voter_replacement(&alarm, voter, text, effects);
            } else {
                self.set_internal_alarm(&alarm, active, priority(&alarm), text, effects);
            }
        }
        Ok(Reply::Done)
    }
}
