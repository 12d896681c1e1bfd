//! Reads that involve the owner of a segment (ADR 0037). Only the measurement of a restricted tag
//! makes a log entry.
//!
//! | read | the owner | if the owner does not answer |
//! |---|---|---|
//! | `MeasureTags` | reads the device | retry until the deadline, at whichever node owns the segment by then |
//! | `GetTags` of a setpoint or readback | reads the device if it was written since | the local sample, stale if a setpoint may be newer |

use crate::commit::Proposals;
use crate::error::ApiError;
use crate::services::Services;
use crate::tags::{Tags, check_named_tags_exist, selectors};
use crate::{measure_access, request, wire};
use futures::future::{join, join_all, try_join_all};
use labkeeper_field::measure::read_owned;
use labkeeper_field::telemetry::readings::stale_after;
use labkeeper_host::clock;
use labkeeper_model::site::{Access, SiteSpec};
use labkeeper_model::{
    CommandState, Epoch, ErrorCode, NodeId, Quality, Sample, TagPath, Timestamp,
};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Maximum tags per measurement. At 300 bytes each, the response stays below the 4 MB that gRPC
/// clients accept by default.
const MEASURE_TAGS_MAX: usize = 10_000;
/// Maximum tags per call to an owner. It equals the number of samples in a relay message, which has
/// the same size limit.
const BATCH_TAGS_MAX: usize = 4_000;
/// How often a measurement is retried, and how often a waiting call checks for a new owner. It adds
/// about 2% to a takeover.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The part of a timeout that is reserved for the owner's response to arrive. It covers a round
/// trip between continents.
const RESPONSE_MARGIN: Duration = Duration::from_millis(150);
/// How long `GetTags` waits for owners. With [`CATCH_UP_TIMEOUT`], it stays below the 1 s after
/// which the Python client tries another node.
const GET_TIMEOUT: Duration = Duration::from_millis(600);
/// How long `GetTags` waits to catch up with the leader after a call to an owner has failed. It
/// allows for one long round trip.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(200);

/// Readings of one segment, ordered by name.
type Batch<'r> = Vec<&'r mut v1::TagReading>;
/// For each readback tag, the tags whose writes it verifies.
type Readbacks = BTreeMap<TagPath, Vec<TagPath>>;

/// Serves `MeasureTags`.
pub async fn serve(
    services: &Services,
    request: v1::MeasureTagsRequest,
) -> Result<v1::MeasureTagsResponse, ApiError> {
    services
        .tags
        .measure_for_caller(&services.cluster, &request)
        .await
}

impl Tags {
    /// Has the owners read the selected tags from their devices. A tag whose device fails has a bad
    /// quality and no value.
    ///
    /// # Errors
    /// Fails if the request is malformed or selects too many tags, or if an owner is too old or
    /// does not answer before the deadline.
    pub async fn measure(
        &self,
        request: &v1::MeasureTagsRequest,
    ) -> Result<v1::MeasureTagsResponse, ApiError> {
        let until = request::wait_until(request.wait_ms_max)?;
        self.measure_selected(self.select_for_measurement(request)?, until)
            .await
    }

    /// Like [`Tags::measure`], for a client's request. It also fails if the caller may not measure
    /// one of the tags.
    pub(crate) async fn measure_for_caller(
        &self,
        proposals: &Proposals,
        request: &v1::MeasureTagsRequest,
    ) -> Result<v1::MeasureTagsResponse, ApiError> {
        let until = request::wait_until(request.wait_ms_max)?;
        let tags = self.select_for_measurement(request)?;
        measure_access::authorize(proposals, &tags).await?;
        self.measure_selected(tags, until).await
    }

    pub(crate) fn select_for_measurement(
        &self,
        request: &v1::MeasureTagsRequest,
    ) -> Result<Vec<v1::TagReading>, ApiError> {
        if request.selectors.is_empty() {
            return Err(ApiError::new(
                ErrorCode::BadSelector,
                "selectors: name at least one tag or glob to measure",
            ));
        }

        let tags = self.readings(&selectors(&request.selectors)?);
        check_named_tags_exist(&request.selectors, usize::MAX, &tags)?;
        if tags.len() > MEASURE_TAGS_MAX {
            return Err(ApiError::new(
                ErrorCode::TooLarge,
                format!(
                    "too many tags to measure: {} (limit {MEASURE_TAGS_MAX})",
                    tags.len()
                ),
            ));
        }

        Ok(tags)
    }

