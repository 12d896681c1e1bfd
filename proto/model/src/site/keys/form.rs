//! What the form of a tag in the web UI needs to know about a key, beyond its schema.

/// The rules of one key. `make fix` writes them to `ui/src/view/configure/tag-key-rules.json`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FormRules {
    /// Whether only a writable tag has the key.
    pub is_for_writing: bool,
    /// The tags for which the key has a meaning. If it is empty, that is all of them.
    pub suits: &'static [TagKind],
    /// The unit of the key's number.
    pub unit: Option<Unit>,
}

/// A class of tag types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagKind {
    Switch,
    Integer,
    Float,
    Text,
    Array,
}

impl TagKind {
    pub(crate) const NUMBERS: &[Self] = &[Self::Integer, Self::Float];
    pub(crate) const QUANTITIES: &[Self] = &[Self::Integer, Self::Float, Self::Array];
    pub(crate) const CODES: &[Self] = &[Self::Switch, Self::Integer];
    pub(crate) const SCALARS: &[Self] = &[Self::Switch, Self::Integer, Self::Float, Self::Text];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    OfTag,
    OfTagPerSecond,
}
