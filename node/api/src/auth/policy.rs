//! The access rules of a call. `node/server/src/table.rs` gives each call its rules.

use labkeeper_model::access::{AccessTarget, Permission};

/// Maximum request size for unauthenticated clients. It fits a name and a password, or a joining
/// node with a few hundred segments.
const UNAUTHENTICATED_BYTES_MAX: usize = 16 << 10;
/// Maximum request size, except for site configurations, screens and imported samples. It fits the
/// names of 10,000 alarms.
const AUTHENTICATED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessRequirement {
    /// Any client may call. The service may make its own checks.
    Public,
    /// Any authenticated client may call. The call concerns the caller's own account.
    Authenticated,
    Permission(Permission, AccessTarget),
    /// Only nodes may call. They are authenticated by their certificates.
    Node,
}

/// The access rules of one call.
#[derive(Clone, Debug)]
pub struct CallPolicy {
    /// The call's name, for error messages and the audit log.
    pub name: &'static str,
    pub requirement: AccessRequirement,
    /// Whether the requirement also applies on a site without authentication.
    pub is_always_enforced: bool,
    /// Whether the call counts as activity, which keeps a login session from expiring as idle.
    pub is_activity: bool,
    /// Whether the service has its own, larger limit on the request size.
    pub is_large: bool,
}

impl CallPolicy {
    pub const HEALTH: Self = Self::without_call("health", AccessRequirement::Public);
    /// Also applies to unknown paths, so that only callers with the view permission learn that a
    /// path does not exist.
    pub const REFLECTION: Self = Self::without_call(
        "reflection",
        AccessRequirement::Permission(Permission::View, AccessTarget::Anywhere),
    );

    /// Creates the policy of a request that is not a `Call` of this API.
    const fn without_call(name: &'static str, requirement: AccessRequirement) -> Self {
        Self {
            name,
            requirement,
            is_always_enforced: false,
            is_activity: false,
            is_large: false,
        }
    }

    pub(super) fn bytes_max(&self, is_authenticated: bool) -> Option<usize> {
        if is_authenticated {
            (!self.is_large).then_some(AUTHENTICATED_BYTES_MAX)
        } else {
            Some(UNAUTHENTICATED_BYTES_MAX)
        }
    }
}
