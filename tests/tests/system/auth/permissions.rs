//! Tries every call and route as every kind of caller. The node must enforce exactly the
//! permissions in `proto/rights.json`, which the web UI also reads.

use super::*;
use labkeeper_proto::Call;
use labkeeper_proto::v1::device_service_client::DeviceServiceClient;
use labkeeper_tests::{Cluster, Setup};

/// Makes a gRPC call without a request message, and returns its error code. The call has no effect,
/// whether or not it is authorized.
async fn try_call(client: &Client, path: &'static str) -> anyhow::Result<Option<ErrorCode>> {
    let mut grpc = tonic::client::Grpc::new(client.channel());
    grpc.ready().await?;
    let empty_request = tonic::Request::new(futures::stream::empty());
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    match grpc.streaming(empty_request, path.parse()?, codec).await {
        // Calls between nodes carry the error code in the status message.
        Err(status) if status.message().starts_with("LAB") => Ok(status
            .message()
            .split(':')
            .next()
            .and_then(parse_error_code)),
        Err(status)
            if lab_code(&status).is_empty() && status.message() != "Missing request message." =>
        {
            bail!("{path}: {status}")
        }
        response => Ok(grpc_error_code(response)),
    }
}

/// Like [`try_call`], for an HTTP route. It sends a malformed body.
async fn try_route(
    client: &Client,
    token: Option<&str>,
    method: &str,
    path: &str,
) -> anyhow::Result<Option<ErrorCode>> {
    if path.ends_with("/live") {
        return next_refusal(&mut open_live_socket(client, token).await?).await;
    }
    let response = client
        .request(method, path, &[], if method == "POST" { "{" } else { "" })
        .await?;
    ensure!(
        matches!(response.status, 200 | 400 | 401 | 403),
        "{method} {path}: {response:?}"
    );
    Ok(http_error_code(&response).filter(|_| response.status > 400))
}

#[tokio::test]
async fn every_call_and_route_enforces_the_permission_table() -> anyhow::Result<()> {
    let cluster = Cluster::start_with_auth(1).await?;
    let table = permission_table()?;
    let admin = &cluster.nodes[0].client;
    let revoked = cluster.create_token("ended", &["admin"]).await?;
    expect_ok(post(admin, "tokens/revoke", json!({ "tokenId": revoked.id })).await?)?;
    let mut callers = vec![
        (None, Err(ErrorCode::ProofNeeded)),
        (Some(revoked.secret), Err(ErrorCode::TokenEnded)),
    ];
    callers.push((
        Some(format!("lk_pat_{}", "0".repeat(64))),
        Err(ErrorCode::BadToken),
    ));
    for (n, grant) in table
        .roles
        .keys()
        .map(String::as_str)
        .chain(["engineer@segment/furnace"])
        .enumerate()
    {
        callers.push((
            Some(
                cluster
                    .create_token(&format!("caller-{n}"), &[grant])
                    .await?
                    .secret,
            ),
            Ok(grant),
        ));
    }
    let web = Client::new(
        cluster.nodes[0].grpc.address(),
        cluster.nodes[0].grpc.address(),
    )?
    .with_ca(&cluster.ca()?)?;
    for (token, caller) in &callers {
        let client = token
            .as_ref()
            .map_or_else(|| admin.without_token(), |token| admin.with_token(token));
        for &call in Call::ALL {
            let row = table.calls.get(call.name()).context(call.name())?;
            let expected = match (row.needs.as_str(), caller) {
                // These calls are open to unauthenticated clients, and decide themselves what to
                // reveal.
                _ if matches!(
                    call,
                    Call::Admit | Call::FetchKeys | Call::GetNodeState | Call::CompareSites
                ) =>
                {
                    None
                }
                ("node", _) => Some(ErrorCode::MembersOnly),
                ("nothing", _) => caller
                    .err()
                    .filter(|_| call == Call::WhoAmI && token.is_some()),
                (_, Err(code)) => Some(*code),
                ("name", Ok(_)) => None,
                (_, Ok(grant)) => {
                    let (role, scope) = grant.split_once('@').unwrap_or((grant, ""));
                    let is_allowed = table.roles[role].contains(&row.needs)
                        && (scope.is_empty() || row.on != "site");
                    (!is_allowed).then_some(ErrorCode::Forbidden)
                }
            };
            assert_eq!(
                try_call(&client, call.path()).await?,
                expected,
                "{call:?} by {caller:?}"
            );
            for (method, path) in row.routes() {
                assert_eq!(
                    try_route(&client, token.as_deref(), method, path).await?,
                    expected,
                    "{method} {path} by {caller:?}"
                );
            }
        }
        assert_eq!(
            try_call(
                &client,
                "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
            )
            .await?,
            caller.err()
        );
        assert_eq!(
            try_call(&client, "/grpc.health.v1.Health/Check").await?,
            None
        );
        let over_http1 = token
            .as_ref()
            .map_or_else(|| web.without_token(), |token| web.with_token(token));
        let response = over_http1
            .request(
                "POST",
                Call::GetTags.path(),
                &[("content-type", "application/grpc-web")],
                "\0\0\0\0\0",
            )
            .await?;
        let is_shown = response.body.contains("bank-cryo");
        let is_refused = response.header("grpc-status") == "16";
        assert_eq!(
            (is_shown, is_refused),
            (caller.is_ok(), caller.is_err()),
            "gRPC-Web by {caller:?}"
        );
        for path in ["/healthz", "/readyz", "/", "/ca.crt"] {
            assert_eq!(client.get(path).await?.0, 200, "{path} by {caller:?}");
        }
    }
    cluster.finish()
}

