//! Shortens the UUIDs in a text for a terminal. JSON and piped output keep them whole.

const UUID_LEN: usize = 36;
/// The end is kept, because the ids of one day share their start.
const KEPT_LEN: usize = 6;

/// Replaces each UUID with its last digits, which still show which lines belong together.
pub(crate) fn shorten_ids(text: &str) -> String {
    let mut shortened = String::new();
    let mut rest = text;

    while let Some(first) = rest.chars().next() {
        let is_id = rest
            .get(..UUID_LEN)
            .is_some_and(|start| uuid::Uuid::try_parse(start).is_ok());

        if is_id {
            shortened.push('…');
            shortened.push_str(&rest[UUID_LEN - KEPT_LEN..UUID_LEN]);
            rest = &rest[UUID_LEN..];
        } else {
            shortened.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    shortened
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uuids_are_shortened() {
        assert_eq!(
            shorten_ids("5 °C: asked 019b7c1e-52aa-7d30-8c11-0a4be93f9a2c to stop"),
            "5 °C: asked …3f9a2c to stop"
        );

        let plain = "cryo/chiller-1/temperature_setpoint: 20 °C -> 21 °C";
        assert_eq!(shorten_ids(plain), plain);
    }
}
