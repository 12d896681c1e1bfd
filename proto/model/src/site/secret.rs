//! Lists the secrets that a site configuration refers to, and redacts the credentials that it
//! contains literally.

use super::{EpicsWrites, HeaderSource, RouteSpec, SiteSpec, Webhook};
use crate::Name;

/// Replaces redacted text. It is not valid in a URL or as JSON, so a redacted configuration is
/// rejected if it is applied.
pub(super) const REDACTION_MARK: char = '…';

impl SiteSpec {
    /// Iterates over the referenced secrets, once per reference.
    pub fn secrets(&self) -> impl Iterator<Item = &Name> {
        let webhooks = self
            .routes
            .values()
            .filter_map(|route| route.webhook.as_ref())
            .chain(self.watchdog.iter().map(|watchdog| &watchdog.url))
            .filter_map(|webhook| match webhook {
                Webhook::Secret(name) => Some(name),
                Webhook::Url(_) => None,
            });
        let headers = self
            .routes
            .values()
            .flat_map(|route| route.headers.values())
            .filter_map(|source| match source {
                HeaderSource::Secret(name) => Some(name),
                HeaderSource::Text(_) => None,
            });
        let brokers = self
            .devices
            .values()
            .map(|device| &device.mqtt.login)
            .chain(self.publish.values().map(|publish| &publish.login));
        let servers = self.devices.values().flat_map(|device| {
            device
                .server
                .password
                .iter()
                .chain(&device.server.certificate)
        });
        let epics_clients = self
            .publish
            .values()
            .flat_map(|publish| &publish.epics)
            .flat_map(|epics| &epics.clients);
        let tokens = epics_clients.filter_map(|client| {
            if let EpicsWrites::Token(name) = &client.writes {
                Some(name)
            } else {
                None
            }
        });
        webhooks
            .chain(headers)
            .chain(self.mail.iter().flat_map(|mail| &mail.password))
            .chain(self.sinks.values().flat_map(|sink| &sink.password))
            .chain(brokers.flat_map(|login| &login.password))
            .chain(servers)
            .chain(tokens)
    }

    /// Returns the configuration as users without the `configure` permission see it. The URLs of
    /// webhooks and of the watchdog are reduced to the server. Templates and header values are
    /// removed, because paging services expect their keys there.
    #[must_use]
    pub fn redacted(mut self) -> Self {
        for route in self.routes.values_mut() {
            if let Some(Webhook::Url(url)) = &mut route.webhook {
                *url = redacted_url(url);
            }
            if let Some(template) = &mut route.template {
                *template = REDACTION_MARK.to_string();
            }
            for source in route.headers.values_mut() {
                if let HeaderSource::Text(text) = source {
                    *text = REDACTION_MARK.to_string();
                }
            }
        }

        if let Some(watchdog) = &mut self.watchdog
            && let Webhook::Url(url) = &mut watchdog.url
        {
            *url = redacted_url(url);
        }
        self
    }

    /// Returns whether [`Self::redacted`] has shortened the watchdog's URL.
    pub fn has_redacted_watchdog(&self) -> bool {
        let url = self.watchdog.as_ref().map(|watchdog| &watchdog.url);
        matches!(url, Some(Webhook::Url(url)) if url.ends_with(REDACTION_MARK))
    }

    /// Returns the routes from which [`Self::redacted`] has removed something.
    pub fn redacted_routes(&self) -> Vec<Name> {
        let is_mark = |text: &String| text.chars().eq([REDACTION_MARK]);
        let is_redacted = |route: &RouteSpec| {
            matches!(&route.webhook, Some(Webhook::Url(url)) if url.ends_with(REDACTION_MARK))
                || route.template.as_ref().is_some_and(is_mark)
                || route
                    .headers
                    .values()
                    .any(|source| matches!(source, HeaderSource::Text(text) if is_mark(text)))
        };
        self.routes
            .iter()
            .filter(|(_, route)| is_redacted(route))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

fn redacted_url(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return REDACTION_MARK.to_string();
    };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    format!(
        "{scheme}://{}/{REDACTION_MARK}",
        authority.rsplit('@').next().unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::check;

    #[test]
    fn redacted_url_shows_only_the_server() {
        for url in [
            "https://pager:8443/T0/key",
            "https://ann:key@pager:8443",
            "https://pager:8443?key=a@b",
            "https://pager:8443#key",
        ] {
            assert_eq!(redacted_url(url), "https://pager:8443/…", "{url}");
        }
    }

    #[test]
    fn header_values_are_redacted_and_their_secrets_are_listed() {
        let name = Name::new("pager").expect("a name");
        let headers = [
            ("A".to_owned(), HeaderSource::Text("k3y".into())),
            ("B".to_owned(), HeaderSource::Secret(name.clone())),
        ]
        .into();
        let route = RouteSpec {
            headers,
            ..RouteSpec::default()
        };
        let site = SiteSpec {
            routes: [(name.clone(), route)].into(),
            ..SiteSpec::default()
        }
        .redacted();
        assert!(!format!("{site:?}").contains("k3y"));
        assert_eq!(site.secrets().collect::<Vec<_>>(), [&name]);
    }

    #[test]
    fn redacted_config_hides_keys_and_cannot_be_applied() {
        let route = RouteSpec {
            webhook: Some("https://pager/k3y".into()),
            template: Some(r#"{"key": "k3y"}"#.into()),
            ..RouteSpec::default()
        };
        let site = SiteSpec {
            routes: [(Name::new("ops").expect("a name"), route)].into(),
            ..SiteSpec::default()
        }
        .redacted();
        assert!(!format!("{site:?}").contains("k3y"));
        assert!(
            check(&site)
                .iter()
                .any(|problem| problem.message == crate::msg!(webhook_is_redacted))
        );
    }
}
