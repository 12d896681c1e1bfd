//! The current wording of every message. To reword a message, edit its template here. No stored
//! byte depends on it.
//!
//! An id and its parameters never change, and an id is never removed, because audit archives keep
//! it. `make fix` adds new ids to `pinned.txt`.

#![expect(
    non_upper_case_globals,
    reason = "the constants are spelled like the stored ids"
)]

use super::Entry;

/// Declares a constant for each line `id(parameters) "template";`, and the list of all of them.
macro_rules! messages {
    ($($id:ident($($parameter:ident),*) $template:literal;)*) => {
        use $crate::message::{Entry, Id};

        $(
            #[doc = concat!("```text\n", $template, "\n```")]
            pub const $id: Id<{ <[&str]>::len(&[$(stringify!($parameter)),*]) }> =
                Id(Entry { id: stringify!($id), parameters: &[$(stringify!($parameter)),*], template: $template });
        )*

        pub(super) static ENTRIES: &[Entry<'static>] = &[$($id.0),*];
    };
}

mod edit;
mod expression;
mod site;
mod state;

pub use edit::*;
pub use expression::*;
pub use site::*;
pub use state::*;

/// Returns the current template of every id.
pub fn entries() -> impl Iterator<Item = Entry<'static>> {
    [
        edit::ENTRIES,
        expression::ENTRIES,
        site::ENTRIES,
        state::ENTRIES,
    ]
    .into_iter()
    .flatten()
    .copied()
}
