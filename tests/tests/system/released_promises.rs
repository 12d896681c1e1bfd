//! Tests that the interfaces of every release still exist: gRPC methods and fields, routes, JSON
//! keys, exit codes, error codes, metrics and configuration keys. The current lists are taken from
//! the product itself, and each must include the list of each release (see
//! `tests/src/harness/compatibility.rs`). CLI flags are tested next to their definition, and the
//! Python API in `python/tests/test_released.py`.

use anyhow::{Context as _, ensure};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::Quality;
use labkeeper_tests::harness::auth::PASSWORD;
use labkeeper_tests::harness::cli::Program;
use labkeeper_tests::harness::client::quality;
use labkeeper_tests::harness::compatibility::{self, InterfaceLines};
use labkeeper_tests::harness::released::{SITE_0_2, SITE_0_3, SNAPSHOT_0_4};
use labkeeper_tests::harness::web::plain_client;
use labkeeper_tests::harness::{cli, released, wait};
use labkeeper_tests::{Client, Cluster, repo};
use serde_json::{Value, json};
use std::path::Path;

#[test]
fn no_released_protocol_method_field_or_number_is_removed() -> anyhow::Result<()> {
    compatibility::check_against_releases(
        "protocol.txt",
        &compatibility::protobuf_lines(labkeeper_proto::DESCRIPTORS)?,
    )
}

#[test]
fn no_released_error_code_is_removed() -> anyhow::Result<()> {
    compatibility::check_against_releases(
        "errors.txt",
        &ErrorCode::TABLE
            .iter()
            .map(|(code, name, ..)| format!("{code} {name}"))
            .collect(),
    )
}

/// The audit chain hashes these wordings, so a change would break the chains of existing sites.
#[test]
fn no_released_message_changes_its_pinned_wording() -> anyhow::Result<()> {
    let pinned = std::fs::read_to_string(repo::root().join("proto/model/src/message/pinned.txt"))?;
    let messages = pinned
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(str::to_owned)
        .collect();

    compatibility::check_against_releases("messages.txt", &messages)
}

/// The commands to run, in order and with `--json`, against the site that 0.1.0 stored. FILE is its
/// site file. The output of a command that is added here becomes a stable interface in the next
/// release.
const COMMANDS: &[&str] = &[
    "get cryo/chiller-2/temperature_setpoint",
    "get **",
    "get cryo/none/x",
    "get cryo//x",
    "watch cryo/chiller-2/temperature_setpoint --count 1",
    "history cryo/chiller-2/temperature_setpoint",
    "set cryo/chiller-2/temperature_setpoint 18 --wait verified",
    "set cryo/chiller-2/temperature_setpoint 99",
    "set cryo/chiller-2/temperature_setpoint",
    "run furnace/psu-1/pulse 8",
    "call furnace/psu-1/pulse 8",
    "select furnace/psu-1/guarded 2",
    "cancel 01a28527-f485-76f9-b1ba-6dc8aa4421d9",
    "stop 01a28527-f485-76f9-b1ba-6dc8aa4421d9",
    "commands",
    "why cryo/chiller-1/temperature_setpoint --as ann",
    "alarms ls --all",
    "alarms show furnace/psu-1/trip/tripped",
    "alarms ack interlock/furnace_door/defeated#1 --comment seen",
    "alarms comment interlock/furnace_door/defeated --reason seen",
    "alarms unshelve furnace/psu-1/trip/third",
    "alarms shelve furnace/psu-1/trip/third --for 1h --reason calibration",
    "alarms rts furnace/psu-1/trip/spare --reason wired",
    "alarms oos furnace/psu-1/trip/spare --reason loose",
    "alarms reset furnace/psu-1/trip/tripped",
    "alarms journal",
    "control ls",
    "control take device/chiller-2 --reason test --for 30s --as ann",
    "control",
    "control ask device/chiller-2 --reason test --as bob",
    "control break device/chiller-2 --reason test --as bob",
    "control give device/chiller-2 --as ann",
    "interlocks ls",
    "interlocks restore furnace_door",
    "interlocks defeat furnace_door --for 1h --reason test",
    "interlocks reset furnace_door --reason test",
    "notify ls",
    "notify test oncall --timeout 3s",
    "notify test nobody",
    "audit ls --limit 5",
    "audit verify",
    "tree",
    "site show",
    "site",
    "site check FILE",
    "site check missing.toml",
    "site lint FILE",
    "site plan FILE",
    "version",
    "tags",
    "tags ls cryo/**",
    "device ls",
    "device",
    "node ls",
    "cluster",
    "commands ls",
    "ack --all --comment seen",
    "profile",
    "profile add pfeiffer-tpg26x DIR/profiles.toml",
    "profile update pfeiffer-tpg26x DIR/profiles.toml",
    "cluster undrain lab-c",
    "cluster drain lab-b",
    "cluster status --why",
    "cluster transfer nobody",
    "site apply FILE --yes",
];

