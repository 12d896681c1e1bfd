//! Prompts the user on the terminal, or reads standard input if there is no terminal. Passwords and
//! secrets are accepted only this way, because arguments are visible to every user of the host and
//! stay in the shell history.

use crate::error::CliError;
use labkeeper_model::ErrorCode;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, IsTerminal as _, Read as _, Write as _, stderr, stdin};

/// The longest accepted line, in bytes. It is twice the URL length of 8,000 that servers should
/// support (RFC 9110, 4.1).
const LINE_MAX: usize = 16_000;

/// Checks whether standard input is a terminal, so that the user can be prompted.
pub(crate) fn can_prompt() -> bool {
    stdin().is_terminal()
}

/// Asks a yes/no question. The default is no.
pub(crate) fn ask_yes_no(question: &str) -> Result<bool, CliError> {
    Ok(["y", "yes"].contains(
        &ask_line(&format!("{question} [y/N]"))?
            .to_lowercase()
            .as_str(),
    ))
}

/// Asks a question and returns the trimmed input.
pub(crate) fn ask_line(question: &str) -> Result<String, CliError> {
    let typed = prompt_and_read(&format!("{question} "))
        .map_err(|error| CliError::internal(format!("cannot read the terminal: {error}")))?;
    Ok(typed.trim().to_owned())
}

/// Reads a line without echoing it. `label` names the input, such as "password of ann".
///
/// # Errors
/// Fails if the line is empty, too long or not UTF-8.
pub(crate) fn read_secret(label: &str) -> Result<String, CliError> {
    let read = if can_prompt() {
        without_echo(&format!("{label}: "))
    } else {
        read_input_line(stdin().lock())
    };

    let invalid = |message: String| {
        CliError::usage(
            ErrorCode::BadRequest,
            message,
            "type it at a terminal, or pass it as a line on standard input",
        )
    };
    match read {
        Ok(text) if text.is_empty() => Err(invalid(format!("no {label} was given"))),
        Ok(text) => Ok(text),
        Err(error) => Err(invalid(format!("cannot read the {label}: {error}"))),
    }
}

/// As [`read_secret`], but on a terminal the user must type the password twice.
///
/// # Errors
/// As [`read_secret`]. Also fails if the two entries differ.
pub(crate) fn new_password(name: &str) -> Result<String, CliError> {
    let password = read_secret(&format!("new password of {name}"))?;
    if can_prompt() && read_secret("password confirmation")? != password {
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            "the passwords do not match; nothing was changed",
            "try again",
        ));
    }
    Ok(password)
}

/// As [`read_secret`], but the line must be the entire input, unless that is a certificate or key
/// in PEM.
///
/// # Errors
/// As [`read_secret`]. Also fails if more input follows, which would otherwise be lost.
pub(crate) fn read_single_line_secret(label: &str) -> Result<String, CliError> {
    let mut text = read_secret(label)?;

    if text.starts_with("-----BEGIN ") && !can_prompt() {
        text.push('\n');
        let read = stdin()
            .lock()
            .take(LINE_MAX as u64)
            .read_to_string(&mut text);
        read.map_err(|error| {
            CliError::usage(
                ErrorCode::BadRequest,
                format!("cannot read the {label}: {error}"),
                "pass a PEM file",
            )
        })?;
    }

    if !can_prompt()
        && !stdin()
            .lock()
            .bytes()
            .all(|byte| byte.is_ok_and(|byte| byte.is_ascii_whitespace()))
    {
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            format!("the {label} has several lines"),
            "pass a single line",
        ));
    }

    Ok(text)
}

fn without_echo(question: &str) -> io::Result<String> {
    let original = tcgetattr(stdin())?;
    let mut no_echo = original.clone();
    no_echo.local_modes = (no_echo.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;

    tcsetattr(stdin(), OptionalActions::Now, &no_echo)?;
    let input = prompt_and_read(question);
    tcsetattr(stdin(), OptionalActions::Now, &original)?;
    input
}

fn prompt_and_read(question: &str) -> io::Result<String> {
    stderr().write_all(super::printable_lines(question).as_bytes())?;
    read_input_line(stdin().lock())
}

/// Reads a line and strips its line ending and byte order mark. Spaces are kept, because they can
/// be part of a password.
fn read_input_line(input: impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    if input.take(LINE_MAX as u64 + 1).read_line(&mut line)? > LINE_MAX {
        return Err(io::Error::other(format!(
            "the line is longer than {LINE_MAX} bytes"
        )));
    }
    Ok(line
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_line_keeps_spaces_and_is_never_truncated() {
        for text in [
            " pass wörd ",
            " pass wörd \nmore",
            "\u{feff} pass wörd \r\n",
        ] {
            assert_eq!(
                read_input_line(text.as_bytes()).expect("a line"),
                " pass wörd "
            );
        }
        assert!(
            read_input_line(&[b'x'; LINE_MAX + 1][..]).is_err()
                && read_input_line(&b"\xff\xfep\0"[..]).is_err()
        );
    }
}
