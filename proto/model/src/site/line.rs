//! The configuration of instruments with a line-based text protocol: the commands that are sent,
//! and how responses are parsed.
//!
//! Patterns are regular expressions. They are stored as text here, and the code that matches them
//! compiles them.

use super::check::line::{PAUSE_MAX, RESPONSE_DECIMALS_MAX, SETTLE_MAX};
use super::codes::has_word;
use super::keys::kinds::*;
use std::time::Duration;

/// The largest fraction of a setpoint that the format in `write` may round away. Rounding to two
/// significant digits stays within it.
const ROUNDING_MAX: f64 = 0.05;
/// The largest difference that counts as floating-point error. A computed sweep passes through a
/// value such as 2e-16 instead of zero.
const ARITHMETIC_ERROR_MAX: f64 = 1e-13;

keys! {
    /// The commands that read and write one tag.
    #[derive(Clone, Debug, PartialEq)]
    pub struct LineSource in pub(super) LINE_TAG {
        /// The query. Tags with the same query and the same polling interval share one request.
        /// Default: required if readable
        pub ask: Option<String> => "ask": text(),
        /// The command, with [placeholders](instruments.md#placeholders). Default: required if
        /// writable
        pub write: Option<String>
            => "write": custom(Format::Text, |it| it.write.clone().map_or(Setting::Absent, Setting::Text), LineSource::set_write)
                .for_writing(),
        /// A query that is sent [before each write](instruments.md#checks-before-a-write), except
        /// of the safe value. If the response does not match, nothing is written.
        pub require: Option<LineExchange> => "require": exchange(&PRECONDITION).for_writing(),
        /// A [second command](instruments.md#writes-with-two-commands), which is sent after `write`
        /// was confirmed.
        pub then: Option<String> => "then": text().for_writing(),
        /// A pattern, as an alternative to `field`. Its first group is the value, as in
        /// `'A=(\S+)'`.
        pub parse: Option<String> => "parse": text().suits(TagKind::SCALARS),
        /// The pattern of the line that confirms a write of this tag. Default: the device's `reply`
        pub reply: Option<String> => "reply": text().for_writing(),
        /// A response from the instrument's manual. `site check` and `site apply` test `field`,
        /// `parse` and `type` against it.
        pub example: Option<String> => "example": text(),
        /// The field of the response, counted from 1. Default: the whole response
        pub field: Option<u16> => "field": integer(1..=u16::MAX).suits(TagKind::SCALARS),
        /// The text between the fields, outside quotes. `" "` stands for any run of spaces and
        /// tabs. Default: a comma or a semicolon
        pub separator: Option<String> => "separator": text(),
        /// Whether the response is a [hexadecimal](instruments.md#hexadecimal-numbers) integer
        /// without a prefix. Default: `true` if `write` sends one
        pub hex: Option<bool> => "hex": flag().suits(TagKind::CODES),
        /// The decimals to which the instrument [rounds its
        /// response](instruments.md#rounded-responses). The rounded setpoint then verifies a write.
        /// Default: the response has all digits that were sent
        pub response_decimals: Option<u8> => "response_decimals": integer(0..=RESPONSE_DECIMALS_MAX)
            .for_writing().suits(&[TagKind::Float]),
        /// A status field of the response, as in `{ field = 1, ok = "0" }`. Unless the pattern `ok`
        /// matches the whole field, the tag is `bad:no_value`.
        pub status: Option<LineStatus> => "status": table(&STATUS).suits(TagKind::SCALARS),
        /// The [words that stand for each value](instruments.md#several-words-for-one-state), as in
        /// `[{ words = ["HOLD", "CLMP"], value = 0 }]`.
        pub states: Vec<LineState> => "states": list(table(&STATE)).suits(TagKind::NUMBERS),
        /// Reads one bit of an integer response into a `bool`, or into an integer with `labels`. 0
        /// is the lowest bit.
        pub bit: Option<u32> => "bit": integer(0..=63_u32).suits(&[TagKind::Switch]),
        /// Whether the first byte of the response is the number itself, and not a character.
        pub is_byte: bool => "byte": flag().suits(TagKind::CODES),
        /// A pattern for a `bool`, which is true if the pattern occurs in the response. `field` and
        /// `parse` select the text first.
        pub matches: Option<String> => "matches": text().suits(&[TagKind::Switch]),
        /// [Another query](instruments.md#a-query-that-depends-on-a-mode) that replaces `ask` in one
        /// mode of the instrument.
        pub instead: Option<LineAlternative> => "instead": table(&INSTEAD).suits(TagKind::SCALARS),
        /// Whether `{label}` in `write` stands for the value. It is stored, so that a site with
        /// such a command requires feature level 3.
        pub writes_label: bool,
    }
}

