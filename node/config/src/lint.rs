//! Lints a site's alarm configuration, with the checks of an alarm review (ISA-18.2 calls it
//! rationalisation).
//!
//! Lint findings are never errors: a site with findings can be applied and runs. The checks use
//! neither files nor live alarm state.

use jiff::tz::TimeZone;
use labkeeper_model::Name;
use labkeeper_model::site::{AlarmKind, AlarmSpec, Hours, Priority, SiteSpec, TagSpec};

/// The maximum share of critical alarms, in percent. Priorities lose their meaning if too many
/// alarms are urgent. This limit and the next come from the 80/15/5 distribution commonly quoted
/// from EEMUA 191 and ISA-18.2.
const CRITICAL_PERCENT_MAX: usize = 5;
/// The maximum share of high-priority alarms, in percent.
const HIGH_PERCENT_MAX: usize = 15;
/// The minimum number of alarms for the distribution check. With 20 alarms, one alarm is 5 %.
const DISTRIBUTION_ALARMS_MIN: usize = 20;

/// The result of linting a site's alarms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lint {
    /// The number of alarms of each priority, in the order of [`Priority::ALL`].
    pub priorities: [usize; 5],
    /// The findings, in the order of the alarms.
    pub findings: Vec<LintFinding>,
}

/// A violation of one lint rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LintFinding {
    /// The rule's stable identifier.
    pub rule: &'static str,
    /// The alarm, as `segment/device/tag/alarm`. Empty if the finding is about all alarms.
    pub subject: String,
    /// A description of the problem.
    pub message: String,
    /// How to fix the problem.
    pub remedy: &'static str,
}

impl Lint {
    /// Lints the alarms of a site.
    pub fn of(site: &SiteSpec) -> Self {
        let mut lint = Self::default();
        for (path, _, tag) in site.tags() {
            for alarm in &tag.alarms {
                let index = Priority::ALL
                    .iter()
                    .position(|(priority, _)| *priority == alarm.priority);
                if let Some(count) = index.and_then(|index| lint.priorities.get_mut(index)) {
                    *count += 1;
                }
                let subject = format!("{path}/{}", alarm.name);
                lint.findings
                    .extend(
                        check_alarm(alarm, tag).map(|(rule, message, remedy)| LintFinding {
                            rule,
                            subject: subject.clone(),
                            message,
                            remedy,
                        }),
                    );
            }
        }

        lint.check_distribution();
        lint.check_receivers(site);
        lint
    }

    /// Returns the number of alarms that are announced to operators. Diagnostic alarms only go to
    /// the journal and are not counted.
    pub fn announced(&self) -> usize {
        self.priorities.iter().sum::<usize>() - self.count(Priority::Diagnostic)
    }

    /// Returns the number of alarms with this priority.
    pub fn count(&self, priority: Priority) -> usize {
        Priority::ALL
            .iter()
            .zip(self.priorities)
            .find(|((known, _), _)| *known == priority)
            .map_or(0, |(_, count)| count)
    }

    /// Returns a priority's share of the announced alarms in percent, rounded up. For example, 1 of
    /// 30 is 4 %, which is below the 5 % limit.
    pub fn percent(&self, priority: Priority) -> usize {
        (self.count(priority) * 100).div_ceil(self.announced().max(1))
    }

    /// Flags the segments whose urgent alarms reach nobody at some time of the week.
    fn check_receivers(&mut self, site: &SiteSpec) {
        // A site without routes relies on an operator who watches the alarms.
        if site.routes.is_empty() {
            return;
        }

        for segment in site.segments.keys() {
            if let Some(gap) = first_time_without_receiver(site, Some(segment)) {
                self.report_no_receiver(&format!("segment {segment}"), &gap);
            }
        }
        if let Some(gap) = first_time_without_receiver(site, None) {
            self.report_no_receiver("the nodes", &gap);
        }
    }

    fn report_no_receiver(&mut self, area: &str, gap: &str) {
        self.findings.push(LintFinding {
            rule: "no-receiver",
            subject: String::new(),
            message: format!("no route sends a high-priority alarm of {area} on {gap}"),
            remedy: "add a route, or widen the hours, segments or min_priority of one",
        });
    }

    fn check_distribution(&mut self) {
        let announced = self.announced();
        if announced < DISTRIBUTION_ALARMS_MIN {
            return;
        }

        for (priority, percent_max) in [
            (Priority::Critical, CRITICAL_PERCENT_MAX),
            (Priority::High, HIGH_PERCENT_MAX),
        ] {
            let count = self.count(priority);
            if count * 100 > announced * percent_max {
                let message = format!(
                    "{count} of {announced} alarms are {}: {} %, more than {percent_max} %",
                    priority.as_str(),
                    self.percent(priority)
                );
                let remedy = "reserve this priority for the alarms that must be handled first";
                self.findings.push(LintFinding {
                    rule: "priority-distribution",
                    subject: String::new(),
                    message,
                    remedy,
                });
            }
        }
    }
}

