//! Tokenizer. Names may contain `-` and `.`, and paths contain `/`. A word extends over all such
//! characters, so the operators `-` and `/` need spaces around them next to a name.

use crate::error::ExpressionError;
use labkeeper_model::{Message, msg};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token {
    /// A finite, non-negative number.
    Number(f64),
    /// A name, a path, a keyword, a function or a unit.
    Word(String),
    /// A unit in brackets, which may contain any text.
    Bracketed(String),
    /// A quoted string.
    Text(String),
    /// An operator, a parenthesis or a comma.
    Symbol(&'static str),
}

/// A token with its start position, in bytes from the start of the text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SpannedToken {
    pub(crate) offset: usize,
    pub(crate) token: Token,
}

/// A symbol is listed before any shorter symbol that is its prefix.
const SYMBOLS: [&str; 18] = [
    "<=", ">=", "==", "!=", "&&", "||", "<", ">", "=", "!", "+", "-", "*", "/", "(", ")", ",", "%",
];

/// Splits a text into tokens.
pub(crate) fn tokenize(text: &str) -> Result<Vec<SpannedToken>, ExpressionError> {
    let mut result = Vec::new();
    let mut offset = 0;

    while let Some(first) = text[offset..].chars().next() {
        let (token, len) = if first.is_whitespace() {
            offset += first.len_utf8();
            continue;
        } else {
            next_token(&text[offset..], first)
                .map_err(|(message, remedy)| ExpressionError::new(offset, message, remedy))?
        };

        result.push(SpannedToken { offset, token });
        offset += len;
    }

    Ok(result)
}

type ScanResult = Result<(Token, usize), (Message, Message)>;

fn next_token(rest: &str, first: char) -> ScanResult {
    if matches!(first, '"' | '\'') {
        return delimited(rest, first, msg!(close_quote), |text| {
            Token::Text(text.to_owned())
        });
    }

    if first == '[' {
        return delimited(rest, ']', msg!(close_bracket), |unit| {
            Token::Bracketed(unit.trim().to_owned())
        });
    }

    if first.is_ascii_digit() && !is_path(word(rest)) {
        return number(rest);
    }

    // These three characters may occur inside a word, but cannot start one.
    if is_word_char(first) && first != '/' && first != '-' && first != '.' {
        let word = word(rest);
        return Ok((Token::Word(word.to_owned()), word.len()));
    }

    match SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
        // The percent sign is a unit, and the parser reads a unit from a word.
        Some(&"%") => Ok((Token::Word("%".into()), 1)),
        Some(symbol) => Ok((Token::Symbol(symbol), symbol.len())),
        None => Err((
            msg!(unexpected_character, format!("{first:?}")),
            msg!(remove_or_quote_character),
        )),
    }
}

/// Scans the text between the opening delimiter and `end`.
fn delimited(rest: &str, end: char, remedy: Message, token: impl Fn(&str) -> Token) -> ScanResult {
    // Quotes and brackets are one byte long.
    let inner = rest.get(1..).unwrap_or_default();

    let len = inner
        .find(end)
        .ok_or_else(|| (msg!(not_terminated), remedy))?;
    Ok((token(inner.get(..len).unwrap_or_default()), len + 2))
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/' | '^' | '°')
}

/// Returns the longest word at the start of `rest`.
fn word(rest: &str) -> &str {
    rest.split(|c| !is_word_char(c)).next().unwrap_or_default()
}

/// Returns whether a word that starts with a digit is a tag path, since names may start with a
/// digit. A word without a letter is a division.
fn is_path(word: &str) -> bool {
    word.split('/').count() == 3
        && word.contains(|c: char| c.is_ascii_alphabetic())
        && labkeeper_model::TagPath::parse(word).is_ok()
}

/// Scans digits, an optional fraction and an optional exponent. An `e` that is not followed by a
/// digit starts a unit.
fn number(rest: &str) -> ScanResult {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let mut len = digits(rest);

    if let Some(fraction) = rest[len..].strip_prefix('.') {
        len += 1 + digits(fraction);
    }

    if let Some(exponent) = rest[len..].strip_prefix(['e', 'E']) {
        let unsigned = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if digits(unsigned) > 0 {
            len += 1 + (exponent.len() - unsigned.len()) + digits(unsigned);
        }
    }

    let text = &rest[..len];
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok((Token::Number(number), len)),
        _ => Err((
            msg!(number_not_representable, text),
            msg!(write_finite_number),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lex(text: &str) -> Vec<Token> {
        tokenize(text)
            .expect("valid tokens")
            .into_iter()
            .map(|spanned| spanned.token)
            .collect()
    }

    #[test]
    fn dash_is_part_of_a_name_but_not_of_a_number() {
        assert_eq!(
            lex("cryo/chiller-1/t - 5"),
            [
                Token::Word("cryo/chiller-1/t".into()),
                Token::Symbol("-"),
                Token::Number(5.0)
            ]
        );
        assert_eq!(
            lex("5-3"),
            [Token::Number(5.0), Token::Symbol("-"), Token::Number(3.0)]
        );
        assert_eq!(lex("1lab/2nd/3"), [Token::Word("1lab/2nd/3".into())]);
        assert_eq!(lex("8/4/2").len(), 5, "digits alone are a calculation");
    }

    #[test]
    fn numbers_end_where_their_unit_begins() {
        assert_eq!(
            lex("1.5e-3mbar"),
            [Token::Number(1.5e-3), Token::Word("mbar".into())]
        );
        assert_eq!(lex("3 eV"), [Token::Number(3.0), Token::Word("eV".into())]);
        assert_eq!(lex("3eV"), [Token::Number(3.0), Token::Word("eV".into())]);
        assert_eq!(lex("40%"), [Token::Number(40.0), Token::Word("%".into())]);
        assert_eq!(
            lex("7 [kg m2]"),
            [Token::Number(7.0), Token::Bracketed("kg m2".into())]
        );
        assert_eq!(
            lex("20 °C"),
            [Token::Number(20.0), Token::Word("°C".into())]
        );
    }

    #[test]
    fn invalid_tokens_report_their_offset() {
        assert_eq!(tokenize("1 < \"abc").map_err(|error| error.offset), Err(4));
        assert_eq!(tokenize("1 # 2").map_err(|error| error.offset), Err(2));
        assert_eq!(tokenize("1e999").map_err(|error| error.offset), Err(0));
    }
}
