//! Runs all workloads concurrently for the duration of a scenario, and checks their records.

use super::{acks, actions, audit_log, config_changes, control_contention, journal, shelves};
use crate::chaos::faults::{FaultKind, Faults};
use crate::harness::alarms;
use crate::harness::wait;
use crate::{Client, Cluster, Evidence, Lab, Nemesis};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::{self, CommandState, GrantCause};
use std::collections::BTreeMap;
use std::fmt;
use tokio::sync::watch;

/// The number of action values reserved for each scenario. A device stores them as 32-bit floats,
/// which are exact up to 16 million.
const VALUES_PER_SCENARIO: u32 = 60_000;
/// The maximum number of scenarios with distinct action values.
pub const SCENARIOS_MAX: u32 = (1 << 24) / VALUES_PER_SCENARIO;

/// Adds the devices and alarms of the workloads to a lab: a counting device in each segment, a
/// contended device, and the alarms to acknowledge and shelve. The action of one counting device
/// has no probe, so its owner cannot query whether it was executed.
pub fn add_devices(mut lab: Lab) -> anyhow::Result<Lab> {
    for segment in actions::SEGMENTS {
        let action = if segment == "vacuum" {
            "true"
        } else {
            "{ probe = \"writes\", within = \"0s\" }"
        };
        let tags = format!(
            "writes = {{ register = \"input:2\", type = \"u32\" }}\ndo = {{ register = \"holding:0\", type = \"f32\", access = \"rw\", action = {action} }}\n"
        );
        lab = lab.device(segment, &actions::device(segment), "plc", &tags)?;
    }
    Ok(lab
        .bank(control_contention::SEGMENT, control_contention::DEVICE)?
        .text(&acks::site_toml())
        .text(&shelves::site_toml()))
}

/// The state and records of all workloads, accumulated over several scenarios.
#[derive(Debug, Default)]
pub struct WorkloadRunner {
    /// Whether the load saturates the host. A node without an injected fault can then miss its
    /// renewals and lose its lease.
    pub is_host_saturated: bool,
    /// The positions of the acknowledgement and shelve workloads in their lists of alarms.
    alarm_counters: (u64, u64),
    /// Selects the node for the next configuration change.
    config_counter: usize,
    config_changes: usize,
    acks: Vec<acks::AckRecord>,
    shelves: Vec<shelves::ShelveRecord>,
    actions: Vec<actions::ActionRecord>,
    lock_checker: control_contention::ControlLockChecker,
    acquisitions: usize,
    writes: usize,
    /// The number of the last audit entry that was checked.
    last_audit_entry: u64,
    /// The alarm journal so far, oldest first. The site does not retain all entries of a long run.
    rows: Vec<v1::AlarmJournalEntry>,
}

/// The records of one scenario that are checked against that scenario's audit entries.
#[derive(Debug)]
pub struct ScenarioRecords {
    control: control_contention::ControlRecords,
    config_changes: Vec<config_changes::ConfigChangeRecord>,
    copied_audit: Vec<v1::AuditEntry>,
}

impl WorkloadRunner {
    /// Runs all workloads until `done` is set.
    pub async fn run(
        &mut self,
        nodes: &[Client],
        done: &watch::Receiver<bool>,
        scenario: u32,
    ) -> anyhow::Result<ScenarioRecords> {
        let first = scenario * VALUES_PER_SCENARIO + 1;
        let (
            action_records,
            control_records,
            ack_records,
            shelve_records,
            config_records,
            copied_audit,
        ) = tokio::try_join!(
            actions::run(nodes, done, first),
            control_contention::run(nodes, done, u64::from(scenario) * 1_000_000),
            acks::run(nodes, done.clone(), &mut self.alarm_counters.0, &self.acks),
            shelves::run(nodes, done.clone(), &mut self.alarm_counters.1),
            async { Ok(config_changes::run(nodes, done.clone(), &mut self.config_counter).await) },
            async {
                Ok(audit_log::copy_until(nodes, done.clone(), self.last_audit_entry + 1).await)
            },
        )?;
        self.actions.extend(action_records);
        self.acks.extend(ack_records);
        self.shelves.extend(shelve_records);
        let (acquisitions, writes) = control_records.counts();
        self.acquisitions += acquisitions;
        self.writes += writes;
        self.config_changes += config_records
            .iter()
            .filter(|record| record.outcome.result.is_ok())
            .count();
        Ok(ScenarioRecords {
            control: control_records,
            config_changes: config_records,
            copied_audit,
        })
    }

    /// Checks every recorded response against the cluster and the devices.
    pub async fn check(
        &mut self,
        cluster: &Cluster,
        nemesis: &Nemesis,
        evidence: &Evidence,
        records: ScenarioRecords,
    ) -> anyhow::Result<()> {
        let mut faults = nemesis.faults().clone();
        if self.is_host_saturated {
            add_lost_leases(&mut faults, evidence);
        }
        let executions = count_executions(cluster).await?;
        let mut violations = actions::find_violations(
            &self.actions,
            &executions,
            &owners(evidence),
            &faults,
            cluster.nodes.len(),
        );
        let clients = cluster.clients();
        shelves::wait_all_unshelved(&clients[0]).await?;
        let after = self.rows.last().map_or(0, |row| row.number);
        let rows = same_on_all_nodes("journal", &clients, |client| async move {
            Ok(alarms::journal_after(&client, after)
                .await?
                .into_iter()
                .rev()
                .collect())
        });
        self.rows.extend(rows.await?);
        violations.extend(journal::find_violations(
            &self.rows,
            &self.acks,
            &self.shelves,
        ));
        let from = self.last_audit_entry + 1;
        let copied = &records.copied_audit;
        let entries = same_on_all_nodes("audit", &clients, |client| async move {
            audit_log::read(&client, from, copied).await
        })
        .await?;
        violations.extend(
            self.lock_checker
                .find_violations(&entries, &records.control),
        );
        violations.extend(config_changes::find_violations(
            &entries,
            &records.config_changes,
        ));
        self.last_audit_entry = entries
            .last()
            .map_or(self.last_audit_entry, |last| last.number);
        ensure!(
            violations.is_empty(),
            "the site contradicts the responses that clients received:\n{}\nafter\n{}",
            violations.join("\n"),
            nemesis.step_log()
        );
        Ok(())
    }

