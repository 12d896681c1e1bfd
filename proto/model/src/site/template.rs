//! Webhook templates: the JSON body that a third-party service expects, with placeholders such as
//! `{text}` inside its strings.
//!
//! ```text
//!   {"msgtype": "text", "text": {"content": "{text}"}}
//! ```
//!
//! A template is parsed as JSON when it is configured, and substituted values are escaped as JSON
//! string content. Text from an alarm or a user therefore stays inside its string and cannot add a
//! key or end the message. This module knows only the placeholder names, not the alarms.
//!
//! If a route maps all priorities to numbers, `{priority}` may also stand outside a string.

use super::RouteSpec;
use crate::{Message, joined, msg};
use std::fmt::Write as _;

/// Maximum nesting of arrays and objects. Chat services use three or four levels.
const DEPTH_MAX: usize = 16;

/// The only placeholder that can be a JSON number.
const NUMBER_PLACEHOLDER: &str = "{priority}";

/// A parsed template: alternating literal text and placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template<'t> {
    /// Each literal text with the name of the placeholder that follows it.
    parts: Vec<(&'t str, &'static str)>,
    /// The literal text after the last placeholder.
    rest: &'t str,
    /// Whether the JSON is an object that contains no array or object.
    is_flat: bool,
}

impl<'t> Template<'t> {
    /// The available placeholders.
    pub const PLACEHOLDERS: [&'static str; 15] = [
        "key",
        "site",
        "route",
        "alarm",
        "occurrence",
        "transition",
        "state",
        "priority",
        "segment",
        "text",
        "subject",
        "at",
        "count",
        "action",
        "link",
    ];

    /// Parses a template.
    ///
    /// # Errors
    /// Returns a message if the text is not valid JSON or has an unknown placeholder.
    pub fn parse(text: &'t str) -> Result<Self, Message> {
        Self::scan(text, false)
    }

    /// Parses the template of a route, if it has one.
    ///
    /// # Errors
    /// Like [`Self::parse`]. The template of a form must also be an object without nested values.
    pub fn of_route(route: &'t RouteSpec) -> Result<Option<Self>, Message> {
        let Some(text) = &route.template else {
            return Ok(None);
        };

        let has_numbers =
            !route.priorities.is_empty() && route.priorities.values().all(|text| is_number(text));
        let template = Self::scan(text, has_numbers)?;
        if route.form && !template.is_flat {
            return Err(msg!(form_is_not_flat));
        }
        Ok(Some(template))
    }

    fn scan(text: &'t str, is_priority_number: bool) -> Result<Self, Message> {
        let mut scanner = JsonScanner {
            text,
            position: 0,
            literal_start: 0,
            parts: vec![],
            is_priority_number,
            has_nesting: false,
        };
        scanner.value(0)?;
        scanner.skip_whitespace();
        if scanner.position < text.len() {
            return Err(scanner.error_here(msg!(json_trailing_text)));
        }
        Ok(Self {
            parts: scanner.parts,
            rest: text.get(scanner.literal_start..).unwrap_or_default(),
            is_flat: text.trim_start().starts_with('{') && !scanner.has_nesting,
        })
    }

    /// Returns the JSON with all placeholders substituted. `value` returns the text for a
    /// placeholder name.
    pub fn render(&self, value: impl Fn(&str) -> String) -> String {
        let mut json = String::new();
        for (before, name) in &self.parts {
            json.push_str(before);
            value(name).chars().for_each(|ch| escape(&mut json, ch));
        }
        json + self.rest
    }
}

/// Appends a character to a JSON string, escaped according to RFC 8259, section 7.
fn escape(json: &mut String, ch: char) {
    match ch {
        '"' | '\\' => json.extend(['\\', ch]),
        '\n' => json.push_str("\\n"),
        // Writing to a `String` cannot fail.
        control if control < ' ' => drop(write!(json, "\\u{:04x}", u32::from(control))),
        plain => json.push(plain),
    }
}

