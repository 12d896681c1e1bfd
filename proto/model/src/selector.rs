//! Selects tags with a glob: `cryo/*/temperature`, `*/furnace-?/zone*`, `**`.
//!
//! `*` matches any sequence of characters within one part, `?` matches one character, and a part
//! that is `**` matches any number of parts. A selector with fewer than three parts matches
//! everything below it: `cryo` means `cryo/**`.
//!
//! Clients choose selectors, so the cost of a match must not depend on the selector. Parsing leaves
//! at most seven parts, and each part is compared with a name in one pass over that name.

use crate::message::Argument;
use crate::name::NAME_LEN_MAX;
use crate::{Message, TagPath, msg};
use std::fmt;

/// A parsed glob over tag paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    /// At most three parts that match a name, and never two `**` in a row. Empty if the selector
    /// can match no tag.
    parts: Vec<Part>,
}

/// The text between two slashes.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    /// `**`.
    AnyNames,
    Literal(String),
    Glob(Box<Glob>),
}

/// A part with wildcards, compiled for the shift-and algorithm. Bit `n` of a state means that the
/// first `n` symbols have matched. A symbol is any character of the pattern except `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Glob {
    /// For each ASCII character, the states that it can enter from the preceding state.
    enters: [u128; 128],
    /// The states that are followed by `*`. They stay active on any character.
    repeats: u128,
    /// The state in which all symbols have matched.
    end: u128,
}

/// The reason why a text is not a valid selector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SelectorError {
    /// The selector or one of its parts is empty.
    EmptyPart,
    /// More than [`SELECTOR_LEN_MAX`] bytes.
    TooLong,
    /// A character that is neither valid in a name nor a wildcard.
    BadCharacter(char),
}

/// Maximum length of a selector in bytes: three names of 64 bytes and two slashes, rounded up.
pub const SELECTOR_LEN_MAX: usize = 256;

impl fmt::Display for SelectorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_message().as_str())
    }
}

impl Argument for SelectorError {
    fn to_message(&self) -> Message {
        match self {
            Self::EmptyPart => msg!(selector_part_empty),
            Self::TooLong => msg!(selector_too_long, SELECTOR_LEN_MAX),
            Self::BadCharacter(c) => msg!(selector_character_invalid, format!("{c:?}")),
        }
    }
}

impl std::error::Error for SelectorError {}

impl Selector {
    /// Matches every tag.
    pub fn all() -> Self {
        Self {
            parts: vec![Part::AnyNames],
        }
    }

    /// Parses a glob.
    ///
    /// # Errors
    /// Returns [`SelectorError`] if the text is empty, is too long or contains an invalid
    /// character.
    pub fn parse(text: &str) -> Result<Self, SelectorError> {
        if text.len() > SELECTOR_LEN_MAX {
            return Err(SelectorError::TooLong);
        }
        if let Some(c) = text
            .chars()
            .find(|c| !c.is_ascii_alphanumeric() && !"_-./*?".contains(*c))
        {
            return Err(SelectorError::BadCharacter(c));
        }
        let mut parts: Vec<&str> = text.split('/').collect();
        if parts.contains(&"") {
            return Err(SelectorError::EmptyPart);
        }
        if parts.len() < 3 {
            parts.push("**");
        }
        parts.dedup_by(|a, b| *a == "**" && *b == "**");
        let has_too_many_names = parts.iter().filter(|part| **part != "**").count() > 3;
        let parts = if has_too_many_names {
            None
        } else {
            parts.into_iter().map(Part::parse).collect()
        };
        Ok(Self {
            parts: parts.unwrap_or_default(),
        })
    }

    /// Returns whether the selector matches a tag.
    pub fn matches(&self, path: &TagPath) -> bool {
        // Hot path: for each open web UI, the site's tags are compared with about forty tag names
        // once per second.
        let mut parts = path.as_str().splitn(3, '/');
        self.matches_names([(); 3].map(|()| parts.next().unwrap_or_default()))
    }

    /// Returns whether the selector matches the names of a segment, a device and a tag.
    pub(crate) fn matches_names(&self, names: [&str; 3]) -> bool {
        parts_match(&self.parts, &names)
    }

