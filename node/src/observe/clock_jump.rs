//! The alarm for a jump of most nodes' clocks, and its effect on the alarm for this node's own
//! clock.

use labkeeper_model::{AlarmId, SystemAlarm, Timestamp};
use labkeeper_raft::{ClockJump, Cluster};
use std::time::Duration;
use tokio::time::Instant;

/// How long after the end of a jump the comparisons of a single clock still include readings from
/// that jump. The comparisons cover ten seconds.
const COMPARISON_WINDOW: Duration = Duration::from_secs(11);

/// Remembers when the clocks last disagreed with the site's time.
#[derive(Default)]
pub(super) struct JumpWatch {
    last_jump_at: Option<Instant>,
}

impl JumpWatch {
    /// Returns the state of this node's own clock alarm. `finding` is the result of comparing its
    /// clock.
    ///
    /// During a jump it is unknown which clocks are right, so no single clock is blamed. Feature
    /// levels below 3 have no alarm for a jump, and report it in this alarm.
    pub(super) fn own_clock(
        &mut self,
        cluster: &Cluster,
        finding: Option<(bool, String)>,
    ) -> Option<(bool, String)> {
        if let Some(jump) = cluster.site_clock().jump() {
            self.last_jump_at = Some(Instant::now());
            return Some((!has_jump_alarm(cluster), describe(jump)));
        }

        if self
            .last_jump_at
            .is_some_and(|at| at.elapsed() < COMPARISON_WINDOW)
        {
            Some((false, String::new()))
        } else {
            finding
        }
    }
}

/// Returns the state of the site's clock jump alarm. Only the leader reports it, because the
/// leader's time is the site's time.
pub(super) fn site_alarm(cluster: &Cluster) -> Option<(AlarmId, bool, String)> {
    if !cluster.is_leader() || !has_jump_alarm(cluster) {
        return None;
    }

    let alarm = SystemAlarm::ClockJump.site_id();
    let jump = cluster.site_clock().jump();
    Some((
        alarm,
        jump.is_some(),
        jump.map(describe).unwrap_or_default(),
    ))
}

fn has_jump_alarm(cluster: &Cluster) -> bool {
    cluster.read(|machine| machine.feature_level().has_alarm(SystemAlarm::ClockJump))
}

fn describe(jump: ClockJump) -> String {
    let date = |time: Timestamp| {
        jiff::Timestamp::from_second(time.as_millis() / 1_000).unwrap_or_default()
    };
    let seconds = jump.ahead_ms().abs().saturating_add(500) / 1_000;
    let direction = if jump.ahead_ms() < 0 {
        "behind"
    } else {
        "ahead of"
    };

    format!(
        "clock jump: most clocks show {}, {seconds} s {direction} the site's time {}. If the clocks are wrong, fix the time service. \
         If they are right, run `labkeeper cluster time correct`",
        date(jump.clocks),
        date(jump.site)
    )
}
