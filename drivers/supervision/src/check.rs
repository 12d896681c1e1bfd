//! Validates supervisor specifications before anything is started.
//!
//! Backoff and restart intensity interact, and one can make the other meaningless. Delays that
//! double from 0.1 s to 30 s let a child fail 10 to 12 times in its first minute. With an intensity
//! of 8 per minute, the supervisor gives up long before the delay reaches 30 s. With an intensity
//! of 12, it never gives up, so a configured quarantine would never happen.

use crate::backoff::Backoff;
use crate::spec::{ChildSpec, OnGiveUp, Role, SupervisorSpec};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// An invalid specification: what is wrong, and for which child.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpecError {
    /// The ids from the checked supervisor down to the child, joined by `/`. Empty for the
    /// supervisor itself.
    pub path: String,
    /// The problem that was found.
    pub fault: SpecFault,
}

/// A problem in a specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpecFault {
    /// The id is empty or contains `/`.
    BadId,
    /// A sibling has the same id.
    DuplicateId,
    /// The named duration is zero, which is not allowed.
    Zero(&'static str),
    /// `backoff.min` is longer than `backoff.max`.
    BackoffReversed,
    /// `hang_after` is set on a supervisor, but supervisors do not report
    /// [`progress`](crate::Context::progress).
    HangOfSupervisor,
    /// The backoff can keep the child below the restart limit forever, so it may never be
    /// quarantined.
    NeverQuarantined {
        /// The number of failures that are certain to occur within the period.
        failures: u32,
    },
    /// The restart limit is exceeded before the backoff reaches its maximum.
    MaxNeverReached {
        /// The lowest intensity at which the backoff reaches its maximum.
        intensity_min: u32,
    },
}

impl SupervisorSpec {
    /// Validates this specification and all nested ones.
    pub fn check(&self) -> Result<(), SpecError> {
        if self.period.is_zero() {
            return Err(SpecError {
                path: String::new(),
                fault: SpecFault::Zero("period"),
            });
        }

        let mut ids = BTreeSet::new();
        for child in &self.children {
            let unique = if ids.insert(Arc::clone(&child.id)) {
                Ok(())
            } else {
                Err(child.fault(SpecFault::DuplicateId))
            };
            unique.and_then(|()| self.check_child(child))?;
        }

        Ok(())
    }

    /// Validates a child's specification against this supervisor's restart limit.
    pub(crate) fn check_child(&self, child: &ChildSpec) -> Result<(), SpecError> {
        if child.id.is_empty() || child.id.contains('/') {
            return Err(child.fault(SpecFault::BadId));
        }

        let durations = [
            ("start_timeout", Some(child.start_timeout)),
            ("hang_after", child.hang_after),
        ];
        let backoff = [("backoff.min", child.backoff.map(|backoff| backoff.min))];
        if let Some((name, _)) = durations
            .into_iter()
            .chain(backoff)
            .find(|(_, duration)| *duration == Some(Duration::ZERO))
        {
            return Err(child.fault(SpecFault::Zero(name)));
        }

        if let Some(backoff) = &child.backoff {
            self.check_backoff(backoff, child.on_give_up)
                .map_err(|fault| child.fault(fault))?;
        }

        match &child.role {
            Role::Supervisor(_) if child.hang_after.is_some() => {
                Err(child.fault(SpecFault::HangOfSupervisor))
            }
            Role::Supervisor(nested) => {
                nested.check().map_err(|error| error.with_parent(&child.id))
            }
            Role::Worker(_) => Ok(()),
        }
    }

    fn check_backoff(&self, backoff: &Backoff, on_give_up: OnGiveUp) -> Result<(), SpecFault> {
        if backoff.min > backoff.max {
            return Err(SpecFault::BackoffReversed);
        }

        // Counting to one above the limit is enough to know that it is exceeded.
        let count_limit = self.intensity.saturating_add(1);
        let fewest = backoff.failures_within(self.period, 1.0, count_limit);
        let most = backoff.failures_within(self.period, 0.0, count_limit);
        if on_give_up == OnGiveUp::Quarantine && fewest <= self.intensity {
            return Err(SpecFault::NeverQuarantined { failures: fewest });
        }

        let intensity_min = backoff.failures_until_max();
        if most > self.intensity && self.intensity < intensity_min {
            return Err(SpecFault::MaxNeverReached { intensity_min });
        }
        Ok(())
    }
}

impl ChildSpec {
    fn fault(&self, fault: SpecFault) -> SpecError {
        SpecError {
            path: self.id.to_string(),
            fault,
        }
    }
}

impl SpecError {
    fn with_parent(self, id: &str) -> Self {
        let path = if self.path.is_empty() {
            id.to_owned()
        } else {
            format!("{id}/{}", self.path)
        };
        Self { path, ..self }
    }
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = if self.path.is_empty() {
            "the supervisor"
        } else {
            &self.path
        };

