//! The logbook: users' notes about a time or a span, and about tags or devices. It needs feature
//! level 3.
//!
//! An edit adds a version and keeps the earlier ones. Notes are never dropped automatically. An
//! alarm asks for an export at [`LOGBOOK_ALARM_BYTES`], and new text is refused at
//! [`LOGBOOK_BYTES_MAX`]. A correction of the site time does not change notes, because they are
//! records like the audit log.

mod store;

pub use store::{Logbook, Note, NoteContent, NoteVersion};

use crate::access::Identity;
use crate::audit::{AuditEvent, AuditLog};
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len, quoted};
use crate::{FeatureLevel, Machine, RequestOrigin};
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{
    CommandId, ErrorCode, LogIndex, Message, Name, Scope, SystemAlarm, TagPath, Timestamp, msg,
};

/// Maximum length of a note's text, and of its reference to a trend. It is about a page of text, or
/// a URL with ten long tags.
pub const NOTE_TEXT_BYTES_MAX: usize = 4 << 10;
/// Maximum number of tags and devices of a note. It covers all ten tags of a trend.
pub const NOTE_SUBJECTS_MAX: usize = 16;
/// Maximum number of versions of a note. The largest note then takes 1.2 MB, which fits one page of
/// a response.
pub const NOTE_VERSIONS_MAX: usize = 100;
/// The size at which an alarm asks for an export. It holds about 90,000 notes of one sentence.
pub const LOGBOOK_ALARM_BYTES: usize = 32 << 20;
/// The size above which new text is refused. The margin above the alarm lasts a year at 100 notes a
/// day.
pub const LOGBOOK_BYTES_MAX: usize = 48 << 20;
/// Maximum length of a subject, which is that of a tag path.
const SUBJECT_LEN_MAX: usize = crate::audit::TARGET_LEN_MAX;

/// A change to the logbook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogbookOp {
    /// Adds a note.
    Add {
        request_id: CommandId,
        content: NoteContent,
        pinned: bool,
    },
    /// Adds a version to a note, or changes its pin, or both.
    Edit {
        number: u64,
        content: Option<NoteContent>,
        /// The revision on which `content` is based; 0 skips the check.
        expected_revision: u32,
        pinned: Option<bool>,
    },
    /// Deletes the notes that ended before a time, are not pinned, and have not changed since the
    /// log entry `exported`.
    Prune { before_ms: i64, exported: LogIndex },
}

impl LogbookOp {
    /// Checks the limits that do not depend on the state. A node calls this before it proposes the
    /// operation.
    ///
    /// # Errors
    /// Returns `BadRequest` if the text is empty, a part is too long, or a time is out of range.
    pub fn check(&self) -> Result<(), Rejection> {
        let Some(content) = self.content() else {
            return Ok(());
        };
        if content.text.trim_ascii().is_empty() {
            return Err(bad_request(msg!(note_has_no_text)));
        }
        check_len("the note's text", &content.text, NOTE_TEXT_BYTES_MAX)?;
        check_len("the note's trend", &content.trend, NOTE_TEXT_BYTES_MAX)?;
        if content.about.len() > NOTE_SUBJECTS_MAX {
            return Err(bad_request(msg!(
                note_has_too_many_subjects,
                content.about.len(),
                NOTE_SUBJECTS_MAX
            )));
        }
        content.about.iter().try_for_each(|subject| {
            check_len("the name of a tag or device", subject, SUBJECT_LEN_MAX)
        })?;
        let valid_times = 0..=Timestamp(i64::MAX).as_millis();
        if content
            .at_ms
            .iter()
            .chain(&content.end_ms)
            .any(|time| !valid_times.contains(time))
        {
            return Err(bad_request(msg!(note_times_out_of_range)));
        }
        Ok(())
    }

    fn content(&self) -> Option<&NoteContent> {
        match self {
            Self::Add { content, .. } => Some(content),
            Self::Edit { content, .. } => content.as_ref(),
            Self::Prune { .. } => None,
        }
    }

    /// Returns the action, target and verb for the audit entry of a refusal.
    pub(crate) fn audit_fields(&self) -> (&'static str, String, &'static str) {
        match self {
            Self::Add { content, .. } => ("note", audit_target(content).to_owned(), "add a note"),
            Self::Edit { number, .. } => ("note", format!("note {number}"), "edit"),
            Self::Prune { .. } => ("note", "logbook".to_owned(), "prune"),
        }
    }
}

fn bad_request(message: Message) -> Rejection {
    Rejection::new(ErrorCode::BadRequest, message)
}

