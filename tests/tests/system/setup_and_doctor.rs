//! Tests that `setup` alone turns three hosts into a site with authentication. Also tests the
//! output of `doctor` and `support`, and the Prometheus metrics.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::cli::{CliOutput, Program};
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab, Nemesis, Setup, Step, repo};
use tempfile::TempDir;

struct Host {
    dir: TempDir,
    ports: Vec<Port>,
}

impl Host {
    fn new() -> anyhow::Result<Self> {
        Ok(Self {
            dir: TempDir::new()?,
            ports: Port::reserve_range(2)?,
        })
    }

    fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    async fn run(&self, line: &str) -> anyhow::Result<CliOutput> {
        let program = Program {
            environment: vec![("LABKEEPER_CREDENTIALS".into(), self.file("credentials"))],
            ..Program::under_test()?
        };
        program
            .run(
                "",
                &format!("{line} --config {}", self.file("node.toml"))
                    .split_whitespace()
                    .collect::<Vec<_>>(),
            )
            .await
    }

    async fn setup(&self, line: &str) -> anyhow::Result<CliOutput> {
        let [grpc, http] = [0, 1].map(|n| self.ports[n].address().port());
        self.run(&format!(
            "{line} --address 127.0.0.1 --reach * --ports {grpc} {http} --data-dir data --no-start"
        ))
        .await
    }

    /// Starts the node as systemd would, once `setup` has written node.toml.
    async fn start(&self) -> anyhow::Result<Process> {
        let config = self.file("node.toml");
        let written = || async {
            std::fs::read_to_string(&config)?
                .find("seeds")
                .context("node.toml is incomplete")
        };
        wait::until("node.toml", wait::SOON, written).await?;
        Process::labkeeper(
            "node",
            &["node", "--config", &config],
            &self.dir.path().join("log"),
        )
    }
}

#[tokio::test]
async fn setup_with_the_other_hosts_never_founds_a_second_site() -> anyhow::Result<()> {
    let [first, second, reinstalled] = [Host::new()?, Host::new()?, Host::new()?];
    let [at_first, at_second] = [&first, &second].map(|host| host.ports[0].address());
    let mut nodes = vec![];
    for (host, name) in [(&first, "a"), (&second, "b"), (&reinstalled, "b")] {
        let line = format!("setup --config-only --name {name} --hosts {at_first},{at_second}");
        host.setup(&line).await?.with_code(0)?;
    }
    let has_site = async |host: &Host| {
        let socket = host.file("data/admin.sock");
        let status = cli::run(&socket, &["cluster", "status", "--json"]).await?;
        anyhow::Ok(status.json()?["initialised"] == true)
    };
    let invite = async || {
        let socket = first.file("data/admin.sock");
        cli::run(&socket, &["cluster", "invite", "--json"])
            .await?
            .text("code")
    };

    let found = format!("setup --found --admin ann --hosts {at_second}");
    nodes.push(first.start().await?);
    first.setup(&found).await?.expect_error("may have one")?;
    assert!(!has_site(&first).await?);

    nodes.push(second.start().await?);
    second.setup("setup --no-join").await?.with_code(0)?;
    for _ in 0..2 {
        first.setup(&found).await?.with_code(0)?;
    }

    let join = format!("setup --found --hosts {at_first}");
    let without_code = second.setup(&join).await?.with_code(2)?.err;
    assert!(without_code.contains("needs a code"), "{without_code}");
    let with_code = format!("{join} --join {}", invite().await?);
    for line in [&with_code, &with_code, &join] {
        second.setup(line).await?.with_code(0)?;
    }

    // Root has no login here, and verifies the history of the other node too.
    let socket = second.file("data/admin.sock");
    wait::until("the histories", wait::SOON, || async {
        let verified = cli::run(&socket, &["history", "verify"]).await?.out;
        ensure!(
            verified.matches("files are intact").count() == 2,
            "{verified}"
        );
        Ok(())
    })
    .await?;

    nodes.pop();
    nodes.push(reinstalled.start().await?);
    let line = format!("{join} --join {}", invite().await?);
    let refusal = reinstalled.setup(&line).await?.with_code(1)?.err;
    assert!(!has_site(&reinstalled).await?);
    let printed = refusal.split('`').nth(1).context("no command")?;
    let words: Vec<&str> = printed.split_whitespace().skip(1).collect();
    assert_eq!(words[..3], ["cluster", "replace", "b"], "{refusal}");

    cli::run("", &words).await?.with_code(0)?;
    reinstalled.setup(&join).await?.with_code(0)?;
    Ok(())
}

