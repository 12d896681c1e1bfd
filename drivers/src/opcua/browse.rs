//! Describes the variables and methods below a node as tags, with their types, units, ranges and labels.

use super::certificate;
use super::connection::{Connection, attribute};
use super::value::{self, Builtin, scalar};
use crate::driver::DriverError;
use crate::variable::{self, BrowseRequest, Catalog, Variable};
use labkeeper_model::Value;
use labkeeper_model::site::{Access, ActionSpec, ArraySpec, Limits, TagSpec, ValueType, VariableSource};
use opcua::types::{
    Argument, AttributeId, EUInformation, EnumValueType, NodeClass, NodeId, ObjectId, Range, ReferenceDescription, ReferenceTypeId, Variant,
};
use std::collections::{HashMap, HashSet, VecDeque};

/// The most nodes that one browse visits. It is the design size of a whole site.
const NODES_MAX: usize = 10_000;
/// The properties that describe a variable or a data type.
const PROPERTIES: [&str; 6] = ["EngineeringUnits", "EURange", "EnumStrings", "EnumValues", "InputArguments", "OutputArguments"];
/// The bit of an access level that allows writing.
const MAY_WRITE: i64 = 2;

/// A node that is waiting to be visited.
struct Found {
    id: NodeId,
    class: NodeClass,
    parent: NodeId,
    /// The browse names from the start node down to it.
    path: String,
}

/// Browses from the nodes of the request, or else from the Objects folder without the server's own diagnostics.
pub(crate) async fn browse(request: &BrowseRequest) -> Result<Catalog, DriverError> {
    let mut login = request.login.clone();
    if login.certificate.is_none() && !login.options.is_unencrypted {
        login.certificate = Some(certificate::generate()?.0);
    }
    let mut connection = Connection::open(&request.link, login, request.wait).await?;
    let catalog = Walk { connection: &mut connection, catalog: Catalog::default(), labels: HashMap::new() }.run(request).await;
    connection.close().await;
    catalog
}

struct Walk<'c> {
    connection: &'c mut Connection,
    catalog: Catalog,
    /// The states of each data type that has been looked up.
    labels: HashMap<NodeId, Vec<(i64, String)>>,
}

