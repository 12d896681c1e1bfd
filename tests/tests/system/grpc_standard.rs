//! Tests the standard interfaces that generic gRPC clients, probes and scrapers expect: reflection,
//! health, readiness and metrics.

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, stream};
use labkeeper_proto::v1;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use labkeeper_tests::harness::client::{lab_code, remedy};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster, Lab, timing};
use prost::Message as _;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tonic::codec::CompressionEncoding::Gzip;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

async fn reflect(client: &Client, query: MessageRequest) -> anyhow::Result<MessageResponse> {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(query),
    };
    let mut reflection = ServerReflectionClient::new(client.channel());
    let mut responses = reflection
        .server_reflection_info(stream::iter([request]))
        .await?
        .into_inner();
    let ServerReflectionResponse {
        message_response, ..
    } = responses.next().await.context("no response")??;
    message_response.context("a message")
}

#[tokio::test]
async fn reflection_lists_services_and_methods_and_gzip_is_accepted() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    let MessageResponse::ListServicesResponse(list) =
        reflect(client, MessageRequest::ListServices(String::new())).await?
    else {
        anyhow::bail!("no list of services")
    };
    let services: BTreeSet<String> = list
        .service
        .into_iter()
        .map(|service| service.name)
        .collect();
    for expected in [
        "ClusterService",
        "CommandService",
        "SiteService",
        "TagService",
    ] {
        assert!(
            services.contains(&format!("labkeeper.v1.{expected}")),
            "{expected} is not among {services:?}"
        );
    }
    assert!(services.contains("grpc.health.v1.Health"), "{services:?}");

    let symbol = MessageRequest::FileContainingSymbol("labkeeper.v1.CommandService".into());
    let MessageResponse::FileDescriptorResponse(files) = reflect(client, symbol).await? else {
        anyhow::bail!("no descriptors")
    };
    let files: Vec<_> = files
        .file_descriptor_proto
        .iter()
        .map(|bytes| prost_types::FileDescriptorProto::decode(bytes.as_slice()))
        .collect::<Result<_, _>>()?;
    let methods: Vec<&str> = files
        .iter()
        .flat_map(|f| &f.service)
        .flat_map(|s| &s.method)
        .map(|m| m.name())
        .collect();
    assert!(methods.contains(&"SetSetpoint"), "{methods:?}");

    // A generic client may compress every request on its channel.
    let request = v1::GetTagsRequest {
        selectors: vec!["cryo/bank-cryo/gain".into()],
        ..Default::default()
    };
    let tags = TagServiceClient::new(client.channel())
        .send_compressed(Gzip)
        .get_tags(request)
        .await?
        .into_inner()
        .tags;
    assert_eq!(
        tags.iter()
            .map(|reading| reading.tag.as_str())
            .collect::<Vec<_>>(),
        ["cryo/bank-cryo/gain"]
    );
    HealthClient::new(client.channel())
        .send_compressed(Gzip)
        .check(HealthCheckRequest {
            service: String::new(),
        })
        .await?;
    cluster.finish()
}

async fn health(client: &Client, service: &str) -> anyhow::Result<ServingStatus> {
    let response = HealthClient::new(client.channel())
        .check(HealthCheckRequest {
            service: service.into(),
        })
        .await?;
    Ok(response.into_inner().status())
}

async fn wait_for_health(client: &Client, expected: ServingStatus) -> anyhow::Result<()> {
    wait::until(
        &format!("health to be {expected:?}"),
        wait::SOON,
        || async {
            let actual = health(client, "").await?;
            ensure!(actual == expected, "{actual:?}");
            Ok(())
        },
    )
    .await
}

