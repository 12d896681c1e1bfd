//! Describes a node's parameters and commands as tags, from its own description.

use super::connection::Connection;
use super::datainfo::DataInfo;
use super::parameters::{Parameters, is_at_rest};
use super::polling::silence_max;
use crate::driver::DriverError;
use crate::variable::{self, BrowseRequest, Catalog, Variable};
use labkeeper_model::site::{
    Access, ActionSpec, AlarmKind, AlarmSpec, ArraySpec, Done, ElementType, Guidance, Levels,
    Priority, TagSpec, ValueType, VariableSource, Verify,
};
use labkeeper_model::{Name, Value};
use serde_json::Value as Json;
use std::time::Duration;

/// Lists the modules of the request, or else all modules.
pub(crate) async fn browse(request: &BrowseRequest) -> Result<Catalog, DriverError> {
    let parameters = Connection::open(
        &request.link,
        request.login.options.equipment_id.as_deref(),
        request.wait,
    )
    .await?
    .parameters;
    let modules = &parameters.description["modules"];
    if let Some(unknown) = request
        .names
        .iter()
        .find(|name| modules.get(name).is_none())
    {
        return Err(DriverError::permanent(format!(
            "the node has no module {unknown}; probe it without names to see its modules"
        )));
    }

    let mut catalog = Catalog::default();
    catalog.keys.push((
        "equipment_id",
        text(&parameters.description["equipment_id"]),
    ));

    for (module, description) in members(modules)
        .filter(|(module, _)| request.names.is_empty() || request.names.contains(module))
    {
        for (name, accessible) in members(&description["accessibles"]) {
            let accessible = Accessible {
                parameters: &parameters,
                module,
                description,
                name,
                json: accessible,
            };
            accessible.describe(
                DataInfo(&accessible.json["datainfo"]),
                String::new(),
                &mut catalog,
            );
        }

        if let Some(limit) = silence_max(&parameters, module, Duration::ZERO)
            && parameters.has_reported(module, "value")
            && parameters
                .first_age(module, "value")
                .is_none_or(|age| age > limit)
        {
            let warning = format!(
                "it has no recent time, and is stale after {limit:?} without an update; set max_age if it may rest"
            );
            catalog.warnings.push((format!("{module}:value"), warning));
        }
    }

    Ok(catalog)
}

fn members(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten()
}

/// Returns the first line of a text, which is its summary.
fn text(json: &Json) -> String {
    format!(
        "{:.400}",
        json.as_str()
            .unwrap_or_default()
            .lines()
            .next()
            .unwrap_or_default()
    )
}

/// One parameter or command.
struct Accessible<'d> {
    parameters: &'d Parameters,
    module: &'d str,
    /// The module's description.
    description: &'d Json,
    name: &'d str,
    json: &'d Json,
}