/// The same for the site of 0.2.0, which has authentication. These run through `admin.sock`. DIR is
/// the site's folder.
const AUTH_COMMANDS: &[&str] = &[
    "cluster status",
    "cluster level",
    "cluster invite",
    "health",
    "whoami",
    "access status",
    "user add carol viewer",
    "user grant carol operator",
    "user password carol",
    "user disable carol",
    "user enable carol",
    "user ls",
    "user rm carol",
    "user rm nobody",
    "token create --site screen viewer",
    "token ls",
    "token revoke f1c4759c2d176032",
    "secret set spare",
    "secret ls",
    "secret rm spare",
    "secret rm pager",
    "backup DIR/new.lkb",
    "backup verify DIR/new.lkb",
    "backup show DIR/new.lkb",
    "backup verify FILE",
    "history cryo/chiller-1/outlet_temperature --from 2026-12-24 --to 2026-12-25",
    "history cryo/chiller-1/outlet_temperature --from 2026-12-24 --to 2026-12-25 --points 10",
    "history import DIR/samples.csv --dry-run",
    "history import DIR/samples.csv",
    "export cryo/chiller-1/outlet_temperature --from 2026-12-24 --to 2026-12-25 --out DIR/export",
    "profile list",
    "site export --tags DIR/tags.csv FILE",
    "site import --tags DIR/tags.csv FILE --dry-run",
    "device probe 127.0.0.1:7700 input:0..2",
    "get cryo/magnet-1/current_setpoint",
    "ramp resume cryo/magnet-1/current_setpoint",
    "cluster confirm cryo/magnet-1/current_setpoint",
    "ramp stop cryo/magnet-1/current_setpoint",
    "countersign furnace/psu-1/guarded 2",
    "notify ls",
    "audit ls --limit 1000",
    "cluster level raise",
    "access open --reason test",
];

/// The commands that follow once authentication is off. The first two call every node, and
/// `admin.sock` authenticates a client only to its own node.
const COMMANDS_WITH_AUTH_OFF: &[&str] = &[
    "history status",
    "history verify",
    "access close --reason test",
];

