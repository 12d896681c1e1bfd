//! Runs the commands of `docs/guides/secure.md` line by line on terminals. Also tests enabling
//! authentication on a site from 0.1 under load, and disabling it again.

use anyhow::{Context as _, ensure};
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::auth::PASSWORD;
use labkeeper_tests::harness::cli::{CliOutput, Program};
use labkeeper_tests::harness::{released, wait};
use labkeeper_tests::{Client, Cluster, Lab, Oracle, Setup};
use std::time::Duration;
use tokio::sync::watch;

const SECURITY_GUIDE: &str = "docs/guides/secure.md";
const TAG: &str = "cryo/bank-cryo/s15";

/// Returns the commands of the first code block under a heading.
fn commands_under(heading: &str) -> anyhow::Result<Vec<String>> {
    let guide = std::fs::read_to_string(labkeeper_tests::repo::root().join(SECURITY_GUIDE))?;
    let (_, section) = guide
        .split_once(&format!("# {heading}\n"))
        .with_context(|| format!("docs/guides/secure.md has no heading {heading:?}"))?;
    Ok(section
        .split("```")
        .nth(1)
        .context("a block")?
        .lines()
        .skip(1)
        .map(str::to_owned)
        .collect())
}

/// Simulates a user who runs the guide's commands, and collects their output.
struct GuideSession {
    /// The input for password and secret prompts.
    password: &'static str,
    printed: String,
}

impl GuideSession {
    const fn with_password(password: &'static str) -> Self {
        Self {
            password,
            printed: String::new(),
        }
    }

    async fn run_section(&mut self, cluster: &Cluster, heading: &str) -> anyhow::Result<()> {
        for line in commands_under(heading)? {
            self.run_line(cluster, &line).await?;
        }
        Ok(())
    }

    async fn run_line(&mut self, cluster: &Cluster, line: &str) -> anyhow::Result<CliOutput> {
        let (prompt, command) = line.split_once(" labkeeper ").context("a prompt")?;
        let (command, file) = command
            .split_once(" > ")
            .map_or((command, None), |(command, file)| (command, Some(file)));
        let user = prompt.trim_end_matches(['#', '$']);
        let node = cluster.nodes.iter().find(|node| node.name == user);
        let endpoints = node.map_or_else(
            || cluster.endpoints(),
            |node| node.admin_sock().display().to_string(),
        );
        let fingerprint = cluster
            .fingerprint()
            .ok()
            .filter(|fingerprint| self.printed.contains(fingerprint));
        let command = command
            .replace("FINGERPRINT", fingerprint.as_deref().unwrap_or("unknown"))
            .replace(
                "CODE",
                self.printed
                    .split_whitespace()
                    .rfind(|word| word.starts_with("lkj_"))
                    .unwrap_or("unknown"),
            )
            .replace("lab-a:7600", &cluster.nodes[0].peers.to_string());
        let mut parts = command.split('"');
        let args: Vec<&str> = parts
            .next()
            .unwrap_or_default()
            .split_whitespace()
            .chain(parts.next())
            .collect();
        let reply = |question: &str| match &fingerprint {
            Some(fingerprint) if question.contains(fingerprint) => "y".to_owned(),
            _ => self.password.to_owned(),
        };
        let output = cluster
            .cli_for(user)?
            .run_interactive(&endpoints, &args, reply)
            .await?
            .with_code(0)?;
        match file {
            Some(file) => std::fs::write(cluster.dir().join(file), &output.out)?,
            None => self.printed.push_str(&output.out),
        }
        Ok(output)
    }
}

/// Returns a CLI that uses a token file and the site's CA certificate, as a script would.
fn token_client(cluster: &Cluster, file: &str) -> anyhow::Result<Program> {
    let token = cluster.dir().join(file);
    let ca = cluster.nodes[0].data_dir().join("keys/ca.crt");
    Ok(Program::under_test()?
        .with_env("LABKEEPER_TOKEN_FILE", &token.to_string_lossy())
        .with_env("LABKEEPER_CA_FILE", &ca.to_string_lossy()))
}

/// Sets a tag through the node that ran the guide's commands. The other nodes may lag by up to a
/// second.
async fn set_tag(cluster: &Cluster, client: &Program, tag: &str) -> anyhow::Result<CliOutput> {
    client
        .run(
            &cluster.nodes[0].grpc.address().to_string(),
            &["set", tag, "18", "--timeout", "15s"],
        )
        .await
}

