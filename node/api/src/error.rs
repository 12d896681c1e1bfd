//! The error type of the client API, and the table that maps its codes to gRPC and HTTP statuses.

use labkeeper_model::message::catalog;
use labkeeper_model::{ErrorCode, legacy_text};
use labkeeper_proto::v1;
use std::collections::HashMap;
use std::fmt;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// The longest name that an error repeats in its gRPC headers. A tag's path has at most 194 bytes,
/// so a much longer name is not a typing mistake.
const UNKNOWN_TAG_BYTES_MAX: usize = 256;

/// An error returned to a client. The code determines the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub code: ErrorCode,
    /// Describes the failure and its place.
    pub message: String,
    /// The requested name, if the site has no such tag. Clients suggest a similar one.
    unknown_tag: Option<Box<str>>,
    /// A more exact code, which released clients would mishandle. It supplies the remedy.
    exact_code: Option<ErrorCode>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            unknown_tag: None,
            exact_code: None,
        }
    }

    /// Creates a removed node's answer to a client. Released clients try their next endpoint after
    /// `NoLeader`, but not after `NodeRemoved`.
    pub(crate) fn node_removed() -> Self {
        let message = "this node was removed from the site; use another node";

        Self {
            exact_code: Some(ErrorCode::NodeRemoved),
            ..Self::new(ErrorCode::NoLeader, message)
        }
    }

    /// Uses the most exact code, for a client whose failover does not depend on it.
    #[must_use]
    pub fn with_exact_code(mut self) -> Self {
        self.code = self.exact_code.unwrap_or(self.code);
        self
    }

    fn remedy(&self) -> &'static str {
        self.exact_code.unwrap_or(self.code).remedy()
    }

    /// Creates the error for a name that is not a tag of the site.
    pub fn unknown_tag(name: &str, message: impl Into<String>) -> Self {
        Self {
            unknown_tag: (name.len() <= UNKNOWN_TAG_BYTES_MAX).then(|| name.into()),
            ..Self::new(ErrorCode::UnknownTag, message)
        }
    }

    /// Converts the error to its protobuf message, including the remedy.
    pub fn to_wire(&self) -> v1::Error {
        v1::Error {
            code: self.code.to_string(),
            message: self.message.clone(),
            remedy: self.remedy().to_owned(),
        }
    }

    pub fn http_status(&self) -> u16 {
        statuses(self.code).1
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {}: {}; {}",
            self.code,
            self.code.name(),
            self.message,
            self.remedy()
        )
    }
}

impl std::error::Error for ApiError {}

impl From<labkeeper_model::loss::Refusal> for ApiError {
    fn from(refusal: labkeeper_model::loss::Refusal) -> Self {
        Self::new(refusal.code, refusal.message)
    }
}

/// Formats an error with its chain of causes, because a message such as "db error" is useless
/// alone. Skips causes that the message already contains.
pub fn describe_error(error: impl std::error::Error) -> String {
    let mut message = error.to_string();
    let mut cause = error.source();

    while let Some(inner) = cause {
        let inner_message = inner.to_string();
        if !message.contains(&inner_message) {
            message = format!("{message}: {inner_message}");
        }
        cause = inner.source();
    }

    message
}

/// Maps an error code to its gRPC and HTTP status. Codes are grouped by what the caller can do
/// next.
fn statuses(code: ErrorCode) -> (Code, u16) {
    use ErrorCode as E;
    match code {
        E::NoLeader | E::SeedUnreachable | E::NodeUnreachable => (Code::Unavailable, 503),
        E::CommitTimedOut | E::WaitTimedOut => (Code::DeadlineExceeded, 504),
        E::ProofNeeded | E::BadToken | E::TokenEnded | E::LoginFailed => {
            (Code::Unauthenticated, 401)
        }
        E::Forbidden | E::TokenInClear | E::ForeignOrigin | E::UnknownHost => {
            (Code::PermissionDenied, 403)
        }
        E::UnknownPerson | E::UnknownToken | E::UnknownSecret | E::UnknownNote => {
            (Code::NotFound, 404)
        }
        E::NotSecured
        | E::PersonExists
        | E::LastAdmin
        | E::SecretInUse
        | E::CountersignatureNeeded
        | E::CannotCountersign => (Code::FailedPrecondition, 409),
        E::BrowserEditingOff | E::HostNotPaired | E::HostInstallFailed => {
            (Code::FailedPrecondition, 409)
        }
        E::NoOidcProvider => (Code::FailedPrecondition, 409),
        // A status of 500 or more would make clients treat this node as failed.
        E::OidcProviderFailed => (Code::FailedPrecondition, 424),
        E::OidcLoginRefused | E::NoGrantedGroup => (Code::PermissionDenied, 403),
        E::Overloaded | E::LoginDelayed => (Code::ResourceExhausted, 429),
        E::RunDataUnavailable => (Code::Unavailable, 503),
        E::RunDataRefused => (Code::FailedPrecondition, 409),
        E::RunDiskFull => (Code::ResourceExhausted, 507),
        E::TooLarge => (Code::ResourceExhausted, 413),
        E::UnknownDocument => (Code::NotFound, 404),
        E::UnknownTag
        | E::UnknownCommand
        | E::UnknownNode
        | E::UnknownTask
        | E::UnknownAlarm
        | E::UnknownScope
        | E::UnknownInterlock => (Code::NotFound, 404),
        E::UnknownRestore | E::UnknownRun => (Code::NotFound, 404),
        E::NotInitialised => (Code::FailedPrecondition, 503),
        E::AlreadyInitialised
        | E::DuplicateNodeName
        | E::SiteConflict
        | E::RunStopping
        | E::DocumentConflict
        | E::DocumentLimit
        | E::RevisionConflict
        | E::LastVoter
        | E::WouldLose
        | E::StillSaving
        | E::OtherSite
        | E::MembershipChanging
        | E::StaleEpoch
        | E::StaleRunWriter
        | E::NotOwner
        | E::NoOtherOwner
        | E::Fenced
        | E::Held
        | E::StaleOccurrence
        | E::AlarmOverridden
        | E::ResetWhileActive
        | E::ResetUnacknowledged
        | E::SecondPersonNeeded
        | E::ControlTaken
        | E::ControlNeeded
        | E::ControlNotHeld
        | E::InterlockTripped
        | E::ResetWhileTripped
        | E::TooManyActions
        | E::NotCancellable
        | E::NoRamp
        | E::NotStopped
        | E::Deadlock
        | E::NoteConflict
        | E::LogbookFull
        | E::RestoreRunning
        | E::ProgramBusy
        | E::RunStateConflict
        | E::RunNotDone
        | E::SelectionNeeded
        | E::StaleSelection
        | E::SelectionOfOther
        | E::SelectionMismatch
        | E::SelectionNotTaken
        | E::KeysChanging
        | E::SiteClosed
        | E::SealedByOther
        | E::AlreadyDecided => (Code::FailedPrecondition, 409),
        E::MembersOnly
        | E::JoinCodeNeeded
        | E::JoinCodeUnknown
        | E::JoinCodeUsed
        | E::JoinCodeLate
        | E::PairingCodeInvalid
        | E::SetupCodeNeeded
        | E::AdminSocketOnly => (Code::PermissionDenied, 403),
        E::Internal
        | E::DiskFull
        | E::TooManyOpenFiles
        | E::KeysUnusable
        | E::DataDirCorrupt
        | E::DataDirUnusable => (Code::Internal, 500),
        _ => (Code::InvalidArgument, 400),
    }
}

