//! The kinds of keys and their options, for use in `keys!` blocks. A kind is a [`Format`], with the
//! conversions between its [`Setting`] and a Rust type.

pub(crate) use super::{Format, Section, Setting, TagKind, keys};
pub(crate) use crate::site::check::{INTERVAL_MAX, POLL_MIN};
pub(crate) use std::sync::LazyLock;

use super::{Case, FormRules, Key, Unit, Written};
use crate::site::{DriverKind, Register, RegisterSource, SharedDefault, Sparse};
use crate::{Name, TagPath, Value};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The shortest duration that is not zero, because the wire format has whole milliseconds.
pub(crate) const MILLISECOND: Duration = Duration::from_millis(1);

/// A key that is being declared, and the way to its value.
pub(crate) struct Declaration<A> {
    pub(super) key: Key,
    pub(super) access: A,
}

/// The declaration of a key that is stored as a `V`.
pub(crate) type Kind<V> = Declaration<Conversion<V>>;

type Get<T> = Box<dyn Fn(&T) -> Setting + Send + Sync>;
type Set<T> = Box<dyn Fn(&mut T, Setting) + Send + Sync>;
type Make<V> = Box<dyn Fn(Setting, Option<&V>) -> Option<V> + Send + Sync>;

/// Converts between a `V` and its setting. `make` also gets the field's current value, in which a
/// table keeps its omitted keys.
pub(crate) struct Conversion<V> {
    get: Get<V>,
    make: Make<V>,
}

/// Gets and sets one key of a `T`.
pub(crate) struct Field<T> {
    pub(super) get: Get<T>,
    pub(super) set: Set<T>,
}

/// A field that can store a `V`.
pub(crate) trait Holds<V>: From<V> {
    fn held(&self) -> Option<&V>;
}

impl<V> Holds<V> for V {
    fn held(&self) -> Option<&V> {
        Some(self)
    }
}

impl<V> Holds<V> for Option<V> {
    fn held(&self) -> Option<&V> {
        self.as_ref()
    }
}

impl<V: SharedDefault> Holds<V> for Sparse<V> {
    fn held(&self) -> Option<&V> {
        Some(self)
    }
}

/// The options of a key.
impl<A> Declaration<A> {
    fn new(format: Format, access: A) -> Self {
        let key = Key {
            name: "",
            description: "",
            format,
            default: Setting::Absent,
            default_text: None,
            example: None,
            limits: None,
            is_not_negative: false,
            written: Written::UnlessDefault,
            has_header: false,
            is_external: false,
            is_refused: false,
            python_type: None,
            form: FormRules::default(),
            drivers: |_| true,
            valid_for: |_| true,
            when: |_| true,
        };
        Self { key, access }
    }

    /// Requires the key. If it is missing, the error suggests `example`, which is TOML.
    pub(crate) fn required(self, example: &'static str) -> Self {
        Self {
            key: Key {
                example: Some(example),
                written: Written::Always,
                ..self.key
            },
            ..self
        }
    }

    /// Limits a duration.
    pub(crate) fn between(self, min: Duration, max: Duration) -> Self {
        Self {
            key: Key {
                limits: Some(min..=max),
                ..self.key
            },
            ..self
        }
    }

    pub(crate) fn at_most(self, max: Duration) -> Self {
        self.between(Duration::ZERO, max)
    }

    /// Says that a rule in `check` refuses a negative number.
    pub(crate) fn not_negative(self) -> Self {
        Self {
            key: Key {
                is_not_negative: true,
                ..self.key
            },
            ..self
        }
    }

    /// Makes the key unknown to other drivers.
    pub(crate) fn drivers(self, drivers: fn(DriverKind) -> bool) -> Self {
        Self {
            key: Key {
                drivers,
                ..self.key
            },
            ..self
        }
    }

    /// Says that a rule in `check` refuses the key for other drivers.
    pub(crate) fn valid_for(self, valid_for: fn(DriverKind) -> bool) -> Self {
        Self {
            key: Key {
                valid_for,
                ..self.key
            },
            ..self
        }
    }

