//! Authorization: permissions, the roles that bundle them, and grants of either on the site or on a
//! scope.
//!
//! A grant is written `operator`, `operator@segment/cryo` or `acknowledge@device/pump`. This module
//! does not know about users or tokens.

use crate::Scope;
use crate::site::SiteSpec;
use std::fmt;

/// Maximum number of grants per user or token, because each authorization check scans them all. Use
/// a group to cover more devices.
pub const GRANTS_MAX: usize = 16;

/// A permission. Permissions are ordered, and each role has all permissions up to a certain one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// Read. Always applies to the whole site.
    View,
    /// Acknowledge alarms, comment on them, and shelve them for a shift.
    Acknowledge,
    /// Control devices.
    Operate,
    /// Change the site configuration and override protections.
    Configure,
    /// Manage users, nodes and keys. Always applies to the whole site.
    Admin,
}

impl Permission {
    pub const ALL: [Self; 5] = [
        Self::View,
        Self::Acknowledge,
        Self::Operate,
        Self::Configure,
        Self::Admin,
    ];

    /// Returns the name that is used in grants.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::View => "view",
            Self::Acknowledge => "acknowledge",
            Self::Operate => "operate",
            Self::Configure => "configure",
            Self::Admin => "admin",
        }
    }
}

/// A named set of permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// May view.
    Viewer,
    /// May also acknowledge and operate.
    Operator,
    /// May also configure.
    Engineer,
    /// Has all permissions.
    Admin,
}

impl Role {
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Operator, Self::Engineer, Self::Admin];

    /// Returns the name that is used in grants.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Engineer => "engineer",
            Self::Admin => "admin",
        }
    }

    /// Returns whether the role includes the permission.
    pub fn has(self, permission: Permission) -> bool {
        let highest = match self {
            Self::Viewer => Permission::View,
            Self::Operator => Permission::Operate,
            Self::Engineer => Permission::Configure,
            Self::Admin => Permission::Admin,
        };
        permission <= highest
    }
}

/// The part of the site on which a permission is required.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessTarget {
    /// The whole site.
    Site,
    /// At least one part of the site, no matter which.
    Anywhere,
    /// Every device in the scope.
    Scope(Scope),
}

impl AccessTarget {
    /// Parses `site`, `anywhere` or a scope.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "site" => Some(Self::Site),
            "anywhere" => Some(Self::Anywhere),
            scope => Scope::parse(scope).map(Self::Scope),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum GrantKind {
    Role(Role),
    Permission(Permission),
}

/// A role or a single permission, granted on the site or on a scope.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grant {
    kind: GrantKind,
    scope: Option<Scope>,
}

impl From<Role> for Grant {
    fn from(role: Role) -> Self {
        Self {
            kind: GrantKind::Role(role),
            scope: None,
        }
    }
}

