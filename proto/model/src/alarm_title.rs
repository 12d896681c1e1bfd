//! The title of an alarm, which says what is wrong. Titles are never stored.
//!
//! The web UI has the same rules in `ui/src/format/alarm.ts`, because it also shows alarms of which
//! it knows only the id.

use crate::SystemAlarm;

/// The alarm names that describe a state, so that "is" fits before them.
const STATES: [&str; 10] = [
    "high", "low", "warm", "hot", "cold", "open", "closed", "empty", "full", "stale",
];
/// The first words of further such names, as in "too warm" and "out of range".
const STATE_PREFIXES: [&str; 4] = ["too ", "very ", "out of ", "off "];

/// Returns the title of the alarm `id`. `tag_title` is the configured title of its tag, or empty.
pub fn alarm_title(id: &str, tag_title: &str) -> String {
    if let Some((kind, _)) = SystemAlarm::parse(id) {
        return kind.declaration().title.to_owned();
    }

    let parts: Vec<&str> = id.split('/').collect();
    match parts[..] {
        // Every program has these two alarms.
        [_, _, "failed", "run"] => "The run has failed".to_owned(),
        [_, _, "journal_full", "run"] => "The run's journal is full".to_owned(),
        [_, _, tag, alarm] => title_of_tag_alarm(tag, tag_title, alarm),
        ["system", "notify-test", _] => "This is a test".to_owned(),
        ["system", kind, _] => humanize(kind),
        ["interlock", _, event] => format!("Interlock {event}"),
        [_, _, "comm-fault"] => "Not responding".to_owned(),
        _ => id.to_owned(),
    }
}

/// Joins the names of a tag and its alarm, unless one repeats the other.
fn title_of_tag_alarm(tag: &str, tag_title: &str, alarm: &str) -> String {
    let subject = if tag_title.is_empty() {
        humanize(tag)
    } else {
        tag_title.to_owned()
    };
    let problem = match alarm {
        "range" => "out of range".to_owned(),
        _ => humanize(alarm).to_lowercase(),
    };

    // The spaces restrict the comparisons to whole words.
    let subject_words = format!(" {} ", subject.to_lowercase());
    let problem_words = format!(" {problem} ");
    if subject_words.ends_with(&problem_words) {
        return subject;
    }
    if problem_words.contains(&subject_words) {
        return humanize(&problem);
    }

    // A subject that ends in "s" may be a plural, so it gets no verb.
    if is_state(&problem) && !subject.ends_with('s') {
        return format!("{subject} is {problem}");
    }

    format!("{subject} {problem}")
}

fn is_state(problem: &str) -> bool {
    STATES.contains(&problem)
        || STATE_PREFIXES
            .iter()
            .any(|start| problem.starts_with(start))
}

/// Turns `cold_head` into "Cold head".
fn humanize(name: &str) -> String {
    let words = name.replace(['_', '-'], " ");
    let mut chars = words.trim().chars();

    match chars.next() {
        Some(first) => first.to_uppercase().chain(chars).collect(),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn title_names_the_problem_once() {
        for (id, title) in [
            ("a/chiller/low_flow/low_flow", "Low flow"),
            ("a/chiller/flow/low_flow", "Low flow"),
            ("a/chiller/flow/low", "Flow is low"),
            ("a/chiller/flow/range", "Flow is out of range"),
            ("a/supply/high_voltage/high", "High voltage is high"),
            ("a/detector/counts/low", "Counts low"),
            ("a/chiller/water/leak", "Water leak"),
            ("a/anneal/journal_full/run", "The run's journal is full"),
            ("system/outage/holds", "Setpoints are held after an outage"),
            ("system/newer-kind/a", "Newer kind"),
        ] {
            assert_eq!(alarm_title(id, ""), title);
        }

        assert_eq!(alarm_title("a/tank/ph/low", "pH"), "pH is low");
    }
}
