//! Reads facts from sentences, where the formats of versions 0.1 to 0.4 have no field for them.
//!
//! This is the only Rust module that may decide by the wording of one of Labkeeper's messages. Its
//! wordings are those of released versions, and never change. A new fact gets a typed field.

use crate::message::{Entry, Id, Wording};
use crate::{Message, TagPath};

/// The start of the audit budget's warning. Below feature level 4, only this text tells it from the
/// other causes of the disk alarm.
pub const AUDIT_BUDGET: &str = "the audit archive uses";

/// The cause in the header of a history chunk from read-only polling. The released formats of
/// journals and files mark such a chunk only with this text.
pub const READ_ONLY_CAUSE: &str = "from then on it was only read, as the site had no majority";

/// The stall of a node whose own link flaps. Released nodes send and recognize only this text.
pub const FLAPPING: &str = "has an unstable connection: its network link keeps losing packets";

/// Returns whether the text of a disk alarm includes the audit budget's warning.
pub fn warns_of_audit_budget(text: &str) -> bool {
    text.contains(AUDIT_BUDGET)
}

/// Returns whether the text of a disk alarm already includes the cause of a finding. Below feature
/// level 5, an alarm stores no causes.
pub fn names_disk_cause(shown: &str, finding: &str) -> bool {
    /// The start of a finding identifies its cause. It ends before any path or error message.
    const CAUSE_CHARS: usize = 20;

    let cause: String = finding
        .chars()
        .skip_while(char::is_ascii_digit)
        .take(CAUSE_CHARS)
        .collect();
    shown.contains(&cause)
}

/// Returns the tags in the text of a `setpoint-lost` alarm from feature level 4.
pub fn lost_setpoints(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',', ';'])
        .filter(|word| TagPath::parse(word).is_ok())
}

/// Returns whether the stall that a released node reports is a flapping link.
pub fn is_flapping(stall: &str) -> bool {
    stall == FLAPPING
}

/// Returns whether a `bad_request` error says that a node before version 0.4 cannot stop a device.
pub fn is_stop_unsupported(message: &str) -> bool {
    message.contains("how: ")
}

/// Like [`Message::arguments`], but also accepts the sentence that stands for the id at a lower
/// feature level, and in the reply of a released node.
pub fn arguments<const N: usize>(message: &Message, id: &Id<N>) -> Option<[Message; N]> {
    if message.has_id() {
        return message.arguments(id);
    }

    match_template(message, &id.entry(Wording::Level3)?)
}

/// Matches from the end, because a sentence can start with a device's own text.
fn match_template<const N: usize>(sentence: &str, entry: &Entry<'_>) -> Option<[Message; N]> {
    let (mut template, ending) = entry.template.rsplit_once('}')?;
    let mut rest = sentence.strip_suffix(ending)?;
    let mut arguments: [Message; N] = std::array::from_fn(|_| Message::default());

    loop {
        let (before, name) = template.rsplit_once('{')?;
        let index = entry.parameters.iter().position(|each| *each == name)?;
        let argument = arguments.get_mut(index)?;

        let Some((earlier_template, separator)) = before.rsplit_once('}') else {
            *argument = rest.strip_prefix(before)?.into();
            return Some(arguments);
        };

        let (earlier_text, value) = rest.rsplit_once(separator)?;
        *argument = value.into();
        template = earlier_template;
        rest = earlier_text;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::catalog;

    #[test]
    fn arguments_are_found_in_a_released_sentence() {
        let find = |sentence: &str| arguments(&sentence.into(), &catalog::readback_differs);

        assert_eq!(
            find("wanted 20, got 15"),
            Some(["", "20", "15"].map(Message::from))
        );
        assert_eq!(
            find("wanted a, got b: wanted 20, got 15"),
            Some(["wanted a, got b: ", "20", "15"].map(Message::from))
        );
        assert_eq!(find("wanted 20"), None);
        assert_eq!(find(""), None);
    }

    /// Released clients parse these sentences, and released nodes send them without ids.
    #[test]
    fn parsed_sentences_keep_their_wording() {
        for id in [
            "action_deadlocked",
            "deadlock",
            "readback_differs",
            "revision_conflict",
            "unknown_tag",
        ] {
            let current = Wording::Current.entry(id).expect("an id of the catalog");

            assert_eq!(Some(current), Wording::Level3.entry(id));
        }
    }
}
