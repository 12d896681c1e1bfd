//! Sends malformed bytes to every port and from devices. The node must keep running and report the
//! errors.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, Quality};
use labkeeper_tests::Cluster;
use labkeeper_tests::chaos::seed;
use labkeeper_tests::harness::client::{lab_code, quality, setpoint};
use labkeeper_tests::harness::lab::Lab;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::wait;
use labkeeper_tests::harness::web::plain_client;
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Valid protocol prefixes, which reach deeper into a parser than random bytes do.
const PREFIXES: [&[u8]; 5] = [
    b"",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    b"POST /api/v1/commands HTTP/1.1\r\nhost: x\r\ncontent-length: 4000\r\n\r\n{\"id\": ",
    b"GET /api/v1/live HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
    b"\x00\x01\x00\x00\x00\x06\x01\x03\x00\x00\x00\x7d",
];

/// Sends a prefix followed by random bytes, then reads until the peer closes the connection or two
/// seconds pass.
async fn send_garbage(to: SocketAddr, prefix: &[u8], rng: &mut StdRng) -> anyhow::Result<()> {
    let mut socket = TcpStream::connect(to).await?;
    let bytes: Vec<u8> = (0..rng.random_range(1..4_000))
        .map(|_| rng.random())
        .collect();
    // The peer may close the connection at any point.
    let _ = socket.write_all(prefix).await;
    let _ = socket.write_all(&bytes).await;
    let _ = socket.shutdown().await;
    let mut response = Vec::new();
    let _ = tokio::time::timeout(Duration::from_secs(2), socket.read_to_end(&mut response)).await;
    Ok(())
}

#[tokio::test]
async fn node_survives_garbage_on_its_ports() -> anyhow::Result<()> {
    let (seed, mut rng) = seed::from_environment();
    let mut cluster = Cluster::start(1).await?;
    let ports = [
        cluster.nodes[0].grpc.address(),
        cluster.nodes[0].http.address(),
    ];
    for _ in 0..8 {
        for prefix in PREFIXES {
            for port in ports {
                send_garbage(port, prefix, &mut rng)
                    .await
                    .with_context(|| format!("LABKEEPER_SEED={seed}"))?;
            }
        }
    }
    cluster.nodes[0].process()?.ensure_running()?;
    cluster.wait_settled().await?;
    cluster
        .set(0, setpoint("cryo/bank-cryo/gain", Kind::Number(1.0)))
        .await?;
    cluster.finish()
}

#[tokio::test]
async fn simulated_device_survives_garbage_on_its_port() -> anyhow::Result<()> {
    let (seed, mut rng) = seed::from_environment();
    let cluster = Cluster::start(1).await?;
    let site = cluster.nodes[0]
        .client
        .site()
        .get_site(v1::GetSiteRequest::default())
        .await?
        .into_inner()
        .site
        .unwrap_or_default();
    let device: SocketAddr = site.devices["bank-cryo"].address.parse()?;
    for prefix in PREFIXES.iter().cycle().take(20) {
        send_garbage(device, prefix, &mut rng)
            .await
            .with_context(|| format!("LABKEEPER_SEED={seed}"))?;
    }
    cluster.wait_settled().await?;
    cluster.finish()
}

/// Simulates a device that responds to every request with random bytes and sometimes disconnects.
async fn serve_garbage(listener: TcpListener, seed: u64) {
    let mut rng: StdRng = rand::SeedableRng::seed_from_u64(seed);
    loop {
        let Ok((mut socket, _)) = listener.accept().await else {
            return;
        };
        let mut request = [0; 256];
        while let Ok(1..) = socket.read(&mut request).await {
            let mut response: Vec<u8> = (0..rng.random_range(1..300))
                .map(|_| rng.random())
                .collect();
            if rng.random_ratio(1, 2) && response.len() > 8 {
                // Echo the request's transaction id and give a plausible length, to reach deeper
                // into the client's parser.
                response[..5].copy_from_slice(&request[..5]);
            }
            if socket.write_all(&response).await.is_err() || rng.random_ratio(1, 4) {
                break;
            }
        }
    }
}

