//! Determines the feature level that a stored record requires, from the level at which each of its
//! fields was added.
//!
//! Each file in `levels/` lists the additions of one level, and never changes after its release. A
//! line describes a field (record, number, name, type), an enum value or an error code. A test
//! checks the files against the protobuf descriptors, so a new field cannot be released without a
//! level.
//!
//! Protobuf silently drops unknown fields. If a leader accepted a newer version's command without a
//! check, it would compute a different state than the newer version does. Every field is therefore
//! checked before it enters the log, which takes at most 20 ns per field.

use super::CodecError;
use bytes::Buf as _;
use labkeeper_machine::FeatureLevel;
use labkeeper_model::site::SiteSpec;
use labkeeper_proto::v1;
use prost::Message as _;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The additions of each feature level, starting with level 1.
const LEVEL_ADDITIONS: [(FeatureLevel, &str); 6] = [
    (FeatureLevel::One, include_str!("levels/1.txt")),
    (FeatureLevel::Two, include_str!("levels/2.txt")),
    (FeatureLevel::Three, include_str!("levels/3.txt")),
    (FeatureLevel::Four, include_str!("levels/4.txt")),
    (FeatureLevel::Five, include_str!("levels/5.txt")),
    (FeatureLevel::Six, include_str!("levels/6.txt")),
];
/// The type name for fields that hold a numeric error code.
const CODE: &str = "ErrorCode";

/// The feature level that a record requires, and the field that causes the requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelRequirement {
    /// The lowest level at which the record may be stored.
    pub level: FeatureLevel,
    /// The names of the record and the field that require this level. Both are empty at level 1.
    pub field: (&'static str, &'static str),
}

/// Returns the feature level that an encoded `v1::CommandRecord` requires.
///
/// # Errors
/// Returns [`CodecError::Newer`] if the record contains something that no level of this version
/// has. Returns [`CodecError::Protobuf`] if the bytes are not a protobuf message.
pub fn required_level(command: &[u8]) -> Result<LevelRequirement, CodecError> {
    SCHEMA.requirement(SCHEMA.root, command)
}

/// Returns the feature level that a configuration requires.
///
/// # Errors
/// Fails only if a stored field has no level.
pub fn required_level_of_site(site: &SiteSpec) -> Result<LevelRequirement, CodecError> {
    SCHEMA.requirement(SCHEMA.site, &v1::Site::from(site).encode_to_vec())
}

/// Returns a configuration as a node reads it that knows no level above `level`. Such a node drops
/// the newer fields.
///
/// # Errors
/// Fails if the remaining fields are no configuration.
pub fn site_as_read_at(site: &SiteSpec, level: FeatureLevel) -> Result<SiteSpec, CodecError> {
    let bytes = v1::Site::from(site).encode_to_vec();
    let known = SCHEMA.known_fields(SCHEMA.site, &bytes, level)?;

    Ok(v1::Site::decode(known.as_slice())?.try_into()?)
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::read);

/// The stored records and enums, addressed by their index in `records`. Error codes are the values
/// of the enum [`CODE`].
struct Schema {
    records: Vec<RecordSchema>,
    root: usize,
    site: usize,
}

struct RecordSchema {
    name: &'static str,
    /// The fields or enum values, keyed by their protobuf numbers, which are small.
    fields: BTreeMap<u32, FieldSchema>,
}

struct FieldSchema {
    name: &'static str,
    level: FeatureLevel,
    /// The index of the field's record or enum type. `None` for scalar fields.
    type_index: Option<usize>,
}

impl Schema {
    fn read() -> Self {
        let lines = || {
            LEVEL_ADDITIONS
                .into_iter()
                .flat_map(|(level, text)| text.lines().map(move |line| (level, columns(line))))
        };
        let mut indexes: BTreeMap<&str, usize> = BTreeMap::new();
        for (_, [record, ..]) in lines() {
            let next = indexes.len();
            indexes.entry(record).or_insert(next);
        }
        let mut records: Vec<RecordSchema> = indexes
            .keys()
            .map(|&name| RecordSchema {
                name,
                fields: BTreeMap::new(),
            })
            .collect();
        records.sort_by_key(|record| indexes.get(record.name).copied());
        for (level, [record, number, name, type_name]) in lines() {
            let entry = indexes
                .get(record)
                .and_then(|entry| records.get_mut(*entry));
            if let (Some(record), Ok(number)) = (entry, number.parse()) {
                let type_name = if name == "error_code" {
                    CODE
                } else {
                    type_name
                };
                record.fields.insert(
                    number,
                    FieldSchema {
                        name,
                        level,
                        type_index: indexes.get(type_name).copied(),
                    },
                );
            }
        }
        Self {
            records,
            root: indexes.get("CommandRecord").copied().unwrap_or_default(),
            site: indexes.get("Site").copied().unwrap_or_default(),
        }
    }

    fn requirement(&self, record: usize, bytes: &[u8]) -> Result<LevelRequirement, CodecError> {
        let mut requirement = LevelRequirement {
            level: FeatureLevel::One,
            field: ("", ""),
        };
        self.scan(record, bytes, &mut requirement)?;
        Ok(requirement)
    }

