//! Keeps a node with a broken uplink from adding its timeout to each notification.
//!
//! After a slow failure, the node gives up its turn early. Its request goes on in the background,
//! so that it notices the repair. That can cause a duplicate with the same key.

use labkeeper_host::task::spawn;
use labkeeper_model::Name;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

/// The length of a shortened turn. Two of them leave the third node half of the two seconds in
/// which an alarm must arrive.
const SHORT_TURN: Duration = Duration::from_millis(500);

/// This node's connection to the servers of one channel.
#[derive(Default)]
pub(super) struct Uplink {
    /// The routes whose last request has failed, and took longer than a short turn.
    slow_routes: Arc<Mutex<BTreeSet<Name>>>,
}

impl Uplink {
    /// Returns the result of a request.
    ///
    /// # Errors
    /// Fails without that result if the route's last request has failed slowly, and
    /// `may_hand_over` allows it.
    pub(super) async fn send<T: Send + 'static>(
        &self,
        route: &Name,
        request: impl Future<Output = T> + Send + 'static,
        has_failed: fn(&T) -> bool,
        may_hand_over: impl Fn() -> bool,
    ) -> Result<T, String> {
        let slow_routes = Arc::clone(&self.slow_routes);
        let name = route.clone();
        let mut task = AbortOnDropHandle::new(spawn(async move {
            let started = Instant::now();
            let result = request.await;

            if has_failed(&result) && started.elapsed() > SHORT_TURN {
                slow_routes.lock().insert(name);
            } else {
                slow_routes.lock().remove(&name);
            }
            result
        }));

        loop {
            if let Ok(ended) = timeout(SHORT_TURN, &mut task).await {
                return ended.map_err(|error| error.to_string());
            }

            let is_slow = self.slow_routes.lock().contains(route);
            if is_slow && may_hand_over() {
                // The request's own timeout ends it.
                spawn(task);
                return Err(format!(
                    "no response within {SHORT_TURN:?}, after an earlier failure"
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    const SLOW: Duration = Duration::from_secs(10);

    /// Returns whether the node has waited for the end of a slow request.
    async fn waits(uplink: &Uplink, fails: bool, may_hand_over: bool) -> bool {
        let route = Name::new("pager").unwrap();
        let request = async move {
            sleep(SLOW).await;
            fails
        };

        let sent = uplink
            .send(&route, request, |fails| *fails, || may_hand_over)
            .await;
        sleep(SLOW).await;
        sent.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn turn_is_short_from_the_first_timeout_until_the_repair() {
        let uplink = Uplink::default();
        assert!(waits(&uplink, true, true).await);
        assert!(!waits(&uplink, true, true).await);
        assert!(waits(&uplink, true, false).await, "no other node can send");

        assert!(!waits(&uplink, false, true).await);
        assert!(waits(&uplink, false, true).await);
    }
}
