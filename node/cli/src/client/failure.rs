//! Classifies a failed request to decide the next step: try another node, retry later, or give up.
//!
//! | kind | the request | next step |
//! |---|---|---|
//! | unreachable | was not sent | try another node |
//! | retryable | had no effect; another node, or the same one later, may accept it | try another node, then retry later |
//! | in doubt | may have had an effect | try another node only if the request is idempotent |
//! | final | was rejected | give up |

use crate::error::CliError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// The class of a failure, which decides the next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FailureKind {
    /// No connection was established.
    Unreachable,
    /// The node could not execute the request, and the request had no effect.
    Retryable,
    /// It is unknown whether the request was executed.
    InDoubt,
    /// A retry would return the same error.
    Final,
}

/// A request that failed at one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    /// The error code, the message with the endpoint, and the remedy.
    pub(crate) error: v1::Error,
}

impl Failure {
    /// Creates a failure that the client detected, with the code's default remedy.
    pub(crate) fn new(kind: FailureKind, code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            kind,
            error: v1::Error {
                code: code.to_string(),
                message: message.into(),
                remedy: code.remedy().to_owned(),
            },
        }
    }

    /// Creates the failure for a connection to `endpoint` that could not be established.
    pub(crate) fn unreachable(endpoint: &str, reason: &str) -> Self {
        Self::new(
            FailureKind::Unreachable,
            ErrorCode::NodeUnreachable,
            format!("{endpoint}: {reason}"),
        )
    }

    /// Creates the failure for a request that was sent to `endpoint` and timed out.
    pub(crate) fn timed_out(endpoint: &str) -> Self {
        Self::new(
            FailureKind::InDoubt,
            ErrorCode::NodeUnreachable,
            format!("{endpoint}: request timed out"),
        )
    }

    /// Classifies the error status that `endpoint` returned.
    pub(crate) fn from_status(endpoint: &str, status: &Status) -> Self {
        let Some(error) = Self::node_error(status) else {
            return Self::without_code(endpoint, status);
        };

        let code = error
            .code
            .strip_prefix("LAB")
            .and_then(|n| n.parse().ok())
            .and_then(ErrorCode::from_number);
        let kind = match code {
            Some(
                ErrorCode::NoLeader
                | ErrorCode::NotInitialised
                | ErrorCode::NodeRemoved
                | ErrorCode::Overloaded,
            ) => FailureKind::Retryable,
            // A follower returns these if its connection to the leader broke during the request.
            Some(ErrorCode::CommitTimedOut | ErrorCode::NodeUnreachable) => FailureKind::InDoubt,
            _ => FailureKind::Final,
        };

        Self {
            kind,
            error: v1::Error {
                message: format!("{endpoint}: {}", error.message),
                ..error
            },
        }
    }

    /// Extracts the Labkeeper error from a status. Returns `None` for a transport error.
    pub(crate) fn node_error(status: &Status) -> Option<v1::Error> {
        let info = status
            .get_details_error_info()
            .filter(|info| info.reason.starts_with("LAB"))?;
        let remedy = info.metadata.get("remedy").cloned().unwrap_or_default();
        Some(v1::Error {
            code: info.reason,
            message: status.message().to_owned(),
            remedy,
        })
    }

    /// Classifies a status without a Labkeeper error code: a transport error, or a response from a
    /// server that is not a node.
    fn without_code(endpoint: &str, status: &Status) -> Self {
        let message = format!("{endpoint}: {}", message_with_causes(status));
        // tonic reports these when the response is a web page, or an HTTP error without a gRPC
        // status.
        if [
            "invalid compression flag",
            "mapped from HTTP status code 40",
        ]
        .iter()
        .any(|sign| message.contains(sign))
        {
            let mut failure = Self::new(
                FailureKind::Final,
                ErrorCode::BadRequest,
                format!("{endpoint} is a web server, probably the port of the web UI"),
            );
            "Use the node's gRPC port, which is `grpc` under [listen] in its node.toml (7600 by default)."
                .clone_into(&mut failure.error.remedy);
            return failure;
        }

        match status.code() {
            Code::Unavailable
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::Aborted => Self::new(FailureKind::InDoubt, ErrorCode::NodeUnreachable, message),
            Code::Unimplemented => Self::new(
                FailureKind::Final,
                ErrorCode::BadRequest,
                format!("{message}: the server is not a Labkeeper node of this version"),
            ),
            Code::ResourceExhausted | Code::OutOfRange => {
                Self::new(FailureKind::Final, ErrorCode::TooLarge, message)
            }
            _ => Self::new(FailureKind::Final, ErrorCode::Internal, message),
        }
    }

    /// Returns the error code, if this version knows it.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        self.error
            .code
            .strip_prefix("LAB")
            .and_then(|n| n.parse().ok())
            .and_then(ErrorCode::from_number)
    }

    /// Keeps the node's `earlier` error if this attempt got no response. The last attempt has only
    /// the rest of the time, so its timeout does not show that the node is unreachable. An outcome
    /// that is in doubt stays in doubt.
    #[must_use]
    pub(crate) fn after(self, earlier: Option<&Self>, is_time_up: bool) -> Self {
        const IN_DOUBT: &str = "; a later attempt got no response, so its outcome is unknown";
        let is_silent = |failure: &Self| failure.code() == Some(ErrorCode::NodeUnreachable);
        let is_in_doubt = self.kind == FailureKind::InDoubt;
        let Some(earlier) =
            earlier.filter(|earlier| !is_silent(earlier) && !earlier.is_persistent())
        else {
            return self;
        };

        let has_no_response = is_silent(&self) && (is_in_doubt || is_time_up);
        if !has_no_response {
            return self;
        }

        let mut error = earlier.error.clone();
        if is_in_doubt && earlier.kind != FailureKind::InDoubt {
            error.message.push_str(IN_DOUBT);
        }
        Self {
            kind: self.kind.max(earlier.kind),
            error,
        }
    }

    /// Checks whether an immediate retry is pointless, because the node is unreachable or belongs
    /// to no cluster.
    pub(crate) fn is_persistent(&self) -> bool {
        self.kind == FailureKind::Unreachable
            || matches!(
                self.code(),
                Some(ErrorCode::NotInitialised | ErrorCode::NodeRemoved)
            )
    }
}

