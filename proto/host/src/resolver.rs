//! Resolves host names for connections to nodes and devices (ADR 0065). A connection uses the last
//! address of a name. Look-ups run on threads of their own, and continue when their caller gives
//! up.

mod address_check;
mod cache;

pub use address_check::AddressCheck;

use crate::hang;
use cache::Cache;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout;

/// Maximum number of simultaneous look-ups. If each takes 5 s, a hundred names are still refreshed
/// twice a minute.
const THREADS_MAX: usize = 32;

static STATE: LazyLock<Mutex<State>> = LazyLock::new(Mutex::default);
/// Changes when a look-up ends.
static FINISHED: LazyLock<watch::Sender<()>> = LazyLock::new(|| watch::channel(()).0);

#[derive(Default)]
struct State {
    cache: Cache,
    threads: usize,
}

impl State {
    /// Starts a thread if a look-up is queued. If that fails, the next call tries again.
    fn start_thread(&mut self) {
        let is_needed = self.cache.has_queued() && self.threads < THREADS_MAX;
        if is_needed
            && std::thread::Builder::new()
                .name("resolver".into())
                .spawn(look_up_queued)
                .is_ok()
        {
            self.threads += 1;
        }
    }
}

fn look_up_queued() {
    loop {
        let mut state = STATE.lock();
        let Some(name) = state.cache.start_next(Instant::now()) else {
            state.threads -= 1;
            return;
        };
        drop(state);
        hang::simulate("names");
        let result = (name.as_str(), 0_u16)
            .to_socket_addrs()
            .map(Iterator::collect)
            .map_err(|error| error.to_string());
        STATE.lock().cache.finish(&name, result, Instant::now());
        FINISHED.send_replace(());
    }
}

/// Splits `host:port` if the host is a name. Tests that simulate hangs have no name server, so
/// there an IPv4 address counts as a name.
pub fn name_and_port(address: &str) -> Option<(&str, u16)> {
    if address
        .parse::<SocketAddr>()
        .is_ok_and(|address| address.is_ipv6() || !hang::is_simulated())
    {
        return None;
    }
    let (name, port) = address.rsplit_once(':')?;
    Some((name, port.parse().ok()?))
}

/// Returns the addresses of `host:port`. The first look-up of a name may use most of the caller's
/// `connect_timeout`. It fails before that timeout, so that the error names the look-up.
///
/// # Errors
/// Returns [`io::ErrorKind::InvalidInput`] if the text is not `host:port`, and another error if the
/// name has no address yet.
pub async fn resolve(address: &str, connect_timeout: Duration) -> io::Result<Vec<SocketAddr>> {
    let Some((name, port)) = name_and_port(address) else {
        return Ok(vec![address.parse::<SocketAddr>().map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidInput, error)
        })?]);
    };
    let wait = STATE
        .lock()
        .cache
        .request(name, Instant::now())
        .min(connect_timeout / 10 * 9);
    wait_for_look_up(name, wait).await;
    let mut addresses = STATE.lock().cache.addresses(name);
    if addresses.is_empty() {
        return Err(io::Error::other(format!(
            "{}; check the name and this host's name servers (DNS)",
            STATE.lock().cache.failure(name)
        )));
    }
    addresses
        .iter_mut()
        .for_each(|address| address.set_port(port));
    Ok(addresses)
}

async fn wait_for_look_up(name: &str, wait: Duration) {
    let mut finished = FINISHED.subscribe();
    STATE.lock().start_thread();
    if !wait.is_zero() {
        let _ = timeout(
            wait,
            finished.wait_for(|()| !STATE.lock().cache.is_pending(name)),
        )
        .await;
    }
}

/// Starts the regular look-up of a name if it is due, so that its address is known before a
/// connection needs it. Never waits.
pub fn refresh(name: &str) {
    let mut state = STATE.lock();
    state.cache.refresh(name, Instant::now());
    state.start_thread();
}

/// Describes a slow look-up of the name, or a failed one after an earlier success.
pub fn problem(name: &str) -> Option<String> {
    STATE.lock().cache.problem(name, Instant::now())
}

/// Returns the known addresses of the names, as lines of `NAME ADDRESS:0`. They are sorted, because
/// name servers rotate their answers.
pub fn export(names: &BTreeSet<String>) -> String {
    let mut lines = BTreeSet::new();
    for name in names {
        lines.extend(
            STATE
                .lock()
                .cache
                .addresses(name)
                .iter()
                .map(|address| format!("{name} {address}\n")),
        );
    }
    lines.into_iter().collect()
}

/// Loads the result of [`export`] before the first look-up. Ignores invalid lines.
pub fn import(text: &str) {
    for (name, address) in text.lines().filter_map(|line| line.split_once(' ')) {
        if let Ok(address) = address.parse() {
            STATE.lock().cache.restore(name, address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn names_and_addresses_resolve_with_their_port() {
        let wait = Duration::from_secs(60);
        for address in ["localhost:502", "127.0.0.1:502", "[::1]:502"] {
            let first = resolve(address, wait).await.unwrap()[0];
            assert!(
                first.ip().is_loopback() && first.port() == 502,
                "{address}: {first}"
            );
        }
        for invalid in ["localhost", "localhost:port", ""] {
            assert_eq!(
                resolve(invalid, wait).await.unwrap_err().kind(),
                io::ErrorKind::InvalidInput
            );
        }
    }

    #[test]
    fn import_skips_damaged_lines() {
        import("plc 127.0.0.7:0\nnonsense\nplc [::1]:0\nplc 127.0.0.1");
        assert_eq!(
            export(&BTreeSet::from(["plc".to_owned(), "gauge".to_owned()])),
            "plc 127.0.0.7:0\nplc [::1]:0\n"
        );
    }
}
