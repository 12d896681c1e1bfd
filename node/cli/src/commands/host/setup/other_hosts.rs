//! Finds out from the other hosts whether a site exists. A second site would control the same
//! devices, so a host that does not answer never counts as empty.

use crate::client::Client;
use crate::client::trust::Trust;
use crate::commands::cluster::access::who_am_i;
use crate::error::CliError;
use futures::future::join_all;
use labkeeper_config::is_host_port;
use labkeeper_model::ErrorCode;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// How long a host may take to answer. It covers the start of its node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    NoSite,
    /// The id of the host's site.
    Site(String),
    /// Why the host has not answered.
    Missing(String),
}

/// The answer at each address.
pub(super) type Answers = Vec<(String, Answer)>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Found,
    /// Join the site at this address.
    Join(&'a str),
}

/// Adds `default_port` to each host that has no port.
pub(super) fn addresses(hosts: &[String], default_port: u16) -> Vec<String> {
    let address = |host: &String| match host.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, default_port).to_string(),
        Err(_) if is_host_port(host) => host.clone(),
        Err(_) => format!("{host}:{default_port}"),
    };

    hosts
        .iter()
        .filter(|host| !host.is_empty())
        .map(address)
        .collect()
}

/// Asks all hosts at once.
pub(super) async fn ask(hosts: &[String], default_port: u16) -> Result<Answers, CliError> {
    let mut questions = Vec::new();

    for address in addresses(hosts, default_port) {
        let mut client = Client::with_endpoints(vec![address.clone()], ANSWER_TIMEOUT)?;
        // The question needs no login, and a stored one may be of an earlier site.
        client.trust = Trust::default();

        questions.push(async move {
            let answer = match who_am_i(&client).await {
                Ok(identity) if identity.site_id.is_empty() => Answer::NoSite,
                Ok(identity) => Answer::Site(identity.site_id),
                Err(failure) => Answer::Missing(failure.error.message),
            };
            (address, answer)
        });
    }

    Ok(join_all(questions).await)
}

/// Decides what a node without a site must do.
///
/// # Errors
/// Fails if the hosts have several sites, or if none has a site and one has not answered.
pub(super) fn next_step(answers: &Answers) -> Result<Step<'_>, CliError> {
    if let Some((address, site_id)) = sites(answers).next() {
        check_one_site(answers, address, site_id)?;
        return Ok(Step::Join(address));
    }

    let silent: Vec<&str> = answers
        .iter()
        .filter_map(|(_, answer)| match answer {
            Answer::Missing(reason) => Some(reason.as_str()),
            Answer::NoSite | Answer::Site(_) => None,
        })
        .collect();
    if silent.is_empty() {
        return Ok(Step::Found);
    }

    Err(CliError::failed_with(
        ErrorCode::NodeUnreachable,
        format!(
            "no site was initialized, because a host that has not answered may have one: {}",
            silent.join("; ")
        ),
        "start its node, on a new host with `labkeeper setup --no-join`, and run this again",
    ))
}

/// Checks that no host has another site than `member`.
///
/// # Errors
/// Names the first host that has.
pub(super) fn check_one_site(
    answers: &Answers,
    member: &str,
    site_id: &str,
) -> Result<(), CliError> {
    let Some((other, other_id)) = sites(answers).find(|(_, id)| *id != site_id) else {
        return Ok(());
    };

    Err(CliError::failed_with(
        ErrorCode::AlreadyInitialised,
        format!("there are two sites: {member} belongs to {site_id}, and {other} to {other_id}"),
        "stop the nodes of the wrong site, move their data directories away, and run this again on their hosts",
    ))
}

fn sites(answers: &Answers) -> impl Iterator<Item = (&str, &str)> {
    answers.iter().filter_map(|(address, answer)| match answer {
        Answer::Site(id) => Some((address.as_str(), id.as_str())),
        Answer::NoSite | Answer::Missing(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn site_is_founded_only_if_every_host_has_answered_that_it_has_none() {
        let site = |id: &str| Answer::Site(id.into());
        let missing = || Answer::Missing("refused".into());
        let step = |first, second| {
            let answers = vec![("b:1".to_owned(), first), ("c:1".to_owned(), second)];
            match next_step(&answers) {
                Ok(step) => format!("{step:?}"),
                Err(error) => error.to_string()[..7].to_owned(),
            }
        };

        assert_eq!(step(Answer::NoSite, Answer::NoSite), "Found");
        assert_eq!(step(Answer::NoSite, missing()), "LAB4009");
        assert_eq!(step(missing(), site("x")), "Join(\"c:1\")");
        assert_eq!(step(site("x"), site("x")), "Join(\"b:1\")");
        assert_eq!(step(site("x"), site("y")), "LAB4003");
    }
}
