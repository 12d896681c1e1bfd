//! Host names and URLs of nodes, and the `Host` check against DNS rebinding. A foreign page can
//! make its own name resolve to a node, and then has the same origin as the API. Only the `Host`
//! header reveals this.

use crate::auth::Authenticator;
use http::{Request, header};
use std::net::IpAddr;

/// Returns the host and port that a request was sent to.
pub fn request_authority<B>(request: &Request<B>) -> Option<&str> {
    let from_header = || {
        request
            .headers()
            .get(header::HOST)
            .map(|host| host.to_str().unwrap_or_default())
    };
    request
        .uri()
        .authority()
        .map(|authority| authority.as_str())
        .or_else(from_header)
}

/// Extracts the host name or IP address from a URL or from `host:port`.
pub fn host_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = match rest.strip_prefix('[') {
        // An IPv6 address is in brackets, because it contains colons.
        Some(address) => address.split(']').next(),
        None => rest.split([':', '/']).next(),
    };
    host.unwrap_or_default().trim_end_matches('.')
}

/// Strips the path from a URL. A node may be served under a path of a proxy.
pub(super) fn origin_of(url: &str) -> &str {
    let host_start = url.find("://").map_or(0, |at| at + 3);
    url[host_start..]
        .find('/')
        .map_or(url, |host_len| &url[..host_start + host_len])
}

/// Checks that a host name is one that an attacker outside the lab cannot have pointed at this
/// node.
pub fn is_allowed_host(auth: &Authenticator, host: &str) -> bool {
    let is_host = |name: &str| name.eq_ignore_ascii_case(host);
    host.parse::<IpAddr>().is_ok()
        || is_host("localhost")
        || is_host(labkeeper_keys::NODE_NAME)
        || auth.host_names().iter().any(|name| is_host(name))
        || auth.cluster().read(|machine| {
            machine
                .nodes()
                .values()
                .any(|node| is_host(host_of(&node.http)) || is_host(host_of(&node.grpc)))
        })
}

pub fn is_loopback(url: &str) -> bool {
    let host = host_of(url);
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Returns the HTTPS URL for the same port.
pub fn to_https(url: &str) -> String {
    let origin = origin_of(url);
    let Some(host) = origin.strip_prefix("http://") else {
        return url.to_owned();
    };

    let added_port = if port_of(host).is_empty() { ":80" } else { "" };
    let path = &url[origin.len()..];
    format!("https://{host}{added_port}{path}")
}

/// Returns the port including its colon, or an empty string if there is none.
fn port_of(host: &str) -> &str {
    host.rfind(':')
        .map(|at| &host[at..])
        .filter(|port| port[1..].bytes().all(|byte| byte.is_ascii_digit()))
        .unwrap_or_default()
}

/// Returns the `connect-src` entries for a node, for HTTP and WebSocket. CSP cannot express IPv6
/// addresses or names with underscores, so those are restricted only by port.
pub fn csp_sources(url: &str) -> String {
    let tls_suffix = if url.starts_with("https") { "s" } else { "" };
    let host = host_of(url);
    let port = port_of(origin_of(url));
    let host = if host
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
    {
        host
    } else {
        "*"
    };

    format!(" http{tls_suffix}://{host}{port} ws{tls_suffix}://{host}{port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_excludes_the_proxy_path() {
        for (url, origin) in [
            ("http://lab-a:7680", "http://lab-a:7680"),
            ("https://hall.lab/", "https://hall.lab"),
            ("https://hall.lab/keeper/a", "https://hall.lab"),
        ] {
            assert_eq!(origin_of(url), origin);
        }
    }

    #[test]
    fn host_https_url_and_csp_sources_are_derived_from_a_url() {
        for (url, host, https_url, sources) in [
            (
                "http://lab-a:7680",
                "lab-a",
                "https://lab-a:7680",
                " http://lab-a:7680 ws://lab-a:7680",
            ),
            (
                "http://lab-a/keeper",
                "lab-a",
                "https://lab-a:80/keeper",
                " http://lab-a ws://lab-a",
            ),
            (
                "https://hall.lab/keeper/a",
                "hall.lab",
                "https://hall.lab/keeper/a",
                " https://hall.lab wss://hall.lab",
            ),
            (
                "http://[fd00::5]:7680",
                "fd00::5",
                "https://[fd00::5]:7680",
                " http://*:7680 ws://*:7680",
            ),
        ] {
            assert_eq!(
                (
                    host_of(url),
                    to_https(url).as_str(),
                    csp_sources(url).as_str()
                ),
                (host, https_url, sources)
            );
        }
        assert_eq!(
            [host_of("lab-a.:7680"), host_of("[::1]"), host_of("")],
            ["lab-a", "::1", ""]
        );
    }
}