#[tokio::test]
async fn new_site_recovers_from_a_lost_password_laptop_and_node() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_node_key("closed = true")
        .uninitialised()
        .await?;
    let ann = cluster.cli_for("ann")?;
    let bob = cluster.cli_for("bob")?;
    let endpoints = cluster.endpoints();
    let mut session = GuideSession::with_password(PASSWORD);
    session
        .run_section(&cluster, "Enable authentication on a new site")
        .await?;
    cluster.use_credentials()?;
    cluster.apply().await?;
    cluster.wait_settled().await?;
    set_tag(&cluster, &bob, TAG)
        .await?
        .expect_error("proof_needed")?;

    session
        .run_section(&cluster, "Add users and tokens")
        .await?;
    let scan = token_client(&cluster, "scan.token")?;
    let grafana = token_client(&cluster, "grafana.token")?;
    for client in [&bob, &scan] {
        set_tag(&cluster, client, TAG).await?.with_code(0)?;
        set_tag(&cluster, client, "furnace/bank-furnace/s15")
            .await?
            .expect_error("forbidden")?;
    }
    set_tag(&cluster, &grafana, TAG)
        .await?
        .expect_error("forbidden")?;

    GuideSession::with_password("the second password")
        .run_section(&cluster, "Reset a password")
        .await?;
    ann.run_with_input(&endpoints, &["login"], PASSWORD)
        .await?
        .expect_error("login_failed")?;
    set_tag(&cluster, &ann, TAG).await?.with_code(0)?;

    let mut session = GuideSession::with_password("the third password");
    session
        .run_section(&cluster, "Revoke access after a lost laptop")
        .await?;
    ensure!(
        session.printed.contains("left on the train"),
        "{}",
        session.printed
    );
    for client in [&bob, &scan] {
        set_tag(&cluster, client, TAG)
            .await?
            .expect_error("token_ended")?;
    }
    bob.run_with_input(&endpoints, &["login"], PASSWORD)
        .await?
        .expect_error("login_failed")?;

    let stolen_fingerprint = cluster.fingerprint()?;
    cluster.use_credentials()?;
    cluster.nodes[2].kill9()?;
    cluster.leader().await?;
    session
        .run_section(&cluster, "Rotate keys after a stolen node")
        .await?;
    assert_ne!(cluster.fingerprint()?, stolen_fingerprint);
    bob.run_interactive(&endpoints, &["login"], |_| "y".into())
        .await?
        .expect_error("is not the expected one")?;
    grafana.run(&endpoints, &["get", TAG]).await?.with_code(0)?;
    cluster.use_credentials()?;
    set_and_verify_each(&cluster.clients_except(2), TAG, 1..2).await?;
    cluster.finish()
}

/// Runs one line while clients send commands continuously, and records the acknowledged commands in
/// `oracle`.
async fn run_under_load(
    cluster: &Cluster,
    clients: &[Client],
    oracle: &mut Oracle,
    line: &str,
) -> anyhow::Result<CliOutput> {
    let (done, is_done) = watch::channel(false);
    let load = Load {
        clients: 3,
        pause: Duration::from_millis(20),
        tags: 8,
        first: oracle.len() as u64,
        commands_max: u64::MAX,
    };
    let mut session = GuideSession::with_password(PASSWORD);
    let (acknowledged, output) = tokio::join!(
        load.run(clients, is_done),
        load::run_then_stop(done, session.run_line(cluster, line))
    );
    let acknowledged = acknowledged.with_context(|| line.to_owned())?;
    ensure!(
        !acknowledged.is_empty(),
        "no command was acknowledged during {line}"
    );
    acknowledged
        .into_iter()
        .try_for_each(|command| oracle.record(command))
        .map_err(anyhow::Error::msg)?;
    output
}

/// Returns a site without authentication and a CLI without a token. If the released binary is
/// available, it is that CLI, and the site is created with it and then upgraded.
async fn start_legacy_site() -> anyhow::Result<(Cluster, Program)> {
    let Some(path) = released::program() else {
        return Ok((Cluster::start(3).await?, Program::under_test()?));
    };
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_program(&path)
        .start()
        .await?;
    for node in &mut cluster.nodes {
        node.stop().await?;
        node.set_program(None);
        node.start().await?;
    }
    cluster.wait_settled().await?;
    Ok((
        cluster,
        Program {
            path,
            environment: Vec::new(),
        },
    ))
}

#[tokio::test]
async fn enabling_and_disabling_authentication_loses_no_command() -> anyhow::Result<()> {
    let (cluster, old_cli) = start_legacy_site().await?;
    let mut oracle = Oracle::default();
    for line in [
        commands_under("Enable authentication on a running site")?,
        commands_under("Disable authentication")?,
    ]
    .concat()
    {
        let enables_auth = line.contains("access close");
        let mut clients = cluster.clients();
        if enables_auth || line.contains("access open") {
            let token = std::fs::read_to_string(cluster.dir().join("scan.token"))?;
            clients = clients
                .iter()
                .map(|client| client.with_token(token.trim()).with_ca(&cluster.ca()?))
                .collect::<Result<_, _>>()?;
        }
        let output = run_under_load(&cluster, &clients, &mut oracle, &line).await?;
        ensure!(
            !line.contains("access status") || output.out.contains("SetSetpoint"),
            "access status must list the load's unauthenticated calls: {}",
            output.out
        );
        let set = set_tag(&cluster, &old_cli, TAG).await?;
        if enables_auth {
            set.expect_error("LAB8001")
        } else {
            set.with_code(0)
        }
        .with_context(|| format!("after {line}"))?;
    }
    cluster
        .wait_applied(
            oracle
                .commands()
                .map(|command| command.log_index)
                .max()
                .unwrap_or(0),
        )
        .await?;
    oracle.verify_commands(&cluster.clients()).await?;
    oracle.verify_setpoints(&cluster.clients()).await?;
    cluster
        .run_as_admin(&["audit", "verify"])
        .await?
        .with_code(0)?;
    cluster.finish()
}

#[tokio::test]
async fn released_site_can_enable_authentication_with_its_audit_intact() -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = released::reopen().await?;
    let tag = "cryo/chiller-2/temperature_setpoint";
    let anonymous = released::command_line(&mut cluster)?;
    wait::until("this build to accept a setpoint", wait::SOON, || async {
        set_tag(&cluster, &anonymous, tag).await?.with_code(0)
    })
    .await?;
    GuideSession::with_password(PASSWORD)
        .run_section(&cluster, "Enable authentication on a running site")
        .await?;
    set_tag(&cluster, &anonymous, tag)
        .await?
        .expect_error("proof_needed")?;
    let (clock, clock_setting) = cluster.nodes[0].clock()?.env_var();
    set_tag(
        &cluster,
        &token_client(&cluster, "scan.token")?.with_env(&clock, &clock_setting),
        tag,
    )
    .await?
    .with_code(0)?;
    cluster
        .log_in("ann")
        .await?
        .run(&cluster.endpoints(), &["audit", "verify"])
        .await?
        .with_code(0)?;
    cluster.finish()
}
