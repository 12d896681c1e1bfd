//! Tests the hours of notification routes against an independent calendar.

use jiff::tz::TimeZone;
use labkeeper_model::Timestamp;
use labkeeper_model::site::Hours;
use proptest::prelude::*;

const DAYS: [&str; 7] = ["Mon", "tue", "WED", "Thu", "Fri", "Sat", "Sun"];
const WEEK_MINUTES: i64 = 7 * 24 * 60;

#[test]
fn examples_have_exactly_one_receiver_in_each_minute_of_the_week() {
    for example in [
        include_str!("../../../../deploy/example/site.toml"),
        include_str!("../../../../docs/guides/notifications.md"),
    ] {
        let routes: Vec<Hours> = example
            .lines()
            .filter_map(|line| line.strip_prefix("hours = \"")?.split('"').next())
            .map(|text| Hours::parse(text).expect("valid hours"))
            .collect();

        for minute in 0..WEEK_MINUTES {
            let time = Timestamp::from_millis(minute * 60_000);
            let receivers = routes.iter().filter(|hours| hours.contains(time)).count();
            assert_eq!(receivers, 1, "minute {minute} from Thursday on");
        }
    }
}

#[test]
fn hours_start_only_after_a_pause() {
    // The hours are counted from the start of a Thursday.
    let at = |hour: i64| Timestamp::from_millis(hour * 3_600_000);
    let start_after = |text: &str, hour: i64| {
        let hours = Hours::parse(text).expect("valid hours");
        hours.next_start(at(hour))
    };

    assert_eq!(start_after("18:00-08:00", 3), Some(at(18)));
    assert_eq!(start_after("18:00-08:00", 18), Some(at(42)));
    assert_eq!(start_after("Fri 18:00-08:00", 3), Some(at(24)));
    assert_eq!(start_after("Mon-Fri; Sat-Sun", 30), None);
}

#[test]
fn whole_day_can_be_written_as_a_range() {
    assert_eq!(Hours::parse("Sat 00:00-24:00"), Hours::parse("Sat"));
    assert_eq!(Hours::parse("00:00-24:00"), Hours::parse("Mon-Sun"));
}

#[test]
fn malformed_hours_are_refused() {
    let too_many = ["Mon"; 22].join(";");
    for text in [
        "",
        "Mon;",
        "Mon-",
        "Mo",
        "Mon Tue",
        "Mon-Tue-Wed",
        "Mon 08:00",
        "Mon 08:00-24:01",
        "Mon 08:00-25:00",
        "08:00-09:00 Mon",
        "Mon 08:00-09:00, Sat",
        too_many.as_str(),
    ] {
        assert_eq!(Hours::parse(text), None, "{text}");
    }
}

proptest! {
    #[test]
    fn range_can_end_at_24_00(from in 0..1_440_i64, minute in 0..WEEK_MINUTES) {
        let hours = Hours::parse(&format!("Thu {}:{:02}-24:00", from / 60, from % 60)).expect("valid hours");

        // The minutes are counted from the start of a Thursday.
        let time = Timestamp::from_millis(minute * 60_000);
        prop_assert_eq!(hours.contains(time), (from..1_440).contains(&minute));
        prop_assert!(!hours.to_string().contains("24:00"), "version 0.5 cannot read {}", hours);
    }

    #[test]
    fn period_agrees_with_the_calendar(
        first_day in 0..7_usize,
        day_count in 1..=7_usize,
        from in 0..1_440_i64,
        length in 1..1_440_i64,
        second in -1_000_000_000..4_000_000_000_i64,
    ) {
        let clock = |minute: i64| format!("{}:{:02}", minute / 60 % 24, minute % 60);
        let days = format!("{}-{}", DAYS[first_day], DAYS[(first_day + day_count - 1) % 7]);
        let text = format!("{days} {}-{}", clock(from), clock(from + length));
        let hours = Hours::parse(&text).expect("valid hours");

        let date = jiff::Timestamp::from_second(second).expect("a time").to_zoned_datetime(TimeZone::UTC);
        let day = usize::try_from(date.weekday().to_monday_zero_offset()).expect("a weekday");
        let minute = i64::from(date.hour()) * 60 + i64::from(date.minute());
        let is_day = (day + 7 - first_day) % 7 < day_count;
        let is_minute = (minute - from).rem_euclid(1_440) < length;

        let time = Timestamp::from_millis(second * 1_000);
        prop_assert_eq!(hours.contains(time), is_day && is_minute, "{} at {}", text, date);
        prop_assert_eq!(Hours::parse(&hours.to_string()), Some(hours));
    }

    #[test]
    fn any_text_is_refused_or_survives_a_round_trip(
        text in "((Mon|sat|Sun)[-,; ]?|[0-2]?[0-9]:[0-6]0-[0-9]:00;?|.){0,5}",
    ) {
        if let Some(hours) = Hours::parse(&text) {
            prop_assert_eq!(Hours::parse(&hours.to_string()), Some(hours));
        }
    }
}
