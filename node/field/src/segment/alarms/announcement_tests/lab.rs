//! One alarm's real detector and the real state machine, joined in virtual time.

use crate::segment::alarms::view::{recorded, to_condition_reports};
use labkeeper_detect::{Detector, Inputs, LastWrite, Now, PendingReport};
use labkeeper_expression::Input;
use labkeeper_machine::{
    AlarmCommand, AlarmOp, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation,
    RequestOrigin,
};
use labkeeper_model::site::{
    AlarmKind, AlarmSpec, DeviceSpec, Levels, Priority, Register, RouteSpec, SegmentSpec, SiteSpec,
    TagSpec,
};
use labkeeper_model::{
    AlarmId, LeaseTerms, Moment, Name, NodeId, Quality, Sample, SessionId, TagPath, Timestamp,
    Value,
};
use std::time::Duration;

/// The time between two readings, and between two ticks.
pub(super) const STEP_MS: u64 = 250;
/// The reconciliation can miss its second by one tick.
const RECONCILE_MS: u64 = 1_250;
const NODE: NodeId = NodeId(1);

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn alarm_id() -> AlarmId {
    AlarmId::parse("hall/oven/temperature/hot").unwrap()
}

fn at(ms: u64) -> Now {
    Now {
        time: Timestamp::from_millis(ms.try_into().unwrap()),
        moment: Moment(ms * 1_000_000),
    }
}

/// The limits make each reading equal to its severity.
fn site(on_ms: u64, off_ms: u64) -> SiteSpec {
    let input = |register: &str| TagSpec {
        source: Register::parse(register).unwrap().into(),
        ..TagSpec::default()
    };
    let mut temperature = input("input:0");
    temperature.alarms.push(AlarmSpec {
        name: name("hot"),
        kind: AlarmKind::Levels(Levels {
            hi: Some(1.0),
            hihi: Some(2.0),
            ..Levels::default()
        }),
        priority: Priority::Critical,
        on_delay: Duration::from_millis(on_ms),
        off_delay: Duration::from_millis(off_ms),
        suppress_when: Some("hall/oven/mute > 0".into()),
        ..AlarmSpec::default()
    });

    let oven = DeviceSpec {
        segment: name("hall"),
        address: "oven.lab:502".into(),
        tags: [
            (name("temperature"), temperature),
            (name("mute"), input("input:1")),
        ]
        .into(),
        ..DeviceSpec::default()
    };
    let hall = SegmentSpec {
        description: String::new(),
        home: Some(name("a")),
    };
    let pager = RouteSpec {
        webhook: Some("http://pager.lab/".into()),
        ..RouteSpec::default()
    };

    SiteSpec {
        name: "lab".into(),
        segments: [(name("hall"), hall)].into(),
        devices: [(name("oven"), oven)].into(),
        routes: [(name("pager"), pager)].into(),
        ..SiteSpec::default()
    }
}

fn detector(site: &SiteSpec, machine: &Machine, ms: u64) -> Detector {
    let oven = &site.devices["oven"];
    Detector::new(
        (&name("oven"), oven),
        &name("temperature"),
        &oven.tags["temperature"].alarms[0],
        site,
        recorded(machine, &alarm_id()),
        at(ms),
    )
}

/// The tag that suppresses the alarm.
struct Mute(bool);

impl labkeeper_expression::Inputs for Mute {
    fn input(&self, _: &TagPath) -> Option<Input> {
        Some(Input {
            value: Some(Value::U64(self.0.into())),
            unit: String::new(),
            quality: Quality::Good,
            age: Duration::ZERO,
        })
    }
}

impl Inputs for Mute {
    fn setpoint(&self, _: &TagPath) -> Option<Value> {
        None
    }

    fn last_write(&self, _: &TagPath) -> Option<LastWrite> {
        None
    }
}

pub(super) struct Lab {
    site: SiteSpec,
    machine: Machine,
    detector: Detector,
    pub(super) ms: u64,
    pub(super) is_muted: bool,
    pub(super) has_leader: bool,
    /// The number of committed reports.
    pub(super) reports: usize,
    /// The severity of each notification that the route has got.
    pub(super) pages: Vec<u8>,
}

