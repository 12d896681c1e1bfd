//! Support for tests against released versions. This build must open the data that they stored, and
//! interoperate with their binaries.
//!
//! `tests/released/VERSION` holds the data of a version, and [`StoredSite::reopen`] starts this
//! build on it. The binaries are not part of the repository. `make released` builds them into
//! `target/released`, where [`Release::program`] finds them.

use crate::harness::cli::Program;
use crate::harness::cluster::Cluster;
use crate::harness::lab::{Lab, node_name};
use crate::harness::network::{NetworkLocation, PrivateLoopback};
use crate::harness::node::Node;
use crate::harness::plant::Plant;
use crate::repo::root;
use anyhow::{Context as _, ensure};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

/// The demo's ports: gRPC and HTTP of the first node, and the plant's control port.
const PORTS: (u16, u16, u16) = (7600, 7680, 7699);

/// The newest feature level of this build.
pub const NEWEST_LEVEL: u32 = 6;

/// A released version.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    /// The version number.
    pub version: &'static str,
    /// The newest feature level that it supports.
    pub level: u32,
    /// The environment variable that overrides the path of its binary.
    variable: &'static str,
}

/// Version 0.1.0.
pub const V0_1: Release = Release {
    version: "0.1.0",
    level: 1,
    variable: "LABKEEPER_RELEASED",
};
/// Version 0.2.0.
pub const V0_2: Release = Release {
    version: "0.2.0",
    level: 2,
    variable: "LABKEEPER_RELEASED_0_2",
};
/// Version 0.3.0.
pub const V0_3: Release = Release {
    version: "0.3.0",
    level: 3,
    variable: "LABKEEPER_RELEASED_0_3",
};
/// Version 0.4.0.
pub const V0_4: Release = Release {
    version: "0.4.0",
    level: 4,
    variable: "LABKEEPER_RELEASED_0_4",
};
/// Version 0.5.0.
pub const V0_5: Release = Release {
    version: "0.5.0",
    level: 5,
    variable: "LABKEEPER_RELEASED_0_5",
};

impl Release {
    /// Returns the folder with the release's data and recorded interfaces.
    pub fn folder(self) -> PathBuf {
        root().join("tests/released").join(self.version)
    }

    /// Returns the release's binary. If there is none, prints that the test is skipped, bypassing
    /// the test runner's output capture.
    pub fn program(self) -> Option<PathBuf> {
        let Self {
            version, variable, ..
        } = self;
        let built = root().join(format!("target/released/labkeeper-{version}"));
        let path = std::env::var_os(variable)
            .map(PathBuf::from)
            .or_else(|| built.exists().then_some(built));
        if path.is_none() {
            crate::skip::missing(format_args!(
                "it needs the program of version {version}; run `make released`"
            ));
        }
        path
    }
}

/// A site of three nodes that a release wrote. All nodes were killed at once.
#[derive(Clone, Copy, Debug)]
pub struct StoredSite {
    release: Release,
    /// Unpacked in this order into one folder.
    archives: &'static [&'static str],
    /// When the nodes were killed. Their clocks continue from here, so no token, shelve or
    /// retention period ever expires in a test.
    ended_unix_ms: i64,
    /// The registers of simulated devices at that time: port, first register, words.
    devices: &'static [(u16, u16, &'static [u16])],
}

/// The site of 0.1.0, without authentication. It was stopped on 2026-12-17 at 18:22:57.1 UTC.
pub const SITE_0_1: StoredSite = StoredSite {
    release: V0_1,
    archives: &["demo.tar.xz"],
    ended_unix_ms: 1_797_531_777_100,
    // Supply 1's trip, chiller 2's setpoint (17.5) and the magnet's current (4.015808136).
    devices: &[
        (7705, 20, &[1]),
        (7701, 10, &[0x418c, 0x0000]),
        (7704, 0, &[0x4010, 0x1030, 0x020c, 0x85dc]),
    ],
};

/// The site of 0.2.0, with authentication. It was stopped on 2026-12-26 at 02:21:10.5 UTC. Its log
/// has no snapshot.
pub const SITE_0_2: StoredSite = StoredSite {
    release: V0_2,
    archives: &["site.tar.xz"],
    ended_unix_ms: 1_798_251_670_500,
    // Supply 1's trip, chiller 1's setpoint (12.5), the magnet's current (4.006037366) and the
    // furnace's first setpoint (250).
    devices: &[
        (7705, 20, &[1]),
        (7700, 10, &[0x4148, 0x0000]),
        (7704, 0, &[0x4010, 0x062e, 0xa8c6, 0x188f]),
        (7702, 0, &[0x0000, 0x437a]),
    ],
};

/// The same site three minutes later, after 0.2.0 wrote a snapshot and purged the start of its log.
pub const SNAPSHOT_0_2: StoredSite = StoredSite {
    archives: &["site.tar.xz", "snapshot.tar.xz"],
    ended_unix_ms: 1_798_251_842_400,
    ..SITE_0_2
};

/// The site of 0.2.0 after its upgrade to 0.3.0 and level 3. It was stopped on 2026-12-29 at
/// 07:00:18.5 UTC. Its log has no snapshot.
pub const SITE_0_3: StoredSite = StoredSite {
    release: V0_3,
    archives: &["site.tar.xz"],
    ended_unix_ms: 1_798_527_618_500,
    // Chiller 1's setpoint (12.5) and the furnace's first two setpoints (250 and 40).
    devices: &[
        (7700, 10, &[0x4148, 0x0000]),
        (7702, 0, &[0x0000, 0x437a, 0x0000, 0x4220]),
    ],
};

