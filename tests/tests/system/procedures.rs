//! `docs/security.md` typed line by line at terminals; and the way from an open site of 0.1 to a closed one, under load and back.

use anyhow::{Context as _, ensure};
use labkeeper_tests::cli::{Program, Ran};
use labkeeper_tests::closed::PASSWORD;
use labkeeper_tests::load::{self, Load};
use labkeeper_tests::outage::drive;
use labkeeper_tests::{Client, Cluster, Lab, Oracle, Setup, released, wait};
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;

const PAGE: &str = include_str!("../../../docs/security.md");
const TAG: &str = "cryo/bank-cryo/s15";

/// The commands under a heading.
fn lines(heading: &str) -> anyhow::Result<Vec<&'static str>> {
    let (_, section) = PAGE.split_once(&format!("# {heading}\n")).with_context(|| format!("the page has no {heading:?}"))?;
    Ok(section.split("```").nth(1).context("a block")?.lines().skip(1).collect())
}

/// Somebody who reads the page, and remembers what was printed.
struct Reader {
    /// What is typed when a password or a secret is asked for.
    password: &'static str,
    printed: String,
}

impl Reader {
    const fn with(password: &'static str) -> Self {
        Self { password, printed: String::new() }
    }

    async fn follows(&mut self, cluster: &Cluster, heading: &str) -> anyhow::Result<()> {
        for line in lines(heading)? {
            self.types(cluster, line).await?;
        }
        Ok(())
    }

    async fn types(&mut self, cluster: &Cluster, line: &str) -> anyhow::Result<Ran> {
        let (prompt, command) = line.split_once(" labkeeper ").context("a prompt")?;
        let (command, file) = command.split_once(" > ").map_or((command, None), |(command, file)| (command, Some(file)));
        let who = prompt.trim_end_matches(['#', '$']);
        let node = cluster.nodes.iter().find(|node| node.name == who);
        let endpoints = node.map_or_else(|| cluster.endpoints(), |node| node.admin_sock().display().to_string());
        let fingerprint = cluster.fingerprint().ok().filter(|fingerprint| self.printed.contains(fingerprint));
        let command = command
            .replace("FINGERPRINT", fingerprint.as_deref().unwrap_or("unknown"))
            .replace("CODE", self.printed.split_whitespace().rfind(|word| word.starts_with("lkj_")).unwrap_or("unknown"))
            .replace("lab-a:7600", &cluster.nodes[0].peers.to_string());
        let mut parts = command.split('"');
        let words: Vec<&str> = parts.next().unwrap_or_default().split_whitespace().chain(parts.next()).collect();
        let answer = |question: &str| match &fingerprint {
            Some(fingerprint) if question.contains(fingerprint) => "y".to_owned(),
            _ => self.password.to_owned(),
        };
        let ran = cluster.desk(who)?.attended(&endpoints, &words, answer).await?.with_code(0)?;
        match file {
            Some(file) => std::fs::write(cluster.dir().join(file), &ran.out)?,
            None => self.printed.push_str(&ran.out),
        }
        Ok(ran)
    }
}

/// A program that was given a token in a file, and the site's certificate.
fn program(cluster: &Cluster, file: &str) -> anyhow::Result<Program> {
    let (token, ca) = (cluster.dir().join(file), cluster.nodes[0].data_dir().join("keys/ca.crt"));
    Ok(Program::under_test()?.with("LABKEEPER_TOKEN_FILE", &token.to_string_lossy()).with("LABKEEPER_CA_FILE", &ca.to_string_lossy()))
}

/// At the node where the page's commands are typed: the others have a second to follow.
async fn sets(cluster: &Cluster, who: &Program, tag: &str) -> anyhow::Result<Ran> {
    who.run(&cluster.nodes[0].grpc.address().to_string(), &["set", tag, "18", "--timeout", "15s"]).await
}

