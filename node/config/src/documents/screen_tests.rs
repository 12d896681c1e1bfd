//! Tests the screen format: its canonical text, its errors, and the round trip of generated
//! screens.

use super::check;
use super::screen::{CARD_TYPES, SYMBOLS, needs_level_four, parse, parse_head, to_toml};
use labkeeper_proto::v1;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

const CANONICAL: &str = r#"title = "Pump-down"
start = true

[[cards]]
type = "trend"
width = 2
window = "1h"
traces = [
  { tag = "vacuum/stand/gauge", log = true, min = 1e-9, max = 1000 },
]

[[cards]]
type = "drawing"
image = "stand.svg"
items = [
  { symbol = "valve", tag = "vacuum/stand/gate", at = [40, 55.33] },
  { symbol = "pipe", points = [[10, 55], [40, 55]] },
]

[[cards]]
type = "text"
text = """
Close the "gate".
Then vent.""""#;

fn errors(text: &str) -> Vec<String> {
    check("screen", "s.toml", text)
        .expect_err("an invalid screen")
        .findings
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn layout_comments_and_defaults_do_not_change_the_canonical_text() {
    let by_hand = "\u{feff}start = true # comment\r\ntitle = 'Pump-down'\r\n\
        [[cards]]\r\nwindow = '60min'\r\nwidth = 2\r\ntype = 'trend'\r\n\
        [[cards.traces]]\r\nmax = 1e3\r\nmin = 0.000000001\r\nlog = true\r\nright = false\r\ntag = 'vacuum/stand/gauge'\r\n\
        [[cards]]\r\ntype = 'drawing'\r\nwidth = 1\r\nimage = 'stand.svg'\r\n\
        items = [{ at = [40.0, 55.3333], symbol = 'valve', rotation = 0, tag = 'vacuum/stand/gate' }, \
        { symbol = 'pipe', points = [[10, 55], [40, 55]] }]\r\n\
        [[cards]]\r\ntype = 'text'\r\ntext = '''Close the \"gate\".\r\nThen vent.'''\r\n";
    let checked = check("screen", "s.toml", by_hand).expect("a valid screen");
    assert_eq!(
        checked.text,
        CANONICAL.replace("\"gate\"", "\\\"gate\\\"") + "\n"
    );
    assert_eq!(Vec::from_iter(checked.images), ["stand.svg"]);
    assert_eq!(
        Vec::from_iter(checked.tags),
        ["vacuum/stand/gate", "vacuum/stand/gauge"]
    );
}

#[test]
fn every_error_has_its_file_line_and_remedy() {
    let text = "[[cards]]\ntype = 'trends'\n[[cards]]\ntype = 'value'\nwidth = 5\n[[cards]]\ntype = 'trend'\n\
        traces = [{ tag = 'a/b/c', log = true, min = 0 }]\n[[cards]]\ntype = 'drawing'\nimage = '../a.svg'\nitem = []\n";
    let found = errors(text);
    let expected = [
        "s.toml:2: cards.0.type: unknown value \"trends\"; did you mean \"trend\"?",
        "s.toml:3: cards.1.tag: is missing; add tag = ",
        "s.toml:5: cards.1.width: 5 is not between 1 and 4; use ",
        "s.toml:8: cards.2.traces.0.min: must be above 0 on a logarithmic axis; use ",
        "s.toml:11: cards.3.image: \"../a.svg\" is not the name of an image file; name ",
        "s.toml:12: cards.3.item: unknown key; did you mean \"items\"?",
    ];
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (line, start) in found.iter().zip(expected) {
        assert!(line.starts_with(start), "{line}");
    }
}

#[test]
fn numbers_that_are_not_finite_are_rejected() {
    for number in [f64::NAN, f64::INFINITY] {
        let traces = vec![v1::Trace {
            tag: "a/b/c".into(),
            max: Some(number),
            ..v1::Trace::default()
        }];
        let cards = vec![v1::Card {
            r#type: "trend".into(),
            traces,
            ..v1::Card::default()
        }];
        let found = errors(&to_toml(&v1::Screen {
            cards,
            ..v1::Screen::default()
        }));
        assert!(
            found[0].contains("cards.0.traces.0.max: is not a finite number"),
            "{found:?}"
        );
    }
}

fn valve_with(keys: &str) -> String {
    format!(
        "[[cards]]\ntype = 'drawing'\nitems = [{{ symbol = 'valve', tag = 'a/b/c', at = [1, 2], {keys} }}]\n"
    )
}

#[test]
fn symbol_maps_states_and_operates_another_tag() {
    let text = valve_with(
        "states = { 'Half way' = 'moving', 2 = 'open', -1 = 'closed' }, operate = 'a/b/d'",
    );
    let checked = check("screen", "s.toml", &text).expect("a valid screen");
    let keys =
        r#"operate = "a/b/d", states = { -1 = "closed", 2 = "open", "half way" = "moving" }"#;
    assert!(checked.text.contains(keys), "{}", checked.text);
    assert_eq!(Vec::from_iter(checked.tags), ["a/b/c", "a/b/d"]);
    assert_eq!(Vec::from_iter(checked.written_tags), ["a/b/d"]);
}

#[test]
fn ambiguous_states_are_rejected() {
    for (keys, message) in [
        ("states = { 1 = 'closd' }", "did you mean \"closed\"?"),
        (
            "states = { 1 = 'open', true = 'closed' }",
            "has two entries for one value",
        ),
        (
            "states = { zu = 'open', ZU = 'closed' }",
            "has two entries for one value",
        ),
        (
            "states = { 1 = 'open' }, on_above = 2",
            "cannot be combined with states",
        ),
    ] {
        let found = errors(&valve_with(keys));
        assert!(found[0].contains(message), "{found:?}");
    }
}

#[test]
fn only_new_keys_need_level_four() {
    let keys = [
        "operate = 'a/b/d'",
        "states = { 1 = 'open' }",
        "on_above = 0",
        "label = 'operate = 1'",
    ];
    assert_eq!(
        keys.map(|keys| needs_level_four(&valve_with(keys))),
        [true, true, true, false]
    );
}

fn any_text() -> impl Strategy<Value = String> {
    vec(
        prop_oneof![
            any::<char>(),
            select(vec!['"', '\'', '\\', '\n', '\r', '[', ' '])
        ],
        0..12,
    )
    .prop_map(String::from_iter)
}

fn any_percent() -> impl Strategy<Value = f64> {
    (0..=10_000_u32).prop_map(|hundredths| f64::from(hundredths) / 100.0)
}

fn any_trace() -> impl Strategy<Value = v1::Trace> {
    (0..=16_u32, any::<[bool; 3]>(), 1.0..10.0_f64, -20..20_i32).prop_map(
        |(lane, [right, log, is_fixed], mantissa, exponent)| {
            let min = is_fixed.then_some(mantissa * 10.0_f64.powi(exponent));
            v1::Trace {
                tag: "a/b/c".into(),
                lane,
                right,
                log,
                min,
                max: min.map(|min| min * 3.0),
            }
        },
    )
}

fn any_item() -> impl Strategy<Value = v1::DrawingItem> {
    (
        select(SYMBOLS),
        any_text(),
        vec(any_percent(), 4),
        0..360_u32,
    )
        .prop_map(|(symbol, label, numbers, rotation)| {
            let x = numbers[0];
            let y = numbers[1];
            let width = numbers[2];
            let height = numbers[3];
            let base = v1::DrawingItem {
                symbol: symbol.into(),
                label,
                width,
                height,
                ..v1::DrawingItem::default()
            };
            match symbol {
                "pipe" => v1::DrawingItem {
                    points: vec![v1::DrawingPoint { x, y }, v1::DrawingPoint { x: y, y: x }],
                    ..base
                },
                "text" => v1::DrawingItem {
                    x,
                    y,
                    rotation,
                    height: 0.0,
                    ..base
                },
                "link" => v1::DrawingItem {
                    x,
                    y,
                    screen: "other".into(),
                    ..base
                },
                "level" | "vessel" => v1::DrawingItem {
                    x,
                    y,
                    min: Some(-x - 1.0),
                    max: Some(y),
                    ..base
                },
                "valve" => v1::DrawingItem {
                    x,
                    y,
                    rotation,
                    states: [(x.to_string(), "closed".to_owned())].into(),
                    ..base
                },
                "pump" => v1::DrawingItem {
                    x,
                    y,
                    rotation,
                    operate: "a/b/d".into(),
                    on_above: Some(x),
                    ..base
                },
                _ => v1::DrawingItem {
                    x,
                    y,
                    rotation,
                    tag: "a/b/c".into(),
                    ..base
                },
            }
        })
}

fn any_card() -> impl Strategy<Value = v1::Card> {
    let parts = (
        select(CARD_TYPES),
        any_text(),
        any_text(),
        1..=4_u32,
        1..3_000_u32,
        vec(any_trace(), 1..3),
        vec(any_item(), 0..4),
    );
    parts.prop_map(|(card_type, title, text, width, length, traces, items)| {
        let base = v1::Card {
            r#type: card_type.into(),
            title,
            width,
            ..v1::Card::default()
        };
        match card_type {
            "value" => v1::Card {
                tag: "a/b/c".into(),
                ..base
            },
            "setpoint" => v1::Card {
                tag: "a/b/c".into(),
                readback: "a/b/d".into(),
                ..base
            },
            "table" | "alarms" | "notes" => v1::Card {
                tags: vec!["a/*/c".into(), "a/b".into()],
                ..base
            },
            "trend" => v1::Card {
                window_s: length * 60_u32.pow(width - 1) / 3 + 1,
                traces,
                ..base
            },
            "drawing" => v1::Card {
                image: "stand.svg".into(),
                height: 62.5,
                items,
                ..base
            },
            "preset" => v1::Card {
                preset: "night".into(),
                ..base
            },
            _ => v1::Card { text, ..base },
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn screen_round_trips_through_its_canonical_text(title in any_text(), start in any::<bool>(), cards in vec(any_card(), 0..5)) {
        let screen = v1::Screen { title, start, cards };
        let text = to_toml(&screen);
        prop_assert_eq!(parse("s.toml", &text), Ok(screen.clone()));
        prop_assert_eq!(parse_head(&text), v1::Screen { cards: vec![], ..screen });
        prop_assert_eq!(check("screen", "s.toml", &text.replace('\n', "\r\n")).map(|checked| checked.text), Ok(text));
    }

    #[test]
    fn damaged_text_is_rejected_with_a_line_or_has_a_stable_canonical_form(at in 0..CANONICAL.len(), inserted in any_text()) {
        match check("screen", "s.toml", &format!("{}{inserted}{}", &CANONICAL[..at], &CANONICAL[at + 1..])) {
            Ok(checked) => prop_assert_eq!(check("screen", "s.toml", &checked.text), Ok(checked)),
            Err(error) => prop_assert!(error.findings.iter().all(|finding| finding.line.is_some())),
        }
    }
}
