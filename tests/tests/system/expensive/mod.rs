//! Sends the most expensive requests that the limits allow to a site with 10,000 tags. The node
//! must keep its session and keep polling.

mod requests;

use anyhow::{Context as _, bail, ensure};
use futures::future::try_join_all;
use futures::{SinkExt as _, StreamExt as _};
use labkeeper_proto::{Call, v1};
use labkeeper_tests::harness::client::lab_code;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster, Lab, Setup, repo, timing};
use prost::Message as _;
use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use requests::{Request, enlarged, most_expensive, selectors};
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

const TAGS: usize = 10_000;
/// The limit for a gap between polls. It equals the default lease. The device is polled ten times a
/// second.
const GAP_MAX: Duration = Duration::from_millis(1_500);
/// The timing beside other tests. Like the default, it leaves 900 ms after two renewal intervals,
/// so it admits the same configurations.
const BUSY_HOST_TIMING: &str = "\n[timing]\nlease = \"10s\"\nrenew = \"4550ms\"\n";
/// The limit for a gap between polls beside other tests. It equals that lease.
const BUSY_HOST_GAP_MAX: Duration = Duration::from_secs(10);
/// How long the slowest request may take on a busy host before the node counts as stuck.
const RESPONSE_MAX: Duration = Duration::from_secs(300);

/// Names have the maximum length, because that makes selector matching most expensive.
fn segment() -> String {
    format!("s{:063}", 0)
}

fn tag(n: usize) -> String {
    format!("{}/d{:063}/t{n:063}", segment(), 0)
}

/// A single-node site, and a device that records when it is polled.
struct Site {
    cluster: Cluster,
    client: Client,
    view: Client,
    config: v1::Site,
    session: u64,
    polls: Arc<Mutex<Vec<Instant>>>,
    _view_port: Port,
}

impl Site {
    async fn start() -> anyhow::Result<Self> {
        let device = TcpListener::bind("127.0.0.1:0")?;
        let view = Port::reserve()?;
        let alarm = r#"alarms = [{ name = "high", type = "levels", hi = 50.0, deadband = 1.0, priority = "low", guidance = "Wait." }]"#;
        let line = |n| {
            format!(
                "t{n:063} = {{ register = \"holding:0\", type = \"u16\", poll = \"2s\", {alarm} }}\n"
            )
        };
        let poll_recorder = format!(
            "\n[devices.witness]\nsegment = \"{}\"\ndriver = \"modbus-tcp\"\naddress = \"{}\"\npoll = \"100ms\"\ntimeout = \"1s\"\n\
             tags.level = {{ register = \"holding:0\", type = \"u16\" }}\n",
            segment(),
            device.local_addr()?
        );
        let tags: String = (0..TAGS).map(line).collect();
        let lab = Lab::empty().segment(&segment(), "lab-a").device(
            &segment(),
            &format!("d{:063}", 0),
            "bank",
            &tags,
        )?;
        let polls = record_polls(device);
        let listen = format!("view = \"{}\"\nview_for = \"anyone\"", view.address());
        let node_toml = if timing::is_checked() {
            ""
        } else {
            BUSY_HOST_TIMING
        };
        let mut cluster = Setup::new(1, lab)
            .with_default_lease()
            .with_node_toml(node_toml)
            .with_listen(&listen)
            .uninitialised()
            .await?;
        // Add this device after the simulator has started, because the simulator would otherwise
        // serve it too.
        std::fs::write(
            cluster.site_file(),
            std::fs::read_to_string(cluster.site_file())? + &poll_recorder,
        )?;
        cluster.initialize_with_auth().await?;
        cluster.apply().await?;
        cluster.wait_settled().await?;
        let client = cluster.nodes[0].client.with_timeout(RESPONSE_MAX);
        let config = client
            .site()
            .max_decoding_message_size(usize::MAX)
            .get_site(v1::GetSiteRequest::default())
            .await?;
        let config = config.into_inner().site.context("no site configuration")?;
        let session = session(&client).await?.id;
        let viewer = Client::new(view.address(), view.address())?.with_timeout(RESPONSE_MAX);
        let site = Self {
            cluster,
            client,
            view: viewer,
            config,
            session,
            polls,
            _view_port: view,
        };
        site.next_gap().await?;
        Ok(site)
    }

    /// Waits for a poll, and returns the longest gap between two polls since the last call.
    async fn next_gap(&self) -> anyhow::Result<Duration> {
        let now = Instant::now();
        wait::until("the next poll", wait::SOON, || async {
            let mut polls = self.polls.lock().expect("no panic");
            let last = polls
                .last()
                .copied()
                .filter(|last| *last > now)
                .context("none yet")?;
            Ok(std::mem::replace(&mut *polls, vec![last])
                .windows(2)
                .map(|pair| pair[1] - pair[0])
                .max()
                .unwrap_or_default())
        })
        .await
    }

