//! API for the rows and documents of runs. The run's record decides who may write, and the data
//! itself does not go through the log.

pub mod download;
pub mod read;
pub mod write;

use crate::auth::caller;
use crate::error::ApiError;
use crate::run_records::unknown_run;
use crate::services::Services;
use labkeeper_field::telemetry::run_files::RunFiles;
use labkeeper_history::runs::files::RunKey;
use labkeeper_machine::run_records::RunRecord;
use labkeeper_model::access::Permission;
use labkeeper_model::{ErrorCode, Name};
use std::io;
use std::sync::Arc;

/// A run, and the access to its files.
struct Run {
    record: Arc<RunRecord>,
    key: RunKey,
    files: RunFiles,
}

impl Run {
    async fn find(services: &Services, id: u64) -> Result<Self, ApiError> {
        let find = || {
            services
                .cluster
                .read(|machine| machine.run_record(id).cloned())
        };
        if find().is_none() {
            // The run may have just been started through another node.
            services.cluster.auth().catch_up().await?;
        }

        let record = find().ok_or_else(|| unknown_run(id))?;
        Ok(Self {
            key: RunKey::new(id, record.request_id),
            record,
            files: services.run_files(),
        })
    }

    async fn find_for_writing(services: &Services, id: u64) -> Result<Self, ApiError> {
        let run = Self::find(services, id).await?;
        services.cluster.auth().require_permission(
            Permission::Operate,
            &run.record.access_target(&caller().name("")),
        )?;
        Ok(run)
    }

    fn with_replay_table(self, is_wanted: bool) -> Self {
        if !is_wanted {
            return self;
        }

        // The record counts only the rows for users.
        let record = RunRecord {
            rows: 0,
            ..RunRecord::clone(&self.record)
        };
        Self {
            key: self.key.replay_table(),
            record: Arc::new(record),
            files: self.files,
        }
    }

    fn segment(&self) -> Option<&str> {
        self.record.segment.as_ref().map(Name::as_str)
    }

    fn error(&self, error: &io::Error) -> ApiError {
        let code = match error.kind() {
            io::ErrorKind::StorageFull => ErrorCode::RunDiskFull,
            io::ErrorKind::InvalidInput => ErrorCode::RunDataRefused,
            _ => ErrorCode::RunDataUnavailable,
        };
        ApiError::new(code, format!("run {}: {error}", self.record.id))
    }
}

/// Returns the error for a request that no retry can fix.
fn refusal(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
