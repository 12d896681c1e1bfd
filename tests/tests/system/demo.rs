//! Tests `labkeeper demo`. One command starts a simulated lab and a cluster, and no process is left
//! behind however the demo ends.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::Client;
use labkeeper_tests::harness::client::{quality, setpoint, value};
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::web::plain_client;
use labkeeper_tests::harness::{cli, wait};
use rustix::process::Signal;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Timeout for starting three nodes and the plant and electing a leader. It is ten times what an
/// idle host needs.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(40);
/// Size of the port range. gRPC ports start at the base port, HTTP ports at base + 80, and device
/// ports at base + 100.
const PORTS: u16 = 120;
const SETPOINT: &str = "cryo/chiller-1/temperature_setpoint";

struct Demo {
    base: TempDir,
    ports: Vec<Port>,
    process: Option<Process>,
}

impl Demo {
    fn new() -> anyhow::Result<Self> {
        Ok(Self {
            base: TempDir::with_prefix("labkeeper-demo-")?,
            ports: Port::reserve_range(PORTS)?,
            process: None,
        })
    }

    fn dir(&self) -> PathBuf {
        self.base.path().join("demo")
    }

    fn base_port(&self) -> String {
        self.ports[0].address().port().to_string()
    }

    fn client(&self) -> anyhow::Result<Client> {
        Client::new(self.ports[0].address(), self.ports[80].address())
    }

    /// Returns one client per node, ordered by node name.
    fn clients(&self) -> anyhow::Result<Vec<Client>> {
        (0..3)
            .map(|at| Client::new(self.ports[at].address(), self.ports[80 + at].address()))
            .collect()
    }

    /// Starts the demo and waits until every tag has good quality.
    async fn start(&mut self, extra_args: &[&str]) -> anyhow::Result<Client> {
        let dir = self.dir().display().to_string();
        let port = self.base_port();
        let args = [&["demo", "--dir", &dir, "--base-port", &port], extra_args].concat();
        let mut process = Process::labkeeper("demo", &args, &self.base.path().join("demo.log"))?;
        let client = self.client()?;
        let live = wait::until("the demo to be live", STARTUP_TIMEOUT, || is_live(&client)).await;
        process.ensure_running()?;
        live.with_context(|| process.log_tail(40))?;
        self.process = Some(process);
        Ok(client)
    }

    async fn stop(&mut self, signal: Signal) -> anyhow::Result<()> {
        let mut process = self.process.take().context("the demo is not running")?;
        process.signal(signal)?;
        process.wait_for_exit(wait::SOON).await?;
        let dir = self.dir();
        wait::until(
            "all its processes and their listeners to be gone",
            wait::SOON,
            || async {
                let remaining = processes_of(&dir)?;
                ensure!(remaining.is_empty(), "{remaining:#?}");
                // A killed process loses its command line before its sockets are closed, so check
                // the ports too.
                self.ports
                    .iter()
                    .try_for_each(|port| TcpListener::bind(port.address()).map(drop))
                    .context("a port is still in use")
            },
        )
        .await?;
        process.ensure_no_panic()
    }
}

async fn is_live(client: &Client) -> anyhow::Result<()> {
    let status = client.status().await?;
    let is_up = |node: &v1::NodeStatus| node.role() != v1::NodeRole::Unreachable;
    ensure!(
        status.nodes.len() == 3 && status.nodes.iter().all(is_up) && !status.leader.is_empty(),
        "{status:?}"
    );
    let readings = client.readings("**").await?;
    ensure!(readings.len() > 20, "{} tags", readings.len());
    for reading in readings {
        ensure!(
            quality(&reading) == v1::Quality::Good,
            "{} is {:?}",
            reading.tag,
            quality(&reading)
        );
    }
    Ok(())
}