/// The same for the site of 0.3.0, which stays at feature level 3.
const LEVEL_3_COMMANDS: &[&str] = &[
    "status",
    "cluster time",
    "cluster time correct --yes",
    "get cryo/calc/rise",
    "get cryo/chiller-1/outlet_temperature --fresh",
    "note refilled --about cryo/chiller-1 --pin",
    "logbook edit 3 emptied",
    "logbook unpin 3",
    "logbook pin 3",
    "logbook show 3",
    "logbook show 99",
    "logbook ls",
    "logbook search leak",
    "logbook export --format jsonl",
    "logbook prune --before 2026-12-29T07:00Z --out DIR/pruned.csv --yes",
    "screen list",
    "screen",
    "screen history stand",
    "screen pull DIR/screens",
    "screen check DIR/screens",
    "screen revert stand 1",
    "screen diff DIR/screens",
    "screen rm stand",
    "screen rm nothing",
    "screen push DIR/screens --force",
    "preset list",
    "preset",
    "preset show night",
    "preset show nothing",
    "preset pull DIR/presets",
    "preset check DIR/presets",
    "set furnace/furnace-1/zone2_setpoint 45 --wait verified",
    "preset save day furnace/furnace-1/zone2_setpoint",
    "preset diff night",
    "preset diff night day",
    "preset restore night --dry-run",
    "preset restore night --yes",
    "preset undo --yes",
    "preset list --restores",
    "preset cancel",
    "preset stop",
    "preset rm night",
    "preset history night",
    "preset revert night 1",
    "preset push DIR/presets --force",
];

/// The same for a new site of one node, in which a client has recorded a run.
const LEVEL_4_COMMANDS: &[&str] = &[
    "runs ls",
    "runs search scan",
    "runs show 1",
    "runs show 99",
    "runs wait 1",
    "runs follow 1",
    "runs download 1 --out DIR/run.csv",
    "runs edit 1 --label first",
    "runs stop 1",
    "stop 1",
    "runs delete 1 --yes",
    "runs queue",
    "runs start nothing",
    "runs pause nothing",
    "runs resume nothing",
    "outage",
    "outage resume program/nothing",
    "outage end program/nothing",
    "stop cryo/bank-cryo/gain",
    "cluster voters",
    "cluster voters set lab-a --force",
    "cluster voters reset",
    "site pull FILE",
    "oidc show",
    "cluster voters ls",
    "outage stop program/nothing",
    "set cryo/bank-cryo/gain 50 --ramp 0.01",
    "ramp ls",
    "ramp",
    "ramp pause cryo/bank-cryo/gain",
    "ramp stop cryo/bank-cryo/gain",
    "set cryo/bank-cryo/gain 50 --ramp 0.01",
    "stop bank-cryo/gain",
    "set cryo/bank-cryo/gain 50 --ramp 0.01",
    "stop cryo/bank-cryo",
    "stop nothing",
];

/// The same for the site of 0.4.0 after an outage. It has a paused program, a login provider and an
/// audit archive.
const OUTAGE_COMMANDS: &[&str] = &[
    "outage",
    "outage ls",
    "programs",
    "programs ls",
    "runs queue",
    "runs ls --program curve",
    "runs show 1",
    "runs show 4",
    "runs wait 1",
    "runs follow 1",
    "runs pause desk/curve",
    "runs start desk/curve points=2 --queue",
    "runs edit 5 points=3 --position 1",
    "runs stop 5",
    "runs resume desk/curve",
    "oidc show",
    "oidc grant /lab/furnace operator",
    "oidc revoke /lab/furnace",
    "oidc set http://127.0.0.1:7690 --client-id labkeeper --keep-secret",
    "oidc rm",
    "secret ls",
    "audit ls --from 1 --limit 5",
    "backup DIR/new.lkb",
    "backup verify DIR/new.lkb",
    "outage end program/curve",
];

/// Returns the exit status of each command and the keys that it prints. A command that prompts for
/// a password or a secret gets one.
async fn cli_interface(
    program: &Program,
    endpoints: &str,
    dir: &Path,
    commands: &[&str],
) -> anyhow::Result<InterfaceLines> {
    let mut lines = InterfaceLines::new();
    let expand = |word: &str| {
        word.replace("FILE", "DIR/site.toml")
            .replace("DIR", &dir.display().to_string())
    };
    for command in commands {
        let args: Vec<String> = command.split(' ').chain(["--json"]).map(expand).collect();
        let output = program
            .run_with_input(
                endpoints,
                &args.iter().map(String::as_str).collect::<Vec<_>>(),
                PASSWORD,
            )
            .await?;
        lines.insert(format!("{command} -> {}", output.code));
        // The output is one JSON document, or one per line.
        for document in serde_json::Deserializer::from_str(&output.out).into_iter::<Value>() {
            compatibility::json_keys(
                &document.with_context(|| format!("{output:#?}"))?,
                &format!("{command}: "),
                &["site", "fencing"],
                &mut lines,
            );
        }
    }
    Ok(lines)
}

