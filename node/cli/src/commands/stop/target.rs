//! Decides what the word after `labkeeper stop` names. It never chooses between two meanings.

use super::device::DeviceTag;
use super::tag::LOOK_TIMEOUT;
use crate::client::{Client, ClientArgs};
use crate::commands::presets;
use crate::commands::site::fetch_config;
use crate::commands::tags::outage;
use crate::error::CliError;
use labkeeper_drivers::capabilities;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, ErrorCode, TagPath};
use tokio::time::timeout;

/// The first parts of the names that `labkeeper outage` lists. `ramp/TAG` is the tag.
const PAUSED_WORK_KINDS: [&str; 3] = ["program", "actor", "restore"];

/// Something that can be stopped.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Target {
    Tag(String),
    Device { path: String, tags: Vec<DeviceTag> },
    Command(String),
    Run(u64),
    Program(String),
    Restore { id: String, preset: String },
    PausedWork(String),
}

impl Target {
    /// Names the target, with a command that can mean nothing else.
    fn describe(&self) -> String {
        match self {
            Self::Tag(path) => format!("a tag (`labkeeper stop {path}`)"),
            Self::Device { path, .. } => format!("a device (`labkeeper stop {path}`)"),
            Self::Command(id) => format!("a command (`labkeeper stop {id}`)"),
            Self::Run(id) => format!("a run (`labkeeper runs stop {id}`)"),
            Self::Program(path) => format!("a program (`labkeeper stop {path}`)"),
            Self::Restore { id, preset } => {
                format!("a restore of {preset} (`labkeeper preset stop {id}`)")
            }
            Self::PausedWork(name) => format!("paused work (`labkeeper outage stop {name}`)"),
        }
    }
}

/// Returns the one thing that `word` names.
pub(super) async fn find(
    client: &Client,
    args: &ClientArgs,
    word: &str,
) -> Result<Target, CliError> {
    // A full path needs no search, so nothing delays its stop.
    let path = word.strip_prefix("ramp/").unwrap_or(word);
    if let Some(tag) = [word, path]
        .into_iter()
        .find(|text| TagPath::parse(text).is_ok())
    {
        return Ok(tag_or_its_program(args, tag).await);
    }

    if CommandId::parse(word).is_some() {
        let restores = presets::fetch_restores(client).await?;
        let restore = restores
            .into_iter()
            .find(|restore| restore.id.eq_ignore_ascii_case(word));
        return Ok(match restore {
            Some(restore) => Target::Restore {
                id: restore.id,
                preset: restore.name,
            },
            None => Target::Command(word.to_owned()),
        });
    }

    let (_, site) = fetch_config(args).await?;
    let mut found = site.map_or_else(Vec::new, |site| in_site(&site, word));
    match word.split_once('/') {
        None => {
            found.extend(word.parse::<u64>().ok().map(Target::Run));
            for restore in presets::fetch_restores(client).await? {
                if restore.name == word && presets::is_under_way(&restore) {
                    found.push(Target::Restore {
                        id: restore.id,
                        preset: restore.name,
                    });
                }
            }
        }
        Some((kind, _)) if PAUSED_WORK_KINDS.contains(&kind) => {
            let work = outage::fetch(client).await?.work;
            if work.iter().any(|item| item.name == word) {
                found.push(Target::PausedWork(word.to_owned()));
            }
        }
        Some(_) => {}
    }
    only(word, found)
}

/// Returns the tag, or the program if the tag is its `running`. Only the program's stop ends a run.
async fn tag_or_its_program(args: &ClientArgs, tag: &str) -> Target {
    // The tag may be a pump's, whose stop must not depend on the configuration.
    if let Some(device) = tag.strip_suffix("/running")
        && let Ok(Ok((_, Some(site)))) = timeout(LOOK_TIMEOUT, fetch_config(args)).await
        && let [program @ Target::Program(_)] = in_site(&site, device).as_slice()
    {
        return program.clone();
    }

    Target::Tag(tag.to_owned())
}

/// Returns the devices, programs and writable tags whose paths end with `word`.
fn in_site(site: &SiteSpec, word: &str) -> Vec<Target> {
    let end = format!("/{word}");
    let mut found = vec![];

    for (name, device) in &site.devices {
        let path = format!("{}/{name}", device.segment);
        // The full path of a device has only this meaning, so that every device can be named.
        let is_exact = path == word;
        if !is_exact && !path.ends_with(&end) {
            continue;
        }

        let target = if capabilities(device).is_program {
            Target::Program(path)
        } else {
            let tags = DeviceTag::all_of(site, name.as_str());
            Target::Device { path, tags }
        };
        if is_exact {
            return vec![target];
        }
        found.push(target);
    }

    for (path, _, spec) in site.tags() {
        if spec.access.is_writable() && path.as_str().ends_with(&end) {
            found.push(Target::Tag(path.to_string()));
        }
    }
    found
}

fn only(word: &str, mut found: Vec<Target>) -> Result<Target, CliError> {
    if found.len() > 1 {
        let meanings: Vec<String> = found.iter().map(Target::describe).collect();
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            format!(
                "nothing was stopped, because {word:?} can mean {}",
                meanings.join(" or ")
            ),
            "use one of these commands",
        ));
    }

    found.pop().ok_or_else(|| {
        CliError::failed_with(
            ErrorCode::UnknownTag,
            format!(
                "nothing was stopped: {word:?} is not a writable tag, a device, a program, a run or a restore that is under way"
            ),
            "see `labkeeper ramp`, `labkeeper runs` and `labkeeper device` for names",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::fake::FakeNode;
    use std::time::Duration;

    #[tokio::test]
    async fn tag_named_running_is_the_target_if_the_configuration_cannot_be_fetched() {
        // The fake node has no site service, so it refuses the request at once.
        let node = FakeNode::start().await;
        let args = ClientArgs {
            endpoint: vec![node.endpoint()],
            timeout: Duration::from_secs(20),
            json: false,
            actor: None,
        };
        let client = Client::new(&args).expect("a client");
        assert!(fetch_config(&args).await.is_err());

        let target = find(&client, &args, "cryo/pump/running").await;

        assert_eq!(target, Ok(Target::Tag("cryo/pump/running".to_owned())));
    }

    #[test]
    fn word_with_two_meanings_is_refused_with_a_command_for_each() {
        let restore = Target::Restore {
            id: "018f".into(),
            preset: "7".into(),
        };

        let error = only("7", vec![Target::Run(7), restore]).expect_err("two meanings");

        let text = error.to_string();
        assert!(text.contains("`labkeeper runs stop 7`"), "{text}");
        assert!(text.contains("`labkeeper preset stop 018f`"), "{text}");
        assert_eq!(only("7", vec![Target::Run(7)]), Ok(Target::Run(7)));
        assert!(only("x", vec![]).is_err_and(|error| error.has_code(ErrorCode::UnknownTag)));
    }
}
