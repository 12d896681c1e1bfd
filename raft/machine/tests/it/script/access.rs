//! Script commands for authentication and authorization. A token is any word of the script;
//! `with=root` stands for the admin socket.
//!
//! ```text
//! secure (a site of one node)          access close|open because=..          listens NODE everywhere|loopback
//! person add|grant NAME GRANT..        person password|disable|enable|remove NAME
//! token make TOKEN GRANT.. of=ann for=48h          token revoke|seen|exposed TOKEN          login NAME TOKEN revision=7
//! secret set|remove NAME               permit RIGHT PLACE          turned-away NAME COUNT proof=password
//! ... with=TOKEN (on any user operation)           who-may ... (tries the operation with each credential on a copy of the state)
//! ```

use super::arguments::ScriptArgs;
use super::print::seconds;
use super::site_config::{duration, name};
use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, Credential, RefusedRequest,
    TOKEN_LIFETIME_DEFAULT, digest,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{EntryStamp, LogCommand, Machine, Operation, RequestOrigin};
use labkeeper_model::access::{AccessTarget, CredentialId, Grant, Permission};
use labkeeper_model::{ErrorCode, NodeId};
use std::collections::BTreeSet;

const FROM: &str = "10.0.0.7";

fn id(token: &str) -> CredentialId {
    CredentialId::from_digest(&digest(token))
}

pub(crate) fn caller(token: &str) -> AuthenticatedCaller {
    AuthenticatedCaller {
        authentication: if token == "root" {
            Authentication::Local("root@a".into())
        } else {
            Authentication::Credential(id(token))
        },
        from: FROM.into(),
    }
}

/// Parses an access command. Returns `None` if `args` is another kind of command.
pub(crate) fn command(args: &ScriptArgs, machine: &Machine) -> Result<Option<LogCommand>, String> {
    let origin = RequestOrigin::new("", args.key("because").unwrap_or(""));
    let number = |at| {
        args.arg(at)?
            .parse::<u64>()
            .map_err(|error| error.to_string())
    };
    let from = FROM.to_owned();
    Ok(Some(LogCommand::Access(
        match (args.arg(0)?, args.arg(1).unwrap_or("")) {
            ("login", user) => {
                let revision = args.number("revision")?.or(machine
                    .access()
                    .users
                    .get(user)
                    .map(|user| user.revision));
                AccessCommand::Login {
                    user: name(user)?,
                    revision: revision.unwrap_or(0),
                    digest: digest(args.arg(2)?),
                    from,
                }
            }
            ("token", "seen") => AccessCommand::ReportUsed {
                ids: vec![id(args.arg(2)?)],
            },
            ("token", "exposed") => AccessCommand::ReportExposed {
                id: id(args.arg(2)?),
                from,
            },
            ("listens", _) => AccessCommand::ReportListener {
                node: NodeId(number(1)?),
                beyond_loopback: args.arg(2)? == "everywhere",
            },
            ("turned-away", actor) => {
                let (auth_method, code) = args
                    .key("proof")
                    .map_or(("", ErrorCode::ProofNeeded), |auth_method| {
                        (auth_method, ErrorCode::Forbidden)
                    });
                AccessCommand::ReportRefused(RefusedRequest {
                    actor: actor.into(),
                    auth_method: auth_method.into(),
                    from,
                    call: "ApplySite".into(),
                    code,
                    count: number(2)?,
                })
            }
            ("secure", _) => {
                return Ok(Some(LogCommand::Keys(KeyCommand::Secure {
                    authority: [1; 32],
                    actor: String::new(),
                })));
            }
            ("permit", permission) => {
                let permission = Permission::ALL
                    .into_iter()
                    .find(|known| known.as_str() == permission)
                    .ok_or("unknown permission")?;
                let place = AccessTarget::parse(args.arg(2)?).ok_or("invalid place")?;
                return Ok(Some(
                    Operation::Permit {
                        permission,
                        place,
                        call: "ControlChild".into(),
                        target: "a".into(),
                    }
                    .into_command(origin),
                ));
            }
            ("access" | "person" | "token" | "secret", _) => {
                return Ok(Some(
                    Operation::Access(access_op(args)?).into_command(origin),
                ));
            }
            _ => return Ok(None),
        },
    )))
}