impl Walk<'_> {
    async fn run(mut self, request: &BrowseRequest) -> Result<Catalog, DriverError> {
        self.catalog.keys.push(self.connection.fingerprint.clone().map_or(("security", "none".into()), |digest| ("fingerprint", digest)));
        let objects = [NodeId::from(ObjectId::ObjectsFolder).to_string()];
        let mut queue = VecDeque::new();
        for text in if request.names.is_empty() { &objects } else { &request.names[..] } {
            queue.push_back(self.start(text).await?);
        }
        let mut seen: HashSet<NodeId> = queue.iter().map(|found| found.id.clone()).chain([ObjectId::Server.into()]).collect();
        while let Some(found) = queue.pop_front() {
            let children = match self.connection.children(&found.id).await? {
                Ok(children) => children,
                Err(status) => {
                    self.catalog
                        .skipped
                        .push((self.connection.namespaces.text(&found.id), format!("the server reports {}", status.sub_code())));
                    continue;
                }
            };
            self.describe(&found, &children).await?;
            for child in children.into_iter().filter(|child| is_content(child, found.class) && seen.insert(child.node_id.node_id.clone())) {
                let path = format!("{} {}", found.path, child.browse_name.name.as_ref());
                queue.push_back(Found { id: child.node_id.node_id, class: child.node_class, parent: found.id.clone(), path });
            }
            if seen.len() > NODES_MAX + 1 {
                return Err(DriverError::permanent(format!("more than {NODES_MAX} nodes are below this one; name a node further down")));
            }
            (request.progress)(self.catalog.variables.len());
        }
        Ok(self.catalog)
    }

    async fn start(&mut self, text: &str) -> Result<Found, DriverError> {
        let id = self.connection.namespaces.resolve(text).map_err(DriverError::permanent)?;
        let read = self.connection.read(&[AttributeId::NodeClass, AttributeId::BrowseName].map(|name| attribute(id.clone(), name))).await?;
        let (class, path) = match (&read[0].value, &read[1].value) {
            (Some(Variant::Int32(class)), Some(Variant::QualifiedName(name))) if *class == NodeClass::Variable as i32 => {
                (NodeClass::Variable, name.name.to_string())
            }
            (Some(Variant::Int32(_)), _) => (NodeClass::Object, String::new()),
            _ => {
                return Err(DriverError::permanent(format!(
                    "the server reports {} for {text}; check the node id",
                    read[0].status().sub_code()
                )));
            }
        };
        Ok(Found { parent: id.clone(), id, class, path })
    }

    async fn describe(&mut self, found: &Found, children: &[ReferenceDescription]) -> Result<(), DriverError> {
        let described = match found.class {
            NodeClass::Variable => self.variable(found, children).await?,
            NodeClass::Method => input_type(self.connection, &found.id).await?.map(|input| self.method(found, input)),
            _ => return Ok(()),
        };
        match described {
            Ok(variable) => self.catalog.variables.push(variable),
            Err(reason) => self.catalog.skipped.push((self.connection.namespaces.text(&found.id), reason)),
        }
        Ok(())
    }

    fn method(&self, found: &Found, input: Option<Builtin>) -> Variable {
        let [node, method] = [&found.parent, &found.id].map(|id| Some(self.connection.namespaces.text(id)));
        let tag = TagSpec {
            source: VariableSource { node, method, ..VariableSource::default() }.into(),
            value_type: input.map_or(ValueType::Bool, |input| input.tag_types().0),
            access: Access::Write,
            action: Some(ActionSpec::default()),
            ..TagSpec::default()
        };
        Variable { name: found.path.clone(), tag, reading: None }
    }

    async fn variable(&mut self, found: &Found, children: &[ReferenceDescription]) -> Result<Result<Variable, String>, DriverError> {
        let names =
            [AttributeId::Value, AttributeId::DataType, AttributeId::ValueRank, AttributeId::UserAccessLevel, AttributeId::Description];
        let read = self.connection.read(&names.map(|name| attribute(found.id.clone(), name))).await?;
        let [rank, access, description] = [2, 3, 4].map(|index| read[index].value.as_ref().and_then(scalar));
        let (value, Some(Variant::NodeId(data_type))) = (read[0].value.as_ref(), &read[1].value) else {
            return Ok(Err("it has no data type".into()));
        };
        let Some(builtin) = Builtin::of(data_type, value) else { return Ok(Err("no tag has its type".into())) };
        let source = VariableSource { node: Some(self.connection.namespaces.text(&found.id)), ..VariableSource::default() };
        let mut tag = TagSpec { source: source.into(), value_type: builtin.tag_types().0, ..TagSpec::default() };
        if matches!(value, Some(Variant::Array(_))) || matches!(rank, Some(Value::I64(0..))) {
            let Some(element) = builtin.tag_types().1 else {
                return Ok(Err("it is an array of texts; add a tag with index for each".into()));
            };
            (tag.value_type, tag.array) = (ArraySpec::SUMMARY_TYPE, Some(ArraySpec { element: Some(element), ..ArraySpec::default() }));
        } else if matches!(access, Some(Value::I64(level)) if level & MAY_WRITE != 0)
            && !matches!(builtin, Builtin::DateTime | Builtin::LocalizedText)
        {
            tag.access = Access::ReadWrite;
        }
        if let Some(Value::Text(text)) = description {
            tag.description = text;
        }
        let properties = properties(self.connection, children).await?;
        tag.unit = structures::<EUInformation>(properties.get("EngineeringUnits")).map(|unit| unit.display_name.text.as_ref()).collect();
        let range = structures::<Range>(properties.get("EURange")).next().map(|range| Limits { min: range.low, max: range.high });
        variable::set_range(&mut tag, range);
        if tag.value_type.is_integer() {
            let own = states(&properties);
            tag.labels = variable::labels(if own.is_empty() { self.states_of_type(data_type).await? } else { own });
        }
        Ok(Ok(Variable { name: found.path.clone(), reading: Some(value::reading(&tag, &read[0])), tag }))
    }

    async fn states_of_type(&mut self, data_type: &NodeId) -> Result<Vec<(i64, String)>, DriverError> {
        if !self.labels.contains_key(data_type) {
            let children = self.connection.children(data_type).await?.unwrap_or_default();
            self.labels.insert(data_type.clone(), states(&properties(self.connection, &children).await?));
        }
        Ok(self.labels[data_type].clone())
    }
}

