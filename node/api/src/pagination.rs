//! Paginates responses that may be too large for one message. A page continues after the last name
//! of the previous page, so items that are added or removed in between do not shift the others.
//! Does no I/O.

use crate::error::ApiError;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use prost::Message;

/// Maximum size of a page, unless a single item is larger. It is half the default message limit of
/// gRPC clients.
const PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Tracks how many more items and bytes fit on a page.
pub(super) struct PageBudget {
    items_left: usize,
    bytes: usize,
}

impl PageBudget {
    pub(super) fn new(size: u32) -> Self {
        Self {
            items_left: size as usize,
            bytes: 0,
        }
    }

    /// Accounts for one more item if it fits. Returns whether it did.
    pub(super) fn try_add(&mut self, bytes: usize) -> bool {
        let fits = self.items_left > 0 && (self.bytes == 0 || self.bytes + bytes <= PAGE_BYTES_MAX);
        if fits {
            self.items_left -= 1;
            self.bytes += bytes;
        }
        fits
    }
}

/// Returns one page of items that are sorted by name, and the token of the next page. Returns all
/// items if `size` is 0.
pub(super) fn paginate<T: Message>(
    mut items: Vec<T>,
    name: impl Fn(&T) -> &str,
    size: u32,
    token: &str,
) -> (Vec<T>, String) {
    if size == 0 {
        return (items, String::new());
    }

    let begin = items.partition_point(|item| name(item) <= token);
    let mut budget = PageBudget::new(size);
    let count = items[begin..]
        .iter()
        .take_while(|item| budget.try_add(item.encoded_len()))
        .count();
    let end = begin + count;

    let next = if end < items.len() {
        items[begin..end]
            .last()
            .map_or_else(String::new, |last| name(last).to_owned())
    } else {
        String::new()
    };

    items.truncate(end);
    (items.split_off(begin), next)
}

/// Returns one page of a site configuration. The first page has everything except the devices. Each
/// page has the next tags, with their devices. The devices are given apart from `site`, so that
/// only those of one page are in memory.
///
/// # Errors
/// Fails if the site configuration has changed since the previous page.
pub(super) fn paginate_site(
    site: v1::Site,
    devices: impl Iterator<Item = (String, v1::Device)>,
    version: u64,
    size: u32,
    token: &str,
) -> Result<(v1::Site, String), ApiError> {
    if size == 0 {
        return Ok((
            v1::Site {
                devices: devices.collect(),
                ..site
            },
            String::new(),
        ));
    }

    let after = match token.split_once(' ') {
        None => None,
        Some((token_version, _)) if token_version != version.to_string() => {
            let message = format!(
                "the site is now at version {version}, but the previous pages were from version {token_version}"
            );
            return Err(ApiError::new(ErrorCode::SiteConflict, message));
        }
        Some((_, path)) => path.split_once('/'),
    };

    let mut page = if token.is_empty() {
        site
    } else {
        v1::Site::default()
    };
    let mut budget = PageBudget::new(size);
    let mut last = String::new();

    for (name, mut device) in devices {
        let tags = std::mem::take(&mut device.tags);
        let resume_at = after.filter(|(device, _)| name.as_str() <= *device);
        if resume_at.is_some_and(|(device, _)| name != device) {
            continue;
        }

        // A device counts as an item on its first page, so that a device without tags also appears
        // on a page.
        if resume_at.is_none() && !budget.try_add(device.encoded_len()) {
            return Ok((page, format!("{version} {last}")));
        }
        let device = page.devices.entry(name.clone()).or_insert(device);
        last = format!("{name}/{}", resume_at.map_or("", |(_, tag)| tag));

        for (tag, spec) in tags
            .into_iter()
            .filter(|(tag, _)| resume_at.is_none_or(|(_, last)| tag.as_str() > last))
        {
            if !budget.try_add(spec.encoded_len()) {
                return Ok((page, format!("{version} {last}")));
            }
            last = format!("{name}/{tag}");
            device.tags.insert(tag, spec);
        }
    }

    Ok((page, String::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(tag: &str, bytes: usize) -> v1::TagReading {
        v1::TagReading {
            tag: tag.to_owned(),
            description: "x".repeat(bytes),
            ..Default::default()
        }
    }

    #[test]
    fn pages_cover_all_items() {
        let all = || {
            ["a", "b", "c", "d", "e"]
                .map(|tag| reading(tag, 0))
                .to_vec()
        };
        let page = |size, token: &str| {
            let (tags, next) = paginate(all(), |reading| &reading.tag, size, token);
            (
                tags.into_iter()
                    .map(|reading| reading.tag)
                    .collect::<String>(),
                next,
            )
        };
        assert_eq!(page(0, ""), ("abcde".to_owned(), String::new()));
        assert_eq!(page(2, ""), ("ab".to_owned(), "b".to_owned()));
        assert_eq!(page(2, "b"), ("cd".to_owned(), "d".to_owned()));
        assert_eq!(
            page(2, "bb"),
            ("cd".to_owned(), "d".to_owned()),
            "the item that the token names was removed"
        );
        assert_eq!(page(1, "d"), ("e".to_owned(), String::new()));
        assert_eq!(page(9, "e"), (String::new(), String::new()));
    }

    #[test]
    fn page_is_limited_by_bytes() {
        let all = vec![
            reading("a", PAGE_BYTES_MAX),
            reading("b", 1_000),
            reading("c", PAGE_BYTES_MAX),
        ];
        let (tags, next) = paginate(all, |reading| &reading.tag, 1_000, "");
        assert_eq!((tags.len(), next.as_str()), (1, "a"));
    }

    #[test]
    fn site_configuration_is_split_between_tags() {
        let device = |tags: &[&str]| {
            let tags = tags
                .iter()
                .map(|tag| {
                    (
                        (*tag).to_owned(),
                        v1::Tag {
                            unit: "K".into(),
                            ..Default::default()
                        },
                    )
                })
                .collect();
            v1::Device {
                segment: "cryo".into(),
                tags,
                ..Default::default()
            }
        };
        let devices = [
            ("a", device(&["p", "q", "r"])),
            ("b", device(&[])),
            ("c", device(&["s"])),
        ];
        let site = v1::Site {
            name: "lab".into(),
            devices: devices
                .map(|(name, device)| (name.to_owned(), device))
                .into(),
            ..Default::default()
        };
        let without_devices = v1::Site {
            devices: [].into(),
            ..site.clone()
        };
        for size in 1..9 {
            let mut joined = v1::Site::default();
            let mut token = String::new();
            let mut pages = 0;
            loop {
                let (page, next) = paginate_site(
                    without_devices.clone(),
                    site.devices.clone().into_iter(),
                    7,
                    size,
                    &token,
                )
                .expect("the same version");
                assert!(
                    page.devices
                        .values()
                        .map(|device| device.tags.len())
                        .sum::<usize>()
                        <= size as usize
                );
                labkeeper_proto::convert::add_site_page(&mut joined, page);
                pages += 1;
                if next.is_empty() {
                    break;
                }
                token = next;
            }
            assert_eq!(joined, site, "in pages of {size}");
            assert_eq!(pages, 7usize.div_ceil(size as usize).max(1));
            assert!(
                size > 6
                    || paginate_site(
                        without_devices.clone(),
                        site.devices.clone().into_iter(),
                        8,
                        size,
                        &token
                    )
                    .is_err(),
                "the site version has changed"
            );
        }
    }
}
