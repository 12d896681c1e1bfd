//! The three wordings of a message, and the templates that produce them.

use super::term::{self, CONCAT, Term};
use super::{catalog, measured};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::sync::LazyLock;

/// A set of templates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wording {
    /// The catalog, which any version may change.
    Current,
    /// The wording with which an id was introduced. The audit chain hashes it, so clients verify
    /// the chain without knowing any id.
    Pinned,
    /// The wording of versions 0.1 to 0.3, which the state stores below feature level 4.
    Level3,
}

/// The template of an id. `{name}` stands for the argument of that parameter. All other braces are
/// text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    pub id: &'a str,
    pub parameters: &'a [&'a str],
    pub template: &'a str,
}

/// The parameters and the template of each id.
type Table = BTreeMap<&'static str, (Vec<&'static str>, Cow<'static, str>)>;

static CURRENT: LazyLock<Table> = LazyLock::new(|| {
    catalog::entries()
        .map(|entry| (entry.id, (entry.parameters.to_vec(), entry.template.into())))
        .collect()
});
static PINNED: LazyLock<Table> = LazyLock::new(|| read(include_str!("pinned.txt")));
/// Has only the templates that differ from the pinned ones.
static LEVEL_3: LazyLock<Table> = LazyLock::new(|| read(include_str!("level3.txt")));

/// Reads lines in the format that [`Entry`] displays.
fn read(file: &'static str) -> Table {
    let row = |line: &'static str| {
        let (id, rest) = line.split_once('(').filter(|_| !line.starts_with('#'))?;
        let (parameters, mut template) = rest.split_once(") ")?;
        Some((
            id,
            (
                parameters.split_terminator(", ").collect(),
                term::take_quoted(&mut template)?,
            ),
        ))
    };
    file.lines().filter_map(row).collect()
}

impl Wording {
    /// Returns the template of an id; `None` if this version does not know the id.
    pub fn entry(self, id: &str) -> Option<Entry<'static>> {
        let (id, (parameters, template)) = match self {
            Self::Current => CURRENT.get_key_value(id),
            Self::Pinned => PINNED.get_key_value(id),
            Self::Level3 => LEVEL_3
                .get_key_value(id)
                .or_else(|| PINNED.get_key_value(id)),
        }?;
        Some(Entry {
            id,
            parameters,
            template,
        })
    }

    /// Words a message. An unknown id is shown as its words, followed by its arguments.
    pub(super) fn render(self, term: &Term<'_>) -> String {
        let (id, arguments) = match term {
            Term::Text(text) => return text.to_string(),
            Term::Id(id, arguments) => (
                *id,
                arguments
                    .iter()
                    .map(|argument| self.render(argument))
                    .collect::<Vec<_>>(),
            ),
        };
        match self
            .entry(id)
            .filter(|entry| entry.parameters.len() == arguments.len())
        {
            Some(entry) => self.fill(&entry, &arguments),
            None if id == CONCAT => arguments.concat(),
            None if arguments.is_empty() => id.replace('_', " "),
            None => format!("{} ({})", id.replace('_', " "), arguments.join(", ")),
        }
    }

    /// Fills a template. Only the current wording rounds measured values, because the others are
    /// hashed or stored.
    pub(super) fn fill(self, entry: &Entry<'_>, arguments: &[impl Deref<Target = str>]) -> String {
        if self != Self::Current {
            return entry.fill(arguments);
        }

        let readable: Vec<Cow<'_, str>> = entry
            .parameters
            .iter()
            .zip(arguments)
            .map(|(parameter, argument)| measured::readable(entry.id, parameter, argument))
            .collect();
        entry.fill(&readable)
    }
}

impl Entry<'_> {
    /// Replaces the placeholders. Braces in an argument are left as they are.
    pub(super) fn fill(&self, arguments: &[impl Deref<Target = str>]) -> String {
        let arguments_len: usize = arguments.iter().map(|argument| argument.len()).sum();
        let mut text = String::with_capacity(self.template.len() + arguments_len);

        let mut pieces = self.template.split('{');
        text.push_str(pieces.next().unwrap_or_default());
        for piece in pieces {
            let placeholder = piece.split_once('}').and_then(|(name, after)| {
                let index = self
                    .parameters
                    .iter()
                    .position(|parameter| *parameter == name)?;
                Some([&**arguments.get(index)?, after])
            });
            text.extend(placeholder.unwrap_or(["{", piece]));
        }
        text
    }
}

/// Formats a line of `pinned.txt`.
impl fmt::Display for Entry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}({}) {}",
            self.id,
            self.parameters.join(", "),
            term::quote(self.template)
        )
    }
}
