//! Enforces the dependency rules between crates and layers. Each rule has a reason, which the test
//! prints when the rule is broken.
//!
//! ```text
//!                  node            composes; nothing depends on it
//!                   |  server  outputs
//!                   |    |    /
//!      cli --- gate |   api
//!       |           |  /
//!     config       field
//!        raft ------+------ drivers ---- supervision   no workspace dependencies
//!          |    \  ui  /       |
//!       machine  proto         |
//!   alarm, expression          |
//!          +------ model ------+   no workspace dependencies
//! ```

use labkeeper_tests::repo::{self, manifest, text};

/// `(crate, the workspace crates it may depend on, reason)`.
const WORKSPACE_DEPENDENCIES: &[(&str, &[&str], &str)] = &[
    (
        "labkeeper-model",
        &[],
        "the domain types must not depend on a transport, store or runtime",
    ),
    (
        "labkeeper-proto",
        &["labkeeper-model"],
        "internal refactoring must not change wire and disk formats",
    ),
    (
        "labkeeper-expression",
        &["labkeeper-model"],
        "an expression's result depends only on its text and its inputs",
    ),
    (
        "labkeeper-alarm",
        &["labkeeper-model"],
        "the alarm lifecycle is part of the replicated state machine and must be pure",
    ),
    (
        "labkeeper-machine",
        &["labkeeper-alarm", "labkeeper-expression", "labkeeper-model"],
        "the replicated state machine is pure: any other input could differ between replicas",
    ),
    (
        "labkeeper-disk",
        &[],
        "crash-safe file handling is independent of the data that is written",
    ),
    (
        "labkeeper-audit",
        &[
            "labkeeper-disk",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-proto",
        ],
        "the CLI reads and writes archives without a running node",
    ),
    (
        "labkeeper-raft",
        &[
            "labkeeper-alarm",
            "labkeeper-audit",
            "labkeeper-disk",
            "labkeeper-keys",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-proto",
        ],
        "consensus is independent of devices, drivers and the node",
    ),
    (
        "labkeeper-keys",
        &[
            "labkeeper-disk",
            "labkeeper-host",
            "labkeeper-model",
            "labkeeper-proto",
        ],
        "it identifies a connection; authorization belongs to other crates",
    ),
    (
        "labkeeper-supervision",
        &[],
        "it supervises all other crates, so it must not depend on them",
    ),
    (
        "labkeeper-epics",
        &["labkeeper-model"],
        "its sessions are fuzzed, so it must do no I/O and be independent of the node",
    ),
    (
        "labkeeper-drivers",
        &[
            "labkeeper-epics",
            "labkeeper-host",
            "labkeeper-model",
            "labkeeper-supervision",
        ],
        "a driver receives a value and a write guard, and is independent of the cluster",
    ),
    ("labkeeper-ui", &[], "it only embeds the built web UI"),
    (
        "labkeeper-ownership",
        &["labkeeper-machine", "labkeeper-model"],
        "its decisions run in a simulation, so it must do no I/O",
    ),
    (
        "labkeeper-detect",
        &["labkeeper-expression", "labkeeper-model"],
        "alarm conditions depend only on readings and time",
    ),
    (
        "labkeeper-history",
        &["labkeeper-model", "labkeeper-proto"],
        "recording rules and query results depend only on readings, bytes and time",
    ),
    (
        "labkeeper-parquet",
        &["labkeeper-disk", "labkeeper-history", "labkeeper-model"],
        "it only encodes and decodes files; other crates decide when to write and delete them",
    ),
    (
        "labkeeper-recorder",
        &[
            "labkeeper-disk",
            "labkeeper-history",
            "labkeeper-host",
            "labkeeper-model",
            "labkeeper-parquet",
        ],
        "history is recorded even when the cluster has no quorum",
    ),
    (
        "labkeeper-host",
        &["labkeeper-model"],
        "clocks and signals belong to the host, not to their callers",
    ),
    (
        "labkeeper-config",
        &[
            "labkeeper-expression",
            "labkeeper-history",
            "labkeeper-model",
            "labkeeper-proto",
        ],
        "configuration is parsed without a running node",
    ),
    (
        "labkeeper-gate",
        &["labkeeper-host", "labkeeper-model"],
        "a gate is a proxy in front of a device and is independent of the cluster",
    ),
    (
        "labkeeper-cli",
        &[
            "labkeeper-audit",
            "labkeeper-config",
            "labkeeper-drivers",
            "labkeeper-gate",
            "labkeeper-history",
            "labkeeper-host",
            "labkeeper-keys",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-parquet",
            "labkeeper-proto",
            "labkeeper-raft",
        ],
        "the CLI is an ordinary client, and uses only the codec of consensus; the binary passes in the function that runs a node",
    ),
    (
        "labkeeper-field",
        &[
            "labkeeper-detect",
            "labkeeper-drivers",
            "labkeeper-expression",
            "labkeeper-history",
            "labkeeper-host",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-ownership",
            "labkeeper-proto",
            "labkeeper-raft",
            "labkeeper-recorder",
            "labkeeper-supervision",
        ],
        "device control must not depend on the client API",
    ),
    (
        "labkeeper-api",
        &[
            "labkeeper-alarm",
            "labkeeper-audit",
            "labkeeper-config",
            "labkeeper-expression",
            "labkeeper-field",
            "labkeeper-history",
            "labkeeper-host",
            "labkeeper-keys",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-proto",
            "labkeeper-raft",
            "labkeeper-recorder",
            "labkeeper-supervision",
        ],
        "the services build on all crates that provide their data, and are independent of the transports",
    ),
    (
        "labkeeper-server",
        &[
            "labkeeper-api",
            "labkeeper-config",
            "labkeeper-field",
            "labkeeper-history",
            "labkeeper-host",
            "labkeeper-keys",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-proto",
            "labkeeper-raft",
        ],
        "the transports only connect clients to the services",
    ),
    (
        "labkeeper-outputs",
        &[
            "labkeeper-api",
            "labkeeper-config",
            "labkeeper-drivers",
            "labkeeper-epics",
            "labkeeper-field",
            "labkeeper-history",
            "labkeeper-host",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-proto",
            "labkeeper-raft",
            "labkeeper-recorder",
            "labkeeper-supervision",
        ],
        "outputs use the node's state and services, but not the transports",
    ),
    (
        "labkeeper",
        &[
            "labkeeper-outputs",
            "labkeeper-api",
            "labkeeper-audit",
            "labkeeper-cli",
            "labkeeper-config",
            "labkeeper-detect",
            "labkeeper-disk",
            "labkeeper-drivers",
            "labkeeper-field",
            "labkeeper-history",
            "labkeeper-host",
            "labkeeper-keys",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-proto",
            "labkeeper-raft",
            "labkeeper-recorder",
            "labkeeper-server",
            "labkeeper-supervision",
            "labkeeper-ui",
        ],
        "only the node binary assembles all components",
    ),
    (
        "labkeeper-tests",
        &["labkeeper-keys", "labkeeper-model", "labkeeper-proto"],
        "system tests use only what a client can use",
    ),
    (
        "labkeeper-sim",
        &[
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-ownership",
        ],
        "the simulation runs the pure cores and provides its own network, disk, clock and devices",
    ),
    (
        "labkeeper-benches",
        &[
            "labkeeper-drivers",
            "labkeeper-history",
            "labkeeper-keys",
            "labkeeper-machine",
            "labkeeper-model",
            "labkeeper-parquet",
            "labkeeper-proto",
            "labkeeper-recorder",
            "labkeeper-supervision",
            "labkeeper-tests",
        ],
        "a benchmark measures either the running system or a standalone component",
    ),
];

