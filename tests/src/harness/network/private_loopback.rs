//! Gives a test its own loopback interface, for stored data that contains fixed port numbers.
//!
//! The test's thread moves into an empty network namespace, and so does every socket that it opens
//! and every process that it starts. Without root, the test uses the host's loopback, and such
//! tests take turns.

use super::namespaces::{NetNamespace, allowed};
use anyhow::Context as _;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::os::fd::AsFd as _;
use std::path::Path;

/// Keeps the current thread in a private network namespace until it is dropped. Needs a
/// single-threaded runtime, which is the default in tests.
#[derive(Debug)]
pub struct PrivateLoopback {
    /// The host's network namespace, to return to on drop.
    host_namespace: Option<File>,
    /// A lock that keeps other tests away from the fixed ports of the host's loopback.
    _turn: Option<File>,
}

impl PrivateLoopback {
    /// Moves the current thread into a new namespace. A log is written to `dir`.
    pub async fn enter(dir: &Path) -> anyhow::Result<Self> {
        if let Err(error) = allowed() {
            println!("using the host's own ports: {error:#}");
            let turn = File::open(crate::repo::root().join("tests/released"))?;
            turn.lock().context("waiting for the fixed ports")?;
            return Ok(Self {
                host_namespace: None,
                _turn: Some(turn),
            });
        }
        let host_namespace = File::open("/proc/thread-self/ns/net")?;
        // The holder process keeps the namespace alive until this thread has entered it.
        let namespace = NetNamespace::open("alone", dir).await?;
        namespace.ip("link set dev lo up\n")?;
        enter(&File::open(format!("/proc/{}/ns/net", namespace.pid()))?)?;
        Ok(Self {
            host_namespace: Some(host_namespace),
            _turn: None,
        })
    }
}

impl Drop for PrivateLoopback {
    fn drop(&mut self) {
        if let Some(host_namespace) = &self.host_namespace {
            // The thread came from this namespace, so this should not fail. If it does, the next
            // test on the thread fails and shows why.
            let _ = enter(host_namespace);
        }
    }
}

fn enter(namespace: &File) -> anyhow::Result<()> {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
        .context("entering a network namespace")
}
