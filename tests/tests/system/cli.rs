//! Tests the CLI behaviour that scripts rely on: JSON keys, exit codes and the handling of
//! unreachable endpoints.

use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Lab, timing};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Returns the keys of a JSON object.
fn keys(value: &Value) -> Vec<&str> {
    value
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, _)| key.as_str())
        .collect()
}

fn has_keys(value: &Value, expected: &[&str]) -> anyhow::Result<()> {
    let present = keys(value);
    let missing: Vec<_> = expected
        .iter()
        .filter(|key| !present.contains(key))
        .collect();
    ensure!(missing.is_empty(), "missing keys {missing:?}: {value:#}");
    Ok(())
}

#[tokio::test]
async fn status_and_get_print_the_stable_json_keys() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let leader = cluster.nodes[cluster.leader().await?].name.clone();
    let endpoints = cluster.endpoints();

    let status = cli::run(&endpoints, &["cluster", "status", "--json"])
        .await?
        .with_code(0)?
        .json()?;
    has_keys(&status, &["leader", "term", "nodes", "segments"])?;
    assert_eq!(
        (&status["leader"], status["term"].is_u64()),
        (&json!(leader), true)
    );
    for node in status["nodes"].as_array().context("nodes")? {
        has_keys(node, &["name", "id", "role", "grpc", "http"])?;
        let role = if node["name"] == json!(leader) {
            "leader"
        } else {
            "follower"
        };
        assert_eq!(node["role"], role);
    }
    for segment in status["segments"].as_array().context("segments")? {
        has_keys(segment, &["name", "owner", "epoch", "lease_remaining_ms"])?;
    }

    let tag = "cryo/bank-cryo/gain";
    let reading = cli::run(&endpoints, &["get", "--json", tag])
        .await?
        .with_code(0)?
        .json()?;
    has_keys(
        &reading,
        &[
            "tag", "value", "unit", "quality", "time", "owner", "setpoint",
        ],
    )?;
    assert_eq!(
        (
            &reading["tag"],
            &reading["unit"],
            &reading["quality"],
            &reading["owner"]
        ),
        (&json!(tag), &json!("mV"), &json!("good"), &json!("lab-a"))
    );
    assert_eq!(reading["setpoint"], Value::Null);
    let time = reading["time"].as_str().context("a time")?;
    assert!(
        time.ends_with('Z') && time.as_bytes()[10] == b'T',
        "RFC 3339 in UTC: {time}"
    );

    let list = cli::run(&endpoints, &["get", "--json", "*/*/gain"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(list.as_array().context("a list for a glob")?.len(), 3);
    cluster.finish()
}

#[tokio::test]
async fn set_reports_the_outcome_of_the_command() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    let endpoints = cluster.endpoints();
    let tag = "vacuum/bank-vacuum/gain";
    let args = [
        "set",
        tag,
        "20.5",
        "--wait",
        "verified",
        "--reason",
        "leak test",
        "--as",
        "ann",
        "--json",
    ];
    let set = cli::run(&endpoints, &args).await?.with_code(0)?.json()?;
    has_keys(
        &set,
        &[
            "id",
            "tag",
            "value",
            "revision",
            "state",
            "error",
            "log_index",
        ],
    )?;
    assert_eq!(
        (
            &set["tag"],
            &set["value"],
            &set["revision"],
            &set["state"],
            &set["error"]
        ),
        (
            &json!(tag),
            &json!(20.5),
            &json!(1),
            &json!("verified"),
            &Value::Null
        )
    );
    assert!(set["log_index"].as_u64() > Some(0));

    // Sending the same id to another node returns the same outcome.
    let id = set["id"].as_str().context("an id")?;
    let last = cluster.nodes[2].grpc.address().to_string();
    let again = cli::run(
        &last,
        &[
            "set", tag, "20.5", "--id", id, "--wait", "verified", "--json",
        ],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(
        (&again["revision"], &again["log_index"]),
        (&set["revision"], &set["log_index"])
    );

    let reading = cli::run(&endpoints, &["get", "--json", tag])
        .await?
        .with_code(0)?
        .json()?;
    let setpoint = &reading["setpoint"];
    has_keys(setpoint, &["value", "revision", "state", "by", "reason"])?;
    assert_eq!(
        (&setpoint["by"], &setpoint["reason"], &setpoint["state"]),
        (&json!("ann"), &json!("leak test"), &json!("verified"))
    );

    let conflict = cli::run(
        &endpoints,
        &["set", tag, "21", "--expect-revision", "0", "--json"],
    )
    .await?
    .with_code(1)?;
    let response = conflict.json()?;
    has_keys(&response["error"], &["code", "message"])?;
    assert_eq!(
        (&response["error"]["code"], &response["state"]),
        (&json!("LAB3007"), &json!("rejected"))
    );
    cluster.finish()
}

#[tokio::test]
async fn errors_are_one_line_with_code_and_remedy() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let gain = "cryo/bank-cryo/gain";
    let unused_port = Port::reserve()?;
    let unused_address = unused_port.address().to_string();
    let cases: [(&str, &[&str], i32, &str); 9] = [
        (&endpoints, &["set", gain, "101"], 1, "LAB3005"),
        (&endpoints, &["set", gain, "nan"], 1, "LAB3004"),
        (&endpoints, &["set", gain, "warm"], 1, "LAB3003"),
        (
            &endpoints,
            &["set", "cryo/bank-cryo/level", "1"],
            1,
            "LAB3002",
        ),
        (&endpoints, &["get", "cryo/bank-cryo/nothing"], 1, "LAB3001"),
        (&endpoints, &["get", "cryo//gain"], 2, "LAB5004"),
        (&endpoints, &["cluster", "transfer", "lab-x"], 1, "LAB4005"),
        (&endpoints, &["cluster", "leave", "lab-a"], 1, "LAB4010"),
        (&unused_address, &["get", gain], 1, "LAB4009"),
    ];
    for (endpoints, args, code, error) in cases {
        let output = cli::run(endpoints, args).await?.with_code(code)?;
        assert!(
            output.err.starts_with(error) && output.err.contains("; "),
            "{args:?}: {:?}",
            output.err
        );
        assert_eq!(
            (output.err.lines().count(), output.out.as_str()),
            (1, ""),
            "{args:?}: {output:?}"
        );
    }
    for args in [
        &["set", gain][..],
        &["fly"],
        &["set", gain, "1", "--wait", "for-ever"],
        &["why"],
    ] {
        cli::run(&endpoints, args).await?.with_code(2)?;
    }
    cluster.finish()
}

