//! Numeric ids. Each is a distinct type, so that one cannot be passed in place of another:
//!
//! ```compile_fail,E0308
//! let session: labkeeper_model::SessionId = labkeeper_model::Epoch(7);
//! ```
//!
//! Both `Display` and `Debug` print the bare number, because stored messages contain ids in that
//! form.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

macro_rules! id_types {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl $name {
            pub const MAX: Self = Self(u64::MAX);

            /// Returns the following id. It saturates, because the state machine must not panic.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }
        }

        impl From<u64> for $name {
            fn from(number: u64) -> Self {
                Self(number)
            }
        }

        impl FromStr for $name {
            type Err = ParseIntError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    )*};
}

id_types! {
    /// A node's id in the cluster: the log index of the entry that admitted the node, or 1 for the
    /// node that initialized the site. Ids are never reused. A node that has lost its disk rejoins
    /// as a new node, because Raft relies on the vote and the log that it stored under the old id.
    NodeId;

    /// The fencing token of a segment's ownership. It increases by at least one at each change of
    /// owner, and a report with an older epoch is rejected. 0 means that the segment has never been
    /// owned.
    Epoch;

    /// The version of a tag's setpoint. It starts at 1 and only increases. 0 means that the tag has
    /// never been set.
    Revision;

    /// The site-wide id of a lease session. It increases by one for each new session. 0 means no
    /// session.
    SessionId;
}
