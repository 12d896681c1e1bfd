//! Tests that secrets reach their intended servers from any leader, and appear nowhere else. Logs,
//! files and responses are searched byte by byte.

use anyhow::ensure;
use labkeeper_proto::v1::KeyringRecord;
use labkeeper_tests::harness::auth::PASSWORD;
use labkeeper_tests::harness::wait;
use labkeeper_tests::services::mail_server::{Certificate, Mechanism, SmtpSecurity};
use labkeeper_tests::services::mosquitto::{self, Mosquitto};
use labkeeper_tests::services::nats::{self, Nats};
use labkeeper_tests::services::postgres::{self, Postgres};
use labkeeper_tests::{Cluster, Lab, MockReceivers, Setup};
use prost::Message as _;
use std::path::Path;

const MAIL_PASSWORD: &str = "horse battery staple";
/// Commands that show the site configuration, users or past operations.
const READ_COMMANDS: [&str; 6] = [
    "site show",
    "audit ls --json",
    "notify ls --json",
    "alarms ls --all --json",
    "token ls --json",
    "whoami --json",
];

async fn set_secret(cluster: &Cluster, name: &str, value: &str) -> anyhow::Result<()> {
    cluster
        .cli_for("ann")?
        .run_with_input(&cluster.endpoints(), &["secret", "set", name], value)
        .await?
        .with_code(0)
        .map(drop)
}

/// Applies the lab's site configuration with `extra_toml` appended.
async fn apply_config(cluster: &Cluster, extra_toml: &str) -> anyhow::Result<()> {
    std::fs::write(
        cluster.site_file(),
        format!("{}\n{extra_toml}", cluster.lab().site_toml()),
    )?;
    cluster.apply().await
}

/// Maps each byte to one character, so that binary keys can be searched for like text.
fn bytes_as_text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Appends the path and contents of every file below `path` to `found`.
fn collect_files(path: &Path, found: &mut Vec<(String, String)>) -> anyhow::Result<()> {
    if path.is_dir() {
        std::fs::read_dir(path)?.try_for_each(|entry| collect_files(&entry?.path(), found))?;
    } else if path.is_file() {
        found.push((
            path.display().to_string(),
            bytes_as_text(&std::fs::read(path)?),
        ));
    }
    Ok(())
}

