//! `AccessService`: manages users, login sessions, tokens and secrets. Secret values are hashed or
//! encrypted here, before they enter the log. The state machine authorizes the operations.

mod lockout;
mod status;
pub(crate) mod wire;

use crate::auth::{bearer_token, caller};
use crate::commit::{commit_and_wait, with_request_id};
use crate::driver_hosts::device_of_pairing;
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_host::clock;
use labkeeper_machine::access::{
    AccessCommand, AccessOp, Authentication, TOKEN_LIFETIME_DEFAULT, digest,
};
use labkeeper_machine::{LogCommand, Machine, Operation, RequestOrigin};
use labkeeper_model::access::{AccessTarget, CredentialId, Grant, Permission};
use labkeeper_model::{ErrorCode, Name, loss};
use labkeeper_proto::v1;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Status};

/// A `Status` limits the length of a message, which may quote the request of an unauthenticated
/// client.
pub(crate) type RpcResult<T> = Result<T, Status>;
pub(crate) type AccessOpResult = RpcResult<v1::AccessDeedResponse>;

pub async fn who_am_i(services: &Services, _: v1::WhoAmIRequest) -> RpcResult<v1::WhoAmIResponse> {
    Ok(services.describe_identity(
        caller()
            .log_identity()
            .map(|identity| identity.authentication),
    )?)
}

pub async fn login(services: &Services, request: v1::LoginRequest) -> RpcResult<v1::LoginResponse> {
    let v1::LoginRequest {
        name,
        password,
        ticket,
    } = require_encryption(request)?;
    let auth = services.cluster.auth();
    services.require_keys()?;

    let token = if ticket.is_empty() {
        let (user, revision) =
            crate::auth::login::authenticate_password(auth, &caller(), &name, password).await?;
        let token = crate::auth::secret::session();
        let login = AccessCommand::Login {
            user,
            revision,
            digest: digest(&token),
            from: caller().audit_address(),
        };
        commit_and_wait(&services.cluster, LogCommand::Access(login)).await?;
        token
    } else {
        auth.logins.redeem(&ticket, Instant::now())?
    };

    Ok(services.login_response(token)?)
}

pub async fn logout(services: &Services, _: v1::LogoutRequest) -> AccessOpResult {
    services
        .commit_access_op(
            AccessOp::Revoke {
                id: caller().credential_id().ok_or_else(no_token)?,
            },
            "",
            "",
        )
        .await
}

pub async fn renew_session(
    services: &Services,
    request: v1::WhoAmIRequest,
) -> RpcResult<v1::WhoAmIResponse> {
    let id = caller().credential_id().ok_or_else(no_token)?;
    let now = clock::now();
    if services.cluster.read(|machine| {
        machine
            .access()
            .credentials
            .get(&id)
            .is_some_and(|credential| credential.is_use_report_due(now))
    }) {
        commit_and_wait(
            &services.cluster,
            LogCommand::Access(AccessCommand::ReportUsed { ids: vec![id] }),
        )
        .await?;
    }

    who_am_i(services, request).await
}

pub async fn issue_ticket(
    services: &Services,
    request: Request<v1::IssueTicketRequest>,
) -> RpcResult<v1::IssueTicketResponse> {
    let token = bearer_token(request.metadata().as_ref()).ok_or_else(no_token)?;
    Ok(v1::IssueTicketResponse {
        ticket: services
            .cluster
            .auth()
            .logins
            .issue_ticket(token, Instant::now()),
    })
}

pub async fn set_password(services: &Services, request: v1::SetPasswordRequest) -> AccessOpResult {
    let v1::SetPasswordRequest {
        name,
        password,
        old_password,
        reason,
        id,
    } = require_encryption(request)?;
    let caller = caller();
    let name = caller
        .user()
        .filter(|_| name.is_empty())
        .cloned()
        .map_or_else(|| parse_name("name", &name), Ok)?;

    if caller.user() != Some(&name) {
        services
            .cluster
            .auth()
            .require_permission(Permission::Admin, &AccessTarget::Site)?;
    } else if caller.has_session
        || !caller.has_permission(Permission::Admin)
        || !old_password.is_empty()
    {
        // Require the old password, so that a person who finds an unattended browser cannot take
        // over the account.
        crate::auth::login::authenticate_password(
            services.cluster.auth(),
            &caller,
            name.as_str(),
            old_password,
        )
        .await?;
    }

    let password = services.cluster.auth().logins.hash(password).await?;
    services
        .commit_access_op(AccessOp::SetPassword { name, password }, &reason, &id)
        .await
}

