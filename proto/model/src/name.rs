//! Names of nodes, segments, devices and tags, and the tag path `segment/device/tag`.
//!
//! A [`Name`] is validated when it is created, so code that receives one need not check it again.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

/// Maximum length of a name in bytes. A path of three names fits into 200 terminal columns and into
/// every log line.
pub const NAME_LEN_MAX: usize = 64;

/// A valid name: 1 to 64 of `a-z A-Z 0-9 _ - .`, beginning with a letter or digit. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

/// The reason why a text is not a valid name or tag path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameError {
    Empty,
    /// More than [`NAME_LEN_MAX`] bytes.
    TooLong {
        /// The actual length in bytes.
        len: usize,
    },
    /// A character that is not allowed at its position.
    BadCharacter {
        character: char,
        /// The byte position of the character.
        at: usize,
    },
    /// The path does not consist of three names separated by slashes.
    NotAPath,
}

impl fmt::Display for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => write!(f, "a name cannot be empty"),
            Self::TooLong { len } => write!(
                f,
                "a name has at most {NAME_LEN_MAX} characters, this one has {len}"
            ),
            Self::BadCharacter { character, at } => {
                write!(
                    f,
                    "a name has only letters, digits, '_', '-' and '.', and begins with a letter or digit; found {character:?} at position {at}"
                )
            }
            Self::NotAPath => write!(f, "a tag is named segment/device/tag"),
        }
    }
}

impl std::error::Error for NameError {}

impl Name {
    /// Validates a text and creates a name from it.
    ///
    /// # Errors
    /// Returns [`NameError`] if the text is empty, is too long or contains an invalid character.
    pub fn new(text: &str) -> Result<Self, NameError> {
        Self::validate(text).map(|()| Self(text.into()))
    }

    fn validate(text: &str) -> Result<(), NameError> {
        if text.is_empty() {
            return Err(NameError::Empty);
        }
        if text.len() > NAME_LEN_MAX {
            return Err(NameError::TooLong { len: text.len() });
        }
        let allowed = |at: usize, c: char| {
            c.is_ascii_alphanumeric() || (at > 0 && matches!(c, '_' | '-' | '.'))
        };
        match text.char_indices().find(|(at, c)| !allowed(*at, *c)) {
            Some((at, character)) => Err(NameError::BadCharacter { character, at }),
            None => Ok(()),
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl std::str::FromStr for Name {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::new(text)
    }
}

/// The full name of a tag: `segment/device/tag`. Cheap to clone, and ordered like its text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TagPath(Arc<str>);

impl TagPath {
    /// Joins three names.
    pub fn new(segment: &Name, device: &Name, tag: &Name) -> Self {
        Self(
            [segment.as_str(), device.as_str(), tag.as_str()]
                .join("/")
                .into(),
        )
    }

    /// Parses a tag path.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        if text.split('/').count() != 3 {
            return Err(NameError::NotAPath);
        }
        text.split('/').try_for_each(Name::validate)?;
        Ok(Self(text.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn segment(&self) -> &str {
        self.parts().0
    }

    pub fn device(&self) -> &str {
        self.parts().1
    }

    /// Returns the last name of the path.
    pub fn tag(&self) -> &str {
        self.parts().2
    }

    /// Returns the names of the segment, the device and the tag.
    pub fn parts(&self) -> (&str, &str, &str) {
        // Both constructors guarantee exactly three parts.
        let (segment, rest) = split_at_slash(&self.0);
        let (device, tag) = split_at_slash(rest);
        (segment, device, tag)
    }
}

/// Splits a text at its first slash. Names are short, so a plain byte scan is faster than a search
/// function.
fn split_at_slash(text: &str) -> (&str, &str) {
    let end = text
        .bytes()
        .position(|byte| byte == b'/')
        .unwrap_or(text.len());
    (&text[..end], text.get(end + 1..).unwrap_or_default())
}

impl fmt::Display for TagPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for TagPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl Borrow<str> for TagPath {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl std::str::FromStr for TagPath {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::parse(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_names_are_rejected() {
        assert!(Name::new("chiller-1").is_ok());
        assert_eq!(Name::new(""), Err(NameError::Empty));
        assert_eq!(
            Name::new("-x"),
            Err(NameError::BadCharacter {
                character: '-',
                at: 0
            })
        );
        assert_eq!(
            Name::new("a b"),
            Err(NameError::BadCharacter {
                character: ' ',
                at: 1
            })
        );
        assert_eq!(
            Name::new(&"x".repeat(65)),
            Err(NameError::TooLong { len: 65 })
        );
    }

    #[test]
    fn tag_path_has_three_parts() {
        let path = TagPath::parse("cryo/chiller-1/outlet_temperature").expect("a valid path");
        assert_eq!(
            (path.segment(), path.device(), path.tag()),
            ("cryo", "chiller-1", "outlet_temperature")
        );
        assert_eq!(TagPath::parse("cryo/chiller-1"), Err(NameError::NotAPath));
        assert_eq!(TagPath::parse("cryo//x"), Err(NameError::Empty));
    }
}
