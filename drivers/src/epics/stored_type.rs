//! Corrects the type of an imported tag where Channel Access hides it: it has no long texts, signed
//! bytes or 64-bit integers. Does no I/O.

use labkeeper_model::site::{ElementType, TagSpec, ValueType};

/// The longest waveform that is taken for a text. It is the longest path of Linux.
const TEXT_BYTES_MAX: u32 = 4_096;

/// What a record says about its value. A text is empty if the server does not serve the field.
#[derive(Default)]
pub(super) struct StoredType {
    /// The field `RTYP`.
    pub record: String,
    /// The field `FTVL`.
    pub element: String,
}

impl StoredType {
    /// Returns whether an array of bytes is a text, with a warning if that is a guess. By
    /// convention, a text is a waveform of CHAR that holds printable characters up to a terminator.
    pub(super) fn is_text(
        &self,
        pv: &str,
        count: u32,
        bytes: &[u8],
    ) -> (bool, Option<&'static str>) {
        let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
        if pv.ends_with('$') {
            return (true, None);
        }

        if count > TEXT_BYTES_MAX || text.iter().any(u8::is_ascii_control) {
            let warning =
                "the server does not say whether its bytes are signed; if they are, use array(i8)";
            return (false, self.element.is_empty().then_some(warning));
        }

        if self.element == "UCHAR" && text.is_empty() {
            return (
                false,
                Some("it is taken for numbers; if it holds a text, use string(250)"),
            );
        }

        let is_certain = self.element == "CHAR" && !text.is_empty() && text.is_ascii();
        (
            true,
            (!is_certain).then_some(
                "it is taken for a text; if it holds numbers, use array(u8) or array(i8)",
            ),
        )
    }

    /// Gives a numeric tag the record's own type. Returns a warning if the tag cannot show all
    /// values.
    pub(super) fn correct(&self, tag: &mut TagSpec) -> Option<&'static str> {
        let is_wide = self.record.starts_with("int64") || self.element.ends_with("INT64");
        match tag.array.as_mut().and_then(|array| array.element.as_mut()) {
            Some(element) if *element == ElementType::U8 && self.element == "CHAR" => {
                *element = ElementType::I8
            }
            Some(element) if is_wide => *element = ElementType::I64,
            None if is_wide => tag.value_type = ValueType::I64,
            _ => {}
        }
        is_wide.then_some("Channel Access rounds a 64-bit integer from 2^53 on, and the tag is then bad; serve such a value as a text")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guess_about_bytes_has_a_warning() {
        let judge = |element: &str, bytes: &[u8]| {
            let (is_text, warning) = StoredType {
                element: element.into(),
                ..StoredType::default()
            }
            .is_text("T:x", 100, bytes);
            (is_text, warning.is_some())
        };
        assert_eq!(
            [judge("CHAR", b"/data\0"), judge("CHAR", &[251, 3])],
            [(true, false), (false, false)]
        );
        assert_eq!(
            [
                judge("CHAR", b""),
                judge("CHAR", &[251]),
                judge("UCHAR", b"Ax"),
                judge("", b"Ax")
            ],
            [(true, true); 4]
        );
        assert_eq!(
            [judge("UCHAR", b""), judge("", &[251, 3])],
            [(false, true); 2]
        );
    }
}
