//! What it costs that a site is closed: the same work at an open site in clear and at a closed one, in turns.

mod decision;

use crate::failover::our_leader;
use crate::labkeeper::{self, COMMITTED_ONLY};
use crate::load::{self, Measured};
use anyhow::ensure;
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use labkeeper_tests::ports::Port;
use labkeeper_tests::process::{Process, program};
use labkeeper_tests::usage::processor_time;
use labkeeper_tests::{Client, Cluster, Lab, Setup, client, machine, page, wait};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Of each load.
const LOAD: Duration = Duration::from_millis(1_500);
/// New connections in a turn: processor time is counted in ticks of 10 ms, which makes 0.02 ms for each.
const CONNECTIONS: u32 = 500;

/// What it costs that a site is closed.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Closed {
    /// How often each measurement is repeated, in turns
    #[arg(long, default_value = "5")]
    rounds: std::num::NonZeroUsize,
    /// How many leaders die at each site
    #[arg(long, default_value = "9")]
    deaths: std::num::NonZeroUsize,
    /// An earlier version of the program, built alike, whose demonstration is compared with this one's
    #[arg(long)]
    earlier: Option<PathBuf>,
    /// Where the nodes keep their data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report into its section of this page
    #[arg(long)]
    write: Option<PathBuf>,
}

/// One figure over the rounds: open, and closed.
type Pair = [Vec<f64>; 2];

/// Runs the comparison, prints the report, and writes it where it was asked for.
///
/// # Errors
/// When a site does not come up, or refuses a command.
#[expect(clippy::print_stdout, reason = "a program that prints a report")]
pub(crate) async fn run(arguments: &Closed) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new().prefix("labkeeper-bench-").tempdir_in(arguments.disk.canonicalize()?)?;
    let (dir, rounds, deaths) = (dir.path(), arguments.rounds.get(), arguments.deaths.get());
    let [decided, commit, throughput, connection] = under_load(dir, rounds).await?;
    let mut report = format!(
        "{HEAD}\n- Machine: {}; data on {}.\n- `labkeeper-bench closed`: medians (least to most) of {rounds} rounds, and of {deaths} deaths.\n\n\
         | | open | closed | difference | ratio | aim |\n|---|--:|--:|--:|--:|---|\n",
        machine::describe(),
        machine::file_system(dir),
    );
    report += &row("a setpoint proven, decided twice and applied, us", &decided, 1, "+10");
    report += &row("one client's commit, ms", &commit, 2, "+0.2");
    report += &row("commits a second, 64 clients", &throughput, 0, "ratio 0.9");
    report += &row("a new connection and one call, processor at both ends, ms", &connection, 2, "+1");
    report += &row("leader killed, until a setpoint is committed, ms", &failovers(dir, deaths).await?, 0, "+20");
    if let Some(earlier) = &arguments.earlier {
        let mut starts = Pair::default();
        for _ in 0..rounds {
            starts[0].push(demo_ms(earlier, dir).await?);
            starts[1].push(demo_ms(&program()?, dir).await?);
        }
        report += &row("`demo` (open) until every value is good: an earlier version, this one, ms", &starts, 0, "not slower");
    }
    println!("{report}");
    arguments.write.as_ref().map_or(Ok(()), |path| page::write_section(path, "closed", &report))
}

#[expect(clippy::print_stderr, reason = "progress")]
async fn under_load(dir: &Path, rounds: usize) -> anyhow::Result<[Pair; 4]> {
    let mut sites = [labkeeper::start_in(dir).await?, labkeeper::start(dir, 3, true).await?];
    let token = sites[1].token("bench", &["operator@segment/bench"]).await?.secret;
    sites[1].nodes.iter_mut().for_each(|node| node.client = node.client.with_token(&token));
    let declared = sites[0].nodes[0].client.site().get_site(v1::GetSiteRequest::default()).await?;
    let declared = declared.into_inner().site.unwrap_or_default().try_into()?;
    let [mut decided, mut commit, mut throughput, mut connection] = <[Pair; 4]>::default();
    for round in 1..=rounds {
        eprintln!("load, round {round} of {rounds}");
        for (at, site) in sites.iter_mut().enumerate() {
            decided[at].push(decision::microseconds(&declared, at == 1)?);
            commit[at].push(ms(commanded(site, 1).await?.p50));
            throughput[at].push(commanded(site, 64).await?.per_s);
            connection[at].push(connection_ms(site).await?);
        }
    }
    sites.into_iter().try_for_each(Cluster::finish)?;
    Ok([decided, commit, throughput, connection])
}