    /// Says that a rule in `check` refuses the key.
    pub(crate) fn refused(self) -> Self {
        Self {
            key: Key {
                is_refused: true,
                ..self.key
            },
            ..self
        }
    }

    /// Makes the key unknown in other cases.
    pub(crate) fn when(self, when: fn(&Case) -> bool) -> Self {
        Self {
            key: Key { when, ..self.key },
            ..self
        }
    }

    /// Lets a Python driver declare a tag's key, as a keyword of this type.
    pub(crate) fn python(mut self, python_type: &'static str) -> Self {
        self.key.python_type = Some(python_type);
        self
    }

    /// Shows a tag's key in the form only if the tag is writable.
    pub(crate) fn for_writing(mut self) -> Self {
        self.key.form.is_for_writing = true;
        self
    }

    /// Shows a tag's key in the form only for these types.
    pub(crate) fn suits(mut self, kinds: &'static [TagKind]) -> Self {
        self.key.form.suits = kinds;
        self
    }

    /// Lets the form accept the tag's unit after the number.
    pub(crate) fn in_tag_unit(mut self) -> Self {
        self.key.form.unit = Some(Unit::OfTag);
        self
    }

    pub(crate) fn in_tag_unit_per_second(mut self) -> Self {
        self.key.form.unit = Some(Unit::OfTagPerSecond);
        self
    }

    pub(crate) fn always_written(self) -> Self {
        Self {
            key: Key {
                written: Written::Always,
                ..self.key
            },
            ..self
        }
    }

    pub(crate) fn omitted_if_zero(self) -> Self {
        Self {
            key: Key {
                written: Written::UnlessZero,
                ..self.key
            },
            ..self
        }
    }

    pub(crate) fn with_header(self) -> Self {
        Self {
            key: Key {
                has_header: true,
                ..self.key
            },
            ..self
        }
    }

    /// Replaces the format with one whose parser returns the same kind of setting.
    pub(crate) fn format(self, format: Format) -> Self {
        Self {
            key: Key { format, ..self.key },
            ..self
        }
    }
}

impl<V: 'static> Kind<V> {
    /// Stores the key in a field.
    pub(crate) fn at<T: 'static, F: Holds<V> + 'static>(
        self,
        field: fn(&T) -> &F,
        field_mut: fn(&mut T) -> &mut F,
    ) -> Declaration<Field<T>> {
        let Conversion { get, make } = self.access;
        let get: Get<T> = Box::new(move |owner| field(owner).held().map_or(Setting::Absent, &get));
        let set: Set<T> = Box::new(move |owner, setting| {
            if let Some(value) = make(setting, field(owner).held()) {
                *field_mut(owner) = value.into();
            }
        });
        Declaration {
            key: self.key,
            access: Field { get, set },
        }
    }

    /// Lets the keys of a group use the whole struct, instead of one field.
    pub(crate) fn on_whole_struct(self) -> Declaration<Field<V>> {
        self.at::<V, V>(|it| it, |it| it)
    }

    /// Stores the key in several fields.
    pub(crate) fn stored_by<T: 'static>(
        self,
        load: fn(&T) -> V,
        store: fn(&mut T, V),
    ) -> Declaration<Field<T>> {
        let Conversion { get, make } = self.access;
        let set: Set<T> = Box::new(move |owner, setting| {
            make(setting, None)
                .into_iter()
                .for_each(|value| store(owner, value))
        });
        Declaration {
            key: self.key,
            access: Field {
                get: Box::new(move |owner| get(&load(owner))),
                set,
            },
        }
    }

    /// Stores the key as another type. `to` returns `None` for a value that this kind cannot
    /// express.
    pub(crate) fn map<W: 'static>(
        self,
        to: impl Fn(&W) -> Option<V> + Copy + Send + Sync + 'static,
        from: fn(V) -> Option<W>,
    ) -> Kind<W> {
        let Conversion { get, make } = self.access;
        let get: Get<W> = Box::new(move |value| to(value).as_ref().map_or(Setting::Absent, &get));
        let make: Make<W> =
            Box::new(move |setting, old| from(make(setting, old.and_then(to).as_ref())?));
        Declaration {
            key: self.key,
            access: Conversion { get, make },
        }
    }

    /// Adds a second form, which is a table. It is written if the first form cannot express the
    /// value.
    pub(crate) fn or(self, second: Self) -> Self {
        let format = Format::Or(Box::new(self.key.format), Box::new(second.key.format));
        let Conversion { get, make } = self.access;
        let Conversion {
            get: get_second,
            make: make_second,
        } = second.access;
        let get: Get<V> = Box::new(move |value| {
            Some(get(value))
                .filter(|it| *it != Setting::Absent)
                .unwrap_or_else(|| get_second(value))
        });
        let make: Make<V> = Box::new(move |setting, old| match setting {
            Setting::Table(_) | Setting::Secret(_) => make_second(setting, old),
            _ => make(setting, old),
        });
        Self::new(format, Conversion { get, make })
    }
}