/// Crates with few or no external dependencies:
/// `(crate, the external crates it may depend on, reason)`.
const EXTERNAL_DEPENDENCY_LIMITS: &[(&str, &[&str], &str)] = &[
    (
        "labkeeper-model",
        &["ipnet"],
        "the domain types must not depend on a transport or serialization library",
    ),
    (
        "labkeeper-alarm",
        &[],
        "it is part of the state machine, so the same rule applies",
    ),
    (
        "labkeeper-expression",
        &[],
        "the state machine validates expressions, so this crate must be pure too",
    ),
    (
        "labkeeper-machine",
        &["sha2"],
        "a dependency may read a clock, use an RNG or iterate a HashMap, and replicas would diverge; hashing is deterministic",
    ),
    (
        "labkeeper-ownership",
        &[],
        "like the state machine, its decisions must depend only on its arguments",
    ),
    (
        "labkeeper-history",
        &["crc32fast", "csv", "humantime", "prost", "zstd"],
        "tests replay years of readings through it, quickly and deterministically",
    ),
    (
        "labkeeper-detect",
        &[],
        "tests replay an hour of readings through it, quickly and deterministically",
    ),
    (
        "labkeeper-supervision",
        &["parking_lot", "rand", "tokio", "tokio-util", "tracing"],
        "everything depends on it, so it must have few dependencies and stay cheap for each of 10,000 children",
    ),
    (
        "labkeeper-ui",
        &[],
        "the crate must build with only a Rust toolchain",
    ),
];

