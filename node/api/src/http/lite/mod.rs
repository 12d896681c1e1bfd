//! `/lite`: the lab on one page without JavaScript, for an old browser, a phone on a thin link, or when the whole page does not load. It only
//! shows; there is nothing to do on it.
//!
//! ```text
//! /lite?selector=cryo/**   one glob; none is everything      &after=TAG    the values that come after this one
//! &alarms=all              however many there are            &still=true   does not refresh itself
//! ```
//!
//! What is known is looked up here; what is made of it is pure. All links are relative, so it works below a path of a proxy.

mod alarms;
mod page;
mod segments;
mod text;
mod value;
mod values;

use super::assets;
use super::routes::{Parameters, parameters};
use super::sight::Sight;
use axum::body::Body;
use axum::extract::State;
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse;
use labkeeper_host::clock;
use labkeeper_model::Selector;
use labkeeper_proto::v1;
use page::{Asked, Lab};
use values::VALUES_MAX;

/// Kept for an hour: a page that refreshes itself on a thin link must not fetch it each time.
const STYLE_CACHING: &str = "max-age=3600";

pub(super) async fn show(State(sight): State<Sight>, query: Parameters<Asked>) -> Response<Body> {
    let asked = match parameters(query) {
        Ok(asked) => asked,
        Err(error) => return error.into_response(),
    };
    let lab = look(&sight, &asked).await;
    // What was shown earlier must not come back as if it were now.
    let mut response = assets::answer(lab.html(&asked).into(), "text/html; charset=utf-8", "no-store");
    if lab.values.is_err() {
        *response.status_mut() = StatusCode::BAD_REQUEST;
    }
    response
}

pub(super) async fn style() -> Response<Body> {
    assets::answer(include_str!("style.css").into(), "text/css; charset=utf-8", STYLE_CACHING)
}

async fn look(sight: &Sight, asked: &Asked) -> Lab {
    let trouble = sight.trouble();
    let listed = sight.alarms(&v1::ListAlarmsRequest::default());
    let alarms = alarms::calling(listed.map(|answer| answer.alarms).unwrap_or_default());
    let about: Vec<Selector> =
        alarms::shown(&alarms, asked).iter().filter_map(|alarm| Selector::parse(alarms::tag_of(alarm)?).ok()).collect();
    let request = v1::GetTagsRequest {
        selectors: Some(asked.selector.trim().to_owned()).filter(|text| !text.is_empty()).into_iter().collect(),
        page_size: VALUES_MAX,
        page_token: asked.after.clone(),
        ..Default::default()
    };
    Lab {
        trouble,
        cluster: sight.cluster(),
        alarms,
        about: if about.is_empty() { vec![] } else { sight.readings(&about) },
        values: sight.tags(&request).await,
        now: clock::now(),
    }
}
