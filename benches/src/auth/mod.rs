//! Measures the cost of authentication. The same load runs alternately on a site without TLS and
//! authentication, and on a site with both.

mod state_machine;

use crate::failover::{Fault, measure_leader_loss};
use crate::labkeeper::{self, COMMITTED_ONLY};
use crate::load::{self, LoadResult};
use anyhow::ensure;
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::{Process, program};
use labkeeper_tests::harness::usage::cpu_time;
use labkeeper_tests::harness::{client, host_info, wait};
use labkeeper_tests::{Client, Cluster, Lab, Setup, doc_section};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The duration of each load run.
const LOAD_DURATION: Duration = Duration::from_millis(1_500);
/// New connections per round. CPU time is counted in ticks of 10 ms, which gives a resolution of
/// 0.02 ms per connection.
const CONNECTIONS: u32 = 500;

/// Arguments of the authentication benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct AuthArgs {
    /// Number of rounds; each site is measured once per round
    #[arg(long, default_value = "5")]
    rounds: std::num::NonZeroUsize,
    /// Number of leaders to kill at each site
    #[arg(long, default_value = "9")]
    deaths: std::num::NonZeroUsize,
    /// An earlier binary, built the same way, whose demo start-up time is compared with this one's
    #[arg(long)]
    earlier: Option<PathBuf>,
    /// Directory for the nodes' data
    #[arg(long, default_value = "target")]
    disk: PathBuf,
    /// Also write the report to its section of this Markdown file
    #[arg(long)]
    write: Option<PathBuf>,
}

/// The values of one metric in all rounds: without and with authentication.
type Pair = [Vec<f64>; 2];

/// Runs the benchmark, prints the report, and writes it to a file if requested.
#[expect(clippy::print_stdout, reason = "a program that prints a report")]
pub(crate) async fn run(arguments: &AuthArgs) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("labkeeper-bench-")
        .tempdir_in(arguments.disk.canonicalize()?)?;
    let dir = dir.path();
    let rounds = arguments.rounds.get();
    let kills = arguments.deaths.get();
    let [state_machine, commit, throughput, connection] = measure_under_load(dir, rounds).await?;
    let mut report = format!(
        "{INTRO}\n- Machine: {}; data on {}.\n- `labkeeper-bench closed`: medians (min to max) of {rounds} rounds and {kills} leader kills.\n\n\
         | | without authentication | with authentication | difference | ratio | target |\n|---|--:|--:|--:|--:|---|\n",
        host_info::describe(),
        host_info::file_system(dir),
    );
    report += &row(
        "one setpoint authenticated, authorized twice and applied, us",
        &state_machine,
        1,
        "+10",
    );
    report += &row("commit latency, one client, ms", &commit, 2, "+0.2");
    report += &row(
        "commits per second, 64 clients",
        &throughput,
        0,
        "ratio 0.9",
    );
    report += &row(
        "new connection and one call, CPU time at both ends, ms",
        &connection,
        2,
        "+1",
    );
    report += &row(
        "leader killed, until a setpoint is committed, ms",
        &failovers(dir, kills).await?,
        0,
        "+20",
    );
    if let Some(earlier) = &arguments.earlier {
        let mut starts = Pair::default();
        for _ in 0..rounds {
            starts[0].push(demo_ms(earlier, dir).await?);
            starts[1].push(demo_ms(&program()?, dir).await?);
        }
        report += &row(
            "`demo` (no authentication) until every value is good: earlier version, this version, ms",
            &starts,
            0,
            "not slower",
        );
    }
    println!("{report}");
    arguments.write.as_ref().map_or(Ok(()), |path| {
        doc_section::write_section(path, "closed", &report)
    })
}

#[expect(clippy::print_stderr, reason = "progress")]
async fn measure_under_load(dir: &Path, rounds: usize) -> anyhow::Result<[Pair; 4]> {
    let mut sites = [
        labkeeper::start_in(dir).await?,
        labkeeper::start(dir, 3, true).await?,
    ];
    let token = sites[1]
        .create_token("bench", &["operator@segment/bench"])
        .await?
        .secret;
    sites[1]
        .nodes
        .iter_mut()
        .for_each(|node| node.client = node.client.with_token(&token));
    let config = sites[0].nodes[0]
        .client
        .site()
        .get_site(v1::GetSiteRequest::default())
        .await?;
    let config = config.into_inner().site.unwrap_or_default().try_into()?;
    let [
        mut state_machine,
        mut commit,
        mut throughput,
        mut connection,
    ] = <[Pair; 4]>::default();
    for round in 1..=rounds {
        eprintln!("load, round {round} of {rounds}");
        for (index, site) in sites.iter_mut().enumerate() {
            state_machine[index].push(state_machine::microseconds(&config, index == 1)?);
            commit[index].push(ms(run_load(site, 1).await?.p50));
            throughput[index].push(run_load(site, 64).await?.per_s);
            connection[index].push(connection_ms(site).await?);
        }
    }
    sites.into_iter().try_for_each(Cluster::finish)?;
    Ok([state_machine, commit, throughput, connection])
}

