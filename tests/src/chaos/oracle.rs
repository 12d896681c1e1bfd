//! Checks that acknowledged commands are never lost or changed.
//!
//! Every command has a unique value, so an acknowledgement can be checked against any node at any
//! later time:
//! - The node has the same command, with the same revision and log index.
//! - No revision of a tag was assigned twice.
//! - A tag's setpoint is at least as new as the newest acknowledged one.
//!
//! The checks themselves do no I/O.

use crate::Client;
use labkeeper_proto::v1;
use std::collections::BTreeMap;

/// Remembers every acknowledged command.
#[derive(Clone, Debug, Default)]
pub struct Oracle {
    acknowledged: BTreeMap<String, v1::Command>,
}

impl Oracle {
    /// Records an acknowledged command.
    pub fn record(&mut self, command: v1::Command) -> Result<(), String> {
        match self.acknowledged.get(&command.id) {
            Some(before) => same_outcome(before, &command),
            None => {
                self.acknowledged.insert(command.id.clone(), command);
                Ok(())
            }
        }
    }

    /// Returns the acknowledged commands, ordered by id.
    pub fn commands(&self) -> impl Iterator<Item = &v1::Command> {
        self.acknowledged.values()
    }

    /// Returns the number of acknowledged commands.
    pub fn len(&self) -> usize {
        self.acknowledged.len()
    }

    /// Returns whether no command has been acknowledged.
    pub fn is_empty(&self) -> bool {
        self.acknowledged.is_empty()
    }

    /// Returns the contradictions between a node's commands and the acknowledged ones.
    pub fn check_commands(&self, known: &BTreeMap<String, v1::Command>) -> Vec<String> {
        let mut violations = Vec::new();
        let mut revisions = BTreeMap::new();
        for command in known.values().filter(|command| command.revision > 0) {
            if let Some(other) = revisions.insert((&command.tag, command.revision), &command.id) {
                violations.push(format!(
                    "{} revision {} was created by both {other} and {}",
                    command.tag, command.revision, command.id
                ));
            }
        }
        for acknowledged in self.acknowledged.values() {
            match known.get(&acknowledged.id) {
                None => violations.push(format!(
                    "{} {} was acknowledged but is lost",
                    acknowledged.id, acknowledged.tag
                )),
                Some(command) => violations.extend(same_outcome(acknowledged, command).err()),
            }
        }
        violations
    }

    /// Returns the contradictions between a node's setpoints and the acknowledged commands. Assumes
    /// that every command was eventually acknowledged. A tag then has exactly as many revisions as
    /// there are commands that set it.
    pub fn check_setpoints(&self, setpoints: &BTreeMap<String, v1::Setpoint>) -> Vec<String> {
        let mut violations = Vec::new();
        let mut commands_by_tag: BTreeMap<&str, Vec<&v1::Command>> = BTreeMap::new();
        for command in self
            .acknowledged
            .values()
            .filter(|command| command.revision > 0)
        {
            commands_by_tag
                .entry(&command.tag)
                .or_default()
                .push(command);
        }
        for (tag, commands) in commands_by_tag {
            let Some(setpoint) = setpoints.get(tag) else {
                violations.push(format!(
                    "{tag} has no setpoint after {} acknowledged ones",
                    commands.len()
                ));
                continue;
            };
            if setpoint.revision != commands.len() as u64 {
                violations.push(format!(
                    "{tag} is at revision {} after {} different commands",
                    setpoint.revision,
                    commands.len()
                ));
            }
            let newest = commands.iter().max_by_key(|command| command.revision);
            if newest.is_some_and(|newest| {
                (setpoint.revision, &setpoint.value) != (newest.revision, &newest.value)
            }) {
                violations.push(format!(
                    "{tag} is {setpoint:?}, the newest acknowledged is {newest:?}"
                ));
            }
        }
        violations
    }
}

impl Oracle {
    /// Queries each node for every acknowledged command, and checks the results.
    pub async fn verify_commands(&self, nodes: &[Client]) -> anyhow::Result<()> {
        for (index, node) in nodes.iter().enumerate() {
            let mut known = BTreeMap::new();
            for id in self.acknowledged.keys() {
                if let Ok(command) = node.command(id).await {
                    known.insert(id.clone(), command);
                }
            }
            let violations = self.check_commands(&known);
            anyhow::ensure!(
                violations.is_empty(),
                "node {index} contradicts acknowledged commands: {violations:#?}"
            );
        }
        Ok(())
    }