keys! {
    /// The words with which an instrument reports one state.
    #[derive(Clone, Debug, PartialEq)]
    pub struct LineState in STATE {
        /// The responses that mean this state. Letter case does not matter.
        pub words: Vec<String> => "words": list(text()).required("[\"HOLD\"]"),
        /// The number that they stand for, before `scale` and `offset`.
        pub value: f64 => "value": number().required("0"),
    }
}

keys! {
    /// The query that reads a tag in one mode of its instrument.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LineAlternative in INSTEAD {
        /// The query. Its response is parsed like that of the tag's own `ask`.
        pub ask: String => "ask": text().required("\"PERSISTENT?\""),
        /// Up to four queries, whose responses must all match.
        pub when: Vec<LineExchange>
            => "when": list(table(&MODE)).required("[{ ask = \"MODE?\", expect = \"^P\" }]"),
    }
}

keys! {
    MODE: LineExchange = LineExchange::default();
    /// The query, such as `"MODE?"`.
    "ask" => self.ask: text().required("\"MODE?\""),
    /// The pattern of the response in that mode.
    "expect" => self.expect: text().required("\"^P\""),
}

impl LineSource {
    /// Returns the number that `states` gives for a word.
    pub fn value_of_word(&self, text: &str) -> Option<f64> {
        let mut states = self.states.iter();
        let state = states.find(|state| has_word(&state.words, text))?;
        Some(state.value)
    }

    /// Returns how far the instrument's readback may differ from a written float. That is half of
    /// the last digit that `{value:.3}` or `{value:.3e}` keeps, plus the rounding of the response,
    /// plus one step of the six digits with which instruments respond.
    pub fn rounding_error(&self, raw: f64) -> f64 {
        let format_error = self.precision().and_then(|format| {
            let (digits, magnitude) = format
                .strip_suffix(['e', 'E'])
                .map_or((format, 1.0), |digits| (digits, raw.abs()));
            Some(half_digit(magnitude, digits.parse().ok()?))
        });
        format_error.unwrap_or(0.0) + self.response_error() + raw.abs() * 1e-5
    }

    /// Returns how far the response may differ from the number that was sent.
    fn response_error(&self) -> f64 {
        let Some(shown) = self.response_decimals else {
            return 0.0;
        };

        // A response that has all the decimals that were sent is not rounded again. A second half
        // digit would verify the neighbouring value.
        let sent = self.precision().and_then(|digits| digits.parse().ok());
        if sent.is_some_and(|sent: u8| sent <= shown) {
            return 0.0;
        }
        half_digit(1.0, shown)
    }

    /// Returns whether `write` sends the value in hexadecimal, as `{value:04X}` does.
    pub fn writes_hex(&self) -> bool {
        self.format()
            .is_some_and(|format| format.ends_with(['x', 'X']))
    }

    /// Returns whether an integer in the response is hexadecimal even without a prefix.
    pub fn reads_hex(&self) -> bool {
        self.hex.unwrap_or_else(|| self.writes_hex())
    }

    /// Returns the number that a format with fixed decimals would send in place of `raw`, if it
    /// differs from `raw` by more than 5%.
    pub fn distorted_by_rounding(&self, raw: f64) -> Option<f64> {
        let decimals = usize::from(self.precision()?.parse::<u8>().ok()?);
        let sent: f64 = format!("{raw:.decimals$}").parse().ok()?;
        ((sent - raw).abs() > (raw.abs() * ROUNDING_MAX).max(ARITHMETIC_ERROR_MAX)).then_some(sent)
    }

    /// Returns the part of the value's format after the point, such as `3` or `3e`.
    fn precision(&self) -> Option<&str> {
        let (_, precision) = self.format()?.split_once('.')?;
        Some(precision)
    }

