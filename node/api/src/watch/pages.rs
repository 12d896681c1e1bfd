//! Encodes a message field by field, and starts a new message when one is full. A message can be
//! split between entries of repeated fields, and the parts together carry the same data. Does no
//! I/O.

use crate::pagination::PageBudget;
use prost::Message;
use prost::bytes::Bytes;
use prost::encoding;

/// Encodes a sequence of size-limited messages.
pub(super) struct PageEncoder {
    size: u32,
    budget: PageBudget,
    current: Vec<u8>,
    done: Vec<Bytes>,
}

impl PageEncoder {
    /// Limits each message to `size` entries and to a byte size that every client accepts. If
    /// `size` is 0, produces one message of any size.
    pub(super) fn new(size: u32) -> Self {
        Self {
            size,
            budget: PageBudget::new(size),
            current: vec![],
            done: vec![],
        }
    }

    /// Adds an entry to a repeated message field.
    pub(super) fn add<T: Message>(&mut self, field: u32, entry: &T) {
        // Computing the length costs as much as encoding, so do it only once.
        self.begin_entry(field, entry.encoded_len());
        entry.encode_raw(&mut self.current);
    }

    /// Like [`Self::add`], for an entry that is already encoded.
    pub(super) fn add_encoded(&mut self, field: u32, entry: &[u8]) {
        self.begin_entry(field, entry.len());
        self.current.extend_from_slice(entry);
    }

    fn begin_entry(&mut self, field: u32, length: usize) {
        if self.size > 0 && !self.budget.try_add(length) {
            self.end_page();
            self.budget.try_add(length);
        }
        encoding::encode_key(
            field,
            encoding::WireType::LengthDelimited,
            &mut self.current,
        );
        encoding::encode_varint(length as u64, &mut self.current);
    }

    /// Adds an entry to a repeated string field.
    pub(super) fn add_text(&mut self, field: u32, text: &str) {
        encoding::string::encode(field, &text.to_owned(), &mut self.current);
    }

    /// Ends the current page. Does nothing if pagination is off.
    pub(super) fn end_page(&mut self) {
        if self.size > 0 && !self.current.is_empty() {
            self.done.push(std::mem::take(&mut self.current).into());
            self.budget = PageBudget::new(self.size);
        }
    }

    /// Returns all messages. The list is empty if nothing was added.
    pub(super) fn finish(mut self) -> Vec<Bytes> {
        if !self.current.is_empty() {
            self.done.push(self.current.into());
        }
        self.done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_proto::v1::{TagReading, WatchTagsResponse};

    #[test]
    fn pages_contain_all_entries_and_respect_the_limits() {
        let reading = |n: usize| TagReading {
            tag: format!("s/d/{n}"),
            description: "x".repeat(700_000 * (n % 2)),
            ..Default::default()
        };
        let all: Vec<TagReading> = (0..9).map(reading).collect();
        let lengths = |size| {
            let mut pages = PageEncoder::new(size);
            pages.add_text(4, "s/d/gone");
            all.iter().for_each(|reading| pages.add(1, reading));
            pages.end_page();
            let messages: Vec<_> = pages
                .finish()
                .into_iter()
                .map(|bytes| WatchTagsResponse::decode(bytes).expect("a message"))
                .collect();
            assert_eq!(messages[0].removed, ["s/d/gone"]);
            assert_eq!(
                messages
                    .iter()
                    .flat_map(|message| message.readings.clone())
                    .collect::<Vec<_>>(),
                all
            );
            messages
                .iter()
                .map(|message| message.readings.len())
                .collect::<Vec<_>>()
        };
        assert_eq!(lengths(0), [9]);
        assert_eq!(lengths(4), [4, 4, 1]);
        assert_eq!(lengths(100), [5, 4], "a page is limited to two megabytes");
        assert!(PageEncoder::new(3).finish().is_empty());
    }
}
