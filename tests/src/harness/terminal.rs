//! Runs the command line interactively. Standard input is a pseudo-terminal, and each prompt is
//! answered when it appears.

use crate::harness::cli::{CliOutput, Program, RUN_TIMEOUT};
use anyhow::{Context as _, ensure};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{LocalModes, tcgetattr};
use std::process::Stdio;
use tokio::io::AsyncReadExt as _;

impl Program {
    /// Like [`Program::run`], but calls `answer` for each prompt.
    ///
    /// # Errors
    /// Fails if the program times out, echoes any input other than a yes or no, or leaves the
    /// terminal's echo off.
    pub async fn run_interactive(
        &self,
        endpoints: &str,
        args: &[&str],
        answer: impl Fn(&str) -> String,
    ) -> anyhow::Result<CliOutput> {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let pty_master = openpt(flags)?;
        unlockpt(&pty_master)?;
        let terminal = ioctl_tiocgptpeer(&pty_master, flags)?;
        let echoes =
            || tcgetattr(&terminal).map(|modes| modes.local_modes.contains(LocalModes::ECHO));
        let mut child = self
            .command(endpoints, args)
            .stdin(terminal.try_clone()?)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let mut stderr_pipe = child.stderr.take().context("stderr is not piped")?;
        let mut stderr = Vec::with_capacity(1 << 16);
        let interaction = async {
            let mut answered_bytes = 0;
            while stderr_pipe.read_buf(&mut stderr).await? > 0 {
                let prompt = String::from_utf8_lossy(&stderr[answered_bytes..]);
                let is_hidden = prompt.ends_with(": ")
                    && ["password", "repetition", "secret"]
                        .iter()
                        .any(|word| prompt.contains(word));
                if is_hidden || prompt.ends_with("[y/N] ") {
                    ensure!(
                        echoes()? != is_hidden,
                        "wrong terminal echo setting at the prompt {prompt:?}"
                    );
                    rustix::io::write(&pty_master, format!("{}\n", answer(&prompt)).as_bytes())?;
                    answered_bytes = stderr.len();
                }
            }
            Ok(())
        };
        let exit = async { Ok(child.wait_with_output().await?) };
        let result =
            tokio::time::timeout(RUN_TIMEOUT, futures::future::try_join(interaction, exit)).await;
        let ((), output) = result.with_context(|| {
            format!("{args:?} timed out: {}", String::from_utf8_lossy(&stderr))
        })??;
        ensure!(echoes()?, "{args:?} left the terminal's echo off");
        let code = output.status.code().context("the program was killed")?;
        Ok(CliOutput {
            line: args.join(" "),
            code,
            out: String::from_utf8(output.stdout)?,
            err: String::from_utf8(stderr)?,
        })
    }
}
