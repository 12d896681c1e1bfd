//! Messages that can be reworded although replicas store them (ADR 0078).
//!
//! ```text
//!   msg!(unknown_tag, tag) ──► unknown_tag("a/b/c") ──┬─► catalog/      the current wording, which users read
//!                              stored from level 4    ├─► pinned.txt    the first wording, which the audit chain hashes
//!                                                     └─► level3.txt    the wording of versions 0.1 to 0.3, stored below level 4
//! ```
//!
//! A message is either an id with arguments, or a plain text such as a device's error. Nothing in a
//! plain text is ever interpreted.

pub mod catalog;
mod measured;
mod term;
mod wording;

pub use wording::{Entry, Wording};

use std::fmt;
use std::ops::Deref;
use std::time::Duration;
use term::{CONCAT, Term};

/// Creates a [`Message`] from an id of the [`catalog`] and its arguments, which are only borrowed.
#[macro_export]
macro_rules! msg {
    ($id:ident $(, $argument:expr)* $(,)?) => {
        $crate::Message::new(&$crate::message::catalog::$id, [$(&$argument),*])
    };
}

/// Concatenates messages and texts. Unlike `format!`, it keeps the ids of the messages.
#[macro_export]
macro_rules! joined {
    ($($part:expr),+ $(,)?) => {
        $crate::Message::concat([$($crate::message::Argument::to_message(&$part)),+])
    };
}

/// Implements [`Argument`] for types that display as a name, a number or a keyword.
#[macro_export]
macro_rules! text_arguments {
    ($($name:ty),+ $(,)?) => {
        $(impl $crate::message::Argument for $name {
            fn to_message(&self) -> $crate::Message {
                self.to_string().into()
            }
        })+
    };
}

/// An entry of the [`catalog`] that takes `N` arguments.
pub struct Id<const N: usize>(Entry<'static>);

impl<const N: usize> Id<N> {
    /// Returns the template in one of its wordings.
    pub(crate) fn entry(&self, wording: Wording) -> Option<Entry<'static>> {
        wording.entry(self.0.id)
    }
}

/// A text for users. It dereferences to its current wording, which must never enter the replicated
/// state: combine messages with [`msg!`](crate::msg) or [`joined!`](crate::joined), and not with
/// `format!`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Message {
    /// The current wording.
    text: String,
    /// The id with its arguments, in the syntax of `term`; `None` for a plain text.
    term: Option<Box<str>>,
}

impl Message {
    /// Creates a message with an id. Use [`msg!`](crate::msg).
    pub fn new<const N: usize>(id: &Id<N>, arguments: [&dyn Argument; N]) -> Self {
        Self::with_id(&id.0, &arguments.map(Argument::to_message))
    }

    fn with_id(entry: &Entry<'_>, arguments: &[Self]) -> Self {
        Self {
            text: Wording::Current.fill(entry, arguments),
            term: Some(term::write(entry.id, arguments).into()),
        }
    }

    /// Concatenates messages. The result is a plain text if all parts are.
    pub fn concat(parts: impl IntoIterator<Item = Self>) -> Self {
        let parts: Vec<Self> = parts
            .into_iter()
            .filter(|part| !part.as_stored().is_empty())
            .collect();
        let term = parts
            .iter()
            .any(Self::has_id)
            .then(|| term::write(CONCAT, &parts).into());
        Self {
            text: parts.iter().map(Self::as_str).collect(),
            term,
        }
    }

    /// Concatenates messages, with a separator between them.
    pub fn join(parts: impl IntoIterator<Item = Self>, separator: impl Argument) -> Self {
        Self::concat(
            parts
                .into_iter()
                .flat_map(|part| [separator.to_message(), part])
                .skip(1),
        )
    }

    /// Restores a message from the results of [`Message::as_stored`] and [`Message::has_id`]. A
    /// malformed id is kept as a plain text.
    pub fn from_stored(stored: String, has_id: bool) -> Self {
        let text = has_id
            .then(|| Term::parse(&stored))
            .flatten()
            .map(|term| Wording::Current.render(&term));
        match text {
            Some(text) => Self {
                text,
                term: Some(stored.into()),
            },
            None => stored.into(),
        }
    }

    /// Returns the id with its arguments, or the plain text. It does not depend on any wording.
    pub fn as_stored(&self) -> &str {
        self.term.as_deref().unwrap_or(&self.text)
    }

    /// Returns whether the message has an id. This is stored beside the message, so that no text
    /// can be taken for an id.
    pub const fn has_id(&self) -> bool {
        self.term.is_some()
    }

    /// Returns the current wording.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the message in one of its wordings.
    pub fn worded(&self, wording: Wording) -> String {
        self.term
            .as_deref()
            .and_then(Term::parse)
            .map_or_else(|| self.text.clone(), |term| wording.render(&term))
    }

    /// Returns the arguments if the message has this id. A plain text has none.
    pub fn arguments<const N: usize>(&self, id: &Id<N>) -> Option<[Self; N]> {
        let Term::Id(found, arguments) = Term::parse(self.term.as_deref()?)? else {
            return None;
        };
        if found != id.0.id {
            return None;
        }

        let arguments: Vec<Self> = arguments.iter().map(Term::to_message).collect();
        arguments.try_into().ok()
    }

    /// Shortens the last arguments until the stored form has at most `len_max` bytes. A plain text
    /// is returned unchanged.
    #[must_use]
    pub fn with_arguments_cut_to(self, len_max: usize) -> Self {
        let too_long = self.term.as_deref().filter(|term| term.len() > len_max);
        let cut = too_long
            .and_then(Term::parse)
            .map(|term| term.write_within(len_max));
        cut.map_or(self, |cut| Self::from_stored(cut, true))
    }
}

/// A value that can be an argument of a message. A type whose description has words returns them as
/// a message with an id.
pub trait Argument {
    fn to_message(&self) -> Message;
}

impl Argument for Message {
    fn to_message(&self) -> Self {
        self.clone()
    }
}

impl<T: Argument + ?Sized> Argument for &T {
    fn to_message(&self) -> Message {
        T::to_message(self)
    }
}

impl Argument for Duration {
    fn to_message(&self) -> Message {
        format!("{self:?}").into()
    }
}

text_arguments!(str, String, u8, u16, u32, u64, u128, usize, i32, i64, f64);
text_arguments!(
    crate::AlarmId,
    crate::CommandId,
    crate::CommandState,
    crate::ErrorCode,
    crate::Name,
    crate::Scope,
    crate::TagPath
);
text_arguments!(
    crate::Epoch,
    crate::NodeId,
    crate::Revision,
    crate::SessionId,
    crate::Value
);
text_arguments!(
    crate::access::CredentialId,
    crate::access::Grant,
    crate::access::Permission
);
text_arguments!(
    crate::site::Fencing,
    crate::site::Register,
    crate::site::Source,
    crate::site::TakeoverTime,
    crate::site::ValueType
);

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self { text, term: None }
    }
}

impl From<&str> for Message {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Message> for String {
    fn from(message: Message) -> Self {
        message.text
    }
}

impl Deref for Message {
    type Target = str;
    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

/// Shows the stored form.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_stored(), f)
    }
}

impl PartialEq<&str> for Message {
    fn eq(&self, other: &&str) -> bool {
        self.text == *other
    }
}

impl PartialEq<String> for Message {
    fn eq(&self, other: &String) -> bool {
        self.text == *other
    }
}

#[cfg(test)]
#[path = "message_tests.rs"]
mod tests;
