//! Which column of a manual's table says what: by the heads that manuals usually have, or as a person has said.

use super::words::bare;
use crate::kinds::Wrong;
use crate::sheet::complaints::Complaints;
use csv::StringRecord;
use std::str::FromStr;

/// What a column can say, and the other heads by which it is known. "Gain" and "factor" are not among them: some manuals divide by those.
const KEYS: [(&str, &[&str]); 13] = [
    ("register", &["address", "addr", "reg", "registeraddress", "modbusaddress", "registernumber", "adresse"]),
    ("name", &["tag", "label", "parameter", "parametername", "variable", "signal"]),
    ("type", &["datatype", "format", "dataformat"]),
    ("table", &["registertype"]),
    ("bit", &["bits"]),
    ("access", &["rw", "readwrite"]),
    ("unit", &["units"]),
    ("scale", &["multiplier", "resolution"]),
    ("min", &["minimum"]),
    ("max", &["maximum"]),
    ("labels", &["states"]),
    ("description", &["comment", "meaning"]),
    // In manuals "offset" is mostly an address.
    ("value_offset", &[]),
];

/// What a person has said of heads: `Addr=register,Label=name`, and `Notes=` for a column that is left alone.
#[derive(Clone, Debug, Default)]
pub struct Columns(Vec<(String, Option<&'static str>)>);

impl FromStr for Columns {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let keys = KEYS.map(|(key, _)| key);
        let pair = |pair: &str| {
            let (head, said) = pair.rsplit_once('=').ok_or_else(|| format!("{pair:?} is not HEAD=KEY, like Addr=register"))?;
            match keys.into_iter().find(|key| *key == said.trim()) {
                None if !said.trim().is_empty() => Err(format!("{said:?} is none of {}", keys.join(", "))),
                key => Ok((head.trim().to_owned(), key)),
            }
        };
        text.split(',').map(pair).collect::<Result<_, _>>().map(Self)
    }
}

impl Columns {
    fn said_of(&self, head: &str) -> Option<&(String, Option<&'static str>)> {
        self.0.iter().find(|(said, _)| bare(said) == bare(head))
    }

    /// What the column under a head says. A key that a person has given to one column is no other's.
    pub(super) fn key(&self, head: &str) -> Option<&'static str> {
        if let Some((_, key)) = self.said_of(head) {
            return *key;
        }
        let head = bare(head);
        let (key, _) = KEYS.into_iter().find(|(key, others)| bare(key) == head || others.contains(&head.as_str()))?;
        self.0.iter().all(|(_, said)| *said != Some(key)).then_some(key)
    }

    /// The key of each column; `None` if rows cannot be read by these heads.
    pub(super) fn keys(&self, number: usize, heads: &StringRecord, complaints: &mut Complaints) -> Option<Vec<Option<&'static str>>> {
        let keys: Vec<_> = heads.iter().map(|head| self.key(head)).collect();
        let remedy = |head: &str, key: &str| format!("say which column it is, like --columns \"{head}={key}\"");
        let mut errors = vec![];
        for (at, (head, key)) in heads.iter().map(str::trim).zip(&keys).enumerate() {
            match key {
                Some(key) if keys[..at].contains(&Some(key)) => {
                    errors.push((head, Wrong::new(format!("is a second {key}"), remedy(head, key))))
                }
                None if !head.is_empty() && self.said_of(head).is_none() => {
                    let remedy = format!("if it matters, say what it is, like --columns \"{head}=scale\"");
                    complaints.warning(number, head, Wrong::new("nothing of this column is taken over", remedy));
                }
                _ => {}
            }
        }
        for (said, _) in self.0.iter().filter(|(said, _)| heads.iter().all(|head| bare(head) != bare(said))) {
            errors.push((said, Wrong::new("is no head of the table", "correct --columns")));
        }
        for (key, instead) in [("register", "register"), ("name", "description")] {
            if !keys.contains(&Some(key)) && !keys.contains(&Some(instead)) {
                let unknown = heads.iter().map(str::trim).find(|head| !head.is_empty() && self.key(head).is_none());
                errors.push((key, Wrong::new("no head is known to mean that", remedy(unknown.unwrap_or("HEAD"), key))));
            }
        }
        let keys = errors.is_empty().then_some(keys);
        for (head, wrong) in errors {
            complaints.error(number, head, wrong);
        }
        keys
    }
}
