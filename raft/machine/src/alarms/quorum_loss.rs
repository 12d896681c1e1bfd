//! Detects that the site had no quorum. Nothing can be committed during such an outage, not even a
//! record of the outage. It shows as a time gap between the entries before and after it.
//!
//! ```text
//!   renewed ── 0.3 s ── renewed ── 0.3 s ── renewed ─────────── 40 s ─────────── opened or renewed
//!                                                    nothing was committed: no quorum
//! ```
//!
//! As long as any node has a session, that session is renewed or ended through the log. So if the
//! newest renewal of all sessions is old, nothing could be committed. The first session that is
//! opened or renewed after the gap raises and clears the alarm, whose text gives the duration. (A
//! leader without a quorum still appends session expiries to its log. Those entries count as part
//! of the gap.) A site whose last session was ended on purpose is shut down, and has not lost its
//! quorum.
//!
//! During the outage, each node detects the gap itself ([`Machine::no_quorum_since`]). A node
//! cannot determine whether the whole site has no quorum or only the node itself is isolated.
//!
//! If a new leader's clock is ahead of the previous leader's, the difference looks like such a gap.
//! Clock skew has its own alarm.

use super::system;
use crate::ownership::session::Sessions;
use crate::reply::Effect;
use crate::state::Session;
use crate::text::{date_and_time, duration, time_of_day};
use crate::{FeatureLevel, LogCommand, Machine};
use labkeeper_model::{SystemAlarm, Timestamp, msg};
use std::time::Duration;

/// The longest gap between commits that does not raise an alarm. The loss of a leader causes a gap
/// of at most 3 s (its lease of 1.5 s, and one or two elections), so a failover never raises the
/// alarm.
pub const COMMIT_GAP_MAX: Duration = Duration::from_secs(5);

impl Sessions {
    /// Returns the time of the last session activity if that is too long ago, and whether the
    /// activity was a planned stop.
    fn commit_gap(&self, now: Timestamp) -> Option<(Timestamp, bool)> {
        self.by_node()
            .values()
            .map(last_activity)
            .max()
            .filter(|(newest, _)| now > newest.saturating_add(COMMIT_GAP_MAX))
    }

    /// Returns the start of the outage that this command ends, if the command opens or renews a
    /// session.
    pub(crate) fn outage_ended_by(
        &self,
        now: Timestamp,
        command: &LogCommand,
    ) -> Option<Timestamp> {
        let is_activity = matches!(
            command,
            LogCommand::OpenSession { .. } | LogCommand::RenewSession { .. }
        );
        let (newest, is_planned_stop) = self.commit_gap(now)?;

        (is_activity && !is_planned_stop).then_some(newest)
    }
}

impl Machine {
    /// Returns the time since which no session could be renewed, as of `now`. `None` if the gap is
    /// too short to count, or if the site is shut down.
    pub fn no_quorum_since(&self, now: Timestamp) -> Option<Timestamp> {
        // A planned stop can be the last entry before the quorum is lost. The site is not shut down
        // while another session is alive.
        let (newest, is_planned_stop) = self.sessions.commit_gap(now)?;
        let is_shut_down = is_planned_stop && self.sessions.alive().next().is_none();
        if is_shut_down { None } else { Some(newest) }
    }

    /// Raises and clears the alarm for an outage that has just ended.
    pub(crate) fn record_quorum_loss(&mut self, since: Timestamp, effects: &mut Vec<Effect>) {
        let alarm = SystemAlarm::NoQuorum.site_id();
        let day = |time: Timestamp| time.as_millis().div_euclid(86_400_000);
        let needs_dates =
            self.feature_level() >= FeatureLevel::Four && day(since) != day(self.time);
        let [from, to] = [since, self.time].map(|time| {
            if needs_dates {
                date_and_time(time)
            } else {
                time_of_day(time)
            }
        });

        let lasted = Duration::from_secs(self.time.saturating_since(since).as_secs());
        let text = msg!(quorum_was_lost, duration(lasted), from, to);

        self.set_internal_alarm(&alarm, true, system::priority(&alarm), text, effects);
        self.set_internal_alarm(&alarm, false, system::priority(&alarm), "", effects);
    }
}

/// Returns the time of a session's last activity, and whether that was a planned stop. A session
/// that ended before its lease ran out was ended by its own node.
fn last_activity(session: &Session) -> (Timestamp, bool) {
    match session.ended {
        Some(ended) if ended < session.renewed.saturating_add(session.terms.lease) => (ended, true),
        _ => (session.renewed, false),
    }
}