impl Grant {
    /// Parses `NAME` or `NAME@SCOPE`, where `NAME` is a role or a permission.
    ///
    /// # Errors
    /// Returns a message that describes the error and the valid forms.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (name, target) = text.split_once('@').unwrap_or((text, "site"));
        let role = Role::ALL
            .into_iter()
            .find(|role| role.as_str() == name)
            .map(GrantKind::Role);
        let permission = Permission::ALL
            .into_iter()
            .find(|permission| permission.as_str() == name)
            .map(GrantKind::Permission);
        let kind = role.or(permission).ok_or_else(|| {
            format!(
                "{name:?} is neither a role (viewer, operator, engineer, admin) nor a permission (view, acknowledge, operate, configure)"
            )
        })?;
        if target == "site" {
            return Ok(Self { kind, scope: None });
        }
        let scope = Scope::parse(target).ok_or_else(|| {
            format!("{target:?} is not site, segment/NAME, device/NAME or group/NAME")
        })?;
        if matches!(
            kind,
            GrantKind::Role(Role::Viewer | Role::Admin) | GrantKind::Permission(Permission::View)
        ) {
            return Err(format!(
                "{name} always applies to the whole site: leave @{scope} out"
            ));
        }
        Ok(Self {
            kind,
            scope: Some(scope),
        })
    }

    /// Returns the role `operator` on a scope, or on the whole site for `None`.
    pub const fn operator(scope: Option<Scope>) -> Self {
        Self {
            kind: GrantKind::Role(Role::Operator),
            scope,
        }
    }

    /// Returns the scope that the grant is limited to, or `None` for the whole site.
    pub const fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }

    fn includes(&self, permission: Permission) -> bool {
        match self.kind {
            GrantKind::Role(role) => role.has(permission),
            GrantKind::Permission(granted) => granted == permission,
        }
    }

    fn permissions(&self) -> impl Iterator<Item = Permission> {
        Permission::ALL
            .into_iter()
            .filter(|permission| self.includes(*permission))
    }

    fn target(&self) -> AccessTarget {
        self.scope
            .clone()
            .map_or(AccessTarget::Site, AccessTarget::Scope)
    }

    /// Returns whether `others` allow everything that this grant allows.
    pub fn is_covered_by(&self, others: &[Self], site: &SiteSpec) -> bool {
        self.permissions()
            .all(|permission| allows(others, permission, &self.target(), site))
    }

    /// Returns the part of this grant that `others` also allow. That is the grant itself if they
    /// cover it. Otherwise it is split into single permissions, and into single devices where
    /// necessary.
    pub fn restrict_to(&self, others: &[Self], site: &SiteSpec) -> Vec<Self> {
        if self.is_covered_by(others, site) {
            return vec![self.clone()];
        }
        let restrict_permission = |permission| {
            let kind = GrantKind::Permission(permission);
            let whole = Self {
                kind,
                scope: self
                    .scope
                    .clone()
                    .filter(|_| permission != Permission::View),
            };
            if whole.is_covered_by(others, site) {
                return vec![whole];
            }
            let parts = site.devices.keys().map(|device| Self {
                kind,
                scope: Some(Scope::Device(device.clone())),
            });
            parts
                .filter(|part| {
                    part.is_covered_by(others, site)
                        && part.is_covered_by(std::slice::from_ref(self), site)
                })
                .collect()
        };
        self.permissions().flat_map(restrict_permission).collect()
    }
}

/// Returns whether the grants give a permission on a target. Several grants may together cover a
/// segment or a group.
pub fn allows(
    grants: &[Grant],
    permission: Permission,
    target: &AccessTarget,
    site: &SiteSpec,
) -> bool {
    let scopes = || {
        grants
            .iter()
            .filter(|grant| grant.includes(permission))
            .map(Grant::scope)
    };
    let covers = |device: &str| scopes().flatten().any(|scope| scope.covers(site, device));
    if scopes().any(|scope| {
        scope.is_none() || permission == Permission::View || *target == AccessTarget::Anywhere
    }) {
        return true;
    }
    match target {
        AccessTarget::Site | AccessTarget::Anywhere => false,
        AccessTarget::Scope(wanted) if scopes().any(|scope| scope == Some(wanted)) => true,
        AccessTarget::Scope(Scope::Device(device)) => covers(device.as_str()),
        AccessTarget::Scope(wanted) => {
            let mut devices = site
                .devices
                .keys()
                .filter(|device| wanted.covers(site, device.as_str()))
                .peekable();
            devices.peek().is_some() && devices.all(|device| covers(device.as_str()))
        }
    }
}

/// Identifies a token or a login session in lists and in the audit log. It is a prefix of the
/// token's hash and cannot be used to authenticate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CredentialId(pub u64);

impl CredentialId {
    /// Returns the id of the token with this SHA-256 digest.
    pub fn from_digest(digest: &[u8; 32]) -> Self {
        Self(u64::from_be_bytes(std::array::from_fn(|index| {
            digest[index]
        })))
    }

    /// Parses 16 hexadecimal digits.
    pub fn parse(text: &str) -> Option<Self> {
        let is_digits = text.len() == 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        u64::from_str_radix(text, 16)
            .ok()
            .filter(|_| is_digits)
            .map(Self)
    }
}

impl fmt::Display for CredentialId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for AccessTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Site => f.write_str("site"),
            Self::Anywhere => f.write_str("anywhere"),
            Self::Scope(scope) => scope.fmt(f),
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            GrantKind::Role(role) => role.fmt(f)?,
            GrantKind::Permission(permission) => permission.fmt(f)?,
        }
        self.scope
            .as_ref()
            .map_or(Ok(()), |scope| write!(f, "@{scope}"))
    }
}
