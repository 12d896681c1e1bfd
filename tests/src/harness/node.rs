//! One node of a test: its configuration, its data directory, its process across restarts, and a
//! client.

use crate::harness::client::Client;
use crate::harness::clock::ClockFile;
use crate::harness::disk::LoopDisk;
use crate::harness::network::{NetworkLocation, NodePid};
use crate::harness::ports::Port;
use crate::harness::process::{Process, program};
use crate::harness::wait;
use anyhow::{Context as _, bail};
use rustix::process::Signal;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// The services of a host that can hang: name look-ups, log output, and the disks of the history
/// and the backups.
pub const HOST_SERVICES: [&str; 4] = ["names", "log", "history", "backup"];

/// A node, whether or not its process is currently running.
#[derive(Debug)]
pub struct Node {
    /// The node's name in the site.
    pub name: String,
    /// The gRPC port.
    pub grpc: Port,
    /// The HTTP port.
    pub http: Port,
    /// The address at which other nodes reach this node.
    pub peers: SocketAddr,
    /// A client for this node.
    pub client: Client,
    location: ProcessLocation,
    clock: Option<ClockFile>,
    environment: Vec<(String, String)>,
    reach: String,
    config: PathBuf,
    log: PathBuf,
    /// The binary to run instead of the one under test.
    program: Option<PathBuf>,
    /// Declared before `process`, so that the disk is thawed before the process is killed.
    disk: Option<LoopDisk>,
    /// While this file exists, the node applies no entries.
    apply_pause: Option<PathBuf>,
    process: Option<Process>,
}

/// Where in the network the node's process runs.
#[derive(Debug)]
struct ProcessLocation {
    listen: Ipv4Addr,
    command_prefix: Vec<String>,
    pid: NodePid,
}

impl Node {
    /// Writes the configuration of a node whose data is in its own directory below `dir`. Does not
    /// start the node.
    pub fn prepare(name: &str, dir: &Path) -> anyhow::Result<Self> {
        Self::prepare_at(NetworkLocation::loopback()?, name, dir, "*", "")
    }

    /// Like [`Node::prepare`], at a given network location. `reach` selects the segments that the
    /// node can reach, and `extra_toml` is appended to its configuration.
    pub fn prepare_at(
        location: NetworkLocation,
        name: &str,
        dir: &Path,
        reach: &str,
        extra_toml: &str,
    ) -> anyhow::Result<Self> {
        let mut node = Self::from_existing_config(location, name, dir)?;
        reach.clone_into(&mut node.reach);
        std::fs::write(&node.config, node.config_text(&dir.join(name), extra_toml))?;
        Ok(node)
    }

    /// Creates a node from the existing configuration file `NAME.toml` in `dir`.
    pub fn from_existing_config(
        location: NetworkLocation,
        name: &str,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let NetworkLocation {
            first: grpc,
            second: http,
            listen,
            peers,
            command_prefix,
            pid,
        } = location;
        let client = Client::new(grpc.address(), http.address())?;
        Ok(Self {
            name: name.to_owned(),
            grpc,
            http,
            peers,
            client,
            location: ProcessLocation {
                listen,
                command_prefix,
                pid,
            },
            clock: None,
            environment: Vec::new(),
            reach: "*".to_owned(),
            config: dir.join(format!("{name}.toml")),
            log: dir.join(format!("{name}.log")),
            program: None,
            disk: None,
            apply_pause: None,
            process: None,
        })
    }

    /// Sets the binary for the node's next start. `None` selects the binary under test.
    pub fn set_program(&mut self, program: Option<&Path>) {
        self.program = program.map(Path::to_path_buf);
    }

    /// Returns whether the node uses a binary other than the one under test.
    pub fn runs_other_program(&self) -> bool {
        self.program.is_some()
    }

    /// Gives the node a clock that the test can skew. Call this before starting the node.
    pub fn enable_clock_skew(&mut self) -> anyhow::Result<()> {
        self.clock = Some(ClockFile::create(self.config.with_extension("clock"))?);
        Ok(())
    }

    /// Puts the data directory on a separate file system that the test can freeze. Call this before
    /// starting the node.
    pub fn use_loop_disk(&mut self) -> anyhow::Result<()> {
        let default_dir = format!("{:?}", self.data_dir());
        self.disk = Some(LoopDisk::mount(&self.config.with_extension("disk"))?);
        let text = std::fs::read_to_string(&self.config)?.replacen(
            &default_dir,
            &format!("{:?}", self.data_dir()),
            1,
        );
        Ok(std::fs::write(&self.config, text)?)
    }