#[tokio::test]
async fn no_secret_appears_in_a_log_file_or_response() -> anyhow::Result<()> {
    let certificate = Certificate::new()?;
    let trusted = tempfile::NamedTempFile::new()?;
    std::fs::write(&trusted, &certificate.pem)?;
    let pager = MockReceivers::start_with_security(
        SmtpSecurity::with_login(Mechanism::Plain, "lab", MAIL_PASSWORD).with_tls(&certificate),
    )
    .await?;
    let setup = Setup::new(3, Lab::standard()?)
        .with_environment("SSL_CERT_FILE", &trusted.path().to_string_lossy());
    let mut cluster = setup
        .with_environment("LABKEEPER_LOG", "info,labkeeper=trace")
        .with_auth()
        .with_long_lease()
        .start()
        .await?;
    let config = pager
        .site_toml()
        .replace(&format!("{:?}", pager.webhook()), "{ secret = \"pager\" }")
        + "password = { secret = \"mail\" }\n";
    let missing_secret_result = apply_config(&cluster, &config).await;
    ensure!(
        format!("{missing_secret_result:?}").contains("secret set"),
        "{missing_secret_result:?}"
    );
    set_secret(
        &cluster,
        "pager",
        &format!("{}?key=k3y-of-the-pager", pager.webhook()),
    )
    .await?;
    set_secret(&cluster, "mail", MAIL_PASSWORD).await?;
    apply_config(&cluster, &config).await?;
    cluster
        .run_as_admin(&["secret", "rm", "pager"])
        .await?
        .expect_error("secret_in_use")?;

    // Transfer leadership to a node that did not encrypt the secrets.
    cluster
        .run_as_admin(&["cluster", "transfer", "lab-c"])
        .await?
        .with_code(0)?;
    cluster
        .run_as_admin(&["notify", "test", "ops", "--timeout", "15s"])
        .await?
        .with_code(0)?;
    assert_eq!(
        (pager.keys().len(), pager.logins()[0].password.as_str()),
        (1, MAIL_PASSWORD)
    );

    cluster.add_user("bob", &["operator"]).await?;
    let bob = cluster.log_in("bob").await?;
    bob.run_with_input(&cluster.endpoints(), &["login"], "a mistyped password")
        .await?
        .expect_error("login_failed")?;
    let token = cluster.create_token("scan", &["viewer"]).await?.secret;
    let code = cluster
        .run_as_admin(&["cluster", "invite", "--json"])
        .await?
        .text("code")?;
    let client = cluster.nodes[0].client.clone();
    let mut places = vec![(
        "a token in a URL".to_owned(),
        client
            .without_token()
            .get(&format!("/api/v1/tags?token={token}"))
            .await?
            .1,
    )];
    for line in READ_COMMANDS.iter().chain(&[
        "audit export",
        "user ls --json",
        "secret ls",
        "access status",
        "cluster status --json",
        "tree --json",
    ]) {
        places.push((
            (*line).to_owned(),
            cluster
                .run_as_admin(&line.split(' ').collect::<Vec<_>>())
                .await?
                .with_code(0)?
                .out,
        ));
    }
    for path in [
        "/api/v1/site",
        "/api/v1/people",
        "/api/v1/tokens",
        "/api/v1/audit",
        "/metrics",
        "/lite",
    ] {
        let (status, body) = client.get(path).await?;
        ensure!(
            status == 200 && !body.contains("$argon2"),
            "{path}: {status} {body}"
        );
        places.push((path.to_owned(), body));
    }
    // A backup is a snapshot of the state, like the one that a node writes after 20,000 entries.
    let backup = cluster.dir().join("site.lkb");
    cluster
        .run_as_admin(&["backup", &backup.to_string_lossy()])
        .await?
        .with_code(0)?;
    collect_files(&backup, &mut places)?;
    for node in &mut cluster.nodes {
        node.stop().await?;
        places.push((format!("the log of {}", node.name), node.log()));
        collect_files(&node.data_dir(), &mut places)?;
    }

    let files_containing = |text: &str| {
        places
            .iter()
            .filter(|(_, contents)| contents.contains(text))
            .map(|(name, _)| name.as_str())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        files_containing("webhook = { secret = \"pager\" }"),
        ["site show"]
    );
    for place in ["lab-a/", "lab-b/", "lab-c/", "site.lkb"] {
        ensure!(
            files_containing("$argon2id$")
                .iter()
                .any(|name| name.contains(place)),
            "the search does not cover {place}"
        );
    }
    let tokens = [
        token,
        code,
        cluster.token_of("bob")?,
        cluster.admin_token()?,
    ];
    let token_fragments = tokens.iter().map(|token| &token[8..24]);
    for secret in [
        "k3y-of-the-pager",
        MAIL_PASSWORD,
        PASSWORD,
        "a mistyped password",
    ]
    .into_iter()
    .chain(token_fragments)
    {
        assert_eq!(files_containing(secret), [""; 0], "{secret}");
    }
    let rings: Vec<_> = cluster
        .nodes
        .iter()
        .map(|node| node.data_dir().join("keys/ring").display().to_string())
        .collect();
    // The record follows a four-byte checksum.
    let keys = KeyringRecord::decode(&std::fs::read(&rings[0])?[4..])?
        .site
        .unwrap_or_default();
    for key in [&keys.authorities[0].key, &keys.authorities[0].seal] {
        assert_eq!(files_containing(&bytes_as_text(key)), rings);
    }
    cluster.finish()
}

