//! Tests the bus scheduler with simulated time.

use super::*;

const fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// Returns a connected scheduler. Each device is given by its period in ms and its number of
/// requests.
fn connected(devices: &[(u64, usize)], now: Instant) -> Scheduler {
    let mut scheduler = Scheduler::new(
        devices
            .iter()
            .map(|(period, requests)| [(ms(*period), *requests)]),
        now,
    );
    assert_eq!(scheduler.next(now), BusAction::Connect);
    scheduler.record_connect(now);
    scheduler
}

fn respond(scheduler: &mut Scheduler, group: usize, refused: bool, now: Instant) {
    scheduler.record_response(group, refused, now);
    scheduler.complete_poll(group, now);
}

/// Simulates a bus for `length`. Device `d` responds after `latency(d)`, or times out after that
/// long if it is an `Err`. Returns the bus time that each device used.
fn run(
    scheduler: &mut Scheduler,
    start: Instant,
    length: Duration,
    latency: impl Fn(usize) -> Result<Duration, Duration>,
) -> Vec<Duration> {
    let mut spent = vec![Duration::ZERO; scheduler.devices.len()];
    let mut now = start;
    while now < start + length {
        match scheduler.next(now) {
            BusAction::Connect => scheduler.record_connect(now),
            BusAction::Wait { until } => {
                now = until.expect("at least one device is polled").max(now)
            }
            BusAction::Read { group: device, .. } => {
                scheduler.begin_request(device, now);
                let started = now;
                match latency(device) {
                    Ok(took) => {
                        now += took;
                        respond(scheduler, device, false, now);
                    }
                    Err(timeout) => {
                        now += timeout;
                        scheduler.record_failure(device, started, now, 0.5);
                        scheduler.record_disconnect(now);
                    }
                }
                spent[device] += now - started;
            }
        }
    }
    spent
}

#[test]
fn longest_due_request_goes_first_and_polls_run_one_request_at_a_time() {
    let start = Instant::now();
    let mut scheduler = connected(&[(100, 2), (70, 1)], start);
    assert_eq!(
        scheduler.next(start),
        BusAction::Read {
            group: 0,
            request: 0
        }
    );
    scheduler.begin_request(0, start);
    respond(&mut scheduler, 0, false, start);
    assert_eq!(
        scheduler.next(start),
        BusAction::Read {
            group: 0,
            request: 1
        }
    );
    assert_eq!(
        scheduler.begin_request(0, start),
        None,
        "the second request belongs to the same poll"
    );
    respond(&mut scheduler, 0, false, start);
    assert_eq!(
        scheduler.next(start),
        BusAction::Read {
            group: 1,
            request: 0
        }
    );
    scheduler.begin_request(1, start);
    respond(&mut scheduler, 1, false, start);
    assert_eq!(
        scheduler.next(start),
        BusAction::Wait {
            until: Some(start + ms(70))
        }
    );
    assert_eq!(
        scheduler.next(start + ms(120)),
        BusAction::Read {
            group: 1,
            request: 0
        },
        "due at 70 ms goes before due at 100 ms"
    );
}

#[test]
fn dead_devices_use_at_most_a_quarter_of_the_bus_time() {
    let start = Instant::now();
    // One device responds. Ten are dead, with a timeout of 1 s. With backoff alone, they would
    // occupy the whole bus.
    let mut devices = vec![(100, 1)];
    devices.extend([(100, 1); 10]);
    let mut scheduler = connected(&devices, start);
    // The first pass detects the dead devices.
    run(&mut scheduler, start, ms(15_000), |device| {
        if device == 0 {
            Ok(ms(5))
        } else {
            Err(ms(1_000))
        }
    });
    let from = start + ms(20_000);
    let spent = run(&mut scheduler, from, ms(200_000), |device| {
        if device == 0 {
            Ok(ms(5))
        } else {
            Err(ms(1_000))
        }
    });
    let dead: Duration = spent[1..].iter().sum();
    assert!(
        dead <= ms(52_000),
        "the dead devices used {dead:?} of 200 s"
    );
    assert!(
        dead >= ms(30_000),
        "the dead devices must still be retried: {dead:?}"
    );
    assert!(
        spent[1..].iter().all(|t| *t >= ms(1_000)),
        "every dead device must be retried: {spent:?}"
    );
    // The remaining 150 s allow 1,500 polls of 5 ms, which is 7.5 s.
    assert!(
        spent[0] >= ms(6_500),
        "the healthy device got {:?}",
        spent[0]
    );
}