/// Returns every route with its methods. The node rejects DELETE on every route, and lists the
/// allowed methods in its response.
async fn route_interface(client: &Client) -> anyhow::Result<InterfaceLines> {
    let mut lines = InterfaceLines::new();
    for path in ROUTES {
        let response = plain_client().delete(client.url(path)).send().await?;
        let allowed = response
            .headers()
            .get("allow")
            .and_then(|methods| methods.to_str().ok())
            .unwrap_or_default();
        lines.extend(
            allowed
                .split(',')
                .filter(|method| !method.is_empty())
                .map(|method| format!("{method} {path}")),
        );
    }
    Ok(lines)
}

/// The paths of the HTTP port. Path parameters have an arbitrary value.
const ROUTES: &[&str] = &[
    "/api/v1/tags",
    "/api/v1/commands",
    "/api/v1/commands/ID",
    "/api/v1/commands/run",
    "/api/v1/commands/cancel",
    "/api/v1/commands/steer",
    "/api/v1/commands/select",
    "/api/v1/commands/deselect",
    "/api/v1/audit",
    "/api/v1/cluster",
    "/api/v1/site",
    "/api/v1/site/plan",
    "/api/v1/site/apply",
    "/api/v1/alarms",
    "/api/v1/alarms/journal",
    "/api/v1/alarms/acknowledge",
    "/api/v1/alarms/shelve",
    "/api/v1/alarms/unshelve",
    "/api/v1/alarms/out-of-service",
    "/api/v1/alarms/return-to-service",
    "/api/v1/alarms/reset",
    "/api/v1/alarms/comment",
    "/api/v1/control",
    "/api/v1/control/take",
    "/api/v1/control/renew",
    "/api/v1/control/give",
    "/api/v1/control/ask",
    "/api/v1/control/break",
    "/api/v1/interlocks",
    "/api/v1/interlocks/reset",
    "/api/v1/interlocks/defeat",
    "/api/v1/interlocks/restore",
    "/api/v1/explain",
    "/api/v1/notices",
    "/api/v1/notices/test",
    "/api/v1/history",
    "/api/v1/live",
    "/api/v1/access",
    "/api/v1/access/me",
    "/api/v1/access/login",
    "/api/v1/access/logout",
    "/api/v1/access/renew",
    "/api/v1/access/ticket",
    "/api/v1/people",
    "/api/v1/people/change",
    "/api/v1/people/password",
    "/api/v1/people/remove",
    "/api/v1/tokens",
    "/api/v1/tokens/revoke",
    "/api/v1/secrets",
    "/api/v1/secrets/remove",
    "/api/v1/tree",
    "/api/v1/tree/task",
    "/api/v1/tree/control",
    "/api/v1/cluster/join",
    "/api/v1/cluster/leave",
    "/api/v1/cluster/raise-level",
    "/api/v1/cluster/drain",
    "/api/v1/cluster/undrain",
    "/api/v1/cluster/transfer-leader",
    "/api/v1/holds/confirm",
    "/api/v1/commands/countersign",
    "/api/v1/array",
    "/api/v1/documents",
    "/api/v1/documents/get",
    "/api/v1/documents/save",
    "/api/v1/documents/delete",
    "/api/v1/logbook",
    "/api/v1/logbook/add",
    "/api/v1/logbook/edit",
    "/api/v1/logbook/prune",
    "/api/v1/presets",
    "/api/v1/presets/get",
    "/api/v1/presets/capture",
    "/api/v1/presets/save",
    "/api/v1/presets/compare",
    "/api/v1/restores/start",
    "/api/v1/restores",
    "/api/v1/restores/cancel",
    "/api/v1/runs",
    "/api/v1/runs/append",
    "/api/v1/screens",
    "/api/v1/screens/get",
    "/api/v1/screens/save",
    "/api/v1/images",
    "/api/v1/tags/measure",
    "/api/v1/access/approve",
    "/api/v1/access/oidc/start",
    "/api/v1/access/oidc/finish",
    "/api/v1/oidc",
    "/api/v1/oidc/group",
    "/api/v1/oidc/provider",
    "/api/v1/outage",
    "/api/v1/outage/end",
    "/api/v1/outage/resume",
    "/api/v1/programs",
    "/api/v1/runs/delete",
    "/api/v1/runs/document",
    "/api/v1/runs/download",
    "/api/v1/runs/edit",
    "/api/v1/runs/list",
    "/api/v1/runs/pause",
    "/api/v1/runs/record",
    "/api/v1/runs/report",
    "/api/v1/runs/rows",
    "/api/v1/runs/start",
    "/api/v1/runs/stop",
    "/api/v1/site/edit",
    "/api/v1/site/explore",
    "/api/v1/site/keys",
    "/api/v1/site/schema",
    "/api/v1/site/versions",
    "/api/v1/tags/set-and-measure",
    "/ca.crt",
    "/lite",
    "/lite.css",
    "/metrics/tags",
    "/healthz",
    "/readyz",
    "/metrics",
];

