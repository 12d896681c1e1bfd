//! Matches notifications to routes by priority, segment and hours.

use super::Notification;
use labkeeper_model::Timestamp;
use labkeeper_model::site::{RouteSpec, Schedule, ZoneOffset};

/// Returns whether a route's filters match this notification at this time. A notification without a
/// segment matches only routes that have no segment filter.
pub(super) fn accepts(
    route: &RouteSpec,
    notification: &Notification,
    now: Timestamp,
    offsets: &[ZoneOffset],
) -> bool {
    let priority_matches = notification.priority <= route.min_priority;
    let segment_matches = route.segments.is_empty()
        || notification
            .segments
            .iter()
            .any(|segment| route.segments.contains(segment));
    priority_matches && segment_matches && is_in_hours(route, now, offsets)
}

pub(super) fn is_in_hours(route: &RouteSpec, now: Timestamp, offsets: &[ZoneOffset]) -> bool {
    schedule(route, offsets).is_none_or(|schedule| schedule.contains(now))
}

/// Returns when a route is active; `None` for always. `offsets` are those of the site's time zone.
/// While they are unknown, a route with local hours is always active, so that no alarm is lost.
pub(super) fn schedule<'a>(
    route: &'a RouteSpec,
    offsets: &'a [ZoneOffset],
) -> Option<Schedule<'a>> {
    let hours = route.hours.as_ref()?;
    if !route.has_local_hours() {
        return Some(Schedule {
            hours,
            offsets: &[],
        });
    }

    (!offsets.is_empty()).then_some(Schedule { hours, offsets })
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{Hours, Priority};
    use labkeeper_model::{AlarmId, Name};

    fn name(text: &str) -> Name {
        Name::new(text).expect("a name")
    }

    fn notification(priority: Priority, segment: Option<&str>) -> Notification {
        let alarm = AlarmId::system(&name("disk"), &name("lab-a"));
        Notification {
            alarm,
            occurrence: 1,
            transition: "RAISED",
            priority,
            state: String::new(),
            segments: segment.into_iter().map(name).collect(),
            text: "".into(),
        }
    }

    fn at(hour: i64, minute: i64) -> Timestamp {
        Timestamp((1_000 * 24 * 60 + hour * 60 + minute) * 60_000_000_000)
    }

    fn accepts_in_utc(route: &RouteSpec, notification: &Notification, now: Timestamp) -> bool {
        accepts(route, notification, now, &[])
    }

    #[test]
    fn route_filters_by_minimum_priority() {
        let route = RouteSpec {
            min_priority: Priority::High,
            ..RouteSpec::default()
        };
        let accepted: Vec<bool> = [
            Priority::Critical,
            Priority::High,
            Priority::Medium,
            Priority::Low,
        ]
        .map(|priority| accepts_in_utc(&route, &notification(priority, None), at(0, 0)))
        .to_vec();
        assert_eq!(accepted, [true, true, false, false]);
    }

    #[test]
    fn route_filters_by_segment() {
        let route = RouteSpec {
            segments: vec![name("cryo")],
            min_priority: Priority::Low,
            ..RouteSpec::default()
        };
        let accepted = [Some("cryo"), Some("hall"), None].map(|segment| {
            accepts_in_utc(&route, &notification(Priority::High, segment), at(0, 0))
        });
        assert_eq!(accepted, [true, false, false]);
    }

    #[test]
    fn route_hours_are_exact_to_the_minute_and_may_span_midnight() {
        let accepted = |(from, until), now| {
            let route = RouteSpec {
                hours: Some(Hours::daily(from, until)),
                min_priority: Priority::Low,
                ..RouteSpec::default()
            };
            accepts_in_utc(&route, &notification(Priority::High, None), now)
        };
        let day = (8 * 60, 17 * 60 + 30);
        assert_eq!(
            [at(7, 59), at(8, 0), at(17, 29), at(17, 30)].map(|now| accepted(day, now)),
            [false, true, true, false]
        );
        let night = (22 * 60, 6 * 60);
        assert_eq!(
            [at(21, 59), at(22, 0), at(0, 0), at(5, 59), at(6, 0)].map(|now| accepted(night, now)),
            [false, true, true, true, false]
        );
    }
}
