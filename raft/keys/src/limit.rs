//! Limits the number of connections on a port, so that clients cannot use up the file descriptors
//! of the process.
//!
//! A full port closes the connection that has been idle longest, and accepts the new one. A
//! connection is idle while it has no request in progress. At most three quarters of the
//! connections may be busy, so an idle one can always be closed, and another node can always
//! connect. Connections from other nodes stop counting once they are identified. `admin.sock` is
//! not counted.

use crate::connection_info::ConnectionFlags;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Each port gets an eighth of the descriptors. A node has up to four ports, so half remain for the
/// log, the history, devices and peers.
const OPEN_FILES_DIVISOR: u64 = 8;
/// The lowest limit per port. It is enough for a few browsers with six connections each.
const CONNECTIONS_MIN: u64 = 16;
/// The highest limit per port. At about 30 kB per connection, a full port uses 250 MB.
const CONNECTIONS_MAX: u64 = 8_192;
/// The number of connections that may still be closing while new ones are accepted. Closing takes
/// one poll of the connection's task, so a few are enough.
const CLOSING_MAX: usize = 8;

/// The connection limit of each of a node's ports, and the latest problem that a port has reported.
/// Clones share that report.
#[derive(Clone, Debug)]
pub struct ConnectionLimit {
    per_port: usize,
    problems: Arc<Mutex<BTreeMap<Option<u16>, String>>>,
}

impl ConnectionLimit {
    /// Returns the limit for a process that may have this many open files.
    pub fn for_open_files(open_files: u64) -> Self {
        Self {
            per_port: (open_files / OPEN_FILES_DIVISOR).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX)
                as usize,
            problems: Arc::default(),
        }
    }

    /// Returns the latest problem of each port since the last call. It explains why the port closed
    /// a connection or refused a request. A failure to accept has no port, because it affects all.
    pub fn take_problems(&self) -> BTreeMap<Option<u16>, String> {
        std::mem::take(&mut *self.problems.lock())
    }

    pub(crate) fn report(&self, port: Option<u16>, problem: String) {
        self.problems.lock().insert(port, problem);
    }
}

/// The counted connections of one port.
#[derive(Debug)]
pub(crate) struct ConnectionTable {
    limit: ConnectionLimit,
    port: u16,
    descriptors: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    open: BTreeMap<u64, Entry>,
    /// The ids of idle connections, by the tick at which they became idle.
    idle: BTreeMap<u64, u64>,
    busy: usize,
    /// Incremented for each new connection, and each time a connection becomes idle. A connection's
    /// id is its first tick.
    tick: u64,
}

#[derive(Debug)]
struct Entry {
    flags: Arc<ConnectionFlags>,
    from: IpAddr,
    requests: usize,
    idle_since: u64,
    _descriptor: OwnedSemaphorePermit,
}

impl ConnectionTable {
    pub(crate) fn new(limit: ConnectionLimit, port: u16) -> Arc<Self> {
        Arc::new(Self {
            descriptors: Arc::new(Semaphore::new(limit.per_port + CLOSING_MAX)),
            limit,
            port,
            state: Mutex::default(),
        })
    }

    /// Waits until another connection may be accepted.
    pub(crate) async fn reserve(&self) -> OwnedSemaphorePermit {
        self.descriptors
            .clone()
            .acquire_owned()
            .await
            .expect("the semaphore is never closed")
    }

    /// Counts a new connection. If the port is full, this closes the connection that has been idle
    /// longest.
    pub(crate) fn add(
        self: &Arc<Self>,
        descriptor: OwnedSemaphorePermit,
        flags: Arc<ConnectionFlags>,
        from: IpAddr,
    ) -> Slot {
        let state = &mut *self.state.lock();
        if state.open.len() >= self.limit.per_port
            && let Some(oldest) = state
                .idle
                .pop_first()
                .and_then(|(_, id)| state.open.get(&id))
        {
            // The entry stays in `open` until its socket is closed, because it holds a descriptor
            // until then.
            oldest.flags.close();
            let port = self.port;
            let max = self.limit.per_port;
            let from = oldest.from;
            self.limit.report(Some(port), format!("port {port} has reached its limit of {max} connections, and closed an idle one from {from}"));
        }

        state.tick += 1;
        let id = state.tick;
        state.open.insert(
            id,
            Entry {
                flags,
                from,
                requests: 0,
                idle_since: id,
                _descriptor: descriptor,
            },
        );
        state.idle.insert(id, id);

        Slot {
            table: self.clone(),
            id,
        }
    }
}