#[tokio::test]
async fn a_site_is_founded_and_outlives_a_lost_password_laptop_and_node() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::standard()?).with_node_key("closed = true").uninitialised().await?;
    let (ann, bob, endpoints) = (cluster.desk("ann")?, cluster.desk("bob")?, cluster.endpoints());
    let mut reader = Reader::with(PASSWORD);
    reader.follows(&cluster, "Found a closed site").await?;
    cluster.use_credentials()?;
    cluster.apply().await?;
    cluster.settled().await?;
    sets(&cluster, &bob, TAG).await?.refused("proof_needed")?;

    reader.follows(&cluster, "Let people and programs in").await?;
    let (scan, grafana) = (program(&cluster, "scan.token")?, program(&cluster, "grafana.token")?);
    for who in [&bob, &scan] {
        sets(&cluster, who, TAG).await?.with_code(0)?;
        sets(&cluster, who, "furnace/bank-furnace/s15").await?.refused("forbidden")?;
    }
    sets(&cluster, &grafana, TAG).await?.refused("forbidden")?;

    Reader::with("the second password").follows(&cluster, "A password is lost").await?;
    ann.fed(&endpoints, &["login"], PASSWORD).await?.refused("login_failed")?;
    sets(&cluster, &ann, TAG).await?.with_code(0)?;

    let mut reader = Reader::with("the third password");
    reader.follows(&cluster, "A laptop is lost").await?;
    ensure!(reader.printed.contains("left on the train"), "{}", reader.printed);
    for who in [&bob, &scan] {
        sets(&cluster, who, TAG).await?.refused("token_ended")?;
    }
    bob.fed(&endpoints, &["login"], PASSWORD).await?.refused("login_failed")?;

    let stolen = cluster.fingerprint()?;
    cluster.use_credentials()?;
    cluster.nodes[2].kill9()?;
    cluster.leader().await?;
    reader.follows(&cluster, "A node is lost").await?;
    assert_ne!(cluster.fingerprint()?, stolen);
    bob.attended(&endpoints, &["login"], |_| "y".into()).await?.refused("not the one that was expected")?;
    grafana.run(&endpoints, &["get", TAG]).await?.with_code(0)?;
    cluster.use_credentials()?;
    drive(&cluster.clients_but(2), TAG, 1..2).await?;
    cluster.finish()
}

/// Types a line while clients command without a break, and notes what they were told.
async fn under_load(cluster: &Cluster, clients: &[Client], oracle: &mut Oracle, line: &str) -> anyhow::Result<Ran> {
    let (done, is_done) = watch::channel(false);
    let load = Load { clients: 3, pause: Duration::from_millis(20), tags: 8, first: oracle.len() as u64, most: u64::MAX };
    let mut reader = Reader::with(PASSWORD);
    let (told, ran) = tokio::join!(load.run(clients, is_done), load::beside(done, reader.types(cluster, line)));
    let told = told.with_context(|| line.to_owned())?;
    ensure!(!told.is_empty(), "nothing was commanded during {line}");
    told.into_iter().try_for_each(|command| oracle.told(command)).map_err(anyhow::Error::msg)?;
    ran
}

/// An open site and a client without a token. Both are the released program's if it is at hand, the site upgraded since.
async fn as_before() -> anyhow::Result<(Cluster, Program)> {
    let Some(path) = std::env::var_os("LABKEEPER_RELEASED").map(PathBuf::from) else {
        return Ok((Cluster::start(3).await?, Program::under_test()?));
    };
    let mut cluster = Setup::new(3, Lab::standard()?).run_by(&path).start().await?;
    for node in &mut cluster.nodes {
        node.stop().await?;
        node.run_by(None);
        node.start().await?;
    }
    cluster.settled().await?;
    Ok((cluster, Program { path, environment: Vec::new() }))
}

#[tokio::test]
async fn each_step_from_clear_to_closed_and_back_loses_no_command() -> anyhow::Result<()> {
    let (cluster, old) = as_before().await?;
    let mut oracle = Oracle::default();
    for line in [lines("Close an open site")?, lines("Go back")?].concat() {
        let (closes, mut clients) = (line.contains("access close"), cluster.clients());
        if closes || line.contains("access open") {
            let token = std::fs::read_to_string(cluster.dir().join("scan.token"))?;
            clients = clients.iter().map(|client| client.with_token(token.trim()).trusting(&cluster.ca()?)).collect::<Result<_, _>>()?;
        }
        let ran = under_load(&cluster, &clients, &mut oracle, line).await?;
        ensure!(!line.contains("access status") || ran.out.contains("SetSetpoint"), "the load has no token: {}", ran.out);
        let set = sets(&cluster, &old, TAG).await?;
        if closes { set.refused("LAB8001") } else { set.with_code(0) }.with_context(|| format!("after {line}"))?;
    }
    cluster.applied(oracle.commands().map(|command| command.log_index).max().unwrap_or(0)).await?;
    oracle.ask_for_commands(&cluster.clients()).await?;
    oracle.ask_for_setpoints(&cluster.clients()).await?;
    cluster.admin(&["audit", "verify"]).await?.with_code(0)?;
    cluster.finish()
}

#[tokio::test]
async fn the_site_that_the_released_version_left_is_closed_with_its_audit_whole() -> anyhow::Result<()> {
    let (_alone, mut cluster) = released::reopen().await?;
    let (tag, nobody) = ("cryo/chiller-2/temperature_setpoint", released::command_line(&mut cluster)?);
    wait::until("this build at work", wait::SOON, || async { sets(&cluster, &nobody, tag).await?.with_code(0) }).await?;
    Reader::with(PASSWORD).follows(&cluster, "Close an open site").await?;
    sets(&cluster, &nobody, tag).await?.refused("proof_needed")?;
    let (clock, then) = cluster.nodes[0].clock()?.variable();
    sets(&cluster, &program(&cluster, "scan.token")?.with(&clock, &then), tag).await?.with_code(0)?;
    cluster.logged_in("ann").await?.run(&cluster.endpoints(), &["audit", "verify"]).await?.with_code(0)?;
    cluster.finish()
}
