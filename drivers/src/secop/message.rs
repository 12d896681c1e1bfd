//! Splits a line of SECoP into its action, its specifier and its JSON. Does no I/O. The fuzz target
//! includes this file.

/// One received line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub action: String,
    /// Usually `module:parameter`. It may be empty.
    pub specifier: String,
    /// JSON, or empty.
    pub data: String,
}

impl Message {
    /// Parses a line. Returns `None` if it is not text. A node may pass on an instrument's text
    /// unchanged, so data that is not UTF-8 is read as Latin-1.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let line = std::str::from_utf8(line).map_or_else(
            |_| line.iter().copied().map(char::from).collect(),
            str::to_owned,
        );
        let mut parts = line.trim_end_matches(['\r', '\n']).splitn(3, ' ');
        let [action, specifier, data] =
            [(); 3].map(|()| parts.next().unwrap_or_default().to_owned());
        action.is_ascii().then_some(Self {
            action,
            specifier,
            data,
        })
    }
}

/// Returns whether a line is the reply of a SECoP node to `*IDN?`. Version 2 has shortened the
/// first field.
pub(super) fn is_identity(line: &str) -> bool {
    let mut fields = line.split(',');
    fields
        .next()
        .is_some_and(|maker| maker.split('&').any(|name| name == "ISSE"))
        && fields.next() == Some("SECoP")
}

/// Returns JSON in which every character is ASCII, as the protocol requires.
pub(super) fn ascii_json(value: &serde_json::Value) -> String {
    let escape = |unit: u16| {
        char::from_u32(unit.into())
            .filter(char::is_ascii)
            .map_or_else(|| format!("\\u{unit:04x}"), String::from)
    };
    value.to_string().encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn identity_of_both_versions_is_accepted() {
        let lines = [
            "ISSE&SINE2020,SECoP,V2019-09-16,v1.0",
            "ISSE,SECoP,,v2.0",
            "LSCI,MODEL336,1,1",
            "ISSE",
        ];
        assert_eq!(lines.map(is_identity), [true, true, false, false]);
    }

    #[test]
    fn data_may_be_in_latin_1() {
        assert_eq!(
            Message::parse(b"update m:p [\"\xB0C\"]\n").unwrap().data,
            "[\"°C\"]"
        );
        assert_eq!(Message::parse(b"\xFF\xFE\n"), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_text_stays_one_ascii_line_and_arrives_unchanged(text in "(.|\n|\r){0,20}") {
            let line = format!("change m:p {}\r\n", ascii_json(&text.clone().into()));
            prop_assert!(line.is_ascii() && line.lines().count() == 1);
            prop_assert_eq!(serde_json::from_str::<String>(&Message::parse(line.as_bytes()).unwrap().data).unwrap(), text);
        }
    }
}
