//! Notifies systemd that the node is ready, and then sends a keep-alive message at half the watchdog interval. systemd kills and restarts a
//! frozen node, so that it cannot resume with stale state.
//!
//! The protocol is `sd_notify(3)`: datagrams to the socket in `NOTIFY_SOCKET`, with `WATCHDOG_USEC` from the unit's `WatchdogSec`. Without
//! these variables, as in a terminal or a container, nothing is sent. A keep-alive message is sent only while this runtime and the
//! consensus runtime schedule tasks, and while neither the disk nor the state machine hangs.

use labkeeper_field::health::Health;
use labkeeper_supervision::{ChildError, Context};
use std::env;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::sleep;

/// Runs until the task is cancelled. `consensus` is the consensus runtime.
///
/// # Errors
/// Fails if systemd's socket cannot be used, or if the consensus runtime has shut down.
pub async fn run(consensus: Handle, health: &Health, ctx: Context) -> Result<(), ChildError> {
    let Some(systemd) = Systemd::from_env()? else {
        ctx.ready();
        ctx.cancelled().await;
        return Ok(());
    };
    systemd.notify("READY=1")?;
    ctx.ready();
    let period = watchdog_period(env::var("WATCHDOG_USEC").ok().as_deref());
    let keep_alive_loop = async {
        let Some(period) = period else { return std::future::pending().await };
        loop {
            consensus.spawn(async {}).await?;
            if !health.is_hung() {
                systemd.notify("WATCHDOG=1")?;
            }
            sleep(period).await;
        }
    };
    let result = ctx.token().run_until_cancelled(keep_alive_loop).await.unwrap_or(Ok(()));
    systemd.notify("STOPPING=1")?;
    result
}

/// Returns half of systemd's watchdog timeout, as its manual recommends.
fn watchdog_period(usec: Option<&str>) -> Option<Duration> {
    let usec: u64 = usec?.parse().ok()?;
    (usec > 0).then(|| Duration::from_micros(usec / 2))
}

struct Systemd {
    socket: UnixDatagram,
    address: SocketAddr,
}

impl Systemd {
    fn from_env() -> std::io::Result<Option<Self>> {
        let Ok(path) = env::var("NOTIFY_SOCKET") else { return Ok(None) };
        // An address that starts with @ is an abstract socket.
        let address = match path.strip_prefix('@') {
            Some(name) => SocketAddr::from_abstract_name(name)?,
            None => SocketAddr::from_pathname(&path)?,
        };
        Ok(Some(Self { socket: UnixDatagram::unbound()?, address }))
    }

    fn notify(&self, message: &str) -> std::io::Result<()> {
        // The call blocks while systemd does not read its socket.
        labkeeper_raft::run_blocking(|| self.socket.send_to_addr(message.as_bytes(), &self.address)).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keep_alive_period_is_half_the_watchdog_timeout() {
        assert_eq!(watchdog_period(Some("3000000")), Some(Duration::from_millis(1_500)));
        for disabled in [None, Some("0"), Some("soon")] {
            assert_eq!(watchdog_period(disabled), None);
        }
    }

    #[test]
    fn notification_reaches_an_abstract_socket() -> std::io::Result<()> {
        let address = SocketAddr::from_abstract_name(format!("labkeeper-test-{}", std::process::id()))?;
        let systemd = UnixDatagram::bind_addr(&address)?;
        Systemd { socket: UnixDatagram::unbound()?, address }.notify("READY=1")?;
        let mut message = [0; 16];
        let len = systemd.recv(&mut message)?;
        assert_eq!(&message[..len], b"READY=1");
        Ok(())
    }
}
