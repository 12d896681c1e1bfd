//! Describes PVs as tags, with their types, units, limits and labels. Channel Access cannot list a
//! server's PVs, so the user names them.

use super::circuit::{Channel, Circuit, Connected, Response};
use super::stored_type::StoredType;
use super::value;
use crate::driver::DriverError;
use crate::variable::{self, BrowseRequest, Catalog, Variable};
use labkeeper_epics::Meta;
use labkeeper_epics::ca::dbr::{Form, Native, Received, STRING_BYTES};
use labkeeper_model::Value;
use labkeeper_model::site::{
    Access, ArraySpec, ElementType, Limits, TagDisplay, TagSpec, ValueType, VariableSource,
};
use std::collections::BTreeMap;

/// The most PVs that are read within one timeout.
const BATCH_MAX: usize = 500;
/// The listed names that a later connection also searches for. A pasted list may start with a few
/// words that are not PVs.
const LISTED_SEARCHED_MAX: usize = 10;
/// The type of a STRING. A character of Latin-1 takes two bytes in UTF-8.
const STRING_TYPE: ValueType = ValueType::Text(2 * STRING_BYTES as u16);

/// Reads the properties and values of PVs.
pub(crate) async fn browse(request: &BrowseRequest) -> Result<Catalog, DriverError> {
    let mut catalog = describe(request, &request.names).await?;
    let prefix = common_prefix(
        &catalog
            .variables
            .iter()
            .map(|variable| variable.name.as_str())
            .collect::<Vec<_>>(),
    );

    super::readback::find(request, &mut catalog).await;

    let mut texts = BTreeMap::new();
    for variable in &mut catalog.variables {
        let name = variable.name.clone();
        variable.name.drain(..prefix);
        if let unit @ ("C" | "F") = variable.tag.unit.as_str() {
            catalog.warnings.push((
                name.clone(),
                format!("if this is a temperature, change its unit from {unit} to deg{unit}"),
            ));
        }
        if variable.tag.value_type == STRING_TYPE && !name.ends_with('$') {
            texts.insert(
                format!("{name}{}$", if name.contains('.') { "" } else { "." }),
                variable,
            );
        }
    }

    // An IOC cuts a STRING to 39 bytes, and serves the whole field under the name with `$`. Other
    // servers may not know that name.
    let names: Vec<String> = texts.keys().cloned().collect();
    let whole = if names.is_empty() {
        Ok(Catalog::default())
    } else {
        describe(request, &names).await
    };

    if let Err(error) = &whole {
        let warning = format!(
            "the text may be cut to 39 bytes, because this name could not be read ({error}); set it as pv, with string(250)"
        );
        catalog
            .warnings
            .extend(names.into_iter().map(|name| (name, warning.clone())));
    }

    for Variable { name, tag, reading } in whole.unwrap_or_default().variables {
        if let Some(variable) = texts.get_mut(&name).filter(
            |_| matches!(tag.value_type, ValueType::Text(len) if usize::from(len) >= STRING_BYTES),
        ) {
            variable.tag = tag;
            variable.reading = reading;
        }
    }

    super::readback::pair(&mut catalog, prefix);
    super::motor::complete(request, &mut catalog, prefix).await?;
    Ok(catalog)
}

/// Returns the record's name if a PV is the value of a record.
pub(super) fn record(pv: &str) -> Option<&str> {
    Some(pv.strip_suffix(".VAL").unwrap_or(pv)).filter(|record| !record.contains('.'))
}

pub(super) async fn describe(
    request: &BrowseRequest,
    names: &[String],
) -> Result<Catalog, DriverError> {
    let link = &request.link;
    let wait = request.wait;

    let mut pvs = names.to_vec();
    for field in ["DESC", "RTYP", "FTVL"] {
        pvs.extend(
            names
                .iter()
                .map(|name| format!("{}.{field}", name.split('.').next().unwrap_or_default())),
        );
    }

    // A broadcast finds the server only if it has one of the names, and it may have no readback at
    // all.
    pvs.extend(
        request
            .names
            .iter()
            .take(LISTED_SEARCHED_MAX)
            .filter(|name| !names.contains(name))
            .cloned(),
    );

    let mut circuit = Circuit::open(
        link,
        0,
        pvs.into_iter()
            .map(|name| Channel::new(name, false))
            .collect(),
        wait,
    )
    .await?;

    let mut catalog = Catalog::default();
    for batch in (0..names.len()).collect::<Vec<_>>().chunks(BATCH_MAX) {
        (request.progress)(catalog.variables.len());
        let field = |number: usize| {
            batch
                .iter()
                .map(|index| index + number * names.len())
                .collect::<Vec<_>>()
        };

        let properties = circuit.read(batch, Form::Control, wait).await?;
        let values = circuit.read(batch, Form::Time, wait).await?;
        let descriptions = circuit.read(&field(1), Form::Plain, wait).await?;
        let records = circuit.read(&field(2), Form::Plain, wait).await?;
        let elements = circuit.read(&field(3), Form::Control, wait).await?;

        for (at, properties) in properties.into_iter().enumerate() {
            let channel = &circuit.channels[batch[at]];
            let of_value = |response: &Response| {
                record(&channel.name)
                    .and(field_text(response))
                    .unwrap_or_default()
            };
            let stored = StoredType {
                record: of_value(&records[at]),
                element: of_value(&elements[at]),
            };

            match typed_tag(channel, properties, &stored) {
                Ok((mut tag, warning)) => {
                    tag.description = field_text(&descriptions[at]).unwrap_or_default();
                    catalog
                        .warnings
                        .extend(warning.map(|warning| (channel.name.clone(), warning.to_owned())));
                    let reading = Some(value::reading(&tag, channel.count(), &values[at]));
                    catalog.variables.push(Variable {
                        name: channel.name.clone(),
                        tag,
                        reading,
                    });
                }
                Err(reason) => catalog.skipped.push((channel.name.clone(), reason)),
            }
        }
    }

    Ok(catalog)
}

