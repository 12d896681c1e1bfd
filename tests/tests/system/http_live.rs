//! Tests the HTTP API and the live socket as the web UI uses them, on the leader and on a follower.

use anyhow::{Context as _, ensure};
use futures::{SinkExt as _, StreamExt as _};
use labkeeper_proto::v1::live_response::Kind;
use labkeeper_proto::v1::{self, CommandState, Quality};
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::client::{Client, setpoint};
use labkeeper_tests::harness::wait;
use labkeeper_tests::harness::web::plain_client;
use prost::Message as _;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

/// A connection to a node's live socket.
struct LiveSocket(WebSocketStream<MaybeTlsStream<TcpStream>>);

impl LiveSocket {
    async fn open(client: &Client) -> anyhow::Result<Self> {
        let url = client.url("/api/v1/live").replace("http://", "ws://");
        Ok(Self(connect_async(url).await?.0))
    }

    async fn subscribe(&mut self, selector: &str) -> anyhow::Result<()> {
        self.send_subscription(v1::LiveSubscribe {
            selectors: vec![selector.into()],
            rate_hz_max: 50,
            ..Default::default()
        })
        .await
    }

    async fn send_subscription(&mut self, subscribe: v1::LiveSubscribe) -> anyhow::Result<()> {
        let request = v1::LiveRequest {
            kind: Some(v1::live_request::Kind::Subscribe(subscribe)),
        };
        Ok(self
            .0
            .send(Message::binary(request.encode_to_vec()))
            .await?)
    }

    async fn next(&mut self) -> anyhow::Result<Kind> {
        let message = tokio::time::timeout(wait::SOON, self.0.next())
            .await
            .context("no message arrived")?
            .context("the socket closed")??;
        v1::LiveResponse::decode(message.into_data())?
            .kind
            .context("a kind")
    }

    /// Reads messages until `select` returns a value.
    async fn read_until<T>(
        &mut self,
        description: &str,
        mut select: impl FnMut(Kind) -> Option<T>,
    ) -> anyhow::Result<T> {
        let search = async {
            loop {
                if let Some(found) = select(self.next().await?) {
                    return anyhow::Ok(found);
                }
            }
        };
        tokio::time::timeout(wait::SOON, search)
            .await
            .with_context(|| format!("no {description} arrived"))?
    }
}