    /// Blocks or unblocks all writes to the data directory.
    pub fn set_disk_hung(&mut self, hung: bool) -> anyhow::Result<()> {
        match &mut self.disk {
            Some(disk) => disk.set_frozen(hung),
            None if hung => bail!(
                "{} has no separate disk: use `Setup::with_partial_faults`",
                self.name
            ),
            None => Ok(()),
        }
    }

    /// Allows the test to pause the node's state machine. Call this before starting the node.
    pub fn allow_apply_pause(&mut self) {
        let file = self.config.with_extension("apply-paused");
        self.set_environment("LABKEEPER_APPLY_PAUSE_FILE", &file.display().to_string());
        self.apply_pause = Some(file);
    }

    fn hang_dir(&self) -> PathBuf {
        self.config.with_extension("hung")
    }

    /// Allows the test to make the host's services hang. Call this before starting the node.
    pub fn allow_service_hangs(&mut self) -> anyhow::Result<()> {
        let dir = self.hang_dir();
        self.set_environment("LABKEEPER_HANG_DIR", &dir.display().to_string());
        Ok(std::fs::create_dir_all(dir)?)
    }

    /// Returns whether one of [`HOST_SERVICES`] hangs.
    pub fn is_service_hung(&self, service: &str) -> bool {
        self.hang_dir().join(service).exists()
    }

    /// Makes these services hang, and repairs the others.
    pub fn set_hung_services(&self, hung: &[&str]) -> anyhow::Result<()> {
        for service in HOST_SERVICES {
            let file = self.hang_dir().join(service);
            if hung.contains(&service) {
                std::fs::write(file, "")
                    .context("services cannot hang: use `Setup::with_partial_faults`")?;
            } else if file.exists() {
                std::fs::remove_file(file)?;
            }
        }
        Ok(())
    }

    /// Pauses or resumes applying log entries.
    pub fn set_apply_paused(&self, paused: bool) -> anyhow::Result<()> {
        match &self.apply_pause {
            Some(file) if paused => Ok(std::fs::write(file, "")?),
            Some(file) if file.exists() => Ok(std::fs::remove_file(file)?),
            None if paused => bail!(
                "{} cannot be paused: use `Setup::with_partial_faults`",
                self.name
            ),
            _ => Ok(()),
        }
    }

    /// Adds a line to the `[node]` table of the configuration. Call this before starting the node.
    pub fn add_key(&self, line: &str) -> anyhow::Result<()> {
        self.add_to_table("node", line)
    }

    /// Adds lines to any existing table of the configuration.
    pub fn add_to_table(&self, table: &str, lines: &str) -> anyhow::Result<()> {
        let header = format!("[{table}]\n");
        let text = std::fs::read_to_string(&self.config)?.replacen(
            &header,
            &format!("{header}{lines}\n"),
            1,
        );
        Ok(std::fs::write(&self.config, text)?)
    }

    /// Adds an environment variable for all later starts.
    pub fn set_environment(&mut self, key: &str, value: &str) {
        self.environment.push((key.to_owned(), value.to_owned()));
    }

    /// Returns the node's skewable clock.
    pub fn clock(&mut self) -> anyhow::Result<&mut ClockFile> {
        self.clock
            .as_mut()
            .with_context(|| format!("{} has no skewable clock", self.name))
    }

    /// Returns a node.toml for this node with the given data directory, followed by `extra_toml`.
    pub fn config_text(&self, data_dir: &Path, extra_toml: &str) -> String {
        let name = &self.name;
        let reach = &self.reach;
        let listen = self.location.listen;
        let peers = self.peers;
        let grpc = self.grpc.address();
        let http = self.http.address();
        let advertise = if peers == SocketAddr::from((listen, grpc.port())) {
            String::new()
        } else {
            format!("\n[advertise]\ngrpc = \"{peers}\"\nhttp = \"http://{http}\"\n")
        };
        format!(
            "[node]\nname = {name:?}\ndata_dir = {data_dir:?}\nreach = [{reach:?}]\n\n\
             [listen]\ngrpc = \"{listen}:{}\"\nhttp = \"{listen}:{}\"\n{advertise}{extra_toml}",
            grpc.port(),
            http.port()
        )
    }