/// The GET requests whose response keys are checked.
const GET_PATHS: &[&str] = &[
    "/api/v1/tags?selector=**",
    "/api/v1/commands",
    "/api/v1/commands/01a28527-f485-76f9-b1ba-6dc8aa4421d9",
    "/api/v1/commands/nothing",
    "/api/v1/audit",
    "/api/v1/cluster?why=true",
    "/api/v1/site",
    "/api/v1/alarms?all=true",
    "/api/v1/alarms/journal",
    "/api/v1/control",
    "/api/v1/interlocks",
    "/api/v1/explain?tag=cryo/chiller-1/temperature_setpoint&actor=ann",
    "/api/v1/notices",
    "/api/v1/history?selector=cryo/chiller-1/temperature_setpoint",
    "/api/v1/nothing",
];

/// The same for the site of 0.2.0, with an administrator's token.
const AUTH_GET_PATHS: &[&str] = &[
    "/api/v1/access",
    "/api/v1/access/me",
    "/api/v1/people",
    "/api/v1/tokens",
    "/api/v1/secrets",
    "/api/v1/audit",
    "/api/v1/history?selector=cryo/chiller-1/outlet_temperature&from=1798070400000&to=1798156800000&points=10",
];

/// The same for the site of 0.3.0.
const LEVEL_3_GET_PATHS: &[&str] = &[
    "/api/v1/documents?kind=screen",
    "/api/v1/documents/get?kind=screen&name=stand",
    "/api/v1/screens",
    "/api/v1/screens/get?name=stand",
    "/api/v1/screens/get?name=nothing",
    "/api/v1/presets",
    "/api/v1/presets/get?name=night",
    "/api/v1/presets/compare?name=night",
    "/api/v1/restores",
    "/api/v1/logbook",
    "/api/v1/runs?device=chiller-1",
    "/api/v1/array?tag=cryo/calc/rise",
];

/// The same for a new site with a recorded run.
const LEVEL_4_GET_PATHS: &[&str] = &[
    "/api/v1/outage",
    "/api/v1/programs",
    "/api/v1/runs/list",
    "/api/v1/runs/record?id=1",
    "/api/v1/runs/record?id=99",
    "/api/v1/runs/rows?run=1",
    "/api/v1/site/versions",
];

