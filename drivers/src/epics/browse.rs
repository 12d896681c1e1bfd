//! Describes PVs as tags, with their types, units, limits and labels. Channel Access cannot list a server's PVs, so the user names them.

use super::circuit::{Channel, Circuit, Connected};
use super::value;
use crate::driver::DriverError;
use crate::variable::{self, BrowseRequest, Catalog, Variable};
use labkeeper_epics::Meta;
use labkeeper_epics::ca::dbr::{Form, Native, Received, STRING_BYTES};
use labkeeper_model::Value;
use labkeeper_model::site::{Access, ArraySpec, ElementType, Limits, TagDisplay, TagSpec, ValueType, VariableSource};
use std::collections::BTreeMap;

/// The most PVs that are read within one timeout.
const BATCH_MAX: usize = 500;
/// The type of a STRING. A character of Latin-1 takes two bytes in UTF-8.
const STRING_TYPE: ValueType = ValueType::Text(2 * STRING_BYTES as u16);

/// Reads the properties and values of PVs.
pub(crate) async fn browse(request: &BrowseRequest) -> Result<Catalog, DriverError> {
    let mut catalog = describe(request, &request.names).await?;
    let prefix = common_prefix(&catalog.variables.iter().map(|variable| variable.name.as_str()).collect::<Vec<_>>());
    let mut texts = BTreeMap::new();
    for variable in &mut catalog.variables {
        let name = variable.name.clone();
        variable.name.drain(..prefix);
        if variable.tag.value_type == STRING_TYPE && !name.ends_with('$') {
            texts.insert(format!("{name}{}$", if name.contains('.') { "" } else { "." }), variable);
        }
    }
    // An IOC cuts a STRING to 39 bytes, and serves the whole field under the name with `$`. Other servers may not know that name.
    let names: Vec<String> = texts.keys().cloned().collect();
    let whole = if names.is_empty() { Catalog::default() } else { describe(request, &names).await.unwrap_or_default() };
    for Variable { name, tag, reading } in whole.variables {
        if let Some(variable) =
            texts.get_mut(&name).filter(|_| matches!(tag.value_type, ValueType::Text(len) if usize::from(len) >= STRING_BYTES))
        {
            (variable.tag, variable.reading) = (tag, reading);
        }
    }
    super::motor::complete(request, &mut catalog, prefix).await?;
    Ok(catalog)
}

pub(super) async fn describe(request: &BrowseRequest, names: &[String]) -> Result<Catalog, DriverError> {
    let (link, wait) = (&request.link, request.wait);
    let description = |name: &String| format!("{}.DESC", name.split('.').next().unwrap_or_default());
    let channels = names.iter().cloned().chain(names.iter().map(description)).map(|name| Channel::new(name, false)).collect();
    let mut circuit = Circuit::open(link, 0, channels, wait).await?;
    let mut catalog = Catalog::default();
    for batch in (0..names.len()).collect::<Vec<_>>().chunks(BATCH_MAX) {
        (request.progress)(catalog.variables.len());
        let properties = circuit.read(batch, Form::Control, wait).await?;
        let values = circuit.read(batch, Form::Time, wait).await?;
        let descriptions = circuit.read(&batch.iter().map(|index| index + names.len()).collect::<Vec<_>>(), Form::Plain, wait).await?;
        for (((index, properties), response), description) in batch.iter().zip(properties).zip(values).zip(descriptions) {
            let channel = &circuit.channels[*index];
            let described = properties.map_err(|(_, reason)| reason).and_then(|(header, payload)| {
                let received = Received::parse(header, &payload).ok_or("its properties are malformed")?;
                tag(channel, channel.connected.ok_or("it has disconnected")?, received.properties(), received.elements)
            });
            match described {
                Ok(mut tag) => {
                    if let Some(Value::Text(text)) =
                        description.ok().and_then(|(header, payload)| Received::parse(header, &payload)?.values().next())
                    {
                        tag.description = text;
                    }
                    let reading = Some(value::reading(&tag, channel.count(), &response));
                    catalog.variables.push(Variable { name: channel.name.clone(), tag, reading });
                }
                Err(reason) => catalog.skipped.push((channel.name.clone(), reason)),
            }
        }
    }
    Ok(catalog)
}

/// Returns the length of the start that all names share, up to its last colon.
fn common_prefix(names: &[&str]) -> usize {
    let Some(first) = names.first() else { return 0 };
    let ends = first.rmatch_indices(':').map(|(colon, _)| colon + 1);
    ends.into_iter().find(|end| names.iter().all(|name| name.len() > *end && name.starts_with(&first[..*end]))).unwrap_or(0)
}

fn tag(channel: &Channel, Connected { native, count, .. }: Connected, meta: Meta, elements: &[u8]) -> Result<TagSpec, String> {
    let source = VariableSource { pv: Some(channel.name.clone()), ..VariableSource::default() };
    let access = if channel.is_writable() { Access::ReadWrite } else { Access::Read };
    let mut tag = TagSpec { source: source.into(), access, unit: meta.unit.trim().to_owned(), ..TagSpec::default() };
    // EPICS has no type for long texts. By convention they are arrays of CHAR that hold printable characters up to a terminator.
    let is_printable = elements.iter().take_while(|byte| **byte != 0).all(|byte| !byte.is_ascii_control());
    let (value_type, element) = match native {
        Native::Char if count > 1 && is_printable && count <= 4_096 => {
            return Ok(TagSpec { value_type: ValueType::Text((count - 1).min(ValueType::TEXT_LEN_MAX.into()) as u16), ..tag });
        }
        Native::String if count > 1 => return Err("it is an array of strings; add a tag with index for each element".into()),
        Native::String => return Ok(TagSpec { value_type: STRING_TYPE, ..tag }),
        Native::Short => (ValueType::I16, ElementType::I16),
        Native::Enum => (ValueType::U16, ElementType::U16),
        Native::Char => (ValueType::U16, ElementType::U8),
        Native::Long => (ValueType::I32, ElementType::I32),
        Native::Float => (ValueType::F32, ElementType::F32),
        Native::Double => (ValueType::F64, ElementType::F64),
    };
    if count > 1 {
        let array = Some(ArraySpec { element: Some(element), ..ArraySpec::default() });
        return Ok(TagSpec { value_type: ArraySpec::SUMMARY_TYPE, array, access: Access::Read, ..tag });
    }
    tag.value_type = value_type;
    tag.labels = variable::labels((0..).zip(meta.states));
    let codes = tag.labels.0.keys().next_back().map(|last| Limits { min: 0.0, max: *last as f64 });
    variable::set_range(&mut tag, codes.or(meta.control));
    (tag.display.min, tag.display.max) = meta.display.or(meta.control).map(|range| (range.min, range.max)).unzip();
    // PREC is 0 unless a database sets it, and would then hide every fraction.
    tag.display.decimals = Some(meta.precision).filter(|decimals| (1..=TagDisplay::DIGITS_MAX).contains(decimals));
    Ok(tag)
}
