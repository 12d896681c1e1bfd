//! Decodes text files as editors and spreadsheets save them: UTF-8 with or without a byte order
//! mark (BOM), or UTF-16 with one.
//!
//! A file that has no BOM and is not UTF-8 uses one of many code pages, and the file does not
//! identify its code page. A TOML file of this kind is rejected. A CSV file is read as
//! Windows-1252, which Excel saves by default in Western locales. A wrong guess could change a unit
//! or an alarm's instructions, so a warning quotes the affected words.

use crate::finding::{ConfigError, Finding};
use crate::values::InvalidValue;
use labkeeper_model::ErrorCode;
use labkeeper_model::site::Severity;
use std::path::Path;
use std::str::FromStr;

/// The maximum number of characters of a word that a message quotes.
const WORD_LEN_MAX: usize = 40;
/// The maximum number of words that the warning about Windows-1252 quotes. This many show a wrong
/// guess, and still fit on a line.
const QUOTED_WORDS_MAX: usize = 5;

/// A character encoding that the user has specified, such as `windows-1250` or `shift_jis`.
#[derive(Clone, Copy, Debug)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl FromStr for Encoding {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = encoding_rs::Encoding::for_label_no_replacement(text.as_bytes()).map(Self);
        known.ok_or_else(|| format!("{text:?} is not a known encoding; write it like windows-1252, shift_jis, utf-16le or utf-8"))
    }
}

impl Encoding {
    /// Converts a CSV file from this encoding to UTF-8. A BOM takes precedence. `file` is the name
    /// used in messages.
    ///
    /// # Errors
    /// Returns `sheet_invalid` if the file has bytes that are not valid in the encoding.
    pub fn to_utf8(self, bytes: &[u8], file: &str) -> Result<Vec<u8>, ConfigError> {
        let (text, used, has_errors) = self.0.decode(bytes);
        if has_errors {
            let before = text
                .split(char::REPLACEMENT_CHARACTER)
                .next()
                .unwrap_or_default();
            let invalid = InvalidValue::new(
                format!("is not valid {}", used.name()),
                "specify another encoding, or save the file as UTF-8",
            );
            return Err(file_error(
                ErrorCode::SheetInvalid,
                file,
                (line_of(before.as_bytes()), invalid),
            ));
        }

        Ok(text.into_owned().into_bytes())
    }
}

/// Reads and decodes a text file written by a user.
pub fn read_text(path: &Path, code: ErrorCode) -> Result<String, ConfigError> {
    let file = path.display().to_string();
    let bytes = std::fs::read(path)
        .map_err(|reason| ConfigError::unreadable(code, &file, &reason.to_string()))?;
    decode(&bytes).map_err(|problem| file_error(code, &file, problem))
}

fn file_error(
    code: ErrorCode,
    file: &str,
    (line, InvalidValue { message, remedy }): (usize, InvalidValue),
) -> ConfigError {
    let finding = Finding {
        severity: Severity::Error,
        file: file.to_owned(),
        line: Some(line),
        key: String::new(),
        message,
        remedy,
    };
    ConfigError {
        code,
        findings: vec![finding],
    }
}

/// Decodes bytes, strips the BOM and converts CR-only line endings. An error includes the line
/// number.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, (usize, InvalidValue)> {
    let text = match bytes {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xEF, 0xBB, 0xBF, rest @ ..] => utf8(rest)?,
        _ => utf8(bytes)?,
    };
    // Classic Mac OS programs end lines with a bare CR.
    Ok(if text.contains('\n') {
        text
    } else {
        text.replace('\r', "\n")
    })
}

