//! What somebody may do: rights, the roles that bundle them, and grants of either on the site or on a part of it.
//!
//! A grant is written `operator`, `operator@segment/cryo` or `acknowledge@device/pump`. Knows nothing of who has one.

use crate::Scope;
use crate::site::SiteSpec;
use std::fmt;

/// Most grants of a person or a token: a decision looks at each. Who needs more devices than that gets a group.
pub const GRANTS_MAX: usize = 16;

/// One kind of thing to do. Each role has the rights up to one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// To read; always of the whole site.
    View,
    /// To acknowledge alarms, comment on them, and shelve them for a shift.
    Acknowledge,
    /// To drive devices.
    Operate,
    /// To change the declaration, and to override what protects.
    Configure,
    /// To manage people, nodes and keys; always of the whole site.
    Admin,
}

impl Right {
    /// Every right.
    pub const ALL: [Self; 5] = [Self::View, Self::Acknowledge, Self::Operate, Self::Configure, Self::Admin];

    /// Its word.
    #[must_use]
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

/// A bundle of rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Views.
    Viewer,
    /// Also acknowledges and operates.
    Operator,
    /// Also configures.
    Engineer,
    /// May everything.
    Admin,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Operator, Self::Engineer, Self::Admin];

    /// Its word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Engineer => "engineer",
            Self::Admin => "admin",
        }
    }

    /// Whether a right comes with it.
    #[must_use]
    pub fn has(self, right: Right) -> bool {
        let highest = match self {
            Self::Viewer => Right::View,
            Self::Operator => Right::Operate,
            Self::Engineer => Right::Configure,
            Self::Admin => Right::Admin,
        };
        right <= highest
    }
}

/// Where a right is needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// On the site as a whole.
    Site,
    /// On whatever part of it.
    Anywhere,
    /// On every device of a scope.
    Scope(Scope),
}

impl Place {
    /// Reads `site`, `anywhere` or a scope.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "site" => Some(Self::Site),
            "anywhere" => Some(Self::Anywhere),
            scope => Scope::parse(scope).map(Self::Scope),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Granted {
    Role(Role),
    Right(Right),
}

/// A role or one right, on the site or on a scope.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grant {
    what: Granted,
    on: Option<Scope>,
}

impl From<Role> for Grant {
    fn from(role: Role) -> Self {
        Self { what: Granted::Role(role), on: None }
    }
}

impl Grant {
    /// Reads `WORD` or `WORD@SCOPE`.
    ///
    /// # Errors
    /// What is wrong with it, and what would be right.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (word, place) = text.split_once('@').unwrap_or((text, "site"));
        let role = Role::ALL.into_iter().find(|role| role.as_str() == word).map(Granted::Role);
        let right = Right::ALL.into_iter().find(|right| right.as_str() == word).map(Granted::Right);
        let what = role.or(right).ok_or_else(|| {
            format!("{word:?} is no role (viewer, operator, engineer, admin) and no right (view, acknowledge, operate, configure)")
        })?;
        if place == "site" {
            return Ok(Self { what, on: None });
        }
        let scope = Scope::parse(place).ok_or_else(|| format!("{place:?} is none of site, segment/NAME, device/NAME and group/NAME"))?;
        if matches!(what, Granted::Role(Role::Viewer | Role::Admin) | Granted::Right(Right::View)) {
            return Err(format!("{word} is always of the whole site: leave @{scope} out"));
        }
        Ok(Self { what, on: Some(scope) })
    }

    /// What it is confined to; `None`: the whole site.
    #[must_use]
    pub const fn scope(&self) -> Option<&Scope> {
        self.on.as_ref()
    }

    fn gives(&self, right: Right) -> bool {
        match self.what {
            Granted::Role(role) => role.has(right),
            Granted::Right(given) => given == right,
        }
    }

    fn rights(&self) -> impl Iterator<Item = Right> {
        Right::ALL.into_iter().filter(|right| self.gives(*right))
    }

    fn place(&self) -> Place {
        self.on.clone().map_or(Place::Site, Place::Scope)
    }

    /// Whether other grants allow everything that it does.
    #[must_use]
    pub fn is_within(&self, others: &[Self], site: &SiteSpec) -> bool {
        self.rights().all(|right| allows(others, right, &self.place(), site))
    }

    /// As much of it as other grants allow too: itself, or else its single rights, device by device where need be.
    #[must_use]
    pub fn cut_to(&self, others: &[Self], site: &SiteSpec) -> Vec<Self> {
        if self.is_within(others, site) {
            return vec![self.clone()];
        }
        let of_right = |right| {
            let what = Granted::Right(right);
            let whole = Self { what, on: self.on.clone().filter(|_| right != Right::View) };
            if whole.is_within(others, site) {
                return vec![whole];
            }
            let parts = site.devices.keys().map(|device| Self { what, on: Some(Scope::Device(device.clone())) });
            parts.filter(|part| part.is_within(others, site) && part.is_within(std::slice::from_ref(self), site)).collect()
        };
        self.rights().flat_map(of_right).collect()
    }
}

/// Whether grants give a right at a place. Several may cover a segment or a group between them.
#[must_use]
pub fn allows(grants: &[Grant], right: Right, place: &Place, site: &SiteSpec) -> bool {
    let scopes = || grants.iter().filter(|grant| grant.gives(right)).map(Grant::scope);
    let covers = |device: &str| scopes().flatten().any(|scope| scope.covers(site, device));
    if scopes().any(|scope| scope.is_none() || right == Right::View || *place == Place::Anywhere) {
        return true;
    }
    match place {
        Place::Site | Place::Anywhere => false,
        Place::Scope(wanted) if scopes().any(|scope| scope == Some(wanted)) => true,
        Place::Scope(Scope::Device(device)) => covers(device.as_str()),
        Place::Scope(wanted) => {
            let mut devices = site.devices.keys().filter(|device| wanted.covers(site, device.as_str())).peekable();
            devices.peek().is_some() && devices.all(|device| covers(device.as_str()))
        }
    }
}

/// What a token or a session is called in lists and in the audit: the beginning of its hash, which opens nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CredentialId(pub u64);

impl CredentialId {
    /// Of the token with this SHA-256.
    #[must_use]
    pub fn of(digest: &[u8; 32]) -> Self {
        Self(u64::from_be_bytes(std::array::from_fn(|at| digest[at])))
    }

    /// Reads 16 hexadecimal digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_digits = text.len() == 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        u64::from_str_radix(text, 16).ok().filter(|_| is_digits).map(Self)
    }
}

impl fmt::Display for CredentialId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Place {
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
        match self.what {
            Granted::Role(role) => role.fmt(f)?,
            Granted::Right(right) => right.fmt(f)?,
        }
        self.on.as_ref().map_or(Ok(()), |scope| write!(f, "@{scope}"))
    }
}
