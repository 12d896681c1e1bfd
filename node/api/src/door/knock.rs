//! What a request says about who sends it: its token, and where it comes from. Only the token's hash is kept.

use super::{Door, Visit};
use crate::access::secret;
use axum::http::{HeaderMap, HeaderValue, header};
use labkeeper_machine::access::{Digest, digest};
use std::net::{IpAddr, SocketAddr};

#[derive(Clone)]
pub(crate) struct Knock {
    pub(crate) visit: Visit,
    pub(crate) token: Option<Digest>,
    /// Behind a proxy, its client's; `None` at admin.sock.
    pub(super) address: Option<IpAddr>,
    /// Whether no part of the way was in clear between two machines.
    pub(crate) is_private: bool,
    pub(super) program: Option<HeaderValue>,
}

impl Door {
    /// Reads the headers of a request.
    pub(crate) fn knock(&self, visit: Visit, headers: &HeaderMap) -> Knock {
        visit.heard();
        let next = visit.arrival.address.map(|address| address.ip().to_canonical());
        let is_proxy = next.is_some_and(|next| self.outside.proxies.contains(&next));
        let began_in_clear = is_proxy && listed(headers, "x-forwarded-proto").any(|scheme| matches!(scheme, "http" | "ws"));
        Knock {
            token: bearer(headers).map(digest),
            address: next.map(|next| client(next, headers, &self.outside.proxies)),
            is_private: visit.arrival.is_private() && !began_in_clear,
            program: headers.get(header::USER_AGENT).cloned(),
            visit,
        }
    }
}

impl Knock {
    /// Its address as the audit has it.
    pub(super) fn from(&self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }
}

/// The token of a request. What a proxy before an open site asks for in the same header is none of ours.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    Some(token.trim()).filter(|token| scheme.eq_ignore_ascii_case("bearer") && token.starts_with("lk_"))
}

/// A token that stands in a URL.
pub(crate) fn token_in(url: &str) -> Option<&str> {
    url.match_indices("lk_").find_map(|(at, _)| secret::at_start_of(&url[at..]))
}

/// Each proxy adds whom it has heard, so the list is believed from its end for as long as a proxy speaks.
fn client(next: IpAddr, headers: &HeaderMap, proxies: &[IpAddr]) -> IpAddr {
    let address = |text: &str| text.parse().or_else(|_| text.parse().map(|with_port: SocketAddr| with_port.ip())).ok();
    let mut heard = listed(headers, "x-forwarded-for").rev().map_while(address);
    let mut client = next;
    while proxies.contains(&client)
        && let Some(before) = heard.next()
    {
        client = before.to_canonical();
    }
    client
}

fn listed<'a>(headers: &'a HeaderMap, name: &'static str) -> impl DoubleEndedIterator<Item = &'a str> {
    headers.get_all(name).into_iter().flat_map(|line| line.to_str().unwrap_or_default().split(',')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: &'static str, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(header::HeaderName::from_static(name), HeaderValue::from_static(value))])
    }

    #[test]
    fn only_a_proxy_says_where_a_request_comes_from() {
        let proxies = [[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        for (next, forwarded, found) in [
            ("10.0.0.9", "10.0.0.7", "10.0.0.9"),
            ("10.0.0.1", "10.0.0.7", "10.0.0.7"),
            ("10.0.0.1", "10.6.6.6, 10.0.0.7:4711, 10.0.0.2", "10.0.0.7"),
            ("10.0.0.1", "10.6.6.6, unknown", "10.0.0.1"),
            ("10.0.0.1", "[fd00::7]:4711", "fd00::7"),
        ] {
            assert_eq!(client(next.parse().expect("an address"), &headers("x-forwarded-for", forwarded), &proxies).to_string(), found);
        }
    }

    #[test]
    fn a_token_is_told_from_what_looks_like_one() {
        assert_eq!(bearer(&headers("authorization", "bearer  lk_s_1 ")), Some("lk_s_1"));
        assert_eq!(bearer(&headers("authorization", "Bearer of-the-institutes-proxy")), None);
        let token = secret::token();
        assert_eq!(token_in(&format!("/api/v1/tags?selector=bulk_s_1&auth=Bearer%20{token}&x=ä")), Some(token.as_str()));
        assert_eq!(token_in("/api/v1/tags?selector=hall/tank/bulk_s_1"), None);
    }
}
