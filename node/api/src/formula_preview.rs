//! Evaluates the new and changed formulas of a site configuration with the current readings, for
//! `site plan`. Does no I/O.

use crate::trip_warnings::SiteChange;
use labkeeper_expression::{
    CHAIN_MAX, Evaluation, Formula, FunctionSet, Input, Inputs, Rules, Window, check_site,
    check_site_with,
};
use labkeeper_model::site::{Problem, Severity, SiteSpec, TagSpec};
use labkeeper_model::{BadReason, Quality, TagPath, Value};
use labkeeper_proto::v1;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

const NOT_YET_READ: Quality = Quality::Bad(BadReason::NotYetRead);

/// Returns the present result of each valid formula that is new, or whose expression or unit
/// changes.
pub(crate) fn previews(change: &SiteChange<'_>) -> Vec<v1::FormulaPreview> {
    let inputs = PlannedInputs {
        change,
        computed: RefCell::default(),
        depth: Cell::new(0),
    };

    let mut previews = vec![];
    for (path, _, tag) in change
        .new
        .computed_tags()
        .filter(|(path, _, tag)| !is_unchanged(change.old, path, tag))
    {
        let Ok(formula) = Formula::new(tag, change.new) else {
            continue;
        };

        let Evaluation { value, reason, .. } = formula.eval(&inputs);
        let (factor, note) = if formula.is_integral() {
            (3_600.0, "the increase in one hour")
        } else {
            (1.0, "")
        };
        let value = match value {
            Some(Value::F64(number)) => format_number(number * factor),
            other => other.map(|value| value.to_string()).unwrap_or_default(),
        };

        previews.push(v1::FormulaPreview {
            tag: path.to_string(),
            value,
            unit: tag.unit.clone(),
            note: reason.unwrap_or_else(|| note.into()),
        });
    }

    previews
}

/// Explains the errors that a site below feature level 4 reports for newer expressions. Their own
/// texts are stored, and cannot change.
pub(crate) fn level_warning(site: &SiteSpec) -> Option<Problem> {
    let refused = check_site_with(site, FunctionSet::Stateless, Rules::Level3)
        .into_iter()
        .next()?;
    check_site(site).is_empty().then(|| Problem {
        severity: Severity::Warning,
        path: refused.path,
        message: "this expression needs feature level 4".into(),
        remedy: "upgrade all nodes, and run `labkeeper cluster level raise`".into(),
    })
}

fn is_unchanged(old: &SiteSpec, path: &TagPath, tag: &TagSpec) -> bool {
    old.tag(path)
        .is_some_and(|(_, old)| old.source == tag.source && old.unit == tag.unit)
}

/// Keeps ten significant digits, which hides the rounding errors of conversions.
fn format_number(number: f64) -> String {
    let rounded: f64 = format!("{number:.9e}").parse().unwrap_or(number);
    if rounded == 0.0 || (1e-4..1e10).contains(&rounded.abs()) {
        rounded.to_string()
    } else {
        format!("{rounded:e}")
    }
}

/// The values that tags would have after the change.
struct PlannedInputs<'a> {
    change: &'a SiteChange<'a>,
    computed: RefCell<BTreeMap<TagPath, Input>>,
    /// The number of nested evaluations. The configuration has not been checked for cycles.
    depth: Cell<usize>,
}

impl Inputs for PlannedInputs<'_> {
    fn input(&self, path: &TagPath) -> Option<Input> {
        if let Some(input) = self.computed.borrow().get(path) {
            return Some(input.clone());
        }

        let (_, tag) = self.change.new.tag(path)?;
        let unread = Input {
            value: None,
            unit: tag.unit.clone(),
            quality: NOT_YET_READ,
            age: Duration::MAX,
        };

        let formula = tag
            .source
            .expression()
            .and_then(|_| Formula::new(tag, self.change.new).ok());
        let is_stateless =
            |formula: &Formula| formula.windows().is_empty() && !formula.is_integral();
        let Some(formula) =
            formula.filter(|formula| is_stateless(formula) && self.depth.get() < CHAIN_MAX)
        else {
            return if self.change.keeps_reading(path) && is_unchanged(self.change.old, path, tag) {
                self.change.input(path)
            } else {
                Some(unread)
            };
        };

        self.depth.set(self.depth.get() + 1);
        let Evaluation { value, quality, .. } = formula.eval(self);
        self.depth.set(self.depth.get() - 1);

        let input = Input {
            value,
            quality,
            age: Duration::ZERO,
            ..unread
        };
        self.computed
            .borrow_mut()
            .insert(path.clone(), input.clone());
        Some(input)
    }

    fn window(&self, window: &Window) -> Result<f64, (BadReason, String)> {
        Err((
            BadReason::NotYetRead,
            format!("the window over {} is filled after the change", window.tag),
        ))
    }
}
