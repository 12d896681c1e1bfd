//! Serves tags to EPICS clients over Channel Access and PVAccess (ADR 0052). The crate
//! `labkeeper-epics` implements the protocols.
//!
//! ```text
//!   listener.rs ── searches, beacons ──┐                 ┌── publications.rs   which names a client may see
//!        └─► connection.rs ─► session ─┴─► client.rs ────┼── hub.rs, table.rs, view.rs, arrays.rs   samples and state -> PVs
//!                 └─ stall.rs                            ├── responder.rs      which node answers a search    (pure)
//!                                                        └── puts.rs           puts -> commands, except the releases of buttons.rs
//! ```
//!
//! A port is open only while the node has `listen.epics` and the site publishes tags over that
//! protocol.

mod arrays;
mod buttons;
mod client;
mod connection;
mod hub;
mod interface;
mod listener;
mod publications;
mod puts;
mod responder;
mod stall;
mod table;
mod view;

use crate::publish::PublishErrorSender;
use hub::Hub;
use interface::Interface;
use labkeeper_api::services::Services;
use labkeeper_config::EpicsListen;
use labkeeper_supervision::ChildError;
use listener::Listener;
use publications::Protocol;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// How often the configuration and the host's addresses are checked. A floating address is served
/// this soon after it has moved here.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long no node may listen before that is reported. It covers a restart of the only node that
/// listens.
const UNSERVED_MAX: Duration = Duration::from_secs(10);

/// The tasks that serve a set of protocols. Dropping it closes all ports and connections.
struct Server {
    protocols: Vec<Protocol>,
    tasks: JoinSet<()>,
}

impl Server {
    fn start(
        services: &Services,
        listen: EpicsListen,
        interface: Interface,
        protocols: Vec<Protocol>,
    ) -> io::Result<Self> {
        let listeners: Vec<_> = protocols
            .iter()
            .map(|protocol| Listener::bind(listen, interface, *protocol))
            .collect::<io::Result<_>>()?;
        let hub = Arc::new(Hub::new(services.clone())?);

        let mut tasks = JoinSet::new();
        for listener in listeners {
            tasks.spawn(listener.serve(Arc::clone(&hub)));
        }
        tasks.spawn(hub.run());
        Ok(Self { protocols, tasks })
    }
}

/// Opens and closes the ports as the configuration changes. `last_error` gets the reason why
/// published tags are not served.
pub async fn run(
    services: Services,
    listen: Option<EpicsListen>,
    last_error: PublishErrorSender,
) -> Result<(), ChildError> {
    let mut server: Option<Server> = None;
    let mut served_at = Instant::now();
    loop {
        let mut protocols = services
            .cluster
            .read(|machine| Protocol::published_by(machine.site()));
        // A removed node has old setpoints. Its clients search for another server once it closes.
        if services.cluster.is_removed() {
            protocols.clear();
        }

        let wanted = listen.filter(|_| !protocols.is_empty());
        let is_served_elsewhere = || {
            services
                .status
                .peers
                .states()
                .iter()
                .any(|peer| peer.serves_epics)
        };

        if protocols.is_empty() || server.is_some() || is_served_elsewhere() {
            served_at = Instant::now();
        }
        let is_unserved = served_at.elapsed() > UNSERVED_MAX;
        let mut error = None;

        match wanted.map(|listen| (listen, Interface::with_address(listen.address))) {
            Some((_, Some(_)))
                if server
                    .as_ref()
                    .is_some_and(|server| server.protocols == protocols) => {}
            Some((listen, Some(interface))) => {
                if let Some(mut previous) = server.take() {
                    previous.tasks.shutdown().await;
                }
                match Server::start(&services, listen, interface, protocols) {
                    Ok(started) => server = Some(started),
                    Err(cause) => {
                        error = Some(format!(
                            "cannot listen for EPICS clients at {}: {cause}; check listen.epics",
                            listen.address
                        ))
                    }
                }
            }
            // A floating address is on one host at a time, so its absence is a fault only if no
            // node listens.
            Some((listen, None)) => {
                server = None;
                error = is_unserved
                    .then(|| format!("no node listens for EPICS clients, and this host lacks {}; check listen.epics", listen.address));
            }
            None => {
                server = None;
                error = is_unserved.then(|| {
                    "no node listens for EPICS clients; set listen.epics in node.toml".to_owned()
                });
            }
        }

        services
            .status
            .serves_epics
            .store(server.is_some(), Ordering::Relaxed);
        if last_error.send_replace(error.clone()) != error
            && let Some(error) = error
        {
            tracing::warn!("{error}");
        }

        if let Some(ended) = server
            .as_mut()
            .and_then(|server| server.tasks.try_join_next())
        {
            return Ok(ended?);
        }
        sleep(CHECK_INTERVAL).await;
    }
}
