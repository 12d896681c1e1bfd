//! Reads a server's descriptions of its nodes: properties, the states of enumerations, and the
//! arguments of methods.

use super::connection::{Connection, attribute};
use super::value::{Builtin, scalar};
use crate::driver::DriverError;
use labkeeper_model::Value;
use opcua::types::{
    Argument, AttributeId, DataTypeId, EnumDefinition, EnumField, EnumValueType, NodeId,
    ReferenceDescription, Variant,
};
use std::collections::HashMap;

/// The properties that describe a variable or a data type.
const PROPERTIES: [&str; 6] = [
    "EngineeringUnits",
    "EURange",
    "EnumStrings",
    "EnumValues",
    "InputArguments",
    "OutputArguments",
];
/// The longest chain of derived types that is followed. The standard's own have at most four.
const SUPERTYPES_MAX: usize = 8;

/// The type of a variable that is written, or of a method's argument.
pub(super) struct InputType {
    pub builtin: Builtin,
    pub data_type: NodeId,
}

/// Reads those of a node's children that are among [`PROPERTIES`].
pub(super) async fn properties(
    connection: &mut Connection,
    children: &[ReferenceDescription],
) -> Result<HashMap<&'static str, Variant>, DriverError> {
    let find = |name: &&'static str| {
        Some((
            *name,
            children
                .iter()
                .find(|child| child.browse_name.name.as_ref() == *name)?,
        ))
    };

    let (names, nodes): (Vec<_>, Vec<_>) = PROPERTIES
        .iter()
        .filter_map(find)
        .map(|(name, child)| {
            (
                name,
                attribute(child.node_id.node_id.clone(), AttributeId::Value),
            )
        })
        .unzip();

    Ok(names
        .into_iter()
        .zip(connection.read(&nodes).await?)
        .filter_map(|(name, read)| Some((name, read.value?)))
        .collect())
}

/// Iterates over the elements of an array, or over a scalar.
fn elements(value: Option<&Variant>) -> impl Iterator<Item = &Variant> {
    value.into_iter().flat_map(|value| {
        if let Variant::Array(array) = value {
            &array.values[..]
        } else {
            std::slice::from_ref(value)
        }
    })
}

pub(super) fn structures<T: Send + Sync + 'static>(
    value: Option<&Variant>,
) -> impl Iterator<Item = &T> {
    elements(value).filter_map(|element| {
        if let Variant::ExtensionObject(object) = element {
            object.inner_as()
        } else {
            None
        }
    })
}

pub(super) fn states(properties: &HashMap<&str, Variant>) -> Vec<(i64, String)> {
    let listed = (0..).zip(elements(properties.get("EnumStrings")).map(scalar));
    let listed = listed.filter_map(|(code, name)| {
        if let Some(Value::Text(name)) = name {
            Some((code, name))
        } else {
            None
        }
    });
    listed
        .chain(
            structures::<EnumValueType>(properties.get("EnumValues"))
                .map(|state| (state.value, state.display_name.text.as_ref().to_owned())),
        )
        .collect()
}

/// Returns the type of a method's argument, or `None` if it has none. The inner error is the reason
/// why no action can call the method.
pub(super) async fn input_type(
    connection: &mut Connection,
    method: &NodeId,
) -> Result<Result<Option<InputType>, String>, DriverError> {
    let children = match connection.children(method).await? {
        Ok(children) => children,
        Err(status) => return Ok(Err(format!("the server reports {}", status.sub_code()))),
    };

    let properties = properties(connection, &children).await?;
    let unsupported = || "an action can pass only one number, flag or text to a method".to_owned();
    let arguments: Vec<&Argument> = structures(properties.get("InputArguments")).collect();

    Ok(match arguments[..] {
        [] => Ok(None),
        [argument] if argument.value_rank < 0 => {
            let builtin = base_type(connection, argument.data_type.clone()).await?;
            builtin
                .map(|builtin| {
                    Some(InputType {
                        builtin,
                        data_type: argument.data_type.clone(),
                    })
                })
                .ok_or_else(unsupported)
        }
        _ => Err(unsupported()),
    })
}

/// Returns the names of a method's output arguments, as far as the server describes them.
pub(super) async fn output_names(
    connection: &mut Connection,
    method: &NodeId,
) -> Result<Vec<String>, DriverError> {
    let children = connection.children(method).await?.unwrap_or_default();
    let properties = properties(connection, &children).await?;
    Ok(structures::<Argument>(properties.get("OutputArguments"))
        .map(|argument| argument.name.as_ref().to_owned())
        .collect())
}

/// Returns the built-in type in which the values of a data type are sent.
async fn base_type(
    connection: &mut Connection,
    mut data_type: NodeId,
) -> Result<Option<Builtin>, DriverError> {
    let enumeration = NodeId::from(DataTypeId::Enumeration);
    for _ in 0..SUPERTYPES_MAX {
        if let Some(builtin) =
            Builtin::of(&data_type, None).or((data_type == enumeration).then_some(Builtin::Int32))
        {
            return Ok(Some(builtin));
        }

        let Some(supertype) = connection.supertype(&data_type).await? else {
            break;
        };
        data_type = supertype;
    }
    Ok(None)
}

/// Returns the states that the properties of a variable or a data type list.
pub(super) async fn listed_states(
    connection: &mut Connection,
    node: &NodeId,
) -> Result<Vec<(i64, String)>, DriverError> {
    let children = connection.children(node).await?.unwrap_or_default();
    Ok(states(&properties(connection, &children).await?))
}

/// Returns the states of a data type. They are empty unless it is an enumeration.
pub(super) async fn states_of_type(
    connection: &mut Connection,
    builtin: Builtin,
    data_type: &NodeId,
) -> Result<Vec<(i64, String)>, DriverError> {
    if !builtin.tag_types().0.is_integer() || Builtin::of(data_type, None).is_some() {
        return Ok(vec![]);
    }

    let listed = listed_states(connection, data_type).await?;
    // The definition of an unsigned type names its bits.
    if !listed.is_empty() || builtin != Builtin::Int32 {
        return Ok(listed);
    }

    let read = connection
        .read(&[attribute(
            data_type.clone(),
            AttributeId::DataTypeDefinition,
        )])
        .await?;
    let fields = structures::<EnumDefinition>(read[0].value.as_ref())
        .flat_map(|definition| definition.fields.iter().flatten());

    let state = |field: &EnumField| {
        let name = if field.display_name.text.as_ref().is_empty() {
            &field.name
        } else {
            &field.display_name.text
        };
        (field.value, name.as_ref().to_owned())
    };
    Ok(fields.map(state).collect())
}