#[tokio::test]
async fn leader_sends_snapshot_frames_and_command_updates() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let leader = &cluster.nodes[cluster.leader().await?];
    let mut live = LiveSocket::open(&leader.client).await?;
    let Kind::Welcome(welcome) = live.next().await? else {
        anyhow::bail!("the first message must be a welcome")
    };
    assert!(
        welcome.is_leader && welcome.node == leader.name && welcome.leader == leader.name,
        "{welcome:?}"
    );
    assert_eq!(
        welcome.peers.len(),
        3,
        "the web UI needs the other nodes for failover: {welcome:?}"
    );

    live.subscribe("cryo/bank-cryo/*").await?;
    let has_selected = |s: &v1::LiveSnapshot| {
        !s.tags.is_empty() && s.tags.iter().all(|t| t.tag.starts_with("cryo/bank-cryo/"))
    };
    let select_snapshot = |kind| {
        if let Kind::Snapshot(s) = kind {
            has_selected(&s).then_some(s)
        } else {
            None
        }
    };
    let snapshot = live
        .read_until("snapshot of the selected tags", select_snapshot)
        .await?;
    let gain = &snapshot
        .tags
        .iter()
        .find(|t| t.tag == "cryo/bank-cryo/gain")
        .context("the tag")?;
    assert_eq!(
        (gain.unit.as_str(), gain.owner.as_str(), gain.poll_ms),
        ("mV", "lab-a", 100)
    );

    let command = cluster
        .set(
            0,
            setpoint("cryo/bank-cryo/gain", v1::value::Kind::Number(42.0)),
        )
        .await?;
    let mut states = Vec::new();
    let mut current = snapshot;
    let mut shown = false;
    live.read_until("verified command and frame with its value", |kind| {
        match kind {
            Kind::Command(c) if c.id == command.id => states.push(c.state()),
            Kind::Snapshot(s) => current = s,
            Kind::Frame(f) if f.generation == current.generation => {
                let values = f.ids.iter().zip(&f.values).zip(&f.qualities);
                shown |= values.into_iter().any(|((id, value), quality)| {
                    let tag = current.tags.get(*id as usize).map(|t| t.tag.as_str());
                    tag == Some("cryo/bank-cryo/gain")
                        && *value == 42.0
                        && *quality == Quality::Good as i32
                });
            }
            _ => {}
        }
        (shown && states.last() == Some(&CommandState::Verified)).then_some(())
    })
    .await?;
    assert!(
        states.is_sorted(),
        "command states must not go backwards: {states:?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn follower_sends_only_heartbeats_until_it_becomes_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let old_leader = cluster.leader().await?;
    let mut sockets = Vec::new();
    for index in (0..3).filter(|index| *index != old_leader) {
        let mut live = LiveSocket::open(&cluster.nodes[index].client).await?;
        live.subscribe("**").await?;
        let Kind::Welcome(welcome) = live.next().await? else {
            anyhow::bail!("the first message must be a welcome")
        };
        assert!(
            !welcome.is_leader && welcome.leader == cluster.nodes[old_leader].name,
            "{welcome:?}"
        );
        let mut heartbeats = 0;
        live.read_until("third heartbeat", |kind| {
            assert!(
                !matches!(kind, Kind::Snapshot(_) | Kind::Frame(_)),
                "a follower sends no data"
            );
            heartbeats += usize::from(matches!(kind, Kind::Heartbeat(_)));
            (heartbeats == 3).then_some(())
        })
        .await?;
        sockets.push((index, live, welcome.term));
    }
    cluster.nodes[old_leader].kill9()?;
    let new_leader = cluster.leader().await?;
    let (_, live, old_term) = sockets
        .iter_mut()
        .find(|(index, ..)| *index == new_leader)
        .context("the new leader's socket")?;
    let welcome = live
        .read_until("welcome of the new leader", |kind| {
            if let Kind::Welcome(w) = kind {
                w.is_leader.then_some(w)
            } else {
                None
            }
        })
        .await?;
    assert!(
        welcome.term > *old_term,
        "the term must increase, because the web UI ignores older terms: {welcome:?}"
    );
    live.read_until("snapshot from the new leader", |kind| {
        matches!(kind, Kind::Snapshot(_)).then_some(())
    })
    .await?;
    cluster.finish()
}

/// Returns a subscription to all tags at a low rate, to one tag at a high rate, and to the audit
/// log from entry `audit_from` on.
fn subscription_with_fast_tag(tag: &str, audit_from: u64) -> v1::LiveSubscribe {
    v1::LiveSubscribe {
        rate_hz_max: 1,
        parts: true,
        also: vec![v1::LiveChoice {
            name: "closer".into(),
            selectors: vec![tag.into()],
            rate_hz_max: 50,
        }],
        audit_from: Some(audit_from),
        ..Default::default()
    }
}

#[tokio::test]
async fn selected_tags_can_be_updated_faster_than_the_rest() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let mut live = LiveSocket::open(&cluster.nodes[cluster.leader().await?].client).await?;
    live.send_subscription(subscription_with_fast_tag("cryo/bank-cryo/gain", 0))
        .await?;
    let snapshot = |kind| {
        if let Kind::Snapshot(s) = kind {
            Some(s)
        } else {
            None
        }
    };
    let fast = live
        .read_until(
            "snapshot of the fast tag, which is visible and is sent first",
            snapshot,
        )
        .await?;
    let all = live.read_until("snapshot of all tags", snapshot).await?;
    assert!(all.name.is_empty() && all.tags.len() > 1, "{all:?}");
    assert_eq!((fast.name.as_str(), fast.tags.len()), ("closer", 1));
    cluster
        .set(
            0,
            setpoint("cryo/bank-cryo/gain", v1::value::Kind::Number(42.0)),
        )
        .await?;
    let has_value =
        |f: &v1::LiveFrame| f.generation == fast.generation && f.ids == [0] && f.values == [42.0];
    live.read_until("frame for the fast tag", |kind| {
        if let Kind::Frame(f) = kind {
            has_value(&f).then_some(())
        } else {
            None
        }
    })
    .await?;
    // Changing one filter does not affect the other, so the snapshot of all tags is not sent again.
    live.send_subscription(subscription_with_fast_tag("cryo/bank-cryo/offset", 0))
        .await?;
    let next = live.read_until("next snapshot", snapshot).await?;
    assert_eq!(next.name, "closer", "{next:?}");
    cluster.finish()
}