/// Maximum length of a gRPC status message, which may quote the request. The message is sent twice
/// in the headers, and clients accept at most 16 KiB of headers.
const STATUS_MESSAGE_BYTES_MAX: usize = 3_000;

impl From<ApiError> for Status {
    fn from(mut error: ApiError) -> Self {
        if error.message.len() > STATUS_MESSAGE_BYTES_MAX {
            let end = (0..=STATUS_MESSAGE_BYTES_MAX)
                .rfind(|end| error.message.is_char_boundary(*end))
                .unwrap_or(0);
            error.message.replace_range(end.., "...");
        }

        let mut metadata = HashMap::from([
            ("remedy".to_owned(), error.remedy().to_owned()),
            ("name".to_owned(), error.code.name().to_owned()),
        ]);
        if let Some(tag) = error.unknown_tag {
            metadata.insert("tag".to_owned(), tag.into());
        }

        let details = ErrorDetails::with_error_info(error.code.to_string(), "labkeeper", metadata);
        Self::with_error_details(statuses(error.code).0, error.message, details)
    }
}

impl From<Status> for ApiError {
    /// Recovers the code and the message from another node's status.
    fn from(status: Status) -> Self {
        let info = status.get_details_error_info();
        let number = info
            .as_ref()
            .and_then(|info| info.reason.strip_prefix("LAB")?.parse().ok());
        let code = number
            .and_then(ErrorCode::from_number)
            .unwrap_or(ErrorCode::NodeUnreachable);
        let tag = info.and_then(|mut info| info.metadata.remove("tag"));

        Self {
            unknown_tag: tag.map(Into::into),
            ..Self::new(code, status.message())
        }
    }
}

impl From<labkeeper_machine::reply::Rejection> for ApiError {
    fn from(rejection: labkeeper_machine::reply::Rejection) -> Self {
        if rejection.code == ErrorCode::UnknownTag
            && let Some([tag]) = legacy_text::arguments(&rejection.message, &catalog::unknown_tag)
        {
            return Self::unknown_tag(&tag, rejection.message);
        }

        Self::new(rejection.code, rejection.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_status_carries_code_and_remedy() {
        let status = Status::from(ApiError::new(
            ErrorCode::NoLeader,
            "two of three nodes are down",
        ));
        assert_eq!(status.code(), Code::Unavailable);
        let info = status.get_details_error_info().expect("error info");
        assert_eq!(
            (info.reason.as_str(), info.domain.as_str()),
            ("LAB4001", "labkeeper")
        );
        assert_eq!(info.metadata["remedy"], ErrorCode::NoLeader.remedy());
        assert_eq!(
            ApiError::from(status),
            ApiError::new(ErrorCode::NoLeader, "two of three nodes are down")
        );
        assert_eq!(
            ApiError::from(Status::unavailable("tcp")),
            ApiError::new(ErrorCode::NodeUnreachable, "tcp")
        );
    }

    #[test]
    fn removed_node_answers_with_released_codes_and_statuses() {
        let error = ApiError::node_removed();
        assert_eq!(error.code, ErrorCode::NoLeader);
        assert_eq!(error.http_status(), 503);
        assert_eq!(error.to_wire().remedy, ErrorCode::NodeRemoved.remedy());

        let exact = error.with_exact_code();
        assert_eq!(exact.code, ErrorCode::NodeRemoved);
        assert_eq!(statuses(exact.code), (Code::InvalidArgument, 400));
    }

    #[test]
    fn grpc_status_names_an_unknown_tag() {
        let error = ApiError::unknown_tag("a/b/c", "any wording");
        let status = Status::from(error.clone());

        let info = status.get_details_error_info().expect("error info");
        assert_eq!(info.metadata["tag"], "a/b/c");
        assert_eq!(ApiError::from(status), error);
        assert_eq!(
            ApiError::unknown_tag(&"x".repeat(20_000), "").unknown_tag,
            None
        );
    }
}
