//! Tests the recipients, channels and frequency of alarm notifications. The tests observe the
//! receiving servers, while nodes and those servers fail.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::notice_service_client::NoticeServiceClient;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::alarms::{alarm, journal, service};
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::services::mock_receivers::ReceiverMode;
use labkeeper_tests::{Client, Cluster, Lab, MockReceivers, Setup};
use std::collections::BTreeSet;
use std::time::Instant;

const SETPOINT: &str = "cryo/bank-cryo/s00";
const ALARM: &str = "cryo/bank-cryo/seen/high";
/// An alarm whose priority is too low for a notification.
const LOW_PRIORITY_ALARM: &str = "cryo/bank-cryo/seen/low";

async fn start_cluster(pager: &MockReceivers) -> anyhow::Result<Cluster> {
    setup(pager, "")?.with_long_lease().start().await
}

fn setup(pager: &MockReceivers, extra_toml: &str) -> anyhow::Result<Setup> {
    let tag = r#"
[devices.bank-cryo.tags.seen]
register = "holding:0"
type = "u32"
alarms = [
  { name = "high", type = "hi", limit = 100.0, deadband = 5.0, priority = "high", guidance = "Lower the setpoint." },
  { name = "low", type = "hi", limit = 90.0, deadband = 5.0, priority = "low" },
]
"#;
    let lab = Lab::standard()?
        .text(tag)
        .text(&pager.site_toml())
        .text(extra_toml)
        .with_failback("3s");
    Ok(Setup::new(3, lab))
}

async fn set_input(clients: &[Client], value: u64) -> anyhow::Result<()> {
    until_controlled(clients, SETPOINT, value, Instant::now())
        .await
        .map(drop)
}

async fn list_notifications(client: &Client) -> anyhow::Result<v1::ListNoticesResponse> {
    Ok(NoticeServiceClient::new(client.channel())
        .list_notices(v1::ListNoticesRequest {})
        .await?
        .into_inner())
}

async fn wait_for_state(client: &Client, state: &str) -> anyhow::Result<()> {
    wait::until(&format!("{ALARM} to be {state}"), wait::SOON, || async {
        let status = alarm(client, ALARM).await?;
        ensure!(status.state == state, "{status:?}");
        Ok(())
    })
    .await
}

/// Waits until the webhook server has received `expected` messages about the alarm.
async fn wait_for_posts(pager: &MockReceivers, expected: usize) -> anyhow::Result<()> {
    wait::until(
        &format!("{expected} messages to be sent"),
        wait::SOON,
        || async {
            let posts = pager.posts(ALARM);
            ensure!(posts.len() == expected, "{posts:?}");
            Ok(())
        },
    )
    .await
}

/// Waits until the alarm is at `occurrence` and no notification is pending. Returns the number of
/// delivered notifications.
async fn wait_until_delivered(client: &Client, occurrence: u64) -> anyhow::Result<u64> {
    wait::until(
        &format!("the notification for occurrence {occurrence}"),
        2 * wait::SOON,
        || async {
            let status = alarm(client, ALARM).await?;
            let listed = list_notifications(client).await?;
            ensure!(
                status.occurrence == occurrence && listed.waiting.is_empty(),
                "{} {listed:?}",
                status.occurrence
            );
            Ok(listed.routes.first().context("a route")?.told)
        },
    )
    .await
}