/// Returns the text of a field, or the name of its state. The record's alarm does not matter.
fn field_text(response: &Response) -> Option<String> {
    let (header, payload) = response.as_ref().ok()?;
    let received = Received::parse(*header, payload)?;
    let first = received.values().next()?;
    match first {
        Value::Text(text) => Some(text),
        Value::I64(code) => received
            .properties()
            .states
            .into_iter()
            .nth(usize::try_from(code).ok()?),
        _ => None,
    }
}

/// Returns the tag of a PV, with a warning if its type may be wrong.
fn typed_tag(
    channel: &Channel,
    properties: Response,
    stored: &StoredType,
) -> Result<(TagSpec, Option<&'static str>), String> {
    let (header, payload) = properties.map_err(|(_, reason)| reason)?;
    let received = Received::parse(header, &payload).ok_or("its properties are malformed")?;
    let connected = channel.connected.ok_or("it has disconnected")?;

    let has_bytes = connected.native == Native::Char && connected.count > 1;
    let (is_text, guess) = if has_bytes {
        stored.is_text(&channel.name, connected.count, received.elements)
    } else {
        (false, None)
    };

    let mut tag = tag(channel, connected, received.properties(), is_text)?;
    let loss = stored.correct(&mut tag);
    Ok((tag, guess.or(loss)))
}

/// Returns the length of the start that all names share, up to its last colon.
fn common_prefix(names: &[&str]) -> usize {
    let Some(first) = names.first() else { return 0 };
    let ends = first.rmatch_indices(':').map(|(colon, _)| colon + 1);
    ends.into_iter()
        .find(|end| {
            names
                .iter()
                .all(|name| name.len() > *end && name.starts_with(&first[..*end]))
        })
        .unwrap_or(0)
}

fn tag(
    channel: &Channel,
    Connected { native, count, .. }: Connected,
    meta: Meta,
    is_text: bool,
) -> Result<TagSpec, String> {
    let source = VariableSource {
        pv: Some(channel.name.clone()),
        ..VariableSource::default()
    };
    let access = if channel.is_writable() {
        Access::ReadWrite
    } else {
        Access::Read
    };
    let mut tag = TagSpec {
        source: source.into(),
        access,
        unit: site_unit(&meta.unit).to_owned(),
        ..TagSpec::default()
    };

    let (value_type, element) = match native {
        Native::Char if is_text => {
            return Ok(TagSpec {
                value_type: ValueType::Text((count - 1).min(ValueType::TEXT_LEN_MAX.into()) as u16),
                ..tag
            });
        }
        Native::String if count > 1 => {
            return Err("it is an array of strings; add a tag with index for each element".into());
        }
        Native::String => {
            return Ok(TagSpec {
                value_type: STRING_TYPE,
                ..tag
            });
        }
        Native::Short => (ValueType::I16, ElementType::I16),
        Native::Enum => (ValueType::U16, ElementType::U16),
        Native::Char => (ValueType::U16, ElementType::U8),
        Native::Long => (ValueType::I32, ElementType::I32),
        Native::Float => (ValueType::F32, ElementType::F32),
        Native::Double => (ValueType::F64, ElementType::F64),
    };

    if count > 1 {
        let array = Some(ArraySpec {
            element: Some(element),
            ..ArraySpec::default()
        });
        return Ok(TagSpec {
            value_type: ArraySpec::SUMMARY_TYPE,
            array,
            access: Access::Read,
            ..tag
        });
    }

    tag.value_type = value_type;
    tag.labels = variable::labels((0..).zip(meta.states));
    let codes = tag.labels.0.keys().next_back().map(|last| Limits {
        min: 0.0,
        max: *last as f64,
    });
    variable::set_range(&mut tag, codes.or(meta.control));

    (tag.display.min, tag.display.max) = meta
        .display
        .or(meta.control)
        .map(|range| (range.min, range.max))
        .unzip();

    // PREC is 0 unless a database sets it, and would then hide every fraction.
    tag.display.decimals =
        Some(meta.precision).filter(|decimals| (1..=TagDisplay::DIGITS_MAX).contains(decimals));
    Ok(tag)
}

/// Returns an IOC's unit as formulas need it. `C` and `F` stay, because they may be coulombs and
/// farads.
fn site_unit(unit: &str) -> &str {
    match unit
        .to_ascii_lowercase()
        .replace([' ', '.', '_'], "")
        .as_str()
    {
        "degc" | "degreesc" | "celsius" => "degC",
        "degf" | "degreesf" | "fahrenheit" => "degF",
        _ => unit.trim(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn spellings_of_degrees_become_temperature_units() {
        assert_eq!(
            ["deg C", "DegF", "C", " mV "].map(super::site_unit),
            ["degC", "degF", "C", "mV"]
        );
    }
}
