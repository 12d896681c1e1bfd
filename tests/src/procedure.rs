//! Runs a script of `tests/procedures` on a test's cluster, line for line, as somebody would type it on each machine.
//!
//! `# on NODE` or `# on every machine` says where. Each line goes to a shell, with the cluster's addresses and folders in place of the manual's. Programs that would change
//! this machine have stand-ins, which ask the harness: `systemctl` starts and stops the node, and `apt` gives it the program under test.

use crate::cli::Ran;
use crate::process::program;
use crate::{Cluster, Node, repo, wait};
use anyhow::{Context as _, bail, ensure};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longest time for a line: a restart waits for a drain, a stop, a start and a lease.
const LINE_MAX: Duration = wait::SOON.saturating_mul(4);

/// Runs a script; what it has printed.
///
/// # Errors
/// At the first line that fails.
pub async fn follow(cluster: &mut Cluster, name: &str) -> anyhow::Result<String> {
    let (script, mut printed) = (script(name)?, String::new());
    for part in script.strip_prefix("# on ").context("on which machine?")?.split("\n# on ") {
        let (machine, lines) = part.split_once('\n').context("nothing to type")?;
        let is_meant = |at: &usize| machine == "every machine" || machine.starts_with(&cluster.nodes[*at].name);
        let meant: Vec<usize> = (0..cluster.nodes.len()).filter(is_meant).collect();
        ensure!(!meant.is_empty(), "there is no {machine}");
        for at in meant {
            for line in lines.lines() {
                let ran = typed(cluster, at, line).await?.with_code(0)?;
                printed.extend([ran.err, ran.out]);
            }
        }
    }
    Ok(printed)
}

/// A script as it stands.
///
/// # Errors
/// When there is none.
pub fn script(name: &str) -> anyhow::Result<String> {
    Ok(std::fs::read_to_string(repo::root().join(format!("tests/procedures/{name}.sh")))?)
}

/// The arguments of each line, with some words in place of the manual's: for lines that do not end, or that run beside each other.
///
/// # Errors
/// When the script has another number of lines, runs another program, or lacks one of the words.
pub fn arguments<'a, const LINES: usize>(script: &'a str, instead: &[(&str, &'a str)]) -> anyhow::Result<[Vec<&'a str>; LINES]> {
    ensure!(
        instead.iter().all(|(usual, _)| script.split_whitespace().any(|word| word == *usual)),
        "not all of {instead:?} are in {script}"
    );
    let here = |word: &'a str| instead.iter().find(|(usual, _)| *usual == word).map_or(word, |(_, here)| here);
    let of = |line: &'a str| Some(line.strip_prefix("labkeeper ")?.split_whitespace().take_while(|word| *word != "#").map(here).collect());
    let lines: Option<Vec<_>> = script.lines().map(of).collect();
    lines.and_then(|lines| lines.try_into().ok()).with_context(|| format!("not {LINES} lines of labkeeper: {script}"))
}

/// Runs one line on a node's machine.
///
/// # Errors
/// When it does not end, or the node does not do what `systemctl` is told.
pub async fn typed(cluster: &mut Cluster, at: usize, line: &str) -> anyhow::Result<Ran> {
    let line = placed(cluster, at, line);
    let credentials = cluster.credentials(crate::closed::ADMIN);
    let node = &mut cluster.nodes[at];
    let desk = node.config().with_extension("desk");
    furnish(&desk, node)?;
    let mut shell = tokio::process::Command::new("sh");
    shell.args(["-c", &line]).current_dir(&desk).stdin(Stdio::null()).kill_on_drop(true);
    shell.env("PATH", format!("{}:{}", desk.display(), std::env::var("PATH")?)).env("LABKEEPER_ENDPOINTS", node.grpc.address().to_string());
    shell.env("LABKEEPER_CREDENTIALS", credentials);
    let (mut ended, give_up) = (std::pin::pin!(shell.output()), Instant::now() + LINE_MAX);
    let output = loop {
        tokio::select! {
            output = &mut ended => break output?,
            () = sleep(Duration::from_millis(20)) => serve(&desk.join("asked"), node).await?,
        }
        ensure!(Instant::now() < give_up, "`{line}` does not end");
    };
    let code = output.status.code().with_context(|| format!("`{line}` was killed"))?;
    Ok(Ran { line, code, out: String::from_utf8(output.stdout)?, err: String::from_utf8(output.stderr)? })
}

fn placed(cluster: &Cluster, at: usize, line: &str) -> String {
    let node = &cluster.nodes[at];
    let paths = [("/srv", cluster.dir()), ("/var/lib/labkeeper", &node.data_dir()), ("/etc/labkeeper/node.toml", node.config())];
    let line = line.replace("10.1.0.", "127.0.0.").replace("10.2.0.", "127.0.1.");
    let line = paths.iter().fold(line, |line, (usual, here)| line.replace(usual, &here.display().to_string()));
    cluster.nodes.iter().fold(line, |line, node| line.replace(&format!("{}:7600", node.name), &node.peers.to_string()))
}

fn furnish(desk: &Path, node: &Node) -> anyhow::Result<()> {
    if !desk.exists() {
        std::fs::create_dir(desk)?;
        symlink(node.config(), desk.join("node.toml"))?;
        symlink(program()?, desk.join("labkeeper"))?;
        let stand_in = repo::root().join("tests/procedures/stand-in");
        // A shell would pass over it, and find the real ones.
        rustix::fs::access(&stand_in, rustix::fs::Access::EXEC_OK).context("tests/procedures/stand-in must be executable")?;
        ["apt", "chown", "runuser", "systemctl"].iter().try_for_each(|name| symlink(&stand_in, desk.join(name)))?;
    }
    Ok(())
}

async fn serve(asked: &Path, node: &mut Node) -> anyhow::Result<()> {
    let Ok(verb) = std::fs::read_to_string(asked) else { return Ok(()) };
    let runs = node.is_running() && node.process()?.ended()?.is_none();
    match (verb.trim(), runs) {
        ("install", _) => node.run_by(None),
        ("stop", true) => node.stop().await?,
        ("restart", true) => {
            node.stop().await?;
            node.start().await?;
        }
        ("start" | "restart", false) => node.start().await?,
        ("start", true) | ("stop", false) => {}
        (other, _) => bail!("no stand-in knows {other:?}"),
    }
    Ok(std::fs::remove_file(asked)?)
}