struct JsonScanner<'t> {
    text: &'t str,
    /// The position of the next byte.
    position: usize,
    /// The start of the current literal text.
    literal_start: usize,
    parts: Vec<(&'t str, &'static str)>,
    /// Whether `{priority}` always becomes a number.
    is_priority_number: bool,
    /// Whether an array or an object contains another one.
    has_nesting: bool,
}

impl<'t> JsonScanner<'t> {
    fn value(&mut self, depth: usize) -> Result<(), Message> {
        if depth > DEPTH_MAX {
            return Err(msg!(json_too_deep, DEPTH_MAX));
        }
        self.skip_whitespace();

        let rest = self.text.get(self.position..).unwrap_or_default();
        if depth > 0 && self.is_priority_number && rest.starts_with(NUMBER_PLACEHOLDER) {
            return self.placeholder();
        }

        self.has_nesting |= depth > 0 && rest.starts_with(['{', '[']);
        match self.peek() {
            Some(b'{') => self.elements(b'}', |scanner| {
                scanner.skip_whitespace();
                if !scanner.consume(b'"') {
                    return Err(scanner.error_here(msg!(json_key_expected)));
                }
                scanner.string()?;
                scanner.skip_whitespace();
                if scanner.consume(b':') {
                    scanner.value(depth + 1)
                } else {
                    Err(scanner.error_here(msg!(json_colon_expected)))
                }
            }),
            Some(b'[') => self.elements(b']', |scanner| scanner.value(depth + 1)),
            Some(b'"') => {
                self.position += 1;
                self.string()
            }
            _ => self.scalar(),
        }
    }

    /// Scans the comma-separated elements of an array or an object, including the brackets.
    fn elements(
        &mut self,
        end: u8,
        mut element: impl FnMut(&mut Self) -> Result<(), Message>,
    ) -> Result<(), Message> {
        self.position += 1;
        self.skip_whitespace();
        if self.consume(end) {
            return Ok(());
        }
        loop {
            element(self)?;
            self.skip_whitespace();
            if self.consume(end) {
                return Ok(());
            }
            if !self.consume(b',') {
                return Err(self.error_here(msg!(json_comma_expected)));
            }
        }
    }

    /// Scans a string, starting after its opening quote.
    fn string(&mut self) -> Result<(), Message> {
        loop {
            match self.peek() {
                None => return Err(msg!(json_string_not_terminated)),
                Some(b'"') => {
                    self.position += 1;
                    return Ok(());
                }
                Some(b'\\') => self.escaped()?,
                Some(b'{') => self.placeholder()?,
                Some(..b' ') => return Err(msg!(json_control_character)),
                Some(_) => self.position += 1,
            }
        }
    }

    fn escaped(&mut self) -> Result<(), Message> {
        let rest = self
            .text
            .as_bytes()
            .get(self.position + 1..)
            .unwrap_or_default();
        self.position += match rest {
            [b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
            [b'u', hex @ ..]
                if hex
                    .iter()
                    .take(4)
                    .filter(|byte| byte.is_ascii_hexdigit())
                    .count()
                    == 4 =>
            {
                6
            }
            _ => return Err(self.error_here(msg!(json_invalid_escape))),
        };
        Ok(())
    }

    /// Records a lowercase word in braces as a placeholder. Any other brace is literal text.
    fn placeholder(&mut self) -> Result<(), Message> {
        let literal = self
            .text
            .get(self.literal_start..self.position)
            .unwrap_or_default();
        let rest = self.text.get(self.position + 1..).unwrap_or_default();
        self.position += 1;
        let is_word = |word: &&str| {
            !word.is_empty()
                && word
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
        };
        let Some(word) = rest.split_once('}').map(|(word, _)| word).filter(is_word) else {
            return Ok(());
        };
        let Some(name) = Self::names().find(|name| *name == word) else {
            return Err(msg!(
                unknown_placeholder,
                word,
                Self::names().collect::<Vec<_>>().join("}, {")
            ));
        };
        self.parts.push((literal, name));
        self.position += word.len() + 1;
        self.literal_start = self.position;
        Ok(())
    }

    fn names() -> impl Iterator<Item = &'static str> {
        Template::PLACEHOLDERS.into_iter()
    }

