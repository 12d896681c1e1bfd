//! The last addresses of host names, and the queue of their look-ups. It does no I/O, and takes the
//! time as an argument.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How often a configured name is looked up. It is shorter than the usual lifetimes of DNS records.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a slow or failed look-up of a configured name. Its alarm ends this soon after
/// the repair.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest pause between the look-ups that connections cause. A dead node is dialled twenty
/// times a second.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a connection lets a look-up confirm an old address. A working name server in the lab
/// needs a few milliseconds.
const CONFIRM_WAIT: Duration = Duration::from_millis(100);
/// A look-up that takes this long is reported. The C library tries the next name server after 5 s.
const SLOW: Duration = Duration::from_secs(2);
/// Maximum number of names. It is ten times the number of devices in a large site, and takes a few
/// megabytes.
const HOSTS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Cache {
    hosts: BTreeMap<String, Host>,
    queue: VecDeque<String>,
}

#[derive(Default)]
struct Host {
    /// The result of the last successful look-up, with the port 0.
    addresses: Vec<SocketAddr>,
    /// When the pending look-up was queued.
    queued: Option<Instant>,
    /// When a thread began the pending look-up.
    started: Option<Instant>,
    /// When the last look-up ended.
    finished: Option<Instant>,
    was_slow: bool,
    error: Option<String>,
}

impl Host {
    fn is_older(&self, age: Duration, now: Instant) -> bool {
        self.finished.is_none_or(|finished| now - finished >= age)
    }
}

impl Cache {
    /// Queues a look-up for a new connection, if one is due. Returns how long the connection should
    /// wait for it.
    pub(super) fn request(&mut self, name: &str, now: Instant) -> Duration {
        if self.addresses(name).is_empty() {
            self.queue_if_older(name, Duration::ZERO, now);
            return Duration::MAX;
        }
        let host = self.queue_if_older(name, RECONNECT_INTERVAL, now);
        match host.queued {
            // The address was saved by an earlier process, or is not refreshed. It may belong to
            // another device by now.
            Some(queued) if host.is_older(2 * REFRESH_INTERVAL, now) => {
                CONFIRM_WAIT.saturating_sub(now - queued)
            }
            _ => Duration::ZERO,
        }
    }

    /// Like [`Cache::request`], for the known name of a device. Even a recent address is confirmed,
    /// unless the name server is slow.
    pub(super) fn request_confirmation(&mut self, name: &str, now: Instant) -> Duration {
        let host = self.queue_if_older(name, RECONNECT_INTERVAL, now);
        host.queued
            .filter(|_| !host.was_slow)
            .map_or(Duration::ZERO, |queued| {
                CONFIRM_WAIT.saturating_sub(now - queued)
            })
    }

    /// Returns the addresses if the last look-up has succeeded, and no other is pending.
    pub(super) fn confirmed(&self, name: &str) -> Option<Vec<SocketAddr>> {
        let host = self.hosts.get(name)?;
        (host.queued.is_none() && host.finished.is_some() && host.error.is_none())
            .then(|| host.addresses.clone())
    }

    /// Queues the regular look-up of a configured name, if it is due.
    pub(super) fn refresh(&mut self, name: &str, now: Instant) {
        let has_failed = self
            .hosts
            .get(name)
            .is_some_and(|host| host.was_slow || host.error.is_some());
        self.queue_if_older(
            name,
            if has_failed {
                RETRY_INTERVAL
            } else {
                REFRESH_INTERVAL
            },
            now,
        );
    }