/// The same for the site of 0.4.0 after an outage, with an administrator's token.
const OUTAGE_GET_PATHS: &[&str] = &[
    "/api/v1/outage",
    "/api/v1/programs",
    "/api/v1/runs/list",
    "/api/v1/runs/record?id=1",
    "/api/v1/runs/rows?run=1",
    "/api/v1/runs?device=curve",
    "/api/v1/oidc",
    "/api/v1/access",
    "/api/v1/access/me",
    "/api/v1/site/versions",
];

async fn response_interface(client: &Client, paths: &[&str]) -> anyhow::Result<InterfaceLines> {
    let mut lines = InterfaceLines::new();
    for path in paths {
        let (status, text) = client.get(path).await?;
        lines.insert(format!("{path} -> {status}"));
        let response = serde_json::from_str(&text).with_context(|| format!("{path}: {text}"))?;
        compatibility::json_keys(&response, &format!("{path}: "), &["site"], &mut lines);
    }
    Ok(lines)
}

/// Returns the name of each metric with its label names.
async fn metric_interface(client: &Client, path: &str) -> anyhow::Result<InterfaceLines> {
    let (_, text) = client.get(path).await?;
    let metric = |line: &str| {
        let (name, labels) = line
            .rsplit_once(' ')?
            .0
            .split_once('{')
            .unwrap_or((line.split(' ').next()?, ""));
        let labels: Vec<&str> = labels
            .split("\",")
            .filter_map(|label| Some(label.split_once('=')?.0))
            .collect();
        Some(format!("{name} {}", labels.join(" ")).trim_end().to_owned())
    };
    Ok(text
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(metric)
        .collect())
}

async fn wait_for_devices_online(client: &Client, count: u32) -> anyhow::Result<()> {
    wait::until("control of the devices", wait::SOON, || async {
        let (owned, online) =
            client
                .status()
                .await?
                .segments
                .iter()
                .fold((0, 0), |(owned, online), segment| {
                    (
                        owned + u32::from(!segment.owner.is_empty()),
                        online + segment.devices_online,
                    )
                });
        ensure!(
            (owned, online) == (3, count),
            "{owned} segments are owned, {online} devices are online"
        );
        Ok(())
    })
    .await
}

/// Waits until the node has a good reading of every readable tag, and shows the hold that the
/// restart puts on the magnet's current.
async fn wait_for_readings_and_hold(client: &Client) -> anyhow::Result<()> {
    wait::until("all readings and a hold", wait::SOON, || async {
        let mut readings = client.readings("**").await?;
        ensure!(
            readings.iter().any(|reading| reading.hold.is_some()),
            "no tag is on hold"
        );
        readings.retain(|reading| {
            quality(reading) != Quality::Good && reading.tag != "furnace/psu-1/pulse"
        });
        ensure!(readings.is_empty(), "{readings:?}");
        Ok(())
    })
    .await
}

/// Runs [`AUTH_COMMANDS`] and [`COMMANDS_WITH_AUTH_OFF`], and returns their exit statuses and keys.
async fn auth_cli_interface(
    program: &Program,
    socket: &str,
    cluster: &Cluster,
) -> anyhow::Result<InterfaceLines> {
    let mut lines = cli_interface(program, socket, cluster.dir(), AUTH_COMMANDS).await?;
    for node in &cluster.nodes {
        let anonymous = node.client.without_token();
        wait::until("authentication to be off on every node", wait::SOON, || {
            anonymous.readings("cryo/**")
        })
        .await?;
    }
    lines.extend(cli_interface(program, socket, cluster.dir(), COMMANDS_WITH_AUTH_OFF).await?);
    Ok(lines)
}

/// Fails with the missing lines of all lists.
fn check_all<const N: usize>(lists: [(&str, InterfaceLines); N]) -> anyhow::Result<()> {
    let missing: Vec<String> = lists
        .iter()
        .filter_map(|(name, lines)| compatibility::check_against_releases(name, lines).err())
        .map(|error| error.to_string())
        .collect();
    ensure!(missing.is_empty(), "{}", missing.join("\n"));
    Ok(())
}