#[test]
fn only_device_on_a_bus_is_retried_when_its_backoff_ends() {
    let start = Instant::now();
    let mut scheduler = connected(&[(100, 1)], start);
    scheduler.begin_request(0, start);
    let now = start + ms(1_000);
    scheduler.record_failure(0, start, now, 1.0);
    scheduler.record_disconnect(now);
    assert_eq!(
        scheduler.next(now),
        BusAction::Wait {
            until: Some(now + ms(200))
        }
    );
    assert_eq!(scheduler.next(now + ms(200)), BusAction::Connect);
}

#[test]
fn failed_connect_delays_all_devices_with_growing_backoff() {
    let start = Instant::now();
    let mut scheduler = Scheduler::new([[(ms(100), 1)]; 2], start);
    scheduler.record_connect_failure(start, 1.0);
    assert_eq!(
        scheduler.next(start),
        BusAction::Wait {
            until: Some(start + ms(200))
        }
    );
    assert_eq!(scheduler.unavailable_until(0, start), Some(start + ms(200)));
    scheduler.record_connect_failure(start + ms(200), 1.0);
    assert_eq!(
        scheduler.next(start + ms(200)),
        BusAction::Wait {
            until: Some(start + ms(600))
        }
    );
    scheduler.record_connect_failure(start + ms(600), 1.0);
    assert_eq!(
        (scheduler.link_health(), scheduler.health(1)),
        (HealthState::Offline, HealthState::Offline)
    );
    let back = start + ms(1_400);
    scheduler.record_connect(back);
    assert_eq!(
        scheduler
            .begin_request(0, back)
            .map(|(tick, late)| (tick.skipped, late)),
        Some((0, false)),
        "an outage does not count as overload"
    );
}

#[test]
fn commands_fail_fast_only_while_the_device_is_offline_and_in_backoff() {
    let start = Instant::now();
    let mut scheduler = connected(&[(100, 1), (100, 1)], start);
    scheduler.record_failure(0, start, start, 1.0);
    assert_eq!(
        scheduler.unavailable_until(0, start),
        None,
        "one lost response is not an outage"
    );
    scheduler.record_failure(0, start, start, 1.0);
    scheduler.record_failure(0, start, start, 1.0);
    assert_eq!(scheduler.unavailable_until(0, start), Some(start + ms(800)));
    assert_eq!(
        scheduler.unavailable_until(1, start),
        None,
        "the other device is healthy"
    );
    assert_eq!(scheduler.unavailable_until(0, start + ms(800)), None);
    scheduler.record_command_response(0, start);
    assert_eq!(
        scheduler.next(start),
        BusAction::Read {
            group: 0,
            request: 0
        },
        "a device that responded is polled immediately"
    );
}

#[test]
fn idle_connection_is_reopened_before_use() {
    let start = Instant::now();
    let mut scheduler = connected(&[(60_000, 1)], start);
    scheduler.begin_request(0, start);
    respond(&mut scheduler, 0, false, start);
    assert!(scheduler.is_up(start + ms(29_999)) && !scheduler.is_up(start + ms(30_000)));
    assert_eq!(scheduler.next(start + ms(60_000)), BusAction::Connect);
}

#[test]
fn devices_without_requests_are_never_scheduled() {
    let start = Instant::now();
    let scheduler = Scheduler::new([[(ms(100), 0)]], start);
    assert_eq!(scheduler.next(start), BusAction::Wait { until: None });
}

