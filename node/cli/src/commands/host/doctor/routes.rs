//! The check of the notification routes, based on their delivery status. This module does no I/O.

use super::Finding;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;

const CHECK: &str = "routes";

pub(super) fn findings(status: &v1::ListNoticesResponse) -> Vec<Finding> {
    let problems: Vec<Finding> = status
        .routes
        .iter()
        .filter_map(|route| problem(route, &status.waiting))
        .collect();

    if problems.is_empty() && !status.routes.is_empty() {
        return vec![Finding::ok(CHECK, "no notification route is failing")];
    }
    problems
}

fn problem(route: &v1::NoticeRoute, waiting: &[v1::Notice]) -> Option<Finding> {
    let name = &route.name;
    let remedy = format!("correct the route or its server, and run `labkeeper notify test {name}`");

    if !route.failing.is_empty() {
        let text = format!(
            "route {name} cannot deliver notifications: {}",
            route.failing
        );
        return Some(Finding::fault(CHECK, ErrorCode::NobodyTold, text, remedy));
    }

    let retried = waiting
        .iter()
        .find(|pending| pending.route == *name && pending.attempts > 0);
    if let Some(pending) = retried {
        let text = format!("route {name} is retrying a notification: {}", pending.error);
        return Some(Finding::warning(CHECK, text, remedy));
    }

    if !route.refused.is_empty() {
        let text = format!("route {name} does not reach {}", route.refused);
        return Some(Finding::warning(CHECK, text, remedy));
    }

    if !route.failed_senders.is_empty() {
        let text = format!("route {name} works, but failed on {}", route.failed_senders);
        let remedy = format!("check the uplink there, and run `labkeeper notify test {name}`");
        return Some(Finding::warning(CHECK, text, remedy));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdicts(status: &v1::ListNoticesResponse) -> Vec<&'static str> {
        findings(status)
            .iter()
            .map(|finding| finding.verdict)
            .collect()
    }

    #[test]
    fn failing_route_is_a_fault_and_a_partial_failure_is_a_warning() {
        let mut status = v1::ListNoticesResponse::default();
        assert!(verdicts(&status).is_empty());

        status.routes.push(v1::NoticeRoute::default());
        status.waiting.push(v1::Notice::default());
        assert_eq!(verdicts(&status), ["ok"]);

        status.waiting[0].attempts = 1;
        assert_eq!(verdicts(&status), ["warning"]);

        status.waiting.clear();
        status.routes[0].failed_senders = "a: no answer".into();
        assert_eq!(verdicts(&status), ["warning"]);

        status.routes[0].failed_senders.clear();
        status.routes[0].refused = "ann@example.org: 550".into();
        assert_eq!(verdicts(&status), ["warning"]);

        status.routes[0].failing = "no answer".into();
        assert_eq!(verdicts(&status), ["fault"]);
    }
}
