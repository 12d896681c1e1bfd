//! The event queue, ordered by time. Events with the same time are delivered in the order in which
//! they were scheduled.

use crate::clock::SimTime;
use crate::event::Event;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The scheduled events. Events stay in fixed slots, so the heap only moves small keys. The slots
/// of delivered events are reused.
#[derive(Debug, Default)]
pub(crate) struct EventQueue {
    /// For each event: its time, its sequence number and its slot.
    order: BinaryHeap<Reverse<(SimTime, u64, usize)>>,
    last_seq: u64,
    events: Vec<Option<Event>>,
    free: Vec<usize>,
}

impl EventQueue {
    pub(crate) fn schedule(&mut self, at: SimTime, event: Event) {
        self.last_seq += 1;
        let slot = self.free.pop().unwrap_or(self.events.len());
        if slot == self.events.len() {
            self.events.push(Some(event));
        } else {
            self.events[slot] = Some(event);
        }
        self.order.push(Reverse((at, self.last_seq, slot)));
    }

    /// Returns the time of the next event.
    pub(crate) fn next_at(&self) -> Option<SimTime> {
        self.order.peek().map(|Reverse((at, ..))| *at)
    }

    /// Removes and returns the next event.
    pub(crate) fn pop(&mut self) -> Option<Event> {
        let Reverse((.., slot)) = self.order.pop()?;
        self.free.push(slot);
        self.events[slot].take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_scheduling_order_not_by_slot() {
        let mut queue = EventQueue::default();
        let mut taken = Vec::new();
        for (at, term) in [(5, 1), (3, 2), (5, 3)] {
            queue.schedule(SimTime(at), Event::Commit(term));
        }
        taken.push((queue.next_at(), queue.pop()));
        // This event reuses the slot that was just freed. It must still come after the two earlier
        // events with the same time.
        queue.schedule(SimTime(5), Event::Commit(4));
        taken.extend(std::iter::from_fn(|| {
            queue.next_at().map(|at| (Some(at), queue.pop()))
        }));
        let terms = taken.iter().map(|(at, event)| {
            (
                at.map(|at| at.0),
                if let Some(Event::Commit(term)) = event {
                    *term
                } else {
                    0
                },
            )
        });
        assert_eq!(
            terms.collect::<Vec<_>>(),
            [(Some(3), 2), (Some(5), 1), (Some(5), 3), (Some(5), 4)]
        );
    }
}