/// Returns the first time of the week at which no route sends a high-priority alarm of a segment,
/// or one that has no segment.
fn first_time_without_receiver(site: &SiteSpec, segment: Option<&Name>) -> Option<String> {
    let mut covered = Vec::new();
    for route in site.routes.values() {
        let is_listed = segment.is_some_and(|segment| route.segments.contains(segment));
        let takes_segment = is_listed || route.segments.is_empty();

        if takes_segment && route.min_priority != Priority::Critical {
            // A route without hours leaves no gap.
            covered.push((route.hours.as_ref()?, route.has_local_hours()));
        }
    }

    let (zone, offsets) = if covered.iter().any(|(_, is_local)| *is_local) {
        (site.timezone.as_str(), seasonal_offsets(&site.timezone))
    } else {
        ("UTC", [0; 2])
    };
    let gap = offsets.into_iter().find_map(|offset| {
        let clocks: Vec<(&Hours, i64)> = covered
            .iter()
            .map(|(hours, is_local)| (*hours, if *is_local { 0 } else { -offset }))
            .collect();
        Hours::first_gap(&clocks)
    })?;
    Some(format!("{gap} {zone}"))
}

/// Returns the minutes by which a zone is ahead of UTC in January and in July. A distant year has
/// the zone's latest rules.
fn seasonal_offsets(zone: &str) -> [i64; 2] {
    const JANUARY_2100: i64 = 4_102_444_800;
    const HALF_YEAR_S: i64 = 182 * 86_400;

    let zone = TimeZone::get(zone).unwrap_or(TimeZone::UTC);
    [JANUARY_2100, JANUARY_2100 + HALF_YEAR_S].map(|second| {
        let time = jiff::Timestamp::from_second(second).unwrap_or_default();
        i64::from(zone.to_offset(time).seconds() / 60)
    })
}

type RuleViolation = (&'static str, String, &'static str);

/// Runs all per-alarm rules.
fn check_alarm(alarm: &AlarmSpec, tag: &TagSpec) -> impl Iterator<Item = RuleViolation> {
    [
        no_guidance(alarm),
        incomplete_guidance(alarm),
        no_deadband(alarm, tag),
        no_unit(alarm, tag),
    ]
    .into_iter()
    .flatten()
}

/// Flags an alarm without guidance. A condition that requires no operator action should not be an
/// alarm.
fn no_guidance(alarm: &AlarmSpec) -> Option<RuleViolation> {
    (alarm.priority != Priority::Diagnostic && alarm.guidance.action.is_empty()).then(|| {
        let message = "it has no guidance for the operator".to_owned();
        ("no-guidance", message, "add guidance = \"what to do\", or make it priority = \"diagnostic\" if there is nothing to do")
    })
}

fn incomplete_guidance(alarm: &AlarmSpec) -> Option<RuleViolation> {
    let missing = match (
        alarm.guidance.consequence.is_empty(),
        alarm.guidance.response_time.is_none(),
    ) {
        (true, true) => "neither a consequence nor a response time",
        (true, false) => "no consequence",
        (false, true) => "no response time",
        (false, false) => return None,
    };

    let is_urgent = matches!(alarm.priority, Priority::Critical | Priority::High);
    (is_urgent && !alarm.guidance.action.is_empty()).then(|| {
        (
            "thin-guidance",
            format!(
                "its priority is {}, but its guidance gives {missing}",
                alarm.priority.as_str()
            ),
            "add consequence and response_time",
        )
    })
}

/// Flags a limit alarm that can chatter. A value close to the limit crosses it repeatedly because
/// of noise.
fn no_deadband(alarm: &AlarmSpec, tag: &TagSpec) -> Option<RuleViolation> {
    let is_limit = matches!(
        alarm.kind,
        AlarmKind::Levels(_) | AlarmKind::Deviation { .. }
    );
    let is_debounced =
        alarm.deadband > 0.0 || !alarm.on_delay.is_zero() || !alarm.off_delay.is_zero();

    (is_limit && tag.value_type.is_number() && !is_debounced).then(|| {
        let message = "it has neither a deadband nor a delay, so it chatters when the value is near its limit".to_owned();
        ("no-deadband", message, "add deadband = about 1 % of the range, or a delay")
    })
}

/// Flags a limit on a tag without a unit. Expressions that use the tag cannot be unit-checked, and
/// operators must know the unit by heart.
fn no_unit(alarm: &AlarmSpec, tag: &TagSpec) -> Option<RuleViolation> {
    let has_limit = matches!(
        alarm.kind,
        AlarmKind::Levels(_) | AlarmKind::Deviation { .. } | AlarmKind::Rate { .. }
    );
    (has_limit && tag.unit.is_empty()).then(|| {
        (
            "no-unit",
            "its limit is a number without a unit".to_owned(),
            "add unit to the tag; \"1\" if it has none",
        )
    })
}

#[cfg(test)]
#[path = "lint_tests.rs"]
mod tests;
