//! Selects, orders and paginates logbook entries. It works on copies of the state, and on a view of
//! the audit log.

use crate::audit::FILES_PER_REQUEST_MAX;
use crate::error::ApiError;
use crate::pagination::PageBudget;
use labkeeper_audit::file::Header;
use labkeeper_audit::{Part, View};
use labkeeper_machine::AuditEntry;
use labkeeper_machine::logbook::{Logbook, Note};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, TagPath};
use labkeeper_proto::v1;
use labkeeper_raft::codec::logbook::{content_to_wire, version_to_wire};
use prost::Message as _;
use std::cmp::Reverse;
use std::io;
use std::sync::Arc;

const NOTE: &str = "note";
pub(super) const COMMAND: &str = "command";
const ALARM: &str = "alarm";
const CHANGE: &str = "change";
/// The audit actions that can record a change of a limit or a parameter.
const ACTIONS_WITH_CHANGES: [&str; 3] = ["limit", "parameter", "setpoint"];
/// The audit actions whose reasons are listed. An `outcome` follows a command that failed, which
/// would otherwise read as a success.
const ACTIONS_WITH_REASONS: [&str; 9] = [
    "setpoint",
    "action",
    "outcome",
    "command",
    "ramp",
    "hold",
    "interlock",
    "control",
    ALARM,
];
/// The number of entries if the client sets no limit. They fill about three screens.
const LIMIT_DEFAULT: u32 = 100;
/// The maximum number of entries in a page. Typical entries then take 200 kB.
const LIMIT_MAX: u32 = 1_000;
/// The maximum number of subjects in a query. It covers the tags of a large table.
const SUBJECTS_MAX: usize = 100;
/// The maximum length of a search. It fits a sentence, and bounds the work for each note.
const SEARCH_BYTES_MAX: usize = 200;

/// The position of an entry in the list: its time, whether it is a note, and its number.
type Position = (i64, bool, u64);

/// Checks whether an audit entry is an accepted command or alarm operation for which the user gave
/// a reason, any change of a limit or a parameter, or an output that a trip has made safe.
fn is_listed(entry: &AuditEntry) -> bool {
    let has_reason =
        !entry.reason.is_empty() && ACTIONS_WITH_REASONS.contains(&entry.action.as_str());
    let is_trip = entry.forcing_interlock().is_some();
    entry.refused.is_none() && (has_reason || entry.is_change() || is_trip)
}

#[derive(Clone, Copy)]
enum Entry<'a> {
    Note(&'a Note),
    Reason(&'a AuditEntry),
}

impl Entry<'_> {
    fn kind(self) -> &'static str {
        match self {
            Self::Note(_) => NOTE,
            Self::Reason(entry) if entry.is_change() => CHANGE,
            Self::Reason(entry) if entry.action == ALARM => ALARM,
            Self::Reason(entry) if entry.forcing_interlock().is_some() => ALARM,
            Self::Reason(_) => COMMAND,
        }
    }

    fn position(self) -> Position {
        match self {
            Self::Note(note) => (note.at_ms(), true, note.number),
            Self::Reason(entry) => (entry.time.as_millis(), false, entry.number),
        }
    }

    /// Returns everything that a search covers, in lower case.
    fn searchable_text(self) -> String {
        let text = match self {
            Self::Note(note) => {
                let content = &note.current.content;
                format!(
                    "{}\n{}\n{}\n{}",
                    content.text,
                    note.author(),
                    note.current.author,
                    content.about.join("\n")
                )
            }
            Self::Reason(entry) => format!(
                "{}\n{}\n{}\n{}",
                entry.reason, entry.actor, entry.target, entry.detail
            ),
        };
        text.to_lowercase()
    }

    fn to_wire(self) -> v1::LogbookEntry {
        match self {
            Self::Note(note) => note_to_wire(note),
            Self::Reason(entry) => v1::LogbookEntry {
                kind: self.kind().to_owned(),
                number: entry.number,
                author: entry.actor.clone(),
                content: Some(v1::NoteContent {
                    text: entry.reason.clone(),
                    at_unix_ms: Some(entry.time.as_millis()),
                    about: vec![entry.target.clone()],
                    ..Default::default()
                }),
                detail: entry.detail.to_string(),
                action: entry.action.clone(),
                before: entry.before.clone(),
                after: entry
                    .forced_value()
                    .map_or_else(|| entry.after.clone(), |value| value.to_string()),
                interlock: entry
                    .forcing_interlock()
                    .map(|name| name.to_string())
                    .unwrap_or_default(),
                written_by: entry.actor.clone(),
                written_unix_ms: entry.time.as_millis(),
                ..Default::default()
            },
        }
    }
}

