//! Questions to an instrument that speaks lines, and its answers as they come.

use super::{ProbeArgs, Question, Way, limits, unusable};
use crate::error::CliError;
use crate::output::Form;
use labkeeper_drivers::line::is_query;
use labkeeper_model::ErrorCode;
use labkeeper_model::site::DriverKind;
use serde_json::json;

/// `crlf`, or `cr,crlf`.
pub(super) fn ends(text: &str) -> Result<(String, String), String> {
    let end = |name: &str| match name.to_ascii_lowercase().as_str() {
        "lf" | r"\n" => Ok("\n".to_owned()),
        "cr" | r"\r" => Ok("\r".to_owned()),
        "crlf" | r"\r\n" => Ok("\r\n".to_owned()),
        _ => Err("write it like lf, crlf or cr,crlf".to_owned()),
    };
    let (send, receive) = text.split_once(',').unwrap_or((text, text));
    Ok((end(send)?, end(receive)?))
}

/// A device's words, with nothing in them that a terminal would obey.
pub(super) fn visible(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() }).collect()
}

/// Asks, and prints.
pub(super) async fn run(args: &ProbeArgs) -> Result<(), CliError> {
    let is_scpi = args.address.driver == DriverKind::Scpi;
    let questions = match &args.what[..] {
        [] if is_scpi => vec!["*IDN?"],
        [] => return Err(unusable("no question is given", "name one from the manual that only reads")),
        given => given.iter().map(String::as_str).collect(),
    };
    if let Some(command) = questions.iter().find(|line| line.is_empty() || is_scpi && !is_query(line)) {
        return Err(unusable(format!("{command:?} is not one query, and a probe only reads"), "ask like 'VOLT?', with no semicolon"));
    }
    let mut way = Way::to(args).await?;
    if args.limits {
        return limits::run(args, Question::Line(questions[0])).await;
    }
    let (output, width) = (args.output(), questions.iter().map(|question| question.len()).max().unwrap_or_default());
    for question in questions {
        let refused = |words| CliError::failed_with(ErrorCode::DeviceRefused, words, "nothing was sent");
        let answer = way.ask(Question::Line(question)).await?.map_err(refused)?.concat();
        if output.json {
            output.json(&json!({ "question": question, "answer": answer }), Form::Line)?;
        } else {
            output.line(format!("{question:width$}  {}", visible(&answer)))?;
        }
    }
    Ok(())
}