pub async fn list_people(
    services: &Services,
    _: v1::ListPeopleRequest,
) -> RpcResult<v1::ListPeopleResponse> {
    Ok(v1::ListPeopleResponse {
        people: services.cluster.read(wire::users),
    })
}

pub async fn add_person(services: &Services, request: v1::AddPersonRequest) -> AccessOpResult {
    let v1::AddPersonRequest {
        name,
        password,
        grants,
        reason,
        id,
    } = require_encryption(request)?;
    let name = parse_name("name", &name)?;
    let grants = parse_grants(&grants)?;

    let password = if password.is_empty() {
        None
    } else {
        Some(services.cluster.auth().logins.hash(password).await?)
    };

    services
        .commit_access_op(
            AccessOp::AddUser {
                name,
                grants,
                password,
            },
            &reason,
            &id,
        )
        .await
}

pub async fn change_person(
    services: &Services,
    request: v1::ChangePersonRequest,
) -> AccessOpResult {
    let v1::ChangePersonRequest {
        name,
        grants,
        disabled,
        reason,
        id,
    } = request;
    let name = parse_name("name", &name)?;
    let grants = parse_grants(&grants)?;

    let op = match disabled {
        Some(disabled) if grants.is_empty() => AccessOp::SetDisabled { name, disabled },
        None if !grants.is_empty() => AccessOp::SetGrants { name, grants },
        _ => return Err(bad_request("give either grants or disabled").into()),
    };

    services.commit_access_op(op, &reason, &id).await
}

pub async fn remove_person(
    services: &Services,
    request: v1::RemovePersonRequest,
) -> AccessOpResult {
    let v1::RemovePersonRequest { name, reason, id } = request;
    services
        .commit_access_op(
            AccessOp::RemoveUser {
                name: parse_name("name", &name)?,
            },
            &reason,
            &id,
        )
        .await
}

pub async fn list_tokens(
    services: &Services,
    _: v1::ListTokensRequest,
) -> RpcResult<v1::ListTokensResponse> {
    let caller = caller();
    let now = clock::now();
    Ok(v1::ListTokensResponse {
        tokens: services
            .cluster
            .read(|machine| wire::tokens(machine, &caller, now)),
    })
}

pub async fn create_token(
    services: &Services,
    request: v1::CreateTokenRequest,
) -> RpcResult<v1::CreateTokenResponse> {
    let v1::CreateTokenRequest {
        label,
        person,
        of_site,
        grants,
        valid_ms,
        reason,
    } = require_encryption(request)?;

    let user = match (person.as_str(), of_site) {
        ("", true) => None,
        ("", false) => caller().user().cloned(),
        (person, false) => Some(parse_name("person", person)?),
        (_, true) => {
            return Err(
                bad_request("a token belongs either to a user or to the site, not both").into(),
            );
        }
    };

    let mut lifetime = Duration::from_millis(valid_ms);
    // The CLI and the web UI send the default as a number. It must also work for a user whose
    // tokens have a lower limit.
    if lifetime.is_zero() || lifetime == TOKEN_LIFETIME_DEFAULT {
        lifetime = TOKEN_LIFETIME_DEFAULT.min(
            services
                .cluster
                .read(|machine| machine.token_lifetime_max(user.as_ref())),
        );
    }

    let token = crate::auth::secret::token();
    let digest = digest(&token);
    let label = parse_name("label", &label)?;
    let grants = parse_grants(&grants)?;

    services
        .commit_access_op(
            AccessOp::CreateToken {
                digest,
                label,
                user,
                grants,
                lifetime,
            },
            &reason,
            "",
        )
        .await?;

    let id = CredentialId::from_digest(&digest);
    let status = services.cluster.read(|machine| {
        machine
            .access()
            .credentials
            .get(&id)
            .map(|credential| wire::token(id, credential))
    });
    let status = status.unwrap_or_else(|| v1::TokenStatus {
        token_id: id.to_string(),
        ..Default::default()
    });

    Ok(v1::CreateTokenResponse {
        token,
        status: Some(status),
    })
}