pub(super) fn note_to_wire(note: &Note) -> v1::LogbookEntry {
    v1::LogbookEntry {
        kind: NOTE.to_owned(),
        number: note.number,
        author: note.author().to_owned(),
        content: Some(content_to_wire(&note.current.content)),
        pinned: note.pinned,
        written_by: note.current.author.clone(),
        written_unix_ms: note.current.written_ms,
        earlier: note.earlier.iter().map(version_to_wire).collect(),
        ..Default::default()
    }
}

/// Checks whether a path belongs to a requested tag, device or segment, or is the device of a
/// requested tag. Device names are unique in a site, so a device's notes follow it into another
/// segment.
fn is_related(path: &str, requested: &str) -> bool {
    if !requested.contains('/') {
        return path.split('/').take(2).any(|name| name == requested);
    }

    path.contains('/')
        && path
            .split('/')
            .zip(requested.split('/'))
            .skip(1)
            .all(|(name, other)| name == other)
}

fn parse_position(token: &str) -> Option<Position> {
    let mut parts = token.split('_');
    Some((
        parts.next()?.parse().ok()?,
        parts.next()?.parse().ok()?,
        parts.next()?.parse().ok()?,
    ))
}

/// The audit entries for one page.
#[derive(Default)]
pub(super) struct Reasons {
    pub(super) entries: Vec<Arc<AuditEntry>>,
    /// The position before which the archive was not searched, if the search ended early.
    searched_from: Option<Position>,
}

/// A validated request.
pub(super) struct Query {
    request: v1::ListLogbookRequest,
    words: Vec<String>,
    /// The position of the last entry of the previous page.
    previous: Option<Position>,
}

impl Query {
    /// # Errors
    /// Fails if a field is malformed or exceeds its limit.
    pub(super) fn new(mut request: v1::ListLogbookRequest) -> Result<Self, ApiError> {
        let bad_request = |message: String| ApiError::new(ErrorCode::BadRequest, message);
        if request.search.len() > SEARCH_BYTES_MAX {
            return Err(bad_request(format!(
                "search: it has {} bytes, more than {SEARCH_BYTES_MAX}",
                request.search.len()
            )));
        }
        if request.about.len() > SUBJECTS_MAX {
            return Err(bad_request(format!(
                "about: it has {} names, more than {SUBJECTS_MAX}",
                request.about.len()
            )));
        }

        let is_path = |text: &str| {
            text.split('/').count() <= 3 && text.split('/').all(|name| Name::new(name).is_ok())
        };
        if let Some(bad) = request.about.iter().find(|subject| !is_path(subject)) {
            return Err(bad_request(format!(
                "about: \"{bad:.200}\" is not the name of a tag, a device or a segment"
            )));
        }

        if let Some(bad) = request
            .kinds
            .iter()
            .find(|kind| ![NOTE, COMMAND, ALARM, CHANGE].contains(&kind.as_str()))
        {
            return Err(bad_request(format!(
                "kinds: \"{bad:.200}\" is none of note, command, alarm and change"
            )));
        }

        request.kinds.sort_unstable();
        request.kinds.dedup();
        let previous = parse_position(&request.page_token);
        if previous.is_none() && !request.page_token.is_empty() {
            return Err(bad_request(
                "page_token: it is not the token of a previous page".to_owned(),
            ));
        }

        let words = request
            .search
            .to_lowercase()
            .split_whitespace()
            .map(str::to_owned)
            .collect();

        Ok(Self {
            request,
            words,
            previous,
        })
    }

