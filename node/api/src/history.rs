//! What was recorded, for whoever asks: tag after tag, each as soon as it is ready.
//!
//! An answer is made on a thread that may take its time, and of few at once, so that devices, commands and live values never wait for somebody's
//! question about a year.

mod lost;
mod pieces;

use crate::choice::Choice;
use crate::elsewhere::pass_on;
use crate::error::ApiError;
use crate::follow::{FOLLOWERS_MAX, Known, to_wire};
use crate::tags::Tags;
use futures::{StreamExt as _, stream};
use labkeeper_field::telemetry::history::positions;
use labkeeper_history::answer::{Answer, Present};
use labkeeper_history::series::{Series, has_setpoint};
use labkeeper_history::trend::{self, HOUR_MS};
use labkeeper_history::wire;
use labkeeper_host::clock;
use labkeeper_model::site::{DeviceSpec, FormerName, TagSpec};
use labkeeper_model::{ErrorCode, TagPath};
use labkeeper_proto::v1;
use labkeeper_recorder::{Asked, Detail, Former, Recorder, TooMuch};
use pieces::Source;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// Answers that are made at the same time: one of two cores' share of a small machine.
const AT_ONCE: usize = 2;
/// Questions under way; more are refused: a page asks for one, a screen of trends for twenty.
const QUESTIONS_MAX: usize = 64;
/// Most samples of one tag, and in all answers to one question: 170 MB, which nobody means.
const ROWS_MAX: usize = 10_000_000;
/// Tags that are told together, so that what a file says of itself is read once, while others wait for the thread. By hours a year of them makes 40 MB
/// and takes a second; summed up from samples, a week of so many takes a fifth of a second. Samples themselves are told tag by tag, as they are large.
const BY_HOURS_TOGETHER: usize = 100;
const BY_SAMPLES_TOGETHER: usize = 4;
/// How long an asker may take to take a message: 4 MB at 1 Mbit/s.
pub(crate) const TAKE_MAX: Duration = Duration::from_secs(35);

/// The service behind gRPC and HTTP.
#[derive(Clone)]
pub struct History {
    pub(crate) tags: Tags,
    pub(crate) recorder: Arc<Recorder>,
    questions: Arc<Semaphore>,
    pub(crate) threads: Arc<Semaphore>,
    pub(crate) followers: Arc<Semaphore>,
    sinks: Sinks,
}

/// How things are with the databases that this node sends the history to, by name.
pub type Sinks = Arc<Mutex<BTreeMap<String, v1::HistorySink>>>;

/// What a question comes to.
pub type Messages = mpsc::Receiver<Result<v1::QueryHistoryResponse, ApiError>>;

/// A question that makes sense.
pub(crate) struct Question {
    pub(crate) series: Vec<Series>,
    pub(crate) from_ms: i64,
    pub(crate) to_ms: i64,
    points_max: u32,
    /// How far this node was, if that is to be told.
    known: Option<Known>,
}

impl Question {
    /// By which intervals it is answered, in milliseconds; 0: by samples.
    pub(crate) fn interval_ms(&self) -> i64 {
        if self.points_max > 0 { trend::interval_ms(self.to_ms.saturating_sub(self.from_ms), self.points_max) } else { 0 }
    }

    /// Until when a segment is answered about: whoever follows it is told what comes after that.
    fn to_ms(&self, segment: &str) -> i64 {
        let until_ms = self.known.iter().flatten().filter(|(stream, _)| stream.segment == segment).map(|(_, (_, until_ms))| *until_ms);
        until_ms.max().map_or(self.to_ms, |until_ms| self.to_ms.min(until_ms.saturating_add(1)))
    }
}

impl History {
    /// The service over a node's recorder.
    #[must_use]
    pub fn new(tags: Tags, recorder: Arc<Recorder>) -> Self {
        Self {
            tags,
            recorder,
            questions: Arc::new(Semaphore::new(QUESTIONS_MAX)),
            threads: Arc::new(Semaphore::new(AT_ONCE)),
            followers: Arc::new(Semaphore::new(FOLLOWERS_MAX)),
            sinks: Sinks::default(),
        }
    }

    /// The recorder.
    #[must_use]
    pub fn recorder(&self) -> &Arc<Recorder> {
        &self.recorder
    }

    /// Where whoever sends the history on says how things are.
    #[must_use]
    pub fn sinks(&self) -> &Sinks {
        &self.sinks
    }

    /// Begins to answer. It ends when the messages are dropped.
    ///
    /// # Errors
    /// A malformed glob, a time that ends before it begins, a tag that was never there, too many questions at once.
    pub async fn query(&self, request: &v1::QueryHistoryRequest) -> Result<Messages, ApiError> {
        let question = self.understand(request, false).await?;
        let place = self.place()?;
        if !request.passed_on
            && let Some(mut other) = self.elsewhere(&question).await
            && let Ok(told) = other.query_history(v1::QueryHistoryRequest { passed_on: true, ..request.clone() }).await
        {
            return Ok(pass_on(told.into_inner(), place));
        }
        let (out, messages) = mpsc::channel(1);
        let history = self.clone();
        tokio::spawn(async move {
            history.answer(question, out).await;
            drop(place);
        });
        Ok(messages)
    }

