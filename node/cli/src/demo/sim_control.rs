//! The HTTP control API of the simulated plant: injects faults, and exposes registers and the write
//! log. It exists for tests and experiments only; a real plant has no such API.
//!
//! | request | response |
//! |---|---|
//! | `GET /devices` | every device with its address, its fault, and the number of Modbus read requests that it received |
//! | `GET /writes?since=N` | the received writes, skipping the first N of those that are retained |
//! | `GET /connections` | the connections made to devices that serve only one connection |
//! | `POST /devices/NAME/fault` with `{"fault": "slow:250"}` | injects the fault (`no_answer`, `slow:MS`, `exception:CODE`, `garbage`, `disconnect`, `flood`, `clamp:MAX`, `hang_up:MS`, `stuck`) |
//! | `DELETE /devices/NAME/fault` | clears the fault |
//! | `GET /devices/NAME/registers/TABLE/ADDRESS?count=N` | the register contents: `{"values": [...]}` |

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use labkeeper_drivers::sim::{Fault, Plant};
use labkeeper_model::site::Register;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

pub(crate) fn router(plant: Arc<Plant>) -> Router {
    Router::new()
        .route("/devices", get(devices))
        .route("/writes", get(writes))
        .route(
            "/connections",
            get(async |State(plant): State<Arc<Plant>>| Json(plant.connections())),
        )
        .route("/devices/{device}/fault", post(inject).delete(clear))
        .route(
            "/devices/{device}/registers/{table}/{address}",
            get(registers),
        )
        .with_state(plant)
}

async fn devices(State(plant): State<Arc<Plant>>) -> Response {
    let device = |name: &str| {
        let address = plant.address(name).map(|address| address.to_string());
        let fault = plant.fault(name).map(|fault| fault.to_string());
        json!({ "device": name, "address": address, "fault": fault, "reads": plant.reads(name) })
    };
    Json(
        plant
            .devices()
            .map(|name| device(name.as_str()))
            .collect::<Vec<_>>(),
    )
    .into_response()
}

#[derive(Deserialize)]
struct SinceQuery {
    #[serde(default)]
    since: usize,
}

async fn writes(
    State(plant): State<Arc<Plant>>,
    Query(SinceQuery { since }): Query<SinceQuery>,
) -> Response {
    let writes = plant.writes();
    Json(writes.get(since..).unwrap_or_default()).into_response()
}

#[derive(Deserialize)]
struct FaultRequest {
    fault: String,
}

async fn inject(
    State(plant): State<Arc<Plant>>,
    Path(device): Path<String>,
    Json(body): Json<FaultRequest>,
) -> Response {
    match body.fault.parse::<Fault>() {
        Ok(fault) => no_content_or_not_found(plant.inject(&device, Some(fault)), &device),
        Err(error) => (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
    }
}

async fn clear(State(plant): State<Arc<Plant>>, Path(device): Path<String>) -> Response {
    no_content_or_not_found(plant.inject(&device, None), &device)
}

fn no_content_or_not_found(exists: bool, device: &str) -> Response {
    if exists {
        StatusCode::NO_CONTENT.into_response()
    } else {
        no_device(device)
    }
}

fn no_device(device: &str) -> Response {
    (
        StatusCode::NOT_FOUND,
        format!("there is no device {device}"),
    )
        .into_response()
}

#[derive(Deserialize)]
struct CountQuery {
    #[serde(default = "default_count")]
    count: u16,
}

const fn default_count() -> u16 {
    1
}

async fn registers(
    State(plant): State<Arc<Plant>>,
    Path((device, table, address)): Path<(String, String, String)>,
    Query(CountQuery { count }): Query<CountQuery>,
) -> Response {
    let Some(first) = Register::parse(&format!("{table}:{address}")) else {
        return (
            StatusCode::BAD_REQUEST,
            format!("{table}/{address} is not a valid register"),
        )
            .into_response();
    };
    if plant.address(&device).is_none() {
        return no_device(&device);
    }

    match plant.peek(&device, first, count) {
        Some(values) => Json(json!({ "values": values })).into_response(),
        None => (
            StatusCode::NOT_FOUND,
            format!("{device} does not have {count} registers starting at {first}"),
        )
            .into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::{Body, to_bytes};
    use axum::http::{Method, Request};
    use labkeeper_config::SiteFile;
    use labkeeper_drivers::sim::{Bind, PlantOptions};
    use tower::ServiceExt as _;

    async fn plant() -> Arc<Plant> {
        let site = "[site]\nname=\"x\"\n[segments.s]\n[devices.a]\nsegment=\"s\"\ndriver=\"modbus-tcp\"\naddress=\"127.0.0.1:502\"\n";
        let site = SiteFile::parse(site, "s").expect("a site").site;
        let options = PlantOptions {
            bind: Bind::Loopback,
            ..PlantOptions::default()
        };
        Arc::new(Plant::start(&site.devices, options).await.expect("a plant"))
    }

    async fn send_request(
        plant: &Arc<Plant>,
        method: Method,
        path: &str,
        body: &str,
    ) -> (u16, String) {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", "application/json");
        let response = router(plant.clone())
            .oneshot(
                request
                    .body(Body::from(body.to_owned()))
                    .expect("a request"),
            )
            .await
            .expect("a response");
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 20)
            .await
            .expect("a body");
        (status, String::from_utf8(body.to_vec()).expect("text"))
    }

    #[tokio::test]
    async fn faults_can_be_injected_and_cleared() {
        let plant = plant().await;
        assert_eq!(
            send_request(
                &plant,
                Method::POST,
                "/devices/a/fault",
                r#"{"fault":"slow:250"}"#
            )
            .await
            .0,
            204
        );
        assert_eq!(plant.fault("a"), Some(Fault::Slow { ms: 250 }));
        assert!(
            send_request(&plant, Method::GET, "/devices", "")
                .await
                .1
                .contains(r#""fault":"slow:250""#)
        );
        assert_eq!(
            send_request(&plant, Method::DELETE, "/devices/a/fault", "")
                .await
                .0,
            204
        );
        assert_eq!(plant.fault("a"), None);
        assert_eq!(
            send_request(
                &plant,
                Method::POST,
                "/devices/a/fault",
                r#"{"fault":"fire"}"#
            )
            .await
            .0,
            400
        );
        assert_eq!(
            send_request(&plant, Method::DELETE, "/devices/b/fault", "").await,
            (404, "there is no device b".into())
        );
    }

    #[tokio::test]
    async fn registers_and_write_log_can_be_read() {
        let plant = plant().await;
        let first = Register::parse("holding:10").expect("a register");
        plant
            .poke("a", first, &labkeeper_drivers::RawData::Words(vec![7, 8]))
            .expect("the register bank accepts the values");
        assert_eq!(
            send_request(
                &plant,
                Method::GET,
                "/devices/a/registers/holding/10?count=2",
                ""
            )
            .await,
            (200, r#"{"values":[7,8]}"#.into())
        );
        assert_eq!(
            send_request(&plant, Method::GET, "/devices/a/registers/coil/0", "").await,
            (200, r#"{"values":[false]}"#.into())
        );
        assert_eq!(
            send_request(&plant, Method::GET, "/devices/a/registers/drawer/0", "")
                .await
                .0,
            400
        );
        assert_eq!(
            send_request(&plant, Method::GET, "/devices/b/registers/coil/0", "")
                .await
                .0,
            404
        );
        assert_eq!(
            send_request(&plant, Method::GET, "/writes?since=5", "").await,
            (200, "[]".into())
        );
    }
}