    /// Encodes a record again, without the fields that are newer than `level`.
    fn known_fields(
        &self,
        record: usize,
        mut bytes: &[u8],
        level: FeatureLevel,
    ) -> Result<Vec<u8>, CodecError> {
        let mut known = vec![];

        while !bytes.is_empty() {
            let (number, wire) = decode_key(&mut bytes)?;
            let value_and_rest = bytes;
            skip_field(wire, number, &mut bytes, DecodeContext::default())?;
            let mut value = &value_and_rest[..value_and_rest.len() - bytes.len()];

            let field = self.records[record].fields.get(&number);
            let Some(field) = field.filter(|field| field.level <= level) else {
                continue;
            };

            encode_key(number, wire, &mut known);
            match field.type_index {
                Some(inner) if wire == WireType::LengthDelimited => {
                    // The length changes with the fields.
                    decode_varint(&mut value)?;
                    let fields = self.known_fields(inner, value, level)?;
                    encode_varint(fields.len() as u64, &mut known);
                    known.extend(fields);
                }
                _ => known.extend_from_slice(value),
            }
        }
        Ok(known)
    }

    fn scan(
        &self,
        record: usize,
        mut bytes: &[u8],
        requirement: &mut LevelRequirement,
    ) -> Result<(), CodecError> {
        while !bytes.is_empty() {
            let (number, wire) = decode_key(&mut bytes)?;
            let field = self.visit_field(record, number, requirement)?;
            match wire {
                WireType::Varint => {
                    let value = decode_varint(&mut bytes)?;
                    // For enums and error codes, zero means "not set".
                    if let Some(kind) = field.type_index.filter(|_| value != 0) {
                        self.visit_field(
                            kind,
                            u32::try_from(value).unwrap_or(u32::MAX),
                            requirement,
                        )?;
                    }
                }
                WireType::LengthDelimited => {
                    let length = usize::try_from(decode_varint(&mut bytes)?).unwrap_or(usize::MAX);
                    let payload = bytes.get(..length).ok_or_else(truncated_field)?;
                    match field.type_index {
                        Some(inner) => self.scan(inner, payload, requirement)?,
                        None => self.scan_text(record, field, payload, requirement)?,
                    }
                    bytes.advance(length);
                }
                WireType::SixtyFourBit => bytes = bytes.get(8..).ok_or_else(truncated_field)?,
                WireType::ThirtyTwoBit => bytes = bytes.get(4..).ok_or_else(truncated_field)?,
                WireType::StartGroup | WireType::EndGroup => {
                    return Err(CodecError::Newer("a group of fields".to_owned()));
                }
            }
        }
        Ok(())
    }

    /// Looks up a field or an enum value, and raises `requirement` to its level.
    fn visit_field(
        &self,
        record: usize,
        number: u32,
        requirement: &mut LevelRequirement,
    ) -> Result<&FieldSchema, CodecError> {
        let record = &self.records[record];
        let unknown = || {
            CodecError::Newer(format!(
                "{} has a field or value number {number} that this version does not know",
                record.name
            ))
        };
        let field = record.fields.get(&number).ok_or_else(unknown)?;
        if field.level > requirement.level {
            *requirement = LevelRequirement {
                level: field.level,
                field: (record.name, field.name),
            };
        }
        Ok(field)
    }

    /// Checks the string fields whose value determines the level. An `Error` stores its code as
    /// text, such as `LAB3005`. Drivers and value types are stored as keywords, and level 1 has
    /// only some of them.
    fn scan_text(
        &self,
        record: usize,
        field: &FieldSchema,
        text: &[u8],
        requirement: &mut LevelRequirement,
    ) -> Result<(), CodecError> {
        let location = (self.records[record].name, field.name);
        let level = match (location, text) {
            (("Device", "driver"), b"modbus-tcp") => FeatureLevel::One,
            (("Device", "driver"), b"modbus-rtu" | b"scpi" | b"line" | b"mqtt" | b"python") => {
                FeatureLevel::Two
            }
            (("Device", "driver"), b"computed" | b"epics" | b"opcua" | b"secop") => {
                FeatureLevel::Three
            }
            (("Device", "driver"), _) => FeatureLevel::NEWEST,
            (("PythonOptions", "link"), b"visa" | b"serial") => FeatureLevel::Four,
            (("Tag", "type"), _) if text.starts_with(b"bcd") => FeatureLevel::Two,
            _ => FeatureLevel::One,
        };
        if requirement.level < level {
            *requirement = LevelRequirement {
                level,
                field: location,
            };
        }
        if location != ("Error", "code") {
            return Ok(());
        }
        let number = std::str::from_utf8(text)
            .ok()
            .and_then(|text| text.strip_prefix("LAB")?.parse().ok());
        let codes = self.records.iter().position(|record| record.name == CODE);
        codes.zip(number).map_or(Ok(()), |(codes, number)| {
            self.visit_field(codes, number, requirement).map(drop)
        })
    }
}

fn truncated_field() -> CodecError {
    CodecError::Invalid(labkeeper_proto::convert::ConvertError::new(
        "length",
        "a field is truncated",
    ))
}

/// Splits a line of a level file into its four columns. For an enum value, the type column is
/// empty.
fn columns(line: &'static str) -> [&'static str; 4] {
    let mut parts = line.split(' ');
    [(); 4].map(|()| parts.next().unwrap_or(""))
}

#[cfg(test)]
#[path = "levels_tests.rs"]
mod tests;
