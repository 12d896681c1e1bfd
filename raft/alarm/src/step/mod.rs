//! The transition function of an alarm. `condition` handles owners' reports, `operator` handles
//! operators' actions, `overrides` handles suppression and the end of overrides, and `time` handles
//! timers.

mod cause;
mod condition;
mod merging;
mod operator;
mod overrides;
mod time;

use crate::{
    Alarm, AlarmReport, Attribution, Event, JournalRow, Refusal, Rules, StepOutcome, Transition,
};
use labkeeper_model::{Message, Timestamp};

impl Alarm {
    /// Applies an owner's report at most once. An owner that does not know whether a report was
    /// applied sends it again with the same time. New reports, from this owner and its successors,
    /// have strictly increasing times.
    pub fn apply_report(
        &mut self,
        rules: &Rules,
        now: Timestamp,
        at: Timestamp,
        report: AlarmReport,
    ) -> StepOutcome {
        if at <= self.last_report_at {
            return StepOutcome::default();
        }

        self.last_report_at = at;
        // Only an operator's action can be refused, never a report.
        self.step(rules, now, Event::Report { at, report })
            .unwrap_or_default()
    }

    /// Applies an event. Timers that were due before the event fire first.
    ///
    /// # Errors
    /// Returns the [`Refusal`] of an operator's action. The alarm is unchanged then.
    pub fn step(
        &mut self,
        rules: &Rules,
        now: Timestamp,
        event: Event,
    ) -> Result<StepOutcome, Refusal> {
        let before = self.state();
        // The event is applied to a copy, so that a refusal leaves the alarm unchanged.
        let mut step = Step {
            alarm: self.clone(),
            rules,
            now,
            rows: Vec::new(),
        };
        step.alarm.priority = rules.priority;

        // A delayed report may describe a time before a deadline that has passed since. That
        // deadline must not fire before the report.
        let event_time = if let Event::Report { at, .. } = &event {
            now.min(*at)
        } else {
            now
        };
        step.fire_due_timers(event_time);

        // An acknowledged episode can remain from a lower feature level.
        step.end_episode_unless_allowed();
        step.apply_event(event)?;
        step.end_episode_unless_allowed();

        let Step {
            mut alarm, rows, ..
        } = step;
        if alarm.state() != before {
            alarm.since = now;
        }

        alarm.apply_rules(rules);
        *self = alarm;
        Ok(StepOutcome { rows })
    }
}

/// A working copy of an alarm while one event is applied to it.
struct Step<'a> {
    alarm: Alarm,
    rules: &'a Rules,
    now: Timestamp,
    rows: Vec<JournalRow>,
}

impl Step<'_> {
    fn apply_event(&mut self, event: Event) -> Result<(), Refusal> {
        match event {
            Event::Report { report, .. } => self.apply_report(report),
            Event::NewCause => self.announce_new_cause(),
            Event::Due => {}
            Event::TakeoverBegan { until } => self.begin_takeover(until),
            Event::TakeoverEnded => self.end_takeover(),
            Event::Acknowledge { occurrence, by } => self.acknowledge(occurrence, by)?,
            Event::Shelve { until, by } => self.shelve(until, by)?,
            Event::Unshelve { by } => self.unshelve(by),
            Event::OutOfService { by } => self.take_out_of_service(by)?,
            Event::ReturnToService { by } => self.return_to_service(by),
            Event::Reset { by } => self.reset(by)?,
            Event::Comment { by } => self.comment(by)?,
        }
        Ok(())
    }

    /// Adds an alarm journal row for the alarm's current state, without announcing it.
    fn write(&mut self, transition: Transition, by: Attribution) {
        self.push(transition, false, by);
    }

    /// Adds an alarm journal row that is announced to operators, if the alarm is shown.
    fn announce(&mut self, transition: Transition, by: Attribution) {
        let announced = self.alarm.is_shown();
        self.alarm.withheld = self.alarm.overrides.any() && !self.merges_all_cycles();
        self.push(transition, announced, by);
    }

    fn push(&mut self, transition: Transition, announced: bool, by: Attribution) {
        let occurrence = self.alarm.occurrence;
        let state = self.alarm.state();
        self.rows.push(JournalRow {
            transition,
            occurrence,
            state,
            announced,
            by,
        });
    }
}

/// Returns an attribution with a text but without an actor, for an automatic change.
fn automatic(text: impl Into<Message>) -> Attribution {
    Attribution {
        actor: String::new(),
        text: text.into(),
    }
}