#[tokio::test]
async fn command_succeeds_despite_dead_first_endpoint_and_dead_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let unused_port = Port::reserve()?;
    let dead = unused_port.address();
    let endpoints = format!("{dead},{}", cluster.endpoints());
    cli::run(&endpoints, &["get", "cryo/bank-cryo/gain"])
        .await?
        .with_code(0)?;

    let leader = cluster.leader().await?;
    let segment = ["cryo", "furnace", "vacuum"][(leader + 1) % 3];
    cluster.nodes[leader].kill9()?;
    let tag = format!("{segment}/bank-{segment}/gain");
    let set = cli::run(
        &endpoints,
        &[
            "set",
            &tag,
            "3",
            "--wait",
            "verified",
            "--timeout",
            "15s",
            "--json",
        ],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(
        (&set["state"], &set["revision"]),
        (&json!("verified"), &json!(1))
    );
    cluster.finish()
}

#[tokio::test]
async fn frozen_first_endpoint_causes_only_a_short_delay() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, Lab::for_nodes(3)?.with_failback("1s")).await?;
    for is_leader in [false, true] {
        let leader = cluster.leader().await?;
        let frozen = if is_leader { leader } else { (leader + 1) % 3 };
        let addresses: Vec<_> = (0..3)
            .map(|i| cluster.nodes[(frozen + i) % 3].grpc.address().to_string())
            .collect();
        let endpoints = addresses.join(",");
        let [frozen_tag, other_tag] = [frozen, (frozen + 1) % 3]
            .map(|node| format!("{0}/bank-{0}/gain", ["cryo", "furnace", "vacuum"][node]));
        cluster.nodes[frozen].pause()?;
        // Another node takes over the frozen node's devices. The lease accounts for 1.9 s of the
        // delay. A CLI that did not try the other nodes would wait for half of its timeout, which
        // is longer than `cli::run` allows.
        let mut started_at = Instant::now();
        cli::run(
            &endpoints,
            &[
                "set",
                &frozen_tag,
                "4",
                "--wait",
                "verified",
                "--timeout",
                "60s",
            ],
        )
        .await?
        .with_code(0)?;
        println!(
            "owner frozen (leader: {is_leader}): its device is set after {:?}",
            started_at.elapsed()
        );
        timing::assert_below(started_at.elapsed(), Duration::from_secs(8), "the setpoint");
        for args in [
            &["get", &other_tag][..],
            &["set", &other_tag, "5"],
            &["cluster", "leave", "lab-x"],
        ] {
            started_at = Instant::now();
            let code = i32::from(args[0] == "cluster");
            cli::run(&endpoints, &[args, &["--timeout", "60s"]].concat())
                .await?
                .with_code(code)?;
            println!("  `{}` takes {:?}", args.join(" "), started_at.elapsed());
            timing::assert_below(started_at.elapsed(), Duration::from_secs(4), args.join(" "));
        }
        cluster.nodes[frozen].resume()?;
        cluster.wait_segments_at_home().await?;
    }
    cluster.finish()
}