/// Decodes a file that [`decode`] has rejected as Windows-1252. Returns the text and a warning, or
/// `None` if the file is something else.
pub(crate) fn guess_windows_1252(bytes: &[u8]) -> Option<(String, InvalidValue)> {
    // A damaged UTF-8 file has more valid multi-byte characters than invalid ones. In a code page,
    // they occur only by chance.
    let valid: usize = bytes
        .utf8_chunks()
        .map(|chunk| chunk.valid().chars().filter(|c| !c.is_ascii()).count())
        .sum();
    let invalid = bytes
        .utf8_chunks()
        .filter(|chunk| !chunk.invalid().is_empty())
        .count();
    if valid >= invalid || bytes.contains(&0) || encoding_rs::Encoding::for_bom(bytes).is_some() {
        return None;
    }

    let mut words: Vec<String> = vec![];
    for word in bytes
        .split(|byte| is_word_separator(*byte))
        .filter(|word| !word.is_ascii())
    {
        let word = format!("{:?}", windows_1252(&word[..word.len().min(WORD_LEN_MAX)]));
        if !words.contains(&word) {
            words.push(word);
        }
        if words.len() == QUOTED_WORDS_MAX {
            break;
        }
    }

    let message = format!(
        "is not UTF-8, and is read as Windows-1252: {}",
        words.join(", ")
    );
    let warning = InvalidValue::new(
        message,
        "if these words are wrong, specify the encoding, like --encoding windows-1250",
    );
    Some((decode(windows_1252(bytes).as_bytes()).ok()?, warning))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, (usize, InvalidValue)> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    let chars = char::decode_utf16(pairs.iter().map(|pair| unit(*pair)));

    for character in chars.map(Result::ok).chain(rest.first().map(|_| None)) {
        let decode_error = || {
            (
                line_of(text.as_bytes()),
                InvalidValue::new(
                    "is UTF-16 with a truncated or invalid character",
                    "save the file again, as UTF-8",
                ),
            )
        };
        let character = character.ok_or_else(decode_error)?;
        text.push(character);
    }

    Ok(text)
}

fn utf8(bytes: &[u8]) -> Result<String, (usize, InvalidValue)> {
    // In UTF-16, every other byte is zero for Latin script. Real text contains no NUL characters.
    if bytes.iter().filter(|byte| **byte == 0).count() > bytes.len() / 4 {
        return Err((
            1,
            InvalidValue::new(
                "looks like UTF-16 without a byte order mark",
                "save it as UTF-8 (in a spreadsheet: \"CSV UTF-8\")",
            ),
        ));
    }

    let error = match std::str::from_utf8(bytes) {
        Ok(text) => return Ok(text.to_owned()),
        Err(error) => error,
    };

    let (valid_prefix, rest) = bytes.split_at(error.valid_up_to());
    let byte = rest.first().copied().unwrap_or_default();
    let from = word_start(valid_prefix);
    let until = rest
        .iter()
        .position(|byte| is_word_separator(*byte))
        .unwrap_or(rest.len());
    let word: Vec<u8> = valid_prefix[from..]
        .iter()
        .chain(&rest[..until])
        .take(WORD_LEN_MAX)
        .copied()
        .collect();
    let word = windows_1252(&word);

    let message = format!(
        "is not UTF-8: byte 0x{byte:02X} is in {word:?} if this is Windows-1252, but the code page is unknown"
    );
    Err((
        line_of(valid_prefix),
        InvalidValue::new(
            message,
            "save it as UTF-8 (in a spreadsheet: \"CSV UTF-8\")",
        ),
    ))
}

fn word_start(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .rposition(|byte| is_word_separator(*byte))
        .map_or(0, |index| index + 1)
}

fn is_word_separator(byte: u8) -> bool {
    byte.is_ascii_whitespace() || b",;\"'".contains(&byte)
}

fn windows_1252(bytes: &[u8]) -> String {
    encoding_rs::WINDOWS_1252
        .decode_without_bom_handling(bytes)
        .0
        .into_owned()
}

