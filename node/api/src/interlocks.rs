//! Interlocks over the API: how they stand, what people do about them, and why a tag cannot be driven.
//!
//! What an interlock requires is evaluated by the owner of its tags; here is only what the site knows of it.

use super::commit::{Entrance, commit_and_see, once};
use super::request::tag;
use crate::error::ApiError;
use crate::tags::Tags;
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_machine::explain::{Reason, Weight};
use labkeeper_machine::interlocks::Standing;
use labkeeper_machine::{Command, Deed, InterlockDeed, Origin};
use labkeeper_model::{ErrorCode, Name, TagPath, Timestamp};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;

/// How each interlock stands.
#[must_use]
pub fn list(cluster: &Cluster) -> v1::ListInterlocksResponse {
    let interlocks = cluster.read(|machine| machine.interlocks().map(|(name, standing)| status(name, &standing)).collect());
    v1::ListInterlocksResponse { interlocks }
}

/// Releases a latch.
///
/// # Errors
/// There is no such interlock, its requirement does not hold, or no majority confirmed it in time.
pub async fn reset(cluster: &Entrance, request: v1::ResetInterlockRequest) -> Result<v1::InterlockResponse, ApiError> {
    let interlock = name(&request.interlock)?;
    let command = Deed::Interlock(interlock.clone(), InterlockDeed::Reset).of(Origin::new(request.actor, request.reason));
    done(cluster, &request.id, &interlock, command).await
}

/// Takes an interlock out of force.
///
/// # Errors
/// There is no such interlock, the time is not within a day, nobody gave a reason, or no majority confirmed it in time.
pub async fn defeat(cluster: &Entrance, request: v1::DefeatInterlockRequest) -> Result<v1::InterlockResponse, ApiError> {
    let interlock = name(&request.interlock)?;
    let until = Timestamp::from_millis(request.until_unix_ms);
    let command = Deed::Interlock(interlock.clone(), InterlockDeed::Defeat { until }).of(Origin::new(request.actor, request.reason));
    done(cluster, &request.id, &interlock, command).await
}

/// Puts an interlock back in force.
///
/// # Errors
/// There is no such interlock, or no majority confirmed it in time.
pub async fn restore(cluster: &Entrance, request: v1::RestoreInterlockRequest) -> Result<v1::InterlockResponse, ApiError> {
    let interlock = name(&request.interlock)?;
    let command = Deed::Interlock(interlock.clone(), InterlockDeed::EndDefeat).of(Origin::new(request.actor, request.reason));
    done(cluster, &request.id, &interlock, command).await
}

/// Everything that bears on commands of somebody to a tag.
///
/// # Errors
/// It is not the name of a tag.
pub fn explain(tags: &Tags, request: &v1::ExplainTagRequest) -> Result<v1::ExplainTagResponse, ApiError> {
    let tag = tag(&request.tag)?;
    let mut reasons = tags.cluster.read(|machine| machine.explain(&tag, &crate::door::caller().name(&request.actor)));
    reasons.extend(tags.with_readings(|_, readings| not_read(readings, &tag)));
    let refused = reasons.iter().any(|reason| reason.weight == Weight::Refuses);
    let selection = tags.cluster.read(|machine| machine.selection(&tag).map(crate::operate::selection_to_wire));
    let two_person = tags.cluster.read(|machine| machine.site().tag(&tag).is_some_and(|(_, spec)| spec.two_person));
    Ok(v1::ExplainTagResponse { refused, reasons: reasons.into_iter().map(reason).collect(), selection, two_person })
}

/// Why a tag is not read well, if its device or its driver has said so.
fn not_read(readings: &Readings<'_>, tag: &TagPath) -> Option<Reason> {
    let (device, _) = readings.machine.site().tag(tag)?;
    let quality = readings.sample(tag, device).quality;
    let why = Some(readings.why(tag, quality)).filter(|why| !why.is_empty())?;
    Some(Reason { weight: Weight::Tells, about: "device", code: None, message: format!("{tag} reads {quality}: {why}") })
}

async fn done(cluster: &Entrance, id: &str, interlock: &Name, command: Command) -> Result<v1::InterlockResponse, ApiError> {
    commit_and_see(cluster, once(id, command)?).await?;
    let after = cluster.read(|machine| machine.interlock(interlock.as_str()).map(|standing| status(interlock, &standing)));
    Ok(v1::InterlockResponse { interlock: after })
}

fn name(text: &str) -> Result<Name, ApiError> {
    Name::new(text).map_err(|error| ApiError::new(ErrorCode::UnknownInterlock, format!("{text:?}: {error}")))
}

fn status(name: &Name, standing: &Standing<'_>) -> v1::InterlockStatus {
    let defeat = standing.defeat().map(|defeat| v1::InterlockDefeat {
        by: defeat.by.clone(),
        reason: defeat.reason.clone(),
        since_unix_ms: defeat.since.as_millis(),
        until_unix_ms: defeat.until.as_millis(),
    });
    v1::InterlockStatus {
        name: name.to_string(),
        description: standing.spec.description.clone(),
        stage: standing.spec.stage.as_str().to_owned(),
        require: standing.spec.require.clone(),
        tags: standing.spec.tags.iter().map(ToString::to_string).collect(),
        state: standing.word().to_string(),
        blocks: standing.blocks(),
        why: standing.requirement_in_words(),
        since_unix_ms: standing.state.since.as_millis(),
        forced: standing.state.forced.iter().map(ToString::to_string).collect(),
        defeat,
    }
}

fn reason(reason: Reason) -> v1::ExplainReason {
    v1::ExplainReason {
        weight: reason.weight.as_str().to_owned(),
        about: reason.about.to_owned(),
        code: reason.code.map_or_else(String::new, |code| code.to_string()),
        message: reason.message,
        remedy: reason.code.map_or_else(String::new, |code| code.remedy().to_owned()),
    }
}
