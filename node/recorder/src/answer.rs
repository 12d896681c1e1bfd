//! What is known of a tag, from memory and from files.

use crate::recorder::Recorder;
use labkeeper_history::answer::{Answer, Part, Present, answer, answer_of_setpoint};
use labkeeper_history::files::{FileName, Tier, day_of};
use labkeeper_history::gap::{Gap, Reason};
use labkeeper_history::head::Chunk;
use labkeeper_history::import::imported;
use labkeeper_history::rows::Rows;
use labkeeper_history::series::Series;
use labkeeper_history::span::{Span, layers};
use labkeeper_history::trend::{HOUR_MS, PART_MS};
use labkeeper_parquet::{Parts, Reader};
use std::cell::OnceCell;
use std::cmp::Reverse;
use std::io;
use std::sync::Arc;

/// There is more than was to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooMuch;

/// How an answer is to be.
#[derive(Clone, Copy, Debug)]
pub struct Detail {
    /// Most rows.
    pub rows_max: usize,
    /// By which intervals it will be summed up, in milliseconds; 0: not at all.
    pub interval_ms: i64,
}

/// Where some chunks are.
enum Source {
    Memory(Arc<Chunk>),
    File(Tier, FileName, Arc<Vec<Span>>),
}

/// What is wanted has become a part of something else meanwhile.
struct Gone;

fn rows<'p>(part: &'p Part<'_>) -> Vec<&'p Rows> {
    part.pieces.iter().map(|piece| piece.rows.as_ref()).collect()
}

/// Whether something was imported over something else, and one of both is there as sums: a sample that was corrected is in a sum that was not.
fn is_corrected([imported, recorded]: &[Vec<Part<'_>>; 2]) -> bool {
    let under: Vec<&Rows> = recorded.iter().flat_map(rows).collect();
    let over: Vec<Vec<&Rows>> = imported.iter().map(rows).collect();
    over.iter().enumerate().any(|(at, part)| {
        let others = over[at + 1..].iter().flatten().chain(&under);
        others.copied().any(|other| part.iter().any(|rows| rows.summed_up_ms() + other.summed_up_ms() > 0 && rows.meets(other)))
    })
}

impl Source {
    fn spans(&self) -> Vec<&Span> {
        match self {
            Self::Memory(chunk) => vec![&chunk.span],
            Self::File(_, _, spans) => spans.iter().collect(),
        }
    }

    /// Of equal copies that in the first source counts: what needs the least reading, and then the largest file.
    fn order(&self, interval_ms: i64) -> (u8, Reverse<usize>) {
        match self {
            Self::File(Tier::Hours, _, spans) => (if interval_ms >= HOUR_MS { 0 } else { 4 }, Reverse(spans.len())),
            // One that was made of several has sums, which must not meet samples of the same interval.
            Self::File(Tier::Samples, _, spans) if interval_ms >= PART_MS && spans.len() > 1 => (1, Reverse(spans.len())),
            // What was brought in is in no order of time: a file that has more of it leaves less to be put in order.
            Self::Memory(chunk) if chunk.span.is_imported() => (3, Reverse(1)),
            Self::Memory(_) => (2, Reverse(1)),
            Self::File(Tier::Samples, _, spans) => (3, Reverse(spans.len())),
        }
    }
}

/// What there is of a segment in a time.
#[derive(Default)]
pub(crate) struct Found {
    chunks: Vec<Arc<Chunk>>,
    /// Files, once for each of their layers.
    files: Vec<(Tier, FileName, Arc<Reader>, Vec<bool>)>,
}

impl Found {
    pub(crate) fn sweep(&self, are_sums_enough: bool) -> Sweep<'_> {
        let files = self.files.iter().map(|(tier, name, file, counted)| (*tier, name, file.parts(counted, are_sums_enough))).collect();
        Sweep { chunks: &self.chunks, files }
    }
}

/// The same, while it is asked about one tag after the other: each file is read once, however many there are.
pub(crate) struct Sweep<'f> {
    chunks: &'f [Arc<Chunk>],
    files: Vec<(Tier, &'f FileName, Parts<'f>)>,
}

