//! Validates history sinks. It does not check that a server is reachable.

use super::Findings;
use crate::site::{SinkSpec, SiteSpec};
use crate::{Message, Selector, joined, msg};
use std::collections::BTreeSet;

const POSTGRES: ServerKind = ServerKind {
    key: "postgres",
    schemes: ["postgresql://", "postgres://"],
    invalid_url: |url| msg!(not_a_postgres_url, url),
    example: || msg!(example_postgres),
    password_remedy: || msg!(add_postgres_password),
};
const NATS: ServerKind = ServerKind {
    key: "nats",
    schemes: ["nats://", "tls://"],
    invalid_url: |url| msg!(not_a_nats_url, url),
    example: || msg!(example_nats),
    password_remedy: || msg!(add_nats_password),
};

/// The URL schemes and error texts for one kind of server.
struct ServerKind {
    key: &'static str,
    schemes: [&'static str; 2],
    invalid_url: fn(String) -> Message,
    example: fn() -> Message,
    password_remedy: fn() -> Message,
}

/// Validates all sinks.
pub(super) fn check(findings: &mut Findings, site: &SiteSpec) {
    let mut streams = BTreeSet::new();
    for (name, sink) in &site.sinks {
        findings.within(&["sinks", name.as_str()], |f| {
            check_sink(f, name.as_str(), sink);
            let stream = (&sink.nats, sink.stream(name.as_str()));
            if !sink.nats.is_empty() && streams.contains(&stream) {
                f.error(
                    &["stream"],
                    msg!(duplicate_stream, stream.1),
                    msg!(give_each_stream_of_its_own),
                );
            }
            streams.insert(stream);
        });
    }
}

fn check_sink(findings: &mut Findings, name: &str, sink: &SinkSpec) {
    match (sink.postgres.is_empty(), sink.nats.is_empty()) {
        (true, true) => {
            let remedy = msg!(add_sink_destination);
            findings.error(&[], msg!(has_no_destination), remedy);
        }
        (false, false) => findings.error(
            &["nats"],
            msg!(nats_with_postgres),
            msg!(declare_sink_for_each),
        ),
        (false, true) => {
            check_url(findings, &POSTGRES, &sink.postgres);
            for (key, text) in [("stream", &sink.stream), ("subject", &sink.subject)] {
                if !text.is_empty() {
                    findings.error(&[key], msg!(not_for_database), msg!(leave_it_out));
                }
            }
        }
        (true, false) => {
            sink.nats
                .split(',')
                .for_each(|server| check_url(findings, &NATS, server));
            check_stream(findings, name, sink);
        }
    }

    check_globs(findings, &sink.tags);
}

/// Validates a list of tag selectors.
pub(super) fn check_globs(findings: &mut Findings, globs: &[String]) {
    for glob in globs {
        if let Err(reason) = Selector::parse(glob) {
            findings.error(
                &["tags"],
                joined!(format!("{glob:?}: "), reason),
                msg!(example_selector),
            );
        }
    }

    findings.check_unique("tags", globs);
}

fn check_url(findings: &mut Findings, kind: &ServerKind, url: &str) {
    findings.check_text_len(kind.key, "", url);

    let rest = kind
        .schemes
        .iter()
        .find_map(|scheme| url.strip_prefix(scheme));
    let Some(rest) =
        rest.filter(|rest| !rest.is_empty() && rest.chars().all(|c| c.is_ascii_graphic()))
    else {
        findings.error(
            &[kind.key],
            (kind.invalid_url)(format!("{url:?}")),
            (kind.example)(),
        );
        return;
    };

    let user = rest
        .split('/')
        .next()
        .and_then(|authority| authority.rsplit_once('@'))
        .map_or("", |(user, _)| user);
    if user.contains(':') || rest.contains("password=") {
        findings.error(
            &[kind.key],
            msg!(url_contains_password),
            (kind.password_remedy)(),
        );
    }
}

/// Checks that the stream name is valid in NATS, and that the subject prefix is not reserved and
/// has no wildcards.
fn check_stream(findings: &mut Findings, name: &str, sink: &SinkSpec) {
    let stream = sink.stream(name);
    if !stream
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
    {
        findings.error(
            &["stream"],
            msg!(invalid_stream_name, format!("{stream:?}")),
            msg!(example_stream),
        );
        return;
    }

    let subject = sink.subject(name);
    let is_token = |token: &str| {
        !token.is_empty()
            && token
                .chars()
                .all(|c| c.is_ascii_graphic() && c != '*' && c != '>')
    };
    if subject.starts_with(['$', '_']) || !subject.split('.').all(is_token) {
        findings.error(
            &["subject"],
            msg!(invalid_subject_prefix, format!("{subject:?}")),
            msg!(example_subject),
        );
    }

    findings.check_text_len("subject", "", subject);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Name;

    fn problems(sinks: &[SinkSpec]) -> Vec<String> {
        let name = |at: usize| Name::new(&format!("archive{at}")).expect("a name");
        let sinks = sinks
            .iter()
            .enumerate()
            .map(|(at, sink)| (name(at), sink.clone()))
            .collect();
        let mut findings = Findings::default();
        check(
            &mut findings,
            &SiteSpec {
                sinks,
                ..SiteSpec::default()
            },
        );
        findings
            .into_problems()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    fn postgres(url: &str, tags: &[&str]) -> SinkSpec {
        SinkSpec {
            postgres: url.into(),
            tags: tags.iter().map(|tag| (*tag).to_owned()).collect(),
            ..SinkSpec::default()
        }
    }

    fn nats(url: &str, stream: &str, subject: &str) -> SinkSpec {
        SinkSpec {
            nats: url.into(),
            stream: stream.into(),
            subject: subject.into(),
            ..SinkSpec::default()
        }
    }

    #[test]
    fn sink_needs_one_valid_server_url_without_a_password() {
        let good = [
            postgres("postgresql://lab@db.example.org:5432/history", &["cryo/**"]),
            postgres("postgres://db/history?application_name=lab", &[]),
            nats("nats://lab@a:4222,tls://b", "HISTORY", "lab.history"),
            nats("nats://a", "", ""),
        ];
        assert_eq!(problems(&good), [""; 0]);
        for (sink, expected) in [
            (
                postgres("db.example.org", &[]),
                "postgres: \"db.example.org\" is not a PostgreSQL URL",
            ),
            (postgres("postgresql://a b", &[]), "is not a PostgreSQL URL"),
            (
                postgres("postgresql://lab:secret@db/history", &[]),
                "contains a password",
            ),
            (
                postgres("postgresql://db/history?user=lab&password=x", &[]),
                "contains a password",
            ),
            (
                postgres("postgresql://db/history", &["cryo//t"]),
                "sinks.archive0.tags",
            ),
            (
                SinkSpec {
                    stream: "S".into(),
                    ..postgres("postgresql://db/history", &[])
                },
                "stream: does not apply to a database",
            ),
            (SinkSpec::default(), "sinks.archive0: has no destination"),
            (
                SinkSpec {
                    nats: "nats://a".into(),
                    ..postgres("postgresql://db/history", &[])
                },
                "cannot be combined with postgres",
            ),
            (
                nats("http://a", "", ""),
                "nats: \"http://a\" is not a NATS URL",
            ),
            (nats("nats://a,", "", ""), "nats: \"\" is not a NATS URL"),
            (nats("nats://", "", ""), "is not a NATS URL"),
            (nats("nats://lab:secret@a", "", ""), "nats_password_file"),
            (
                nats("nats://a", "lab.history", ""),
                "stream: \"lab.history\" is not a valid stream name",
            ),
            (
                nats("nats://a", "", "lab.>"),
                "subject: \"lab.>\" is not a valid subject prefix",
            ),
            (
                nats("nats://a", "", "lab..history"),
                "is not a valid subject prefix",
            ),
            (
                nats("nats://a", "", "$JS.history"),
                "is not a valid subject prefix",
            ),
        ] {
            let messages = problems(std::slice::from_ref(&sink));
            assert!(
                messages.len() == 1 && messages[0].contains(expected),
                "{sink:?}: {messages:?}"
            );
        }
    }

    #[test]
    fn two_sinks_cannot_share_a_stream() {
        let messages = problems(&[
            nats("nats://a", "HISTORY", ""),
            nats("nats://a", "HISTORY", "b"),
            nats("nats://b", "HISTORY", ""),
        ]);
        assert_eq!(
            messages,
            [
                "sinks.archive1.stream: another sink writes to HISTORY, too; give each a stream of its own"
            ]
        );
    }
}