    async fn check_undisturbed(&self, cause: &str) -> anyhow::Result<()> {
        let gap = self.next_gap().await?;
        let session = session(&self.client).await?;
        println!("{cause}: the longest gap between polls was {gap:.1?}");
        timing::assert_below(gap, GAP_MAX, format_args!("{cause}: the wait for a poll"));
        ensure!(
            gap < BUSY_HOST_GAP_MAX,
            "{cause}: the device was not polled for {gap:?}"
        );
        ensure!(
            session.alive && session.id == self.session,
            "{cause}: session {} was replaced or ended: {session:?}",
            self.session
        );
        ensure!(
            !self.cluster.nodes[0].log().contains("the lease ran out"),
            "{cause}: the lease expired"
        );
        Ok(())
    }
}

async fn session(client: &Client) -> anyhow::Result<v1::SessionStatus> {
    client
        .status()
        .await?
        .nodes
        .into_iter()
        .next()
        .and_then(|node| node.session)
        .context("a session")
}

/// Serves one Modbus register on a dedicated thread, so that the test's other work does not delay
/// it. Returns the shared list of poll times.
fn record_polls(listener: TcpListener) -> Arc<Mutex<Vec<Instant>>> {
    let polls = Arc::<Mutex<Vec<Instant>>>::default();
    let recorded = polls.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 12];
            while stream.read_exact(&mut request).is_ok() {
                recorded.lock().expect("no panic").push(Instant::now());
                let _ = stream.write_all(&[
                    request[0], request[1], 0, 0, 0, 5, request[6], request[7], 2, 0, 7,
                ]);
            }
        }
    });
    polls
}

/// A message that is already encoded. Decoding one discards its fields.
#[derive(Debug, Default)]
struct Encoded(Vec<u8>);

