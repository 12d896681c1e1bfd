use super::*;
use crate::client::fake::{FakeNode, unused_endpoint};
use labkeeper_api::error::ApiError;
use labkeeper_proto::v1;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;

const TIMEOUT: Duration = Duration::from_secs(20);

async fn get(client: &Client, retry: Retry) -> Result<usize, Failure> {
    let request = async |channel, _| {
        TagServiceClient::new(channel)
            .get_tags(v1::GetTagsRequest::default())
            .await
    };
    client
        .call(retry, request)
        .await
        .map(|response| response.into_inner().tags.len())
}

/// Creates a client without hedged requests, which a slow response on a busy host would otherwise
/// trigger.
fn client(endpoints: Vec<String>, timeout: Duration) -> Client {
    Client {
        hedge_delay: timeout,
        ..Client::with_endpoints(endpoints, timeout).expect("endpoints")
    }
}

fn serve_one_tag(fake: &FakeNode) {
    fake.on_get_tags(|_| {
        Ok(v1::GetTagsResponse {
            tags: vec![v1::TagReading::default()],
            ..Default::default()
        })
    });
}

#[tokio::test]
async fn unreachable_node_is_skipped_and_responding_node_is_preferred() {
    let fake = FakeNode::start().await;
    serve_one_tag(&fake);
    let client = client(vec![unused_endpoint().await, fake.endpoint()], TIMEOUT);
    assert_eq!(get(&client, Retry::AtMostOnce).await, Ok(1));
    assert_eq!(client.preferred.load(Ordering::Relaxed), 1);
    assert_eq!(get(&client, Retry::AtMostOnce).await, Ok(1));
}

