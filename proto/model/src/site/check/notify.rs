//! Validates notification routes, the mail server and the watchdog. It does not check that a server
//! is reachable.

use super::{Findings, is_host_port, template};
use crate::msg;
use crate::site::notify::{REPEAT_MAX, REPEAT_MIN, WATCHDOG_INTERVAL_MAX, WATCHDOG_INTERVAL_MIN};
use crate::site::secret::REDACTION_MARK;
use crate::site::{
    HeaderSource, Hours, HoursZone, MailSpec, RouteSpec, SiteSpec, WatchdogSpec, Webhook,
};
use std::collections::BTreeSet;

const MINUTES_PER_DAY: u16 = 24 * 60;
/// Maximum length of an email address in bytes. RFC 5321, 4.5.3.1.3 allows 256 bytes for a path,
/// including its two angle brackets.
const ADDRESS_LEN_MAX: usize = 254;
/// Maximum number of headers of a route. Services need a few, and common servers accept a hundred.
const HEADERS_MAX: usize = 32;
/// The headers that Labkeeper computes for each request.
const RESERVED_HEADERS: [&str; 5] = [
    "connection",
    "content-length",
    "host",
    "idempotency-key",
    "transfer-encoding",
];

/// Validates all routes, the mail server and the watchdog.
pub(super) fn check(findings: &mut Findings, site: &SiteSpec) {
    for (name, route) in &site.routes {
        findings.within(&["notify", name.as_str()], |f| check_route(f, site, route));
    }
    if let Some(mail) = &site.mail {
        findings.within(&["mail"], |f| check_mail(f, mail));
    }
    if let Some(watchdog) = &site.watchdog {
        findings.within(&["watchdog"], |f| check_watchdog(f, watchdog));
    }
}

/// Validates the watchdog. No message quotes the URL, because it is a credential.
fn check_watchdog(findings: &mut Findings, watchdog: &WatchdogSpec) {
    if let Webhook::Url(url) = &watchdog.url {
        findings.check_text_len("url", "", url);
        if url.ends_with(REDACTION_MARK) {
            findings.error(&["url"], msg!(webhook_is_redacted), msg!(write_whole_url));
        } else if !is_url(url) {
            findings.error(&["url"], msg!(is_not_http_url), msg!(example_watchdog));
        }
    }

    let (interval, min, max) = (
        watchdog.interval,
        WATCHDOG_INTERVAL_MIN,
        WATCHDOG_INTERVAL_MAX,
    );
    if !(min..=max).contains(&interval) {
        let message = msg!(not_between, interval, min, max);
        findings.error(&["interval"], message, msg!(choose_time_in_range));
    }

    check_success(findings, watchdog.success.as_deref());
}

fn check_success(findings: &mut Findings, success: Option<&str>) {
    if let Some(success) = success {
        findings.check_text_len("success", "", success);
        if success.is_empty() {
            findings.error(&["success"], msg!(is_empty), msg!(write_success_body));
        }
    }
}

fn check_mail(findings: &mut Findings, mail: &MailSpec) {
    if !is_host_port(&mail.server) {
        findings.error(
            &["server"],
            msg!(invalid_host_port, format!("{:?}", mail.server)),
            msg!(example_mail_server),
        );
    }
    if !is_email_address(&mail.from) {
        findings.error(
            &["from"],
            msg!(invalid_email_address, format!("{:?}", mail.from)),
            msg!(example_sender),
        );
    }

    if mail.password.is_some() && mail.user.is_none() {
        findings.error(
            &["password"],
            msg!(password_without_user),
            msg!(add_user_or_leave_out),
        );
    }
    if let Some(user) = &mail.user {
        findings.check_text_len("user", "", user);
        if user.is_empty() || user.contains(char::is_control) {
            findings.error(
                &["user"],
                msg!(invalid_mail_user, format!("{user:?}")),
                msg!(give_mail_user),
            );
        }
        if !mail.tls {
            findings.error(
                &["tls"],
                msg!(password_without_tls),
                msg!(enable_tls_or_remove_user),
            );
        }
    }
}

