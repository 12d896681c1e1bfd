//! Script commands for notifications.
//!
//! ```text
//! refused ROUTE because="ann: 550"   posted NUMBER
//! sent 1 2 3                         failed NUMBER ATTEMPT because="no answer"          test ROUTE by=ann because=..
//! ```

use super::arguments::ScriptArgs;
use super::print::seconds;
use super::{alarms, site_config};
use labkeeper_machine::notifications::{PendingNotification, RouteStats};
use labkeeper_machine::{LogCommand, Machine, NotificationCommand, Operation, RequestOrigin};
use labkeeper_model::Name;
use labkeeper_model::site::{Hours, RouteSpec, Webhook};

/// Parses a notification command. Returns `None` if `args` is another kind of command.
pub(crate) fn command(args: &ScriptArgs) -> Result<Option<LogCommand>, String> {
    let number = |text: &str| text.parse::<u64>().map_err(|error| error.to_string());
    let text = |key: &str| args.key(key).unwrap_or("").to_owned();
    Ok(Some(match args.arg(0)? {
        "sent" => LogCommand::Notification(NotificationCommand::Sent {
            numbers: args.positional[1..]
                .iter()
                .map(|word| number(word))
                .collect::<Result<_, _>>()?,
        }),
        "failed" => {
            let attempt =
                u32::try_from(number(args.arg(2)?)?).map_err(|error| error.to_string())?;
            LogCommand::Notification(NotificationCommand::Failed {
                number: number(args.arg(1)?)?,
                attempt,
                error: text("because"),
            })
        }
        "posted" => LogCommand::Notification(NotificationCommand::Posted {
            number: number(args.arg(1)?)?,
        }),
        "refused" => LogCommand::Notification(NotificationCommand::RecipientsRefused {
            route: site_config::name(args.arg(1)?)?,
            error: text("because"),
        }),
        "test" => Operation::TestRoute {
            route: site_config::name(args.arg(1)?)?,
        }
        .into_command(RequestOrigin::new(text("by"), text("because"))),
        _ => return Ok(None),
    }))
}

/// Parses `route NAME min=high segments=cryo,hall hours=1080-360 resolved=yes`. `hours` is given in
/// minutes since midnight.
pub(crate) fn route(args: &ScriptArgs) -> Result<RouteSpec, String> {
    let minute = |text: &str| text.parse::<u16>().map_err(|error| error.to_string());
    let hours = args
        .key("hours")
        .map(|text| text.split_once('-').ok_or("hours are written 1080-360"))
        .transpose()?;
    Ok(RouteSpec {
        webhook: Some(match args.key("secret") {
            Some(secret) => Webhook::Secret(site_config::name(secret)?),
            None => args.key("url").unwrap_or("http://pager.lab/").into(),
        }),
        min_priority: alarms::parse_priority(args.key("min").unwrap_or("low"))?,
        segments: args.key("segments").map_or(Ok(vec![]), |text| {
            text.split(',').map(site_config::name).collect()
        })?,
        hours: hours
            .map(|(from, until)| Ok::<_, String>(Hours::daily(minute(from)?, minute(until)?)))
            .transpose()?,
        resolved: args.key("resolved").is_some(),
        ..RouteSpec::default()
    })
}

/// Returns a line for each pending notification, and then one for each notification that was given
/// up.
pub(crate) fn describe_all(machine: &Machine) -> Vec<String> {
    let line = |notification: &PendingNotification, status: &str| {
        let error = if notification.error.is_empty() {
            String::new()
        } else {
            format!(", {}", notification.error)
        };
        let posted = if notification.posted { ", posted" } else { "" };
        format!(
            "{} {} {status}{posted}{error}: {} {} {}",
            notification.number,
            notification.key(),
            notification.priority.as_str(),
            notification.state,
            notification.text
        )
    };
    let waiting = machine.pending_notifications().map(|notification| {
        line(
            notification,
            &format!(
                "next {} after {}",
                seconds(notification.next),
                notification.attempts
            ),
        )
    });
    waiting
        .chain(
            machine
                .given_up_notifications()
                .map(|notification| line(notification, "given up")),
        )
        .collect()
}

pub(crate) fn describe_route(route: &Name, record: &RouteStats) -> String {
    let at = record
        .last_sent_at
        .map_or(String::new(), |at| format!(" (last {})", seconds(at)));
    let failing = record
        .failing
        .as_ref()
        .map_or(String::new(), |error| format!(", failing: {error}"));
    let refused = record
        .refused
        .as_ref()
        .map_or(String::new(), |error| format!(", refused: {error}"));
    format!(
        "{route}: told {}{at}, gave up {}{failing}{refused}",
        record.sent, record.given_up
    )
}