#[tokio::test]
async fn garbage_from_one_device_does_not_affect_other_devices() -> anyhow::Result<()> {
    let (seed, _) = seed::from_environment();
    let port = Port::reserve()?;
    tokio::spawn(serve_garbage(
        TcpListener::bind(port.address()).await?,
        seed,
    ));
    let faulty_device = format!(
        "\n[devices.babbler]\nsegment = \"cryo\"\ndriver = \"modbus-tcp\"\naddress = \"{}\"\npoll = \"20ms\"\ntimeout = \"100ms\"\n\n\
         [devices.babbler.tags.t]\nregister = \"holding:0\"\ntype = \"f32\"\naccess = \"rw\"\n",
        port.address()
    );
    // The plant must not simulate this device, so it is added to the site in a second step.
    let cluster = Cluster::with_lab(1, Lab::for_nodes(1)?).await?;
    std::fs::write(
        cluster.site_file(),
        format!("{}{faulty_device}", cluster.lab().site_toml()),
    )?;
    cluster.apply().await?;
    let client = &cluster.nodes[0].client;
    let has_bad_quality = || async {
        let reading = client.reading("cryo/babbler/t").await?;
        ensure!(
            matches!(
                quality(&reading),
                Quality::BadProtocol | Quality::BadTimeout | Quality::BadCommFailure
            ),
            "{reading:?}"
        );
        Ok(())
    };
    wait::until(
        "the faulty device to have bad quality",
        wait::SOON,
        has_bad_quality,
    )
    .await?;
    let write = client
        .set(setpoint("cryo/babbler/t", Kind::Number(1.0)))
        .await?;
    assert!(
        write.revision > 0,
        "the command must be accepted even though the device is faulty"
    );
    for reading in client.readings("*/bank-*/*").await? {
        assert_eq!(
            quality(&reading),
            Quality::Good,
            "{} is affected by the faulty device (LABKEEPER_SEED={seed})",
            reading.tag
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn each_device_fault_maps_to_a_quality_and_recovers() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    for (fault, expected) in [
        ("no_answer", &[Quality::BadTimeout][..]),
        ("exception:4", &[Quality::BadDeviceError]),
        ("garbage", &[Quality::BadProtocol]),
        ("disconnect", &[Quality::BadCommFailure]),
    ] {
        cluster.plant.fault("bank-cryo", fault).await?;
        wait::until(
            &format!("{expected:?} under {fault}"),
            wait::SOON,
            || async {
                let actual = quality(&client.reading("cryo/bank-cryo/gain").await?);
                ensure!(expected.contains(&actual), "{actual:?}");
                Ok(())
            },
        )
        .await?;
        assert_eq!(
            quality(&client.reading("furnace/bank-furnace/gain").await?),
            Quality::Good,
            "another device is affected by {fault}"
        );
        cluster.plant.clear_fault("bank-cryo").await?;
        cluster.wait_settled().await?;
    }
    cluster.finish()
}

#[tokio::test]
async fn malformed_and_oversized_requests_are_refused_with_a_code() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    let http = plain_client();
    for (body, code) in [
        ("", "LAB5001"),
        ("{", "LAB5001"),
        ("{\"colour\": 1}", "LAB5001"),
        ("[]", "LAB5001"),
    ] {
        let response = http
            .post(client.url("/api/v1/commands"))
            .body(body)
            .send()
            .await?;
        assert_eq!(response.status().as_u16(), 400, "{body:?}");
        let error: v1::Error = serde_json::from_str(&response.text().await?)?;
        assert!(
            error.code == code && !error.message.is_empty() && !error.remedy.is_empty(),
            "{body:?}: {error:?}"
        );
    }
    // One byte more than the limit of 32 MiB.
    let response = http
        .post(client.url("/api/v1/commands"))
        .body(vec![b' '; (32 << 20) + 1])
        .send()
        .await?;
    assert_eq!(response.status().as_u16(), 413);
    let error: v1::Error = serde_json::from_str(&response.text().await?)?;
    assert_eq!(error.code, "LAB5005");

    let mut huge = setpoint("cryo/bank-cryo/gain", Kind::Number(1.0));
    huge.reason = "x".repeat(33 << 20);
    let status = client.set(huge).await.expect_err("too large");
    assert!(
        matches!(
            status.code(),
            tonic::Code::OutOfRange | tonic::Code::ResourceExhausted | tonic::Code::InvalidArgument
        ),
        "{status}"
    );
    let many = v1::GetTagsRequest {
        selectors: vec!["**".into(); 10_000],
        linearizable: false,
        ..Default::default()
    };
    assert_eq!(
        lab_code(&client.tags().get_tags(many).await.expect_err("too many")),
        "LAB5004"
    );
    cluster.wait_settled().await?;
    assert!(cluster.plant.writes().await?.is_empty());
    cluster.finish()
}