    /// A place among those who ask.
    pub(crate) fn place(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let busy = |_| ApiError::new(ErrorCode::Overloaded, format!("{QUESTIONS_MAX} questions about the past are being answered"));
        self.questions.clone().try_acquire_owned().map_err(busy)
    }

    /// Makes sense of a question. `with_lost`: globs stand for tags, too, that the site does not declare.
    pub(crate) async fn understand(&self, request: &v1::QueryHistoryRequest, with_lost: bool) -> Result<Question, ApiError> {
        let now_ms = clock::now().as_millis();
        let to_ms = if request.to_unix_ms == 0 { now_ms } else { request.to_unix_ms };
        if request.from_unix_ms >= to_ms {
            let what = format!("from_unix_ms: {} is not before the end, {to_ms}", request.from_unix_ms);
            return Err(ApiError::new(ErrorCode::BadRequest, what));
        }
        let mut series = self.chosen(&request.selectors).await?;
        // Whoever goes on with what is to come has declared tags in mind.
        if with_lost || (!request.positions && self.named_in_vain(&request.selectors, &series).is_some()) {
            series.extend(self.lost(&request.selectors, request.from_unix_ms).await?);
            series.sort();
            series.dedup();
        }
        let known = request.positions.then(|| self.recorder.everything());
        Ok(Question { series, from_ms: request.from_unix_ms, to_ms, points_max: request.points_max, known })
    }

    /// What some globs stand for, in the order of names. Setpoints are there only where a glob asks for them.
    async fn chosen(&self, texts: &[String]) -> Result<Vec<Series>, ApiError> {
        let choice = Choice::parse(texts)?;
        let declared = self.tags.cluster.read(|machine| machine.site().clone());
        let series_of = |(path, _, tag): (TagPath, &DeviceSpec, &TagSpec)| {
            let read = tag.access.is_readable().then(|| Series::read(path.clone()));
            read.into_iter().chain(has_setpoint(tag).then(|| Series::commanded(path)))
        };
        let mut chosen: Vec<Series> = declared.tags().flat_map(series_of).filter(|series| choice.has(series)).collect();
        // One that the site has lost may have a past all the same.
        let is_lost = |series: &Series| declared.tag(&series.tag).is_none_or(|(_, tag)| series.is_setpoint && !has_setpoint(tag));
        for literal in texts.iter().filter_map(|text| Series::parse(text).ok()).filter(is_lost) {
            let (recorder, asked) = (self.recorder.clone(), literal.clone());
            if !spawn_blocking(move || recorder.knows(&asked)).await.unwrap_or(false) {
                let what = if declared.tag(&literal.tag).is_some() { "takes no setpoints" } else { "is not a tag of this site" };
                return Err(ApiError::new(ErrorCode::UnknownTag, format!("{} {what}, and nothing was recorded", literal.tag)));
            }
            chosen.push(literal);
        }
        chosen.sort();
        chosen.dedup();
        Ok(chosen)
    }

    /// Tells one after the other, and makes the next ones meanwhile.
    async fn answer(&self, question: Question, out: mpsc::Sender<Result<v1::QueryHistoryResponse, ApiError>>) {
        let (together, at_once) = match question.interval_ms() {
            0 => (1, 1),
            HOUR_MS.. => (BY_HOURS_TOGETHER, AT_ONCE),
            _ => (BY_SAMPLES_TOGETHER, AT_ONCE),
        };
        // They are ordered, so those of a segment follow one another.
        let of_segments = question.series.chunk_by(|a, b| a.tag.segment() == b.tag.segment());
        let parts: Vec<Vec<Series>> = of_segments.flat_map(|of_segment| of_segment.chunks(together)).map(<[Series]>::to_vec).collect();
        if let Some(known) = &question.known {
            let message = v1::QueryHistoryResponse { positions: to_wire(known), ..Default::default() };
            if out.send(Ok(message)).await.is_err() {
                return;
            }
        }
        let (question, told) = (Arc::new(question), Arc::new(AtomicUsize::new(0)));
        let made = parts.into_iter().map(|series| {
            let (history, question, told) = (self.clone(), question.clone(), told.clone());
            // A task of its own: one that waited for a thread while its asker reads would get it, and not use it.
            AbortOnDropHandle::new(tokio::spawn(async move { history.messages(&series, &question, &told).await }))
        });
        let mut made = stream::iter(made).buffered(at_once);
        while let Some(messages) = made.next().await {
            let messages = match messages.map_err(impossible).flatten() {
                Ok(messages) => messages,
                Err(error) => {
                    let _ = out.send(Err(error)).await;
                    return;
                }
            };
            for message in messages {
                // Whoever does not read keeps nobody else waiting, and not for ever.
                let message = v1::QueryHistoryResponse { tags: vec![message], ..Default::default() };
                let sent = timeout(TAKE_MAX, out.send(Ok(message))).await;
                if !matches!(sent, Ok(Ok(()))) {
                    return;
                }
            }
        }
    }

