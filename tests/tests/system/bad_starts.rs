//! Tests startup failures. The node exits at once with one line that gives the error code, the
//! location and the remedy, and it changes nothing.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::harness::cli;
use labkeeper_tests::harness::client::{lab_code, setpoint};
use labkeeper_tests::harness::cluster::join;
use labkeeper_tests::harness::lab::Lab;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::{Cluster, Node};
use prost::Message as _;
use std::net::TcpListener;
use std::path::Path;

/// Starts a node and checks that it exits with an error line that contains `code` and
/// `expected_text`. The exit status must be 1, or 2 if only a different binary can help. systemd
/// does not restart a node after status 2.
async fn expect_start_failure(
    node: &Node,
    data_dir: &Path,
    code: &str,
    expected_text: &str,
) -> anyhow::Result<()> {
    let exit_code = if code == "LAB1006" { 2 } else { 1 };
    std::fs::write(node.config(), node.config_text(data_dir, ""))?;
    let output = cli::run(
        "",
        &["node", "--config", &node.config().display().to_string()],
    )
    .await?
    .with_code(exit_code)?;
    let line = output
        .err
        .lines()
        .find(|line| line.contains(code))
        .with_context(|| format!("no {code}: {output:#?}"))?;
    ensure!(
        line.contains(expected_text) && line.contains("; "),
        "{code} lacks {expected_text:?} or a remedy: {line}"
    );
    ensure!(!output.err.contains("panicked"), "{}", output.err);
    Ok(())
}

#[tokio::test]
async fn data_directory_belongs_to_one_process_and_one_node() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let dir_in_use = cluster.nodes[0].data_dir();
    let other = Node::prepare("lab-x", cluster.dir())?;
    expect_start_failure(
        &other,
        &dir_in_use,
        "LAB1004",
        &dir_in_use.display().to_string(),
    )
    .await?;

    cluster.nodes[0].stop().await?;
    expect_start_failure(&other, &dir_in_use, "LAB1005", "lab-a").await?;
    // The original node finds its data unchanged.
    cluster.nodes[0].start().await?;
    cluster.wait_settled().await?;
    cluster.finish()
}

#[tokio::test]
async fn port_in_use_is_named_in_the_error() -> anyhow::Result<()> {
    let cluster = Cluster::uninitialised(1, Lab::empty()).await?;
    for key in ["grpc", "http"] {
        let node = Node::prepare(&format!("lab-{key}"), cluster.dir())?;
        let address = if key == "grpc" {
            node.grpc.address()
        } else {
            node.http.address()
        };
        let _listener = TcpListener::bind(address)?;
        expect_start_failure(&node, &node.data_dir(), "LAB1003", &format!("listen.{key}")).await?;
    }
    cluster.finish()
}

#[tokio::test]
async fn unusable_data_directory_is_rejected_with_the_reason() -> anyhow::Result<()> {
    let cluster = Cluster::uninitialised(1, Lab::empty()).await?;
    let node = Node::prepare("lab-x", cluster.dir())?;
    let file = cluster.dir().join("a-file");
    std::fs::write(&file, "not a directory")?;
    expect_start_failure(&node, &file, "LAB1010", "a-file").await?;
    expect_start_failure(
        &node,
        Path::new("/proc/labkeeper"),
        "LAB1010",
        "/proc/labkeeper",
    )
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn data_directory_of_a_newer_version_is_left_unchanged() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    cluster.nodes[0].stop().await?;
    let node = &cluster.nodes[0];
    let identity = node.data_dir().join("identity");
    let before = std::fs::read(&identity)?;
    // The file contains a four-byte checksum, followed by the record.
    let mut record = v1::DataDirRecord::decode(&before[4..])?;
    record.format = 999;
    let bytes = record.encode_to_vec();
    std::fs::write(
        &identity,
        [&crc32fast::hash(&bytes).to_le_bytes(), bytes.as_slice()].concat(),
    )?;
    expect_start_failure(node, &node.data_dir(), "LAB1006", "999").await?;
    std::fs::write(&identity, before)?;
    cluster.nodes[0].start().await?;
    cluster.wait_settled().await?;
    cluster.finish()
}

