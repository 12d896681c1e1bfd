use super::*;
use labkeeper_model::site::ELECTION_DEFAULT;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn check_with(change: impl FnOnce(&mut Timing)) -> String {
    let mut timing = Timing::default();
    change(&mut timing);
    timing.check().map_or_else(
        |(key, invalid)| format!("{key}: {}", invalid.message),
        |()| "accepted".into(),
    )
}

#[test]
fn defaults_are_consistent_and_match_the_site_validation() {
    assert_eq!(check_with(|_| {}), "accepted");
    assert_eq!(Timing::default().terms(), LeaseTerms::default());
    assert_eq!(Timing::default().longest_election(), ELECTION_DEFAULT);
    assert!(Timing::default().terms().is_valid());
}

#[test]
fn election_timeout_must_tolerate_lost_heartbeats() {
    assert_eq!(
        check_with(|t| t.heartbeat = ms(9)),
        "heartbeat: 9ms is shorter than 10ms"
    );
    assert_eq!(check_with(|t| t.heartbeat = ms(10)), "accepted");
    assert!(
        check_with(|t| t.election_min = ms(179))
            .starts_with("election_timeout: 179ms is shorter than 3 x heartbeat = 180ms")
    );
    assert_eq!(check_with(|t| t.election_min = ms(180)), "accepted");
    assert!(
        check_with(|t| t.election_max = ms(259))
            .starts_with("election_timeout: 259ms is shorter than 200ms + 60ms = 260ms")
    );
    assert_eq!(check_with(|t| t.election_max = ms(260)), "accepted");
}

#[test]
fn lease_must_cover_two_renewals_and_an_election() {
    assert_eq!(
        check_with(|t| t.lease = ms(1_459)),
        "lease: 1s 459ms is shorter than 2 x renew + 2 x election_max + heartbeat = 600ms + 800ms + 60ms = 1s 460ms: owners would lose \
         their segments in an election"
    );
    assert_eq!(check_with(|t| t.lease = ms(1_460)), "accepted");
    assert!(check_with(|t| t.renew = ms(321)).starts_with("lease: 1s 500ms is shorter"));
    assert_eq!(check_with(|t| t.renew = ms(320)), "accepted");
    assert!(check_with(|t| t.election_max = ms(421)).starts_with("lease: 1s 500ms is shorter"));
    assert_eq!(check_with(|t| t.election_max = ms(420)), "accepted");
    assert_eq!(
        check_with(|t| t.renew = ms(49)),
        "renew: 49ms is shorter than 50ms"
    );
    assert_eq!(
        check_with(|t| t.lease = ms(60_001)),
        "lease: 1m 1ms is longer than 1m"
    );
}

#[test]
fn guard_must_cover_a_late_write() {
    assert_eq!(
        check_with(|t| t.guard = ms(399)),
        "guard: 399ms is shorter than write_timeout + stall = 200ms + 200ms = 400ms: a late write could arrive after a takeover"
    );
    assert!(check_with(|t| t.stall = ms(201)).starts_with("guard: 400ms is shorter"));
    assert!(check_with(|t| t.write_timeout = ms(201)).starts_with("guard: 400ms is shorter"));
    assert_eq!(
        check_with(|t| t.guard = ms(60_001)),
        "guard: 1m 1ms is longer than 1m"
    );
    assert_eq!(
        check_with(|t| t.stall = ms(9)),
        "stall: 9ms is shorter than 10ms"
    );
    assert_eq!(
        check_with(|t| t.write_timeout = Duration::ZERO),
        "write_timeout: 0s is shorter than 10ms"
    );
    assert_eq!(
        check_with(|t| (t.write_timeout, t.guard) = (ms(900), ms(1_100))),
        "write_timeout: no write starts in the last 900ms of a lease, and 2 x renew + write_timeout = 1s 500ms uses up the lease of \
         1s 500ms"
    );
    assert_eq!(
        check_with(|t| (t.write_timeout, t.guard) = (ms(899), ms(1_099))),
        "accepted"
    );
}

#[test]
fn slow_disk_warning_includes_the_numbers() {
    let timing = Timing::default();
    assert_eq!(timing.slow_disk_warning(ms(40)), None);
    let warning = timing
        .slow_disk_warning(Duration::from_micros(40_100))
        .expect("too slow");
    assert!(
        warning.contains("the disk took 40.1ms")
            && warning.contains("860ms + 40.1ms, exceeds lease - 2 x renew = 900ms"),
        "{warning}"
    );
}
