//! Tests the run journals of programs: their single writer, repeated appends, limits and lifetime.

use labkeeper_machine::runs::{RUN_BYTES_MAX, RUN_STEPS_MAX, Run, RunAppend, RunEnd, RunStep};
use labkeeper_machine::{
    Dump, EntryStamp, FeatureLevel, Machine, NodeInfo, Operation, Recovery, RecoverySource,
    RequestOrigin,
};
use labkeeper_model::site::{DeviceSpec, DriverKind, PythonOptions, SegmentSpec, SiteSpec};
use labkeeper_model::{ErrorCode, Name, Timestamp};
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);
const TODAY: Timestamp = Timestamp::from_millis(1_772_366_400_000);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn site_without_devices() -> SiteSpec {
    SiteSpec {
        name: "Lab".into(),
        segments: [(name("hall"), SegmentSpec::default())].into(),
        ..SiteSpec::default()
    }
}

/// Returns a request without a step from the process `writer`.
fn claim(attempt: u64, writer: &str) -> RunAppend {
    RunAppend {
        device: name("anneal"),
        run: "first".into(),
        attempt,
        writer: writer.into(),
        code: "v1".into(),
        step: None,
        end: None,
        pause_if_forced: false,
        claim: None,
    }
}

/// Returns a sleep of one hour from the process of the first attempt.
fn sleep(number: u32, state: &str) -> RunAppend {
    let step = RunStep {
        number,
        kind: "sleep".into(),
        state: state.into(),
        wait_ms: Some(3_600_000),
        ..RunStep::default()
    };
    RunAppend {
        step: Some(step),
        ..claim(1, "a")
    }
}

fn end() -> RunAppend {
    RunAppend {
        end: Some(RunEnd {
            state: "done".into(),
            ..RunEnd::default()
        }),
        ..claim(1, "a")
    }
}

struct Site {
    machine: Machine,
    now: Timestamp,
}

impl Site {
    /// A site with the program `anneal` and four others.
    fn new(feature_level: FeatureLevel) -> Self {
        let python = Some(PythonOptions::default());
        let program = DeviceSpec {
            segment: name("hall"),
            driver: DriverKind::Python,
            python,
            ..DeviceSpec::default()
        };
        let devices = ["anneal", "p1", "p2", "p3", "p4"]
            .map(|device| (name(device), program.clone()))
            .into();
        let site = Arc::new(SiteSpec {
            devices,
            ..site_without_devices()
        });
        Self {
            machine: Machine::restore(Dump {
                feature_level,
                site_id: Some([1; 16]),
                site,
                ..Dump::default()
            }),
            now: TODAY,
        }
    }

    fn stamp(&self) -> EntryStamp {
        EntryStamp {
            index: self.machine.applied() + 1,
            time: self.now,
            term: 1,
        }
    }

    fn apply(&mut self, operation: Operation) -> Result<(), ErrorCode> {
        let stamp = self.stamp();
        self.machine
            .apply(stamp, operation.into_command(RequestOrigin::new("ann", "")))
            .reply
            .map(drop)
            .map_err(|rejection| rejection.code)
    }

    fn append(&mut self, append: RunAppend) -> Result<(), ErrorCode> {
        self.apply(Operation::AppendRun(append))
    }

    fn run(&self) -> Run {
        self.machine
            .program_run(&name("anneal"))
            .expect("a run")
            .clone()
    }
}

#[test]
fn repeated_and_delayed_appends_change_nothing() {
    let mut site = Site::new(FeatureLevel::Three);
    let requests = [
        claim(1, "a"),
        sleep(0, "running"),
        sleep(0, "done"),
        sleep(1, "running"),
        end(),
    ];
    for (sent, request) in requests.iter().enumerate() {
        site.append(request.clone()).expect("an append");
        let before = site.run();
        site.now = site.now.saturating_add(24 * HOUR);
        for earlier in &requests[..=sent] {
            site.append(earlier.clone()).expect("a repeated append");
            assert_eq!(site.run(), before);
        }
    }
    let first = Arc::clone(&site.run().steps[0]);
    let after = |hours: u32| TODAY.saturating_add(hours * HOUR);
    assert_eq!(
        (first.started, first.deadline, first.ended),
        (after(24), Some(after(25)), Some(after(48)))
    );
    assert_eq!(
        Machine::restore(site.machine.dump()).program_run(&name("anneal")),
        Some(&site.run())
    );
}

#[test]
fn only_the_newest_process_can_append() {
    let mut site = Site::new(FeatureLevel::Three);
    site.append(sleep(0, "running")).expect("the first writer");
    site.append(RunAppend {
        code: "v2".into(),
        ..claim(2, "b")
    })
    .expect("the second writer");
    let before = site.run();
    for stale in [
        sleep(0, "done"),
        end(),
        claim(1, "a"),
        claim(2, "a"),
        claim(4, "c"),
        RunAppend {
            run: "other".into(),
            ..claim(2, "b")
        },
    ] {
        assert_eq!(
            (site.append(stale), site.run()),
            (Err(ErrorCode::StaleRunWriter), before.clone())
        );
    }
    assert_eq!((before.steps.len(), before.code.as_str()), (1, "v1"));
    site.append(RunAppend {
        run: "second".into(),
        ..claim(3, "b")
    })
    .expect("a new run");
    assert_eq!(
        (site.run().id.as_str(), site.run().steps.len()),
        ("second", 0)
    );
}

