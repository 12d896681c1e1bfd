//! The remote view: a port for guests, with a list of routes of its own. All are `GET`, over a state that cannot propose.

use super::front::Entry;
use super::routes::{self, Answer};
use super::sight::Sight;
use super::table::Routes;
use super::{access, alarms, assets, health, lite, live};
use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json, Router};
use labkeeper_proto::{Call, v1};

pub(super) fn router() -> Router<Sight> {
    let shown = Routes::new()
        .get("/api/v1/access/me", Call::WhoAmI, you)
        .get("/api/v1/tags", Call::GetTags, routes::tags)
        .get("/api/v1/alarms", Call::ListAlarms, alarms::list)
        .get("/api/v1/cluster", Call::GetClusterStatus, async |State(sight): State<Sight>| Json(sight.cluster()))
        .socket("/api/v1/live", live::CALL, live::upgrade)
        .get("/lite", Call::GetTags, lite::show);
    let files = Router::new().route("/lite.css", get(lite::style)).route("/ca.crt", get(access::certificate));
    shown.router.merge(files).route("/healthz", get(health::healthz)).fallback(assets::serve_file)
}

async fn you(State(sight): State<Sight>, Extension(entry): Extension<Entry>) -> Answer<v1::WhoAmIResponse> {
    Ok(Json(v1::WhoAmIResponse { remote_view: true, closed: entry.wants_proof(), exposed: false, ..sight.you()? }))
}
