//! API for screens as typed messages, which the web UI uses. They are converted to and from the
//! stored TOML.

use super::renames::follow_in_screen;
use super::{
    commit_change, find, image_type, invalid, local, read, revision_of, revision_to_wire,
    revisions_to_wire,
};
use crate::commit::Proposals;
use crate::error::ApiError;
use labkeeper_config::Finding;
use labkeeper_config::documents::{SOURCE_BYTES_MAX, screen as screen_toml};
use labkeeper_machine::RequestOrigin;
use labkeeper_machine::documents::DocumentKind::Screen;
use labkeeper_machine::documents::{
    Content, DocumentChange, Documents, Images, TEXT_BYTES_MAX, hash,
};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_raft::run_blocking;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns a store that is not older than the version that a client has seen. After a restore from
/// a backup, the version may be lower.
///
/// # Errors
/// Fails if this node is behind and finds no leader.
pub async fn read_at_least(
    cluster: &Proposals,
    min_version: u64,
) -> Result<Arc<Documents>, ApiError> {
    let is_behind = local(cluster).version < min_version;
    read(cluster, is_behind).await
}

/// Returns a store that has an image, if the site has it. The client may have its hash from a node
/// that is ahead of this one.
///
/// # Errors
/// Fails if this node lacks the image and finds no leader.
pub async fn read_with_image(
    cluster: &Proposals,
    image_hash: &str,
) -> Result<Arc<Documents>, ApiError> {
    let is_missing = !local(cluster).images.contains_key(image_hash);
    read(cluster, is_missing).await
}

pub async fn list_screens(
    cluster: &Proposals,
    request: v1::ListScreensRequest,
) -> Result<v1::ListScreensResponse, ApiError> {
    Ok(list(
        &*read_at_least(cluster, request.min_version).await?,
        request.unless_version,
    ))
}

pub async fn get_screen(
    cluster: &Proposals,
    request: v1::GetScreenRequest,
) -> Result<v1::GetScreenResponse, ApiError> {
    get(
        cluster,
        &*read_at_least(cluster, request.min_version).await?,
        &request.name,
        request.revision,
    )
}

pub async fn get_image(
    cluster: &Proposals,
    request: v1::GetImageRequest,
) -> Result<v1::GetImageResponse, ApiError> {
    image(
        &*read_with_image(cluster, &request.hash).await?,
        &request.hash,
    )
}

/// Lists the screens. If several have the start flag, the one that was saved last is the start
/// page.
pub fn list(store: &Documents, unless_version: Option<u64>) -> v1::ListScreensResponse {
    if unless_version == Some(store.version) {
        return v1::ListScreensResponse {
            screens: vec![],
            version: store.version,
            unchanged: true,
        };
    }

    let heads: Vec<_> = store
        .list(Screen)
        .map(|(name, revision, content)| (name, revision, screen_toml::parse_head(&content.text)))
        .collect();
    let start_version = heads
        .iter()
        .filter(|(_, _, head)| head.start)
        .map(|(_, revision, _)| revision.version)
        .max();

    let screens = heads
        .into_iter()
        .map(|(name, revision, head)| v1::ScreenSummary {
            name: name.to_owned(),
            title: head.title,
            start: start_version == Some(revision.version),
            current: Some(revision_to_wire(revision)),
        });

    v1::ListScreensResponse {
        screens: screens.collect(),
        version: store.version,
        unchanged: false,
    }
}

/// Returns a revision of a screen with the current names of its tags; the current revision for the
/// number 0.
///
/// # Errors
/// Fails if the screen or the revision is not stored, or is a deletion.
pub fn get(
    cluster: &Proposals,
    store: &Documents,
    name: &str,
    number: u64,
) -> Result<v1::GetScreenResponse, ApiError> {
    let revision = find(store, Screen, name, number)?;
    let deleted = || {
        ApiError::new(
            ErrorCode::UnknownDocument,
            format!("screen {name} was deleted"),
        )
    };
    let content = revision.content.as_ref().ok_or_else(deleted)?;

    let site = cluster.read(|machine| Arc::clone(machine.site()));
    Ok(v1::GetScreenResponse {
        screen: Some(run_blocking(|| {
            from_content(content).map(|screen| follow_in_screen(&site, screen))
        })?),
        revision: revision.number,
        revisions: revisions_to_wire(store, Screen, name),
        version: store.version,
    })
}