#[tokio::test]
async fn audit_entries_arrive_in_order_and_resume_at_the_next_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let old_leader = cluster.leader().await?;
    let mut live = LiveSocket::open(&cluster.nodes[old_leader].client).await?;
    live.send_subscription(subscription_with_fast_tag("cryo/bank-cryo/gain", 0))
        .await?;
    let audit = |kind| {
        if let Kind::Audit(update) = kind {
            Some(update)
        } else {
            None
        }
    };
    let begin = live.read_until("initial audit position", audit).await?;
    assert!(
        begin.entries.is_empty() && begin.last_number > 0,
        "{begin:?}"
    );
    let mut received = vec![];
    let gain = |value| setpoint("cryo/bank-cryo/gain", v1::value::Kind::Number(value));
    let first = cluster.set(old_leader, gain(41.0)).await?;
    live.read_until("entry about a setpoint", |kind| {
        received.extend(audit(kind)?.entries);
        received
            .iter()
            .any(|entry| entry.command_id == first.id)
            .then_some(())
    })
    .await?;
    cluster.nodes[old_leader].kill9()?;
    let new_leader = cluster.leader().await?;
    let second = cluster.set(new_leader, gain(42.0)).await?;
    let mut live = LiveSocket::open(&cluster.nodes[new_leader].client).await?;
    live.send_subscription(subscription_with_fast_tag(
        "cryo/bank-cryo/gain",
        received.last().map_or(0, |entry| entry.number) + 1,
    ))
    .await?;
    live.read_until("entry about the setpoint sent while disconnected", |kind| {
        received.extend(audit(kind)?.entries);
        received
            .iter()
            .any(|entry| entry.command_id == second.id)
            .then_some(())
    })
    .await?;
    let numbers: Vec<u64> = received.iter().map(|entry| entry.number).collect();
    let expected: Vec<u64> = (begin.last_number + 1..).take(numbers.len()).collect();
    assert_eq!(
        numbers, expected,
        "entry numbers must have no gaps or duplicates"
    );
    cluster.finish()
}

