//! Converts the configuration of notifications: routes, the mail server and the watchdog.

use super::alarm::priority;
use super::interlock::names;
use super::site::{millis, name_opt, text_or_empty};
use super::{ConvertError, name};
use crate::v1;
use labkeeper_model::site::{
    HeaderSource, Hours, HoursZone, MailSpec, RouteSpec, WatchdogSpec, Webhook,
};
use std::collections::BTreeMap;
use std::time::Duration;

impl From<&RouteSpec> for v1::Route {
    fn from(route: &RouteSpec) -> Self {
        let RouteSpec {
            webhook,
            email,
            min_priority,
            segments,
            hours,
            repeat,
            resolved,
            together,
            template,
            headers,
            success,
            hours_zone,
            priorities,
            states,
            form,
        } = route;

        // One daily range keeps the field that all feature levels have.
        let daily_hours = hours.as_ref().and_then(Hours::as_daily);
        let weekly_hours = match hours {
            Some(hours) if daily_hours.is_none() => hours.to_string(),
            _ => String::new(),
        };
        let hours_to_wire = |(from, until): (u16, u16)| v1::Hours {
            from_min: from.into(),
            until_min: until.into(),
        };

        let (webhook, webhook_secret) = webhook.as_ref().map(webhook_to_wire).unwrap_or_default();

        let mut header_texts = BTreeMap::new();
        let mut header_secrets = BTreeMap::new();
        for (header, source) in headers {
            match source {
                HeaderSource::Text(text) => header_texts.insert(header.clone(), text.clone()),
                HeaderSource::Secret(secret) => {
                    header_secrets.insert(header.clone(), secret.to_string())
                }
            };
        }

        Self {
            webhook,
            webhook_secret,
            email: email.clone(),
            min_priority: min_priority.as_str().to_owned(),
            segments: segments.iter().map(ToString::to_string).collect(),
            hours: daily_hours.map(hours_to_wire),
            weekly_hours,
            repeat_ms: repeat.map(millis),
            resolved: *resolved,
            together: *together,
            template: template.clone().unwrap_or_default(),
            headers: header_texts,
            header_secrets,
            hours_zone: hours_zone.map_or("", HoursZone::as_str).to_owned(),
            priorities: priorities.clone(),
            states: states.clone(),
            form: *form,
            success: success.clone().unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::Route> for RouteSpec {
    type Error = ConvertError;
    fn try_from(route: v1::Route) -> Result<Self, ConvertError> {
        let hours = route_hours(&route)?;

        let webhook = match name_opt("webhook_secret", &route.webhook_secret)? {
            secret if route.webhook.is_empty() => secret.map(Webhook::Secret),
            None => Some(Webhook::Url(route.webhook)),
            Some(_) => {
                return Err(ConvertError::new(
                    "webhook_secret",
                    "cannot be set together with webhook",
                ));
            }
        };

        let mut headers: BTreeMap<_, _> = route
            .headers
            .into_iter()
            .map(|(header, text)| (header, HeaderSource::Text(text)))
            .collect();
        for (header, secret) in route.header_secrets {
            if headers
                .insert(
                    header,
                    HeaderSource::Secret(name("header_secrets", &secret)?),
                )
                .is_some()
            {
                return Err(ConvertError::new(
                    "header_secrets",
                    "names a header that is also in headers",
                ));
            }
        }

        Ok(Self {
            webhook,
            email: route.email,
            min_priority: priority("min_priority", &route.min_priority)?,
            segments: names("segments", &route.segments)?,
            hours,
            repeat: route.repeat_ms.map(Duration::from_millis),
            resolved: route.resolved,
            together: route.together,
            template: (!route.template.is_empty()).then_some(route.template),
            headers,
            hours_zone: hours_zone(&route.hours_zone)?,
            priorities: route.priorities,
            states: route.states,
            form: route.form,
            success: (!route.success.is_empty()).then_some(route.success),
        })
    }
}

fn route_hours(route: &v1::Route) -> Result<Option<Hours>, ConvertError> {
    if !route.weekly_hours.is_empty() {
        if route.hours.is_some() {
            return Err(ConvertError::new(
                "weekly_hours",
                "cannot be set together with hours",
            ));
        }

        return Hours::parse(&route.weekly_hours).map(Some).ok_or_else(|| {
            ConvertError::new("weekly_hours", "is not a list of weekdays and times")
        });
    }

    let Some(daily) = &route.hours else {
        return Ok(None);
    };
    let minute = |minute: u32| {
        u16::try_from(minute).map_err(|_| {
            ConvertError::new(
                "hours",
                format!("{minute} is not a valid minute of the day"),
            )
        })
    };

    Ok(Some(Hours::daily(
        minute(daily.from_min)?,
        minute(daily.until_min)?,
    )))
}

impl From<&MailSpec> for v1::Mail {
    fn from(mail: &MailSpec) -> Self {
        let MailSpec {
            server,
            from,
            tls,
            user,
            password,
        } = mail.clone();
        Self {
            server,
            from,
            tls,
            user: user.unwrap_or_default(),
            password_secret: text_or_empty(password.as_ref()),
        }
    }
}

impl TryFrom<v1::Mail> for MailSpec {
    type Error = ConvertError;
    fn try_from(
        v1::Mail {
            server,
            from,
            tls,
            user,
            password_secret,
        }: v1::Mail,
    ) -> Result<Self, ConvertError> {
        Ok(Self {
            server,
            from,
            tls,
            user: (!user.is_empty()).then_some(user),
            password: name_opt("password_secret", &password_secret)?,
        })
    }
}

impl From<&WatchdogSpec> for v1::Watchdog {
    fn from(watchdog: &WatchdogSpec) -> Self {
        let WatchdogSpec {
            url,
            interval,
            success,
        } = watchdog;

        let (url, url_secret) = webhook_to_wire(url);
        Self {
            url,
            url_secret,
            interval_ms: millis(*interval),
            success: success.clone().unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::Watchdog> for WatchdogSpec {
    type Error = ConvertError;
    fn try_from(watchdog: v1::Watchdog) -> Result<Self, ConvertError> {
        let url = match name_opt("url_secret", &watchdog.url_secret)? {
            None => Webhook::Url(watchdog.url),
            Some(secret) if watchdog.url.is_empty() => Webhook::Secret(secret),
            Some(_) => {
                return Err(ConvertError::new(
                    "url_secret",
                    "cannot be set together with url",
                ));
            }
        };

        Ok(Self {
            url,
            interval: Duration::from_millis(watchdog.interval_ms),
            success: (!watchdog.success.is_empty()).then_some(watchdog.success),
        })
    }
}

/// Returns the URL and the name of the secret. One of them is empty.
fn webhook_to_wire(webhook: &Webhook) -> (String, String) {
    match webhook {
        Webhook::Url(url) => (url.clone(), String::new()),
        Webhook::Secret(name) => (String::new(), name.to_string()),
    }
}

fn hours_zone(text: &str) -> Result<Option<HoursZone>, ConvertError> {
    if text.is_empty() {
        return Ok(None);
    }

    match HoursZone::ALL.iter().find(|(_, keyword)| *keyword == text) {
        Some((zone, _)) => Ok(Some(*zone)),
        None => Err(ConvertError::new(
            "hours_zone",
            "is neither \"site\" nor \"UTC\"",
        )),
    }
}
