//! Quotes a server's response for users. Every user can read the quote, so it must not contain a
//! credential that the server has repeated. Does no I/O.

use percent_encoding::percent_decode_str;
use std::collections::BTreeSet;

/// The maximum number of characters that are quoted from a response. The quote must fit into an
/// error text of 500 bytes.
const QUOTE_CHARS_MAX: usize = 200;
/// The minimum length of a word that is treated as a key. Shorter words of a URL, such as "send",
/// also occur in error texts.
const KEY_LEN_MIN: usize = 8;

/// Replaces a credential.
const MARK: &str = "…";

/// The parts of a request that may be credentials.
#[derive(Default)]
pub(super) struct Confidential {
    /// Long words, which are removed wherever they occur.
    keys: Vec<String>,
    /// Values of any length, which are removed unless they are part of a longer word.
    values: Vec<String>,
}

impl Confidential {
    /// Adds the long words of a text.
    pub(super) fn add_keys(&mut self, text: &str) {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
        self.keys.extend(
            words
                .filter(|word| word.len() >= KEY_LEN_MIN)
                .map(str::to_owned),
        );
    }

    fn add_value(&mut self, value: &str) {
        self.add_keys(value);
        if value.contains(char::is_alphanumeric) {
            self.values.push(value.to_owned());
        }
    }

    /// Adds a header's value, which may be a scheme such as `Bearer` and a token.
    pub(super) fn add_header(&mut self, value: &str) {
        self.add_value(value);
        self.add_value(value.rsplit(' ').next().unwrap_or_default());
    }

    /// Adds the password, the path and the parameters of a URL, as they are sent and decoded.
    pub(super) fn add_url(&mut self, url: &str) {
        self.add_keys(url);

        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let login = authority.rsplit_once('@').map_or("", |(login, _)| login);
        let password = login
            .split_once(':')
            .map_or(login, |(_, password)| password);
        let parameters = query
            .split('&')
            .map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));

        for part in [password, path].into_iter().chain(parameters) {
            self.add_value(part);
            self.add_value(&percent_decode_str(part).decode_utf8_lossy());
        }

        // A server may repeat one part of the path, or escape its slashes. A short word in lower
        // case, such as "send", stays readable.
        let is_word = |part: &&str| part.bytes().all(|byte| byte.is_ascii_lowercase());
        for part in path.split('/').filter(|part| !is_word(part)) {
            self.add_value(part);
        }
    }

    /// Adds the values of a JSON template. The names of its members stay readable, because a server
    /// uses them to say what is wrong.
    pub(super) fn add_template(&mut self, template: &str) {
        let mut pieces = template.split('"').peekable();
        while let Some(piece) = pieces.next() {
            let is_name = pieces
                .peek()
                .is_some_and(|next| next.trim_start().starts_with(':'));
            let is_placeholder =
                piece.starts_with('{') && piece.ends_with('}') && !piece.contains(' ');
            if !is_name && !is_placeholder {
                self.add_keys(piece);
            }
        }
    }

    /// Returns the start of a body as one line of plain text, without the credentials.
    pub(super) fn quote(mut self, body: &str) -> String {
        // A credential may contain a shorter one, so the longest is removed first.
        self.values
            .sort_by_key(|value| std::cmp::Reverse(value.len()));

        let mut text = body.to_owned();
        for value in &self.values {
            text = remove_whole(&text, value);
        }
        text = remove_pieces(&text, &self.keys);

        if text.trim_start().starts_with('<') {
            text = without_markup(&text);
        }
        one_line(&text, QUOTE_CHARS_MAX)
    }
}

/// Removes every piece of a key that is as long as a key itself, because a server may shorten what
/// it repeats. Keys have only ASCII characters.
fn remove_pieces(text: &str, keys: &[String]) -> String {
    let pieces: BTreeSet<&[u8]> = keys
        .iter()
        .flat_map(|key| key.as_bytes().windows(KEY_LEN_MIN))
        .collect();

    let mut result = String::new();
    let mut hidden_until = None;
    for (at, character) in text.char_indices() {
        let piece = text.as_bytes().get(at..at + KEY_LEN_MIN);
        if piece.is_some_and(|piece| pieces.contains(piece)) {
            if hidden_until.is_none_or(|end| end < at) {
                result.push_str(MARK);
            }
            hidden_until = Some(at + KEY_LEN_MIN);
        } else if hidden_until.is_none_or(|end| end <= at) {
            result.push(character);
        }
    }
    result
}