/// Checks that a new demo has its screens, its preset and the pump-down of its simulated history.
async fn has_contents(demo: &Demo) -> anyhow::Result<()> {
    for (kind, names) in [
        ("screen", &["furnace", "lab", "pumpdown"][..]),
        ("preset", &["standby"][..]),
    ] {
        let listed = plain_client()
            .get(format!(
                "http://{}/api/v1/documents?kind={kind}",
                demo.ports[80].address()
            ))
            .send()
            .await?
            .text()
            .await?;
        ensure!(
            names
                .iter()
                .all(|name| listed.contains(&format!("\"{name}\""))),
            "{listed}"
        );
    }
    let args = [
        "history",
        "vacuum/chamber/pressure",
        "--from",
        "-2h",
        "--to",
        "-50m",
        "--csv",
    ];
    let history = cli::run(&demo.ports[0].address().to_string(), &args)
        .await?
        .with_code(0)?;
    ensure!(
        history.out.contains(",1013"),
        "the chamber must start at air pressure: {}",
        history.out
    );
    Ok(())
}

/// Returns the command lines of running processes that mention `dir`.
fn processes_of(dir: &Path) -> anyhow::Result<Vec<String>> {
    let name = dir.display().to_string();
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc")?.filter_map(Result::ok) {
        // Skip an entry that is not a process, or whose process has just ended.
        let Ok(line) = std::fs::read(entry.path().join("cmdline")) else {
            continue;
        };
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        if line.contains(&name) {
            found.push(line);
        }
    }
    Ok(found)
}

#[tokio::test]
async fn demo_stops_cleanly_resumes_and_starts_fresh() -> anyhow::Result<()> {
    let mut demo = Demo::new()?;
    let client = demo.start(&[]).await?;
    ensure!(
        processes_of(&demo.dir())?.len() >= 5,
        "expected the demo, the plant and three nodes"
    );
    let segments = client.status().await?.segments;
    ensure!(
        segments.iter().all(|segment| segment.owner == segment.home),
        "each segment must be owned by its home node: {segments:?}"
    );
    let first = client.reading("cryo/chiller-1/outlet_temperature").await?;
    wait::until("the simulated value to change", wait::SOON, || async {
        let current = client.reading("cryo/chiller-1/outlet_temperature").await?;
        ensure!(value(&current) != value(&first), "{current:?}");
        Ok(())
    })
    .await?;
    wait::until("the demo's screens and history", STARTUP_TIMEOUT, || {
        has_contents(&demo)
    })
    .await?;
    let command = client.set(setpoint(SETPOINT, Kind::Number(17.5))).await?;
    assert_eq!(command.revision, 1);
    demo.stop(Signal::INT).await?;

    let client = demo.start(&[]).await?;
    let resumed = client
        .reading(SETPOINT)
        .await?
        .setpoint
        .context("the setpoint was lost in the restart")?;
    assert_eq!(resumed.command_id, command.id);
    // SIGKILL prevents any cleanup, so the kernel must end the child processes.
    demo.stop(Signal::KILL).await?;

    let client = demo.start(&["--fresh"]).await?;
    assert_eq!(client.reading(SETPOINT).await?.setpoint, None);
    demo.stop(Signal::TERM).await
}

#[tokio::test]
async fn demo_reports_a_port_in_use_and_never_deletes_foreign_files() -> anyhow::Result<()> {
    let demo = Demo::new()?;
    let dir = demo.dir().display().to_string();
    let port = demo.base_port();
    let listener = std::net::TcpListener::bind(demo.ports[1].address())?;
    let output = cli::run("", &["demo", "--dir", &dir, "--base-port", &port])
        .await?
        .with_code(1)?;
    assert!(
        output
            .err
            .contains(&demo.ports[1].address().port().to_string())
            && output.err.contains("--base-port"),
        "{}",
        output.err
    );
    drop(listener);

    let foreign_dir = demo.base.path().join("precious");
    std::fs::create_dir(&foreign_dir)?;
    std::fs::write(foreign_dir.join("thesis.txt"), "three years")?;
    let output = cli::run(
        "",
        &[
            "demo",
            "--dir",
            &foreign_dir.display().to_string(),
            "--base-port",
            &port,
            "--fresh",
        ],
    )
    .await?;
    assert_ne!(output.code, 0, "{output:?}");
    assert_eq!(
        std::fs::read_to_string(foreign_dir.join("thesis.txt"))?,
        "three years"
    );
    ensure!(
        processes_of(demo.base.path())?.is_empty(),
        "a failed start must leave no process running"
    );
    Ok(())
}