#[tokio::test]
async fn plaintext_webhook_url_is_redacted_without_configure_permission() -> anyhow::Result<()> {
    let cluster = Cluster::start_with_auth(1).await?;
    let pager = MockReceivers::start().await?;
    for key in ["k3y-before", "k3y-after"] {
        apply_config(
            &cluster,
            &format!(
                "[notify.ops]\nwebhook = \"{}?{key}\"\ntemplate = '{{\"key\": \"{key}\"}}'\n",
                pager.webhook()
            ),
        )
        .await?;
    }
    ensure!(
        cluster
            .run_as_admin(&["site", "show"])
            .await?
            .out
            .contains("/lab?k3y-after")
    );
    let audit = cluster.run_as_admin(&["audit", "export"]).await?.out;
    ensure!(
        audit.contains("notify.ops.webhook") && !audit.contains("k3y"),
        "{audit}"
    );

    cluster.add_user("bob", &["operator"]).await?;
    let bob = cluster.log_in("bob").await?;
    std::fs::write(
        cluster.site_file(),
        format!(
            "{}\n[notify.ops]\nwebhook = \"{}\"\n",
            cluster.lab().site_toml(),
            pager.webhook()
        ),
    )?;
    let plan = format!("site plan {}", cluster.site_file().display());
    for line in READ_COMMANDS.into_iter().chain([plan.as_str()]) {
        let shown = bob
            .run(&cluster.endpoints(), &line.split(' ').collect::<Vec<_>>())
            .await?
            .with_code(0)?
            .out;
        ensure!(!shown.contains("k3y"), "{line}: {shown}");
    }
    let (_, site) = cluster.nodes[0]
        .client
        .with_token(&cluster.token_of("bob")?)
        .get("/api/v1/site")
        .await?;
    ensure!(site.contains("/…") && !site.contains("k3y"), "{site}");
    cluster.finish()
}

#[tokio::test]
async fn sinks_and_brokers_log_in_with_encrypted_passwords() -> anyhow::Result<()> {
    let database = Postgres::start().await?;
    let stream = Nats::start(Nats::jetstream()).await?;
    let broker = Mosquitto::start().await?;
    let cluster = Cluster::start_with_auth(1).await?;
    let mut config = String::new();
    for (name, password, table) in [
        (
            "database",
            postgres::PASSWORD,
            format!("[sinks.archive]\npostgres = \"{}\"", database.url()),
        ),
        (
            "stream",
            nats::PASSWORD,
            format!("[sinks.live]\nnats = \"{}\"", stream.url()),
        ),
        (
            "broker",
            mosquitto::PASSWORD,
            format!(
                "[publish.house]\nmqtt = \"{}\"\nuser = \"{}\"",
                broker.address(),
                mosquitto::USER
            ),
        ),
    ] {
        let plaintext =
            apply_config(&cluster, &format!("{table}\npassword = {password:?}\n")).await;
        ensure!(
            format!("{plaintext:?}").contains("is not a secret reference")
                && !format!("{plaintext:?}").contains("s3cret"),
            "{plaintext:?}"
        );
        set_secret(&cluster, name, password).await?;
        config += &format!("{table}\npassword = {{ secret = \"{name}\" }}\n");
    }
    apply_config(&cluster, &config).await?;
    assert_eq!(
        cluster
            .run_as_admin(&["site", "show"])
            .await?
            .out
            .matches("password = { secret = ")
            .count(),
        3
    );
    wait::until("samples at all three", 2 * wait::SOON, || async {
        ensure!(
            !database
                .query("select tag from labkeeper_samples limit 1")?
                .is_empty(),
            "none in the database"
        );
        ensure!(
            !stream.messages("live", ">").await?.is_empty(),
            "none in the stream"
        );
        ensure!(
            broker
                .retained("labkeeper/cryo/bank-cryo/s00")
                .await?
                .contains("good"),
            "none at the broker"
        );
        Ok(())
    })
    .await?;
    cluster.finish()
}