fn check_route(findings: &mut Findings, site: &SiteSpec, route: &RouteSpec) {
    if route.webhook.is_none() && route.email.is_empty() {
        findings.error(
            &["webhook"],
            msg!(route_has_no_recipient),
            msg!(add_recipient),
        );
    }

    if let Some(Webhook::Url(url)) = &route.webhook {
        findings.check_text_len("webhook", "", url);
        if url.ends_with(REDACTION_MARK) {
            findings.error(
                &["webhook"],
                msg!(webhook_is_redacted),
                msg!(write_whole_url),
            );
        } else if !is_url(url) {
            findings.error(
                &["webhook"],
                msg!(invalid_url, format!("{url:?}")),
                msg!(example_webhook),
            );
        }
    }
    check_webhook_options(findings, route);

    if let Some(address) = route
        .email
        .iter()
        .find(|address| !is_email_address(address))
    {
        findings.error(
            &["email"],
            msg!(invalid_email_address, format!("{address:?}")),
            msg!(example_recipient),
        );
    }
    if !route.email.is_empty() && site.mail.is_none() {
        findings.error(
            &["email"],
            msg!(there_is_no_mail_server),
            msg!(add_mail_table),
        );
    }
    findings.check_unique("email", &route.email);

    findings.check_unique("segments", &route.segments);
    for segment in route
        .segments
        .iter()
        .filter(|segment| !site.segments.contains_key(segment.as_str()))
    {
        findings.error(
            &["segments"],
            msg!(unknown_segment, format!("{:?}", segment.as_str())),
            msg!(name_segments_of_site),
        );
    }

    check_times(findings, route);
    if route.hours_zone == Some(HoursZone::Site) && site.timezone.is_empty() {
        findings.error(
            &["hours_zone"],
            msg!(site_has_no_time_zone),
            msg!(add_time_zone),
        );
    }
}

/// Validates the keys that say when a route sends.
fn check_times(findings: &mut Findings, route: &RouteSpec) {
    for (from, until) in route.hours.iter().flat_map(Hours::ranges) {
        if from == until || from >= MINUTES_PER_DAY || until >= MINUTES_PER_DAY {
            let message = msg!(invalid_hours, from, until);
            findings.error(&["hours"], message, msg!(example_hours));
        }
    }

    if let Some(interval) = route.repeat
        && !(REPEAT_MIN..=REPEAT_MAX).contains(&interval)
    {
        let message = msg!(invalid_repeat, interval);
        findings.error(&["repeat"], message, msg!(choose_time_in_range));
    }
}

/// Validates the options that apply only to webhooks.
fn check_webhook_options(findings: &mut Findings, route: &RouteSpec) {
    template::check(findings, route);
    check_headers(findings, route);
    check_success(findings, route.success.as_deref());

    for (key, is_set) in [
        ("template", route.template.is_some()),
        ("together", route.together),
        ("headers", !route.headers.is_empty()),
        ("success", route.success.is_some()),
    ] {
        if is_set && route.webhook.is_none() {
            findings.error(&[key], msg!(needs_webhook), msg!(remove_or_add_webhook));
        }
    }
}

/// Validates a route's headers. No message quotes a value, because it may be a credential.
fn check_headers(findings: &mut Findings, route: &RouteSpec) {
    if route.headers.len() > HEADERS_MAX {
        findings.error(
            &["headers"],
            msg!(too_many_headers, HEADERS_MAX),
            msg!(remove_some_headers),
        );
    }

    let mut seen = BTreeSet::new();
    for (name, source) in &route.headers {
        let lowercase = name.to_ascii_lowercase();
        findings.check_text_len("headers", "", name);
        if name.is_empty()
            || !name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        {
            findings.error(
                &["headers"],
                msg!(invalid_header_name, format!("{name:?}")),
                msg!(example_header),
            );
        } else if RESERVED_HEADERS.contains(&lowercase.as_str()) {
            findings.error(
                &["headers"],
                msg!(reserved_header, name),
                msg!(remove_this_header),
            );
        } else if !seen.insert(lowercase) {
            findings.error(
                &["headers"],
                msg!(duplicate_header, name),
                msg!(remove_one_of_them),
            );
        }

        let HeaderSource::Text(text) = source else {
            continue;
        };
        findings.check_text_len("headers", "", text);
        if !text.chars().all(|c| c.is_ascii_graphic() || c == ' ') {
            findings.error(
                &["headers"],
                msg!(header_value_not_ascii, format!("{name:?}")),
                msg!(write_whole_value_on_one_line),
            );
        }
    }
}

/// Returns whether a text is exactly one email address. A line break or a comma would inject a
/// header or another recipient.
fn is_email_address(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_graphic() && !"<>(),;:\\\"[]@".contains(c);
    let is_part = |part: &str| !part.is_empty() && part.chars().all(is_allowed);
    text.len() <= ADDRESS_LEN_MAX
        && text
            .split_once('@')
            .is_some_and(|(name, host)| is_part(name) && is_part(host))
}

fn is_url(text: &str) -> bool {
    let rest = text
        .strip_prefix("https://")
        .or_else(|| text.strip_prefix("http://"));
    let starts_with_host =
        |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[');
    rest.is_some_and(|rest| starts_with_host(rest) && rest.chars().all(|c| c.is_ascii_graphic()))
}

#[cfg(test)]
#[path = "notify_tests.rs"]
mod tests;
