//! Tests that render the whole `/lite` page.

use super::*;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::value::Kind;

/// A hostile string for testing HTML escaping.
const HOSTILE: &str = "<script>alert(1)</script>\"&'";
const NOON: Timestamp = Timestamp::from_millis(1_772_366_400_000);

fn reading(tag: &str, quality: v1::Quality) -> v1::TagReading {
    let value = Some(v1::Value {
        kind: Some(Kind::Number(35.5)),
    });
    let sample = v1::Sample {
        time_unix_ns: NOON.0 - 14_000_000_000,
        value,
        quality: quality.into(),
        ..Default::default()
    };
    v1::TagReading {
        tag: tag.into(),
        unit: "degC".into(),
        sample: Some(sample),
        ..Default::default()
    }
}

fn alarm(path: &str) -> v1::AlarmStatus {
    v1::AlarmStatus {
        alarm: path.into(),
        state: "unacknowledged".into(),
        priority: "high".into(),
        active: true,
        raised_unix_ns: Some(NOON.0 - 60_000_000_000),
        action: "Look whether the chiller runs.".into(),
        ..Default::default()
    }
}

fn page_data() -> PageData {
    let node = v1::NodeStatus {
        name: "lab-b".into(),
        role: v1::NodeRole::Leader.into(),
        ..Default::default()
    };
    let segment = |name: &str, owner: &str| v1::SegmentStatus {
        name: name.into(),
        owner: owner.into(),
        devices: 3,
        devices_online: 2,
        lease_remaining_ms: Some(900),
        ..Default::default()
    };
    let tag = "cryo/chiller-1/outlet_temperature";
    let tags = vec![
        reading(tag, v1::Quality::Good),
        reading("cryo/chiller-2/flow", v1::Quality::BadTimeout),
    ];
    PageData {
        not_ready_reason: None,
        cluster: v1::GetClusterStatusResponse {
            site_name: "Cold lab".into(),
            answered_by: "lab-c".into(),
            leader: "lab-b".into(),
            nodes: vec![node],
            segments: vec![segment("cryo", "lab-b"), segment("vacuum", "")],
            ..Default::default()
        },
        alarms: vec![alarm(&format!("{tag}/warm"))],
        alarm_readings: vec![reading(tag, v1::Quality::Good)],
        values: Ok(v1::GetTagsResponse {
            tags,
            next_page_token: String::new(),
        }),
        now: NOON,
    }
}

#[track_caller]
fn assert_contains(html: &str, texts: &[&str]) {
    for text in texts {
        assert!(html.contains(text), "{text:?} is missing in\n{html}");
    }
}

#[test]
fn page_shows_leader_alarms_owners_and_values() {
    let html = page_data().html(&LiteParams::default());
    assert_contains(
        &html,
        &[
            "<title>Cold lab</title>",
            "Leader: lab-b; served by lab-c. As of <b>12:00:00</b> UTC, 2026-03-01.",
        ],
    );
    assert_contains(
        &html,
        &[
            "<b class=\"mark\">2</b> high: <b>Outlet temperature is warm</b> chiller-1",
            "Since 11:59:00, not acknowledged.",
        ],
    );
    assert_contains(
        &html,
        &["Now <b>35.50</b> °C.<br><b>Look whether the chiller runs.</b>"],
    );
    assert_contains(
        &html,
        &[
            ">cryo</a><td>lab-b<td>2 of 3 devices online",
            ">vacuum</a><td class=\"doubt\" colspan=\"2\">Not controlled",
        ],
    );
    assert_contains(
        &html,
        &["<th colspan=\"3\">cryo/chiller-1\n<tr><td>outlet_temperature<td>35.50<td>°C"],
    );
    assert_contains(
        &html,
        &["<tr class=\"doubt\"><td>flow<br><i>No answer; was 35.50 °C 14 s ago</i><td>—<td>°C"],
    );
    let at = |text: &str| {
        html.find(text)
            .unwrap_or_else(|| panic!("{text:?} is missing"))
    };
    assert!(at("<h2>Alarms") < at("<h2>Segments") && at("<h2>Segments") < at("<h2>Values"));
}

