//! The origin check of both transports: only web pages served by a node of this site may call the
//! API. A browser on the lab's network would otherwise give foreign pages access to the lab.

use super::host_names::{origin_of, to_https};
use crate::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_raft::Cluster;

/// Checks the `Origin` header of a request.
///
/// # Errors
/// Fails unless the origin is the advertised address of one of the site's nodes, with or without
/// TLS.
pub fn check_origin(cluster: &Cluster, origin: &str) -> Result<(), ApiError> {
    let has_origin = |url: &str| origin_of(url) == origin || origin_of(&to_https(url)) == origin;
    if cluster.read(|machine| machine.nodes().values().any(|node| has_origin(&node.http))) {
        return Ok(());
    }

    Err(ApiError::new(
        ErrorCode::ForeignOrigin,
        format!("the origin {origin:?} does not belong to this site"),
    ))
}
