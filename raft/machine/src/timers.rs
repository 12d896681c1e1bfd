//! Timers: absolute deadlines in site time, each stored with the record that it belongs to.
//!
//! ```text
//!   an entry stores a deadline --> the leader sees it pass --> FireTimers, replicated --> each part of the state fires its timers
//! ```
//!
//! The log entry determines which timers fire, and the leader's clock does not. A new leader cannot
//! miss a deadline, because the deadline is in the state. It cannot repeat one, because firing
//! removes the deadline from the state. Firing early or twice does nothing.

use crate::Machine;
use crate::reply::{Effect, Reply};
use labkeeper_model::Timestamp;

impl Machine {
    /// Returns when [`crate::LogCommand::FireTimers`] is due; `None` if no timer is set.
    pub fn next_timer(&self) -> Option<Timestamp> {
        let parts = [
            self.alarms.next_timer(),
            self.control_locks.next_timer(),
            self.interlocks.next_timer(),
            self.access.next_timer(),
            self.operate.next_timer(),
            self.notifications.repeats.next_timer(),
            self.run_records.next_timer(),
        ];
        parts.into_iter().flatten().min()
    }

    pub(crate) fn fire_timers(&mut self, effects: &mut Vec<Effect>) -> Reply {
        let context = self.context();
        self.control_locks
            .fire_timers(&context, &mut self.audit, effects);
        self.fire_interlocks_timers(effects);
        self.fire_failure_timers(effects);
        self.fire_access_timers(effects);
        self.run_records.fire_timers(&context, &mut self.audit);

        // Alarm timers fire after those above, which can raise alarms.
        self.fire_alarms_timers(effects);
        // An alarm that was just announced needs no repeat.
        self.fire_repeat_timers();

        Reply::Done
    }
}