#[test]
fn user_supplied_text_is_escaped() {
    let mut data = page_data();
    let hostile = || HOSTILE.to_owned();
    let cluster = &mut data.cluster;
    cluster.site_name = hostile();
    cluster.answered_by = hostile();
    cluster.leader = hostile();
    for segment in &mut cluster.segments {
        segment.name = hostile();
        segment.owner = hostile();
        segment.home = hostile();
    }
    cluster.nodes[0].name = hostile();
    let first = v1::AlarmStatus {
        priority: hostile(),
        acknowledged: true,
        acknowledged_by: hostile(),
        action: hostile(),
        ..alarm(HOSTILE)
    };
    let second = v1::AlarmStatus {
        action: String::new(),
        text: hostile(),
        ..alarm(&format!("a/{HOSTILE}/{HOSTILE}"))
    };
    data.alarms = vec![first, second];
    let text = v1::Sample {
        value: Some(v1::Value {
            kind: Some(Kind::Text(hostile())),
        }),
        ..Default::default()
    };
    for reading in data.alarm_readings.iter_mut().chain(
        data.values
            .iter_mut()
            .flat_map(|response| &mut response.tags),
    ) {
        reading.tag = format!("{HOSTILE}/{HOSTILE}/{HOSTILE}");
        reading.unit = hostile();
        reading.sample = Some(text.clone());
    }
    if let Ok(response) = &mut data.values {
        response.next_page_token = hostile();
    }
    data.not_ready_reason = Some(hostile());
    let params = LiteParams {
        selector: hostile(),
        after: hostile(),
        alarms: hostile(),
        still: false,
    };
    let error_page = PageData {
        values: Err(ApiError::new(ErrorCode::BadSelector, HOSTILE)),
        ..self::page_data()
    }
    .html(&params);
    for html in [data.html(&params), error_page] {
        assert!(html.matches("&lt;script&gt;").count() > 1, "{html}");
        let lower = html.to_lowercase();
        assert!(
            !lower.contains("<script") && !html.contains("\"&'") && !html.contains("\"&#39;"),
            "{html}"
        );
    }
}

#[test]
fn page_without_a_leader_does_not_claim_there_are_no_alarms() {
    let mut data = page_data();
    data.not_ready_reason = Some("no leader is known".into());
    data.cluster.leader = String::new();
    data.alarms = vec![];
    let html = data.html(&LiteParams::default());
    assert_contains(
        &html,
        &[
            "No leader",
            "may be out of date:</b> no leader is known.",
            "<p class=\"doubt\">Not known.</p>",
        ],
    );
    assert!(!html.contains("No alarms need attention"), "{html}");
    data.not_ready_reason = None;
    assert_contains(
        &data.html(&LiteParams::default()),
        &["No alarms need attention."],
    );
}

#[test]
fn truncated_lists_link_to_the_rest() {
    let mut data = page_data();
    data.alarms = vec![alarm("cryo/chiller-1/flow/low"); 53];
    if let Ok(response) = &mut data.values {
        response.next_page_token = "cryo/chiller-2/flow".into();
    }
    let params = LiteParams {
        selector: "cryo/**".into(),
        ..LiteParams::default()
    };
    let html = data.html(&params);
    assert_eq!(html.matches("class=\"alarm").count(), 50);
    assert_contains(
        &html,
        &["<a href=\"lite?selector=cryo/**&amp;alarms=all\">3 more alarms</a>"],
    );
    assert_contains(
        &html,
        &["<a href=\"lite?selector=cryo/**&amp;after=cryo/chiller-2/flow\">Next page, after"],
    );
    let all = data.html(&LiteParams {
        alarms: "all".into(),
        ..params
    });
    assert_eq!(all.matches("class=\"alarm").count(), 53);
}

#[test]
fn page_refreshes_unless_paused() {
    let refresh = "http-equiv=\"refresh\"";
    let html = page_data().html(&LiteParams::default());
    assert_contains(&html, &[refresh, "<a href=\"lite?still=true\">pause</a>"]);
    let html = page_data().html(&LiteParams {
        still: true,
        ..LiteParams::default()
    });
    assert!(!html.contains(refresh), "{html}");
    assert_contains(
        &html,
        &["Auto-refresh is off: <a href=\"lite?\">refresh</a> every 15 s."],
    );
}

#[test]
fn colours_match_the_web_ui() {
    let colours = |css: &str| -> std::collections::BTreeSet<String> {
        let candidates = css.split('#').skip(1).map(|rest| {
            rest.chars()
                .take_while(char::is_ascii_hexdigit)
                .collect::<String>()
        });
        candidates
            .filter(|colour| matches!(colour.len(), 3 | 6))
            .collect()
    };
    let web_ui = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../ui/src/style.css"
    ))
    .expect("the web UI's stylesheet");
    let lite = colours(include_str!("style.css"));
    let web_ui = colours(&web_ui);
    assert!(
        lite.len() > 10 && lite.is_subset(&web_ui),
        "{:?} are not colours of the web UI",
        lite.difference(&web_ui)
    );
}