/// `(external crate, the only workspace crates that may depend on it, reason)`.
const RESTRICTED_EXTERNAL_CRATES: &[(&str, &[&str], &str)] = &[
    (
        "openraft",
        &["labkeeper-raft"],
        "its API changes between releases, so only one crate should need porting",
    ),
    (
        "openraft-rt",
        &["labkeeper-raft"],
        "same reason as openraft",
    ),
    (
        "openraft-rt-tokio",
        &["labkeeper-raft"],
        "same reason as openraft",
    ),
    (
        "sled",
        &["labkeeper-raft"],
        "its flush alone is not durable, so one crate handles it",
    ),
    (
        "parquet",
        &["labkeeper-parquet"],
        "it has four major versions a year, so one crate wraps it",
    ),
    (
        "zstd",
        &["labkeeper-history", "labkeeper-parquet"],
        "one crate compresses records, and one compresses Parquet pages",
    ),
    (
        "mqttbytes",
        &["labkeeper-drivers"],
        "one crate handles MQTT packets and the limitations of the codec",
    ),
    (
        "async-opcua",
        &["labkeeper-drivers"],
        "it has its own licence and advisory, and must write only through the guarded stream",
    ),
    (
        "tokio-modbus",
        &["labkeeper-drivers"],
        "the node works with tags, not registers",
    ),
    (
        "axum",
        &[
            "labkeeper-outputs",
            "labkeeper-server",
            "labkeeper-cli",
            "labkeeper-tests",
        ],
        "drivers, consensus and the API's services serve no HTTP; tests use it to receive notifications",
    ),
    (
        "lettre",
        &["labkeeper-outputs"],
        "only the outputs send notifications",
    ),
    (
        "reqwest",
        &["labkeeper-api", "labkeeper-tests", "labkeeper-benches"],
        "the node has one HTTP client, which supplies the TLS configuration that reqwest needs",
    ),
    (
        "hyper-rustls",
        &["labkeeper-tests"],
        "the node uses reqwest; tests use it for sites with authentication",
    ),
    (
        "jsonwebtoken",
        &["labkeeper-api"],
        "only a login sees the provider's tokens; all other code sees an ordinary session",
    ),
    (
        "tokio-postgres",
        &["labkeeper-outputs"],
        "only the outputs export history to sinks",
    ),
    (
        "async-nats",
        &["labkeeper-outputs", "labkeeper-tests"],
        "same reason as tokio-postgres; tests read the exported data",
    ),
    (
        "clap",
        &["labkeeper-cli", "labkeeper-benches"],
        "only executables parse arguments",
    ),
];

#[test]
fn workspace_crates_have_only_allowed_dependencies() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for package in manifest::crates()? {
        let Some((_, allowed, reason)) = WORKSPACE_DEPENDENCIES
            .iter()
            .find(|(name, ..)| *name == package.name)
        else {
            violations.push(format!("{} has no row in WORKSPACE_DEPENDENCIES: add its allowed dependencies and a reason", package.name));
            continue;
        };
        let used = package
            .dependencies
            .iter()
            .filter(|name| name.starts_with("labkeeper"));
        violations.extend(
            used.filter(|name| !allowed.contains(&name.as_str()))
                .map(|name| format!("{} uses {name}: {reason}", package.name)),
        );
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    Ok(())
}

#[test]
fn lower_layers_do_not_depend_on_the_node() -> anyhow::Result<()> {
    let crates = manifest::crates()?;
    let is_in = |dir: &str, folder: &str| dir.split('/').next() == Some(folder);

    let mut violations = Vec::new();
    for package in &crates {
        if !["drivers", "proto", "raft"]
            .iter()
            .any(|folder| is_in(&package.dir, folder))
        {
            continue;
        }
        for used in &crates {
            if is_in(&used.dir, "node") && package.dependencies.contains(&used.name) {
                violations.push(format!("{} uses {}", package.dir, used.dir));
            }
        }
    }

    assert!(
        violations.is_empty(),
        "code that a lower layer needs belongs outside node/: {violations:?}"
    );
    Ok(())
}

