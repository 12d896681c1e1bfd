//! `labkeeper user`: manages the users of a site, their grants and their passwords.

use super::replaced::{Holder, Replaced};
use super::{
    call_at_most_once, call_idempotent, parse_grant, parse_name, prepare_confidential, print_result,
};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs};
use crate::commands::cluster::long_timeout_client;
use crate::error::CliError;
use crate::output::prompt;
use crate::output::{Output, columns, row};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde_json::json;

/// Manage users, their permissions and their passwords
#[derive(Debug, clap::Args)]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: Option<UserCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum UserCommand {
    /// List the users
    Ls,
    /// Add a user; prompts for the password
    Add {
        #[command(flatten)]
        granted: GrantArgs,
        /// Create the user without a password, for access by token only
        #[arg(long)]
        no_password: bool,
    },
    /// Replace all grants of a user
    Grant(GrantArgs),
    /// Set a user's password and end the user's other sessions
    Password {
        /// User name [default: you]
        #[arg(value_parser = parse_name)]
        name: Option<String>,
        /// Reason, for the audit log
        #[arg(long, default_value = "")]
        reason: String,
    },
    /// Disable a user and permanently revoke the user's sessions and tokens
    Disable(UserNameArgs),
    /// Allow a disabled user to log in again
    Enable(UserNameArgs),
    /// Remove a user with all sessions and tokens; the name stays in the audit log
    Rm(UserNameArgs),
}

#[derive(Debug, clap::Args)]
struct UserNameArgs {
    /// User name
    #[arg(value_parser = parse_name)]
    name: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
}

#[derive(Debug, clap::Args)]
struct GrantArgs {
    #[command(flatten)]
    user: UserNameArgs,
    /// Roles or permissions, such as viewer, engineer, admin, operator@segment/cryo or
    /// acknowledge@group/pumps
    #[arg(required = true, value_name = "GRANT", value_parser = parse_grant)]
    grants: Vec<String>,
}

/// Runs the command.
pub(crate) async fn run(args: UserArgs) -> Result<(), CliError> {
    let mut client = long_timeout_client(&args.client)?;
    let output = args.client.output();

    match args.command.unwrap_or(UserCommand::Ls) {
        UserCommand::Ls => list(&client, output).await,
        UserCommand::Add {
            granted,
            no_password,
        } => add(&mut client, output, granted, no_password).await,
        UserCommand::Password { name, reason } => {
            set_password(&mut client, output, name, reason).await
        }
        UserCommand::Grant(GrantArgs { user, grants }) => {
            replace_grants(&client, output, user, grants).await
        }
        UserCommand::Disable(user) => change(&client, output, user, vec![], Some(true)).await,
        UserCommand::Enable(user) => change(&client, output, user, vec![], Some(false)).await,
        UserCommand::Rm(UserNameArgs { name, reason }) => {
            let request = v1::RemovePersonRequest {
                name: name.clone(),
                reason,
                id: new_id(),
            };
            call_idempotent(&client, async |mut node| {
                node.remove_person(request.clone()).await
            })
            .await?;
            print_result(
                output,
                &json!({ "name": name, "removed": true }),
                format!("removed user {name}"),
            )
        }
    }
}

async fn list(client: &Client, output: Output) -> Result<(), CliError> {
    let users = call_idempotent(client, async |mut node| {
        node.list_people(v1::ListPeopleRequest {}).await
    })
    .await?
    .people;

    let mut objects = vec![];
    let mut rows = vec![row(["NAME", "LOGIN", "GRANTS"])];
    for v1::PersonStatus {
        name,
        grants,
        disabled,
        has_password,
        source,
    } in users
    {
        let login = match (disabled, has_password) {
            (true, _) => "disabled",
            (false, _) if source != "local" => "oidc",
            (false, true) => "password",
            (false, false) => "tokens only",
        };
        rows.push(row([&name, login, &grants.join(" ")]));
        objects.push(json!({ "name": name, "grants": grants, "disabled": disabled, "has_password": has_password, "source": source }));
    }

    print_result(
        output,
        &json!({ "people": objects }),
        columns(&rows).join("\n"),
    )
}