/// Returns a request body for `call` that targets something in `cryo`. `command` is an earlier
/// command in that segment.
fn targeted_request(call: &str, command: &Value) -> anyhow::Result<String> {
    let id = uuid::Uuid::now_v7().to_string();
    let now = jiff::Timestamp::now().as_millisecond();
    let request = match call {
        "IngestHistory" => return Ok(format!("time,{TAG}\n{},8\n", now - 60_000)),
        "RemoveImportedHistory" => json!({ "periods": [{ "tag": TAG, "toUnixMs": now }] }),
        "SetSetpoint" | "RunAction" | "SelectTag" | "CountersignSelection" => {
            json!({ "id": id, "tag": TAG, "value": { "unsigned": 7 } })
        }
        "SetAndMeasure" => {
            json!({ "setpoints": [{ "id": id, "tag": TAG, "value": { "unsigned": 7 } }], "waitMsMax": 1 })
        }
        "DeselectTag" | "ConfirmHold" => json!({ "id": id, "tag": TAG }),
        "AppendRun" => json!({ "device": "pump" }),
        "StartRun" | "SetQueuePaused" => json!({ "program": "pump" }),
        "StopRun" | "EditRun" | "ReportRun" => json!({ "id": 1 }),
        "AppendRunRows" | "PutRunDocument" => json!({ "run": 1 }),
        "DeleteRuns" => json!({ "ids": [1] }),
        "ResumeWork" | "EndWork" => json!({ "name": "program/pump" }),
        "AddNote" | "EditNote" => json!({ "content": { "text": "refilled", "about": [TAG] } }),
        "StartRestore" => {
            json!({ "id": id, "name": "night", "rows": [{ "tag": TAG, "value": { "unsigned": 7 } }] })
        }
        "CancelCommand" => json!({ "id": command["id"] }),
        "SteerRamp" => json!({ "tag": TAG, "how": "RAMP_STEER_RESUME" }),
        _ if call.contains("Alarm") => json!({ "alarm": ALARM }),
        _ if call.contains("Control") => json!({ "scope": "device/pump" }),
        _ if call.contains("Interlock") => json!({ "interlock": "guard" }),
        _ => bail!("{call} has a target: add a request for it here"),
    };
    Ok(request.to_string())
}

