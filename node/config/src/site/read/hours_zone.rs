//! Finds routes whose hours are in UTC by default, although the site has a time zone. The warning
//! is for the author of the site file. Nodes do not check it.

use labkeeper_model::site::{Problem, Severity, SiteSpec};

pub(super) fn warnings(site: &SiteSpec) -> Vec<Problem> {
    let zone = site.timezone.as_str();
    if matches!(zone, "" | "UTC" | "Etc/UTC") {
        return Vec::new();
    }

    let mut problems = Vec::new();
    for (name, route) in &site.routes {
        if route.hours.is_some() && route.hours_zone.is_none() {
            problems.push(Problem {
                severity: Severity::Warning,
                path: ["notify", name.as_str(), "hours"].map(str::to_owned).into(),
                message: format!("these hours are in UTC, and not in the site's time zone {zone}").into(),
                remedy: "add hours_zone = \"site\" for local times, or hours_zone = \"UTC\" to keep them".into(),
            });
        }
    }
    problems
}