pub async fn revoke_token(services: &Services, request: v1::RevokeTokenRequest) -> AccessOpResult {
    let v1::RevokeTokenRequest {
        token_id,
        person,
        reason,
        id,
    } = request;
    if token_id.is_empty() == person.is_empty() {
        return Err(bad_request("give either token_id or person").into());
    }

    if token_id.is_empty() {
        return services
            .revoke_all_credentials(&parse_name("person", &person)?, &reason)
            .await;
    }

    // Do not echo the value: it may be the token itself.
    let malformed = || {
        ApiError::new(
            ErrorCode::UnknownToken,
            "token_id: expected the 16 digits shown in the token list",
        )
    };
    services
        .commit_access_op(
            AccessOp::Revoke {
                id: CredentialId::parse(&token_id).ok_or_else(malformed)?,
            },
            &reason,
            &id,
        )
        .await
}

pub async fn get_access_status(
    services: &Services,
    request: v1::GetAccessStatusRequest,
) -> RpcResult<v1::GetAccessStatusResponse> {
    Ok(if request.passed_on {
        status::node_status(services).await
    } else {
        status::site_status(services).await
    })
}

pub async fn set_access(services: &Services, request: v1::SetAccessRequest) -> AccessOpResult {
    let v1::SetAccessRequest {
        closed,
        reason,
        id,
        accept_loss,
    } = request;
    if !closed {
        return services
            .commit_access_op(AccessOp::DisableAuth, &reason, &id)
            .await;
    }

    services.require_keys()?;
    let losses = status::losses_of_closing(services).await;
    loss::check(&losses, accept_loss).map_err(ApiError::from)?;

    services
        .commit_access_op(AccessOp::EnableAuth, &reason, &id)
        .await
}

pub async fn list_secrets(
    services: &Services,
    _: v1::ListSecretsRequest,
) -> RpcResult<v1::ListSecretsResponse> {
    let names = services.cluster.read(|machine| {
        machine
            .access()
            .secrets
            .keys()
            .map(Name::to_string)
            .collect()
    });
    Ok(v1::ListSecretsResponse { names })
}

pub async fn set_secret(services: &Services, request: v1::SetSecretRequest) -> AccessOpResult {
    let v1::SetSecretRequest {
        name,
        value,
        reason,
        id,
    } = require_encryption(request)?;
    let name = parse_name("name", &name)?;
    if value.is_empty() {
        return Err(bad_request("value: empty").into());
    }

    if let Some(device) = device_of_pairing(&services.cluster, &name) {
        let message = format!(
            "name: it is reserved for the pairing with the driver host of {device}; use `labkeeper driver invite`"
        );
        return Err(bad_request(&message).into());
    }

    services.require_keys()?;
    let encrypted = services
        .cluster
        .keyring()
        .encrypt_secret(name.as_str(), value.as_bytes())
        .map_err(|error| ApiError::new(error.code, error.message))?;

    services
        .commit_access_op(AccessOp::SetSecret { name, encrypted }, &reason, &id)
        .await
}

pub async fn remove_secret(
    services: &Services,
    request: v1::RemoveSecretRequest,
) -> AccessOpResult {
    let v1::RemoveSecretRequest { name, reason, id } = request;
    let name = parse_name("name", &name)?;

    // No key of site.toml names a pairing, so it looks like an unused secret.
    if let Some(device) =
        device_of_pairing(&services.cluster, &name).filter(|_| reason.trim().is_empty())
    {
        let message = format!(
            "reason: needed, because {name} is the pairing with the driver host of {device}. Without it, the site cannot reach that \
             device, and its outputs keep their values"
        );
        return Err(bad_request(&message).into());
    }

    services
        .commit_access_op(AccessOp::RemoveSecret { name }, &reason, &id)
        .await
}