impl<'f> Sweep<'f> {
    /// What it has of "device/tag"; `None` if that is more than the rows that are left.
    pub(crate) fn parts(&mut self, recorder: &Recorder, name: &str, from_ms: i64, to_ms: i64, left: &mut usize) -> Option<Vec<Part<'f>>> {
        let mut parts: Vec<Part<'_>> = self.chunks.iter().map(|chunk| Part::of(chunk, name)).collect();
        let mut damaged = vec![];
        for (number, (tier, file_name, file)) in self.files.iter_mut().enumerate() {
            match file.of(name, from_ms, to_ms) {
                Ok(part) => {
                    *left = left.checked_sub(part.pieces.iter().map(|piece| piece.rows.len()).sum())?;
                    parts.push(part);
                }
                Err(error) => match recorder.shelf(*tier).filter(|_| error.kind() == io::ErrorKind::InvalidData) {
                    Some(shelf) => {
                        shelf.set_aside(file_name, &error);
                        damaged.push(number);
                    }
                    None => tracing::warn!(%error, name, "{file_name} cannot be read; what is in it is missing"),
                },
            }
        }
        damaged.into_iter().rev().for_each(|number| drop(self.files.remove(number)));
        Some(parts)
    }
}

impl Recorder {
    /// What is known of a tag or its setpoint for `from <= time < to`, in milliseconds of UTC. Takes as long as reading and copying that much: not for
    /// a thread that others wait for.
    ///
    /// # Errors
    /// [`TooMuch`].
    pub fn answer(&self, series: &Series, from_ms: i64, to_ms: i64, present: &Present, detail: Detail) -> Result<Answer, TooMuch> {
        self.answers(std::slice::from_ref(series), from_ms, to_ms, present, detail, |answer| answer).map(|mut answers| answers.remove(0))
    }

    /// The same of several of one segment, best in the order of their names: whatever is read is read once. Of each answer, `keep` says what stays
    /// when the next is made.
    ///
    /// # Errors
    /// [`TooMuch`], if there is more of one of them.
    pub fn answers<T>(
        &self,
        series: &[Series],
        from_ms: i64,
        to_ms: i64,
        present: &Present,
        detail: Detail,
        mut keep: impl FnMut(Answer) -> T,
    ) -> Result<Vec<T>, TooMuch> {
        let Some(segment) = series.first().map(|series| series.tag.segment()) else { return Ok(vec![]) };
        let are_sums_enough = detail.interval_ms >= PART_MS;
        let quick = self.find_all(segment, from_ms, to_ms, detail.interval_ms);
        // Of hours, the samples are in other files, which are looked for if they are needed.
        let by_samples = OnceCell::new();
        let has_samples = detail.interval_ms < HOUR_MS;
        let all = || if has_samples { &quick } else { by_samples.get_or_init(|| self.find_all(segment, from_ms, to_ms, 0)) };
        let mut whole = None;
        let mut quick_sweeps = quick.each_ref().map(|found| found.sweep(are_sums_enough));
        let mut answers = Vec::with_capacity(series.len());
        for series in series {
            let name = series.name();
            let mut found = self.parts(&mut quick_sweeps, &name, (from_ms, to_ms), detail.rows_max)?;
            if are_sums_enough && is_corrected(&found) {
                let whole = whole.get_or_insert_with(|| all().each_ref().map(|found| found.sweep(false)));
                found = self.parts(whole, &name, (from_ms, to_ms), detail.rows_max)?;
            }
            let parts = found.into_iter().flatten().collect();
            let mut answer = if series.is_setpoint { answer_of_setpoint } else { answer }(parts, from_ms, to_ms, present);
            // What this node has lost itself comes from whichever other one has it.
            let is_mine =
                |gap: &&mut Gap| gap.reason == Reason::NotHere && gap.detail.strip_prefix("from ") == self.me.get().map(String::as_str);
            answer.gaps.iter_mut().filter(is_mine).for_each(|gap| gap.detail.clear());
            if answer.stretches.iter().map(|stretch| stretch.rows.len()).sum::<usize>() > detail.rows_max {
                return Err(TooMuch);
            }
            answers.push(keep(answer));
        }
        Ok(answers)
    }

    /// What was imported and what was recorded of "device/tag", if that is no more than so many rows.
    fn parts<'f>(
        &self,
        sweeps: &mut [Sweep<'f>; 2],
        name: &str,
        (from_ms, to_ms): (i64, i64),
        mut left: usize,
    ) -> Result<[Vec<Part<'f>>; 2], TooMuch> {
        let [imported, recorded] = sweeps;
        let mut parts = |sweep: &mut Sweep<'f>| sweep.parts(self, name, from_ms, to_ms, &mut left).ok_or(TooMuch);
        Ok([parts(imported)?, parts(recorded)?])
    }

