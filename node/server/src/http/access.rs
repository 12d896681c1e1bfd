//! HTTP routes for login, users, tokens and secrets. Each calls the gRPC method of the same name. Also serves the CA certificate that
//! browsers need to trust the site.

use super::HttpState;
use super::route_table::Routes;
use super::routes::{Body, JsonResult, parse};
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use labkeeper_api::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::Call;
use labkeeper_proto::v1::access_service_server::AccessService as _;
use serde::de::DeserializeOwned;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request};

macro_rules! method {
    ($name:ident) => {
        async |State(state): State<HttpState>, headers: HeaderMap, body: Body| -> JsonResult<_> {
            Ok(Json(state.services.$name(request(headers, body)?).await?.into_inner()))
        }
    };
}

pub(super) fn router() -> Routes<HttpState> {
    Routes::new()
        .get("/access", Call::GetAccessStatus, method!(get_access_status))
        .post("/access", Call::SetAccess, method!(set_access))
        .get("/access/me", Call::WhoAmI, method!(who_am_i))
        .post("/access/login", Call::Login, method!(login))
        .post("/access/logout", Call::Logout, method!(logout))
        .post("/access/renew", Call::RenewSession, method!(renew_session))
        .post("/access/ticket", Call::IssueTicket, method!(issue_ticket))
        .get("/people", Call::ListPeople, method!(list_people))
        .post("/people", Call::AddPerson, method!(add_person))
        .post("/people/change", Call::ChangePerson, method!(change_person))
        .post("/people/password", Call::SetPassword, method!(set_password))
        .post("/people/remove", Call::RemovePerson, method!(remove_person))
        .get("/tokens", Call::ListTokens, method!(list_tokens))
        .post("/tokens", Call::CreateToken, method!(create_token))
        .post("/tokens/revoke", Call::RevokeToken, method!(revoke_token))
        .get("/secrets", Call::ListSecrets, method!(list_secrets))
        .post("/secrets", Call::SetSecret, method!(set_secret))
        .post("/secrets/remove", Call::RemoveSecret, method!(remove_secret))
}

/// Builds a gRPC request from an HTTP request. An empty body is the default message.
fn request<T: DeserializeOwned + Default>(headers: HeaderMap, body: Body) -> Result<Request<T>, ApiError> {
    let message = if body.as_ref().is_ok_and(|body| body.is_empty()) { T::default() } else { parse(body)? };
    Ok(Request::from_parts(MetadataMap::from_headers(headers), Extensions::new(), message))
}

pub(super) async fn certificate(State(api): State<super::read_only::ReadOnlyApi>) -> Response {
    match api.certificate() {
        Some(pem) => ([(header::CONTENT_TYPE, "application/x-x509-ca-cert"), (header::CACHE_CONTROL, "no-cache")], pem).into_response(),
        None => (StatusCode::NOT_FOUND, ApiError::new(ErrorCode::NotSecured, "the site has no certificate")).into_response(),
    }
}
