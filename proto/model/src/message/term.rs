//! The stored form of a message with an id: `invalid_value("a/b/c", "7", value_out_of_limits("0",
//! "5"))`.
//!
//! A text is always in quotes, with a backslash before `"` and `\`, and with `\n` for a line break.
//! It therefore cannot end its argument or start an id. This syntax is part of the replicated
//! state, and must not change.

use super::Message;
use std::borrow::Cow;

/// The id whose arguments are concatenated.
pub(super) const CONCAT: &str = "concat";
/// Bounds the recursion on damaged data. The deepest real message has ten named conditions within
/// five other messages.
const DEPTH_MAX: usize = 64;
const ELLIPSIS: &str = "...";
/// The bytes by which each attempt to shorten a term differs. One id with its punctuation is about
/// that long.
const SHORTENING_STEP: usize = 24;

/// A parsed message.
pub(super) enum Term<'a> {
    Text(Cow<'a, str>),
    Id(&'a str, Vec<Self>),
}

/// Writes an id with its arguments. Every node does this several times for each command, so it
/// fills a single buffer.
pub(super) fn write(id: &str, arguments: &[Message]) -> String {
    let argument_len = |argument: &Message| argument.as_stored().len() + "\"\", ".len();
    let arguments_len: usize = arguments.iter().map(argument_len).sum();
    let mut term = String::with_capacity(id.len() + "()".len() + arguments_len);

    term.push_str(id);
    term.push('(');
    for (index, argument) in arguments.iter().enumerate() {
        if index > 0 {
            term.push_str(", ");
        }
        if argument.has_id() {
            term.push_str(argument.as_stored());
        } else {
            push_quoted(&mut term, argument.as_stored());
        }
    }
    term.push(')');
    term
}

pub(super) fn quote(text: &str) -> String {
    let mut quoted = String::new();
    push_quoted(&mut quoted, text);
    quoted
}

fn push_quoted(out: &mut String, text: &str) {
    out.push('"');
    for character in text.chars() {
        match character {
            '\\' => out.push_str("\\\\"),
            '"' => out.push_str("\\\""),
            '\n' => out.push_str("\\n"),
            plain => out.push(plain),
        }
    }
    out.push('"');
}

/// Removes a quoted text from the start of `rest`.
pub(super) fn take_quoted<'a>(rest: &mut &'a str) -> Option<Cow<'a, str>> {
    *rest = rest.strip_prefix('"')?;
    let mut text = String::new();
    loop {
        let (plain, after) = rest.split_at(rest.find(['"', '\\'])?);
        if let Some(after) = after.strip_prefix('"') {
            *rest = after;
            return Some(if text.is_empty() {
                plain.into()
            } else {
                (text + plain).into()
            });
        }
        text.push_str(plain);
        text.push_str(match after.get(1..2)? {
            "n" => "\n",
            escaped => escaped,
        });
        *rest = after.get(2..)?;
    }
}

impl<'a> Term<'a> {
    /// Parses a stored form; `None` if it is malformed.
    pub(super) fn parse(mut text: &'a str) -> Option<Self> {
        Self::take(&mut text, 0).filter(|_| text.is_empty())
    }

    fn take(rest: &mut &'a str, depth: usize) -> Option<Self> {
        if rest.starts_with('"') {
            return take_quoted(rest).map(Self::Text);
        }
        let (id, after) = rest.split_once('(').filter(|_| depth < DEPTH_MAX)?;
        *rest = after;
        let mut arguments = Vec::new();
        while !rest.starts_with(')') {
            if !arguments.is_empty() {
                *rest = rest.strip_prefix(", ")?;
            }
            arguments.push(Self::take(rest, depth + 1)?);
        }
        *rest = rest.get(1..)?;
        Some(Self::Id(id, arguments))
    }

    /// Converts the term back to a message.
    pub(super) fn to_message(&self) -> Message {
        match self {
            Self::Text(text) => text.to_string().into(),
            Self::Id(id, arguments) => {
                let arguments: Vec<Message> = arguments.iter().map(Self::to_message).collect();
                Message::from_stored(write(id, &arguments), true)
            }
        }
    }

    /// Writes the term in at most `len_max` bytes, if its ids alone fit. The end of a text or a
    /// concatenation is replaced by an ellipsis.
    pub(super) fn write_within(&self, len_max: usize) -> String {
        let mut attempts = (0..=len_max)
            .rev()
            .step_by(SHORTENING_STEP)
            .map(|mut room| self.write_cut(&mut room));
        attempts
            .find(|written| written.len() <= len_max)
            .unwrap_or_else(|| self.write_cut(&mut 0))
    }

    /// Writes the term, and cuts it where `room` bytes are used up.
    fn write_cut(&self, room: &mut usize) -> String {
        match self {
            Self::Text(text) => {
                let end = (0..=text.len().min(*room))
                    .rfind(|at| text.is_char_boundary(*at))
                    .unwrap_or(0);
                let written = quote(&if end < text.len() {
                    format!("{}{ELLIPSIS}", &text[..end])
                } else {
                    text.to_string()
                });
                *room = room.saturating_sub(written.len());
                written
            }
            Self::Id(id, arguments) => {
                *room = room.saturating_sub(id.len());
                let mut written = Vec::new();
                for argument in arguments {
                    if *id == CONCAT && *room == 0 {
                        written.push(quote(ELLIPSIS));
                        break;
                    }
                    written.push(argument.write_cut(room));
                }
                format!("{id}({})", written.join(", "))
            }
        }
    }
}
