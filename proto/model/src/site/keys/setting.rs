//! The values of keys, and the formats that a site file may use for them. Neither depends on a TOML
//! library.

use super::Keys;
use crate::site::RegisterSource;
use crate::{Name, Value};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The value of one key, in the shape that it has in a site file.
#[derive(Clone, Debug, PartialEq)]
pub enum Setting {
    Absent,
    Flag(bool),
    Integer(i64),
    Number(f64),
    /// Free text. A diff puts it in quotes.
    Text(String),
    /// A name, a keyword or another string with a fixed syntax.
    Word(String),
    Duration(Duration),
    Secret(Name),
    /// A value of a tag.
    Value(Value),
    Register(RegisterSource),
    List(Vec<Self>),
    /// A table whose keys the user chooses.
    Map(Vec<(String, Self)>),
    /// One setting for each declared key of a table.
    Table(Vec<Self>),
}

impl Setting {
    pub fn word(word: impl ToString) -> Self {
        Self::Word(word.to_string())
    }

    pub fn as_table(&self) -> Option<&[Self]> {
        if let Self::Table(settings) = self {
            Some(settings)
        } else {
            None
        }
    }

    pub(crate) const fn as_number(&self) -> Option<f64> {
        if let Self::Number(number) = self {
            Some(*number)
        } else {
            None
        }
    }

    pub(crate) fn into_string(self) -> Option<String> {
        if let Self::Text(text) | Self::Word(text) = self {
            Some(text)
        } else {
            None
        }
    }

    /// Returns the list of the keywords whose flag is set.
    pub(crate) fn of_flags(keywords: [&str; 2], flags: [bool; 2]) -> Self {
        Self::List(
            keywords
                .into_iter()
                .zip(flags)
                .filter(|(_, flag)| *flag)
                .map(|(keyword, _)| Self::word(keyword))
                .collect(),
        )
    }

    /// Returns for each keyword whether this list has it.
    pub(crate) fn flags(&self, keywords: [&str; 2]) -> [bool; 2] {
        keywords.map(
            |keyword| matches!(self, Self::List(items) if items.contains(&Self::word(keyword))),
        )
    }
}

/// The syntax of a key's value. `node/config` has a parser and a schema for each format.
#[derive(Debug)]
pub enum Format {
    Flag,
    Integer(RangeInclusive<i64>),
    Number,
    Text,
    Name,
    TagPath,
    Duration,
    Secret,
    Value,
    Keyword(Vec<&'static str>),
    List(Box<Self>),
    Table(&'static Keys),
    /// Keys that are written in the enclosing table.
    Group(&'static Keys),
    /// Tables under names that the user chooses.
    Named(&'static Keys),
    /// The second format if the value is a table, and otherwise the first.
    Or(Box<Self>, Box<Self>),

    // The formats below belong to single keys, and have their own error messages.
    Address,
    Driver,
    /// `false` in place of a table with these keys.
    Disabled(&'static Keys),
    Failback,
    FenceKeyword,
    FormerName(&'static Keys),
    Headers,
    /// A table of strings.
    Texts,
    Hours,
    Ipv4Address,
    Labels,
    BoolLabels,
    Link,
    Network,
    NoValueCodes,
    Poll,
    PythonSettings,
    Quirks,
    /// The address of a whole register.
    Register,
    /// The same, relative to the device's `base`.
    RegisterWithBase,
    /// The same, with optional bits.
    RegisterWithBits,
    SafeRamp,
    Select,
    TagType,
    TimeZone,
    /// One value of a tag, or a list of them.
    Values,
    ValueType,
    Writes,
}

impl Format {
    /// Returns the keys of the table that a value of this format can be or contain.
    pub fn keys(&self) -> Option<&'static Keys> {
        match self {
            Self::Table(keys) | Self::Group(keys) | Self::Named(keys) | Self::FormerName(keys) => {
                Some(keys)
            }
            Self::List(inner) | Self::Or(_, inner) => inner.keys(),
            _ => None,
        }
    }
}