/// Returns the status message followed by its causes, because tonic's "transport error" alone is
/// not informative.
fn message_with_causes(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let cause = error.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
        source = error.source();
    }
    text
}

impl From<Failure> for CliError {
    fn from(failure: Failure) -> Self {
        Self::from_wire(&failure.error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_api::error::ApiError;

    fn kind_of(code: ErrorCode) -> FailureKind {
        Failure::from_status("a:1", &Status::from(ApiError::new(code, "x"))).kind
    }

    #[test]
    fn only_errors_without_effect_are_retryable() {
        assert_eq!(kind_of(ErrorCode::NoLeader), FailureKind::Retryable);
        assert_eq!(kind_of(ErrorCode::CommitTimedOut), FailureKind::InDoubt);
        assert_eq!(kind_of(ErrorCode::NodeUnreachable), FailureKind::InDoubt);
        assert_eq!(kind_of(ErrorCode::OutOfLimits), FailureKind::Final);
        assert_eq!(
            Failure::from_status("a:1", &Status::unavailable("broken pipe")).kind,
            FailureKind::InDoubt
        );
        assert_eq!(
            Failure::from_status("a:1", &Status::unimplemented("what?")).kind,
            FailureKind::Final
        );
    }

    #[test]
    fn node_error_is_printed_with_code_message_and_remedy() {
        let failure = Failure::from_status(
            "a:1",
            &Status::from(ApiError::new(
                ErrorCode::UnknownNode,
                "there is no node lab-z",
            )),
        );
        assert_eq!(
            CliError::from(failure).to_string(),
            "LAB4005 unknown_node: a:1: there is no node lab-z; see `labkeeper cluster status`"
        );
    }
}
