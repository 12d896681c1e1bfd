use labkeeper_api::auth::{AccessRequirement, CallPolicy};
use labkeeper_model::access::{AccessTarget, Permission, Role};
use labkeeper_proto::Call;
use serde_json::{Value, json};

#[test]
fn rights_json_matches_the_permission_table() {
    let table: Value = serde_json::from_str(include_str!("../../../proto/rights.json")).expect("JSON");
    for role in Role::ALL {
        let permissions: Vec<_> =
            Permission::ALL.iter().filter(|permission| role.has(**permission)).map(|permission| permission.as_str()).collect();
        assert_eq!(table["roles"][role.as_str()], json!(permissions), "{role}");
    }
    let routes = crate::http::route_list();
    for &call in Call::ALL {
        let requirement = CallPolicy::from(call).requirement;
        let is_peer_call =
            ["/labkeeper.v1.RaftService/", "/labkeeper.v1.PeerService/"].iter().any(|service| call.path().starts_with(service));
        assert_eq!(requirement == AccessRequirement::Node, is_peer_call, "{call:?}");
        let mut row = match requirement {
            AccessRequirement::Public => json!({ "needs": "nothing" }),
            AccessRequirement::Authenticated => json!({ "needs": "name" }),
            AccessRequirement::Node => json!({ "needs": "node" }),
            AccessRequirement::Permission(Permission::View, _) => json!({ "needs": "view", "on": "anywhere" }),
            AccessRequirement::Permission(permission, target) => {
                json!({ "needs": permission.as_str(), "on": if target == AccessTarget::Site { "site" } else { "target" } })
            }
        };
        let routes: Vec<_> = routes.iter().filter(|(route_call, _)| *route_call == call).map(|(_, route)| route).collect();
        if !routes.is_empty() {
            row["routes"] = json!(routes);
        }
        assert_eq!(table["calls"][call.name()], row, "{call:?} in proto/rights.json");
    }
    assert_eq!(table["calls"].as_object().expect("calls").len(), Call::ALL.len(), "proto/rights.json has a call that no service has");
}