/// Returns the note's first subject, so that the operators of that device can read the audit entry.
fn audit_target(content: &NoteContent) -> &str {
    content.about.first().map_or("logbook", String::as_str)
}

/// Returns the device's name in `device`, `segment/device` or `segment/device/tag`.
fn device_name(subject: &str) -> &str {
    subject.split('/').nth(1).unwrap_or(subject)
}

/// The fields of [`LogbookOp::Edit`].
struct NoteEdit {
    number: u64,
    content: Option<NoteContent>,
    expected_revision: u32,
    pinned: Option<bool>,
}

impl Logbook {
    /// A note needs the same permission as a comment on an alarm, on every device that it names
    /// before and after the change.
    pub(crate) fn authorize(&self, caller: &Identity<'_>, op: &LogbookOp) -> Result<(), Rejection> {
        let stored = match op {
            LogbookOp::Add { .. } => None,
            LogbookOp::Edit { number, .. } => self.note(*number),
            LogbookOp::Prune { .. } => {
                return caller.require(Permission::Configure, &AccessTarget::Site);
            }
        };
        let is_general_note_of_other = stored.is_some_and(|note| {
            note.current.content.about.is_empty() && note.author() != caller.name
        });
        let place = if is_general_note_of_other {
            AccessTarget::Site
        } else {
            AccessTarget::Anywhere
        };
        caller.require(Permission::Acknowledge, &place)?;
        let contents = op
            .content()
            .into_iter()
            .chain(stored.map(|note| &note.current.content));
        contents
            .flat_map(|content| &content.about)
            .try_for_each(|subject| {
                let target = Name::new(device_name(subject)).map_or(AccessTarget::Site, |name| {
                    AccessTarget::Scope(Scope::Device(name))
                });
                caller.require(Permission::Acknowledge, &target)
            })
    }

    fn add_note(
        &mut self,
        context: &Context,
        request_id: CommandId,
        content: NoteContent,
        pinned: bool,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        let current = self.new_note_version(context, content, None, actor)?;
        // The number saturates after 2^64 notes, which no site can write.
        let number = self.last_number().saturating_add(1);
        let note = Note {
            number,
            request_id,
            earlier: Vec::new(),
            current,
            pinned,
            log_index: context.applied,
        };
        self.store_note(
            context,
            note,
            if pinned {
                msg!(note_added_and_pinned)
            } else {
                msg!(note_added)
            },
            "",
            actor,
            audit,
        )
    }

    fn edit_note(
        &mut self,
        context: &Context,
        edit: NoteEdit,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        let NoteEdit {
            number,
            content,
            expected_revision,
            pinned,
        } = edit;
        let unknown = || Rejection::new(ErrorCode::UnknownNote, msg!(unknown_note, number));
        let mut note = self.note(number).ok_or_else(unknown)?.clone();
        let before = note.current.content.text.clone();
        let mut changes = Vec::new();
        if let Some(content) = content {
            if expected_revision != 0
                && usize::try_from(expected_revision).ok() != Some(note.revision())
            {
                let message = msg!(note_conflict, note.current.author, note.revision(), number);
                return Err(Rejection::new(ErrorCode::NoteConflict, message));
            }
            if content != note.current.content {
                if note.revision() >= NOTE_VERSIONS_MAX {
                    return Err(bad_request(msg!(
                        note_has_too_many_versions,
                        number,
                        NOTE_VERSIONS_MAX
                    )));
                }
                let version =
                    self.new_note_version(context, content, Some(&note.current.content), actor)?;
                let replaced = std::mem::replace(&mut note.current, version);
                note.earlier.push(replaced);
                changes.push(msg!(note_edited));
            }
        }
        if let Some(pinned) = pinned.filter(|pinned| *pinned != note.pinned) {
            note.pinned = pinned;
            changes.push(if pinned {
                msg!(note_pinned)
            } else {
                msg!(note_unpinned)
            });
        }
        if changes.is_empty() {
            return Ok(());
        }
        note.log_index = context.applied;
        self.store_note(
            context,
            note,
            Message::join(changes, msg!(and)),
            &before,
            actor,
            audit,
        )
    }