    /// Queries each node for all setpoints, and checks the results. Assumes that every command was
    /// eventually acknowledged.
    ///
    /// # Errors
    /// Fails if a node does not respond, or with all contradictions of the first node that has any.
    pub async fn verify_setpoints(&self, nodes: &[Client]) -> anyhow::Result<()> {
        for (index, node) in nodes.iter().enumerate() {
            let setpoints = node
                .readings("**")
                .await?
                .into_iter()
                .filter_map(|r| Some((r.tag, r.setpoint?)))
                .collect();
            let violations = self.check_setpoints(&setpoints);
            anyhow::ensure!(
                violations.is_empty(),
                "node {index} contradicts acknowledged commands: {violations:#?}"
            );
        }
        Ok(())
    }
}

/// Checks that two records of a command agree on the fields that must never change.
fn same_outcome(acknowledged: &v1::Command, command: &v1::Command) -> Result<(), String> {
    let immutable_fields =
        |c: &v1::Command| (c.tag.clone(), c.value.clone(), c.revision, c.log_index);
    if immutable_fields(acknowledged) == immutable_fields(command) {
        return Ok(());
    }
    Err(format!(
        "{} was acknowledged as {:?} but is now {:?}",
        acknowledged.id,
        immutable_fields(acknowledged),
        immutable_fields(command)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(id: &str, revision: u64, log_index: u64) -> v1::Command {
        let value = Some(v1::Value {
            kind: Some(v1::value::Kind::Unsigned(log_index)),
        });
        v1::Command {
            id: id.into(),
            tag: "a/b/c".into(),
            value,
            revision,
            log_index,
            ..Default::default()
        }
    }

    fn by_id(commands: &[v1::Command]) -> BTreeMap<String, v1::Command> {
        commands.iter().map(|c| (c.id.clone(), c.clone())).collect()
    }

    fn oracle(commands: &[v1::Command]) -> Oracle {
        let mut oracle = Oracle::default();
        for command in commands {
            oracle.record(command.clone()).unwrap();
        }
        oracle
    }

    fn setpoint(revision: u64, log_index: u64) -> BTreeMap<String, v1::Setpoint> {
        let value = command("", 0, log_index).value;
        BTreeMap::from([(
            "a/b/c".to_owned(),
            v1::Setpoint {
                value,
                revision,
                ..Default::default()
            },
        )])
    }

    #[test]
    fn consistent_node_state_is_accepted() {
        let commands = [command("x", 1, 10), command("y", 2, 11)];
        let mut oracle = oracle(&commands);
        assert_eq!(oracle.record(commands[0].clone()), Ok(()));
        assert!(oracle.check_commands(&by_id(&commands)).is_empty());
        assert!(oracle.check_setpoints(&setpoint(2, 11)).is_empty());
    }

    #[test]
    fn every_kind_of_contradiction_is_detected() {
        let acknowledged = [command("x", 1, 10), command("y", 2, 11)];
        let mut oracle = oracle(&acknowledged);
        assert!(
            oracle.record(command("x", 3, 12)).is_err(),
            "committed twice"
        );
        assert_eq!(
            oracle.check_commands(&by_id(&acknowledged[..1])).len(),
            1,
            "lost"
        );
        assert_eq!(
            oracle
                .check_commands(&by_id(&[acknowledged[0].clone(), command("y", 2, 99)]))
                .len(),
            1,
            "a different log index"
        );
        assert_eq!(
            oracle
                .check_commands(&by_id(&[
                    acknowledged[0].clone(),
                    acknowledged[1].clone(),
                    command("z", 2, 12)
                ]))
                .len(),
            1,
            "one revision twice"
        );
        assert_eq!(
            oracle.check_setpoints(&BTreeMap::new()).len(),
            1,
            "no setpoint"
        );
        assert_eq!(
            oracle.check_setpoints(&setpoint(3, 11)).len(),
            2,
            "a revision without a command"
        );
        assert_eq!(
            oracle.check_setpoints(&setpoint(2, 10)).len(),
            1,
            "an older value"
        );
    }
}
