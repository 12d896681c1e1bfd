//! People, sessions, tokens and secrets for clients. What is secret is hashed or sealed here, before it enters the log; who may do which of
//! these deeds is the machine's to say.

mod delays;
pub(crate) mod login;
pub(crate) mod secret;
mod status;
mod wire;

use crate::commit::{commit_and_see, once};
use crate::door::{bearer, caller};
use crate::error::ApiError;
use crate::grpc::Services;
use labkeeper_host::clock;
use labkeeper_machine::access::{AccessCommand, AccessDeed, Proof, TOKEN_DEFAULT, digest};
use labkeeper_machine::{Command, Deed, Machine, Origin};
use labkeeper_model::access::{CredentialId, Grant, Place, Right};
use labkeeper_model::{ErrorCode, Name};
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_server::AccessService;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;
type Done = Answer<v1::AccessDeedResponse>;

#[tonic::async_trait]
impl AccessService for Services {
    async fn who_am_i(&self, _: Request<v1::WhoAmIRequest>) -> Answer<v1::WhoAmIResponse> {
        Ok(Response::new(self.you(caller().who().map(|who| who.proof))?))
    }

    async fn login(&self, request: Request<v1::LoginRequest>) -> Answer<v1::LoginResponse> {
        let (v1::LoginRequest { name, password, ticket }, door) = (in_private(request)?, self.cluster.door());
        self.is_secured()?;
        let token = if ticket.is_empty() {
            let (person, revision) = login::check(door, &caller(), &name, password).await?;
            let token = secret::session();
            let login = AccessCommand::Login { person, revision, digest: digest(&token), from: caller().from() };
            commit_and_see(&self.cluster, Command::Access(login)).await?;
            token
        } else {
            door.logins.redeem(&ticket, Instant::now())?
        };
        let you = self.you(Some(Proof::Credential(CredentialId::of(&digest(&token)))))?;
        Ok(Response::new(v1::LoginResponse { token, you: Some(you) }))
    }

    async fn logout(&self, _: Request<v1::LogoutRequest>) -> Done {
        self.deed(AccessDeed::Revoke { id: caller().credential().ok_or_else(no_token)? }, "", "").await
    }

    async fn renew_session(&self, request: Request<v1::WhoAmIRequest>) -> Answer<v1::WhoAmIResponse> {
        let (id, now) = (caller().credential().ok_or_else(no_token)?, clock::now());
        if self.cluster.read(|machine| machine.access().credentials.get(&id).is_some_and(|kept| kept.is_due_to_be_seen(now))) {
            commit_and_see(&self.cluster, Command::Access(AccessCommand::Seen { ids: vec![id] })).await?;
        }
        self.who_am_i(request).await
    }

    async fn issue_ticket(&self, request: Request<v1::IssueTicketRequest>) -> Answer<v1::IssueTicketResponse> {
        let token = bearer(request.metadata().as_ref()).ok_or_else(no_token)?;
        Ok(Response::new(v1::IssueTicketResponse { ticket: self.cluster.door().logins.issue_ticket(token, Instant::now()) }))
    }

    async fn set_password(&self, request: Request<v1::SetPasswordRequest>) -> Done {
        let (v1::SetPasswordRequest { name, password, old_password, reason, id }, caller) = (in_private(request)?, caller());
        let name = caller.person().filter(|_| name.is_empty()).cloned().map_or_else(|| named("name", &name), Ok)?;
        if caller.person() != Some(&name) {
            self.cluster.door().require(Right::Admin, &Place::Site)?;
        } else if caller.has_session || !caller.may(Right::Admin) || !old_password.is_empty() {
            // Whoever finds a page left open must not make the account his own.
            login::check(self.cluster.door(), &caller, name.as_str(), old_password).await?;
        }
        let password = self.cluster.door().logins.hash(password).await?;
        self.deed(AccessDeed::SetPassword { name, password }, &reason, &id).await
    }

    async fn list_people(&self, _: Request<v1::ListPeopleRequest>) -> Answer<v1::ListPeopleResponse> {
        Ok(Response::new(v1::ListPeopleResponse { people: self.cluster.read(wire::people) }))
    }

