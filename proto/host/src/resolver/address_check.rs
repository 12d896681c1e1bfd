//! Detects a connection that was opened to an outdated address. After a power cut, that address may
//! belong to another device. Nodes check each other's identity, but most devices have none.

use super::{STATE, name_and_port, refresh, wait_for_look_up};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How often an unconfirmed address is compared. A bus does so at each poll, which is about as
/// often.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Compares the addresses that a connection has used with the next successful look-up.
#[derive(Debug, Default)]
pub struct AddressCheck {
    unconfirmed: Option<(String, Vec<SocketAddr>)>,
    was_outdated: bool,
}

impl AddressCheck {
    /// Prepares a connection to `host:port`. Gives a working name server a moment to confirm the
    /// address first.
    pub async fn begin(&mut self, address: &str) {
        self.unconfirmed = None;
        // A name server that answers differently each time must not cause endless reconnections.
        let is_corrected = std::mem::take(&mut self.was_outdated);
        let Some((name, _)) = name_and_port(address) else {
            return;
        };
        if is_corrected || STATE.lock().cache.addresses(name).is_empty() {
            return;
        }
        let wait = STATE
            .lock()
            .cache
            .request_confirmation(name, Instant::now());
        wait_for_look_up(name, wait).await;
        self.unconfirmed = Some((name.to_owned(), STATE.lock().cache.addresses(name)));
    }

    /// Returns true once if the name has lost an address that the connection may have used. The
    /// caller must then connect again.
    pub fn take_outdated(&mut self) -> bool {
        let Some((name, used)) = &self.unconfirmed else {
            return false;
        };
        let Some(current) = STATE.lock().cache.confirmed(name) else {
            return false;
        };
        self.was_outdated = !used.iter().all(|address| current.contains(address));
        self.unconfirmed = None;
        self.was_outdated
    }

    /// Waits until [`Self::take_outdated`] is true, and repeats failed look-ups meanwhile. Never
    /// returns if the address is confirmed.
    pub async fn wait_until_outdated(&mut self) {
        while !self.take_outdated() {
            let Some((name, _)) = &self.unconfirmed else {
                return std::future::pending().await;
            };
            refresh(name);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiting_connection_learns_that_its_address_is_outdated() {
        let used = vec![SocketAddr::from(([127, 0, 0, 207], 0))];
        let mut check = AddressCheck {
            unconfirmed: Some(("localhost".into(), used)),
            was_outdated: false,
        };
        tokio::time::timeout(Duration::from_secs(60), check.wait_until_outdated())
            .await
            .unwrap();
        assert!(
            tokio::time::timeout(Duration::ZERO, check.wait_until_outdated())
                .await
                .is_err()
        );
    }
}