    /// Checks that each kind of operation ran at least once per scenario on average. Otherwise its
    /// check would be meaningless.
    pub fn ensure_enough_operations(&self, scenarios: u32) -> anyhow::Result<()> {
        let counts = [
            self.actions.len(),
            self.acquisitions,
            self.writes,
            self.acks.len(),
            self.shelves.len(),
            self.config_changes,
        ];
        ensure!(
            counts.iter().all(|count| *count >= scenarios as usize),
            "too few operations to check: {self}"
        );
        Ok(())
    }
}

impl fmt::Display for WorkloadRunner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut states: BTreeMap<&str, usize> = BTreeMap::new();
        for record in &self.actions {
            *states
                .entry(
                    record
                        .command
                        .state()
                        .as_str_name()
                        .trim_start_matches("COMMAND_STATE_"),
                )
                .or_default() += 1;
        }
        let unknown = self
            .actions
            .iter()
            .filter(|record| record.command.state() == CommandState::Unknown)
            .count();
        let actions = self.actions.len();
        let acks = self.acks.len();
        let shelves = self.shelves.len();
        let acquisitions = self.acquisitions;
        let writes = self.writes;
        write!(
            f,
            "{actions} actions {states:?}, {unknown} unknown outcomes explained by faults; {acquisitions} control lock acquisitions with {writes} writes; "
        )?;
        write!(
            f,
            "{acks} acknowledgements; {shelves} shelve or unshelve requests; {} configuration changes",
            self.config_changes
        )
    }
}

/// Returns how often each action value was executed, according to the devices' write log. The log
/// must agree with each device's own counter.
async fn count_executions(cluster: &Cluster) -> anyhow::Result<BTreeMap<u32, usize>> {
    let mut executions = BTreeMap::new();
    let logged = cluster.plant.logged_writes()?;
    for segment in actions::SEGMENTS {
        let device = actions::device(segment);
        let writes = logged
            .iter()
            .filter(|write| write.device == device && write.outcome == "applied" && !write.claim);
        let words: Vec<&Vec<u16>> = writes.map(|write| &write.values).collect();
        let counted = cluster.plant.read_registers(&device, "input", 2, 2).await?;
        let counted = u64::from(counted[0]) << 16 | u64::from(counted[1]);
        ensure!(
            counted == words.len() as u64,
            "{device} counted {counted} writes but logged {}",
            words.len()
        );
        for words in words {
            let [high, low] = words.as_slice() else {
                anyhow::bail!("{device} received an unexpected write: {words:?}")
            };
            let number = f32::from_bits(u32::from(*high) << 16 | u32::from(*low));
            // The written values are integers that a 32-bit float holds exactly.
            *executions.entry(number as u32).or_default() += 1;
        }
    }
    Ok(executions)
}

/// Records each lost lease as a time in which its owner could not reach the devices. A planned
/// handover is not a lost lease.
fn add_lost_leases(faults: &mut Faults, evidence: &Evidence) {
    for grant in evidence.grants().values().filter(|grant| {
        matches!(
            grant.cause(),
            GrantCause::SessionExpired | GrantCause::Restarted
        )
    }) {
        let last_renewal_ns = grant.began_unix_ms.saturating_mul(1_000_000);
        let assigned_ns = grant
            .began_unix_ms
            .saturating_add_unsigned(grant.assigned_ms)
            .saturating_mul(1_000_000);
        faults
            .begin(&grant.from, FaultKind::DevicesUnreachable, last_renewal_ns)
            .until_ns = Some(assigned_ns);
    }
}

fn owners(evidence: &Evidence) -> actions::Owners {
    let mut owners = actions::Owners::new();
    for grant in evidence.grants().values() {
        let at_ms = grant
            .began_unix_ms
            .saturating_add_unsigned(grant.assigned_ms);
        owners
            .entry(grant.segment.clone())
            .or_default()
            .insert(at_ms.saturating_mul(1_000_000), grant.to.clone());
    }
    owners
}

/// Waits until `query` returns the same entries on every node, and returns them.
async fn same_on_all_nodes<T, F>(
    subject: &str,
    clients: &[Client],
    query: impl Fn(Client) -> F,
) -> anyhow::Result<Vec<T>>
where
    T: PartialEq + fmt::Debug,
    F: Future<Output = anyhow::Result<Vec<T>>>,
{
    wait::until(
        &format!("the same {subject} on every node"),
        wait::SOON,
        || async {
            let mut first: Option<Vec<T>> = None;
            for client in clients {
                let entries = query(client.clone()).await?;
                let expected = first.get_or_insert_with(Vec::new);
                if expected.is_empty() {
                    *expected = entries;
                    continue;
                }
                let first_difference = expected.iter().zip(&entries).find(|(a, b)| a != b);
                ensure!(
                    first_difference.is_none() && expected.len() == entries.len(),
                    "{} and {} entries, {first_difference:?}",
                    expected.len(),
                    entries.len()
                );
            }
            first.context("the cluster has no nodes")
        },
    )
    .await
}
