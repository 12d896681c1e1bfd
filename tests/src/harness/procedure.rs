//! Runs a script from `tests/procedures` against a test cluster, line by line, as an operator would
//! type it on each host.
//!
//! `# on NODE` or `# on every machine` selects the hosts. Each line runs in a shell, with the
//! manual's addresses and paths replaced by those of the cluster. Programs that would change this
//! host are replaced by stubs that call back into the harness: `systemctl` starts and stops the
//! node, and `apt` switches it to the binary under test.

use crate::harness::cli::CliOutput;
use crate::harness::process::program;
use crate::harness::wait;
use crate::{Cluster, Node, repo};
use anyhow::{Context as _, bail, ensure};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Timeout for one line. A restart waits for a drain, a stop, a start and a lease.
const LINE_TIMEOUT: Duration = wait::SOON.saturating_mul(4);

/// Runs a script and returns its output.
pub async fn run_script(cluster: &mut Cluster, name: &str) -> anyhow::Result<String> {
    let script = script(name)?;
    let mut printed = String::new();
    for part in script
        .strip_prefix("# on ")
        .context("the script must start with `# on NODE`")?
        .split("\n# on ")
    {
        let (host, lines) = part
            .split_once('\n')
            .context("a section of the script has no commands")?;
        let is_selected = |index: &usize| {
            host == "every machine" || host.starts_with(&cluster.nodes[*index].name)
        };
        let selected: Vec<usize> = (0..cluster.nodes.len()).filter(is_selected).collect();
        ensure!(!selected.is_empty(), "no such host: {host}");
        for index in selected {
            for line in lines.lines() {
                let output = run_line(cluster, index, line).await?.with_code(0)?;
                printed.extend([output.err, output.out]);
            }
        }
    }
    Ok(printed)
}

/// Returns the unmodified text of a script.
pub fn script(name: &str) -> anyhow::Result<String> {
    Ok(std::fs::read_to_string(
        repo::root().join(format!("tests/procedures/{name}.sh")),
    )?)
}

/// Returns the arguments of each line, with the manual's words replaced as `replacements`
/// specifies. Use this for commands that do not exit or that must run concurrently.
///
/// # Errors
/// Fails if the script does not have `LINES` lines, runs a program other than `labkeeper`, or lacks
/// one of the words to replace.
pub fn arguments<'a, const LINES: usize>(
    script: &'a str,
    replacements: &[(&str, &'a str)],
) -> anyhow::Result<[Vec<&'a str>; LINES]> {
    ensure!(
        replacements
            .iter()
            .all(|(original, _)| script.split_whitespace().any(|word| word == *original)),
        "not all of {replacements:?} are in {script}"
    );
    let replacement = |word: &'a str| {
        replacements
            .iter()
            .find(|(original, _)| *original == word)
            .map_or(word, |(_, replacement)| replacement)
    };
    let parse_line = |line: &'a str| {
        Some(
            line.strip_prefix("labkeeper ")?
                .split_whitespace()
                .take_while(|word| *word != "#")
                .map(replacement)
                .collect(),
        )
    };
    let lines: Option<Vec<_>> = script.lines().map(parse_line).collect();
    lines
        .and_then(|lines| lines.try_into().ok())
        .with_context(|| format!("expected {LINES} labkeeper commands: {script}"))
}

/// Runs one line on a node's host.
pub async fn run_line(
    cluster: &mut Cluster,
    index: usize,
    line: &str,
) -> anyhow::Result<CliOutput> {
    let line = substitute_paths_and_addresses(cluster, index, line);
    let credentials = cluster.credentials_path(crate::harness::auth::ADMIN);
    let node = &mut cluster.nodes[index];
    let work_dir = node.config().with_extension("desk");
    prepare_work_dir(&work_dir, node)?;
    let mut shell = tokio::process::Command::new("sh");
    shell
        .args(["-c", &line])
        .current_dir(&work_dir)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    shell
        .env(
            "PATH",
            format!("{}:{}", work_dir.display(), std::env::var("PATH")?),
        )
        .env("LABKEEPER_ENDPOINTS", node.grpc.address().to_string());
    shell.env("LABKEEPER_CREDENTIALS", credentials);
    let mut finished = std::pin::pin!(shell.output());
    let deadline = Instant::now() + LINE_TIMEOUT;
    let output = loop {
        tokio::select! {
            output = &mut finished => break output?,
            () = sleep(Duration::from_millis(20)) => serve_stub_request(&work_dir.join("asked"), node).await?,
        }
        ensure!(Instant::now() < deadline, "`{line}` timed out");
    };
    let code = output
        .status
        .code()
        .with_context(|| format!("`{line}` was killed"))?;
    Ok(CliOutput {
        line,
        code,
        out: String::from_utf8(output.stdout)?,
        err: String::from_utf8(output.stderr)?,
    })
}

fn substitute_paths_and_addresses(cluster: &Cluster, index: usize, line: &str) -> String {
    let node = &cluster.nodes[index];
    let paths = [
        ("/srv", cluster.dir()),
        ("/var/lib/labkeeper", &node.data_dir()),
        ("/etc/labkeeper/node.toml", node.config()),
    ];
    let line = line
        .replace("10.1.0.", "127.0.0.")
        .replace("10.2.0.", "127.0.1.");
    let line = paths.iter().fold(line, |line, (original, replacement)| {
        line.replace(original, &replacement.display().to_string())
    });
    cluster.nodes.iter().fold(line, |line, node| {
        line.replace(&format!("{}:7600", node.name), &node.peers.to_string())
    })
}

fn prepare_work_dir(work_dir: &Path, node: &Node) -> anyhow::Result<()> {
    if !work_dir.exists() {
        std::fs::create_dir(work_dir)?;
        symlink(node.config(), work_dir.join("node.toml"))?;
        symlink(program()?, work_dir.join("labkeeper"))?;
        let stub = repo::root().join("tests/procedures/stand-in");
        // A shell would skip a stub that is not executable, and run the real program.
        rustix::fs::access(&stub, rustix::fs::Access::EXEC_OK)
            .context("tests/procedures/stand-in must be executable")?;
        ["apt", "chown", "runuser", "systemctl"]
            .iter()
            .try_for_each(|name| symlink(&stub, work_dir.join(name)))?;
    }
    Ok(())
}

async fn serve_stub_request(request_file: &Path, node: &mut Node) -> anyhow::Result<()> {
    let Ok(verb) = std::fs::read_to_string(request_file) else {
        return Ok(());
    };
    let is_running = node.is_running() && node.process()?.exit_status()?.is_none();
    match (verb.trim(), is_running) {
        ("install", _) => node.set_program(None),
        ("stop", true) => node.stop().await?,
        ("restart", true) => {
            node.stop().await?;
            node.start().await?;
        }
        ("start" | "restart", false) => node.start().await?,
        ("start", true) | ("stop", false) => {}
        (other, _) => bail!("unknown stub request {other:?}"),
    }
    Ok(std::fs::remove_file(request_file)?)
}
