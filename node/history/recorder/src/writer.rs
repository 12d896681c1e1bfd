//! Writes the journal in rounds. Each round writes all pending records together, syncs them, and
//! only then makes them visible.

use crate::import::{ImportWriters, PendingImport};
use crate::input::{MONITOR_DELAY_MAX, PendingSamples, StreamBuffer};
use crate::journal::HistoryJournal;
use crate::overload::{LatestLosses, loss_records};
use crate::recorder::{Recorder, ReplicatedRecords};
use labkeeper_disk::Folder;
use labkeeper_history::StreamId;
use labkeeper_history::clock::{ClockStep, Lead, RecorderClock};
use labkeeper_history::files::day_of;
use labkeeper_history::gap::GapReason;
use labkeeper_history::head::{Head, RecordLocation, RecordOrder};
use labkeeper_history::record::{ChunkHeader, Loss, Record, RecordBody, SAMPLES_MAX, TagSample};
use labkeeper_history::spacing::{SampleSpacing, TagLoss};
use labkeeper_history::stored_value::StoredValue;
use labkeeper_model::{Epoch, Moment, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// The number of samples that are kept in memory (5 to 14 bytes each) and in the journal (about 5
/// bytes each). More are kept if segments are numerous or large.
const WEIGHT_MAX: usize = 4_000_000;
/// A chunk ends after this time, at midnight, or when it holds a sixteenth of the in-memory
/// capacity (`WEIGHT_MAX`). It is then flushed.
const CHUNK_MS_MAX: i64 = 600_000;
const CHUNK_SAMPLES_MAX: usize = WEIGHT_MAX / 16;
/// A chunk is not full until it has this many samples per tag. A file lists every tag in about 50
/// bytes, so the amount written would otherwise grow with the square of the tag count.
const CHUNK_SAMPLES_PER_TAG_MIN: usize = 60;
/// A pause of at least this length is recorded as a gap. It is two rounds, so the change of
/// recordings at a new configuration leaves none.
const PAUSE_MS_MIN: i64 = 2_000;
/// The usual interval between two rounds.
const ROUND_MS: i64 = 1_000;
/// The maximum time between two records of a stream. These records show other nodes that they have
/// missed nothing.
const SILENCE_MS_MAX: i64 = 10_000;

/// The record numbers that are skipped when a new writer continues a stream. This is more than a
/// day of failed writes can consume.
const NUMBERS_SKIPPED: u64 = 1 << 20;

/// The only writer of the journal and the head.
pub(crate) struct JournalWriter {
    recorder: Arc<Recorder>,
    journal: HistoryJournal,
    clock: RecorderClock,
    streams: BTreeMap<StreamId, LocalStream>,
    imports: ImportWriters,
}

/// The state of a stream that this process records.
struct LocalStream {
    next: u64,
    header: ChunkHeader,
    /// When the current recording of this stream started.
    opened: Moment,
    lead: Lead,
    /// The time that the records written so far cover.
    recorded_until_ms: i64,
    /// When the current chunk started. `None` means that the next record starts a chunk.
    chunk_start_ms: Option<i64>,
    chunk_samples: usize,
    /// The start time and the sample count of the data that could not be written.
    lost: Option<(i64, u64)>,
    /// The value that `lost` takes if the current round fails.
    lost_on_failure: Option<(i64, u64)>,
    /// A period without readings that has not been recorded yet.
    missed: Option<Loss>,
    spacing: SampleSpacing,
    /// The previous owner's epoch and next record when its losses were last checked.
    checked_previous: Option<(Epoch, u64)>,
}

/// What all local streams have in common in one round.
struct Round {
    at: Moment,
    /// The clock from before the synchronization. If the wall clock has jumped, this round's samples
    /// still get the old time, and the step is recorded after them.
    clock: RecorderClock,
    step: Option<ClockStep>,
    stall: Option<Range<Moment>>,
}

/// The times of a round on the clock of one stream.
struct StreamTime {
    clock: RecorderClock,
    /// The step to record after the round's samples.
    step: Option<ClockStep>,
    round_ms: i64,
    previous_round_ms: i64,
    /// The time that the stream's records cover so far.
    recorded_ms: i64,
}

impl StreamTime {
    /// Returns the time up to which the round covers a recording. `next_opened` is the start of the
    /// stream's next recording.
    fn covered_until_ms(
        &self,
        opened: Moment,
        next_opened: Option<Moment>,
        pending: &PendingSamples,
    ) -> i64 {
        let time_ms = |at: Moment| self.clock.time(at).as_millis();
        let mut until_ms = self.round_ms;

        if let Some(held_after) = pending.held_after {
            // A chunk's setpoints are a millisecond after its start, and the record must cover
            // them.
            let earliest_ms = self.recorded_ms.max(time_ms(opened)) + 1;
            until_ms = time_ms(held_after).max(earliest_ms);
        }

        // A hung disk delays this round. A stream that has ended meanwhile must not cover the time
        // of the takeover.
        if pending.has_ended {
            until_ms = until_ms.min(self.previous_round_ms + ROUND_MS);
        }

        // The next recording of the stream already has the samples since it was opened.
        if let Some(next_opened) = next_opened {
            until_ms = until_ms.min(time_ms(next_opened).max(self.recorded_ms));
        }

        // The buffer may hold samples that arrived after the round began. A record must not contain
        // samples later than its own time.
        let samples_ms = pending.samples.iter().map(|(_, at, _)| time_ms(*at));
        samples_ms.fold(until_ms, i64::max)
    }
}

/// Returns the part of a stall in which a stream has no readings.
fn stalled_period(
    stall: &Range<Moment>,
    opened: Moment,
    samples: &[(u32, Moment, StoredValue)],
) -> [Moment; 2] {
    let since = stall.start.max(opened);
    let next = samples
        .iter()
        .map(|(_, at, _)| *at)
        .filter(|at| *at > since)
        .min();
    [since, next.map_or(stall.end, |next| next.min(stall.end))]
}

/// The records that one round writes.
#[derive(Default)]
struct WriteBatch {
    bytes: Vec<u8>,
    records: Vec<(Record, u32, u32)>,
}

impl WriteBatch {
    fn add(&mut self, record: Record, write: impl FnOnce(&Record, &mut Vec<u8>)) {
        let offset = self.bytes.len();
        write(&record, &mut self.bytes);
        let to_u32 = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        self.records
            .push((record, to_u32(offset), to_u32(self.bytes.len() - offset)));
    }
}

impl JournalWriter {
    /// Opens the journal and replays it into the head.
    pub(crate) fn open(
        recorder: Arc<Recorder>,
        folder: Box<dyn Folder>,
        at: Moment,
        wall: Timestamp,
    ) -> io::Result<Self> {
        let journal = {
            let mut head = recorder.head.write();
            HistoryJournal::open(folder, recorder.files.clone(), |record, location| {
                let starts_chunk = matches!(record.body, RecordBody::Chunk(_));
                head.append(record, location);
                if starts_chunk {
                    evict_excess(&mut head);
                }
            })?
        };
        recorder.is_open.store(true, Ordering::Relaxed);

        Ok(Self {
            recorder,
            journal,
            clock: RecorderClock::new(at, wall),
            streams: BTreeMap::new(),
            imports: ImportWriters::default(),
        })
    }

    /// Writes all pending data. If the disk has no free space, the data is dropped, and the loss is
    /// recorded once writes succeed again.
    pub(crate) fn round(&mut self, at: Moment, wall: Timestamp, has_space: bool) {
        let mut write_batch = WriteBatch::default();
        self.write_local_streams(at, wall, &mut write_batch);
        let arrivals = std::mem::take(&mut *self.recorder.arrivals.lock());
        let replies = self.write_replicated(arrivals, &mut write_batch);
        let imports = std::mem::take(&mut *self.recorder.imports.lock());
        let import_replies = self.write_imports(imports, &mut write_batch);

        let is_idle = write_batch.records.is_empty();
        let is_stored = is_idle || (has_space && self.commit(write_batch, wall.as_millis()));
        if !is_idle {
            self.recorder
                .is_write_failing
                .store(!is_stored, Ordering::Relaxed);
        }

        for (arrival, is_in_order) in replies {
            // The sender may have stopped waiting.
            let _ = arrival.reply.send(is_stored && is_in_order);
        }
        for reply in import_replies {
            // The importer may have stopped waiting.
            let _ = reply.send(is_stored);
        }

        if !is_stored {
            self.streams
                .values_mut()
                .for_each(LocalStream::mark_write_failed);
            self.recorder
                .buffers
                .lock()
                .iter()
                .for_each(|buffer| buffer.mark_lost());
            self.imports.mark_write_failed();
        }
    }

    /// Returns the greatest possible age of the samples that the last round has left, because they
    /// have moved or wait for a monitor.
    pub(crate) fn unwritten_age(&self) -> Duration {
        let age = |buffer: &Arc<StreamBuffer>| {
            let held_for = if buffer.has_monitors.load(Ordering::Relaxed) {
                MONITOR_DELAY_MAX
            } else {
                Duration::ZERO
            };
            held_for + self.shift(&buffer.stream)
        };

        self.recorder
            .buffers
            .lock()
            .iter()
            .map(age)
            .max()
            .unwrap_or_default()
    }

    fn shift(&self, stream: &StreamId) -> Duration {
        self.streams
            .get(stream)
            .map_or(Duration::ZERO, |local| local.spacing.shift())
    }

    fn write_local_streams(&mut self, at: Moment, wall: Timestamp, write_batch: &mut WriteBatch) {
        let clock = self.clock;
        let step = self.clock.sync(at, wall);
        let stall = self.recorder.stall_detector.take();
        let round = Round {
            at,
            clock,
            step,
            stall,
        };

        let buffers: Vec<Arc<StreamBuffer>> = self.recorder.buffers.lock().clone();
        for buffer in &buffers {
            let next = buffers
                .iter()
                .find(|next| next.stream == buffer.stream && next.opened > buffer.opened);
            self.write_recording(buffer, next.map(|next| next.opened), &round, write_batch);
        }
    }

    /// Adds the records of one recording. `next_opened` is the start of its stream's next recording.
    fn write_recording(
        &mut self,
        buffer: &Arc<StreamBuffer>,
        next_opened: Option<Moment>,
        round: &Round,
        write_batch: &mut WriteBatch,
    ) {
        let time = self.stream_time(buffer, round);
        let is_continued = time.step.is_none() && next_opened.is_none();
        let pending = self.take_pending(buffer, round.at, is_continued);
        let until_ms = time.covered_until_ms(buffer.opened, next_opened, &pending);

        let local = self.take_stream(buffer, &time.clock);
        let local = self.streams.entry(buffer.stream.clone()).or_insert(local);
        local.check_previous_owner(&buffer.stream, &self.recorder, round.at);
        if pending.has_new_header {
            local.change_header(buffer.chunk_header());
        }
        if let Some(stall) = &round.stall {
            local.note_stall(
                stalled_period(stall, buffer.opened, &pending.samples),
                &time.clock,
            );
        }
        if local.opened != buffer.opened {
            local.continue_with_recording(buffer.opened, &time.clock);
        }

        // A sample that has moved beyond this round waits for the next one, unless its recording or
        // its clock ends here.
        let taken_until_ms = if pending.has_ended || time.step.is_some() {
            i64::MAX
        } else {
            until_ms
        };
        let is_last_round = pending.has_ended || next_opened.is_some();
        let losses = local.accept(
            pending,
            &time.clock,
            (round.at, until_ms),
            &self.recorder.losses,
        );
        let samples = local.spacing.take_samples(taken_until_ms);
        let until_ms = samples
            .iter()
            .map(|sample| sample.time_ms)
            .fold(until_ms, i64::max);

        // A gap starts at the last record, which in a quiet segment can be ten seconds old. A
        // recording that ends is known to have lasted until the previous round.
        let end_ms = is_last_round.then_some(time.previous_round_ms.min(until_ms));
        local.write(buffer, samples, losses, until_ms, end_ms, write_batch);
        if let Some(step) = time.step {
            local.write_clock_step(&buffer.stream, step, until_ms, write_batch);
        }
    }

    fn stream_time(&self, buffer: &StreamBuffer, round: &Round) -> StreamTime {
        let local = self.streams.get(&buffer.stream);
        let lead = local.map_or_else(|| *buffer.lead.lock(), |local| local.lead);
        let clock = round.clock.with_lead(lead);
        let previous_round_ms = clock.time(clock.synced_at()).as_millis();

        // A stream that starts together with a clock step, as after a correction of the site's
        // time, uses only the new time.
        let (clock, step) = if round.step.is_some() && local.is_none() {
            (self.clock.with_lead(lead), None)
        } else {
            (clock, round.step)
        };

        StreamTime {
            clock,
            step,
            round_ms: clock.time(round.at).as_millis(),
            previous_round_ms,
            recorded_ms: local.map_or(i64::MIN, |local| local.recorded_until_ms),
        }
    }

    /// Drains a buffer, and forgets it if its recording has ended. Samples may stay in it only if
    /// the next round continues the recording, on the same clock.
    fn take_pending(
        &self,
        buffer: &Arc<StreamBuffer>,
        at: Moment,
        is_continued: bool,
    ) -> PendingSamples {
        buffer.check_overdue(at);

        // Samples that have moved far cannot also wait for a monitor, because they must be written
        // within a second.
        let may_hold = is_continued && self.shift(&buffer.stream) <= MONITOR_DELAY_MAX;
        let pending = buffer.drain(buffer.hold_after(at).filter(|_| may_hold));

        if pending.has_ended {
            let mut buffers = self.recorder.buffers.lock();
            buffers.retain(|other| !Arc::ptr_eq(other, buffer));
        }
        pending
    }

    /// Removes and returns the state of a buffer's stream, or creates it.
    fn take_stream(&mut self, buffer: &StreamBuffer, clock: &RecorderClock) -> LocalStream {
        if let Some(local) = self.streams.remove(&buffer.stream) {
            return local;
        }

        // An earlier epoch never resumes, so its state can be dropped.
        self.streams
            .retain(|stream, _| stream.segment != buffer.stream.segment);
        self.open_stream(buffer, clock)
    }

    /// Creates the state of a stream that is new to this writer. An earlier writer may already have
    /// written to it.
    fn open_stream(&self, buffer: &StreamBuffer, clock: &RecorderClock) -> LocalStream {
        let existing = self
            .recorder
            .head
            .read()
            .expected()
            .get(&buffer.stream)
            .copied();
        let (next, start) = existing.map_or((0, buffer.opened), |next| {
            (next.saturating_add(NUMBERS_SKIPPED), clock.synced_at())
        });
        let header = buffer.chunk_header();

        LocalStream {
            next,
            header,
            opened: buffer.opened,
            lead: *buffer.lead.lock(),
            recorded_until_ms: clock.time(start).as_millis(),
            chunk_start_ms: None,
            chunk_samples: 0,
            lost: None,
            lost_on_failure: None,
            missed: None,
            spacing: SampleSpacing::default(),
            checked_previous: None,
        }
    }

    fn write_imports(
        &mut self,
        imports: Vec<PendingImport>,
        write_batch: &mut WriteBatch,
    ) -> Vec<oneshot::Sender<bool>> {
        let head = self.recorder.head.read();
        self.imports
            .resolve_conflicts(&head)
            .into_iter()
            .for_each(|record| write_batch.add(record, Record::write));

        let mut write = |PendingImport {
                             batch,
                             arrived_ms,
                             reply,
                         }| {
            let records = self.imports.append(batch, &head, arrived_ms);
            records
                .into_iter()
                .for_each(|record| write_batch.add(record, Record::write));
            reply
        };

        imports.into_iter().map(&mut write).collect()
    }

    /// Adds the replicated records that are in order. Returns each arrival with whether all of its
    /// records were valid and in order.
    fn write_replicated(
        &self,
        arrivals: Vec<ReplicatedRecords>,
        write_batch: &mut WriteBatch,
    ) -> Vec<(ReplicatedRecords, bool)> {
        let head = self.recorder.head.read();
        let mut next_in_batch: BTreeMap<StreamId, u64> = BTreeMap::new();

        let mut write = |arrival: ReplicatedRecords| {
            let mut rest = &arrival.records[..];
            let mut is_in_order = true;
            while !rest.is_empty() {
                let Ok((record, length)) = Record::read(rest) else {
                    is_in_order = false;
                    break;
                };
                let (bytes, after) = rest.split_at(length);
                rest = after;

                let expected = next_in_batch
                    .get(&record.stream)
                    .or_else(|| head.expected().get(&record.stream))
                    .copied();
                match RecordOrder::of(&record, expected) {
                    RecordOrder::Next => {
                        next_in_batch.insert(record.stream.clone(), record.number + 1);
                        write_batch.add(record, |_, buffer| buffer.extend_from_slice(bytes));
                    }
                    RecordOrder::Duplicate => {}
                    RecordOrder::OutOfOrder => is_in_order = false,
                }
            }

            (arrival, is_in_order)
        };

        arrivals.into_iter().map(&mut write).collect()
    }

    /// Writes a batch to the journal and then makes it visible in the head. Returns whether the
    /// write succeeded.
    fn commit(&mut self, write_batch: WriteBatch, now_ms: i64) -> bool {
        let (file, start) = match self.journal.append(&write_batch.bytes) {
            Ok(location) => location,
            Err(error) => {
                tracing::warn!(%error, "cannot write the history journal; samples are lost until writes succeed again");
                return false;
            }
        };

        let oldest = {
            let mut head = self.recorder.head.write();
            head.set_time(now_ms);
            for (record, offset, length) in write_batch.records {
                if !self.streams.contains_key(&record.stream) && head.detect_holes(&record) {
                    self.recorder.missing.report();
                }
                head.append(
                    record,
                    RecordLocation {
                        file,
                        offset: start + offset,
                        length,
                    },
                );
            }
            evict_excess(&mut head);
            head.oldest_file()
        };

        self.recorder.notify_changed();
        if let Err(error) = self.journal.remove_before(oldest) {
            tracing::warn!(%error, "cannot remove an old history journal file");
        }
        true
    }
}

fn evict_excess(head: &mut Head) {
    head.evict(head.min_weight_needed().max(WEIGHT_MAX));
}

/// Returns the loss for a pause between two recordings of a stream, if the pause is long enough.
fn pause_loss(from_ms: i64, to_ms: i64) -> Option<Loss> {
    (to_ms - from_ms >= PAUSE_MS_MIN).then_some(Loss {
        from_ms,
        to_ms,
        reason: GapReason::NoOwner,
        samples: 0,
        tag: None,
    })
}

/// Divides a round into records, each with the time up to which it completes the round. A consumer
/// that stops between two records resumes from that time.
fn split_by_time(mut samples: Vec<TagSample>, samples_max: usize) -> Vec<(Vec<TagSample>, i64)> {
    if samples.len() <= samples_max {
        return vec![(samples, i64::MAX)];
    }

    samples.sort_by_key(|sample| sample.time_ms);
    let mut parts = vec![];
    let mut rest = samples.as_slice();
    while !rest.is_empty() {
        let complete_ms = rest
            .get(samples_max)
            .map_or(i64::MAX, |next| next.time_ms - 1);
        let count = rest.partition_point(|sample| sample.time_ms <= complete_ms);
        let (part, later) = rest.split_at(if count == 0 { samples_max } else { count });
        let mut part = part.to_vec();
        part.sort_by_key(|sample| sample.tag);
        parts.push((part, complete_ms));
        rest = later;
    }

    parts
}

impl LocalStream {
    /// Announces the previous owner's last losses, for which it had no time to raise an alarm. Its
    /// records can arrive much later.
    fn check_previous_owner(&mut self, stream: &StreamId, recorder: &Recorder, now: Moment) {
        let head = recorder.head.read();
        let Some((_, chunk)) = head
            .chunks(&stream.segment)
            .and_then(|chunks| chunks.range(..(stream.epoch, 0)).next_back())
        else {
            return;
        };

        let end = (chunk.span.epoch, chunk.span.next);
        if self.checked_previous.replace(end) != Some(end) {
            recorder.losses.record_last_of(chunk, now);
        }
    }

    /// Makes the next record start a chunk with this header.
    fn change_header(&mut self, header: ChunkHeader) {
        self.spacing.renumber(&self.header, &header);
        self.header = header;
        self.chunk_start_ms = None;
    }

    /// Notes that no node controlled the segment during a stall.
    fn note_stall(&mut self, period: [Moment; 2], clock: &RecorderClock) {
        let [from_ms, to_ms] = period.map(|at| clock.time(at).as_millis());
        self.missed = (from_ms < to_ms).then_some(Loss {
            from_ms,
            to_ms,
            reason: GapReason::NoOwner,
            samples: 0,
            tag: None,
        });
    }

    /// Continues the stream with a new recording, and notes the pause before it.
    fn continue_with_recording(&mut self, opened: Moment, clock: &RecorderClock) {
        let pause = pause_loss(self.recorded_until_ms, clock.time(opened).as_millis());
        self.missed = pause.or(self.missed.take());
        self.opened = opened;
    }

    /// Gives the samples of a round their times. Returns the overloads of the round, and notes them
    /// in `latest`.
    fn accept(
        &mut self,
        pending: PendingSamples,
        clock: &RecorderClock,
        (now, until_ms): (Moment, i64),
        latest: &LatestLosses,
    ) -> Vec<Loss> {
        let PendingSamples {
            samples,
            dropped,
            mut dropped_tags,
            driver_losses,
            stopped_at,
            ..
        } = pending;

        let time_ms = |at: Moment| clock.time(at).as_millis();
        self.spacing
            .extend(samples.into_iter().map(|(tag, at, value)| TagSample {
                tag,
                time_ms: time_ms(at),
                value,
            }));

        for (tag, (period, samples)) in driver_losses {
            self.spacing.add_loss(
                tag,
                TagLoss {
                    from_ms: time_ms(period.start),
                    to_ms: time_ms(period.end),
                    samples,
                },
            );
        }
        if let Some(at) = stopped_at {
            self.spacing.discard_after(time_ms(at));
        }

        let tag_losses = self.spacing.take_losses();
        dropped_tags.extend(tag_losses.keys());
        latest.record(&self.header, &dropped_tags, now);
        let mut losses = loss_records(&self.header, &tag_losses);
        if dropped > 0 {
            let from_ms = self.recorded_until_ms.min(until_ms - 1);
            losses.push(Loss {
                from_ms,
                to_ms: until_ms,
                reason: GapReason::Overload,
                samples: dropped,
                tag: None,
            });
        }

        losses
    }

    /// Adds the records of a round. A round without news adds none, except an empty one up to
    /// `end_ms` if the recording ends.
    fn write(
        &mut self,
        buffer: &StreamBuffer,
        mut samples: Vec<TagSample>,
        losses: Vec<Loss>,
        mut until_ms: i64,
        end_ms: Option<i64>,
        write_batch: &mut WriteBatch,
    ) {
        if losses.iter().any(|loss| loss.tag.is_none()) {
            buffer.mark_lost();
        }

        let stream = &buffer.stream;
        let mut setpoints = buffer.setpoints.lock();
        self.lost_on_failure = None;
        let has_recent_record =
            self.chunk_start_ms.is_some() && until_ms - self.recorded_until_ms < SILENCE_MS_MAX;
        if samples.is_empty()
            && losses.is_empty()
            && self.missed.is_none()
            && !setpoints.is_due(until_ms)
            && has_recent_record
        {
            match end_ms {
                Some(end_ms) if end_ms > self.recorded_until_ms => until_ms = end_ms,
                _ => return,
            }
        }

        let (since_ms, lost) = self.lost.unwrap_or((self.recorded_until_ms, 0));
        let at_risk = losses
            .iter()
            .map(|loss| loss.samples)
            .fold(samples.len() as u64, u64::saturating_add);
        self.lost_on_failure = Some((since_ms, lost.saturating_add(at_risk)));

        let is_expired = |start_ms: i64| {
            until_ms - start_ms >= CHUNK_MS_MAX || day_of(until_ms) > day_of(self.recorded_until_ms)
        };
        let is_full = self.chunk_samples
            >= CHUNK_SAMPLES_MAX.max(CHUNK_SAMPLES_PER_TAG_MIN * self.header.tags.len())
            || self.chunk_start_ms.is_some_and(is_expired);
        let chunk_start_ms =
            (self.chunk_start_ms.is_none() || is_full).then_some(self.recorded_until_ms);
        if let Some(start_ms) = chunk_start_ms {
            self.add_record(
                stream,
                RecordBody::Chunk(self.header.clone()),
                start_ms,
                write_batch,
            );
            self.chunk_start_ms = Some(start_ms);
            self.chunk_samples = 0;
        }

        if let Some((from_ms, samples)) = self.lost.take() {
            let loss = Loss {
                from_ms,
                to_ms: self.recorded_until_ms,
                reason: GapReason::Disk,
                samples,
                tag: None,
            };
            self.add_record(
                stream,
                RecordBody::Loss(loss),
                self.recorded_until_ms,
                write_batch,
            );
        }
        if let Some(missed) = self.missed.take() {
            self.add_record(stream, RecordBody::Loss(missed), until_ms, write_batch);
        }

        for loss in losses {
            // A consumer can stop after this record, and then lacks the samples of this round.
            self.add_record(
                stream,
                RecordBody::Loss(loss),
                self.recorded_until_ms,
                write_batch,
            );
        }

        self.chunk_samples += samples.len();
        samples.splice(..0, setpoints.take_samples(chunk_start_ms, until_ms));
        for (part, complete_ms) in split_by_time(samples, SAMPLES_MAX) {
            self.add_record(
                stream,
                RecordBody::Samples(part),
                complete_ms.max(self.recorded_until_ms).min(until_ms),
                write_batch,
            );
        }
    }

    /// Records a step of the clock as a loss. The next record starts a chunk at the new time.
    fn write_clock_step(
        &mut self,
        stream: &StreamId,
        step: ClockStep,
        until_ms: i64,
        write_batch: &mut WriteBatch,
    ) {
        let from_ms = step.from.as_millis();
        let to_ms = step.to.as_millis();
        let loss = Loss {
            from_ms: from_ms.min(to_ms),
            to_ms: from_ms.max(to_ms),
            reason: GapReason::Clock,
            samples: 0,
            tag: None,
        };
        self.add_record(stream, RecordBody::Loss(loss), until_ms, write_batch);

        self.recorded_until_ms = to_ms;
        self.chunk_start_ms = None;
        self.spacing = SampleSpacing::default();
    }

    fn add_record(
        &mut self,
        stream: &StreamId,
        body: RecordBody,
        until_ms: i64,
        write_batch: &mut WriteBatch,
    ) {
        let record = Record {
            stream: stream.clone(),
            number: self.next,
            until_ms,
            body,
        };
        write_batch.add(record, Record::write);
        self.next += 1;
        self.recorded_until_ms = until_ms;
    }

    /// Handles a failed round. Its record numbers are not reused, because some of its records may
    /// be on disk.
    fn mark_write_failed(&mut self) {
        if let Some(lost) = self.lost_on_failure.take() {
            self.lost = Some(lost);
            self.chunk_start_ms = None;
        }
    }
}

#[cfg(test)]
#[path = "writer_tests.rs"]
mod tests;
