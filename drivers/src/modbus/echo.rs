//! Detects and removes the echo of a two-wire RS-485 adapter. Does no I/O.
//!
//! Such an adapter receives every request that it sends. The response to functions 5, 6 and 22
//! equals the request, so the echo of a write looks exactly like the device's confirmation. The
//! response to any other function differs from its request, and shows whether the line echoes. A
//! write is therefore sent only once it is known whether the line echoes.

/// The maximum number of bytes that may arrive for one request: sixteen frames of maximum length.
/// More counts as a flood.
pub(super) const RECEIVED_MAX: usize = 4_096;

/// Whether a serial line returns each request before the response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Echo {
    #[default]
    Unknown,
    Absent,
    Present,
}

/// Whether a device confirms this function by repeating the request.
pub(super) const fn response_equals_request(function: u8) -> bool {
    matches!(function, 5 | 6 | 22)
}

/// Separates the response to one RTU request from the request's echo.
#[derive(Debug, Default)]
pub(super) struct EchoFilter {
    echo: Echo,
    request: Vec<u8>,
    received: Vec<u8>,
    /// How many of the received bytes were passed on or removed.
    consumed: usize,
    is_removed: bool,
}

impl EchoFilter {
    pub(super) fn new(echo: Echo) -> Self {
        Self {
            echo,
            ..Self::default()
        }
    }

    pub(super) const fn echo(&self) -> Echo {
        self.echo
    }

    pub(super) fn handle_sent(&mut self, frame: &[u8]) {
        if self.request.is_empty() {
            self.request = frame.to_vec();
        }
    }

    /// Handles bytes received from the line. After an error, the connection must be closed.
    pub(super) fn handle_received(&mut self, bytes: &[u8]) -> Result<(), &'static str> {
        self.received.extend(bytes);
        if self.received.len() > RECEIVED_MAX {
            return Err("more bytes arrived than any response can have");
        }

        if self.is_removed || !(self.echo == Echo::Present || self.can_detect()) {
            return Ok(());
        }

        // A line driver that switches on can put a stray byte before the echo.
        let Some(start) = self
            .received
            .windows(self.request.len().max(1))
            .position(|window| window == self.request)
        else {
            return Ok(());
        };

        self.echo = Echo::Present;
        self.is_removed = true;
        if self.consumed > 0 {
            return Err("the line echoes requests; the echo is removed from the next request on");
        }

        self.consumed = start + self.request.len();
        Ok(())
    }

    /// Returns up to `max` bytes of the response. Bytes that may still turn out to be the echo are
    /// held back.
    pub(super) fn take_response(&mut self, max: usize) -> &[u8] {
        let awaits_echo = match self.echo {
            Echo::Present => !self.is_removed,
            Echo::Unknown => self.request.starts_with(&self.received),
            Echo::Absent => false,
        };

        let start = self.consumed;
        if !awaits_echo {
            self.consumed = self.received.len().min(start + max);
        }
        &self.received[start..self.consumed]
    }

    /// Records that a valid response was decoded.
    pub(super) fn handle_response(&mut self) {
        if !self.is_removed && self.can_detect() {
            self.echo = Echo::Absent;
        }
    }

    /// Records that no valid response arrived in time.
    pub(super) fn handle_timeout(&mut self) {
        self.echo = match self.echo {
            // The echo was damaged, or the adapter was replaced.
            Echo::Present if !self.is_removed => Echo::Unknown,
            // An adapter echoes even if the device is silent. A short response can also equal the
            // start of its request.
            Echo::Unknown if self.can_detect() && self.request.starts_with(&self.received) => {
                Echo::Absent
            }
            echo => echo,
        };
    }

    fn can_detect(&self) -> bool {
        self.request
            .get(1)
            .is_some_and(|function| !response_equals_request(*function))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: [u8; 8] = [1, 3, 0, 0, 0, 1, 0x84, 0x0a];
    const VALUE: [u8; 7] = [1, 3, 2, 0, 1, 0x79, 0x84];
    const WRITE: [u8; 8] = [1, 6, 0, 0, 0, 1, 0x48, 0x0a];

    /// Feeds the bytes one at a time; returns the filter and the bytes that reach the decoder.
    fn exchange(
        echo: Echo,
        request: &[u8],
        line: &[&[u8]],
    ) -> (EchoFilter, Result<Vec<u8>, &'static str>) {
        let mut filter = EchoFilter::new(echo);
        filter.handle_sent(request);
        let passed = line
            .concat()
            .into_iter()
            .try_fold(vec![], |mut passed, byte| {
                filter.handle_received(&[byte])?;
                passed.extend(filter.take_response(256));
                Ok(passed)
            });
        (filter, passed)
    }

    #[test]
    fn read_detects_whether_the_line_echoes() {
        for (line, expected) in [
            (&[&READ[..], &VALUE][..], Echo::Present),
            (&[&VALUE[..]][..], Echo::Absent),
        ] {
            let (mut filter, passed) = exchange(Echo::Unknown, &READ, line);
            filter.handle_response();
            assert_eq!((filter.echo(), passed), (expected, Ok(VALUE.to_vec())));
        }
    }

    #[test]
    fn with_echo_only_the_second_copy_confirms_a_write() {
        assert_eq!(exchange(Echo::Present, &WRITE, &[&WRITE]).1, Ok(vec![]));
        assert_eq!(
            exchange(Echo::Present, &WRITE, &[&[0], &WRITE]).1,
            Ok(vec![]),
            "after a stray byte"
        );
        assert_eq!(
            exchange(Echo::Present, &WRITE, &[&WRITE, &WRITE]).1,
            Ok(WRITE.to_vec())
        );
        assert_eq!(
            exchange(Echo::Absent, &WRITE, &[&WRITE]).1,
            Ok(WRITE.to_vec())
        );
    }

    #[test]
    fn unexpected_echo_fails_the_read_and_is_remembered() {
        for (echo, stray) in [(Echo::Absent, &[][..]), (Echo::Unknown, &[0][..])] {
            let (filter, passed) = exchange(echo, &READ, &[stray, &READ, &VALUE]);
            assert_eq!((filter.echo(), passed.is_err()), (Echo::Present, true));
        }
    }

    #[test]
    fn timeout_never_changes_a_known_echo_to_absent() {
        let after = |echo, line: &[u8]| {
            let (mut filter, _) = exchange(echo, &READ, &[line]);
            filter.handle_timeout();
            filter.echo()
        };
        assert_eq!(
            [after(Echo::Present, &READ), after(Echo::Present, &[])],
            [Echo::Present, Echo::Unknown]
        );
        assert_eq!(
            [after(Echo::Unknown, &[]), after(Echo::Unknown, &[0xff])],
            [Echo::Absent, Echo::Unknown]
        );
    }
}
