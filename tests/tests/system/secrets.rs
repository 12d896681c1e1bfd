//! Secrets reach the servers that they are for, from whichever node leads, and stand nowhere else: searched for byte by byte.

use anyhow::ensure;
use labkeeper_proto::v1::KeyringRecord;
use labkeeper_tests::closed::PASSWORD;
use labkeeper_tests::mail_server::{Certificate, Door, Mechanism};
use labkeeper_tests::mosquitto::{self, Mosquitto};
use labkeeper_tests::nats::{self, Nats};
use labkeeper_tests::postgres::{self, Postgres};
use labkeeper_tests::{Cluster, Lab, Pager, Setup, wait};
use prost::Message as _;
use std::path::Path;

const MAIL_PASSWORD: &str = "horse battery staple";
/// What tells of the declaration, of people, or of what was done.
const ASKED: [&str; 6] = ["site show", "audit ls --json", "notify ls --json", "alarms ls --all --json", "token ls --json", "whoami --json"];

async fn seal(cluster: &Cluster, name: &str, value: &str) -> anyhow::Result<()> {
    cluster.desk("ann")?.fed(&cluster.endpoints(), &["secret", "set", name], value).await?.with_code(0).map(drop)
}

/// Applies the lab's declaration with more at its end.
async fn declare(cluster: &Cluster, more: &str) -> anyhow::Result<()> {
    std::fs::write(cluster.site_file(), format!("{}\n{more}", cluster.lab().site_toml()))?;
    cluster.apply().await
}