/// Returns an image as data. No route serves the bare bytes, because a browser would run the
/// scripts of an SVG that it opens as a page.
///
/// # Errors
/// Fails if no stored revision uses the image.
pub fn image(store: &Documents, image_hash: &str) -> Result<v1::GetImageResponse, ApiError> {
    let data = store
        .images
        .get(image_hash)
        .ok_or_else(|| ApiError::new(ErrorCode::UnknownDocument, "no image has this hash"))?;
    Ok(v1::GetImageResponse {
        media_type: image_type(image_hash, data)?.media_type().to_owned(),
        data: data.to_vec(),
    })
}

/// Saves a screen with its new images. If it is the start page, clears the flag of the former start
/// page.
///
/// # Errors
/// Fails if the screen or an image is invalid. See also [`commit_change`].
pub async fn save(
    cluster: &Proposals,
    request: v1::SaveScreenRequest,
) -> Result<v1::SaveScreenResponse, ApiError> {
    let v1::SaveScreenRequest {
        name,
        screen,
        expected_revision,
        id,
        actor,
        reason,
    } = request;
    let screen = screen.ok_or_else(|| ApiError::new(ErrorCode::BadRequest, "screen: missing"))?;
    let (content, new_images) = run_blocking(|| to_content(screen))?;

    let change = DocumentChange {
        kind: Screen,
        name: name.clone(),
        expected_revision: Some(expected_revision),
        content: Some(content.clone()),
        new_images,
    };
    let store = commit_change(
        cluster,
        change,
        &id,
        RequestOrigin::new(actor.clone(), reason),
    )
    .await?;

    let revision = revision_of(&store, Screen, &name, &content);
    let saved = run_blocking(|| from_content(&content))?;
    let is_current = store
        .current(Screen, &name)
        .is_some_and(|(current, _)| current.number == revision);
    let former_starts = if saved.start && is_current {
        run_blocking(|| without_start_flags(&store, &name))
    } else {
        vec![]
    };

    for former in former_starts {
        let origin = RequestOrigin::new(actor.clone(), format!("{name} is the new start page"));
        // The save has succeeded either way, and `list` prefers the newer start page.
        if let Err(error) = commit_change(cluster, former, "", origin).await {
            tracing::warn!(%error, "the former start page keeps its start flag");
        }
    }

    Ok(v1::SaveScreenResponse {
        screen: Some(saved),
        revision,
        version: local(cluster).version,
    })
}

/// Returns the changes that clear the start flag of every screen but one.
fn without_start_flags(store: &Documents, except: &str) -> Vec<DocumentChange> {
    let flagged = store.list(Screen).filter(|(name, _, content)| {
        *name != except && screen_toml::parse_head(&content.text).start
    });
    let changes = flagged.filter_map(|(name, revision, content)| {
        let text = screen_toml::to_toml(&v1::Screen {
            start: false,
            ..from_content(content).ok()?
        });
        Some(DocumentChange {
            kind: Screen,
            name: name.to_owned(),
            expected_revision: Some(revision.number),
            content: Some(Content {
                text: text.into(),
                images: content.images.clone(),
            }),
            new_images: Images::new(),
        })
    });
    changes.collect()
}

fn parse(text: &str) -> Result<v1::Screen, ApiError> {
    screen_toml::parse("", text)
        .map_err(|error| invalid(error.code, error.findings.iter().map(describe)))
}

/// Describes an error for a user who sees cards and no file: the key `cards.2.items.0.tag` becomes
/// "card 3, item 1, tag".
fn describe(finding: &Finding) -> String {
    let mut place: Vec<String> = vec![];
    for part in finding.key.split('.') {
        if let (Ok(index), Some(list)) = (part.parse::<usize>(), place.last_mut()) {
            *list = format!("{} {}", list.trim_end_matches('s'), index + 1);
        } else {
            place.push(part.to_owned());
        }
    }

    format!(
        "{}: {}; {}",
        place.join(", "),
        finding.message,
        finding.remedy
    )
}