#[tokio::test]
async fn no_released_route_key_exit_code_or_metric_is_removed() -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = released::reopen().await?;
    let program = released::command_line(&mut cluster)?;
    let endpoints = cluster.endpoints();
    let client = cluster.nodes[0].client.clone();
    wait_for_devices_online(&client, 8).await?;
    wait_for_readings_and_hold(&client).await?;
    check_all([
        ("figures.txt", metric_interface(&client, "/metrics").await?),
        ("routes.txt", route_interface(&client).await?),
        ("answers.txt", response_interface(&client, GET_PATHS).await?),
        (
            "command-line.txt",
            cli_interface(&program, &endpoints, cluster.dir(), COMMANDS).await?,
        ),
    ])?;
    cluster.finish()
}

#[tokio::test]
async fn no_released_interface_of_an_authenticated_site_is_removed() -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = SITE_0_2.reopen().await?;
    let program = released::command_line(&mut cluster)?;
    let socket = cluster.nodes[0].admin_sock().display().to_string();
    wait_for_devices_online(&cluster.nodes[0].client, 8).await?;
    wait_for_readings_and_hold(&cluster.nodes[0].client).await?;
    wait::until(
        "the first measurement of each metric",
        wait::SOON,
        || async {
            let node = cluster.nodes[0]
                .client
                .status()
                .await?
                .nodes
                .into_iter()
                .next()
                .context("a node")?;
            ensure!(
                node.disk.is_some() && node.clock_ahead_ms.is_some(),
                "{node:?}"
            );
            Ok(())
        },
    )
    .await?;
    let token = program
        .run(
            &socket,
            &["token", "create", "--site", "--json", "test", "admin"],
        )
        .await?
        .with_code(0)?
        .text("token")?;
    // Without TLS: an HTTPS client would check the node's certificate against today's date, and the
    // node's clock is in the past.
    let client = cluster.nodes[0].client.with_token(&token).without_tls();
    std::fs::write(
        cluster.dir().join("samples.csv"),
        "tag,time,value\ncryo/chiller-1/flow,2026-12-23T00:00:00Z,15\n",
    )?;
    check_all([
        (
            "closed-figures.txt",
            metric_interface(&client, "/metrics").await?,
        ),
        (
            "tag-figures.txt",
            metric_interface(&client, "/metrics/tags").await?,
        ),
        (
            "closed-answers.txt",
            response_interface(&client, AUTH_GET_PATHS).await?,
        ),
        (
            "closed-command-line.txt",
            auth_cli_interface(&program, &socket, &cluster).await?,
        ),
    ])?;
    cluster.finish()
}

#[tokio::test]
async fn no_released_interface_of_a_site_at_level_3_is_removed() -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = SITE_0_3.reopen().await?;
    let program = released::command_line(&mut cluster)?;
    let socket = cluster.nodes[0].admin_sock().display().to_string();
    let client = cluster.nodes[0].client.without_tls();
    wait_for_devices_online(&client, 9).await?;
    for tag in ["cryo/calc/rise", "furnace/furnace-1/zone2_setpoint"] {
        wait::until("a good reading", wait::SOON, || async {
            ensure!(
                client
                    .readings(tag)
                    .await?
                    .iter()
                    .any(|reading| quality(reading) == Quality::Good),
                "{tag} has none"
            );
            Ok(())
        })
        .await?;
    }
    check_all([
        (
            "level-3-answers.txt",
            response_interface(&client, LEVEL_3_GET_PATHS).await?,
        ),
        (
            "level-3-command-line.txt",
            cli_interface(&program, &socket, cluster.dir(), LEVEL_3_COMMANDS).await?,
        ),
    ])?;
    cluster.finish()
}

