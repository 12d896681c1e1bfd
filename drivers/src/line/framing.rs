//! Describes how lines are delimited and timed on a connection. Does no I/O.

use super::checksum::Checksum;
use std::time::Duration;

/// The control character that requests the data of a two-step query.
pub(crate) const ENQ: &str = "\u{5}";
/// The control character with which an instrument accepts a line.
pub(crate) const ACK: &str = "\u{6}";
/// The control character with which an instrument rejects a line.
pub(crate) const NAK: &str = "\u{15}";

/// The line terminators, the checksum and the timing of an instrument.
#[derive(Clone, Debug, Default)]
pub struct LineFraming {
    /// The terminator of sent lines.
    pub send_end: String,
    /// The terminator of responses. It is ignored if `silence` is set.
    pub receive_end: String,
    /// The longest time from sending a query to the end of its response.
    pub timeout: Duration,
    /// The time without data that ends a response without a terminator.
    pub silence: Option<Duration>,
    /// The shortest time between a message in either direction and the next line that is sent.
    pub pause: Duration,
    /// Whether every query has two steps: the query and its ACK, then ENQ and the data.
    pub enquiry: bool,
    /// The checksum at the end of each line.
    pub checksum: Option<Checksum>,
}

impl LineFraming {
    /// Returns the time for which the line must be idle before a line is sent. If silence ends a
    /// response, it also has to separate two commands.
    pub(super) fn gap(&self) -> Duration {
        self.pause.max(self.silence.unwrap_or_default())
    }

    /// Returns the line of the first step, if the query has two steps. A query may also spell out
    /// its own line end and ENQ.
    pub(super) fn first_step<'a>(&self, query: &'a str) -> Option<&'a str> {
        query
            .strip_suffix(ENQ)
            .filter(|line| line.ends_with(['\r', '\n']))
            .or(self.enquiry.then_some(query))
    }

    /// Appends the checksum and the terminator `end` to a line. ACK and NAK have no checksum.
    pub(crate) fn frame(&self, line: &str, end: &str) -> String {
        let checksum = self
            .checksum
            .as_ref()
            .filter(|_| ![ACK, NAK].contains(&line));
        format!(
            "{line}{}{end}",
            checksum
                .map(|checksum| checksum.suffix(line.as_bytes()))
                .unwrap_or_default()
        )
    }

    /// Returns a received line without its checksum, or `None` if the checksum is missing or wrong.
    pub(crate) fn strip_checksum<'a>(&self, line: &'a [u8]) -> Option<&'a [u8]> {
        let is_control = [ACK, NAK]
            .iter()
            .any(|control| line.trim_ascii() == control.as_bytes());
        let Some(checksum) = self.checksum.as_ref().filter(|_| !is_control) else {
            return Some(line);
        };

        // The rest of the previous line's terminator may precede the line. Leading spaces count
        // towards the checksum.
        let start = line
            .iter()
            .take_while(|byte| matches!(**byte, b'\r' | b'\n'))
            .count();
        checksum.strip(line[start..].trim_ascii_end())
    }
}