        match &self.fault {
            SpecFault::BadId => write!(f, "{subject:?}: an id must not be empty or contain `/`"),
            SpecFault::DuplicateId => write!(f, "{subject}: another child has the same id"),
            SpecFault::Zero(name) => write!(f, "{subject}: {name} is zero"),
            SpecFault::BackoffReversed => {
                write!(f, "{subject}: backoff.min is longer than backoff.max")
            }
            SpecFault::HangOfSupervisor => write!(
                f,
                "{subject}: a supervisor cannot have hang_after; set it on its workers"
            ),
            SpecFault::NeverQuarantined { failures } => {
                write!(
                    f,
                    "{subject}: never quarantined, because its backoff allows only {failures} failures per period; lower the intensity"
                )
            }
            SpecFault::MaxNeverReached { intensity_min } => {
                write!(
                    f,
                    "{subject}: restart limit is exceeded before backoff.max is reached; raise the intensity to {intensity_min} or lower the max"
                )
            }
        }
    }
}

impl std::error::Error for SpecError {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Strategy;

    fn child(id: &str) -> ChildSpec {
        ChildSpec::worker(id, |_| async { Ok(()) })
    }

    fn supervisor(intensity: u32, children: Vec<ChildSpec>) -> SupervisorSpec {
        SupervisorSpec {
            strategy: Strategy::OneForOne,
            intensity,
            period: Duration::from_secs(60),
            children,
        }
    }

    fn child_with_backoff(on_give_up: OnGiveUp) -> ChildSpec {
        let backoff = Backoff {
            min: Duration::from_millis(100),
            max: Duration::from_secs(30),
            stable: Duration::from_secs(60),
        };
        ChildSpec {
            backoff: Some(backoff),
            on_give_up,
            ..child("bus")
        }
    }

    #[track_caller]
    fn assert_rejected(spec: &SupervisorSpec, path: &str, fault: SpecFault) {
        assert_eq!(
            spec.check(),
            Err(SpecError {
                path: path.into(),
                fault
            })
        );
    }

    #[test]
    fn giving_up_before_the_maximum_backoff_is_rejected() {
        let check_with_intensity = |intensity| {
            supervisor(intensity, vec![child_with_backoff(OnGiveUp::Escalate)])
                .check()
                .map_err(|error| error.fault)
        };
        assert_eq!(
            check_with_intensity(8),
            Err(SpecFault::MaxNeverReached { intensity_min: 10 })
        );
        assert_eq!(
            check_with_intensity(9),
            Err(SpecFault::MaxNeverReached { intensity_min: 10 })
        );
        assert_eq!(
            check_with_intensity(10),
            Ok(()),
            "the maximum delay is reached before the limit can be exceeded"
        );
        assert_eq!(
            check_with_intensity(12),
            Ok(()),
            "the backoff keeps the child below the limit"
        );
    }

    #[test]
    fn unreachable_quarantine_is_rejected() {
        let never_quarantined = supervisor(10, vec![child_with_backoff(OnGiveUp::Quarantine)]);
        assert_rejected(
            &never_quarantined,
            "bus",
            SpecFault::NeverQuarantined { failures: 10 },
        );
        let short = Backoff {
            min: Duration::from_millis(100),
            max: Duration::from_secs(1),
            stable: Duration::from_secs(60),
        };
        let quarantined = ChildSpec {
            backoff: Some(short),
            ..child_with_backoff(OnGiveUp::Quarantine)
        };
        assert_eq!(supervisor(10, vec![quarantined]).check(), Ok(()));
    }

    #[test]
    fn invalid_and_duplicate_ids_are_rejected() {
        assert_rejected(&supervisor(1, vec![child("a/b")]), "a/b", SpecFault::BadId);
        assert_rejected(&supervisor(1, vec![child("")]), "", SpecFault::BadId);
        assert_rejected(
            &supervisor(1, vec![child("a"), child("b"), child("a")]),
            "a",
            SpecFault::DuplicateId,
        );
    }

    #[test]
    fn zero_and_reversed_durations_are_rejected() {
        let reversed = Backoff {
            min: Duration::from_secs(2),
            max: Duration::from_secs(1),
            stable: Duration::ZERO,
        };
        assert_rejected(
            &supervisor(
                9,
                vec![ChildSpec {
                    backoff: Some(reversed),
                    ..child("a")
                }],
            ),
            "a",
            SpecFault::BackoffReversed,
        );
        let zero_hang_time = ChildSpec {
            hang_after: Some(Duration::ZERO),
            ..child("a")
        };
        assert_rejected(
            &supervisor(9, vec![zero_hang_time]),
            "a",
            SpecFault::Zero("hang_after"),
        );
        assert_rejected(
            &SupervisorSpec {
                period: Duration::ZERO,
                ..supervisor(9, vec![])
            },
            "",
            SpecFault::Zero("period"),
        );
    }

    #[test]
    fn error_in_a_nested_spec_includes_its_path() {
        let nested = ChildSpec::supervisor(
            "cryo",
            supervisor(
                1,
                vec![ChildSpec {
                    start_timeout: Duration::ZERO,
                    ..child("bus")
                }],
            ),
        );
        let spec = supervisor(
            1,
            vec![ChildSpec::supervisor(
                "segments",
                supervisor(1, vec![nested]),
            )],
        );
        assert_rejected(&spec, "segments/cryo/bus", SpecFault::Zero("start_timeout"));
        let hanging = ChildSpec {
            hang_after: Some(Duration::from_secs(1)),
            ..ChildSpec::supervisor("cryo", supervisor(1, vec![]))
        };
        assert_rejected(
            &supervisor(1, vec![hanging]),
            "cryo",
            SpecFault::HangOfSupervisor,
        );
    }
}