async fn commanded(site: &Cluster, clients: usize) -> anyhow::Result<Measured> {
    let connections = labkeeper::to_leader(site, load::connections(clients)).await?;
    let connections: Vec<_> = connections.into_iter().map(|client| load::Client::Labkeeper(client, COMMITTED_ONLY)).collect();
    let measured = load::run(&connections, clients, LOAD).await?;
    ensure!(measured.failed == 0, "{} commands failed", measured.failed);
    Ok(measured)
}

/// Each client is new, so no handshake resumes an earlier one.
async fn connection_ms(site: &mut Cluster) -> anyhow::Result<f64> {
    let node = &mut site.nodes[1];
    let ends = [std::process::id(), node.process()?.id()];
    let spent = || ends.into_iter().map(processor_time).sum::<anyhow::Result<Duration>>();
    let before = spent()?;
    for _ in 0..CONNECTIONS {
        AccessServiceClient::new(node.client.apart().channel()).who_am_i(v1::WhoAmIRequest {}).await?;
    }
    Ok(ms((spent()? - before) / CONNECTIONS))
}

#[expect(clippy::print_stderr, reason = "progress")]
async fn failovers(dir: &Path, deaths: usize) -> anyhow::Result<Pair> {
    let setup = || Lab::standard().map(|lab| Setup::new(3, lab.homes_return_after("1s")).below(dir.to_path_buf()));
    let (mut sites, mut felt) = ([setup()?.start().await?, setup()?.closed().start().await?], Pair::default());
    for death in 1..=deaths {
        eprintln!("death {death} of {deaths}");
        for (site, felt) in sites.iter_mut().zip(&mut felt) {
            felt.push(ms(our_leader(site, death, Duration::from_millis(10)).await?));
        }
    }
    sites.into_iter().try_for_each(Cluster::finish)?;
    Ok(felt)
}

async fn demo_ms(program: &Path, dir: &Path) -> anyhow::Result<f64> {
    // gRPC from the first on, HTTP from 80 above it, devices from 100 above it.
    let (dir, ports) = (tempfile::tempdir_in(dir)?, Port::reserve_row(120)?);
    let (data, base) = (dir.path().join("demo").display().to_string(), ports[0].address().port().to_string());
    let (node, began) = (Client::new(ports[0].address(), ports[80].address())?, Instant::now());
    let mut demo = Process::start("demo", program, &["demo", "--dir", &data, "--base-port", &base], &dir.path().join("log"))?;
    wait::until("the demonstration", 3 * wait::SOON, || async {
        let readings = node.readings("**").await?;
        ensure!(!readings.is_empty() && readings.iter().all(|reading| client::quality(reading) == v1::Quality::Good), "not all good");
        Ok(())
    })
    .await?;
    let took = began.elapsed();
    demo.signal(Signal::TERM)?;
    demo.end(wait::SOON).await?;
    Ok(ms(took))
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn row(what: &str, pair: &Pair, digits: usize, aim: &str) -> String {
    let [(open, left), (closed, right)] = pair.clone().map(|mut all| {
        all.sort_by(f64::total_cmp);
        let (least, median, most) = (all[0], all[all.len() / 2], all[all.len() - 1]);
        (median, format!("{median:.digits$} ({least:.digits$} to {most:.digits$})"))
    });
    format!("| {what} | {left} | {right} | {:+.digits$} | {:.2} | {aim} |\n", closed - open, closed / open)
}

const HEAD: &str = "\
## What a closed site costs

Two sites of three nodes take turns: one open and in clear, one closed, with TLS between all and an operator's token on each call. The first row is the
state machine alone. An election waits a random 200 to 400 ms, so a difference of 20 ms shows only over some hundred deaths (`--deaths`).
";