#[tokio::test]
async fn survivor_without_quorum_reports_no_leader_and_is_unhealthy() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let survivor = cluster.follower().await?;
    let endpoint = cluster.nodes[survivor].grpc.address().to_string();
    // A node that has just joined may still be catching up.
    let healthy = || async {
        cli::run(&endpoint, &["health", "--json"])
            .await?
            .with_code(0)?
            .json()
    };
    let health = wait::until("the node to be healthy", wait::SOON, healthy).await?;
    assert_eq!(
        health,
        json!({ "endpoint": endpoint, "ready": true, "error": null })
    );

    for other in (0..3).filter(|node| *node != survivor) {
        cluster.nodes[other].kill9()?;
    }
    // Each node is marked unreachable two seconds after its last response.
    wait::until("both other nodes to be unreachable", wait::SOON, || async {
        let status = cli::run(&endpoint, &["cluster", "status", "--json"])
            .await?
            .with_code(0)?
            .json()?;
        let unreachable = status["nodes"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|node| node["role"] == "unreachable")
            .count();
        ensure!(status["leader"].is_null() && unreachable == 2, "{status}");
        Ok(())
    })
    .await?;
    let status = cli::run(&endpoint, &["cluster", "status"])
        .await?
        .with_code(0)?;
    assert!(
        status.out.contains("no quorum and no leader")
            && status.out.contains("! 1 of 3 nodes respond"),
        "{}",
        status.out
    );
    wait::until("the node to be unhealthy", wait::SOON, || async {
        let health = cli::run(&endpoint, &["health"]).await?.with_code(1)?;
        ensure!(
            health.err.starts_with("LAB4001 no_leader") && health.err.contains("no quorum"),
            "{}",
            health.err
        );
        Ok(())
    })
    .await?;
    let tag = "cryo/bank-cryo/gain";
    let no_quorum_text = "has no quorum and no leader (1 of 3 nodes respond)";
    let why = cli::run(&endpoint, &["why", tag]).await?.with_code(0)?.out;
    assert!(
        why.starts_with("refuses LAB4001: ") && why.contains(no_quorum_text),
        "{why}"
    );
    // The node either refuses the command, or holds it until the timeout while it waits for a
    // leader.
    let set = cli::run(&endpoint, &["set", tag, "3", "--timeout", "1s"])
        .await?
        .with_code(1)?
        .err;
    assert!(
        set.contains(no_quorum_text) && (set.starts_with("LAB4001") || set.contains("`--id ")),
        "{set}"
    );

    cluster.nodes[survivor].pause()?;
    let started_at = Instant::now();
    let health = cli::run(&endpoint, &["health", "--json"])
        .await?
        .with_code(1)?
        .json()?;
    assert_eq!(
        (&health["ready"], &health["error"]["code"]),
        (&json!(false), &json!("LAB4009"))
    );
    // Allows one second for the check, plus the CLI's startup time on a busy host.
    timing::assert_below(
        started_at.elapsed(),
        Duration::from_secs(4),
        "the health check",
    );
    cluster.nodes[survivor].resume()?;
    cluster.finish()
}

