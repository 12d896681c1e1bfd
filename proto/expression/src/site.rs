//! Validates all expressions of a site configuration, and resolves the tags and conditions that
//! they refer to.

use crate::check::{Scope, Type};
use crate::unit::Unit;
use crate::{Expression, ExpressionError, Formula, FunctionSet, Rules};
use labkeeper_model::site::{
    AlarmKind, AlarmSpec, DeviceSpec, Labels, Problem, Severity, SiteSpec, TagSpec, ValueType,
};
use labkeeper_model::{Message, Name, TagPath, msg};
use std::collections::BTreeMap;

/// Maximum number of computed tags in a site. It is ten times the design target, and bounds the
/// time that validation takes.
pub const COMPUTED_TAGS_MAX: usize = 10_000;
/// Maximum length of a chain of computed tags that read each other. Each link to another segment
/// adds a poll of delay, and each link uses some stack frames.
pub const CHAIN_MAX: usize = 10;

impl Scope for SiteSpec {
    fn tag(&self, tag: &TagPath) -> Option<Type> {
        let (_, spec) = Self::tag(self, tag)?;
        Some(match spec.value_type {
            ValueType::Bool => Type::Bool,
            ValueType::Text(_) => Type::Text,
            _ => Type::Number(Unit::new(&spec.unit)),
        })
    }

    fn labels(&self, tag: &TagPath) -> Option<&Labels> {
        Self::tag(self, tag)
            .map(|(_, spec)| &spec.labels)
            .filter(|labels| !labels.is_empty())
    }

    fn condition(&self, name: &Name) -> Option<&str> {
        self.conditions
            .get(name)
            .map(|condition| condition.expr.as_str())
    }

    fn formula(&self, tag: &TagPath) -> Option<&str> {
        Self::tag(self, tag)?.1.source.expression()
    }
}

/// A site's names, with an explicit set of functions.
pub(crate) struct SiteScope<'a> {
    pub(crate) site: &'a SiteSpec,
    pub(crate) functions: FunctionSet,
}

impl Scope for SiteScope<'_> {
    fn tag(&self, tag: &TagPath) -> Option<Type> {
        Scope::tag(self.site, tag)
    }

    fn labels(&self, tag: &TagPath) -> Option<&Labels> {
        Scope::labels(self.site, tag)
    }

    fn condition(&self, name: &Name) -> Option<&str> {
        Scope::condition(self.site, name)
    }

    fn formula(&self, tag: &TagPath) -> Option<&str> {
        Scope::formula(self.site, tag)
    }

    fn functions(&self) -> FunctionSet {
        self.functions
    }
}

/// Returns the errors in a site's expressions: first those of conditions, then interlocks, then
/// alarms, then computed tags. `labkeeper_model::site::check` validates the rest of the
/// configuration.
pub fn check_site(site: &SiteSpec) -> Vec<Problem> {
    check_site_with(site, FunctionSet::Stateless, Rules::Level4)
}

/// Like [`check_site`], with the functions of conditions and the rules of the site's feature level.
pub fn check_site_with(site: &SiteSpec, functions: FunctionSet, rules: Rules) -> Vec<Problem> {
    let scope = SiteScope { site, functions };
    let mut problems = Vec::new();

    let mut check_expr = |path: &[&str], text: &str| {
        if let Err(error) =
            rules.or_earlier(|rules| Expression::condition_with(text, &scope, rules))
        {
            problems.push(problem(path, text, error));
        }
    };

    for (name, condition) in &site.conditions {
        check_expr(&["conditions", name.as_str(), "expr"], &condition.expr);
    }

    for (name, interlock) in &site.interlocks {
        check_expr(
            &["interlocks", name.as_str(), "require"],
            &interlock.require,
        );
    }

    for (device, spec) in &site.devices {
        for (tag, spec) in &spec.tags {
            for (index, alarm) in spec.alarms.iter().enumerate() {
                let index = index.to_string();
                for (key, text) in expressions(alarm) {
                    check_expr(
                        &[
                            "devices",
                            device.as_str(),
                            "tags",
                            tag.as_str(),
                            "alarms",
                            &index,
                            key,
                        ],
                        text,
                    );
                }
            }
        }
    }

    problems.extend(check_computed(site, rules));
    problems
}

fn check_computed(site: &SiteSpec, rules: Rules) -> Vec<Problem> {
    let computed: Vec<_> = site.computed_tags().collect();
    if computed.len() > COMPUTED_TAGS_MAX {
        let message = msg!(too_many_computed_tags, computed.len(), COMPUTED_TAGS_MAX);
        return vec![Problem {
            severity: Severity::Error,
            path: vec!["devices".into()],
            message,
            remedy: msg!(remove_some_of_them),
        }];
    }

    let mut problems = Vec::new();
    let mut formulas = BTreeMap::new();
    for (path, device, tag) in computed {
        match rules.or_earlier(|rules| Formula::compile(tag, site, rules)) {
            Ok(formula) => {
                problems.extend(check_inputs(site, (&path, device, tag), &formula));
                formulas.insert(path, formula);
            }
            Err(error) => {
                let key = ["devices", path.device(), "tags", path.tag(), "expr"];
                problems.push(problem(
                    &key,
                    tag.source.expression().unwrap_or_default(),
                    error,
                ));
            }
        }
    }

    let mut chains = Chains {
        formulas: &formulas,
        lengths: BTreeMap::new(),
        path: Vec::new(),
    };
    // Only the first error is reported. It leaves `path` filled, and the other tags of a cycle
    // would repeat it.
    problems.extend(formulas.keys().find_map(|tag| chains.length(tag).err()));
    problems
}

