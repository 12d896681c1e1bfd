//! Runs the web UI, the Python clients and the third-party servers as child processes for the
//! lifetime of a site. Each responds to a command with one line, and exits if it detects an error.
//!
//! They run in the plant's network namespace. No route leads from there out of the test networks,
//! whatever address a node gives them.

use super::ROUND_COUNTER;
use anyhow::Context as _;
use labkeeper_tests::repo::root;
use labkeeper_tests::{Cluster, Lab};
use std::net::IpAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// The interpreter that has the Python package installed, relative to the repository root.
pub(super) const PYTHON: &str = "python/.venv/bin/python";
/// Twice a client's own longest timeout, so that the client fails first with a more specific error.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// Adds the device that the clients of `python/tests/faults.py` use.
pub(super) fn add_device(lab: Lab) -> anyhow::Result<Lab> {
    let tags = r#"a = { register = "holding:0", type = "f32", access = "rw" }
b = { register = "holding:2", type = "f32", access = "rw" }
step = { register = "coil:0", type = "bool", access = "rw", action = { probe = "steps", within = "0s" } }
steps = { register = "input:0", type = "u32" }
"#;
    lab.segment("hall", "lab-a")
        .device("hall", "plc", "plc", tags)
}

/// Reads that device's counter of executed actions.
pub(super) async fn step_count(cluster: &Cluster) -> anyhow::Result<u64> {
    Ok(super::instruments::registers_to_u64(
        &cluster.plant.read_registers("plc", "input", 0, 2).await?,
    ))
}

pub(super) struct ExternalClient {
    script: &'static str,
    child: Child,
    responses: Lines<BufReader<ChildStdout>>,
    pub(super) last_response: String,
}

impl ExternalClient {
    pub(super) fn web_ui(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::start(
            cluster,
            Path::new("node"),
            "tests/browser/endurance.mjs",
            &[&cluster.nodes[0].client.url("/tags"), ROUND_COUNTER],
            &[],
        )
    }

    pub(super) fn python(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::start(
            cluster,
            &root().join(PYTHON),
            "python/tests/endurance.py",
            &[&cluster.endpoints()],
            &[],
        )
    }

    /// Serves instruments of the conformance suite at `address`. Each of `devices` is the name of
    /// its driver there, and a segment.
    pub(super) fn servers(
        cluster: &Cluster,
        address: IpAddr,
        devices: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let mut args = vec![cluster.dir().display().to_string()];
        args.extend(
            devices
                .iter()
                .map(|(driver, segment)| format!("{driver}={segment}")),
        );
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let address = address.to_string();
        let path = format!("{0}/python/src:{0}/python/tests", root().display());
        let env = [
            ("LABKEEPER_FIELD_HOST", address.as_str()),
            ("LABKEEPER_TIMED", "1"),
            ("PYTHONPATH", &path),
        ];
        Self::start(
            cluster,
            &root().join("target/interop/venv/bin/python"),
            "tests/conformance/endurance.py",
            &args,
            &env,
        )
    }

    fn start(
        cluster: &Cluster,
        program: &Path,
        script: &'static str,
        args: &[&str],
        env: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        let mut command = Command::new("setpriv");
        command.envs(env.iter().copied());
        command
            .args(["--pdeathsig", "KILL"])
            .args(cluster.plant.command_prefix())
            .arg(program)
            .arg(root().join(script))
            .args(args);
        // Do not use the credentials of the user who runs the tests, and keep Chromium's profile in
        // the site's temporary directory.
        command
            .env(
                "LABKEEPER_CREDENTIALS",
                cluster.dir().join("no-credentials"),
            )
            .env("TMPDIR", cluster.dir());
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let responses = BufReader::new(child.stdout.take().context("a pipe")?).lines();
        Ok(Self {
            script,
            child,
            responses,
            last_response: String::new(),
        })
    }

    /// Sends a command and waits until the client has executed it.
    pub(super) async fn send(&mut self, command: &str) -> anyhow::Result<()> {
        let response = async {
            self.child
                .stdin
                .as_mut()
                .context("a pipe")?
                .write_all(format!("{command}\n").as_bytes())
                .await?;
            tokio::time::timeout(RESPONSE_TIMEOUT, self.responses.next_line())
                .await??
                .context("the client has exited")
        };
        self.last_response = response.await.with_context(|| {
            format!(
                "{} failed at {command:?}; see its output above",
                self.script
            )
        })?;
        Ok(())
    }
}
