//! A child process of a test. It can be started, killed and signalled, and never outlives the test.
//!
//! Dropping a process kills it. Destructors do not run if the test itself is killed, so every
//! process also runs under `setpriv --pdeathsig KILL`. The kernel then kills it when the thread
//! that started it exits. Start processes from the test's own task, because the thread of a spawned
//! task may exit earlier.

use crate::harness::wait;
use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// A running or exited process whose output goes to a file.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts the `labkeeper` binary and appends its output to `log`.
    pub fn labkeeper(name: &str, args: &[&str], log: &Path) -> anyhow::Result<Self> {
        Self::start(name, &program()?, args, log)
    }

    /// Starts a program with additional environment variables, under a command prefix such as
    /// `nsenter --net=...`.
    pub fn start_with_prefix(
        name: &str,
        command_prefix: &[String],
        program: &Path,
        args: &[&str],
        env: &[(String, String)],
        log: &Path,
    ) -> anyhow::Result<Self> {
        let program = program.display().to_string();
        let argv: Vec<&str> = command_prefix
            .iter()
            .map(String::as_str)
            .chain([program.as_str()])
            .chain(args.iter().copied())
            .collect();
        Self::spawn(name, &argv, env, log)
    }

    /// Starts any program and appends its output to `log`.
    pub fn start(name: &str, program: &Path, args: &[&str], log: &Path) -> anyhow::Result<Self> {
        let program = program.display().to_string();
        let argv: Vec<&str> = [program.as_str()]
            .into_iter()
            .chain(args.iter().copied())
            .collect();
        Self::spawn(name, &argv, &[], log)
    }

    fn spawn(
        name: &str,
        argv: &[&str],
        env: &[(String, String)],
        log: &Path,
    ) -> anyhow::Result<Self> {
        let output = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("opening {}", log.display()))?;
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .args(argv)
            .envs(env.iter().map(|(key, value)| (key, value)))
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .context("starting setpriv (package util-linux)")?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log: log.to_path_buf(),
        })
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Kills the process with SIGKILL, so no handler runs, and waits until it has exited.
    pub fn kill9(&mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = i32::try_from(self.child.id())
            .ok()
            .and_then(Pid::from_raw)
            .context("the process id is not positive")?;
        kill_process(pid, signal).with_context(|| format!("sending {signal:?} to {}", self.name))
    }

    /// Suspends the process with SIGSTOP, and waits until all its threads have stopped. They can
    /// still run after the signal is sent.
    pub fn freeze(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)?;
        let started = Instant::now();
        while let Some(stat) = self.active_thread()? {
            ensure!(
                started.elapsed() < wait::SOON,
                "a thread of {} did not stop: {stat}",
                self.name
            );
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Returns the `stat` line of a thread that has neither stopped nor exited, if there is one.
    fn active_thread(&self) -> anyhow::Result<Option<String>> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.id()))?;
        let mut stats = threads
            .flatten()
            .filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
        // The state follows the thread's name, which is in parentheses.
        Ok(stats.find(|stat| {
            stat.rsplit_once(") ")
                .is_some_and(|(_, fields)| !fields.starts_with(['T', 't', 'Z', 'X']))
        }))
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Waits until the process exits by itself.
    pub async fn wait_for_exit(&mut self, deadline: Duration) -> anyhow::Result<ExitStatus> {
        let condition = format!("{} to exit", self.name);
        let child = std::cell::RefCell::new(&mut self.child);
        wait::until(&condition, deadline, || async {
            child.borrow_mut().try_wait()?.context("still running")
        })
        .await
    }

    /// Checks that the process is still running.
    pub fn ensure_running(&mut self) -> anyhow::Result<()> {
        if let Some(status) = self.exit_status()? {
            bail!("{} exited with {status}\n{}", self.name, self.log_tail(30));
        }
        Ok(())
    }

    /// Returns the complete output of the process.
    pub fn log(&self) -> String {
        std::fs::read(&self.log)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    /// Returns the last `lines` lines of output, under a heading with the path of the log file.
    pub fn log_tail(&self, lines: usize) -> String {
        let log = self.log();
        let all: Vec<&str> = log.lines().collect();
        let tail = &all[all.len().saturating_sub(lines)..];
        format!(
            "--- {} ({}), last {} of {} lines\n{}\n",
            self.name,
            self.log.display(),
            tail.len(),
            all.len(),
            tail.join("\n")
        )
    }

    /// Checks that the process has not panicked. No input and no fault may cause a panic.
    pub fn ensure_no_panic(&self) -> anyhow::Result<()> {
        ensure!(
            !self.log().contains("panicked at"),
            "{} panicked\n{}",
            self.name,
            self.log_tail(60)
        );
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the path of the binary under test: `LABKEEPER_BIN`, or else the output of `make build`.
pub fn program() -> anyhow::Result<PathBuf> {
    if let Some(path) = std::env::var_os("LABKEEPER_BIN") {
        return Ok(path.into());
    }
    let target = std::env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| crate::repo::root().join("target"), PathBuf::from);
    let program = target.join("debug/labkeeper");
    let built = std::fs::metadata(&program)
        .with_context(|| format!("{} is missing: run `make build`", program.display()))?
        .modified()?;
    // Cargo's dependency file lists the sources of the binary.
    let sources = std::fs::read_to_string(program.with_extension("d")).unwrap_or_default();
    for source in sources.split_whitespace().skip(1) {
        let changed = std::fs::metadata(source)
            .and_then(|m| m.modified())
            .is_ok_and(|changed| changed > built);
        ensure!(
            !changed,
            "{} is older than {source}: run `make build`",
            program.display()
        );
    }
    Ok(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper(dir: &Path) -> Process {
        Process::start("sleeper", Path::new("sleep"), &["1000"], &dir.join("log")).unwrap()
    }

    fn exists(pid: u32) -> bool {
        Path::new(&format!("/proc/{pid}")).exists()
    }

    #[test]
    fn dropped_process_is_killed() {
        let dir = tempfile::tempdir().unwrap();
        let pid = sleeper(dir.path()).child.id();
        assert!(!exists(pid), "it was dropped at once");
    }

    #[test]
    fn process_dies_with_the_thread_that_started_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_path_buf();
        // `forget` simulates a test that is killed, so that no destructor runs.
        let pid = std::thread::spawn(move || {
            let process = sleeper(&path);
            // Wait until `setpriv` has set the parent-death signal. Before that, the process would
            // survive the thread.
            while std::fs::read_to_string(format!("/proc/{}/comm", process.child.id())).unwrap()
                != "sleep\n"
            {
                std::thread::yield_now();
            }
            let pid = process.child.id();
            std::mem::forget(process);
            pid
        });
        let pid = pid.join().unwrap();
        let state = || std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let started = Instant::now();
        while !state().contains(") Z ") && started.elapsed() < Duration::from_secs(5) {
            std::thread::yield_now();
        }
        assert!(
            state().contains(") Z "),
            "the process is still running: {}",
            state()
        );
    }

    #[tokio::test]
    async fn exited_process_reports_its_exit_status() {
        let dir = tempfile::tempdir().unwrap();
        let mut process =
            Process::start("false", Path::new("false"), &[], &dir.path().join("log")).unwrap();
        assert_eq!(
            process.wait_for_exit(wait::SOON).await.unwrap().code(),
            Some(1)
        );
        assert!(
            process
                .ensure_running()
                .unwrap_err()
                .to_string()
                .contains("false exited with exit status: 1")
        );
    }
}