    /// Returns the value's format, such as `06.2`.
    fn format(&self) -> Option<&str> {
        let (_, rest) = self.write.as_deref()?.split_once("{value:")?;
        let (format, _) = rest.split_once('}')?;
        Some(format)
    }
}

/// Returns half of the last of `decimals` digits after the point, times `magnitude`.
fn half_digit(magnitude: f64, decimals: u8) -> f64 {
    // Avoid `powi`, whose last bit may differ between the hosts of a site.
    (0..decimals).fold(magnitude / 2.0, |half, _| half / 10.0)
}

keys! {
    /// A status field in a response.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LineStatus in STATUS {
        /// The field of the response that holds the status, counted from 1.
        pub field: u32 = 1 => "field": integer(1..=u32::from(u16::MAX)).required("1"),
        /// The pattern of the whole field if the value is a measurement.
        pub ok: String => "ok": text().required("\"0\""),
    }
}

keys! {
    /// The checksum at the end of each line, in both directions.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LineChecksum in CHECKSUM {
        /// `sum` (of the bytes, modulo 256), `lrc` (the negated sum), `xor`, `crc8-smbus`,
        /// `crc8-maxim`, `crc16-modbus`, `crc16-xmodem` or `crc16-ccitt-false`.
        pub algorithm: String => "algorithm": text().required("\"xor\""),
        /// Whether the checksum has 3 or 5 decimal digits, instead of 2 or 4 hexadecimal ones. The
        /// most significant digit comes first.
        pub is_decimal: bool => "decimal": flag().always_written(),
        /// The text before the checksum, such as `"*"`. The checksum does not cover it.
        pub separator: String => "separator": text().always_written(),
        /// The number of bytes at the start of the line that the checksum does not cover.
        pub skip: u32 => "skip": integer(0..=u32::MAX).always_written(),
    }
}

/// A query and the pattern of its expected response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LineExchange {
    pub ask: String,
    pub expect: String,
}

keys! {
    /// The protocol options of an instrument. They describe it completely: the drivers `scpi` and
    /// `line` differ only in their defaults.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LineOptions in LINE_OPTIONS {
        /// The line terminator, of up to 8 bytes. A table sets one for each direction. `""` means
        /// that there is none.
        pub send_end: String = "\n".into() => "ends": ends(),
        /// The time without data that ends an unterminated response, at most `timeout`. It is also
        /// the shortest time between two sent lines. Default: `"50ms"` if responses have no
        /// terminator
        pub silence: Option<Duration> => "silence": duration(),
        /// The shortest time between a message in either direction and the next line that is sent.
        pub pause: Duration => "pause": duration().at_most(PAUSE_MAX),
        /// Whether the instrument responds to each line with ACK or NAK, and sends a query's data
        /// only after an ENQ. `reply` then defaults to ACK.
        pub enquiry: bool => "enquiry": flag(),
        /// The [checksum](instruments.md#line-checksums) at the end of each line, in both
        /// directions.
        pub checksum: Option<LineChecksum> => "checksum": table(&CHECKSUM),
        /// A query that is sent first at each connect, and to [confirm each
        /// poll](../behaviour/instruments.md#shifted-responses). If the response does not match,
        /// the instrument is neither read nor written.
        pub identify: Option<LineExchange> => "identify": exchange(&IDENTIFY),
        /// The query for the error queue. It is repeated until the queue is empty, at most 10
        /// times. An error after a write fails that write. Errors at connect and before a write are
        /// logged. Default: For `scpi`, `{ ask = "SYST:ERR?", none = '^[+-]?0\b' }`. For `line`,
        /// none
        pub errors: Option<LineExchange> => "errors": exchange(&ERRORS),
        /// A lock request that is sent at each connect, before `start`.
        pub lock: Option<LineExchange> => "lock": exchange(&LOCK),
        /// The pattern of the line that confirms a write, such as `"^OK"`. Any other line fails the
        /// write.
        pub reply: Option<String> => "reply": text(),
        /// The delay after a write.
        pub settle: Duration => "settle": duration().at_most(SETTLE_MAX),
        /// Up to 32 commands that are sent at each connect, such as `"SYST:REM"`. They are also
        /// sent at each takeover, so never include `*RST`.
        pub start: Vec<String> => "start": list(text()),
        /// A line that is sent when the unit changes, such as `"++addr {unit}"` for a GPIB gateway.
        /// The gateway must fetch responses by itself.
        pub select: Option<String> => "select": text(),
        /// The terminator of a response. It is empty if `silence` ends a response.
        pub receive_end: String = "\n".into(),
    }
}

