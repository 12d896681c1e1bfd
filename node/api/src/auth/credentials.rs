//! Extracts the credentials of a request from its headers: the bearer token and the client's
//! address. Only the token's hash is kept.

use super::{Authenticator, ConnectionState};
use crate::auth::secret;
use http::{HeaderMap, HeaderValue, header};
use labkeeper_machine::access::{Digest, digest};
use std::net::{IpAddr, SocketAddr};

#[derive(Clone)]
pub struct RequestCredentials {
    pub connection: ConnectionState,
    pub token: Option<Digest>,
    /// The client's address. Behind a trusted proxy, it is the address that the proxy reports.
    /// `None` on admin.sock.
    pub(super) address: Option<IpAddr>,
    /// Whether every hop between two hosts used TLS.
    pub is_private: bool,
    pub(super) user_agent: Option<HeaderValue>,
}

impl Authenticator {
    /// Extracts the credentials from the headers of a request.
    pub fn read_credentials(
        &self,
        connection: ConnectionState,
        headers: &HeaderMap,
    ) -> RequestCredentials {
        connection.restart_idle_timeout();

        let peer = connection
            .arrival
            .address
            .map(|address| address.ip().to_canonical());
        let is_proxy = peer.is_some_and(|peer| self.settings.trusted_proxies.contains(&peer));
        let proxied_without_tls = is_proxy
            && header_values(headers, "x-forwarded-proto")
                .any(|scheme| matches!(scheme, "http" | "ws"));

        RequestCredentials {
            token: bearer_token(headers).map(digest),
            address: peer.map(|peer| client_address(peer, headers, &self.settings.trusted_proxies)),
            is_private: connection.arrival.is_private() && !proxied_without_tls,
            user_agent: headers.get(header::USER_AGENT).cloned(),
            connection,
        }
    }
}

impl RequestCredentials {
    /// Returns the address as it is written to the audit log.
    pub(super) fn audit_address(&self) -> String {
        self.address
            .map(|address| address.to_string())
            .unwrap_or_default()
    }
}

/// Returns the bearer token of a request, from `labkeeper-token` or else from `authorization`. The
/// first header is for clients behind a proxy that needs `authorization` for its own password.
/// Ignores tokens without the `lk_` prefix, because they belong to such a proxy.
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let from_token_header = headers
        .get("labkeeper-token")
        .and_then(|value| value.to_str().ok());
    let authorization = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.split_once(' '));
    let bearer = authorization
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .map(|(_, token)| token);

    from_token_header
        .into_iter()
        .chain(bearer)
        .map(str::trim)
        .find(|token| token.starts_with("lk_"))
}

/// Finds a token in a URL.
pub fn find_token(url: &str) -> Option<&str> {
    url.match_indices("lk_")
        .find_map(|(at, _)| secret::leading_token(&url[at..]))
}

/// Determines the client's address. Each proxy appends its peer to `X-Forwarded-For`, so the list
/// is read from the end, for as long as the entry was added by a trusted proxy.
fn client_address(peer: IpAddr, headers: &HeaderMap, proxies: &[IpAddr]) -> IpAddr {
    let parse_address = |text: &str| {
        text.parse()
            .or_else(|_| text.parse().map(|with_port: SocketAddr| with_port.ip()))
            .ok()
    };
    let mut forwarded = header_values(headers, "x-forwarded-for")
        .rev()
        .map_while(parse_address);

    let mut client = peer;
    while proxies.contains(&client)
        && let Some(previous_hop) = forwarded.next()
    {
        client = previous_hop.to_canonical();
    }
    client
}

fn header_values<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
) -> impl DoubleEndedIterator<Item = &'a str> {
    headers
        .get_all(name)
        .into_iter()
        .flat_map(|line| line.to_str().unwrap_or_default().split(','))
        .map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: &'static str, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(
            header::HeaderName::from_static(name),
            HeaderValue::from_static(value),
        )])
    }

    #[test]
    fn x_forwarded_for_is_accepted_only_from_trusted_proxies() {
        let proxies = [[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        for (peer, forwarded, expected) in [
            ("10.0.0.9", "10.0.0.7", "10.0.0.9"),
            ("10.0.0.1", "10.0.0.7", "10.0.0.7"),
            ("10.0.0.1", "10.6.6.6, 10.0.0.7:4711, 10.0.0.2", "10.0.0.7"),
            ("10.0.0.1", "10.6.6.6, unknown", "10.0.0.1"),
            ("10.0.0.1", "[fd00::7]:4711", "fd00::7"),
        ] {
            assert_eq!(
                client_address(
                    peer.parse().expect("an address"),
                    &headers("x-forwarded-for", forwarded),
                    &proxies
                )
                .to_string(),
                expected
            );
        }
    }

    #[test]
    fn tokens_are_distinguished_from_similar_strings() {
        assert_eq!(
            bearer_token(&headers("authorization", "bearer  lk_s_1 ")),
            Some("lk_s_1")
        );
        assert_eq!(
            bearer_token(&headers("authorization", "Bearer of-the-institutes-proxy")),
            None
        );
        let token = secret::token();
        assert_eq!(
            find_token(&format!(
                "/api/v1/tags?selector=bulk_s_1&auth=Bearer%20{token}&x=ä"
            )),
            Some(token.as_str())
        );
        assert_eq!(find_token("/api/v1/tags?selector=hall/tank/bulk_s_1"), None);
    }

    #[test]
    fn token_header_leaves_authorization_to_a_proxy() {
        let mut both = headers("authorization", "Basic Z3Vlc3Q6eA==");
        assert_eq!(bearer_token(&both), None);
        both.insert("labkeeper-token", HeaderValue::from_static("lk_s_1"));
        assert_eq!(bearer_token(&both), Some("lk_s_1"));
        assert_eq!(bearer_token(&headers("labkeeper-token", "other")), None);
    }
}