fn from_content(content: &Content) -> Result<v1::Screen, ApiError> {
    let mut screen = parse(&content.text)?;
    for card in &mut screen.cards {
        card.image_hash = content.images.get(&card.image).cloned().unwrap_or_default();
    }
    Ok(screen)
}

/// Validates a screen. Returns its canonical content and its new images.
fn to_content(mut screen: v1::Screen) -> Result<(Content, Images), ApiError> {
    let mut images = BTreeMap::<String, String>::new();
    let mut new_images = Images::new();

    for card in screen
        .cards
        .iter_mut()
        .filter(|card| card.r#type == "drawing")
    {
        if !card.image_data.is_empty() {
            let detected = image_type(&card.image, &card.image_data)?;
            card.image = detected.file_name(&card.image);
            card.image_hash = hash(&card.image_data);
            new_images.insert(
                card.image_hash.clone(),
                std::mem::take(&mut card.image_data).into(),
            );
        }

        if card.image.is_empty() {
            continue;
        }

        // Two different uploads may have the same file name.
        if images
            .get(&card.image)
            .is_some_and(|other| *other != card.image_hash)
        {
            let extension = card.image.rsplit('.').next().unwrap_or_default();
            card.image = format!(
                "image-{}.{extension}",
                card.image_hash.get(..12).unwrap_or_default()
            );
        }
        images.insert(card.image.clone(), card.image_hash.clone());
    }

    let draft = screen_toml::to_toml(&screen);
    if draft.len() > SOURCE_BYTES_MAX {
        let message = format!(
            "the screen would have {} bytes, and the limit is {TEXT_BYTES_MAX}",
            draft.len()
        );
        return Err(ApiError::new(ErrorCode::DocumentLimit, message));
    }

    Ok((
        Content {
            text: screen_toml::to_toml(&parse(&draft)?).into(),
            images,
        },
        new_images,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawing(file: &str, data: &[u8]) -> v1::Card {
        v1::Card {
            r#type: "drawing".into(),
            image: file.into(),
            image_data: data.to_vec(),
            ..v1::Card::default()
        }
    }

    fn screen_with(cards: Vec<v1::Card>) -> v1::Screen {
        v1::Screen {
            cards,
            ..v1::Screen::default()
        }
    }

    #[test]
    fn different_uploads_with_one_name_are_both_stored() {
        let first = b"\xFF\xD8\xFF1";
        let second = b"\xFF\xD8\xFF2";
        let cards = vec![
            drawing("My photo.jpeg", first),
            drawing("My photo.jpeg", second),
            drawing("My photo.jpeg", first),
        ];
        let (content, new_images) = to_content(screen_with(cards)).expect("a valid screen");
        let saved = from_content(&content).expect("a valid text");
        let hashes: Vec<String> = saved
            .cards
            .iter()
            .map(|card| card.image_hash.clone())
            .collect();
        assert_eq!(hashes, [hash(first), hash(second), hash(first)]);
        assert_eq!(
            (saved.cards[0].image.as_str(), new_images.len()),
            ("my-photo.jpg", 2)
        );
        assert_eq!(
            to_content(saved).expect("a valid screen"),
            (content, Images::new())
        );
    }

    #[test]
    fn errors_name_the_card_or_the_image() {
        let message = |card: v1::Card| {
            to_content(screen_with(vec![drawing("", b""), card]))
                .expect_err("an invalid screen")
                .message
        };
        let items = vec![v1::DrawingItem {
            symbol: "valve".into(),
            x: 120.0,
            ..v1::DrawingItem::default()
        }];
        assert!(
            message(v1::Card {
                items,
                ..drawing("", b"")
            })
            .starts_with("card 2, item 1, at: 120 is not between 0 and 100")
        );
        assert!(
            message(drawing("a.svg", b"<html></html>")).starts_with("image a.svg is not a PNG")
        );
    }
}