    /// Returns the segment, the device and the tag name of every match, where the selector gives
    /// them literally and before any `**`.
    pub(crate) fn literal_names(&self) -> [Option<&str>; 3] {
        let mut names = [None; 3];
        for (name, part) in names.iter_mut().zip(&self.parts) {
            match part {
                Part::AnyNames => break,
                Part::Literal(literal) => *name = Some(literal.as_str()),
                Part::Glob(_) => {}
            }
        }
        names
    }

    /// Returns whether the selector could match a tag of this segment.
    pub fn may_match_in(&self, segment: &str) -> bool {
        self.parts
            .first()
            .is_some_and(|first| parts_match(std::slice::from_ref(first), &[segment]))
    }

    /// Returns the only tag that the selector can match, or `None` if it has wildcards.
    pub fn literal(&self) -> Option<TagPath> {
        let [
            Part::Literal(segment),
            Part::Literal(device),
            Part::Literal(tag),
        ] = self.parts.as_slice()
        else {
            return None;
        };
        TagPath::parse(&format!("{segment}/{device}/{tag}")).ok()
    }
}

impl Part {
    /// Returns `None` if the part needs more characters than a name can have.
    fn parse(text: &str) -> Option<Self> {
        if text.bytes().filter(|c| *c != b'*').count() > NAME_LEN_MAX {
            return None;
        }
        Some(match text {
            "**" => Self::AnyNames,
            _ if text.contains(['*', '?']) => Self::Glob(Box::new(Glob::compile(text))),
            _ => Self::Literal(text.to_owned()),
        })
    }
}

impl Glob {
    /// Compiles a pattern, which must be ASCII and have at most [`NAME_LEN_MAX`] symbols.
    fn compile(pattern: &str) -> Self {
        const { assert!(NAME_LEN_MAX < u128::BITS as usize) };
        let mut glob = Self {
            enters: [0; 128],
            repeats: 0,
            end: 1,
        };
        for c in pattern.bytes() {
            if c == b'*' {
                glob.repeats |= glob.end;
                continue;
            }
            glob.end <<= 1;
            let accepted = if c == b'?' {
                &mut glob.enters[..]
            } else {
                &mut glob.enters[usize::from(c)..=usize::from(c)]
            };
            accepted.iter_mut().for_each(|states| *states |= glob.end);
        }
        glob
    }

    fn matches(&self, name: &str) -> bool {
        let step = |states: u128, c: u8| {
            let entered = (states << 1) & self.enters.get(usize::from(c)).unwrap_or(&0);
            Some(entered | (states & self.repeats)).filter(|states| *states != 0)
        };
        name.bytes()
            .try_fold(1, step)
            .is_some_and(|states| states & self.end != 0)
    }
}