impl Accessible<'_> {
    /// Adds the part at `pointer` to the catalog. A tuple or a struct becomes one read-only tag for
    /// each member.
    fn describe(&self, info: DataInfo<'_>, pointer: String, catalog: &mut Catalog) {
        let keys: Vec<String> = match &info.0["members"] {
            Json::Array(members) if info.kind() == "tuple" => {
                (0..members.len()).map(|index| index.to_string()).collect()
            }
            Json::Object(members) if info.kind() == "struct" => members.keys().cloned().collect(),
            _ => vec![],
        };

        if !keys.is_empty() {
            let members = keys.iter().filter_map(|key| {
                Some((info.member(key)?, key.replace('~', "~0").replace('/', "~1")))
            });
            return members.for_each(|(member, key)| {
                self.describe(member, format!("{pointer}/{key}"), catalog)
            });
        }

        let name = match (self.name, pointer.as_str()) {
            ("status", "/0") => format!("{}_status", self.module),
            ("status", "/1") => format!("{}_status_text", self.module),
            _ => format!("{}_{}{pointer}", self.module, self.name),
        };
        let specifier = format!("{}:{}", self.module, self.name);
        let tag = if info.kind() == "command" {
            self.command(DataInfo(&info.0["argument"]), &specifier)
        } else {
            self.parameter(info, &specifier, &pointer)
        };

        match tag {
            Some(tag) => catalog.variables.push(Variable {
                name,
                reading: self
                    .parameters
                    .reading(&tag)
                    .filter(|_| tag.action.is_none()),
                tag,
            }),
            None => catalog
                .skipped
                .push((specifier + &pointer, "no tag has its type".into())),
        }
    }

    /// Returns a tag with the type, unit, range and labels of a scalar.
    fn scalar(
        &self,
        info: DataInfo<'_>,
        source: VariableSource,
        access: Access,
    ) -> Option<TagSpec> {
        let main_unit = text(&self.description["accessibles"]["value"]["datainfo"]["unit"]);
        let mut tag = TagSpec {
            description: text(&self.json["description"]),
            source: source.into(),
            value_type: info.value_type()?,
            access,
            // `$` stands for the unit of the module's value.
            unit: text(&info.0["unit"]).replace('$', &main_unit),
            labels: variable::labels(
                members(&info.0["members"])
                    .filter_map(|(label, code)| Some((code.as_i64()?, label.clone()))),
            ),
            ..TagSpec::default()
        };

        variable::set_range(&mut tag, info.range());
        Some(tag)
    }

    fn command(&self, argument: DataInfo<'_>, specifier: &str) -> Option<TagSpec> {
        let source = VariableSource {
            command: Some(specifier.to_owned()),
            ..VariableSource::default()
        };
        let flag = serde_json::json!({ "type": "bool" });
        let tag = self.scalar(
            if argument.0.is_null() {
                DataInfo(&flag)
            } else {
                argument
            },
            source,
            Access::Write,
        )?;

        Some(TagSpec {
            action: Some(Box::new(ActionSpec {
                needs_value: !argument.0.is_null(),
                ..ActionSpec::default()
            })),
            ..tag
        })
    }

    fn parameter(&self, info: DataInfo<'_>, specifier: &str, pointer: &str) -> Option<TagSpec> {
        let json = Some(pointer.to_owned()).filter(|pointer| !pointer.is_empty());
        let is_writable = self.json["readonly"] == false && json.is_none();
        let source = VariableSource {
            parameter: Some(specifier.to_owned()),
            json,
            ..VariableSource::default()
        };

        if info.kind() == "array" {
            let TagSpec {
                description,
                source,
                value_type,
                unit,
                ..
            } = self.scalar(info.member("0")?, source, Access::Read)?;
            let element = match value_type {
                ValueType::Text(_) => return None,
                ValueType::F64 => ElementType::F64,
                _ => ElementType::I64,
            };

            let array = Some(ArraySpec {
                element: Some(element),
                ..ArraySpec::default()
            });
            return Some(TagSpec {
                description,
                source,
                unit,
                value_type: ArraySpec::SUMMARY_TYPE,
                array,
                ..TagSpec::default()
            });
        }

        let mut tag = self.scalar(
            info,
            source,
            if is_writable {
                Access::ReadWrite
            } else {
                Access::Read
            },
        )?;

        if (self.name, pointer) == ("status", "/0") {
            tag.alarms.push(self.error_alarm());
        }

        let is_driven =
            is_writable && self.name == "target" && self.parameters.is_drivable(self.module);
        if is_driven || (is_writable && tag.value_type == ValueType::F64) {
            // The node may round the value, and reports the one that it uses.
            let tolerance = info.absolute_resolution();
            let relative = info.relative_resolution();
            let timeout = TagSpec::default_verify_timeout(is_driven);
            tag.verify = self.tag_name(self.name).map(|readback| Verify {
                readback,
                tolerance,
                relative,
                timeout,
            });
        }

        if is_driven {
            let stop = DataInfo(&self.description["accessibles"]["stop"]["datainfo"]);
            tag.stop = self
                .tag_name("stop")
                .filter(|_| stop.kind() == "command" && stop.0["argument"].is_null());
            tag.done = self.done();
        }

        Some(tag)
    }

    /// Returns the alarm of the status tag. SECoP's codes from 400 on are errors, such as a quench.
    fn error_alarm(&self) -> AlarmSpec {
        let levels = Levels {
            hi: Some(400.0),
            ..Levels::default()
        };
        let guidance = Guidance {
            action: format!(
                "The module {} reports an error. Read its status text.",
                self.module
            ),
            ..Guidance::default()
        };

        AlarmSpec {
            name: Name::new("error").expect("a valid name"),
            kind: AlarmKind::Levels(levels),
            priority: Priority::High,
            guidance,
            ..AlarmSpec::default()
        }
    }

    /// Returns the suggested tag name of one of the module's accessibles.
    fn tag_name(&self, name: &str) -> Option<Name> {
        Name::new(&format!("{}_{name}", self.module)).ok()
    }

    /// Returns the module's status with those of its codes that mean "at rest".
    fn done(&self) -> Option<Done> {
        let status = &self.description["accessibles"]["status"]["datainfo"]["members"][0];
        let mut codes: Vec<u64> = members(&status["members"])
            .filter_map(|(_, code)| code.as_u64())
            .filter(|code| is_at_rest(*code))
            .collect();
        codes.sort_unstable();

        let tag = self.tag_name("status").filter(|_| !codes.is_empty())?;
        Some(Done {
            tag,
            equals: codes.into_iter().map(Value::U64).collect(),
        })
    }
}
