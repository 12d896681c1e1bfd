//! Describes the variables and methods below a node as tags, with their types, units, ranges and
//! labels.

use super::certificate;
use super::connection::{Connection, attribute};
use super::metadata::{InputType, input_type, properties, states, states_of_type, structures};
use super::value::{self, Builtin, scalar};
use crate::driver::DriverError;
use crate::variable::{self, BrowseRequest, Catalog, Variable};
use labkeeper_model::Value;
use labkeeper_model::site::{
    Access, ActionSpec, ArraySpec, Limits, TagSpec, ValueType, VariableSource,
};
use opcua::types::{
    AttributeId, EUInformation, NodeClass, NodeId, ObjectId, Range, ReferenceDescription,
    ReferenceTypeId, Variant,
};
use std::collections::{HashMap, HashSet, VecDeque};

/// The most nodes that one browse visits. It is the design size of a whole site.
const NODES_MAX: usize = 10_000;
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

/// Browses from the nodes of the request, or else from the Objects folder without the server's own
/// diagnostics.
pub(crate) async fn browse(request: &BrowseRequest) -> Result<Catalog, DriverError> {
    let mut login = request.login.clone();
    if login.certificate.is_none() && !login.options.is_unencrypted {
        login.certificate = Some(certificate::generate()?.0);
    }

    let mut connection = Connection::open(&request.link, login, request.wait).await?;
    let catalog = Walk {
        connection: &mut connection,
        catalog: Catalog::default(),
        labels: HashMap::new(),
    }
    .run(request)
    .await;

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
        self.catalog.keys.push(
            self.connection
                .fingerprint
                .clone()
                .map_or(("security", "none".into()), |digest| {
                    ("fingerprint", digest)
                }),
        );

        let objects = [NodeId::from(ObjectId::ObjectsFolder).to_string()];
        let mut queue = VecDeque::new();
        for text in if request.names.is_empty() {
            &objects
        } else {
            &request.names[..]
        } {
            queue.push_back(self.start(text).await?);
        }

        let mut seen: HashSet<NodeId> = queue
            .iter()
            .map(|found| found.id.clone())
            .chain([ObjectId::Server.into()])
            .collect();
        while let Some(found) = queue.pop_front() {
            let children = match self.connection.children(&found.id).await? {
                Ok(children) => children,
                Err(status) => {
                    self.catalog.skipped.push((
                        self.connection.namespaces.text(&found.id),
                        format!("the server reports {}", status.sub_code()),
                    ));
                    continue;
                }
            };

            self.describe(&found, &children).await?;
            for child in children.into_iter().filter(|child| {
                is_content(child, found.class) && seen.insert(child.node_id.node_id.clone())
            }) {
                let path = format!("{} {}", found.path, child.browse_name.name.as_ref());
                queue.push_back(Found {
                    id: child.node_id.node_id,
                    class: child.node_class,
                    parent: found.id.clone(),
                    path,
                });
            }

            if seen.len() > NODES_MAX + 1 {
                return Err(DriverError::permanent(format!(
                    "more than {NODES_MAX} nodes are below this one; name a node further down"
                )));
            }
            (request.progress)(self.catalog.variables.len());
        }

        Ok(self.catalog)
    }

    async fn start(&mut self, text: &str) -> Result<Found, DriverError> {
        let id = self
            .connection
            .namespaces
            .resolve(text)
            .map_err(DriverError::permanent)?;

        let read = self
            .connection
            .read(
                &[AttributeId::NodeClass, AttributeId::BrowseName]
                    .map(|name| attribute(id.clone(), name)),
            )
            .await?;

        let (class, path) = match (&read[0].value, &read[1].value) {
            (Some(Variant::Int32(class)), Some(Variant::QualifiedName(name)))
                if *class == NodeClass::Variable as i32 =>
            {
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

        Ok(Found {
            parent: id.clone(),
            id,
            class,
            path,
        })
    }

    async fn describe(
        &mut self,
        found: &Found,
        children: &[ReferenceDescription],
    ) -> Result<(), DriverError> {
        let described = match found.class {
            NodeClass::Variable => self.variable(found, children).await?,
            NodeClass::Method => match input_type(self.connection, &found.id).await? {
                Ok(input) => Ok(self.method(found, input).await?),
                Err(reason) => Err(reason),
            },
            _ => return Ok(()),
        };

        match described {
            Ok(variable) => self.catalog.variables.push(variable),
            Err(reason) => self
                .catalog
                .skipped
                .push((self.connection.namespaces.text(&found.id), reason)),
        }
        Ok(())
    }

    async fn method(
        &mut self,
        found: &Found,
        input: Option<InputType>,
    ) -> Result<Variable, DriverError> {
        let states = match &input {
            Some(input) => self.states_of_type(input.builtin, &input.data_type).await?,
            None => vec![],
        };

        let [node, method] =
            [&found.parent, &found.id].map(|id| Some(self.connection.namespaces.text(id)));
        let tag = TagSpec {
            source: VariableSource {
                node,
                method,
                ..VariableSource::default()
            }
            .into(),
            value_type: input
                .as_ref()
                .map_or(ValueType::Bool, |input| input.builtin.tag_types().0),
            labels: variable::labels(states),
            access: Access::Write,
            action: Some(Box::new(ActionSpec {
                needs_value: input.is_some(),
                ..ActionSpec::default()
            })),
            ..TagSpec::default()
        };

        Ok(Variable {
            name: found.path.clone(),
            tag,
            reading: None,
        })
    }

    async fn variable(
        &mut self,
        found: &Found,
        children: &[ReferenceDescription],
    ) -> Result<Result<Variable, String>, DriverError> {
        let names = [
            AttributeId::Value,
            AttributeId::DataType,
            AttributeId::ValueRank,
            AttributeId::UserAccessLevel,
            AttributeId::Description,
        ];
        let read = self
            .connection
            .read(&names.map(|name| attribute(found.id.clone(), name)))
            .await?;

        let [rank, access, description] =
            [2, 3, 4].map(|index| read[index].value.as_ref().and_then(scalar));
        let (value, Some(Variant::NodeId(data_type))) = (read[0].value.as_ref(), &read[1].value)
        else {
            return Ok(Err("it has no data type".into()));
        };
        let Some(builtin) = Builtin::of(data_type, value) else {
            return Ok(Err("no tag has its type".into()));
        };

        let source = VariableSource {
            node: Some(self.connection.namespaces.text(&found.id)),
            ..VariableSource::default()
        };
        let mut tag = TagSpec {
            source: source.into(),
            value_type: builtin.tag_types().0,
            ..TagSpec::default()
        };

        if matches!(value, Some(Variant::Array(_))) || matches!(rank, Some(Value::I64(0..))) {
            let Some(element) = builtin.tag_types().1 else {
                return Ok(Err(
                    "it is an array of texts; add a tag with index for each".into(),
                ));
            };
            tag.value_type = ArraySpec::SUMMARY_TYPE;
            tag.array = Some(ArraySpec {
                element: Some(element),
                ..ArraySpec::default()
            });
        } else if matches!(access, Some(Value::I64(level)) if level & MAY_WRITE != 0)
            && !matches!(builtin, Builtin::DateTime | Builtin::LocalizedText)
        {
            tag.access = Access::ReadWrite;
        }

        if let Some(Value::Text(text)) = description {
            tag.description = text;
        }

        let properties = properties(self.connection, children).await?;
        tag.unit = structures::<EUInformation>(properties.get("EngineeringUnits"))
            .map(|unit| unit.display_name.text.as_ref())
            .collect();
        let range = structures::<Range>(properties.get("EURange"))
            .next()
            .map(|range| Limits {
                min: range.low,
                max: range.high,
            });
        variable::set_range(&mut tag, range);

        if tag.value_type.is_integer() {
            let own = states(&properties);
            tag.labels = variable::labels(if own.is_empty() {
                self.states_of_type(builtin, data_type).await?
            } else {
                own
            });
        }

        Ok(Ok(Variable {
            name: found.path.clone(),
            reading: Some(value::reading(&tag, &read[0])),
            tag,
        }))
    }

    async fn states_of_type(
        &mut self,
        builtin: Builtin,
        data_type: &NodeId,
    ) -> Result<Vec<(i64, String)>, DriverError> {
        if !self.labels.contains_key(data_type) {
            let states = states_of_type(self.connection, builtin, data_type).await?;
            self.labels.insert(data_type.clone(), states);
        }
        Ok(self.labels[data_type].clone())
    }
}

/// Returns whether a child is visited. The properties of a variable or a method only describe it.
fn is_content(child: &ReferenceDescription, parent: NodeClass) -> bool {
    let describes_parent =
        parent != NodeClass::Object && child.reference_type_id == ReferenceTypeId::HasProperty;
    !describes_parent
        && matches!(
            child.node_class,
            NodeClass::Object | NodeClass::Variable | NodeClass::Method
        )
}