    /// Completes and validates the content of a new version.
    fn new_note_version(
        &self,
        context: &Context,
        content: NoteContent,
        previous: Option<&NoteContent>,
        actor: &str,
    ) -> Result<NoteVersion, Rejection> {
        let written_ms = context.time.as_millis();
        let at_ms = content
            .at_ms
            .or(previous.and_then(|previous| previous.at_ms))
            .unwrap_or(written_ms);
        if content.end_ms.is_some_and(|end_ms| end_ms < at_ms) {
            return Err(bad_request(msg!(note_span_ends_before_it_begins)));
        }
        let mut about: Vec<String> = Vec::new();
        for subject in &content.about {
            // A note stays editable after its device has been removed from the site.
            let is_unchanged = previous.is_some_and(|previous| previous.about.contains(subject));
            let path = if is_unchanged {
                subject.clone()
            } else {
                resolve_note_subject(&context.site, subject)?
            };
            if !about.contains(&path) {
                about.push(path);
            }
        }
        let version = NoteVersion {
            content: NoteContent {
                at_ms: Some(at_ms),
                about,
                ..content
            },
            author: actor.to_owned(),
            written_ms,
        };
        if self.bytes() + version.bytes() > LOGBOOK_BYTES_MAX {
            return Err(Rejection::new(ErrorCode::LogbookFull, msg!(logbook_full)));
        }
        Ok(version)
    }

    /// Stores a new or changed note, and writes its audit entry.
    fn store_note(
        &mut self,
        context: &Context,
        note: Note,
        change: Message,
        text_before: &str,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        let content = &note.current.content;
        if note.pinned && content.about.is_empty() {
            return Err(bad_request(msg!(pinned_note_must_name_tag_or_device)));
        }
        let detail = msg!(note_changed, note.number, change);
        audit.write_change(
            context,
            AuditEvent {
                actor,
                action: "note",
                target: audit_target(content),
                detail,
                reason: "",
            },
            text_before,
            &content.text,
        );
        self.insert(note);
        Ok(())
    }

    fn prune_notes(
        &mut self,
        context: &Context,
        before_ms: i64,
        exported: LogIndex,
        origin: &RequestOrigin,
        audit: &mut AuditLog,
    ) {
        let count_before = self.count();
        self.remove_where(|note| {
            !note.pinned && note.end_ms() < before_ms && note.log_index <= exported
        });
        let remaining = self.count();
        let detail = msg!(
            notes_pruned,
            count_before.saturating_sub(remaining),
            remaining
        );
        let event = AuditEvent {
            actor: &origin.actor,
            action: "note",
            target: "logbook",
            detail,
            reason: &origin.reason,
        };
        audit.write(context, event);
    }
}

impl Machine {
    /// Returns the logbook. Cloning it costs one reference count.
    pub const fn logbook(&self) -> &Logbook {
        &self.logbook
    }

    pub(crate) fn logbook_op(
        &mut self,
        op: LogbookOp,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", &origin.actor, ACTOR_LEN_MAX)?;
        check_len("the reason", &origin.reason, REASON_LEN_MAX)?;
        if self.feature_level < FeatureLevel::Three {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(logbook_needs_level_3),
            ));
        }
        op.check()?;
        let context = self.context();
        match op {
            LogbookOp::Add {
                request_id,
                content,
                pinned,
            } => self.logbook.add_note(
                &context,
                request_id,
                content,
                pinned,
                &origin.actor,
                &mut self.audit,
            )?,
            LogbookOp::Edit {
                number,
                content,
                expected_revision,
                pinned,
            } => {
                let edit = NoteEdit {
                    number,
                    content,
                    expected_revision,
                    pinned,
                };
                self.logbook
                    .edit_note(&context, edit, &origin.actor, &mut self.audit)?;
            }
            LogbookOp::Prune {
                before_ms,
                exported,
            } => self
                .logbook
                .prune_notes(&context, before_ms, exported, origin, &mut self.audit),
        }

        let alarm = SystemAlarm::LogbookFull.site_id();
        let text = msg!(logbook_almost_full);
        self.set_internal_alarm(
            &alarm,
            self.logbook.bytes() >= LOGBOOK_ALARM_BYTES,
            SystemAlarm::LogbookFull.priority(),
            text,
            effects,
        );
        Ok(Reply::Done)
    }
}

/// Returns the full path of a configured tag or device.
fn resolve_note_subject(site: &SiteSpec, subject: &str) -> Result<String, Rejection> {
    if TagPath::parse(subject).is_ok_and(|tag| site.tag(&tag).is_some()) {
        return Ok(subject.to_owned());
    }
    let name = device_name(subject);
    let path = site
        .devices
        .get(name)
        .map(|device| format!("{}/{name}", device.segment));
    path.filter(|path| subject == name || subject == path.as_str())
        .ok_or_else(|| {
            Rejection::new(
                ErrorCode::UnknownTag,
                msg!(unknown_note_subject, quoted(subject)),
            )
        })
}
