//! Warns about interlock inputs that become unknown although every device works.

use super::warning;
use labkeeper_expression::{
    GapCause, InterlockInput, TakeoverGap, interlock_inputs, takeover_gaps,
};
use labkeeper_model::Name;
use labkeeper_model::site::{InterlockSpec, Problem, SiteSpec};
use std::collections::BTreeSet;

/// Returns one warning for each input that can trip an interlock in a faultless plant.
pub(super) fn trips_by_itself(
    site: &SiteSpec,
    name: &Name,
    interlock: &InterlockSpec,
) -> Vec<Problem> {
    let key = ["interlocks", name.as_str(), "require"];
    let mut warnings = vec![];
    let mut warned = BTreeSet::new();

    for input in interlock_inputs(site, interlock) {
        if let Some((cause, remedy)) = polling_problem(&input, interlock)
            && warned.insert(input.path)
        {
            let message = format!("can trip by itself, because {cause}");
            warnings.push(warning(&key, &message, remedy));
        }
    }

    // Only a segment's owner can see whether a device retains its messages.
    for gap in takeover_gaps(site, interlock, &|_| true) {
        if !warned.contains(&gap.input) {
            let message = format!("can trip at a takeover, because {}", describe(&gap));
            warnings.push(warning(&key, &message, remedy(&gap.cause)));
        }
    }

    warnings
}

/// Returns the cause and the remedy if an input is not read often enough.
fn polling_problem(
    input: &InterlockInput<'_>,
    interlock: &InterlockSpec,
) -> Option<(String, &'static str)> {
    let path = &input.path;
    if !input.is_polled() {
        return Some((
            format!("{path} is never polled"),
            "use a readable tag without poll = false",
        ));
    }

    // An equal age is too much, because a response takes time.
    let max_age = interlock.max_age;
    let age = input.age_max().filter(|age| *age >= max_age)?;
    Some((
        format!("{path} gets {age:?} old between polls, and max_age is {max_age:?}"),
        "poll more often, or set the interlock's max_age to at least twice that age",
    ))
}

fn describe(gap: &TakeoverGap) -> String {
    let TakeoverGap {
        input, tolerated, ..
    } = gap;

    let reason = match &gap.cause {
        GapCause::Takeover => "while its segment changes its owner".to_owned(),
        GapCause::DriverStart => "while a new owner starts its driver".to_owned(),
        GapCause::Push(tag) if tag == input => "until its device sends it again".to_owned(),
        GapCause::Push(tag) => format!("until its device sends the alive tag {tag} again"),
        GapCause::Counter => "until a new owner sees the alive counter change".to_owned(),
        GapCause::Window(tag) => format!("while the window over {tag} fills"),
    };

    match gap.length {
        Some(length) => format!(
            "{input} can be missing for {length:?} {reason}, and the interlock's max_age and delay cover {tolerated:?}"
        ),
        None => format!("{input} is missing {reason}, which may take longer than any max_age"),
    }
}

const fn remedy(cause: &GapCause) -> &'static str {
    match cause {
        GapCause::Takeover => {
            "lengthen the interlock's max_age, or move the device to the interlock's segment"
        }
        GapCause::DriverStart => {
            "give the device a shorter open_timeout or after_connect if it is ready sooner, or lengthen the interlock's max_age if the equipment allows that"
        }
        GapCause::Push(_) => {
            "give an MQTT device a request, or its tag the time of a retained message; if the value is sent regularly, give the tag a max_age that is shorter than the interlock's"
        }
        GapCause::Counter => "use a faster counter, or lengthen the interlock's max_age",
        GapCause::Window(_) => "remove record = false from the tag of the window",
    }
}