    /// What there is of some tags of one segment, made on a thread of its own. `told`: how many samples were in the answers before.
    async fn messages(&self, series: &[Series], question: &Question, told: &AtomicUsize) -> Result<Vec<v1::TagHistory>, ApiError> {
        let Some(segment) = series.first().map(|series| series.tag.segment()) else { return Ok(vec![]) };
        let thread = self.threads.clone().acquire_owned().await.map_err(impossible)?;
        let (present, recorder) = (Arc::new(self.present(segment)), self.recorder.clone());
        let asked: Arc<[Asked]> = series.iter().map(|series| self.asked(series.clone())).collect();
        let (from_ms, to_ms, points_max) = (question.from_ms, question.to_ms(segment), question.points_max);
        let detail = Detail { rows_max: ROWS_MAX.saturating_sub(told.load(Ordering::Relaxed)), interval_ms: question.interval_ms() };
        let messages = move |asked: &Asked, answer: &Answer| wire::messages(&asked.series.to_string(), answer, from_ms, to_ms, points_max);
        let (all, of_now) = (asked.clone(), present.clone());
        let made = spawn_blocking(move || {
            let _thread = thread;
            let mut rows = 0;
            let messages = recorder.recall(&all, (from_ms, to_ms), &of_now, detail, |asked, answer| {
                rows += answer.stretches.iter().map(|stretch| stretch.rows.len()).sum::<usize>();
                messages(asked, &answer)
            })?;
            Ok((rows, messages))
        });
        let (rows, made) = match made.await.map_err(impossible)? {
            Ok(made) => made,
            Err(TooMuch) if detail.interval_ms == 0 => return Err(too_much()),
            Err(TooMuch) => {
                let (source, mut made) = (Source { recorder: self.recorder.clone(), threads: self.threads.clone() }, vec![]);
                for asked in &*asked {
                    made.push(messages(asked, &source.in_pieces(asked, (from_ms, to_ms), &present, detail).await?));
                }
                (0, made)
            }
        };
        if points_max == 0 {
            told.fetch_add(rows, Ordering::Relaxed);
        }
        Ok(made.into_iter().flatten().collect())
    }

    /// It, with the names that it had.
    pub(crate) fn asked(&self, series: Series) -> Asked {
        let site = self.tags.cluster.read(|machine| machine.site().clone());
        let Some((_, declared)) = site.tag(&series.tag) else {
            return Asked { series, unit: String::new(), kind: String::new(), was: vec![] };
        };
        let former = |former: &FormerName| Former {
            series: Series { tag: former.tag.clone(), ..series },
            factor: former.factor,
            present: Arc::new(self.present(former.tag.segment())),
        };
        let was = declared.was.iter().map(former).collect();
        Asked { unit: declared.unit.clone(), kind: declared.value_type.to_string(), was, series }
    }

    /// How things are with a segment, as far as this node knows.
    pub(crate) fn present(&self, segment: &str) -> Present {
        let mine = self.recorder.positions();
        let (ownership, owner, nodes) = self.tags.cluster.read(|machine| {
            let ownership = machine.ownership(segment);
            let nodes: Vec<_> = machine.nodes().keys().map(|id| (*id, machine.node_name(*id))).collect();
            (ownership, ownership.owner.map(|id| machine.node_name(id)).unwrap_or_default(), nodes)
        });
        let mut elsewhere = BTreeMap::new();
        for (id, name) in nodes {
            let Some(state) = self.tags.peers.state(id) else { continue };
            let more = positions(&state.history)
                .into_iter()
                .filter(|(stream, next)| stream.segment == segment && mine.get(stream).is_none_or(|mine| mine < next));
            elsewhere.extend(more.map(|(stream, _)| (stream.epoch, name.clone())));
        }
        Present { now_ms: clock::now().as_millis(), epoch: ownership.epoch, owner, elsewhere, may_come: !self.recorder.is_complete() }
    }
}

fn too_much() -> ApiError {
    let what = format!(
        "these are more than {ROWS_MAX} samples; ask for a shorter time, for fewer tags, or for points, by which they are summed up"
    );
    ApiError::new(ErrorCode::TooLarge, what)
}

pub(crate) fn impossible(error: impl Display) -> ApiError {
    ApiError::new(ErrorCode::Internal, format!("the answer cannot be made: {error}"))
}