#[tokio::test]
async fn grant_applies_only_in_its_scope_and_audit_is_filtered_by_scope() -> anyhow::Result<()> {
    let cluster = Setup::new(1, lab()?).with_auth().start().await?;
    let admin = &cluster.nodes[0].client;
    let token = cluster
        .create_token("here", &["engineer@segment/cryo"])
        .await?;
    let in_scope = admin.with_token(&token.secret);
    let out_of_scope = admin.with_token(
        &cluster
            .create_token("there", &["engineer@segment/furnace"])
            .await?
            .secret,
    );
    let command = setpoint_body(TAG, 5);
    expect_ok(post(&in_scope, "commands", command.clone()).await?)?;
    expect_ok(post(&in_scope, "runs/start", json!({ "segment": "cryo" })).await?)?;
    for (call, row) in permission_table()?
        .calls
        .iter()
        .filter(|(_, row)| row.on == "target")
    {
        // Screens and presets belong to no area, so an operator of any area may change them, and
        // may stop a restore like a ramp.
        if [
            "SaveScreen",
            "SaveDocument",
            "DeleteDocument",
            "SavePreset",
            "CancelRestore",
        ]
        .contains(&call.as_str())
        {
            continue;
        }
        for (client, is_refused) in [(&out_of_scope, true), (&in_scope, false)] {
            let error_code = if let Some((method, path)) = row.routes().next() {
                http_error_code(
                    &client
                        .request(method, path, &[], targeted_request(call, &command)?)
                        .await?,
                )
            } else {
                ensure!(
                    call == "ProbeDevice",
                    "{call} has a target: add a request for it here"
                );
                let site = expect_ok(get(admin, "site").await?)?;
                let probe = v1::ProbeDeviceRequest {
                    address: site["site"]["devices"]["pump"]["address"]
                        .as_str()
                        .context("an address")?
                        .into(),
                    question: "holding:0+1".into(),
                    ..Default::default()
                };
                let mut devices = DeviceServiceClient::new(client.channel());
                let unconfigured = v1::ProbeDeviceRequest {
                    unit: Some(99),
                    ..probe.clone()
                };
                assert_eq!(
                    grpc_error_code(devices.probe_device(unconfigured).await),
                    Some(ErrorCode::Forbidden)
                );
                grpc_error_code(devices.probe_device(probe).await)
            };
            assert_eq!(
                error_code == Some(ErrorCode::Forbidden),
                is_refused,
                "{call}: {error_code:?}"
            );
        }
    }

    wait_for_audit_entry(admin, |entry| {
        entry.actor == "token:here"
            && entry.detail == "ProbeDevice"
            && entry.target == "device/pump"
    })
    .await?;
    let command_entry =
        wait_for_audit_entry(admin, |entry| entry.command_id == command["id"]).await?;
    assert_eq!(
        [command_entry.actor, command_entry.proof, command_entry.from],
        [
            "token:here".to_owned(),
            format!("token {}", token.id),
            "127.0.0.1".to_owned()
        ]
    );
    wait_for_audit_entry(admin, |entry| {
        entry.actor == "token:there"
            && parse_error_code(&entry.refused) == Some(ErrorCode::Forbidden)
    })
    .await?;
    expect_ok(
        post(
            admin,
            "commands",
            setpoint_body("furnace/bank-furnace/s00", 1),
        )
        .await?,
    )?;
    let is_public =
        |entry: &v1::AuditEntry| ["ownership", "takeover"].contains(&entry.action.as_str());
    let filtered = audit(&out_of_scope).await?;
    let other_targets: Vec<_> = filtered
        .entries
        .iter()
        .filter(|entry| entry.actor != "token:there" && !is_public(entry))
        .map(|entry| &entry.target)
        .collect();
    ensure!(
        filtered.partial
            && !other_targets.is_empty()
            && other_targets
                .iter()
                .all(|target| target.contains("furnace")),
        "{other_targets:?}"
    );
    let viewer = cluster.create_token("viewer", &["viewer"]).await?.secret;
    ensure!(
        audit(&admin.with_token(&viewer))
            .await?
            .entries
            .iter()
            .all(is_public)
    );
    let mut socket = open_live_socket(admin, Some(&viewer)).await?;
    loop {
        if let Kind::Audit(update) = next_message(&mut socket).await? {
            ensure!(
                !update.entries.is_empty() && update.entries.iter().all(is_public),
                "{update:?}"
            );
            return cluster.finish();
        }
    }
}
