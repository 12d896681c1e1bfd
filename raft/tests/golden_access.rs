//! The same promise as in `golden.rs`, for a closed site: a batch with every command about access, and the state that it makes.

#[path = "golden/file.rs"]
mod file;

use file::{check, golden};
use labkeeper_machine::access::{AccessCommand, AccessDeed, Proof, Refused, TOKEN_DEFAULT, Who};
use labkeeper_machine::keys::KeyCommand;
use labkeeper_machine::{Command, Deed, Level, Machine, NodeInfo, Origin, SelectionRequest, Stamp};
use labkeeper_model::access::{CredentialId, Grant, Place, Right};
use labkeeper_model::site::{Access, DeviceSpec, Register, SegmentSpec, SiteSpec, Table, TagSpec};
use labkeeper_model::{CommandId, ErrorCode, Name, TagPath, Timestamp, Value};
use labkeeper_raft::codec::{command, levels, snapshot};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn site() -> SiteSpec {
    let source = Register { table: Table::Holding, address: 0 }.into();
    let tag = TagSpec { source, access: Access::ReadWrite, select: Some(TagSpec::SELECT_DEFAULT), two_person: true, ..TagSpec::default() };
    let device =
        DeviceSpec { segment: name("cryo"), address: "magnet:502".into(), tags: [(name("current"), tag)].into(), ..DeviceSpec::default() };
    let segments = [(name("cryo"), SegmentSpec::default())].into();
    SiteSpec { name: "lab".into(), segments, devices: [(name("magnet"), device)].into(), ..SiteSpec::default() }
}

fn deeds() -> Vec<AccessDeed> {
    let grants = || ["viewer", "operate@segment/cryo"].map(|text| Grant::parse(text).expect("a grant")).to_vec();
    let token = |n, person| AccessDeed::MakeToken { digest: [n; 32], label: name("sweep"), person, grants: grants(), lasts: TOKEN_DEFAULT };
    vec![
        AccessDeed::Open,
        AccessDeed::Close,
        AccessDeed::AddPerson { name: name("ann"), grants: vec![], password: None },
        AccessDeed::AddPerson { name: name("bob"), grants: grants(), password: Some("$argon2id$bob".into()) },
        AccessDeed::AddPerson { name: name("cy"), grants: grants(), password: None },
        AccessDeed::SetGrants { name: name("ann"), grants: grants() },
        AccessDeed::SetPassword { name: name("ann"), password: "$argon2id$ann".into() },
        AccessDeed::SetDisabled { name: name("ann"), disabled: false },
        AccessDeed::SetDisabled { name: name("bob"), disabled: true },
        AccessDeed::RemovePerson { name: name("cy") },
        token(1, None),
        token(2, Some(name("ann"))),
        AccessDeed::Revoke { id: CredentialId::of(&[2; 32]) },
        AccessDeed::SetSecret { name: name("pager"), sealed: vec![1, 2, 3] },
        AccessDeed::SetSecret { name: name("mail"), sealed: vec![4] },
        AccessDeed::RemoveSecret { name: name("mail") },
    ]
}

/// In an order in which each is accepted.
fn commands() -> Vec<Command> {
    let (id, from) = (|n| CredentialId::of(&[n; 32]), || "10.0.0.7".to_owned());
    let by = |proof| Who { proof, from: from() };
    let permit = Deed::Permit { right: Right::Admin, place: Place::Site, call: "LeaveCluster".into(), target: "lab-b".into() };
    let by_root =
        |(n, deed): (u8, Deed)| deed.of(Origin::new("claimed", "why")).once(CommandId([n; 16])).by(by(Proof::Local("root@lab-a".into())));
    let refused = |proof: &str| {
        let (actor, call, code) = ("eve".into(), "ApplySite".into(), ErrorCode::Forbidden);
        AccessCommand::Refused(Refused { actor, proof: proof.into(), from: from(), call, code, count: 3 })
    };
    let said = [
        AccessCommand::Login { person: name("ann"), revision: 1, digest: [3; 32], from: from() },
        AccessCommand::Seen { ids: vec![id(1), id(3)] },
        AccessCommand::Exposed { id: id(1), from: from() },
        AccessCommand::Listens { node: 1, beyond_loopback: true },
        refused("password"),
    ];
    let tag = TagPath::parse("cryo/magnet/current").expect("a path");
    let selection = SelectionRequest { id: CommandId([99; 16]), tag, value: Some(Value::I64(5)) };
    let two = [(1, Deed::Select(selection.clone())), (3, Deed::Countersign(selection))];
    let mut commands: Vec<_> = (1..).zip(deeds().into_iter().map(Deed::Access).chain([permit])).map(by_root).collect();
    commands.extend(said.into_iter().chain(vec![refused(""); 6]).map(Command::Access));
    commands.extend(two.map(|(n, deed)| deed.of(Origin::default()).by(by(Proof::Credential(id(n))))));
    commands
}

fn machine() -> Machine {
    let node =
        NodeInfo { name: name("lab-a"), instance: [7; 16], grpc: "a:1".into(), http: "http://a:2".into(), reach: vec![], codes: [].into() };
    let begin = [
        Command::FoundSite { level: Level::Two, site_id: [1; 16], node },
        Command::Keys(KeyCommand::Secure { authority: [1; 32], actor: String::new() }),
        Deed::ApplySite { site: site(), expected_version: None }.of(Origin::default()),
    ];
    let mut machine = Machine::new();
    for (time, command) in (1_000..).zip(begin.into_iter().chain(commands())) {
        let reply = machine.apply(Stamp { index: 1, time: Timestamp(time), term: 1 }, command.clone()).reply;
        assert!(reply.is_ok(), "{command:?}: {reply:?}");
    }
    machine
}

#[test]
fn commands_about_access() {
    let encode = |all: &Vec<Command>| command::encode_batch(Timestamp(1), all.iter().map(command::encode).collect()).to_vec();
    let decode = |bytes: Vec<u8>| {
        let (_, all) = command::decode_batch(bytes.into()).expect("a batch");
        all.iter().map(|bytes| command::decode(bytes).expect("a command")).collect()
    };
    check("batch-access.v5", &commands(), encode, decode);
}

#[test]
fn none_of_them_reaches_a_node_of_the_first_level() {
    for one in commands() {
        assert_eq!(levels::needed(&command::encode(&one)).map(|need| need.level), Ok(Level::Two), "{one:?}");
    }
}

#[test]
fn the_state_of_a_closed_site() {
    let made = machine().dump();
    assert_eq!(snapshot::decode(&snapshot::encode(&made)).as_ref(), Ok(&made));
    let stored = snapshot::decode(&golden("snapshot-access.v5", || snapshot::encode(&made).to_vec())).expect("a state");
    assert_eq!((&stored.access, &stored.operate, &stored.deeds), (&made.access, &made.operate, &made.deeds));
    assert!(stored.audit.iter().any(|entry| (&*entry.actor, &*entry.proof, &*entry.from) == ("ann", "password", "10.0.0.7")));
    let restored = Machine::restore(stored);
    assert!(restored.faults().is_empty(), "{:?}", restored.faults());
}