fn access_op(args: &ScriptArgs) -> Result<AccessOp, String> {
    let subject = args.arg(2).unwrap_or("site");
    let user = args.key("of").map(name).transpose()?;
    let name = name(subject)?;
    let grants = args
        .positional
        .iter()
        .skip(3)
        .map(|grant| Grant::parse(grant))
        .collect::<Result<_, _>>()?;
    Ok(match (args.arg(0)?, args.arg(1)?) {
        ("access", "close") => AccessOp::EnableAuth,
        ("access", "open") => AccessOp::DisableAuth,
        ("person", "add") => AccessOp::AddUser {
            name,
            grants,
            password: Some("a hash".into()),
        },
        ("person", "grant") => AccessOp::SetGrants { name, grants },
        ("person", "password") => AccessOp::SetPassword {
            name,
            password: "another hash".into(),
        },
        ("person", verb @ ("disable" | "enable")) => AccessOp::SetDisabled {
            name,
            disabled: verb == "disable",
        },
        ("person", "remove") => AccessOp::RemoveUser { name },
        ("token", "make") => {
            let lifetime = args
                .key("for")
                .map_or(Ok(TOKEN_LIFETIME_DEFAULT), duration)?;
            AccessOp::CreateToken {
                digest: digest(subject),
                label: name,
                user,
                grants,
                lifetime,
            }
        }
        ("token", "revoke") => AccessOp::Revoke { id: id(subject) },
        ("secret", "set") => AccessOp::SetSecret {
            name,
            encrypted: vec![7; 40],
        },
        ("secret", "remove") => AccessOp::RemoveSecret { name },
        other => return Err(format!("{other:?} is not a command")),
    })
}

/// Returns a line with the callers that are authorized for `command`. Also asserts that a node's
/// check before proposing agrees with the check at commit.
pub(crate) fn authorized_callers(
    machine: &Machine,
    at: EntryStamp,
    command: &LogCommand,
) -> String {
    let is_authorized = |command: LogCommand| {
        let precheck = machine.authorize_command(&command, at.time);
        let mut copy = machine.clone();
        let reply = copy.apply(at, command).reply.map(drop);
        let is_denied = reply.as_ref().is_err_and(|rejection| {
            (ErrorCode::ProofNeeded..=ErrorCode::Forbidden).contains(&rejection.code)
        });
        if is_denied || precheck.is_err() {
            assert_eq!(precheck, reply);
        }
        precheck.is_ok()
    };
    let with_credential = |credential: &Credential| {
        command.clone().with_caller(AuthenticatedCaller {
            authentication: Authentication::Credential(credential.id()),
            from: FROM.into(),
        })
    };
    let authorized = machine
        .access()
        .credentials
        .values()
        .filter(|credential| is_authorized(with_credential(credential)));
    let names: BTreeSet<&str> = authorized
        .filter_map(|allowed| allowed.label.as_ref().or(allowed.user.as_ref()))
        .map(|name| name.as_str())
        .collect();
    let unauthenticated = is_authorized(command.clone()).then_some("(unproven)");
    format!(
        "may: {}\n",
        unauthenticated
            .into_iter()
            .chain(names)
            .collect::<Vec<_>>()
            .join(" ")
    )
}

/// Describes the result of authenticating with `token`.
pub(crate) fn describe_token(machine: &Machine, token: &str) -> String {
    match machine
        .authenticate(&digest(token), machine.time())
        .and_then(|authentication| machine.identify(&authentication, machine.time()))
    {
        Ok(identity) => {
            let grants: Vec<_> = identity.grants().iter().map(Grant::to_string).collect();
            let ends = identity
                .credential
                .map_or(String::new(), |credential| seconds(credential.ends_at()));
            format!(
                "{token} is {} until {ends}: {}",
                identity.name,
                grants.join(" ")
            )
        }
        Err(rejection) => format!("{token}: {rejection}"),
    }
}
