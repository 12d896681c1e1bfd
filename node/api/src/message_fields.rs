//! Turns the arguments of stored messages into fields of the API, so that no client has to parse a
//! sentence.

use labkeeper_machine::TagCommand;
use labkeeper_model::message::{Id, catalog};
use labkeeper_model::{CommandState, ErrorCode, Message, legacy_text};
use labkeeper_proto::v1;

/// Returns the facts of a command's error, if it has one.
pub(crate) fn failure_of(command: &TagCommand) -> Option<v1::CommandFailure> {
    let mut failure = command_failure(command.error.as_ref()?);

    // The owner reports the end of an action that had started, in its own words.
    if command.state() == CommandState::Cancelled
        && let Some(actor) = &command.call.stop_requested_by
        && is_user(actor)
    {
        failure.stopped_by.clone_from(actor);
    }
    Some(failure)
}

pub(crate) fn command_failure((code, message): &(ErrorCode, Message)) -> v1::CommandFailure {
    let mut failure = v1::CommandFailure::default();

    match code {
        ErrorCode::VerifyFailed => {
            let arguments = legacy_text::arguments(message, &catalog::readback_differs);
            failure.readback = arguments.map(|[_, _, actual]| actual.into());
        }
        ErrorCode::Deadlock => failure.deadlock = cycle_in(message, &catalog::deadlock),
        ErrorCode::OutcomeUnknown => {
            failure.deadlock = cycle_in(message, &catalog::action_deadlocked);
        }
        ErrorCode::Cancelled => failure.stopped_by = stopping_user(message).unwrap_or_default(),
        _ => {}
    }

    failure
}

/// Returns the user who has stopped or cancelled a command on purpose.
fn stopping_user(message: &Message) -> Option<String> {
    let of_ramp = message
        .arguments(&catalog::ramp_stopped_by)
        .map(|[by, _]| by);
    let of_others = [
        &catalog::stopped_by,
        &catalog::withdrawn_by,
        &catalog::ended_after_outage,
    ]
    .into_iter()
    .find_map(|id| message.arguments(id))
    .map(|[by]| by);

    let actor = of_others.or(of_ramp)?.to_string();
    is_user(&actor).then_some(actor)
}

/// The site stops commands under its own name, or under that of an interlock.
fn is_user(actor: &str) -> bool {
    !actor.is_empty() && actor != "labkeeper" && !actor.starts_with("interlock ")
}

fn cycle_in(message: &Message, id: &Id<1>) -> String {
    let arguments = legacy_text::arguments(message, id);
    arguments.map_or_else(String::new, |[cycle]| cycle.into())
}

/// Returns the change of owner that an audit entry's detail records.
pub(crate) fn owner_change(detail: &Message) -> Option<v1::AuditOwnerChange> {
    if let Some([from, to, epoch, _cause]) = detail.arguments(&catalog::owner_changed) {
        return grant(&from, &to, &epoch);
    }

    let [from, to, epoch, _cause, gap, assigned, ..] =
        detail.arguments(&catalog::takeover_completed)?;
    Some(v1::AuditOwnerChange {
        assigned_ms: assigned.parse().ok()?,
        enabled_ms: Some(gap.parse().ok()?),
        ..grant(&from, &to, &epoch)?
    })
}

fn grant(from: &Message, to: &Message, epoch: &Message) -> Option<v1::AuditOwnerChange> {
    Some(v1::AuditOwnerChange {
        from: owner_name(from),
        to: owner_name(to),
        epoch: epoch.parse().ok()?,
        assigned_ms: 0,
        enabled_ms: None,
    })
}

fn owner_name(owner: &Message) -> String {
    if owner.arguments(&catalog::no_owner).is_some() {
        String::new()
    } else {
        owner.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::msg;

    #[test]
    fn readback_is_exact_even_if_it_looks_like_the_message() {
        let readback = |message| command_failure(&(ErrorCode::VerifyFailed, message)).readback;

        assert_eq!(
            readback(msg!(readback_differs, "", "a", "b, got c")).as_deref(),
            Some("b, got c")
        );
        assert_eq!(readback("wanted 20, got 15".into()).as_deref(), Some("15"));
        assert_eq!(readback(msg!(reported_unverified)), None);
    }

    #[test]
    fn only_a_user_stops_a_command_on_purpose() {
        let user = |message| command_failure(&(ErrorCode::Cancelled, message)).stopped_by;

        assert_eq!(user(msg!(ramp_stopped_by, "ann", " at 5")), "ann");
        assert_eq!(user(msg!(stopped_by, "ann")), "ann");
        assert_eq!(user(msg!(withdrawn_by, "ann")), "ann");
        assert_eq!(user(msg!(ended_after_outage, "ann")), "ann");
        assert_eq!(user(msg!(ended_after_outage, "labkeeper")), "");
        assert_eq!(user(msg!(ramp_stopped_by, "interlock door", "")), "");
        assert_eq!(user(msg!(tag_removed, "a/psu/voltage")), "");
    }

    #[test]
    fn refusal_of_a_device_is_not_a_deadlock() {
        let cycle = |code, message| command_failure(&(code, message)).deadlock;

        assert_eq!(
            cycle(ErrorCode::Deadlock, msg!(deadlock, "a -> b")),
            "a -> b"
        );
        assert_eq!(
            cycle(ErrorCode::OutcomeUnknown, msg!(action_deadlocked, "a -> b")),
            "a -> b"
        );
        assert_eq!(
            cycle(
                ErrorCode::OutcomeUnknown,
                "it started, and will not be repeated; deadlock: a -> b".into()
            ),
            "a -> b"
        );
        assert_eq!(cycle(ErrorCode::DeviceRefused, "deadlock: door".into()), "");
        assert_eq!(
            cycle(ErrorCode::OutcomeUnknown, "deadlock: door".into()),
            ""
        );
    }

    #[test]
    fn takeover_has_its_owners_and_times() {
        let none = msg!(no_owner);
        let granted = msg!(owner_changed, none, "nobody", "8", "moved");
        let completed = msg!(
            takeover_completed,
            none,
            "nobody",
            "8",
            "moved",
            "320",
            "300",
            "305",
            "310",
            "320",
            "1",
            "1"
        );
        let mut expected = v1::AuditOwnerChange {
            to: "nobody".into(),
            epoch: 8,
            ..Default::default()
        };
        assert_eq!(owner_change(&granted).as_ref(), Some(&expected));

        expected.assigned_ms = 300;
        expected.enabled_ms = Some(320);
        assert_eq!(owner_change(&completed), Some(expected));
    }
}
