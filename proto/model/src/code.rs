//! The codes of all errors that users can see, each with a summary and a remedy.
//!
//! The numbers are stable. Scripts and dashboards depend on them, so a code is never reused or
//! renumbered. `docs/reference/errors.md` lists the same table, and a test checks that the two
//! match.
//!
//! | range | area |
//! |---|---|
//! | LAB1xxx | node startup: configuration, ports, data directory |
//! | LAB2xxx | site configuration |
//! | LAB3xxx | commands and setpoints |
//! | LAB4xxx | the cluster: leadership, membership, ownership |
//! | LAB5xxx | requests in general |
//! | LAB6xxx | devices |
//! | LAB7xxx | alarms, interlocks, audit log, notifications |
//! | LAB8xxx | authentication, authorization, keys |

mod table;

pub use table::ErrorCode;

use std::fmt;

impl ErrorCode {
    /// All codes with their name, summary and remedy, sorted by number.
    pub const TABLE: &'static [(Self, &'static str, &'static str, &'static str)] = table::TABLE;

    /// Returns the number that follows `LAB`.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the code with this number, if there is one.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::TABLE
            .iter()
            .map(|row| row.0)
            .find(|code| code.number() == number)
    }

    /// Returns the stable name of the code, such as `out_of_limits`.
    pub fn name(self) -> &'static str {
        self.row().1
    }

    /// Returns a short description of the error.
    pub fn summary(self) -> &'static str {
        self.row().2
    }

    /// Returns the steps that resolve the error.
    pub fn remedy(self) -> &'static str {
        self.row().3
    }

    fn row(self) -> &'static (Self, &'static str, &'static str, &'static str) {
        const INTERNAL: (ErrorCode, &str, &str, &str) = (
            ErrorCode::Internal,
            "internal",
            "Labkeeper had an internal error.",
            "Report it.",
        );
        Self::TABLE
            .iter()
            .find(|row| row.0 == self)
            .unwrap_or(&INTERNAL)
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LAB{:04}", self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_sorted_and_round_trip_through_their_numbers() {
        assert!(ErrorCode::TABLE.windows(2).all(|w| w[0].0 < w[1].0));
        for (code, name, ..) in ErrorCode::TABLE {
            assert_eq!(ErrorCode::from_number(code.number()), Some(*code));
            assert_eq!(code.name(), *name);
        }
    }
}
