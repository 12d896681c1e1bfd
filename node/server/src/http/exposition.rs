//! Converts OpenMetrics text to the Prometheus text format 0.0.4, for scrapers and users that do
//! not ask for OpenMetrics.
//!
//! The sample lines are identical. Only the families differ: a Prometheus family has the full name
//! of its samples, including `_total`, and there are fewer types.

use std::collections::BTreeMap;

pub(super) fn to_prometheus_text(open_metrics: &str) -> String {
    // Collect the types first. A family's HELP line comes before its TYPE line, and the name in
    // both depends on the type.
    let types: BTreeMap<&str, &str> = open_metrics
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
        .collect();

    let mut text = String::with_capacity(open_metrics.len());
    for line in open_metrics.lines() {
        let words = line
            .strip_prefix("# ")
            .map(|comment| comment.splitn(3, ' ').collect::<Vec<_>>());
        match words.as_deref() {
            None => text.push_str(line),
            Some([keyword @ ("HELP" | "TYPE"), family, rest]) => {
                let (suffix, kind) = match types.get(family) {
                    Some(&"counter") => ("_total", "counter"),
                    Some(&"info") => ("_info", "gauge"),
                    Some(&"unknown") | None => ("", "untyped"),
                    Some(other) => ("", *other),
                };
                let rest = if *keyword == "TYPE" { kind } else { *rest };
                text.extend(["# ", *keyword, " ", *family, suffix, " ", rest]);
            }
            // Drop the UNIT and EOF lines.
            Some(_) => continue,
        }
        text.push('\n');
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversion_renames_families_and_keeps_samples() {
        let open_metrics = "\
# HELP lab_build Version of the software.
# TYPE lab_build info
lab_build_info{version=\"0.2.0\"} 1
# HELP lab_samples Readings taken.
# TYPE lab_samples counter
lab_samples_total 17
# HELP lab_wait_seconds A wait.
# TYPE lab_wait_seconds histogram
# UNIT lab_wait_seconds seconds
lab_wait_seconds_bucket{le=\"+Inf\"} 2
# EOF
";
        let prometheus = "\
# HELP lab_build_info Version of the software.
# TYPE lab_build_info gauge
lab_build_info{version=\"0.2.0\"} 1
# HELP lab_samples_total Readings taken.
# TYPE lab_samples_total counter
lab_samples_total 17
# HELP lab_wait_seconds A wait.
# TYPE lab_wait_seconds histogram
lab_wait_seconds_bucket{le=\"+Inf\"} 2
";
        assert_eq!(to_prometheus_text(open_metrics), prometheus);
    }
}