async fn add(
    client: &mut Client,
    output: Output,
    GrantArgs { user, grants }: GrantArgs,
    no_password: bool,
) -> Result<(), CliError> {
    prepare_confidential(client).await?;
    let password = if no_password {
        String::new()
    } else {
        prompt::new_password(&user.name)?
    };

    let request = v1::AddPersonRequest {
        name: user.name,
        password,
        grants,
        reason: user.reason,
        id: new_id(),
    };
    call_at_most_once(client, async |mut node| {
        node.add_person(request.clone()).await
    })
    .await?;

    let v1::AddPersonRequest { name, grants, .. } = request;
    print_result(
        output,
        &json!({ "name": name, "grants": grants }),
        format!("added user {name}: {}", grants.join(" ")),
    )
}

async fn replace_grants(
    client: &Client,
    output: Output,
    user: UserNameArgs,
    grants: Vec<String>,
) -> Result<(), CliError> {
    let listed = call_idempotent(client, async |mut node| {
        node.list_people(v1::ListPeopleRequest {}).await
    })
    .await?;
    let previous = listed
        .people
        .into_iter()
        .find(|person| person.name == user.name)
        .unwrap_or_default();
    let replaced = Replaced::look_up(client, Holder::User(&user.name), previous.grants).await;

    change(client, output, user, grants.clone(), None).await?;
    replaced.report(&grants);
    Ok(())
}

async fn change(
    client: &Client,
    output: Output,
    user: UserNameArgs,
    grants: Vec<String>,
    disabled: Option<bool>,
) -> Result<(), CliError> {
    let request = v1::ChangePersonRequest {
        name: user.name,
        grants,
        disabled,
        reason: user.reason,
        id: new_id(),
    };
    call_idempotent(client, async |mut node| {
        node.change_person(request.clone()).await
    })
    .await?;

    let v1::ChangePersonRequest { name, grants, .. } = request;
    let Some(disabled) = disabled else {
        return print_result(
            output,
            &json!({ "name": name, "grants": grants }),
            format!("{name} now has these grants: {}", grants.join(" ")),
        );
    };

    let change_text = if disabled {
        "is disabled; all sessions and tokens are revoked"
    } else {
        "may log in again"
    };
    print_result(
        output,
        &json!({ "name": name, "disabled": disabled }),
        format!("{name} {change_text}"),
    )
}

async fn set_password(
    client: &mut Client,
    output: Output,
    user: Option<String>,
    reason: String,
) -> Result<(), CliError> {
    let identity = prepare_confidential(client).await?;

    let no_user = || {
        CliError::usage(
            ErrorCode::BadRequest,
            format!("{} has no password", identity.name),
            "specify a user",
        )
    };
    let name = user
        .or_else(|| parse_name(&identity.name).ok())
        .ok_or_else(no_user)?;
    if name == identity.name && identity.proof == "oidc" {
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            format!("{name} has no password here"),
            "change it at your institute",
        ));
    }

    let needs_old = name == identity.name
        && (identity.proof == "password" || !identity.grants.iter().any(|grant| grant == "admin"));
    let old_password = if needs_old {
        prompt::read_secret(&format!("current password of {name}"))?
    } else {
        String::new()
    };

    let request = v1::SetPasswordRequest {
        name: name.clone(),
        password: prompt::new_password(&name)?,
        old_password,
        reason,
        id: new_id(),
    };
    // Send this to one node only. A second node would reject the old password, which has changed by
    // then.
    call_at_most_once(client, async |mut node| {
        node.set_password(request.clone()).await
    })
    .await?;

    print_result(
        output,
        &json!({ "name": name, "has_password": true }),
        format!("{name} has a new password"),
    )
}
