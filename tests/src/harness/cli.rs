//! Runs the `labkeeper` command line as a user or script would, and captures its exit code, stdout
//! and stderr.

use crate::harness::process::program;
use anyhow::Context as _;
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

/// Timeout for one command. It is twice the longest wait that a test requests (10 s), to allow for
/// a busy host.
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_secs(20);

/// The result of one run of the command line.
#[derive(Clone, Debug)]
pub struct CliOutput {
    /// The arguments, for error messages.
    pub line: String,
    /// The exit code: 0 success, 1 failure, 2 invalid usage or configuration.
    pub code: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl CliOutput {
    /// Checks that the command exited with `code`.
    pub fn with_code(self, code: i32) -> anyhow::Result<Self> {
        anyhow::ensure!(self.code == code, "expected exit code {code}\n{self:#?}");
        Ok(self)
    }

    /// Parses stdout as one JSON document.
    pub fn json(&self) -> anyhow::Result<serde_json::Value> {
        serde_json::from_str(&self.out).with_context(|| format!("not JSON: {self:#?}"))
    }

    /// Returns the string under `key` in the JSON output.
    pub fn text(&self, key: &str) -> anyhow::Result<String> {
        Ok(self.json()?[key]
            .as_str()
            .with_context(|| format!("no {key}: {self:#?}"))?
            .to_owned())
    }

    /// Checks that the command failed and that stderr contains `message`.
    pub fn expect_error(self, message: &str) -> anyhow::Result<Self> {
        anyhow::ensure!(
            self.code != 0 && self.err.contains(message),
            "expected an error containing {message:?}\n{self:#?}"
        );
        Ok(self)
    }
}

/// Runs `labkeeper ARGS...` against the nodes at `endpoints`. If `endpoints` is empty, the program
/// uses its default.
pub async fn run(endpoints: &str, args: &[&str]) -> anyhow::Result<CliOutput> {
    Program::under_test()?.run(endpoints, args).await
}

/// A `labkeeper` binary and the environment to run it in.
#[derive(Clone, Debug)]
pub struct Program {
    pub path: PathBuf,
    /// Environment variables to add to those of the test.
    pub environment: Vec<(String, String)>,
}

impl Program {
    /// Returns the binary under test.
    pub fn under_test() -> anyhow::Result<Self> {
        Ok(Self {
            path: program()?,
            environment: Vec::new(),
        })
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn with_env(mut self, key: &str, value: &str) -> Self {
        self.environment.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Builds the command. It does not inherit the endpoints and credentials of the user who runs
    /// the tests.
    pub fn command(&self, endpoints: &str, args: &[&str]) -> tokio::process::Command {
        let mut command = tokio::process::Command::new(&self.path);
        for key in [
            "LABKEEPER_ENDPOINTS",
            "LABKEEPER_TOKEN",
            "LABKEEPER_TOKEN_FILE",
            "LABKEEPER_CA_FILE",
            "LABKEEPER_ZONE",
        ] {
            command.env_remove(key);
        }
        // This path is below a regular file, so it does not exist and cannot be created.
        command.env("LABKEEPER_CREDENTIALS", self.path.join("credentials.toml"));
        command
            .args(args)
            .envs(self.environment.iter().map(|(key, value)| (key, value)))
            .kill_on_drop(true);
        if !endpoints.is_empty() {
            command.env("LABKEEPER_ENDPOINTS", endpoints);
        }
        command
    }

    /// Like [`run`], with this binary and environment.
    pub async fn run(&self, endpoints: &str, args: &[&str]) -> anyhow::Result<CliOutput> {
        self.run_with_input(endpoints, args, "").await
    }

    /// Like [`run`], and writes `input` to standard input.
    pub async fn run_with_input(
        &self,
        endpoints: &str,
        args: &[&str],
        input: &str,
    ) -> anyhow::Result<CliOutput> {
        let mut child = self
            .command(endpoints, args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        // The program may exit without reading its input.
        let _ = child
            .stdin
            .take()
            .context("stdin is not piped")?
            .write_all(input.as_bytes())
            .await;
        let output = child.wait_with_output();
        let line = args.join(" ");
        let Output {
            status,
            stdout,
            stderr,
        } = tokio::time::timeout(RUN_TIMEOUT, output)
            .await
            .with_context(|| format!("`labkeeper {line}` timed out"))??;
        Ok(CliOutput {
            code: status
                .code()
                .with_context(|| format!("`labkeeper {line}` was killed: {status}"))?,
            line,
            out: String::from_utf8(stdout)?,
            err: String::from_utf8(stderr)?,
        })
    }
}
