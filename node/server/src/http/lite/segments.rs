//! Renders the segments and the node that controls each. Having an owner is not enough: the owner
//! may be dead, its lease may have expired, or its takeover may be unfinished.

use super::page::{LiteParams, PageData};
use super::text::HtmlEscaped;
use labkeeper_proto::v1;

pub(super) fn section(data: &PageData) -> String {
    let rows: String = data
        .cluster
        .segments
        .iter()
        .map(|segment| row(segment, &data.cluster))
        .collect();
    let table = match (&data.not_ready_reason, rows.as_str()) {
        (None, "") => "<p>No segments are configured.</p>\n".to_owned(),
        (Some(_), "") => "<p class=\"doubt\">Not known.</p>\n".to_owned(),
        _ => format!("<table>\n{rows}</table>\n"),
    };
    format!("<h2>Segments</h2>\n{table}")
}

fn row(segment: &v1::SegmentStatus, cluster: &v1::GetClusterStatusResponse) -> String {
    let v1::SegmentStatus {
        name,
        devices,
        devices_online,
        ..
    } = segment;
    let link = LiteParams {
        selector: format!("{name}/**"),
        ..LiteParams::default()
    }
    .link();

    let cells = match controlling_node(segment, cluster) {
        Ok(controller) if *devices_online == 0 && *devices > 0 => {
            format!(
                "<td>{}<td class=\"doubt\">None of {devices} devices is known to be online",
                HtmlEscaped(&controller)
            )
        }
        Ok(controller) => format!(
            "<td>{}<td>{devices_online} of {devices} devices online",
            HtmlEscaped(&controller)
        ),
        Err(problem) => format!(
            "<td class=\"doubt\" colspan=\"2\">{}",
            HtmlEscaped(&problem)
        ),
    };

    format!(
        "<tr><td><a href=\"{link}\">{}</a>{cells}\n",
        HtmlEscaped(name)
    )
}

/// Returns the node that controls a segment, or the reason why none does.
fn controlling_node(
    segment: &v1::SegmentStatus,
    cluster: &v1::GetClusterStatusResponse,
) -> Result<String, String> {
    let v1::SegmentStatus {
        name,
        owner,
        home,
        epoch,
        ..
    } = segment;

    let is_alive = cluster
        .nodes
        .iter()
        .any(|node| node.name == *owner && node.role() != v1::NodeRole::Unreachable);
    if !is_alive || segment.lease_remaining_ms.unwrap_or(0) == 0 {
        return Err("Not controlled".to_owned());
    }

    let is_current = |takeover: &&v1::TakeoverStatus| {
        takeover.segment == *name && takeover.epoch == *epoch && takeover.to == *owner
    };
    if cluster
        .takeovers
        .iter()
        .filter(is_current)
        .any(|takeover| takeover.enabled_ms.is_none())
    {
        return Err(format!("{owner} is taking over"));
    }

    Ok(if home.is_empty() || home == owner {
        owner.clone()
    } else {
        format!("{owner}, for {home}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_controls_only_if_alive_with_lease_and_finished_takeover() {
        let segment = v1::SegmentStatus {
            name: "cryo".into(),
            owner: "a".into(),
            epoch: 3,
            lease_remaining_ms: Some(900),
            ..Default::default()
        };
        let node = |role: v1::NodeRole| v1::NodeStatus {
            name: "a".into(),
            role: role.into(),
            ..Default::default()
        };
        let cluster = |role| v1::GetClusterStatusResponse {
            nodes: vec![node(role)],
            ..Default::default()
        };
        let alive = cluster(v1::NodeRole::Follower);
        assert_eq!(controlling_node(&segment, &alive), Ok("a".into()));
        assert_eq!(
            controlling_node(
                &v1::SegmentStatus {
                    home: "b".into(),
                    ..segment.clone()
                },
                &alive
            ),
            Ok("a, for b".into())
        );

        let uncontrolled = Err("Not controlled".to_owned());
        assert_eq!(
            controlling_node(&segment, &cluster(v1::NodeRole::Unreachable)),
            uncontrolled
        );
        assert_eq!(
            controlling_node(
                &v1::SegmentStatus {
                    lease_remaining_ms: None,
                    ..segment.clone()
                },
                &alive
            ),
            uncontrolled
        );
        assert_eq!(
            controlling_node(
                &v1::SegmentStatus {
                    owner: String::new(),
                    ..segment.clone()
                },
                &alive
            ),
            uncontrolled
        );

        let takeover = v1::TakeoverStatus {
            segment: "cryo".into(),
            to: "a".into(),
            epoch: 3,
            ..Default::default()
        };
        let taking_over = v1::GetClusterStatusResponse {
            takeovers: vec![takeover],
            ..alive
        };
        assert_eq!(
            controlling_node(&segment, &taking_over),
            Err("a is taking over".into())
        );
    }
}