/// Removes each occurrence of a value that is not part of a longer word.
fn remove_whole(text: &str, value: &str) -> String {
    let starts_with_word = value.starts_with(char::is_alphanumeric);
    let ends_with_word = value.ends_with(char::is_alphanumeric);

    let mut result = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(value) {
        result.push_str(before);
        let follows_encoded_slash = result.ends_with("%2F") || result.ends_with("%2f");
        let follows_word = result.ends_with(char::is_alphanumeric) && !follows_encoded_slash;
        let is_in_word = (starts_with_word && follows_word)
            || (ends_with_word && after.starts_with(char::is_alphanumeric));
        result.push_str(if is_in_word { value } else { MARK });
        rest = after;
    }
    result + rest
}

/// Returns the text of an HTML or XML page, such as a proxy's error page.
fn without_markup(page: &str) -> String {
    let mut texts = Vec::new();
    for element in page.split('<') {
        let (tag, text) = element.split_once('>').unwrap_or(("", element));
        let name = tag.split_whitespace().next().unwrap_or_default();
        if !name.eq_ignore_ascii_case("style") && !name.eq_ignore_ascii_case("script") {
            texts.push(text);
        }
    }
    texts.join(" ")
}

/// Returns the start of a text as one line, without characters that control a terminal or the
/// direction of writing.
pub(super) fn one_line(text: &str, chars_max: usize) -> String {
    let is_separator = |c: char| {
        c.is_whitespace()
            || c.is_control()
            || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };

    let words: Vec<&str> = text
        .split(is_separator)
        .filter(|word| !word.is_empty())
        .collect();
    words.join(" ").chars().take(chars_max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn quote(body: &str, url: &str, header: &str) -> String {
        let mut confidential = Confidential::default();
        confidential.add_url(url);
        confidential.add_header(header);
        confidential.quote(body)
    }

    #[test]
    fn quote_omits_the_keys_of_the_request() {
        let url = "https://chat/send?access_token=0123456789abcdef";
        let body = "cannot send:\n0123456789abcdef, tk_s3cretword\n";
        assert_eq!(
            quote(body, url, "Bearer tk_s3cretword"),
            "cannot send: …, …"
        );
    }

    #[test]
    fn quote_omits_short_credentials() {
        let body = "no route /a/b1 for p@ss, k3y or t0k; passed";
        let quoted = quote(body, "https://lab:p%40ss@chat/a/b1?key=k3y", "Bearer t0k");
        assert_eq!(quoted, "no route … for …, … or …; passed");
    }

    #[test]
    fn quote_omits_a_path_that_is_escaped_shortened_or_split() {
        let url = "https://chat/hooks/k7Qx2Zp/B3sEcReTcccc3333zzzz9999";

        for (body, quoted) in [
            ("unknown hook k7Qx2Zp", "unknown hook …"),
            (r"\/hooks\/k7Qx2Zp\/", r"\/hooks\/…\/"),
            ("no route B3sEcReTcccc3333zzzz9...", "no route …..."),
            ("%2Fhooks%2Fk7Qx2Zp%2F", "%2Fhooks%2F…%2F"),
        ] {
            assert_eq!(quote(body, url, ""), quoted);
        }
    }

    #[test]
    fn quote_keeps_the_names_of_a_template() {
        let mut confidential = Confidential::default();
        confidential
            .add_template(r#"{"routing_key": "0123456789abcdef", "severity": "{priority}"}"#);
        let body = "routing_key 0123456789abcdef has no severity or priority";
        assert_eq!(
            confidential.quote(body),
            "routing_key … has no severity or priority"
        );
    }

    #[test]
    fn error_page_is_quoted_as_plain_text() {
        let page = "<html><style>b {}</style>\n<h1 id=a>Access\u{1b}\u{202e} denied</h1></html>";
        assert_eq!(quote(page, "", ""), "Access denied");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn quote_is_one_short_line_without_the_key(before in "(?s)<?.{0,300}", key in "[a-z0-9]{8,40}") {
            let quoted = quote(&[before.as_str(), key.as_str()].concat(), &format!("https://chat/{key}"), "");
            prop_assert!(quoted.chars().count() <= QUOTE_CHARS_MAX);
            prop_assert!(!quoted.contains(char::is_control) && !quoted.contains(key.as_str()));
        }
    }
}