    pub(super) const fn is_pinned_only(&self) -> bool {
        self.request.pinned
    }

    pub(super) fn is_notes_only(&self) -> bool {
        self.request.pinned || self.request.number != 0 || self.request.kinds == [NOTE]
    }

    /// Extends the query to the former names of its tags, so that a renamed tag keeps its notes.
    pub(super) fn add_former_names(&mut self, site: &SiteSpec) {
        let tags = self
            .request
            .about
            .iter()
            .filter_map(|subject| site.tag(&TagPath::parse(subject).ok()?));
        let former: Vec<String> = tags
            .flat_map(|(_, tag)| &tag.was)
            .map(|former| former.tag.to_string())
            .collect();
        self.request.about.extend(former);
    }

    fn matches(&self, entry: Entry<'_>) -> bool {
        let request = &self.request;
        let position = entry.position();
        let (end_ms, written_ms, about) = match entry {
            Entry::Note(note) => (
                note.end_ms(),
                note.current.written_ms,
                note.current.content.about.as_slice(),
            ),
            Entry::Reason(reason) => (position.0, position.0, std::slice::from_ref(&reason.target)),
        };

        let is_about = || {
            request.about.is_empty()
                || (request.general && about.is_empty())
                || about.iter().any(|path| {
                    request
                        .about
                        .iter()
                        .any(|requested| is_related(path, requested))
                })
        };
        let has_words = || {
            let text = entry.searchable_text();
            self.words.iter().all(|word| text.contains(word.as_str()))
        };

        self.previous.is_none_or(|previous| position < previous)
            && (request.kinds.is_empty() || request.kinds.iter().any(|kind| kind == entry.kind()))
            && request.from_unix_ms.is_none_or(|from| end_ms >= from)
            && request.to_unix_ms.is_none_or(|to| position.0 < to)
            && request
                .written_after_unix_ms
                .is_none_or(|after| written_ms > after)
            && is_about()
            && (self.words.is_empty() || has_words())
    }

    fn limit(&self) -> u32 {
        if self.request.limit == 0 {
            LIMIT_DEFAULT
        } else {
            self.request.limit.min(LIMIT_MAX)
        }
    }

    fn may_match(&self, file: &Header) -> bool {
        let request = &self.request;
        let wants = |kind: &str| {
            request.kinds.is_empty() || request.kinds.iter().any(|wanted| wanted == kind)
        };
        let is_wanted = |action: &str| {
            let kind = if action == ALARM { ALARM } else { COMMAND };
            (ACTIONS_WITH_REASONS.contains(&action) && wants(kind))
                || (ACTIONS_WITH_CHANGES.contains(&action) && wants(CHANGE))
        };

        let mut with_reason = file.actions_with_reason.iter();
        let may_have_trip = wants(ALARM) && file.actions.iter().any(|action| action == "interlock");

        (may_have_trip || with_reason.any(|action| is_wanted(action)))
            && self
                .previous
                .is_none_or(|previous| (file.earliest_unix_ms, false, file.first) < previous)
            && request
                .from_unix_ms
                .is_none_or(|from| file.latest_unix_ms >= from)
            && request
                .to_unix_ms
                .is_none_or(|to| file.earliest_unix_ms < to)
            && request
                .written_after_unix_ms
                .is_none_or(|after| file.latest_unix_ms > after)
    }