#[tokio::test]
async fn site_file_can_be_checked_planned_applied_and_shown() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let file = cluster.site_file().display().to_string();
    cli::run("", &["site", "check", &file])
        .await?
        .with_code(0)?;
    let empty_plan = cli::run(&endpoints, &["site", "plan", &file, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        empty_plan["changes"],
        json!([]),
        "the applied file must match the current configuration"
    );

    let changed_file =
        std::fs::read_to_string(&file)?.replacen("poll = \"100ms\"", "poll = \"200ms\"", 1);
    std::fs::write(&file, changed_file)?;
    let plan = cli::run(&endpoints, &["site", "plan", &file])
        .await?
        .with_code(0)?;
    assert!(
        plan.out
            .contains("~ devices.bank-cryo.poll: 100ms -> 200ms"),
        "{}",
        plan.out
    );
    assert_eq!(
        cluster.nodes[0].client.status().await?.site_version,
        1,
        "a plan changes nothing"
    );
    cli::run(
        &endpoints,
        &["site", "apply", &file, "--yes", "--reason", "quieter bus"],
    )
    .await?
    .with_code(0)?;
    assert_eq!(cluster.nodes[0].client.status().await?.site_version, 2);

    // The output of `site show` is an equivalent site file.
    let shown = cli::run(&endpoints, &["site", "show"])
        .await?
        .with_code(0)?;
    let copy = cluster.dir().join("copy.toml");
    std::fs::write(&copy, shown.out)?;
    let plan = cli::run(
        &endpoints,
        &["site", "plan", &copy.display().to_string(), "--json"],
    )
    .await?
    .with_code(0)?
    .json()?;
    assert_eq!(plan["changes"], json!([]));
    cluster.finish()
}

#[tokio::test]
async fn tags_and_alarms_round_trip_through_csv() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let file = cluster.site_file().display().to_string();
    let path = |name: &str| cluster.dir().join(name).display().to_string();
    let tags = path("tags.csv");
    let alarms = path("alarms.csv");
    let out = path("out.toml");
    let before = std::fs::read_to_string(&file)?;

    // Exporting the current configuration and importing it into the applied file changes nothing.
    cli::run(&endpoints, &["site", "export", "--tags", &tags])
        .await?
        .with_code(0)?;
    let import = ["site", "import", &file, "--tags", &tags];
    let unchanged = cli::run("", &import).await?.with_code(0)?;
    assert_eq!(
        (unchanged.out.as_str(), std::fs::read_to_string(&file)?),
        ("0 changes; nothing was written\n", before.clone())
    );
    cli::run("", &["site", "export", &file, "--tags", &tags])
        .await?
        .with_code(2)?;
    cli::run("", &["site", "export", &file])
        .await?
        .with_code(2)?;

    std::fs::write(
        &alarms,
        "tag,alarm,type,limit_in_unit,priority\ncryo/bank-cryo/gain,high,hi,90,low\n",
    )?;
    let import = ["site", "import", &file, "--alarms", &alarms, "--json"];
    let dry_run = cli::run("", &[&import[..], &["--dry-run"]].concat())
        .await?
        .with_code(0)?
        .json()?;
    has_keys(&dry_run, &["written", "changes", "problems"])?;
    assert_eq!(
        (&dry_run["written"], std::fs::read_to_string(&file)?),
        (&Value::Null, before.clone())
    );
    let to_other_file = cli::run("", &[&import[..], &["--out", &out]].concat())
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        (&to_other_file["written"], &to_other_file["changes"]),
        (&json!(out), &dry_run["changes"])
    );
    let plan = cli::run(&endpoints, &["site", "plan", &out, "--json"])
        .await?
        .with_code(0)?
        .json()?;
    assert_eq!(
        plan["changes"], to_other_file["changes"],
        "the import must report the same changes as the plan"
    );
    assert!(
        plan["changes"].to_string().contains("alarms.high"),
        "{plan}"
    );

    // Spreadsheets write this format in locales with a decimal comma. `1,500` is ambiguous, so it
    // is rejected.
    let csv = |limit: &str| {
        format!("tag;alarm;type;limit_in_unit;priority\ncryo/bank-cryo/gain;high;hi;{limit};low\n")
    };
    std::fs::write(&alarms, csv("90,5"))?;
    cli::run("", &[&import[..], &["--out", &out]].concat())
        .await?
        .with_code(0)?;
    assert!(std::fs::read_to_string(&out)?.contains("limit = 90.5"));
    std::fs::write(&alarms, csv("1,500"))?;
    let refused = cli::run("", &import).await?.with_code(2)?;
    assert!(
        refused.err.starts_with("LAB2004")
            && refused
                .err
                .contains("alarms.csv:2: limit_in_unit: \"1,500\" has a comma"),
        "{}",
        refused.err
    );
    assert_eq!(std::fs::read_to_string(&file)?, before);
    cluster.finish()
}

