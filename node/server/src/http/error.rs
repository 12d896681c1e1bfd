//! Sends an error of the API as an HTTP response.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use labkeeper_api::error::ApiError;

pub(crate) type JsonResult<T> = Result<Json<T>, HttpError>;

pub(crate) struct HttpError(pub(super) ApiError);

impl<E: Into<ApiError>> From<E> for HttpError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.0.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, Json(self.0.to_wire())).into_response()
    }
}
