//! The declarations of the keys of `site.toml` (ADR 0076). A `keys!` block defines a struct, its
//! defaults and its keys:
//!
//! ```text
//! pub struct DeviceSpec in pub DEVICE {
//!     /// The polling interval.
//!     pub poll: Duration = Self::POLL_DEFAULT => "poll": duration().between(POLL_MIN, INTERVAL_MAX),
//!         field and type   default (optional)     key    kind and options (kinds.rs)
//! }
//! ```
//!
//! If the keys do not match the fields one to one, the block is separate from the type. It starts
//! with `NAME: Type = defaults;`, and each key is `"name" => self.field: kind`.
//!
//! `DEVICE` is a [`Section`], which converts between the struct and one [`Setting`] for each key.
//! The reader, the writer, the schema and the reference pages (`node/config`) and the diff
//! (`raft/machine`) work on those settings. Keys are read in the declared order.
//!
//! The keywords of Python drivers and the rules of the web UI's form are generated from the keys of
//! a tag. A key's feature level is that of its stored field (`raft/src/codec/levels`).

mod form;
pub(super) mod kinds;
mod setting;

pub use super::alarm::{ALARM, CLASS};
pub use super::device::DEVICE;
pub use super::interlock::{CONDITION, INTERLOCK};
pub use super::mqtt::PUBLISH;
pub use super::notify::{MAIL, ROUTE, WATCHDOG};
pub use super::sink::SINK;
pub use super::tag::TAG;
pub use super::{FILE, GROUP, SEGMENT, SITE};
pub use form::{FormRules, TagKind, Unit};
pub use setting::{Format, Setting};

use super::DriverKind;
use kinds::{Declaration, Field};
use std::ops::RangeInclusive;
use std::time::Duration;