/// A connection's entry in the table of its port.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    table: Arc<ConnectionTable>,
    id: u64,
}

impl Slot {
    /// Stops counting the connection.
    pub(crate) fn release(&self) {
        let state = &mut *self.table.state.lock();
        let Some(entry) = state.open.remove(&self.id) else {
            return;
        };

        state.idle.remove(&entry.idle_since);
        state.busy -= usize::from(entry.requests > 0);
    }

    pub(crate) fn begin_request(&self) -> Result<ActiveRequest, String> {
        let ConnectionTable {
            limit, port, state, ..
        } = &*self.table;
        let state = &mut *state.lock();

        // A connection without an entry is exempt from the limit.
        let Some(entry) = state.open.get_mut(&self.id) else {
            return Ok(ActiveRequest::default());
        };

        // The limit counts connections, so a further request on a busy one is always admitted.
        if entry.requests == 0 {
            let max = limit.per_port / 4 * 3;
            if state.busy >= max {
                let problem = format!(
                    "port {port} has reached its limit of {max} connections with a request or stream in progress"
                );
                limit.report(
                    Some(*port),
                    format!("{problem}, and refused a request from {}", entry.from),
                );
                return Err(problem);
            }

            state.busy += 1;
            state.idle.remove(&entry.idle_since);
        }

        entry.requests += 1;
        Ok(ActiveRequest(Some(self.clone())))
    }
}

/// Releases a slot when the connection's socket is closed.
pub(crate) struct SlotOwner(pub(crate) Slot);

impl Drop for SlotOwner {
    fn drop(&mut self) {
        self.0.release();
    }
}

/// A request in progress. Its connection is not closed as idle until this is dropped.
#[derive(Debug, Default)]
pub struct ActiveRequest(Option<Slot>);

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let Some(Slot { table, id }) = &self.0 else {
            return;
        };

        let state = &mut *table.state.lock();
        let Some(entry) = state.open.get_mut(id) else {
            return;
        };

        entry.requests -= 1;
        if entry.requests == 0 {
            state.busy -= 1;
            state.tick += 1;
            entry.idle_since = state.tick;
            state.idle.insert(state.tick, *id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn connect(
        table: &Arc<ConnectionTable>,
        count: usize,
    ) -> Vec<(Arc<ConnectionFlags>, SlotOwner)> {
        let mut connections = vec![];
        for _ in 0..count {
            let flags = Arc::<ConnectionFlags>::default();
            connections.push((
                flags.clone(),
                SlotOwner(table.add(table.reserve().await, flags, [127, 0, 0, 1].into())),
            ));
        }
        connections
    }

    #[tokio::test]
    async fn full_port_closes_longest_idle_connection_but_not_busy_or_peer() {
        let limit = ConnectionLimit::for_open_files(16 * OPEN_FILES_DIVISOR);
        let table = ConnectionTable::new(limit.clone(), 7670);
        let first = connect(&table, 16).await;
        let _stream = first[0].1.0.begin_request().expect("a free slot");
        drop(first[1].1.0.begin_request());
        first[2].1.0.release();
        let _fits = connect(&table, 1).await;
        assert!(limit.take_problems().is_empty());
        let _more = connect(&table, 2).await;
        assert_eq!(
            (0..16)
                .filter(|n| first[*n].0.is_closed())
                .collect::<Vec<_>>(),
            [3, 4]
        );
        assert!(
            limit
                .take_problems()
                .get(&Some(7670))
                .is_some_and(|problem| problem.contains("limit of 16 connections"))
        );
    }

    #[tokio::test]
    async fn a_quarter_of_the_connections_stays_idle() {
        let table = ConnectionTable::new(
            ConnectionLimit::for_open_files(16 * OPEN_FILES_DIVISOR),
            7670,
        );
        let mut connections = connect(&table, 13).await;
        let _streams: Vec<_> = connections[..12]
            .iter()
            .map(|(_, slot)| slot.0.begin_request().expect("a free slot"))
            .collect();
        assert!(connections[12].1.0.begin_request().is_err());
        assert!(
            connections[0].1.0.begin_request().is_ok(),
            "a busy connection can have more requests"
        );
        connections.remove(0);
        assert!(connections[11].1.0.begin_request().is_ok());
    }
}
