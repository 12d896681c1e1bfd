use super::*;
use crate::client::fake::{FakeNode, unused_endpoint};
use crate::client::identity::whoami;
use labkeeper_api::error::ApiError;
use labkeeper_model::{ErrorCode, Value};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

fn request() -> v1::SetSetpointRequest {
    v1::SetSetpointRequest {
        id: "018f3e1c-7a2b-7c3d-8e4f-0123456789ab".into(),
        tag: "cryo/chiller-1/temperature_setpoint".into(),
        value: Some((&Value::F64(12.5)).into()),
        ..v1::SetSetpointRequest::default()
    }
}

fn command(state: CommandState) -> v1::Command {
    let v1::SetSetpointRequest { id, tag, value, .. } = request();
    let state = v1::CommandState::from(state).into();
    v1::Command {
        id,
        tag,
        value,
        state,
        revision: 3,
        log_index: 17,
        ..v1::Command::default()
    }
}

async fn send_setpoint(
    endpoints: Vec<String>,
    timeout: Duration,
    level: WaitLevel,
) -> CommandOutcome {
    let mut client = Client::with_endpoints(endpoints, timeout).expect("endpoints");
    // Disable hedged requests: these tests count requests, and a busy host may respond slowly.
    client.hedge_delay = timeout;
    send(&client, &request(), level).await.expect("an outcome")
}

#[tokio::test]
async fn outcome_json_keys_are_stable() {
    let fake = FakeNode::start().await;
    fake.on_set_setpoint(|_| {
        Ok(v1::SetSetpointResponse {
            ramp_writes: None,
            command: Some(command(CommandState::Committed)),
        })
    });
    let outcome = send_setpoint(vec![fake.endpoint()], TIMEOUT, WaitLevel::Committed).await;
    assert_eq!(outcome.wait_error, None);
    assert_eq!(
        serde_json::to_string(&outcome.json).expect("JSON"),
        r#"{"id":"018f3e1c-7a2b-7c3d-8e4f-0123456789ab","tag":"cryo/chiller-1/temperature_setpoint","value":12.5,"revision":3,"state":"committed","error":null,"log_index":17}"#
    );
    assert_eq!(
        outcome.to_string(),
        "cryo/chiller-1/temperature_setpoint = 12.5: committed (revision 3, log index 17, id 018f3e1c-7a2b-7c3d-8e4f-0123456789ab)"
    );
}

#[tokio::test]
async fn command_is_retried_with_the_same_id_until_the_wait_level() {
    let failing = FakeNode::start().await;
    let fake = FakeNode::start().await;
    let ids = Arc::new(parking_lot::Mutex::new(BTreeSet::new()));
    let ids_at_failing = ids.clone();
    let ids_at_healthy = ids.clone();
    let attempts = AtomicUsize::new(0);
    failing.on_set_setpoint(move |request| {
        ids_at_failing.lock().insert(request.id);
        Err(tonic::Status::unavailable("the connection broke"))
    });
    fake.on_set_setpoint(move |request| {
        ids_at_healthy.lock().insert(request.id);
        let state = if attempts.fetch_add(1, Ordering::Relaxed) == 0 {
            CommandState::Dispatched
        } else {
            CommandState::Verified
        };
        Ok(v1::SetSetpointResponse {
            ramp_writes: None,
            command: Some(command(state)),
        })
    });
    let outcome = send_setpoint(
        vec![failing.endpoint(), fake.endpoint()],
        TIMEOUT,
        WaitLevel::Verified,
    )
    .await;
    assert_eq!(
        (outcome.wait_error, outcome.json.state),
        (None, Some("verified"))
    );
    assert_eq!(
        (failing.requests(), fake.requests(), ids.lock().len()),
        (1, 2, 1),
        "every attempt uses the same id"
    );
}

#[tokio::test]
async fn wait_ends_when_a_command_without_a_readback_is_written() {
    let fake = FakeNode::start().await;
    fake.on_set_setpoint(|_| {
        Ok(v1::SetSetpointResponse {
            ramp_writes: None,
            command: Some(v1::Command {
                ends_when_written: true,
                ..command(CommandState::Written)
            }),
        })
    });

    let outcome = send_setpoint(vec![fake.endpoint()], TIMEOUT, WaitLevel::Verified).await;
    assert_eq!(
        (outcome.wait_error, outcome.json.state),
        (None, Some("written"))
    );
    assert_eq!(fake.requests(), 1);
}

#[tokio::test]
async fn rejection_code_appears_in_json_and_in_the_error() {
    let fake = FakeNode::start().await;
    let error = v1::Error {
        code: "LAB3004".into(),
        message: "NaN".into(),
        remedy: "Give a finite number.".into(),
    };
    fake.on_set_setpoint(move |_| {
        Ok(v1::SetSetpointResponse {
            ramp_writes: None,
            command: Some(v1::Command {
                error: Some(error.clone()),
                ..command(CommandState::Rejected)
            }),
        })
    });
    let outcome = send_setpoint(vec![fake.endpoint()], TIMEOUT, WaitLevel::Committed).await;
    assert_eq!(outcome.wait_error.expect("a wait error").code, "LAB3004");
    assert_eq!(
        (
            outcome.json.state,
            outcome.json.error.expect("an error").code.as_str()
        ),
        (Some("rejected"), "LAB3004")
    );
}