#[tokio::test]
async fn each_alarm_occurrence_sends_one_webhook_and_one_mail() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let cluster = start_cluster(&pager).await?;
    let clients = cluster.clients();
    let last_node = cluster.nodes[2].client.clone();
    set_input(&clients, 120).await?;
    assert_eq!(wait_until_delivered(&last_node, 1).await?, 1);
    let posts = pager.posts(ALARM);
    let mails = pager.mails(ALARM);
    ensure!(posts.len() == 1 && mails.len() == 1, "{posts:?} {mails:?}");
    let body = &posts[0].body;
    let key = &posts[0].key;
    ensure!(
        body["key"] == key.as_str() && key.starts_with(&format!("{ALARM}#1#RAISED#ops#")),
        "{key} {body}"
    );
    ensure!(
        body["occurrence"] == 1 && body["priority"] == "high" && body["segment"] == "cryo",
        "{body}"
    );
    ensure!(
        body["state"] == "unacknowledged" && body["guidance"]["action"] == "Lower the setpoint.",
        "{body}"
    );
    ensure!(
        mails[0].header("Message-ID") == Some(format!("<{key}@lab.example>").as_str()),
        "{:?}",
        mails[0]
    );
    ensure!(
        mails[0].to == ["ann@lab.example", "bob@lab.example"],
        "{:?}",
        mails[0]
    );
    ensure!(
        mails[0].header("Subject") == Some("[Test lab] HIGH cryo/bank-cryo/seen/high"),
        "{:?}",
        mails[0]
    );

    // A return to normal sends no notification. A new occurrence does.
    let acknowledge = v1::AcknowledgeAlarmRequest {
        alarm: ALARM.into(),
        occurrence: 1,
        actor: "ann".into(),
        comment: String::new(),
        id: String::new(),
    };
    service(&last_node).acknowledge_alarm(acknowledge).await?;
    set_input(&clients, 50).await?;
    wait_for_state(&last_node, "normal").await?;
    set_input(&clients, 120).await?;
    assert_eq!(wait_until_delivered(&last_node, 2).await?, 2);
    ensure!(pager.posts(ALARM).len() == 2 && pager.mails(ALARM).len() == 2);
    ensure!(
        alarm(&last_node, LOW_PRIORITY_ALARM).await?.occurrence == 2
            && pager.posts(LOW_PRIORITY_ALARM).is_empty(),
        "{:?}",
        pager.posts(LOW_PRIORITY_ALARM)
    );
    cluster.finish()
}

/// The notifications are committed and in flight when the leader dies. The next leader sends them
/// with the same keys.
#[tokio::test]
async fn new_leader_sends_the_pending_notifications_of_a_killed_leader() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let mut cluster = setup(&pager, "")?.start().await?;
    pager.set_mode(ReceiverMode::Hang);
    set_input(&cluster.clients(), 120).await?;
    wait_for_posts(&pager, 1).await?;
    let leader = cluster.leader().await?;
    let others = cluster.clients_except(leader);
    cluster.nodes[leader].kill9()?;
    wait_for_posts(&pager, 2).await?;
    pager.set_mode(ReceiverMode::Accept);
    wait_until_delivered(&others[0], 1).await?;
    let posts = pager.posts(ALARM);
    ensure!(
        posts.iter().map(|post| post.accepted).collect::<Vec<_>>() == [false, true],
        "{posts:?}"
    );
    ensure!(
        posts[0].key == posts[1].key && posts[0].body == posts[1].body,
        "{posts:?}"
    );
    let ids: BTreeSet<_> = pager
        .mails(ALARM)
        .iter()
        .filter_map(|mail| mail.header("Message-ID").map(str::to_owned))
        .collect();
    // The mail may be a batch that includes other alarms caused by the leader's crash.
    ensure!(
        !ids.is_empty()
            && ids
                .iter()
                .all(|id| id.starts_with(&format!("<{}", posts[0].key))),
        "{ids:?}"
    );

    let lost = format!("system/node-lost/{}", cluster.nodes[leader].name);
    wait::until(
        "the notification about the lost node",
        wait::SOON,
        || async {
            ensure!(
                pager.mails(&lost).len() == 1
                    && list_notifications(&others[0]).await?.waiting.is_empty()
            );
            Ok(())
        },
    )
    .await?;
    let announced: Vec<_> = journal(&others[0])
        .await?
        .into_iter()
        .filter(|row| row.announced && row.priority == "high")
        .collect();
    ensure!(
        pager.keys().len() == announced.len(),
        "{:?} {announced:?}",
        pager.keys()
    );
    cluster.finish()
}