/// The same site three minutes later, after 0.3.0 wrote a snapshot.
pub const SNAPSHOT_0_3: StoredSite = StoredSite {
    archives: &["site.tar.xz", "snapshot.tar.xz"],
    ended_unix_ms: 1_798_527_804_200,
    ..SITE_0_3
};

/// The site of 0.3.0 after its upgrade to 0.4.0 and level 4. It was stopped on 2027-01-01 at
/// 21:01:11 UTC. Its log has no snapshot. The code of its program and its actor is not installed.
pub const SITE_0_4: StoredSite = StoredSite {
    release: V0_4,
    archives: &["site.tar.xz"],
    ended_unix_ms: 1_798_837_271_000,
    // Chiller 1's setpoint (12.5) and the furnace's first two setpoints (250 and 42).
    devices: &[
        (7700, 10, &[0x4148, 0x0000]),
        (7702, 0, &[0x0000, 0x437a, 0x0000, 0x4228]),
    ],
};

/// The same site four minutes later, with a login provider, a paired host, an audit archive and a
/// snapshot.
pub const SNAPSHOT_0_4: StoredSite = StoredSite {
    archives: &["site.tar.xz", "snapshot.tar.xz"],
    ended_unix_ms: 1_798_837_525_200,
    ..SITE_0_4
};

/// The site of 0.4.0 after its upgrade to 0.5.0 and level 5. It was stopped on 2027-01-04 at
/// 16:39:00 UTC. Its log has no snapshot. The code of its programs and its actor is not installed.
pub const SITE_0_5: StoredSite = StoredSite {
    release: V0_5,
    archives: &["site.tar.xz"],
    ended_unix_ms: 1_799_080_740_000,
    // Chiller 1's setpoint (13).
    devices: &[(7700, 10, &[0x4150, 0x0000])],
};

/// The same site later, with a snapshot, an audit archive, and imports that have expired to hourly
/// rollups. Its archive is complete, because another one could not delete the expired files.
pub const SNAPSHOT_0_5: StoredSite = StoredSite {
    archives: &["snapshot.tar.xz"],
    ended_unix_ms: 1_799_082_016_000,
    ..SITE_0_5
};

impl StoredSite {
    /// Returns the site after an hour without power, in which its devices lost their setpoints.
    #[must_use]
    pub const fn after_outage(self) -> Self {
        const HOUR_MS: i64 = 3_600_000;

        Self {
            ended_unix_ms: self.ended_unix_ms + HOUR_MS,
            devices: &[],
            ..self
        }
    }

    /// Unpacks the site and starts its devices in their last state. Does not start the nodes.
    pub async fn unpack(self) -> anyhow::Result<(PrivateLoopback, Cluster)> {
        let dir = TempDir::with_prefix("labkeeper-released-")?;
        let loopback = PrivateLoopback::enter(dir.path()).await?;
        for archive in self.archives {
            let archive = self.release.folder().join(archive);
            let unpacked = tokio::process::Command::new("tar")
                .arg("-xf")
                .arg(archive)
                .arg("-C")
                .arg(dir.path())
                .status()
                .await;
            ensure!(
                unpacked.context("starting tar")?.success(),
                "tar (with xz-utils) cannot unpack the released site"
            );
        }
        let site = dir.path().join("site.toml");
        let plant =
            Plant::start_at(NetworkLocation::fixed(PORTS.2, PORTS.2), &site, dir.path()).await?;
        for &(port, register, words) in self.devices {
            Plant::write_directly(([127, 0, 0, 1], port).into(), register, words).await?;
        }
        let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
        let mut nodes = Vec::new();
        for (n, port_offset) in (0..3).enumerate() {
            let mut node = Node::from_existing_config(
                NetworkLocation::fixed(PORTS.0 + port_offset, PORTS.1 + port_offset),
                &node_name(n),
                dir.path(),
            )?;
            // A lease that runs out on a busy host would add alarms and takeovers to the stored
            // state.
            std::fs::write(
                node.config(),
                std::fs::read_to_string(node.config())? + "\n[timing]\nlease = \"10s\"\n",
            )?;
            node.enable_clock_skew()?;
            node.clock()?.step(self.ended_unix_ms - now)?;
            node.clock()?.skew_entry_timestamps()?;
            // A site with authentication comes with a token.
            if let Ok(token) = std::fs::read_to_string(self.release.folder().join("operator.token"))
            {
                node.client = node
                    .client
                    .with_ca(&std::fs::read_to_string(
                        node.data_dir().join("keys/ca.crt"),
                    )?)?
                    .with_token(token.trim());
            }
            nodes.push(node);
        }
        let lab = Lab::from_toml(std::fs::read_to_string(&site)?);
        Ok((loopback, Cluster::assemble(nodes, plant, lab, None, dir)))
    }

    /// Unpacks the site and starts this build on it.
    pub async fn reopen(self) -> anyhow::Result<(PrivateLoopback, Cluster)> {
        let (loopback, mut cluster) = self.unpack().await?;
        cluster.nodes.iter_mut().try_for_each(Node::launch)?;
        for node in &mut cluster.nodes {
            node.wait_responding().await?;
        }
        Ok((loopback, cluster))
    }
}

/// Returns a command line for a stored site. It uses the same skewed clock as the nodes.
pub fn command_line(cluster: &mut Cluster) -> anyhow::Result<Program> {
    let environment = vec![cluster.nodes[0].clock()?.env_var()];
    Ok(Program {
        environment,
        ..Program::under_test()?
    })
}

/// Returns the binary of 0.1.0. See [`Release::program`].
pub fn program() -> Option<PathBuf> {
    V0_1.program()
}

/// Starts this build on the site of 0.1.0.
pub async fn reopen() -> anyhow::Result<(PrivateLoopback, Cluster)> {
    SITE_0_1.reopen().await
}