#[test]
fn core_crates_have_only_allowed_external_dependencies() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for package in manifest::crates()? {
        let Some((_, allowed, reason)) = EXTERNAL_DEPENDENCY_LIMITS
            .iter()
            .find(|(name, ..)| *name == package.name)
        else {
            continue;
        };
        let used = package
            .dependencies
            .iter()
            .filter(|name| !name.starts_with("labkeeper") && !allowed.contains(&name.as_str()));
        violations.extend(used.map(|name| format!("{} uses {name}: {reason}", package.name)));
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    Ok(())
}

#[test]
fn restricted_external_crates_are_used_only_where_allowed() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for package in manifest::crates()? {
        for (external, allowed, reason) in RESTRICTED_EXTERNAL_CRATES {
            if package.dependencies.contains(*external) && !allowed.contains(&package.name.as_str())
            {
                violations.push(format!(
                    "{} uses {external}, which is allowed only in {}: {reason}",
                    package.name,
                    allowed.join(", ")
                ));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    Ok(())
}

#[test]
fn telemetry_does_not_depend_on_ownership() -> anyhow::Result<()> {
    let files = repo::files_ending(&[".rs"])?
        .into_iter()
        .filter(|file| file.path.starts_with("node/field/src/telemetry/"));
    let violations: Vec<_> = files
        .filter(|file| {
            ["crate::lease", "crate::segment", "crate::execute"]
                .iter()
                .any(|module| file.text.contains(module))
        })
        .map(|file| file.path)
        .collect();
    assert!(
        violations.is_empty(),
        "telemetry must stay independent of leases and segments: {violations:?}"
    );
    Ok(())
}

/// Returns whether Rust code has a `crate::` or `super::` path to `module`, alone or in a group
/// such as `crate::{a, b}`.
fn refers_to_module(code: &str, module: &str) -> bool {
    ["crate::", "super::"]
        .into_iter()
        .flat_map(|prefix| code.split(prefix).skip(1))
        .any(|rest| {
            let end = if rest.starts_with('{') {
                rest.find(';')
            } else {
                rest.find(|c: char| !c.is_alphanumeric() && c != '_')
            };
            !text::lines_with_word(&rest[..end.unwrap_or(rest.len())], module).is_empty()
        })
}

#[test]
fn transports_do_not_use_each_other() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for file in repo::files_ending(&[".rs"])? {
        for (folder, other) in [
            ("node/server/src/grpc/", "http"),
            ("node/server/src/http/", "grpc"),
        ] {
            if file.path.starts_with(folder)
                && refers_to_module(&text::rust_code(&file.text), other)
            {
                violations.push(format!("{} uses {other}", file.path));
            }
        }
    }
    assert!(
        violations.is_empty(),
        "code that both transports need belongs outside their folders: {violations:?}"
    );
    Ok(())
}

#[test]
fn every_crate_inherits_the_workspace_lints() -> anyhow::Result<()> {
    let without_lints: Vec<_> = manifest::crates()?
        .into_iter()
        .filter(|package| {
            package
                .table
                .get("lints")
                .and_then(|lints| lints.get("workspace"))
                != Some(&toml::Value::Boolean(true))
        })
        .map(|package| package.dir)
        .collect();
    assert!(
        without_lints.is_empty(),
        "without `[lints] workspace = true`, unsafe code and unwrap are not flagged: {without_lints:?}"
    );
    Ok(())
}

#[test]
fn panics_unwind_in_every_profile() -> anyhow::Result<()> {
    let workspace = manifest::workspace()?;
    let profiles = workspace["profile"].as_table().into_iter().flatten();
    let aborting: Vec<_> = profiles
        .filter(|(_, profile)| profile.get("panic").and_then(|p| p.as_str()) == Some("abort"))
        .map(|(name, _)| name)
        .collect();
    assert!(
        aborting.is_empty(),
        "a driver's panic must reach its supervisor, not abort the node: {aborting:?}"
    );
    Ok(())
}

/// `(directory, identifiers that are forbidden there, reason)`. Comments and unit tests are exempt.
const FORBIDDEN_IDENTIFIERS: &[(&str, &[&str], &str)] = &[
    (
        "raft/machine/src/",
        &[
            "HashMap",
            "HashSet",
            "Instant",
            "SystemTime",
            "rand",
            "tokio",
            "thread",
            "println",
        ],
        "replicas must reach the same state from the same entries, so the state machine uses no clock, RNG, hash order or I/O",
    ),
    (
        "raft/alarm/src/",
        &[
            "HashMap",
            "HashSet",
            "Instant",
            "SystemTime",
            "rand",
            "tokio",
            "thread",
            "println",
        ],
        "it is part of the state machine, so the same rule applies",
    ),
    (
        "node/ownership/src/",
        &[
            "HashMap",
            "HashSet",
            "Instant",
            "SystemTime",
            "rand",
            "tokio",
            "thread",
        ],
        "ownership decisions are replayed exactly from a seed, so time and randomness are passed in as arguments",
    ),
    (
        "node/detect/src/",
        &[
            "HashMap",
            "HashSet",
            "Instant",
            "SystemTime",
            "rand",
            "tokio",
            "thread",
        ],
        "detection depends only on readings and time, which are passed in as arguments",
    ),
    (
        "tests/sim/src/",
        &[
            "HashMap",
            "HashSet",
            "Instant",
            "SystemTime",
            "tokio",
            "thread_rng",
        ],
        "a seed must give the same run in every process, so the simulation has its own clock and RNG",
    ),
    (
        "proto/expression/src/",
        &[
            "HashMap",
            "HashSet",
            "Instant",
            "SystemTime",
            "rand",
            "tokio",
            "thread",
            "println",
        ],
        "the state machine validates expressions, and every node must get the same result",
    ),
    (
        "proto/model/src/",
        &["HashMap", "Instant", "SystemTime", "tokio"],
        "the state machine uses the domain types",
    ),
    (
        "drivers/src/",
        &["lookup_host", "to_socket_addrs"],
        "a name server can hang, so use `labkeeper_host::resolver`",
    ),
    (
        "raft/",
        &["lookup_host", "to_socket_addrs"],
        "a name server can hang, so use `labkeeper_host::resolver`",
    ),
    (
        "node/field/",
        &["lookup_host", "to_socket_addrs"],
        "a name server can hang, so use `labkeeper_host::resolver`",
    ),
    (
        "node/gate/",
        &["lookup_host", "to_socket_addrs"],
        "a name server can hang, so use `labkeeper_host::resolver`",
    ),
    ("node/", &["openraft", "sled"], "only raft/ may use them"),
    (
        "drivers/src/",
        &["openraft", "axum", "tonic"],
        "drivers are independent of the cluster and serve no API",
    ),
    (
        "drivers/src/bus/",
        &[
            "modbus",
            "Modbus",
            "Register",
            "RegisterSource",
            "register",
            "RawData",
            "Span",
            "Table",
            "Source",
            "MqttSource",
        ],
        "a bus works with tag values, so that each protocol stays in one directory",
    ),
    (
        "drivers/src/bus/",
        &[
            "mqtt",
            "Mqtt",
            "BrokerAccess",
            "python",
            "Python",
            "PythonAccess",
        ],
        "a bus passes `ProtocolSettings` to its driver without reading them",
    ),
    (
        "drivers/src/driver.rs",
        &["modbus", "Register", "RawData", "Span"],
        "the driver interface is protocol-neutral",
    ),
    (
        "drivers/supervision/src/",
        &["labkeeper_model", "HashMap", "SystemTime"],
        "supervision is generic and deterministic",
    ),
];

#[test]
fn layers_do_not_use_forbidden_identifiers() -> anyhow::Result<()> {
    let mut violations = Vec::new();
    for file in repo::files_ending(&[".rs"])? {
        let code = text::rust_code(&file.text);
        for (dir, words, reason) in FORBIDDEN_IDENTIFIERS
            .iter()
            .filter(|(dir, ..)| file.path.starts_with(dir) && !file.path.contains("tests"))
        {
            for word in *words {
                let lines = text::lines_with_word(&code, word);
                violations.extend(
                    lines
                        .iter()
                        .map(|line| format!("{}:{line} uses {word} in {dir}: {reason}", file.path)),
                );
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    Ok(())
}