/// Returns whether a child is visited. The properties of a variable or a method only describe it.
fn is_content(child: &ReferenceDescription, parent: NodeClass) -> bool {
    let describes_parent = parent != NodeClass::Object && child.reference_type_id == ReferenceTypeId::HasProperty;
    !describes_parent && matches!(child.node_class, NodeClass::Object | NodeClass::Variable | NodeClass::Method)
}

/// Reads those of a node's children that are among [`PROPERTIES`].
async fn properties(connection: &mut Connection, children: &[ReferenceDescription]) -> Result<HashMap<&'static str, Variant>, DriverError> {
    let find = |name: &&'static str| Some((*name, children.iter().find(|child| child.browse_name.name.as_ref() == *name)?));
    let (names, nodes): (Vec<_>, Vec<_>) = PROPERTIES
        .iter()
        .filter_map(find)
        .map(|(name, child)| (name, attribute(child.node_id.node_id.clone(), AttributeId::Value)))
        .unzip();
    Ok(names.into_iter().zip(connection.read(&nodes).await?).filter_map(|(name, read)| Some((name, read.value?))).collect())
}

/// Iterates over the elements of an array, or over a scalar.
fn elements(value: Option<&Variant>) -> impl Iterator<Item = &Variant> {
    value.into_iter().flat_map(|value| if let Variant::Array(array) = value { &array.values[..] } else { std::slice::from_ref(value) })
}

fn structures<T: Send + Sync + 'static>(value: Option<&Variant>) -> impl Iterator<Item = &T> {
    elements(value).filter_map(|element| if let Variant::ExtensionObject(object) = element { object.inner_as() } else { None })
}

fn states(properties: &HashMap<&str, Variant>) -> Vec<(i64, String)> {
    let listed = (0..).zip(elements(properties.get("EnumStrings")).map(scalar));
    let listed = listed.filter_map(|(code, name)| if let Some(Value::Text(name)) = name { Some((code, name)) } else { None });
    listed
        .chain(
            structures::<EnumValueType>(properties.get("EnumValues"))
                .map(|state| (state.value, state.display_name.text.as_ref().to_owned())),
        )
        .collect()
}

/// Returns the type of a method's argument, or `None` if it has none. The inner error is the reason why no action can call the method.
pub(super) async fn input_type(connection: &mut Connection, method: &NodeId) -> Result<Result<Option<Builtin>, String>, DriverError> {
    let children = match connection.children(method).await? {
        Ok(children) => children,
        Err(status) => return Ok(Err(format!("the server reports {}", status.sub_code()))),
    };
    let properties = properties(connection, &children).await?;
    let unsupported = || "an action can pass only one number, flag or text to a method".to_owned();
    Ok(match structures::<Argument>(properties.get("InputArguments")).collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [argument] if argument.value_rank < 0 => Builtin::of(&argument.data_type, None).map(Some).ok_or_else(unsupported),
        _ => Err(unsupported()),
    })
}

/// Returns the names of a method's output arguments, as far as the server describes them.
pub(super) async fn output_names(connection: &mut Connection, method: &NodeId) -> Result<Vec<String>, DriverError> {
    let children = connection.children(method).await?.unwrap_or_default();
    let properties = properties(connection, &children).await?;
    Ok(structures::<Argument>(properties.get("OutputArguments")).map(|argument| argument.name.as_ref().to_owned()).collect())
}