#[test]
fn poll_without_traffic_does_not_reset_the_idle_time() {
    let start = Instant::now();
    let mut scheduler = connected(&[(10_000, 1)], start);
    for tick in 0..3 {
        let now = start + ms(10_000) * tick;
        assert_eq!(
            scheduler.next(now),
            BusAction::Read {
                group: 0,
                request: 0
            }
        );
        scheduler.begin_request(0, now);
        scheduler.end_poll(0, now);
        assert_eq!(
            (scheduler.health(0), scheduler.next(now)),
            (
                HealthState::Online,
                BusAction::Wait {
                    until: Some(now + ms(10_000))
                }
            )
        );
    }
    assert_eq!(
        scheduler.next(start + ms(30_000)),
        BusAction::Connect,
        "the connection has been idle for 30 s"
    );
}

#[test]
fn poll_continues_at_the_same_request_after_replanning() {
    let start = Instant::now();
    let mut scheduler = connected(&[(100, 2)], start);
    scheduler.begin_request(0, start);
    respond(&mut scheduler, 0, false, start);
    scheduler.set_request_count(0, 4);
    for request in 1..4 {
        assert_eq!(scheduler.next(start), BusAction::Read { group: 0, request });
        respond(&mut scheduler, 0, true, start);
    }
    assert_eq!(scheduler.health(0), HealthState::Degraded);
    assert!(matches!(scheduler.next(start), BusAction::Wait { .. }));
}

#[test]
fn phase_shift_keeps_the_first_poll_and_the_interval() {
    let start = Instant::now();
    let mut scheduler = connected(&[(100, 1)], start).with_phase(0.25);
    for (at, next) in [(0, 75), (75, 175)] {
        assert!(scheduler.begin_request(0, start + ms(at)).is_some());
        respond(&mut scheduler, 0, false, start + ms(at));
        assert_eq!(
            scheduler.next(start + ms(at)),
            BusAction::Wait {
                until: Some(start + ms(next))
            }
        );
    }
}

#[test]
fn polls_move_to_a_slot_after_the_first_poll_and_after_a_retry() {
    let origin = Instant::now();
    let mut scheduler = connected(&[(100, 1)], origin + ms(2))
        .with_phase(0.25)
        .with_slots(origin);
    let poll_at = |scheduler: &mut Scheduler, at: u64| {
        assert!(
            scheduler.begin_request(0, origin + ms(at)).is_some(),
            "a poll must be due at {at} ms"
        );
        respond(scheduler, 0, false, origin + ms(at));
        scheduler.next(origin + ms(at))
    };
    let wait_until = |at: u64| BusAction::Wait {
        until: Some(origin + ms(at)),
    };
    assert_eq!(poll_at(&mut scheduler, 2), wait_until(80));
    assert_eq!(poll_at(&mut scheduler, 81), wait_until(180));
    scheduler.groups[0].postpone(origin + ms(303));
    assert_eq!(poll_at(&mut scheduler, 303), wait_until(405));
}

#[test]
fn device_whose_polls_never_complete_is_offline_although_it_responds() {
    let mut now = Instant::now();
    let mut scheduler = connected(&[(100, 2)], now);
    for expected in [
        HealthState::Connecting,
        HealthState::Connecting,
        HealthState::Offline,
        HealthState::Offline,
    ] {
        scheduler.begin_request(0, now);
        respond(&mut scheduler, 0, false, now);
        scheduler.record_failure(0, now, now, 0.5);
        assert_eq!(scheduler.health(0), expected);
        now += ms(1_000);
    }
    scheduler.begin_request(0, now);
    respond(&mut scheduler, 0, false, now);
    assert_eq!(
        scheduler.health(0),
        HealthState::Offline,
        "one response is not a complete poll"
    );
    respond(&mut scheduler, 0, false, now);
    assert_eq!(scheduler.health(0), HealthState::Online);
}