/// A character for each byte, so that keys and texts are searched for alike.
fn letters(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Every file below a path, by name.
fn files(path: &Path, found: &mut Vec<(String, String)>) -> anyhow::Result<()> {
    if path.is_dir() {
        std::fs::read_dir(path)?.try_for_each(|entry| files(&entry?.path(), found))?;
    } else if path.is_file() {
        found.push((path.display().to_string(), letters(&std::fs::read(path)?)));
    }
    Ok(())
}

#[tokio::test]
async fn no_secret_is_in_a_log_a_file_or_an_answer() -> anyhow::Result<()> {
    let (certificate, trusted) = (Certificate::new()?, tempfile::NamedTempFile::new()?);
    std::fs::write(&trusted, &certificate.pem)?;
    let pager = Pager::behind(Door::wanting(Mechanism::Plain, "lab", MAIL_PASSWORD).with_tls(&certificate)).await?;
    let setup = Setup::new(3, Lab::standard()?).with_environment("SSL_CERT_FILE", &trusted.path().to_string_lossy());
    let mut cluster = setup.with_environment("LABKEEPER_LOG", "info,labkeeper=trace").closed().start().await?;
    let declared =
        pager.site_toml().replace(&format!("{:?}", pager.webhook()), "{ secret = \"pager\" }") + "password = { secret = \"mail\" }\n";
    let unset = declare(&cluster, &declared).await;
    ensure!(format!("{unset:?}").contains("secret set"), "{unset:?}");
    seal(&cluster, "pager", &format!("{}?key=k3y-of-the-pager", pager.webhook())).await?;
    seal(&cluster, "mail", MAIL_PASSWORD).await?;
    declare(&cluster, &declared).await?;
    cluster.admin(&["secret", "rm", "pager"]).await?.refused("secret_in_use")?;

    // Another node than the one that has sealed them.
    cluster.admin(&["cluster", "transfer", "lab-c"]).await?.with_code(0)?;
    cluster.admin(&["notify", "test", "ops", "--timeout", "15s"]).await?.with_code(0)?;
    assert_eq!((pager.keys().len(), pager.logins()[0].password.as_str()), (1, MAIL_PASSWORD));

    cluster.person("bob", &["operator"]).await?;
    let bob = cluster.logged_in("bob").await?;
    bob.fed(&cluster.endpoints(), &["login"], "a mistyped password").await?.refused("login_failed")?;
    let token = cluster.token("scan", &["viewer"]).await?.secret;
    let code = cluster.admin(&["cluster", "invite", "--json"]).await?.text("code")?;
    let client = cluster.nodes[0].client.clone();
    let mut places = vec![("a token in a URL".to_owned(), client.nobody().get(&format!("/api/v1/tags?token={token}")).await?.1)];
    for line in
        ASKED.iter().chain(&["audit export", "user ls --json", "secret ls", "access status", "cluster status --json", "tree --json"])
    {
        places.push(((*line).to_owned(), cluster.admin(&line.split(' ').collect::<Vec<_>>()).await?.with_code(0)?.out));
    }
    for path in ["/api/v1/site", "/api/v1/people", "/api/v1/tokens", "/api/v1/audit", "/metrics", "/lite"] {
        let (status, body) = client.get(path).await?;
        ensure!(status == 200 && !body.contains("$argon2"), "{path}: {status} {body}");
        places.push((path.to_owned(), body));
    }
    // A backup is a snapshot of the state, as nodes write one after 20,000 entries.
    let backup = cluster.dir().join("site.lkb");
    cluster.admin(&["backup", &backup.to_string_lossy()]).await?.with_code(0)?;
    files(&backup, &mut places)?;
    for node in &mut cluster.nodes {
        node.stop().await?;
        places.push((format!("the log of {}", node.name), node.log()));
        files(&node.data_dir(), &mut places)?;
    }

    let having = |text: &str| places.iter().filter(|(_, all)| all.contains(text)).map(|(name, _)| name.as_str()).collect::<Vec<_>>();
    assert_eq!(having("webhook = { secret = \"pager\" }"), ["site show"]);
    for place in ["lab-a/", "lab-b/", "lab-c/", "site.lkb"] {
        ensure!(having("$argon2id$").iter().any(|name| name.contains(place)), "the search does not see into {place}");
    }
    let tokens = [token, code, cluster.token_of("bob")?, cluster.admin_token()?];
    let tails = tokens.iter().map(|token| &token[8..24]);
    for secret in ["k3y-of-the-pager", MAIL_PASSWORD, PASSWORD, "a mistyped password"].into_iter().chain(tails) {
        assert_eq!(having(secret), [""; 0], "{secret}");
    }
    let rings: Vec<_> = cluster.nodes.iter().map(|node| node.data_dir().join("keys/ring").display().to_string()).collect();
    // Behind its checksum.
    let keys = KeyringRecord::decode(&std::fs::read(&rings[0])?[4..])?.site.unwrap_or_default();
    for key in [&keys.authorities[0].key, &keys.authorities[0].seal] {
        assert_eq!(having(&letters(key)), rings);
    }
    cluster.finish()
}

#[tokio::test]
async fn a_url_that_is_spelled_out_is_whole_only_for_those_who_may_configure() -> anyhow::Result<()> {
    let (cluster, pager) = (Cluster::closed(1).await?, Pager::start().await?);
    for key in ["k3y-before", "k3y-after"] {
        declare(&cluster, &format!("[notify.ops]\nwebhook = \"{}?{key}\"\ntemplate = '{{\"key\": \"{key}\"}}'\n", pager.webhook())).await?;
    }
    ensure!(cluster.admin(&["site", "show"]).await?.out.contains("/lab?k3y-after"));
    let audit = cluster.admin(&["audit", "export"]).await?.out;
    ensure!(audit.contains("notify.ops.webhook") && !audit.contains("k3y"), "{audit}");

    cluster.person("bob", &["operator"]).await?;
    let bob = cluster.logged_in("bob").await?;
    std::fs::write(cluster.site_file(), format!("{}\n[notify.ops]\nwebhook = \"{}\"\n", cluster.lab().site_toml(), pager.webhook()))?;
    let plan = format!("site plan {}", cluster.site_file().display());
    for line in ASKED.into_iter().chain([plan.as_str()]) {
        let shown = bob.run(&cluster.endpoints(), &line.split(' ').collect::<Vec<_>>()).await?.with_code(0)?.out;
        ensure!(!shown.contains("k3y"), "{line}: {shown}");
    }
    let (_, site) = cluster.nodes[0].client.with_token(&cluster.token_of("bob")?).get("/api/v1/site").await?;
    ensure!(site.contains("/…") && !site.contains("k3y"), "{site}");
    cluster.finish()
}

#[tokio::test]
async fn sinks_and_brokers_are_entered_with_sealed_passwords() -> anyhow::Result<()> {
    let (database, stream, broker) = (Postgres::start().await?, Nats::start(Nats::jetstream()).await?, Mosquitto::start().await?);
    let cluster = Cluster::closed(1).await?;
    let mut declared = String::new();
    for (name, password, table) in [
        ("database", postgres::PASSWORD, format!("[sinks.archive]\npostgres = \"{}\"", database.url())),
        ("stream", nats::PASSWORD, format!("[sinks.live]\nnats = \"{}\"", stream.url())),
        ("broker", mosquitto::PASSWORD, format!("[publish.house]\nmqtt = \"{}\"\nuser = \"{}\"", broker.address(), mosquitto::USER)),
    ] {
        let spelled = declare(&cluster, &format!("{table}\npassword = {password:?}\n")).await;
        ensure!(format!("{spelled:?}").contains("names no secret") && !format!("{spelled:?}").contains("s3cret"), "{spelled:?}");
        seal(&cluster, name, password).await?;
        declared += &format!("{table}\npassword = {{ secret = \"{name}\" }}\n");
    }
    declare(&cluster, &declared).await?;
    assert_eq!(cluster.admin(&["site", "show"]).await?.out.matches("password = { secret = ").count(), 3);
    wait::until("samples at all three", 2 * wait::SOON, || async {
        ensure!(!database.query("select tag from labkeeper_samples limit 1")?.is_empty(), "none in the database");
        ensure!(!stream.messages("live", ">").await?.is_empty(), "none in the stream");
        ensure!(broker.retained("labkeeper/cryo/bank-cryo/s00").await?.contains("good"), "none at the broker");
        Ok(())
    })
    .await?;
    cluster.finish()
}