#[tokio::test]
async fn setup_prints_the_join_command_for_the_next_host() -> anyhow::Result<()> {
    let hosts = [Host::new()?, Host::new()?, Host::new()?];
    let mut line = "setup --found --admin ann".to_owned();
    let mut nodes = vec![];
    for (host, name) in hosts.iter().zip(["cryo-a", "cryo-b", "cryo-c"]) {
        let named = format!("{line} --name {name}");
        let (output, node) = tokio::join!(host.setup(&named), host.start());
        let printed = output?.with_code(0)?.out;
        assert_eq!(
            printed.contains("labkeeper user password ann")
                && printed.contains("expires in 90 days"),
            name == "cryo-a",
            "{printed}"
        );
        line = printed
            .rsplit_once("labkeeper ")
            .context("a line")?
            .1
            .to_owned();
        assert!(line.starts_with("setup --join lkj_"), "{line}");
        nodes.push(node?);
    }
    let first = &hosts[0];
    let last = &hosts[2];
    wait::until("three voters", wait::SOON, || async {
        for host in [first, last] {
            let diagnosis = host.run("doctor").await?.with_code(0)?.out;
            ensure!(
                diagnosis.contains("1 of 3 voters can fail without losing the quorum"),
                "{diagnosis}"
            );
        }
        Ok(())
    })
    .await?;

    let config =
        std::fs::read_to_string(last.file("node.toml"))? + "# the switch's password is hunter2\n";
    std::fs::write(last.file("node.toml"), &config)?;
    assert!(
        last.setup("setup --name other")
            .await?
            .with_code(2)?
            .err
            .contains("conflicts with --name")
    );
    assert!(
        last.run("setup")
            .await?
            .with_code(0)?
            .out
            .contains("--join lkj_")
    );
    assert_eq!(std::fs::read_to_string(last.file("node.toml"))?, config);

    let support = format!("support {}", last.file("support.txt"));
    last.run(&support).await?.with_code(0)?;
    last.run(&support)
        .await?
        .with_code(1)
        .context("an existing file was overwritten")?;
    let text = std::fs::read_to_string(last.file("support.txt"))?;
    for part in [
        "\"snapshot\":",
        "voters can fail without losing the quorum",
        "cryo-b",
        "own-alarms",
        "\nlabkeeper_raft_voters 3",
    ] {
        assert!(text.contains(part), "no {part} in {text}");
    }
    assert!(
        !["hunter2", "lk_pat_", "lkj_"]
            .iter()
            .any(|secret| text.contains(secret)),
        "{text}"
    );
    Ok(())
}

#[tokio::test]
async fn setup_reports_errors_before_writing_any_file() -> anyhow::Result<()> {
    let host = Host::new()?;
    let unused_port = Port::reserve()?;
    let to = format!("setup --name a --to {}", unused_port.address());
    for (line, code, expected_text) in [
        ("setup --found", 2, "--name is missing"),
        ("setup --found --name a/b", 2, "node.name"),
        (&to, 2, "--to requires --join"),
        (&format!("{to} --open"), 1, "its firewall"),
    ] {
        let output = host.setup(line).await?.with_code(code)?;
        assert!(output.err.contains(expected_text), "{output:#?}");
    }
    let _taken = std::net::TcpListener::bind(host.ports[1].address())?;
    assert!(
        host.setup("setup --found --name a")
            .await?
            .with_code(1)?
            .err
            .contains("port_unavailable")
    );
    assert_eq!(std::fs::read_dir(host.dir.path())?.count(), 0);
    Ok(())
}

