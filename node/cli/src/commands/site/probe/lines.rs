//! Sends queries to an instrument with a line-based protocol, and prints its responses.

use super::{ProbeArgs, ProbeConnection, ProbeRequest, limits, usage_error};
use crate::error::CliError;
use crate::output::JsonLayout;
use labkeeper_drivers::line::is_query;
use labkeeper_model::ErrorCode;
use labkeeper_model::site::DriverKind;
use serde_json::json;

/// Parses `--ends`, such as `crlf` or `cr,crlf`.
pub(super) fn parse_terminators(text: &str) -> Result<(String, String), String> {
    let end = |name: &str| match name.to_ascii_lowercase().as_str() {
        "lf" | r"\n" => Ok("\n".to_owned()),
        "cr" | r"\r" => Ok("\r".to_owned()),
        "crlf" | r"\r\n" => Ok("\r\n".to_owned()),
        _ => Err("expected lf, cr, crlf, or a pair such as cr,crlf".to_owned()),
    };
    let (send, receive) = text.split_once(',').unwrap_or((text, text));
    Ok((end(send)?, end(receive)?))
}

/// Sends the queries and prints the responses.
pub(super) async fn run(args: &ProbeArgs) -> Result<(), CliError> {
    let is_scpi = args.address.driver == DriverKind::Scpi;
    let queries = match &args.what[..] {
        [] if is_scpi => vec!["*IDN?"],
        [] => {
            return Err(usage_error(
                "no query was given",
                "specify a read-only query from the manual",
            ));
        }
        given => given.iter().map(String::as_str).collect(),
    };

    if let Some(command) = queries
        .iter()
        .find(|line| line.is_empty() || is_scpi && !is_query(line))
    {
        return Err(usage_error(
            format!("{command:?} is not a single query, and a probe only reads"),
            "use a query such as 'VOLT?', without a semicolon",
        ));
    }

    let mut connection = ProbeConnection::open(args).await?;
    if args.limits {
        return limits::run(args, ProbeRequest::Line(queries[0])).await;
    }

    let output = args.output();
    let width = queries
        .iter()
        .map(|query| query.len())
        .max()
        .unwrap_or_default();
    for query in queries {
        let rejected =
            |message| CliError::failed_with(ErrorCode::DeviceRefused, message, "nothing was sent");
        let response = connection
            .send(ProbeRequest::Line(query))
            .await?
            .map_err(rejected)?
            .concat();

        if output.json {
            output.json(
                &json!({ "question": query, "answer": response }),
                JsonLayout::Line,
            )?;
        } else {
            output.line(format!("{query:width$}  {response}"))?;
        }
    }
    Ok(())
}
