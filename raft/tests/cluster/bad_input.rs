//! Bad input is rejected with an error code or ignored. It never causes a panic or a partial
//! change.

use crate::harness::{
    Node, TEST_TIMEOUT, propose, single_node_site, test_deadline, wait_for_snapshots,
};
use labkeeper_model::{ErrorCode, Name, NodeId};
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use labkeeper_proto::v1::raft_service_client::RaftServiceClient;
use labkeeper_proto::v1::snapshot_chunk::Kind;
use labkeeper_raft::network::SNAPSHOT_BYTES_MAX;
use labkeeper_raft::{Cluster, ClusterError, OpenError, Options};
use prost::Message as _;
use rand::{RngExt as _, SeedableRng as _};
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Request, Status};

async fn client(node: &Node) -> RaftServiceClient<Channel> {
    RaftServiceClient::connect(format!("http://{}", node.address))
        .await
        .expect("a connection")
}

/// Wraps a message in a request whose metadata names the given site and destination node.
fn addressed<T>(message: T, site: [u8; 16], to: u64) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("labkeeper-site", uuid_text(site).parse().expect("ascii"));
    request.metadata_mut().insert("labkeeper-to", to.into());
    request
}

fn code(status: &Status) -> Option<ErrorCode> {
    let error = v1::Error::decode(status.details()).ok()?;
    <(ErrorCode, String)>::try_from(error)
        .ok()
        .map(|(code, _)| code)
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_on_the_port_does_not_affect_the_node() {
    let node = single_node_site("a").await;
    crate::harness::apply_site(&node.cluster).await;
    let seed = 7;
    let mut rng = rand::rngs::StdRng::seed_from_u64(seed);
    for round in 0..60 {
        let mut stream = TcpStream::connect(&node.address)
            .await
            .expect("a connection");
        let mut bytes = match round % 3 {
            0 => vec![],
            1 => b"GET / HTTP/1.1\r\nhost: x\r\n\r\n".to_vec(),
            _ => b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        };
        bytes.extend((0..rng.random_range(0..4_000)).map(|_| rng.random::<u8>()));
        // The node may close the connection before everything is written.
        let _ = stream.write_all(&bytes).await;
        let _ = stream.shutdown().await;
        let mut response = vec![];
        let _ = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut response))
            .await
            .expect("the node closes the connection");
    }
    assert_eq!(node.cluster.status().leader, Some(NodeId(1)), "seed {seed}");
    propose(&node.cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_for_other_sites_or_nodes_are_refused() {
    let node = single_node_site("a").await;
    let site = node.cluster.identity().expect("a site").site_id;
    let mut client = client(&node).await;
    let refused = client
        .vote(v1::VoteRequest::default())
        .await
        .expect_err("no site");
    assert_eq!(code(&refused), Some(ErrorCode::OtherSite));
    let refused = client
        .vote(addressed(v1::VoteRequest::default(), [9; 16], 1))
        .await
        .expect_err("another site");
    assert_eq!(code(&refused), Some(ErrorCode::OtherSite));
    let refused = client
        .vote(addressed(v1::VoteRequest::default(), site, 2))
        .await
        .expect_err("another node");
    assert_eq!(code(&refused), Some(ErrorCode::UnknownNode));
    let empty = Node::start("b").await;
    let mut client = RaftServiceClient::connect(format!("http://{}", empty.address))
        .await
        .expect("a connection");
    let refused = client
        .vote(addressed(v1::VoteRequest::default(), site, 1))
        .await
        .expect_err("no site yet");
    assert_eq!(code(&refused), Some(ErrorCode::NotInitialised));
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_raft_messages_are_refused_and_change_nothing() {
    let node = single_node_site("a").await;
    let before = node.cluster.status();
    let site = node.cluster.identity().expect("a site").site_id;
    let mut client = client(&node).await;
    let refused = client
        .vote(addressed(v1::VoteRequest::default(), site, 1))
        .await
        .expect_err("no vote");
    assert_eq!(code(&refused), Some(ErrorCode::BadRequest));
    let refused = client
        .transfer(addressed(v1::TransferRequest::default(), site, 1))
        .await
        .expect_err("no sender");
    assert_eq!(code(&refused), Some(ErrorCode::BadRequest));

    let header = |bytes| {
        Kind::Header(v1::SnapshotHeader {
            vote: Some(v1::Vote {
                term: 1,
                node_id: 9,
                committed: true,
            }),
            meta: Some(v1::SnapshotMeta {
                last_log_id: None,
                membership: Some(v1::StoredMembership {
                    log_id: None,
                    membership: Some(v1::Membership::default()),
                }),
            }),
            bytes,
        })
    };
    let data = |n: usize| Kind::Data(vec![0; n].into());
    let snapshots = [
        (vec![], ErrorCode::BadRequest),
        (vec![data(3)], ErrorCode::BadRequest),
        (
            vec![Kind::Header(v1::SnapshotHeader::default())],
            ErrorCode::BadRequest,
        ),
        (vec![header(3), data(2)], ErrorCode::BadRequest),
        (vec![header(3), data(4)], ErrorCode::BadRequest),
        (vec![header(3), header(3)], ErrorCode::BadRequest),
        (vec![header(SNAPSHOT_BYTES_MAX + 1)], ErrorCode::TooLarge),
    ];
    for (kinds, expected) in snapshots {
        let chunks: Vec<_> = kinds
            .into_iter()
            .map(|kind| v1::SnapshotChunk { kind: Some(kind) })
            .collect();
        let description = format!("{:.120?}", chunks);
        let refused = client
            .install_snapshot(addressed(futures::stream::iter(chunks), site, 1))
            .await
            .expect_err("a malformed snapshot");
        assert_eq!(code(&refused), Some(expected), "{description}");
    }

    let malformed = v1::AppendRequest {
        vote: None,
        ..Default::default()
    };
    let mut responses = client
        .append(addressed(futures::stream::iter([malformed]), site, 1))
        .await
        .expect("a stream")
        .into_inner();
    let refused = responses.message().await.expect_err("no vote");
    assert_eq!(code(&refused), Some(ErrorCode::BadRequest));

    let after = node.cluster.status();
    assert_eq!(
        (after.term, after.leader, after.last_log),
        (before.term, before.leader, before.last_log)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_joins_are_refused_without_side_effects() {
    let one = single_node_site("a").await;
    let other = single_node_site("z").await;
    let second = Node::start("b").await;
    second.join(&one).await;
    let error = second
        .cluster
        .join(&other.address, second.info(), |_| {})
        .await
        .expect_err("the node already belongs to a site");
    assert_eq!(error.code(), ErrorCode::OtherSite);
    assert!(
        other.cluster.read(|m| m.nodes().len()) == 1,
        "the refused join must not add a node to the other site"
    );
    let empty = Node::start("c").await;
    let third = Node::start("d").await;
    let error = third
        .cluster
        .join(&empty.address, third.info(), |_| {})
        .await
        .expect_err("the seed node has no site");
    assert_eq!(error.code(), ErrorCode::NotInitialised);
    let error = third
        .cluster
        .join("127.0.0.1:1", third.info(), |_| {})
        .await
        .expect_err("nothing listens at this address");
    assert!(
        matches!(error, ClusterError::Unreachable { .. }),
        "{error:?}"
    );
    let error = third
        .cluster
        .join("not an address", third.info(), |_| {})
        .await
        .expect_err("the address is invalid");
    assert_eq!(error.code(), ErrorCode::NodeUnreachable);
    assert_eq!(third.cluster.identity(), None);
    let duplicate = Node::start("b").await;
    let error = duplicate
        .cluster
        .join(&one.address, duplicate.info(), |_| {})
        .await
        .expect_err("the name is taken");
    assert_eq!(error.code(), ErrorCode::DuplicateNodeName);
    assert_eq!(duplicate.cluster.identity(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_directory_in_use_is_refused() {
    let node = single_node_site("a").await;
    let options = Options::new(node.dir.path(), Name::new("a").expect("a name"));
    let error = Cluster::open(options)
        .await
        .err()
        .expect("the directory is in use");
    assert_eq!(error.code(), ErrorCode::DataDirInUse);
    crate::harness::apply_site(&node.cluster).await;
    propose(&node.cluster, 1).await;
}

/// Changes the data directory of a stopped node, and returns the error from opening it.
async fn open_error_after(change: impl FnOnce(&Path)) -> (TempDir, Options, OpenError) {
    let frequent_snapshots = |options: &mut Options| {
        options.snapshot_every = 60;
        options.snapshot_keep = 10;
    };
    let node = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        frequent_snapshots,
    )
    .await;
    node.cluster.initialize(node.info()).await.expect("a site");
    crate::harness::apply_site(&node.cluster).await;
    for number in 1..=200 {
        propose(&node.cluster, number).await;
    }
    wait_for_snapshots(&node).await;
    node.cluster.shutdown().await;
    let (dir, _) = node.kill();
    change(dir.path());
    let options = Options::new(dir.path(), Name::new("a").expect("a name"));
    let deadline = test_deadline();
    let error = loop {
        match Cluster::open(options.clone()).await {
            Ok(_) => panic!("the damage was not detected"),
            // The killed node releases its files shortly.
            Err(OpenError::InUse { .. } | OpenError::Unusable { .. })
                if tokio::time::Instant::now() < deadline =>
            {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
            Err(error) => break error,
        }
    };
    (dir, options, error)
}

/// Corrupts a node's data directory, checks that its contents are moved aside, and returns the
/// error from opening it.
async fn open_corrupted(corrupt: impl FnOnce(&Path)) -> OpenError {
    let (_dir, options, error) = open_error_after(corrupt).await;
    let OpenError::Corrupt { archive_dir, .. } = &error else {
        panic!("{error}")
    };
    assert!(
        archive_dir.join("identity").exists() && archive_dir.join("log").exists(),
        "the damaged files must be preserved"
    );
    let opened = Cluster::open(options).await.expect("an empty directory");
    assert_eq!(
        opened.identity(),
        None,
        "the node must be able to join as a new node"
    );
    error
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_log_is_moved_aside() {
    let error = open_corrupted(|dir| {
        let path = dir.join("log/db");
        let mut bytes = std::fs::read(&path).expect("a file");
        for byte in bytes.iter_mut().step_by(97) {
            *byte ^= 0x55;
        }
        std::fs::write(&path, bytes).expect("free disk space");
    });
    assert_eq!(error.await.code(), ErrorCode::DataDirCorrupt);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_snapshot_is_detected_when_the_log_depends_on_it() {
    let error =
        open_corrupted(|dir| std::fs::remove_dir_all(dir.join("snapshot")).expect("a directory"))
            .await;
    assert!(error.to_string().contains("missing"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_snapshot_is_moved_aside() {
    let error = open_corrupted(|dir| {
        let file = snapshot_in(dir);
        let mut bytes = std::fs::read(&file).expect("a file");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&file, bytes).expect("free disk space");
    });
    assert!(error.await.to_string().contains("checksum"));
}

/// Returns the path of the only snapshot in a node's data directory.
fn snapshot_in(dir: &Path) -> PathBuf {
    std::fs::read_dir(dir.join("snapshot"))
        .expect("a directory")
        .next()
        .expect("one snapshot")
        .expect("readable")
        .path()
}

/// Simulates starting the old program after a failed upgrade. It must refuse to start and change
/// nothing, however often it is started.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_of_a_newer_version_is_refused_and_left_in_place() {
    let (dir, options, error) = open_error_after(|dir| {
        let file = snapshot_in(dir);
        let mut bytes = std::fs::read(&file).expect("a file");
        let meta_len = u32::from_le_bytes(bytes[12..16].try_into().expect("four bytes"));
        let format = 16 + usize::try_from(meta_len).expect("the length fits") + 1;
        bytes[format] += 1;
        let checksum = crc32fast::hash(&bytes[12..]);
        bytes[8..12].copy_from_slice(&checksum.to_le_bytes());
        std::fs::write(&file, bytes).expect("free disk space");
    })
    .await;
    assert_eq!(error.code(), ErrorCode::DataDirNewer, "{error}");
    let read_files = |dir: &Path| {
        (
            std::fs::read(dir.join("identity")).expect("a file"),
            std::fs::read(snapshot_in(dir)).expect("a file"),
        )
    };
    let before = read_files(dir.path());
    for _ in 0..3 {
        let error = Cluster::open(options.clone())
            .await
            .err()
            .expect("the snapshot is still too new");
        assert_eq!(error.code(), ErrorCode::DataDirNewer, "{error}");
        assert_eq!(read_files(dir.path()), before);
        let set_aside = std::fs::read_dir(dir.path())
            .expect("a directory")
            .filter_map(Result::ok);
        assert!(
            !set_aside
                .into_iter()
                .any(|entry| entry.file_name().to_string_lossy().starts_with("damaged")),
            "the snapshot must not be treated as damaged"
        );
    }
}