    async fn add_person(&self, request: Request<v1::AddPersonRequest>) -> Done {
        let v1::AddPersonRequest { name, password, grants, reason, id } = in_private(request)?;
        let (name, grants) = (named("name", &name)?, granted(&grants)?);
        let password = if password.is_empty() { None } else { Some(self.cluster.door().logins.hash(password).await?) };
        self.deed(AccessDeed::AddPerson { name, grants, password }, &reason, &id).await
    }

    async fn change_person(&self, request: Request<v1::ChangePersonRequest>) -> Done {
        let v1::ChangePersonRequest { name, grants, disabled, reason, id } = request.into_inner();
        let (name, grants) = (named("name", &name)?, granted(&grants)?);
        let deed = match disabled {
            Some(disabled) if grants.is_empty() => AccessDeed::SetDisabled { name, disabled },
            None if !grants.is_empty() => AccessDeed::SetGrants { name, grants },
            _ => return Err(bad("give either grants or disabled").into()),
        };
        self.deed(deed, &reason, &id).await
    }

    async fn remove_person(&self, request: Request<v1::RemovePersonRequest>) -> Done {
        let v1::RemovePersonRequest { name, reason, id } = request.into_inner();
        self.deed(AccessDeed::RemovePerson { name: named("name", &name)? }, &reason, &id).await
    }

    async fn list_tokens(&self, _: Request<v1::ListTokensRequest>) -> Answer<v1::ListTokensResponse> {
        let (caller, now) = (caller(), clock::now());
        Ok(Response::new(v1::ListTokensResponse { tokens: self.cluster.read(|machine| wire::tokens(machine, &caller, now)) }))
    }

    async fn create_token(&self, request: Request<v1::CreateTokenRequest>) -> Answer<v1::CreateTokenResponse> {
        let v1::CreateTokenRequest { label, person, of_site, grants, valid_ms, reason } = in_private(request)?;
        let person = match (person.as_str(), of_site) {
            ("", true) => None,
            ("", false) => caller().person().cloned(),
            (person, false) => Some(named("person", person)?),
            (_, true) => return Err(bad("a token is a person's or the site's own, not both").into()),
        };
        let lasts = if valid_ms == 0 { TOKEN_DEFAULT } else { Duration::from_millis(valid_ms) };
        let token = secret::token();
        let (digest, label, grants) = (digest(&token), named("label", &label)?, granted(&grants)?);
        self.deed(AccessDeed::MakeToken { digest, label, person, grants, lasts }, &reason, "").await?;
        let id = CredentialId::of(&digest);
        let status = self.cluster.read(|machine| machine.access().credentials.get(&id).map(|kept| wire::token(id, kept)));
        let status = status.unwrap_or_else(|| v1::TokenStatus { token_id: id.to_string(), ..Default::default() });
        Ok(Response::new(v1::CreateTokenResponse { token, status: Some(status) }))
    }

    async fn revoke_token(&self, request: Request<v1::RevokeTokenRequest>) -> Done {
        let v1::RevokeTokenRequest { token_id, person, reason, id } = request.into_inner();
        if token_id.is_empty() == person.is_empty() {
            return Err(bad("give either token_id or person").into());
        }
        if token_id.is_empty() {
            return self.revoke_all_of(&named("person", &person)?, &reason).await;
        }
        // It is not repeated: it may be the token itself.
        let malformed = || ApiError::new(ErrorCode::UnknownToken, "token_id: not the 16 digits that the list of tokens shows");
        self.deed(AccessDeed::Revoke { id: CredentialId::parse(&token_id).ok_or_else(malformed)? }, &reason, &id).await
    }

    async fn get_access_status(&self, request: Request<v1::GetAccessStatusRequest>) -> Answer<v1::GetAccessStatusResponse> {
        Ok(Response::new(if request.get_ref().passed_on { status::of_node(self) } else { status::of_site(self).await }))
    }

    async fn set_access(&self, request: Request<v1::SetAccessRequest>) -> Done {
        let v1::SetAccessRequest { closed, reason, id } = request.into_inner();
        self.deed(if closed { AccessDeed::Close } else { AccessDeed::Open }, &reason, &id).await
    }

