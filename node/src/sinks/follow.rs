//! What all sinks do: ask what the target lacks, and bring it there.
//!
//! ```text
//!   how far is it? (the target knows) ─► what it lacks, from memory or from files ─► the target, with how far it is then
//! ```

use super::Sink;
use crate::errors::in_words;
use labkeeper_history::series::Series;
use labkeeper_history::sources::Positions;
use labkeeper_host::clock;
use labkeeper_model::Selector;
use labkeeper_recorder::{Portion, Recorder, Sample};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How often it is looked whether there is more, if nobody says so.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// Where the history is sent.
pub(super) trait Target: Send {
    /// How far it is: the next record of each stream.
    fn positions(&self) -> Positions;

    /// Brings portions there. `false`: it was not where they begin, since another node has written.
    fn take(&mut self, portions: Vec<Portion>) -> impl Future<Output = Result<bool, String>> + Send;
}

/// Sends for as long as the connection lasts.
///
/// # Errors
/// Why it has ended, in words.
pub(super) async fn follow(sink: &Sink, mut target: impl Target) -> Result<(), String> {
    let mut grown = sink.recorder.grown();
    loop {
        grown.mark_unchanged();
        let (recorder, from) = (sink.recorder.clone(), target.positions());
        let portions = spawn_blocking(move || recorder.follow(&from)).await.map_err(in_words)?.map_err(in_words)?;
        if portions.is_empty() {
            sink.say(match sink.recorder.awaited(&target.positions()) {
                Some(segment) => Err(format!("it waits for samples of {segment} that this node has yet to fetch from another")),
                None => Ok(clock::now().as_millis()),
            });
            // Whether there is more or time is up, it is looked again.
            let _ = timeout(LOOK_EVERY, grown.changed()).await;
            continue;
        }
        // Of every segment that was recorded there is everything until then.
        let until_ms = portions.iter().filter(|portion| !portion.is_imported()).map(|portion| portion.until_ms).min();
        if target.take(portions).await?
            && let Some(until_ms) = until_ms
        {
            sink.say(Ok(until_ms));
        }
    }
}

/// Reads what a sink wants of the history. Waits for disks.
pub(super) struct Reader {
    recorder: Arc<Recorder>,
    selectors: Vec<Selector>,
}

impl Reader {
    pub(super) fn new(sink: &Sink) -> Self {
        let selectors = sink.spec.tags.iter().filter_map(|glob| Selector::parse(glob).ok()).collect();
        Self { recorder: sink.recorder.clone(), selectors }
    }

    /// Gives the samples of one tag after the other.
    ///
    /// # Errors
    /// As [`Recorder::read`].
    pub(super) fn read(&self, portion: &Portion, mut take: impl FnMut(&str, Vec<Sample>) -> io::Result<()>) -> io::Result<()> {
        let is_wanted = |tag: &str| {
            // With a tag goes its setpoint.
            let is_named = |series: Series| self.selectors.iter().any(|selector| selector.matches(&series.tag));
            self.selectors.is_empty() || Series::parse(tag).is_ok_and(is_named)
        };
        self.recorder.read(portion, is_wanted, |whose, samples| take(whose.tag, samples))
    }
}