    fn queue_if_older(&mut self, name: &str, age: Duration, now: Instant) -> &Host {
        if self.hosts.len() >= HOSTS_MAX && !self.hosts.contains_key(name) {
            let oldest = self
                .hosts
                .iter()
                .min_by_key(|(_, host)| (!host.addresses.is_empty(), host.finished));
            let oldest = oldest.map(|(name, _)| name.clone()).unwrap_or_default();
            self.hosts.remove(&oldest);
            self.queue.retain(|name| *name != oldest);
        }
        let host = self.hosts.entry(name.to_owned()).or_default();
        if host.queued.is_none() && host.is_older(age, now) {
            host.queued = Some(now);
            // A new name goes first, because nothing can connect to it yet.
            let is_new = host.addresses.is_empty() && host.finished.is_none();
            self.queue
                .insert(if is_new { 0 } else { self.queue.len() }, name.to_owned());
        }
        host
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns the next name to look up.
    pub(super) fn start_next(&mut self, now: Instant) -> Option<String> {
        let name = self.queue.pop_front()?;
        self.hosts.get_mut(&name)?.started = Some(now);
        Some(name)
    }

    /// Records the result of a look-up. After a failure, the last addresses stay in use.
    pub(super) fn finish(
        &mut self,
        name: &str,
        result: Result<Vec<SocketAddr>, String>,
        now: Instant,
    ) {
        let Some(host) = self.hosts.get_mut(name) else {
            return;
        };
        host.was_slow = host
            .started
            .take()
            .is_some_and(|started| now - started >= SLOW);
        host.queued = None;
        host.finished = Some(now);
        host.error = None;
        match result {
            Ok(addresses) => host.addresses = addresses,
            Err(error) => host.error = Some(error),
        }
    }

    /// Adds an address that an earlier process has saved.
    pub(super) fn restore(&mut self, name: &str, address: SocketAddr) {
        self.hosts
            .entry(name.to_owned())
            .or_default()
            .addresses
            .push(address);
    }

    pub(super) fn is_pending(&self, name: &str) -> bool {
        self.hosts
            .get(name)
            .is_some_and(|host| host.queued.is_some())
    }

    pub(super) fn addresses(&self, name: &str) -> Vec<SocketAddr> {
        self.hosts
            .get(name)
            .map(|host| host.addresses.clone())
            .unwrap_or_default()
    }

    /// Describes why the look-up of a name has given no address.
    pub(super) fn failure(&self, name: &str) -> String {
        match self.hosts.get(name).and_then(|host| host.error.as_ref()) {
            Some(error) => format!("the look-up of the name {name} failed ({error})"),
            None => format!("the look-up of the name {name} is slow or gets no answer"),
        }
    }

    /// Describes a fault of the name service. The quick refusal of a name that never had an address
    /// is a fault of the configuration.
    pub(super) fn problem(&self, name: &str, now: Instant) -> Option<String> {
        let host = self.hosts.get(name)?;
        let is_slow = host.was_slow || host.started.is_some_and(|started| now - started >= SLOW);
        (is_slow || (host.error.is_some() && !host.addresses.is_empty()))
            .then(|| self.failure(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(host: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, host], 0))
    }

    fn look_up(cache: &mut Cache, result: Result<Vec<SocketAddr>, String>, now: Instant) {
        cache.refresh("plc", now);
        assert_eq!(cache.start_next(now).as_deref(), Some("plc"));
        cache.finish("plc", result, now);
    }

    #[test]
    fn hung_look_up_is_reported_and_delays_no_connection() {
        let mut cache = Cache::default();
        let start = Instant::now();
        look_up(&mut cache, Ok(vec![address(1)]), start);
        let hung_at = start + REFRESH_INTERVAL;
        assert_eq!(cache.request("plc", hung_at), Duration::ZERO);
        assert!(cache.start_next(hung_at).is_some());
        assert_eq!(cache.problem("plc", hung_at), None);
        let later = hung_at + 100 * REFRESH_INTERVAL;
        assert_eq!(
            (cache.request("plc", later), cache.addresses("plc")),
            (Duration::ZERO, vec![address(1)])
        );
        assert!(!cache.has_queued(), "a name occupies only one thread");
        assert!(
            cache
                .problem("plc", later)
                .is_some_and(|text| text.contains("plc"))
        );
        cache.finish("plc", Ok(vec![address(2)]), later);
        assert_eq!(cache.addresses("plc"), [address(2)]);
        assert!(
            cache.problem("plc", later).is_some(),
            "only a quick look-up ends the problem"
        );
        look_up(&mut cache, Ok(vec![address(2)]), later + RETRY_INTERVAL);
        assert_eq!(cache.problem("plc", later + RETRY_INTERVAL), None);
    }

    #[test]
    fn saved_address_waits_once_for_confirmation_and_survives_a_failure() {
        let mut cache = Cache::default();
        let start = Instant::now();
        cache.restore("plc", address(1));
        assert_eq!(
            [start, start + CONFIRM_WAIT].map(|now| cache.request("plc", now)),
            [CONFIRM_WAIT, Duration::ZERO]
        );
        look_up(&mut cache, Err("refused".into()), start);
        assert_eq!(cache.addresses("plc"), [address(1)]);
        assert!(
            cache
                .problem("plc", start)
                .is_some_and(|text| text.contains("refused"))
        );
    }

    #[test]
    fn unknown_names_raise_no_alarm_and_displace_no_address() {
        let mut cache = Cache::default();
        let now = Instant::now();
        look_up(&mut cache, Err("not found".into()), now);
        assert_eq!(cache.problem("plc", now), None);
        cache.restore("gauge", address(1));
        assert!(
            (0..HOSTS_MAX)
                .all(|number| cache.request(&format!("typo{number}"), now) == Duration::MAX)
        );
        assert_eq!(
            (cache.hosts.len(), cache.addresses("gauge")),
            (HOSTS_MAX, vec![address(1)])
        );
    }

    #[test]
    fn failed_look_up_does_not_confirm_the_address_of_a_device() {
        let mut cache = Cache::default();
        let start = Instant::now();
        cache.restore("plc", address(1));
        look_up(&mut cache, Err("no network".into()), start);
        assert_eq!(cache.confirmed("plc"), None);
        let later = start + RECONNECT_INTERVAL;
        assert_eq!(
            [later, later + CONFIRM_WAIT].map(|now| cache.request_confirmation("plc", now)),
            [CONFIRM_WAIT, Duration::ZERO]
        );
        look_up(&mut cache, Ok(vec![address(2)]), later);
        assert_eq!(cache.confirmed("plc"), Some(vec![address(2)]));
    }
}