#[tokio::test]
async fn demo_kills_the_leader_on_request_and_restarts_it() -> anyhow::Result<()> {
    let mut demo = Demo::new()?;
    let client = demo.start(&[]).await?;
    let before = client.status().await?;
    let leader = |status: &v1::GetClusterStatusResponse| {
        status
            .nodes
            .iter()
            .find(|node| node.name == status.leader)
            .cloned()
    };
    let killed = leader(&before).context("a leader")?;
    let url = format!("{}/kill-leader", before.demonstration);
    let request_kill = |origin: String| plain_client().post(&url).header("origin", origin).send();

    let refused = request_kill("http://example.org".to_owned()).await?;
    assert_eq!(refused.status(), 403, "a foreign origin must be rejected");
    assert_eq!(
        client.status().await?.term,
        before.term,
        "no node may have been killed"
    );

    let requested_at = Instant::now();
    let response = request_kill(killed.http.clone()).await?;
    let took = requested_at.elapsed();
    assert_eq!(
        response.headers()["access-control-allow-origin"],
        killed.http.as_str(),
        "the web UI must be able to read the response"
    );
    let status = response.status();
    let body = response.text().await?;
    ensure!(status.is_success(), "{status}: {body}");
    let outage: serde_json::Value = serde_json::from_str(&body)?;
    let committed = outage["committedMs"].as_u64().context("a time")?;
    let written = outage["writtenMs"].as_u64().context("a time")?;
    assert_eq!(outage["node"], killed.name.as_str());
    ensure!(
        committed > 0 && committed <= written && u128::from(written) <= took.as_millis(),
        "{outage} within {took:?}"
    );

    let survivor = demo
        .clients()?
        .into_iter()
        .zip(&before.nodes)
        .find(|(_, node)| node.name != killed.name)
        .context("a survivor")?
        .0;
    let after = survivor.status().await?;
    ensure!(
        after.term > before.term && after.leader != killed.name && !after.leader.is_empty(),
        "{after:?}"
    );
    wait::until("the killed node to be back", STARTUP_TIMEOUT, || async {
        let status = survivor.status().await?;
        let restarted = status
            .nodes
            .iter()
            .find(|node| node.name == killed.name)
            .context("the node")?;
        ensure!(
            restarted.role() == v1::NodeRole::Follower
                && u128::from(restarted.uptime_ms) < requested_at.elapsed().as_millis(),
            "{restarted:?}"
        );
        is_live(&survivor).await
    })
    .await?;
    demo.stop(Signal::INT).await
}

#[tokio::test]
async fn terminal_shows_the_zone_and_labels_and_a_pipe_does_not() -> anyhow::Result<()> {
    const VALVE: &str = "furnace/furnace-1/water_valve";
    let mut demo = Demo::new()?;
    demo.start(&[]).await?;
    let endpoint = demo.ports[0].address().to_string();
    let args = ["history", VALVE, "--from=-1min", "--zone=+05:30"];

    let piped = wait::until("a recorded sample", wait::SOON, || async {
        let piped = cli::run(&endpoint, &args).await?.with_code(0)?.out;
        ensure!(piped.contains("true"), "{piped}");
        Ok(piped)
    })
    .await?;
    assert!(piped.contains("Z ") && !piped.contains("+05:30"), "{piped}");

    // `script` runs a command in a pseudo-terminal.
    let program = cli::Program::under_test()?;
    let command = format!("'{}' {}", program.path.display(), args.join(" "));
    let in_terminal = cli::Program {
        path: "/usr/bin/script".into(),
        ..program
    };
    let shown = in_terminal
        .run(
            &endpoint,
            &["--quiet", "--return", "--command", &command, "/dev/null"],
        )
        .await?
        .with_code(0)?
        .out;
    assert!(
        shown.contains("+05:30") && shown.contains("open"),
        "{shown}"
    );

    demo.stop(Signal::INT).await
}
