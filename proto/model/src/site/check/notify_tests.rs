use crate::site::check::tests::{errors, name, site_with};
use crate::site::{HeaderSource, Hours, MailSpec, RouteSpec};
use std::time::Duration;

const NO_ERRORS: [&str; 0] = [];

fn mail(server: &str, from: &str) -> MailSpec {
    MailSpec {
        server: server.into(),
        from: from.into(),
        tls: true,
        user: None,
        password: None,
    }
}

fn route_errors(route: RouteSpec, mail: Option<MailSpec>) -> Vec<String> {
    let mut site = site_with(&[]);
    site.routes.insert(name("oncall"), route);
    site.mail = mail.map(Box::new);
    errors(&site)
        .into_iter()
        .map(|key| key.replace("notify.oncall.", ""))
        .collect()
}

fn webhook_route(url: &str) -> RouteSpec {
    RouteSpec {
        webhook: Some(url.into()),
        ..RouteSpec::default()
    }
}

#[test]
fn route_needs_a_recipient_and_a_valid_url() {
    assert_eq!(route_errors(RouteSpec::default(), None), ["webhook"]);
    for good in [
        "https://pager.example.org/lab",
        "http://127.0.0.1:8080/",
        "http://[::1]:8080/hook?lab=1",
    ] {
        assert_eq!(route_errors(webhook_route(good), None), NO_ERRORS, "{good}");
    }
    for bad in [
        "",
        "pager.example.org",
        "ftp://pager.example.org",
        "https://",
        "http:///hook",
        "http://a b/",
        "http://a/\r\nHost: b",
    ] {
        assert_eq!(
            route_errors(webhook_route(bad), None),
            ["webhook"],
            "{bad:?}"
        );
    }
}

#[test]
fn mail_needs_a_server_and_plain_addresses() {
    let mail_route = |address: &str| RouteSpec {
        email: vec![address.into()],
        ..RouteSpec::default()
    };
    let server = || Some(mail("mail.example.org:587", "lab@example.org"));
    assert_eq!(
        route_errors(mail_route("ann@example.org"), server()),
        NO_ERRORS
    );
    assert_eq!(route_errors(mail_route("ann@example.org"), None), ["email"]);
    for bad in [
        "ann",
        "@example.org",
        "ann@",
        "a@b@c",
        "ann@example.org\r\nBcc: eve@example.org",
        "ann@example.org, eve@b",
        "<a@b>",
    ] {
        assert_eq!(
            route_errors(mail_route(bad), server()),
            ["email"],
            "{bad:?}"
        );
    }
    assert_eq!(
        route_errors(
            mail_route(&format!("{}@example.org", "a".repeat(250))),
            server()
        ),
        ["email"]
    );
    assert_eq!(
        route_errors(
            webhook_route("http://a/"),
            Some(mail("mail.example.org", "lab"))
        ),
        ["mail.server", "mail.from"]
    );
}

#[test]
fn mail_login_needs_a_valid_user_and_tls() {
    let with_login = |user: Option<&str>, tls| {
        let mail = MailSpec {
            tls,
            user: user.map(str::to_owned),
            ..mail("mail.example.org:587", "lab@example.org")
        };
        route_errors(webhook_route("http://a/"), Some(mail))
    };
    for (user, tls) in [
        (Some("lab@example.org"), true),
        (Some("LAB\\keeper of things"), true),
        (None, true),
        (None, false),
    ] {
        assert_eq!(with_login(user, tls), NO_ERRORS, "{user:?} {tls}");
    }
    for bad in ["", "lab\0other", "lab\r\nQUIT"] {
        assert_eq!(with_login(Some(bad), true), ["mail.user"], "{bad:?}");
    }
    assert_eq!(with_login(Some(&"a".repeat(10_000)), true), ["mail.user"]);
    assert_eq!(with_login(Some("lab@example.org"), false), ["mail.tls"]);
}

#[test]
fn route_repeats_between_once_a_second_and_once_a_day() {
    let repeat_errors = |ms| {
        let route = RouteSpec {
            repeat: Some(Duration::from_millis(ms)),
            ..webhook_route("http://a/")
        };
        route_errors(route, None)
    };

    for good in [1_000, 86_400_000] {
        assert_eq!(repeat_errors(good), NO_ERRORS);
    }
    for bad in [0, 999, 86_400_001] {
        assert_eq!(repeat_errors(bad), ["repeat"]);
    }
}