    /// Searches the audit log from its latest time backwards, until the page is full or the request
    /// has read enough files.
    pub(super) fn find_reasons(
        &self,
        view: &View,
        is_visible: impl Fn(&AuditEntry) -> bool,
    ) -> io::Result<Reasons> {
        // All entries of a part are before this position.
        let end = |part: &Part| {
            (
                part.header().map_or(i64::MAX, |file| file.latest_unix_ms),
                false,
                part.last + 1,
            )
        };

        let mut parts: Vec<&Part> = view
            .parts
            .iter()
            .filter(|part| part.header().is_none_or(|file| self.may_match(file)))
            .collect();
        parts.sort_by_key(|part| Reverse(end(part)));

        let limit = self.limit() as usize;
        let mut entries: Vec<Arc<AuditEntry>> = Vec::new();
        let mut files = 0;
        for part in parts {
            files += usize::from(part.header().is_some());
            let is_full = entries
                .get(limit)
                .is_some_and(|entry| Entry::Reason(entry).position() >= end(part));
            let has_advanced = self.previous.is_none_or(|previous| end(part) < previous);
            if is_full || (files > FILES_PER_REQUEST_MAX && has_advanced) {
                return Ok(Reasons {
                    entries,
                    searched_from: Some(end(part)),
                });
            }

            let block = part.load()?;
            let matching = block.entries.iter().filter(|entry| {
                is_listed(entry) && self.matches(Entry::Reason(entry)) && is_visible(entry)
            });
            entries.extend(matching.cloned());
            entries.sort_by_key(|entry| Reverse(Entry::Reason(entry).position()));
            // One entry more than the page shows that another page follows.
            entries.truncate(limit + 1);
        }

        Ok(Reasons {
            entries,
            searched_from: None,
        })
    }

