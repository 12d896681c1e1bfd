//! Converts between node ids and their text. A namespace is named by its URI, because its index may
//! change when the server restarts.

use opcua::types::NodeId;

/// The namespace URIs of one session, by index.
#[derive(Debug, Default)]
pub(super) struct Namespaces(pub Vec<String>);

impl Namespaces {
    /// Parses `nsu=URI;s=NAME` or `ns=2;i=7`. An error is a message for users.
    pub(super) fn resolve(&self, text: &str) -> Result<NodeId, String> {
        let invalid =
            |_| format!("{text} is not a node id; write it like nsu=urn:plc;s=Tank.Level");
        let Some((uri, identifier)) = text
            .strip_prefix("nsu=")
            .and_then(|rest| rest.split_once(';'))
        else {
            return text.parse().map_err(invalid);
        };

        let index = self
            .0
            .iter()
            .position(|known| escape(known) == uri)
            .and_then(|index| u16::try_from(index).ok());
        let index =
            index.ok_or_else(|| format!("the server has no namespace {uri}; check node"))?;

        Ok(NodeId::new(
            index,
            identifier.parse::<NodeId>().map_err(invalid)?.identifier,
        ))
    }

    pub(super) fn text(&self, id: &NodeId) -> String {
        match self
            .0
            .get(usize::from(id.namespace))
            .filter(|_| id.namespace != 0)
        {
            Some(uri) => format!("nsu={};{}", escape(uri), id.identifier),
            None => id.to_string(),
        }
    }
}

/// Escapes the two characters that a URI must not have in a node id (Part 6, 5.1.12).
fn escape(uri: &str) -> String {
    uri.replace('%', "%25").replace(';', "%3B")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn text_names_the_same_node_after_the_namespaces_have_moved(uri in "urn:[a;%3B=é]{1,8}", name in "[a-z;=\"é .]{1,12}") {
            let before = Namespaces(vec!["base".into(), uri.clone(), "other".into()]);
            let after = Namespaces(vec!["base".into(), "other".into(), uri]);
            prop_assert_eq!(after.resolve(&before.text(&NodeId::new(1, name.clone()))), Ok(NodeId::new(2, name)));
        }
    }
}