/// Declares a static [`Section`], in one of the two forms that this module describes.
macro_rules! keys {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $owner:ident in $section_visibility:vis $section:ident {$(
            $(#[doc = $description:literal])*
            $field_visibility:vis $field:ident: $type:ty $(= $default:expr)? $(=> $name:literal: $kind:expr)?,
        )*}
    ) => {
        $(#[$attribute])*
        $visibility struct $owner {
            $( $(#[doc = $description])* $field_visibility $field: $type, )*
        }

        impl Default for $owner {
            fn default() -> Self {
                Self { $( $field: keys!(@default $($default)?), )* }
            }
        }

        $section_visibility static $section: LazyLock<Section<$owner>> = LazyLock::new(|| {
            let mut section = Section::new(stringify!($section), $owner::default);
            $(
                let _description = concat!($($description),*);
                $( section.add($name, _description, $kind.at(|it: &$owner| &it.$field, |it| &mut it.$field)); )?
            )*
            section
        });
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    (
        $visibility:vis $section:ident: $owner:ty = $defaults:expr;
        $( $(#[doc = $description:literal])* $name:literal $(=> self $(.$field:tt)*)? : $kind:expr, )*
    ) => {
        $visibility static $section: LazyLock<Section<$owner>> = LazyLock::new(|| {
            let mut section = Section::<$owner>::new(stringify!($section), || $defaults);
            $(
                let declaration: Declaration<Field<$owner>> =
                    $kind $(.at(|it: &$owner| &(*it)$(.$field)*, |it| &mut (*it)$(.$field)*))?;
                section.add($name, concat!($($description),*), declaration);
            )*
            section
        });
    };
}
pub(crate) use keys;

/// One key of a table.
#[derive(Debug)]
pub struct Key {
    pub name: &'static str,
    /// Markdown, with links relative to `docs/reference/site-toml`.
    pub description: &'static str,
    pub format: Format,
    /// The value of an omitted key. A required key has none.
    pub default: Setting,
    /// The default in words, if it depends on something else. It is declared by ending the
    /// description with "Default: ...".
    pub default_text: Option<&'static str>,
    /// Set if the key is required: the value that the error about the missing key suggests.
    pub example: Option<&'static str>,
    /// The allowed range of a duration.
    pub limits: Option<RangeInclusive<Duration>>,
    /// Whether a rule in `check` refuses a negative number.
    pub is_not_negative: bool,
    pub written: Written,
    /// Whether the key's table is written under a header of its own, instead of inline.
    pub has_header: bool,
    /// Whether other code reads and writes the key. The declaration then only describes it.
    pub is_external: bool,
    /// Whether the key is read only so that validation can explain why it is not allowed.
    pub is_refused: bool,
    /// The type of a tag's key as a keyword of Python drivers, if they may declare it.
    pub python_type: Option<&'static str>,
    pub form: FormRules,
    drivers: fn(DriverKind) -> bool,
    valid_for: fn(DriverKind) -> bool,
    when: fn(&Case) -> bool,
}

/// When a key that has a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    Always,
    UnlessDefault,
    UnlessZero,
}

impl Key {
    /// Returns whether the key is read in this case. Otherwise it is an unknown key.
    pub fn is_known(&self, case: &Case) -> bool {
        case.driver.is_none_or(self.drivers) && (self.when)(case)
    }

    /// Returns whether a valid file can have the key in this case.
    pub fn is_allowed(&self, case: &Case) -> bool {
        self.is_known(case) && !self.is_refused && case.driver.is_none_or(self.valid_for)
    }
}

/// The facts that decide which keys a table has.
#[derive(Clone, Debug, Default)]
pub struct Case {
    /// `None` outside a device, or if its driver is invalid. The keys of all drivers are then
    /// known.
    pub driver: Option<DriverKind>,
    /// The `type` of the tag or alarm.
    pub type_name: String,
    /// Whether the tag omits `type`, as a computed tag may.
    pub has_default_type: bool,
    /// Whether the tag's `scale` is a table that names a register.
    pub has_exponent: bool,
    /// Whether the `[publish]` table has `epics`.
    pub is_epics: bool,
    /// The device's `base`.
    pub base: u16,
}

impl Case {
    /// Takes note of a key on which later keys depend.
    pub fn note(&mut self, key: &Key, setting: &Setting) {
        match (key.name, setting) {
            ("driver", Setting::Word(driver)) => self.driver = DriverKind::parse(driver),
            ("type", Setting::Word(type_name)) => self.type_name.clone_from(type_name),
            ("base", Setting::Integer(base)) => {
                self.base = u16::try_from(*base).unwrap_or_default()
            }
            _ => {}
        }
    }
}

/// The keys of one table.
#[derive(Debug)]
pub struct Keys {
    /// The name of the static that declares them, such as `DEVICE`.
    pub name: &'static str,
    pub list: Vec<Key>,
}

impl Keys {
    /// Returns the setting of one key, given one setting for each key.
    pub fn find<'s>(&self, name: &str, settings: &'s [Setting]) -> &'s Setting {
        self.list
            .iter()
            .zip(settings)
            .find(|(key, _)| key.name == name)
            .map_or(&Setting::Absent, |(_, setting)| setting)
    }
}

/// The keys of one table, and the fields of `T` that store them.
pub struct Section<T> {
    pub keys: Keys,
    /// Returns the struct of a table without keys. The fields of required keys are placeholders.
    pub defaults: fn() -> T,
    fields: Vec<Field<T>>,
}

impl<T> Section<T> {
    pub(super) fn new(name: &'static str, defaults: fn() -> T) -> Self {
        Self {
            keys: Keys { name, list: vec![] },
            defaults,
            fields: vec![],
        }
    }

    pub(super) fn add(
        &mut self,
        name: &'static str,
        comment: &'static str,
        Declaration { key, access }: Declaration<Field<T>>,
    ) {
        let (description, default_text) = comment
            .split_once(" Default: ")
            .map_or((comment, None), |(text, default)| (text, Some(default)));
        let default = if key.example.is_some() {
            Setting::Absent
        } else {
            (access.get)(&(self.defaults)())
        };
        self.keys.list.push(Key {
            name,
            description: description.trim(),
            default,
            default_text,
            ..key
        });
        self.fields.push(access);
    }

    /// Returns one setting for each key.
    pub fn get(&self, owner: &T) -> Vec<Setting> {
        self.fields.iter().map(|field| (field.get)(owner)).collect()
    }

    /// Stores one setting for each key. An absent setting leaves its field unchanged.
    pub fn set(&self, mut owner: T, settings: Vec<Setting>) -> T {
        for (field, setting) in self
            .fields
            .iter()
            .zip(settings)
            .filter(|(_, setting)| *setting != Setting::Absent)
        {
            (field.set)(&mut owner, setting);
        }
        owner
    }
}
