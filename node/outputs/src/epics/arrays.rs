//! Copies the arrays that clients use from their owners. A tag's sample is only a summary, which
//! shows when the array has changed.

use super::hub::Hub;
use futures::StreamExt as _;
use labkeeper_epics::Elements;
use labkeeper_epics::ca::dbr::VALUE_BYTES_MAX;
use labkeeper_host::task::spawn;
use labkeeper_model::site::ElementType;
use labkeeper_model::{TagPath, Value};
use labkeeper_proto::v1;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest time for one transfer. The largest array needs 27 s on a link of 10 Mbit/s.
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause after a failed transfer, so that an overloaded owner is not asked again at once.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The smallest channel of an array that has grown. That many doubles fit into the 16 KiB that
/// older clients accept by default.
const GROWN_CAPACITY_MIN: usize = 2_000;
/// The factor of the room that an array gets when it grows. A trace then outgrows three more
/// channels on its way to a million points.
const GROWTH_FACTOR: usize = 8;

/// The element type and the capacity of an array's channels.
pub(super) type Layout = (ElementType, u32);

/// Returns the layout for new elements. It is exact at first, because some clients take it for the
/// array's shape. A change disconnects the clients, so an array that has grown gets room for more.
pub(super) fn layout(previous: Option<Layout>, elements: &Elements) -> Layout {
    let count = elements.count().max(1);
    let capacity = match previous.filter(|(element, _)| *element == elements.element) {
        None => count,
        Some((_, capacity)) if count <= capacity as usize => capacity as usize,
        // A client may ask for the whole capacity as doubles, with their properties.
        Some(_) => (GROWTH_FACTOR * count)
            .clamp(GROWN_CAPACITY_MIN, VALUE_BYTES_MAX / (size_of::<f64>() + 1))
            .max(count),
    };
    (
        elements.element,
        u32::try_from(capacity).unwrap_or(u32::MAX),
    )
}

#[derive(Default)]
pub(super) struct ArrayCopy {
    /// The elements, or the reason why there are none. `None` until the first transfer has ended.
    pub elements: Option<Result<Arc<Elements>, String>>,
    /// The summary for which the last transfer was started.
    summary: Option<Value>,
    is_fetching: bool,
}

impl ArrayCopy {
    /// Starts a transfer, unless one is running or the copy matches the summary.
    pub(super) fn update(&mut self, hub: &Arc<Hub>, path: &TagPath, summary: Option<Value>) {
        if self.is_fetching || (self.summary == summary && matches!(self.elements, Some(Ok(_)))) {
            return;
        }

        self.is_fetching = true;
        self.summary = summary;
        let hub = Arc::clone(hub);
        let path = path.clone();
        spawn(async move {
            let elements = timeout(FETCH_TIMEOUT, fetch(&hub, &path))
                .await
                .unwrap_or_else(|_| Err("the owner is too slow".to_owned()));
            let has_failed = elements.is_err();
            hub.change_tag(&path, |entry| {
                entry.derived_from = None;
                entry
                    .array
                    .iter_mut()
                    .for_each(|copy| copy.elements = Some(elements.clone()));
            });

            if has_failed {
                sleep(RETRY_DELAY).await;
            }
            hub.change_tag(&path, |entry| {
                entry
                    .array
                    .iter_mut()
                    .for_each(|copy| copy.is_fetching = false)
            });
        });
    }
}

async fn fetch(hub: &Hub, path: &TagPath) -> Result<Arc<Elements>, String> {
    let request = v1::GetArrayRequest {
        tag: path.to_string(),
        ..Default::default()
    };
    let mut parts = labkeeper_api::arrays::get(&hub.services, request)
        .await
        .map_err(|error| error.message)?;

    let mut element = None;
    let mut bytes = vec![];
    while let Some(part) = parts.next().await {
        let part = part.map_err(|error| error.message)?;
        element = element.or(ElementType::parse(&part.element));
        bytes.extend_from_slice(&part.data);
    }

    Ok(Arc::new(Elements {
        element: element.ok_or("the owner has not read the array")?,
        bytes,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channel_is_exact_until_its_array_grows_and_never_shrinks() {
        let mut last = None;
        let capacities = [100, 100, 101, 2_000, 0, 2_001].map(|count| {
            let next = layout(
                last,
                &Elements {
                    element: ElementType::U8,
                    bytes: vec![0; count],
                },
            );
            last = Some(next);
            next.1
        });
        assert_eq!(capacities, [100, 100, 2_000, 2_000, 2_000, 16_008]);
    }
}
