//! Compares the table of calls with the `.proto` files and with `proto/rights.json`.

use labkeeper_api::auth::AccessRequirement;
use labkeeper_model::access::{AccessTarget, Permission, Role};
use labkeeper_proto::{Call, DESCRIPTORS};
use labkeeper_server::{Description, describe};
use prost::Message as _;
use prost_types::FileDescriptorSet;

const RIGHTS_JSON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/rights.json");

/// Returns a type's name without its path, and without a wrapper such as `SiteRequest<..>`.
fn short_name(path: &str) -> &str {
    path.trim_end_matches('>')
        .rsplit([':', '.'])
        .next()
        .unwrap_or(path)
}

#[test]
fn every_handler_has_the_messages_of_its_call() {
    let descriptors = FileDescriptorSet::decode(DESCRIPTORS).expect("descriptors");
    for service in descriptors.file.iter().flat_map(|file| &file.service) {
        let is_between_nodes = ["RaftService", "PeerService"].contains(&service.name());
        for method in &service.method {
            let call = Call::at(&format!(
                "/labkeeper.v1.{}/{}",
                service.name(),
                method.name()
            ))
            .expect("a call");
            let Description {
                requirement,
                signature,
                ..
            } = describe(call);
            assert_eq!(
                requirement == AccessRequirement::Node,
                is_between_nodes,
                "the permission of {call:?}"
            );
            let declared = (
                short_name(method.input_type()),
                short_name(method.output_type()),
                method.server_streaming(),
            );
            let served = signature.map(|(request, response, is_streaming)| {
                (short_name(request), short_name(response), is_streaming)
            });
            assert_eq!(
                served,
                (!is_between_nodes).then_some(declared),
                "the handler of {call:?} differs from the .proto file"
            );
        }
    }
}

fn role_line(role: Role) -> String {
    let permissions: Vec<_> = Permission::ALL
        .into_iter()
        .filter(|permission| role.has(*permission))
        .map(Permission::as_str)
        .collect();
    format!(r#"    "{role}": {permissions:?}"#)
}

fn call_line(call: Call) -> String {
    let Description {
        requirement,
        routes,
        ..
    } = describe(call);
    let needs = match requirement {
        AccessRequirement::Public => r#""nothing""#.to_owned(),
        AccessRequirement::Authenticated => r#""name""#.to_owned(),
        AccessRequirement::Node => r#""node""#.to_owned(),
        AccessRequirement::Permission(permission, AccessTarget::Site) => {
            format!(r#""{permission}", "on": "site""#)
        }
        AccessRequirement::Permission(Permission::View, _) => {
            r#""view", "on": "anywhere""#.to_owned()
        }
        AccessRequirement::Permission(permission, _) => {
            format!(r#""{permission}", "on": "target""#)
        }
    };
    let routes = if routes.is_empty() {
        String::new()
    } else {
        format!(r#", "routes": {routes:?}"#)
    };
    format!(r#"    "{}": {{ "needs": {needs}{routes} }}"#, call.name())
}

/// The web UI, the API reference and the system tests read this file. `UPDATE=1` rewrites it.
#[test]
fn rights_json_matches_the_table() {
    let roles = Role::ALL.map(role_line).join(",\n");
    let calls = Call::ALL
        .iter()
        .copied()
        .map(call_line)
        .collect::<Vec<_>>()
        .join(",\n");
    let expected =
        format!("{{\n  \"roles\": {{\n{roles}\n  }},\n  \"calls\": {{\n{calls}\n  }}\n}}\n");
    if std::fs::read_to_string(RIGHTS_JSON).is_ok_and(|current| current == expected) {
        return;
    }
    assert!(
        std::env::var_os("UPDATE").is_some(),
        "proto/rights.json is outdated: run `make fix`"
    );
    std::fs::write(RIGHTS_JSON, expected).expect("a writable proto/rights.json");
}