impl prost::Message for Encoded {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        kind: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), prost::DecodeError> {
        prost::encoding::skip_field(kind, tag, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// Makes a call and reads its response. For an endless stream, it reads the first message and
/// returns the open stream.
async fn over_grpc(
    client: &Client,
    call: Call,
    request: &Request,
) -> anyhow::Result<Option<tonic::Streaming<Encoded>>> {
    let mut grpc = tonic::client::Grpc::new(client.channel()).max_decoding_message_size(usize::MAX);
    grpc.ready().await?;
    let message = tonic::Request::new(Encoded(request.message.clone()));
    let path = call.path().parse()?;
    let is_endless = call.name().starts_with("Watch") || call == Call::FollowHistory;
    let read = async {
        let mut stream = grpc
            .server_streaming(
                message,
                path,
                tonic_prost::ProstCodec::<Encoded, Encoded>::default(),
            )
            .await?
            .into_inner();
        while stream.message().await?.is_some() && !is_endless {}
        Ok::<_, tonic::Status>(stream)
    };
    match timeout(RESPONSE_MAX, read)
        .await
        .with_context(|| format!("{call:?} got no response"))?
    {
        Ok(stream) => Ok(Some(stream)),
        Err(status)
            if !request.must_succeed
                && (!lab_code(&status).is_empty() || status.message().starts_with("LAB")) =>
        {
            Ok(None)
        }
        Err(status) => bail!("{call:?}: {:.300}", status.to_string()),
    }
}

async fn over_http(
    client: &Client,
    token: &str,
    route: &str,
    request: &Request,
) -> anyhow::Result<()> {
    let (method, path) = route.split_once(' ').context("a method and a path")?;
    if path.ends_with("/live") {
        return timeout(RESPONSE_MAX, over_socket(client, token, path)).await?;
    }
    // `/lite` accepts only one selector.
    let query = if path == "/lite" {
        "selector=**"
    } else {
        request.query.as_str()
    };
    let (url, body) = if method == "GET" {
        (format!("{path}?{query}"), "")
    } else {
        (path.to_owned(), request.body.as_str())
    };
    let response = client
        .request(method, &url, &[], body)
        .await
        .with_context(|| route.to_owned())?;
    ensure!(
        response.status == 200 || (!request.must_succeed && response.status < 500),
        "{route}: {:.300}",
        response.body
    );
    Ok(())
}

/// Subscribes with as many tag filters as a socket may have, and reads until the first snapshot
/// arrives.
async fn over_socket(client: &Client, token: &str, path: &str) -> anyhow::Result<()> {
    let mut socket = client.socket(path, &[]).await?;
    let filter = |n: u32| v1::LiveChoice {
        name: n.to_string(),
        selectors: selectors(),
        rate_hz_max: 50 - n,
    };
    let also = (1..8).map(filter).collect();
    let all = v1::LiveSubscribe {
        selectors: selectors(),
        rate_hz_max: 50,
        parts: true,
        alarms: true,
        also,
        ..Default::default()
    };
    let login = (!token.is_empty()).then(|| v1::live_request::Kind::Token(token.into()));
    for kind in login
        .into_iter()
        .chain([v1::live_request::Kind::Subscribe(all)])
    {
        socket
            .send(Message::binary(
                v1::LiveRequest { kind: Some(kind) }.encode_to_vec(),
            ))
            .await?;
    }
    loop {
        let Message::Binary(bytes) = socket.next().await.context("the socket was closed")?? else {
            continue;
        };
        match v1::LiveResponse::decode(bytes)?.kind {
            Some(v1::live_response::Kind::Snapshot(_)) => return Ok(()),
            Some(v1::live_response::Kind::Refused(error)) => {
                bail!("the socket was refused: {error:?}")
            }
            _ => {}
        }
    }
}

/// For each included call, sends its most expensive request over gRPC and over all of its HTTP
/// routes.
async fn send_each(is_included: impl Fn(Call) -> bool) -> anyhow::Result<()> {
    let site = Site::start().await?;
    let permissions: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(
        repo::root().join("proto/rights.json"),
    )?)?;
    let token = site.cluster.admin_token()?;
    // The first call stores the samples that later calls read.
    let others = Call::ALL
        .iter()
        .copied()
        .filter(|call| *call != Call::IngestHistory);
    for call in [Call::IngestHistory]
        .into_iter()
        .chain(others)
        .filter(|call| is_included(*call))
    {
        let Some(request) = most_expensive(call, &site.config) else {
            continue;
        };
        let routes = permissions["calls"][call.name()]["routes"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|route| route.as_str());
        let started_at = Instant::now();
        let http =
            try_join_all(routes.map(|route| over_http(&site.client, &token, route, &request)));
        let grpc = over_grpc(&site.client, call, &request);
        if matches!(call, Call::PlanSite | Call::ApplySite | Call::EditSite) {
            // The node handles one configuration at a time, and refuses a second one after 15 s. A
            // busy host needs longer for the first.
            grpc.await?;
            http.await?;
        } else {
            tokio::try_join!(grpc, http)?;
        }
        // A check takes one poll interval, so fast calls are checked together with the next slow
        // one.
        if started_at.elapsed() > GAP_MAX / 5 {
            site.check_undisturbed(&format!(
                "{call:?}, which took {:.1?}",
                started_at.elapsed()
            ))
            .await?;
        }
    }
    site.check_undisturbed("the last calls").await?;
    site.cluster.finish()
}

#[tokio::test]
async fn no_request_for_history_stops_polling_or_lease_renewal() -> anyhow::Result<()> {
    send_each(|call| call.path().contains("HistoryService")).await
}

#[tokio::test]
async fn no_other_request_stops_polling_or_lease_renewal() -> anyhow::Result<()> {
    send_each(|call| !call.path().contains("HistoryService")).await
}

#[tokio::test]
async fn many_expensive_requests_at_once_do_not_stop_polling_or_lease_renewal() -> anyhow::Result<()>
{
    let site = Site::start().await?;
    let request = |call| most_expensive(call, &site.config).context("a request");

    let tags = request(Call::GetTags)?;
    // Send one request at a time, because an anonymous connection is closed ten seconds after its
    // request.
    for route in ["GET /api/v1/tags", "GET /lite", "GET /api/v1/live"] {
        over_http(&site.view, "", route, &tags).await?;
    }
    try_join_all((0..4).map(|_| over_grpc(&site.client, Call::GetTags, &tags))).await?;
    site.check_undisturbed("readers of all tags").await?;

    // Send more bytes than the leader's queue holds.
    let comment = request(Call::CommentAlarm)?;
    try_join_all((0..80).map(|_| over_grpc(&site.client, Call::CommentAlarm, &comment))).await?;
    site.check_undisturbed("a backlog of large commands")
        .await?;

    // Use different selectors, so that no two watchers share their work.
    let watch = |n| {
        Request::of(&v1::WatchTagsRequest {
            selectors: vec![tag(n)],
            rate_hz_max: 1,
            ..Default::default()
        })
        .succeeds()
    };
    let watches: Vec<_> = (0..200).map(watch).collect();
    let streams = try_join_all(
        watches
            .iter()
            .map(|watch| over_grpc(&site.client, Call::WatchTags, watch)),
    )
    .await?;
    site.check_undisturbed("watchers").await?;
    drop(streams);

    // The first size is near the maximum that the default lease allows, and the second is near the
    // limit of 32 MiB.
    for megabytes in [4, 29] {
        let apply = v1::ApplySiteRequest {
            site: enlarged(&site.config, megabytes),
            actor: "test".into(),
            ..Default::default()
        };
        over_grpc(
            &site.client,
            Call::ApplySite,
            &Request {
                message: apply.encode_to_vec(),
                ..Request::default()
            },
        )
        .await?;
        site.check_undisturbed(&format!(
            "a site configuration that is {megabytes} MB larger"
        ))
        .await?;
    }
    site.cluster.finish()
}
