//! Tests linearizability. Eight clients set the same few tags concurrently, during kills,
//! partitions, slow links, disk rollbacks and large configuration changes. Each command is sent
//! through two nodes at once. The responses must be those of a single server that executes one
//! command at a time.
//!
//! The command id makes the two copies count once. The second test is a negative control: it gives
//! each copy its own id, as if the cluster did not deduplicate. The checker must then find a
//! history that is not linearizable, or it would prove nothing.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::CommandState;
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::chaos::linearizability::{Histories, SetOperation};
use labkeeper_tests::chaos::load::run_then_stop;
use labkeeper_tests::chaos::outage::first_success;
use labkeeper_tests::chaos::workloads::config_changes;
use labkeeper_tests::chaos::{scenario, seed};
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::{Client, Cluster, Lab, Nemesis, Setup, Step, Victim};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::time::Duration;
use tokio::sync::watch;

const CLIENTS: usize = 8;
/// Few tags, so that several clients have concurrent requests for the same tag.
const TAGS: [&str; 3] = [
    "cryo/bank-cryo/s00",
    "furnace/bank-furnace/s01",
    "vacuum/bank-vacuum/s02",
];
/// How long a client waits for a response before it also tries another node. A response normally
/// takes tens of milliseconds.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The pause after each response. It limits a history of a few seconds to hundreds of commands.
const PAUSE: Duration = Duration::from_millis(40);

/// Whether the copy of a command has the same id as the original or a new one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ids {
    Same,
    Fresh,
}

struct Workload<'a> {
    nodes: &'a [Client],
    histories: &'a Histories,
    ids: Ids,
}

impl Workload<'_> {
    /// Runs one client until `done` is set.
    async fn run_client(
        &self,
        client: usize,
        mut rng: StdRng,
        done: watch::Receiver<bool>,
    ) -> anyhow::Result<()> {
        let mut last_revision = 0;
        while !*done.borrow() {
            let tag = TAGS[rng.random_range(0..TAGS.len())];
            // Half of the requests expect the last revision that this client saw, on any tag. That
            // guess is right often enough.
            let expected = rng.random_bool(0.5).then_some(last_revision);
            let request = v1::SetSetpointRequest {
                expected_revision: expected,
                ..setpoint(tag, Kind::Unsigned(rng.random_range(0..1_000_000)))
            };
            self.histories.record_call(tag, client, expected);
            let command = self.send_twice(client, &request).await?;
            let new_revision = match command.state() {
                CommandState::Rejected => {
                    ensure!(
                        command
                            .error
                            .as_ref()
                            .is_some_and(|error| error.code == "LAB3007"),
                        "{command:?}"
                    );
                    None
                }
                _ => Some(command.revision),
            };
            self.histories.record_response(
                tag,
                client,
                SetOperation {
                    expected,
                    created: new_revision,
                },
            );
            last_revision = new_revision.unwrap_or(last_revision + 1);
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Sends the command and a copy through two nodes at once, and returns the response to the
    /// original. With the same id, both responses must match.
    async fn send_twice(
        &self,
        client: usize,
        request: &v1::SetSetpointRequest,
    ) -> anyhow::Result<v1::Command> {
        let copy = match self.ids {
            Ids::Same => request.clone(),
            Ids::Fresh => v1::SetSetpointRequest {
                id: setpoint("", Kind::Unsigned(0)).id,
                ..request.clone()
            },
        };
        let send = |first: usize, request: v1::SetSetpointRequest| {
            first_success(RETRY_AFTER, move |n| {
                let node = self.nodes[(first + n) % self.nodes.len()].clone();
                let request = request.clone();
                async move { node.set(request).await }
            })
        };
        let (response, copy_response) =
            tokio::join!(send(client, request.clone()), send(client + 1, copy));
        let response = response?;
        let copy_response = copy_response?;
        let is_same = (response.revision, response.log_index)
            == (copy_response.revision, copy_response.log_index);
        ensure!(
            is_same || self.ids == Ids::Fresh,
            "two different responses to one command: {response:?}, {copy_response:?}"
        );
        Ok(response)
    }
}

/// Runs the clients while the nemesis executes `steps`, and appends their operations to
/// `histories`.
async fn run_scenario(
    histories: &Histories,
    (cluster, nemesis): (&mut Cluster, &mut Nemesis),
    steps: &[Step],
    ids: Ids,
    seed: u64,
) -> anyhow::Result<()> {
    let nodes = cluster.clients();
    let workload = Workload {
        nodes: &nodes,
        histories,
        ids,
    };
    let (done, is_done) = watch::channel(false);
    let clients = (0..CLIENTS).map(|n| {
        workload.run_client(
            n,
            StdRng::seed_from_u64(seed.wrapping_add(n as u64)),
            is_done.clone(),
        )
    });
    let mut config_changes = 0;
    let (clients, _, injected) = tokio::join!(
        futures::future::try_join_all(clients),
        config_changes::run(&nodes, is_done.clone(), &mut config_changes),
        run_then_stop(done, nemesis.run(cluster, steps))
    );
    injected
        .and(clients.map(drop))
        .with_context(|| nemesis.step_log())
}

#[tokio::test]
async fn responses_are_linearizable_under_kills_and_partitions() -> anyhow::Result<()> {
    let (seed, mut rng) = seed::from_environment();
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::with_disk_copies();
    // One history spans all scenarios, because each scenario depends on the state that the previous
    // one left.
    let histories = Histories::default();
    for round in 0..seed::rounds(3, 4) {
        let mut steps = vec![
            // Rolls back the disk of a node that was killed in an earlier scenario.
            Step::OldDisk,
            Step::LimitBandwidth(Victim::Leader, scenario::SLOW_LINK_BYTES_PER_S),
            Step::Wait(Duration::from_millis(rng.random_range(0..1_500))),
            Step::Heal,
            Step::Kill(Victim::Leader),
            Step::Wait(Duration::from_millis(rng.random_range(300..1_500))),
            Step::Restart,
            Step::Isolate(Victim::Leader),
            Step::Wait(Duration::from_millis(rng.random_range(300..1_500))),
        ];
        if round % 2 == 1 {
            steps = scenario::chaos_scenario(&mut rng);
        }
        steps.extend(scenario::repair());
        let describe = || format!("scenario {round}, LABKEEPER_SEED={seed}, {steps:?}");
        run_scenario(
            &histories,
            (&mut cluster, &mut nemesis),
            &steps,
            Ids::Same,
            seed ^ u64::from(round),
        )
        .await
        .with_context(describe)?;
        println!("scenario {round}: {} responses", histories.len());
        ensure!(histories.len() > CLIENTS, "{}", describe());
        let violations = histories.violations();
        ensure!(
            violations.is_empty(),
            "{}\nnot linearizable:\n{}",
            describe(),
            violations.join("\n")
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn checker_finds_violations_without_deduplication() -> anyhow::Result<()> {
    let (seed, _) = seed::from_environment();
    let mut cluster = Cluster::with_lab(3, Lab::standard()?).await?;
    let steps = [Step::Wait(Duration::from_secs(1))];
    let histories = Histories::default();
    run_scenario(
        &histories,
        (&mut cluster, &mut Nemesis::default()),
        &steps,
        Ids::Fresh,
        seed,
    )
    .await?;
    ensure!(
        histories.len() > CLIENTS,
        "only {} responses",
        histories.len()
    );
    ensure!(
        !histories.violations().is_empty(),
        "every copy was executed, but the checker found no violation"
    );
    cluster.finish()
}
