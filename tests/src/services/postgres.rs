//! Runs a private PostgreSQL server on loopback.
//!
//! PostgreSQL refuses to run as root, so root runs it as the user `postgres`.

use crate::harness::ports::Port;
use crate::harness::process::Process;
use crate::harness::wait;
use anyhow::{Context as _, ensure};
use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

/// The database user.
pub const USER: &str = "lab";
/// The name of the database.
pub const DATABASE: &str = "history";
/// The password. It contains a colon, which password files must escape.
pub const PASSWORD: &str = "s3cret:word";

/// A server process, killed on drop.
pub struct Postgres {
    folder: TempDir,
    port: Port,
    process: Option<Process>,
}

impl Postgres {
    /// Creates a database and starts the server.
    pub async fn start() -> anyhow::Result<Self> {
        let folder = TempDir::with_prefix("labkeeper-postgres-")?;
        let mut server = Self {
            folder,
            port: Port::reserve()?,
            process: None,
        };
        let password = server.folder.path().join("password");
        std::fs::write(&password, PASSWORD)?;
        if rustix::process::getuid().is_root() {
            run(Command::new("chown")
                .args(["-R", "postgres"])
                .arg(server.folder.path()))?;
        }
        let argv = server_command(&program("initdb")?);
        let data = server.data_dir();
        let password = format!("--pwfile={}", password.display());
        let options = [
            "--username",
            USER,
            "--auth=scram-sha-256",
            &password,
            "--no-sync",
            "--encoding=UTF8",
            "--locale=C",
            "--pgdata",
            &data,
        ];
        run(Command::new(&argv[0]).args(&argv[1..]).args(options))?;
        server.launch().await?;
        server.query_in("postgres", &format!("create database {DATABASE}"))?;
        Ok(server)
    }

    /// Starts or restarts the server.
    pub async fn launch(&mut self) -> anyhow::Result<()> {
        let argv = server_command(&program("postgres")?);
        let data = self.data_dir();
        let port = self.port.address().port().to_string();
        let settings = [
            "-c",
            "listen_addresses=127.0.0.1",
            "-c",
            "unix_socket_directories=",
            "-c",
            "fsync=off",
        ];
        let args: Vec<&str> = argv[1..]
            .iter()
            .map(String::as_str)
            .chain(["-D", &data, "-p", &port])
            .chain(settings)
            .collect();
        self.process = Some(Process::start(
            "postgres",
            Path::new(&argv[0]),
            &args,
            &self.folder.path().join("log"),
        )?);
        wait::until("PostgreSQL to respond", wait::SOON, || async {
            self.query_in("postgres", "select 1").map(drop)
        })
        .await
    }

    /// Turns on TLS with a self-signed certificate for 127.0.0.1, and returns the certificate's
    /// path.
    pub fn enable_tls(&self) -> anyhow::Result<PathBuf> {
        let self_signed = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()])?;
        let data = PathBuf::from(self.data_dir());
        let owner = std::fs::metadata(&data)?.uid();
        for (name, text) in [
            ("server.crt", self_signed.cert.pem()),
            ("server.key", self_signed.signing_key.serialize_pem()),
        ] {
            let path = data.join(name);
            std::fs::write(&path, text)?;
            std::fs::set_permissions(&path, Permissions::from_mode(0o600))?;
            std::os::unix::fs::chown(&path, Some(owner), None)?;
        }
        self.query("alter system set ssl = on")?;
        self.query("select pg_reload_conf()")?;
        Ok(data.join("server.crt"))
    }

    /// Kills the server with SIGKILL, to simulate a host crash.
    pub fn kill9(&mut self) -> anyhow::Result<()> {
        self.process
            .take()
            .context("PostgreSQL is not running")?
            .kill9()
    }

    /// Returns the URL of the database, without the password.
    pub fn url(&self) -> String {
        format!("postgresql://{USER}@{}/{DATABASE}", self.port.address())
    }

    /// Runs a query and returns its rows, with fields separated by `|`.
    pub fn query(&self, sql: &str) -> anyhow::Result<Vec<String>> {
        self.query_in(DATABASE, sql)
    }

    fn query_in(&self, database: &str, sql: &str) -> anyhow::Result<Vec<String>> {
        let url = format!("postgresql://{USER}@{}/{database}", self.port.address());
        let output = run(Command::new(program("psql")?)
            .env("PGPASSWORD", PASSWORD)
            .args(["-X", "-A", "-t", "-d", &url, "-c", sql]))?;
        Ok(String::from_utf8(output.stdout)?
            .lines()
            .map(str::to_owned)
            .collect())
    }

    fn data_dir(&self) -> String {
        self.folder.path().join("data").display().to_string()
    }
}

/// Returns the path of program `name`: the newest version in Debian's folder, or else the one on
/// the `PATH`.
fn program(name: &str) -> anyhow::Result<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten();
    let newest = versions
        .filter_map(|version| Some(version.ok()?.path().join("bin").join(name)))
        .filter(|path| path.exists())
        .max();
    if let Some(newest) = newest {
        return Ok(newest);
    }

    let search_path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&search_path)
        .map(|dir| dir.join(name))
        .find(|path| path.is_file())
        .with_context(|| format!("{name} is not installed (package postgresql)"))
}

fn server_command(program: &Path) -> Vec<String> {
    let program = program.display().to_string();
    if !rustix::process::getuid().is_root() {
        return vec![program];
    }
    // Changing the user clears the parent-death signal, so it has to be set again.
    [
        "setpriv",
        "--reuid=postgres",
        "--regid=postgres",
        "--clear-groups",
        "--pdeathsig=KILL",
        &program,
    ]
    .map(str::to_owned)
    .to_vec()
}

fn run(command: &mut Command) -> anyhow::Result<Output> {
    let output = command
        .current_dir("/")
        .output()
        .with_context(|| format!("{command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output)
}
