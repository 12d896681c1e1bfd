//! Keeps the offsets of the site's time zone in the replicated state, for routes with local hours.
//! The leader takes them from its host's time zone database.

use super::POLL_INTERVAL;
use super::report::{propose_result, update_site_alarm};
use jiff::tz::TimeZone;
use labkeeper_host::clock;
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::{LogCommand, NotificationCommand};
use labkeeper_model::site::{ZoneOffset, ZoneOffsets};
use labkeeper_model::{SystemAlarm, Timestamp};
use labkeeper_raft::Cluster;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the result of a look-up is used. New rules are published weeks before they apply.
const LOOK_UP_INTERVAL: Duration = Duration::from_secs(600);
const YEAR_S: i64 = 365 * 86_400;
/// The years that a table covers. The first is in the past, because an alarm's end goes to the
/// routes that were active at its start.
const YEARS: i64 = 4;

/// The result of a look-up.
struct LookUp {
    zone: String,
    at: Instant,
    /// `None` if the database lacks the zone.
    offsets: Option<Vec<ZoneOffset>>,
}

/// Proposes the offsets whenever this node is the leader and the recorded ones differ.
pub(super) async fn run(cluster: &Cluster) -> Infallible {
    let mut last: Option<LookUp> = None;
    loop {
        sleep(POLL_INTERVAL).await;
        if !cluster.is_leader() {
            continue;
        }

        let Some(zone) = cluster.read(|machine| machine.zone_of_local_hours().map(str::to_owned))
        else {
            update_site_alarm(cluster, SystemAlarm::TimeZone, None).await;
            continue;
        };

        let found = match last {
            Some(found) if found.zone == zone && found.at.elapsed() < LOOK_UP_INTERVAL => found,
            _ => look_up(zone).await,
        };
        record(cluster, &found).await;
        last = Some(found);
    }
}

async fn look_up(zone: String) -> LookUp {
    let name = zone.clone();
    let rules = spawn_blocking(move || TimeZone::get(&name).ok()).await;

    LookUp {
        zone,
        at: Instant::now(),
        offsets: rules
            .ok()
            .flatten()
            .map(|rules| offsets_around(&rules, clock::now())),
    }
}

async fn record(cluster: &Cluster, LookUp { zone, offsets, .. }: &LookUp) {
    let Some(offsets) = offsets else {
        let text = format!("the leader's time zone database lacks {zone}");
        update_site_alarm(cluster, SystemAlarm::TimeZone, Some(&text)).await;
        return;
    };

    let is_recorded = || cluster.read(|machine| machine.zone_offsets() == offsets.as_slice());
    if !is_recorded() {
        let table = ZoneOffsets {
            zone: zone.clone(),
            offsets: offsets.clone(),
        };
        let command = NotificationCommand::ZoneOffsets(table);
        propose_result(cluster, LogCommand::Notification(command)).await;

        if is_recorded() {
            tracing::info!(zone, "recorded the offsets of the site's time zone");
        }
    }
    update_site_alarm(cluster, SystemAlarm::TimeZone, None).await;
}

/// Returns a zone's offsets for some years. The result changes only once a year.
fn offsets_around(zone: &TimeZone, now: Timestamp) -> Vec<ZoneOffset> {
    let start_s = ((now.as_millis() / 1_000).div_euclid(YEAR_S) - 1) * YEAR_S;
    let start = jiff::Timestamp::from_second(start_s).unwrap_or_default();

    let changes = zone
        .following(start)
        .map(|change| change.timestamp())
        .take_while(|time| time.as_second() < start_s + YEARS * YEAR_S);
    std::iter::once(start)
        .chain(changes)
        .take(ZoneOffsets::LEN_MAX)
        .map(|time| ZoneOffset {
            from: Timestamp::from_millis(time.as_millisecond()),
            seconds: zone.to_offset(time).seconds(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{Hours, Schedule};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    /// Berlin, Lord Howe Island with its change of half an hour, and Santiago, which skips
    /// midnight.
    const ZONES: [&str; 3] = [
        "CET-1CEST,M3.5.0,M10.5.0/3",
        "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0",
        "<-04>4<-03>,M9.1.6/24,M4.1.6/24",
    ];
    const MINUTE_MS: i64 = 60_000;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn hours_follow_the_local_clock_when_it_changes(
            zone in 0..ZONES.len(),
            change in 1..8_usize,
            minutes_before in 0..1_500_i64,
            from in prop_oneof![0..16_i64, 0..96_i64],
            length in prop_oneof![1..8_i64, 1..96_i64],
        ) {
            let zone = TimeZone::posix(ZONES[zone]).expect("a zone");
            let offsets = offsets_around(&zone, Timestamp::from_millis(1_800_000_000_000));
            let clock = |quarter: i64| format!("{}:{:02}", quarter / 4 % 24, quarter % 4 * 15);
            let hours = Hours::parse(&format!("{}-{}", clock(from), clock(from + length))).expect("hours");
            let schedule = Schedule { hours: &hours, offsets: &offsets };

            let now_ms = offsets[change].from.as_millis() - minutes_before * MINUTE_MS;
            let at = |minute: i64| Timestamp::from_millis(now_ms + minute * MINUTE_MS);
            let is_included = |minute: i64| {
                let local = zone.to_datetime(jiff::Timestamp::from_millisecond(at(minute).as_millis()).expect("a time"));
                let quarter = i64::from(local.hour()) * 4 + i64::from(local.minute()) / 15;
                (quarter - from).rem_euclid(96) < length
            };

            for minute in (0..1_600).step_by(5) {
                prop_assert_eq!(schedule.contains(at(minute)), is_included(minute));
            }
            let start = (1..=1_380).find(|minute| is_included(*minute) && !is_included(minute - 1));
            prop_assert_eq!(schedule.next_start(at(0)).filter(|time| *time <= at(1_380)), start.map(at));
        }
    }
}