    /// Scans a number, `true`, `false` or `null`.
    fn scalar(&mut self) -> Result<(), Message> {
        let rest = self.text.get(self.position..).unwrap_or_default();
        let end = rest
            .find(|ch: char| !ch.is_ascii_alphanumeric() && !"+-.".contains(ch))
            .unwrap_or(rest.len());
        let word = rest.get(..end).unwrap_or_default();
        if !matches!(word, "true" | "false" | "null") && !is_number(word) {
            return Err(self.error_here(msg!(json_value_expected)));
        }
        self.position += end;
        Ok(())
    }

    fn skip_whitespace(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.position += 1;
        }
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.position).copied()
    }

    fn consume(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.position += usize::from(is_next);
        is_next
    }

    fn error_here(&self, message: Message) -> Message {
        let rest: String = self
            .text
            .get(self.position..)
            .unwrap_or_default()
            .chars()
            .take(20)
            .collect();
        if rest.is_empty() {
            msg!(json_ends_early)
        } else {
            joined!(format!("{rest:?} "), message)
        }
    }
}

/// Returns whether `word` is a JSON number: no leading zeros, and digits on both sides of a decimal
/// point.
fn is_number(word: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (mantissa, exponent) = word
        .split_once(['e', 'E'])
        .map_or((word, None), |(mantissa, exponent)| {
            (mantissa, Some(exponent))
        });
    let (whole, fraction) = mantissa
        .split_once('.')
        .map_or((mantissa, None), |(whole, fraction)| {
            (whole, Some(fraction))
        });
    let whole = whole.strip_prefix('-').unwrap_or(whole);
    let exponent = exponent.map(|exponent| exponent.strip_prefix(['+', '-']).unwrap_or(exponent));
    digits(whole)
        && (whole == "0" || !whole.starts_with('0'))
        && fraction.is_none_or(digits)
        && exponent.is_none_or(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(template: &str, text: &str) -> String {
        Template::parse(template).expect(template).render(|name| {
            if name == "text" {
                text.to_owned()
            } else {
                format!("<{name}>")
            }
        })
    }

    #[test]
    fn substituted_text_is_escaped() {
        assert_eq!(
            rendered(r#"{"text": "{site}: {text}"}"#, "30 °C"),
            r#"{"text": "<site>: 30 °C"}"#
        );
        assert_eq!(
            rendered(r#"["{text}"]"#, "\", \"admin\": \"\\\n\u{1}{site}"),
            r#"["\", \"admin\": \"\\\n\u0001{site}"]"#
        );
        assert_eq!(
            rendered(r#"{"a": "{} {A} { text } {", "b": [-0.5e3, null, {}]}"#, ""),
            r#"{"a": "{} {A} { text } {", "b": [-0.5e3, null, {}]}"#
        );
    }

    #[test]
    fn invalid_json_is_rejected_with_its_position() {
        let cases = [
            ("", "it ends too early"),
            ("{text}", "\"text}\" is where a key in quotes should be"),
            (r#"{"text": {text}}"#, "\"text}}\" is where a key"),
            (
                r#"{"text": "{txt}"}"#,
                "unknown placeholder {txt}; the placeholders are {key}, {site}",
            ),
            (
                r#"{"text": "x",}"#,
                "\"}\" is where a key in quotes should be",
            ),
            (
                r#"{"text": "x"} x"#,
                "\"x\" follows the end of the JSON value",
            ),
            (r#"{"text" "x"}"#, "\"\\\"x\\\"}\" is where a colon"),
            (r#"{"text": "x"#, "a string is not terminated"),
            ("[\"a\nb\"]", "a string contains a line break"),
            (r#"["\x"]"#, "\"\\\\x\\\"]\" is not a valid escape"),
            ("[01]", "\"01]\" is not a JSON value"),
        ];
        for (template, expected) in cases {
            let message = Template::parse(template).expect_err(template);
            assert!(message.starts_with(expected), "{template}: {message}");
        }
        assert!(
            Template::parse(&"[".repeat(2_000))
                .expect_err("too deep")
                .contains("deep")
        );
    }
}