#[test]
fn invalid_appends_are_rejected() {
    assert_eq!(
        Site::new(FeatureLevel::Two).append(claim(1, "a")),
        Err(ErrorCode::LevelNeeded)
    );
    let mut site = Site::new(FeatureLevel::Three);
    assert_eq!(
        site.append(RunAppend {
            device: name("other"),
            ..claim(1, "a")
        }),
        Err(ErrorCode::UnknownScope)
    );
    assert_eq!(site.append(sleep(1, "running")), Err(ErrorCode::BadRequest));
    let step = Some(RunStep {
        result: "x".repeat((16 << 10) + 1),
        ..RunStep::default()
    });
    assert_eq!(
        site.append(RunAppend {
            step,
            ..claim(1, "a")
        }),
        Err(ErrorCode::BadRequest)
    );
    assert_eq!(site.machine.program_run(&name("anneal")), None);
}

#[test]
fn full_journal_ignores_steps_and_accepts_the_end() {
    for (result_len, fitting) in [(0, RUN_STEPS_MAX), (16_000, RUN_BYTES_MAX / 16_200)] {
        let mut site = Site::new(FeatureLevel::Three);
        for number in 0..u32::try_from(fitting + 2).expect("a small number") {
            let step = Some(RunStep {
                number,
                result: "x".repeat(result_len),
                ..RunStep::default()
            });
            site.append(RunAppend {
                step,
                ..claim(1, "a")
            })
            .expect("an append");
        }
        site.append(end()).expect("the end");
        let run = site.run();
        assert_eq!(
            (run.steps.len(), run.is_full, run.end.is_some()),
            (fitting, true, true)
        );
    }
}

#[test]
fn wait_keeps_its_remaining_time_when_the_site_time_is_set_back() {
    let mut site = Site::new(FeatureLevel::Three);
    site.now = TODAY.saturating_add(100 * HOUR);
    site.append(sleep(0, "running")).expect("a sleep");
    site.apply(Operation::CorrectTime {
        to: TODAY,
        corrections: 0,
    })
    .expect("a correction");
    assert_eq!(
        site.run().steps[0].deadline,
        Some(TODAY.saturating_add(HOUR))
    );
}

#[test]
fn wait_keeps_its_remaining_time_when_the_site_time_is_set_forward() {
    // At level 3, the result must equal that of version 0.3.
    for (level, hours) in [(FeatureLevel::Three, 1), (FeatureLevel::Four, 15)] {
        let mut site = Site::new(level);
        site.append(sleep(0, "running")).expect("a sleep");
        site.apply(Operation::CorrectTime {
            to: TODAY.saturating_add(14 * HOUR),
            corrections: 0,
        })
        .expect("a correction");
        assert_eq!(
            site.run().steps[0].deadline,
            Some(TODAY.saturating_add(HOUR * hours))
        );
    }
}

#[test]
fn oldest_finished_run_gives_its_space_to_a_running_one_from_level_4() {
    let fitting = RUN_BYTES_MAX / 16_200;
    for (level, steps) in [
        (FeatureLevel::Three, (1, fitting)),
        (FeatureLevel::Four, (fitting, 0)),
    ] {
        let mut site = Site::new(level);
        for (device, has_ended) in [
            ("p4", false),
            ("p3", true),
            ("p2", true),
            ("p1", true),
            ("anneal", false),
        ] {
            site.now = site.now.saturating_add(HOUR);
            for number in 0..u32::try_from(fitting).expect("a small number") {
                let step = Some(RunStep {
                    number,
                    result: "x".repeat(16_000),
                    ..RunStep::default()
                });
                site.append(RunAppend {
                    device: name(device),
                    step,
                    ..claim(1, "a")
                })
                .expect("an append");
            }
            if has_ended {
                site.append(RunAppend {
                    device: name(device),
                    ..end()
                })
                .expect("the end");
            }
        }
        let run = |device: &str| {
            site.machine
                .program_run(&name(device))
                .expect("a run")
                .clone()
        };
        assert_eq!((run("anneal").steps.len(), run("p3").steps.len()), steps);
        assert_eq!(
            ["p1", "p2", "p4"].map(|device| run(device).steps.len()),
            [fitting; 3]
        );
        assert_eq!(
            (run("p3").is_full, run("p3").end.is_some()),
            (level == FeatureLevel::Four, true)
        );
    }
}

#[test]
fn restore_from_a_backup_fails_an_unfinished_run() {
    for (source, state) in [
        (RecoverySource::Backup, Some("failed")),
        (RecoverySource::Log, None),
    ] {
        let mut site = Site::new(FeatureLevel::Three);
        site.append(sleep(0, "running")).expect("a sleep");
        let grpc = "a:1".into();
        let http = "http://a:2".into();
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc,
            http,
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        let stamp = site.stamp();
        site.machine.recover(
            stamp,
            Recovery {
                source,
                site_id: [2; 16],
                node,
                level: FeatureLevel::Three,
                actor: "ann".into(),
            },
            None,
        );
        let run = site.run();
        assert_eq!(
            (
                run.end.as_ref().map(|end| end.state.as_str()),
                run.steps.len()
            ),
            (state, 1)
        );
    }
}

#[test]
fn journal_is_dropped_with_its_device() {
    let mut site = Site::new(FeatureLevel::Three);
    site.append(claim(1, "a")).expect("a run");
    site.apply(Operation::ApplySite {
        site: site_without_devices(),
        expected_version: None,
    })
    .expect("a site");
    assert_eq!(site.machine.program_run(&name("anneal")), None);
}
