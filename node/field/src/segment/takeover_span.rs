//! The span that gives the segment and the epoch to the log lines of an owner. It lasts from the
//! takeover to the end of the epoch.

use super::Segment;
use labkeeper_model::Epoch;
use tracing::Span;

/// Identifies one takeover. Each task opens its own span, inside the span that names the task.
pub(super) struct TakeoverId {
    segment: String,
    epoch: Epoch,
}

impl TakeoverId {
    pub(super) fn of(segment: &Segment) -> Self {
        Self {
            segment: segment.name.clone(),
            epoch: segment.epoch,
        }
    }

    /// The span has error level, so that it is enabled even if the node logs only errors.
    pub(super) fn span(&self) -> Span {
        tracing::error_span!("takeover", segment = self.segment, epoch = self.epoch.0)
    }
}
