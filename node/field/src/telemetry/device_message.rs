//! Sanitizes messages from devices for display. They come from the network, and are shown in
//! terminals and in the web UI.

use std::sync::Arc;

/// The maximum length of a message in bytes. With its location and a remedy, such a message fills
/// three terminal lines and fits into the 500 bytes of an alarm's text.
const BYTES_MAX: usize = 400;

/// Returns `message` as one line of bounded length, with control characters escaped.
pub fn sanitize(message: &str) -> Arc<str> {
    let mut line = String::new();
    for character in message.chars().take(BYTES_MAX + 1) {
        if character.is_control() {
            line.extend(character.escape_default())
        } else {
            line.push(character)
        }
    }

    if line.len() > BYTES_MAX {
        line.truncate(line.floor_char_boundary(BYTES_MAX - '…'.len_utf8()));
        line.push('…');
    }
    line.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_long_messages_are_truncated() {
        assert_eq!(
            &*sanitize("-113,\"Überlast\"\r\n\u{1b}[2J"),
            r#"-113,"Überlast"\r\n\u{1b}[2J"#
        );
        let long = sanitize(&"ä".repeat(1_000));
        assert!(long.len() <= BYTES_MAX && long.ends_with("ä…"), "{long}");
    }
}