/// Returns the line number of the position that follows `before`.
fn line_of(before: &[u8]) -> usize {
    1 + before.iter().filter(|byte| **byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn decode_error(bytes: &[u8]) -> (usize, String) {
        decode(bytes)
            .map_err(|(line, invalid)| (line, invalid.message))
            .expect_err("refused")
    }

    #[test]
    fn non_utf8_error_names_the_code_page_and_the_word() {
        let (line, message) = decode_error(b"tag,guidance\na,K\xFChlwasser pr\xFCfen\n");
        assert!(
            line == 2
                && message.starts_with(
                    "is not UTF-8: byte 0xFC is in \"Kühlwasser\" if this is Windows-1252"
                ),
            "{line} {message}"
        );
        assert!(decode_error(b"5 \x80").1.contains("\"€\""));
        assert!(
            decode_error(b"\xB0").1.contains("\"°\"") && decode_error(b"\x9F").1.contains("\"Ÿ\"")
        );
    }

    #[test]
    fn utf16_without_bom_or_truncated_is_rejected() {
        let bytes: Vec<u8> = "tag,unit\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        assert!(
            decode_error(&bytes)
                .1
                .contains("UTF-16 without a byte order mark")
        );
        for broken in [
            [&[0xFF, 0xFE], &bytes[..9]].concat(),
            vec![0xFF, 0xFE, 0x00, 0xD8],
        ] {
            assert!(
                decode_error(&broken)
                    .1
                    .contains("truncated or invalid character")
            );
        }
        assert_eq!(decode(b""), Ok(String::new()));
    }

    #[test]
    fn windows_1252_is_guessed_only_for_text_that_is_not_unicode() {
        let (text, warning) =
            guess_windows_1252(b"K\xFChler;\xB0C\r\xB5m;\xB0C\r").expect("Windows-1252");
        assert_eq!(text, "Kühler;°C\nµm;°C\n");
        assert_eq!(
            warning.message,
            "is not UTF-8, and is read as Windows-1252: \"Kühler\", \"°C\", \"µm\""
        );
        for other in [
            &b"\xC2\xB0C, \xC2"[..],
            b"\xEF\xBB\xBF\xB0\xB0 \xB0",
            b"PK\x03\x04\x00\xB0",
        ] {
            assert_eq!(guess_windows_1252(other), None, "{other:?}");
        }
    }

    #[test]
    fn specified_encoding_is_used_and_checked() {
        let convert = |name: &str, bytes: &[u8]| {
            name.parse::<Encoding>()
                .expect(name)
                .to_utf8(bytes, "s.csv")
                .map_err(|error| error.to_string())
        };
        assert_eq!(
            convert("windows-1250", b"\xE8erpadlo"),
            Ok("čerpadlo".as_bytes().to_vec())
        );
        assert_eq!(
            convert("Shift_JIS", b"\x81\x8E"),
            Ok("℃".as_bytes().to_vec())
        );
        let error = convert("utf-8", b"unit\n\xB0C").expect_err("Windows-1252");
        assert!(error.contains("s.csv:2: is not valid UTF-8"), "{error}");
        assert!("ansi?".parse::<Encoding>().is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn text_round_trips_through_every_supported_encoding(text in "[^\0\r\u{feff}]{0,40}") {
            let with_bom = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| with_bom.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            for bytes in [text.clone().into_bytes(), with_bom.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                prop_assert_eq!(decode(&bytes), Ok(text.clone()));
            }
        }

        #[test]
        fn western_text_round_trips_through_windows_1252(text in "([a-z;]{1,5}[äöüéµ°€]){1,8}") {
            let bytes = encoding_rs::WINDOWS_1252.encode(&text).0.into_owned();
            prop_assert_eq!(guess_windows_1252(&bytes).map(|(decoded, _)| decoded), Some(text));
        }

        #[test]
        fn arbitrary_bytes_decode_or_report_a_valid_line(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            if let Err((line, _)) = decode(&bytes) {
                prop_assert!((1..=61).contains(&line));
            }
        }
    }
}
