//! Decides whether the string lengths of a register table count bytes or registers.
//!
//! `STRING(16)` counts bytes. Manuals use `string[6]` in both senses, so the addresses of the table
//! decide.

use labkeeper_model::site::{Register, ValueType};
use std::collections::BTreeSet;

/// The unit of a string's length in a register table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextLength {
    /// One character each.
    Bytes,
    /// Two characters each.
    Registers,
}

/// A string whose length is in square brackets.
pub(super) struct AmbiguousText {
    pub(super) row: usize,
    pub(super) first: Register,
    pub(super) length: u16,
    pub(super) is_writable: bool,
}

impl TextLength {
    /// Returns `Registers` if each string leaves that many registers free before the next of the
    /// table's `addresses`.
    ///
    /// Returns `Bytes` if a string is writable, because a wrong guess would overwrite registers
    /// that the table does not list.
    pub(super) fn infer(texts: &[AmbiguousText], addresses: &BTreeSet<Register>) -> Self {
        let has_room = |text: &AmbiguousText| {
            let next = addresses
                .range(text.first..)
                .find(|next| **next != text.first)
                .filter(|next| next.table == text.first.table);
            text.length <= ValueType::TEXT_LEN_MAX / 2
                && next.is_none_or(|next| next.address - text.first.address >= text.length)
        };

        if texts.iter().all(|text| !text.is_writable && has_room(text)) {
            Self::Registers
        } else {
            Self::Bytes
        }
    }
}