    /// Returns the entries of the requested page, newest first, and the token of the next page.
    pub(super) fn page(
        &self,
        logbook: &Logbook,
        reasons: &Reasons,
    ) -> (Vec<v1::LogbookEntry>, String) {
        let request = &self.request;
        let notes = logbook.notes().filter(|note| {
            (note.pinned || !request.pinned)
                && (request.number == 0 || request.number == note.number)
        });
        let all = notes
            .map(Entry::Note)
            .chain(reasons.entries.iter().map(|reason| Entry::Reason(reason)));
        let all = all.filter(|entry| {
            reasons
                .searched_from
                .is_none_or(|from| entry.position() >= from)
        });
        let mut matching: Vec<Entry<'_>> = all.filter(|entry| self.matches(*entry)).collect();
        // Most notes are written in the order of their times, so this stable sort merges a few long
        // runs.
        matching.sort_by_key(|entry| Reverse(entry.position()));

        let mut budget = PageBudget::new(self.limit());
        let page: Vec<_> = matching
            .iter()
            .map(|entry| entry.to_wire())
            .take_while(|entry| budget.try_add(entry.encoded_len()))
            .collect();
        let last = matching[..page.len()]
            .last()
            .filter(|_| page.len() < matching.len())
            .map(|entry| entry.position());

        (
            page,
            last.or(reasons.searched_from)
                .map_or_else(String::new, |(time, is_note, number)| {
                    format!("{time}_{is_note}_{number}")
                }),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::logbook::{NoteContent, NoteVersion};
    use labkeeper_model::CommandId;

    fn note(number: u64, span: (i64, Option<i64>), about: &[&str], text: &str) -> Note {
        let about = about.iter().map(|path| (*path).to_owned()).collect();
        let content = NoteContent {
            text: text.into(),
            at_ms: Some(span.0),
            end_ms: span.1,
            about,
            trend: String::new(),
        };
        let current = NoteVersion {
            content,
            author: "ann".into(),
            written_ms: 1_000 + i64::try_from(number).expect("a small number"),
        };
        Note {
            number,
            request_id: CommandId([0; 16]),
            earlier: vec![],
            current,
            pinned: number == 2,
            log_index: number,
        }
    }

    /// Returns the numbers of the matching notes, from pages of one entry.
    fn numbers(request: v1::ListLogbookRequest) -> Vec<u64> {
        let notes = vec![
            note(1, (30, None), &["cryo/chiller/flow"], "Refilled LN2"),
            note(2, (10, Some(40)), &["cryo/chiller"], "leak test"),
            note(3, (30, None), &[], "power cut in the \u{dc}bungsraum"),
            note(4, (20, None), &["hall/pump/speed"], "refilled oil"),
        ];
        let logbook = Logbook::restore(notes, 4);
        let mut request = v1::ListLogbookRequest {
            limit: 1,
            ..request
        };
        let mut found = vec![];
        loop {
            let (entries, token) = Query::new(request.clone())
                .expect("a valid query")
                .page(&logbook, &Reasons::default());
            found.extend(entries.iter().map(|entry| entry.number));
            if token.is_empty() {
                return found;
            }
            request.page_token = token;
        }
    }

    #[test]
    fn pages_list_each_note_once_by_the_time_of_its_event() {
        assert_eq!(numbers(v1::ListLogbookRequest::default()), [3, 1, 4, 2]);
    }

    #[test]
    fn subject_selects_the_notes_of_its_device_and_its_tags() {
        let about = |subject: &str, general| {
            numbers(v1::ListLogbookRequest {
                about: vec![subject.into()],
                general,
                ..Default::default()
            })
        };
        assert_eq!(about("cryo/chiller/flow", false), [1, 2]);
        assert_eq!(about("cryo/chiller/level", false), [2]);
        assert_eq!(about("cryo/chiller/level", true), [3, 2]);
        assert_eq!(about("moved/chiller", false), [1, 2]);
        assert_eq!(about("chiller", false), [1, 2]);
        assert_eq!(about("hall", false), [4]);
    }

    #[test]
    fn period_selects_overlapping_spans_and_last_visit_uses_the_time_of_writing() {
        assert_eq!(
            numbers(v1::ListLogbookRequest {
                from_unix_ms: Some(31),
                to_unix_ms: Some(35),
                ..Default::default()
            }),
            [2]
        );
        assert_eq!(
            numbers(v1::ListLogbookRequest {
                to_unix_ms: Some(30),
                ..Default::default()
            }),
            [4, 2]
        );
        assert_eq!(
            numbers(v1::ListLogbookRequest {
                written_after_unix_ms: Some(1_003),
                ..Default::default()
            }),
            [4]
        );
        assert_eq!(
            numbers(v1::ListLogbookRequest {
                pinned: true,
                ..Default::default()
            }),
            [2]
        );
    }

    #[test]
    fn search_needs_every_word_in_any_case() {
        let search = |words: &str| {
            numbers(v1::ListLogbookRequest {
                search: words.into(),
                ..Default::default()
            })
        };
        assert_eq!(search("REFILLED"), [1, 4]);
        assert_eq!(search("ann pump refilled"), [4]);
        assert_eq!(search("\u{fc}bung"), [3]);
    }

    #[test]
    fn pages_list_each_archived_reason_once_and_in_order_with_the_notes() {
        let (_dir, view) = crate::audit::tests::archived(0);
        let logbook = Logbook::restore(vec![note(1, (2, None), &[], "loose cable")], 1);
        let search = |words: &str, limit| {
            let mut request = v1::ListLogbookRequest {
                search: words.into(),
                limit,
                ..Default::default()
            };
            let mut found = vec![];
            loop {
                let query = Query::new(request.clone()).expect("a valid query");
                let (entries, token) = query.page(
                    &logbook,
                    &query
                        .find_reasons(&view, |entry| entry.number != 50)
                        .expect("reasons"),
                );
                found.extend(entries.iter().map(|entry| entry.number));
                if token.is_empty() {
                    return found;
                }
                request.page_token = token;
            }
        };
        for limit in [1, 7, 100] {
            assert_eq!(search("loose", limit), [5, 1]);
            assert_eq!(
                search("sweep", limit),
                (1..=100)
                    .rev()
                    .filter(|number| ![5, 50].contains(number))
                    .collect::<Vec<u64>>()
            );
        }
    }
}