/// The timer of a repeat is replicated, and each repeat is a new message for the receiver.
#[tokio::test]
async fn unacknowledged_alarm_is_repeated_after_the_leader_dies() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let route = format!(
        "\n[notify.phone]\nwebhook = \"{}\"\nhours = \"Mon-Fri; Sat,Sun\"\nrepeat = \"2s\"\n",
        pager.webhook()
    );
    let mut cluster = setup(&pager, &route)?.start().await?;
    set_input(&cluster.clients(), 120).await?;
    wait_for_state(&cluster.nodes[0].client, "unacknowledged").await?;

    let leader = cluster.leader().await?;
    cluster.nodes[leader].kill9()?;
    let earlier = pager.posts(ALARM).len();

    wait::until("two more repeats", 2 * wait::SOON, || async {
        let posts = pager.posts(ALARM);
        let keys: BTreeSet<_> = posts[earlier..]
            .iter()
            .filter(|post| post.body["transition"] == "REPEATED")
            .map(|post| &post.key)
            .collect();
        ensure!(keys.len() >= 2, "{posts:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

/// A rejected notification is reported and retried with the same key until the server accepts it.
#[tokio::test]
async fn rejected_notification_is_retried() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let cluster = start_cluster(&pager).await?;
    let endpoints = cluster.endpoints();
    let unknown = cli::run(&endpoints, &["notify", "test", "ghost"])
        .await?
        .with_code(1)?;
    ensure!(unknown.err.contains("LAB7303"), "{}", unknown.err);
    let accepted = cli::run(
        &endpoints,
        &["notify", "test", "ops", "--reason", "commissioning"],
    )
    .await?
    .with_code(0)?;
    ensure!(
        accepted.out.contains("the webhook responded: queued"),
        "{}",
        accepted.out
    );
    pager.set_mode(ReceiverMode::Reject);
    let refused = cli::run(&endpoints, &["notify", "test", "ops"])
        .await?
        .with_code(1)?;
    ensure!(
        refused.err.contains("LAB7304") && refused.err.contains("webhook: the server answered 503"),
        "{}",
        refused.err
    );
    ensure!(
        refused.err.contains("mail: ") && refused.err.contains("not today"),
        "{}",
        refused.err
    );
    let list = cli::run(&endpoints, &["notify", "ls", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    ensure!(
        list["waiting"][0]["attempts"] == 1 && list["waiting"][0]["transition"] == "TEST",
        "{list}"
    );
    ensure!(
        list["routes"][0]["told"] == 1 && list["routes"][0]["waiting"] == 1,
        "{list}"
    );
    pager.set_mode(ReceiverMode::Accept);
    let client = &cluster.nodes[0].client;
    wait::until(
        "the test notification to be accepted",
        wait::SOON,
        || async {
            ensure!(list_notifications(client).await?.waiting.is_empty());
            Ok(())
        },
    )
    .await?;
    // Each of the three nodes has its turn in the failed attempt.
    let posts = pager.posts("system/notify-test/ops");
    ensure!(
        posts.iter().map(|post| post.accepted).collect::<Vec<_>>()
            == [true, false, false, false, true],
        "{posts:?}"
    );
    ensure!(
        posts[2..].iter().all(|post| post.key == posts[1].key) && posts[0].key != posts[1].key,
        "{posts:?}"
    );
    let audit = cli::run(&endpoints, &["audit", "export"])
        .await?
        .with_code(0)?;
    ensure!(
        audit.out.contains("commissioning") && audit.out.contains("\"refused\":\"LAB7303\""),
        "{}",
        audit.out
    );
    cluster.finish()
}

#[tokio::test]
async fn chattering_alarm_sends_one_notification() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let cluster = start_cluster(&pager).await?;
    let clients = cluster.clients();
    let client = &cluster.nodes[0].client;
    for value in [120, 50, 120, 50, 120, 50, 120, 50, 120] {
        set_input(&clients, value).await?;
        let active = value > 100;
        wait::until("the owner to detect the change", wait::SOON, || async {
            let status = alarm(client, ALARM).await?;
            // A chattering alarm is shown as active even while its reading is normal.
            ensure!(status.active == active || status.chattering, "{status:?}");
            Ok(())
        })
        .await?;
    }
    let raised = journal(client)
        .await?
        .into_iter()
        .filter(|row| row.alarm == ALARM && row.transition == "RAISED")
        .count();
    ensure!(raised > 1, "the alarm was raised only {raised} times");
    wait_until_delivered(client, alarm(client, ALARM).await?.occurrence).await?;
    ensure!(
        pager.posts(ALARM).len() == 1 && pager.mails(ALARM).len() == 1,
        "{:?}",
        pager.posts(ALARM)
    );
    cluster.finish()
}

/// One address fails permanently and another fails once with a transient error. Each reachable
/// recipient gets one mail, and the permanent failure is not retried.
#[tokio::test]
async fn rejected_address_does_not_block_other_recipients() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let route = "\n[notify.team]\nemail = [\"gone@lab.example\", \"ann@lab.example\", \"busy@lab.example\"]\n";
    let cluster =
        Cluster::with_lab(1, Lab::for_nodes(1)?.text(&pager.site_toml()).text(route)).await?;
    let endpoints = cluster.endpoints();
    let output = cli::run(&endpoints, &["notify", "test", "team"])
        .await?
        .with_code(1)?;
    ensure!(
        output
            .err
            .contains("busy@lab.example: transient error (451)")
            && output.err.contains("gone@lab.example: permanent"),
        "{}",
        output.err
    );
    wait::until(
        "all reachable recipients to be notified",
        wait::SOON,
        || async {
            ensure!(
                list_notifications(&cluster.nodes[0].client)
                    .await?
                    .waiting
                    .is_empty()
            );
            Ok(())
        },
    )
    .await?;
    let recipients: Vec<_> = pager
        .mails("test")
        .into_iter()
        .map(|mail| mail.to)
        .collect();
    ensure!(
        recipients == [["ann@lab.example"], ["busy@lab.example"]],
        "{recipients:?}"
    );
    ensure!(
        pager.refused() == ["gone@lab.example", "busy@lab.example"],
        "{:?}",
        pager.refused()
    );
    let routes = list_notifications(&cluster.nodes[0].client).await?.routes;
    ensure!(
        routes.iter().any(|route| route.name == "team"
            && route
                .refused
                .starts_with("gone@lab.example: permanent error (550)")),
        "{routes:?}"
    );
    ensure!(
        pager
            .mails("test")
            .iter()
            .all(|mail| mail.header("MIME-Version") == Some("1.0")),
        "{:?}",
        pager.mails("test")
    );
    cluster.finish()
}

/// A chat service accepts only its own message format, and its readers also want to know when an
/// alarm clears.
#[tokio::test]
async fn route_can_use_a_template_and_receive_resolved_notifications() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let template = r#"{"alarm": "{alarm}", "chat": {"says": "{transition} {text}"}}"#;
    let chat = format!(
        "\n[notify.chat]\nwebhook = \"{}\"\nresolved = true\ntemplate = '{template}'\n",
        pager.webhook()
    );
    let cluster = setup(&pager, &chat)?.with_long_lease().start().await?;
    let clients = cluster.clients();
    for (value, expected) in [
        (
            120,
            "RAISED cryo/bank-cryo/seen/high: 120: Lower the setpoint.",
        ),
        (50, "CLEARED cryo/bank-cryo/seen/high: 50: cleared"),
    ] {
        set_input(&clients, value).await?;
        wait::until(expected, wait::SOON, || async {
            let texts = pager
                .posts(ALARM)
                .into_iter()
                .filter_map(|post| Some(post.body["chat"]["says"].as_str()?.to_owned()));
            let texts: Vec<_> = texts.collect();
            ensure!(
                texts.last().is_some_and(|text| text == expected),
                "{texts:?}"
            );
            Ok(())
        })
        .await?;
    }
    let ops = pager
        .posts(ALARM)
        .into_iter()
        .filter(|post| post.body["route"] == "ops")
        .count();
    ensure!(
        ops == 1,
        "a route without `resolved` must not be notified when the alarm clears"
    );
    cluster.finish()
}

/// Simulates a failed network switch. One mail gives the number of alarms, and the webhook gets one
/// message per alarm.
#[tokio::test]
async fn thirty_simultaneous_device_failures_are_batched_into_one_mail() -> anyhow::Result<()> {
    let pager = MockReceivers::start().await?;
    let names: Vec<String> = (0..30).map(|n| format!("far-{n:02}")).collect();
    let mut lab = Lab::for_nodes(1)?.text(&pager.site_toml());
    for name in &names {
        lab = lab.device(
            "cryo",
            name,
            "bank",
            "level = { register = \"input:0\", type = \"u16\" }\n",
        )?;
        lab = lab.device_key(name, "comm_priority = \"high\"");
    }
    let cluster = Cluster::with_lab(1, lab).await?;
    for name in &names {
        cluster.plant.fault(name, "no_answer").await?;
    }
    wait::until(
        "all notifications to be delivered",
        4 * wait::SOON,
        || async {
            let posted: usize = names
                .iter()
                .map(|name| pager.posts(&format!("cryo/{name}/comm-fault")).len())
                .sum();
            let waiting = list_notifications(&cluster.nodes[0].client)
                .await?
                .waiting
                .len();
            ensure!(
                posted == 30 && waiting == 0,
                "{posted} posted, {waiting} pending"
            );
            Ok(())
        },
    )
    .await?;
    let subjects: Vec<_> = pager
        .mails("comm-fault")
        .iter()
        .filter_map(|mail| mail.header("Subject").map(str::to_owned))
        .collect();
    ensure!(
        subjects.len() == 1
            && subjects[0].starts_with("[Test lab] 30 alarms, first HIGH cryo/far-"),
        "{subjects:?}"
    );
    cluster.finish()
}
