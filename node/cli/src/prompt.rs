//! What is asked of the person at the terminal, or read from standard input where there is none. Passwords and secrets come only this
//! way: arguments are seen by every user of the machine, and stay in the shell's history.

use crate::error::CliError;
use labkeeper_model::ErrorCode;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, BufRead, IsTerminal as _, Read as _, Write as _, stderr, stdin};

/// Longest line, in bytes: twice the 8,000 of a URL that servers are asked to take (RFC 9110, 4.1).
const LINE_MAX: usize = 16_000;

/// Whether somebody is there to be asked.
pub(super) fn is_attended() -> bool {
    stdin().is_terminal()
}

/// Whether the person says yes.
///
/// # Errors
/// The terminal is gone.
pub(super) fn agrees(question: &str) -> Result<bool, CliError> {
    Ok(["y", "yes"].contains(&answer(&format!("{question} [y/N]"))?.to_lowercase().as_str()))
}

/// What the person types, without spaces around it.
///
/// # Errors
/// The terminal is gone.
pub(super) fn answer(question: &str) -> Result<String, CliError> {
    let typed = ask(&format!("{question} ")).map_err(|error| CliError::internal(format!("the terminal: {error}")))?;
    Ok(typed.trim().to_owned())
}

/// A line that is not shown while it is typed; `what` is "password of ann" or the like.
///
/// # Errors
/// It is empty, or no text.
pub(super) fn hidden(what: &str) -> Result<String, CliError> {
    let read = if is_attended() { without_echo(&format!("{what}: ")) } else { line(stdin().lock()) };
    let refused =
        |why: String| CliError::usage(ErrorCode::BadRequest, why, "type it at a terminal, or give it as a line of standard input");
    match read {
        Ok(text) if text.is_empty() => Err(refused(format!("no {what} was given"))),
        Ok(text) => Ok(text),
        Err(error) => Err(refused(format!("the {what}: {error}"))),
    }
}

/// As [`hidden`]; who cannot see what he types, types it twice.
///
/// # Errors
/// As [`hidden`], or the two differ.
pub(super) fn new_password(name: &str) -> Result<String, CliError> {
    let password = hidden(&format!("new password of {name}"))?;
    if is_attended() && hidden("repetition")? != password {
        return Err(CliError::usage(ErrorCode::BadRequest, "the two passwords differ, and nothing was changed", "try again"));
    }
    Ok(password)
}

/// As [`hidden`], where the line must be all that there is.
///
/// # Errors
/// As [`hidden`], or more follows, which would be lost.
pub(super) fn only_line(what: &str) -> Result<String, CliError> {
    let text = hidden(what)?;
    if !is_attended() && !stdin().lock().bytes().all(|byte| byte.is_ok_and(|byte| byte.is_ascii_whitespace())) {
        return Err(CliError::usage(ErrorCode::BadRequest, format!("the {what} has several lines"), "give one"));
    }
    Ok(text)
}

fn without_echo(question: &str) -> io::Result<String> {
    let before = tcgetattr(stdin())?;
    let mut silent = before.clone();
    silent.local_modes = (silent.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(stdin(), OptionalActions::Now, &silent)?;
    let answer = ask(question);
    tcsetattr(stdin(), OptionalActions::Now, &before)?;
    answer
}

fn ask(question: &str) -> io::Result<String> {
    stderr().write_all(question.as_bytes())?;
    line(stdin().lock())
}

/// Without its end and a byte order mark; spaces are part of a password.
fn line(input: impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    if input.take(LINE_MAX as u64 + 1).read_line(&mut line)? > LINE_MAX {
        return Err(io::Error::other(format!("is longer than {LINE_MAX} bytes")));
    }
    Ok(line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_keeps_its_spaces_and_is_never_cut_short() {
        for text in [" pass wörd ", " pass wörd \nmore", "\u{feff} pass wörd \r\n"] {
            assert_eq!(line(text.as_bytes()).expect("a line"), " pass wörd ");
        }
        assert!(line(&[b'x'; LINE_MAX + 1][..]).is_err() && line(&b"\xff\xfep\0"[..]).is_err());
    }
}
