//! Channel Access, protocol version 4.13:
//! <https://docs.epics-controls.org/en/latest/internal/ca_protocol.html>.

pub mod dbr;
pub mod message;
pub mod search;
mod session;

pub use session::CaSession;

/// The text with which a server refuses the driver of its own site.
pub const OWN_SITE: &str = "this server is a node of the same site";

/// Returns the host name that the drivers of a site claim, by which the site's own servers
/// recognize them.
pub fn driver_host_name(site: u32) -> String {
    format!("labkeeper-site-{site:08x}")
}
