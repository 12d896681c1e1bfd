//! Turns the arguments of stored messages into fields of the API, so that no client has to parse a
//! sentence.

use labkeeper_model::message::{Id, catalog};
use labkeeper_model::{ErrorCode, Message, legacy_text};
use labkeeper_proto::v1;

/// Returns the facts of a command's error.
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
        _ => {}
    }

    failure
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