impl LineOptions {
    /// The default of `silence`. It is three times the 16 ms for which a USB adapter buffers bytes.
    pub const SILENCE_DEFAULT: Duration = Duration::from_millis(50);

    /// Returns the options that SCPI requires of every instrument: an error queue in which 0 means
    /// no error.
    pub fn scpi() -> Self {
        Self {
            errors: Some(LineExchange {
                ask: "SYST:ERR?".into(),
                expect: r"^[+-]?0\b".into(),
            }),
            ..Self::default()
        }
    }
}

keys! {
    ENDS: (String, String) = Default::default();
    /// The terminator of sent lines, such as `"\r"`.
    "send" => self.0: text().required("\"\\r\""),
    /// The terminator of received lines, such as `"\r\n"`. Include the prompt here, if the
    /// instrument sends one.
    "receive" => self.1: text().required("\"\\r\\n\""),
}

keys! {
    IDENTIFY: LineExchange = LineExchange::default();
    /// The query, such as `"*IDN?"`.
    "ask" => self.ask: text().required("\"*IDN?\""),
    /// The pattern of the expected response.
    "expect" => self.expect: text().required("\"^ACME,PS-3,\""),
}

keys! {
    PRECONDITION: LineExchange = LineExchange::default();
    /// The query, such as `":SOUR:FUNC?"`.
    "ask" => self.ask: text().required("\":SOUR:FUNC?\""),
    /// The pattern of the response that allows the write.
    "expect" => self.expect: text().required("\"^VOLT\""),
}

keys! {
    ERRORS: LineExchange = LineExchange::default();
    /// The query.
    "ask" => self.ask: text().required("\"SYST:ERR?\""),
    /// The pattern of the response that means "no error".
    "none" => self.expect: text().required("\"^0\""),
}

keys! {
    LOCK: LineExchange = LineExchange::default();
    /// The request, such as `"SYST:LOCK:REQ?"`.
    "take" => self.ask: text().required("\"SYST:LOCK:REQ?\""),
    /// The pattern of the response that means "lock granted", such as `"^1"`.
    "won" => self.expect: text().required("\"^1\""),
}

impl LineSource {
    fn set_write(&mut self, setting: Setting) {
        self.write = setting.into_string();
        self.writes_label = self
            .write
            .as_ref()
            .is_some_and(|line| line.contains("{label}"));
    }
}

pub(super) fn options() -> Kind<LineOptions> {
    let complete = |options: LineOptions| {
        let silence = options.silence.or(options
            .receive_end
            .is_empty()
            .then_some(LineOptions::SILENCE_DEFAULT));
        let [reply, select] =
            [options.reply, options.select].map(|text| text.filter(|text| !text.is_empty()));
        Some(LineOptions {
            silence,
            reply,
            select,
            ..options
        })
    };
    table(&LINE_OPTIONS).map(|options: &LineOptions| Some(options.clone()), complete)
}

/// One terminator for both directions, or a table.
fn ends() -> Declaration<Field<LineOptions>> {
    let common = |(send, receive): &(String, String)| (send == receive).then(|| send.clone());
    let pair = text()
        .map(common, |end| Some((end.clone(), end)))
        .or(table(&ENDS));
    pair.stored_by(
        |it: &LineOptions| (it.send_end.clone(), it.receive_end.clone()),
        |it, ends| (it.send_end, it.receive_end) = ends,
    )
}

/// A query with the pattern of its response, or `false`.
fn exchange(section: &'static Section<LineExchange>) -> Kind<Option<LineExchange>> {
    let disabled = flag().map(
        |exchange: &Option<LineExchange>| exchange.is_none().then_some(false),
        |_| Some(None),
    );
    disabled
        .format(Format::Disabled(&section.keys))
        .or(table(section).map(Option::clone, |exchange| Some(Some(exchange))))
}
