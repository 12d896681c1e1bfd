//! Sends one query to an instrument, and suggests a tag for its response and for each of its
//! fields.

use super::command_set::CommandSet;
use super::query::{clears_on_read, is_read_only};
use super::{LineConnection, LineFraming, is_query, quoted, response};
use crate::driver::{DriverError, Reading};
use crate::explore::{Exploration, REQUEST_PAUSE};
use crate::variable::{Catalog, Variable};
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, DriverKind, LineSource, TagSpec, ValueType};

const IDENTIFY: &str = "*IDN?";
/// The most fields that get a suggestion. A longer response is an array.
const FIELDS_MAX: u16 = 32;

/// Returns whether a query is known not to change an instrument.
pub(super) fn is_repeatable(device: &DeviceSpec, query: &str) -> bool {
    device.driver == DriverKind::Scpi
        && (query.is_empty() || is_read_only(query) && !clears_on_read(query))
}

pub(super) async fn explore(request: &Exploration) -> Result<Catalog, DriverError> {
    let is_scpi = request.device.driver == DriverKind::Scpi;
    let query = match request.query.as_str() {
        "" if is_scpi => IDENTIFY,
        "" => {
            return Err(DriverError::permanent(
                "the query is missing; enter a read-only query from the instrument's manual",
            ));
        }
        query if is_scpi && !is_query(query) || query.contains(['\r', '\n']) => {
            return Err(DriverError::permanent(format!(
                "{} is not a single query, and a probe only reads; try VOLT?",
                quoted(query)
            )));
        }
        query => query,
    };

    tokio::time::sleep(REQUEST_PAUSE).await;
    let line = match request.owner_bus()? {
        Some(bus) => bus.probe(request.device.unit_id, query).await?,
        None => ask_directly(request, query).await?,
    };

    Ok(Catalog {
        variables: suggestions(query, &line),
        ..Catalog::default()
    })
}

async fn ask_directly(request: &Exploration, query: &str) -> Result<String, DriverError> {
    let framing =
        CommandSet::compile(&Name::new("probe").expect("a name"), &request.device).framing;
    let mut connection = LineConnection::open(&request.link()).await?;

    // Discard any greeting, so that it is not taken for the response.
    connection
        .await_silence(&LineFraming {
            timeout: REQUEST_PAUSE,
            ..framing.clone()
        })
        .await?;

    let line = connection.query(&framing, query).await;
    connection.shut_down().await;
    line
}

/// Suggests each type that the response, or one of its fields, can be read as.
fn suggestions(query: &str, line: &str) -> Vec<Variable> {
    let fields = (1..=FIELDS_MAX)
        .filter(|_| line.contains([',', ';']))
        .map(Some);

    let mut variables = vec![];
    for field in std::iter::once(None).chain(fields) {
        for value_type in [
            ValueType::F64,
            ValueType::Bool,
            ValueType::Text(ValueType::TEXT_LEN_MAX),
        ] {
            let source = LineSource {
                ask: Some(query.to_owned()),
                field,
                ..LineSource::default()
            };
            let tag = TagSpec {
                source: source.into(),
                value_type,
                ..TagSpec::default()
            };

            let reading = response::decode(&tag, None, None, line);
            if matches!(reading, Reading::Value(_)) {
                let name = field.map_or_else(
                    || query.to_owned(),
                    |field| format!("{query} field {field}"),
                );
                variables.push(Variable {
                    name,
                    tag,
                    reading: Some(reading),
                });
            }
        }
    }

    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_is_suggested_with_the_types_that_fit() {
        let found: Vec<_> = suggestions("RD?", "4.5,ON")
            .into_iter()
            .map(|it| (it.name, it.tag.value_type == ValueType::F64))
            .collect();
        let expected = [
            ("RD?", false),
            ("RD? field 1", true),
            ("RD? field 1", false),
            ("RD? field 2", false),
            ("RD? field 2", false),
        ];
        assert_eq!(
            found,
            expected.map(|(name, is_number)| (name.to_owned(), is_number))
        );
    }

    #[test]
    fn only_known_read_only_queries_are_repeatable() {
        let device = |driver| DeviceSpec {
            driver,
            ..DeviceSpec::default()
        };
        assert!(is_repeatable(&device(DriverKind::Scpi), "VOLT?"));
        assert!(
            !is_repeatable(&device(DriverKind::Scpi), "SYST:ERR?")
                && !is_repeatable(&device(DriverKind::Line), "VOLT?")
        );
    }
}
