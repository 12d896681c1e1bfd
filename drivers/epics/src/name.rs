//! Parses the names under which tags are served: `LK:cryo:oven:temp`, with an optional suffix and
//! an optional field.

use crate::meta::AlarmLimit;
use labkeeper_model::TagPath;

/// The part of a tag that a PV stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Reading,
    /// `:SP`: the setpoint, or the trigger of an action.
    Setpoint,
    /// `:RESULT`: the outcome of the last command, as text.
    Result,
    /// `:STOP`: stops a move, a ramp or a long action.
    Stop,
}

/// The fields of an EPICS record that clients read by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Value,
    Description,
    Unit,
    Precision,
    Name,
    RecordType,
    Severity,
    Limit(AlarmLimit),
}

/// A parsed PV name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PvName {
    pub tag: TagPath,
    pub role: Role,
    pub field: Field,
    /// Whether a text is served whole, as an array of bytes. The name then ends in `$`.
    pub is_long_text: bool,
}

/// Parses a name without its prefix. Tag names may contain dots, so the whole name is tried before
/// its end is taken for a field.
pub fn parse(name: &str, exists: impl Fn(&TagPath, Role) -> bool) -> Option<PvName> {
    let find = |record: &str, field, is_long_text| {
        let mut parts = record.splitn(4, ':');
        let tag = TagPath::parse(&[parts.next()?, parts.next()?, parts.next()?].join("/")).ok()?;

        let role = match parts.next() {
            None => Role::Reading,
            Some("SP") => Role::Setpoint,
            Some("RESULT") => Role::Result,
            Some("STOP") => Role::Stop,
            Some(_) => return None,
        };

        exists(&tag, role).then_some(PvName {
            tag,
            role,
            field,
            is_long_text,
        })
    };

    find(name, Field::Value, false).or_else(|| {
        let (record, field_name) = name.rsplit_once('.')?;
        let field = match field_name.strip_suffix('$').unwrap_or(field_name) {
            "" | "VAL" => Field::Value,
            "DESC" => Field::Description,
            "EGU" => Field::Unit,
            "PREC" => Field::Precision,
            "NAME" => Field::Name,
            "RTYP" => Field::RecordType,
            "SEVR" => Field::Severity,
            "HIHI" => Field::Limit(AlarmLimit::HiHi),
            "HIGH" => Field::Limit(AlarmLimit::High),
            "LOW" => Field::Limit(AlarmLimit::Low),
            "LOLO" => Field::Limit(AlarmLimit::LoLo),
            _ => return None,
        };

        find(record, field, field_name.ends_with('$'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_name_is_tried_before_a_field() {
        let found = |name| {
            let name = parse(name, |tag, _| {
                ["s/d/t", "s/d/t.EGU"].contains(&tag.as_str())
            })?;
            Some((
                name.tag.to_string(),
                name.role,
                name.field,
                name.is_long_text,
            ))
        };
        assert_eq!(
            found("s:d:t.EGU"),
            Some(("s/d/t.EGU".into(), Role::Reading, Field::Value, false))
        );
        assert_eq!(
            found("s:d:t:SP.EGU"),
            Some(("s/d/t".into(), Role::Setpoint, Field::Unit, false))
        );
        assert_eq!(
            found("s:d:t:RESULT.$"),
            Some(("s/d/t".into(), Role::Result, Field::Value, true))
        );
        for unknown in [
            "s:d",
            "s:d:x",
            "s:d:t:sp",
            "s:d:t.SCAN",
            "s:d:t:SP:SP",
            "s/d:t:",
            "s:d:t$",
        ] {
            assert_eq!(found(unknown), None, "{unknown}");
        }
    }
}