impl<T> Declaration<Field<T>> {
    /// Ignores the field, because this key accesses the struct by itself.
    pub(crate) fn at<F>(self, _: fn(&T) -> &F, _: fn(&mut T) -> &mut F) -> Self {
        self
    }
}

/// Returns a kind with its own conversions.
pub(crate) fn kind<V>(
    format: Format,
    get: impl Fn(&V) -> Setting + Send + Sync + 'static,
    make: impl Fn(Setting) -> Option<V> + Send + Sync + 'static,
) -> Kind<V> {
    Kind::new(
        format,
        Conversion {
            get: Box::new(get),
            make: Box::new(move |setting, _| make(setting)),
        },
    )
}

/// Declares a key that converts its setting and stores it by itself.
pub(crate) fn custom<T: 'static>(
    format: Format,
    get: fn(&T) -> Setting,
    set: fn(&mut T, Setting),
) -> Declaration<Field<T>> {
    Declaration::new(
        format,
        Field {
            get: Box::new(get),
            set: Box::new(set),
        },
    )
}

/// Describes a key that other code reads and writes.
pub(crate) fn external<T: 'static>(format: Format) -> Declaration<Field<T>> {
    let mut declaration = custom(format, |_| Setting::Absent, |_, _| {});
    declaration.key.is_external = true;
    declaration
}

pub(crate) fn flag() -> Kind<bool> {
    kind(
        Format::Flag,
        |flag| Setting::Flag(*flag),
        |setting| Some(setting == Setting::Flag(true)),
    )
}

pub(crate) fn integer<N: Copy + Into<i64> + TryFrom<i64>>(range: RangeInclusive<N>) -> Kind<N> {
    let make = |setting| {
        if let Setting::Integer(integer) = setting {
            N::try_from(integer).ok()
        } else {
            None
        }
    };
    kind(
        Format::Integer((*range.start()).into()..=(*range.end()).into()),
        |integer: &N| Setting::Integer((*integer).into()),
        make,
    )
}

pub(crate) fn number() -> Kind<f64> {
    kind(
        Format::Number,
        |number| Setting::Number(*number),
        |setting| setting.as_number(),
    )
}

pub(crate) fn text() -> Kind<String> {
    kind(
        Format::Text,
        |text: &String| Setting::Text(text.clone()),
        Setting::into_string,
    )
}

pub(crate) fn duration() -> Kind<Duration> {
    kind(
        Format::Duration,
        |time| Setting::Duration(*time),
        |it| {
            if let Setting::Duration(time) = it {
                Some(time)
            } else {
                None
            }
        },
    )
}

pub(crate) fn secret() -> Kind<Name> {
    kind(
        Format::Secret,
        |name: &Name| Setting::Secret(name.clone()),
        |it| {
            if let Setting::Secret(name) = it {
                Some(name)
            } else {
                None
            }
        },
    )
}

/// A value of a tag.
pub(crate) fn value() -> Kind<Value> {
    kind(
        Format::Value,
        |value: &Value| Setting::Value(value.clone()),
        |it| {
            if let Setting::Value(value) = it {
                Some(value)
            } else {
                None
            }
        },
    )
}

