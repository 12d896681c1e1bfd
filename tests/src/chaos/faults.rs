//! Records which faults were injected into which node, and when. Checkers use this to decide
//! whether a fault explains an unknown outcome.
//!
//! ```text
//!   Freeze(Owner("cryo")) ---- Wait(3 s) ---- Unfreeze
//!   |<--------- lab-a was faulty ---------->|
//! ```
//! This module has no access to clusters or clocks. The caller passes in times, in Unix
//! nanoseconds.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The kind of a fault. One repair step ends all faults of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The node's process is not running.
    Down,
    /// The node's disk was replaced by an older copy, so the node exits.
    OldDisk,
    /// The node's disk is full, so the node exits and, once restarted, waits for space.
    DiskFull,
    /// The node was removed from the site.
    Removed,
    /// The node's process is suspended.
    Frozen,
    /// Some of the node's links to other nodes are cut, firewalled or flapping, or all of them are
    /// slow.
    Cut,
    /// The node's disk hangs or is very slow.
    Disk,
    /// The node does not apply log entries.
    NotApplying,
    /// The node cannot open files or sockets.
    OutOfFiles,
    /// The node cannot reach the devices.
    DevicesUnreachable,
}

/// One fault of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The node's name.
    pub node: String,
    pub kind: FaultKind,
    /// Whether the node was the leader when the fault began.
    pub was_leader: bool,
    /// The other node, if the fault affects only the link between the two.
    pub peer: Option<String>,
    /// The start time.
    pub from_ns: i64,
    /// The end time, or `None` while the fault is active.
    pub until_ns: Option<i64>,
}

impl Fault {
    /// Returns whether the fault was active at any time in `span`.
    fn overlaps(&self, span: &RangeInclusive<i64>) -> bool {
        self.from_ns <= *span.end() && self.until_ns.is_none_or(|until| until >= *span.start())
    }

    /// Whether the node has this fault, or is at the other end of the faulty link.
    pub fn involves(&self, node: &str) -> bool {
        self.node == node || self.peer.as_deref() == Some(node)
    }
}

/// All faults injected so far.
#[derive(Clone, Debug, Default)]
pub struct Faults(Vec<Fault>);

impl Faults {
    /// Records the start of a fault.
    pub fn begin(&mut self, node: &str, kind: FaultKind, now_ns: i64) -> &mut Fault {
        self.0.push(Fault {
            node: node.to_owned(),
            kind,
            was_leader: false,
            peer: None,
            from_ns: now_ns,
            until_ns: None,
        });
        self.0.last_mut().expect("a fault was just added")
    }

    /// Ends all active faults of this kind.
    pub fn end(&mut self, kind: FaultKind, now_ns: i64) {
        for fault in self.0.iter_mut().filter(|fault| fault.kind == kind) {
            fault.until_ns.get_or_insert(now_ns);
        }
    }

    /// Returns the faults of `node` that overlap `span`.
    pub fn of_node<'a>(
        &'a self,
        node: &'a str,
        span: RangeInclusive<i64>,
    ) -> impl Iterator<Item = &'a Fault> {
        self.0
            .iter()
            .filter(move |fault| fault.node == node && fault.overlaps(&span))
    }

    /// Returns the faults that overlap `span`.
    pub fn during(&self, span: RangeInclusive<i64>) -> impl Iterator<Item = &Fault> {
        self.0.iter().filter(move |fault| fault.overlaps(&span))
    }

    /// Returns whether a leader was cut off or stalled during `span`. Such a leader prevents an
    /// election until it steps down, which can take longer than any owner's lease.
    pub fn impaired_leader(&self, span: RangeInclusive<i64>) -> bool {
        self.during(span).any(|fault| {
            fault.was_leader
                && matches!(
                    fault.kind,
                    FaultKind::Cut
                        | FaultKind::Disk
                        | FaultKind::NotApplying
                        | FaultKind::OutOfFiles
                )
        })
    }

    /// Returns whether, at some moment in `span`, so many of the `nodes` were faulty that the rest
    /// had no quorum. Without a quorum nothing is committed, so no lease is renewed and no outcome
    /// is recorded.
    pub fn lost_quorum(&self, nodes: usize, span: RangeInclusive<i64>) -> bool {
        let moments = self
            .0
            .iter()
            .map(|fault| fault.from_ns.max(*span.start()))
            .filter(|at| span.contains(at));
        moments.into_iter().any(|at| {
            let is_active = |fault: &&Fault| {
                fault.kind != FaultKind::DevicesUnreachable
                    && fault.from_ns <= at
                    && fault.until_ns.is_none_or(|until| until >= at)
            };
            let faulty: BTreeSet<&str> = self
                .0
                .iter()
                .filter(is_active)
                .map(|fault| fault.node.as_str())
                .collect();
            (nodes - faulty.len().min(nodes)) * 2 <= nodes
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_lasts_until_its_kind_is_repaired() {
        let mut faults = Faults::default();
        faults.begin("a", FaultKind::Frozen, 10);
        faults.begin("b", FaultKind::Cut, 20);
        faults.end(FaultKind::Frozen, 30);
        faults.begin("a", FaultKind::Frozen, 50);
        let count = |node, span| faults.of_node(node, span).count();
        assert_eq!(
            [
                count("a", 0..=9),
                count("a", 0..=10),
                count("a", 30..=49),
                count("a", 31..=49),
                count("a", 0..=99)
            ],
            [0, 1, 1, 0, 2]
        );
        assert_eq!(
            [count("b", 21..=99), count("c", 0..=99)],
            [1, 0],
            "links are cut until they are healed"
        );
    }

    #[test]
    fn leader_is_impaired_while_its_links_are_cut() {
        let mut faults = Faults::default();
        faults.begin("a", FaultKind::Cut, 10);
        faults.begin("b", FaultKind::Cut, 20).was_leader = true;
        faults.end(FaultKind::Cut, 30);
        assert_eq!(
            [(0..=19), (0..=20), (25..=40), (31..=40)].map(|span| faults.impaired_leader(span)),
            [false, true, true, false]
        );
    }

    #[test]
    fn quorum_is_lost_when_enough_nodes_fail_at_once() {
        let mut faults = Faults::default();
        faults.begin("a", FaultKind::Down, 10);
        faults.begin("b", FaultKind::DevicesUnreachable, 12);
        faults.begin("a", FaultKind::Cut, 14);
        assert!(
            !faults.lost_quorum(3, 0..=99),
            "both cluster faults are on one node, and the other node can still vote"
        );
        faults.begin("b", FaultKind::Frozen, 20);
        faults.end(FaultKind::Frozen, 30);
        let lost = |span| faults.lost_quorum(3, span);
        assert_eq!(
            [lost(0..=19), lost(15..=20), lost(25..=40), lost(31..=40)],
            [false, true, true, false]
        );
        assert!(!faults.lost_quorum(5, 0..=99));
    }
}