#[tokio::test]
async fn doctor_names_a_firewall_between_two_other_nodes() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_network()
        .start()
        .await?;
    Nemesis::default()
        .step(&mut cluster, &Step::OneWay { from: 1, to: 2 })
        .await?;
    let config = cluster.nodes[0].config().display().to_string();
    wait::until("doctor to report the firewall", wait::SOON, || async {
        let findings = cli::run("", &["doctor", "--json", "--config", &config])
            .await?
            .with_code(1)?
            .json()?;
        let field_contains = |finding: &serde_json::Value, key: &str, needle| {
            finding[key]
                .as_str()
                .is_some_and(|text| text.contains(needle))
        };
        let is_firewall = |finding| {
            field_contains(finding, "text", "is unreachable from lab-b")
                && field_contains(finding, "remedy", "it is running")
        };
        ensure!(
            findings
                .as_array()
                .context("a list")?
                .iter()
                .any(is_firewall),
            "{findings:#}"
        );
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn leader_loss_shows_in_the_metrics_of_dashboard_and_alerts() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.wait_segments_at_home().await?;
    let leader = cluster.leader().await?;
    cluster.nodes[leader].kill9()?;
    let [alerts, dashboard] = ["prometheus/alerts.yml", "grafana/labkeeper.json"]
        .map(|file| repo::root().join("deploy").join(file));
    let queries = std::fs::read_to_string(alerts)? + &std::fs::read_to_string(dashboard)?;
    let others = cluster.clients_except(leader);
    wait::until("the metrics", wait::SOON, || async {
        let text = others[0].get("/metrics").await?.1 + &others[1].get("/metrics").await?.1;
        let lines = |name: &'static str| {
            text.lines()
                .filter_map(move |line| line.strip_prefix("labkeeper_")?.strip_prefix(name))
        };
        let sum = |name| {
            lines(name)
                .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
                .sum::<f64>()
        };
        ensure!(
            [
                sum("devices{health=\"online\"}"),
                sum("raft_has_quorum"),
                sum("replica_mismatches")
            ] == [3.0, 2.0, 0.0],
            "{text}"
        );
        for name in [
            "takeovers_total{cause=\"session_expired\"}",
            "raft_leader_changes",
            "log_sync_seconds_sum",
            "proposal_seconds_sum",
        ] {
            ensure!(sum(name) > 0.0, "no {name} in {text}");
        }
        // This site has no notification route, so the notification metrics are absent.
        let names = queries
            .split(|c: char| c != '_' && !c.is_alphanumeric())
            .filter(|word| word.starts_with("labkeeper_"));
        let missing: Vec<_> = names
            .filter(|name| !text.contains(&format!("\n{name}")) && !name.contains("notices"))
            .collect();
        ensure!(missing.is_empty(), "no node exports {missing:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn binary_generates_man_pages_and_completions() -> anyhow::Result<()> {
    let dir = TempDir::new()?;
    cli::run("", &["man", &dir.path().display().to_string()])
        .await?
        .with_code(0)?;
    assert!(
        std::fs::read_to_string(dir.path().join("labkeeper-cluster-status.1"))?.contains("why")
    );
    assert!(
        cli::run("", &["completions", "bash"])
            .await?
            .with_code(0)?
            .out
            .contains("--expect-revision")
    );
    assert_eq!(
        cli::run("", &["--version", "--json"])
            .await?
            .with_code(0)?
            .json()?["version"],
        env!("CARGO_PKG_VERSION")
    );
    Ok(())
}
