//! The commands of a script about access. A token's text is a word of the script; `with=root` is the admin's socket.
//!
//! ```text
//! secure (a site of one node)          access close|open because=..          listens NODE everywhere|loopback
//! person add|grant NAME GRANT..        person password|disable|enable|remove NAME
//! token make TOKEN GRANT.. of=ann for=48h          token revoke|seen|exposed TOKEN          login NAME TOKEN revision=7
//! secret set|remove NAME               permit RIGHT PLACE          turned-away NAME COUNT proof=password
//! ... with=TOKEN (whatever a person does)          who-may ... (the same, tried by everybody on a copy of the state)
//! ```

use super::declare::{duration, name};
use super::print::seconds;
use super::words::Words;
use labkeeper_machine::access::{AccessCommand, AccessDeed, Credential, Proof, Refused, TOKEN_DEFAULT, Who, digest};
use labkeeper_machine::keys::KeyCommand;
use labkeeper_machine::{Command, Deed, Machine, Origin, Stamp};
use labkeeper_model::ErrorCode;
use labkeeper_model::access::{CredentialId, Grant, Place, Right};
use std::collections::BTreeSet;

const FROM: &str = "10.0.0.7";

fn id(token: &str) -> CredentialId {
    CredentialId::of(&digest(token))
}

pub(crate) fn who(token: &str) -> Who {
    Who { proof: if token == "root" { Proof::Local("root@a".into()) } else { Proof::Credential(id(token)) }, from: FROM.into() }
}

/// The command that the words stand for; `None` if it is about something else.
pub(crate) fn command(words: &Words, machine: &Machine) -> Result<Option<Command>, String> {
    let origin = Origin::new("", words.key("because").unwrap_or(""));
    let number = |at| words.word(at)?.parse::<u64>().map_err(|error| error.to_string());
    let from = FROM.to_owned();
    Ok(Some(Command::Access(match (words.word(0)?, words.word(1).unwrap_or("")) {
        ("login", person) => {
            let revision = words.number("revision")?.or(machine.access().people.get(person).map(|person| person.revision));
            AccessCommand::Login { person: name(person)?, revision: revision.unwrap_or(0), digest: digest(words.word(2)?), from }
        }
        ("token", "seen") => AccessCommand::Seen { ids: vec![id(words.word(2)?)] },
        ("token", "exposed") => AccessCommand::Exposed { id: id(words.word(2)?), from },
        ("listens", _) => AccessCommand::Listens { node: number(1)?, beyond_loopback: words.word(2)? == "everywhere" },
        ("turned-away", actor) => {
            let (proof, code) = words.key("proof").map_or(("", ErrorCode::ProofNeeded), |proof| (proof, ErrorCode::Forbidden));
            AccessCommand::Refused(Refused {
                actor: actor.into(),
                proof: proof.into(),
                from,
                call: "ApplySite".into(),
                code,
                count: number(2)?,
            })
        }
        ("secure", _) => return Ok(Some(Command::Keys(KeyCommand::Secure { authority: [1; 32], actor: String::new() }))),
        ("permit", right) => {
            let right = Right::ALL.into_iter().find(|known| known.as_str() == right).ok_or("no right")?;
            let place = Place::parse(words.word(2)?).ok_or("no place")?;
            return Ok(Some(Deed::Permit { right, place, call: "ControlChild".into(), target: "a".into() }.of(origin)));
        }
        ("access" | "person" | "token" | "secret", _) => return Ok(Some(Deed::Access(deed(words)?).of(origin))),
        _ => return Ok(None),
    })))
}

fn deed(words: &Words) -> Result<AccessDeed, String> {
    let subject = words.word(2).unwrap_or("site");
    let (person, name) = (words.key("of").map(name).transpose()?, name(subject)?);
    let grants = words.plain.iter().skip(3).map(|grant| Grant::parse(grant)).collect::<Result<_, _>>()?;
    Ok(match (words.word(0)?, words.word(1)?) {
        ("access", "close") => AccessDeed::Close,
        ("access", "open") => AccessDeed::Open,
        ("person", "add") => AccessDeed::AddPerson { name, grants, password: Some("a hash".into()) },
        ("person", "grant") => AccessDeed::SetGrants { name, grants },
        ("person", "password") => AccessDeed::SetPassword { name, password: "another hash".into() },
        ("person", verb @ ("disable" | "enable")) => AccessDeed::SetDisabled { name, disabled: verb == "disable" },
        ("person", "remove") => AccessDeed::RemovePerson { name },
        ("token", "make") => {
            let lasts = words.key("for").map_or(Ok(TOKEN_DEFAULT), duration)?;
            AccessDeed::MakeToken { digest: digest(subject), label: name, person, grants, lasts }
        }
        ("token", "revoke") => AccessDeed::Revoke { id: id(subject) },
        ("secret", "set") => AccessDeed::SetSecret { name, sealed: vec![7; 40] },
        ("secret", "remove") => AccessDeed::RemoveSecret { name },
        other => return Err(format!("{other:?} is no command")),
    })
}

/// Whose command gets past the question of rights. What a node would say before the log is held to what the commit says.
pub(crate) fn who_may(machine: &Machine, at: Stamp, command: &Command) -> String {
    let passes = |command: Command| {
        let (foreseen, mut copy) = (machine.permits(&command, at.time), machine.clone());
        let reply = copy.apply(at, command).reply.map(drop);
        let is_turned_away = reply.as_ref().is_err_and(|why| (ErrorCode::ProofNeeded..=ErrorCode::Forbidden).contains(&why.code));
        if is_turned_away || foreseen.is_err() {
            assert_eq!(foreseen, reply);
        }
        foreseen.is_ok()
    };
    let by = |credential: &Credential| command.clone().by(Who { proof: Proof::Credential(credential.id()), from: FROM.into() });
    let passed = machine.access().credentials.values().filter(|credential| passes(by(credential)));
    let names: BTreeSet<&str> = passed.filter_map(|one| one.label.as_ref().or(one.person.as_ref())).map(|name| name.as_str()).collect();
    let strangers = passes(command.clone()).then_some("(unproven)");
    format!("may: {}\n", strangers.into_iter().chain(names).collect::<Vec<_>>().join(" "))
}

/// What a node makes of a token.
pub(crate) fn in_words(machine: &Machine, token: &str) -> String {
    match machine.prove(&digest(token), machine.time()).and_then(|proof| machine.identify(&proof, machine.time())) {
        Ok(who) => {
            let grants: Vec<_> = who.grants().iter().map(Grant::to_string).collect();
            let ends = who.credential.map_or(String::new(), |credential| seconds(credential.ends()));
            format!("{token} is {} until {ends}: {}", who.name, grants.join(" "))
        }
        Err(why) => format!("{token}: {why}"),
    }
}