    async fn list_secrets(&self, _: Request<v1::ListSecretsRequest>) -> Answer<v1::ListSecretsResponse> {
        let names = self.cluster.read(|machine| machine.access().secrets.keys().map(Name::to_string).collect());
        Ok(Response::new(v1::ListSecretsResponse { names }))
    }

    async fn set_secret(&self, request: Request<v1::SetSecretRequest>) -> Done {
        let v1::SetSecretRequest { name, value, reason, id } = in_private(request)?;
        let name = named("name", &name)?;
        if value.is_empty() {
            return Err(bad("value: empty").into());
        }
        self.is_secured()?;
        let sealed =
            self.cluster.keyring().seal(name.as_str(), value.as_bytes()).map_err(|error| ApiError::new(error.code, error.message))?;
        self.deed(AccessDeed::SetSecret { name, sealed }, &reason, &id).await
    }

    async fn remove_secret(&self, request: Request<v1::RemoveSecretRequest>) -> Done {
        let v1::RemoveSecretRequest { name, reason, id } = request.into_inner();
        self.deed(AccessDeed::RemoveSecret { name: named("name", &name)? }, &reason, &id).await
    }
}

impl Services {
    async fn deed(&self, deed: AccessDeed, reason: &str, id: &str) -> Done {
        self.is_secured()?;
        let command = once(id, Deed::Access(deed).of(Origin::new(caller().name(""), reason)))?;
        Ok(Response::new(v1::AccessDeedResponse { log_index: commit_and_see(&self.cluster, command).await? }))
    }

    /// Goes on until none is left: whoever has found the laptop may be making tokens meanwhile.
    async fn revoke_all_of(&self, person: &Name, reason: &str) -> Done {
        if caller().person() != Some(person) {
            self.cluster.door().require(Right::Admin, &Place::Site)?;
        }
        self.cluster.door().catch_up().await?;
        if !self.cluster.read(|machine| machine.access().people.contains_key(person)) {
            return Err(ApiError::new(ErrorCode::UnknownPerson, format!("the site has no person {person}")).into());
        }
        let (own, now) = (caller().credential(), clock::now());
        let next = |machine: &Machine| {
            let his = machine.access().credentials.iter().filter(|(_, kept)| kept.person.as_ref() == Some(person) && kept.lasts(now));
            // Sessions first, as they make tokens; the caller's own last.
            his.min_by_key(|(id, kept)| (Some(**id) == own, !kept.is_session())).map(|(id, _)| *id)
        };
        while let Some(id) = self.cluster.read(next) {
            self.deed(AccessDeed::Revoke { id }, reason, "").await?;
        }
        Ok(Response::new(v1::AccessDeedResponse { log_index: self.cluster.read(Machine::applied) }))
    }

    /// Says the first step to whoever begins with a later one. With keys, the machine says how far they are.
    fn is_secured(&self) -> Result<(), ApiError> {
        let clear = || ApiError::new(ErrorCode::NotSecured, "the site has no keys yet, and so no people, tokens or secrets");
        self.cluster.keyring().ca().map(drop).ok_or_else(clear)
    }
}

/// A request that holds a secret, or whose answer does.
fn in_private<T>(request: Request<T>) -> Result<T, ApiError> {
    let clear = || {
        ApiError::new(ErrorCode::TokenInClear, "passwords, tokens and secrets travel over TLS only; one that was sent may have been read")
    };
    caller().is_private.then(|| request.into_inner()).ok_or_else(clear)
}

fn named(field: &str, text: &str) -> Result<Name, ApiError> {
    Name::new(text).map_err(|error| bad(&format!("{field}: {text:?}: {error}")))
}

fn granted(texts: &[String]) -> Result<Vec<Grant>, ApiError> {
    texts.iter().map(|text| Grant::parse(text).map_err(|why| ApiError::new(ErrorCode::BadGrant, why))).collect()
}

fn no_token() -> ApiError {
    bad("the call came without a session or token")
}

fn bad(what: &str) -> ApiError {
    ApiError::new(ErrorCode::BadRequest, what)
}