#[tokio::test]
async fn cli_initializes_grows_and_shrinks_a_cluster() -> anyhow::Result<()> {
    let mut cluster = Cluster::uninitialised(3, Lab::standard()?).await?;
    let addresses: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| node.grpc.address().to_string())
        .collect();
    let run = |args: Vec<String>| async move {
        cli::run("", &args.iter().map(String::as_str).collect::<Vec<_>>()).await
    };
    let split_args = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();

    run(split_args(&format!(
        "cluster init --endpoint {}",
        addresses[0]
    )))
    .await?
    .with_code(0)?;
    let again = run(split_args(&format!(
        "cluster init --endpoint {}",
        addresses[0]
    )))
    .await?
    .with_code(1)?;
    assert!(again.err.contains("LAB4003"), "{}", again.err);
    for (address, stage) in addresses[1..]
        .iter()
        .zip(["caught up and can own segments", "joined as a voter"])
    {
        let joined = run(split_args(&format!(
            "cluster join --endpoint {address} --to {}",
            addresses[0]
        )))
        .await?
        .with_code(0)?;
        let last = joined.out.lines().last().unwrap_or_default();
        assert!(
            last.starts_with(&format!("{address}: {stage}")),
            "join must report its progress: {joined:?}"
        );
    }
    cluster.apply().await?;
    cluster.wait_settled().await?;

    let leader = cluster.leader().await?;
    let next = cluster.nodes[(leader + 1) % 3].name.clone();
    cli::run(&cluster.endpoints(), &["cluster", "transfer", &next])
        .await?
        .with_code(0)?;
    wait::until("leadership to move", wait::SOON, || async {
        let leader = cluster.nodes[0].client.status().await?.leader;
        ensure!(leader == next, "the leader is {leader}");
        Ok(())
    })
    .await?;

    let status = cluster.nodes[0].client.status().await?;
    let removed = cluster.nodes[2].name.clone();
    cli::run(&cluster.endpoints(), &["cluster", "leave", &removed])
        .await?
        .with_code(0)?;
    cluster.nodes[2].kill9()?;
    let after = wait::until(
        "the first node to learn of the removal",
        wait::SOON,
        || async {
            let after = cluster.nodes[0].client.status().await?;
            ensure!(
                after.nodes.iter().all(|node| node.name != removed),
                "{:?}",
                after.nodes
            );
            Ok(after)
        },
    )
    .await?;
    assert_eq!((status.nodes.len(), after.nodes.len()), (3, 2));
    cluster
        .set(
            0,
            labkeeper_tests::harness::client::setpoint(
                "cryo/bank-cryo/gain",
                labkeeper_proto::v1::value::Kind::Number(1.0),
            ),
        )
        .await?;
    cluster.finish()
}

#[tokio::test]
async fn watch_prints_a_line_of_json_for_each_change() -> anyhow::Result<()> {
    use std::process::Stdio;
    use tokio::io::{AsyncBufReadExt as _, BufReader};
    let cluster = Cluster::start(1).await?;
    let mut watch = tokio::process::Command::new(labkeeper_tests::harness::process::program()?)
        .args([
            "watch",
            "cryo/bank-cryo/gain",
            "--json",
            "--endpoint",
            &cluster.endpoints(),
        ])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(watch.stdout.take().context("a piped stdout")?).lines();
    let mut next = async || -> anyhow::Result<Value> {
        let line = tokio::time::timeout(wait::SOON, lines.next_line())
            .await
            .context("no output")??
            .context("the output ended")?;
        Ok(serde_json::from_str(&line)?)
    };
    let first = next().await?;
    has_keys(
        &first,
        &[
            "tag", "value", "unit", "quality", "time", "owner", "setpoint",
        ],
    )?;
    cluster
        .set(
            0,
            labkeeper_tests::harness::client::setpoint(
                "cryo/bank-cryo/gain",
                labkeeper_proto::v1::value::Kind::Number(64.0),
            ),
        )
        .await?;
    while next().await?["value"] != json!(64.0) {}
    cluster.finish()
}
