//! Tests invalid configuration files. Each error names the file, line, key and remedy, and no part
//! of the file is applied.
//!
//! The parser's golden tests cover the individual errors. These tests cover the whole path from the
//! file to the cluster, which must stay unchanged.

use labkeeper_proto::v1;
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::cli;
use labkeeper_tests::harness::lab::Lab;
use std::path::Path;

/// An invalid site file. The test expects errors on its lines 5 and 15.
const BAD_SITE: &str = r#"[site]
name = "Bad"

[segments.cryo]
homes = "lab-a"

[devices.d]
segment = "cryo"
driver = "modbus-tcp"
address = "127.0.0.1:502"

[devices.d.tags.t]
register = "input:0"
type = "f32"
access = "rw"
"#;

fn write(dir: &Path, name: &str, text: &str) -> anyhow::Result<String> {
    let path = dir.join(name);
    std::fs::write(&path, text)?;
    Ok(path.display().to_string())
}

#[tokio::test]
async fn site_file_errors_name_their_lines_and_nothing_is_applied() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let before = cluster.nodes[0].client.status().await?.site_version;
    let bad = write(cluster.dir(), "bad.toml", BAD_SITE)?;
    let endpoints = cluster.endpoints();
    for args in [
        vec!["site", "check", &bad],
        vec!["site", "plan", &bad],
        vec!["site", "apply", &bad, "--yes"],
    ] {
        let output = cli::run(&endpoints, &args).await?.with_code(2)?;
        let text = format!("{}{}", output.out, output.err);
        for part in [
            "LAB2001",
            "bad.toml:5",
            "segments.cryo.homes",
            "bad.toml:15",
            "devices.d.tags.t.access",
            "use a holding register",
        ] {
            assert!(
                text.contains(part),
                "the output of {args:?} lacks {part:?}:\n{text}"
            );
        }
    }
    let status = cluster.nodes[0].client.status().await?;
    assert_eq!(
        (status.site_version, status.site_name.as_str()),
        (before, "Test lab")
    );
    cluster.finish()
}

#[tokio::test]
async fn node_validates_site_configuration_from_clients() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    let current = client
        .site()
        .get_site(v1::GetSiteRequest::default())
        .await?
        .into_inner();
    let site = current.site.unwrap_or_default();

    let mut bad = site.clone();
    bad.devices
        .get_mut("bank-cryo")
        .expect("the lab has this device")
        .segment = "nowhere".into();
    bad.name = "Half of it".into();
    let request = v1::ApplySiteRequest {
        site: Some(bad),
        ..Default::default()
    };
    let response = client.site().apply_site(request).await?.into_inner();
    assert_eq!(
        response.error.map(|error| error.code).as_deref(),
        Some("LAB2001"),
        "{:?}",
        response.problems
    );
    assert!(
        response
            .problems
            .iter()
            .any(|p| p.is_error && p.path.contains(&"bank-cryo".to_owned())),
        "{:?}",
        response.problems
    );

    let mut stale = site.clone();
    stale.name = "Too late".into();
    let request = v1::ApplySiteRequest {
        site: Some(stale),
        expected_version: Some(99),
        ..Default::default()
    };
    let response = client.site().apply_site(request).await?.into_inner();
    assert_eq!(
        response.error.map(|error| error.code).as_deref(),
        Some("LAB2002")
    );

    let after = client
        .site()
        .get_site(v1::GetSiteRequest::default())
        .await?
        .into_inner();
    assert_eq!((after.version, after.site), (current.version, Some(site)));
    cluster.finish()
}

#[tokio::test]
async fn node_rejects_an_invalid_node_toml() -> anyhow::Result<()> {
    let mut cluster = Cluster::uninitialised(1, Lab::empty()).await?;
    cluster.nodes[0].stop().await?;
    let node = &cluster.nodes[0];
    let good = node.config_text(&node.data_dir(), "");
    let cases = [
        (
            format!("{good}colour = \"red\"\n"),
            "LAB1001",
            "listen.colour",
        ),
        (good.replace("name =", "nane ="), "LAB1001", "node.nane"),
        (
            good.replace("\"lab-a\"", "\"lab a\""),
            "LAB1001",
            "node.name",
        ),
        (
            good.replace("grpc = \"127.0.0.1:", "grpc = \"127.0.0.1-"),
            "LAB1001",
            "listen.grpc",
        ),
        (
            format!("{good}\n[timing]\nheartbeat = \"1s\"\n"),
            "LAB1001",
            "timing",
        ),
        (format!("{good}\n[timing"), "LAB1001", "node.toml:10"),
    ];
    for (text, code, expected_text) in cases {
        let path = write(cluster.dir(), "node.toml", &text)?;
        let output = cli::run("", &["node", "--config", &path])
            .await?
            .with_code(2)?;
        assert!(
            output.err.contains(code)
                && output.err.contains("node.toml:")
                && output.err.contains(expected_text),
            "expected {code} and {expected_text}: {output:#?}"
        );
        assert!(
            output.err.lines().all(|line| line.starts_with(code)),
            "expected one line per error and no other output: {}",
            output.err
        );
    }
    let output = cli::run("", &["node", "--config", "/nonexistent/node.toml"])
        .await?
        .with_code(2)?;
    assert!(
        output.err.contains("LAB1002") && output.err.contains("/nonexistent/node.toml"),
        "{}",
        output.err
    );
    cluster.finish()
}