#[test]
fn route_hours_must_be_part_of_a_day() {
    let hours_errors = |range: Option<(u16, u16)>| {
        route_errors(
            RouteSpec {
                hours: range.map(|(from, until)| Hours::daily(from, until)),
                ..webhook_route("http://a/")
            },
            None,
        )
    };
    for good in [None, Some((18 * 60, 8 * 60)), Some((0, 1_439))] {
        assert_eq!(hours_errors(good), NO_ERRORS, "{good:?}");
    }
    for bad in [(480, 480), (0, 1_440), (1_440, 0)] {
        assert_eq!(hours_errors(Some(bad)), ["hours"], "{bad:?}");
    }
}

#[test]
fn route_segments_must_exist_and_lists_have_no_duplicates() {
    let with_segments = |segments: &[&str]| RouteSpec {
        segments: segments.iter().map(|segment| name(segment)).collect(),
        ..webhook_route("http://a/")
    };
    assert_eq!(route_errors(with_segments(&["cryo"]), None), NO_ERRORS);
    assert_eq!(route_errors(with_segments(&["hall"]), None), ["segments"]);
    assert_eq!(
        route_errors(with_segments(&["cryo", "cryo"]), None),
        ["segments"]
    );
    let twice = RouteSpec {
        email: vec!["ann@example.org".into(); 2],
        ..RouteSpec::default()
    };
    assert_eq!(
        route_errors(twice, Some(mail("mail.example.org:587", "lab@example.org"))),
        ["email"]
    );
}

#[test]
fn template_must_be_json_and_needs_a_webhook() {
    let with_template = |template: &str| {
        route_errors(
            RouteSpec {
                template: Some(template.into()),
                ..webhook_route("http://a/")
            },
            None,
        )
    };
    assert_eq!(with_template(r#"{"text": "{text}"}"#), NO_ERRORS);
    for bad in ["", "{text}", r#"{"text": "{words}"}"#] {
        assert_eq!(with_template(bad), ["template"], "{bad:?}");
    }
    assert_eq!(
        with_template(&format!("\"{}\"", "a".repeat(2_000))),
        ["template"]
    );
    let mail_route = |together, template: Option<&str>| RouteSpec {
        email: vec!["ann@example.org".into()],
        together,
        template: template.map(str::to_owned),
        ..RouteSpec::default()
    };
    let server = || Some(mail("mail.example.org:587", "lab@example.org"));
    assert_eq!(
        route_errors(mail_route(true, Some("\"{text}\"")), server()),
        ["template", "together"]
    );
    assert_eq!(route_errors(mail_route(false, None), server()), NO_ERRORS);
}

#[test]
fn headers_and_success_must_be_valid_and_need_a_webhook() {
    let with_headers = |headers: &[(&str, &str)]| {
        let headers = headers
            .iter()
            .map(|(name, value)| ((*name).to_owned(), HeaderSource::Text((*value).to_owned())))
            .collect();
        RouteSpec {
            headers,
            ..webhook_route("http://a/")
        }
    };
    let good = RouteSpec {
        success: Some("ok".into()),
        ..with_headers(&[
            ("Authorization", "Bearer k3y"),
            ("Content-Type", "text/plain"),
        ])
    };
    assert_eq!(route_errors(good.clone(), None), NO_ERRORS);
    for bad in [
        ("", "a"),
        ("X Key", "a"),
        ("X-Key", "a\r\nHost: b"),
        ("X-Key", "…"),
        ("Content-Length", "0"),
    ] {
        assert_eq!(
            route_errors(with_headers(&[bad]), None),
            ["headers"],
            "{bad:?}"
        );
    }
    assert_eq!(
        route_errors(with_headers(&[("X-Key", "a"), ("x-key", "b")]), None),
        ["headers"]
    );
    assert_eq!(
        route_errors(
            RouteSpec {
                success: Some(String::new()),
                ..webhook_route("http://a/")
            },
            None
        ),
        ["success"]
    );
    assert_eq!(
        route_errors(
            RouteSpec {
                webhook: None,
                ..good
            },
            None
        ),
        ["webhook", "headers", "success"]
    );
}
