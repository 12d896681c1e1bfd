//! `labkeeper notify`: shows the delivery status of alarm notifications, and sends test
//! notifications.

use crate::client::{Channel, Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::terminal;
use crate::output::value;
use crate::output::{JsonLayout, row};
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::notice_service_client::NoticeServiceClient;
use serde::Serialize;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Response;

/// How long to wait for a test notification. In the first attempt, each node takes at most 30 s,
/// and at most 10 s if it cannot connect.
const TEST_TIMEOUT: Duration = Duration::from_secs(100);
/// How often to poll the outbox during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Show and test the delivery of alarm notifications
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct NotifyArgs {
    #[command(subcommand)]
    command: Option<NotifyCommand>,
    #[command(flatten)]
    list: LsArgs,
}

#[derive(Debug, clap::Subcommand)]
enum NotifyCommand {
    /// List the routes with their delivery status, and the pending and abandoned notifications
    Ls(LsArgs),
    /// Send a test notification through a route, ignoring its filters, and wait for the first
    /// delivery attempt
    Test(TestArgs),
}

#[derive(Debug, clap::Args)]
struct LsArgs {
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
struct TestArgs {
    /// Name of the route
    route: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// A notification route as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct RouteJson {
    name: String,
    webhook: bool,
    email: Vec<String>,
    waiting: u32,
    told: u64,
    /// Null before the first delivery.
    told_at: Option<String>,
    given_up: u64,
    /// Null while deliveries succeed.
    failing: Option<String>,
    /// The recipients that the mail server rejects, and the reason. Omitted if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    refused: Option<String>,
}

/// A notification as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct NotificationJson {
    number: u64,
    key: String,
    route: String,
    alarm: String,
    occurrence: u64,
    transition: String,
    state: String,
    priority: String,
    segment: Option<String>,
    text: String,
    at: String,
    attempts: u32,
    /// The time of the next attempt. Null if delivery was abandoned.
    next: Option<String>,
    /// Null before the first attempt.
    error: Option<String>,
}

impl From<v1::NoticeRoute> for RouteJson {
    fn from(route: v1::NoticeRoute) -> Self {
        Self {
            name: route.name,
            webhook: route.webhook,
            email: route.email,
            waiting: route.waiting,
            told: route.told,
            told_at: time(route.told_unix_ms),
            given_up: route.given_up,
            failing: non_empty(route.failing),
            refused: non_empty(route.refused),
        }
    }
}

impl From<v1::Notice> for NotificationJson {
    fn from(notification: v1::Notice) -> Self {
        Self {
            number: notification.number,
            key: notification.key,
            route: notification.route,
            alarm: notification.alarm,
            occurrence: notification.occurrence,
            transition: notification.transition,
            state: notification.state,
            priority: notification.priority,
            segment: non_empty(notification.segment),
            text: notification.text,
            at: value::time(Timestamp::from_millis(notification.at_unix_ms)),
            attempts: notification.attempts,
            next: time(notification.next_unix_ms),
            error: non_empty(notification.error),
        }
    }
}

fn time(unix_ms: i64) -> Option<String> {
    (unix_ms != 0).then(|| value::time(Timestamp::from_millis(unix_ms)))
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

impl RouteJson {
    fn cells(&self) -> Vec<String> {
        let to = self
            .webhook
            .then(|| "webhook".to_owned())
            .into_iter()
            .chain(self.email.iter().cloned());
        let to = to.collect::<Vec<_>>().join(", ");
        let waiting = self.waiting.to_string();
        let sent = self.told.to_string();
        let given_up = self.given_up.to_string();
        let failing = self
            .failing
            .as_deref()
            .or(self.refused.as_deref())
            .unwrap_or("-");

        row([
            &self.name,
            &to,
            &waiting,
            &sent,
            &terminal::time(self.told_at.as_deref().unwrap_or("-")),
            &given_up,
            failing,
        ])
    }
}

impl NotificationJson {
    fn cells(&self) -> Vec<String> {
        let number = self.number.to_string();
        let attempts = self.attempts.to_string();
        let next = terminal::time(self.next.as_deref().unwrap_or("abandoned"));
        let error = self.error.as_deref().unwrap_or("-");
        row([
            &number,
            &self.route,
            &self.transition,
            &self.alarm,
            &attempts,
            &next,
            error,
        ])
    }
}

/// Runs the command.
///
/// # Errors
/// Fails if the cluster rejects the request, no node responds, or a test notification is not
/// delivered.
pub(crate) async fn run(args: NotifyArgs) -> Result<(), CliError> {
    match args.command {
        None => list(&args.list).await,
        Some(NotifyCommand::Ls(args)) => list(&args).await,
        Some(NotifyCommand::Test(args)) => test(&args).await,
    }
}

async fn list(args: &LsArgs) -> Result<(), CliError> {
    let response = fetch(&Client::new(&args.client)?).await?;
    let routes: Vec<RouteJson> = response.routes.into_iter().map(Into::into).collect();
    let waiting: Vec<NotificationJson> = response.waiting.into_iter().map(Into::into).collect();
    let given_up: Vec<NotificationJson> = response.given_up.into_iter().map(Into::into).collect();

    let output = args.client.output();
    if output.json {
        let all = serde_json::json!({ "routes": routes, "waiting": waiting, "given_up": given_up });
        return output.json(&all, JsonLayout::Document);
    }
    if routes.is_empty() {
        return output.line("the site has no notification routes");
    }

    let header = row([
        "ROUTE",
        "TO",
        "WAITING",
        "SENT",
        "LAST",
        "ABANDONED",
        "FAILING",
    ]);
    output.table(
        &std::iter::once(header)
            .chain(routes.iter().map(RouteJson::cells))
            .collect::<Vec<_>>(),
    )?;

    if waiting.is_empty() && given_up.is_empty() {
        return Ok(());
    }
    output.line("")?;
    let header = row([
        "NUMBER",
        "ROUTE",
        "TRANSITION",
        "ALARM",
        "FAILED",
        "NEXT",
        "ERROR",
    ]);
    output.table(
        &std::iter::once(header)
            .chain(waiting.iter().chain(&given_up).map(NotificationJson::cells))
            .collect::<Vec<_>>(),
    )
}

/// Returns the delivery status of all routes.
pub(crate) async fn fetch(client: &Client) -> Result<v1::ListNoticesResponse, CliError> {
    let call = async |channel, _| {
        service(channel)
            .list_notices(v1::ListNoticesRequest {})
            .await
            .map(Response::into_inner)
    };
    Ok(client.call(Retry::Idempotent, call).await?)
}

/// Puts a test notification into the outbox, and polls until it is delivered or an attempt fails.
async fn test(args: &TestArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let actor = args.client.actor();
    let request = v1::TestNoticeRouteRequest {
        route: args.route.clone(),
        actor,
        reason: args.reason.clone(),
    };
    let call = async |channel, _| {
        service(channel)
            .test_notice_route(request.clone())
            .await
            .map(Response::into_inner)
    };
    let key = client.call(Retry::AtMostOnce, call).await?.key;

    let started = clock::now();
    let deadline = Instant::now() + TEST_TIMEOUT;
    while Instant::now() < deadline {
        let response = fetch(&client).await?;
        let pending = response
            .waiting
            .iter()
            .chain(&response.given_up)
            .find(|notification| notification.key == key);

        match pending {
            None => {
                let output = args.client.output();
                let sent = format!(
                    "{} accepted the message within {}: {key}",
                    args.route,
                    value::age(started, clock::now())
                );
                let route = response
                    .routes
                    .iter()
                    .find(|route| route.name == args.route && route.webhook);
                let body = route.and_then(|route| non_empty(route.test_response.clone()));

                return if output.json {
                    output.json(
                        &serde_json::json!({ "key": key, "told": true, "response": body }),
                        JsonLayout::Document,
                    )
                } else {
                    output.line(sent)?;
                    body.map_or(Ok(()), |body| {
                        output.line(format!("the webhook responded: {body}"))
                    })
                };
            }
            Some(notification) if !notification.error.is_empty() => {
                return Err(delivery_error(&args.route, &notification.error));
            }
            Some(_) => sleep(POLL_INTERVAL).await,
        }
    }

    Err(delivery_error(
        &args.route,
        "no delivery attempt has finished; check that there is a leader",
    ))
}

fn delivery_error(route: &str, reason: &str) -> CliError {
    CliError::failed(ErrorCode::NobodyTold, format!("route {route}: {reason}"))
}

fn service(channel: Channel) -> NoticeServiceClient<Channel> {
    NoticeServiceClient::new(channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable_and_absent_values_are_null() {
        let notification = v1::Notice {
            number: 7,
            key: "a/b/c#1#RAISED#ops#9".into(),
            route: "ops".into(),
            alarm: "a/b/c".into(),
            occurrence: 1,
            transition: "RAISED".into(),
            state: "unacknowledged".into(),
            priority: "high".into(),
            at_unix_ms: 1_000,
            attempts: 2,
            next_unix_ms: 2_000,
            error: "no answer".into(),
            ..v1::Notice::default()
        };
        let json = NotificationJson::from(notification);
        let expected = serde_json::json!({
            "number": 7, "key": "a/b/c#1#RAISED#ops#9", "route": "ops", "alarm": "a/b/c", "occurrence": 1, "transition": "RAISED",
            "state": "unacknowledged", "priority": "high", "segment": null, "text": "", "at": "1970-01-01T00:00:01Z", "attempts": 2,
            "next": "1970-01-01T00:00:02Z", "error": "no answer"
        });
        assert_eq!(serde_json::to_value(&json).expect("JSON"), expected);
        assert_eq!(
            json.cells(),
            [
                "7",
                "ops",
                "RAISED",
                "a/b/c",
                "2",
                "1970-01-01T00:00:02Z",
                "no answer"
            ]
        );
        let route = v1::NoticeRoute {
            name: "ops".into(),
            webhook: true,
            email: vec!["ann@lab.org".into()],
            ..v1::NoticeRoute::default()
        };
        let json = RouteJson::from(route);
        let expected = serde_json::json!({
            "name": "ops", "webhook": true, "email": ["ann@lab.org"], "waiting": 0, "told": 0, "told_at": null, "given_up": 0, "failing": null
        });
        assert_eq!(serde_json::to_value(&json).expect("JSON"), expected);
        assert_eq!(
            json.cells(),
            ["ops", "webhook, ann@lab.org", "0", "0", "-", "0", "-"]
        );
    }
}