impl Lab {
    pub(super) fn new(level: FeatureLevel, on_ms: u64, off_ms: u64) -> Self {
        let ms = 1_000_000;
        let site = site(on_ms, off_ms);
        let machine = Machine::new();
        let mut lab = Self {
            detector: detector(&site, &machine, ms),
            site: site.clone(),
            machine,
            ms,
            is_muted: false,
            has_leader: true,
            reports: 0,
            pages: Vec::new(),
        };

        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc: "a:7600".into(),
            http: "http://a:7680".into(),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        let apply_site = Operation::ApplySite {
            site,
            expected_version: None,
        };
        let setup = [
            LogCommand::InitializeSite {
                level,
                site_id: [1; 16],
                node,
            },
            apply_site.into_command(RequestOrigin::new("ann", "")),
            LogCommand::OpenSession {
                node: NODE,
                after: SessionId(0),
                terms: LeaseTerms::default(),
            },
        ];
        for command in setup {
            assert!(lab.apply(command));
        }
        assert_eq!(lab.machine.ownership("hall").owner, Some(NODE));

        lab
    }

    /// Advances by one step, with a reading of this severity.
    pub(super) fn read(&mut self, severity: u8) {
        self.ms += STEP_MS;
        let now = at(self.ms);
        if self.ms.is_multiple_of(RECONCILE_MS) {
            self.detector
                .reconcile(recorded(&self.machine, &alarm_id()));
        }

        let sample = Sample {
            time: now.time,
            value: Some(Value::F64(severity.into())),
            quality: Quality::Good,
        };
        let inputs = Mute(self.is_muted);
        self.detector.handle_sample(&sample, now, &inputs);
        self.detector.handle_time(now, &inputs);

        if self.has_leader {
            self.commit_reports();
            if self.machine.next_timer().is_some_and(|due| due <= now.time) {
                self.apply(LogCommand::FireTimers);
            }
        }
    }

    pub(super) fn hold(&mut self, severity: u8, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.read(severity);
        }
    }

    /// Crosses the inner limit for half of each second.
    pub(super) fn add_noise(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.hold(1, 500);
            self.hold(0, 500);
        }
    }

    /// Loses all that is not replicated.
    pub(super) fn take_over(&mut self) {
        self.machine = Machine::restore(self.machine.dump());
        self.detector = detector(&self.site, &self.machine, self.ms);
    }

    /// Returns the letter of the alarm's state.
    pub(super) fn state(&self) -> &'static str {
        self.machine.alarm(&alarm_id()).unwrap().state().letter()
    }

    pub(super) fn acknowledge(&mut self) {
        let occurrence = self.machine.alarm(&alarm_id()).unwrap().occurrence;
        assert!(self.operate(AlarmOp::Acknowledge { occurrence }));
    }

    /// The request is refused under another override.
    pub(super) fn shelve(&mut self, for_ms: u64) {
        let until = Some(at(self.ms + for_ms).time);
        self.operate(AlarmOp::Shelve { until });
    }

    /// Returns whether the operation was accepted.
    pub(super) fn operate(&mut self, op: AlarmOp) -> bool {
        let origin = RequestOrigin::new("ann", "maintenance");
        self.apply(Operation::Alarm(alarm_id(), op).into_command(origin))
    }

    fn commit_reports(&mut self) {
        while let Some((at, report)) = self.detector.pending().front().cloned() {
            let pending = PendingReport {
                alarm: alarm_id(),
                at,
                report,
            };
            let command = AlarmCommand::Report {
                node: NODE,
                segment: "hall".into(),
                epoch: self.machine.ownership("hall").epoch,
                reports: to_condition_reports(&[pending], self.machine.feature_level()),
            };
            assert!(self.apply(LogCommand::Alarm(command)));

            self.detector.mark_delivered(at);
            self.reports += 1;
        }
    }

    fn apply(&mut self, command: LogCommand) -> bool {
        let index = self.machine.applied() + 1;
        let stamp = EntryStamp {
            index,
            time: at(self.ms).time,
            term: 1,
        };
        let applied = self.machine.apply(stamp, command);

        for notification in self.machine.pending_notifications() {
            if notification.log_index == index && notification.alarm == alarm_id() {
                let alarm = self.machine.alarm(&notification.alarm).unwrap();
                self.pages.push(alarm.max_severity);
            }
        }
        applied.reply.is_ok()
    }
}
