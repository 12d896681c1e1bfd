//! Formats times for a person at a terminal: in the site's time zone, with its offset. Scripts read
//! piped output, which therefore keeps its form.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::io::IsTerminal as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Without a zone, times are in UTC. Their offset shows that.
static ZONE: OnceLock<TimeZone> = OnceLock::new();
static IS_ZONE_REQUESTED: AtomicBool = AtomicBool::new(false);

/// Only a sample needs fractions of a second.
const EVENT_FORMAT: &str = "%F %T%:z";
const SAMPLE_FORMAT: &str = "%F %T%.3f%:z";

/// Unit tests must not depend on where they print.
pub(crate) fn is_terminal() -> bool {
    !cfg!(test) && std::io::stdout().is_terminal()
}

/// Returns `true` once, if the caller should ask the site for its zone.
pub(crate) fn should_request_zone() -> bool {
    ZONE.get().is_none() && !IS_ZONE_REQUESTED.swap(true, Ordering::Relaxed) && is_terminal()
}

/// Sets the zone, unless the user has chosen one before.
pub(crate) fn set_zone(zone: TimeZone) {
    ZONE.get_or_init(|| zone);
}

/// Formats the time of an event, given as RFC 3339. Any other text stays as it is.
pub(crate) fn time(rfc3339: &str) -> String {
    display(rfc3339, EVENT_FORMAT)
}

/// As [`time`], but with milliseconds.
pub(crate) fn sample_time(rfc3339: &str) -> String {
    display(rfc3339, SAMPLE_FORMAT)
}

fn display(rfc3339: &str, format: &str) -> String {
    match rfc3339.parse() {
        Ok(time) if is_terminal() => in_zone(time, ZONE.get().unwrap_or(&TimeZone::UTC), format),
        _ => rfc3339.to_owned(),
    }
}

fn in_zone(time: Timestamp, zone: &TimeZone, format: &str) -> String {
    time.to_zoned_datetime(zone.clone())
        .strftime(format)
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_has_the_offset_of_its_season() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let show = |time: &str, format| in_zone(time.parse().expect("a time"), &berlin, format);

        assert_eq!(
            show("2027-01-04T16:46:11.22735762Z", EVENT_FORMAT),
            "2027-01-04 17:46:11+01:00"
        );
        assert_eq!(
            show("2027-07-04T23:46:11.22735762Z", SAMPLE_FORMAT),
            "2027-07-05 01:46:11.227+02:00"
        );
    }
}
