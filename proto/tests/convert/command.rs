//! Tests the conversion of command states and wait levels.

use labkeeper_model::{CommandState, Timestamp, WaitLevel};
use labkeeper_proto::convert::{ConvertError, command_state, wait_level};
use labkeeper_proto::v1;

#[test]
fn command_states_round_trip_in_number_order() {
    for (number, state) in (1..).zip(CommandState::ALL) {
        assert_eq!(i32::from(v1::CommandState::from(state)), number);
        assert_eq!(command_state("state", number), Ok(state));
        let step = (state, Timestamp(7));
        assert_eq!(
            <(CommandState, Timestamp)>::try_from(v1::CommandStep::from(&step)),
            Ok(step)
        );
    }
    assert!(
        v1::CommandState::try_from(14).is_err(),
        "a state was added to the proto: add it here"
    );
}

#[test]
fn unspecified_and_unknown_states_are_rejected() {
    assert_eq!(
        command_state("reports.state", 0),
        Err(ConvertError::new("reports.state", "is missing"))
    );
    assert_eq!(
        command_state("state", -1).map_err(|e| e.field),
        Err("state".into())
    );
    assert!(command_state("state", 14).is_err());
}

#[test]
fn wait_levels_round_trip_and_default_to_committed() {
    for level in [
        WaitLevel::Committed,
        WaitLevel::Written,
        WaitLevel::Verified,
    ] {
        assert_eq!(
            wait_level("wait", v1::WaitLevel::from(level).into()),
            Ok(level)
        );
    }
    assert_eq!(wait_level("wait", 0), Ok(WaitLevel::Committed));
    assert!(wait_level("wait", 4).is_err());
}