#[tokio::test]
async fn frozen_nodes_delay_a_request_only_briefly() {
    for retry in [Retry::Idempotent, Retry::AtMostOnce] {
        let frozen = FakeNode::start().await;
        let also_frozen = FakeNode::start().await;
        let fake = FakeNode::start().await;
        frozen.freeze();
        also_frozen.freeze();
        serve_one_tag(&fake);
        let client = Client::with_endpoints(
            vec![frozen.endpoint(), also_frozen.endpoint(), fake.endpoint()],
            TIMEOUT,
        )
        .expect("endpoints");
        // The nodes have frozen since the last check of their readiness.
        *client.next_check() += TIMEOUT;
        let started = Instant::now();
        assert_eq!(get(&client, retry).await, Ok(1));
        assert!(
            started.elapsed() < TIMEOUT / 4,
            "{retry:?}: {:?}",
            started.elapsed()
        );
        assert_eq!(
            client.preferred.load(Ordering::Relaxed),
            2,
            "the responding node becomes the preferred one"
        );
        assert_eq!(
            (frozen.requests(), fake.requests()),
            (usize::from(retry == Retry::Idempotent), 1),
            "{retry:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_node_is_not_abandoned() {
    let slow = FakeNode::start().await;
    let dead = unused_endpoint().await;
    slow.on_get_tags(|_| {
        std::thread::sleep(3 * HEDGE_DELAY);
        Ok(v1::GetTagsResponse::default())
    });
    let client = Client::with_endpoints(vec![slow.endpoint(), dead], TIMEOUT).expect("endpoints");
    assert_eq!(
        (get(&client, Retry::Idempotent).await, slow.requests()),
        (Ok(0), 1)
    );
}

#[tokio::test]
async fn request_with_unknown_outcome_is_retried_only_if_idempotent() {
    let broken = FakeNode::start().await;
    let fake = FakeNode::start().await;
    broken.on_get_tags(|_| Err(Status::unavailable("broken pipe")));
    serve_one_tag(&fake);
    let client = client(vec![broken.endpoint(), fake.endpoint()], TIMEOUT);
    let failure = get(&client, Retry::AtMostOnce)
        .await
        .expect_err("an unknown outcome");
    assert_eq!(
        (failure.kind, failure.code(), fake.requests()),
        (FailureKind::InDoubt, Some(ErrorCode::CommitTimedOut), 0)
    );
    assert_eq!(get(&client, Retry::Idempotent).await, Ok(1));
}

#[tokio::test]
async fn request_is_retried_during_an_election() {
    let fake = FakeNode::start().await;
    let attempts = AtomicUsize::new(0);
    fake.on_get_tags(move |_| match attempts.fetch_add(1, Ordering::Relaxed) {
        0..3 => Err(ApiError::new(ErrorCode::NoLeader, "an election is under way").into()),
        _ => Ok(v1::GetTagsResponse::default()),
    });
    assert_eq!(
        get(&client(vec![fake.endpoint()], TIMEOUT), Retry::AtMostOnce).await,
        Ok(0)
    );
    assert_eq!(fake.requests(), 4);
}

#[tokio::test]
async fn final_error_is_not_retried() {
    let refusing = FakeNode::start().await;
    let other = FakeNode::start().await;
    refusing.on_get_tags(|_| Err(ApiError::new(ErrorCode::BadSelector, "no glob").into()));
    let failure = get(
        &client(vec![refusing.endpoint(), other.endpoint()], TIMEOUT),
        Retry::Idempotent,
    )
    .await
    .expect_err("an error");
    assert_eq!(
        (failure.code(), other.requests()),
        (Some(ErrorCode::BadSelector), 0)
    );
}

#[tokio::test]
async fn unreachable_nodes_fail_fast_and_are_all_listed() {
    let a = unused_endpoint().await;
    let b = unused_endpoint().await;
    let started = Instant::now();
    let failure = get(
        &client(vec![a.clone(), b.clone()], TIMEOUT),
        Retry::Idempotent,
    )
    .await
    .expect_err("no node is reachable");
    assert!(
        started.elapsed() < TIMEOUT / 2,
        "fails without waiting for the timeout"
    );
    let text = failure.error.message;
    assert!(
        text.contains(&format!("{a}: Connection refused"))
            && text.contains(&format!("{b}: Connection refused")),
        "{text}"
    );
}

#[tokio::test]
async fn uninitialized_node_does_not_hide_a_cluster_member() {
    let empty = FakeNode::start().await;
    let fake = FakeNode::start().await;
    empty.on_get_tags(|_| {
        Err(ApiError::new(ErrorCode::NotInitialised, "belongs to no cluster").into())
    });
    serve_one_tag(&fake);
    assert_eq!(
        get(
            &client(vec![empty.endpoint(), fake.endpoint()], TIMEOUT),
            Retry::AtMostOnce
        )
        .await,
        Ok(1)
    );
    let alone = get(
        &client(vec![empty.endpoint(), unused_endpoint().await], TIMEOUT),
        Retry::Idempotent,
    )
    .await
    .expect_err("an error");
    assert_eq!(
        alone.code(),
        Some(ErrorCode::NotInitialised),
        "a node's error takes precedence over a connection error"
    );
}

#[test]
fn endpoints_are_validated() {
    assert!(Client::with_endpoints(vec!["10.1.0.5".into()], TIMEOUT).is_err());
    assert!(Client::with_endpoints(vec![], TIMEOUT).is_err());
    assert!(
        client(vec!["a:1".into(), "b:1".into()], TIMEOUT)
            .single_endpoint()
            .is_err()
    );
    assert_eq!(
        client(vec!["a:1".into()], TIMEOUT).single_endpoint().ok(),
        Some("a:1")
    );
}

#[test]
fn timeout_keeps_the_earlier_error_and_the_doubt() {
    let earlier = Failure::new(FailureKind::Retryable, ErrorCode::NoLeader, "no quorum");
    let failure = Failure::timed_out("a:1").after(Some(&earlier), true);
    assert_eq!(
        (failure.kind, failure.code()),
        (FailureKind::InDoubt, Some(ErrorCode::NoLeader))
    );
    assert_eq!(
        Failure::timed_out("a:1").after(Some(&failure), true),
        failure
    );
    let unreachable = Failure::unreachable("a:1", "no connection");
    assert_eq!(unreachable.clone().after(Some(&earlier), true), earlier);
    assert_eq!(
        unreachable.clone().after(Some(&earlier), false),
        unreachable,
        "the node has stopped"
    );
}

#[tokio::test]
async fn node_without_a_quorum_is_used_only_if_no_other_is_ready() {
    let cut_off = FakeNode::start().await;
    let other = FakeNode::start().await;
    serve_one_tag(&cut_off);
    serve_one_tag(&other);
    let new_client = || client(vec![cut_off.endpoint(), other.endpoint()], TIMEOUT);

    cut_off.lose_quorum();
    assert_eq!(get(&new_client(), Retry::Idempotent).await, Ok(1));
    assert_eq!(cut_off.requests(), 0);

    other.lose_quorum();
    assert_eq!(get(&new_client(), Retry::Idempotent).await, Ok(1));
    assert_eq!(cut_off.requests(), 1);
}
