//! Tests that a site with keys accepts only its members as peers: with skewed clocks, during key
//! rotation, and after a node was stolen.

use anyhow::{Context as _, ensure};
use labkeeper_keys::{Ca, Keyring, Policy, Route, Tls};
use labkeeper_model::{ErrorCode, NodeId, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_proto::v1::raft_service_client::RaftServiceClient;
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Node, Setup};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

const DAY_MS: i64 = 86_400_000;

async fn channel(node: &Node, route: &Route) -> anyhow::Result<Channel> {
    Ok(route
        .connect(Endpoint::from_shared(format!(
            "http://{}",
            node.grpc.address()
        ))?)
        .await?)
}

/// Checks that the node rejects a proposal, a vote, log entries and a request for its keys.
async fn expect_peer_calls_rejected(
    node: &Node,
    route: &Route,
    code: ErrorCode,
    expected_text: &str,
) -> anyhow::Result<()> {
    let channel = channel(node, route).await?;
    let mut peer = PeerServiceClient::new(channel.clone());
    let mut raft = RaftServiceClient::new(channel);
    for response in [
        peer.propose(v1::ProposeRequest::default()).await.map(drop),
        raft.vote(v1::VoteRequest::default()).await.map(drop),
        raft.append(futures::stream::empty()).await.map(drop),
    ] {
        let status = response.err().with_context(|| {
            format!(
                "{} accepted a call instead of failing with {expected_text:?}",
                node.name
            )
        })?;
        ensure!(
            status.message().starts_with(&code.to_string())
                && status.message().contains(expected_text),
            "{status:?}"
        );
    }
    ensure!(
        peer.fetch_keys(v1::FetchKeysRequest {}).await.is_err(),
        "the node handed out its keys"
    );
    Ok(())
}

