//! A full disk stops the node with a specific error code. Acknowledged commands are still there
//! once the disk has free space again.

use crate::harness::{Node, TEST_TIMEOUT, apply_site, setpoint_command, setpoint_value};
use labkeeper_model::{ErrorCode, Value};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::Instant;

/// A small tmpfs that is mounted at a path.
struct SmallDisk<'a>(&'a Path);

impl<'a> SmallDisk<'a> {
    fn mount(at: &'a Path, size: &str) -> Option<Self> {
        let options = format!("size={size}");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
            .arg(at)
            .output()
            .ok()?;
        mounted.status.success().then_some(Self(at))
    }

    fn grow(&self, size: &str) {
        let options = format!("remount,size={size}");
        let grown = Command::new("mount")
            .args(["-o", &options])
            .arg(self.0)
            .status()
            .expect("mount");
        assert!(grown.success());
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        // Unmount lazily, because a thread of a killed node may still have a file open.
        let _ = Command::new("umount").arg("-l").arg(self.0).status();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_stops_the_node_and_loses_nothing() {
    let mount_point = tempfile::tempdir().expect("a directory");
    let Some(disk) = SmallDisk::mount(mount_point.path(), "4m") else {
        crate::skip::unsupported("mounting a small file system needs root");
        return;
    };
    let dir = || TempDir::with_prefix_in("node", mount_point.path()).expect("free disk space");
    let node = Node::start_with("a", dir(), None, |_| {}).await;
    node.cluster.initialize(node.info()).await.expect("a site");
    apply_site(&node.cluster).await;
    let mut acknowledged = 0;
    let deadline = Instant::now() + TEST_TIMEOUT;
    let fault = loop {
        let proposal = node.cluster.propose(
            large_setpoint(acknowledged + 1),
            Instant::now() + Duration::from_secs(5),
        );
        tokio::select! {
            fault = node.cluster.fatal() => break fault,
            outcome = proposal => match outcome {
                Ok(_) => acknowledged += 1,
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            },
        }
    };
    assert_eq!(fault.code, ErrorCode::DiskFull, "{fault}");
    assert!(acknowledged > 10, "full after {acknowledged}");

    disk.grow("64m");
    let (dir, address) = node.kill();
    let node = Node::start_with("a", dir, Some(address), |_| {}).await;
    tokio::time::timeout(TEST_TIMEOUT, node.cluster.wait_until_recovered())
        .await
        .expect("recovery");
    let Some(Value::F64(recovered)) = setpoint_value(&node.cluster) else {
        panic!("no setpoint")
    };
    // One more command may have been written without being acknowledged.
    assert!(
        recovered >= f64::from(acknowledged),
        "{acknowledged} were acknowledged, the last is {recovered}"
    );
    assert_eq!(
        node.cluster.read(|m| m.recent_commands().count()) as u64,
        recovered as u64
    );
    node.kill();
}

/// Returns a setpoint command with a long reason, so that the disk fills faster.
fn large_setpoint(number: u32) -> labkeeper_machine::LogCommand {
    let mut command = setpoint_command(number.into());
    if let labkeeper_machine::LogCommand::Request(request) = &mut command {
        request.origin.reason = "x".repeat(450);
    }
    command
}