#[tokio::test]
async fn wait_timeout_is_an_error_and_reports_the_last_state() {
    let fake = FakeNode::start().await;
    fake.on_set_setpoint(|_| {
        Ok(v1::SetSetpointResponse {
            ramp_writes: None,
            command: Some(command(CommandState::Committed)),
        })
    });
    let outcome = send_setpoint(
        vec![fake.endpoint()],
        Duration::from_millis(700),
        WaitLevel::Written,
    )
    .await;
    assert_eq!(outcome.json.state, Some("committed"));
    assert_eq!(outcome.wait_error.expect("a wait error").code, "LAB3018");
    assert!(
        fake.requests() <= 6,
        "polling is rate-limited even if the node responds at once: {}",
        fake.requests()
    );
}

#[tokio::test]
async fn superseded_command_still_counts_as_committed() {
    let fake = FakeNode::start().await;
    let error = v1::Error {
        code: "LAB3010".into(),
        ..v1::Error::default()
    };
    let steps = vec![v1::CommandStep {
        state: v1::CommandState::Committed.into(),
        time_unix_ns: 1,
    }];
    let superseded = v1::Command {
        error: Some(error),
        steps,
        ..command(CommandState::Superseded)
    };
    fake.on_set_setpoint(move |_| {
        Ok(v1::SetSetpointResponse {
            ramp_writes: None,
            command: Some(superseded.clone()),
        })
    });
    let outcome = send_setpoint(vec![fake.endpoint()], TIMEOUT, WaitLevel::Committed).await;
    assert_eq!(
        (
            outcome.wait_error,
            outcome.json.error.map(|error| error.code)
        ),
        (None, Some("LAB3010".into()))
    );
    let outcome = send_setpoint(vec![fake.endpoint()], TIMEOUT, WaitLevel::Written).await;
    assert_eq!(outcome.wait_error.expect("a wait error").code, "LAB3010");
}

#[tokio::test]
async fn unsent_command_has_no_state_and_timed_out_one_is_unknown() {
    let outcome = send_setpoint(vec![unused_endpoint().await], TIMEOUT, WaitLevel::Committed).await;
    assert_eq!(
        (
            outcome.json.state,
            outcome.wait_error.expect("a wait error").code.as_str()
        ),
        (None, "LAB4009")
    );
    let frozen = FakeNode::start().await;
    frozen.freeze();
    let outcome = send_setpoint(
        vec![frozen.endpoint()],
        Duration::from_millis(300),
        WaitLevel::Committed,
    )
    .await;
    assert_eq!(
        (
            outcome.json.state,
            outcome.wait_error.expect("a wait error").code.as_str()
        ),
        (Some("unknown"), "LAB4008")
    );
}

#[tokio::test]
async fn only_a_commit_timeout_advises_a_retry_with_the_same_id() {
    for (code, is_advised) in [
        (ErrorCode::CommitTimedOut, true),
        (ErrorCode::OutOfLimits, false),
    ] {
        let fake = FakeNode::start().await;
        fake.on_set_setpoint(move |_| Err(ApiError::new(code, "x").into()));
        // A commit timeout is retried until the client's own timeout.
        let timeout = if is_advised {
            Duration::from_secs(1)
        } else {
            TIMEOUT
        };
        let client = Client::with_endpoints(vec![fake.endpoint()], timeout).expect("an endpoint");
        let outcome = send(&client, &request(), WaitLevel::Committed)
            .await
            .expect("an outcome")
            .with_retry_advice(&client)
            .await;
        let error = outcome.wait_error.expect("a wait error");
        assert_eq!(
            error
                .remedy
                .contains("`--id 018f3e1c-7a2b-7c3d-8e4f-0123456789ab`"),
            is_advised,
            "{error:?}"
        );
        assert_eq!(
            outcome.json.error,
            Some(crate::error::ErrorJson::from(error))
        );
    }
}

#[tokio::test]
async fn malformed_request_is_reported_as_rejected() {
    let fake = FakeNode::start().await;
    fake.on_set_setpoint(|_| {
        Err(ApiError::new(ErrorCode::BadCommandId, "id: \"x\" is not a UUID").into())
    });
    let outcome = send_setpoint(vec![fake.endpoint()], TIMEOUT, WaitLevel::Committed).await;
    assert_eq!(
        (
            outcome.json.state,
            outcome.wait_error.expect("a wait error").code.as_str()
        ),
        (Some("rejected"), "LAB3013")
    );
}

#[test]
fn default_actor_has_a_user_and_a_host() {
    assert!(
        whoami().split('@').all(|part| !part.is_empty()),
        "{}",
        whoami()
    );
}

#[test]
fn only_a_long_ramp_gets_a_note_about_its_writes() {
    assert_eq!(describe_wear(1_000), None);

    let text = describe_wear(6_480).expect("a note");
    assert!(text.contains("6480 writes") && text.contains("ramp_interval"));
}