    /// Returns the path of the configuration file. A test may rewrite it before a start.
    pub fn config(&self) -> &Path {
        &self.config
    }

    /// Returns the command prefix that runs a program in the node's network namespace.
    pub fn command_prefix(&self) -> &[String] {
        &self.location.command_prefix
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.disk.as_ref().map_or_else(
            || self.config.with_extension(""),
            |disk| disk.path().join("data"),
        )
    }

    /// Returns the path of `admin.sock`. Any process that can open it has admin permissions.
    pub fn admin_sock(&self) -> PathBuf {
        self.data_dir().join("admin.sock")
    }

    /// Starts the node and waits until it responds.
    pub async fn start(&mut self) -> anyhow::Result<()> {
        self.launch()?;
        self.wait_responding().await
    }

    /// Starts the node without waiting, for example when it is expected to fail.
    pub fn launch(&mut self) -> anyhow::Result<()> {
        let config = self.config.display().to_string();
        let environment: Vec<_> = self
            .clock
            .iter()
            .map(ClockFile::env_var)
            .chain(self.environment.iter().cloned())
            .collect();
        let program = self.program.clone().map_or_else(program, Ok)?;
        let process = Process::start_with_prefix(
            &self.name,
            &self.location.command_prefix,
            &program,
            &["node", "--config", &config],
            &environment,
            &self.log,
        )?;
        self.location.pid.set(process.id());
        self.process = Some(process);
        Ok(())
    }

    /// Waits until the node responds.
    pub async fn wait_responding(&mut self) -> anyhow::Result<()> {
        let client = self.client.clone();
        let name = self.name.clone();
        let process = std::cell::RefCell::new(self.process()?);
        wait::until(&format!("{name} to respond"), wait::SOON, || async {
            client
                .ping()
                .await
                .with_context(|| match process.borrow_mut().ensure_running() {
                    Ok(()) => "the node is running but does not respond".to_owned(),
                    Err(ended) => ended.to_string(),
                })
        })
        .await
    }

    /// Kills the node with SIGKILL and waits until it has exited.
    pub fn kill9(&mut self) -> anyhow::Result<()> {
        // A process that is blocked on a frozen file system cannot exit.
        self.set_disk_hung(false)?;
        self.process
            .take()
            .with_context(|| format!("{} is not running", self.name))?
            .kill9()
    }

    /// Shuts the node down gracefully and waits until it has exited.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        let mut process = self
            .process
            .take()
            .with_context(|| format!("{} is not running", self.name))?;
        process.signal(Signal::TERM)?;
        let status = process.wait_for_exit(wait::SOON).await?;
        if !status.success() {
            bail!(
                "{} stopped with {status}\n{}",
                self.name,
                process.log_tail(30)
            );
        }
        Ok(())
    }

    /// Suspends the node with SIGSTOP and waits until it has stopped. It keeps its memory, its
    /// sockets and its view of the cluster.
    pub fn pause(&mut self) -> anyhow::Result<()> {
        // A thread that is blocked on a frozen file system cannot stop until that is thawed.
        if self.disk.as_ref().is_some_and(LoopDisk::is_frozen) {
            return self.process()?.signal(Signal::STOP);
        }
        self.process()?.freeze()
    }

    /// Resumes a suspended node.
    pub fn resume(&mut self) -> anyhow::Result<()> {
        self.process()?.signal(Signal::CONT)
    }

    /// Returns whether the node was started and has not been killed or stopped since.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the node's process.
    pub fn process(&mut self) -> anyhow::Result<&mut Process> {
        self.process
            .as_mut()
            .with_context(|| format!("{} is not running", self.name))
    }

    /// Returns the node's complete log, across all restarts.
    pub fn log(&self) -> String {
        std::fs::read(&self.log)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    /// Waits until the node's log contains `text`.
    pub async fn wait_for_log(&self, text: &str) -> anyhow::Result<()> {
        let check = || async {
            self.log()
                .contains(text)
                .then_some(())
                .with_context(|| self.log())
        };
        wait::until(
            &format!("{text:?} in the log of {}", self.name),
            wait::SOON,
            check,
        )
        .await
    }
}
