//! Makes names from the texts of other systems, such as a manual's table, a PLC's variables or an
//! uploaded file.
//!
//! The Python package has the same rules. `tests/foreign_text.json` has the examples for both.

/// Lower-case letters, and their spelling in ASCII.
const TRANSLITERATIONS: &[(&str, &str)] = &[
    ("äæ", "ae"),
    ("öœ", "oe"),
    ("ü", "ue"),
    ("ß", "ss"),
    ("þ", "th"),
    ("áàâåãāăąа", "a"),
    ("б", "b"),
    ("çćč", "c"),
    ("ďđðд", "d"),
    ("éèêëēėęěеёэ", "e"),
    ("ф", "f"),
    ("ğģгґ", "g"),
    ("íìîïīįıиі", "i"),
    ("ķк", "k"),
    ("łľĺļл", "l"),
    ("м", "m"),
    ("ñńňņн", "n"),
    ("óòôøõőо", "o"),
    ("п", "p"),
    ("řŕр", "r"),
    ("śšşșс", "s"),
    ("ťţțт", "t"),
    ("úùûūůűųу", "u"),
    ("в", "v"),
    ("ýÿйы", "y"),
    ("źżžз", "z"),
    ("ч", "ch"),
    ("х", "kh"),
    ("ш", "sh"),
    ("щ", "shch"),
    ("ц", "ts"),
    ("я", "ya"),
    ("є", "ye"),
    ("ї", "yi"),
    ("ю", "yu"),
    ("ж", "zh"),
    ("ъь", ""),
];
/// Some systems store an accent as a separate character after its letter.
const COMBINING_ACCENTS: std::ops::RangeInclusive<char> = '\u{300}'..='\u{36f}';
const COMBINING_DIAERESIS: char = '\u{308}';

/// Returns the words of a text in lower-case ASCII, joined by `separator`. `Kühlwasser (T1)`
/// becomes `kuehlwasser_t1`. The result may be empty, or too long for a name.
pub fn name_from_text(text: &str, separator: &str) -> String {
    let ascii = transliterate(&text.to_lowercase());
    let words: Vec<&str> = ascii
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();

    words.join(separator)
}

/// Spells accented Latin letters and Cyrillic letters in ASCII. All other characters stay.
pub fn transliterate(text: &str) -> String {
    let mut result = String::with_capacity(text.len());

    for character in text.chars() {
        if character == COMBINING_DIAERESIS && result.ends_with(['a', 'o', 'u', 'A', 'O', 'U']) {
            result.push('e');
        }
        if COMBINING_ACCENTS.contains(&character) {
            continue;
        }

        let lowercase = character.to_lowercase().next().unwrap_or(character);
        let Some((_, ascii)) = TRANSLITERATIONS
            .iter()
            .find(|(letters, _)| letters.contains(lowercase))
        else {
            result.push(character);
            continue;
        };

        let mut letters = ascii.chars();
        if character.is_uppercase() {
            result.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        }
        result.extend(letters);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_their_letters() {
        for (text, expected) in [
            ("Kühlwasser (T1)", "kuehlwasser_t1"),
            ("KU\u{308}HLWASSER", "kuehlwasser"),
            ("Débit d'entre\u{301}e", "debit_d_entree"),
            ("Przepływ, průtok, pressão", "przeplyw_prutok_pressao"),
            ("Давление 2", "davlenie_2"),
            ("図", ""),
        ] {
            assert_eq!(name_from_text(text, "_"), expected);
        }
        assert_eq!(transliterate("Jürgen Östlund"), "Juergen Oestlund");
    }

    #[test]
    fn table_replaces_no_ascii_letter() {
        for (letters, ascii) in TRANSLITERATIONS {
            assert!(
                letters.chars().all(|letter| !letter.is_ascii()) && ascii.is_ascii(),
                "{letters}"
            );
        }
    }
}