    async fn measure_selected(
        &self,
        mut tags: Vec<v1::TagReading>,
        until: Instant,
    ) -> Result<v1::MeasureTagsResponse, ApiError> {
        self.measure_readings(&mut tags, until).await?;

        for reading in &mut tags {
            let has_value = matches!(
                Quality::try_from(quality(reading)),
                Ok(Quality::Good | Quality::Uncertain(_))
            );
            if let Some(sample) = reading.sample.as_mut().filter(|_| !has_value) {
                sample.value = None;
            }
        }

        Ok(v1::MeasureTagsResponse { tags })
    }

    /// Replaces the samples of these readings, which are sorted by name, with measured ones.
    pub(crate) async fn measure_readings(
        &self,
        tags: &mut [v1::TagReading],
        until: Instant,
    ) -> Result<(), ApiError> {
        let mut calls = vec![];
        for batch in batches(tags, |reading| {
            quality(reading) != v1::Quality::BadQuarantined
        }) {
            calls.push(self.measure_batch(batch, until));
        }
        try_join_all(calls).await.map(drop)
    }

    async fn measure_batch(&self, mut pending: Batch<'_>, until: Instant) -> Result<(), ApiError> {
        loop {
            let outcome = self.call_owner(names(&pending), true, until).await;
            let is_last_attempt = Instant::now() + RETRY_INTERVAL + RESPONSE_MARGIN >= until;

            match outcome {
                Ok((owner, samples)) => {
                    for (reading, owned) in pending.iter_mut().zip(samples) {
                        self.store(reading, &owner, owned);
                    }
                    pending.retain(|reading| quality(reading) == v1::Quality::BadNotYetRead);
                    if pending.is_empty() || is_last_attempt {
                        return Ok(());
                    }
                }
                Err(error) if error.code == ErrorCode::NodeTooOld => return Err(error),
                Err(error) if is_last_attempt => {
                    let message = format!(
                        "{} was not measured in time: {}",
                        pending[0].tag, error.message
                    );
                    return Err(ApiError::new(ErrorCode::NodeUnreachable, message));
                }
                Err(_) => {}
            }

            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Replaces the samples that may be older than a write or a takeover with those of their
    /// owners.
    pub(crate) async fn refresh_from_owners(&self, tags: &mut [v1::TagReading]) {
        let until = Instant::now() + GET_TIMEOUT;
        let site = self.cluster.read(|machine| Arc::clone(machine.site()));
        let readbacks = find_readbacks(&site, tags);
        let mut calls = vec![];
        for batch in batches(tags, |reading| needs_owner(reading, &readbacks)) {
            calls.push(self.refresh_batch(batch, &readbacks, until));
        }
        join_all(calls).await;
    }

    /// Like [`Self::refresh_from_owners`], but also reads the devices in that time, except for
    /// restricted tags. Returns the measured tags.
    pub(crate) async fn refresh_from_devices(
        &self,
        site: &SiteSpec,
        tags: &mut [v1::TagReading],
    ) -> BTreeSet<String> {
        let mut fresh = Vec::new();
        for reading in tags.iter() {
            let is_open = TagPath::parse(&reading.tag).is_ok_and(|path| {
                site.tag(&path)
                    .is_some_and(|(_, spec)| !spec.measure_needs_operate)
            });
            if is_open
                && matches!(
                    quality(reading),
                    v1::Quality::Good | v1::Quality::BadNotYetRead
                )
            {
                fresh.push(v1::TagReading {
                    sample: Some(v1::Sample::default()),
                    ..reading.clone()
                });
            }
        }

        // After a failure, the tags that were not measured still have the empty sample.
        let _ = join(
            self.measure_readings(&mut fresh, Instant::now() + GET_TIMEOUT),
            self.refresh_from_owners(tags),
        )
        .await;

        let mut measured = BTreeSet::new();
        for reading in fresh {
            if !matches!(
                quality(&reading),
                v1::Quality::Unspecified | v1::Quality::BadNotYetRead | v1::Quality::BadTimeout
            ) && let Some(polled) = tags.iter_mut().find(|polled| polled.tag == reading.tag)
            {
                measured.insert(reading.tag.clone());
                *polled = reading;
            }
        }

        measured
    }

    async fn refresh_batch(&self, batch: Batch<'_>, readbacks: &Readbacks, until: Instant) {
        let mut outcome = self.call_owner(names(&batch), false, until).await;
        if matches!(&outcome, Err(error) if error.code == ErrorCode::NodeTooOld) {
            return;
        }

        // This node's replica may not know the current owner or the last setpoint yet.
        let mut may_lag = false;
        if outcome.is_err() {
            may_lag = self
                .cluster
                .read_barrier(Instant::now() + CATCH_UP_TIMEOUT)
                .await
                .is_err();
            if !may_lag && Instant::now() + CATCH_UP_TIMEOUT < until {
                outcome = self.call_owner(names(&batch), false, until).await;
            }
        }

        let (owner, samples) = outcome.unwrap_or_default();
        let mut samples = samples.into_iter();
        for reading in batch {
            let is_read = |owned: &v1::OwnedSample| {
                owned
                    .sample
                    .as_ref()
                    .is_some_and(|s| s.quality() != v1::Quality::BadNotYetRead)
            };

            if let Some(owned) = samples.next().filter(is_read) {
                self.store(reading, &owner, owned);
                if clock::now().saturating_since(time(reading))
                    > stale_after(Duration::from_millis(reading.poll_ms))
                {
                    mark_stale(reading, "");
                }
            } else if may_lag || self.may_precede_setpoint(reading, readbacks) {
                mark_stale(
                    reading,
                    "the sample may be older than the last setpoint, and the owner did not provide a newer one",
                );
            }
        }
    }

    /// Returns whether this node's replica has a setpoint for the tag, or verified by the tag, that
    /// may have been written after the sample.
    fn may_precede_setpoint(&self, reading: &v1::TagReading, readbacks: &Readbacks) -> bool {
        let Ok(path) = TagPath::parse(&reading.tag) else {
            return false;
        };

        readbacks
            .get(&path)
            .into_iter()
            .flatten()
            .chain([&path])
            .any(|written| {
                let last_step = self.cluster.read(|machine| {
                    machine
                        .command(&machine.setpoint(written)?.command_id)?
                        .steps
                        .last()
                        .copied()
                });
                last_step.is_some_and(|(state, at)| {
                    matches!(state, CommandState::Committed | CommandState::Dispatched)
                        || at > time(reading)
                })
            })
    }

    /// Reads tags of one segment at its owner. Returns the owner's name and one sample for each tag.
    async fn call_owner(
        &self,
        tags: Vec<String>,
        fresh: bool,
        until: Instant,
    ) -> Result<(String, Vec<v1::OwnedSample>), ApiError> {
        let request = v1::ReadOwnedRequest {
            tags,
            fresh,
            ..Default::default()
        };
        let (owner, response) = self.ask_owner(request, until).await?;
        Ok((owner, response.samples))
    }

    /// Makes one call to the owner of the request's tags, which are in one segment. Returns the
    /// owner's name with the response. The call ends early if the segment gets a new owner, because
    /// a frozen owner never responds.
    pub(crate) async fn ask_owner(
        &self,
        mut request: v1::ReadOwnedRequest,
        until: Instant,
    ) -> Result<(String, v1::ReadOwnedResponse), ApiError> {
        let segment = segment_of(&request.tags[0]).to_owned();
        let ownership = self.cluster.read(|machine| machine.ownership(&segment));
        let Some(owner) = ownership.owner else {
            return Err(ApiError::new(
                ErrorCode::NotOwner,
                format!("no node owns {segment}"),
            ));
        };

        let name = self.cluster.read(|machine| machine.node_name(owner));
        let time_left = until.saturating_duration_since(Instant::now());
        let wait = time_left.saturating_sub(RESPONSE_MARGIN).max(time_left / 2);
        request.wait_ms_max = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);

        let outcome = tokio::select! {
            biased;
            response = timeout_at(until, self.send_to_owner(owner, request)) => {
                response.unwrap_or_else(|_| Err(ApiError::new(ErrorCode::NodeUnreachable, "it does not respond")))
            }
            () = self.wait_for_new_epoch(&segment, ownership.epoch) => Err(ApiError::new(ErrorCode::NotOwner, "it has lost the segment")),
        };

        match outcome {
            Ok(response) => Ok((name, response)),
            Err(error) => Err(ApiError::new(
                error.code,
                format!("{name}, the owner of {segment}: {}", error.message),
            )),
        }
    }

    async fn send_to_owner(
        &self,
        owner: NodeId,
        request: v1::ReadOwnedRequest,
    ) -> Result<v1::ReadOwnedResponse, ApiError> {
        if self
            .cluster
            .identity()
            .is_some_and(|identity| identity.node_id == owner)
        {
            return self.serve_read_owned(&request).await;
        }

        let address = self.cluster.address_of(owner).unwrap_or_default();
        let mut peer = self
            .cluster
            .peer_for_clients(&address)
            .map_err(wire::cluster_error)?;

        match peer.read_owned(request).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) if status.code() == tonic::Code::Unimplemented => Err(ApiError::new(
                ErrorCode::NodeTooOld,
                "its version cannot measure on request",
            )),
            Err(status) => Err(status.into()),
        }
    }

    /// Serves `PeerService.ReadOwned`.
    pub async fn serve_read_owned(
        &self,
        request: &v1::ReadOwnedRequest,
    ) -> Result<v1::ReadOwnedResponse, ApiError> {
        if request.asks_for_trips {
            return Ok(self.serve_unrecorded_trips(&request.tags));
        }

        let site = self.cluster.read(|machine| Arc::clone(machine.site()));
        let until = Instant::now() + Duration::from_millis(request.wait_ms_max.into());
        if request.fresh {
            self.measure_inputs(&site, &request.tags, until).await?;
        }

        let wait_ms_max =
            u32::try_from(until.saturating_duration_since(Instant::now()).as_millis())
                .unwrap_or(u32::MAX);
        let request = v1::ReadOwnedRequest {
            wait_ms_max,
            ..request.clone()
        };
        read_owned(&site, &self.buses, &request)
            .await
            .map_err(|reason| ApiError::new(ErrorCode::NotOwner, reason))
    }

    /// Replaces the sample of a reading with that of its owner.
    fn store(&self, reading: &mut v1::TagReading, owner: &str, owned: v1::OwnedSample) {
        if let Some(setpoint) = &mut reading.setpoint
            && let Ok(path) = TagPath::parse(&reading.tag)
        {
            let sample = owned
                .sample
                .clone()
                .and_then(|sample| Sample::try_from(sample).ok());
            setpoint.lost = self.with_readings(|_, readings| {
                wire::setpoint_loss(readings, &path, setpoint.revision, sample.as_ref())
            });
        }

        owner.clone_into(&mut reading.owner);
        reading.sample = owned.sample;
        reading.why = owned.why;
    }

    async fn wait_for_new_epoch(&self, segment: &str, epoch: Epoch) {
        while self
            .cluster
            .read(|machine| machine.ownership(segment).epoch)
            == epoch
        {
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Groups the wanted readings by segment. Write-only tags, which have no sample, are left out.
fn batches(
    tags: &mut [v1::TagReading],
    is_wanted: impl Fn(&v1::TagReading) -> bool,
) -> Vec<Batch<'_>> {
    let mut batches: Vec<Batch<'_>> = vec![];
    for reading in tags
        .iter_mut()
        .filter(|reading| reading.sample.is_some() && is_wanted(reading))
    {
        match batches.last_mut() {
            Some(batch)
                if batch.len() < BATCH_TAGS_MAX
                    && segment_of(&batch[0].tag) == segment_of(&reading.tag) =>
            {
                batch.push(reading)
            }
            _ => batches.push(vec![reading]),
        }
    }
    batches
}

/// Finds the readback tags of the devices that these tags belong to.
fn find_readbacks(site: &SiteSpec, tags: &[v1::TagReading]) -> Readbacks {
    let devices: BTreeSet<&str> = tags
        .iter()
        .filter_map(|reading| reading.tag.split('/').nth(1))
        .collect();

    let mut readbacks = Readbacks::new();
    for (name, device) in devices
        .into_iter()
        .filter_map(|name| site.devices.get_key_value(name))
    {
        for (tag, spec) in &device.tags {
            if let Some(verify) = &spec.verify {
                let readback = TagPath::new(&device.segment, name, &verify.readback);
                readbacks.entry(readback).or_default().push(TagPath::new(
                    &device.segment,
                    name,
                    tag,
                ));
            }
        }
    }

    readbacks
}

/// Returns whether the owner may have a newer sample that `GetTags` must return.
fn needs_owner(reading: &v1::TagReading, readbacks: &Readbacks) -> bool {
    match quality(reading) {
        v1::Quality::BadNotOwned
        | v1::Quality::BadOwnerUnreachable
        | v1::Quality::BadQuarantined => false,
        v1::Quality::BadNotYetRead => !reading.on_request,
        _ => {
            reading.access() == wire::access(Access::ReadWrite)
                || readbacks.contains_key(reading.tag.as_str())
        }
    }
}

fn names(batch: &[&mut v1::TagReading]) -> Vec<String> {
    batch.iter().map(|reading| reading.tag.clone()).collect()
}

fn segment_of(tag: &str) -> &str {
    tag.split('/').next().unwrap_or_default()
}

fn quality(reading: &v1::TagReading) -> v1::Quality {
    reading
        .sample
        .as_ref()
        .map_or(v1::Quality::Unspecified, v1::Sample::quality)
}

fn time(reading: &v1::TagReading) -> Timestamp {
    Timestamp(
        reading
            .sample
            .as_ref()
            .map_or(0, |sample| sample.time_unix_ns),
    )
}

fn mark_stale(reading: &mut v1::TagReading, why: &str) {
    if let Some(sample) = reading
        .sample
        .as_mut()
        .filter(|sample| sample.quality() == v1::Quality::Good)
    {
        sample.set_quality(v1::Quality::UncertainStale);
        why.clone_into(&mut reading.why);
    }
}
