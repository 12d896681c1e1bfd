//! Parses the parameters `sslmode` and `sslrootcert` of a PostgreSQL URL, with the meaning that
//! they have in libpq. Does no I/O.
//!
//! `tokio-postgres` knows only three of the six modes and no root certificate, so both parameters
//! are removed from its URL.

use labkeeper_host::tls::Verification;
use percent_encoding::percent_decode_str;
use std::path::PathBuf;
use tokio_postgres::config::SslMode;

/// How a connection is secured.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TlsOptions {
    /// The mode of each connection attempt. An attempt is made only if the previous one has failed.
    pub(super) attempts: Vec<SslMode>,
    pub(super) verification: Verification,
    /// The file of trusted certificates. `None` means the CAs of this host.
    pub(super) root_file: Option<PathBuf>,
}

/// Returns the URL without the two parameters, and the options that they specify.
///
/// # Errors
/// Returns a message with the remedy if the mode is unknown, or does not fit the root certificate.
pub(super) fn split_url(url: &str) -> Result<(String, TlsOptions), String> {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let mut mode = None;
    let mut root = None;
    let mut others = vec![];

    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        match parameter.split_once('=') {
            Some(("sslmode", value)) => mode = Some(decode(value)),
            Some(("sslrootcert", value)) => root = Some(decode(value)),
            _ => others.push(parameter),
        }
    }

    let is_system = root.as_deref() == Some("system");
    let root_file = root
        .filter(|root| !is_system && !root.is_empty())
        .map(PathBuf::from);
    let root_verification = if root_file.is_some() {
        Verification::Issuer
    } else {
        Verification::Off
    };

    let (attempts, verification) = match mode.as_deref().unwrap_or(if is_system {
        "verify-full"
    } else {
        "prefer"
    }) {
        "verify-full" => (vec![SslMode::Require], Verification::IssuerAndHost),
        // A public CA issues certificates to any applicant, so checking only the issuer would prove
        // nothing.
        _ if is_system => {
            return Err(
                "sslrootcert=system needs sslmode=verify-full; change sslmode in the sink's URL"
                    .to_owned(),
            );
        }
        "verify-ca" if root_file.is_none() => {
            return Err("sslmode=verify-ca needs a CA; add sslrootcert=FILE to the sink's URL, or use verify-full".to_owned());
        }
        "verify-ca" | "require" => (vec![SslMode::Require], root_verification),
        "prefer" => (vec![SslMode::Prefer, SslMode::Disable], root_verification),
        "allow" => (vec![SslMode::Disable, SslMode::Require], root_verification),
        "disable" => (vec![SslMode::Disable], Verification::Off),
        other => {
            return Err(format!(
                "sslmode={other:?} is unknown; use disable, allow, prefer, require, verify-ca or verify-full"
            ));
        }
    };

    let url = if others.is_empty() {
        base.to_owned()
    } else {
        format!("{base}?{}", others.join("&"))
    };
    Ok((
        url,
        TlsOptions {
            attempts,
            verification,
            root_file,
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const URL: &str = "postgresql://lab@db/history";

    fn options(query: &str) -> Result<TlsOptions, String> {
        split_url(&format!("{URL}?{query}")).map(|(_, options)| options)
    }

    #[test]
    fn modes_have_the_meaning_of_libpq() {
        use SslMode::{Disable, Prefer, Require};
        for (query, attempts, verification, root_file) in [
            ("", vec![Prefer, Disable], Verification::Off, None),
            ("sslmode=disable", vec![Disable], Verification::Off, None),
            (
                "sslmode=allow",
                vec![Disable, Require],
                Verification::Off,
                None,
            ),
            (
                "sslmode=prefer",
                vec![Prefer, Disable],
                Verification::Off,
                None,
            ),
            ("sslmode=require", vec![Require], Verification::Off, None),
            (
                "sslmode=require&sslrootcert=/ca.pem",
                vec![Require],
                Verification::Issuer,
                Some("/ca.pem"),
            ),
            (
                "sslrootcert=/lab%20ca.pem&sslmode=verify-ca",
                vec![Require],
                Verification::Issuer,
                Some("/lab ca.pem"),
            ),
            (
                "sslmode=verify-full&sslrootcert=/ca.pem",
                vec![Require],
                Verification::IssuerAndHost,
                Some("/ca.pem"),
            ),
            (
                "sslmode=verify-full",
                vec![Require],
                Verification::IssuerAndHost,
                None,
            ),
            (
                "sslrootcert=system",
                vec![Require],
                Verification::IssuerAndHost,
                None,
            ),
        ] {
            assert_eq!(
                options(query),
                Ok(TlsOptions {
                    attempts,
                    verification,
                    root_file: root_file.map(PathBuf::from)
                }),
                "{query}"
            );
        }
    }

    #[test]
    fn unknown_or_ineffective_mode_is_refused() {
        for (query, expected) in [
            ("sslmode=verify_full", "\"verify_full\" is unknown"),
            ("sslmode=verify-ca", "add sslrootcert=FILE"),
            (
                "sslmode=require&sslrootcert=system",
                "needs sslmode=verify-full",
            ),
        ] {
            let reason = options(query).expect_err(query);
            assert!(reason.contains(expected), "{reason}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn other_parameters_are_kept_in_order(others in prop::collection::vec("[a-r_]{1,8}=[a-z0-9%=?/]{0,8}", 1..5), at in 0..5_usize) {
            let mut all = others.clone();
            all.insert(at.min(others.len()), "sslmode=require".to_owned());
            let (url, tls) = split_url(&format!("{URL}?{}", all.join("&"))).expect("a valid mode");
            prop_assert_eq!(url, format!("{}?{}", URL, others.join("&")));
            prop_assert_eq!(tls.attempts, vec![SslMode::Require]);
        }
    }
}
