use crate::site::diff::{diff, redact_secrets};
use labkeeper_model::site::{
    AlarmClass, ConditionSpec, HeaderSource, Hours, InterlockSpec, InterlockStage, MailSpec,
    Priority, RouteSpec, SinkSpec, SiteSpec,
};
use labkeeper_model::{Name, TagPath};
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// Builds a site with one item of each kind.
fn site() -> SiteSpec {
    SiteSpec {
        groups: [(name("cold"), vec![name("chiller-1")])].into(),
        conditions: [(name("water"), ConditionSpec::default())].into(),
        interlocks: [(
            name("heat"),
            InterlockSpec {
                max_age: InterlockSpec::MAX_AGE_DEFAULT,
                ..InterlockSpec::default()
            },
        )]
        .into(),
        classes: [(name("water"), AlarmClass::default())].into(),
        routes: [(name("oncall"), RouteSpec::default())].into(),
        sinks: [(name("archive"), SinkSpec::default())].into(),
        mail: Some(Box::default()),
        ..SiteSpec::default()
    }
}

/// A change of one field, with the diff line that it must produce.
type Change<'a> = (&'a str, fn(&mut SiteSpec));

fn check(changes: &[Change<'_>]) {
    for (line, change) in changes {
        let mut changed = site();
        change(&mut changed);
        assert_eq!(diff(&site(), &changed), [*line]);
    }
}

fn interlock(site: &mut SiteSpec) -> &mut InterlockSpec {
    site.interlocks.get_mut("heat").expect("the interlock")
}

fn class(site: &mut SiteSpec) -> &mut AlarmClass {
    site.classes.get_mut("water").expect("the class")
}

fn sink(site: &mut SiteSpec) -> &mut SinkSpec {
    site.sinks.get_mut("archive").expect("the sink")
}

fn route(site: &mut SiteSpec) -> &mut RouteSpec {
    site.routes.get_mut("oncall").expect("the route")
}

fn mail(site: &mut SiteSpec) -> &mut MailSpec {
    site.mail.as_mut().expect("the mail server")
}

/// If the diff missed a field, a change to it would be applied without being shown.
#[test]
fn diff_covers_all_fields_of_groups_conditions_and_interlocks() {
    check(&[
        (
            "~ groups.cold.devices: chiller-1 -> chiller-1 magnet-1",
            |s| {
                s.groups
                    .get_mut("cold")
                    .expect("the group")
                    .push(name("magnet-1"));
            },
        ),
        ("~ conditions.water.description: \"\" -> \"flows\"", |s| {
            s.conditions
                .get_mut("water")
                .expect("the condition")
                .description = "flows".into();
        }),
        ("~ conditions.water.expr: \"\" -> \"true\"", |s| {
            s.conditions.get_mut("water").expect("the condition").expr = "true".into()
        }),
        ("~ interlocks.heat.description: \"\" -> \"dry\"", |s| {
            interlock(s).description = "dry".into()
        }),
        ("~ interlocks.heat.stage: permit -> protect", |s| {
            interlock(s).stage = InterlockStage::Protect
        }),
        ("~ interlocks.heat.require: \"\" -> \"true\"", |s| {
            interlock(s).require = "true".into()
        }),
        ("~ interlocks.heat.tags: none -> a/b/c", |s| {
            interlock(s).tags = vec![TagPath::parse("a/b/c").expect("a path")]
        }),
        ("~ interlocks.heat.max_age: 5s -> 1s", |s| {
            interlock(s).max_age = Duration::from_secs(1)
        }),
        ("~ interlocks.heat.delay: 0s -> 10s", |s| {
            interlock(s).delay = Duration::from_secs(10)
        }),
        ("~ interlocks.heat.priority: medium -> high", |s| {
            interlock(s).priority = Priority::High
        }),
    ]);
}

#[test]
fn diff_covers_all_fields_of_classes_routes_mail_and_sinks() {
    check(&[
        ("~ classes.water.description: \"\" -> \"wet\"", |s| {
            class(s).description = "wet".into()
        }),
        ("~ classes.water.shelvable: true -> false", |s| {
            class(s).shelvable = false
        }),
        ("~ classes.water.max_shelve: 28800s -> 60s", |s| {
            class(s).max_shelve = Duration::from_secs(60)
        }),
        ("~ classes.water.needs_comment: false -> true", |s| {
            class(s).needs_comment = true
        }),
        ("~ classes.water.latching: false -> true", |s| {
            class(s).latching = true
        }),
        ("~ classes.water.highly_managed: false -> true", |s| {
            class(s).highly_managed = true
        }),
        ("~ notify.oncall.webhook: none -> \"http://a/\"", |s| {
            route(s).webhook = Some("http://a/".into())
        }),
        ("~ notify.oncall.email: none -> a@b", |s| {
            route(s).email = vec!["a@b".into()]
        }),
        ("~ notify.oncall.min_priority: medium -> high", |s| {
            route(s).min_priority = Priority::High
        }),
        ("~ notify.oncall.segments: none -> cryo", |s| {
            route(s).segments = vec![name("cryo")]
        }),
        ("~ notify.oncall.hours: none -> 18:00-08:05", |s| {
            route(s).hours = Some(Hours::daily(18 * 60, 8 * 60 + 5))
        }),
        ("~ notify.oncall.hours: none -> Sat-Sun", |s| {
            route(s).hours = Hours::parse("sat, sun")
        }),
        ("~ notify.oncall.repeat: none -> 30s", |s| {
            route(s).repeat = Some(Duration::from_secs(30))
        }),
        ("~ notify.oncall.resolved: false -> true", |s| {
            route(s).resolved = true
        }),
        ("~ notify.oncall.together: false -> true", |s| {
            route(s).together = true
        }),
        ("~ notify.oncall.template: none -> \"[]\"", |s| {
            route(s).template = Some("[]".into())
        }),
        ("~ notify.oncall.headers: none -> A=\"b\"", |s| {
            route(s).headers = [("A".into(), HeaderSource::Text("b".into()))].into()
        }),
        ("~ notify.oncall.success: none -> \"ok\"", |s| {
            route(s).success = Some("ok".into())
        }),
        ("~ mail.server: \"\" -> \"a:25\"", |s| {
            mail(s).server = "a:25".into()
        }),
        ("~ mail.from: \"\" -> \"a@b\"", |s| {
            mail(s).from = "a@b".into()
        }),
        ("~ mail.tls: false -> true", |s| mail(s).tls = true),
        ("~ sinks.archive.postgres: \"\" -> \"postgres://a/\"", |s| {
            sink(s).postgres = "postgres://a/".into()
        }),
        ("~ sinks.archive.nats: \"\" -> \"nats://a\"", |s| {
            sink(s).nats = "nats://a".into()
        }),
        ("~ sinks.archive.stream: \"\" -> \"HISTORY\"", |s| {
            sink(s).stream = "HISTORY".into()
        }),
        ("~ sinks.archive.subject: \"\" -> \"lab\"", |s| {
            sink(s).subject = "lab".into()
        }),
        ("~ sinks.archive.tags: none -> cryo/**", |s| {
            sink(s).tags = vec!["cryo/**".into()]
        }),
        ("~ mail.user: none -> \"lab\"", |s| {
            mail(s).user = Some("lab".into())
        }),
    ]);
}

#[test]
fn header_values_are_removed_for_the_audit_log() {
    let mut changed = site();
    route(&mut changed).headers = [(
        "Authorization".into(),
        HeaderSource::Text("Bearer k3y".into()),
    )]
    .into();
    let mut lines = diff(&site(), &changed);
    lines.iter_mut().for_each(redact_secrets);
    assert_eq!(lines, ["~ notify.oncall.headers"]);
}

#[test]
fn added_or_removed_section_is_one_line() {
    let all = [
        "groups.cold",
        "conditions.water",
        "interlocks.heat",
        "classes.water",
        "notify.oncall",
        "mail",
        "sinks.archive",
    ];
    assert_eq!(
        diff(&SiteSpec::default(), &site()),
        all.map(|key| format!("+ {key}"))
    );
    assert_eq!(
        diff(&site(), &SiteSpec::default()),
        all.map(|key| format!("- {key}"))
    );
}