impl Services {
    /// Describes a session that has just started.
    pub(crate) fn login_response(&self, token: String) -> Result<v1::LoginResponse, ApiError> {
        let identity = self.describe_identity(Some(Authentication::Credential(
            CredentialId::from_digest(&digest(&token)),
        )))?;
        Ok(v1::LoginResponse {
            token,
            you: Some(identity),
        })
    }

    pub(crate) async fn commit_access_op(
        &self,
        op: AccessOp,
        reason: &str,
        id: &str,
    ) -> AccessOpResult {
        self.require_keys()?;
        let command = with_request_id(
            id,
            Operation::Access(op).into_command(RequestOrigin::new(caller().name(""), reason)),
        )?;
        Ok(v1::AccessDeedResponse {
            log_index: commit_and_wait(&self.cluster, command).await?,
        })
    }

    /// Revokes all sessions and tokens of a user. Loops until none is left, because an attacker
    /// with a stolen session may be creating tokens meanwhile.
    async fn revoke_all_credentials(&self, user: &Name, reason: &str) -> AccessOpResult {
        if caller().user() != Some(user) {
            self.cluster
                .auth()
                .require_permission(Permission::Admin, &AccessTarget::Site)?;
        }

        self.cluster.auth().catch_up().await?;
        if !self
            .cluster
            .read(|machine| machine.access().users.contains_key(user))
        {
            return Err(ApiError::new(
                ErrorCode::UnknownPerson,
                format!("the site has no user {user}"),
            )
            .into());
        }

        let caller_credential = caller().credential_id();
        let now = clock::now();
        let next_to_revoke = |machine: &Machine| {
            let active = machine
                .access()
                .credentials
                .iter()
                .filter(|(_, credential)| {
                    credential.user.as_ref() == Some(user) && credential.is_valid(now)
                });
            // Revoke sessions first, because they can create tokens. Revoke the caller's own
            // credential last.
            active
                .min_by_key(|(id, credential)| {
                    (Some(**id) == caller_credential, !credential.is_session())
                })
                .map(|(id, _)| *id)
        };

        while let Some(id) = self.cluster.read(next_to_revoke) {
            self.commit_access_op(AccessOp::Revoke { id }, reason, "")
                .await?;
        }

        Ok(v1::AccessDeedResponse {
            log_index: self.cluster.read(Machine::applied),
        })
    }

    /// Fails if the site has no keys yet, so that the caller learns to create them first. If the
    /// site has keys, the state machine checks whether their rollout is complete.
    pub(crate) fn require_keys(&self) -> Result<(), ApiError> {
        let no_keys = || {
            ApiError::new(
                ErrorCode::NotSecured,
                "the site has no keys yet, so it cannot have users, tokens or secrets",
            )
        };
        self.cluster.keyring().ca().map(drop).ok_or_else(no_keys)
    }
}

/// Passes on a request that contains or returns a secret. Fails if it crossed a network without
/// TLS.
pub(crate) fn require_encryption<T>(request: T) -> Result<T, ApiError> {
    let unencrypted = || {
        ApiError::new(
            ErrorCode::TokenInClear,
            "passwords, tokens and secrets require TLS; any that was just sent may have been read",
        )
    };
    caller()
        .is_private
        .then_some(request)
        .ok_or_else(unencrypted)
}

fn parse_name(field: &str, text: &str) -> Result<Name, ApiError> {
    Name::new(text).map_err(|error| bad_request(&format!("{field}: {text:?}: {error}")))
}

pub(crate) fn parse_grants(texts: &[String]) -> Result<Vec<Grant>, ApiError> {
    texts
        .iter()
        .map(|text| Grant::parse(text).map_err(|reason| ApiError::new(ErrorCode::BadGrant, reason)))
        .collect()
}

fn no_token() -> ApiError {
    bad_request("the request has no session or token")
}

pub(crate) fn bad_request(message: &str) -> ApiError {
    ApiError::new(ErrorCode::BadRequest, message)
}