#[tokio::test]
async fn no_released_interface_of_a_site_at_level_4_is_removed() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(1).await?;
    let client = &cluster.nodes[0].client;
    let socket = cluster.nodes[0].admin_sock().display().to_string();
    for (path, request) in [
        (
            "/api/v1/runs/start",
            json!({"requestId": "01a28527-f485-76f9-b1ba-6dc8aa4421d9", "label": "scan"}),
        ),
        (
            "/api/v1/runs/rows",
            json!({"run": 1, "columns": [{"name": "x", "unit": "mm", "element": "u8", "lengths": [1], "data": "AQ=="}]}),
        ),
        (
            "/api/v1/runs/report",
            json!({"id": 1, "rows": 1, "end": "done"}),
        ),
    ] {
        let (status, text) = client.post(path, &request).await?;
        ensure!(status == 200, "{path}: {text}");
    }
    check_all([
        (
            "level-4-answers.txt",
            response_interface(client, LEVEL_4_GET_PATHS).await?,
        ),
        (
            "level-4-command-line.txt",
            cli_interface(
                &Program::under_test()?,
                &socket,
                cluster.dir(),
                LEVEL_4_COMMANDS,
            )
            .await?,
        ),
    ])?;
    cluster.finish()
}

/// Serves the discovery document of the provider in the site of 0.4.0, until the test ends.
async fn start_login_provider() -> anyhow::Result<()> {
    let address = "127.0.0.1:7690";
    let url = format!("http://{address}");
    let document = json!({
        "issuer": url,
        "authorization_endpoint": url,
        "token_endpoint": url,
        "jwks_uri": url,
    });

    let listener = tokio::net::TcpListener::bind(address).await?;
    let router = axum::Router::new().fallback(move || std::future::ready(document.to_string()));
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(())
}

#[tokio::test]
async fn no_released_interface_of_a_program_outage_or_provider_is_removed() -> anyhow::Result<()> {
    let (_exclusive, mut cluster) = SNAPSHOT_0_4.after_outage().reopen().await?;
    let program = released::command_line(&mut cluster)?;
    let socket = cluster.nodes[0].admin_sock().display().to_string();
    start_login_provider().await?;

    wait::until(
        "a paused run that has lost its setpoint",
        wait::SOON,
        || async {
            let outage = program.run(&socket, &["outage", "--json"]).await?.json()?;
            ensure!(outage["work"][0]["difference_count"] == 1, "{outage}");
            Ok(())
        },
    )
    .await?;

    let create_token = ["token", "create", "--site", "--json", "test", "admin"];
    let token = program.run(&socket, &create_token).await?.text("token")?;
    let client = cluster.nodes[0].client.with_token(&token).without_tls();

    let answers = response_interface(&client, OUTAGE_GET_PATHS).await?;
    let outputs = cli_interface(&program, &socket, cluster.dir(), OUTAGE_COMMANDS).await?;
    check_all([
        ("outage-answers.txt", answers),
        ("outage-command-line.txt", outputs),
    ])?;
    cluster.finish()
}

/// The two files use every key of the release, and the release accepts them.
#[tokio::test]
async fn no_released_key_of_site_toml_or_node_toml_is_removed() -> anyhow::Result<()> {
    for version in ["0.2.0", "0.3.0", "0.4.0", "0.5.0"] {
        let release_dir = repo::root()
            .join("tests/released")
            .join(version)
            .join("promises");
        let dir = tempfile::tempdir()?;
        cli::run(
            "",
            &[
                "site",
                "check",
                &release_dir.join("site.toml").display().to_string(),
            ],
        )
        .await?
        .with_code(0)?;
        // `restore` reads node.toml first, and then fails on the missing backup. It opens no port.
        let config = dir.path().join("node.toml");
        let backup = dir.path().join("missing.lkb").display().to_string();
        std::fs::copy(release_dir.join("node.toml"), &config)?;
        cli::run(
            "",
            &[
                "restore",
                &backup,
                "--config",
                &config.display().to_string(),
            ],
        )
        .await?
        .expect_error("missing.lkb")?;
    }
    Ok(())
}