fn parts_match(parts: &[Part], names: &[&str]) -> bool {
    match (parts, names) {
        ([], _) => names.is_empty(),
        ([Part::AnyNames, rest @ ..], _) => {
            (0..=names.len()).any(|skip| parts_match(rest, &names[skip..]))
        }
        ([Part::Literal(literal), rest @ ..], [name, names @ ..]) => {
            literal == name && parts_match(rest, names)
        }
        ([Part::Glob(glob), rest @ ..], [name, names @ ..]) => {
            glob.matches(name) && parts_match(rest, names)
        }
        (_, []) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(selector: &str, path: &str) -> bool {
        Selector::parse(selector)
            .expect("a selector")
            .matches(&TagPath::parse(path).expect("a path"))
    }

    /// Reference implementation of matching, both for names within a path and for characters within
    /// a name. It takes exponential time.
    fn reference_match<P, T>(
        pattern: &[P],
        text: &[T],
        is_star: &dyn Fn(&P) -> bool,
        fits: &dyn Fn(&P, &T) -> bool,
    ) -> bool {
        match pattern {
            [] => text.is_empty(),
            [first, rest @ ..] if is_star(first) => {
                (0..=text.len()).any(|skip| reference_match(rest, &text[skip..], is_star, fits))
            }
            [first, rest @ ..] => {
                text.first().is_some_and(|next| fits(first, next))
                    && reference_match(rest, &text[1..], is_star, fits)
            }
        }
    }

    #[test]
    fn random_selectors_match_as_the_reference_does() {
        const SEED: u64 = 0x5e1e_c702;
        let mut state = SEED;
        let mut random_below = |bound: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % bound
        };
        let mut matched = 0;
        for _ in 0..100_000 {
            let count = 1 + random_below(6);
            let mut random_word = |pieces: &[&str], len_max: usize| {
                (0..=random_below(len_max))
                    .map(|_| pieces[random_below(pieces.len())])
                    .collect::<String>()
            };
            let names = [(); 3].map(|()| random_word(&["a", "b"], 4));
            let part = |_| {
                if random_word(&["y", "n", "n"], 1) == "y" {
                    "**".to_owned()
                } else {
                    random_word(&["a", "b", "?", "*", "*"], 4)
                }
            };
            let mut parts: Vec<String> = (0..count).map(part).collect();
            let selector = parts.join("/");
            let path = names.join("/");
            if count < 3 {
                parts.push("**".into());
            }
            let fits = |part: &String, name: &String| {
                reference_match(
                    part.as_bytes(),
                    name.as_bytes(),
                    &|c: &u8| *c == b'*',
                    &|c: &u8, next: &u8| *c == b'?' || c == next,
                )
            };
            let expected = reference_match(&parts, &names, &|part: &String| part == "**", &fits);
            assert_eq!(
                check(&selector, &path),
                expected,
                "{selector} against {path}, seed {SEED}"
            );
            matched += usize::from(expected);
        }
        assert!(
            (10_000..90_000).contains(&matched),
            "{matched} matches: both results must be common"
        );
    }

    #[test]
    fn the_longest_selectors_are_reduced_to_a_few_parts() {
        let parts = |text: String| Selector::parse(&text).expect("a selector").parts.len();
        assert_eq!(parts("**/".repeat(85) + "x"), 2);
        assert_eq!(parts("**/**/*/".repeat(3) + "**/**"), 7);
        assert_eq!(parts("**/*/".repeat(51) + "x"), 0);
        assert_eq!(parts("?".repeat(SELECTOR_LEN_MAX)), 0);
    }

    #[test]
    fn globs_match_names_of_the_greatest_length() {
        let path = format!("a/b/{}", "c".repeat(NAME_LEN_MAX));
        assert!(check(&format!("a/b/{}", "*?".repeat(NAME_LEN_MAX)), &path));
        assert!(!check(
            &format!("a/b/{}", "*?".repeat(NAME_LEN_MAX + 1)),
            &path
        ));
        assert!(!check(
            &format!("a/b/{}", "?".repeat(NAME_LEN_MAX - 1)),
            &path
        ));
    }

    #[test]
    fn globs_match_within_parts() {
        assert!(check("cryo/*/temperature", "cryo/chiller-1/temperature"));
        assert!(!check("cryo/*/temperature", "cryo/chiller-1/pressure"));
        assert!(check("*/furnace-?/zone*_t", "hall/furnace-2/zone1_t"));
        assert!(!check("cryo/c*r", "vacuum/cr/x"));
    }

    #[test]
    fn literal_is_returned_only_for_a_full_path_without_wildcards() {
        let literal = |text| {
            Selector::parse(text)
                .expect("a selector")
                .literal()
                .map(|path| path.to_string())
        };
        assert_eq!(literal("cryo/d/t").as_deref(), Some("cryo/d/t"));
        assert_eq!(
            [
                literal("cryo/d/*"),
                literal("cryo/d"),
                literal("cryo/d/t?"),
                literal("cryo/d/t/u")
            ],
            [const { None }; 4]
        );
    }

    #[test]
    fn short_selectors_match_everything_below() {
        assert!(check("cryo", "cryo/chiller-1/temperature"));
        assert!(check("cryo/chiller-1", "cryo/chiller-1/temperature"));
        assert!(check("**", "cryo/chiller-1/temperature"));
        assert!(check("**/temperature", "cryo/chiller-1/temperature"));
        assert!(!check("cryo/chiller", "cryo/chiller-1/temperature"));
    }

    #[test]
    fn invalid_selectors_are_rejected() {
        assert_eq!(Selector::parse(""), Err(SelectorError::EmptyPart));
        assert_eq!(Selector::parse("a//b"), Err(SelectorError::EmptyPart));
        assert_eq!(
            Selector::parse("a b"),
            Err(SelectorError::BadCharacter(' '))
        );
    }
}
