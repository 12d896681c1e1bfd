//! `/lite`: a read-only status page without JavaScript. It is meant for old browsers, phones on
//! slow links, and cases where the web UI does not load.
//!
//! ```text
//! /lite?selector=cryo/**   one glob; the default is all tags      &after=TAG    lists the values after this tag
//! &alarms=all              lists all alarms, without a limit      &still=true   turns auto-refresh off
//! ```
//!
//! This module gathers the data, and its submodules render it without I/O. All links are relative,
//! so the page works under a path of a proxy.

mod alarms;
mod page;
mod segments;
mod text;
mod value;
mod values;

use super::assets;
use super::error::HttpError;
use super::read_only::ReadOnlyApi;
use super::request::{Parameters, query};
use axum::body::Body;
use axum::extract::State;
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse;
use labkeeper_host::clock;
use labkeeper_model::Selector;
use labkeeper_proto::v1;
use page::{LiteParams, PageData};
use values::VALUES_MAX;

/// Cached for an hour, so that auto-refresh does not fetch the stylesheet each time over a slow
/// link.
const STYLE_CACHING: &str = "max-age=3600";

pub(crate) async fn show(
    State(api): State<ReadOnlyApi>,
    parameters: Parameters<LiteParams>,
) -> Response<Body> {
    let params = match query(parameters) {
        Ok(params) => params,
        Err(error) => return HttpError(error).into_response(),
    };
    let data = gather_page_data(&api, &params).await;

    // Use `no-store`, so that a cached page is never mistaken for the current state.
    let mut response = assets::browser_response(
        data.html(&params).into(),
        "text/html; charset=utf-8",
        "no-store",
    );
    if data.values.is_err() {
        *response.status_mut() = StatusCode::BAD_REQUEST;
    }
    response
}

pub(super) async fn style() -> Response<Body> {
    assets::browser_response(
        include_str!("style.css").into(),
        "text/css; charset=utf-8",
        STYLE_CACHING,
    )
}

async fn gather_page_data(api: &ReadOnlyApi, params: &LiteParams) -> PageData {
    let not_ready_reason = api.not_ready_reason();
    let listed = api.alarms(v1::ListAlarmsRequest::default()).await;
    let alarms =
        alarms::needing_attention(listed.map(|response| response.alarms).unwrap_or_default());
    let alarm_tags: Vec<Selector> = alarms::shown(&alarms, params)
        .iter()
        .filter_map(|alarm| Selector::parse(alarms::tag_of(alarm)?).ok())
        .collect();

    let request = v1::GetTagsRequest {
        selectors: Some(params.selector.trim().to_owned())
            .filter(|text| !text.is_empty())
            .into_iter()
            .collect(),
        page_size: VALUES_MAX,
        page_token: params.after.clone(),
        ..Default::default()
    };

    PageData {
        not_ready_reason,
        cluster: api.cluster(),
        alarms,
        alarm_readings: if alarm_tags.is_empty() {
            vec![]
        } else {
            api.readings(&alarm_tags)
        },
        values: api.tags(request).await,
        now: clock::now(),
    }
}
