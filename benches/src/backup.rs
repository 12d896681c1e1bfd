//! What a backup at the leader costs those who write meanwhile: the same paced load without and with one, in turns.

use crate::load::Client;
use crate::{labkeeper, machine};
use futures::future::try_join_all;
use labkeeper_tests::cli;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Enough that none has to wait for its last answer while those take less than 64 ms, at 4,000 writes a second.
const CLIENTS: u32 = 256;
const TURN: Duration = Duration::from_secs(5);

/// What a backup costs.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Backup {
    /// Setpoints a second
    #[arg(long, default_value_t = 4_000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Turns of each kind
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Where the nodes keep their data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report into its section of this page
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Measures, and prints the report.
#[expect(clippy::print_stdout, clippy::print_stderr, reason = "a program that prints a report, and its progress")]
pub(crate) async fn run(arguments: &Backup) -> anyhow::Result<()> {
    let Backup { rate, rounds, .. } = *arguments;
    let cluster = labkeeper::start_in(&arguments.disk.canonicalize()?).await?;
    let connections = labkeeper::to_leader(&cluster, 8).await?.into_iter();
    let connections: Vec<_> = connections.map(|client| Client::Labkeeper(client, labkeeper::COMMITTED_ONLY)).collect();
    let leader = cluster.nodes[cluster.leader().await?].grpc.address().to_string();
    let file = cluster.dir().join("site.lkb").display().to_string();
    let (mut without, mut with, backup) = (Vec::new(), Vec::new(), ["backup", &file]);
    for round in 1..=rounds {
        eprintln!("round {round} of {rounds}");
        without.extend(paced(&connections, rate).await?);
        let (times, made) = tokio::join!(paced(&connections, rate), cli::run(&leader, &backup));
        made?.with_code(0)?;
        with.extend(times?);
    }
    let mut page = format!(
        "## A backup under load\n\n`labkeeper-bench backup`: three nodes take {rate} setpoints a second, in {rounds} turns of {TURN:?} each way. A time counts from \
         when the write was due.\n`labkeeper backup` asks the leader and verifies on the same machine; the last file had {} MB. {}.\n\n\
         | turns | median | p99 | slowest |\n|---|---|---|---|\n",
        std::fs::metadata(&file)?.len() / 1_000_000,
        machine::describe()
    );
    for (name, mut times) in [("without a backup", without), ("with one in each", with)] {
        times.sort_unstable();
        let [p50, p99, most] = [50, 99, 100].map(|percent| times[(times.len() - 1) * percent / 100]);
        writeln!(page, "| {name} | {p50:.1?} | {p99:.1?} | {most:.1?} |")?;
    }
    println!("{page}");
    if let Some(path) = &arguments.write {
        labkeeper_tests::page::write_section(path, "backup", &page)?;
    }
    cluster.finish()
}

/// How long after its time each write of a turn was answered.
async fn paced(connections: &[Client], rate: u32) -> anyhow::Result<Vec<Duration>> {
    let (began, gap) = (Instant::now(), Duration::from_secs(1) / rate);
    let clients = (0..CLIENTS).zip(connections.iter().cycle().cloned()).map(|(first, mut client)| async move {
        let mut times = Vec::new();
        for n in (first..).step_by(CLIENTS as usize).take_while(|n| gap * *n < TURN) {
            let due = began + gap * n;
            sleep_until(due).await;
            client.write(n.into()).await?;
            times.push(due.elapsed());
        }
        anyhow::Ok(times)
    });
    Ok(try_join_all(clients).await?.concat())
}
