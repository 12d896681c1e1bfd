//! Tests the conversion of errors and site configuration problems.

use labkeeper_model::ErrorCode;
use labkeeper_model::site::{Problem, Severity};
use labkeeper_proto::v1;

#[test]
fn error_codes_round_trip_and_include_their_remedy() {
    for (code, ..) in ErrorCode::TABLE {
        let sent = (*code, "chiller-1 is gone".to_owned());
        let wire = v1::Error::from(&sent);
        assert_eq!(wire.remedy, code.remedy());
        assert_eq!(<(ErrorCode, String)>::try_from(wire), Ok(sent));
    }
}

#[test]
fn invalid_error_codes_are_rejected() {
    for text in ["", "LAB", "LAB0000", "LAB99999", "3005", "lab3005"] {
        let wire = v1::Error {
            code: text.into(),
            ..Default::default()
        };
        assert!(<(ErrorCode, String)>::try_from(wire).is_err(), "{text:?}");
    }
}

#[test]
fn site_problems_round_trip() {
    for severity in [Severity::Error, Severity::Warning] {
        let problem = Problem {
            severity,
            path: vec!["devices".into(), "x".into()],
            message: "w".into(),
            remedy: "r".into(),
        };
        assert_eq!(Problem::from(v1::SiteProblem::from(&problem)), problem);
    }
}