/// Checks that the node rejects proposals with a forged certificate. The certificate is signed with
/// the CA key from another node's disk, for a member's node id or for a new one.
async fn expect_forged_certificate_rejected(node: &Node, stolen: &Node) -> anyhow::Result<()> {
    for node_id in [1, 1 << 40] {
        let dir = tempfile::tempdir()?;
        let forged = Keyring::open(dir.path(), vec![])?;
        forged.persist_key()?;
        forged.adopt(
            Keyring::open(&stolen.data_dir(), vec![])?.export_site_keys()?,
            [9; 16],
            NodeId(node_id),
            Timestamp(0),
        )?;
        let peer = PeerServiceClient::new(channel(node, &Route::Node(forged)).await?);
        wait::until("a forged certificate to be refused", wait::SOON, || async {
            let response = peer.clone().propose(v1::ProposeRequest::default()).await;
            ensure!(
                response.as_ref().is_err_and(|status| status
                    .message()
                    .contains("and the caller's key is not registered")),
                "{response:?}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn open_sample_stream(
    node: &Node,
    route: &Route,
) -> anyhow::Result<Streaming<v1::WatchOwnedResponse>> {
    let mut stream = PeerServiceClient::new(channel(node, route).await?)
        .watch_owned(v1::WatchOwnedRequest::default())
        .await?
        .into_inner();
    stream.message().await?.context("a first message")?;
    Ok(stream)
}

async fn expect_stream_end(mut stream: Streaming<v1::WatchOwnedResponse>) -> anyhow::Result<()> {
    tokio::time::timeout(wait::SOON, async {
        while let Ok(Some(_)) = stream.message().await {}
    })
    .await
    .context("the stream did not end")
}

/// Waits until a key change is at `stage` and is waiting for exactly the given nodes.
async fn wait_for_key_stage(
    node: &Node,
    stage: &str,
    waits_for: &[&str],
) -> anyhow::Result<v1::KeyStatus> {
    wait::until(stage, wait::SOON, || async {
        let keys = node.client.status().await?.keys.context("no keys")?;
        ensure!(
            keys.stage == stage && keys.waits_for == waits_for,
            "{keys:?}"
        );
        Ok(keys)
    })
    .await
}

#[tokio::test]
async fn non_members_and_a_stolen_node_are_rejected_as_peers() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with_auth(3).await?;
    let ca = Ca::from_pem(&cluster.ca()?)?;
    let dir = tempfile::tempdir()?;
    let foreign = Keyring::open(dir.path(), vec![])?;
    foreign.apply_policy(
        &Policy {
            authorities: vec![foreign.generate_ca()?],
            ..Policy::default()
        },
        [9; 16],
        NodeId(1),
        Timestamp(0),
    )?;
    for (route, expected_text) in [
        (Route::Plaintext, "without TLS"),
        (
            Route::Tls(Tls::trusting(&ca)),
            "without a client certificate",
        ),
        (
            Route::Tls(foreign.client_tls_for_ca(ca.fingerprint())),
            "not from the site's CA",
        ),
    ] {
        for node in &cluster.nodes {
            expect_peer_calls_rejected(node, &route, ErrorCode::MembersOnly, expected_text).await?;
            let state = PeerServiceClient::new(channel(node, &route).await?)
                .get_node_state(v1::GetNodeStateRequest {})
                .await?
                .into_inner();
            ensure!(
                state
                    == v1::GetNodeStateResponse {
                        site_id: node.client.status().await?.site_id,
                        ..Default::default()
                    },
                "{state:?}"
            );
        }
    }

    // Make the stolen node the leader before removing it. The other nodes must respond to it until
    // it has handed over leadership.
    let stolen = Keyring::open(&cluster.nodes[2].data_dir(), vec![])?;
    let stolen_key_route = Route::Node(stolen.clone());
    let stream = open_sample_stream(&cluster.nodes[0], &stolen_key_route).await?;
    for subcommand in ["transfer", "leave"] {
        cluster
            .run_as_admin(&["cluster", subcommand, &cluster.nodes[2].name])
            .await?
            .with_code(0)?;
    }
    expect_stream_end(stream).await?;
    expect_peer_calls_rejected(
        &cluster.nodes[0],
        &stolen_key_route,
        ErrorCode::NodeRemoved,
        "has been removed",
    )
    .await?;
    // A non-member claims to be a successor site. Node 0 must ignore that and keep running until
    // the end of the test.
    let site = uuid::Uuid::parse_str(&cluster.nodes[0].client.status().await?.site_id)?;
    let successor = v1::SiteSummary {
        site_id: vec![9; 16],
        predecessors: vec![site.as_bytes().to_vec()],
        ..Default::default()
    };
    let successor_claim = v1::CompareSitesRequest {
        predecessors: successor.predecessors.clone(),
        grpc: String::new(),
        site: Some(successor),
    };
    for route in [&stolen_key_route, &Route::Plaintext] {
        PeerServiceClient::new(channel(&cluster.nodes[0], route).await?)
            .compare_sites(successor_claim.clone())
            .await?;
    }
    cluster.nodes[2].kill9()?;

    // With the CA key, a thief can sign a certificate for any node. That must not give access to
    // the next CA key.
    foreign.adopt(stolen.export_site_keys()?, [9; 16], NodeId(1), Timestamp(0))?;
    let forged = Route::Node(foreign.clone());
    let stream = open_sample_stream(&cluster.nodes[1], &forged).await?;
    let fetched = PeerServiceClient::new(channel(&cluster.nodes[1], &forged).await?)
        .fetch_keys(v1::FetchKeysRequest {})
        .await;
    ensure!(
        fetched.is_err(),
        "a forged certificate was enough to fetch the keys"
    );
    cluster
        .run_as_admin(&["cluster", "rekey"])
        .await?
        .with_code(0)?;
    expect_stream_end(stream).await?;
    let new_fingerprint = Ca::from_pem(&cluster.ca()?)?.fingerprint();
    for node in &cluster.nodes[..2] {
        expect_peer_calls_rejected(
            node,
            &Route::Tls(foreign.client_tls_for_ca(new_fingerprint)),
            ErrorCode::MembersOnly,
            "not from the site's CA",
        )
        .await?;
    }
    let shown = cluster
        .run_as_admin(&["cluster", "status"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        shown.contains(&new_fingerprint.to_string())
            && !shown.contains(&ca.fingerprint().to_string()),
        "{shown}"
    );
    cluster.finish()
}

#[tokio::test]
async fn key_changes_wait_for_a_down_node_and_lose_no_command() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let clients = cluster.clients();
    let (done, is_done) = watch::channel(false);
    let load = Load {
        clients: 2,
        pause: Duration::from_millis(40),
        tags: 4,
        first: 0,
        commands_max: u64::MAX,
    };
    let changes = async {
        let plaintext_stream = open_sample_stream(&cluster.nodes[0], &Route::Plaintext).await?;
        let cli = cluster.cli_for("root")?;
        let socket = cluster.nodes[0].admin_sock().display().to_string();
        let refused = cli
            .run(&cluster.endpoints(), &["cluster", "secure"])
            .await?
            .with_code(1)?;
        ensure!(
            refused
                .err
                .contains(&ErrorCode::AdminSocketOnly.to_string()),
            "{refused:?}"
        );
        for (change, first_stage) in [
            (["cluster", "secure"], "listening"),
            (["cluster", "rekey"], "trusting"),
        ] {
            cluster.nodes[2].kill9()?;
            let restart = async {
                wait_for_key_stage(&cluster.nodes[1], first_stage, &[&cluster.nodes[2].name])
                    .await?;
                if first_stage == "trusting" {
                    expect_forged_certificate_rejected(&cluster.nodes[1], &cluster.nodes[2])
                        .await?;
                }
                cluster.nodes[2].start().await
            };
            let (output, ()) = tokio::try_join!(cli.run(&socket, &change), restart)?;
            ensure!(
                output.with_code(0)?.out.contains("waiting for"),
                "the CLI did not report what it was waiting for"
            );
        }
        expect_stream_end(plaintext_stream).await?;
        for node in &cluster.nodes {
            let keys = wait_for_key_stage(node, "secure", &[]).await?;
            ensure!(
                keys.nodes[&node.name] == keys.own && keys.authorities == [cluster.fingerprint()?],
                "{keys:?}"
            );
            expect_peer_calls_rejected(
                node,
                &Route::Plaintext,
                ErrorCode::MembersOnly,
                "without TLS",
            )
            .await?;
        }
        let ca = cluster.ca()?;
        cluster
            .run_on_admin_socket(1, &["cluster", "secure", "--undo"])
            .await?
            .with_code(0)?;
        open_sample_stream(&cluster.nodes[0], &Route::Plaintext).await?;
        cluster
            .run_on_admin_socket(2, &["cluster", "secure"])
            .await?
            .with_code(0)?;
        ensure!(
            cluster.ca()? == ca,
            "the CA changed, so clients would have to trust a new one"
        );
        Ok(())
    };
    let (acknowledged, ()) = tokio::try_join!(
        load.run(&clients, is_done),
        load::run_then_stop(done, changes)
    )?;
    ensure!(!acknowledged.is_empty(), "there was no load");
    for command in acknowledged {
        wait::until("a command to be known", wait::SOON, || {
            clients[2].command(&command.id)
        })
        .await?;
    }
    cluster.finish()
}

#[tokio::test]
async fn cluster_works_with_clocks_and_certificates_years_apart() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_nodes(3)?)
        .with_clocks()
        .with_auth()
        .start()
        .await?;
    let now_ms = jiff::Timestamp::now().as_millisecond();
    wait_for_key_stage(&cluster.nodes[0], "secure", &[]).await?;
    cluster.nodes.iter_mut().try_for_each(Node::kill9)?;
    for (node, (clock_days, signed_days)) in
        cluster
            .nodes
            .iter_mut()
            .zip([(0, -800), (366, -800), (-366, 800)])
    {
        Keyring::open(&node.data_dir(), vec![])?
            .renew(Timestamp::from_millis(now_ms + signed_days * DAY_MS))?;
        // Block certificate renewal, as a full disk would.
        std::fs::create_dir(node.data_dir().join("keys/ring.tmp"))?;
        node.clock()?.skew_entry_timestamps()?;
        node.clock()?.step(clock_days * DAY_MS)?;
        node.launch()?;
    }
    for node in &cluster.nodes {
        node.wait_for_log("cannot renew or reload a certificate")
            .await?;
    }
    cluster.wait_segments_at_home().await?;
    cluster
        .run_as_admin(&["cluster", "transfer", &cluster.nodes[1].name])
        .await?
        .with_code(0)?;
    cluster.nodes[1].kill9()?;
    for segment in ["cryo", "furnace", "vacuum"] {
        until_controlled(
            &cluster.clients_except(1),
            &format!("{segment}/bank-{segment}/s01"),
            7,
            Instant::now(),
        )
        .await?;
    }

    let node = &cluster.nodes[0];
    ensure!(
        node.client
            .with_ca(&cluster.ca()?)?
            .get("/healthz")
            .await
            .is_err(),
        "an HTTPS client accepted the certificate, so it has not expired"
    );
    std::fs::remove_dir(node.data_dir().join("keys/ring.tmp"))?;
    wait::until("a renewed certificate", wait::SOON, || {
        node.client.get("/healthz")
    })
    .await?;
    cluster.finish()
}
