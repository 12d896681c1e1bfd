//! Describes the state of a test network: which paths are cut, which connections are firewalled,
//! and which nodes have slow links.
//!
//! A path leads from one endpoint to another in one direction, so a dead link is two cut paths. A
//! firewall differs from a cut: it blocks the connections that one node opens to another, but not
//! those opened in the opposite direction.
//!
//! This is plain data. The network backends enforce it, and know nothing about scenarios.

use std::collections::{BTreeMap, BTreeSet};

/// An endpoint of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkEnd {
    /// A node, by its index in the cluster.
    Node(usize),
    /// All devices together, because they share one network.
    Field,
}

/// A one-way path: source and destination.
pub type LinkPath = (LinkEnd, LinkEnd);

/// The cut, firewalled and slow links. Every other path carries traffic without delay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    cut: BTreeSet<LinkPath>,
    bandwidth_limits: BTreeMap<usize, u32>,
    /// Pairs of caller and callee whose connections a firewall blocks.
    blocked: BTreeSet<(usize, usize)>,
}

impl Links {
    /// Returns whether `path` is not cut.
    pub fn passes(&self, path: LinkPath) -> bool {
        !self.cut.contains(&path)
    }

    /// Returns whether data passes along `path` on a connection that was opened from `call.0` to
    /// `call.1`.
    pub fn carries(&self, call: LinkPath, path: LinkPath) -> bool {
        let is_blocked = matches!(call, (LinkEnd::Node(caller), LinkEnd::Node(callee)) if self.blocked.contains(&(caller, callee)));
        self.passes(path) && !is_blocked
    }

    /// Drops all packets of the connections that `caller` opens to `callee`, including established
    /// ones.
    pub fn block_calls(&mut self, caller: usize, callee: usize) {
        self.blocked.insert((caller, callee));
    }

    /// Returns the nodes whose connections to `callee` are blocked.
    pub fn blocked_callers(&self, callee: usize) -> Vec<usize> {
        self.blocked
            .iter()
            .filter(|(_, to)| *to == callee)
            .map(|(caller, _)| *caller)
            .collect()
    }

    /// Cuts the path from `from` to `to`. The opposite direction still works.
    pub fn cut_one_way(&mut self, from: LinkEnd, to: LinkEnd) {
        self.cut.insert((from, to));
    }

    /// Cuts both directions.
    pub fn cut(&mut self, a: LinkEnd, b: LinkEnd) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Restores both directions.
    pub fn restore(&mut self, a: LinkEnd, b: LinkEnd) {
        self.cut.remove(&(a, b));
        self.cut.remove(&(b, a));
    }

    /// Cuts all links between nodes of different groups. A node that is in no group keeps its
    /// links.
    pub fn partition(&mut self, groups: &[Vec<usize>]) {
        for (index, group) in groups.iter().enumerate() {
            for other in groups[index + 1..].iter().flatten() {
                for node in group {
                    self.cut(LinkEnd::Node(*node), LinkEnd::Node(*other));
                }
            }
        }
    }

    /// Limits a node's traffic with other nodes to `bytes_per_s`. The limit applies to each
    /// direction separately.
    pub fn limit_bandwidth(&mut self, node: usize, bytes_per_s: u32) {
        self.bandwidth_limits.insert(node, bytes_per_s);
    }

    /// Returns the nodes with slow links, and their limits in bytes per second.
    pub fn bandwidth_limits(&self) -> &BTreeMap<usize, u32> {
        &self.bandwidth_limits
    }

    /// Removes all cuts, firewall rules and bandwidth limits.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.bandwidth_limits.clear();
        self.blocked.clear();
    }

    /// Returns the paths that are cut.
    pub fn cut_paths(&self) -> &BTreeSet<LinkPath> {
        &self.cut
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LinkEnd::{Field, Node};

    #[test]
    fn partition_cuts_between_groups_but_not_within_them() {
        let mut links = Links::default();
        links.partition(&[vec![0], vec![1, 2]]);
        for (from, to, passes) in [
            (0, 1, false),
            (2, 0, false),
            (0, 2, false),
            (1, 2, true),
            (2, 1, true),
        ] {
            assert_eq!(
                links.passes((Node(from), Node(to))),
                passes,
                "{from} to {to}"
            );
        }
        assert!(
            links.passes((Node(0), Field)),
            "the field network is separate"
        );
        links.heal();
        assert!(links.passes((Node(0), Node(1))));
    }

    #[test]
    fn one_way_cut_spares_the_other_direction_and_restore_opens_both() {
        let mut links = Links::default();
        links.cut_one_way(Node(0), Field);
        assert!(!links.passes((Node(0), Field)) && links.passes((Field, Node(0))));
        links.cut(Node(1), Field);
        links.restore(Node(0), Field);
        assert_eq!(links.cut_paths().len(), 2, "{links:?}");
    }
}