#[tokio::test]
async fn node_is_ready_only_when_it_can_accept_commands() -> anyhow::Result<()> {
    let mut cluster = Cluster::uninitialised(2, Lab::empty()).await?;
    let client = cluster.nodes[0].client.clone();
    let address = cluster.nodes[0].grpc.address();

    wait_for_health(&client, ServingStatus::NotServing).await?;
    assert_eq!(
        client.get("/healthz").await?.0,
        200,
        "the process must be healthy although it is not ready"
    );
    let (status, text) = client.get("/readyz").await?;
    assert_eq!(status, 503);
    assert!(
        text.contains(&format!("labkeeper cluster init --endpoint {address}")),
        "{text}"
    );
    cluster.nodes[0]
        .wait_for_log(&format!("labkeeper cluster init --endpoint {address}"))
        .await?;
    let status = client
        .set(labkeeper_tests::harness::client::setpoint(
            "a/b/c",
            v1::value::Kind::Boolean(true),
        ))
        .await
        .expect_err("no cluster");
    assert_eq!(lab_code(&status), "LAB4002");
    assert!(
        remedy(&status).contains("cluster init"),
        "{}",
        remedy(&status)
    );

    cluster.initialize().await?;
    for node in &cluster.nodes {
        wait_for_health(&node.client, ServingStatus::Serving).await?;
        assert_eq!(node.client.get("/readyz").await?, (200, "ready\n".into()));
    }

    // Without the only voter there is no leader. The second node is alive but not ready.
    let client = cluster.nodes[1].client.clone();
    cluster.nodes[0].kill9()?;
    wait_for_health(&client, ServingStatus::NotServing).await?;
    wait::until("readiness to be withdrawn", wait::SOON, || async {
        let (status, text) = client.get("/readyz").await?;
        ensure!(status == 503, "{status} {text}");
        Ok(())
    })
    .await?;
    assert_eq!(client.get("/healthz").await?.0, 200);
    let (status, kind, text) = client.get_as("/readyz", "application/json").await?;
    let json: serde_json::Value = serde_json::from_str(&text)?;
    assert_eq!(
        (
            status,
            kind.as_str(),
            &json["ready"],
            &json["error"]["code"]
        ),
        (503, "application/json", &false.into(), &"LAB4001".into())
    );
    cluster.finish()
}

#[tokio::test]
async fn health_watch_reports_shutdown_and_does_not_delay_it() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    wait_for_health(&cluster.nodes[0].client, ServingStatus::Serving).await?;
    let mut client = HealthClient::new(cluster.nodes[0].client.channel());
    let mut watch = client
        .watch(HealthCheckRequest {
            service: String::new(),
        })
        .await?
        .into_inner();
    assert_eq!(
        watch.next().await.context("no initial status")??.status(),
        ServingStatus::Serving
    );
    // SIGHUP must not end the node. Otherwise `stop` finds that it was killed by that signal.
    cluster.nodes[0]
        .process()?
        .signal(rustix::process::Signal::HUP)?;
    let started_at = Instant::now();
    cluster.nodes[0].stop().await?;
    // The server would wait five seconds for a stream that stays open.
    timing::assert_below(started_at.elapsed(), Duration::from_secs(4), "the shutdown");
    assert_eq!(
        watch.next().await.context("no final status")??.status(),
        ServingStatus::NotServing
    );
    assert!(watch.next().await.is_none(), "the watch must end cleanly");
    cluster.finish()
}

#[tokio::test]
async fn metrics_use_valid_prometheus_and_openmetrics_formats() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    let (status, kind, plain) = client.get_as("/metrics", "*/*").await?;
    assert_eq!(
        (status, kind.as_str()),
        (200, "text/plain; version=0.0.4; charset=utf-8")
    );
    assert!(
        plain.contains("# TYPE labkeeper_samples_total counter\n") && !plain.contains("# EOF"),
        "{plain}"
    );
    let (status, kind, text) = client
        .get_as(
            "/metrics",
            "application/openmetrics-text;version=1.0.0,text/plain;q=0.5",
        )
        .await?;
    assert_eq!(
        (status, kind.as_str()),
        (
            200,
            "application/openmetrics-text; version=1.0.0; charset=utf-8"
        )
    );
    let mut typed = BTreeSet::new();
    let mut samples = 0;
    for line in text.lines() {
        if let Some(comment) = line.strip_prefix("# ") {
            let words: Vec<&str> = comment.splitn(3, ' ').collect();
            assert!(
                matches!(words[0], "HELP" | "TYPE" | "UNIT" | "EOF"),
                "{line}"
            );
            if words[0] == "TYPE" {
                assert!(
                    matches!(words[2], "counter" | "gauge" | "histogram" | "info"),
                    "{line}"
                );
                typed.insert(words[1].to_owned());
            }
            continue;
        }
        let name: String = line
            .chars()
            .take_while(|c| c.is_ascii_alphanumeric() || *c == '_')
            .collect();
        let (labels, number) = line[name.len()..]
            .rsplit_once(' ')
            .with_context(|| line.to_owned())?;
        assert!(
            labels.is_empty() || labels.starts_with('{') && labels.ends_with('}'),
            "{line}"
        );
        number.parse::<f64>().with_context(|| line.to_owned())?;
        assert!(
            typed.iter().any(|family| name.starts_with(family.as_str())),
            "{line} belongs to no family"
        );
        assert!(name.starts_with("labkeeper_"), "{line}");
        samples += 1;
    }
    assert!(samples > 5 && text.trim_end().ends_with("# EOF"), "{text}");
    cluster.finish()
}