    /// What was imported to a segment, and what was recorded, as it is read soonest.
    fn find_all(&self, segment: &str, from_ms: i64, to_ms: i64, interval_ms: i64) -> [Found; 2] {
        [imported(segment), segment.to_owned()].map(|kept_as| self.find(&kept_as, (from_ms, to_ms), interval_ms, &|_| true))
    }

    /// What there is of a segment in a time, each wanted chunk once.
    pub(crate) fn find(&self, segment: &str, time: (i64, i64), interval_ms: i64, is_wanted: &dyn Fn(&Span) -> bool) -> Found {
        loop {
            if let Ok(found) = self.try_to_find(segment, time, interval_ms, is_wanted) {
                return found;
            }
        }
    }

    fn try_to_find(
        &self,
        segment: &str,
        (from_ms, to_ms): (i64, i64),
        interval_ms: i64,
        is_wanted: &dyn Fn(&Span) -> bool,
    ) -> Result<Found, Gone> {
        let (mut sources, whole_since): (Vec<Source>, _) = {
            let head = self.head.read();
            let chunks = head.chunks(segment).into_iter().flat_map(|chunks| chunks.values().cloned());
            (chunks.map(Source::Memory).collect(), head.whole_since(segment))
        };
        if whole_since.is_none_or(|since| since > from_ms) {
            sources.extend(self.files_of(segment, from_ms, to_ms)?);
        }
        sources.sort_by_key(|source| source.order(interval_ms));
        let layers = layers(&sources.iter().map(Source::spans).collect::<Vec<_>>());
        let mut found = Found::default();
        for (source, mut layers) in sources.into_iter().zip(layers) {
            for counted in &mut layers {
                counted.iter_mut().zip(source.spans()).for_each(|(counts, span)| *counts &= is_wanted(span));
            }
            layers.retain(|counted| counted.contains(&true));
            if layers.is_empty() {
                continue;
            }
            match source {
                Source::Memory(chunk) => found.chunks.push(chunk),
                Source::File(tier, file, _) => match self.open(tier, &file) {
                    Ok(None) => return Err(Gone),
                    Ok(Some(reader)) => found.files.extend(layers.into_iter().map(|counted| (tier, file.clone(), reader.clone(), counted))),
                    Err(error) => tracing::warn!(%error, "{file} cannot be read; what is in it is missing"),
                },
            }
        }
        Ok(found)
    }

    /// Whether anything was ever recorded of it, as far as it is kept. Reads files until it is found.
    #[must_use]
    pub fn knows(&self, series: &Series) -> bool {
        let (segment, name) = (series.tag.segment(), series.name());
        let has = |file: Arc<Reader>| file.head().tags().any(|found| found.tag == name);
        let is_kept_as = |segment: &str| {
            let is_in_memory =
                self.head.read().chunks(segment).is_some_and(|chunks| chunks.values().any(|chunk| chunk.tag(&name).is_some()));
            let is_in_files = |tier| {
                let names = self.shelf(tier).map(|shelf| shelf.of(segment, i64::MIN, i64::MAX)).unwrap_or_default();
                names.into_iter().rev().any(|file| self.open(tier, &file).ok().flatten().is_some_and(has))
            };
            is_in_memory || is_in_files(Tier::Samples) || is_in_files(Tier::Hours)
        };
        is_kept_as(segment) || is_kept_as(&imported(segment))
    }

    /// The files with something of a time.
    fn files_of(&self, segment: &str, from_ms: i64, to_ms: i64) -> Result<Vec<Source>, Gone> {
        let mut found = vec![];
        for tier in [Tier::Samples, Tier::Hours] {
            let Some(shelf) = self.shelf(tier) else { continue };
            // A file may have a second of the day before.
            for name in shelf.of(segment, day_of(from_ms), day_of(to_ms).saturating_add(1)) {
                match shelf.spans(&name) {
                    Ok(spans) => found.push(Source::File(tier, name, spans.ok_or(Gone)?)),
                    Err(error) => tracing::warn!(%error, "{name} cannot be read; what is in it is missing"),
                }
            }
        }
        Ok(found)
    }

    fn open(&self, tier: Tier, name: &FileName) -> io::Result<Option<Arc<Reader>>> {
        self.shelf(tier).map_or(Ok(None), |shelf| shelf.read(name))
    }
}
