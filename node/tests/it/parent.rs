//! Tests that a child process of `labkeeper demo` exits with its parent, however the parent exits.
//! No orphan may keep holding ports or controlling devices.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

const PROGRAM: &str = env!("CARGO_BIN_EXE_labkeeper");
/// The kernel kills the child within milliseconds. The margin is for a busy host.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

fn empty_site(dir: &Path) -> String {
    let file = dir.join("site.toml");
    std::fs::write(&file, "[site]\nname = \"nothing\"\n").expect("a site file");
    file.display().to_string()
}

#[test]
fn child_exits_when_its_parent_is_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    // The shell is the parent. It passes its own process id to the child, and waits for it.
    let script = format!(
        "'{PROGRAM}' sim --json --site '{}' --end-with $$ & wait",
        empty_site(dir.path())
    );
    let mut shell = Command::new("sh")
        .args(["-c", &script])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("a shell");
    let mut output = BufReader::new(shell.stdout.take().expect("a pipe"));
    let mut first_line = String::new();
    output.read_line(&mut first_line).expect("a line");
    assert_eq!(first_line, "[]\n", "the simulation runs, with no devices");
    shell.kill().expect("SIGKILL");
    shell.wait().expect("it is gone");
    // Only the child holds the write end of the pipe, so the pipe closes when the child exits.
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(output.read_to_end(&mut Vec::new())));
    assert!(
        receiver.recv_timeout(EXIT_TIMEOUT).is_ok(),
        "the child outlived its parent"
    );
}

#[test]
fn child_does_not_start_if_its_parent_has_exited() {
    let dir = tempfile::tempdir().expect("a directory");
    // Process 0 is never the parent here.
    let sim = Command::new(PROGRAM)
        .args(["sim", "--site", &empty_site(dir.path()), "--end-with", "0"])
        .output()
        .expect("it runs");
    assert_eq!(sim.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&sim.stderr).contains("the parent process 0 has exited"),
        "{sim:?}"
    );
}