/// A string that `parse` and `Display` convert.
pub(crate) fn word<V: ToString + 'static>(format: Format, parse: fn(&str) -> Option<V>) -> Kind<V> {
    kind(
        format,
        |word: &V| Setting::Word(word.to_string()),
        move |setting| parse(&setting.into_string()?),
    )
}

pub(crate) fn name() -> Kind<Name> {
    word(Format::Name, |text| Name::new(text).ok())
}

pub(crate) fn tag_path() -> Kind<TagPath> {
    word(Format::TagPath, |text| TagPath::parse(text).ok())
}

pub(crate) fn register() -> Kind<Register> {
    let make = |setting| {
        if let Setting::Register(source) = setting {
            Some(source.first)
        } else {
            None
        }
    };
    kind(
        Format::Register,
        |register| Setting::Register(RegisterSource::at(*register)),
        make,
    )
}

pub(crate) fn keyword<V: Copy + PartialEq + Sync>(
    keywords: &'static [(V, &'static str)],
) -> Kind<V> {
    let get = |value: &V| {
        keywords
            .iter()
            .find(|(known, _)| known == value)
            .map_or(Setting::Absent, |(_, word)| Setting::word(word))
    };
    let make = |setting: Setting| {
        setting
            .into_string()
            .and_then(|word| Some(keywords.iter().find(|(_, known)| *known == word)?.0))
    };
    kind(
        Format::Keyword(keywords.iter().map(|(_, word)| *word).collect()),
        get,
        make,
    )
}

pub(crate) fn list<V: 'static>(item: Kind<V>) -> Kind<Vec<V>> {
    let Conversion { get, make } = item.access;
    kind(
        Format::List(Box::new(item.key.format)),
        move |items: &Vec<V>| Setting::List(items.iter().map(&get).collect()),
        move |setting| {
            if let Setting::List(items) = setting {
                items.into_iter().map(|item| make(item, None)).collect()
            } else {
                None
            }
        },
    )
}

/// A list, or its only item.
pub(crate) fn one_or_more<V: Clone + 'static>(item: fn() -> Kind<V>) -> Kind<Vec<V>> {
    let Conversion { get, make } = list(item()).access;
    let get = move |items: &Vec<V>| match get(items) {
        Setting::List(mut items) if items.len() == 1 => items.remove(0),
        several => several,
    };
    let make = move |setting| {
        make(
            if let Setting::List(_) = setting {
                setting
            } else {
                Setting::List(vec![setting])
            },
            None,
        )
    };
    kind(
        Format::Or(
            Box::new(list(item()).key.format),
            Box::new(item().key.format),
        ),
        get,
        make,
    )
}

/// A table whose keys the user chooses.
pub(crate) fn entries<K: Ord + ToString + std::str::FromStr, V: 'static>(
    format: Format,
    item: Kind<V>,
) -> Kind<BTreeMap<K, V>> {
    let Conversion { get, make } = item.access;
    let get = move |map: &BTreeMap<K, V>| {
        Setting::Map(
            map.iter()
                .map(|(key, item)| (key.to_string(), get(item)))
                .collect(),
        )
    };
    kind(format, get, move |setting| {
        let Setting::Map(entries) = setting else {
            return None;
        };
        entries
            .into_iter()
            .map(|(key, item)| Some((key.parse().ok()?, make(item, None)?)))
            .collect()
    })
}

/// A table with the keys of another `keys!` block.
pub(crate) fn table<V: Clone>(section: &'static Section<V>) -> Kind<V> {
    let make: Make<V> = Box::new(|setting, old| {
        let Setting::Table(settings) = setting else {
            return None;
        };
        Some(section.set(old.cloned().unwrap_or_else(section.defaults), settings))
    });
    Kind::new(
        Format::Table(&section.keys),
        Conversion {
            get: Box::new(|value| Setting::Table(section.get(value))),
            make,
        },
    )
}

/// The keys of another `keys!` block, in this table. Declare it under the name `".."`.
pub(crate) fn group<V: Clone>(section: &'static Section<V>) -> Kind<V> {
    table(section).format(Format::Group(&section.keys))
}

/// Returns a placeholder for a required name.
pub(crate) fn placeholder() -> Name {
    Name::new("name").expect("a name")
}