/// Checks that the inputs of a computed tag are read, and that its windows get enough readings.
fn check_inputs(
    site: &SiteSpec,
    (path, device, tag): (&TagPath, &DeviceSpec, &TagSpec),
    formula: &Formula,
) -> Option<Problem> {
    let is_write_only = |input: &&TagPath| {
        site.tag(input)
            .is_some_and(|(_, spec)| !spec.access.is_readable())
    };

    if let Some(input) = formula.tags().iter().find(is_write_only) {
        return Some(formula_problem(
            path,
            msg!(input_is_write_only, input),
            msg!(use_readable_tag),
        ));
    }

    if formula.is_integral()
        && (tag.on_request || tag.record.is_none_or(|record| record.deadband != 0.0))
    {
        // An integral continues from its own history, so that must have every change.
        let message = msg!(integral_needs_history);
        return Some(formula_problem(path, message, msg!(record_integral)));
    }

    formula.windows().iter().find_map(|window| {
        let (input_device, input) = site.tag(&window.tag)?;
        if tag.on_request || input.on_request {
            let message = msg!(window_needs_polling, window.tag);
            return Some(formula_problem(path, message, msg!(poll_both_tags)));
        }

        let poll = device
            .poll_interval(tag)
            .max(input_device.poll_interval(input));
        (window.length < poll.saturating_mul(2)).then(|| {
            let message = msg!(window_too_short, window.length, window.tag, poll);
            formula_problem(path, message, msg!(choose_longer_window))
        })
    })
}

/// Finds cycles and overlong chains of computed tags.
struct Chains<'a> {
    formulas: &'a BTreeMap<TagPath, Formula>,
    lengths: BTreeMap<&'a TagPath, usize>,
    /// The tags that are being visited, outermost first.
    path: Vec<&'a TagPath>,
}

impl<'a> Chains<'a> {
    /// Returns the number of computed tags in the longest chain that starts at `tag`.
    fn length(&mut self, tag: &'a TagPath) -> Result<usize, Problem> {
        let formulas = self.formulas;
        let Some(formula) = formulas.get(tag) else {
            return Ok(0);
        };

        if self.path.contains(&tag) {
            let cycle: Vec<&str> = self
                .path
                .iter()
                .copied()
                .skip_while(|other| *other != tag)
                .chain([tag])
                .map(TagPath::as_str)
                .collect();
            let message = msg!(computed_tag_cycle, cycle.join(" -> "));
            return Err(formula_problem(
                tag,
                message,
                msg!(remove_one_of_these_references),
            ));
        }

        // A known length is checked again, because this path to the tag may be longer than the last
        // one.
        let known = self.lengths.get(tag).copied();
        if self.path.len() + known.unwrap_or(1) > CHAIN_MAX {
            let message = msg!(computed_chain_too_long, CHAIN_MAX);
            return Err(formula_problem(
                tag,
                message,
                msg!(combine_some_of_their_expressions),
            ));
        }

        if let Some(length) = known {
            return Ok(length);
        }

        self.path.push(tag);
        let mut longest = 0;
        for input in formula.tags() {
            longest = longest.max(self.length(input)?);
        }
        self.path.pop();

        self.lengths.insert(tag, longest + 1);
        Ok(longest + 1)
    }
}

fn formula_problem(tag: &TagPath, message: Message, remedy: Message) -> Problem {
    let path = ["devices", tag.device(), "tags", tag.tag(), "expr"]
        .map(str::to_owned)
        .to_vec();
    Problem {
        severity: Severity::Error,
        path,
        message,
        remedy,
    }
}

/// Returns the expressions of an alarm, each with its configuration key.
fn expressions(alarm: &AlarmSpec) -> impl Iterator<Item = (&'static str, &str)> {
    let raised = match &alarm.kind {
        AlarmKind::Expression { source } => Some(("expr", source.as_str())),
        _ => None,
    };

    raised.into_iter().chain(
        alarm
            .suppress_when
            .as_deref()
            .map(|text| ("suppress_when", text)),
    )
}

fn problem(path: &[&str], text: &str, error: ExpressionError) -> Problem {
    // Quote enough text from the error's position to identify the place.
    let excerpt: String = text
        .get(error.offset..)
        .unwrap_or_default()
        .chars()
        .take(24)
        .collect();

    let message = if excerpt.is_empty() {
        msg!(at_end_of_expression, error.message)
    } else {
        msg!(at_excerpt, error.message, format!("{excerpt:?}"))
    };

    Problem {
        severity: Severity::Error,
        path: path.iter().map(|key| (*key).to_owned()).collect(),
        message,
        remedy: error.remedy,
    }
}