#[tokio::test]
async fn corrupt_data_directory_is_set_aside_and_the_cluster_continues() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let victim = cluster.follower().await?;
    cluster.nodes[victim].kill9()?;
    let data_dir = cluster.nodes[victim].data_dir();
    let damaged = corrupt_largest_file(&data_dir)?;
    expect_start_failure(
        &cluster.nodes[victim],
        &data_dir,
        "LAB1007",
        &data_dir.display().to_string(),
    )
    .await?;
    let is_preserved = std::fs::read_dir(cluster.dir())?
        .filter_map(Result::ok)
        .any(|entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            name.starts_with(&cluster.nodes[victim].name)
                && name != cluster.nodes[victim].name
                && entry.path().is_dir()
        });
    let moved_inside = std::fs::read_dir(&data_dir).is_ok_and(|mut dir| dir.next().is_some());
    assert!(
        is_preserved || moved_inside,
        "{damaged:?} was deleted instead of set aside"
    );

    let owner = (victim + 1) % 3;
    let segment = ["cryo", "furnace", "vacuum"][owner];
    let command = cluster
        .set(
            owner,
            setpoint(&format!("{segment}/bank-{segment}/gain"), Kind::Number(1.0)),
        )
        .await?;
    assert_eq!(command.revision, 1);

    // Follow the remedy: remove the old node, then join it as a new one.
    let name = cluster.nodes[victim].name.clone();
    cli::run(&cluster.endpoints(), &["cluster", "leave", &name])
        .await?
        .with_code(0)?;
    cluster.nodes[victim].start().await?;
    assert_eq!(
        join(
            &cluster.nodes[victim].client,
            &cluster.nodes[owner].grpc.address().to_string()
        )
        .await?,
        "voter"
    );
    cluster.wait_settled().await?;
    cluster.finish()
}

/// Corrupts every byte of the store's largest file, and returns that file's path.
fn corrupt_largest_file(data_dir: &Path) -> anyhow::Result<std::path::PathBuf> {
    let mut files: Vec<(u64, std::path::PathBuf)> = Vec::new();
    let mut dirs = vec![data_dir.to_path_buf()];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                dirs.push(entry.path());
            } else {
                files.push((entry.metadata()?.len(), entry.path()));
            }
        }
    }
    let (_, path) = files.into_iter().max().context("the store has no files")?;
    let mut bytes = std::fs::read(&path)?;
    bytes
        .iter_mut()
        .for_each(|byte| *byte = byte.wrapping_mul(31).wrapping_add(17));
    std::fs::write(&path, bytes)?;
    Ok(path)
}

#[tokio::test]
async fn join_with_a_duplicate_node_name_is_rejected() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let dir = cluster.dir().join("elsewhere");
    std::fs::create_dir(&dir)?;
    let mut duplicate = Node::prepare("lab-a", &dir)?;
    duplicate.start().await?;
    let to = cluster.nodes[0].grpc.address().to_string();
    let error = join(&duplicate.client, &to)
        .await
        .expect_err("the name is taken");
    let status = error.downcast_ref::<tonic::Status>().context("a status")?;
    assert_eq!(lab_code(status), "LAB4004", "{status}");
    assert_eq!(
        cluster.nodes[0].client.status().await?.nodes.len(),
        1,
        "the duplicate must not be added"
    );
    cluster.nodes[0].process()?.ensure_running()?;
    duplicate.process()?.ensure_no_panic()?;
    cluster.finish()
}

#[tokio::test]
async fn failed_join_reports_the_cause() -> anyhow::Result<()> {
    let cluster = Cluster::uninitialised(2, Lab::empty()).await?;
    let code = async |client: &labkeeper_tests::Client, to: &str| -> anyhow::Result<String> {
        let error = join(client, to).await.expect_err("the join must fail");
        Ok(lab_code(
            error.downcast_ref::<tonic::Status>().context("a status")?,
        ))
    };
    let a = &cluster.nodes[0];
    let b = &cluster.nodes[1];
    let unused_port = Port::reserve()?;
    let unused_address = unused_port.address().to_string();
    assert_eq!(
        code(&b.client, &unused_address).await?,
        "LAB4009",
        "nothing listens at the address"
    );
    assert_eq!(
        code(&b.client, &a.grpc.address().to_string()).await?,
        "LAB4002",
        "the target is not initialized"
    );
    assert_eq!(
        code(&b.client, "no address").await?,
        "LAB4009",
        "the address is invalid"
    );
    for node in [a, b] {
        node.client
            .cluster()
            .init_cluster(v1::InitClusterRequest {})
            .await?;
    }
    assert_eq!(
        code(&b.client, &a.grpc.address().to_string()).await?,
        "LAB4011",
        "the node already belongs to a site"
    );
    cluster.finish()
}

#[tokio::test]
async fn unreachable_seeds_are_logged_and_the_node_keeps_waiting() -> anyhow::Result<()> {
    let cluster = Cluster::uninitialised(1, Lab::empty()).await?;
    let mut node = Node::prepare("lab-x", cluster.dir())?;
    let unused_port = Port::reserve()?;
    let unused_address = unused_port.address();
    let config = node.config_text(
        &node.data_dir(),
        &format!("\n[cluster]\nseeds = [\"{unused_address}\"]\n"),
    );
    std::fs::write(node.config(), config)?;
    node.start().await?;
    node.wait_for_log("LAB1009").await?;
    assert!(
        node.log().contains(&unused_address.to_string()),
        "{}",
        node.log()
    );
    node.process()?.ensure_running()?;
    cluster.finish()
}
