//! Maps the columns of a register table to keys, using common header names or the user's mapping.

use super::vocabulary::normalize;
use crate::spreadsheet::diagnostics::Diagnostics;
use crate::values::InvalidValue;
use csv::StringRecord;
use std::str::FromStr;

/// The keys that a column can have, with their alternative headers. "Gain" and "factor" are
/// omitted, because some manuals divide by them.
const KEYS: [(&str, &[&str]); 15] = [
    (
        "register",
        &[
            "address",
            "addr",
            "reg",
            "registeraddress",
            "modbusaddress",
            "registernumber",
            "adresse",
        ],
    ),
    (
        "name",
        &[
            "tag",
            "label",
            "parameter",
            "parametername",
            "variable",
            "signal",
        ],
    ),
    ("type", &["datatype", "format", "dataformat"]),
    ("table", &["registertype"]),
    ("bit", &["bits"]),
    ("access", &["rw", "readwrite"]),
    ("writable", &["writeable"]),
    ("unit", &["units"]),
    ("scale", &["multiplier", "resolution"]),
    ("divisor", &["divider"]),
    ("min", &["minimum"]),
    ("max", &["maximum"]),
    ("labels", &["states"]),
    ("description", &["comment", "meaning"]),
    // In manuals, "offset" usually means an address.
    ("value_offset", &[]),
];

/// Parts of headers that name a factor, without showing whether it multiplies or divides.
const FACTOR_WORDS: [&str; 4] = ["factor", "faktor", "gain", "scal"];

/// The user's mapping of headers to keys, such as `Addr=register,Label=name`. `Notes=` ignores a
/// column.
#[derive(Clone, Debug, Default)]
pub struct ColumnMapping(Vec<(String, Option<&'static str>)>);

impl FromStr for ColumnMapping {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let keys = KEYS.map(|(key, _)| key);
        let pair = |pair: &str| {
            let (header, key_name) = pair
                .rsplit_once('=')
                .ok_or_else(|| format!("{pair:?} is not HEAD=KEY, like Addr=register"))?;
            match keys.into_iter().find(|key| *key == key_name.trim()) {
                None if !key_name.trim().is_empty() => {
                    Err(format!("{key_name:?} is not one of {}", keys.join(", ")))
                }
                key => Ok((header.trim().to_owned(), key)),
            }
        };

        text.split(',')
            .map(pair)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl ColumnMapping {
    fn mapping_for(&self, header: &str) -> Option<&(String, Option<&'static str>)> {
        self.0
            .iter()
            .find(|(mapped_header, _)| normalize(mapped_header) == normalize(header))
    }

    /// Returns the key for a header. If the user has mapped a key to one column, no other column
    /// gets that key.
    pub(super) fn key(&self, header: &str) -> Option<&'static str> {
        if let Some((_, key)) = self.mapping_for(header) {
            // "Yes" is an access mode only under a header that asks whether the register is
            // writable.
            let is_yes_no_column =
                ["writable", "writeable", "write"].contains(&normalize(header).as_str());
            return if is_yes_no_column && *key == Some("access") {
                Some("writable")
            } else {
                *key
            };
        }

        let header = normalize(header);
        let (key, _) = KEYS.into_iter().find(|(key, aliases)| {
            normalize(key) == header || aliases.contains(&header.as_str())
        })?;
        self.0
            .iter()
            .all(|(_, mapped_key)| *mapped_key != Some(key))
            .then_some(key)
    }

    /// Returns the key of each column. Returns `None`, and records errors, if the headers are
    /// unusable.
    pub(super) fn keys(
        &self,
        number: usize,
        headers: &StringRecord,
        diagnostics: &mut Diagnostics,
    ) -> Option<Vec<Option<&'static str>>> {
        let keys: Vec<_> = headers.iter().map(|header| self.key(header)).collect();
        let remedy =
            |header: &str, key: &str| format!("map the column, like --columns \"{header}={key}\"");

        let mut errors = vec![];
        for (index, (header, key)) in headers.iter().map(str::trim).zip(&keys).enumerate() {
            match key {
                Some(key) if keys[..index].contains(&Some(key)) => errors.push((
                    header,
                    InvalidValue::new(format!("is a second {key} column"), remedy(header, key)),
                )),
                None if !header.is_empty() && self.mapping_for(header).is_none() => {
                    let remedy = if FACTOR_WORDS
                        .iter()
                        .any(|word| normalize(header).contains(*word))
                    {
                        format!(
                            "if the raw number is multiplied by it, add --columns \"{header}=scale\", \
                             and if the raw number is divided by it, add --columns \"{header}=divisor\""
                        )
                    } else {
                        format!(
                            "to import it, add --columns \"{header}=KEY\" with one of {}",
                            KEYS.map(|(key, _)| key).join(", ")
                        )
                    };
                    diagnostics.warning(
                        number,
                        header,
                        InvalidValue::new("the column is ignored", remedy),
                    );
                }
                _ => {}
            }
        }

        for (mapped_header, _) in self.0.iter().filter(|(mapped_header, _)| {
            headers
                .iter()
                .all(|header| normalize(header) != normalize(mapped_header))
        }) {
            errors.push((
                mapped_header,
                InvalidValue::new("is not a header of the table", "correct --columns"),
            ));
        }

        for (key, fallback) in [("register", "register"), ("name", "description")] {
            if !keys.contains(&Some(key)) && !keys.contains(&Some(fallback)) {
                let unknown = headers
                    .iter()
                    .map(str::trim)
                    .find(|header| !header.is_empty() && self.key(header).is_none());
                errors.push((
                    key,
                    InvalidValue::new(
                        "no column was recognized for this key",
                        remedy(unknown.unwrap_or("HEAD"), key),
                    ),
                ));
            }
        }

        let keys = errors.is_empty().then_some(keys);
        for (header, invalid) in errors {
            diagnostics.error(number, header, invalid);
        }
        keys
    }
}
