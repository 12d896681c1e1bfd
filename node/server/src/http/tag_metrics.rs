//! Exports tag values to Prometheus. Each node exports the segments that it owns, so scraping all
//! nodes yields each tag once.
//!
//! A tag with bad quality has no value, so that a graph shows a gap instead of the last value. Each
//! tag takes two lines of about 100 bytes, which is 2 MB for 10,000 tags.

use labkeeper_api::tags::Tags;
use labkeeper_model::{Quality, Sample, TagPath, Value};
use std::fmt::Write as _;

/// Returns this node's tags in the OpenMetrics text format.
pub(super) fn encode_owned_tags(tags: &Tags) -> String {
    let me = tags.cluster.identity().map(|identity| identity.node_id);
    let owned: Vec<_> = tags.with_readings(|machine, readings| {
        let is_owned =
            |path: &TagPath| me.is_some() && machine.ownership(path.segment()).owner == me;
        let owned = machine
            .site()
            .tags()
            .filter(|(path, _, tag)| tag.access.is_readable() && is_owned(path));
        owned
            .map(|(path, device, tag)| (readings.sample(&path, device), tag.unit.clone(), path))
            .collect()
    });

    encode(&owned)
}

/// Encodes samples, each given with its unit and tag path.
fn encode(tags: &[(Sample, String, TagPath)]) -> String {
    let family = |name: &str, help: &str| format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
    let mut values = family(
        "labkeeper_tag_value",
        "Latest value in the tag's unit; absent while it is bad.",
    );
    let mut qualities = family("labkeeper_tag_quality", "0 good, 1 uncertain, 2 bad.");

    for (sample, unit, path) in tags {
        // Names never need escaping, but a unit can be any text.
        let labels = format!(
            r#"segment="{}",device="{}",tag="{}""#,
            path.segment(),
            path.device(),
            path.tag()
        );
        let (quality, value) = match sample.quality {
            Quality::Good => (0, sample.value.as_ref()),
            Quality::Uncertain(_) => (1, sample.value.as_ref()),
            Quality::Bad(_) => (2, None),
        };

        // Writing to a `String` cannot fail.
        let _ = writeln!(qualities, "labkeeper_tag_quality{{{labels}}} {quality}");
        if let Some(number) = value.and_then(number) {
            let unit = unit
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('\n', r"\n");
            let _ = writeln!(
                values,
                "labkeeper_tag_value{{{labels},unit=\"{unit}\"}} {number}"
            );
        }
    }

    values + &qualities + "# EOF\n"
}

fn number(value: &Value) -> Option<String> {
    match value {
        Value::Bool(value) => Some(u8::from(*value).to_string()),
        Value::I64(_) | Value::U64(_) => Some(value.to_string()),
        Value::F64(value) => Some(format!("{value:?}")),
        Value::Text(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{BadReason, Timestamp, UncertainReason};

    #[test]
    fn bad_and_text_tags_export_a_quality_but_no_value() {
        let tag = |name: &str, unit: &str, value, quality| {
            let sample = Sample {
                time: Timestamp(0),
                value: Some(value),
                quality,
            };
            (
                sample,
                unit.to_owned(),
                TagPath::parse(&format!("s/d/{name}")).expect("a tag"),
            )
        };
        let text = encode(&[
            tag("p", "\"Hg\\", Value::F64(2.5e-9), Quality::Good),
            tag(
                "on",
                "",
                Value::Bool(true),
                Quality::Uncertain(UncertainReason::Stale),
            ),
            tag("t", "K", Value::F64(4.2), Quality::Bad(BadReason::Timeout)),
            tag("id", "", Value::Text("7".into()), Quality::Good),
        ]);
        let expected = [
            r#"labkeeper_tag_value{segment="s",device="d",tag="p",unit="\"Hg\\"} 2.5e-9"#,
            r#"labkeeper_tag_value{segment="s",device="d",tag="on",unit=""} 1"#,
            r#"labkeeper_tag_quality{segment="s",device="d",tag="p"} 0"#,
            r#"labkeeper_tag_quality{segment="s",device="d",tag="on"} 1"#,
            r#"labkeeper_tag_quality{segment="s",device="d",tag="t"} 2"#,
            r#"labkeeper_tag_quality{segment="s",device="d",tag="id"} 0"#,
        ];
        assert_eq!(
            text.lines()
                .filter(|line| !line.starts_with('#'))
                .collect::<Vec<_>>(),
            expected
        );
    }
}
