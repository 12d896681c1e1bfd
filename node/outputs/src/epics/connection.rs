//! Moves bytes between one client's socket and its session. A client that does not read stops only
//! its own session.

use super::client::Client;
use super::hub::Hub;
use labkeeper_epics::{Malformed, OUTPUT_BYTES_HIGH, Session, Ticket};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

/// The room for one read. It holds about 300 requests to create a channel, which take a
/// millisecond.
const READ_BYTES: usize = 16 << 10;

pub(super) struct Connection {
    pub hub: Arc<Hub>,
    pub session: Box<dyn Session>,
    pub client: Client,
    pub completions: mpsc::UnboundedReceiver<(Ticket, Result<(), String>)>,
}

impl Connection {
    /// Serves the client until it disconnects.
    ///
    /// # Errors
    /// Returns the reason if the connection fails, or if this node ends it.
    pub(super) async fn serve(mut self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut steps = self.hub.steps.subscribe();
        let stalls = self.hub.stalls.count();
        let mut input = vec![];
        let mut output = vec![];
        let mut reviews = *steps.borrow();
        let mut is_posted = true;
        self.session.greet(&mut output);

        loop {
            if self.hub.stalls.count() != stalls {
                stream.set_zero_linger()?;
                return Err(io::Error::other(
                    "the node stood still, so the client's unread requests are too old",
                ));
            }

            let handled = self.handle_input(&mut input, &mut output);
            if std::mem::replace(&mut reviews, *steps.borrow()) != reviews {
                if !self.client.begin_review() {
                    return Err(io::Error::other(
                        "the site has stopped admitting the client",
                    ));
                }
                self.session.review(&mut self.client, &mut output);
            }

            is_posted = is_posted || self.session.post(&mut output);
            let is_full = output.len() >= OUTPUT_BYTES_HIGH;
            stream.write_all(&output).await?;
            handled
                .map_err(|Malformed(reason)| io::Error::new(io::ErrorKind::InvalidData, reason))?;

            output.clear();
            output.shrink_to(2 * OUTPUT_BYTES_HIGH);
            input.reserve(READ_BYTES);

            tokio::select! {
                read = stream.read_buf(&mut input), if input.len() < OUTPUT_BYTES_HIGH => {
                    if read? == 0 && !is_full {
                        return Ok(());
                    }
                }
                Some(first) = self.completions.recv() => {
                    // The new readings must reach the client before the completion does.
                    is_posted = self.session.post(&mut output);
                    for (ticket, outcome) in std::iter::once(first).chain(std::iter::from_fn(|| self.completions.try_recv().ok())) {
                        self.session.complete(ticket, outcome, &mut output);
                    }
                }
                Ok(()) = steps.changed() => is_posted = false,
                // A full output may have left requests or updates unhandled.
                () = tokio::task::yield_now(), if is_full => {}
            }
        }
    }

    /// Handles the complete requests, for as long as the output has room.
    fn handle_input(&mut self, input: &mut Vec<u8>, output: &mut Vec<u8>) -> Result<(), Malformed> {
        let mut consumed = 0;
        while output.len() < OUTPUT_BYTES_HIGH {
            match self
                .session
                .receive(&input[consumed..], &mut self.client, output)?
            {
                0 => break,
                length => consumed += length,
            }
        }

        input.drain(..consumed);
        Ok(())
    }
}