async fn run_load(site: &Cluster, clients: usize) -> anyhow::Result<LoadResult> {
    let connections = labkeeper::connect_to_leader(site, load::connections(clients)).await?;
    let connections: Vec<_> = connections
        .into_iter()
        .map(|client| load::Client::Labkeeper(client.commands(), COMMITTED_ONLY))
        .collect();
    let result = load::run(&connections, clients, LOAD_DURATION).await?;
    ensure!(result.failed == 0, "{} commands failed", result.failed);
    Ok(result)
}

/// Measures the CPU time for a new connection and one call. Each client is new, so no handshake
/// resumes an earlier session.
async fn connection_ms(site: &mut Cluster) -> anyhow::Result<f64> {
    let node = &mut site.nodes[1];
    let pids = [std::process::id(), node.process()?.id()];
    let total_cpu_time = || {
        pids.into_iter()
            .map(cpu_time)
            .sum::<anyhow::Result<Duration>>()
    };
    let before = total_cpu_time()?;
    for _ in 0..CONNECTIONS {
        AccessServiceClient::new(node.client.with_new_connections().channel())
            .who_am_i(v1::WhoAmIRequest {})
            .await?;
    }
    Ok(ms((total_cpu_time()? - before) / CONNECTIONS))
}

#[expect(clippy::print_stderr, reason = "progress")]
async fn failovers(dir: &Path, kills: usize) -> anyhow::Result<Pair> {
    let setup = || {
        Lab::standard().map(|lab| Setup::new(3, lab.with_failback("1s")).in_dir(dir.to_path_buf()))
    };
    let mut sites = [setup()?.start().await?, setup()?.with_auth().start().await?];
    let mut outages = Pair::default();
    for kill in 1..=kills {
        eprintln!("kill {kill} of {kills}");
        for (site, outages) in sites.iter_mut().zip(&mut outages) {
            outages.push(ms(measure_leader_loss(site, Fault::Kill, kill).await?));
        }
    }
    sites.into_iter().try_for_each(Cluster::finish)?;
    Ok(outages)
}

async fn demo_ms(program: &Path, dir: &Path) -> anyhow::Result<f64> {
    // The demo uses the first port for gRPC, the ports from offset 80 for HTTP, and those from
    // offset 100 for devices.
    let dir = tempfile::tempdir_in(dir)?;
    let ports = Port::reserve_range(120)?;
    let data = dir.path().join("demo").display().to_string();
    let base = ports[0].address().port().to_string();
    let node = Client::new(ports[0].address(), ports[80].address())?;
    let started = Instant::now();
    let mut demo = Process::start(
        "demo",
        program,
        &["demo", "--dir", &data, "--base-port", &base],
        &dir.path().join("log"),
    )?;
    wait::until("the demo to start", 3 * wait::SOON, || async {
        let readings = node.readings("**").await?;
        ensure!(
            !readings.is_empty()
                && readings
                    .iter()
                    .all(|reading| client::quality(reading) == v1::Quality::Good),
            "some values are not good yet"
        );
        Ok(())
    })
    .await?;
    let took = started.elapsed();
    demo.signal(Signal::TERM)?;
    demo.wait_for_exit(wait::SOON).await?;
    Ok(ms(took))
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn row(label: &str, pair: &Pair, digits: usize, target: &str) -> String {
    let [(without_auth, without_text), (with_auth, with_text)] = pair.clone().map(|mut all| {
        all.sort_by(f64::total_cmp);
        let min = all[0];
        let median = all[all.len() / 2];
        let max = all[all.len() - 1];
        (
            median,
            format!("{median:.digits$} ({min:.digits$} to {max:.digits$})"),
        )
    });
    format!(
        "| {label} | {without_text} | {with_text} | {:+.digits$} | {:.2} | {target} |\n",
        with_auth - without_auth,
        with_auth / without_auth
    )
}

const INTRO: &str = "\
## Cost of authentication and TLS

Two sites of three nodes are measured alternately. One has neither authentication nor TLS. The other uses TLS on all connections and an operator's token on
each call. The first row measures only the state machine.
";