/// Kills a node to raise the alarm.
#[tokio::test]
async fn live_socket_pushes_new_alarms() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let leader = cluster.leader().await?;
    let victim = if leader == 2 { 0 } else { 2 };
    let lost = format!("system/node-lost/{}", cluster.nodes[victim].name);
    let mut live = LiveSocket::open(&cluster.nodes[leader].client).await?;
    live.send_subscription(v1::LiveSubscribe {
        alarms: true,
        ..Default::default()
    })
    .await?;
    let alarm_update = |kind| {
        if let Kind::Alarms(alarm_update) = kind {
            Some(alarm_update)
        } else {
            None
        }
    };
    let first = live.read_until("list of alarms", alarm_update).await?;
    assert!(
        first.snapshot && first.alarms.iter().all(|alarm| alarm.alarm != lost),
        "{first:?}"
    );
    cluster.nodes[victim].kill9()?;
    live.read_until("alarm of the lost node", |kind| {
        alarm_update(kind)?
            .alarms
            .into_iter()
            .find(|alarm| alarm.alarm == lost && alarm.active)
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn http_api_returns_canonical_json_on_every_node() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    for node in &cluster.nodes {
        let client = &node.client;
        let (status, text) = client.get("/api/v1/tags?selector=cryo/*/gain").await?;
        let tags: Value = serde_json::from_str(&text)?;
        assert_eq!(
            (status, &tags["tags"][0]["tag"], &tags["tags"][0]["unit"]),
            (200, &json!("cryo/bank-cryo/gain"), &json!("mV"))
        );
        assert_eq!(tags["tags"][0]["sample"]["quality"], "QUALITY_GOOD");
        let (_, text) = client.get("/api/v1/cluster").await?;
        let cluster: Value = serde_json::from_str(&text)?;
        assert_eq!(
            (&cluster["answeredBy"], &cluster["siteName"]),
            (&json!(node.name), &json!("Test lab"))
        );

        let id = uuid::Uuid::now_v7().to_string();
        let body = json!({"id": id, "tag": "cryo/bank-cryo/gain", "value": {"number": 7.5}, "wait": "WAIT_LEVEL_VERIFIED", "actor": "page"});
        let (status, text) = client.post("/api/v1/commands", &body).await?;
        let set: Value = serde_json::from_str(&text)?;
        assert_eq!(
            (status, &set["command"]["state"]),
            (200, &json!("COMMAND_STATE_VERIFIED")),
            "{text}"
        );
        // 64-bit integers are strings in JSON, because JavaScript numbers are exact only up to
        // 2^53.
        assert!(set["command"]["logIndex"].is_string(), "{text}");

        let (_, text) = client
            .get(&format!(
                "/api/v1/commands/{id}?wait=verified&wait_ms_max=1000"
            ))
            .await?;
        assert_eq!(
            serde_json::from_str::<Value>(&text)?["command"]["id"],
            json!(id)
        );
        let (_, text) = client.get("/api/v1/commands?limit=1").await?;
        assert_eq!(
            serde_json::from_str::<Value>(&text)?["commands"][0]["id"],
            json!(id)
        );

        let refused = json!({"id": uuid::Uuid::now_v7().to_string(), "tag": "cryo/bank-cryo/gain", "value": {"number": 101}});
        let (status, text) = client.post("/api/v1/commands", &refused).await?;
        let response: Value = serde_json::from_str(&text)?;
        assert_eq!(
            (status, &response["command"]["error"]["code"]),
            (200, &json!("LAB3005")),
            "{text}"
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn every_node_serves_the_web_ui_and_rejects_foreign_origins() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let http = plain_client();
    for node in &cluster.nodes {
        let (status, page) = node.client.get("/").await?;
        assert!(status == 200 && page.contains("<script"), "{status} {page}");
        assert_eq!(node.client.get("/no/such.file").await?.0, 404);
        assert_eq!(node.client.get("/api/v1/no-such-path").await?.0, 404);
    }
    let url = cluster.nodes[0].client.url("/api/v1/cluster");
    let member_origin = http
        .get(&url)
        .header("origin", cluster.nodes[1].client.url(""))
        .send()
        .await?;
    ensure!(
        member_origin.status().is_success()
            && member_origin
                .headers()
                .contains_key("access-control-allow-origin"),
        "{member_origin:?}"
    );
    let foreign_origin = http
        .get(&url)
        .header("origin", "http://elsewhere.example")
        .send()
        .await?;
    assert_eq!(foreign_origin.status().as_u16(), 403);
    cluster.finish()
}

#[tokio::test]
async fn node_maintenance_works_over_http_on_any_node() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let leader = cluster.leader().await?;
    let entry_node = &cluster.nodes[(leader + 1) % 3];
    let other = &cluster.nodes[(leader + 2) % 3];
    let parse_ok = |(status, text): (u16, String)| -> anyhow::Result<Value> {
        ensure!(status == 200, "{status} {text}");
        Ok(serde_json::from_str(&text)?)
    };
    let tree = parse_ok(
        entry_node
            .client
            .get(&format!("/api/v1/tree?node={}", other.name))
            .await?,
    )?;
    ensure!(
        tree["tree"]["node"] == other.name.as_str()
            && tree["tree"]["children"]
                .as_array()
                .is_some_and(|tasks| !tasks.is_empty()),
        "{tree}"
    );
    let restart = json!({ "node": other.name, "path": "node/nothing", "action": "CHILD_ACTION_RESTART", "actor": "ann", "reason": "try" });
    let (status, text) = entry_node
        .client
        .post("/api/v1/tree/control", &restart)
        .await?;
    ensure!(
        status == 404 && text.contains("LAB5006"),
        "expected the other node's error for an unknown task: {status} {text}"
    );

    let request = json!({ "node": other.name, "actor": "ann", "reason": "a new disk" });
    parse_ok(
        entry_node
            .client
            .post("/api/v1/cluster/drain", &request)
            .await?,
    )?;
    wait::until("the drained node to own nothing", wait::SOON, || async {
        let status = entry_node.client.status().await?;
        let left: Vec<_> = status
            .segments
            .into_iter()
            .filter(|segment| segment.owner == other.name)
            .collect();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
    .await?;
    parse_ok(
        entry_node
            .client
            .post("/api/v1/cluster/undrain", &request)
            .await?,
    )?;
    let moved = parse_ok(
        entry_node
            .client
            .post(
                "/api/v1/cluster/transfer-leader",
                &json!({ "node": entry_node.name }),
            )
            .await?,
    )?;
    ensure!(moved["leader"] == entry_node.name.as_str(), "{moved}");
    let (status, text) = entry_node
        .client
        .post(
            "/api/v1/holds/confirm",
            &json!({ "tag": "cryo/none/such", "actor": "ann" }),
        )
        .await?;
    ensure!(status == 404 && text.contains("LAB"), "{status} {text}");
    cluster.finish()
}

#[tokio::test]
async fn lite_page_works_on_every_node_and_warns_without_a_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let leader = cluster.leader().await?;
    let leader_text = format!("Leader: {}; ", cluster.nodes[leader].name);
    for node in &cluster.nodes {
        let lite = plain_client()
            .get(node.client.url("/lite?selector=cryo/*/gain"))
            .send()
            .await?;
        let full = plain_client().get(node.client.url("/")).send().await?;
        for name in ["content-security-policy", "x-content-type-options"] {
            assert_eq!(
                lite.headers().get(name).context("a header")?,
                full.headers().get(name).context("a header")?
            );
        }
        let status_text = format!("{leader_text}served by {}", node.name);
        wait::until("the page to show no warnings", wait::SOON, || async {
            let (_, html) = node.client.get("/lite?selector=cryo/*/gain").await?;
            for text in [
                "<title>Test lab</title>",
                &status_text,
                "No alarms need attention",
                "<tr><td>gain<td>",
            ] {
                ensure!(html.contains(text), "{text:?} is missing in\n{html}");
            }
            ensure!(
                !html.contains("doubt") && !html.contains("bank-furnace"),
                "{html}"
            );
            Ok(())
        })
        .await?;
        assert_eq!(node.client.get("/lite.css").await?.0, 200);
        let (status, html) = node
            .client
            .get("/lite?selector=cryo/bank-cryo/nothing")
            .await?;
        ensure!(
            status == 400 && html.contains("is not a tag of this site"),
            "{status}: {html}"
        );
        ensure!(
            node.client.status().await?.demonstration.is_empty(),
            "a node outside the demo must not report a demo URL"
        );
    }
    for index in (0..3).filter(|index| *index != leader) {
        cluster.nodes[index].kill9()?;
    }
    let survivor = &cluster.nodes[leader].client;
    wait::until(
        "the page to report that there is no leader",
        wait::SOON,
        || async {
            let (_, html) = survivor.get("/lite").await?;
            ensure!(
                html.contains("No leader")
                    && html.contains("may be out of date")
                    && html.contains("Not controlled"),
                "{html}"
            );
            ensure!(!html.contains("No alarms need attention"), "{html}");
            Ok(())
        },
    )
    .await?;
    cluster.finish()
}
