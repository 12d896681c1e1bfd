//! Runs a private Mosquitto broker on loopback for one test. Mosquitto's command-line clients act
//! as the devices.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};

/// A test fails if it has to wait longer than this.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Broker {
    folder: TempDir,
    pub(crate) host: String,
    port: String,
    process: Option<Child>,
}

/// A running `mosquitto_sub`, and the messages that it receives.
pub(crate) struct Subscriber {
    lines: Lines<BufReader<ChildStdout>>,
    _process: Child,
}

/// Returns a command whose process is killed when the test exits, however it exits.
fn program(name: &str) -> Command {
    let mut command = Command::new("setpriv");
    let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap());
    command
        .args(["--pdeathsig", "KILL", name])
        .env("PATH", path)
        .kill_on_drop(true);
    command
}

impl Broker {
    /// Creates a broker without starting it. It has its own IP address, so that no other test takes
    /// its port while it is down.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let host = format!("127.18.83.{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let port = TcpListener::bind((host.as_str(), 0))
            .unwrap()
            .local_addr()
            .unwrap()
            .port()
            .to_string();
        Self {
            folder: TempDir::new().unwrap(),
            host,
            port,
            process: None,
        }
    }

    pub(crate) async fn start_anonymous() -> Self {
        let mut broker = Self::new();
        broker.start("allow_anonymous true").await;
        broker
    }

    /// Starts the broker with these configuration lines. File names in them are relative to the
    /// broker's folder.
    pub(crate) async fn start(&mut self, settings: &str) {
        // If started as root, Mosquitto would switch to a user that cannot read the folder.
        // `user root` has no effect for other users.
        let file = self.file(
            "conf",
            &format!(
                "user root\nlog_dest none\nlistener {} {}\n{settings}\n",
                self.port, self.host
            ),
        );
        self.process = Some(
            program("mosquitto")
                .arg("-c")
                .arg(file)
                .current_dir(&self.folder)
                .spawn()
                .unwrap(),
        );
        let until_listening = async {
            while tokio::net::TcpStream::connect(self.address())
                .await
                .is_err()
            {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(WAIT_TIMEOUT, until_listening)
            .await
            .expect("mosquitto should be listening (scripts/setup-system.sh installs it)");
    }

    pub(crate) async fn kill(&mut self) {
        self.process.take().unwrap().kill().await.unwrap();
    }

    pub(crate) fn freeze(&self) {
        let id = self
            .process
            .as_ref()
            .unwrap()
            .id()
            .unwrap()
            .try_into()
            .unwrap();
        rustix::process::kill_process(
            rustix::process::Pid::from_raw(id).unwrap(),
            rustix::process::Signal::STOP,
        )
        .unwrap();
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub(crate) fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Writes the file `passwords` with this one user.
    pub(crate) async fn set_user(&self, user: &str, password: &str) {
        let file = self.file("passwords", &format!("{user}:{password}\n"));
        assert!(
            program("mosquitto_passwd")
                .arg("-U")
                .arg(file)
                .status()
                .await
                .unwrap()
                .success()
        );
    }

    fn client(&self, name: &str) -> Command {
        let mut command = program(name);
        command.args(["-h", &self.host, "-p", &self.port, "-V", "5", "-q", "1"]);
        command
    }

    pub(crate) async fn publish(&self, topic: &str, payload: &str) {
        assert!(
            self.client("mosquitto_pub")
                .args(["-t", topic, "-m", payload])
                .status()
                .await
                .unwrap()
                .success()
        );
    }

    pub(crate) async fn publish_retained(&self, topic: &str, payload: &str) {
        assert!(
            self.client("mosquitto_pub")
                .args(["-r", "-t", topic, "-m", payload])
                .status()
                .await
                .unwrap()
                .success()
        );
    }

    /// Starts `mosquitto_sub` with these arguments, and waits until it has subscribed.
    pub(crate) async fn subscribe(&self, args: &[&str]) -> Subscriber {
        self.publish_retained("ready", "ready").await;
        let mut process = self
            .client("mosquitto_sub")
            .args(["-t", "ready"])
            .args(args)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut subscriber = Subscriber {
            lines: BufReader::new(process.stdout.take().unwrap()).lines(),
            _process: process,
        };
        assert!(subscriber.next().await.contains("ready"));
        subscriber
    }
}

impl Subscriber {
    pub(crate) async fn next(&mut self) -> String {
        timeout(WAIT_TIMEOUT, self.lines.next_line())
            .await
            .expect("a message should arrive in time")
            .unwrap()
            .unwrap()
    }
}
