//! Decodes the self-describing structures that clients send: the options of an operation
//! (pvRequest), and the claimed user name.
//!
//! Both consist only of structures and scalars, so any other type is refused. A client may define a
//! type once and refer to it by a key.

use super::wire::{NULL, Reader};
use crate::session::Malformed;
use labkeeper_model::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const BOOLEAN: u8 = 0x00;
pub(super) const FLOAT: u8 = 0x42;
pub(super) const DOUBLE: u8 = 0x43;
pub(super) const STRING: u8 = 0x60;
pub(super) const STRUCTURE: u8 = 0x80;
const DEFINITION: u8 = 0xFD;
const REFERENCE: u8 = 0xFE;
/// The deepest nesting. `record._options.block` has four levels.
const DEPTH_MAX: usize = 16;
/// The most fields of one structure with all its parts. A request for every field of an image has
/// about 60.
const FIELDS_MAX: usize = 512;
/// The longest field name, in bytes.
const NAME_BYTES_MAX: usize = 128;
/// The most fields that a connection's defined types may have together. They take at most 10 MB.
const DEFINED_FIELDS_MAX: usize = 65_536;

/// A type, as the list of its leaves in the order of their values. A leaf has its path, and its
/// type code unless it is an empty structure.
type Leaves = Vec<(Vec<Arc<str>>, Option<u8>)>;

/// A decoded structure: the path of each leaf, with its value unless it is an empty structure.
#[derive(Debug, Default)]
pub(super) struct Options(Vec<(Vec<Arc<str>>, Option<Value>)>);

impl Options {
    pub(super) fn get(&self, path: &[&str]) -> Option<&Value> {
        self.0
            .iter()
            .find(|(keys, _)| keys.iter().map(|key| &**key).eq(path.iter().copied()))?
            .1
            .as_ref()
    }

    /// Returns whether `record._options` has this option, as a boolean or as text.
    pub(super) fn is_set(&self, option: &str) -> bool {
        let value = self.get(&["record", "_options", option]);
        value == Some(&Value::Bool(true))
            || matches!(value, Some(Value::Text(text)) if text.eq_ignore_ascii_case("true") || text == "1")
    }

    /// Iterates over the top-level fields that the request selects. None means all.
    pub(super) fn selected_fields(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(|(keys, _)| keys.first().is_some_and(|key| &**key == "field"))
            .filter_map(|(keys, _)| Some(&**keys.get(1)?))
    }
}

/// The types that a client has defined on its connection.
#[derive(Debug, Default)]
pub(super) struct TypeCache {
    types: BTreeMap<u16, Leaves>,
    fields: usize,
}

impl TypeCache {
    /// Reads a type and its value.
    pub(super) fn read(&mut self, reader: &mut Reader<'_>) -> Result<Options, Malformed> {
        let leaves = self.read_type(reader, 0, &mut 0)?;

        let read = |(path, code): (_, Option<u8>)| {
            Ok((
                path,
                code.map(|code| read_scalar(code, reader)).transpose()?,
            ))
        };
        Ok(Options(
            leaves.into_iter().map(read).collect::<Result<_, _>>()?,
        ))
    }

    /// Reads a type. `fields` counts the leaves of the whole message, because a reference of three
    /// bytes may stand for many.
    fn read_type(
        &mut self,
        reader: &mut Reader<'_>,
        depth: usize,
        fields: &mut usize,
    ) -> Result<Leaves, Malformed> {
        let too_complex = Malformed("a request has too many fields or levels");
        *fields += 1;
        if depth > DEPTH_MAX || *fields > FIELDS_MAX {
            return Err(too_complex);
        }

        match reader.u8()? {
            NULL => Ok(vec![]),
            DEFINITION => {
                let key = reader.u16()?;
                let leaves = self.read_type(reader, depth + 1, fields)?;

                self.fields += size(&leaves);
                // A client may define a key again. The old type then stops counting.
                self.fields -= self
                    .types
                    .insert(key, leaves.clone())
                    .as_ref()
                    .map_or(0, size);

                if self.fields > DEFINED_FIELDS_MAX {
                    Err(Malformed("a client has defined too many types"))
                } else {
                    Ok(leaves)
                }
            }
            REFERENCE => {
                let leaves = self
                    .types
                    .get(&reader.u16()?)
                    .ok_or(Malformed("a request refers to an undefined type"))?;

                *fields += size(leaves);
                if *fields > FIELDS_MAX {
                    Err(too_complex)
                } else {
                    Ok(leaves.clone())
                }
            }
            STRUCTURE => {
                reader.text()?;

                let mut leaves = vec![];
                for _ in 0..reader.size()? {
                    let name: Arc<str> = Some(reader.text()?)
                        .filter(|name| name.len() <= NAME_BYTES_MAX)
                        .ok_or(too_complex)?
                        .into();
                    let inner = self.read_type(reader, depth + 1, fields)?;
                    leaves.extend(
                        inner
                            .into_iter()
                            .map(|(path, code)| ([&[Arc::clone(&name)], &path[..]].concat(), code)),
                    );
                }

                Ok(if leaves.is_empty() {
                    vec![(vec![], None)]
                } else {
                    leaves
                })
            }
            code => Ok(vec![(vec![], Some(code))]),
        }
    }
}

/// Returns the number of names in a type, and one more for the type itself.
fn size(leaves: &Leaves) -> usize {
    1 + leaves.iter().map(|(path, _)| path.len()).sum::<usize>()
}

/// Returns the size in bytes of an integer type, and whether it is signed.
pub(super) const fn integer_layout(code: u8) -> Option<(usize, bool)> {
    if code & 0xF8 == 0x20 {
        Some((1 << (code & 3), code & 4 == 0))
    } else {
        None
    }
}

/// Reads a value of the scalar type with this code.
pub(super) fn read_scalar(code: u8, reader: &mut Reader<'_>) -> Result<Value, Malformed> {
    Ok(match (code, integer_layout(code)) {
        (BOOLEAN, _) => Value::Bool(reader.u8()? != 0),
        (FLOAT, _) => Value::F64(f32::from_bits(reader.u32()?).into()),
        (DOUBLE, _) => Value::F64(f64::from_bits(reader.unsigned(8)?)),
        (STRING, _) => Value::Text(reader.text()?.to_owned()),
        (_, Some((size, false))) => Value::U64(reader.unsigned(size)?),
        (_, Some((size, true))) => {
            Value::I64((reader.unsigned(size)? << (64 - 8 * size)).cast_signed() >> (64 - 8 * size))
        }
        _ => {
            return Err(Malformed(
                "a request has a field that is neither a scalar nor a structure",
            ));
        }
    })
}
